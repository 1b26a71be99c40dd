//! The listening sessions of one node, and the notifications that wait for each.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use rockpool_engine::Timestamp;
use rockpool_sql::{MemoryReservation, Notification, SqlError};

use super::reader::CommittedNotification;

/// The size of the notifications that one [`Listeners::take`] returns.
const BATCH_BYTES: usize = 128 << 10;

/// Routes notifications to sessions, by process id. A session gets each one that was committed with or after its
/// `LISTEN`, or an error: none is dropped silently. `W` is the driver's means to wake a session.
#[derive(Debug)]
pub struct Listeners<W> {
    sessions: BTreeMap<i32, Listener<W>>,
}

#[derive(Debug)]
struct Listener<W> {
    database: String,
    /// Each channel, with the commit of its `LISTEN`. That is `None` while the commit is under way.
    channels: BTreeMap<String, Option<Timestamp>>,
    queue: VecDeque<CommittedNotification>,
    /// The queue's part of the session's memory budget.
    memory: MemoryReservation,
    failure: Option<SqlError>,
    waker: W,
}

impl<W> Default for Listeners<W> {
    fn default() -> Self {
        Listeners { sessions: BTreeMap::new() }
    }
}

impl<W> Listeners<W> {
    pub fn add(&mut self, pid: i32, database: String, memory: MemoryReservation, waker: W) {
        let (channels, queue) = Default::default();
        self.sessions.insert(pid, Listener { database, channels, queue, memory, failure: None, waker });
    }

    pub fn remove(&mut self, pid: i32) {
        self.sessions.remove(&pid);
    }

    /// Starts queueing on these channels. Call it before the commit, since notifications may overtake its reply.
    pub fn prepare_channels(&mut self, pid: i32, channels: &BTreeSet<String>) {
        let Some(listener) = self.sessions.get_mut(&pid) else { return };
        for channel in channels {
            listener.channels.entry(channel.clone()).or_default();
        }
    }

    /// Keeps only these channels, of which the new ones count from the commit `at`.
    pub fn settle_channels(&mut self, pid: i32, channels: &BTreeSet<String>, at: Timestamp) {
        let Some(listener) = self.sessions.get_mut(&pid) else { return };
        listener.channels.retain(|channel, _| channels.contains(channel));
        listener.channels.values_mut().for_each(|since| *since = since.or(Some(at)));
    }

    /// Queues notifications, and wakes the sessions that have something to take.
    pub fn deliver(&mut self, batch: &[CommittedNotification], wake: impl Fn(&W)) {
        for listener in self.sessions.values_mut().filter(|listener| listener.failure.is_none()) {
            if let Err(error) = batch.iter().try_for_each(|committed| listener.enqueue(committed)) {
                listener.fail(error);
            }
            if listener.failure.is_some() || !listener.queue.is_empty() {
                wake(&listener.waker);
            }
        }
    }

    /// Tells every session that it has missed notifications.
    pub fn fail_all(&mut self, error: &SqlError, wake: impl Fn(&W)) {
        for listener in self.sessions.values_mut() {
            listener.fail(error.clone());
            wake(&listener.waker);
        }
    }

    /// Returns a session's next notifications. After an error the session must end.
    pub fn take(&mut self, pid: i32) -> Result<Vec<Arc<Notification>>, SqlError> {
        let Some(listener) = self.sessions.get_mut(&pid) else { return Ok(Vec::new()) };
        if let Some(error) = &listener.failure {
            return Err(error.clone());
        }
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while (bytes < BATCH_BYTES || taken.is_empty())
            && let Some(committed) = listener.queue.pop_front()
        {
            bytes += committed.memory_bytes();
            let since = listener.channels.get(&committed.notification.channel).copied().flatten();
            if since.is_some_and(|since| since <= committed.timestamp) {
                taken.push(committed.notification);
            }
        }
        listener.memory.resize(listener.memory.bytes() - bytes)?;
        Ok(taken)
    }
}

impl<W> Listener<W> {
    fn enqueue(&mut self, committed: &CommittedNotification) -> Result<(), SqlError> {
        let notification = &committed.notification;
        if self.channels.contains_key(&notification.channel) && self.database == notification.database {
            self.memory.resize(self.memory.bytes() + committed.memory_bytes())?;
            self.queue.push_back(committed.clone());
        }
        Ok(())
    }

    fn fail(&mut self, cause: SqlError) {
        let error = SqlError::new(cause.state, "terminating connection because it has missed notifications");
        self.failure = Some(error.with_detail(cause.message.clone()));
        (self.queue, self.memory) = Default::default();
    }
}
