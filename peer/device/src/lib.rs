//! Device logic shared by the native `rockpool` program and the browser.
//!
//! ```text
//!   api         JSON requests, replies and events, used by every front end
//!   home        keys, login session, contacts         over a FileStore: a folder, or browser storage
//!   client      RPCs to the cluster, signalling       over a Transport: gRPC, or gRPC-web
//!   pool        an open pool: the core state machine with its clock, callers and cluster connection
//!   operations  multi-step operations for all front ends
//!   packed_rows a tab's records                       over a BlockFile, and a database that the tab writes
//!   members     the member list, from a ledger and the cluster's names
//!   server      the web page's API server             over a Host: the native program, or a tab
//! ```
//!
//! The platform-specific parts are elsewhere: WebRTC, the log store and files. This crate must not use threads,
//! sockets, files or `std`'s clocks. Tasks and time come from `n0_future`, which uses tokio natively and the event loop
//! in a tab.

mod aliases;
pub mod api;
pub mod client;
pub mod home;
mod members;
pub mod operations;
#[doc(hidden)]
pub mod packed_rows;
pub mod pool;
pub mod server;

pub use aliases::*;
