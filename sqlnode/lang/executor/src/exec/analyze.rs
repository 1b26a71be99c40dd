//! ANALYZE: counts a table's rows, and estimates each column's distribution from a reservoir sample.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use rockpool_catalog::access::meta::is_internal_schema;
use rockpool_catalog::access::{Authority, Securable};
use rockpool_catalog::session::send_notice;
use rockpool_catalog::{ColumnStatistics, Table, TableStatistics, TableSummary, decode_stored_row};
use rockpool_types::codec::{KeyOrder, encode_key};
use rockpool_types::{Result, SqlState, Store, Type, Value};

use super::held_memory::HeldMemory;
use super::partitions::matching_position;
use super::spans::Span;
use super::{Context, Runtime};

const SAMPLE_ROWS_MAX: usize = 10_000;
/// A table with many columns gets a smaller sample.
const SAMPLE_VALUES_MAX: usize = 250_000;
/// Longer values are assumed to be distinct, and are not kept.
const VALUE_BYTES_MAX: usize = 128;
const COMMON_VALUES_MAX: usize = 50;
const HISTOGRAM_BUCKETS_MAX: usize = 50;

/// Returns false for views, and for the cluster's own tables, whose plans must not vary and whose values are secret.
pub fn is_analyzable(table: &Table) -> bool {
    !table.is_plain_view() && !is_internal_schema(&table.schema)
}

/// Analyzes tables for this node's planner at once, and stores the result if the transaction may.
pub fn analyze_tables(tables: &[Arc<Table>], store: &mut dyn Store, runtime: &Runtime<'_>) -> Result<()> {
    let may_store = !runtime.session.read_only && runtime.session.require_version(7, "statistics").is_ok();
    let authority = Authority::current(runtime.catalog, runtime.session);
    let with_partitions = tables.iter().flat_map(|table| runtime.catalog.partition_tree(table.id));
    let tables: BTreeMap<u32, &Arc<Table>> = with_partitions.map(|table| (table.id, table)).collect();
    for table in tables.into_values().filter(|table| is_analyzable(table)) {
        if authority.require_control(&Securable::table(table)).is_err() {
            let message = format!("table \"{}\" is skipped, because only its owner may analyze it", table.name);
            send_notice(runtime.session, SqlState::WARNING, message);
            continue;
        }
        runtime.catalog.statistics.lock().restart_count(table.id, table.primary_index().id);
        let statistics = collect_statistics(table, false, &Context::new(&*store, runtime))?;
        if may_store {
            statistics.write(store)?;
        }
        runtime.catalog.statistics.install(statistics);
    }
    Ok(())
}

/// Reads a table without adding it to the read set.
pub fn collect_statistics(table: &Table, is_automatic: bool, ctx: &Context<'_>) -> Result<TableStatistics> {
    let runtime = ctx.runtime;
    let mut sample = Sample { values: vec![], rows: 0, bytes: 0, memory: HeldMemory::new(ctx) };
    runtime.catalog.partition_tree(table.id).into_iter().try_for_each(|part| sample.add_rows(table, part, ctx))?;
    let Sample { rows, bytes, .. } = sample;
    let columns = table.columns.iter().enumerate().filter(|(_, column)| !column.dropped && rows > 0);
    let columns = columns.map(|(place, column)| {
        ctx.eval.check_cancel()?;
        Ok((place, describe_column(sample.values.iter().map(|row| &row[place]), &column.ty, rows as f64)))
    });
    // The nodes' clocks may differ, and the later analysis must win.
    let after_previous = runtime.catalog.statistics.get(table.id).map_or(0, |previous| previous.summary.time_us + 1);
    let (time_us, nonce) = (runtime.session.statement_time_us.max(after_previous), runtime.random_nonce() as i64);
    let summary = TableSummary {
        table: table.id,
        primary_index: table.primary_index().id,
        time_us,
        nonce,
        rows,
        bytes,
        is_automatic,
    };
    Ok(TableStatistics { summary, columns: columns.collect::<Result<_>>()? })
}

struct Sample<'a> {
    values: Vec<Vec<Sampled>>,
    /// The number and size of all rows that were read.
    rows: i64,
    bytes: i64,
    memory: HeldMemory<'a>,
}

impl Sample<'_> {
    /// Reads `part`, which is the table itself or one of its partitions.
    fn add_rows(&mut self, table: &Table, part: &Table, ctx: &Context<'_>) -> Result<()> {
        let capacity = SAMPLE_ROWS_MAX.min(SAMPLE_VALUES_MAX / table.columns.len().max(1));
        let place_in_part =
            |place| if part.id == table.id { Some(place) } else { matching_position(table, place, part) };
        let places: Vec<Option<usize>> = (0..table.columns.len()).map(place_in_part).collect();
        let span = Span::whole_index(part, part.primary_index());
        for pair in ctx.store.peek_scan(&span.start, &span.end)? {
            let (_, stored) = pair?;
            ctx.runtime.count_row_and_check_cancel()?;
            (self.rows, self.bytes) = (self.rows + 1, self.bytes + stored.len() as i64);
            if self.values.len() == capacity {
                let replaced = (ctx.runtime.random_nonce() % self.rows as u64) as usize;
                if replaced >= capacity {
                    continue;
                }
                self.memory.release(self.values.swap_remove(replaced).iter().map(Sampled::memory_bytes).sum());
            }
            let row = decode_stored_row(part, &stored)?;
            let row: Vec<_> =
                places.iter().map(|at| at.map_or(Sampled::Other(0), |at| Sampled::new(&row[at]))).collect();
            self.memory.charge(row.iter().map(Sampled::memory_bytes).sum())?;
            self.values.push(row);
        }
        Ok(())
    }
}

enum Sampled {
    Null,
    Key(Box<[u8]>),
    /// A value that is too long or can't be read as a key, with its size.
    Other(usize),
}

impl Sampled {
    fn new(value: &Value) -> Self {
        let mut key = Vec::new();
        match encode_key(value, KeyOrder::ASCENDING, &mut key) {
            _ if value.is_null() => Sampled::Null,
            Ok(()) if key.len() <= VALUE_BYTES_MAX => Sampled::Key(key.into()),
            _ => Sampled::Other(key.len()),
        }
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + if let Sampled::Key(key) = self { key.len() } else { 0 }
    }
}

fn describe_column<'s>(sample: impl ExactSizeIterator<Item = &'s Sampled>, ty: &Type, rows: f64) -> ColumnStatistics {
    let (sampled, mut keys, mut others, mut bytes) = (sample.len() as f64, Vec::<&[u8]>::new(), 0, 0);
    for value in sample {
        match value {
            Sampled::Null => {}
            Sampled::Key(key) => {
                keys.push(key);
                bytes += key.len() - 1;
            }
            Sampled::Other(size) => (others, bytes) = (others + 1, bytes + size),
        }
    }
    let present = keys.len() + others;
    keys.sort_unstable();
    let mut counts: Vec<(&[u8], usize)> = keys.chunk_by(|a, b| a == b).map(|run| (run[0], run.len())).collect();
    let singles = counts.iter().filter(|(_, count)| *count == 1).count() + others;
    let distinct = estimate_distinct(present, counts.len() + others, singles, sampled / rows);
    keep_common_values(&mut counts, present as f64 / distinct.max(1.0));
    keys.retain(|key| !counts.iter().any(|(common, _)| common == key));
    ColumnStatistics {
        type_oid: ty.oid(),
        average_bytes: (bytes / present.max(1)) as u32,
        null_fraction: 1.0 - present as f64 / sampled,
        distinct,
        common: counts.iter().map(|(key, count)| (key.to_vec(), *count as f64 / sampled)).collect(),
        bounds: histogram_bounds(&keys),
    }
}

/// Haas and Stokes's first-order jackknife: the more sampled values occur only once, the more the sample has missed.
fn estimate_distinct(values: usize, distinct: usize, singles: usize, sampled_fraction: f64) -> f64 {
    (distinct as f64 / (1.0 - (1.0 - sampled_fraction) * singles as f64 / values.max(1) as f64)).round()
}

/// Keeps all repeated values of a column that has few, and otherwise those that chance does not explain.
fn keep_common_values(counts: &mut Vec<(&[u8], usize)>, average_count: f64) {
    let least = if counts.len() <= COMMON_VALUES_MAX { 1.0 } else { average_count + 3.0 * average_count.sqrt() + 2.0 };
    counts.retain(|(_, count)| *count as f64 > least);
    counts.sort_by_key(|(_, count)| Reverse(*count));
    counts.truncate(COMMON_VALUES_MAX);
}

fn histogram_bounds(sorted: &[&[u8]]) -> Vec<Vec<u8>> {
    if sorted.first() == sorted.last() {
        return vec![];
    }
    let buckets = HISTOGRAM_BUCKETS_MAX.min(sorted.len() - 1);
    (0..=buckets).map(|bound| sorted[bound * (sorted.len() - 1) / buckets].to_vec()).collect()
}
