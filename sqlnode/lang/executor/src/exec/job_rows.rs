//! Maintains the indexes and row copies that a schema job builds, for the job's batches and for concurrent writes.
//!
//! A batch reads its rows without validation, so that writes to the table cannot starve it. Write-write conflicts keep
//! it correct instead: a write that removes a row always deletes the keys that a batch would write for that row, even
//! if they are absent. From then on writes maintain the row's keys, and batches skip them. Each row can therefore cause
//! only one conflict.
//!
//! ```text
//!   index build   <table, new index> ...             the entry, as in any index
//!   rewrite       <table, new primary index> key     the row's copy, with its entries in the rebuilt indexes
//!                 <table, job id> old key            the copy's key, if the two differ
//! ```

use rockpool_catalog::session::{Row, lock_session_state};
use rockpool_catalog::{
    JobSession, Table, TableJob, decode_stored_row, encode_primary_key_columns, encode_stored_row, index_entry_keys,
    index_prefix, row_storage_key,
};
use rockpool_plan::env::{Context, Runtime};
use rockpool_plan::{JobPlan, RowChecks};
use rockpool_types::{EvalContext, IntervalStyle, Result, SqlError, Store, UNIX_OFFSET_MICROS, Value};

use super::dml::{check_row_constraints, unique_violation_error};
use super::eval::{Env, eval};

/// Adds a row that was just written, with this encoded primary key, to the structures of its table's job. The write fails
/// if the row does not fit the job's target.
pub(super) fn row_written(
    store: &mut dyn Store,
    table: &Table,
    checks: &RowChecks,
    row: &[Value],
    suffix: &[u8],
    runtime: &Runtime<'_>,
) -> Result<()> {
    let Some(job) = &table.job else { return Ok(()) };
    let plan =
        checks.job.as_deref().ok_or_else(|| SqlError::internal("a write was planned without its table's job"))?;
    let rows = JobRows { table, job, plan };
    let row = rows.convert(row.to_vec(), || runtime.next_hidden_row_id(), store, runtime)?;
    check_row_constraints(&job.target, &plan.checks, &row, &Context::new(&*store, runtime))?;
    match rows.write(&row, suffix, false, store, runtime)? {
        JobWrite::Done { .. } => Ok(()),
        JobWrite::Duplicate(at) => Err(unique_violation_error(&job.target, at, &row, &Context::new(&*store, runtime))),
    }
}

/// Removes a row, with this encoded primary key, from the structures of its table's job.
pub(super) fn row_removed(store: &mut dyn Store, table: &Table, row: &[Value], suffix: &[u8]) -> Result<()> {
    let Some(job) = &table.job else { return Ok(()) };
    if !job.rewrites(table) {
        return remove_entries(store, table, job, &widen(job, row.to_vec()), suffix);
    }
    let link = [&copy_link_prefix(table, job), suffix].concat();
    if let Some(linked) = store.get(&link)? {
        let (copy_suffix, copy) = if job.keeps_keys(table) {
            (suffix.to_vec(), linked)
        } else {
            let key = [&index_prefix(table.id, job.target.primary_index().id), &linked[..]].concat();
            let copy = store.get(&key)?.ok_or_else(|| SqlError::corrupted("a schema job has lost a row's copy"))?;
            store.delete(key)?;
            (linked, copy)
        };
        remove_entries(store, table, job, &decode_stored_row(&job.target, &copy)?, &copy_suffix)?;
    }
    Ok(store.delete(link)?)
}

fn remove_entries(store: &mut dyn Store, table: &Table, job: &TableJob, row: &[Value], suffix: &[u8]) -> Result<()> {
    for (_, index) in job.new_indexes(table) {
        for (key, exclusive) in index_entry_keys(&job.target, index, row, suffix)? {
            // A unique entry belongs to another row if this row is outside the index, or a duplicate not yet found.
            if !exclusive || store.get(&key)?.is_none_or(|owner| owner == suffix) {
                store.delete(key)?;
            }
        }
    }
    Ok(())
}

/// Returns the prefix under which a rewrite has a key for each copied row, followed by the row's old primary key.
pub fn copy_link_prefix(table: &Table, job: &TableJob) -> Vec<u8> {
    index_prefix(table.id, if job.keeps_keys(table) { job.target.primary_index().id } else { job.id })
}

/// Appends the columns that a job adds, with the values that they have before any conversion.
fn widen(job: &TableJob, mut row: Row) -> Row {
    for at in row.len()..job.target.columns.len() {
        let first = job.conversions.iter().find_map(|conversion| conversion.input.columns.get(at));
        row.push(first.unwrap_or(&job.target.columns[at]).missing.clone());
    }
    row
}

/// The result of writing one row to a job's structures.
pub enum JobWrite {
    Done {
        bytes: usize,
    },
    /// Another row has the same key in the target's index at this position.
    Duplicate(usize),
}

/// A table with its job, ready to process rows.
pub struct JobRows<'a> {
    pub table: &'a Table,
    pub job: &'a TableJob,
    pub plan: &'a JobPlan,
}

impl JobRows<'_> {
    /// Turns a row of the table into one of the target. `row_id` proposes a key if the job drops the primary key.
    pub fn convert(
        &self,
        row: Row,
        row_id: impl FnOnce() -> i64,
        store: &dyn Store,
        runtime: &Runtime<'_>,
    ) -> Result<Row> {
        let (target, mut row) = (&self.job.target, widen(self.job, row));
        if !self.plan.conversions.is_empty() {
            let ctx = job_context(&self.job.session, store, runtime);
            // A writer's `lastval()` must not return a value that a conversion drew.
            let last_sequence = lock_session_state(&runtime.session.state).last_sequence;
            let converted = self.plan.conversions.iter().try_for_each(|conversion| {
                eval(&conversion.value, Env::new(&row, None), &ctx).map(|value| row[conversion.column] = value)
            });
            lock_session_state(&runtime.session.state).last_sequence = last_sequence;
            converted?;
        }
        let key_column = target.primary_index().columns[0];
        if key_column >= self.table.columns.len() && !target.has_primary_key() {
            let mut id = row_id();
            row[key_column] = Value::Int8(id);
            while store.peek(&row_storage_key(target, &row)?)?.is_some() {
                id = id.wrapping_add(1);
                row[key_column] = Value::Int8(id);
            }
        }
        Ok(row)
    }

    /// Writes a converted row's copy, if the job rewrites the table, and its new index entries. `old_suffix` is the row's
    /// encoded primary key in the table. With `skip_present`, entries that exist are not written again.
    ///
    /// Keys are read without validation, because each one that is found absent is then written.
    pub fn write(
        &self,
        row: &Row,
        old_suffix: &[u8],
        skip_present: bool,
        store: &mut dyn Store,
        runtime: &Runtime<'_>,
    ) -> Result<JobWrite> {
        let (table, job, target) = (self.table, self.job, &self.job.target);
        let mut bytes = 0;
        let mut put = |store: &mut dyn Store, key: Vec<u8>, value: Vec<u8>| {
            bytes += key.len() + value.len();
            store.put(key, value)
        };
        let keeps_keys = job.keeps_keys(table);
        let suffix = if keeps_keys { old_suffix.to_vec() } else { encode_primary_key_columns(target, row)? };
        if job.rewrites(table) {
            let key = [&index_prefix(table.id, target.primary_index().id), &suffix[..]].concat();
            if !keeps_keys {
                if store.peek(&key)?.is_some() {
                    return Ok(JobWrite::Duplicate(0));
                }
                put(store, [&copy_link_prefix(table, job), old_suffix].concat(), suffix.clone())?;
            }
            put(store, key, encode_stored_row(target, row)?)?;
        }
        for (at, index) in job.new_indexes(table) {
            if let Some(predicate) = &self.plan.checks.predicates[at]
                && eval(predicate, Env::new(row, None), &Context::new(&*store, runtime))?.as_bool() != Some(true)
            {
                continue;
            }
            for (key, exclusive) in index_entry_keys(target, index, row, &suffix)? {
                match if exclusive || skip_present { store.peek(&key)? } else { None } {
                    None => put(store, key, suffix.clone())?,
                    Some(owner) if owner == suffix => {}
                    Some(_) => return Ok(JobWrite::Duplicate(at)),
                }
            }
        }
        Ok(JobWrite::Done { bytes })
    }
}

/// Returns a context with the user, time and settings of the statement that started a job.
fn job_context<'a>(session: &'a JobSession, store: &'a dyn Store, runtime: &'a Runtime<'a>) -> Context<'a> {
    let (own, time) = (Context::new(store, runtime), session.time_us - UNIX_OFFSET_MICROS);
    let setting = |name: &str| session.settings.get(name).map(String::as_str);
    let eval = EvalContext {
        transaction_time: time,
        statement_time: time,
        user: &session.user,
        session_user: &session.user,
        search_path: &session.search_path,
        time_zone: setting("timezone").unwrap_or("UTC"),
        interval_style: setting("intervalstyle").map(IntervalStyle::by_name).unwrap_or_default(),
        settings: session,
        locks: None,
        ..own.eval
    };
    Context { store, runtime, eval }
}
