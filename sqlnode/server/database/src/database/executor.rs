//! Runs the node's own SQL statements in one transaction of the engine, with cached plans.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use rockpool_metadata::database::Executor;
use rockpool_sql::{
    Caches, CatalogFormat, JobRunner, Prepared, SchemaChangeMode, SequenceBlock, SequenceRequest, SessionInfo,
    SqlError, Statement, Store, Value,
};

use super::statement_stats::{StatementStats, StatsTable};
use super::{DbError, Tx};

/// The SQL role as which the services run.
const SERVICE_ROLE: &str = "root";
/// The database that holds the metadata.
const SERVICE_DATABASE: &str = "rockpool";
/// The log target for messages about statement planning, by which `--log` filters select them.
const LOG_TARGET: &str = "rockpool_sqlnode::database::tx";

/// Returns the session in which the node runs its own statements.
pub(super) fn service_session(now_us: i64, random_seed: [u8; 32]) -> SessionInfo {
    SessionInfo {
        statement_time_us: now_us,
        transaction_time_us: now_us,
        random_seed,
        ..SessionInfo::new(SERVICE_ROLE, SERVICE_DATABASE)
    }
}

/// Executes one attempt at a transaction on the replicated engine. Besides SQL, it offers engine-specific operations
/// such as catalog migration.
pub struct EngineExecutor<'a> {
    store: &'a mut dyn Store,
    plans: &'a PlanCache,
    session: SessionInfo,
}

impl<'a> EngineExecutor<'a> {
    pub(super) fn new(store: &'a mut dyn Store, plans: &'a PlanCache, session: SessionInfo) -> Self {
        Self { store, plans, session }
    }

    /// Returns the SQL interface of this transaction attempt.
    pub(crate) fn tx(&mut self) -> Tx<'_> {
        let now_us = self.session.transaction_time_us;
        Tx::new(self, now_us)
    }

    /// Returns the format of the stored catalog.
    pub fn catalog_format(&self) -> Result<CatalogFormat, DbError> {
        Ok(rockpool_sql::catalog_format(self.store)?)
    }

    /// Rewrites one batch of outdated catalog entries, and returns how many are left.
    pub fn migrate_catalog(&mut self) -> Result<usize, DbError> {
        let nonce = u64::from_le_bytes(std::array::from_fn(|at| self.session.random_seed[at]));
        self.reseed();
        Ok(rockpool_sql::migrate_catalog(self.store, nonce)?)
    }

    /// Runs a schema change as the transaction's only statement. Returns the runner of its job, if it started one.
    pub(super) fn start_schema_change(
        &mut self,
        sql: &str,
        mode: SchemaChangeMode,
    ) -> Result<Option<JobRunner>, DbError> {
        rockpool_sql::set_schema_change_mode(&self.session, mode);
        self.execute_script(sql)?;
        Ok(rockpool_sql::take_started_job(&self.session))
    }

    /// Calls a function of `rockpool-sql` with this transaction, the node's own session and its caches.
    pub(crate) fn with_store<T>(
        &mut self,
        work: impl FnOnce(&mut dyn Store, &SessionInfo, &Caches) -> Result<T, SqlError>,
    ) -> Result<T, DbError> {
        Ok(work(&mut *self.store, &self.session, &self.plans.caches)?)
    }

    /// Allocates sequence values, which may be handed out once this transaction commits.
    pub(super) fn reserve_sequence_values(
        &mut self,
        wanted: &SequenceRequest,
        count: u32,
    ) -> Result<Option<SequenceBlock>, DbError> {
        Ok(rockpool_sql::reserve_sequence_values(self.store, wanted, count)?)
    }

    /// Derives a new random seed, so that two statements in one transaction attempt do not get the same random values.
    fn reseed(&mut self) {
        self.session.random_seed = *blake3::keyed_hash(&self.session.random_seed, b"next statement").as_bytes();
    }
}

impl Executor for EngineExecutor<'_> {
    fn execute(&mut self, sql: &'static str, params: &[Value], rows: &mut Vec<Vec<Value>>) -> Result<u64, DbError> {
        let (prepared, stats) = self.plans.get(sql, self.store, &self.session)?;
        let began = Instant::now();
        let executed = rockpool_sql::execute(&prepared, params, self.store, &self.session, rows).map(|tag| tag.rows());
        stats.record_execution(began.elapsed(), executed.as_ref().ok().copied());
        let count = executed?;
        self.reseed();
        Ok(count)
    }

    fn execute_script(&mut self, sql: &str) -> Result<(), DbError> {
        for statement in rockpool_sql::parse(sql)? {
            let prepared = rockpool_sql::prepare(&statement, self.store, &self.session, &self.plans.caches, &[])?;
            let mut rows: Vec<rockpool_sql::Row> = Vec::new();
            rockpool_sql::execute(&prepared, &[], self.store, &self.session, &mut rows)?;
            self.reseed();
        }
        Ok(())
    }

    fn execute_without_backfill(&mut self, sql: &str) -> Result<(), DbError> {
        for statement in rockpool_sql::parse(sql)? {
            let prepared = rockpool_sql::prepare(&statement, self.store, &self.session, &self.plans.caches, &[])?;
            rockpool_sql::execute_without_backfill(&prepared, self.store, &self.session)?;
            self.reseed();
        }
        Ok(())
    }

    fn backfill(&mut self) -> Result<bool, DbError> {
        Ok(rockpool_sql::backfill(self.store, &self.session)?)
    }
}

/// A parsed statement, its plan and its statistics.
type CachedPlan = (Arc<Statement>, Arc<Prepared>, Arc<StatementStats>);

/// Cache of prepared statements, by SQL text. It stays small, because all texts are string literals in this program.
#[derive(Default)]
pub(super) struct PlanCache {
    caches: Caches,
    prepared: Mutex<HashMap<&'static str, CachedPlan>>,
    /// The statistics of these statements, under the empty role name, which no role can have.
    pub(super) stats: StatsTable,
}

impl PlanCache {
    pub(super) fn new(caches: Caches) -> Self {
        Self { caches, prepared: Mutex::default(), stats: StatsTable::default() }
    }

    fn get(
        &self,
        sql: &'static str,
        store: &dyn Store,
        session: &SessionInfo,
    ) -> Result<(Arc<Prepared>, Arc<StatementStats>), SqlError> {
        let known = self.prepared.lock().get(sql).cloned();
        let statement = match known {
            Some((_, prepared, stats)) if prepared.is_current(store, session)? => return Ok((prepared, stats)),
            Some((statement, ..)) => statement,
            None => match <[Statement; 1]>::try_from(rockpool_sql::parse(sql)?) {
                Ok([statement]) => Arc::new(statement),
                Err(_) => return Err(SqlError::internal(format!("the services run one statement at a time: {sql}"))),
            },
        };
        let prepared = rockpool_sql::prepare(&statement, store, session, &self.caches, &[])?;
        tracing::debug!(target: LOG_TARGET, sql, "a statement of this node was planned");
        let stats = self.stats.get_or_insert(&Arc::from(""), &statement);
        self.prepared.lock().insert(sql, (statement, Arc::clone(&prepared), Arc::clone(&stats)));
        Ok((prepared, stats))
    }
}
