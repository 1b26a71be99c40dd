//! Which rows a statement locks, and which of its reads are validated at commit.

use rockpool_sql::{Prepared, StatementKind};

/// The maximum number of a statement's executions that lock the unique values it inserts. A statement that generates
/// new values each time might never hold all its locks, and the commit checks uniqueness anyway.
const CLAIMING_RUNS_MAX: u32 = 4;

/// A statement's locking mode: what it locks besides the rows of `FOR` clauses, and what enters the read set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LockingMode {
    /// Lock the rows that the statement changes.
    pub changes: bool,
    /// Lock the unique values that the statement inserts, and the rows that its foreign keys refer to.
    pub constraints: bool,
    /// READ COMMITTED: the rows that queries find do not enter the read set.
    pub loose: bool,
}

impl LockingMode {
    /// Returns true if a statement may request row locks. Its rows must then be buffered, since they are valid only
    /// once the locks are granted.
    pub fn may_lock(self, prepared: &Prepared) -> bool {
        prepared.has_locking_clause() || prepared.calls_volatile_routine() || (self.changes && !prepared.is_read_only())
    }
}

/// The properties of a statement and its transaction that determine the locking mode.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StatementProfile {
    /// True if the statement is the only one in its transaction.
    pub(crate) single: bool,
    /// True if the transaction is being retried after a conflict.
    pub(crate) retry: bool,
    pub(crate) read_committed: bool,
    /// True for queries and DML. Other statements, such as DDL, are serializable at every isolation level.
    pub(crate) about_rows: bool,
}

impl StatementProfile {
    pub(crate) fn is_about_rows(kind: &StatementKind) -> bool {
        matches!(kind, StatementKind::Query { .. } | StatementKind::Dml | StatementKind::Declare(_))
    }

    /// Returns the locking mode for a statement's next execution, after `reruns` executions were undone.
    pub(super) fn locking_mode(self, reruns: u32) -> LockingMode {
        // A single-statement transaction first tries optimistically, without locking the rows that it changes.
        let changes = !self.single || self.retry;
        let loose = changes && self.read_committed && self.about_rows;
        LockingMode { changes, constraints: (loose || self.retry) && reruns < CLAIMING_RUNS_MAX, loose }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stops_locking_unique_values_after_a_few_executions() {
        let profile = StatementProfile { single: false, retry: false, read_committed: true, about_rows: true };
        let all = LockingMode { changes: true, constraints: true, loose: true };
        assert_eq!(profile.locking_mode(CLAIMING_RUNS_MAX - 1), all);
        assert_eq!(profile.locking_mode(CLAIMING_RUNS_MAX), LockingMode { constraints: false, ..all });
    }
}
