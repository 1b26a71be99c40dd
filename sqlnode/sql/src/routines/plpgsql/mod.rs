//! A tree-walking interpreter for PL/pgSQL.

mod assign;
mod errors;
mod frame;
mod loops;
mod queries;
mod results;
mod statements;

pub(crate) use errors::RAISE_ROUTINE;
pub(super) use frame::Frame;

/// An upper estimate of the memory that parsing takes for each byte of a program.
pub(super) const MEMORY_PER_SOURCE_BYTE: usize = 64;
