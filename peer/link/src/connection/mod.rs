//! A WebRTC connection as a state machine without I/O.
//!
//! ```text
//!   channels      frames <-> SCTP messages
//!   session       SCTP packets <-> DTLS records         dtls     the handshake, which yields the keys
//!   ice           the path in use, across restarts
//!   generation    one start or restart                  gather   local candidates, with a `relay` for each allocation
//!   agent         checks the pairs of its `checklist`
//! ```
//!
//! After any input the driver polls for events, requests and transmissions, and then for the next timeout.

mod address;
mod agent;
mod channels;
mod checklist;
mod description;
mod dtls;
mod flight;
pub(crate) mod fuzzing;
mod gather;
mod generation;
mod ice;
mod io;
mod keys;
mod record;
mod relay;
mod session;
mod state;
mod stun;
#[cfg(test)]
mod tests;

pub(crate) use address::{Destination, is_private};
pub(crate) use channels::{CHANNELS, channel_index};
pub use description::Description;
pub(crate) use io::{Request, ServerId, Transmit, Via};
pub(crate) use record::KEY_BYTES_MAX;
pub(crate) use session::TRANSMIT_BUFFER_BYTES;
pub use state::LinkCandidate;
pub(crate) use state::{Connection, Event, Limits};
