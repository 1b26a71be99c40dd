//! Runs CREATE, ALTER and DROP ROLE in a routine.

use rockpool_catalog::access::denied_error;
use rockpool_catalog::session::CommandTag;
use rockpool_parser::Statement;
use rockpool_plan::env::RoutineHost;
use rockpool_plan::system::is_stored_superuser;
use rockpool_types::{Result, SqlError, SqlState};

use super::host::Host;
use crate::routines::Completed;

impl Host<'_, '_> {
    pub(super) fn change_roles(&self, statement: &Statement) -> Result<Completed> {
        let (state, session) = (self.state, self.state.session()?);
        let executor = session.role_executor().ok_or_else(|| SqlError::unsupported("changing roles in a routine"))?;
        // The audit log does not see what triggers do at commit or during a COPY.
        let Some(mut store) = self.latest_store().filter(|_| state.trigger_depth.get() == 0) else {
            return Err(SqlError::unsupported("changing roles in a trigger or a non-volatile function"));
        };
        if rockpool_catalog::session::lock_session_state(&session.state).routines.copy_step.is_some() {
            return Err(SqlError::unsupported("changing roles during a COPY"));
        }
        if state.in_schema_change.get() {
            return Err(SqlError::unsupported("changing roles during a schema change"));
        }
        if state.root.session.read_only {
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, "cannot write in a read-only transaction"));
        }
        if self.is_untrusted && is_stored_superuser(&session.user, &*store, &state.catalog())? {
            return Err(denied_error("only a superuser's routines may change roles as a superuser"));
        }
        let (tag, description) = executor.execute(statement.text(), &mut *store, &session)?;
        state.root.charge_memory_bytes(description.len())?;
        state.schema_changes.borrow_mut().push(description);
        state.catalog.replace(state.caches.get_or_load_catalog(&*store)?);
        Ok(Completed { tag: CommandTag::Command(tag), columns: None, procedure: None })
    }
}
