//! Transaction isolation levels. Two are implemented: READ UNCOMMITTED runs as READ COMMITTED and REPEATABLE READ as
//! SERIALIZABLE, which the standard allows. SHOW reports the effective level.

use rockpool_sql::{Isolation, SetValue, SqlError, SqlState};

use super::{TransactionBlock, TransactionStatus};

pub(super) const ISOLATION_SETTING: &str = "transaction_isolation";
const DEFAULT_ISOLATION_SETTING: &str = "default_transaction_isolation";

fn isolation_level_name(level: Isolation) -> &'static str {
    match level {
        Isolation::ReadUncommitted => "read uncommitted",
        Isolation::ReadCommitted => "read committed",
        Isolation::RepeatableRead => "repeatable read",
        Isolation::Serializable => "serializable",
    }
}

fn is_read_committed(name: &str) -> bool {
    matches!(name, "read committed" | "read uncommitted")
}

impl TransactionBlock {
    /// Returns whether the current transaction, or the next one if none is open, is READ COMMITTED.
    pub(crate) fn uses_read_committed(&self) -> bool {
        self.reads_committed
    }

    pub(super) fn isolation_name(&self) -> &'static str {
        isolation_level_name(if self.reads_committed { Isolation::ReadCommitted } else { Isolation::Serializable })
    }

    /// Applies an `ISOLATION LEVEL` clause to the transaction, or to the session's default if `session` is set.
    pub(super) fn apply_isolation_clause(&mut self, level: Option<Isolation>, session: bool) -> Result<(), SqlError> {
        match level.map(isolation_level_name) {
            Some(name) if session => self.change_settings(|settings| {
                settings.set(DEFAULT_ISOLATION_SETTING, &SetValue::Values(vec![name.to_owned()]), false)
            }),
            Some(name) => self.change_isolation(is_read_committed(name)),
            None => Ok(()),
        }
    }

    /// Handles `SET transaction_isolation`.
    pub(super) fn set_isolation(&mut self, value: &SetValue) -> Result<(), SqlError> {
        let mut checked = self.settings.clone();
        checked.set(ISOLATION_SETTING, value, true)?;
        self.change_isolation(checked.get(ISOLATION_SETTING).is_some_and(is_read_committed))
    }

    fn change_isolation(&mut self, reads_committed: bool) -> Result<(), SqlError> {
        if self.modes_fixed && reads_committed != self.reads_committed {
            let message = "SET TRANSACTION ISOLATION LEVEL must be called before any query";
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        if self.phase != TransactionStatus::Idle {
            self.store_isolation(reads_committed);
        }
        Ok(())
    }

    /// Switches to SERIALIZABLE after a `LOCK TABLE` that blocks no other session. The commit then validates that the
    /// data read afterwards is unchanged, which is what the client relies on.
    pub(crate) fn on_table_locked(&mut self) {
        if !self.session_info().has_table_locks() {
            self.store_isolation(false);
        }
    }

    pub(super) fn apply_default_isolation(&mut self) {
        self.store_isolation(self.settings.overridden_value(DEFAULT_ISOLATION_SETTING).is_some_and(is_read_committed));
    }

    pub(super) fn store_isolation(&mut self, reads_committed: bool) {
        if std::mem::replace(&mut self.reads_committed, reads_committed) != reads_committed {
            self.publish_modes();
        }
    }

    /// Publishes the isolation level and the access mode to `current_setting()`.
    pub(super) fn publish_modes(&mut self) {
        self.info.settings.insert(ISOLATION_SETTING.to_owned(), self.isolation_name().to_owned());
        self.info.settings.insert("transaction_read_only".to_owned(), crate::settings::format_bool(self.read_only));
    }
}
