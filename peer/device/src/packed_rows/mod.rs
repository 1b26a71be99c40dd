//! Synchronous reads over an asynchronous database, without holding a long history in memory.
//!
//! ```text
//!   the database, copied in memory    loose rows, and one row for each block: its keys, place and hash
//!   the block file                    | block | block | zeros | block |      runs of one chain's rows
//! ```
//!
//! Only the database's transactions change what is stored. A block is durable before its row is written, and is zeroed after
//! that is deleted. Blocks are never edited: a write into one replaces it.

mod block;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Included, Unbounded};
use std::rc::Rc;

use bytes::Bytes;
use prost::Message as _;
use rockpool_peer_core::Record;
use rockpool_proto::DeviceId;

pub use self::block::BlockFile;
use self::block::{Block, BlockRows, erase};
use crate::api::{ApiError, ErrorCode};

/// The key of a block's row is this, and the block's last key.
const BLOCK_PREFIX: &[u8] = b"blocks\0";
/// The rows that grow with the history. The id of their chain's device follows.
const PACKED_PREFIXES: [&[u8]; 3] = [b"entries\0", b"bodies\0", b"kept\0index/"];
const BLOCK_BYTES: usize = if cfg!(test) { 200 } else { 64 << 10 };
/// An earlier release has left all rows loose, and packing them must not hold up a message.
const BLOCKS_PER_WRITE: usize = 64;
const CACHED_BLOCKS: usize = 32;

/// New values by key; `None` deletes the row.
pub type Changes = BTreeMap<Vec<u8>, Option<Bytes>>;

pub struct PackedRows<F> {
    file: F,
    loose: BTreeMap<Vec<u8>, Box<[u8]>>,
    /// By last key. Their ranges hold no other rows.
    blocks: BTreeMap<Vec<u8>, Block>,
    /// The key prefixes of the chains that may have rows to pack.
    unpacked: BTreeSet<Vec<u8>>,
    /// By offset, most recently used last.
    cache: RefCell<VecDeque<(u64, Rc<BlockRows>)>>,
}

/// Returns whether a transaction concerns blocks, which earlier releases would take for lost rows.
pub fn has_blocks(transaction: &Changes) -> bool {
    rows_under(transaction, BLOCK_PREFIX).next().is_some()
}

fn chain_prefix(key: &[u8]) -> Option<&[u8]> {
    key.get(..PACKED_PREFIXES.iter().find(|prefix| key.starts_with(prefix))?.len() + DeviceId::LENGTH)
}

fn rows_from<'a, V>(
    rows: &'a BTreeMap<Vec<u8>, V>,
    from: &[u8],
) -> impl Iterator<Item = (&'a Vec<u8>, &'a V)> + use<'a, V> {
    rows.range::<[u8], _>((Included(from), Unbounded))
}

fn rows_under<'a, V>(rows: &'a BTreeMap<Vec<u8>, V>, prefix: &'a [u8]) -> impl Iterator<Item = (&'a Vec<u8>, &'a V)> {
    rows_from(rows, prefix).take_while(move |(key, _)| key.starts_with(prefix))
}

impl<F: BlockFile> PackedRows<F> {
    /// Takes all rows of the database, and erases what a crash has left between the blocks.
    pub fn open(file: F, stored: Changes) -> Result<PackedRows<F>, ApiError> {
        let unpacked = stored.keys().filter_map(|key| chain_prefix(key)).map(Vec::from).collect();
        let mut rows =
            PackedRows { file, loose: BTreeMap::new(), blocks: BTreeMap::new(), unpacked, cache: RefCell::default() };
        rows.apply(stored)?;
        rows.erase_gaps();
        Ok(rows)
    }

    fn erase_gaps(&self) {
        let size = self.file.size().unwrap_or(0);
        self.gaps().into_iter().for_each(|gap| erase(&self.file, gap.start..gap.end.min(size)));
    }

    /// Visits the rows that start with `prefix` in key order, from `from` on, until `take` returns `false`.
    pub fn scan(&self, prefix: &[u8], from: &[u8], take: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), ApiError> {
        let mut take = |key: &[u8], value: &[u8]| key.starts_with(prefix) && take(key, value);
        let mut loose = rows_from(&self.loose, from).peekable();
        for (_, block) in rows_from(&self.blocks, from).take_while(|(last, _)| last.starts_with(prefix)) {
            if !std::iter::from_fn(|| loose.next_if(|it| *it.0 < block.first_key)).all(|it| take(it.0, it.1)) {
                return Ok(());
            }
            if !self.read(block)?.iter_from(from).all(|(key, value)| take(key, value)) {
                return Ok(());
            }
        }
        loose.all(|(key, value)| take(key, value));
        Ok(())
    }

    /// Returns the database transaction that makes these changes. Once it is durable, pass it to [`PackedRows::apply`].
    pub fn prepare(&mut self, mut changes: Changes) -> Result<Changes, ApiError> {
        self.unpacked.extend(changes.keys().filter_map(|key| chain_prefix(key)).map(Vec::from));
        let around = |key: &Vec<u8>| rows_from(&self.blocks, key).next().filter(|(_, it)| it.first_key <= *key);
        for (last, block) in BTreeMap::from_iter(changes.keys().filter_map(around)) {
            changes.insert([BLOCK_PREFIX, last].concat(), None);
            for (key, value) in self.read(block)?.iter_from(&[]) {
                changes.entry(key.to_vec()).or_insert_with(|| Some(value.clone()));
            }
        }
        let runs = Vec::from_iter(
            self.unpacked.iter().flat_map(|chain| self.runs_to_pack(chain, &changes)).take(BLOCKS_PER_WRITE),
        );
        if runs.len() < BLOCKS_PER_WRITE {
            self.unpacked.clear();
        }
        // Without room in the file, the rows stay loose.
        for (run, block) in
            runs.iter().zip(self.write_blocks(&runs).inspect_err(|_| self.erase_gaps()).unwrap_or_default())
        {
            changes.extend(run.keys.iter().map(|key| (key.to_vec(), None)));
            changes.extend(
                run.keys.last().map(|last| ([BLOCK_PREFIX, last].concat(), Some(block.encode_to_vec().into()))),
            );
        }
        changes.retain(|key, value| value.is_some() || self.loose.contains_key(key) || key.starts_with(BLOCK_PREFIX));
        Ok(changes)
    }

    /// Reads all blocks, and returns the transaction that drops the damaged ones. What they held is then requested again.
    pub fn prepare_repair(&mut self) -> Result<Changes, ApiError> {
        let ([entries, bodies, index], mut changes, mut damaged) = (PACKED_PREFIXES, Changes::new(), Vec::new());
        for (last, block) in &self.blocks {
            match block.read(&self.file) {
                Err(error) if error.code == ErrorCode::Damaged => damaged.push((last.clone(), block.first_key.clone())),
                read => drop(read?),
            }
        }
        self.apply(damaged.iter().map(|(last, _)| ([BLOCK_PREFIX, last].concat(), None)).collect())?;
        for (last, first) in &damaged {
            changes.insert([BLOCK_PREFIX, last].concat(), None);
            let ids = [entries, bodies].iter().find_map(|it| first.strip_prefix(*it).zip(last.strip_prefix(*it)));
            let Some((first, last)) = ids else { continue };
            // Neither a header nor a page of the index may claim what is lost.
            let (pages, end) = ([index, &first[..DeviceId::LENGTH]].concat(), [entries, last].concat());
            self.scan(entries, &[entries, first].concat(), &mut |key, value| {
                let header = Record::entry_without_body(value).filter(|_| *key <= *end);
                changes.extend(header.map(|it| (key.into(), Some(it))));
                *key < *end
            })?;
            self.scan(&pages, &pages, &mut |key, _| {
                changes.insert(key.into(), None);
                true
            })?;
        }
        self.prepare(changes)
    }

    pub fn apply(&mut self, transaction: Changes) -> Result<(), ApiError> {
        for (key, value) in transaction {
            let Some(last) = key.strip_prefix(BLOCK_PREFIX) else {
                match value {
                    Some(value) => self.loose.insert(key, value[..].into()),
                    None => self.loose.remove(&key),
                };
                continue;
            };
            let replaced = match value {
                Some(value) => self.blocks.insert(last.into(), Block::decode(value).map_err(|_| block::damaged())?),
                None => self.blocks.remove(last),
            };
            if let Some(block) = replaced {
                self.cache.get_mut().retain(|(offset, _)| *offset != block.offset);
                erase(&self.file, block.extent());
            }
        }
        Ok(())
    }

    /// Cuts a chain's loose rows, as they are after `changes`, into blocks. The newest stay loose until they fill one.
    fn runs_to_pack(&self, chain: &[u8], changes: &Changes) -> Vec<BlockRows> {
        let unchanged = rows_under(&self.loose, chain).filter(|(key, _)| !changes.contains_key(*key));
        let changed = rows_under(changes, chain).filter_map(|(key, value)| Some((key, value.as_deref()?)));
        let all = BTreeMap::from_iter(unchanged.map(|(key, value)| (key, &value[..])).chain(changed));
        let next_block = |key: &[u8]| {
            let mut later =
                rows_from(&self.blocks, key).map(|(last, _)| last).take_while(|last| last.starts_with(chain));
            later.find(|last| !changes.contains_key(&[BLOCK_PREFIX, last].concat()))
        };
        let (mut rows, mut runs) = (all.into_iter().peekable(), Vec::new());
        while let Some(end) = rows.peek().filter(|_| runs.len() < BLOCKS_PER_WRITE).map(|(key, _)| next_block(key)) {
            let (mut run, mut bytes) = (Vec::new(), 0);
            while let Some((key, value)) = rows.next_if(|it| bytes < BLOCK_BYTES && end.is_none_or(|end| it.0 < end)) {
                bytes += key.len() + value.len();
                run.push((key, value));
            }
            if bytes >= BLOCK_BYTES || end.is_some() {
                let (keys, values) =
                    run.into_iter().map(|it| (Bytes::copy_from_slice(it.0), Bytes::copy_from_slice(it.1))).unzip();
                runs.push(BlockRows { keys, values });
            }
        }
        runs
    }

    fn write_blocks(&self, runs: &[BlockRows]) -> Result<Vec<Block>, ApiError> {
        if runs.is_empty() {
            return Ok(Vec::new());
        }
        let mut gaps = self.gaps();
        let blocks = runs.iter().map(|run| Block::write(&self.file, run, &mut gaps)).collect::<Result<_, _>>()?;
        self.file.sync().map(|()| blocks)
    }

    /// Returns the unused parts of the file. The last has no end.
    fn gaps(&self) -> Vec<std::ops::Range<u64>> {
        let mut used = Vec::from_iter(self.blocks.values().map(Block::extent));
        used.sort_by_key(|extent| extent.start);
        let (starts, ends) = (used.iter().map(|it| it.end), used.iter().map(|it| it.start));
        [0].into_iter()
            .chain(starts)
            .zip(ends.chain([u64::MAX]))
            .map(|(start, end)| start..end)
            .filter(|gap| !gap.is_empty())
            .collect()
    }

    fn read(&self, block: &Block) -> Result<Rc<BlockRows>, ApiError> {
        let mut cache = self.cache.borrow_mut();
        let rows = match cache.iter().rposition(|(offset, _)| *offset == block.offset).and_then(|at| cache.remove(at)) {
            Some((_, rows)) => rows,
            None => Rc::new(block.read(&self.file)?),
        };
        if cache.len() == CACHED_BLOCKS {
            cache.pop_front();
        }
        cache.push_back((block.offset, rows.clone()));
        Ok(rows)
    }
}
