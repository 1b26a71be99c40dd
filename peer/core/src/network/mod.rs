//! Links between devices: their setup, their wire formats, and routing over them.
//!
//! | module | responsibility |
//! |---|---|
//! | `signal`, `candidate`, `negotiation` | link setup, and protection against man-in-the-middle attacks |
//! | `capabilities`, `frame` | version negotiation on a link, and the frames of its control channel |
//! | `lan_datagram` | the datagrams that find devices on the LAN |
//! | `overlay`, `router`, `packet` | which devices are linked, and packet routing between any two |

pub(crate) mod candidate;
pub(crate) mod capabilities;
pub(crate) mod frame;
pub mod lan_datagram;
pub mod negotiation;
pub mod overlay;
pub mod packet;
pub mod router;
pub mod signal;
