//! A browser's tab as a device: `rockpool-device` and the peer's core, in a worker.
//!
//! ```text
//!   the page's thread                      the worker
//!   page  <-------- lines --------------> desk ---- gRPC-web, WebSocket ---- the node
//!   RTCPeerConnection <-- frames -------> open pool --+-- IndexedDB: the log
//!   dropped files ----- handles -------->             +-- origin private file system: keys, downloads
//! ```
//!
//! Hashing, signatures and the disk never hold up the page, and a worker's timers go on while its tab is hidden. Only WebRTC
//! stays outside, because workers have none. What touches the browser is TypeScript, in `host/`; `browser` declares it.

mod browser;
mod files;
mod links;
mod pool;
mod records;
mod shelf;
mod tab;
mod transport;

pub use browser::Browser;
pub use tab::Tab;
