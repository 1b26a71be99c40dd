//! The node thread's event loop: collects inputs, steps the state machine and performs its outputs. It makes no
//! decisions.
//!
//! ```text
//!   sleep ─► read links, take inbox ─► step ─► apply ─► publish read lease ─► write links ─► reply ─► write log ─┐
//!     ▲                                  ▲───────┘                                                               │
//!     └──────────────────────────────────────────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! A leader sends entries before syncing them itself. Inputs that arrive during a sync form the next iteration's batch.

use crate::clock::{self, CommitClock};
use crate::failure::EngineFailure;
use crate::inbox::Inbox;
use crate::inline::{LogWriter, StateWriter};
use crate::reserve::SharedSpace;
use crate::scrubber::ScrubSender;
use crate::status::{EngineStatus, WriteStats};
use crate::transport::{Links, Transport};
use parking_lot::Mutex;
use rockpool_engine::{
    ApplyTask, Config, Fatal, Input, Node, NodeId, Notice, Now, Output, ReadLease, Reply, RequestId, Time, Timestamp,
    TrafficClass,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::Sender;
use std::time::Duration;
use tokio::sync::watch;

/// The minimum interval between status updates, except on a leader or membership change.
const STATUS_PERIOD_US: u64 = 100_000;

/// The node's state machine and the I/O resources that drive it.
pub(crate) struct NodeLoop {
    pub(crate) node: Node,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) log: LogWriter,
    pub(crate) state: StateWriter,
    pub(crate) log_reads: Sender<ApplyTask>,
    pub(crate) space: Arc<SharedSpace>,
    pub(crate) links: Links,
    pub(crate) transport: Arc<Transport>,
    pub(crate) scrub: ScrubSender,
    pub(crate) publisher: StatusPublisher,
    pub(crate) failure: Arc<EngineFailure>,
    pub(crate) position: Arc<Mutex<ReadPosition>>,
    pub(crate) commit_clock: Arc<CommitClock>,
    /// The outgoing messages of this iteration of the node loop, which must not be sent before the read lease is
    /// published.
    pub(crate) sends: Vec<(NodeId, TrafficClass, bytes::Bytes)>,
}

/// The replica's read lease and last commit after the latest loop iteration. With these, transactions can begin without
/// waking the node thread.
#[derive(Clone, Copy, Default)]
pub(crate) struct ReadPosition {
    pub(crate) turn: Time,
    pub(crate) lease: Option<ReadLease>,
    pub(crate) last_commit: Option<Timestamp>,
}

/// Publishes the engine's status, and holds the counters that are added to the node's own status.
pub(crate) struct StatusPublisher {
    pub(crate) sender: watch::Sender<Arc<EngineStatus>>,
    pub(crate) log_writes: Arc<WriteStats>,
    pub(crate) disk_bytes: Arc<AtomicU64>,
    /// When the next status update is due, or `None` if the published one is current.
    pub(crate) due: Option<Time>,
    pub(crate) urgent: bool,
}

impl NodeLoop {
    /// Runs until the inbox is closed or a fatal error occurs. Dropping `self` then stops the workers.
    pub(crate) fn run(mut self) {
        if let Err(error) = self.run_loop() {
            self.failure.stop_on_fatal_error(&error);
        }
        *self.position.lock() = ReadPosition::default();
        self.publish_status();
    }

    fn run_loop(&mut self) -> Result<(), Fatal> {
        let (mut inputs, mut replies) = (Vec::new(), Vec::new());
        self.publisher.urgent = true;
        while self.inbox.drain_into(&mut inputs) {
            self.links.receive(&mut inputs);
            // Lease safety requires reading the clock after the inputs have arrived.
            let now = clock::now();
            if self.node.poll_timeout().is_some_and(|timeout| timeout <= now.time) {
                inputs.push(Input::Timeout);
            }
            for input in &inputs {
                match input {
                    Input::Persisted { seq } => self.log.on_persisted(*seq),
                    Input::Applied(done) if done.log_read().is_none() => self.state.on_task_finished(),
                    _ => {}
                }
            }
            self.node.set_timestamp_lead(self.commit_clock.lead_ms.load(Ordering::Relaxed));
            self.node.set_log_space(self.space.log_bytes.load(Ordering::Relaxed));
            self.process_inputs(now, &mut inputs, &mut replies)?;
            let group = Config::FIRST_GROUP;
            let offset_ms = self.node.commit_clock_ms(group, now).wrapping_sub(now.time.0 / 1_000).cast_signed();
            self.commit_clock.offset_ms.store(offset_ms, Ordering::Relaxed);
            let (lease, last_commit) = (self.node.read_lease(group), self.node.last_commit(group));
            *self.position.lock() = ReadPosition { turn: now.time, lease, last_commit };
            if self.publisher.urgent || self.publisher.due.is_some_and(|due| due <= now.time) {
                self.publish_status();
            }
            for (to, class, bytes) in self.sends.drain(..) {
                if !self.transport.send(to, class, bytes) {
                    inputs.push(Input::Unreachable { node: to });
                }
            }
            self.links.flush(now.time, &mut inputs);
            self.inbox.deliver_replies(&mut replies);
            inputs.extend(self.log.write_collected_batches());
            let deadline = self.node.poll_timeout().into_iter().chain(self.publisher.due).min();
            let sleeps = inputs.is_empty() && self.inbox.prepare_to_sleep();
            self.links.wait_for_io(if sleeps { deadline.map(clock::duration_until) } else { Some(Duration::ZERO) });
        }
        Ok(())
    }

    /// Passes all inputs to the node before polling its outputs, so that they share one disk write and one message per
    /// follower. Repeats with the results of apply tasks that ran on this thread.
    fn process_inputs(
        &mut self,
        now: Now,
        inputs: &mut Vec<Input>,
        replies: &mut Vec<(RequestId, Reply)>,
    ) -> Result<(), Fatal> {
        loop {
            for input in inputs.drain(..) {
                tracing::trace!(%input);
                self.publisher.due.get_or_insert(now.time.plus_us(STATUS_PERIOD_US));
                self.node.handle_input(now, input)?;
            }
            while let Some(output) = self.node.poll_output() {
                tracing::trace!(%output);
                match output {
                    Output::Send { to, class, bytes } => self.sends.push((to, class, bytes)),
                    Output::Persist { seq, batches } => self.log.collect_batches(seq, batches),
                    Output::Apply(task) if task.reads_log() => drop(self.log_reads.send(task)),
                    Output::Apply(task) => inputs.extend(self.state.apply(task)),
                    Output::Flush { group } => self.state.request_flush(group),
                    Output::Reply { request, reply } => replies.push((request, reply)),
                    Output::Scrub { from, bytes, .. } => self.scrub.deliver_message(from, bytes),
                    Output::Notice(notice) => self.log_notice(notice),
                }
            }
            if inputs.is_empty() {
                return Ok(());
            }
        }
    }

    fn log_notice(&mut self, notice: Notice) {
        match &notice {
            Notice::BadMessage { .. } => tracing::warn!(%notice),
            Notice::Truncated { .. } => tracing::debug!(%notice),
            _ => tracing::info!(%notice),
        }
        self.publisher.urgent |= matches!(
            notice,
            Notice::Leader { .. }
                | Notice::Membership { .. }
                | Notice::Version { .. }
                | Notice::SnapshotInstalled { .. }
        );
    }

    fn publish_status(&mut self) {
        let status = self.node.status();
        self.publisher.sender.send_replace(Arc::new(EngineStatus {
            node: status.node,
            groups: status.groups,
            peers: self.transport.status(),
            disk_bytes: self.publisher.disk_bytes.load(Ordering::Relaxed),
            log_writes: self.publisher.log_writes.counts(),
            failure: self.failure.failure_message(),
        }));
        self.publisher.urgent = false;
        self.publisher.due = None;
    }
}
