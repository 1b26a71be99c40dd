//! A queue of rows and a set of keys that may grow with the number of rows a statement changes.
//!
//! Each starts in memory and continues in the store's [`Scratch`] space. With a store that has none, queued rows count
//! against the statement's memory limit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use rockpool_catalog::session::Row;
use rockpool_catalog::{Table, decode_stored_row, encode_stored_row};
use rockpool_plan::env::row_bytes;
use rockpool_types::{Result, Scratch, Store};

use super::Runtime;
use super::spill_file::damaged_error;

/// The size at which encoded rows are stored together under one scratch key.
const CHUNK_BYTES: usize = 16 << 10;
/// The memory that a key in a set takes in addition to its bytes.
const KEY_OVERHEAD_BYTES: usize = 64;

/// A row of a table, and its new values if it is updated.
pub(super) struct QueuedRow {
    pub(super) table: u32,
    pub(super) row: Row,
    pub(super) new: Option<Row>,
}

impl QueuedRow {
    fn memory_bytes(&self) -> usize {
        row_bytes(&self.row) + self.new.as_ref().map_or(0, row_bytes)
    }
}

/// A first-in, first-out queue of table rows.
#[derive(Default)]
pub(super) struct RowQueue {
    /// The oldest rows.
    front: VecDeque<QueuedRow>,
    front_bytes: usize,
    /// The rows after `front`. Once it exists, it takes all new rows.
    overflow: Option<EncodedRows>,
}

impl RowQueue {
    pub(super) fn push(
        &mut self,
        table: &Table,
        (row, new): (Row, Option<Row>),
        store: &dyn Store,
        runtime: &Runtime<'_>,
    ) -> Result<()> {
        let queued = QueuedRow { table: table.id, row, new };
        if self.overflow.is_none() {
            self.overflow = store.scratch(self.front_bytes).map(EncodedRows::new);
        }
        match &mut self.overflow {
            Some(overflow) => overflow.push(table, &queued),
            None => self.push_to_front_part(queued, runtime),
        }
    }

    /// Removes the oldest row. Fails if the statement was cancelled.
    pub(super) fn pop(&mut self, runtime: &Runtime<'_>) -> Result<Option<QueuedRow>> {
        if let Some(overflow) = self.overflow.as_mut().filter(|_| self.front.is_empty()) {
            overflow.take_chunk()?.into_iter().try_for_each(|queued| self.push_to_front_part(queued, runtime))?;
        }
        let Some(queued) = self.front.pop_front() else { return Ok(None) };
        let bytes = queued.memory_bytes();
        self.front_bytes -= bytes;
        runtime.release_memory(bytes);
        runtime.count_row_and_check_cancel()?;
        Ok(Some(queued))
    }

    fn push_to_front_part(&mut self, queued: QueuedRow, runtime: &Runtime<'_>) -> Result<()> {
        let bytes = queued.memory_bytes();
        self.front_bytes += bytes;
        self.front.push_back(queued);
        runtime.charge_memory_bytes(bytes)
    }
}

/// Queued rows in their stored format. Each is a table id and two rows with their lengths; the second may be empty.
struct EncodedRows {
    scratch: Box<dyn Scratch>,
    tables: BTreeMap<u32, Table>,
    /// The numbers of the unread chunks in `scratch`.
    chunks: Range<u64>,
    /// The chunk that is being filled.
    last_chunk: Vec<u8>,
}

impl EncodedRows {
    fn new(scratch: Box<dyn Scratch>) -> Self {
        EncodedRows { scratch, tables: BTreeMap::new(), chunks: 0..0, last_chunk: Vec::new() }
    }

    fn push(&mut self, table: &Table, queued: &QueuedRow) -> Result<()> {
        self.tables.entry(table.id).or_insert_with(|| table.clone());
        self.last_chunk.extend(table.id.to_be_bytes());
        for row in [Some(&queued.row), queued.new.as_ref()] {
            let encoded = row.map(|row| encode_stored_row(table, row)).transpose()?.unwrap_or_default();
            self.last_chunk.extend(encoded.len().to_be_bytes());
            self.last_chunk.extend(encoded);
        }
        if self.last_chunk.len() >= CHUNK_BYTES {
            self.scratch.put(self.chunks.end.to_be_bytes().to_vec(), std::mem::take(&mut self.last_chunk))?;
            self.chunks.end += 1;
        }
        Ok(())
    }

    /// Removes and decodes the oldest chunk, which is empty only if no rows are left.
    fn take_chunk(&mut self) -> Result<Vec<QueuedRow>> {
        let chunk = match self.chunks.next() {
            Some(number) => self.scratch.get(&number.to_be_bytes())?.ok_or_else(damaged_error)?,
            None => std::mem::take(&mut self.last_chunk),
        };
        let (mut rest, mut rows) = (&chunk[..], Vec::new());
        while let Some((id, after_id)) = rest.split_first_chunk() {
            let table = self.tables.get(&u32::from_be_bytes(*id)).ok_or_else(damaged_error)?;
            let (row, after_row) = split_row(after_id)?;
            let (new, after_new) = split_row(after_row)?;
            let new = (!new.is_empty()).then(|| decode_stored_row(table, new)).transpose()?;
            rows.push(QueuedRow { table: table.id, row: decode_stored_row(table, row)?, new });
            rest = after_new;
        }
        Ok(rows)
    }
}

fn split_row(bytes: &[u8]) -> Result<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk().ok_or_else(damaged_error)?;
    rest.split_at_checked(usize::from_be_bytes(*length)).ok_or_else(damaged_error)
}

/// A set of row keys.
#[derive(Default)]
pub(super) struct KeySet {
    first: BTreeSet<Vec<u8>>,
    first_bytes: usize,
    overflow: Option<Box<dyn Scratch>>,
}

impl KeySet {
    pub(super) fn contains(&self, key: &[u8]) -> Result<bool> {
        match &self.overflow {
            _ if self.first.contains(key) => Ok(true),
            Some(overflow) => Ok(overflow.get(key)?.is_some()),
            None => Ok(false),
        }
    }

    pub(super) fn insert(&mut self, key: Vec<u8>, store: &dyn Store) -> Result<()> {
        if self.overflow.is_none() {
            self.overflow = store.scratch(self.first_bytes);
        }
        match &mut self.overflow {
            Some(overflow) => overflow.put(key, Vec::new())?,
            None => {
                self.first_bytes += key.len() + KEY_OVERHEAD_BYTES;
                self.first.insert(key);
            }
        }
        Ok(())
    }
}
