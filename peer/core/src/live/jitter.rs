//! The jitter buffer of one track: packets in any order and any number of times in, blocks once and in order out.
//!
//! A block whose turn it is leaves at once. One behind a gap waits for the gap to fill, and the wait adapts: each block that comes
//! after it was given up makes it longer, each in order a little shorter. Evening out the beat is left to the player, which has
//! the sound card's clock.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::packet::{Packet, Track};
use super::shards::Cut;
use crate::time::Time;

const WAIT_US_MIN: u64 = 40_000;
const WAIT_US_MAX: u64 = 240_000;
const WAIT_US_SHORTER: u64 = 200;

#[derive(Debug, Default)]
struct Block {
    bytes: usize,
    seen: BTreeSet<usize>,
    /// Until it is whole.
    shards: Option<BTreeMap<usize, Bytes>>,
}

#[derive(Debug)]
pub(super) struct Jitter {
    blocks: BTreeMap<u32, Block>,
    /// Of earlier blocks nothing is known any more, so nothing is taken.
    floor: u32,
    /// Still sealed, each with the moment at which it leaves whatever is missing before it.
    whole: BTreeMap<u32, (Time, Bytes)>,
    turn: u32,
    wait_us: u64,
}

impl Jitter {
    pub(super) fn new(floor: u32) -> Jitter {
        Jitter { blocks: BTreeMap::new(), floor, whole: BTreeMap::new(), turn: floor, wait_us: WAIT_US_MIN }
    }

    /// The first block of which nothing has come, nor of any behind it.
    pub(super) fn unseen(&self) -> u32 {
        self.blocks.last_key_value().map_or(self.floor, |(number, _)| number + 1)
    }

    pub(super) fn is_new(&self, packet: &Packet) -> bool {
        let fits = |block: &Block| block.bytes == packet.block_bytes && !block.seen.contains(&packet.index);
        packet.label.number >= self.floor && self.blocks.get(&packet.label.number).is_none_or(fits)
    }

    /// Takes a packet that is new.
    pub(super) fn insert(&mut self, now: Time, packet: &Packet) {
        let (track, number, bytes) = (packet.label.track, packet.label.number, packet.block_bytes);
        let begun = || Block { bytes, shards: Some(BTreeMap::new()), ..Block::default() };
        let block = self.blocks.entry(number).or_insert_with(begun);
        block.seen.insert(packet.index);
        let Some(shards) = &mut block.shards else { return };
        shards.insert(packet.index, packet.shard());
        // Four seconds of sound; nobody waits for an older picture.
        let (blocks_max, wait_us) = if track == Track::Sound { (64, self.wait_us) } else { (24, 0) };
        if let Some(sealed) = if track.floods() { Some(packet.shard()) } else { Cut::of(bytes).join(shards) } {
            block.shards = None;
            if number < self.turn {
                self.wait_us = (2 * self.wait_us).min(WAIT_US_MAX);
            } else {
                self.wait_us = (self.wait_us - WAIT_US_SHORTER).max(WAIT_US_MIN);
                self.whole.insert(number, (now.plus_us(wait_us), sealed));
            }
        }
        if self.blocks.len() > blocks_max
            && let Some((oldest, _)) = self.blocks.pop_first()
        {
            self.floor = oldest + 1;
            self.whole.remove(&oldest);
        }
    }

    /// The next block to leave. One that `open` has no key for is as good as missing.
    pub(super) fn poll_block(&mut self, now: Time, open: impl Fn(u32, &[u8]) -> Option<Bytes>) -> Option<Bytes> {
        let (last, _) = self.whole.iter().rfind(|(number, (due, _))| **number == self.turn || *due <= now)?;
        let mut leaving = self.whole.range(..=last);
        let (number, plain) = leaving.find_map(|(number, (_, sealed))| Some((*number, open(*number, sealed)?)))?;
        self.turn = number + 1;
        self.whole = self.whole.split_off(&self.turn);
        Some(plain)
    }

    pub(super) fn poll_timeout(&self, now: Time) -> Option<Time> {
        self.whole.values().map(|(due, _)| *due).filter(|due| *due > now).min()
    }
}
