//! Tests of whole peers in a simulated environment: messaging, catching up, crashes and file transfers.

mod board;
mod compat;
mod conversation;
mod fault_injection;
mod file_transfer;
mod history;
mod hostile;
mod large_pool;
mod live;
mod membership;
mod messaging;
mod misbehaviour;
mod missed_messages;
mod moderation;
mod previews;
mod priority;
mod rate_limits;
mod recorded;
mod retention;
mod revocation;
mod rollback;
mod sharing;
mod stored_messages;
mod world;
