//! One batch of a schema job: reads some rows, checks them against the target, and writes their copies and entries.

use std::collections::BTreeSet;

use rockpool_catalog::session::Row;
use rockpool_catalog::{Check, JobPhase, Table, TableJob, decode_columns, index_prefix};
use rockpool_executor::{self as exec, JobRows, JobWrite, copy_link_prefix};
use rockpool_plan::JobPlan;
use rockpool_plan::env::{Context, Runtime};
use rockpool_types::codec::prefix_end;
use rockpool_types::{DatabaseId, Direction, Pair, Result, Savepoint, Scan, Store, StoreError, Value};

use crate::ddl::{check_violation_error, contains_nulls_error, duplicate_key_error};

/// A batch that does not copy its rows stops reading after this many bytes.
const READ_BYTES_MAX: usize = 8 << 20;
/// A batch ends after writing this many bytes, since other commits queue behind its log entry.
const WRITTEN_BYTES_MAX: usize = 1 << 20;

/// Where a batch starts, and how it proceeds.
pub(super) struct Batch<'a> {
    /// The encoded primary key from which rows are read.
    pub(super) from: &'a [u8],
    /// The number of rows that earlier batches processed.
    pub(super) rows_before: i64,
    pub(super) rows_max: usize,
    /// True to look up each index entry before writing it, which avoids conflicts with rows that are written often.
    pub(super) skip_present: bool,
}

impl Batch<'_> {
    /// Processes the rows. Returns their number and the job's next phase.
    pub(super) fn run(
        &self,
        table: &Table,
        job: &TableJob,
        store: &mut dyn Store,
        runtime: &Runtime<'_>,
    ) -> Result<(i64, JobPhase)> {
        let plan = JobPlan::new(job)?;
        let (rows, checks) = (JobRows { table, job, plan: &plan }, NewChecks::of(table, job));
        let (stored, is_last) =
            self.read_rows(table, if job.rewrites(table) { WRITTEN_BYTES_MAX } else { READ_BYTES_MAX }, store)?;
        let copied = copied_rows(table, job, &stored, store)?;
        let places = needed_columns(table, job, &checks);
        let (mut done, mut written) = (0, 0);
        for (suffix, bytes) in &stored {
            if written >= WRITTEN_BYTES_MAX {
                break;
            }
            done += 1;
            runtime.count_row_and_check_cancel()?;
            if copied.contains(suffix) {
                continue;
            }
            let row = loop {
                let mut row = vec![Value::Null; table.columns.len()];
                decode_columns(table, bytes, places.iter().map(|&place| (place, place)), &mut row)?;
                let converted = rows.convert(row, || self.rows_before + done as i64, store, runtime);
                let Some(wanted) = runtime.root().sequence_request.take() else { break converted? };
                let rows_left = u32::try_from(stored.len() - done + 1).unwrap_or(u32::MAX);
                let count = wanted.count().max(rows_left);
                runtime.root().numbers.borrow_mut().reserve_in_transaction(store, &wanted.with_count(count))?;
            };
            let _owner = runtime.as_owner_for_maintenance(table);
            checks.check(&rows, &row, &Context::new(&Unvalidated(store), runtime))?;
            match rows.write(&row, suffix, self.skip_present, store, runtime)? {
                JobWrite::Done { bytes } => written += bytes,
                JobWrite::Duplicate(at) => {
                    let ctx = Context::new(&*store, runtime);
                    return Err(duplicate_key_error(&job.target, &job.target.indexes[at], &row, &ctx));
                }
            }
        }
        runtime.root().numbers.borrow_mut().return_unused_values(store)?;
        exec::store_changed_sequences(store, runtime)?;
        let phase = match stored[..done].last() {
            Some((last, _)) if !is_last || done < stored.len() => JobPhase::Scanning([last, &[0][..]].concat()),
            _ => JobPhase::Publishing,
        };
        Ok((done as i64, phase))
    }

    /// Returns the encoded primary keys and values of the batch's rows, and whether they reach the end of the table.
    fn read_rows(&self, table: &Table, bytes_max: usize, store: &dyn Store) -> Result<(Vec<Pair>, bool)> {
        let prefix = index_prefix(table.id, table.primary_index().id);
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for pair in store.peek_scan(&[&prefix, self.from].concat(), &prefix_end(&prefix))? {
            if rows.len() >= self.rows_max || bytes >= bytes_max {
                return Ok((rows, false));
            }
            let (mut key, value) = pair?;
            bytes += key.len() + value.len();
            key.drain(..prefix.len());
            rows.push((key, value));
        }
        Ok((rows, true))
    }
}

/// Returns the keys of those rows that concurrent writes have already copied.
fn copied_rows(table: &Table, job: &TableJob, rows: &[Pair], store: &dyn Store) -> Result<BTreeSet<Vec<u8>>> {
    let (Some((first, _)), Some((last, _)), true) = (rows.first(), rows.last(), job.rewrites(table)) else {
        return Ok(BTreeSet::new());
    };
    let prefix = copy_link_prefix(table, job);
    let links = store.peek_scan(&[&prefix[..], first].concat(), &[&prefix[..], last, &[0]].concat())?;
    links.map(|link| Ok(link?.0.split_off(prefix.len()))).collect()
}

/// Returns the ascending positions of the columns that a batch must decode.
fn needed_columns(table: &Table, job: &TableJob, checks: &NewChecks) -> Vec<usize> {
    // A condition may read the whole row, which its list of columns does not show.
    let all = job.rewrites(table)
        || !checks.conditions.is_empty()
        || job.new_indexes(table).any(|(_, index)| index.predicate.is_some());
    let is_needed = |at: &usize| {
        all || checks.not_null.contains(at)
            || job.new_indexes(table).any(|(_, index)| index.columns.contains(at))
            || checks.foreign_keys.iter().any(|&key| table.foreign_keys[key].columns.contains(at))
    };
    (0..table.columns.len()).filter(is_needed).collect()
}

/// The constraints that existing rows are not yet known to satisfy.
struct NewChecks {
    /// Positions of NOT NULL columns in the target.
    not_null: Vec<usize>,
    /// Positions of CHECK constraints in the target.
    conditions: Vec<usize>,
    /// Positions of foreign keys in the table.
    foreign_keys: Vec<usize>,
}

impl NewChecks {
    fn of(table: &Table, job: &TableJob) -> NewChecks {
        let target = &job.target;
        let was_not_null = |at: usize| table.columns.get(at).is_some_and(|column| column.not_null) && !job.converts(at);
        let held = |check: &Check| {
            job.conversions.is_empty() && table.checks.iter().any(|known| known.id == check.id && known.valid)
        };
        let is_new_key = |at: &usize| {
            let key = &table.foreign_keys[*at];
            let must_hold = target.foreign_keys.iter().any(|later| later.id == key.id && later.valid);
            must_hold && (!key.valid || job.new_foreign_keys.contains(&key.id))
        };
        NewChecks {
            not_null: (0..target.columns.len())
                .filter(|&at| target.columns[at].not_null && !was_not_null(at))
                .collect(),
            conditions: (0..target.checks.len())
                .filter(|&at| target.checks[at].valid && !held(&target.checks[at]))
                .collect(),
            foreign_keys: (0..table.foreign_keys.len()).filter(is_new_key).collect(),
        }
    }

    fn check(&self, rows: &JobRows<'_>, row: &Row, ctx: &Context<'_>) -> Result<()> {
        let (table, target) = (rows.table, &rows.job.target);
        if let Some(&at) = self.not_null.iter().find(|&&at| row[at].is_null()) {
            return Err(contains_nulls_error(target, &target.columns[at].name));
        }
        for (name, condition) in self.conditions.iter().map(|&at| &rows.plan.checks.checks[at]) {
            if exec::eval_row(condition, row, ctx)?.as_bool() == Some(false) {
                return Err(check_violation_error(target, name));
            }
        }
        self.foreign_keys.iter().try_for_each(|&at| exec::check_foreign_key(table, &table.foreign_keys[at], row, ctx))
    }
}

/// A read-only store whose reads stay out of the read set. Writes already enforce a new foreign key, so a reference that
/// holds in the batch's snapshot needs no validation, and a parent row that changes often causes no conflict.
struct Unvalidated<'a>(&'a dyn Store);

fn read_only_error() -> StoreError {
    StoreError::Fatal("the validation of a constraint may only read forward".to_owned())
}

impl Store for Unvalidated<'_> {
    fn database(&self) -> DatabaseId {
        self.0.database()
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.0.peek(key)
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        if direction == Direction::Forward { self.0.peek_scan(start, end) } else { Err(read_only_error()) }
    }

    fn note(&self, _: &[u8]) -> Result<(), StoreError> {
        Ok(())
    }

    fn put(&mut self, _: Vec<u8>, _: Vec<u8>) -> Result<(), StoreError> {
        Err(read_only_error())
    }

    fn delete(&mut self, _: Vec<u8>) -> Result<(), StoreError> {
        Err(read_only_error())
    }

    fn savepoint(&mut self) -> Savepoint {
        Savepoint(0)
    }

    fn rollback_to(&mut self, _: Savepoint) {}
}
