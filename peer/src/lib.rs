//! The device program, `rockpool`.
//!
//! ```text
//!   cli      commands, prompts, printing                    api     the local socket's protocol
//!   home     folder: keys, session, server, caches          client  gRPC to the cluster
//!   daemon   drives rockpool-peer-core's state machine for one open pool, serves the local socket
//!   web      the web server for browsers on this machine    local   the client of the local socket
//!   doctor   device and network diagnostics
//!   link     WebRTC      files   disk      store   redb       private_file  owner-only file access
//! ```
//!
//! This crate does the I/O. All decisions about messages, links and transfers are in `rockpool-peer-core`.

pub use rockpool_device::api;

mod aliases;
pub mod cli;
pub mod client;
mod compat;
pub mod daemon;
pub mod doctor;
pub mod files;
pub mod home;
pub mod link;
pub mod local;
mod local_client;
mod private_file;
pub mod store;
mod web;
