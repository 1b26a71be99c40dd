//! Backup and restore.
//!
//! This crate is internal to `rockpool-sqlnode`. Only what that crate re-exports is stable.

pub mod backup;
