//! Drives `LISTEN`. While any session listens, one task reads the replica's history for all of them.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use rockpool_database::database::{Database, sql_error};
use rockpool_database::log_target;
use rockpool_runtime::{Engine, Timestamp};
use rockpool_sql::{Notification, SessionInfo, SqlError, SqlState};
use rockpool_sqlstore::{Listeners, NotificationReader};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

/// How often the task looks at the history without having been woken, and whether it still has listeners.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// On a busy node, one read then covers many commits.
const READ_INTERVAL_MIN: Duration = Duration::from_millis(2);
/// How long the end of a transaction waits for the notifications before it. Otherwise they follow later.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// A node's entry point to its dispatcher, which lives as long as its subscriptions.
#[derive(Default)]
pub(super) struct Notifications(Mutex<Weak<Dispatcher>>);

struct Dispatcher {
    listeners: Mutex<Listeners<Arc<Notify>>>,
    /// The timestamp up to which all notifications are queued.
    position: watch::Sender<Timestamp>,
}

impl Notifications {
    /// Subscribes a session whose open transaction reads at `since`.
    pub(super) fn subscribe(
        &self,
        database: &Database,
        session: &SessionInfo,
        since: Timestamp,
    ) -> Result<Subscription, SqlError> {
        let (engine, memory) = (database.engine().map_err(sql_error)?, session.limits.memory.hold(0)?);
        let mut current = self.0.lock();
        let dispatcher = current.upgrade().unwrap_or_else(|| Dispatcher::start(engine.clone(), since));
        *current = Arc::downgrade(&dispatcher);
        let (pid, ready) = (session.backend_pid, Arc::<Notify>::default());
        dispatcher.listeners.lock().add(pid, session.database.clone(), memory, Arc::clone(&ready));
        Ok(Subscription { dispatcher, pid, ready })
    }
}

impl Dispatcher {
    fn start(engine: Engine, since: Timestamp) -> Arc<Dispatcher> {
        let dispatcher = Arc::new(Dispatcher { listeners: Mutex::default(), position: watch::Sender::new(since) });
        tokio::spawn(Dispatcher::run(Arc::downgrade(&dispatcher), engine, NotificationReader::after(since)));
        dispatcher
    }

    async fn run(this: Weak<Dispatcher>, engine: Engine, mut reader: NotificationReader) {
        let index = engine.keep_write_index();
        let mut applied = index.subscribe();
        while let Some(dispatcher) = this.upgrade() {
            if tokio::task::block_in_place(|| dispatcher.read_once(&engine, &mut reader)) {
                tokio::task::yield_now().await;
                continue;
            }
            drop(dispatcher);
            tokio::time::sleep(READ_INTERVAL_MIN).await;
            timeout(POLL_INTERVAL, applied.changed()).await.ok();
        }
    }

    /// Returns true if there is more to read.
    fn read_once(&self, engine: &Engine, reader: &mut NotificationReader) -> bool {
        // A replica has no history while it installs a Raft snapshot.
        let Ok(history) = engine.history() else { return false };
        match reader.read(&history, |query| engine.find_indexed_writes(&history, query)) {
            Ok(None) => return false,
            Ok(Some(batch)) if batch.is_empty() => {}
            Ok(Some(batch)) => self.listeners.lock().deliver(&batch, |ready| ready.notify_one()),
            Err(error) => {
                tracing::warn!(target: log_target!(), %error, "notifications can't be read, so the sessions that listen are ended");
                let cause = SqlError::new(SqlState::SNAPSHOT_TOO_OLD, "This node can no longer read them.");
                self.listeners.lock().fail_all(&cause, |ready| ready.notify_one());
                *reader = NotificationReader::after(history.last_commit());
            }
        }
        self.position.send_replace(reader.position());
        reader.position() < history.last_commit()
    }
}

/// A listening session's registration, which ends when it is dropped.
pub(super) struct Subscription {
    dispatcher: Arc<Dispatcher>,
    pid: i32,
    ready: Arc<Notify>,
}

impl Subscription {
    pub(super) fn prepare_channels(&self, channels: &BTreeSet<String>) {
        self.dispatcher.listeners.lock().prepare_channels(self.pid, channels);
    }

    pub(super) fn settle_channels(&self, channels: &BTreeSet<String>, at: Timestamp) {
        self.dispatcher.listeners.lock().settle_channels(self.pid, channels, at);
    }

    /// Waits until the notifications up to `at` are queued. Drivers expect them with the reply to their next query.
    pub(super) async fn catch_up(&self, at: Timestamp) {
        let mut position = self.dispatcher.position.subscribe();
        timeout(CATCH_UP_TIMEOUT, position.wait_for(|position| *position >= at)).await.ok();
    }

    /// Waits until [`Self::take`] may have something. Cancel-safe.
    pub(super) async fn wait(&self) {
        self.ready.notified().await;
    }

    /// Returns the next batch of notifications.
    pub(super) fn take(&self) -> Result<Vec<Arc<Notification>>, SqlError> {
        let taken = self.dispatcher.listeners.lock().take(self.pid)?;
        if !taken.is_empty() {
            self.ready.notify_one();
        }
        Ok(taken)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.dispatcher.listeners.lock().remove(self.pid);
    }
}
