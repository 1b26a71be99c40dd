//! A relay's cache of pieces. Space is reserved when a piece is requested, so the bound covers pieces in flight too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use crate::transfer::tree::range_bytes;
use crate::transfer::work::RelayedPiece;
use crate::transfer::{GroupRange, ReadPiece};

/// The size that a smaller piece counts as, which bounds the number of entries.
const PIECE_COST_MIN: u64 = 4 << 10;

/// Identifies a piece by its file and its groups.
pub(super) type Key = (u32, GroupRange);

pub(super) fn key(piece: &ReadPiece) -> Key {
    (piece.file, piece.range)
}

/// Returns the bytes that a piece counts as.
pub(super) fn cost(piece: &ReadPiece) -> u64 {
    range_bytes(piece.range, piece.size_bytes).max(PIECE_COST_MIN)
}

#[derive(Debug, Default)]
pub(super) struct Cache {
    slots: BTreeMap<Key, Slot>,
    bytes: u64,
    /// A counter that orders the uses of pieces.
    uses: u64,
}

#[derive(Debug)]
struct Slot {
    cost: u64,
    /// The piece's proof, from its arrival until that of the data.
    proof: Bytes,
    /// The piece, once it is verified.
    piece: Option<Arc<RelayedPiece>>,
    last_use: u64,
}

impl Cache {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns whether a piece is cached or on its way.
    pub(super) fn is_reserved(&self, key: Key) -> bool {
        self.slots.contains_key(&key)
    }

    pub(super) fn is_verified(&self, key: Key) -> bool {
        self.slots.get(&key).is_some_and(|slot| slot.piece.is_some())
    }

    pub(super) fn reserve(&mut self, piece: &ReadPiece) {
        self.bytes += cost(piece);
        self.slots
            .insert(key(piece), Slot { cost: cost(piece), proof: Bytes::new(), piece: None, last_use: self.uses });
    }

    pub(super) fn set_proof(&mut self, key: Key, proof: Bytes) {
        if let Some(slot) = self.slots.get_mut(&key) {
            slot.proof = proof;
        }
    }

    pub(super) fn take_proof(&mut self, key: Key) -> Bytes {
        self.slots.get_mut(&key).map(|slot| std::mem::take(&mut slot.proof)).unwrap_or_default()
    }

    /// Puts a verified piece into the slot that was reserved for it.
    pub(super) fn fill(&mut self, piece: Arc<RelayedPiece>) {
        if let Some(slot) = self.slots.get_mut(&(piece.piece.file, piece.piece.range)) {
            slot.piece = Some(piece);
        }
    }

    pub(super) fn get(&mut self, key: Key) -> Option<Arc<RelayedPiece>> {
        let slot = self.slots.get_mut(&key)?;
        self.uses += 1;
        slot.last_use = self.uses;
        slot.piece.clone()
    }

    pub(super) fn remove(&mut self, key: Key) {
        self.bytes -= self.slots.remove(&key).map_or(0, |slot| slot.cost);
    }

    /// Evicts the least recently used pieces until at most `bytes_max` are held, as far as they are verified and not
    /// `wanted`.
    pub(super) fn evict(&mut self, bytes_max: u64, wanted: impl Iterator<Item = Key>) {
        if self.bytes <= bytes_max {
            return;
        }
        let wanted: BTreeSet<Key> = wanted.collect();
        let unused = self.slots.iter().filter(|(key, slot)| slot.piece.is_some() && !wanted.contains(key));
        let mut unused: Vec<(u64, Key)> = unused.map(|(key, slot)| (slot.last_use, *key)).collect();
        unused.sort_unstable();
        for (_, key) in unused {
            if self.bytes > bytes_max {
                self.remove(key);
            }
        }
    }
}
