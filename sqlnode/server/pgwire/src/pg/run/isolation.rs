//! Carries out the session's requests for row locks, newer snapshots and sequence values.

use std::time::Duration;

use rockpool_database::database::{DbError, sql_error};
use rockpool_session::{AdvanceTarget, IsolationInput, IsolationOutput, LockResult, TransactionState};
use rockpool_sql::{SequenceRequest, SequenceValues, SqlError, SqlState};
use rockpool_sqlstore::UNLOCK_TIMEOUT;
use tokio::sync::OwnedSemaphorePermit;

use super::{Connection, RunError, RunOutcome, begun};
use crate::pg::activity::WaitEvent;
use crate::pg::connection::SHUTDOWN_GRACE_PERIOD;

/// The concurrency slot and sequence values of an executing statement, which it keeps while it waits for more sequence
/// values.
pub(in crate::pg) struct Execution {
    /// The statement's slot in its role's concurrency quota.
    _slot: Option<OwnedSemaphorePermit>,
    /// The reserved sequence values, or `None` until the statement's needs have been estimated.
    values: Option<SequenceValues>,
}

impl Connection {
    /// Executes one request of the session for row locks, a newer snapshot or sequence values. Returns the resulting
    /// input for the session, if any.
    pub(in crate::pg) async fn isolate(&mut self, output: IsolationOutput) -> Option<IsolationInput> {
        let store = self.transaction.as_mut().map(|transaction| transaction.store_mut());
        match output {
            IsolationOutput::BeginStatement { single } => store?.begin_statement(self.registered.process, single),
            IsolationOutput::ForgetStatementReads => store?.forget_statement_reads(),
            IsolationOutput::UndoStatement => store?.undo_statement(),
            IsolationOutput::Advance { to, drop_reads } => {
                let dropped_reads = drop_reads && store.is_some_and(|store| store.try_drop_reads());
                return Some(IsolationInput::Advanced { result: Box::pin(self.advance(to)).await, dropped_reads });
            }
            IsolationOutput::CheckRole { baseline } => {
                return Some(IsolationInput::RoleChecked(self.check_role(baseline)));
            }
            IsolationOutput::Lock { timeout } => {
                return Some(IsolationInput::Locked(Box::pin(self.wait_for_locks(timeout)).await));
            }
            IsolationOutput::UndoAdvisoryLocks => {
                self.locks.begin_attempt(self.session.settings().lock_timeout(), true).await;
            }
            IsolationOutput::AllocateValues(request) => {
                return Some(match self.allocate_values(&request).await {
                    Ok(false) => IsolationInput::SequenceUncommitted(request),
                    allocated => IsolationInput::Allocated(allocated.map(drop)),
                });
            }
            IsolationOutput::AllocateInTransaction(request) => {
                return Some(IsolationInput::Allocated(self.allocate_in_transaction(&request)));
            }
            IsolationOutput::AbandonExecution => self.end_execution(),
            IsolationOutput::DropTransaction => self.transaction = None,
        }
        None
    }

    /// Executes a statement once through `run`. If the statement asks for sequence values, the next call continues with
    /// the same concurrency slot and reserved values.
    pub(in crate::pg) async fn execute_once<T>(
        &mut self,
        run: impl FnOnce(&mut Connection, &mut Option<SequenceValues>) -> Result<RunOutcome<T>, RunError>,
    ) -> Result<RunOutcome<T>, RunError> {
        let mut execution = match self.execution.take() {
            Some(execution) => execution,
            None => {
                let slot = self.open.role_limits.acquire_slot(&self.registered.slot).await?;
                self.locks.begin_attempt(self.session.settings().lock_timeout(), false).await;
                Execution { _slot: slot, values: None }
            }
        };
        let ran = run(self, &mut execution.values);
        self.execution = Some(execution);
        if !matches!(ran, Ok(RunOutcome::NeedsValues(_))) {
            self.end_execution();
        }
        ran
    }

    /// Frees the statement's slot in its role's concurrency quota, and its unused sequence values.
    pub(in crate::pg) fn end_execution(&mut self) {
        if let Some(unused) = self.execution.take().and_then(|execution| execution.values) {
            self.database.return_unused_values(unused);
        }
    }

    /// Releases the row locks taken since the last savepoint, and leaves any lock queue.
    pub(in crate::pg) async fn release_row_locks(&mut self) {
        if let Some(transaction) = &mut self.transaction
            && transaction.store_mut().drop_locks_since_savepoint()
        {
            // Ignore the result of the release: if the transaction's row locks were lost, the next statement or the
            // commit reports it.
            let _ =
                Box::pin(tokio::time::timeout(UNLOCK_TIMEOUT, transaction.acquire_pending_locks(&self.database))).await;
        }
    }

    pub(in crate::pg) fn transaction_state(&self) -> TransactionState {
        let state = self.transaction.as_ref().map(|transaction| transaction.store().state()).unwrap_or_default();
        TransactionState { took_advisory_lock: self.locks.attempt_acquired_locks(), ..state }
    }

    async fn advance(&mut self, to: AdvanceTarget) -> Result<(), SqlError> {
        let database = &self.database;
        let is_local = to == AdvanceTarget::Latest && !database.has_read_lease() && self.session.try_stale_snapshot();
        let plan = self.session.current_statement().and_then(|run| run.prepared).filter(|_| is_local).cloned();
        let (transaction, slot) = (begun(&mut self.transaction)?, &self.registered.slot);
        let advance = async {
            match plan {
                Some(plan) => transaction.advance_locally(database, &plan).await,
                None => transaction.advance_read_snapshot(database, to).await,
            }
        };
        tokio::select! {
            biased;
            advanced = advance => advanced.map_err(sql_error),
            () = slot.cancelled() => Err(slot.cancellation_error()),
        }
    }

    fn check_role(&mut self, baseline: bool) -> Result<(), SqlError> {
        let store = begun(&mut self.transaction)?.store_mut();
        self.open.session_role.check_still_valid(store, self.database.caches())?;
        if baseline {
            store.settle_baseline();
        }
        Ok(())
    }

    async fn wait_for_locks(&mut self, timeout: Option<Duration>) -> Result<LockResult, SqlError> {
        let _step = self.recorder.start_step_span("lock");
        let _waiting = self.open.activity.begin_wait(WaitEvent::RowLock);
        let (transaction, slot) = (begun(&mut self.transaction)?, &self.registered.slot);
        let stopped = async {
            self.shared.stopping.cancelled().await;
            tokio::time::sleep(SHUTDOWN_GRACE_PERIOD).await;
        };
        tokio::select! {
            biased;
            () = slot.cancelled() => Err(slot.cancellation_error()),
            taken = transaction.acquire_pending_locks(&self.database) => taken.map_err(sql_error),
            () = tokio::time::sleep(timeout.unwrap_or_default()), if timeout.is_some() => {
                Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout"))
            }
            () = stopped => Err(sql_error(DbError::Stopping)),
        }
    }

    /// Reserves sequence values from this node's cache. Returns false if only the session's transaction sees this
    /// version of the sequence.
    async fn allocate_values(&mut self, request: &SequenceRequest) -> Result<bool, SqlError> {
        let (values, slot) = (reserved_values(&mut self.execution)?, &self.registered.slot);
        let store = begun(&mut self.transaction)?.store_mut();
        tokio::select! {
            taken = self.database.allocate_values(request, values, store) => taken.map_err(sql_error),
            () = slot.cancelled() => Err(slot.cancellation_error()),
        }
    }

    fn allocate_in_transaction(&mut self, request: &SequenceRequest) -> Result<(), SqlError> {
        reserved_values(&mut self.execution)?.reserve_in_transaction(begun(&mut self.transaction)?, request)
    }
}

fn reserved_values(execution: &mut Option<Execution>) -> Result<&mut SequenceValues, SqlError> {
    let execution = execution.as_mut().ok_or_else(|| SqlError::internal("no statement asked for sequence values"))?;
    Ok(execution.values.get_or_insert_default())
}
