//! Runs the statements of a transaction's synchronous work on an asynchronous connection.
//!
//! The work's thread blocks while a task runs each statement. The task owns the connection meanwhile, so a runtime that
//! shuts down releases the thread with an error.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use rockpool_metadata::database::{DbError, Executor};
use rockpool_types::Value;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::pool::PooledConnection;
use crate::database::statement_stats::{StatementStats, StatsTable};

/// The statistics of the node's statements, for the console. Their texts are literals, so their number is bounded.
#[derive(Default)]
pub(super) struct Statistics {
    pub(super) table: StatsTable,
    by_text: Mutex<HashMap<&'static str, Option<Arc<StatementStats>>>>,
}

impl Statistics {
    fn of(&self, sql: &'static str) -> Option<Arc<StatementStats>> {
        let register = || Some(self.table.get_or_insert(&Arc::from(""), rockpool_sql::parse(sql).ok()?.first()?));
        self.by_text.lock().entry(sql).or_insert_with(register).clone()
    }
}

/// Must be used on a thread that may block.
pub(super) struct ExternalExecutor<'a> {
    /// `None` after the node began to stop during a statement.
    pooled: Option<PooledConnection>,
    /// The first error. It has aborted the transaction, even if the work ignores it.
    failure: Option<DbError>,
    statistics: &'a Statistics,
    closed: &'a CancellationToken,
}

impl<'a> ExternalExecutor<'a> {
    pub(super) fn new(pooled: PooledConnection, statistics: &'a Statistics, closed: &'a CancellationToken) -> Self {
        ExternalExecutor { pooled: Some(pooled), failure: None, statistics, closed }
    }

    /// Returns the connection, and the error that has aborted its transaction.
    pub(super) fn finish(self) -> Result<(PooledConnection, Option<DbError>), DbError> {
        Ok((self.pooled.ok_or(DbError::Stopping)?, self.failure))
    }

    fn wait_for<T, F>(&mut self, call: impl FnOnce(PooledConnection) -> F) -> Result<T, DbError>
    where
        T: Send + 'static,
        F: Future<Output = (Result<T, DbError>, PooledConnection)> + Send + 'static,
    {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        let (running, closed) = (call(self.pooled.take().ok_or(DbError::Stopping)?), self.closed.clone());
        let (sender, receiver) = oneshot::channel();
        tokio::spawn(async move {
            if let Some(reply) = closed.run_until_cancelled(running).await {
                // The receiver waits until it gets the reply.
                let _ = sender.send(reply);
            }
        });
        let (result, pooled) = receiver.blocking_recv().map_err(|_| DbError::Stopping)?;
        (self.pooled, self.failure) = (Some(pooled), result.as_ref().err().cloned());
        result
    }
}

impl Executor for ExternalExecutor<'_> {
    fn execute(&mut self, sql: &'static str, params: &[Value], rows: &mut Vec<Vec<Value>>) -> Result<u64, DbError> {
        let (params, began) = (params.to_vec(), Instant::now());
        let result = self.wait_for(move |mut pooled| async move {
            let result = pooled.connection.execute(sql, &params).await;
            (result, pooled)
        });
        if let Some(stats) = self.statistics.of(sql) {
            stats.record_execution(began.elapsed(), result.as_ref().ok().map(|result| result.count));
        }
        let result = result?;
        rows.extend(result.rows);
        Ok(result.count)
    }

    fn execute_script(&mut self, sql: &str) -> Result<(), DbError> {
        let sql = sql.to_owned();
        self.wait_for(move |mut pooled| async move {
            let result = pooled.connection.execute_script(&sql).await;
            (result, pooled)
        })
    }
}
