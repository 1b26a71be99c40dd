//! Lets a session's schema change start a job, and waits for the job before the statement returns.

use rockpool_runtime::VERSION_6;
use rockpool_sql::{JobRunner, SqlError, StatementKind};

use super::Connection;
use crate::database::{DbError, sql_error};

impl Connection {
    /// Tells the SQL layer the cluster version, and how the current statement, if it is a schema change, may treat rows.
    pub(super) fn set_schema_change_mode(&self) {
        let session = &self.session;
        // The version never falls, so it is not read again once it has reached the last one that SQL asks for.
        if session.info().cluster_version() < Some(VERSION_6.0) {
            session.info().set_cluster_version(self.shared.database.applied_version().map_or(0, |version| version.0));
        }
        if session.current_statement().is_some_and(|run| matches!(run.statement.kind(), StatementKind::Ddl)) {
            let mode = self.shared.database.schema_change_mode(session.is_single_statement(), session.is_retry());
            rockpool_sql::set_schema_change_mode(session.info(), mode);
        }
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
        let (database, slot) = (&self.shared.database, &self.registered.slot);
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
