//! Builds a function's result.

use std::sync::Arc;

use rockpool_plan::env::value_memory_bytes;
use rockpool_plpgsql::{Query, Sql};
use rockpool_types::{Result, SqlError, SqlState, Type, Value};

use super::frame::{Frame, mismatch_error};
use crate::routines::convert::{Typed, convert, convert_row, is_row, record};

impl Frame<'_> {
    /// Checks that a row has exactly the result's column types.
    fn check_structure<'t>(&self, given: impl Iterator<Item = &'t Type> + Clone) -> Result<()> {
        let wanted: Vec<&Type> = match &self.result.fields {
            Some(fields) => fields.iter().map(|(_, ty)| ty).collect(),
            None if self.result.ty == Type::Record => return Ok(()),
            None => vec![&self.result.ty],
        };
        if given.clone().map(Type::oid).eq(wanted.iter().map(|ty| ty.oid())) {
            return Ok(());
        }
        let list = |types: Vec<&Type>| types.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let detail =
            format!("The row has the types ({}), and the result has ({}).", list(given.collect()), list(wanted));
        Err(mismatch_error("structure of query does not match function result type").with_detail(detail))
    }

    fn add_result(&mut self, (ty, value): Typed) -> Result<()> {
        let value = match (&value, &self.result.fields) {
            (Value::Null, _) => convert((ty, value), &self.result.ty, self.executor)?,
            _ if is_row(&self.result.ty) && !is_row(&ty) => {
                return Err(mismatch_error("cannot return non-composite value from function returning composite type"));
            }
            (Value::Record(row), Some(fields)) if ty == Type::Record || ty != self.result.ty => {
                self.check_structure(row.iter().map(|(ty, _)| ty))?;
                let row = convert_row(row.iter().cloned(), fields, self.executor)?;
                convert((self.result.ty.clone(), row), &self.result.ty, self.executor)?
            }
            _ => convert((ty, value), &self.result.ty, self.executor)?,
        };
        self.memory.charge(value_memory_bytes(&value))?;
        self.returned.push(value);
        Ok(())
    }

    pub(super) fn return_value(&mut self, value: &Arc<Sql>) -> Result<()> {
        self.add_result(self.eval(value)?)
    }

    pub(super) fn return_outputs(&mut self) -> Result<()> {
        let parameters = self.routine.iter().flat_map(|routine| &routine.parameters).zip(&self.variables);
        let mut outputs = parameters.filter(|(it, _)| it.mode.is_output()).map(|(_, variable)| variable.value.clone());
        let value =
            match self.result.fields.as_ref().filter(|_| self.routine.is_some_and(|it| it.returns_outputs_as_record()))
            {
                Some(fields) => Some(record(fields, outputs.collect())?),
                None => outputs.next().or_else(|| (self.result.ty == Type::Void).then(|| Value::text(""))),
            };
        let missing = || {
            SqlError::new(
                SqlState::FUNCTION_EXECUTED_NO_RETURN_STATEMENT,
                "control reached end of function without RETURN",
            )
        };
        self.add_result((self.result.ty.clone(), value.ok_or_else(missing)?))
    }

    pub(super) fn return_query(&mut self, query: &Query) -> Result<()> {
        let (executor, before) = (self.executor, self.returned.len());
        let completed = executor.run(&self.query_request(query)?, &mut |columns, mut row| {
            if is_row(&self.result.ty) {
                return self.add_result((Type::Record, record(columns, row)?)).map(|()| true);
            }
            self.check_structure(columns.iter().map(|(_, ty)| ty))?;
            self.add_result((columns[0].1.clone(), row.swap_remove(0))).map(|()| true)
        })?;
        let columns = completed
            .columns
            .ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, "the statement of RETURN QUERY returns no rows"))?;
        self.set_row_count((self.returned.len() - before) as u64);
        self.check_structure(columns.iter().map(|(_, ty)| ty))
    }

    /// Supplies the result of a routine that has ended without returning a value.
    pub(super) fn complete_result(&mut self) -> Result<()> {
        if self.returned.is_empty() && self.routine.is_some_and(|it| !it.returns_set) {
            self.return_outputs()
        } else {
            Ok(())
        }
    }
}
