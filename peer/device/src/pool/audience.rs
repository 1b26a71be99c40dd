//! The callers that stay: subscribers, and those who wait for the pool's end.

use std::collections::BTreeSet;

use rockpool_proto::Epoch;

use super::caller::{Caller, Subscriber};
use super::onlookers::Onlookers;
use super::stage::Stage;
use crate::api::{Event, Reply};

#[derive(Default)]
pub(super) struct Audience {
    pub(super) subscribers: Vec<Subscriber>,
    pub(super) stage: Stage,
    pub(super) onlookers: Onlookers,
    /// Those who asked to close the pool.
    pub(super) closers: Vec<Caller>,
    /// How far the ledger was compared with the home's contacts, and what was said of that.
    pub(super) keys_seen: Epoch,
    pub(super) key_warnings: BTreeSet<String>,
}

impl Audience {
    pub(super) fn publish(&mut self, event: Event) {
        self.subscribers.retain_mut(|subscriber| subscriber.tell(&event));
    }

    /// Tells everybody that the pool is closed.
    pub(super) fn dismiss(&mut self, reason: &str, text: &str) {
        for subscriber in self.subscribers.drain(..) {
            subscriber.tell_last(Event::Closed { reason: reason.into(), text: text.into() });
        }
        self.stage.dismiss();
        self.onlookers.dismiss(text);
        self.closers.drain(..).for_each(|closer| closer.answer(Ok(Reply::Done)));
    }
}
