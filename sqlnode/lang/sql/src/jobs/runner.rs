//! The state machine that takes a schema job to its end, one transaction at a time.

use std::time::Duration;

use rockpool_catalog::session::SessionInfo;
use rockpool_catalog::{CatalogWriter, JobPhase, JobProgress, depend_on_whole_catalog};
use rockpool_plan::env::Runtime;
use rockpool_types::{Result, SqlError, SqlState, Store};

use super::batch::Batch;
use crate::ddl::{abandon_job, publish_job};
use crate::prepare::Caches;

/// The number of rows in a runner's first batch. It is small, so that taking over a job soon shows as progress.
const BATCH_ROWS_FIRST: usize = 16;
const BATCH_ROWS_MAX: usize = 8_192;
/// The pause before looking at another runner's progress again, and before retrying an unavailable store.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A runner takes over a job whose progress was the same this many times in a row.
const TAKEOVER_POLLS: u32 = 12;

/// What the driver must do with the transaction of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobStep {
    /// Commit it, and pass the result to [`JobRunner::handle_commit`].
    Commit,
    /// Roll it back, and take the next step after this pause.
    Wait(Duration),
    /// Roll it back. The job has ended with this outcome.
    Ended(Result<()>),
}

/// Runs one schema job, or watches it while another runner makes progress.
///
/// Any number of runners may exist for a job, and any may vanish at any time: all their transactions write the job's
/// progress record, so they commit one after the other. The store must fail a commit that writes a key which another
/// transaction has written since its snapshot.
#[derive(Clone, Debug)]
pub struct JobRunner {
    job: u32,
    token: u64,
    rows_max: usize,
    has_conflicted: bool,
    /// True if the last step worked on the job. A fault of a node that only watches must not end it.
    is_running: bool,
    /// The other runner's token and row count at the last look, and how often they were the same.
    watched: (u64, i64, u32),
    /// The error with which the job is to be ended.
    failure: Option<SqlError>,
}

impl JobRunner {
    /// Creates a runner that takes over the job once it makes no progress. `token` must be a fresh random number.
    pub fn new(job: u32, token: u64) -> JobRunner {
        JobRunner {
            job,
            token,
            rows_max: BATCH_ROWS_FIRST,
            has_conflicted: false,
            is_running: false,
            watched: (0, 0, 0),
            failure: None,
        }
    }

    pub fn job(&self) -> u32 {
        self.job
    }

    /// Makes the next steps undo the job and end it with `error`, unless it has already ended.
    pub fn cancel(&mut self, error: SqlError) {
        self.failure = Some(error);
    }

    /// Takes the next step in a new transaction. `session` supplies the time, the limits and a fresh random seed.
    pub fn step(&mut self, store: &mut dyn Store, session: &SessionInfo, caches: &Caches) -> JobStep {
        self.try_step(store, session, caches).unwrap_or_else(|error| self.handle_error(error))
    }

    /// Handles the result of a step's commit. Returns `Wait` or `Ended`.
    pub fn handle_commit(&mut self, committed: Result<()>) -> JobStep {
        match committed {
            Ok(()) => {
                self.rows_max = (self.rows_max * 2).min(BATCH_ROWS_MAX);
                JobStep::Wait(Duration::ZERO)
            }
            Err(error) => self.handle_error(error),
        }
    }

    /// Handles the failure of a step, or of beginning its transaction. Returns `Wait` or `Ended`.
    pub fn handle_error(&mut self, error: SqlError) -> JobStep {
        match error.state {
            SqlState::SERIALIZATION_FAILURE => {
                (self.rows_max, self.has_conflicted) = (self.rows_max.div_ceil(2), true);
                JobStep::Wait(Duration::ZERO)
            }
            SqlState::CANNOT_CONNECT_NOW
            | SqlState::INSUFFICIENT_RESOURCES
            | SqlState::STATEMENT_COMPLETION_UNKNOWN
            | SqlState::SYSTEM_ERROR => JobStep::Wait(POLL_INTERVAL),
            // A full disk ends the job, so that its keys can be reclaimed, but ending it needs some space too.
            SqlState::DISK_FULL if self.failure.is_some() || !self.is_running => JobStep::Wait(POLL_INTERVAL),
            _ if self.failure.is_some() || !self.is_running || error.state == SqlState::ADMIN_SHUTDOWN => {
                JobStep::Ended(Err(self.left_running_error(error)))
            }
            _ => {
                self.failure = Some(error);
                JobStep::Wait(Duration::ZERO)
            }
        }
    }

    /// Adds to an error that the job itself has not ended.
    pub fn left_running_error(&self, error: SqlError) -> SqlError {
        error
            .with_detail(format!("The schema change continues in the background, as job {}.", self.job))
            .with_hint("SELECT * FROM rockpool_schema_jobs() shows its progress and its outcome.")
    }

    fn try_step(&mut self, store: &mut dyn Store, session: &SessionInfo, caches: &Caches) -> Result<JobStep> {
        let Some(mut progress) = JobProgress::read(store, self.job)? else {
            let message = format!("schema job {} has ended, and its outcome is no longer recorded", self.job);
            return Ok(JobStep::Ended(Err(SqlError::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, message))));
        };
        if let JobPhase::Ended(outcome) = progress.phase {
            return Ok(JobStep::Ended(outcome));
        }
        self.is_running = self.may_run(&progress);
        if self.failure.is_none() && !self.is_running {
            return Ok(JobStep::Wait(POLL_INTERVAL));
        }
        // The table's entry changes only together with the progress record, so it need not be in the read set.
        let catalog = caches.get_or_load_catalog(store)?;
        let found = catalog.table_by_id(progress.table).and_then(|table| Some((table, table.job.as_deref()?)));
        let (table, job) = found
            .filter(|(_, job)| job.id == self.job)
            .ok_or_else(|| SqlError::corrupted(format!("schema job {} is not in the catalog", self.job)))?;
        // The job's expressions may call functions, which must not get the privileges of the node that runs it.
        let (user, settings) = (&job.session.user, job.session.settings.clone());
        let mut session = SessionInfo { settings, state: session.detached_state(), ..session.clone() };
        session.set_roles(user, user, user);
        let session = &session;
        let runtime = Runtime::new(&catalog, session, &[]);
        if let (JobPhase::Scanning(from), None) = (&progress.phase, &self.failure) {
            let batch =
                Batch { from, rows_before: progress.rows, rows_max: self.rows_max, skip_present: self.has_conflicted };
            let (rows, phase) = crate::prepare::with_read_only_routines(&catalog, session, caches, |runtime| {
                batch.run(table, job, store, runtime)
            })?;
            (progress.rows, progress.phase) = (progress.rows + rows, phase);
        } else {
            depend_on_whole_catalog(store)?;
            let mut writer = CatalogWriter::new(store, &catalog);
            match self.failure {
                None => publish_job(&mut writer, table, job, &runtime)?,
                Some(_) => abandon_job(&mut writer, table, job)?,
            }
            writer.write_new_version(catalog.version, runtime.random_nonce())?;
            progress.phase = JobPhase::Ended(self.failure.clone().map_or(Ok(()), Err));
        }
        progress.runner = self.token;
        progress.write(store)?;
        Ok(JobStep::Commit)
    }

    /// Returns true if this runner committed last, or if the one that did has stopped.
    fn may_run(&mut self, progress: &JobProgress) -> bool {
        if progress.runner == self.token {
            return true;
        }
        let (runner, rows, polls) = self.watched;
        let polls = if (runner, rows) == (progress.runner, progress.rows) { polls.saturating_add(1) } else { 0 };
        (self.watched, self.rows_max) = ((progress.runner, progress.rows, polls), BATCH_ROWS_FIRST);
        polls >= TAKEOVER_POLLS
    }
}
