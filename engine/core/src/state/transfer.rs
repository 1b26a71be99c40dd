//! A snapshot at its two stores: chunks read from a view, and written into the next generation.
//!
//! A stream that broke off need not be sent again. Versions never change, so a receiver that holds a range of keys as of
//! one commit lacks only what later commits wrote there, and any replica can send that, unless its safe point has passed the
//! commit: then a removal may be gone without a trace. How far the receiver is stands in a receipt that is written in one
//! batch with each chunk, so it is true of whatever a crash leaves.

use crate::codec::{
    Held, SnapshotChunk, StateKeys, StateMeta, damaged, decode_data_suffix, decode_outcome, open, seal,
};
use crate::kv::{Direction, StateStore, StoreError, View, WriteBatch};
use crate::request::Timestamp;
use bytes::Bytes;
use rockpool_proto::{GroupId, LogIndex};
use std::fmt;
use std::sync::Arc;

/// What one read may pass over because the receiver holds it, in chunks: entries wait to be applied meanwhile.
const SKIPPED_CHUNKS_MAX: usize = 8;

/// A state to be sent to a follower.
#[derive(Clone)]
pub(crate) struct SnapshotSource {
    pub(crate) view: Arc<dyn View>,
    pub(crate) meta: StateMeta,
}

impl SnapshotSource {
    /// A group's state as it is now, if there is one.
    pub(super) fn take(store: &dyn StateStore, group: GroupId) -> Result<Option<Self>, StoreError> {
        let view = store.view()?;
        Ok(StateMeta::read(&*view, group)?.map(|meta| SnapshotSource { view, meta }))
    }
}

impl fmt::Debug for SnapshotSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "snapshot@{}", self.meta.applied_index)
    }
}

/// A chunk to be read.
#[derive(Clone, Debug)]
pub(crate) struct ChunkRead {
    pub(crate) source: SnapshotSource,
    /// The key behind the generation where it begins.
    pub(crate) from: Vec<u8>,
    pub(crate) held: Held,
    pub(crate) bytes_max: usize,
}

/// A chunk that was read.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChunkPairs {
    pub(crate) pairs: Vec<(Bytes, Bytes)>,
    pub(crate) bytes: usize,
    /// Where the next one begins; none after the last.
    pub(crate) next: Option<Vec<u8>>,
}

impl ChunkRead {
    pub(crate) fn run(&self, group: GroupId) -> Result<ChunkPairs, StoreError> {
        let keys = StateKeys { group, generation: self.source.meta.generation };
        let outcomes = keys.outcomes_start();
        let (mut chunk, mut skipped_bytes) = (ChunkPairs::default(), 0);
        for pair in self.source.view.scan(&keys.join(&self.from), &keys.bounds().1, Direction::Forward) {
            let (key, value) = pair?;
            let suffix = keys.suffix(&key).map_err(|error| damaged(&key, &error.to_string()))?;
            if chunk.bytes >= self.bytes_max || skipped_bytes / SKIPPED_CHUNKS_MAX >= self.bytes_max {
                chunk.next = Some(suffix.to_vec());
                break;
            }
            let payload = open(&key, &value)?;
            // The record of an abort does not say when it was made, so it is always sent.
            let written_at = || match key.starts_with(&outcomes) {
                true => decode_outcome(&key, payload).ok()?.0,
                false => decode_data_suffix(suffix).ok().map(|(_, timestamp)| timestamp),
            };
            if *suffix <= *self.held.through && written_at().is_some_and(|at| at <= self.held.as_of) {
                skipped_bytes += suffix.len() + payload.len();
            } else {
                chunk.bytes += suffix.len() + payload.len();
                chunk.pairs.push((Bytes::copy_from_slice(suffix), Bytes::copy_from_slice(payload)));
            }
        }
        Ok(chunk)
    }
}

/// How far a generation has been received.
struct Receipt {
    /// Index and last commit of the newest state that anything here is of.
    index: LogIndex,
    last_commit: Timestamp,
    held: Held,
}

impl Receipt {
    /// One that is damaged is as good as none: everything is sent again.
    fn decode(key: &[u8], value: &[u8]) -> Option<Receipt> {
        let (index, rest) = open(key, value).ok()?.split_first_chunk()?;
        let (last_commit, rest) = rest.split_first_chunk()?;
        let (as_of, through) = rest.split_first_chunk()?;
        Some(Receipt {
            index: LogIndex(u64::from_be_bytes(*index)),
            last_commit: Timestamp(u64::from_be_bytes(*last_commit)),
            held: Held { through: Bytes::copy_from_slice(through), as_of: Timestamp(u64::from_be_bytes(*as_of)) },
        })
    }

    fn encode(&self, key: &[u8]) -> Vec<u8> {
        let numbers = [self.index.0, self.last_commit.0, self.held.as_of.0].map(u64::to_be_bytes);
        seal(key, &[numbers.as_flattened(), &self.held.through].concat())
    }

    /// Whether that state can be had by adding to what is here: it is not older, and has all that was written since.
    fn leads_to(&self, meta: &StateMeta) -> bool {
        self.index <= meta.applied_index && meta.safe_point <= self.held.as_of
    }
}

/// Writes a chunk into the generation of `keys`. The first of a stream clears it, or returns what it has kept.
pub(super) fn write_chunk(store: &dyn StateStore, keys: StateKeys, chunk: SnapshotChunk) -> Result<Held, StoreError> {
    let receipt_key = keys.receipt();
    let mut receipt = store.view()?.get(&receipt_key)?.and_then(|value| Receipt::decode(&receipt_key, &value));
    let (mut batch, mut kept) = (WriteBatch::new(), Held::default());
    if chunk.seq == 0 {
        match receipt.filter(|receipt| chunk.opening.as_ref().is_some_and(|meta| receipt.leads_to(meta))) {
            Some(receipt) => kept = receipt.held,
            None => {
                let (start, end) = keys.bounds();
                batch.delete_range(start, end);
            }
        }
        let held = kept.clone();
        receipt = chunk.opening.map(|meta| Receipt { index: meta.applied_index, last_commit: meta.last_commit, held });
    }
    for (suffix, payload) in &chunk.pairs {
        let key = keys.join(suffix);
        let value = seal(&key, payload);
        batch.put(key, value);
    }
    if let Some(mut receipt) = receipt {
        // Until this stream has passed the end of what was held, only the older claim is true of all of it.
        if let Some((last, _)) = chunk.pairs.last().filter(|(last, _)| *last > receipt.held.through) {
            receipt.held = Held { through: last.clone(), as_of: receipt.last_commit };
        }
        let value = receipt.encode(&receipt_key);
        batch.put(receipt_key, value);
    }
    store.write(&batch)?;
    Ok(kept)
}

/// Removes all generations but that of `keys`, and the next one if a stream may build on it. True if that stayed.
pub(crate) fn clear_leftovers(store: &dyn StateStore, keys: StateKeys) -> Result<bool, StoreError> {
    let next = StateKeys { generation: keys.generation + 1, ..keys };
    let stays = store.view()?.get(&next.receipt())?.is_some();
    let ([before, _], [_, after]) = (keys.other_generations(), if stays { next } else { keys }.other_generations());
    let mut batch = WriteBatch::new();
    for (start, end) in [before, after].into_iter().filter(|(start, end)| start < end) {
        // A deleted range costs every later read and compaction, even an empty one.
        if store.view()?.scan_once(&start, &end).next().is_some() {
            batch.delete_range(start, end);
        }
    }
    store.write(&batch)?;
    Ok(stays)
}
