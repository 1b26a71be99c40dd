//! Runs SQL statements and cursors.

use std::sync::Arc;

use rockpool_binder::Shape;
use rockpool_catalog::session::CommandTag;
use rockpool_parser::FetchDirection;
use rockpool_plpgsql::{Destination, Motion, Name, Open, Query, Slot, Sql, Target};
use rockpool_types::{Result, SqlError, SqlState, Type, Value};

use super::frame::{Frame, mismatch_error, null_error};
use crate::routines::executor::Request;

impl Frame<'_> {
    pub(super) fn query_request(&self, query: &Query) -> Result<Request> {
        let (text, using) = match query {
            Query::Static(sql) => return Ok(self.request(sql)),
            Query::Dynamic(text, using) => {
                (self.eval_text(text)?.ok_or_else(|| null_error("the query of EXECUTE"))?, using)
            }
        };
        let given = using.iter().map(|value| self.eval(value).map(|(ty, value)| (Shape::of_value(&ty, &value), value)));
        let (shapes, values) = given.chain(self.tables.iter().cloned().map(Ok)).collect::<Result<_>>()?;
        let names = (0..using.len()).map(|slot| Name { parts: vec![format!("${}", slot + 1)], slot }).collect();
        Ok(Request {
            sql: Arc::new(Sql { text, names }),
            shapes,
            values,
            conflict: self.conflict,
            is_dynamic: true,
            is_loop: false,
            body: None,
        })
    }

    pub(super) fn run_query(&mut self, query: &Query, destination: Option<&Destination>) -> Result<()> {
        let (request, mut first) = (self.query_request(query)?, None);
        let strict = destination.is_some_and(|destination| destination.strict);
        let checks_count = !request.is_dynamic && destination.is_some() && self.extra_check("too_many_rows")?.is_some();
        let completed = self.executor.run(&request, &mut |_, row| {
            let goes_on = request.is_dynamic || ((strict || checks_count) && first.is_none());
            first.get_or_insert(row);
            Ok(goes_on)
        });
        let completed = completed.map_err(|error| request.add_context(error))?;
        self.row_count = completed.tag.rows();
        let changes_rows = !matches!(completed.tag, CommandTag::Select(_) | CommandTag::Command(_));
        if !request.is_dynamic && (changes_rows || completed.columns.is_some()) {
            self.set_found(self.row_count > 0 || first.is_some());
        }
        let failure = |state, message| Err(SqlError::new(state, message));
        match (destination, completed.columns) {
            (None, Some(_)) if !request.is_dynamic => {
                failure(SqlState::SYNTAX_ERROR, "query has no destination for result data")
                    .map_err(|error| error.with_hint("Use PERFORM to discard the rows of a SELECT."))
            }
            (None, _) => Ok(()),
            (Some(_), None) => failure(SqlState::SYNTAX_ERROR, "INTO used with a command that cannot return data"),
            _ if strict && first.is_none() => failure(SqlState::NO_DATA_FOUND, "query returned no rows"),
            _ if self.row_count > 1 && (strict || (changes_rows && !request.is_dynamic)) => {
                failure(SqlState::TOO_MANY_ROWS, "query returned more than one row")
            }
            (Some(destination), Some(columns)) => {
                if checks_count && self.row_count > 1 {
                    self.fail_extra_check(
                        "too_many_rows",
                        SqlError::new(SqlState::TOO_MANY_ROWS, "query returned more than one row"),
                    )?;
                }
                self.assign_row(&destination.targets, &columns, first)
            }
        }
    }

    pub(super) fn perform(&mut self, query: &Arc<Sql>) -> Result<()> {
        let request = self.request(query);
        self.executor
            .run(&request, &mut |_, _| Ok(true))
            .map_err(|error| request.add_context(error))
            .map(|completed| self.set_row_count(completed.tag.rows()))
    }

    pub(super) fn cursor_name(&self, slot: Slot) -> Result<&str> {
        self.variables[slot]
            .value
            .as_str()
            .ok_or_else(|| null_error(&format!("cursor variable \"{}\"", self.name_of(slot))))
    }

    pub(super) fn open_cursor(
        &mut self,
        Open { cursor, is_constant, arguments, query, scroll }: &Open,
    ) -> Result<String> {
        if self.variables[*cursor].shape.ty != Type::Text {
            return Err(mismatch_error(format!(
                "variable \"{}\" must be of type cursor or refcursor",
                self.name_of(*cursor)
            )));
        }
        if *is_constant && self.variables[*cursor].value.is_null() {
            let message = format!("variable \"{}\" is declared CONSTANT", self.name_of(*cursor));
            return Err(SqlError::new(SqlState::ERROR_IN_ASSIGNMENT, message));
        }
        arguments.iter().try_for_each(|(target, value)| self.assign(target, self.eval(value)?))?;
        let name =
            self.executor.open_cursor(self.variables[*cursor].value.as_str(), &self.query_request(query)?, *scroll)?;
        self.define(*cursor, (Type::Text, Value::text(&name))).map(|()| name)
    }

    pub(super) fn fetch(&mut self, cursor: Slot, motion: &Motion, targets: &[Target]) -> Result<()> {
        let number = |count| self.eval_integer(count, "the position of a cursor");
        let direction = match motion {
            Motion::Absolute(row) => FetchDirection::Absolute(number(row)?),
            Motion::Relative(distance) => FetchDirection::Relative(number(distance)?),
            Motion::Over { count: Some(count), backward } => {
                FetchDirection::Rows(number(count)? * if *backward { -1 } else { 1 })
            }
            Motion::Over { count: None, backward } => FetchDirection::All { back: *backward },
        };
        let (count, columns, row) = self.executor.move_cursor(self.cursor_name(cursor)?, direction)?;
        self.set_row_count(count);
        self.assign_row(targets, &columns, row)
    }
}
