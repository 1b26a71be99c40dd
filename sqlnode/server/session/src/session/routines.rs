//! Serves a statement's functions, procedures and triggers, and takes over what they leave behind.

use std::sync::Arc;

use rockpool_sql::{
    RaisedNotice, RoutineCursor, RoutineInput, SetValue, SettingRules, SqlError, Statement, SuspendedCall, row_bytes,
    take_routine_effects,
};

use super::SqlSession;
use super::transaction::PendingAction;
use crate::cursors::TransactionOutcome;
use crate::output::Output;
use crate::retry::RetryState;
use crate::settings::Settings;

/// The state of a CALL or DO that spans several transactions.
#[derive(Debug, Default)]
pub(super) struct CallProgress {
    /// Where the previous transaction ended, and where every attempt at the current one starts.
    pub(super) resumed: Option<Arc<SuspendedCall>>,
    /// Where the last attempt stopped.
    pub(super) suspended: Option<Arc<SuspendedCall>>,
}

impl SettingRules for Settings {
    fn check(&self, name: &str, value: &str) -> Result<(), SqlError> {
        self.clone().set(name, &SetValue::Values(vec![value.to_owned()]), false)
    }

    fn canonical_value(&self, name: &str, value: &str) -> Option<String> {
        let mut settings = self.clone();
        settings.set(name, &SetValue::Values(vec![value.to_owned()]), false).and_then(|()| settings.show(name)).ok()
    }

    fn default_value(&self, name: &str) -> Result<String, SqlError> {
        let mut settings = self.clone();
        settings.reset(Some(name))?;
        Ok(settings.get(name).unwrap_or_default().to_owned())
    }
}

impl SqlSession {
    /// Returns the level and all fields of a notice, if RAISE made it. Call this once for each
    /// [`Reply::Notice`](crate::Reply::Notice), or never.
    pub fn take_raised_notice(&mut self) -> Option<Arc<RaisedNotice>> {
        self.raised.pop_front().flatten()
    }

    /// Returns the schema changes that the running CALL or DO has just committed. Ask at each [`Output::Flush`].
    pub fn schema_changes_committed_by_call(&self) -> &[String] {
        let work = self.work.as_ref().filter(|work| work.call.resumed.is_some());
        work.map_or(&[], |work| self.nested_schema_changes(&work.statement))
    }

    pub(super) fn pass_routine_input(&self) {
        let Some(work) = &self.work else { return };
        let mut input = RoutineInput::default();
        // The retry of a single statement would move a cursor twice.
        (input.resumed, input.cursors) = (work.call.resumed.clone(), self.block.cursors().lend(!work.alone));
        input.pass_to(self.block.session_info(), work.alone);
    }

    pub(super) fn roll_back_and_resume_call(&mut self) -> Result<(), SqlError> {
        self.nested_changes = None;
        self.roll_back();
        self.block.end_transaction(TransactionOutcome::RolledBack);
        self.resume_call()
    }

    /// Continues a CALL or DO in a new transaction.
    pub(super) fn resume_call(&mut self) -> Result<(), SqlError> {
        let Some(work) = &mut self.work else { return Err(SqlError::internal("there is no current statement")) };
        (work.call.resumed, work.attempts) = (work.call.suspended.take(), RetryState::new(self.now.time));
        self.block.plan_statement(work.statement.kind())?;
        self.outputs.push_back(Output::Unsay);
        self.send_notices();
        self.outputs.push_back(Output::Flush);
        self.run_in_transaction(PendingAction::Run);
        Ok(())
    }

    /// Returns the normalized texts of the schema changes that the routines of a statement made. Ask when it has finished.
    pub fn nested_schema_changes(&self, statement: &Arc<Statement>) -> &[String] {
        self.nested_changes
            .as_ref()
            .filter(|(last, _)| Arc::ptr_eq(last, statement))
            .map_or(&[], |(_, changes)| changes)
    }

    pub(super) fn adopt_routine_effects(&mut self) -> Result<(), SqlError> {
        let (effects, Some(work)) = (take_routine_effects(self.block.session_info()), &mut self.work) else {
            return Ok(());
        };
        self.nested_changes =
            Some(effects.schema_changes).filter(|it| !it.is_empty()).map(|it| (Arc::clone(&work.statement), it));
        work.call.suspended = effects.suspended;
        for (name, position) in effects.positions {
            match position {
                Some(at) => self.block.cursors_mut().set_position(&name, at),
                None => _ = self.block.cursors_mut().close(Some(&name))?,
            }
        }
        // A statement that is its own transaction may still be retried, and its cursors end with it anyway.
        if work.alone { Ok(()) } else { effects.cursors.into_iter().try_for_each(|cursor| self.adopt_cursor(cursor)) }
    }

    fn adopt_cursor(&mut self, cursor: RoutineCursor) -> Result<(), SqlError> {
        let info = self.block.session_info();
        let listed = info.list_cursor(cursor.info(info.statement_time_us));
        let RoutineCursor { declared, query, rows, position, .. } = cursor;
        let memory = info.limits.memory.hold(query.bytes() + rows.iter().map(row_bytes).sum::<usize>())?;
        let cursors = self.block.cursors_mut();
        cursors.check_can_declare(&declared.name)?;
        cursors.add((declared.clone(), listed), query, Arc::unwrap_or_clone(rows), None, false, memory);
        cursors.set_position(&declared.name, position);
        Ok(())
    }
}
