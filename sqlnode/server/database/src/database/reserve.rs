//! The commits that may use the reserve of a full disk: those that administer or finish something.

use rockpool_runtime::WriteClass;
use rockpool_sql::stored_tables;
use rockpool_sql::two_phase::{PreparedTransaction, Writes};
use rockpool_types::DatabaseId;

use super::Database;

impl Database {
    /// Returns a handle whose commits may use the reserve. It is for an operator's commands and the node's safeguards.
    #[doc(hidden)]
    pub fn with_reserve(&self) -> Database {
        Database { uses_reserve: true, ..self.clone() }
    }

    /// A SQL session's commit is essential if it finishes a prepared transaction, or adds no rows but roles.
    pub(super) fn classify(&self, writes: &Writes) -> WriteClass {
        let prepared_writes = PreparedTransaction::default().writes_key();
        // The catalog's keys come before those of all rows, which share their first byte.
        let adds_only_roles = |roles: &Vec<u8>| {
            writes.iter().all(|(key, value)| value.is_none() || key.starts_with(roles) || key.first() < roles.first())
        };
        match writes.iter().find(|(key, _)| key.starts_with(&prepared_writes)) {
            // Otherwise an application with two-phase commit would use up the reserve.
            Some((_, Some(_))) => WriteClass::Growing,
            Some((_, None)) => WriteClass::Essential,
            None if self.uses_reserve || self.roles_prefix().is_some_and(adds_only_roles) => WriteClass::Essential,
            None => WriteClass::Ordinary,
        }
    }

    fn roles_prefix(&self) -> Option<&Vec<u8>> {
        self.shared.roles_prefix.get().or_else(|| {
            let view = self.open(DatabaseId::MAIN).begin_stale().ok()?;
            let roles = stored_tables(&view, |schema, name| (schema, name) == ("system", "roles")).ok()?.pop()?;
            Some(self.shared.roles_prefix.get_or_init(|| roles.row_prefix().to_vec()))
        })
    }
}
