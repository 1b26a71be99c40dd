//! Runs the bodies of functions, procedures and triggers. Their SQL goes to an [`Executor`], which `prepare` implements.

mod built_in_triggers;
mod call;
mod convert;
mod executor;
mod plpgsql;
mod sql_body;

pub(crate) use built_in_triggers::call_built_in_trigger;
pub(crate) use call::{call_function, call_trigger, compile, resume_call, run_inline_block};
pub(crate) use executor::{Completed, Executor, Request, RowVisitor};
pub(crate) use plpgsql::{Callee, RAISE_ROUTINE, SavedFrame};
pub(crate) use sql_body::check_result_columns;
