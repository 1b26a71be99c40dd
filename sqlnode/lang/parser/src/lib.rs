//! Parses SQL statements and the formats of COPY.
//!
//! An internal part of `rockpool-sql`. Only what that crate exports and documents is stable.

mod aliases;
pub mod copy;
pub mod name;
mod parse;

pub use parse::*;
