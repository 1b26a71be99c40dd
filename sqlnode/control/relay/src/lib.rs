//! A TURN server (RFC 8656) as a sans-IO state machine.
//!
//! ```text
//!   device ── UDP or TLS ──> its allocation ──> [another node] ──> an allocation of the same pool ──> device
//! ```
//!
//! A relayed address is only a name for an allocation, and has no socket. So the relay needs one port, and cannot be
//! made to send to any host but its own clients. `docs/decisions/0072-relay.md` has the reasons.
//!
//! This crate is internal to `rockpool-sqlnode`.

mod address;
mod credentials;
mod quota;
mod server;
#[cfg(test)]
mod tests;
pub mod wire;

pub use address::RelayedAddress;
pub use credentials::{Claim, Keys};
pub use quota::{Flow, Grant, Quotas};
pub use server::{Client, Datagram, Output, RECHECK_INTERVAL, TurnServer, Verdict};
