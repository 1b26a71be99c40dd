//! `rockpool-node`: the server program that an operator runs.
//!
//! [`cli`] has the commands and exit codes. [`node`] starts and stops a node, which it assembles from the crates in
//! `sqlnode/server` and the services for devices in `rockpool-metadata`. The other modules re-export from those crates.

mod aliases;
pub mod cli;
pub mod node;
mod reexports;

pub use aliases::*;
pub use reexports::{admission, cluster, config, database, error, identity, listen, locks, metrics, pg, roles};
