//! The pool's board: its strokes, less those that were erased, in the order of the log.
//!
//! It is computed from the entries that are here and from who has which role, so the order in which they came doesn't matter.
//!
//! * Only a stroke's own chain frees its body, by an erasure or a snapshot (`strokes`). Nobody says anybody else's strokes again.
//! * An erasure from another chain hides: if it is of the same account, an owner's or an admin's, and proves that it had seen
//!   what it names. The stroke's device then erases it for good.
//! * A stroke keeps the id, the place and the age of the entry that first said it, and goes with that at a checkpoint.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_proto::DeviceId;
use rockpool_proto::limits::SNAPSHOT_ENTRIES_MAX;

use super::MessageLog;
use super::chain::Known;
use crate::entry::{Body, EntryId, Kind, Snapshot, Span, StoredEntry, Stretch, Stroke};
use crate::roster::Directory;

/// So many strokes in entries of their own are worth a snapshot.
const SNAPSHOT_STROKES_MIN: usize = 64;
/// Bytes of strokes in a snapshot: more than the longest one has, and few enough to write anew when one is erased.
const SNAPSHOT_BYTES_MAX: usize = 32 * 1024;

/// The board as this device sees it now.
#[derive(Debug)]
pub struct Board<'a> {
    log: &'a MessageLog,
    directory: &'a Directory,
    /// What erasures of other chains hide, in order and without overlaps.
    hidden: Vec<Stretch>,
}

impl Board<'_> {
    /// Devices that may have strokes on it.
    pub fn devices(&self) -> impl Iterator<Item = DeviceId> {
        let devices = self.log.chains.keys().copied();
        devices.filter(|device| self.log.unerased(Stretch::whole(*device)).next().is_some())
    }

    /// The strokes that are shown among some entries, by counter. Reads no disk. [`MessageLog::place`] says which lies on top.
    pub fn shown(&self, stretch: Stretch) -> impl DoubleEndedIterator<Item = EntryId> {
        let is_shown = |id: &EntryId| !self.is_hidden(*id) && self.log.is_legible(*id) && !self.log.is_swept(*id);
        self.log.unerased(stretch).filter(is_shown)
    }

    /// Reads strokes from disk: `None` for one that breaks a limit, or that its snapshot leaves out.
    pub fn read(&self, ids: impl Iterator<Item = EntryId>) -> impl Iterator<Item = (EntryId, Option<Stroke>)> {
        self.log.read_strokes(ids)
    }

    pub(crate) fn is_hidden(&self, id: EntryId) -> bool {
        let next = self.hidden.get(self.hidden.partition_point(|stretch| stretch.end() < id));
        next.is_some_and(|stretch| stretch.ids().contains(&id)) || self.log.is_retracted(self.directory, id)
    }
}

impl MessageLog {
    // ---- Reading -----------------------------------------------------------------------------------------------------

    pub(crate) fn board<'a>(&'a self, directory: &'a Directory) -> Board<'a> {
        let holding = self.strokes.erasures.keys().flat_map(|id| self.hiding(directory, *id));
        let mut hidden: Vec<Stretch> = holding.map(|span| span.stretch).collect();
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

    /// The spans by which an erasure hides something of other chains.
    fn hiding(&self, directory: &Directory, erasure: EntryId) -> impl Iterator<Item = Span> {
        // The end of a chain is cut when its device is put out, and with it the proof.
        let is_proved = |span: &Span| match self.span_of(span.stretch) {
            Some(here) => here == *span,
            None => directory.silent_since_ms(span.stretch.device).is_some(),
        };
        self.strokes.erasures.get(&erasure).into_iter().flatten().copied().filter(move |span| {
            directory.may_erase(erasure.device, span.stretch.device)
                && is_proved(span)
                && self.unerased(span.stretch).next().is_some()
        })
    }

    /// Strokes that their own device has not erased.
    pub(crate) fn unerased(&self, stretch: Stretch) -> impl DoubleEndedIterator<Item = EntryId> {
        self.strokes.homes.range(stretch.ids()).map(|(id, _)| *id)
    }

    /// How many there are of all devices.
    pub(crate) fn unerased_count(&self) -> usize {
        self.strokes.homes.len()
    }

    fn known(&self, id: EntryId) -> Option<&Known> {
        self.chains.get(&id.device)?.at(id.counter)
    }

    fn home_of(&self, stroke: EntryId) -> Option<EntryId> {
        Some(EntryId { counter: *self.strokes.homes.get(&stroke)?, ..stroke })
    }

    fn is_legible(&self, stroke: EntryId) -> bool {
        let home = self.home_of(stroke).filter(|home| !self.sealed.contains_key(home));
        home.and_then(|home| self.known(home)).is_some_and(|known| known.has_body)
    }

    fn read_strokes(&self, ids: impl Iterator<Item = EntryId>) -> impl Iterator<Item = (EntryId, Option<Stroke>)> {
        // Neighbours in a chain mostly lie in one snapshot.
        let mut open: BTreeMap<DeviceId, (EntryId, Option<Arc<StoredEntry>>)> = BTreeMap::new();
        let mut read = move |id: EntryId| {
            let home = self.home_of(id)?;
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

    /// Where the board may have changed since this was last asked.
    pub(crate) fn take_board_changes(&mut self) -> Vec<Stretch> {
        std::mem::take(&mut self.strokes.changed).into_values().collect()
    }

    // ---- What to write -----------------------------------------------------------------------------------------------

    fn span_of(&self, stretch: Stretch) -> Option<Span> {
        Some(Span { stretch, seen: Span::proof(self.known(stretch.end())?.hash) })
    }

    /// The fewest spans that name these strokes and no others.
    pub(crate) fn spans_of(&self, strokes: &BTreeSet<EntryId>) -> Vec<Span> {
        let mut stretches: Vec<Stretch> = Vec::new();
        for id in strokes.iter().filter(|id| self.strokes.homes.contains_key(id)) {
            let before = self.unerased(Stretch { first: 0, ..(*id).into() }).nth_back(1);
            match stretches.last_mut().filter(|stretch| Some(stretch.end()) == before) {
                Some(stretch) => stretch.last = id.counter,
                None => stretches.push((*id).into()),
            }
        }
        stretches.into_iter().filter_map(|stretch| self.span_of(stretch)).collect()
    }

    /// Own erasures before a checkpoint that have to be said again behind it.
    pub(super) fn erasures_before(&self, directory: &Directory, counter: u64) -> Vec<Body> {
        let going = Stretch { device: self.me, first: 0, last: counter.saturating_sub(1) };
        let spans = self.strokes.erasures.range(going.ids()).map(|(id, _)| Vec::from_iter(self.hiding(directory, *id)));
        spans.filter(|spans| !spans.is_empty()).map(Body::Erasure).collect()
    }

    /// A snapshot that is worth writing, of own strokes from a counter on: of one that holds erased strokes, or of many loose ones.
    pub(crate) fn next_snapshot(&self, first: u64) -> Option<Snapshot> {
        let own = Stretch { first, ..Stretch::whole(self.me) };
        let stale = self.strokes.snapshots.range(own.ids()).filter(|(_, home)| home.is_stale);
        let stale = stale.map(|(_, home)| Vec::from_iter(self.unerased(home.stretch)));
        let stale = stale.filter(|ids| ids.iter().all(|id| id.counter >= first));
        let all: Vec<EntryId> = self.unerased(own).collect();
        let is_loose = |id: &EntryId| self.home_of(*id) == Some(*id) && self.is_legible(*id);
        let loose = all.split(|id| !is_loose(id)).filter_map(|run| {
            let is_dense = |ids: &[EntryId]| ids[ids.len() - 1].counter - ids[0].counter < SNAPSHOT_ENTRIES_MAX;
            Some(run[run.windows(SNAPSHOT_STROKES_MIN).position(is_dense)?..].to_vec())
        });
        stale.chain(loose).find_map(|ids| self.snapshot_of(&ids))
    }

    /// Of as many of these neighbours as fit. It ends before one that can't be read here, which would be lost to all.
    pub(super) fn snapshot_of(&self, ids: &[EntryId]) -> Option<Snapshot> {
        let (end, mut bytes) = (ids.first()?.counter + SNAPSHOT_ENTRIES_MAX, 0);
        let read = self.read_strokes(ids.iter().copied().take_while(|id| id.counter < end));
        let fitting = read.map_while(|(id, stroke)| Some((id.counter, stroke?))).take_while(|(_, stroke)| {
            bytes += stroke.encode().len();
            bytes <= SNAPSHOT_BYTES_MAX
        });
        Some(Snapshot(fitting.collect())).filter(|snapshot| !snapshot.0.is_empty())
    }

    // ---- Keeping up with the log -------------------------------------------------------------------------------------

    /// Drops the bodies in which no stroke lies any more.
    pub(super) fn drop_spent(&mut self) {
        std::mem::take(&mut self.strokes.spent).into_iter().for_each(|id| self.drop_body(id));
    }

    /// Members have changed: other erasures may hold, and bodies may have been missed anew that nobody needs.
    pub(crate) fn review_board(&mut self) {
        let named: Vec<Span> = self.strokes.erasures.values().flatten().copied().collect();
        named.into_iter().for_each(|span| self.strokes.touch_strokes(span.stretch));
        let is_spent = |id: &EntryId| self.kind(*id).is_some_and(Kind::is_board) && self.strokes.held_by(*id).is_none();
        for id in self.lacking.iter().copied().filter(is_spent).collect::<Vec<_>>() {
            self.lacking.remove(&id);
        }
    }

    /// The end of a chain doesn't count after all. What it erased or replaced stands again, and is asked of others.
    pub(super) fn reread_strokes(&mut self, directory: &Directory, device: DeviceId) {
        self.drop_spent();
        self.strokes.forget(Stretch::whole(device));
        let Some(chain) = self.chains.get(&device) else { return };
        let counters = chain.gone() + 1..=chain.length();
        let entries = counters.filter_map(|counter| Some((EntryId { device, counter }, chain.at(counter)?)));
        let entries = entries.filter(|(_, known)| known.kind.is_board());
        for (id, known) in entries.clone() {
            let entry = (known.kind != Kind::Stroke).then(|| self.disk.entry(id)).flatten();
            self.strokes.note(id, known.kind, entry.as_ref().map_or(&[], |entry| &entry.header.spans));
        }
        self.strokes.spent.clear();
        for (id, _) in entries.filter(|(_, known)| !known.has_body && known.time.ms >= self.reads_from_ms) {
            if self.strokes.held_by(id).is_some() && !self.is_retracted(directory, id) {
                self.lacking.insert(id);
            }
        }
    }
}
