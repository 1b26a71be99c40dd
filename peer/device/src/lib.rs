//! What a device is wherever it runs: in the program `rockpool`, or in a browser's tab.
//!
//! ```text
//!   api      requests, replies and events, as the JSON that every face speaks
//!   home     keys, login session, contacts            over a Shelf: a folder, or the browser's storage
//!   client   calls to the cluster, signalling         over a Transport: gRPC, or gRPC-web
//!   pool     an open pool: the core's machine with its clock, its callers and its way to the cluster
//!   deeds    what takes several calls, for all faces  members: the list of them, from a ledger and the cluster's names
//!   desk     what a page asks, with or without a pool over a Host: the program, or a tab
//! ```
//!
//! It leaves out what differs: WebRTC, the store of the log, and files. Nothing here may name a thread, a socket, a file or
//! `std`'s clocks; tasks and time come from `n0_future`, which is tokio in a program and the event loop in a tab.

pub mod api;
pub mod client;
pub mod deeds;
pub mod desk;
pub mod home;
mod members;
pub mod pool;
