//! Raises and catches errors.

use std::sync::Arc;

use rockpool_catalog::session::send_notice;
use rockpool_plan::env::routine_signature;
use rockpool_plpgsql::{Diagnostic, Handlers, Level, Raise, Sql, Statement, Target, state_by_name};
use rockpool_types::{Result, SqlError, SqlState, Type, Value};

use super::frame::{Flow, Frame, null_error};
use crate::routines::executor::add_context;

/// The routine name that marks an error of RAISE, which a handler can catch whatever its code is.
pub(crate) const RAISE_ROUTINE: &str = "exec_stmt_raise";
/// Longer texts of RAISE are cut, since a session queues notices outside its memory budget.
const MESSAGE_BYTES_MAX: usize = 64 << 10;

fn shortened(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(MESSAGE_BYTES_MAX));
    text
}

fn no_handler_error(what: &str) -> SqlError {
    SqlError::new(
        SqlState::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER,
        format!("{what} cannot be used outside an exception handler"),
    )
}

impl Frame<'_> {
    fn describe_place(&self) -> Option<String> {
        let ((line, statement), names) = (self.place?, self.executor.root().eval_context().catalog);
        let name =
            self.routine.map_or_else(|| "inline_code_block".to_owned(), |it| routine_signature(it, &it.name, names));
        Some(format!("PL/pgSQL function {name} line {line} at {statement}"))
    }

    /// Adds the current statement to an error's context, once.
    pub(super) fn with_place(&mut self, error: SqlError) -> SqlError {
        let Some(place) = self.describe_place() else { return error };
        self.place = None;
        add_context(error, &place)
    }

    pub(super) fn run_with_handlers(&mut self, statements: &[Statement], handlers: &Handlers) -> Result<Flow> {
        let (executor, mut flow) = (self.executor, Flow::Next);
        let failure = executor.attempt(&mut || self.run_statements(statements).map(|next| flow = next))?;
        let Some(error) = failure.map(|error| self.with_place(error)) else { return Ok(flow) };
        let handler = handlers.list.iter().find(|(conditions, _)| conditions.iter().any(|it| it.matches(error.state)));
        let Some((_, statements)) = handler else { return Err(error) };
        self.define(handlers.sqlstate, (Type::Text, Value::text(error.state.as_str())))?;
        self.define(handlers.sqlerrm, (Type::Text, Value::text(&error.message)))?;
        let outer = self.caught.replace(error);
        let flow = self.run_statements(statements);
        self.caught = outer;
        flow
    }

    pub(super) fn raise_again(&mut self) -> Result<()> {
        let error = self.caught.clone().ok_or_else(|| no_handler_error("RAISE without parameters"))?;
        self.place = None;
        Err(error)
    }

    fn format_message(&self, raise: &Raise) -> Result<Option<String>> {
        let Some((first, rest)) = raise.pieces.split_first() else { return Ok(None) };
        let mut message = shortened(first.clone());
        for (argument, piece) in raise.arguments.iter().zip(rest) {
            message = shortened(message + self.eval_text(argument)?.as_deref().unwrap_or("<NULL>") + piece);
        }
        Ok(Some(message))
    }

    fn build_report(&self, raise: &Raise, default: SqlState) -> Result<SqlError> {
        let (mut report, mut message) =
            (SqlError::new(default, "").with_routine(RAISE_ROUTINE), self.format_message(raise)?);
        let (mut condition, mut data_type) = (raise.condition.as_ref().map(|(_, name)| name.clone()), None);
        for (option, value) in &raise.options {
            let field = match option {
                Diagnostic::State => &mut condition,
                Diagnostic::Message => &mut message,
                Diagnostic::Detail => &mut report.detail,
                Diagnostic::Hint => &mut report.hint,
                Diagnostic::Schema => &mut report.schema,
                Diagnostic::Table => &mut report.table,
                Diagnostic::Column => &mut report.column,
                Diagnostic::Constraint => &mut report.constraint,
                _ => &mut data_type,
            };
            let text = self.eval_text(value)?.ok_or_else(|| null_error("RAISE statement option"))?;
            if field.replace(shortened(text)).is_some() {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, "RAISE option already specified"));
            }
        }
        if let Some(name) = &condition {
            let unknown =
                || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{name}\""));
            report.state = Some(state_by_name(name).ok_or_else(unknown)?)
                .filter(|it| *it != SqlState::SUCCESSFUL_COMPLETION)
                .unwrap_or(default);
        }
        report.message = message.or(condition).unwrap_or_else(|| default.to_string());
        Ok(report)
    }

    pub(super) fn raise(&self, raise: &Raise) -> Result<()> {
        let report = match raise.level {
            Level::Exception => return Err(self.build_report(raise, SqlState::RAISE_EXCEPTION)?),
            Level::Warning => self.build_report(raise, SqlState::WARNING)?,
            Level::Notice | Level::Info => self.build_report(raise, SqlState::SUCCESSFUL_COMPLETION)?,
            Level::Log | Level::Debug => return self.build_report(raise, SqlState::SUCCESSFUL_COMPLETION).map(drop),
        };
        send_notice(self.executor.root().session, report.state, report.message.clone());
        Ok(())
    }

    pub(super) fn assert(&self, condition: &Arc<Sql>, message: Option<&Arc<Sql>>) -> Result<()> {
        let setting = self.executor.root().session.settings.get("plpgsql.check_asserts");
        if setting.is_some_and(|value| matches!(value.as_str(), "off" | "false" | "0")) || self.is_true(condition)? {
            return Ok(());
        }
        let message = message.map(|message| self.eval_text(message)).transpose()?.flatten();
        Err(SqlError::new(SqlState::ASSERT_FAILURE, message.map_or_else(|| "assertion failed".to_owned(), shortened)))
    }

    pub(super) fn get_diagnostics(&mut self, stacked: bool, items: &[(Target, Diagnostic)]) -> Result<()> {
        if stacked && self.caught.is_none() {
            return Err(no_handler_error("GET STACKED DIAGNOSTICS"));
        }
        for (target, item) in items {
            let value = match item {
                Diagnostic::RowCount => (Type::Int8, Value::Int8(self.row_count as i64)),
                item => (Type::Text, Value::text(self.diagnostic_text(*item).unwrap_or_default())),
            };
            self.assign(target, value)?;
        }
        Ok(())
    }

    fn diagnostic_text(&self, item: Diagnostic) -> Option<String> {
        let error = self.caught.as_ref();
        match item {
            Diagnostic::CallStack => self.describe_place(),
            Diagnostic::State => Some(error?.state.to_string()),
            Diagnostic::Message => Some(error?.message.clone()),
            Diagnostic::Detail => error?.detail.clone(),
            Diagnostic::Hint => error?.hint.clone(),
            Diagnostic::Context => error?.context().map(str::to_owned),
            Diagnostic::Schema => error?.schema.clone(),
            Diagnostic::Table => error?.table.clone(),
            Diagnostic::Column => error?.column.clone(),
            Diagnostic::Constraint => error?.constraint.clone(),
            Diagnostic::RowCount | Diagnostic::DataType => None,
        }
    }
}
