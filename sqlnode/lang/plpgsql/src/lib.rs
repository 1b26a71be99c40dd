//! A parser for PL/pgSQL.
//!
//! It resolves variables to slots and labels to nesting depths. Expressions, type names and SQL statements stay text,
//! since their meaning depends on the catalog at the time they run.
//!
//! ```
//! use rockpool_plpgsql::{Action, Returns, Signature, parse};
//!
//! let signature = Signature { name: "next", parameters: &["n"], implicit: &[], returns: Returns::Value };
//! let program = parse("BEGIN RETURN n + 1; END", &signature)?;
//! let Action::Return(Some(value)) = &program.body.statements[0].action else { panic!() };
//! assert_eq!((value.text.as_str(), value.names[0].slot), ("SELECT n + 1", 0));
//! # Ok::<(), rockpool_types::SqlError>(())
//! ```

mod conditions;
mod lexer;
mod parser;
mod syntax;

pub use conditions::{Condition, state_by_name};
pub use parser::parse;
pub use syntax::*;
