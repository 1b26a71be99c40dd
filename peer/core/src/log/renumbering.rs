//! Translates references to our own entries after those entries were written again under new counters.

use std::collections::BTreeMap;

use rockpool_proto::DeviceId;
use rockpool_proto::limits::ERASURE_SPANS_MAX;

use crate::entry::{Body, EntryId, EntryRange, Span};

/// The new counters of the entries of an abandoned branch.
#[derive(Debug)]
pub(crate) struct Renumbering {
    me: DeviceId,
    /// The counter at which the branch began.
    pub(super) first: u64,
    pub(super) counters: BTreeMap<u64, u64>,
}

impl Renumbering {
    pub(super) fn new(me: DeviceId) -> Renumbering {
        Renumbering { me, first: u64::MAX, counters: BTreeMap::new() }
    }

    /// Returns the id of the branch's first entry before it was abandoned.
    pub(crate) fn first_id(&self) -> EntryId {
        EntryId { device: self.me, counter: self.first }
    }

    /// Updates a body that was written for the abandoned branch.
    pub(crate) fn apply(&self, body: &mut Body) {
        match body {
            Body::Text(text) => text.reply_to = text.reply_to.map(|id| self.id(id)),
            Body::Whisper(whisper) => self.apply(&mut whisper.said),
            Body::Edit(edit) => edit.target = self.id(edit.target),
            Body::Reaction(reaction) => reaction.target = self.id(reaction.target),
            Body::Retract(target) => *target = self.id(*target),
            Body::FileWithdraw { counter } => *counter = self.counter(*counter),
            Body::Erasure(spans) => {
                *spans = spans.iter().flat_map(|it| self.spans(*it)).take(ERASURE_SPANS_MAX).collect()
            }
            // A snapshot covers a range of counters, which must not include the adopted branch. The abandoned branch's
            // strokes are written again one by one.
            Body::Snapshot(snapshot) => {
                snapshot.0.retain(|counter, _| *counter < self.first);
                if snapshot.0.is_empty() {
                    *body = Body::Later;
                }
            }
            Body::FileOffer(_) | Body::Stroke(_) | Body::Vouch(_) | Body::RemoveMember(_) | Body::Moderation(_) => {}
            Body::Envelope(_) | Body::Later | Body::Unfit(_) | Body::Dropped | Body::Sealed => {}
        }
    }

    fn counter(&self, old: u64) -> u64 {
        self.counters.get(&old).copied().unwrap_or(old)
    }

    fn id(&self, old: EntryId) -> EntryId {
        if old.device == self.me { EntryId { counter: self.counter(old.counter), ..old } } else { old }
    }

    /// Splits a span of our strokes into the part before the branch and the renumbered part.
    fn spans(&self, span: Span) -> Vec<Span> {
        let EntryRange { device, first, last } = span.stretch;
        if device != self.me || last < self.first {
            return vec![span];
        }
        let before = (first, self.first - 1);
        let after = (self.counter(first.max(self.first)), self.counter(last));
        let parts = [before, after].into_iter().filter(|(first, last)| first <= last);
        parts.map(|(first, last)| Span { stretch: EntryRange { device, first, last }, ..span }).collect()
    }
}
