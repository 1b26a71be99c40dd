//! The SQL statements `PREPARE` and `EXECUTE`. They share their names with the protocol's prepared statements.
//!
//! `EXECUTE` runs in two steps: a query of one row computes the arguments, and then the prepared statement takes the
//! place of the `EXECUTE`.

use std::sync::Arc;

use rockpool_sql::{MemoryReservation, SqlError, SqlState, Statement, StatementKind, Type, Value};
use rockpool_types::{CastContext, can_cast};

use super::{PendingAction, SqlSession, parse_text, unknown_statement_error};
use crate::output::{BufferedRows, StatementResult};
use crate::portal::PreparedStatement;
use crate::prepare_text::{has_subquery, is_untyped, split_statement};

/// A prepared statement that an `EXECUTE` runs.
#[derive(Debug)]
pub(super) struct Invocation {
    pub(super) prepared: Arc<PreparedStatement>,
    /// The query for the arguments, until it has run. For each, it has the value and a NULL of the original type.
    pub(super) arguments_query: Option<Statement>,
    /// For each argument, whether it is a literal without a type.
    untyped: Vec<bool>,
    pub(super) params: Vec<Value>,
    memory: MemoryReservation,
}

impl SqlSession {
    /// Starts a `PREPARE`, which ends when the driver has planned its statement.
    pub(super) fn start_prepare(&mut self, name: String, text: &str) -> Result<(), SqlError> {
        self.check_can_prepare(&name)?;
        let (types, body_start) = split_statement(text);
        let hints = types.into_iter().map(parameter_type).collect();
        let (mut statements, memory) = parse_text(&text[body_start..], &self.block)?;
        let is_plannable = |body: &Statement| {
            matches!(body.kind(), StatementKind::Query { .. } | StatementKind::Dml | StatementKind::Unsupported(_))
        };
        let Some(body) = statements.pop().filter(is_plannable) else {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "only a query or a change of rows can be prepared"));
        };
        self.parsing = memory;
        self.run_in_transaction(PendingAction::Prepare { name, statement: Arc::new(body), hints });
        Ok(())
    }

    /// Replaces an `EXECUTE` with the statement that it names. Any other statement is returned as it is.
    pub(super) fn resolve_execute(
        &self,
        statement: Arc<Statement>,
    ) -> Result<(Arc<Statement>, Option<Invocation>), SqlError> {
        let StatementKind::Execute(name) = statement.kind() else { return Ok((statement, None)) };
        self.block.reject_if_aborted(statement.kind())?;
        let prepared = Arc::clone(self.statements.get(name).ok_or_else(|| unknown_statement_error(name))?);
        let body = prepared.statement.clone().ok_or_else(|| SqlError::unsupported("EXECUTE of an empty statement"))?;
        let (arguments, types) = (split_statement(statement.text()).0, prepared.params());
        let (mut arguments_query, mut memory) = (None, MemoryReservation::default());
        if !types.is_empty() {
            if arguments.len() != types.len() {
                let message = format!("wrong number of parameters for prepared statement \"{name}\"");
                let detail = format!("Expected {} parameters but got {}.", types.len(), arguments.len());
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).with_detail(detail));
            }
            if arguments.iter().any(|argument| has_subquery(argument)) {
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in EXECUTE parameter"));
            }
            let columns = |(argument, ty): (_, &Type)| {
                format!("CAST(({argument}) AS {}), CASE WHEN false THEN ({argument}) END", ty.qualified_name())
            };
            let columns: Vec<String> = arguments.iter().zip(types).map(columns).collect();
            // The driver hands over the rows of such a cursor as values, and never streams them.
            let sql = format!("DECLARE arguments CURSOR WITH HOLD FOR SELECT {}", columns.join(", "));
            let (mut statements, held) = parse_text(&sql, &self.block).map_err(without_position)?;
            (arguments_query, memory) = (statements.pop(), held);
        }
        let untyped = arguments.into_iter().map(is_untyped).collect();
        Ok((body, Some(Invocation { prepared, arguments_query, untyped, params: Vec::new(), memory })))
    }

    /// Makes an error's position refer to the text that the client sent, or removes it if it is not in that text.
    pub(super) fn reposition_error(&self, mut error: SqlError) -> SqlError {
        match &self.work {
            Some(work) if work.invocation.is_some() => return without_position(error),
            Some(work) if matches!(work.statement.kind(), StatementKind::Prepare(_)) => {
                let text = work.statement.text();
                let before = work.statement.offset() + text[..split_statement(text).1].chars().count();
                error.position = error.position.map(|position| position + before);
            }
            _ => {}
        }
        error
    }
}

impl Invocation {
    /// Takes the parameters from the result of the arguments' query.
    pub(super) fn bind(&mut self, ran: StatementResult) -> Result<(), SqlError> {
        let BufferedRows::Rows(query, rows) = ran.kept else {
            return Err(SqlError::internal("EXECUTE has no arguments"));
        };
        let [row] = rows.as_slice() else { return Err(SqlError::unsupported("a set as an EXECUTE parameter")) };
        let given = query.columns().unwrap_or_default().iter().skip(1).step_by(2).map(|column| &column.ty);
        for (at, (given, expected)) in given.zip(self.prepared.params()).enumerate() {
            if !self.untyped[at] && !can_cast(given, expected, CastContext::Assignment) {
                let message =
                    format!("parameter ${} of type {given} cannot be coerced to the expected type {expected}", at + 1);
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                    .with_hint("You will need to rewrite or cast the expression."));
            }
        }
        (self.params, self.memory) = (row.iter().step_by(2).cloned().collect(), ran.memory);
        self.arguments_query = None;
        Ok(())
    }
}

fn without_position(mut error: SqlError) -> SqlError {
    error.position = None;
    error
}

/// Resolves a declared parameter type. `unknown` asks for inference.
fn parameter_type(name: &str) -> Option<Type> {
    let name = name.split_whitespace().collect::<Vec<_>>().join(" ");
    // A parameter's type has no modifier.
    let plain = match name.split_once('(').zip(name.rsplit_once(')')) {
        Some(((before, _), (_, after))) => format!("{}{after}", before.trim_end()),
        None => name.clone(),
    };
    match Type::by_name(&plain).or_else(|| Type::by_written_name(&plain)) {
        Some(ty) => Some(ty.base()).filter(|ty| *ty != Type::Unknown),
        None => Some(Type::unresolved_name(&name)),
    }
}
