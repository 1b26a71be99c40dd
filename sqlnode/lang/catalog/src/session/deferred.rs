//! A transaction's pending violations of deferred constraints. `exec/deferred.rs` explains the design and rechecks
//! them.

use std::collections::BTreeMap;

use rockpool_types::{Result, SqlError, SqlState, Value};

use super::{SessionInfo, lock_session_state};
use crate::catalog::Deferral;

/// Maximum number of pending violations per transaction.
const VIOLATIONS_MAX: usize = 100_000;

/// The side of a foreign key whose change caused a violation, which determines the error message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    /// A row references a missing parent.
    Child,
    /// A referenced row was deleted, or its key changed.
    Parent,
}

/// A violation of a deferred constraint, found at the end of a statement.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Violation {
    /// A dangling reference: the foreign key's OID, the side at fault, and the key-encoded values.
    Reference(u32, Side, Vec<u8>),
    /// A duplicate key: the table OID, the index OID, and the key prefix of the duplicate entries.
    Duplicate(u32, u32, Vec<u8>),
}

/// The data needed to recheck a foreign key violation.
#[derive(Clone, Debug, Default)]
pub struct ViolationDetails {
    /// The values of the referencing columns.
    pub values: Vec<Value>,
    /// The storage key of a row that had the violating foreign key values.
    pub place: Option<Vec<u8>>,
}

/// A transaction's SET CONSTRAINTS modes and pending violations.
#[derive(Clone, Debug, Default)]
pub struct Deferred {
    /// The mode set by `SET CONSTRAINTS ALL`. True means deferred.
    pub all: Option<bool>,
    /// Modes set by `SET CONSTRAINTS name`, by constraint OID. True means deferred.
    pub named: BTreeMap<u32, bool>,
    pub broken: BTreeMap<Violation, ViolationDetails>,
    /// The random id of the queue of deferred trigger events, and the number of the last one.
    pub trigger_queue: Option<(u64, u64)>,
}

impl Deferred {
    pub fn is_deferred(&self, id: u32, deferral: Deferral) -> bool {
        match deferral {
            Deferral::Never => false,
            Deferral::Immediate | Deferral::Deferred => {
                self.named.get(&id).copied().or(self.all).unwrap_or(deferral == Deferral::Deferred)
            }
        }
    }

    pub fn record_violation(&mut self, broken: Violation, details: ViolationDetails) -> Result<()> {
        if self.broken.len() >= VIOLATIONS_MAX && !self.broken.contains_key(&broken) {
            let message =
                format!("a transaction may have at most {VIOLATIONS_MAX} pending violations of deferred constraints");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                .with_hint("Insert referenced rows first, or use several transactions."));
        }
        self.broken.entry(broken).or_insert(details);
        Ok(())
    }
}

/// Returns true if there are deferred triggers, or violations for `rockpool_sql::check_deferred` to recheck.
pub fn has_deferred(session: &SessionInfo) -> bool {
    let deferred = &lock_session_state(&session.state).deferred;
    !deferred.broken.is_empty() || deferred.trigger_queue.is_some()
}

/// Clears the deferred constraint state. Call this when a transaction begins, since the previous one may have failed.
pub fn clear_deferred(session: &SessionInfo) {
    lock_session_state(&session.state).deferred = Deferred::default();
}
