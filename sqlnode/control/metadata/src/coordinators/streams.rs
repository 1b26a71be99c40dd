//! The signalling streams that this node has accepted, and commands to them.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use rockpool_proto::NodeId;
use tokio::sync::Notify;

#[derive(Clone, PartialEq, Eq)]
pub(super) enum Command {
    /// That node's heartbeat has stopped, so a route to it is lost although it may look open.
    OwnerFailed(NodeId),
    /// This node reaches neither the coordinators on that node nor the database, so it cannot resume their streams.
    Isolated(NodeId),
    /// The device is to reconnect at this address.
    Redirect(Arc<str>),
}

#[derive(Default)]
pub(super) struct Streams {
    registry: Mutex<Registry>,
}

#[derive(Default)]
struct Registry {
    last_id: u64,
    inboxes: HashMap<u64, Arc<Inbox>>,
}

/// The commands that wait for one stream. This is much smaller than a channel.
#[derive(Default)]
struct Inbox {
    commands: Mutex<Vec<Command>>,
    filled: Notify,
    /// Whether the device follows redirects, and has not been given one.
    is_movable: AtomicBool,
}

impl Inbox {
    fn push(&self, command: &Command) {
        let mut commands = self.commands.lock();
        if !commands.contains(command) {
            commands.push(command.clone());
        }
        self.filled.notify_one();
    }
}

impl Streams {
    pub(super) fn register(self: &Arc<Self>) -> Registration {
        let (mut registry, inbox) = (self.registry.lock(), Arc::new(Inbox::default()));
        registry.last_id += 1;
        let id = registry.last_id;
        registry.inboxes.insert(id, Arc::clone(&inbox));
        Registration { streams: Arc::clone(self), id, inbox }
    }

    pub(super) fn count(&self) -> usize {
        self.registry.lock().inboxes.len()
    }

    /// Redirects up to `count` devices, in no particular order.
    pub(super) fn redirect(&self, count: usize, address: &str) {
        let (registry, command) = (self.registry.lock(), Command::Redirect(address.into()));
        for inbox in registry.inboxes.values().filter(|inbox| inbox.is_movable.load(Ordering::Relaxed)).take(count) {
            inbox.is_movable.store(false, Ordering::Relaxed);
            inbox.push(&command);
        }
    }

    pub(super) fn send_to_all(&self, command: &Command) {
        for inbox in self.registry.lock().inboxes.values() {
            inbox.push(command);
        }
    }
}

/// A stream's entry among the node's streams. Dropping it removes the entry.
pub(super) struct Registration {
    streams: Arc<Streams>,
    id: u64,
    inbox: Arc<Inbox>,
}

impl Registration {
    pub(super) fn set_movable(&self, is_movable: bool) {
        self.inbox.is_movable.store(is_movable, Ordering::Relaxed);
    }

    /// Waits for a command. Cancel-safe.
    pub(super) async fn next_command(&self) -> Command {
        loop {
            let waiting = self.inbox.commands.lock().pop();
            match waiting {
                Some(command) => return command,
                None => self.inbox.filled.notified().await,
            }
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.streams.registry.lock().inboxes.remove(&self.id);
    }
}
