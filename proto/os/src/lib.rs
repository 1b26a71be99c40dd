//! What both programs ask of the operating system: name lookups that tolerate slow DNS, and memory limits.

mod cgroup;
mod connect;
mod resolver;

pub use cgroup::memory_limit_bytes;
pub use connect::{Connector, connect};
pub use resolver::resolve;
