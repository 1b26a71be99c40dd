//! Worker threads that do blocking disk I/O for the node thread.
//!
//! ```text
//!   node --Persist--> disk thread    group commit: writes all pending batches with one sync
//!        --Apply----> apply thread   runs tasks on the state store, in order
//!        --Flush----> apply thread --> flush thread, so that applying continues while memtables are written
//!        --Apply----> read thread    reads log entries back for lagging followers
//! ```
//!
//! The queues are unbounded, because the node's own limits bound its outstanding work. Failed writes are retried: see
//! `outage`.

use crate::clock;
use crate::failure::EngineFailure;
use crate::inbox::Inbox;
use crate::outage::RetryingStateStore;
use crate::status::WriteStats;
use rockpool_engine::kv::{LogBatch, LogStore, StateStore};
use rockpool_engine::{ApplyTask, GroupId, Input};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender};

/// The total size at which the disk thread stops collecting Raft log batches and writes them.
const GATHER_BYTES_MAX: usize = 4 << 20;

/// A log write request for the disk thread.
pub(crate) struct PersistWork {
    pub(crate) seq: u64,
    pub(crate) batches: Vec<LogBatch>,
}

impl PersistWork {
    pub(crate) fn entry_bytes(&self) -> usize {
        self.batches.iter().flat_map(|batch| &batch.entries).map(|entry| entry.data.len()).sum()
    }
}

/// Runs the disk thread. It exits once the sender is dropped and all queued work is written.
pub(crate) fn run_disk_thread(
    mut log: Box<dyn LogStore>,
    work: Receiver<PersistWork>,
    inbox: Arc<Inbox>,
    failure: Arc<EngineFailure>,
    stats: Arc<WriteStats>,
) {
    while let Ok(first) = work.recv() {
        let mut gathered_bytes = first.entry_bytes();
        let PersistWork { mut seq, mut batches } = first;
        while gathered_bytes < GATHER_BYTES_MAX {
            let Ok(next) = work.try_recv() else { break };
            gathered_bytes += next.entry_bytes();
            seq = next.seq;
            batches.extend(next.batches);
        }
        let begun = clock::now().time;
        let written = failure.outage.retry_write(
            "the Raft log",
            &mut log,
            |log| log.write(&batches),
            |log, error| log.recovers_from(error),
        );
        if let Err(error) = written {
            failure.stop_on_store_error("the Raft log", &error);
            return;
        }
        stats.record(clock::elapsed_us_since(begun), gathered_bytes);
        inbox.push_internal(Input::Persisted { seq });
    }
}

/// A request for the apply thread.
pub(crate) enum StateWork {
    Apply(ApplyTask),
    Flush(GroupId),
}

pub(crate) fn run_apply_thread(
    store: Arc<dyn StateStore>,
    work: Receiver<StateWork>,
    flushes: Sender<GroupId>,
    inbox: Arc<Inbox>,
    failure: Arc<EngineFailure>,
) {
    let store = RetryingStateStore { store, outage: &failure.outage };
    while let Ok(work) = work.recv() {
        match work {
            StateWork::Apply(task) => match task.run(&store) {
                Ok(done) => inbox.push_internal(Input::Applied(done)),
                Err(error) => return failure.stop_on_fatal_error(&error),
            },
            StateWork::Flush(group) => {
                if flushes.send(group).is_err() {
                    return;
                }
            }
        }
    }
}

pub(crate) fn run_flush_thread(
    store: Arc<dyn StateStore>,
    work: Receiver<GroupId>,
    inbox: Arc<Inbox>,
    failure: Arc<EngineFailure>,
) {
    let store = RetryingStateStore { store, outage: &failure.outage };
    while let Ok(group) = work.recv() {
        if let Err(error) = store.flush() {
            return failure.stop_on_store_error("the state", &error);
        }
        inbox.push_internal(Input::Flushed { group });
    }
}

pub(crate) fn run_log_read_thread(
    store: Arc<dyn StateStore>,
    work: Receiver<ApplyTask>,
    inbox: Arc<Inbox>,
    failure: Arc<EngineFailure>,
) {
    while let Ok(task) = work.recv() {
        match task.run(&*store) {
            Ok(done) => {
                if let Some(Err(error)) = done.log_read() {
                    tracing::warn!(%error, "the log can't be read back, so a lagging node gets a snapshot instead");
                }
                inbox.push_internal(Input::Applied(done));
            }
            Err(error) => return failure.stop_on_fatal_error(&error),
        }
    }
}
