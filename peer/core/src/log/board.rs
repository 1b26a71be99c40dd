//! The pool's whiteboard: all strokes that are not erased, in log order.
//!
//! The board is computed from the set of entries and the members' roles, so the order of arrival does not matter.
//!
//! * Only an erasure or snapshot in a stroke's own chain frees its body (`strokes`). No device rewrites another's
//!   strokes.
//! * An erasure in another chain only hides strokes. It must come from the same account, an owner or an admin, and
//!   prove that its author had seen them. The strokes' own device then erases them permanently.
//! * A stroke keeps the id, sort time and age of its original entry, and is deleted with that entry at a checkpoint.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_proto::DeviceId;
use rockpool_proto::limits::SNAPSHOT_ENTRIES_MAX;

use super::MessageLog;
use super::chain::EntrySummary;
use crate::entry::{Body, EntryId, EntryRange, Kind, Snapshot, Span, StoredEntry, Stroke};
use crate::roster::Directory;

/// The minimum number of uncompacted strokes for which a snapshot is written.
const SNAPSHOT_STROKES_MIN: usize = 64;
/// The maximum size of the strokes in one snapshot. It exceeds the longest stroke, but is small enough that rewriting a
/// snapshot after an erasure is cheap.
const SNAPSHOT_BYTES_MAX: usize = 32 * 1024;

/// A read-only view of the board's current state on this device.
#[derive(Debug)]
pub struct Board<'a> {
    log: &'a MessageLog,
    directory: &'a Directory,
    /// The ranges of strokes hidden by other devices' erasures, sorted and without overlaps.
    hidden: Vec<EntryRange>,
}

impl Board<'_> {
    /// Returns the devices that may have strokes on the board.
    pub fn devices(&self) -> impl Iterator<Item = DeviceId> {
        let devices = self.log.chains.keys().copied();
        devices.filter(|device| self.log.unerased_strokes(EntryRange::whole(*device)).next().is_some())
    }

    /// Returns the visible strokes in a range, by counter, without reading the disk. [`MessageLog::place`] gives their
    /// stacking order.
    pub fn shown(&self, stretch: EntryRange) -> impl DoubleEndedIterator<Item = EntryId> {
        let is_shown = |id: &EntryId| {
            !self.is_stroke_hidden(*id) && self.log.is_stroke_readable(*id) && !self.log.is_past_retention(*id)
        };
        self.log.unerased_strokes(stretch).filter(is_shown)
    }

    /// Reads strokes from disk. Yields `None` for one that violates a limit or is missing from its snapshot.
    pub fn read(&self, ids: impl Iterator<Item = EntryId>) -> impl Iterator<Item = (EntryId, Option<Stroke>)> {
        self.log.read_strokes(ids)
    }

    pub(crate) fn is_stroke_hidden(&self, id: EntryId) -> bool {
        let next = self.hidden.get(self.hidden.partition_point(|stretch| stretch.last_entry_id() < id));
        next.is_some_and(|stretch| stretch.ids().contains(&id)) || self.log.is_retracted(self.directory, id)
    }
}

impl MessageLog {
    // ---- Reading -----------------------------------------------------------------------------------------------------

    pub(crate) fn board<'a>(&'a self, directory: &'a Directory) -> Board<'a> {
        let holding = self.strokes.erasures.keys().flat_map(|id| self.valid_erasure_spans(directory, *id));
        let mut hidden: Vec<EntryRange> = holding.map(|span| span.stretch).collect();
        hidden.sort_unstable();
        hidden.dedup_by(|next, kept| {
            let overlaps = next.device == kept.device && next.first <= kept.last;
            if overlaps {
                kept.widen(*next);
            }
            overlaps
        });
        Board { log: self, directory, hidden }
    }

    /// Returns the spans of an erasure that validly hide strokes of other chains.
    fn valid_erasure_spans(&self, directory: &Directory, erasure: EntryId) -> impl Iterator<Item = Span> {
        // An erasure proves by a hash prefix that its author had seen the span's last entry. That entry may never
        // arrive if its device has departed.
        let is_proved = |span: &Span| match self.span_for_range(span.stretch) {
            Some(here) => here == *span,
            None => directory.invalid_since_ms(span.stretch.device).is_some(),
        };
        self.strokes.erasures.get(&erasure).into_iter().flatten().copied().filter(move |span| {
            directory.may_erase(erasure.device, span.stretch.device)
                && is_proved(span)
                && self.unerased_strokes(span.stretch).next().is_some()
        })
    }

    /// Returns the strokes in a range that their own device has not erased.
    pub(crate) fn unerased_strokes(&self, stretch: EntryRange) -> impl DoubleEndedIterator<Item = EntryId> {
        self.strokes.holders.range(stretch.ids()).map(|(id, _)| *id)
    }

    /// Returns the number of unerased strokes of all devices.
    pub(crate) fn unerased_stroke_count(&self) -> usize {
        self.strokes.holders.len()
    }

    fn entry_summary(&self, id: EntryId) -> Option<&EntrySummary> {
        self.chains.get(&id.device)?.summary_at(id.counter)
    }

    fn entry_holding_stroke(&self, stroke: EntryId) -> Option<EntryId> {
        Some(EntryId { counter: *self.strokes.holders.get(&stroke)?, ..stroke })
    }

    fn is_stroke_readable(&self, stroke: EntryId) -> bool {
        let home = self.entry_holding_stroke(stroke).filter(|home| !self.sealed.contains_key(home));
        home.and_then(|home| self.entry_summary(home)).is_some_and(|known| known.has_body)
    }

    fn read_strokes(&self, ids: impl Iterator<Item = EntryId>) -> impl Iterator<Item = (EntryId, Option<Stroke>)> {
        // Cache the last entry read, since consecutive strokes are usually in the same snapshot.
        let mut open: BTreeMap<DeviceId, (EntryId, Option<Arc<StoredEntry>>)> = BTreeMap::new();
        let mut read = move |id: EntryId| {
            let home = self.entry_holding_stroke(id)?;
            if open.get(&id.device).is_none_or(|(last, _)| *last != home) {
                open.insert(id.device, (home, self.entry(home)));
            }
            match &open.get(&id.device)?.1.as_ref()?.body {
                Body::Stroke(stroke) => Some(stroke.clone()),
                Body::Snapshot(snapshot) => snapshot.0.get(&id.counter).cloned(),
                _ => None,
            }
        };
        ids.map(move |id| (id, read(id)))
    }

    /// Takes the ranges in which the board may have changed since the last call.
    pub(crate) fn take_board_changes(&mut self) -> Vec<EntryRange> {
        std::mem::take(&mut self.strokes.changed).into_values().collect()
    }

    // ---- What to write -----------------------------------------------------------------------------------------------

    fn span_for_range(&self, stretch: EntryRange) -> Option<Span> {
        Some(Span { stretch, seen: Span::hash_prefix(self.entry_summary(stretch.last_entry_id())?.hash) })
    }

    /// Returns the fewest spans that cover exactly these strokes.
    pub(crate) fn spans_covering(&self, strokes: &BTreeSet<EntryId>) -> Vec<Span> {
        let mut stretches: Vec<EntryRange> = Vec::new();
        for id in strokes.iter().filter(|id| self.strokes.holders.contains_key(id)) {
            let before = self.unerased_strokes(EntryRange { first: 0, ..(*id).into() }).nth_back(1);
            match stretches.last_mut().filter(|stretch| Some(stretch.last_entry_id()) == before) {
                Some(stretch) => stretch.last = id.counter,
                None => stretches.push((*id).into()),
            }
        }
        stretches.into_iter().filter_map(|stretch| self.span_for_range(stretch)).collect()
    }

    /// Returns our erasures that a checkpoint at `counter` would delete, and that must be written again to stay in
    /// effect.
    pub(super) fn erasures_to_rewrite(&self, directory: &Directory, counter: u64) -> Vec<Body> {
        let last = counter.saturating_sub(1);
        let first = self.chains.get(&self.me).map_or(0, |chain| chain.first_retained_counter()).min(last);
        let going = EntryRange { device: self.me, first, last };
        let spans = self
            .strokes
            .erasures
            .range(going.ids())
            .map(|(id, _)| Vec::from_iter(self.valid_erasure_spans(directory, *id)));
        spans.filter(|spans| !spans.is_empty()).map(Body::Erasure).collect()
    }

    /// Returns a snapshot worth writing of our strokes from counter `first` on. It either replaces a snapshot that
    /// holds erased strokes, or compacts many separate strokes.
    pub(crate) fn next_board_snapshot(&self, first: u64) -> Option<Snapshot> {
        let own = EntryRange { first, ..EntryRange::whole(self.me) };
        let stale = self.strokes.snapshots.range(own.ids()).filter(|(_, home)| home.is_stale);
        let stale = stale.map(|(_, home)| Vec::from_iter(self.unerased_strokes(home.stretch)));
        let stale = stale.filter(|ids| ids.iter().all(|id| id.counter >= first));
        let all: Vec<EntryId> = self.unerased_strokes(own).collect();
        let is_loose = |id: &EntryId| self.entry_holding_stroke(*id) == Some(*id) && self.is_stroke_readable(*id);
        let loose = all.split(|id| !is_loose(id)).filter_map(|run| {
            let is_dense = |ids: &[EntryId]| ids[ids.len() - 1].counter - ids[0].counter < SNAPSHOT_ENTRIES_MAX;
            Some(run[run.windows(SNAPSHOT_STROKES_MIN).position(is_dense)?..].to_vec())
        });
        stale.chain(loose).find_map(|ids| self.build_board_snapshot(&ids))
    }

    /// Builds a snapshot from as many of these consecutive strokes as fit. It stops before a stroke that this device
    /// cannot read, because all devices would otherwise lose that stroke.
    pub(super) fn build_board_snapshot(&self, ids: &[EntryId]) -> Option<Snapshot> {
        let (end, mut bytes) = (ids.first()?.counter + SNAPSHOT_ENTRIES_MAX, 0);
        let read = self.read_strokes(ids.iter().copied().take_while(|id| id.counter < end));
        let fitting = read.map_while(|(id, stroke)| Some((id.counter, stroke?))).take_while(|(_, stroke)| {
            bytes += stroke.encode().len();
            bytes <= SNAPSHOT_BYTES_MAX
        });
        Some(Snapshot(fitting.collect())).filter(|snapshot| !snapshot.0.is_empty())
    }

    // ---- Keeping up with the log -------------------------------------------------------------------------------------

    /// Deletes the bodies that no longer hold any stroke.
    pub(super) fn drop_obsolete_bodies(&mut self) {
        std::mem::take(&mut self.strokes.obsolete).into_iter().for_each(|id| self.drop_body(id));
    }

    /// Re-evaluates the board after a membership change, which can change which erasures are valid. Also stops counting
    /// board bodies that hold no strokes as missing.
    pub(crate) fn reevaluate_board(&mut self) {
        let named: Vec<Span> = self.strokes.erasures.values().flatten().copied().collect();
        named.into_iter().for_each(|span| self.strokes.mark_strokes_changed(span.stretch));
        let is_spent =
            |id: &EntryId| self.kind(*id).is_some_and(Kind::is_board) && self.strokes.strokes_held_by(*id).is_none();
        for id in self.missing_bodies.iter().copied().filter(is_spent).collect::<Vec<_>>() {
            self.missing_bodies.remove(&id);
        }
    }

    /// Rebuilds a device's stroke index after entries were removed or became late. Strokes that those erased or
    /// replaced are restored, and requested from other devices.
    pub(super) fn reindex_strokes(&mut self, directory: &Directory, device: DeviceId) {
        self.drop_obsolete_bodies();
        self.strokes.remove_entry_range(EntryRange::whole(device));
        let Some(chain) = self.chains.get(&device) else { return };
        let entries = chain.summaries().map(|(counter, known)| (EntryId { device, counter }, known));
        let entries = entries.filter(|(id, known)| known.kind.is_board() && !self.late.includes(*id, known.time.ms));
        for (id, known) in entries.clone() {
            let entry = (known.kind != Kind::Stroke).then(|| self.disk.read_entry(id)).flatten();
            self.strokes.index_header(id, known.kind, entry.as_ref().map_or(&[], |entry| &entry.header.spans));
        }
        self.strokes.obsolete.clear();
        for (id, _) in entries.filter(|(_, known)| !known.has_body && known.time.ms >= self.reads_from_ms) {
            if self.strokes.strokes_held_by(id).is_some() && !self.is_retracted(directory, id) {
                self.missing_bodies.insert(id);
            }
        }
    }
}
