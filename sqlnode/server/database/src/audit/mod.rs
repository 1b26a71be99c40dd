//! The audit log of administration and of failed logins (docs/decisions/0032-sessions-and-audit.md).
//!
//! ```text
//!   record ──> queue ──┬──> the node's log, under the target `audit`
//!                      └──> table: system.audit_log, written in batches by one task
//! ```
//!
//! Recording never fails and never blocks, so that it cannot keep an operator from repairing a cluster.

mod queue;
mod record;
mod table;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rockpool_proto::NodeId;
use rockpool_proto::cluster::v1::ReadAuditReply;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use crate::database::{Database, DbError};
use crate::log_target;
use queue::Queue;
pub use record::{Category, Outcome, Record};

/// How long an action waits for its record to be stored.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause after a batch could not be stored, and between checks for due counts of omitted records.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long a reader waits for a majority before it reads the local replica.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(4);

/// A node's writer of the audit log. Cheap to clone.
#[derive(Clone)]
pub struct AuditLog(Arc<Shared>);

struct Shared {
    database: Database,
    node: NodeId,
    state: Mutex<State>,
    queued: Notify,
    /// The number of stored records, and whether the last attempt to store more has failed.
    progress: watch::Sender<(u64, bool)>,
    closed: CancellationToken,
}

struct State {
    queue: Queue,
    /// True while a task empties the queue.
    writing: bool,
}

/// The record of an action in progress. If it is dropped unfinished, as when a caller disconnects, the action is
/// recorded with an unknown outcome.
pub struct PendingRecord {
    log: AuditLog,
    record: Record,
}

impl PendingRecord {
    pub fn finish(mut self, outcome: Outcome, detail: impl AsRef<str>) {
        self.record.set_outcome(outcome, detail.as_ref());
    }

    /// Like [`PendingRecord::finish`], and after a success also waits until the record is stored.
    pub async fn finish_and_flush(self, outcome: Outcome, detail: impl AsRef<str>) {
        let log = self.log.clone();
        self.finish(outcome, detail);
        if outcome == Outcome::Ok {
            log.flush().await;
        }
    }
}

impl Drop for PendingRecord {
    fn drop(&mut self) {
        self.record.at_us = self.log.0.database.environment().now_us();
        self.log.enqueue(&self.record);
    }
}

impl AuditLog {
    pub fn new(database: Database, node: NodeId) -> AuditLog {
        AuditLog(Arc::new(Shared {
            database,
            node,
            state: Mutex::new(State { queue: Queue::new(), writing: false }),
            queued: Notify::new(),
            progress: watch::Sender::new((0, false)),
            closed: CancellationToken::new(),
        }))
    }

    pub fn begin(&self, record: Record) -> PendingRecord {
        PendingRecord { log: self.clone(), record }
    }

    /// Waits briefly until the records so far are stored. Does not wait while storing fails.
    pub async fn flush(&self) {
        let (queued, mut progress) = (self.0.state.lock().queue.queued_count(), self.0.progress.subscribe());
        let stored = async { progress.wait_for(|(stored, failing)| *stored >= queued || *failing).await.is_ok() };
        // After a timeout the records stay queued.
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, stored).await;
    }

    /// Stores what can be stored quickly, and stops the writer.
    pub async fn close(&self) {
        self.summarize_omissions(true);
        self.0.queued.notify_one();
        self.flush().await;
        self.0.closed.cancel();
    }

    /// Reads the newest `limit` records of these categories, of at most the age `within_us` unless that is zero.
    pub async fn read(&self, categories: &[Category], within_us: u64, limit: u32) -> Result<ReadAuditReply, DbError> {
        self.flush().await;
        let database = &self.0.database;
        let since_us =
            if within_us == 0 { 0 } else { database.environment().now_us().saturating_sub_unsigned(within_us) };
        if let Some(store) = database.external() {
            let records = store.report(|tx| table::read(tx, categories, since_us.max(0), limit)).await?;
            return Ok(ReadAuditReply { records, stale: false });
        }
        let (mut view, stale) = match tokio::time::timeout(MAJORITY_TIMEOUT, database.begin()).await {
            Ok(Ok(latest)) => (latest, false),
            Ok(Err(_)) | Err(_) => (database.begin_stale()?, true),
        };
        let read =
            || database.run_in_open_transaction(&mut view, |tx| table::read(tx, categories, since_us.max(0), limit));
        Ok(ReadAuditReply { records: tokio::task::block_in_place(read)?, stale })
    }

    fn enqueue(&self, record: &Record) {
        let mut state = self.0.state.lock();
        let within_rate = state.queue.push(self.0.database.environment().wall_time(), record);
        let was_writing = std::mem::replace(&mut state.writing, true);
        drop(state);
        if within_rate {
            record.trace();
            self.0.queued.notify_one();
        }
        if !was_writing && let Ok(runtime) = Handle::try_current() {
            let log = self.clone();
            runtime.spawn(async move { log.0.closed.run_until_cancelled(log.write_until_empty()).await });
        }
    }

    fn summarize_omissions(&self, closing: bool) {
        let clock = self.0.database.environment();
        let summaries = self.0.state.lock().queue.summarize_omissions(clock.wall_time(), clock.now_us(), closing);
        summaries.iter().for_each(Record::trace);
    }

    async fn write_until_empty(&self) {
        loop {
            self.summarize_omissions(false);
            let batch = {
                let mut state = self.0.state.lock();
                if state.queue.is_empty() {
                    state.writing = false;
                    return;
                }
                state.queue.next_batch()
            };
            if batch.is_empty() {
                let _ = tokio::time::timeout(RETRY_DELAY, self.0.queued.notified()).await;
            } else if let Err(error) = self.store(&batch).await {
                if !self.0.progress.borrow().1 {
                    tracing::warn!(target: log_target!(), %error, "audit records cannot be stored in the cluster; this node keeps trying");
                }
                self.0.progress.send_modify(|(_, failing)| *failing = true);
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    async fn store(&self, batch: &[Record]) -> Result<(), DbError> {
        self.0.database.transaction(|tx| table::append(tx, self.0.node, batch)).await?;
        let queue = &mut self.0.state.lock().queue;
        queue.remove_stored(batch.len());
        self.0.progress.send_replace((queue.stored_count(), false));
        Ok(())
    }
}
