//! Drives the background work of schema changes: runs jobs, resumes those of dead nodes, and drops unused key ranges.
//! `rockpool-sql` makes the decisions.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rockpool_runtime::{ClusterVersion, RangeDrop, Span, Timestamp, VERSION_4, VERSION_7};
use rockpool_sql::{JobRunner, JobStep, Limits, Reclaimer, SchemaChangeMode, SessionInfo, SqlError};
use tokio::task::{AbortHandle, JoinSet};

use super::executor::service_session;
use super::{Database, DbError, Transaction, sql_error};
use crate::log_target;

/// The interval at which a node looks for running jobs.
const JOB_SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of jobs that a node's background task watches or runs at once.
const WATCHED_JOBS_MAX: usize = 16;
/// The interval at which a node looks for unused key ranges, and the leader tries to drop them.
const RECLAIM_INTERVAL: Duration = Duration::from_secs(5);
/// How long a cancelled statement tries to undo its job.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(10);

impl Database {
    /// Returns the cluster version that this node has applied.
    #[doc(hidden)]
    pub fn applied_version(&self) -> Option<ClusterVersion> {
        match self.external() {
            Some(store) => Some(store.cluster_version()),
            None => self.engine().ok()?.status().groups.first()?.version,
        }
    }

    /// Updates a SQL session's cluster version. It never falls, so it is not read again once SQL needs no later one.
    #[doc(hidden)]
    pub fn tell_cluster_version(&self, session: &SessionInfo) {
        if session.cluster_version() < Some(VERSION_7.0) {
            session.set_cluster_version(self.applied_version().map_or(0, |version| version.0));
        }
    }

    /// Returns the mode for a schema change. See [`SchemaChangeMode::for_statement`].
    #[doc(hidden)]
    pub fn schema_change_mode(&self, alone: bool, after_conflict: bool) -> SchemaChangeMode {
        match self.applied_version() >= Some(VERSION_4) {
            true => SchemaChangeMode::for_statement(alone, after_conflict),
            false => SchemaChangeMode::Eager,
        }
    }

    /// Runs a job until it has ended, and returns its outcome. If the future is dropped, another runner takes over.
    #[doc(hidden)]
    pub async fn run_schema_job(&self, mut runner: JobRunner, limits: Limits) -> Result<(), SqlError> {
        let cancel = CancelOnDrop(Arc::default());
        let limits = Limits { cancel: Some(Arc::clone(&cancel.0)), ..limits };
        let mut step = JobStep::Wait(Duration::ZERO);
        loop {
            match step {
                JobStep::Ended(outcome) => return outcome,
                JobStep::Wait(pause) if !pause.is_zero() => tokio::time::sleep(pause).await,
                JobStep::Wait(_) | JobStep::Commit => {}
            }
            let mut transaction = match self.begin().await {
                Ok(transaction) => transaction,
                Err(error) => {
                    step = runner.handle_error(sql_error(error));
                    continue;
                }
            };
            let (environment, caches) = (self.environment(), self.caches().clone());
            let session =
                SessionInfo { limits: limits.clone(), ..service_session(environment.now_us(), environment.random()) };
            self.tell_cluster_version(&session);
            let stepping = move || (runner.step(&mut transaction, &session, &caches), runner, transaction);
            (step, runner, transaction) = run_blocking(stepping).await?;
            if step == JobStep::Commit {
                step = runner.handle_commit(self.commit(transaction).await.map(drop).map_err(sql_error));
            }
        }
    }

    /// Undoes a job and returns `cause`, or the job's own outcome if it has already ended.
    #[doc(hidden)]
    pub async fn cancel_schema_job(&self, mut runner: JobRunner, cause: SqlError) -> Result<(), SqlError> {
        let left_running = runner.left_running_error(cause.clone());
        runner.cancel(cause);
        let undoing = self.run_schema_job(runner, Limits::default());
        tokio::time::timeout(CANCEL_TIMEOUT, undoing).await.unwrap_or(Err(left_running))
    }

    /// Runs one of the node's own schema changes, with a job for any work on rows, and waits for its end.
    pub(super) async fn change_schema_online(&self, sql: &str) -> Result<(), DbError> {
        let mode = self.schema_change_mode(true, true);
        match self.engine_transaction(|executor| executor.start_schema_change(sql, mode)).await? {
            Some(runner) => Ok(self.run_schema_job(runner, Limits::default()).await?),
            None => Ok(()),
        }
    }

    /// Does this node's share of the background work of schema changes.
    #[doc(hidden)]
    pub async fn maintain_schema(&self) -> Infallible {
        tokio::select! {
            never = self.maintain_own_schema() => never,
            never = self.maintain_other_databases() => never,
        }
    }

    pub(super) async fn maintain_own_schema(&self) -> Infallible {
        tokio::select! {
            never = self.watch_jobs_forever() => never,
            never = self.reclaim_forever() => never,
            never = self.analyze_forever() => never,
            never = self.drop_expired_schemas_forever() => never,
        }
    }

    async fn watch_jobs_forever(&self) -> Infallible {
        let (mut tasks, mut watched) = (JoinSet::new(), BTreeMap::<u32, AbortHandle>::new());
        loop {
            tokio::time::sleep(JOB_SEARCH_INTERVAL).await;
            while tasks.try_join_next().is_some() {}
            watched.retain(|_, task| !task.is_finished());
            let running = self.read_replica(|view, database| rockpool_sql::running_jobs(view, database.caches())).await;
            for job in running.and_then(|jobs| jobs).unwrap_or_default() {
                if watched.len() < WATCHED_JOBS_MAX {
                    watched.entry(job).or_insert_with(|| tasks.spawn(self.clone().watch_job(job)));
                }
            }
        }
    }

    async fn watch_job(self, job: u32) {
        let runner = JobRunner::new(job, u64::from_le_bytes(self.environment().random()));
        match self.run_schema_job(runner, Limits::default()).await {
            Ok(()) => tracing::info!(target: log_target!(), job, "a schema job has succeeded"),
            // The message may quote a value from the table.
            Err(error) => {
                tracing::info!(target: log_target!(), job, sqlstate = %error.state, "a schema job has failed or was interrupted")
            }
        }
    }

    async fn reclaim_forever(&self) -> Infallible {
        let mut reclaimer = Reclaimer::default();
        loop {
            tokio::time::sleep(RECLAIM_INTERVAL).await;
            if self.applied_version() >= Some(VERSION_4)
                && let Err(error) = self.reclaim(&mut reclaimer).await
            {
                tracing::debug!(target: log_target!(), %error, "the rows of dropped tables can't be reclaimed now");
            }
        }
    }

    /// Looks for unused ranges on every node, so that a new leader need not wait for the safe point again. Only the
    /// leader drops them.
    async fn reclaim(&self, reclaimer: &mut Reclaimer<Timestamp>) -> Result<(), SqlError> {
        let mut next = reclaimer.clone();
        let observing = self.read_replica(move |view, database| {
            next.observe(view, database.caches(), view.read_timestamp()).map(|()| next)
        });
        *reclaimer = observing.await??;
        let engine = self.engine().map_err(sql_error)?;
        let status = engine.status();
        while status.groups.iter().any(|group| status.leads(group.group))
            && let Some(unused) = reclaimer.oldest_unused(RangeDrop::SPANS_MAX)
        {
            let spans = unused.ranges.iter().cloned().map(|(start, end)| Span { start, end }).collect();
            let ranges =
                RangeDrop::new(spans, unused.since).ok_or_else(|| SqlError::internal("invalid unused range"))?;
            if !engine.drop_ranges(ranges).await.map_err(|error| SqlError::internal(error.to_string()))? {
                break;
            }
            tracing::info!(target: log_target!(), ranges = unused.ranges.len(), "reclaimed the keys of dropped tables and indexes");
            reclaimer.handle_dropped(&unused);
        }
        Ok(())
    }

    /// Reads this node's replica on a thread that may block.
    pub(super) async fn read_replica<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Transaction, &Database) -> T + Send + 'static,
    ) -> Result<T, SqlError> {
        let (view, database) = (self.begin_stale().map_err(sql_error)?, self.clone());
        run_blocking(move || read(&view, &database)).await
    }
}

/// Interrupts a batch whose result nobody waits for any more.
pub(super) struct CancelOnDrop(pub(super) Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

pub(super) async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, SqlError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| SqlError::internal(format!("background work failed: {error}")))
}
