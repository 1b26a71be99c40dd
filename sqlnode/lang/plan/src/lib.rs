//! Query plans, the runtime that evaluates their functions, and the system tables.
//!
//! An internal part of `rockpool-sql`. Only what that crate exports and documents is stable.

pub mod env;
mod plan;
pub mod system;

pub use plan::*;
