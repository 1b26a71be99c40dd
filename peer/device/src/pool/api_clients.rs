//! Long-lived callers of an open pool: subscribers, and callers waiting for it to close.

use std::collections::BTreeSet;

use rockpool_proto::Epoch;

use super::board_watchers::BoardWatchers;
use super::broadcast_clients::BroadcastClients;
use super::caller::{Caller, Subscriber};
use crate::api::{Event, Reply, WarningView};

/// The maximum number of warnings buffered while there is no subscriber.
const BUFFERED_WARNINGS_MAX: usize = 32;

#[derive(Default)]
pub(super) struct ApiClients {
    pub(super) subscribers: Vec<Subscriber>,
    /// Callers that follow delivery marks and typing indicators.
    pub(super) activity_watchers: Vec<Subscriber>,
    pub(super) broadcast: BroadcastClients,
    pub(super) board_watchers: BoardWatchers,
    /// Callers that requested closing the pool.
    pub(super) closers: Vec<Caller>,
    /// The ledger epoch at which members' keys were last checked against the stored contacts. `key_warnings` holds the
    /// warnings already issued.
    pub(super) keys_seen: Epoch,
    pub(super) key_warnings: BTreeSet<String>,
    /// Warnings for the next subscriber that are not stored in the home, oldest first.
    pub(super) buffered_warnings: Vec<WarningView>,
    /// Whether a warning was buffered since the last attempt to store them.
    pub(super) has_new_warning: bool,
}

impl ApiClients {
    pub(super) fn publish(&mut self, event: Event) {
        self.subscribers.retain_mut(|subscriber| subscriber.send_event(&event));
    }

    /// Publishes a one-time warning about a lasting condition. Without subscribers it is buffered for the next one,
    /// because a pool opens and receives cluster events before any client can subscribe.
    pub(super) fn warn_or_buffer(&mut self, warning: WarningView) {
        self.publish(warning.clone().into());
        let unheard = &mut self.buffered_warnings;
        // A repeated warning moves to the end, since it may undo those after it.
        unheard.retain(|earlier| *earlier != warning);
        if self.subscribers.is_empty() && unheard.len() < BUFFERED_WARNINGS_MAX {
            unheard.push(warning);
            self.has_new_warning = true;
        }
    }

    pub(super) fn add_subscriber(&mut self, subscriber: Subscriber) {
        self.subscribers.push(subscriber);
        std::mem::take(&mut self.buffered_warnings).into_iter().for_each(|warning| self.warn_or_buffer(warning));
    }

    /// Notifies all callers that the pool is closed.
    pub(super) fn close_all(&mut self, reason: &str, text: &str) {
        for subscriber in self.subscribers.drain(..) {
            subscriber.send_final_event(Event::Closed { reason: reason.into(), text: text.into() });
        }
        self.broadcast.close_all();
        self.activity_watchers.drain(..).for_each(Subscriber::finish);
        self.board_watchers.close_all(text);
        self.closers.drain(..).for_each(|closer| closer.answer(Ok(Reply::Done)));
    }
}
