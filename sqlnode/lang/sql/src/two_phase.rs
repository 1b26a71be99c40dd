//! Two-phase commit: its statements, who may run them, and what a prepared transaction stores.
//!
//! [`prepare`](crate::prepare) refuses these statements, because they need a transaction's read and write sets. The owner
//! of the [`Store`] carries them out.

use rockpool_catalog::access::denied_error;
use rockpool_catalog::session::SessionInfo;
pub use rockpool_catalog::two_phase::{
    LIST_KEY, PreparedList, PreparedTransaction, Reservation, Writes, decode_writes, guard_key, is_two_phase_key,
};
use rockpool_catalog::two_phase::{encode_writes, is_postponed_write};
use rockpool_parser::{Statement, StatementKind, tokenize};
use rockpool_plan::env::check_switched_roles;
use rockpool_plan::system::is_stored_superuser;
use rockpool_types::{Result, SqlError, SqlState, Store};
use sqlparser::tokenizer::Token;

use crate::prepare::Caches;

/// Maximum size of a prepared transaction's writes and reserved keys together.
const RECORD_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TwoPhaseAction {
    Prepare,
    Commit,
    Rollback,
}

impl TwoPhaseAction {
    pub fn of(kind: &StatementKind) -> Option<Self> {
        let StatementKind::Unsupported(name) = kind else { return None };
        [Self::Prepare, Self::Commit, Self::Rollback].into_iter().find(|action| action.tag() == name)
    }

    pub fn tag(self) -> &'static str {
        match self {
            Self::Prepare => "PREPARE TRANSACTION",
            Self::Commit => "COMMIT PREPARED",
            Self::Rollback => "ROLLBACK PREPARED",
        }
    }
}

/// Returns the transaction identifier in a statement that has a [`TwoPhaseAction`].
pub fn parse_gid(statement: &Statement) -> Result<String> {
    match tokenize(statement.text())?.get(2..) {
        Some(
            [
                (
                    Token::SingleQuotedString(gid)
                    | Token::EscapedStringLiteral(gid)
                    | Token::UnicodeStringLiteral(gid),
                    _,
                ),
            ],
        ) => Ok(gid.clone()),
        Some([(Token::DollarQuotedString(gid), _)]) => Ok(gid.value.clone()),
        _ => Err(SqlError::new(SqlState::SYNTAX_ERROR, "syntax error: the transaction identifier must be one string")),
    }
}

/// What `PREPARE TRANSACTION` commits in place of a transaction's writes.
#[derive(Debug)]
#[non_exhaustive]
pub struct PreparedRecord {
    pub transaction: PreparedTransaction,
    pub reservation: Reservation,
    /// Everything to write, except the [`PreparedList`].
    pub writes: Writes,
}

impl PreparedRecord {
    pub fn new(
        gid: &str,
        used: &Reservation,
        all_writes: Writes,
        store: &dyn Store,
        session: &SessionInfo,
        caches: &Caches,
    ) -> Result<Self> {
        session.require_version(7, "PREPARE TRANSACTION")?;
        let catalog = caches.get_or_load_catalog(store)?;
        let (mut postponed, mut writes) = (Writes::new(), Writes::new());
        for (key, value) in all_writes {
            let target = if is_postponed_write(&key, &catalog)? { &mut postponed } else { &mut writes };
            target.insert(key, value);
        }
        let mut transaction =
            PreparedTransaction::new(gid, &session.user, store.database(), session.statement_time_us)?;
        let (reservation, tables) = used.in_user_tables(&catalog)?;
        let (reserved, postponed) = (reservation.encode(), encode_writes(&postponed));
        if reserved.len() + postponed.len() > RECORD_BYTES_MAX {
            return Err(Self::too_large_error());
        }
        writes.extend([(transaction.reservation_key(), Some(reserved)), (transaction.writes_key(), Some(postponed))]);
        writes.extend(tables.iter().map(|table| (guard_key(store.database(), *table), None)));
        transaction.tables = tables;
        Ok(Self { transaction, reservation, writes })
    }

    pub fn too_large_error() -> SqlError {
        let message = format!("a prepared transaction has at most {RECORD_BYTES_MAX} bytes, and must fit in memory");
        SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
    }
}

/// Fails unless the session may commit or roll back a prepared transaction.
pub fn check_may_finish(
    transaction: &PreparedTransaction,
    store: &dyn Store,
    session: &SessionInfo,
    caches: &Caches,
) -> Result<()> {
    let catalog = caches.get_or_load_catalog(store)?;
    check_switched_roles(&catalog, store, session)?;
    if transaction.owner != session.user && !is_stored_superuser(&session.user, store, &catalog)? {
        return Err(denied_error("only its owner and superusers may finish a prepared transaction"));
    }
    if transaction.database != store.database() {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "prepared transaction belongs to another database")
            .with_hint("Connect to the database that pg_prepared_xacts names."));
    }
    Ok(())
}
