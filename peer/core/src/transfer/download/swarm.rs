//! A download's part in a swarm: what its seeders have, and what it can serve itself before it is complete.

use rockpool_proto::DeviceId;

use super::request::{Holding, SeederState};
use super::{Download, STARVED_AFTER, TransferCounters};
use crate::common::segment_set::SegmentSet;
use crate::common::time::Time;
use crate::transfer::ReadPiece;
use crate::transfer::partial_tree::Siblings;

impl Download {
    /// Makes the download keep the proofs that it needs to serve other devices.
    pub(crate) fn serve_others(&mut self) {
        self.served.get_or_insert_default();
    }

    /// Returns the segments that the download serves, or `None` if it does not serve others.
    pub(crate) fn held_segments(&self) -> Option<&SegmentSet> {
        self.served.as_ref().map(|served| &served.held)
    }

    /// Returns whether a valid piece lies in a segment that the download serves.
    pub(crate) fn holds(&self, piece: &ReadPiece) -> bool {
        self.held_segments().is_some_and(|held| held.contains(self.segments.containing(piece.file, piece.range)))
    }

    /// Returns the hashes that a worker needs to prove the pieces, if the download serves them all.
    pub(crate) fn siblings(&self, pieces: &[ReadPiece]) -> Option<Vec<Siblings>> {
        let trees = &self.served.as_ref()?.trees;
        pieces.iter().map(|piece| trees.siblings(piece).filter(|_| self.holds(piece))).collect()
    }

    /// Updates the segments that another downloader has.
    pub(crate) fn set_held_by(
        &mut self,
        now: Time,
        device: DeviceId,
        held: &SegmentSet,
        counters: &mut TransferCounters,
    ) {
        if let Some(SeederState { holding: Holding::Segments(known), .. }) = self.seeders.get_mut(&device) {
            known.clone_from(held);
            self.make_progress(now, counters);
        }
    }

    /// Updates the segments that a seeder has recently been asked for.
    pub(crate) fn set_assigned_by(&mut self, device: DeviceId, assigned: &SegmentSet) {
        if let Some(seeder) = self.seeders.get_mut(&device) {
            seeder.assigned = Some(assigned.clone());
        }
    }

    pub(crate) fn is_starved(&self, now: Time) -> bool {
        self.is_missing_data() && self.received_at.after(STARVED_AFTER) <= now
    }

    /// Returns whether a linked device has the whole content, and has not failed since it last delivered.
    pub(crate) fn has_working_seeder(&self) -> bool {
        self.seeders.values().any(SeederState::is_working_seeder)
    }

    /// Returns whether any device can be expected to send data: a seeder, a relay, or other downloaders while they
    /// deliver.
    pub(crate) fn is_supplied(&self, now: Time) -> bool {
        let mut usable = self.seeders.values().filter(|seeder| seeder.is_usable(now));
        usable.any(|seeder| seeder.holding.segments().is_none() || !self.is_starved(now))
    }
}
