//! One replica of a Raft group: connects consensus, log persistence, the applied state and pending requests.

use super::Context;
use super::disk_stall::StallDetector;
use super::gateway::{Gateway, SendAttempt};
use super::leader::LeadershipTransfer;
use super::leader_state::{LeaderState, RequestOrigin};
use super::read_index::ReadIndexQueue;
use super::retention::LogRetention;
use super::snapshot::{SnapshotReceiver, SnapshotSenders};
use super::upgrade::MemberVersions;
use super::wall_clock::WallClocks;
use crate::codec::{ForwardedRequest, LeaderAnswer, NodeMessage, StateMeta};
use crate::config::Config;
use crate::error::Fatal;
use crate::input::RequestId;
use crate::kv::LogBatch;
use crate::locks::LockClient;
use crate::output::{Notice, Output, Reply, RetryReason, TrafficClass};
use crate::raft::{OutgoingMessage, Replica, ReplicaReady};
use crate::rare_branches::RareBranch;
use crate::request::{CommitRequest, Refusal, Timestamp};
use crate::state::{ApplyItem, ApplyTask, ApplyWorkResult, CommandEffect};
use crate::status::{GroupStatus, ReadLease, Role};
use crate::txn::ValidationWindow;
use rockpool_base::Time;
use rockpool_proto::{GroupId, LogIndex, NodeId, Term};
use std::collections::VecDeque;

/// A pending log write, with the messages to send once it is durable.
struct PendingWrite {
    /// The raft-rs `Ready` number, if the write came from one.
    ready: Option<u64>,
    batch: LogBatch,
    waiting: Vec<OutgoingMessage>,
    /// The index of a snapshot whose state must be durable before this write's log batch is written.
    install: Option<LogIndex>,
    stage: WriteStage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteStage {
    /// The log write is not yet handed to the driver, for example because a snapshot must be installed first.
    Queued,
    /// The log write has no content. It completes when the preceding writes do.
    Empty,
    /// The log write was handed to the driver with this sequence number.
    Written(u64),
}

pub(super) struct Group {
    pub(super) id: GroupId,
    pub(super) node: NodeId,
    pub(super) replica: Replica,
    /// The metadata of the applied state, or `None` while this node has no state for the group.
    pub(super) meta: Option<StateMeta>,
    flushed: LogIndex,
    /// The applied index that the flush in progress will make durable.
    flushing: Option<LogIndex>,
    /// The last index and byte size of each task queued on the apply thread.
    applying: VecDeque<(LogIndex, usize)>,
    /// Bytes of entries applied since the last flush request.
    unflushed_bytes: usize,
    pending: VecDeque<PendingWrite>,
    pub(super) retention: LogRetention,
    pub(super) window: ValidationWindow,
    reads: ReadIndexQueue,
    gateway: Gateway,
    pub(super) lock_client: LockClient,
    pub(super) leader: Option<LeaderState>,
    pub(super) handover: Option<LeadershipTransfer>,
    pub(super) stall: StallDetector,
    pub(super) clocks: WallClocks,
    pub(super) senders: SnapshotSenders,
    pub(super) receiver: SnapshotReceiver,
    pub(super) member_versions: MemberVersions,
    /// The role, leader and term that were last reported in a notice.
    reported_leadership: (Role, Option<NodeId>, Term),
}

impl Group {
    pub(super) fn new(
        config: &Config,
        id: GroupId,
        replica: Replica,
        meta: Option<StateMeta>,
        flushed: LogIndex,
        reset: Option<LogBatch>,
    ) -> Self {
        let last_commit = meta.as_ref().map_or(Timestamp::ZERO, |meta| meta.last_commit);
        let pending = reset.map(|batch| PendingWrite {
            ready: None,
            batch,
            waiting: Vec::new(),
            install: None,
            stage: WriteStage::Queued,
        });
        Group {
            id,
            node: config.node,
            replica,
            meta,
            flushed,
            flushing: None,
            applying: VecDeque::new(),
            unflushed_bytes: 0,
            pending: pending.into_iter().collect(),
            retention: LogRetention::default(),
            window: ValidationWindow::new(
                last_commit,
                config.limits.window_commits_max,
                config.limits.window_bytes_max,
            ),
            reads: ReadIndexQueue::default(),
            gateway: Gateway::default(),
            lock_client: LockClient::default(),
            leader: None,
            handover: None,
            stall: StallDetector::default(),
            clocks: WallClocks::default(),
            senders: SnapshotSenders::default(),
            receiver: SnapshotReceiver::default(),
            member_versions: MemberVersions::default(),
            reported_leadership: (Role::Follower, None, Term(0)),
        }
    }

    /// Returns the last index that the apply thread has reported as applied.
    pub(super) fn applied_index(&self) -> LogIndex {
        self.meta.as_ref().map_or(LogIndex(0), |meta| meta.applied_index)
    }

    /// Advances all of the replica's timers by one tick.
    pub(super) fn tick(&mut self, context: &mut Context<'_>) -> Result<(), Fatal> {
        let write = self.pending.front().and_then(|front| match front.stage {
            WriteStage::Written(seq) => Some(seq),
            WriteStage::Queued | WriteStage::Empty => None,
        });
        self.check_disk_stall(context, write, self.applying.front().map(|(last, _)| last.0));
        self.tick_clocks(context);
        self.sample_commit_index(context);
        self.replica.tick();
        let now = context.now.time;
        for request in self.reads.expire(now) {
            context.reply(request, Reply::Retry(RetryReason::NoLeader));
        }
        for (request, reply) in self.gateway.expire(now) {
            self.lock_client.on_commit_ended(request, false);
            context.reply(request, reply);
        }
        self.tick_senders(context);
        self.tick_locks();
        self.tick_receiver(context);
        self.expire_leadership_transfer(context);
        self.propose_gc_step();
        self.propose_merge_step();
        self.expire_staged_transactions(context);
        self.request_flush(context);
        if self.retention.tick(&self.replica) {
            self.trim_log(context);
        }
        Ok(())
    }

    /// Handles a message from another node. The inner error describes an invalid message.
    pub(super) fn message(
        &mut self,
        context: &mut Context<'_>,
        from: NodeId,
        message: NodeMessage,
    ) -> Result<Result<(), String>, Fatal> {
        match message {
            NodeMessage::Raft(bytes) => return self.replica.step(from, &bytes),
            NodeMessage::Forward { boot, id, term, sending, request } => {
                let origin = RequestOrigin { node: from, boot, id, sending };
                self.serve_forwarded_request(context, origin, term, *request)?;
            }
            NodeMessage::Lock(message) => self.handle_lock_message(context, from, *message),
            NodeMessage::ForwardReply { boot, id, answer } => {
                if boot == context.boot {
                    self.answered(context, id, answer);
                }
            }
            NodeMessage::Clock { wall_ms } => self.on_clock_report(context, from, wall_ms),
            NodeMessage::Scrub(bytes) if self.replica.is_member(from) => {
                context.outputs.push_back(Output::Scrub { group: self.id, from, bytes });
            }
            NodeMessage::Scrub(_) => return Ok(Err("a scrub message from a node that is not a member".to_owned())),
            NodeMessage::SnapshotChunk(chunk) => return Ok(self.receive_chunk(context, from, *chunk)),
            NodeMessage::SnapshotAck(ack) => self.handle_snapshot_ack(context, from, ack),
        }
        Ok(Ok(()))
    }

    /// Sets the current time. Must be called before handling any input at that time.
    pub(super) fn set_time(&mut self, now: Time) {
        self.replica.set_time(now, self.version() >= crate::version::VERSION_2);
    }

    /// Returns the current read lease, which lets a transaction begin without contacting other nodes.
    pub(super) fn read_lease(&self) -> Option<ReadLease> {
        let (until, index) = self.replica.lease()?;
        let meta = self.meta.as_ref().filter(|meta| meta.applied_index >= index)?;
        Some(ReadLease { until, read_timestamp: meta.last_commit })
    }

    /// Begins a transaction, from the read lease if there is one and through ReadIndex otherwise.
    pub(super) fn begin(&mut self, context: &mut Context<'_>, request: RequestId) {
        if self.meta.is_none() {
            return context.reply(request, Reply::Refused(Refusal::NoGroup));
        }
        if let Some(ReadLease { read_timestamp, .. }) = self.read_lease() {
            return context.reply(request, Reply::Begun { read_timestamp });
        }
        if self.reads.len() >= context.config.limits.requests_max {
            return context.reply(request, Reply::Retry(RetryReason::Overloaded));
        }
        self.reads.push(request, context.now.time.plus_us(context.config.timing.begin_deadline_us));
    }

    fn start_read_round(&mut self, context: &mut Context<'_>) {
        let now = context.now.time;
        if self.reads.should_start_round(now, context.config.timing.read_index_retry_us)
            && self.replica.can_read_index()
        {
            self.replica.read_index(self.reads.start_round(now, self.node, context.boot));
        }
    }

    /// Answers the begin requests whose read index has been applied.
    fn answer_begin_requests(&mut self, context: &mut Context<'_>) {
        let Some(meta) = &self.meta else { return };
        for request in self.reads.applied(meta.applied_index) {
            context.reply(request, Reply::Begun { read_timestamp: meta.last_commit });
        }
    }

    /// Submits a transaction for commit.
    pub(super) fn commit(&mut self, context: &mut Context<'_>, request: RequestId, commit: CommitRequest) {
        if commit.writes.is_empty() {
            // A read-only transaction serializes at its read timestamp.
            return match commit.ticket {
                Some(ticket) => self.lock_client.commit_read_only(request, ticket, commit.read_timestamp),
                None => context.reply(request, Reply::Committed { timestamp: commit.read_timestamp }),
            };
        }
        if let Some(ticket) = commit.ticket {
            self.lock_client.on_commit_started(request, ticket.owner);
        }
        self.queue_for_leader(context, request, ForwardedRequest::Commit(commit.into()));
    }

    /// Queues a request for forwarding to the leader.
    pub(super) fn queue_for_leader(&mut self, context: &mut Context<'_>, request: RequestId, wanted: ForwardedRequest) {
        if let Some(reply) = self.gateway.submit(context.now.time, context.config, request, wanted) {
            context.reply(request, reply);
        }
    }

    /// Sends the queued requests if a leader is known.
    fn send_requests(&mut self, context: &mut Context<'_>) -> Result<(), Fatal> {
        let Some(leader) = self.replica.leader() else { return Ok(()) };
        for sending in self.gateway.take_send_attempts(context.now.time, context.config.timing.forward_retry_us) {
            let SendAttempt { id, number, wanted } = sending;
            if leader == self.node {
                let origin = RequestOrigin { node: self.node, boot: context.boot, id, sending: number };
                self.serve_and_answer(context, origin, wanted)?;
            } else {
                let (boot, term, request) = (context.boot, self.replica.term(), Box::new(wanted));
                let forward = NodeMessage::Forward { boot, id, term, sending: number, request };
                context.send(self.id, leader, TrafficClass::Log, forward);
            }
        }
        Ok(())
    }

    /// Handles the leader's answer to one of this node's requests.
    pub(super) fn answered(&mut self, context: &mut Context<'_>, id: u64, answer: LeaderAnswer) {
        if let Some((request, reply)) = self.gateway.answered(context.now.time, id, answer) {
            self.lock_client.on_commit_ended(request, matches!(reply, Reply::Committed { .. }));
            context.reply(request, reply);
        }
    }

    /// Reports to Raft that messages to `node` are being dropped.
    pub(super) fn report_unreachable(&mut self, node: NodeId) {
        self.replica.report_unreachable(node);
    }

    /// Processes the inputs received since the last call and produces the resulting outputs.
    pub(super) fn produce_outputs(&mut self, context: &mut Context<'_>, persisted_seq: u64) -> Result<(), Fatal> {
        loop {
            self.finish_persisted_writes(context, persisted_seq);
            self.track_leadership(context)?;
            self.send_lock_calls(context);
            self.send_requests(context)?;
            self.answer_lock_calls(context);
            self.start_read_round(context);
            self.advance_membership(context);
            let mut worked = false;
            while let Some(ready) = self.replica.next_ready()? {
                worked = true;
                self.process_ready(context, ready)?;
            }
            self.request_snapshot_views(context);
            let reads = self.retention.read_tasks(&mut self.replica, &context.config.limits, self.id);
            context.outputs.extend(reads.into_iter().map(Output::Apply));
            self.discard_rejected_snapshot(context);
            self.emit_log_writes(context);
            let front_done = self.pending.front().is_some_and(|front| front.stage == WriteStage::Empty);
            if !worked && !front_done {
                return Ok(());
            }
        }
    }

    fn process_ready(&mut self, context: &mut Context<'_>, ready: ReplicaReady) -> Result<(), Fatal> {
        self.send_raft_messages(context, ready.messages);
        if let Some(index) = ready.install {
            self.install_received_snapshot(context, index)?;
        }
        self.pending.push_back(PendingWrite {
            ready: Some(ready.number),
            batch: ready.batch,
            waiting: ready.waiting,
            install: ready.install,
            stage: WriteStage::Queued,
        });
        for (round, index) in ready.reads {
            if let Some(leader) = &mut self.leader {
                leader.lock_answers.finish_round(leader.term(), &round);
            }
            self.reads.finish_round(&round, index);
            self.answer_begin_requests(context);
        }
        if let Some(last) = ready.committed.last() {
            self.applying.push_back((last.index, ready.committed.iter().map(ApplyItem::size_bytes).sum()));
            context.outputs.push_back(Output::Apply(ApplyTask::entries(
                self.id,
                context.config.versions,
                ready.committed,
            )));
        }
        for snapshot in ready.snapshots {
            self.start_sending_snapshot(context, snapshot);
        }
        Ok(())
    }

    fn send_raft_messages(&self, context: &mut Context<'_>, messages: Vec<OutgoingMessage>) {
        for OutgoingMessage { to, class, bytes } in messages {
            context.send(self.id, to, class, NodeMessage::Raft(bytes));
        }
    }

    /// Emits the pending log writes, stopping at a snapshot whose state is not yet durable.
    fn emit_log_writes(&mut self, context: &mut Context<'_>) {
        for pending in self.pending.iter_mut() {
            if pending.stage != WriteStage::Queued {
                continue;
            }
            if pending.install.is_some_and(|index| self.meta.as_ref().is_none_or(|meta| meta.applied_index < index)) {
                return;
            }
            pending.stage = if pending.batch.is_empty() {
                WriteStage::Empty
            } else {
                *context.persist_seq += 1;
                let batch = std::mem::replace(&mut pending.batch, LogBatch::new(self.id));
                context.outputs.push_back(Output::Persist { seq: *context.persist_seq, batches: vec![batch] });
                WriteStage::Written(*context.persist_seq)
            };
        }
    }

    /// Notifies raft-rs of log writes that are now durable, and sends the messages that waited for them.
    fn finish_persisted_writes(&mut self, context: &mut Context<'_>, persisted_seq: u64) {
        loop {
            let done = self.pending.front().is_some_and(|front| match front.stage {
                WriteStage::Queued => false,
                WriteStage::Empty => true,
                WriteStage::Written(seq) => seq <= persisted_seq,
            });
            if !done {
                return;
            }
            let Some(pending) = self.pending.pop_front() else { return };
            if let Some(number) = pending.ready {
                self.replica.persisted(number);
            }
            if let Some(index) = pending.install {
                self.replica.applied(index);
            }
            self.send_raft_messages(context, pending.waiting);
        }
    }

    /// Handles the result of a task from the apply thread.
    pub(super) fn applied(&mut self, context: &mut Context<'_>, done: ApplyWorkResult) -> Result<(), Fatal> {
        match done {
            ApplyWorkResult::Entries { meta, mut effects } => {
                let membership_changed = self.meta.as_ref().is_none_or(|before| before.membership != meta.membership);
                if self.version() != meta.version {
                    context.emit_notice(Notice::Version { group: self.id, version: meta.version });
                }
                self.replica.applied(meta.applied_index);
                while let Some((_, bytes)) = self.applying.pop_front_if(|(last, _)| *last <= meta.applied_index) {
                    self.unflushed_bytes += bytes;
                }
                self.meta = Some(meta);
                for (_, effect) in &mut effects {
                    if let CommandEffect::Committed { txn, timestamp, keys } = effect {
                        self.window.apply(*timestamp, std::mem::take(keys));
                        self.window.record_txn(*timestamp, *txn);
                    } else if let CommandEffect::Published { txn, timestamp, write_spans } = effect {
                        self.window.apply_publish(*timestamp, std::mem::take(write_spans));
                        self.window.record_txn(*timestamp, *txn);
                    }
                }
                self.answer_applied_requests(context, effects)?;
                self.propose_merge_step();
                if membership_changed {
                    self.notify_membership(context);
                }
                self.answer_begin_requests(context);
                self.request_flush(context);
            }
            ApplyWorkResult::LookupResult { term, found } => self.on_lookup_result(context, term, found),
            ApplyWorkResult::Source { to, source } => self.replica.supply_snapshot(to, source),
            ApplyWorkResult::Read { to, stream, chunk } => self.on_chunk_read(context, to, stream, chunk),
            ApplyWorkResult::Chunk { stream, seq, held } => self.on_chunk_written(context, stream, seq, held)?,
            ApplyWorkResult::Installed { meta } => {
                self.receiver.installed();
                self.window.restart(meta.last_commit);
                self.flushed = meta.applied_index;
                self.unflushed_bytes = 0;
                context.emit_notice(Notice::SnapshotInstalled { group: self.id, index: meta.applied_index });
                self.meta = Some(meta);
                self.notify_membership(context);
                self.answer_begin_requests(context);
            }
            ApplyWorkResult::Discarded => {}
            ApplyWorkResult::LogRead { to, from, entries } => {
                if !self.replica.finish_log_read(to, from, &entries.unwrap_or_default()) {
                    // The state holds everything that was evicted, so the follower can get a snapshot instead.
                    RareBranch::LogUnreadable.reached();
                    self.truncate_log(context, self.replica.evicted_index());
                }
            }
        }
        Ok(())
    }

    fn notify_membership(&self, context: &mut Context<'_>) {
        if let Some(meta) = &self.meta {
            let (voters, learners) = (meta.membership.voters.clone(), meta.membership.learners.clone());
            context.emit_notice(Notice::Membership { group: self.id, voters, learners });
        }
    }

    /// Handles the end of a state flush.
    pub(super) fn flushed(&mut self, context: &mut Context<'_>) {
        let Some(flushed) = self.flushing.take() else { return };
        self.flushed = self.flushed.max(flushed);
        self.trim_log(context);
    }

    /// Truncates the flushed entries that no follower needs, and evicts the others from memory.
    fn trim_log(&mut self, context: &mut Context<'_>) {
        let (config, now) = (context.config, context.now.time);
        let evictable = self.retention.eviction_point(&self.replica, &config.limits, self.flushed);
        let heard = |node, within_us| self.member_versions.is_active_within(now, within_us, node);
        let to = self.retention.truncation_point(&self.replica, config, now, &self.senders, heard, evictable);
        if self.retention.reader.is_some() {
            self.replica.evict_log_through(evictable);
        }
        self.truncate_log(context, to);
    }

    fn truncate_log(&mut self, context: &mut Context<'_>, to: LogIndex) {
        // There may be nothing left to truncate, because a snapshot that is being installed has already reset the log.
        if to < self.replica.first_index() {
            return;
        }
        if let Some(truncate_to) = self.replica.compact_log_through(to) {
            let batch = LogBatch { truncate_to: Some(truncate_to), ..LogBatch::new(self.id) };
            let (waiting, stage) = (Vec::new(), WriteStage::Queued);
            self.pending.push_back(PendingWrite { ready: None, batch, waiting, install: None, stage });
            context.emit_notice(Notice::Truncated { group: self.id, index: to });
        }
    }

    fn request_flush(&mut self, context: &mut Context<'_>) {
        let limits = &context.config.limits;
        let applied = self.applied_index();
        let unflushed = applied.since(self.flushed);
        let full = unflushed > limits.log_flush_entries || self.unflushed_bytes > limits.log_flush_bytes;
        // Also flush when the log is full. It then accepts no entries, so the normal flush threshold would never be
        // reached and the log never truncated.
        let stuck = self.retention.needs_flush(&self.replica, limits, applied);
        if (stuck || (full && unflushed > 0)) && self.flushing.is_none() {
            self.flushing = Some(applied);
            self.unflushed_bytes = 0;
            context.outputs.push_back(Output::Flush { group: self.id });
        }
    }

    /// Detects leadership changes, and sets up or tears down the leader's state.
    fn track_leadership(&mut self, context: &mut Context<'_>) -> Result<(), Fatal> {
        if let Some(cause) = self.replica.take_election_cause() {
            context.emit_notice(Notice::Election { group: self.id, cause });
        }
        let (role, leader, term) = (self.replica.role(), self.replica.leader(), self.replica.term());
        if (role, leader, term) == self.reported_leadership {
            return self.start_serving(context);
        }
        let before = std::mem::replace(&mut self.reported_leadership, (role, leader, term));
        if (before.0, before.2) != (role, term) {
            self.leader = None;
            self.window.drop_proposals();
            self.stop_sending(context);
        }
        if role == Role::Leader && self.leader.is_none() {
            self.leader = Some(LeaderState::new(term));
        }
        if before.1 != leader || before.2 != term {
            self.reads.restart();
            self.gateway.resend_all();
            self.lock_client.on_leader_changed();
        }
        context.emit_notice(Notice::Leader { group: self.id, role, leader, term });
        self.finish_leadership_transfer(context);
        self.start_serving(context)
    }

    pub(super) fn status(&self) -> GroupStatus {
        let membership = self.replica.membership();
        GroupStatus {
            group: self.id,
            role: self.replica.role(),
            leader: self.replica.leader(),
            term: self.replica.term(),
            voters: membership.voters,
            voters_outgoing: membership.voters_outgoing,
            learners: [&membership.learners, self.replica.leaving_voters()].concat(),
            first_index: self.replica.first_index(),
            last_index: self.replica.last_index(),
            committed: self.replica.committed(),
            applied: self.applied_index(),
            flushed: self.flushed,
            log_bytes: self.replica.log_bytes(),
            last_commit: self.meta.as_ref().map_or(Timestamp::ZERO, |meta| meta.last_commit),
            initialized: self.meta.is_some(),
            version: self.meta.as_ref().map(|meta| meta.version),
            followers: self.replica.follower_statuses(),
        }
    }
}
