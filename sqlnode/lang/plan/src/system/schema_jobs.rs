//! The progress of schema jobs: `rockpool_schema_jobs()` and `pg_stat_progress_create_index`.

use rockpool_catalog::session::Row;
use rockpool_catalog::{Catalog, JobPhase, JobProgress};
use rockpool_types::{EvalContext, Result, UNIX_OFFSET_MICROS, Value};

use super::row::{int4, nullable_text, oid, text};

pub(super) const JOB_COLUMNS: &str = "job_id oid, relid oid, table_name text, command text, usename text, \
    started_at timestamptz, state text, rows_done int8, sqlstate text, error text";

fn list(context: &EvalContext<'_>) -> Result<Vec<JobProgress>> {
    context.store.map_or(Ok(Vec::new()), JobProgress::list)
}

pub(super) fn job_rows(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |job: JobProgress| {
        let (state, error) = match &job.phase {
            JobPhase::Scanning(_) | JobPhase::Publishing => ("running", None),
            JobPhase::Ended(Ok(())) => ("succeeded", None),
            JobPhase::Ended(Err(error)) => ("failed", Some(error)),
        };
        vec![
            oid(job.id),
            oid(job.table),
            nullable_text(catalog.table_by_id(job.table).map(|table| format!("{}.{}", table.schema, table.name))),
            text(&job.command),
            text(&job.user),
            Value::Timestamptz(job.started_us.saturating_sub(UNIX_OFFSET_MICROS)),
            text(state),
            Value::Int8(job.rows),
            nullable_text(error.map(|error| error.state.as_str())),
            // The message may quote a value from a table that other roles cannot read.
            nullable_text(error.filter(|_| job.user == context.user).map(|error| &error.message)),
        ]
    };
    Ok(list(context)?.into_iter().map(row).collect())
}

/// Returns a row for each index that is being built. The counters of locks, blocks, partitions and total rows are zero.
pub(super) fn index_progress_rows(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for progress in list(context)? {
        let Some(table) = catalog.table_by_id(progress.table) else { continue };
        let Some(job) = table.job.as_ref().filter(|job| job.id == progress.id) else { continue };
        for index in job.target.indexes.iter().filter(|index| !table.has_index(index.id)) {
            let mut row =
                vec![int4(progress.backend_pid), oid(catalog.database.id.0), text(context.database), oid(table.id)];
            row.extend([oid(index.id), text(&progress.command), text("building index")]);
            row.extend([0, 0, 0, 0, 0, 0, progress.rows, 0, 0].map(Value::Int8));
            rows.push(row);
        }
    }
    Ok(rows)
}
