//! Runs a connection in one task, with its sockets, streams, name lookups and timer.

pub(crate) mod mdns;
mod socket;
mod task;
pub(crate) mod turn_stream;
mod window;

pub(crate) use task::Driver;
pub use task::LinkEvent;
