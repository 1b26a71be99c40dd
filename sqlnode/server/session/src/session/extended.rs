//! The extended query protocol: Parse creates a prepared statement, Bind creates a portal from it, and Execute runs the
//! portal.

use std::sync::Arc;

use rockpool_proto::limits::PG_PREPARED_MAX;
use rockpool_sql::{CommandTag, Prepared, SqlError, SqlState, Statement, StatementKind, Type};

use super::{PendingAction, PortalExecution, SqlSession, parse_text, unknown_statement_error};
use crate::bind;
use crate::frontend::{Bind, Target};
use crate::output::{Output, Reply};
use crate::portal::{Columns, PortalState, PreparedStatement};

impl SqlSession {
    /// Checks that a statement's name is unused and the session is below its limit.
    pub(super) fn check_can_prepare(&self, name: &str) -> Result<(), SqlError> {
        if !name.is_empty() && self.statements.contains_key(name) {
            let message = format!("prepared statement \"{name}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_PREPARED_STATEMENT, message));
        }
        // Replacing the unnamed statement is allowed even at the limit on prepared statements.
        if self.statements.len() >= PG_PREPARED_MAX && !self.statements.contains_key(name) {
            let message = format!("a session may hold {PG_PREPARED_MAX} prepared statements");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(())
    }

    pub(super) fn handle_parse(&mut self, name: String, sql: &str, types: &[u32]) -> Result<(), SqlError> {
        self.check_can_prepare(&name)?;
        if name.is_empty() {
            self.statements.remove("");
        }
        let (mut statements, mut memory) = parse_text(sql, &self.block)?;
        memory.resize(memory.bytes() + name.len())?;
        self.parsing = memory;
        if statements.len() > 1 {
            let message = "cannot insert multiple commands into a prepared statement";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        let hints = types.iter().map(|oid| declared_param_type(*oid)).collect::<Result<Vec<_>, _>>()?;
        let statement = statements.pop().map(Arc::new);
        let is_two_phase = statement.as_ref().is_some_and(|it| self.two_phase_action(it.kind()).is_some());
        if let Some(statement) = &statement {
            self.block.reject_if_aborted(statement.kind())?;
        }
        match statement {
            Some(statement) if needs_catalog_binding(statement.kind()) && !is_two_phase => {
                self.emit_statement_start();
                self.block.enter_transaction();
                self.run_in_transaction(PendingAction::Prepare { name, statement, hints });
            }
            statement => self.store_prepared(name, statement, None)?,
        }
        Ok(())
    }

    pub(super) fn store_prepared(
        &mut self,
        name: String,
        statement: Option<Arc<Statement>>,
        prepared: Option<Arc<Prepared>>,
    ) -> Result<(), SqlError> {
        let mut memory = std::mem::take(&mut self.parsing);
        if let Some(prepared) = &prepared {
            memory.resize(memory.bytes().max(prepared.bytes() + name.len()))?;
        }
        let written = self.work.as_ref().map(|work| &work.statement).or(statement.as_ref());
        let listed = (!name.is_empty()).then(|| {
            self.block.session_info().list_statement(rockpool_types::StatementInfo {
                name: name.clone(),
                statement: written.map_or("", |it| it.text()).to_owned(),
                prepared_us: self.now.wall_us,
                parameter_types: prepared.iter().flat_map(|it| it.params()).map(rockpool_types::Type::oid).collect(),
                from_sql: self.work.is_some(),
            })
        });
        self.statements
            .insert(name, Arc::new(PreparedStatement { statement, prepared, _listed: listed, _memory: memory }));
        // Only the statement PREPARE is a current statement; a Parse message is not.
        match self.work {
            Some(_) => self.complete_with_tag(CommandTag::Command("PREPARE")),
            None => self.reply(Reply::Parsed),
        }
        Ok(())
    }

    pub(super) fn handle_bind(&mut self, bind: &Bind) -> Result<(), SqlError> {
        let statement = self.statements.get(&bind.statement).ok_or_else(|| unknown_statement_error(&bind.statement))?;
        if let Some(parsed) = &statement.statement {
            self.block.reject_if_aborted(parsed.kind())?;
        }
        if !bind.portal.is_empty() && self.portals.contains_key(&bind.portal) {
            let message = format!("portal \"{}\" already exists", bind.portal);
            return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, message));
        }
        if self.portals.len() >= PG_PREPARED_MAX && !self.portals.contains_key(&bind.portal) {
            let message = format!("a session may hold {PG_PREPARED_MAX} portals");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let columns = self.result_columns(statement).as_ref().map_or(0, Columns::count);
        let portal = bind::bind_portal(bind, statement, columns, &self.block)?;
        self.portals.insert(bind.portal.clone(), portal);
        self.reply(Reply::Bound);
        Ok(())
    }

    pub(super) fn handle_describe(&mut self, target: Target, name: &str) -> Result<(), SqlError> {
        let (statement, formats) = match target {
            Target::Statement => {
                let statement = self.statements.get(name).ok_or_else(|| unknown_statement_error(name))?;
                self.outputs.push_back(Output::Reply(Reply::Params(Arc::clone(statement))));
                (statement, Vec::new())
            }
            Target::Portal => match self.portals.get(name) {
                Some(portal) => (&portal.statement, portal.formats.clone()),
                // A cursor is also a portal. Client libraries describe it to learn the columns that FETCH will return.
                None => {
                    let cursor = self.block.cursors().get(name).map_err(|_| unknown_portal_error(name))?;
                    let columns = Columns::Of(Arc::clone(&cursor.query));
                    self.reply(Reply::Columns(columns, Vec::new()));
                    return Ok(());
                }
            },
        };
        let columns = self.result_columns(statement);
        self.reply(columns.map_or(Reply::NoData, |columns| Reply::Columns(columns, formats)));
        Ok(())
    }

    /// Returns a statement's result columns. FETCH and EXECUTE have those of what they name.
    pub(super) fn result_columns(&self, statement: &PreparedStatement) -> Option<Columns> {
        match statement.statement.as_ref()?.kind() {
            StatementKind::Fetch(fetch) if !fetch.only_move => match self.block.cursors().get(&fetch.name) {
                Ok(cursor) => Some(Columns::Of(Arc::clone(&cursor.query))),
                Err(_) => self.portals.get(&fetch.name)?.statement.columns(),
            },
            StatementKind::Execute(name) => self.statements.get(name)?.columns(),
            _ => statement.columns(),
        }
    }

    /// Runs a portal, or returns more of its rows. The portal is dropped if its statement fails.
    pub(super) fn handle_execute(&mut self, name: String, rows_max: usize) -> Result<(), SqlError> {
        let mut portal = self.portals.remove(&name).ok_or_else(|| unknown_portal_error(&name))?;
        let reply = match (&portal.statement.statement, &mut portal.state) {
            (None, _) => Reply::Empty,
            (Some(statement), PortalState::Ready | PortalState::Streamed(..)) => {
                let statement = Arc::clone(statement);
                return self.start_statement(statement, Some(PortalExecution { name, portal, rows_max }));
            }
            (_, PortalState::Suspended(waiting)) => {
                let (rows, taken) = waiting.take_rows(rows_max);
                self.outputs.push_back(Output::Reply(Reply::Rows(rows)));
                if waiting.is_empty() {
                    let tag = waiting.command_tag(taken);
                    portal.state = PortalState::Done;
                    Reply::Complete(tag)
                } else {
                    Reply::Suspended
                }
            }
            (_, PortalState::Done) if self.result_columns(&portal.statement).is_some() => {
                Reply::Complete(CommandTag::Select(0))
            }
            (_, PortalState::Done) => {
                let message = format!("portal \"{name}\" cannot be run");
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
        };
        self.reply(reply);
        self.portals.insert(name, portal);
        Ok(())
    }
}

/// Resolves the type that a client declared for a parameter. Returns `None` for 0 and `unknown`, which request
/// inference.
fn declared_param_type(oid: u32) -> Result<Option<Type>, SqlError> {
    if oid == 0 || oid == Type::Unknown.oid() {
        return Ok(None);
    }
    let known =
        Type::from_oid(oid, -1).or_else(|| (oid >= rockpool_sql::FIRST_USER_OID).then(|| Type::unresolved_oid(oid)));
    known
        .map(Some)
        .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type with OID {oid} does not exist")))
}

/// Returns whether a statement must be bound against the catalog.
fn needs_catalog_binding(kind: &StatementKind) -> bool {
    use StatementKind as Kind;
    matches!(
        kind,
        Kind::Query { .. }
            | Kind::Dml
            | Kind::Ddl
            | Kind::Explain
            | Kind::Lock
            | Kind::Declare(_)
            | Kind::Upkeep(_)
            | Kind::Unsupported(_)
    )
}

fn unknown_portal_error(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_CURSOR_NAME, format!("portal \"{name}\" does not exist"))
}
