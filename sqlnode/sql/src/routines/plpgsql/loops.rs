//! Runs loops.

use std::sync::Arc;

use rockpool_parser::FetchDirection;
use rockpool_plpgsql::{Loop, Open, Query, Sql, Statement, Target};
use rockpool_types::{Array, Result, SqlError, SqlState, Type, Value};

use super::frame::{Flow, Frame, mismatch_error, null_error};
use crate::routines::executor::Request;

/// A running loop.
struct Iteration<'b> {
    depth: usize,
    body: &'b [Statement],
    has_run: bool,
    /// Where execution goes after the loop.
    flow: Flow,
}

impl Iteration<'_> {
    /// Runs the body once. Returns true if the loop goes on.
    fn run(&mut self, frame: &mut Frame<'_>) -> Result<bool> {
        let place = frame.place;
        let flow = frame.run_statements(self.body)?;
        (self.has_run, frame.place) = (true, place);
        let goes_on = flow == Flow::Next || flow == Flow::Continue(self.depth);
        if !goes_on && flow != Flow::Exit(self.depth) {
            self.flow = flow;
        }
        Ok(goes_on)
    }
}

impl Frame<'_> {
    pub(super) fn run_loop(&mut self, depth: usize, kind: &Loop, body: &[Statement]) -> Result<Flow> {
        let mut iteration = Iteration { depth, body, has_run: false, flow: Flow::Next };
        match kind {
            Loop::Forever => while iteration.run(self)? {},
            Loop::While(condition) => while self.is_true(condition)? && iteration.run(self)? {},
            Loop::Range { slot, reverse, from, to, step } => {
                let (mut at, to) = (
                    self.eval_integer(from, "lower bound of FOR loop")?,
                    self.eval_integer(to, "upper bound of FOR loop")?,
                );
                let step = step.as_ref().map_or(Ok(1), |step| self.eval_integer(step, "BY value of FOR loop"))?;
                if step <= 0 {
                    return Err(SqlError::new(
                        SqlState::INVALID_PARAMETER_VALUE,
                        "BY value of FOR loop must be greater than zero",
                    ));
                }
                let sign = if *reverse { -1 } else { 1 };
                while sign * at <= sign * to {
                    self.define(*slot, (Type::Int4, Value::Int4(at as i32)))?;
                    at += sign * step;
                    if !iteration.run(self)? {
                        break;
                    }
                }
            }
            Loop::Query(targets, query) => self.loop_over_query(targets, query, &mut iteration)?,
            Loop::Cursor(target, open) => self.loop_over_cursor(target, open, &mut iteration)?,
            Loop::Array { targets, slice, array } => self.loop_over_array(targets, *slice, array, &mut iteration)?,
        }
        if !matches!(kind, Loop::Forever | Loop::While(_)) {
            self.set_found(iteration.has_run);
        }
        Ok(iteration.flow)
    }

    fn loop_over_query(&mut self, targets: &[Target], query: &Query, iteration: &mut Iteration<'_>) -> Result<()> {
        let (executor, request) = (self.executor, Request { is_loop: true, ..self.query_request(query)? });
        let completed = executor.run(&request, &mut |columns, row| {
            self.assign_row(targets, columns, Some(row))?;
            iteration.run(self)
        })?;
        match completed.columns {
            None => {
                Err(SqlError::new(SqlState::INVALID_CURSOR_DEFINITION, "the statement of a FOR loop must return rows"))
            }
            Some(columns) if !iteration.has_run => self.assign_row(targets, &columns, None),
            Some(_) => Ok(()),
        }
    }

    fn loop_over_cursor(&mut self, target: &Target, open: &Open, iteration: &mut Iteration<'_>) -> Result<()> {
        let name = self.open_cursor(open)?;
        while let (_, columns, row @ Some(_)) = self.executor.move_cursor(&name, FetchDirection::Relative(1))? {
            self.assign_row(std::slice::from_ref(target), &columns, row)?;
            if !iteration.run(self)? {
                break;
            }
        }
        self.executor.close_cursor(&name)
    }

    fn loop_over_array(
        &mut self,
        targets: &[Target],
        slice: usize,
        array: &Arc<Sql>,
        iteration: &mut Iteration<'_>,
    ) -> Result<()> {
        let (ty, value) = self.eval(array)?;
        let (array, element) = match (value, ty.without_domain().element()) {
            (Value::Null, _) => return Err(null_error("FOREACH expression")),
            (Value::Array(array), Some(element)) => (array, element),
            _ => return Err(mismatch_error(format!("FOREACH expression must yield an array, not type {ty}"))),
        };
        let Some(outer) = array.dimensions.len().checked_sub(slice) else {
            let message = format!("slice dimension ({slice}) is out of the valid range 0..{}", array.dimensions.len());
            return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
        };
        let is_array = self.variables[targets[0].slot].shape.ty.element().is_some();
        if targets[0].path.is_empty() && is_array != (slice > 0) {
            return Err(mismatch_error("the variable of FOREACH must be an array exactly if there is a SLICE"));
        }
        let dimensions = &array.dimensions[outer..];
        for values in array.values.chunks(dimensions.iter().map(|(length, _)| length).product::<usize>().max(1)) {
            match (targets, &values[0]) {
                ([target], _) if slice > 0 => {
                    let part =
                        Array { element: element.clone(), dimensions: dimensions.to_vec(), values: values.to_vec() };
                    self.assign(target, (ty.without_domain().clone(), Value::Array(Arc::new(part))))?;
                }
                ([target], value) => self.assign(target, (element.clone(), value.clone()))?,
                (_, Value::Record(record)) => self.assign_each(targets, record.iter().cloned())?,
                (_, Value::Null) => self.assign_each(targets, std::iter::empty())?,
                _ => return Err(mismatch_error("cannot assign non-composite value to a row variable")),
            }
            if !iteration.run(self)? {
                break;
            }
        }
        Ok(())
    }
}
