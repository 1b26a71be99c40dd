//! One attempt at a transaction: [`Tx`], which the services use, over the [`Executor`] that a backend implements.

use rockpool_types::Value;

use super::{DbError, Environment, Row};

/// One attempt at a transaction. Its writes take effect only if the work returns `Ok` and the commit succeeds.
pub struct Tx<'a> {
    executor: &'a mut dyn Executor,
    now_us: i64,
    fallback_us: Option<i64>,
    holds_deletions: bool,
}

impl<'a> Tx<'a> {
    /// Wraps a backend's open transaction, which began at `now_us` by the node's clock.
    pub fn new(executor: &'a mut dyn Executor, now_us: i64) -> Self {
        Self { executor, now_us, fallback_us: None, holds_deletions: false }
    }

    /// Takes over the environment's doubt in its clock.
    #[doc(hidden)]
    pub fn judged_by(self, environment: &dyn Environment) -> Self {
        Self { fallback_us: environment.fallback_us(), holds_deletions: environment.holds_deletions(), ..self }
    }

    /// See [`Environment::holds_deletions`].
    pub(crate) fn holds_deletions(&self) -> bool {
        self.holds_deletions
    }

    /// Returns the current time, or its fallback while the clock is in doubt.
    pub(crate) fn trusted_us(&self) -> i64 {
        self.fallback_us.unwrap_or(self.now_us)
    }

    /// Returns a time that has certainly come. Whatever ends for good by age must go by this.
    #[doc(hidden)]
    pub fn expiry_us(&self) -> i64 {
        self.trusted_us().min(self.now_us)
    }

    /// Returns the attempt's start time in microseconds since 1970, which everything in the attempt uses as the current
    /// time.
    pub fn now_us(&self) -> i64 {
        self.now_us
    }

    /// Runs a statement and returns its rows.
    pub fn query(&mut self, sql: &'static str, params: &[Value]) -> Result<Vec<Row>, DbError> {
        let mut rows = Vec::new();
        self.executor.execute(sql, params, &mut rows)?;
        Ok(rows.into_iter().map(Row).collect())
    }

    /// Runs a statement that returns at most one row.
    pub fn query_opt(&mut self, sql: &'static str, params: &[Value]) -> Result<Option<Row>, DbError> {
        let mut rows = self.query(sql, params)?;
        if rows.len() > 1 {
            return Err(DbError::Fatal(format!("{} rows where at most one was expected: {sql}", rows.len())));
        }
        Ok(rows.pop())
    }

    /// Runs a statement that must return exactly one row.
    pub fn query_one(&mut self, sql: &'static str, params: &[Value]) -> Result<Row, DbError> {
        self.query_opt(sql, params)?.ok_or_else(|| DbError::Fatal(format!("no row where one was expected: {sql}")))
    }

    /// Runs a statement, and returns the number of rows that it returned or changed.
    pub fn execute(&mut self, sql: &'static str, params: &[Value]) -> Result<u64, DbError> {
        self.executor.execute(sql, params, &mut Vec::new())
    }

    /// Runs a script of statements without parameters, such as schema changes.
    pub fn execute_script(&mut self, sql: &str) -> Result<(), DbError> {
        self.executor.execute_script(sql)
    }

    /// Runs a schema change, and may leave the rows of existing tables to [`Tx::backfill_next_batch`].
    pub(crate) fn execute_without_backfill(&mut self, sql: &str) -> Result<(), DbError> {
        self.executor.execute_without_backfill(sql)
    }

    /// Fills new columns and indexes for one batch of rows. Returns false if no rows were left.
    pub(crate) fn backfill_next_batch(&mut self) -> Result<bool, DbError> {
        self.executor.backfill()
    }
}

/// A backend's open transaction, which runs SQL in PostgreSQL's dialect. Each statement sees the writes of the earlier
/// ones.
pub trait Executor {
    /// Runs one statement with `params` as `$1`, `$2` and so on, and appends its result to `rows`. Returns the number
    /// of rows that it returned or changed. The text is a literal, so a backend can cache plans by it without a bound.
    fn execute(&mut self, sql: &'static str, params: &[Value], rows: &mut Vec<Vec<Value>>) -> Result<u64, DbError>;

    /// Runs statements without parameters, and caches no plans.
    fn execute_script(&mut self, sql: &str) -> Result<(), DbError>;

    /// Runs a schema change. A backend that limits the size of transactions may leave the rows of existing tables to
    /// [`Executor::backfill`].
    fn execute_without_backfill(&mut self, sql: &str) -> Result<(), DbError> {
        self.execute_script(sql)
    }

    /// Updates one batch of the rows that [`Executor::execute_without_backfill`] left. Returns false if none remain.
    fn backfill(&mut self) -> Result<bool, DbError> {
        Ok(false)
    }
}
