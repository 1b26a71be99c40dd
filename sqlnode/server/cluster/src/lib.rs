//! A node's identity, configuration, membership and listeners.
//!
//! This crate is internal to `rockpool-sqlnode`. Only what that crate re-exports is stable.

pub mod admission;
mod aliases;
pub mod cluster;
pub mod compat;
pub mod config;
pub mod error;
pub mod identity;
pub mod listen;
