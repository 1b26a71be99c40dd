//! The state of one call, and the evaluation of expressions in it.

use std::sync::Arc;

use rockpool_binder::Shape;
use rockpool_catalog::Routine;
use rockpool_plpgsql::{NameConflict, Program, Slot, Sql};
use rockpool_types::{Result, SqlError, SqlState, Type, Value};

use super::suspension::Position;
use crate::routines::convert::{Typed, convert, format_value};
use crate::routines::executor::{CallMemory, Executor, Request};

pub(in crate::routines) struct Frame<'a> {
    pub(super) program: &'a Program,
    /// `None` for a DO statement.
    pub(super) routine: Option<&'a Routine>,
    pub(super) executor: &'a dyn Executor,
    pub(super) variables: Vec<Variable>,
    /// A trigger's transition tables.
    pub(in crate::routines) tables: Vec<(Shape, Value)>,
    pub(super) result: Shape,
    pub(super) returned: Vec<Value>,
    pub(super) row_count: u64,
    /// The error that the innermost running handler has caught.
    pub(super) caught: Option<SqlError>,
    /// The line and name of the current statement. `None` while an error that has its context is raised again.
    pub(super) place: Option<(usize, &'static str)>,
    pub(super) memory: CallMemory<'a>,
    pub(super) conflict: NameConflict,
    /// The number of running blocks whose handlers would catch an error.
    pub(super) subtransactions: usize,
    /// The positions of the running constructs, innermost first. Empty unless the call is being suspended or resumed.
    pub(super) positions: Vec<Position>,
}

#[derive(Clone, Debug)]
pub(super) struct Variable {
    /// The declared type. A `record` has the fields of the last row assigned to it.
    pub(super) shape: Shape,
    pub(super) value: Value,
    pub(super) not_null: bool,
    /// The memory charged for the value.
    pub(super) bytes: usize,
}

/// Where execution goes after a statement.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flow {
    Next,
    /// Out of the block or loop at this depth.
    Exit(usize),
    Continue(usize),
    Return,
    /// Out of the call, until its transaction has ended.
    Suspend,
}

pub(super) fn null_error(what: &str) -> SqlError {
    SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, format!("{what} cannot be null"))
}

pub(super) fn mismatch_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::DATATYPE_MISMATCH, message)
}

impl<'a> Frame<'a> {
    pub(in crate::routines) fn new(
        program: &'a Program,
        routine: Option<&'a Routine>,
        result: Shape,
        executor: &'a dyn Executor,
    ) -> Self {
        let unset = Variable { shape: Shape::of(&Type::Record), value: Value::Null, not_null: false, bytes: 0 };
        let (variables, memory) = (vec![unset; program.variables.len()], CallMemory::new(executor));
        Frame {
            program,
            routine,
            executor,
            variables,
            tables: vec![],
            result,
            returned: vec![],
            row_count: 0,
            caught: None,
            place: Some((1, "function entry")),
            memory,
            conflict: NameConflict::Error,
            subtransactions: 0,
            positions: vec![],
        }
    }

    pub(super) fn request(&self, sql: &Arc<Sql>) -> Request {
        let named =
            sql.names.iter().map(|name| &self.variables[name.slot]).map(|it| (it.shape.clone(), it.value.clone()));
        let (shapes, values) = named.chain(self.tables.iter().cloned()).unzip();
        Request {
            sql: Arc::clone(sql),
            shapes,
            values,
            conflict: self.conflict,
            is_dynamic: false,
            is_loop: false,
            body: None,
        }
    }

    pub(super) fn eval(&self, expression: &Arc<Sql>) -> Result<Typed> {
        let mut found = None;
        let completed = self.executor.run(&self.request(expression), &mut |_, row| match found.replace(row) {
            Some(_) => Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, "query returned more than one row")),
            None => Ok(true),
        })?;
        match completed.columns.as_deref().unwrap_or_default() {
            [(_, ty)] => Ok((ty.clone(), found.and_then(|mut row| row.pop()).unwrap_or(Value::Null))),
            columns => Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("query returned {} columns", columns.len()))),
        }
    }

    pub(super) fn is_true(&self, condition: &Arc<Sql>) -> Result<bool> {
        Ok(convert(self.eval(condition)?, &Type::Bool, self.executor)?.as_bool() == Some(true))
    }

    pub(super) fn eval_integer(&self, expression: &Arc<Sql>, what: &str) -> Result<i64> {
        convert(self.eval(expression)?, &Type::Int4, self.executor)?.as_i64().ok_or_else(|| null_error(what))
    }

    pub(super) fn eval_text(&self, expression: &Arc<Sql>) -> Result<Option<String>> {
        format_value(&self.eval(expression)?, self.executor)
    }

    pub(super) fn set_found(&mut self, found: bool) {
        self.variables[self.program.found].value = Value::Bool(found);
    }

    /// Sets `ROW_COUNT` and `FOUND`.
    pub(super) fn set_row_count(&mut self, rows: u64) {
        self.row_count = rows;
        self.set_found(rows > 0);
    }

    pub(super) fn name_of(&self, slot: Slot) -> &'a str {
        &self.program.variables[slot]
    }
}
