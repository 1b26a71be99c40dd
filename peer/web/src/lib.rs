//! A browser tab as a device: runs `rockpool-device` and the peer core in a web worker.
//!
//! ```text
//!   the page's thread                      the worker
//!   page  <------ JSON lines -----------> API server ---- gRPC-web, WebSocket ---- the node
//!   RTCPeerConnection <-- frames -------> open pool --+-- IndexedDB: the log
//!   dropped files ----- handles -------->             +-- origin private file system: keys, downloads, old history
//! ```
//!
//! Hashing, signatures and storage never block the page, and a worker's timers keep running while its tab is hidden.
//! Only WebRTC stays on the page's thread, because workers lack it. Browser API calls are in TypeScript, in `host/`;
//! `browser` declares them.

mod browser;
mod file_store;
mod files;
mod links;
mod pool;
mod records;
mod tab;
mod transport;

pub use browser::Browser;
pub use tab::Tab;
