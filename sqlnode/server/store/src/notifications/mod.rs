//! Delivers SQL notifications: finds them in a replica's history, and queues them for the node's listeners.

mod listeners;
mod reader;

pub use listeners::Listeners;
pub use reader::{CommittedNotification, NotificationReader};
