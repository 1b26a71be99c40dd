//! The callers that stay: subscribers, and those who wait for the pool's end.

use std::collections::BTreeSet;

use rockpool_proto::Epoch;

use super::caller::{Caller, Subscriber};
use super::onlookers::Onlookers;
use super::stage::Stage;
use crate::api::{Event, Reply};

/// Warnings that wait for somebody to hear them.
const UNHEARD_WARNINGS_MAX: usize = 32;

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
    /// For the next subscriber, oldest first.
    unheard_warnings: Vec<String>,
}

impl Audience {
    pub(super) fn publish(&mut self, event: Event) {
        self.subscribers.retain_mut(|subscriber| subscriber.tell(&event));
    }

    /// A warning that is given once and stays true. If nobody listens, the next subscriber gets it: a pool is open, and hears
    /// from the cluster, before anybody can subscribe.
    pub(super) fn warn(&mut self, text: String) {
        self.publish(Event::Warning { text: text.clone() });
        let unheard = &mut self.unheard_warnings;
        if self.subscribers.is_empty() && unheard.len() < UNHEARD_WARNINGS_MAX && !unheard.contains(&text) {
            unheard.push(text);
        }
    }

    pub(super) fn admit(&mut self, subscriber: Subscriber) {
        self.subscribers.push(subscriber);
        std::mem::take(&mut self.unheard_warnings).into_iter().for_each(|text| self.warn(text));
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
