//! Transactions over the replicated engine, for SQL sessions and for the node's own tables. [`Database`] is also the
//! [`Backend`] of the metadata services.
//!
//! ```text
//!   services, roles, locks   prepared SQL inside `Database::transaction`
//!         |
//!      Database              begins, runs the work, commits; retries from the start on a conflict
//!         |
//!      Engine                begins and commits across the whole cluster
//! ```
//!
//! Only begin and commit use the network. The work in between is synchronous code over one consistent snapshot. It may
//! run several times, so it must have no side effects: the caller performs those (notifying a device, closing a stream)
//! after the commit.
//!
//! A stateless node has no engine, and runs the same transactions on an existing database (`external`).

mod auto_analyze;
pub mod cluster_rows;
mod databases;
mod engine;
mod executor;
mod external;
mod history;
mod local_snapshot;
mod reserve;
mod schema_jobs;
mod sequences;
mod sqlstate;
pub mod statement_stats;
mod temporary_schemas;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use rockpool_base::Backoff;
use rockpool_metadata::database::{Backend, Work};
pub use rockpool_metadata::database::{
    DbError, Environment, Refusal, RefusalKind, Row, SystemEnvironment, Tx, count, time, uuid,
};
use rockpool_runtime::{ClusterVersion, Engine, Timestamp};
use rockpool_sql::{Caches, SqlError, SqlState, Store};
use rockpool_types::DatabaseId;

use crate::traces::Span;
pub use engine::Transaction;
pub(crate) use executor::EngineExecutor;
use executor::PlanCache;
pub use external::{ConnectError, ExternalStore, StorePassword};
pub use external::{Durability, StoreConfig, StoreUrl};
pub use history::{delete_timeline, read_timeline, write_timeline};
pub use sqlstate::sql_error;

/// How long a transaction is retried before a conflict or unavailability is reported.
const RETRY_TIMEOUT: Duration = Duration::from_secs(6);
/// Backoff between transaction attempts.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(200));

/// The node's database. Cheap to clone; clones share everything.
#[derive(Clone)]
pub struct Database {
    shared: Arc<Shared>,
    /// The SQL database in which transactions run: the main one, unless this handle comes from [`Database::open`].
    state: Arc<DatabaseState>,
    /// See [`Database::with_reserve`].
    uses_reserve: bool,
}

// The compiler would derive both, but again for each future that holds a `Database`, and through every type of the
// cached plans and syntax trees. That is most of the time to compile the crates above this one.
// SAFETY: The constant compiles only if every field is `Send` and `Sync`.
unsafe impl Send for Database {}
unsafe impl Sync for Database {}
const _: fn(Database) -> Box<dyn Send + Sync> =
    |Database { shared, state, uses_reserve }| Box::new((shared, state, uses_reserve));

enum Storage {
    Embedded(Engine),
    External(ExternalStore),
}

struct Shared {
    storage: Storage,
    environment: Arc<dyn Environment>,
    states: Mutex<BTreeMap<DatabaseId, Arc<DatabaseState>>>,
    /// The timestamp of the latest commit made through this node.
    last_commit: AtomicU64,
    /// The prefix of the keys of `system.roles`, once a full disk has made it matter.
    roles_prefix: OnceLock<Vec<u8>>,
    unchanged_since_backup_ms: AtomicU64,
}

/// What the node caches for one SQL database.
struct DatabaseState {
    id: DatabaseId,
    caches: Caches,
    plans: PlanCache,
    numbers: sequences::SequenceCache,
}

impl DatabaseState {
    fn new(id: DatabaseId, caches: Caches) -> Arc<Self> {
        Arc::new(Self { id, plans: PlanCache::new(caches.clone()), caches, numbers: Default::default() })
    }
}

impl Database {
    /// Creates a database over a running engine. SQL sessions and the services share `caches`.
    pub fn new(engine: Engine, caches: Caches, environment: Arc<dyn Environment>) -> Self {
        Self::over(Storage::Embedded(engine), caches, environment)
    }

    /// Creates a database over the external one that `config` names, if it names one. It connects on demand, needs a
    /// multi-threaded runtime, and refuses [`Database::begin`]. Call [`Database::prepare_store`] before the first write.
    pub fn with_external_store(config: &StoreConfig, environment: Arc<dyn Environment>) -> Option<Self> {
        ExternalStore::new(config, environment).map(Self::from_external)
    }

    #[doc(hidden)]
    pub fn from_external(store: ExternalStore) -> Self {
        let environment = Arc::clone(store.environment());
        Self::over(Storage::External(store), Caches::default(), environment)
    }

    fn over(storage: Storage, caches: Caches, environment: Arc<dyn Environment>) -> Self {
        let state = DatabaseState::new(DatabaseId::MAIN, caches);
        let states = Mutex::new(BTreeMap::from([(state.id, Arc::clone(&state))]));
        let shared = Shared {
            storage,
            environment,
            states,
            last_commit: AtomicU64::new(0),
            roles_prefix: OnceLock::new(),
            unchanged_since_backup_ms: AtomicU64::new(0),
        };
        Self { shared: Arc::new(shared), state, uses_reserve: false }
    }

    /// Creates what the store needs to record commits, unless that exists. The embedded engine needs nothing.
    pub async fn prepare_store(&self) -> Result<(), DbError> {
        match self.external() {
            Some(store) => store.create_outcome_table().await,
            None => Ok(()),
        }
    }

    /// Returns the external store, if this is a stateless node's database.
    #[doc(hidden)]
    pub fn external(&self) -> Option<&ExternalStore> {
        match &self.shared.storage {
            Storage::Embedded(_) => None,
            Storage::External(store) => Some(store),
        }
    }

    /// Returns the embedded engine, or the error that a SQL client of a stateless node sees.
    #[doc(hidden)]
    pub fn engine(&self) -> Result<&Engine, DbError> {
        match &self.shared.storage {
            Storage::Embedded(engine) => Ok(engine),
            Storage::External(_) => {
                let error =
                    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "a node with an external store serves no SQL");
                Err(DbError::Sql(error.with_hint("Connect to the database that `rockpool-node status` names.")))
            }
        }
    }

    /// Returns the caches shared by this node's SQL sessions in the database.
    pub fn caches(&self) -> &Caches {
        &self.state.caches
    }

    /// Holds the last wall time at which this replica had no commit after the record of the latest scheduled backup.
    #[doc(hidden)]
    pub fn unchanged_since_backup_ms(&self) -> &AtomicU64 {
        &self.shared.unchanged_since_backup_ms
    }

    /// Returns this node's clock and RNG.
    pub fn environment(&self) -> &Arc<dyn Environment> {
        &self.shared.environment
    }

    /// Begins an explicit transaction, for SQL sessions. It sees everything committed before this call (strict
    /// serializability). The services use [`Database::transaction`].
    pub async fn begin(&self) -> Result<Transaction, DbError> {
        Transaction::from_begin_result(self.state.id, self.engine()?.begin().await)
    }

    /// Begins a transaction on the local replica, whose results are valid only if it commits a write. See
    /// [`Engine::begin_local`].
    #[doc(hidden)]
    pub async fn begin_local(&self, at_least: Timestamp) -> Result<Transaction, DbError> {
        Transaction::from_begin_result(self.state.id, self.engine()?.begin_local(at_least).await)
    }

    /// Begins a possibly stale read of this node's replica, which needs no majority. See [`Engine::begin_stale`].
    #[doc(hidden)]
    pub fn begin_stale(&self) -> Result<Transaction, DbError> {
        Transaction::from_begin_result(self.state.id, self.engine()?.begin_stale())
    }

    /// Runs read-only `work` once, as cheaply as the store allows: on this node's replica, which may be stale, or on a
    /// snapshot of the external database.
    #[doc(hidden)]
    pub async fn read_snapshot<T: Send>(
        &self,
        work: impl FnMut(&mut Tx<'_>) -> Result<T, DbError> + Send,
    ) -> Result<T, DbError> {
        match self.external() {
            Some(store) => store.report(work).await,
            None => self.run_in_open_transaction(&mut self.begin_stale()?, work),
        }
    }

    /// Estimates how much of this node's store a key range takes. May block on disk I/O.
    #[doc(hidden)]
    pub fn estimate_bytes(&self, keys: &std::ops::Range<Vec<u8>>) -> Result<u64, DbError> {
        engine::estimate_bytes(self.engine()?, &keys.start, &keys.end)
    }

    /// Returns the statistics of the statements that the node runs itself.
    #[doc(hidden)]
    pub fn service_statements(&self) -> &statement_stats::StatsTable {
        self.external().map_or(&self.state.plans.stats, ExternalStore::statistics)
    }

    /// Commits a transaction from [`Database::begin`]. [`DbError::Conflict`], [`DbError::Unavailable`] and
    /// [`DbError::Overloaded`] guarantee that nothing was written.
    pub async fn commit(&self, mut transaction: Transaction) -> Result<Option<Timestamp>, DbError> {
        let write_counts = transaction.store_mut().take_write_counts();
        let committed = transaction.commit(self).await?;
        if let Some(timestamp) = committed {
            self.shared.last_commit.fetch_max(timestamp.0, Ordering::SeqCst);
            write_counts.report(self.caches());
        }
        Ok(committed)
    }

    /// Runs `work` in a strictly serializable transaction and commits it. After a conflict, or while the cluster has no
    /// leader, it retries for a few seconds, so `work` may run several times. Overload is not retried, since that would
    /// add to the load.
    pub async fn transaction<T: Send>(
        &self,
        mut work: impl FnMut(&mut Tx<'_>) -> Result<T, DbError> + Send,
    ) -> Result<T, DbError> {
        if let Some(store) = self.external() {
            return store.backend().transaction(work).await;
        }
        self.engine_transaction(|executor| work(&mut executor.tx().judged_by(&**self.environment()))).await
    }

    /// Like [`Database::transaction`], for work that needs more of the engine than SQL.
    #[doc(hidden)]
    pub async fn engine_transaction<T: Send>(
        &self,
        mut work: impl FnMut(&mut EngineExecutor<'_>) -> Result<T, DbError> + Send,
    ) -> Result<T, DbError> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        let mut attempt = 0;
        loop {
            match self.attempt_transaction(&mut work).await {
                Err(error) if error.is_retryable() && !matches!(error, DbError::Overloaded(_)) => {
                    let jitter = u64::from_le_bytes(self.shared.environment.random());
                    let pause = RETRY_BACKOFF.pause(attempt, jitter);
                    if Instant::now() + pause >= deadline {
                        return Err(error);
                    }
                    tokio::time::sleep(pause).await;
                    attempt += 1;
                }
                outcome => return outcome,
            }
        }
    }

    /// Runs `work` once in an already open transaction, without committing.
    #[doc(hidden)]
    pub fn run_in_open_transaction<T>(
        &self,
        view: &mut Transaction,
        work: impl FnOnce(&mut Tx<'_>) -> Result<T, DbError>,
    ) -> Result<T, DbError> {
        work(&mut self.executor(view).tx().judged_by(&**self.environment()))
    }

    /// Returns an executor for an already open transaction.
    #[doc(hidden)]
    pub fn executor<'a>(&'a self, transaction: &'a mut dyn Store) -> EngineExecutor<'a> {
        let environment = &self.shared.environment;
        let session = executor::service_session(environment.now_us(), environment.random());
        self.tell_cluster_version(&session);
        rockpool_sql::set_schema_change_mode(&session, self.schema_change_mode(false, false));
        EngineExecutor::new(transaction, &self.state.plans, session)
    }

    async fn attempt_transaction<T: Send>(
        &self,
        work: &mut (impl FnMut(&mut EngineExecutor<'_>) -> Result<T, DbError> + Send),
    ) -> Result<T, DbError> {
        let step = Span::child_of_current("begin");
        let mut transaction = self.begin().await?;
        drop(step);
        let step = Span::child_of_current("execute");
        let done = work(&mut self.executor(&mut transaction))?;
        drop(step);
        let _step = Span::child_of_current("commit");
        self.commit(transaction).await?;
        Ok(done)
    }
}

impl Backend for Database {
    fn environment(&self) -> &Arc<dyn Environment> {
        &self.shared.environment
    }

    fn run_transaction<'a>(&'a self, work: &'a mut Work<'a>) -> BoxFuture<'a, Result<(), DbError>> {
        match self.external() {
            Some(store) => store.run_transaction(work),
            None => Box::pin(self.transaction(work)),
        }
    }

    fn run_write<'a>(&'a self, work: &'a mut Work<'a>) -> BoxFuture<'a, Result<(), DbError>> {
        match self.external() {
            Some(store) => store.run_transaction(work),
            None => Box::pin(self.write_from_local_snapshot(work)),
        }
    }

    fn run_local_read<'a>(&'a self, work: &'a mut Work<'a>) -> BoxFuture<'a, Result<(), DbError>> {
        match self.external() {
            Some(store) => store.run_transaction(work),
            None => Box::pin(self.read_local_snapshot(work)),
        }
    }

    fn has_cluster_version(&self, version: ClusterVersion) -> bool {
        self.applied_version() >= Some(version)
    }

    fn change_schema<'a>(&'a self, sql: &'a str) -> BoxFuture<'a, Result<(), DbError>> {
        match self.external() {
            Some(store) => store.change_schema(sql),
            None => Box::pin(self.change_schema_online(sql)),
        }
    }
}
