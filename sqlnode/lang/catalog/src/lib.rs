//! SQL's catalog: schema objects, privileges, sequences, and the session state that statements see.
//!
//! An internal part of `rockpool-sql`. Only what that crate exports and documents is stable.

pub mod access;
mod aliases;
mod catalog;
pub mod sequences;
pub mod session;
pub mod two_phase;

pub use catalog::*;
