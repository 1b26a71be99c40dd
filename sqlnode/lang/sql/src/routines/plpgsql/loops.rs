//! Runs loops.

use std::sync::Arc;

use rockpool_catalog::session::{CommandTag, Row};
use rockpool_parser::FetchDirection;
use rockpool_plpgsql::{Loop, Open, Query, Slot, Sql, Statement, Target};
use rockpool_types::func::RecordFields;
use rockpool_types::{Array, Result, SqlError, SqlState, Type, Value};

use super::frame::{Flow, Frame, mismatch_error, null_error};
use super::suspension::{HeldRows, Position};
use crate::routines::executor::Request;

/// A running loop.
struct Iteration<'b> {
    depth: usize,
    body: &'b [Statement],
    has_run: bool,
    /// Where execution goes after the loop.
    flow: Flow,
    /// Collects the remaining rows once the body has suspended the call.
    held: Option<HeldRows>,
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
        let mut iteration = Iteration { depth, body, has_run: false, flow: Flow::Next, held: None };
        match kind {
            Loop::Query(targets, _) if self.is_resuming() => self.loop_over_held_rows(targets, &mut iteration)?,
            Loop::Cursor(target, _) if self.is_resuming() => {
                self.loop_over_held_rows(std::slice::from_ref(target), &mut iteration)?
            }
            Loop::Forever => while iteration.run(self)? {},
            Loop::While(condition) => while (self.is_resuming() || self.is_true(condition)?) && iteration.run(self)? {},
            Loop::Range { slot, reverse, from, to, step } => {
                let range = match self.positions.pop() {
                    Some(Position::Range { at, to, step }) => [at, to, step],
                    _ => self.eval_range(from, to, step.as_ref(), *reverse)?,
                };
                self.loop_over_range(*slot, range, &mut iteration)?;
            }
            Loop::Query(targets, query) => self.loop_over_query(targets, query, &mut iteration)?,
            Loop::Cursor(target, open) => self.loop_over_cursor(target, open, &mut iteration)?,
            Loop::Array { targets, slice, array } => self.loop_over_array(targets, *slice, array, &mut iteration)?,
        }
        self.positions.extend(iteration.held.map(|held| Position::Rows(Arc::new(held), 0)));
        if iteration.flow != Flow::Suspend && !matches!(kind, Loop::Forever | Loop::While(_)) {
            self.set_found(iteration.has_run);
        }
        Ok(iteration.flow)
    }

    /// Returns the bounds and the signed step of an integer loop.
    fn eval_range(&self, from: &Arc<Sql>, to: &Arc<Sql>, step: Option<&Arc<Sql>>, reverse: bool) -> Result<[i64; 3]> {
        let from = self.eval_integer(from, "lower bound of FOR loop")?;
        let to = self.eval_integer(to, "upper bound of FOR loop")?;
        match step.map_or(Ok(1), |step| self.eval_integer(step, "BY value of FOR loop"))? {
            ..=0 => {
                Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "BY value of FOR loop must be greater than zero"))
            }
            step => Ok([from, to, if reverse { -step } else { step }]),
        }
    }

    fn loop_over_range(
        &mut self,
        slot: Slot,
        [mut at, to, step]: [i64; 3],
        iteration: &mut Iteration<'_>,
    ) -> Result<()> {
        while (to - at) * step.signum() >= 0 {
            if !self.is_resuming() {
                self.define(slot, (Type::Int4, Value::Int4(at as i32)))?;
            }
            if !iteration.run(self)? {
                break;
            }
            at += step;
        }
        self.leave(iteration.flow, || Position::Range { at, to, step });
        Ok(())
    }

    /// Runs the body for a row, or holds the row for a later transaction. Returns true if more rows are wanted.
    fn visit_row(
        &mut self,
        targets: &[Target],
        columns: &RecordFields,
        row: Row,
        iteration: &mut Iteration<'_>,
    ) -> Result<bool> {
        if let Some(held) = &mut iteration.held {
            return held.push(row).map(|()| true);
        }
        self.assign_row(targets, columns, Some(row))?;
        let goes_on = iteration.run(self)?;
        if iteration.flow == Flow::Suspend {
            iteration.held = Some(HeldRows::new(columns, self.executor)?);
        }
        Ok(goes_on || iteration.held.is_some())
    }

    fn loop_over_held_rows(&mut self, targets: &[Target], iteration: &mut Iteration<'_>) -> Result<()> {
        let Some(Position::Rows(held, mut next)) = self.positions.pop() else {
            return Err(SqlError::internal("a resumed loop has lost its rows"));
        };
        while iteration.run(self)?
            && let Some(row) = held.rows.get(next)
        {
            self.assign_row(targets, &held.columns, Some(row.clone()))?;
            next += 1;
        }
        self.leave(iteration.flow, || Position::Rows(held, next));
        Ok(())
    }

    fn loop_over_query(&mut self, targets: &[Target], query: &Query, iteration: &mut Iteration<'_>) -> Result<()> {
        let (executor, request) = (self.executor, Request { is_loop: true, ..self.query_request(query)? });
        let completed = executor.run(&request, &mut |columns, row| self.visit_row(targets, columns, row, iteration))?;
        match completed.columns {
            _ if iteration.held.is_some() && !matches!(completed.tag, CommandTag::Select(_)) => {
                let message = "cannot end a transaction inside a loop over a statement that changes rows";
                Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
            }
            None => {
                Err(SqlError::new(SqlState::INVALID_CURSOR_DEFINITION, "the statement of a FOR loop must return rows"))
            }
            Some(columns) if !iteration.has_run => self.assign_row(targets, &columns, None),
            Some(_) => Ok(()),
        }
    }

    fn loop_over_cursor(&mut self, target: &Target, open: &Open, iteration: &mut Iteration<'_>) -> Result<()> {
        let name = self.open_cursor(open)?;
        while let (_, columns, Some(row)) = self.executor.move_cursor(&name, FetchDirection::Relative(1))? {
            if !self.visit_row(std::slice::from_ref(target), &columns, row, iteration)? {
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
        let ((ty, value), first) = match self.positions.pop() {
            Some(Position::Array(array, at)) => (array, at),
            _ => (self.eval(array)?, 0),
        };
        let (array, element) = match (&value, ty.without_domain().element()) {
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
        let size = dimensions.iter().map(|(length, _)| length).product::<usize>().max(1);
        for (at, values) in array.values.chunks(size).enumerate().skip(first) {
            match (targets, &values[0]) {
                _ if self.is_resuming() => {}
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
                self.leave(iteration.flow, || Position::Array((ty.clone(), value.clone()), at));
                break;
            }
        }
        Ok(())
    }
}
