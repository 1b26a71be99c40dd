//! Transaction block state machine: the effect of each statement on the transaction, settings and cursors.
//!
//! ```text
//!                      statement                    error
//!   Idle ------------------------------> Implicit ---------> Idle      (rolled back)
//!    |  ^          end of the query         | BEGIN
//!    |  +-----------------------------------+   |
//!    | BEGIN                                    v      error
//!    +---------------------------------------> Open ---------> Failed
//!    ^                COMMIT, ROLLBACK          | ^              |  |
//!    +------------------------------------------+ +--------------+  |
//!    |                                            ROLLBACK TO       |
//!    +--------------------------------------------------------------+
//!                     COMMIT (which rolls back), ROLLBACK
//! ```
//!
//! [`TransactionBlock::plan_statement`] returns the action for a statement; the session executes it and reports the result. BEGIN
//! does not touch the store. The store's transaction starts at the first statement that reads, like PostgreSQL's
//! snapshot, so an empty block costs nothing. See `isolation` for the two isolation levels.

mod isolation;
mod roles;
mod system_time;

use std::collections::BTreeMap;
use std::sync::Arc;

use rockpool_sql::two_phase::TwoPhaseAction;
use rockpool_sql::{
    CopyStatement, Discard, FetchCursor, MemoryReservation, RoleStatement, Savepoint, SessionInfo, SetValue, SqlError,
    SqlState, StatementKind,
};
use rockpool_types::{CatalogLookup, IntervalStyle, TextContext, UNIX_OFFSET_MICROS};

use crate::cursors::{Cursors, TransactionOutcome};
use crate::past_time::PastTime;
use crate::settings::{SESSION_AUTHORIZATION, Settings, format_bool, parse_bool, setting_value_of_text};

/// The session's transaction status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionStatus {
    /// No transaction is open.
    Idle,
    /// An implicit transaction, which ends with the current query or pipeline.
    Implicit,
    /// An explicit transaction block, opened by BEGIN.
    Open,
    /// An aborted transaction block, which accepts only COMMIT, ROLLBACK and ROLLBACK TO.
    Failed,
}

/// The action that the session takes for a statement.
#[derive(Debug, PartialEq)]
pub(crate) enum Step {
    /// Run the statement in the transaction, beginning one if needed.
    Query,
    /// Run the query in the transaction and store its rows in a cursor.
    Declare,
    /// Copy rows between a table and the client, inside the transaction.
    Copy(Box<CopyStatement>),
    /// Change roles.
    Role(Box<RoleStatement>),
    /// Nothing is left to do. Reply with this command tag.
    Done(&'static str),
    /// Reply with a setting's value, as one row with one column.
    Show {
        name: String,
        value: String,
    },
    ShowAll,
    /// Send or skip rows of a cursor.
    Fetch(FetchCursor),
    /// Commit the store's transaction, then call [`TransactionBlock::end_transaction`].
    Commit,
    /// Like `Commit`, but prepare the transaction under this identifier, or finish the one that has it.
    TwoPhase(TwoPhaseAction, String),
    /// Roll back the store's transaction, then call [`TransactionBlock::end_transaction`].
    Rollback {
        /// The command tag to reply with.
        tag: &'static str,
    },
    /// Create a savepoint in the store's transaction, then call [`TransactionBlock::record_savepoint`].
    Mark(String),
    /// Roll the transaction's writes back to this savepoint.
    RollbackTo(String, Savepoint),
    /// Release this savepoint and all later ones.
    Release(String),
    /// Plan a statement, and keep it under this name.
    Prepare(String),
    /// Drop prepared statements and portals: one by name, or all.
    Deallocate(Option<String>),
    /// Drop all session state, without rolling anything back.
    DiscardAll,
}

/// The severity of a notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NoticeLevel {
    /// An informational message.
    Notice,
    /// A warning about a likely mistake.
    Warning,
}

impl NoticeLevel {
    /// Returns the severity's name in PostgreSQL's protocol.
    pub fn name(self) -> &'static str {
        match self {
            NoticeLevel::Notice => "NOTICE",
            NoticeLevel::Warning => "WARNING",
        }
    }
}

/// A non-error message for the client (NoticeResponse).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    pub level: NoticeLevel,
    /// The SQLSTATE code.
    pub state: SqlState,
    pub message: String,
}

/// Estimated memory per savepoint, in the session and the store together.
const SAVEPOINT_MEMORY_BYTES: usize = 512;
const DEFAULT_MODES: [&str; 3] =
    ["default_transaction_isolation", "default_transaction_read_only", "default_transaction_deferrable"];

#[derive(Debug)]
struct NamedSavepoint {
    name: String,
    writes: Savepoint,
    settings: Settings,
    /// The number of cursors declared before this savepoint.
    cursors: u64,
    read_only: bool,
    _memory: MemoryReservation,
}

/// A session's transaction block, settings and cursors.
#[derive(Debug)]
pub(crate) struct TransactionBlock {
    phase: TransactionStatus,
    savepoints: Vec<NamedSavepoint>,
    cursors: Cursors,
    settings: Settings,
    /// Settings as they were before the transaction.
    settings_before: Option<Settings>,
    /// The access mode of the current transaction, or of the next one if none is open.
    read_only: bool,
    /// `DEFERRABLE` is recorded and shown but has no effect. It asks for a snapshot on which reads cannot fail, and
    /// every snapshot here is one.
    deferrable: bool,
    /// True if the isolation level is READ COMMITTED, false if it is SERIALIZABLE.
    reads_committed: bool,
    /// The time at which the whole transaction reads, after `AS OF SYSTEM TIME`.
    past_time: Option<PastTime>,
    /// True once the transaction has read or written, after which its modes cannot change.
    modes_fixed: bool,
    /// True after `AND CHAIN`: a new transaction opens as soon as this one ends.
    chain: bool,
    /// True during a query of several statements, whose implicit transaction allows locks, cursors and `SET LOCAL`.
    pub(crate) in_script: bool,
    /// Whether the statement is a simple query's only one.
    pub(crate) is_single: bool,
    notices: Vec<Notice>,
    /// The full form of the notices of RAISE, by their positions in `notices`.
    pub(crate) raised: BTreeMap<usize, Arc<rockpool_sql::RaisedNotice>>,
    info: SessionInfo,
    logged_in_as_superuser: bool,
    settings_version: u64,
}

fn warning(state: SqlState, message: &str) -> Notice {
    Notice { level: NoticeLevel::Warning, state, message: message.to_owned() }
}

fn no_transaction_block_error(what: &str) -> SqlError {
    SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, format!("{what} can only be used in transaction blocks"))
}

impl TransactionBlock {
    /// Creates the transaction state for a new session of `user` in `database`.
    pub(crate) fn new(user: &str, superuser: bool, database: &str, mut settings: Settings) -> Self {
        settings.set_identity(user, superuser);
        let mut block = TransactionBlock {
            phase: TransactionStatus::Idle,
            savepoints: Vec::new(),
            cursors: Cursors::default(),
            settings: Settings::default(),
            settings_before: None,
            read_only: false,
            deferrable: false,
            reads_committed: false,
            past_time: None,
            modes_fixed: false,
            chain: false,
            in_script: false,
            is_single: true,
            notices: Vec::new(),
            raised: BTreeMap::new(),
            info: SessionInfo::new(user, database),
            logged_in_as_superuser: superuser,
            settings_version: 0,
        };
        block.info.set_setting_rules(Arc::new(settings.clone()));
        block.replace_settings(settings);
        block
    }

    /// Returns the action to take for a statement.
    pub(crate) fn plan_statement(&mut self, kind: &StatementKind) -> Result<Step, SqlError> {
        use StatementKind as Kind;
        self.reject_if_aborted(kind)?;
        // A message or pipeline is one transaction, whose failure undoes these, and whose modes they set.
        if matches!(kind, Kind::Set { .. } | Kind::Reset(_) | Kind::SetTransaction { .. }) && !self.is_single {
            self.enter_transaction();
        }
        match kind {
            Kind::Begin { start, read_only, deferrable, isolation } => {
                let step = self.begin(*start, *read_only, *deferrable)?;
                self.apply_isolation_clause(*isolation, false).map(|()| step)
            }
            Kind::Commit { chain: true } if !self.in_block() => Err(no_transaction_block_error("COMMIT AND CHAIN")),
            Kind::Rollback { chain: true } if !self.in_block() => Err(no_transaction_block_error("ROLLBACK AND CHAIN")),
            Kind::Commit { chain } => Ok(self.commit(*chain)),
            Kind::Rollback { chain } => Ok(self.rollback(*chain)),
            Kind::Savepoint(name) if self.phase == TransactionStatus::Open => Ok(Step::Mark(name.clone())),
            Kind::Savepoint(_) => Err(no_transaction_block_error("SAVEPOINT")),
            Kind::RollbackTo(name) => self.rollback_to(name),
            Kind::Release(name) => self.release_savepoint(name),
            Kind::Set { name, value, .. } if self.switches_role(name, value) => {
                self.enter_transaction();
                Ok(Step::Query)
            }
            Kind::Set { name, value, local } => {
                if *local && !name.starts_with("transaction_") {
                    self.warn_outside_block("SET LOCAL");
                }
                self.set_setting(name, value, *local)
            }
            Kind::SetTransaction { read_only, deferrable, session, isolation } => {
                self.apply_isolation_clause(*isolation, *session)?;
                self.set_transaction(*read_only, *deferrable, *session)
            }
            Kind::Show(name) if name == "all" => Ok(Step::ShowAll),
            Kind::Show(name) => {
                let value = self.show_setting(name)?;
                Ok(Step::Show { name: name.clone(), value })
            }
            Kind::SetConstraints { .. } if self.phase != TransactionStatus::Open => {
                self.notices.push(warning(
                    SqlState::NO_ACTIVE_SQL_TRANSACTION,
                    "SET CONSTRAINTS can only be used in transaction blocks",
                ));
                Ok(Step::Done("SET CONSTRAINTS"))
            }
            Kind::SetConstraints { .. } => Ok(Step::Query),
            Kind::Reset(Some(name)) if name == SESSION_AUTHORIZATION => {
                self.reset_roles().map(|()| Step::Done("RESET"))
            }
            Kind::Reset(name) => {
                self.change_settings(|settings| settings.reset(name.as_deref()))?;
                Ok(Step::Done("RESET"))
            }
            Kind::Deallocate(name) => Ok(Step::Deallocate(name.clone())),
            Kind::Discard(Discard::All) if self.phase == TransactionStatus::Open => Err(SqlError::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                "DISCARD ALL cannot run inside a transaction block",
            )),
            Kind::Discard(Discard::All) => {
                self.reset_roles()?;
                self.change_settings(|settings| settings.reset(None))?;
                self.reset_sequences()?;
                self.cursors.close(None)?;
                self.info.discard_temporary_tables();
                Ok(Step::DiscardAll)
            }
            Kind::Discard(Discard::Sequences) => {
                self.reset_sequences()?;
                Ok(Step::Done("DISCARD SEQUENCES"))
            }
            // Nothing to discard: plans are revalidated whenever the catalog changes.
            Kind::Discard(Discard::Plans) => Ok(Step::Done("DISCARD PLANS")),
            Kind::Discard(Discard::Temp) => {
                self.info.discard_temporary_tables();
                Ok(Step::Done("DISCARD TEMP"))
            }
            Kind::Declare(cursor) if !cursor.hold && !self.in_block() && !self.in_script => {
                Err(no_transaction_block_error("DECLARE CURSOR"))
            }
            Kind::Declare(cursor) => {
                self.cursors.check_can_declare(&cursor.name)?;
                Ok(self.enter_for_data_access(Step::Declare))
            }
            Kind::Fetch(fetch) => Ok(Step::Fetch(fetch.clone())),
            Kind::Close(name) => self.cursors.close(name.as_deref()).map(Step::Done),
            Kind::Lock if !self.in_block() && !self.in_script => Err(no_transaction_block_error("LOCK TABLE")),
            Kind::Dml | Kind::Ddl | Kind::Role(_) if self.read_only => {
                Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, "cannot write in a read-only transaction"))
            }
            Kind::Copy(copy) if copy.is_from_client() && self.read_only => {
                Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, "cannot write in a read-only transaction"))
            }
            Kind::Query { locks: true } if self.read_only => {
                let message = "cannot execute SELECT FOR UPDATE in a read-only transaction";
                Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message))
            }
            Kind::Nothing(tag) => Ok(Step::Done(tag)),
            Kind::Copy(copy) => Ok(self.enter_for_data_access(Step::Copy(copy.clone()))),
            Kind::Role(role) => Ok(self.enter_for_data_access(Step::Role(Box::new(role.clone())))),
            Kind::Query { .. }
            | Kind::Dml
            | Kind::Ddl
            | Kind::Explain
            | Kind::Lock
            | Kind::Upkeep(_)
            | Kind::Unsupported(_) => Ok(self.enter_for_data_access(Step::Query)),
            Kind::Prepare(name) => {
                self.enter_transaction();
                Ok(Step::Prepare(name.clone()))
            }
            // The session replaces an EXECUTE with its statement, which a Parse message can make another EXECUTE.
            Kind::Execute(_) => Err(SqlError::unsupported("EXECUTE of an EXECUTE")),
        }
    }

    /// In an aborted transaction block, rejects all statements except COMMIT, ROLLBACK and ROLLBACK TO.
    pub(crate) fn reject_if_aborted(&self, kind: &StatementKind) -> Result<(), SqlError> {
        use StatementKind as Kind;
        let ends = matches!(kind, Kind::Commit { .. } | Kind::Rollback { .. } | Kind::RollbackTo(_))
            || TwoPhaseAction::of(kind) == Some(TwoPhaseAction::Prepare);
        match self.phase {
            TransactionStatus::Failed if !ends => Err(SqlError::new(
                SqlState::IN_FAILED_SQL_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block",
            )),
            _ => Ok(()),
        }
    }

    /// Enters a transaction for a step that accesses data, and freezes the transaction's modes.
    fn enter_for_data_access(&mut self, step: Step) -> Step {
        self.enter_transaction();
        self.modes_fixed = true;
        step
    }

    /// Starts an implicit transaction if none is open. Also used for a Parse message, which reads the store outside a
    /// statement.
    pub(crate) fn enter_transaction(&mut self) {
        if self.phase == TransactionStatus::Idle {
            self.phase = TransactionStatus::Implicit;
            self.settings_before = Some(self.settings.clone());
            self.modes_fixed = false;
        }
    }

    fn in_block(&self) -> bool {
        matches!(self.phase, TransactionStatus::Open | TransactionStatus::Failed)
    }

    fn set_read_only(&mut self, read_only: bool) {
        self.info.read_only = read_only;
        if std::mem::replace(&mut self.read_only, read_only) != read_only {
            self.publish_modes();
        }
    }

    fn reset_sequences(&mut self) -> Result<(), SqlError> {
        let mut state = self
            .info
            .state
            .lock()
            .map_err(|_| SqlError::internal("the session state is unusable after a statement panicked"))?;
        state.sequence_values.clear();
        state.last_sequence = None;
        Ok(())
    }

    fn begin(&mut self, start: bool, read_only: Option<bool>, deferrable: Option<bool>) -> Result<Step, SqlError> {
        match self.phase {
            TransactionStatus::Open => {
                self.notices
                    .push(warning(SqlState::ACTIVE_SQL_TRANSACTION, "there is already a transaction in progress"));
            }
            _ => {
                self.enter_transaction();
                self.phase = TransactionStatus::Open;
            }
        }
        self.change_modes(read_only, deferrable)?;
        Ok(Step::Done(if start { "START TRANSACTION" } else { "BEGIN" }))
    }

    /// Changes the READ ONLY and DEFERRABLE modes, subject to the restrictions that apply after the first query.
    fn change_modes(&mut self, read_only: Option<bool>, deferrable: Option<bool>) -> Result<(), SqlError> {
        if self.past_time.is_some() && read_only == Some(false) {
            let message = "a transaction with AS OF SYSTEM TIME cannot be read-write";
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
        }
        if self.modes_fixed && self.read_only && read_only == Some(false) {
            let message = "transaction read-write mode must be set before any query";
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        if self.modes_fixed && deferrable.is_some() {
            let message = "SET TRANSACTION [NOT] DEFERRABLE must be called before any query";
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        self.set_read_only(read_only.unwrap_or(self.read_only));
        self.deferrable = deferrable.unwrap_or(self.deferrable);
        Ok(())
    }

    fn commit(&mut self, chain: bool) -> Step {
        match self.phase {
            TransactionStatus::Idle => {
                self.warn_no_transaction();
                Step::Done("COMMIT")
            }
            TransactionStatus::Implicit => {
                self.warn_no_transaction();
                Step::Commit
            }
            TransactionStatus::Open => {
                self.chain = chain;
                Step::Commit
            }
            TransactionStatus::Failed => {
                self.chain = chain;
                Step::Rollback { tag: "ROLLBACK" }
            }
        }
    }

    fn rollback(&mut self, chain: bool) -> Step {
        match self.phase {
            TransactionStatus::Idle => {
                self.warn_no_transaction();
                Step::Done("ROLLBACK")
            }
            TransactionStatus::Implicit => {
                self.warn_no_transaction();
                Step::Rollback { tag: "ROLLBACK" }
            }
            TransactionStatus::Open | TransactionStatus::Failed => {
                self.chain = chain;
                Step::Rollback { tag: "ROLLBACK" }
            }
        }
    }

    fn warn_no_transaction(&mut self) {
        self.notices.push(warning(SqlState::NO_ACTIVE_SQL_TRANSACTION, "there is no transaction in progress"));
    }

    fn find_savepoint(&self, name: &str) -> Result<usize, SqlError> {
        self.savepoints.iter().rposition(|mark| mark.name == name).ok_or_else(|| {
            SqlError::new(SqlState::INVALID_SAVEPOINT_SPECIFICATION, format!("savepoint \"{name}\" does not exist"))
        })
    }

    fn rollback_to(&mut self, name: &str) -> Result<Step, SqlError> {
        if !matches!(self.phase, TransactionStatus::Open | TransactionStatus::Failed) {
            return Err(no_transaction_block_error("ROLLBACK TO SAVEPOINT"));
        }
        let index = self.find_savepoint(name)?;
        self.set_read_only(self.savepoints[index].read_only || self.past_time.is_some());
        self.savepoints.truncate(index + 1);
        let mark = &self.savepoints[index];
        let (writes, settings) = (mark.writes, mark.settings.clone());
        self.cursors.close_declared_since(mark.cursors);
        self.replace_settings(settings);
        self.phase = TransactionStatus::Open;
        Ok(Step::RollbackTo(name.to_owned(), writes))
    }

    fn release_savepoint(&mut self, name: &str) -> Result<Step, SqlError> {
        if self.phase != TransactionStatus::Open {
            return Err(no_transaction_block_error("RELEASE SAVEPOINT"));
        }
        let index = self.find_savepoint(name)?;
        self.set_read_only(self.savepoints[index].read_only || self.past_time.is_some());
        self.savepoints.truncate(index);
        Ok(Step::Release(name.to_owned()))
    }

    /// Records the savepoint that the store created for [`Step::Mark`].
    pub(crate) fn record_savepoint(&mut self, name: String, writes: Savepoint) -> Result<(), SqlError> {
        let memory = self.info.limits.memory.hold(SAVEPOINT_MEMORY_BYTES + name.len())?;
        let (settings, cursors) = (self.settings.clone(), self.cursors.declared_count());
        self.savepoints.push(NamedSavepoint {
            name,
            writes,
            settings,
            cursors,
            read_only: self.read_only,
            _memory: memory,
        });
        Ok(())
    }

    fn set_setting(&mut self, name: &str, value: &SetValue, local: bool) -> Result<Step, SqlError> {
        if matches!(name, "transaction_read_only" | "transaction_deferrable") {
            let on = match value {
                SetValue::Values(values) => parse_bool(&values.join(", ")).ok_or_else(|| {
                    let message = format!("parameter \"{name}\" requires a Boolean value");
                    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                })?,
                SetValue::Default => self.settings.is_on(&format!("default_{name}")),
            };
            return match name {
                "transaction_read_only" => self.set_transaction(Some(on), None, false),
                _ => self.set_transaction(None, Some(on), false),
            };
        }
        if name == isolation::ISOLATION_SETTING {
            self.set_isolation(value)?;
            return self.set_transaction(None, None, false);
        }
        if local && self.phase == TransactionStatus::Idle {
            return Ok(Step::Done("SET"));
        }
        self.change_settings(|settings| match name {
            SESSION_AUTHORIZATION => settings.set_session_user(value, local),
            _ => settings.set(name, value, local),
        })?;
        Ok(Step::Done("SET"))
    }

    fn set_transaction(
        &mut self,
        read_only: Option<bool>,
        deferrable: Option<bool>,
        session: bool,
    ) -> Result<Step, SqlError> {
        if session {
            let modes = [("default_transaction_read_only", read_only), ("default_transaction_deferrable", deferrable)];
            self.change_settings(|settings| {
                let mut given = modes.into_iter().filter_map(|(name, on)| Some((name, on?)));
                given.try_for_each(|(name, on)| settings.set(name, &SetValue::Values(vec![format_bool(on)]), false))
            })?;
        } else {
            self.warn_outside_block("SET TRANSACTION");
            if self.phase != TransactionStatus::Idle {
                self.change_modes(read_only, deferrable)?;
            }
        }
        Ok(Step::Done("SET"))
    }

    fn warn_outside_block(&mut self, command: &str) {
        if !self.in_block() && !self.in_script {
            let message = format!("{command} can only be used in transaction blocks");
            self.notices.push(warning(SqlState::NO_ACTIVE_SQL_TRANSACTION, &message));
        }
    }

    fn show_setting(&self, name: &str) -> Result<String, SqlError> {
        match name {
            "transaction_read_only" => Ok(format_bool(self.read_only)),
            "transaction_deferrable" => Ok(format_bool(self.deferrable)),
            isolation::ISOLATION_SETTING => Ok(self.isolation_name().to_owned()),
            _ => self.settings.show(name),
        }
    }

    /// Applies the changes that `set_config()` made during a statement.
    pub(crate) fn apply_changed_settings(&mut self) -> Result<(), SqlError> {
        let changed = {
            let mut state = self
                .info
                .state
                .lock()
                .map_err(|_| SqlError::internal("the session state is unusable after a statement panicked"))?;
            std::mem::take(&mut state.changed_settings)
        };
        for (name, value, local) in changed {
            self.set_setting(&name, &setting_value_of_text(&name, value), local)?;
        }
        Ok(())
    }

    /// Collects the notices that a statement raised, unless `client_min_messages` suppresses them.
    pub(crate) fn collect_statement_notices(&mut self) {
        let (notices, mut raised) = match self.info.state.lock() {
            Ok(mut state) => (std::mem::take(&mut state.notices), std::mem::take(&mut state.routines.raised)),
            Err(_) => return,
        };
        let quiet = ["warning", "error", "fatal", "panic"];
        let is_quiet = || {
            self.settings
                .get("client_min_messages")
                .is_some_and(|least| quiet.iter().any(|q| q.eq_ignore_ascii_case(least)))
        };
        let notice = |raised: rockpool_sql::Notice| Notice {
            level: if raised.state.as_str().starts_with("01") { NoticeLevel::Warning } else { NoticeLevel::Notice },
            state: raised.state,
            message: raised.message,
        };
        for (at, notice) in notices.into_iter().map(notice).enumerate() {
            // RAISE has already applied the setting, as its routine saw it.
            let raised = raised.remove(&at);
            if raised.is_some() || notice.level == NoticeLevel::Warning || !is_quiet() {
                self.raised.extend(raised.map(|raised| (self.notices.len(), raised)));
                self.notices.push(notice);
            }
        }
    }

    fn change_settings(&mut self, change: impl FnOnce(&mut Settings) -> Result<(), SqlError>) -> Result<(), SqlError> {
        let mut settings = self.settings.clone();
        change(&mut settings)?;
        self.replace_settings(settings);
        Ok(())
    }

    fn replace_settings(&mut self, mut settings: Settings) {
        if settings == self.settings {
            return;
        }
        settings.keep_custom_names(&self.settings);
        let is_new_default = |name: &&str| settings.get(name) != self.settings.get(name);
        let has_new_modes = !self.modes_fixed && DEFAULT_MODES.iter().any(is_new_default);
        self.apply_roles(&mut settings);
        self.settings_version += 1;
        self.settings = settings;
        self.info.settings = self.settings.exported();
        self.publish_modes();
        self.info.search_path = self.settings.listed_schemas();
        if self.phase == TransactionStatus::Idle || (self.phase == TransactionStatus::Implicit && has_new_modes) {
            self.apply_default_modes();
        }
    }

    fn apply_default_modes(&mut self) {
        self.apply_default_isolation();
        self.set_read_only(self.settings.is_on("default_transaction_read_only"));
        self.deferrable = self.settings.is_on("default_transaction_deferrable");
    }

    /// Handles a failed statement: ends an implicit transaction, or marks an explicit one as aborted.
    pub(crate) fn handle_failure(&mut self) {
        match self.phase {
            TransactionStatus::Open => self.phase = TransactionStatus::Failed,
            TransactionStatus::Implicit => self.end_transaction(TransactionOutcome::RolledBack),
            TransactionStatus::Idle | TransactionStatus::Failed => {}
        }
    }

    /// Ends a transaction whose commit failed, and cancels any `AND CHAIN`.
    pub(crate) fn on_commit_failed(&mut self) {
        self.chain = false;
        self.end_transaction(TransactionOutcome::RolledBack);
    }

    /// Resets settings, savepoints and cursors at the end of a transaction, and opens the next one for `AND CHAIN`.
    pub(crate) fn end_transaction(&mut self, outcome: TransactionOutcome) {
        let mut settings = match (outcome, self.settings_before.take()) {
            (TransactionOutcome::RolledBack, Some(before)) => before,
            _ => self.settings.clone(),
        };
        settings.end_local();
        self.replace_settings(settings);
        self.savepoints.clear();
        self.cursors.on_transaction_ended(outcome);
        self.phase = TransactionStatus::Idle;
        let (read_only, deferrable, reads_committed) = (self.read_only, self.deferrable, self.reads_committed);
        let past_time = self.past_time.take();
        self.apply_default_modes();
        self.modes_fixed = false;
        if std::mem::take(&mut self.chain) {
            self.enter_transaction();
            self.phase = TransactionStatus::Open;
            self.set_read_only(read_only);
            self.deferrable = deferrable;
            self.past_time = past_time;
            self.store_isolation(reads_committed);
        }
    }

    pub(crate) fn cursors(&self) -> &Cursors {
        &self.cursors
    }

    pub(crate) fn cursors_mut(&mut self) -> &mut Cursors {
        &mut self.cursors
    }

    pub(crate) fn transaction_status(&self) -> TransactionStatus {
        self.phase
    }

    /// Queues a warning for the client.
    pub(crate) fn warn(&mut self, state: SqlState, message: String) {
        self.notices.push(Notice { level: NoticeLevel::Warning, state, message });
    }

    /// Removes and returns the queued notices.
    pub(crate) fn take_notices(&mut self) -> Vec<Notice> {
        self.raised.clear();
        let notices = std::mem::take(&mut self.notices);
        let is_quiet = || matches!(self.settings.get("client_min_messages"), Some("error" | "fatal" | "panic"));
        if notices.is_empty() || is_quiet() { Vec::new() } else { notices }
    }

    /// Returns the session context that statements see. The driver fills in the time and the random seed.
    pub(crate) fn session_info_mut(&mut self) -> &mut SessionInfo {
        &mut self.info
    }

    /// Returns the session context that statements see.
    pub(crate) fn session_info(&self) -> &SessionInfo {
        &self.info
    }

    /// Returns a counter that increases whenever a setting changes.
    pub(crate) fn settings_version(&self) -> u64 {
        self.settings_version
    }

    /// Returns the context for parsing and formatting text values in this session and transaction.
    pub(crate) fn text_context<'a>(&'a self, catalog: &'a dyn CatalogLookup) -> TextContext<'a> {
        TextContext {
            time_zone: self.settings.get("timezone").unwrap_or("UTC"),
            interval_style: self.settings.get("intervalstyle").map_or_else(Default::default, IntervalStyle::by_name),
            now: self.info.transaction_time_us - UNIX_OFFSET_MICROS,
            catalog,
        }
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.settings
    }
}

#[cfg(test)]
mod tests;
