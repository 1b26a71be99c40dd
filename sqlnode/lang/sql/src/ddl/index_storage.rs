//! Discards the keys of indexes, including the primary index that holds a table's rows.
//!
//! From cluster version 4 no key is deleted. An index is emptied by giving it a new OID, and the keys under an OID that
//! has left the catalog are found by the [`Reclaimer`](crate::Reclaimer).

use rockpool_catalog::session::{SchemaChangeMode, lock_session_state};
use rockpool_catalog::{Table, index_prefix};
use rockpool_types::codec::prefix_end;
use rockpool_types::{Direction, Result};

use super::Ddl;

/// The number of keys that are read and then deleted at a time.
const DELETE_BATCH_KEYS: usize = 4_096;

impl Ddl<'_> {
    /// Returns true if unused keys must be deleted by the statement, and defaults written into every row.
    pub(super) fn is_eager(&self) -> bool {
        self.mode == SchemaChangeMode::Eager
    }

    /// Discards the keys and comments of an index that the statement removes.
    pub(super) fn discard_index(&mut self, table: u32, index: u32) -> Result<()> {
        self.discard_index_comments(index)?;
        if self.is_eager() { self.delete_index_keys(table, index) } else { Ok(()) }
    }

    /// Drops an index's comments. A job drops them when it succeeds.
    pub(super) fn discard_index_comments(&mut self, index: u32) -> Result<()> {
        match &mut self.row_work {
            Some(work) => work.renumbered.retain(|(_, new)| *new != index),
            None => self.writer.drop_comments(index)?,
        }
        Ok(())
    }

    pub(super) fn empty_index(&mut self, table: &mut Table, at: usize) -> Result<()> {
        match self.is_eager() {
            true => self.delete_index_keys(table.id, table.indexes[at].id),
            false => self.renumber_index(table, at),
        }
    }

    /// Gives an index a new OID, under which it has no keys.
    pub(super) fn renumber_index(&mut self, table: &mut Table, at: usize) -> Result<()> {
        // A partitioned table has no keys, and its partitions' indexes refer to the OID.
        if self.catalog.partitions.is_partitioned(table.id) {
            return Ok(());
        }
        let new = self.writer.allocate_oid();
        let old = std::mem::replace(&mut table.indexes[at].id, new);
        if let Some(work) = &mut self.row_work {
            match work.renumbered.iter_mut().find(|(_, current)| *current == old) {
                Some((_, current)) => *current = new,
                None => work.renumbered.push((old, new)),
            }
            return Ok(());
        }
        let modes = &mut lock_session_state(&self.runtime.session.state).deferred.named;
        if let Some(deferred) = modes.get(&old).copied() {
            modes.insert(new, deferred);
        }
        self.writer.move_index_comments(old, new)
    }

    pub(super) fn delete_index_keys(&mut self, table: u32, index: u32) -> Result<()> {
        let mut start = index_prefix(table, index);
        let (end, store) = (prefix_end(&start), self.writer.store());
        loop {
            let pairs = store.scan(&start, &end, Direction::Forward)?.take(DELETE_BATCH_KEYS);
            let keys: Vec<Vec<u8>> = pairs.map(|pair| Ok(pair?.0)).collect::<Result<_>>()?;
            let Some(last) = keys.last() else { return Ok(()) };
            // Resume after the batch. A scan from the start would have to skip all earlier deletions again.
            start = [last, &[0][..]].concat();
            for key in keys {
                self.runtime.count_row_and_check_cancel()?;
                store.delete(key)?;
            }
        }
    }
}
