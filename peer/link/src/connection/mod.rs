//! A WebRTC connection as a state machine without I/O.
//!
//! ```text
//!   channels      frames <-> SCTP messages
//!   session       SCTP packets <-> DTLS records         dtls     the handshake, which yields the keys
//!   ice           selects the path                      gather   candidates, and the TURN relays
//! ```
//!
//! After any input the driver polls for events, requests and transmissions, and then for the next timeout.

mod channels;
mod description;
mod dtls;
pub(crate) mod fuzzing;
mod gather;
mod ice;
mod io;
mod keys;
mod record;
mod relay;
mod session;
mod state;
#[cfg(test)]
mod tests;

pub(crate) use channels::{CHANNELS, channel_index};
pub use description::Description;
pub(crate) use io::{Request, ServerId, Transmit, Via};
pub(crate) use session::TRANSMIT_BUFFER_BYTES;
pub use state::LinkCandidate;
pub(crate) use state::{Connection, Event, Limits};
