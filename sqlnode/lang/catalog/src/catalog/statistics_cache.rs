//! The statistics that a node plans with, and the writes that it has committed since they were collected.
//!
//! This is outside of transactions, which is safe because statistics choose among plans and never change a result.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::statistics::TableStatistics;

/// Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct StatisticsCache(Arc<Mutex<NodeStatistics>>);

#[derive(Debug, Default)]
pub struct NodeStatistics {
    pub tables: BTreeMap<u32, Arc<TableStatistics>>,
    /// Rises whenever `tables` changes, so that cached plans are made again.
    pub epoch: u64,
    /// The number of keys written, by table and index OID, until they are added to `changes`.
    pub writes: BTreeMap<(u32, u32), u64>,
    /// The number of rows changed in each table and its partitions.
    pub changes: BTreeMap<u32, u64>,
    /// The primary indexes, with their tables, that automatic analysis has looked at.
    pub examined: BTreeSet<(u32, u32)>,
}

impl NodeStatistics {
    pub fn restart_count(&mut self, table: u32, primary_index: u32) {
        self.writes.remove(&(table, primary_index));
        self.changes.remove(&table);
    }
}

impl StatisticsCache {
    pub fn lock(&self) -> MutexGuard<'_, NodeStatistics> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn get(&self, table: u32) -> Option<Arc<TableStatistics>> {
        self.lock().tables.get(&table).cloned()
    }

    pub fn install(&self, statistics: TableStatistics) {
        let mut state = self.lock();
        state.tables.insert(statistics.summary.table, Arc::new(statistics));
        state.epoch += 1;
    }
}
