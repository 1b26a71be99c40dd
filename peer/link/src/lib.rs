//! A WebRTC connection to another device, with one reliable and one unreliable data channel.
//!
//! Two devices use two connections, so that a message never waits in a queue behind a file. A [`Link`] is one of the
//! two:
//!
//! ```text
//!   offerer                        answerer
//!   create_offer ----- sdp ----->  accept_offer
//!   apply_answer <---- sdp ------
//!         <-------- candidates, both ways, as they are found -------->
//!   LinkEvent::Connected           LinkEvent::Connected  with the remote certificate's hash
//!   LinkEvent::Open                LinkEvent::Open       a channel accepts frames: one event per channel
//!   LinkEvent::Frame ...                                 one event per message
//!   LinkEvent::Closed                                    last event, once
//! ```
//!
//! The protocols are in `connection`, a state machine without I/O. `driver` runs it in one task, with its sockets,
//! name lookups and timer.
//!
//! **Authentication.** The DTLS handshake succeeds only with the certificate whose fingerprint is in the SDP. The
//! device signs the SDP, and `Connected` carries the SHA-256 of the certificate actually used, so that the peer core
//! can check it again against what was signed.
//!
//! **Channels.** The offerer opens both. Chat and files use the reliable one, and the link closes with it. The
//! unreliable one never retransmits. Unknown or duplicate channels are closed without affecting the link.
//!
//! **Back-pressure.** Sending waits while the channel has [`SEND_BUFFER_BYTES_MAX`] unsent; bytes in flight do not
//! count. Received events go into a bounded queue. If its reader falls behind, the SCTP window closes and the sender
//! waits.

mod connection;
mod driver;
mod error;
mod lan;
mod link;
mod network;
mod path;
mod relay_test;
mod same_host;
mod sender;
mod servers;
mod settings;

pub use connection::{Description, LinkCandidate};
pub use driver::LinkEvent;
pub use error::LinkError;
pub use lan::{LanScope, LanSocket};
pub use link::Link;
pub use network::NetworkWatcher;
pub use path::{Path, RelayReason, Route, Side};
pub use relay_test::try_relay;
pub use same_host::is_from_this_machine;
pub use sender::{FrameSender, SEND_BUFFER_BYTES_MAX};
pub use servers::{Endpoint, IceServer, IceServerError, IceTransport};
pub use settings::LinkConfig;

/// The private parsers, for `tests/fuzz`.
#[doc(hidden)]
pub mod fuzzing {
    pub use crate::connection::fuzzing::{HandshakeEnd, SessionEnd};
    pub use crate::driver::mdns::find_address;
}
