//! Transactions for the node's own use: what the services stand on.
//!
//! ```text
//!   services, rooms      prepared SQL inside `Database::transaction`
//!         |
//!      Database          begin, run the work, commit; again from the start on a conflict
//!         |
//!      Engine            begins and commits over the whole cluster
//! ```
//!
//! Only beginning and committing touch the network. The work between is plain synchronous code over one consistent
//! view, so a transaction may run several times and must not do anything that can't be done twice: it computes, and
//! what follows from it (telling a device, cutting a stream) is done by the caller after the commit.

mod engine;
mod environment;
mod error;
mod numbers;
mod status;
mod tx;

use std::sync::Arc;
use std::time::{Duration, Instant};

use rockpool_base::Backoff;
use rockpool_runtime::{Engine, Timestamp};
use rockpool_sql::Caches;

use crate::traces::Span;
pub(crate) use engine::Locking;
pub use engine::Transaction;
pub use environment::{Environment, SystemEnvironment};
pub(crate) use error::sql_error;
pub use error::{DbError, Refusal, RefusalKind};
pub use tx::{Row, Tx, count, time, uuid};

/// How long a transaction is tried before its conflict, or the cluster's silence, is reported.
const RETRY_FOR: Duration = Duration::from_secs(6);
/// The pauses between tries.
const BACK_OFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(200));

/// The node's database. Cheap to clone; clones share everything.
#[derive(Clone)]
pub struct Database {
    shared: Arc<Shared>,
}

struct Shared {
    engine: Engine,
    environment: Arc<dyn Environment>,
    caches: Caches,
    plans: tx::Plans,
    numbers: numbers::Blocks,
}

impl Database {
    /// A database over a running engine. SQL sessions and the services share `caches`.
    pub fn new(engine: Engine, caches: Caches, environment: Arc<dyn Environment>) -> Self {
        let plans = tx::Plans::new(caches.clone());
        Self { shared: Arc::new(Shared { engine, environment, caches, plans, numbers: Default::default() }) }
    }

    /// What all SQL sessions of this node share.
    pub fn caches(&self) -> &Caches {
        &self.shared.caches
    }

    /// The clock and the randomness of this node.
    pub fn environment(&self) -> &Arc<dyn Environment> {
        &self.shared.environment
    }

    /// Begins a transaction by hand, for SQL sessions: it sees everything committed before this call (strict
    /// serializability). The services use [`Database::transaction`].
    pub async fn begin(&self) -> Result<Transaction, DbError> {
        Transaction::begin(&self.shared.engine).await
    }

    /// Begins a transaction that counts only if it commits a write: see [`Engine::begin_local`].
    pub(crate) async fn begin_local(&self, at_least: Timestamp) -> Result<Transaction, DbError> {
        Transaction::begun(self.shared.engine.begin_local(at_least).await)
    }

    /// This node's own copy, which needs no majority: see [`Engine::begin_stale`].
    pub(crate) fn begin_stale(&self) -> Result<Transaction, DbError> {
        Transaction::begun(self.shared.engine.begin_stale())
    }

    /// Commits what [`Database::begin`] began. [`DbError::Conflict`], [`DbError::Unavailable`] and [`DbError::Overloaded`]
    /// promise that nothing was written.
    pub async fn commit(&self, transaction: Transaction) -> Result<Option<Timestamp>, DbError> {
        transaction.commit(&self.shared.engine).await
    }

    /// Runs `work` in a strictly serializable transaction and commits it, again from its start after a conflict or
    /// while the cluster is without a leader, for some seconds. `work` may run several times. An overloaded cluster is
    /// left alone at once: trying again is what it has too much of.
    pub async fn transaction<T: Send>(
        &self,
        mut work: impl FnMut(&mut Tx<'_>) -> Result<T, DbError> + Send,
    ) -> Result<T, DbError> {
        let deadline = Instant::now() + RETRY_FOR;
        let mut attempt = 0;
        loop {
            match self.attempt(&mut work).await {
                Err(error) if error.is_retryable() && !matches!(error, DbError::Overloaded(_)) => {
                    let chance = u64::from_le_bytes(self.shared.environment.random());
                    let pause = BACK_OFF.pause(attempt, chance);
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

    /// Runs `work` once in a transaction that was begun by hand, and commits nothing.
    pub(crate) fn read<T>(
        &self,
        view: &mut Transaction,
        work: impl FnOnce(&mut Tx<'_>) -> Result<T, DbError>,
    ) -> Result<T, DbError> {
        let environment = &self.shared.environment;
        work(&mut Tx::new(view, &self.shared.plans, environment.now_us(), environment.random()))
    }

    async fn attempt<T: Send>(
        &self,
        work: &mut (impl FnMut(&mut Tx<'_>) -> Result<T, DbError> + Send),
    ) -> Result<T, DbError> {
        let step = Span::of_task("begin");
        let mut transaction = self.begin().await?;
        drop(step);
        let step = Span::of_task("execute");
        let done = self.read(&mut transaction, work)?;
        drop(step);
        let _step = Span::of_task("commit");
        self.commit(transaction).await?;
        Ok(done)
    }
}
