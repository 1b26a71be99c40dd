//! Resolves the names and types of a SQL statement into a plan.
//!
//! An internal part of `rockpool-sql`. Only what that crate exports and documents is stable.

mod bind;

pub use bind::*;
