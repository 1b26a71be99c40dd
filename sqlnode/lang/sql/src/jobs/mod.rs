//! Background work of schema changes: jobs that process a table's rows in batches, and the search for unused keys.
//!
//! ```text
//!   start      the statement stores the job in its table's entry     ddl/job.rs
//!              writes now maintain and check the job's target        exec/job_rows.rs
//!   batches    each processes some rows and advances the progress    batch.rs, driven by runner.rs
//!   publish    one small commit replaces the table's definition      ddl/job.rs
//!   reclaim    keys under OIDs that left the catalog are dropped     reclaim.rs
//! ```
//!
//! Nothing here does I/O or reads a clock. The driver supplies a transaction for each step, and commits it.

mod batch;
mod reclaim;
mod runner;
mod statistics;
mod temporary;

use rockpool_types::{Result, Store};

pub use reclaim::{Reclaimer, UnusedRanges};
pub use runner::{JobRunner, JobStep};
pub use statistics::{AutoAnalysis, WriteCounts};
pub use temporary::TemporarySchema;

use crate::prepare::Caches;
use rockpool_catalog::session::{SchemaChangeMode, SessionInfo, lock_session_state};

/// Sets how the session's next schema changes treat existing rows, and forgets any job of an earlier attempt.
pub fn set_schema_change_mode(session: &SessionInfo, mode: SchemaChangeMode) {
    let changes = &mut lock_session_state(&session.state).schema_changes;
    (changes.mode, changes.started_job) = (mode, None);
}

/// Returns the runner of the job that the session's last statement started. The job exists only if that statement's
/// transaction commits.
pub fn take_started_job(session: &SessionInfo) -> Option<JobRunner> {
    let (job, token) = lock_session_state(&session.state).schema_changes.started_job.take()?;
    Some(JobRunner::new(job, token))
}

/// Returns the ids of the jobs that have not ended.
pub fn running_jobs(store: &dyn Store, caches: &Caches) -> Result<Vec<u32>> {
    Ok(caches.get_or_load_catalog(store)?.tables().filter_map(|table| Some(table.job.as_ref()?.id)).collect())
}
