//! Per-node cache of SQL sequence values. A block of values is allocated in its own transaction and shared by all
//! sessions of the node, so transactions that use the same sequence do not conflict. In return, the values of different
//! nodes interleave by blocks, and a block is lost when its node stops.
//!
//! Before a statement runs, its session reserves the values that it will need ([`Database::reserve_cached_values`]),
//! allocates more if those are too few ([`Database::allocate_values`]), and afterwards returns the unused ones.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rockpool_sql::{SequenceBlock, SequenceRequest, SequenceValues};
use rockpool_sqlstore::EngineStore;

use super::{Database, DbError};

/// A node's first allocations from a sequence take only what is needed, so that a little-used one has no gaps.
const EXACT_ALLOCATIONS: u32 = 32;
/// Initial number of sequence values allocated at once.
const BLOCK_SIZE_INITIAL: u32 = 32;
/// Maximum sequence values allocated at once, unless a single statement needs more.
const BLOCK_SIZE_MAX: u32 = 8_192;
/// If a block is used up faster than this, the next one is twice as large.
const BLOCK_GROWTH_WINDOW: Duration = Duration::from_secs(1);
/// Maximum number of sequences with a cached block. Beyond it, the oldest block is dropped.
const CACHED_SEQUENCES_MAX: usize = 1_024;

/// The cached blocks of sequence values, by sequence id and epoch (a random number replaced whenever the sequence is
/// reset).
#[derive(Default)]
pub(super) struct SequenceCache {
    blocks: Mutex<BTreeMap<(u32, u64), Block>>,
    /// Serializes allocation, so that two sessions that find a block exhausted do not both allocate another.
    taking: tokio::sync::Mutex<()>,
}

struct Block {
    left: SequenceBlock,
    size: u32,
    taken_at: Instant,
    /// The number of blocks that this node has taken from the sequence.
    allocations: u32,
}

impl SequenceCache {
    /// Moves up to `count` cached values into `numbers`, and returns how many are still missing.
    fn take_cached_values(&self, wanted: &SequenceRequest, count: u32, numbers: &mut SequenceValues) -> u32 {
        let mut blocks = self.blocks.lock();
        let Some(block) = blocks.get_mut(&wanted.key()) else { return count };
        let found = block.left.split(count);
        let missing = count - found.count();
        numbers.give(wanted, found);
        missing
    }

    /// Returns the size of the next block to allocate.
    fn next_block_size(&self, key: (u32, u64)) -> u32 {
        match self.blocks.lock().get(&key) {
            None => 1,
            Some(block) if block.allocations < EXACT_ALLOCATIONS => 1,
            Some(block) if block.taken_at.elapsed() < BLOCK_GROWTH_WINDOW => {
                block.size.saturating_mul(2).clamp(BLOCK_SIZE_INITIAL, BLOCK_SIZE_MAX)
            }
            _ => BLOCK_SIZE_INITIAL,
        }
    }

    fn store_block(&self, key: (u32, u64), left: SequenceBlock, size: u32) {
        let mut blocks = self.blocks.lock();
        let allocations = blocks.get(&key).map_or(0, |block| block.allocations).saturating_add(1);
        // Drop this sequence's earlier blocks, including those from before it was reset.
        blocks.retain(|other, _| other.0 != key.0);
        if blocks.len() >= CACHED_SEQUENCES_MAX
            && let Some(oldest) = blocks.iter().min_by_key(|(_, block)| block.taken_at).map(|(key, _)| *key)
        {
            blocks.remove(&oldest);
        }
        blocks.insert(key, Block { left, size, taken_at: Instant::now(), allocations });
    }
}

impl Database {
    /// Reserves the wanted sequence values that this node has cached, and returns the remainder of the request, if any.
    #[doc(hidden)]
    pub fn reserve_cached_values(
        &self,
        wanted: SequenceRequest,
        numbers: &mut SequenceValues,
    ) -> Option<SequenceRequest> {
        let missing = self.state.numbers.take_cached_values(&wanted, wanted.count(), numbers);
        (missing > 0).then(|| wanted.with_count(missing))
    }

    /// Reserves the wanted sequence values, allocating a new block if necessary. Returns false if the calling
    /// transaction must allocate them itself, because only it sees this version of the sequence.
    #[doc(hidden)]
    pub async fn allocate_values(
        &self,
        wanted: &SequenceRequest,
        numbers: &mut SequenceValues,
        caller: &mut EngineStore,
    ) -> Result<bool, DbError> {
        let (held, key) = (&self.state.numbers, wanted.key());
        let _taking = held.taking.lock().await;
        let missing = held.take_cached_values(wanted, wanted.count(), numbers);
        if missing == 0 {
            return Ok(true);
        }
        let size = held.next_block_size(key).min(wanted.block_max()).max(missing);
        let take = || self.engine_transaction(|executor| executor.reserve_sequence_values(wanted, size));
        let taken = match take().await {
            // Retrying the allocation is safe: at worst a block of sequence values is skipped.
            Err(DbError::OutcomeUnknown(_)) => take().await,
            taken => taken,
        };
        let Some(mut left) = taken? else { return Ok(false) };
        caller.note_reserved_values(key.0, left.end());
        numbers.give(wanted, left.split(missing));
        held.store_block(key, left, size.min(BLOCK_SIZE_MAX));
        Ok(true)
    }

    /// Returns a statement's unused values to the cache, unless later values have been handed out since: a node's
    /// values must only increase.
    #[doc(hidden)]
    pub fn return_unused_values(&self, numbers: SequenceValues) {
        for (key, rest) in numbers.into_unused() {
            if let Some(block) = self.state.numbers.blocks.lock().get_mut(&key) {
                block.left.put_back(&rest);
            }
        }
    }
}
