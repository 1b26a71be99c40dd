//! The programs at the local socket that stay: subscribers, and those who wait for the pool's end.

use std::collections::BTreeSet;
use std::time::Duration;

use rockpool_proto::Epoch;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use super::Call;
use super::caller::{Caller, Subscriber};
use super::socket::LocalSocket;
use crate::api::{Event, Reply};

/// How long closing waits for slow readers of the socket.
const SOCKET_FLUSH_MAX: Duration = Duration::from_secs(1);

pub(super) struct Audience {
    pub(super) subscribers: Vec<Subscriber>,
    /// Those who asked to close the pool.
    pub(super) closers: Vec<Caller>,
    /// How far the ledger was compared with the home's contacts, and what was said of that.
    pub(super) keys_seen: Epoch,
    pub(super) key_warnings: BTreeSet<String>,
    serving: JoinHandle<()>,
    stop_serving: watch::Sender<bool>,
}

impl Audience {
    /// Serves the socket; its requests go to `calls`.
    pub(super) fn serve(socket: LocalSocket, calls: mpsc::Sender<Call>) -> Audience {
        let (stop_serving, stop) = watch::channel(false);
        let serving = tokio::spawn(socket.serve(calls, stop));
        Audience {
            subscribers: Vec::new(),
            closers: Vec::new(),
            keys_seen: Epoch(0),
            key_warnings: BTreeSet::new(),
            serving,
            stop_serving,
        }
    }

    pub(super) fn publish(&mut self, event: Event) {
        self.subscribers.retain_mut(|subscriber| subscriber.tell(&event));
    }

    /// Tells everybody that the pool is closed.
    pub(super) fn dismiss(&mut self, reason: &str, text: &str) {
        for subscriber in self.subscribers.drain(..) {
            subscriber.tell_last(Event::Closed { reason: reason.into(), text: text.into() });
        }
        self.closers.drain(..).for_each(|closer| closer.answer(Ok(Reply::Done)));
    }

    /// With its last caller a connection's queue ends, and what is in it is still written.
    pub(super) async fn close(mut self) {
        self.stop_serving.send_replace(true);
        let _ = tokio::time::timeout(SOCKET_FLUSH_MAX, &mut self.serving).await;
        self.serving.abort();
    }
}
