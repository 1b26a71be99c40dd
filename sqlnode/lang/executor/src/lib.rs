//! Optimizes and runs query plans.
//!
//! An internal part of `rockpool-sql`. Only what that crate exports and documents is stable.

mod exec;
pub mod optimize;

pub use exec::*;
