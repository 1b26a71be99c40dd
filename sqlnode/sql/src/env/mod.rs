//! The surroundings of a statement, for whoever evaluates something in it: the binder, the optimizer, the executor.
//!
//! ```text
//!   runtime     session, parameters, time, randomness, memory
//!   names       the catalog's names and oids
//!   definition  indexes, constraints and expressions as SQL
//!   results     what it has computed and may need again
//!   no_rows     the store under constants
//! ```

mod definition;
mod names;
mod no_rows;
mod results;
mod runtime;

pub(crate) use definition::Definitions;
pub(crate) use names::{names, text_context};
pub(crate) use no_rows::NoRows;
pub(crate) use results::{Held, KeptRows, Once, Remembered};
pub use runtime::row_bytes;
pub(crate) use runtime::{Context, Runtime, large_bytes, value_bytes};
