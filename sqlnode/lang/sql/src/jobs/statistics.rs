//! Automatic ANALYZE, and the upkeep of stored statistics.
//!
//! Each node counts the writes that it commits, and analyzes a table once they amount to a part of its rows. It learns of
//! other nodes' analyses by reading their summaries at intervals.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rockpool_catalog::session::SessionInfo;
use rockpool_catalog::{ROWS_KEY_TAG, TableStatistics, TableSummary, is_temporary_schema};
use rockpool_executor::{collect_statistics, is_analyzable};
use rockpool_plan::env::{Context, Runtime};
use rockpool_types::{Result, Store};

use crate::prepare::Caches;

/// A table is analyzed after this many changed rows, plus one for every `ROWS_PER_CHANGE` that it has.
const CHANGES_MIN: i64 = 500;
const ROWS_PER_CHANGE: i64 = 10;
/// How long a node plans with the result of an ANALYZE that has not been committed.
const UNSTORED_LIFETIME_US: i64 = 600_000_000;
/// The number of unused analyses that one transaction deletes.
const DELETED_MAX: usize = 64;

/// The number of keys that a transaction has written to each index.
#[derive(Debug, Default)]
pub struct WriteCounts(BTreeMap<u64, u64>);

impl WriteCounts {
    pub fn count(&mut self, key: &[u8]) {
        if let Some(&[ROWS_KEY_TAG, ref ids @ ..]) = key.first_chunk::<9>() {
            *self.0.entry(u64::from_be_bytes(*ids)).or_default() += 1;
        }
    }

    /// Adds the counts to the node's, after the transaction has committed.
    pub fn report(self, caches: &Caches) {
        let mut node = caches.statistics().lock();
        for (ids, count) in self.0 {
            *node.writes.entry(((ids >> 32) as u32, ids as u32)).or_default() += count;
        }
    }
}

/// The result of analyzing a table in the background.
#[derive(Debug)]
pub struct AutoAnalysis(TableStatistics);

impl AutoAnalysis {
    /// How often a driver should call [`Self::refresh`] and [`Self::take_due_tables`].
    pub const INTERVAL: Duration = Duration::from_secs(10);

    /// Loads the newest stored statistics for this node's planner. The snapshot may be stale.
    pub fn refresh(store: &dyn Store, session: &SessionInfo, caches: &Caches) -> Result<()> {
        let (stored, cache) = (TableSummary::read_newest(store)?, caches.statistics());
        let mut node = cache.lock();
        let before = node.tables.len();
        node.tables.retain(|table, known| {
            stored.get(table) == Some(&known.summary)
                || session.statement_time_us - known.summary.time_us < UNSTORED_LIFETIME_US
        });
        node.epoch += u64::from(node.tables.len() < before);
        drop(node);
        for summary in stored.into_values() {
            if cache.get(summary.table).is_none_or(|known| known.summary.time_us < summary.time_us) {
                cache.install(summary.read_columns(store)?);
            }
        }
        Ok(())
    }

    /// Returns the OIDs of the tables to analyze, and restarts their counts. The leader also looks once at each table that has
    /// no statistics, since its writes may never have been counted.
    pub fn take_due_tables(store: &dyn Store, caches: &Caches, is_leader: bool) -> Result<Vec<u32>> {
        let catalog = caches.get_or_load_catalog(store)?;
        let tables = catalog.tables().filter(|table| is_analyzable(table) && !is_temporary_schema(&table.schema));
        let tables: BTreeSet<(u32, u32)> = tables.map(|table| (table.id, table.primary_index().id)).collect();
        let (mut node, mut due) = (caches.statistics().lock(), Vec::new());
        // The counts of an index that is newer than this snapshot wait for the next call.
        let writes: Vec<_> = node.writes.extract_if(.., |(_, index), _| *index < catalog.next_id).collect();
        for ((table, _), count) in writes.into_iter().filter(|(ids, _)| tables.contains(ids)) {
            catalog.partitions.lineage(table).for_each(|table| *node.changes.entry(table).or_default() += count);
        }
        node.changes.retain(|table, _| catalog.table_by_id(*table).is_some());
        node.examined.retain(|ids| tables.contains(ids));
        for ids @ (table, primary_index) in tables {
            let known =
                node.tables.get(&table).map(|known| known.summary).filter(|it| it.primary_index == primary_index);
            let changes_max = CHANGES_MIN + known.map_or(0, |known| known.rows) / ROWS_PER_CHANGE;
            let is_unknown = is_leader && known.is_none() && node.examined.insert(ids);
            if is_unknown || node.changes.get(&table).is_some_and(|changes| *changes as i64 >= changes_max) {
                node.restart_count(table, primary_index);
                due.push(table);
            }
        }
        Ok(due)
    }

    /// Reads a table. Returns `None` if it is gone, or has always been too small to need statistics.
    pub fn collect(table: u32, store: &dyn Store, session: &SessionInfo, caches: &Caches) -> Result<Option<Self>> {
        let catalog = caches.get_or_load_catalog(store)?;
        let Some(table) = catalog.table_by_id(table).filter(|table| is_analyzable(table)) else { return Ok(None) };
        let runtime = Runtime::new(&catalog, session, &[]);
        let statistics = collect_statistics(table, true, &Context::new(store, &runtime))?;
        let is_needed = statistics.summary.rows >= CHANGES_MIN || caches.statistics().get(table.id).is_some();
        Ok(is_needed.then_some(AutoAnalysis(statistics)))
    }

    /// Stores the result, which may be done in a later transaction.
    pub fn write(&self, store: &mut dyn Store, session: &SessionInfo) -> Result<()> {
        session.require_version(7, "statistics")?;
        self.0.write(store)
    }

    /// Deletes some superseded statistics, and those of dropped tables. Returns true if there may be more.
    pub fn delete_unused(store: &mut dyn Store, caches: &Caches) -> Result<bool> {
        let (catalog, newest) = (caches.get_or_load_catalog(store)?, TableSummary::read_newest(store)?);
        let mut unused = TableSummary::read_all(store)?;
        unused.retain(|summary| {
            newest.get(&summary.table) != Some(summary) || catalog.table_by_id(summary.table).is_none()
        });
        unused.iter().take(DELETED_MAX).try_for_each(|summary| summary.delete(store))?;
        Ok(unused.len() > DELETED_MAX)
    }
}
