//! A tree-walking interpreter for PL/pgSQL.

mod assign;
mod calls;
mod errors;
mod frame;
mod loops;
mod queries;
mod results;
mod statements;
mod suspension;

pub(crate) use errors::RAISE_ROUTINE;
pub(super) use frame::Frame;
pub(crate) use suspension::{Callee, SavedFrame};

/// An upper estimate of the memory that parsing takes for each byte of a program.
pub(super) const MEMORY_PER_SOURCE_BYTE: usize = 64;
