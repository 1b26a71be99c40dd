//! The statements of two-phase commit. Each ends the session's transaction with an [`Output::Commit`](crate::Output::Commit).

use rockpool_sql::two_phase::{TwoPhaseAction, parse_gid};
use rockpool_sql::{SqlError, SqlState, Statement, StatementKind};

use super::transaction::CommitTrigger;
use super::{SqlSession, WaitState};
use crate::block::{Step, TransactionStatus};

impl SqlSession {
    /// Accepts the statements of two-phase commit. The driver must then consult [`Self::two_phase_step`] at every commit.
    pub fn enable_two_phase_commit(&mut self) {
        self.has_two_phase_commit = true;
    }

    /// Returns what the driver must do instead of the pending commit, and the transaction's identifier.
    pub fn two_phase_step(&self) -> Option<(TwoPhaseAction, &str)> {
        match &self.wait_state {
            WaitState::Commit(CommitTrigger::TwoPhase(action, gid)) => Some((*action, gid)),
            _ => None,
        }
    }

    pub(super) fn two_phase_action(&self, kind: &StatementKind) -> Option<TwoPhaseAction> {
        TwoPhaseAction::of(kind).filter(|_| self.has_two_phase_commit)
    }

    /// `is_first` says that the statement starts an implicit transaction.
    pub(super) fn plan_two_phase(
        &mut self,
        action: TwoPhaseAction,
        statement: &Statement,
        is_first: bool,
    ) -> Result<Step, SqlError> {
        let gid = parse_gid(statement)?;
        if action == TwoPhaseAction::Prepare && self.block.transaction_status() != TransactionStatus::Open {
            return self.block.plan_statement(&StatementKind::Rollback { chain: false });
        }
        self.block.reject_if_aborted(statement.kind())?;
        if action != TwoPhaseAction::Prepare && !is_first {
            let message = format!("{} cannot run inside a transaction block", action.tag());
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        Ok(Step::TwoPhase(action, gid))
    }
}
