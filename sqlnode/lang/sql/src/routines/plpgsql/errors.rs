//! Raises and catches errors.

use std::sync::Arc;

use rockpool_plan::env::routine_signature;
use rockpool_plpgsql::{Diagnostic, Handlers, Level, Raise, Sql, Statement, Target, state_by_name};
use rockpool_types::{Result, SqlError, SqlState, Type, Value};

use super::frame::{Flow, Frame, null_error};
use super::suspension::Position;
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
        if let Some(Position::Handler(at, error)) = self.positions.pop() {
            return self.run_handler(handlers, at, error);
        }
        let (executor, mut flow) = (self.executor, Flow::Next);
        self.subtransactions += 1;
        let failure = executor.attempt(&mut || self.run_statements(statements).map(|next| flow = next));
        self.subtransactions -= 1;
        let Some(error) = failure?.map(|error| self.with_place(error)) else { return Ok(flow) };
        let handler =
            handlers.list.iter().position(|(conditions, _)| conditions.iter().any(|it| it.matches(error.state)));
        let Some(at) = handler else { return Err(error) };
        self.define(handlers.sqlstate, (Type::Text, Value::text(error.state.as_str())))?;
        self.define(handlers.sqlerrm, (Type::Text, Value::text(&error.message)))?;
        self.run_handler(handlers, at, error)
    }

    fn run_handler(&mut self, handlers: &Handlers, at: usize, error: SqlError) -> Result<Flow> {
        let outer = self.caught.replace(error.clone());
        let flow = self.run_statements(&handlers.list[at].1);
        self.caught = outer;
        Ok(self.leave(flow?, || Position::Handler(at, error)))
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
        let default = match raise.level {
            Level::Exception => SqlState::RAISE_EXCEPTION,
            Level::Warning => SqlState::WARNING,
            _ => SqlState::SUCCESSFUL_COMPLETION,
        };
        self.report(raise.level, self.build_report(raise, default)?)
    }

    /// Fails with a report, or sends it as a notice if `client_min_messages` allows.
    fn report(&self, level: Level, report: SqlError) -> Result<()> {
        let least = match self.executor.setting("client_min_messages")?.as_str() {
            "log" => Level::Log,
            "warning" => Level::Warning,
            "error" | "fatal" | "panic" => Level::Exception,
            other if other.starts_with("debug") => Level::Debug,
            _ => Level::Notice,
        };
        let severity = match level {
            Level::Exception => return Err(report),
            Level::Info => "INFO",
            _ if level < least => return Ok(()),
            Level::Debug => "DEBUG",
            Level::Log => "LOG",
            Level::Notice => "NOTICE",
            Level::Warning => "WARNING",
        };
        self.executor
            .root()
            .session
            .raise_notice(severity, report.with_context(self.describe_place().unwrap_or_default()));
        Ok(())
    }

    /// Returns the level at which the settings enable an optional check.
    pub(super) fn extra_check(&self, name: &str) -> Result<Option<Level>> {
        for (setting, level) in [("plpgsql.extra_errors", Level::Exception), ("plpgsql.extra_warnings", Level::Warning)]
        {
            if self.executor.setting(setting)?.split(',').any(|item| [name, "all"].contains(&item.trim())) {
                return Ok(Some(level));
            }
        }
        Ok(None)
    }

    pub(super) fn fail_extra_check(&self, name: &str, report: SqlError) -> Result<()> {
        self.extra_check(name)?.map_or(Ok(()), |level| self.report(level, report))
    }

    pub(super) fn assert(&self, condition: &Arc<Sql>, message: Option<&Arc<Sql>>) -> Result<()> {
        if matches!(self.executor.setting("plpgsql.check_asserts")?.as_str(), "off" | "false" | "0")
            || self.is_true(condition)?
        {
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
