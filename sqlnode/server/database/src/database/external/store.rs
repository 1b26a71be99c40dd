//! Serializable transactions on an external database, with retries and with the outcomes of interrupted commits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use rockpool_base::Backoff;
use rockpool_metadata::database::{Backend, DbError, Environment, Tx, Work};
use rockpool_runtime::{ClusterVersion, VersionRange};
use tokio::task::block_in_place;
use tokio_util::sync::CancellationToken;

use super::config::{StoreConfig, StoreUrl};
use super::connection::{CREATE_OUTCOME_TABLE, CommitError, CommitId, DELETE_OLD_OUTCOMES, Mode};
use super::error::{ConnectError, may_be_race};
use super::executor::{ExternalExecutor, Statistics};
use super::pool::{Pool, PooledConnection};
use crate::database::statement_stats::StatsTable;
use crate::traces::Span;

/// How long a transaction is retried before a conflict or unavailability is reported.
const RETRY_TIMEOUT: Duration = Duration::from_secs(6);
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(200));
/// How often a transaction is retried after a duplicate row or object, before that is taken for a real error.
const RACE_RETRIES_MAX: u32 = 3;
/// How long the outcome of an interrupted commit is sought. It spans a quick failover.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(10);
const OUTCOME_RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long a committed write shows that the database accepts writes.
const WRITE_PROOF_TTL: Duration = Duration::from_secs(15);

/// A node's access to an external database. Cheap to clone. It needs a multi-threaded runtime.
#[derive(Clone)]
pub struct ExternalStore(Arc<Shared>);

struct Shared {
    pool: Pool,
    statistics: Statistics,
    cluster_version: AtomicU64,
    retries: Counter,
    interrupted_commits: Counter,
    /// When the latest write was committed, or why it failed.
    last_write: Mutex<Option<Result<Instant, String>>>,
    closed: CancellationToken,
}

impl ExternalStore {
    /// Returns `None` if the settings name no database. Connections are opened on demand.
    pub fn new(config: &StoreConfig, environment: Arc<dyn Environment>) -> Option<ExternalStore> {
        Some(ExternalStore(Arc::new(Shared {
            pool: Pool::new(config.url.clone()?, config.clone(), environment),
            statistics: Statistics::default(),
            cluster_version: AtomicU64::new(VersionRange::KNOWN.newest.0),
            retries: Counter::default(),
            interrupted_commits: Counter::default(),
            last_write: Mutex::default(),
            closed: CancellationToken::new(),
        })))
    }

    pub fn url(&self) -> &StoreUrl {
        &self.0.pool.url
    }

    /// Opens and closes a connection, to tell wrong settings from an outage.
    pub async fn check_servers(&self) -> Result<(), ConnectError> {
        self.0.pool.connect().await.map(drop)
    }

    /// Returns why the database could not be used when that was last tried.
    pub fn problem(&self) -> Option<String> {
        let failed_write = || self.0.last_write.lock().clone()?.err();
        self.0.pool.problem().or_else(|| Some(format!("the database commits no writes: {}", failed_write()?)))
    }

    /// Commits a write, unless one was committed lately. A server can answer every read and still commit nothing.
    #[doc(hidden)]
    pub async fn confirm_writes(&self) -> Result<(), DbError> {
        if matches!(*self.0.last_write.lock(), Some(Ok(at)) if at.elapsed() < WRITE_PROOF_TTL) {
            return Ok(());
        }
        let mut pooled = self.0.pool.begin(Mode::Serializable).await?;
        pooled.connection.has_written = true;
        self.commit_or_roll_back(pooled, Ok(())).await.map_err(|error| error.cause)
    }

    /// Returns the cluster version that the node has last read from the database.
    pub fn cluster_version(&self) -> ClusterVersion {
        ClusterVersion(self.0.cluster_version.load(Ordering::Relaxed))
    }

    pub fn set_cluster_version(&self, version: ClusterVersion) {
        self.0.cluster_version.store(version.0, Ordering::Relaxed);
    }

    pub(crate) fn statistics(&self) -> &StatsTable {
        &self.0.statistics.table
    }

    /// Returns the counters of retried transactions and of interrupted commits.
    pub fn counters(&self) -> (Counter, Counter) {
        (self.0.retries.clone(), self.0.interrupted_commits.clone())
    }

    /// Fails new transactions and running statements. Commits that were sent still finish.
    pub fn close(&self) {
        self.0.closed.cancel();
        self.0.pool.close();
    }

    /// Creates the table without which no transaction can write.
    pub async fn create_outcome_table(&self) -> Result<(), DbError> {
        self.change_schema(CREATE_OUTCOME_TABLE).await
    }

    /// Deletes the outcomes that nobody can ask for any more. Each closed connection leaves one.
    pub async fn delete_old_outcomes(&self) -> Result<(), DbError> {
        self.backend().transaction(|tx| tx.execute(DELETE_OLD_OUTCOMES, &[])).await.map(drop)
    }

    pub fn backend(&self) -> &dyn Backend {
        self
    }

    /// Runs read-only `work` once on a snapshot. It may take minutes, and conflicts with nothing.
    pub async fn report<T: Send>(
        &self,
        mut work: impl FnMut(&mut Tx<'_>) -> Result<T, DbError> + Send,
    ) -> Result<T, DbError> {
        let mut last = None;
        self.run_report(&mut |tx| work(tx).map(|result| last = Some(result))).await?;
        last.ok_or_else(|| DbError::Fatal("a report ended without running".to_owned()))
    }

    fn run_report<'a>(&'a self, work: &'a mut Work<'a>) -> BoxFuture<'a, Result<(), DbError>> {
        Box::pin(self.attempt(Mode::Report, work))
    }

    async fn retry(&self, work: &mut Work<'_>) -> Result<(), DbError> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        let (mut attempts, mut races) = (0, 0);
        loop {
            let Err(error) = self.attempt(Mode::Serializable, work).await else { return Ok(()) };
            let is_race = may_be_race(&error) && races < RACE_RETRIES_MAX;
            let is_transient = matches!(error, DbError::Conflict(_) | DbError::Unavailable(_));
            let pause = RETRY_BACKOFF.pause(attempts, u64::from_le_bytes(self.environment().random()));
            let is_retried = is_race || (is_transient && Instant::now() + pause < deadline);
            if !is_retried {
                // Commits that are stuck conflict with all later ones.
                let cause = self.problem().filter(|_| matches!(error, DbError::Conflict(_)));
                return Err(cause.map_or(error, DbError::Unavailable));
            }
            self.0.retries.inc();
            (attempts, races) = (attempts + 1, races + u32::from(is_race));
            tokio::time::sleep(pause).await;
        }
    }

    async fn attempt(&self, mode: Mode, work: &mut Work<'_>) -> Result<(), DbError> {
        let step = Span::child_of_current("begin");
        let pooled = self.0.pool.begin(mode).await?;
        drop(step);
        let (pooled, worked) = block_in_place(|| {
            let _step = Span::child_of_current("execute");
            let mut executor = ExternalExecutor::new(pooled, &self.0.statistics, &self.0.closed);
            let worked =
                work(&mut Tx::new(&mut executor, self.environment().now_us()).judged_by(&**self.environment()));
            executor.finish().map(|(pooled, failure)| (pooled, failure.map_or(worked, Err)))
        })?;
        let _step = Span::child_of_current("commit");
        // In a task of its own, the transaction releases its locks even if the caller's task is blocked or dropped.
        let ending = tokio::spawn(self.clone().end_transaction(pooled, worked));
        ending.await.unwrap_or_else(|_| Err(DbError::OutcomeUnknown("this node is stopping".to_owned())))
    }

    async fn end_transaction(self, pooled: PooledConnection, worked: Result<(), DbError>) -> Result<(), DbError> {
        match self.commit_or_roll_back(pooled, worked).await {
            Ok(()) => Ok(()),
            Err(CommitError { cause, uncertain: None }) => Err(cause),
            Err(CommitError { cause, uncertain: Some(id) }) => self.resolve(id, cause).await,
        }
    }

    /// Commits if the work has succeeded, and releases the connection.
    async fn commit_or_roll_back<T>(
        &self,
        mut pooled: PooledConnection,
        worked: Result<T, DbError>,
    ) -> Result<T, CommitError> {
        let is_write = worked.is_ok() && pooled.connection.has_written;
        let ended = match worked {
            Ok(result) => pooled.connection.commit().await.map(|()| result),
            Err(cause) => {
                pooled.connection.roll_back().await;
                Err(CommitError { cause, uncertain: None })
            }
        };
        if is_write && !matches!(ended, Err(CommitError { cause: DbError::Conflict(_), .. })) {
            let outcome = ended.as_ref().map(|_| Instant::now()).map_err(|error| error.cause.to_string());
            *self.0.last_write.lock() = Some(outcome);
        }
        self.0.pool.release(pooled);
        ended
    }

    /// Finds the outcome of a commit that `cause` has interrupted. Returns `cause` if it took no effect.
    async fn resolve(&self, id: CommitId, cause: DbError) -> Result<(), DbError> {
        self.0.interrupted_commits.inc();
        let deadline = Instant::now() + OUTCOME_TIMEOUT;
        loop {
            match self.was_committed(id).await {
                Ok(true) => return Ok(()),
                Ok(false) => return Err(cause),
                Err(error) if !error.is_retryable() || Instant::now() >= deadline => {
                    return Err(DbError::OutcomeUnknown(format!("{cause}; then {error}")));
                }
                Err(_) => {}
            }
            tokio::time::sleep(OUTCOME_RETRY_DELAY).await;
        }
    }

    async fn was_committed(&self, id: CommitId) -> Result<bool, DbError> {
        let mut pooled = self.0.pool.begin(Mode::Serializable).await?;
        let outcome = pooled.connection.read_outcome(id).await;
        self.commit_or_roll_back(pooled, outcome).await.map_err(|error| error.cause)
    }
}

impl Backend for ExternalStore {
    fn environment(&self) -> &Arc<dyn Environment> {
        &self.0.pool.environment
    }

    fn run_transaction<'a>(&'a self, work: &'a mut Work<'a>) -> BoxFuture<'a, Result<(), DbError>> {
        Box::pin(self.retry(work))
    }

    fn has_cluster_version(&self, version: ClusterVersion) -> bool {
        self.cluster_version() >= version
    }
}
