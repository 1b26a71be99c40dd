//! Lets a session's schema change start a job, and waits for the job before the statement returns.

use rockpool_database::database::{DbError, Transaction, sql_error};
use rockpool_sql::{JobRunner, SqlError, StatementKind, TemporarySchema};

use super::Connection;

impl Connection {
    /// Tells the SQL layer the cluster version, and how the current statement, if it is a schema change, may treat rows.
    pub(super) fn set_schema_change_mode(&self) {
        let session = &self.session;
        self.database.tell_cluster_version(session.info());
        if session.current_statement().is_some_and(|run| matches!(run.statement.kind(), StatementKind::Ddl)) {
            let mode = self.database.schema_change_mode(session.is_single_statement(), session.is_retry());
            rockpool_sql::set_schema_change_mode(session.info(), mode);
        }
    }

    /// Starts the task that keeps a new temporary schema, and runs the ON COMMIT actions of the session's tables.
    pub(super) fn prepare_temporary_tables_for_commit(&self, transaction: &mut Transaction) -> Result<(), SqlError> {
        let (info, database) = (self.session.info(), &self.database);
        if !TemporarySchema::is_used_by(info) {
            return Ok(());
        }
        if let Some(schema) = TemporarySchema::take_new(info) {
            tokio::spawn(database.clone().keep_temporary_schema(schema));
        }
        tokio::task::block_in_place(|| TemporarySchema::before_commit(transaction, info, database.caches()))
    }

    /// Commits the transaction, and then runs the job that its statement started, if any.
    pub(in crate::pg) async fn commit_and_finish_job(&mut self) -> Result<(), SqlError> {
        let job = rockpool_sql::take_started_job(self.session.info());
        match (self.commit().await, job) {
            (Ok(()), Some(runner)) => Box::pin(self.finish_job(runner)).await,
            (committed, _) => committed,
        }
    }

    async fn finish_job(&mut self, runner: JobRunner) -> Result<(), SqlError> {
        let (database, slot) = (&self.database, &self.registered.slot);
        let limits = self.session.info().limits.clone();
        // A shutdown also cancels statements, but leaves their jobs to the other nodes.
        let cause = tokio::select! {
            biased;
            () = self.shared.stopping.cancelled() => return Err(runner.left_running_error(sql_error(DbError::Stopping))),
            () = slot.cancelled() => slot.cancellation_error(),
            outcome = database.run_schema_job(runner.clone(), limits) => return outcome,
        };
        database.cancel_schema_job(runner, cause).await
    }
}
