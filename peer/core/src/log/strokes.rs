//! Which strokes their own devices still stand by, and in which entry's body each of them lies.
//!
//! ```text
//!   chain   1 stroke   2 stroke   3 stroke   4 erasure of 2   5 snapshot of 1..3   6 stroke
//!   home    5          none       5                                                6             spent: 1, 2, 3
//! ```
//!
//! This follows from the headers of one chain, read in order: it is the same everywhere, and no body is opened for it. What
//! a chain says of other chains is only filed here; whether it holds is asked when the board is read.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_proto::DeviceId;
use rockpool_proto::limits::SNAPSHOT_ENTRIES_MAX;

use crate::entry::{EntryId, Kind, Span, Stretch};

/// Spans of other chains that count of one chain: its newest. Anybody may write them, and each is looked at when the board is read.
pub(super) const FOREIGN_SPANS_MAX: usize = 16_384;

/// A snapshot that is the home of some strokes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Home {
    pub(super) stretch: Stretch,
    strokes: usize,
    /// It holds one that has gone since.
    pub(super) is_stale: bool,
}

#[derive(Debug, Default)]
pub(super) struct Strokes {
    /// Stroke -> counter of the entry whose body has it.
    pub(super) homes: BTreeMap<EntryId, u64>,
    pub(super) snapshots: BTreeMap<EntryId, Home>,
    /// Erasure -> what it names of other chains.
    pub(super) erasures: BTreeMap<EntryId, Vec<Span>>,
    /// How many spans those of each device have.
    foreign_spans: BTreeMap<DeviceId, usize>,
    /// The last entry of each such span, and the erasure.
    ends: BTreeSet<(EntryId, EntryId)>,
    /// Entries whose bodies have just become needless.
    pub(super) spent: Vec<EntryId>,
    /// Where the board may look different than when this was last taken.
    pub(super) changed: BTreeMap<DeviceId, Stretch>,
}

impl Strokes {
    /// Takes note of the next header of a chain.
    pub(super) fn note(&mut self, id: EntryId, kind: Kind, spans: &[Span]) {
        let is_own = |span: &Span| span.stretch.device == id.device;
        let mut own = spans.iter().copied().filter(is_own).map(|span| span.stretch);
        match kind {
            Kind::Stroke => {
                self.homes.insert(id, id.counter);
                self.touch(id.into());
            }
            Kind::Snapshot => {
                let stretch = own.next().filter(|it| it.last.saturating_sub(it.first) < SNAPSHOT_ENTRIES_MAX);
                self.move_into(id, stretch.unwrap_or(id.into()));
            }
            Kind::Erasure => {
                own.for_each(|stretch| self.remove(stretch));
                for span in spans.iter().filter(|span| !is_own(span)) {
                    self.erasures.entry(id).or_default().push(*span);
                    self.ends.insert((span.stretch.end(), id));
                    self.touch_strokes(span.stretch);
                    *self.foreign_spans.entry(id.device).or_default() += 1;
                }
                while self.foreign_spans.get(&id.device).is_some_and(|count| *count > FOREIGN_SPANS_MAX)
                    && let Some((oldest, _)) = self.erasures.range(Stretch::whole(id.device).ids()).next()
                {
                    self.forget_erasures((*oldest).into());
                }
            }
            _ => {}
        }
        let before_all = EntryId { device: DeviceId([0; DeviceId::LENGTH]), counter: 0 };
        if self.ends.range((id, before_all)..).next().is_some_and(|(end, _)| *end == id) {
            // An erasure came first, and can be checked now.
            self.touch_strokes(Stretch::whole(id.device));
        }
    }

    fn move_into(&mut self, snapshot: EntryId, stretch: Stretch) {
        let homes = self.homes.range_mut(stretch.ids());
        let left: Vec<u64> = homes.map(|(_, home)| std::mem::replace(home, snapshot.counter)).collect();
        if left.is_empty() {
            return self.spent.push(snapshot);
        }
        self.snapshots.insert(snapshot, Home { stretch, strokes: left.len(), is_stale: false });
        left.into_iter().for_each(|counter| self.leave(EntryId { counter, ..snapshot }));
        self.touch(stretch);
    }

    fn remove(&mut self, stretch: Stretch) {
        self.touch_strokes(stretch);
        for (id, counter) in self.homes.extract_if(stretch.ids(), |_, _| true).collect::<Vec<_>>() {
            self.leave(EntryId { counter, ..id });
        }
    }

    /// One stroke less lies in this entry.
    fn leave(&mut self, home: EntryId) {
        match self.snapshots.get_mut(&home).filter(|snapshot| snapshot.strokes > 1) {
            Some(snapshot) => (snapshot.strokes, snapshot.is_stale) = (snapshot.strokes - 1, true),
            None => {
                self.snapshots.remove(&home);
                self.spent.push(home);
            }
        }
    }

    /// The beginning of a chain has left the log, or all of it.
    pub(super) fn forget(&mut self, stretch: Stretch) {
        self.remove(stretch);
        self.forget_erasures(stretch);
    }

    fn forget_erasures(&mut self, stretch: Stretch) {
        for (id, spans) in self.erasures.extract_if(stretch.ids(), |_, _| true).collect::<Vec<_>>() {
            self.foreign_spans.entry(id.device).and_modify(|count| *count -= spans.len());
            for span in spans {
                self.ends.remove(&(span.stretch.end(), id));
                self.touch_strokes(span.stretch);
            }
        }
    }

    /// The strokes that lie in this entry's body, if any do.
    pub(super) fn held_by(&self, id: EntryId) -> Option<Stretch> {
        let itself = (self.homes.get(&id) == Some(&id.counter)).then(|| id.into());
        itself.or_else(|| Some(self.snapshots.get(&id)?.stretch))
    }

    /// Something has happened to an entry, which may be the board's.
    pub(super) fn touch_entry(&mut self, id: EntryId) {
        self.touch_strokes(self.snapshots.get(&id).map_or(id.into(), |snapshot| snapshot.stretch));
    }

    pub(super) fn touch_strokes(&mut self, stretch: Stretch) {
        let mut ids = self.homes.range(stretch.ids()).map(|(id, _)| id.counter);
        if let Some(first) = ids.next() {
            let last = ids.next_back().unwrap_or(first);
            self.touch(Stretch { first, last, ..stretch });
        }
    }

    fn touch(&mut self, stretch: Stretch) {
        self.changed.entry(stretch.device).or_insert(stretch).widen(stretch);
    }
}
