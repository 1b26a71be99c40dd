//! Transactions over the engine or PostgreSQL, with roles, advisory locks, the audit log and metrics.
//!
//! This crate is internal to `rockpool-sqlnode`. Only what that crate re-exports is stable.

pub mod address;
pub mod audit;
pub mod cancel;
pub mod clock;
pub mod database;
pub mod locks;
pub mod logging;
pub mod memory;
pub mod metrics;
pub mod roles;
pub mod traces;
