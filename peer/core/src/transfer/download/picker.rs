//! Piece selection: in manifest order for a lone downloader, and rarest first in a swarm.

use std::collections::{BTreeMap, VecDeque};

use rockpool_base::Rng;

use crate::common::segment_set::SegmentSet;
use crate::transfer::GroupRange;
use crate::transfer::rate_limit::RateLimit;
use crate::transfer::segments::{Position, Segments};

/// The pieces of a download that no seeder is being asked for.
#[derive(Debug)]
pub(super) struct Picker {
    /// Pieces whose requests failed. They come first.
    pub(super) requeued: VecDeque<(u32, GroupRange)>,
    /// Pieces of files with a base, which nobody was asked for yet.
    pub(super) unrequested: VecDeque<(u32, GroupRange)>,
    /// The segments that are partly requested, each with the position to continue from.
    begun: BTreeMap<usize, Position>,
    untouched: SegmentSet,
    rng: Rng,
}

/// What a download knows when it chooses pieces for one seeder.
pub(super) struct Choice<'a> {
    pub(super) segments: &'a Segments,
    /// The segments that the seeder has; `None` if it has all.
    pub(super) offered: Option<&'a SegmentSet>,
    /// The segments that each other downloader has, or is about to get. Without any, the download is in no swarm.
    pub(super) copies: Vec<&'a SegmentSet>,
}

impl Picker {
    /// Creates a picker. Downloaders of one offer need different seeds, so that they ask for different segments.
    pub(super) fn new(seed: u64) -> Picker {
        let (requeued, unrequested, begun, untouched) = Default::default();
        Picker { requeued, unrequested, begun, untouched, rng: Rng::new(seed, "segments") }
    }

    pub(super) fn start(&mut self, segments: &Segments) {
        self.untouched = (0..segments.count()).collect();
    }

    /// Takes the next piece that the seeder has. `next_missing` returns the first missing piece between two positions.
    pub(super) fn take(
        &mut self,
        choice: &Choice<'_>,
        limit: &RateLimit,
        next_missing: impl Fn(Position, Position) -> Option<(u32, GroupRange)>,
    ) -> Option<(u32, GroupRange)> {
        let Choice { segments, offered, .. } = *choice;
        let is_offered = |segment: usize| offered.is_none_or(|offered| offered.contains(segment));
        let has = |(file, range): &(u32, GroupRange)| is_offered(segments.containing(*file, *range));
        // Copies of a piece are matched by their first group, so a requeued piece must keep its length.
        if let Some(at) = self.requeued.iter().position(has) {
            return self.requeued.remove(at);
        }
        if let Some((file, whole)) = self.unrequested.iter().position(has).and_then(|at| self.unrequested.remove(at)) {
            let range = limit.shorten(whole);
            if range != whole {
                self.unrequested
                    .push_front((file, GroupRange { first: range.end(), count: whole.count - range.count }));
            }
            return Some((file, range));
        }
        loop {
            let begun = self.begun.iter().map(|(segment, from)| (*segment, *from)).find(|it| is_offered(it.0));
            let (segment, from) = begun.or_else(|| self.choose(choice).map(|it| (it, segments.start(it))))?;
            self.untouched.remove(segment);
            self.begun.remove(&segment);
            if let Some((file, range)) = next_missing(from, segments.start(segment + 1)) {
                let range = limit.shorten(range);
                self.begun.insert(segment, (file, range.end()));
                return Some((file, range));
            }
        }
    }

    fn choose(&mut self, Choice { offered, copies, .. }: &Choice<'_>) -> Option<usize> {
        let candidates = self.untouched.intersection(offered.unwrap_or(&self.untouched));
        if copies.is_empty() {
            return candidates.nth(0);
        }
        let rarest = candidates.rarest(copies.iter().copied());
        rarest.nth(self.rng.below(rarest.len() as u64) as usize)
    }
}
