//! The [`Backend`] trait: a SQL database that runs serializable transactions with retries.

use std::sync::Arc;

use futures::future::BoxFuture;
use rockpool_proto::ClusterVersion;

use super::{DbError, Environment, Tx};

/// The body of a transaction. It may run several times, so it must have no effects outside the transaction.
pub type Work<'a> = dyn FnMut(&mut Tx<'_>) -> Result<(), DbError> + Send + 'a;

/// The database that holds the metadata tables, shared by all nodes of a cluster.
pub trait Backend: Send + Sync + 'static {
    /// Returns the node's clock and RNG. [`Tx::now_us`] must come from the same clock.
    fn environment(&self) -> &Arc<dyn Environment>;

    /// Runs `work` in a transaction, and commits if it returns `Ok`. The services rely on these guarantees:
    ///
    /// * Transactions are strictly serializable: each sees every commit that was acknowledged before it began, on any
    ///   node. An acknowledged commit is never lost, since that would reuse epochs and fork ledgers.
    /// * After a conflict, or while the database is unavailable, `work` runs again from the start, for a few seconds.
    /// * `Ok` means that the last run of `work` was committed. An error means that nothing was written, unless it is
    ///   [`DbError::OutcomeUnknown`].
    /// * Dropping the future either commits the transaction whole or rolls it back.
    fn run_transaction<'a>(&'a self, work: &'a mut Work<'a>) -> BoxFuture<'a, Result<(), DbError>>;

    /// Like [`Backend::run_transaction`], for work that nearly always writes. A backend may save a round trip by first
    /// running it on a stale snapshot. That run counts only if it commits a write, which validates its reads.
    fn run_write<'a>(&'a self, work: &'a mut Work<'a>) -> BoxFuture<'a, Result<(), DbError>> {
        self.run_transaction(work)
    }

    /// Runs read-only `work` on a snapshot that has every commit made through this backend, but may lack later ones of
    /// other nodes.
    fn run_local_read<'a>(&'a self, work: &'a mut Work<'a>) -> BoxFuture<'a, Result<(), DbError>> {
        self.run_transaction(work)
    }

    /// Returns true if the cluster runs at least this version. A backend without cluster versions always does.
    fn has_cluster_version(&self, _version: ClusterVersion) -> bool {
        true
    }

    /// Runs one schema change on its own, and returns when it has ended. A backend may process the table's rows in many
    /// transactions, so that the table can be of any size and stays writable.
    fn change_schema<'a>(&'a self, sql: &'a str) -> BoxFuture<'a, Result<(), DbError>> {
        Box::pin(async move { self.run_transaction(&mut |tx| tx.execute_script(sql)).await })
    }
}

impl dyn Backend {
    /// Runs `work` by [`Backend::run_transaction`], and returns the result of the run that was committed.
    pub async fn transaction<T: Send>(
        &self,
        mut work: impl FnMut(&mut Tx<'_>) -> Result<T, DbError> + Send,
    ) -> Result<T, DbError> {
        let mut last = None;
        self.run_transaction(&mut |tx| work(tx).map(|result| last = Some(result))).await?;
        last.ok_or_else(not_run_error)
    }

    /// Runs `work` by [`Backend::run_write`], and returns the result of the run that was committed.
    pub async fn write<T: Send>(
        &self,
        mut work: impl FnMut(&mut Tx<'_>) -> Result<T, DbError> + Send,
    ) -> Result<T, DbError> {
        let mut last = None;
        self.run_write(&mut |tx| work(tx).map(|result| last = Some(result))).await?;
        last.ok_or_else(not_run_error)
    }

    /// Runs `work` by [`Backend::run_local_read`], and returns its result.
    pub async fn local_read<T: Send>(
        &self,
        mut work: impl FnMut(&mut Tx<'_>) -> Result<T, DbError> + Send,
    ) -> Result<T, DbError> {
        let mut last = None;
        self.run_local_read(&mut |tx| work(tx).map(|result| last = Some(result))).await?;
        last.ok_or_else(not_run_error)
    }
}

fn not_run_error() -> DbError {
    DbError::Fatal("the backend committed a transaction without running it".into())
}

#[cfg(test)]
mod tests {
    use rockpool_types::Value;

    use super::*;
    use crate::database::{Executor, SystemEnvironment};

    /// A backend that runs the work a fixed number of times, as if all attempts but the last had conflicted.
    struct Retrying {
        environment: Arc<dyn Environment>,
        attempts: i64,
        commit: Result<(), DbError>,
    }

    /// An executor that answers every statement with one row for each parameter.
    struct Echo;

    impl Executor for Echo {
        fn execute(&mut self, _: &'static str, params: &[Value], rows: &mut Vec<Vec<Value>>) -> Result<u64, DbError> {
            rows.extend(params.iter().map(|param| vec![param.clone()]));
            Ok(params.len() as u64)
        }

        fn execute_script(&mut self, _: &str) -> Result<(), DbError> {
            Ok(())
        }
    }

    impl Backend for Retrying {
        fn environment(&self) -> &Arc<dyn Environment> {
            &self.environment
        }

        fn run_transaction<'a>(&'a self, work: &'a mut Work<'a>) -> BoxFuture<'a, Result<(), DbError>> {
            Box::pin(async move {
                (1..=self.attempts).try_for_each(|now_us| work(&mut Tx::new(&mut Echo, now_us)))?;
                self.commit.clone()
            })
        }
    }

    fn backend(attempts: i64, commit: Result<(), DbError>) -> Box<dyn Backend> {
        Box::new(Retrying { environment: Arc::new(SystemEnvironment), attempts, commit })
    }

    #[tokio::test]
    async fn transaction_returns_result_of_committed_attempt_only() {
        let attempt_time = |tx: &mut Tx<'_>| tx.query_one("SELECT $1", &[Value::Int8(tx.now_us())])?.int(0);
        assert_eq!(backend(3, Ok(())).transaction(attempt_time).await.unwrap(), 3);
        let failed = backend(3, Err(DbError::Stopping)).transaction(attempt_time).await;
        assert!(matches!(failed, Err(DbError::Stopping)), "{failed:?}");
        let skipped = backend(0, Ok(())).transaction(attempt_time).await;
        assert!(matches!(skipped, Err(DbError::Fatal(_))), "{skipped:?}");
    }

    #[tokio::test]
    async fn unexpected_row_count_is_fatal() {
        for params in [&[][..], &[Value::Null, Value::Null]] {
            let row = backend(1, Ok(())).transaction(|tx| tx.query_one("SELECT", params)).await;
            assert!(matches!(row, Err(DbError::Fatal(_))), "{row:?}");
        }
    }
}
