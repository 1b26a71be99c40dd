//! A wrapper around raft-rs (the `raft` crate), whose types do not leave this module.
//!
//! raft-rs makes the consensus decisions. The wrapper upholds the preconditions that raft-rs does not check, and the
//! required ordering:
//!
//! ```text
//!   step, tick, propose ──► raft-rs ──► Ready ──┬─► messages that need no durability, at once
//!                                               ├─► entries and hard state ─► disk ─► persisted(n) ─► other messages
//!                                               └─► committed entries ─► apply ─► applied(index)
//! ```
//!
//! * A leader sends appends while its own disk is still syncing. Messages that others rely on after a crash (votes and
//!   acks) wait for the disk.
//! * The end of the log is in memory ([`storage`]), so entries can be read while they are being written. Older entries
//!   are read back for followers that need them ([`catch_up`]).
//! * raft-rs draws election timeouts from a thread-local RNG. Before each tick they are replaced by a pure function of
//!   the voters and term ([`election`]), so that runs are reproducible.
//! * Where a faulty disk or wiped node would make raft-rs panic, the wrapper checks first and returns an error.

mod accessors;
mod batch;
mod catch_up;
mod commit_notice;
mod convert;
mod election;
mod evicted;
mod lease;
mod message;
mod read_ahead;
mod snapshot_requests;
mod storage;

use crate::codec::{Membership, StateMeta};
use crate::config::Config;
use crate::error::Fatal;
use crate::kv::{HardState, LogBatch};
use crate::output::TrafficClass;
use crate::rare_branches::RareBranch;
use crate::state::{ApplyItem, ItemKind, SnapshotSource};
use crate::status::{ElectionCause, Role};
use ::raft::prelude::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, EntryType, MessageType};
use ::raft::{ProgressState, RawNode, ReadOnlyOption, StateRole};
use bytes::Bytes;
use commit_notice::CommitNotices;
use lease::Leases;
use protobuf::Message as _;
use rockpool_base::Time;
use rockpool_proto::{GroupId, LogIndex, NodeId, Term};

use election::{Elections, PreviousRole};
use snapshot_requests::SnapshotRequests;
pub(crate) use storage::LogStart;
use storage::LogStorage;

/// An encoded Raft message for another node.
#[derive(Clone, Debug)]
pub(crate) struct OutgoingMessage {
    pub(crate) to: NodeId,
    pub(crate) class: TrafficClass,
    pub(crate) bytes: Bytes,
}

/// A snapshot that raft-rs has asked to send.
pub(crate) struct OutgoingSnapshot {
    pub(crate) to: NodeId,
    /// The encoded `MsgSnapshot`, which the receiver passes to raft-rs once it has the state.
    pub(crate) announcement: Bytes,
    /// The state to send.
    pub(crate) source: SnapshotSource,
}

/// The reason why a command could not be proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProposeError {
    /// This node is not the leader, or is transferring leadership. Retry shortly.
    NotNow,
    /// The limit on uncommitted bytes or on log memory is reached.
    Full,
    /// The command needs a later cluster version.
    NotYet,
}

/// The work from one raft-rs `Ready`, in the engine's types.
pub(crate) struct ReplicaReady {
    /// The number to pass to [`Replica::persisted`].
    pub(crate) number: u64,
    /// Messages that may be sent immediately.
    pub(crate) messages: Vec<OutgoingMessage>,
    /// Messages that may be sent once all `Ready`s up to `number` are durable.
    pub(crate) waiting: Vec<OutgoingMessage>,
    /// The log changes to persist, possibly none.
    pub(crate) batch: LogBatch,
    /// The index of a snapshot to install before `batch` is written.
    pub(crate) install: Option<LogIndex>,
    /// Entries to be applied, in order.
    pub(crate) committed: Vec<ApplyItem>,
    /// Completed ReadIndex requests, as (context, index).
    pub(crate) reads: Vec<(Vec<u8>, LogIndex)>,
    /// Snapshots to be sent.
    pub(crate) snapshots: Vec<OutgoingSnapshot>,
}

/// One step of a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MembershipStep {
    AddLearner(NodeId),
    /// Enters joint consensus to make a learner a voter.
    Promote(NodeId),
    /// Enters joint consensus to remove a node.
    Remove(NodeId),
    /// Leaves joint consensus.
    LeaveJoint,
}

/// One replica's Raft state machine.
pub(crate) struct Replica {
    node: NodeId,
    group: GroupId,
    elections: Elections,
    raw: RawNode<LogStorage>,
    now: Time,
    leases: Leases,
    notices: CommitNotices,
    /// The number of the last `Ready` that changed the term or vote.
    vote_ready: u64,
    durable_ready: u64,
    /// The number of the last `Ready` returned, whether or not it needs a disk write.
    last_ready: u64,
    /// Counts the ReadIndex requests that needed a heartbeat round, to give each a unique id.
    questions: u64,
    /// The voters removed by a membership change, and the number of the `Ready` that persists the change's commit
    /// index.
    leaving: (Vec<NodeId>, u64),
    /// The index of the snapshot being installed. The replica must not campaign meanwhile.
    installing: Option<LogIndex>,
    /// The log records that will form the next entry. Only a leader has any.
    batch: Vec<u8>,
    append_bytes_max: u64,
    uncommitted_bytes_max: u64,
    log_bytes_max: usize,
}

impl Replica {
    /// Creates a replica from the log loaded at startup.
    pub(crate) fn open(config: &Config, group: GroupId, start: LogStart, applied: LogIndex) -> Result<Self, Fatal> {
        let limits = &config.limits;
        let snapshot_requests = SnapshotRequests::new(limits.snapshots_max);
        let library = ::raft::Config {
            id: config.node.0,
            election_tick: config.timing.election_ticks_min,
            min_election_tick: config.timing.election_ticks_min,
            max_election_tick: config.timing.election_ticks_max,
            heartbeat_tick: config.timing.heartbeat_ticks,
            applied: applied.0,
            max_size_per_msg: limits.append_bytes_max,
            max_inflight_msgs: limits.append_inflight_max,
            check_quorum: true,
            pre_vote: true,
            read_only_option: ReadOnlyOption::Safe,
            batch_append: true,
            skip_bcast_commit: config.timing.commit_notice_us > 0,
            max_uncommitted_size: limits.uncommitted_bytes_max,
            max_committed_size_per_ready: limits.apply_bytes_max,
            ..::raft::Config::default()
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&library, LogStorage::new(start, snapshot_requests), &logger)
            .map_err(|error| Fatal::Consensus { node: config.node, group, what: error.to_string() })?;
        let mut replica = Replica {
            node: config.node,
            group,
            elections: Elections::new(&config.timing, raw.raft.term),
            raw,
            now: Time::default(),
            leases: Leases::new(&config.timing),
            notices: CommitNotices::new(config.timing.commit_notice_us),
            vote_ready: 0,
            durable_ready: 0,
            last_ready: 0,
            questions: 0,
            leaving: (Vec::new(), 0),
            installing: None,
            batch: Vec::new(),
            append_bytes_max: limits.append_bytes_max,
            uncommitted_bytes_max: limits.uncommitted_bytes_max,
            log_bytes_max: limits.log_bytes_max,
        };
        if replica.raw.raft.prs().is_singleton() && replica.raw.raft.promotable() {
            // A sole voter need not wait for an election timeout.
            let _ = replica.raw.campaign();
        }
        Ok(replica)
    }

    /// Advances Raft's logical clock by one tick.
    pub(crate) fn tick(&mut self) {
        self.close_batch();
        if !self.elections.before_tick(&mut self.raw.raft) {
            return;
        }
        let (leads, before) = (self.role() == Role::Leader, PreviousRole::of(&self.raw.raft));
        // raft-rs asserts that a sole voter's log is durable when it campaigns, and cannot campaign during a snapshot
        // install.
        let sole = self.raw.raft.prs().is_singleton();
        if !leads && (self.may_not_campaign() || (sole && self.durable_ready < self.last_ready)) {
            self.raw.raft.election_elapsed += 1;
        } else {
            self.raw.tick();
        }
        let raft = &self.raw.raft;
        if (raft.state == StateRole::Follower && raft.pass_election_timeout()) || self.campaign_was_refused(leads) {
            // The election timeout has passed, but this node cannot campaign until it has applied a membership change.
            // Make it forget its leader, or it would reject every vote request.
            RareBranch::LeaderForgotten.reached();
            self.raw.raft.leader_id = ::raft::INVALID_ID;
        }
        self.elections.after_tick(&self.raw.raft, before);
    }

    fn may_not_campaign(&self) -> bool {
        self.installing.is_some() || self.elections.abstains
    }

    /// Returns true if the last tick triggered an election that raft-rs declined to start.
    fn campaign_was_refused(&self, led: bool) -> bool {
        let raft = &self.raw.raft;
        !led && raft.state == StateRole::Follower && raft.promotable() && raft.election_elapsed == 0
    }

    /// Handles a Raft message from another node. The inner error describes an invalid message.
    pub(crate) fn step(&mut self, from: NodeId, bytes: &[u8]) -> Result<Result<(), String>, Fatal> {
        let message = match message::read(from, self.node, bytes) {
            Ok(message) => message,
            Err(what) => return Ok(Err(what)),
        };
        let is_ack = message.get_msg_type() == MessageType::MsgAppendResponse && !message.reject;
        if is_ack && message.term == self.term().0 && message.index > self.last_index().0 {
            return Ok(Err(format!("an acknowledgement of entry {}, which was never sent", message.index)));
        }
        let Some(mut message) = self.leases.process_incoming(&self.raw.raft, message) else { return Ok(Ok(())) };
        match message.get_msg_type() {
            MessageType::MsgReadIndex if self.role() != Role::Leader => return Ok(Ok(())),
            MessageType::MsgReadIndex => {
                let asked_in = std::mem::take(&mut message.term);
                if let Some(mut answer) = self.read_index_answer(&message, asked_in) {
                    self.leases.grant(&self.raw.raft, &message, &mut answer);
                    self.raw.raft.msgs.push(answer);
                    return Ok(Ok(()));
                }
                self.questions += 1;
                message::tag_read_index(&mut message, self.questions);
            }
            MessageType::MsgSnapshot => return Ok(Err("a snapshot that did not come as a stream".to_owned())),
            MessageType::MsgTimeoutNow if self.may_not_campaign() => return Ok(Ok(())),
            MessageType::MsgHeartbeat if message.term >= self.term().0 && message.commit > self.last_index().0 => {
                // A commit index beyond this node's log means that the node acknowledged entries that it no longer has.
                let what = format!(
                    "{from} knows that this node has held the log up to {}, but it ends at {}: its disk lost \
                     acknowledged writes, or was wiped. Remove the node and let it join under a new id",
                    message.commit,
                    self.last_index()
                );
                return Err(Fatal::Consensus { node: self.node, group: self.group, what });
            }
            // Drop entries while the log is full. The leader backs off and resends them, and heartbeats still advance
            // the commit index.
            MessageType::MsgAppend if !message.get_entries().is_empty() && self.log_is_full() => return Ok(Ok(())),
            _ => {}
        }
        self.step_message(message);
        Ok(Ok(()))
    }

    /// Passes raft-rs the `MsgSnapshot` of a fully received snapshot. The next `Ready` shows whether it was accepted.
    pub(crate) fn step_snapshot(
        &mut self,
        from: NodeId,
        announcement: &[u8],
        meta: &StateMeta,
    ) -> Result<Result<(), String>, Fatal> {
        let message = match message::read(from, self.node, announcement) {
            Ok(message) => message,
            Err(what) => return Ok(Err(what)),
        };
        let announced = message.get_snapshot().get_metadata();
        if message.get_msg_type() != MessageType::MsgSnapshot
            || (LogIndex(announced.index), Term(announced.term)) != (meta.applied_index, meta.applied_term)
            || convert::membership(announced.get_conf_state()) != meta.membership
        {
            return Ok(Err("a snapshot whose Raft metadata does not match its state".to_owned()));
        }
        self.step_message(message);
        Ok(Ok(()))
    }

    fn step_message(&mut self, message: ::raft::prelude::Message) {
        self.close_batch();
        let (before, kind, from) = (PreviousRole::of(&self.raw.raft), message.get_msg_type(), NodeId(message.from));
        self.elections.before_step(&mut self.raw.raft, &message);
        // Errors from raft-rs's `step` need no handling. They report only a response from a non-member or a dropped
        // proposal.
        let _ = self.raw.step(message);
        self.elections.after_step(&self.raw.raft, before, kind, from);
    }

    /// Returns true if the log has reached its memory limit, because it grows faster than it is applied, flushed or
    /// replicated.
    fn log_is_full(&self) -> bool {
        self.log_bytes() >= self.log_bytes_max
    }

    /// Proposes a command and returns its log index.
    pub(crate) fn propose(&mut self, data: Bytes) -> Result<LogIndex, ProposeError> {
        self.close_batch();
        if self.role() != Role::Leader || self.is_transferring_leadership() {
            return Err(ProposeError::NotNow);
        }
        if self.log_is_full() {
            RareBranch::LogFull.reached();
            return Err(ProposeError::Full);
        }
        let context = convert::entry_checksum(&data);
        self.raw.propose(context, data.into()).map_err(|_| ProposeError::Full)?;
        Ok(self.last_index())
    }

    /// Proposes a membership step and returns its log index. raft-rs may replace it with an empty entry, so the caller
    /// must check what is applied.
    pub(crate) fn propose_membership(&mut self, step: MembershipStep) -> Option<LogIndex> {
        self.close_batch();
        if self.role() != Role::Leader {
            return None;
        }
        let mut change = ConfChangeV2::default();
        let single = match step {
            MembershipStep::AddLearner(node) => Some((ConfChangeType::AddLearnerNode, node)),
            MembershipStep::Promote(node) => Some((ConfChangeType::AddNode, node)),
            MembershipStep::Remove(node) => Some((ConfChangeType::RemoveNode, node)),
            MembershipStep::LeaveJoint => None,
        };
        if let Some((kind, node)) = single {
            let mut single = ConfChangeSingle::default();
            single.set_change_type(kind);
            single.node_id = node.0;
            change.set_changes(vec![single].into());
            // The engine leaves joint consensus explicitly, under any leader. The automatic transition in raft-rs is
            // lost on a leader change.
            if !matches!(step, MembershipStep::AddLearner(_)) {
                change.set_transition(ConfChangeTransition::Explicit);
            }
        }
        let data = change.write_to_bytes().ok()?;
        self.raw.propose_conf_change(convert::entry_checksum(&data), change).ok()?;
        Some(self.last_index())
    }

    /// Sets the current time and whether the cluster version supports leases. Must be called before handling any input
    /// at that time.
    pub(crate) fn set_time(&mut self, now: Time, leases: bool) {
        self.now = now;
        self.leases.set_time(now, leases);
    }

    /// Returns when a delayed message or commit notice is due, which may be before the next tick.
    pub(crate) fn next_deadline(&self) -> Option<Time> {
        self.leases.poll_timeout().into_iter().chain(self.notices.poll_timeout()).min()
    }

    /// Returns the read lease's expiry and the index that must be applied before reading under it.
    pub(crate) fn lease(&self) -> Option<(Time, LogIndex)> {
        self.leases.current(&self.raw.raft)
    }

    /// Returns true if leases are disabled until the next term.
    pub(crate) fn has_renounced_leases(&self) -> bool {
        self.leases.are_disabled_for_term(self.raw.raft.term)
    }

    /// Sends the commit index to a node that is about to receive a message anyway.
    pub(crate) fn send_commit_index(&mut self, to: NodeId) {
        self.notices.send_commit_index(&mut self.raw.raft, to.0);
    }

    /// Starts a ReadIndex request. `context` must be unique.
    pub(crate) fn read_index(&mut self, context: Vec<u8>) {
        if let (Role::Leader, Some((_, index))) = (self.role(), self.lease()) {
            return self.raw.raft.read_states.push(::raft::ReadState { index: index.0, request_ctx: context });
        }
        self.raw.read_index(context);
        let term = self.term();
        let asked = self.raw.raft.msgs.last_mut();
        if let Some(question) = asked.filter(|message| message.get_msg_type() == MessageType::MsgReadIndex) {
            // raft-rs forwards the request without a term, but the leader needs it to confirm its leadership.
            question.term = term.0;
        }
    }

    /// Answers a ReadIndex request immediately, if the leader holds a lease or forms a majority with the requester. A
    /// heartbeat round would prove that a majority still followed the leader after the read began. A request sent in
    /// this term already proves that its sender did. It proves nothing for other requests, which wait for their own
    /// rounds.
    fn read_index_answer(
        &self,
        question: &::raft::prelude::Message,
        asked_in: u64,
    ) -> Option<::raft::prelude::Message> {
        let raft = &self.raw.raft;
        let are_majority = || raft.prs().has_quorum(&[self.node.0, question.from].into_iter().collect());
        if asked_in != raft.term || !raft.commit_to_current_term() || !(self.lease().is_some() || are_majority()) {
            return None;
        }
        let mut answer = ::raft::prelude::Message {
            from: self.node.0,
            to: question.from,
            term: raft.term,
            index: raft.raft_log.committed,
            ..Default::default()
        };
        answer.set_msg_type(MessageType::MsgReadIndexResp);
        answer.set_entries(question.get_entries().to_vec().into());
        Some(answer)
    }

    /// Returns true if a ReadIndex request can currently succeed.
    pub(crate) fn can_read_index(&self) -> bool {
        match self.role() {
            Role::Leader => self.raw.raft.commit_to_current_term(),
            Role::Follower => self.leader().is_some(),
            Role::Candidate | Role::PreCandidate => false,
        }
    }

    pub(crate) fn transfer_leadership(&mut self, to: NodeId) {
        self.close_batch();
        self.raw.transfer_leader(to.0);
    }

    pub(crate) fn report_unreachable(&mut self, node: NodeId) {
        self.raw.report_unreachable(node.0);
    }

    /// Reports the result of a snapshot transfer to raft-rs.
    pub(crate) fn report_snapshot(&mut self, to: NodeId, complete: bool) {
        self.raw.raft.store().snapshot_requests().on_transfer_finished(to.0);
        let status = if complete { ::raft::SnapshotStatus::Finish } else { ::raft::SnapshotStatus::Failure };
        self.raw.report_snapshot(to.0, status);
    }

    /// Returns the next batch of work from raft-rs, if any.
    pub(crate) fn next_ready(&mut self) -> Result<Option<ReplicaReady>, Fatal> {
        self.close_batch();
        while let Some(ack) = self.leases.poll_delayed_ack() {
            self.step_message(ack);
        }
        self.raw.raft.msgs.extend(self.leases.poll_delayed_transfer());
        if !self.raw.has_ready() {
            self.notices.on_idle(&mut self.raw.raft, self.now);
        }
        if !self.raw.has_ready() {
            return Ok(None);
        }
        let mut ready = self.raw.ready();
        let number = ready.number();
        self.last_ready = number;
        let mut batch = LogBatch::new(self.group);
        if let Some(hard) = ready.hs() {
            let hard = HardState { term: Term(hard.term), vote: hard.vote, commit: LogIndex(hard.commit) };
            let before = self.raw.raft.store().hard_state();
            if (hard.term, hard.vote) != (before.term, before.vote) {
                self.vote_ready = number;
            }
            self.raw.mut_store().set_hard_state(hard);
        }
        // A commit index change alone is not persisted, since a restart recovers it from the applied index or the
        // group. The exception is a committed membership change: a node that forgot it could wait for the vote of a
        // node that is gone for good.
        let is_change =
            |entry: &::raft::prelude::Entry| entry.get_entry_type() != ::raft::prelude::EntryType::EntryNormal;
        if ready.must_sync() || ready.committed_entries().iter().any(is_change) {
            batch.hard_state = Some(self.raw.raft.store().hard_state());
        }
        let mut install = None;
        if !ready.snapshot().is_empty() {
            let metadata = ready.snapshot().get_metadata();
            let (index, term) = (metadata.index, metadata.term);
            self.raw.mut_store().reset((index, term));
            let index = LogIndex(index);
            batch.truncate_to = Some((index, Term(term)));
            install = Some(index);
            self.installing = Some(index);
            self.leases.on_membership_changed();
        }
        let entries = ready.take_entries();
        if !entries.is_empty() {
            batch.entries = entries.iter().map(convert::from_raft_entry).collect();
            self.raw.mut_store().append(entries);
        }
        let mut messages = ready.take_messages();
        messages.append(&mut ready.take_persisted_messages());
        let reads = ready.take_read_states().into_iter().map(|read| (read.request_ctx, LogIndex(read.index))).collect();
        let committed = ready.take_committed_entries();
        self.raw.advance_append_async(ready);

        let committed = committed.into_iter().map(|entry| self.decode_apply_item(entry)).collect::<Result<_, _>>()?;
        let appends = messages.iter().filter(|message| message.get_msg_type() == MessageType::MsgAppend);
        if let Some(entry) = appends.flat_map(|append| append.get_entries()).find(|entry| !convert::is_intact(entry)) {
            // Stop if an outgoing entry was corrupted in memory. Followers would reject it, and the group would stall
            // under this leader.
            RareBranch::EntryChanged.reached();
            let what = format!("entry {}@{} has changed in memory", entry.index, entry.term);
            return Err(Fatal::Log { group: self.group, what });
        }
        let (messages, waiting, snapshots) = self.partition_messages(messages);
        Ok(Some(ReplicaReady { number, messages, waiting, batch, install, committed, reads, snapshots }))
    }

    /// Splits messages into those to send now, those that wait for the disk, and snapshots.
    fn partition_messages(
        &mut self,
        messages: Vec<::raft::prelude::Message>,
    ) -> (Vec<OutgoingMessage>, Vec<OutgoingMessage>, Vec<OutgoingSnapshot>) {
        let (mut now, mut waiting, mut snapshots) = (Vec::new(), Vec::new(), Vec::new());
        // A sole voter wins its election before its own vote is durable. After a crash it could win the same term again
        // and write a different log, so its learners must not see the term until then.
        let term_is_durable = self.vote_ready <= self.durable_ready;
        let bytes_max = self.append_bytes_max;
        for message in messages.into_iter().flat_map(|message| message::split_append(message, bytes_max)) {
            let Some(message) = self.leases.send(&self.raw.raft, message::untag_read_index(message)) else { continue };
            self.notices.sent(&message);
            let kind = message.get_msg_type();
            let to = NodeId(message.to);
            let Ok(bytes) = message.write_to_bytes().map(Bytes::from) else { continue };
            if kind == MessageType::MsgSnapshot {
                match self.raw.raft.store().snapshot_requests().take(to.0) {
                    Some(source) => snapshots.push(OutgoingSnapshot { to, announcement: bytes, source }),
                    None => self.raw.report_snapshot(to.0, ::raft::SnapshotStatus::Failure),
                }
                continue;
            }
            let class = if commit_notice::is_commit_notice(&message) {
                TrafficClass::Log
            } else {
                message::traffic_class(kind)
            };
            let outgoing = OutgoingMessage { to, class, bytes };
            let binds = matches!(
                kind,
                MessageType::MsgAppendResponse | MessageType::MsgRequestVote | MessageType::MsgRequestVoteResponse
            );
            let speaks_as_leader = matches!(kind, MessageType::MsgAppend | MessageType::MsgHeartbeat);
            if binds || (speaks_as_leader && !term_is_durable) || self.leaving_voters().contains(&to) {
                waiting.push(outgoing);
            } else {
                now.push(outgoing);
            }
        }
        (now, waiting, snapshots)
    }

    fn decode_apply_item(&mut self, entry: ::raft::prelude::Entry) -> Result<ApplyItem, Fatal> {
        let (index, term) = (LogIndex(entry.index), Term(entry.term));
        let damaged = |what: &str| Fatal::Log { group: self.group, what: format!("entry {index}@{term}: {what}") };
        if !convert::is_intact(&entry) {
            return Err(damaged("checksum mismatch"));
        }
        let kind = match entry.get_entry_type() {
            EntryType::EntryNormal if entry.data.is_empty() => ItemKind::Empty,
            EntryType::EntryNormal => ItemKind::Record(entry.data),
            EntryType::EntryConfChange => return Err(damaged("a membership change in an unsupported format")),
            EntryType::EntryConfChangeV2 => {
                let mut change = ConfChangeV2::default();
                change.merge_from_bytes(&entry.data).map_err(|_| damaged("not a change of membership"))?;
                let Membership { voters, voters_outgoing: mut leaving, .. } = self.membership();
                leaving.retain(|node| !voters.contains(node));
                if !leaving.is_empty() {
                    self.leaving = (leaving, self.last_ready);
                }
                match self.raw.apply_conf_change(&change) {
                    Ok(state) => ItemKind::Membership(convert::membership(&state)),
                    // The membership change is invalid for the current membership. Every replica skips it in the same
                    // way.
                    Err(_) => ItemKind::Empty,
                }
            }
        };
        if matches!(kind, ItemKind::Membership(_)) {
            self.leases.on_membership_changed();
            let member = self.raw.raft.prs().get(self.node.0).is_some();
            if self.role() == Role::Leader && !member {
                // A leader that was removed from the group must step down. raft-rs would let it continue, and then fail
                // on its missing progress entry.
                RareBranch::LeaderRemoved.reached();
                let term = self.raw.raft.term;
                self.raw.raft.become_follower(term, ::raft::INVALID_ID);
            }
        }
        Ok(ApplyItem { index, term, kind })
    }

    /// Reports that everything up to `Ready` number `number` is durable.
    pub(crate) fn persisted(&mut self, number: u64) {
        self.durable_ready = self.durable_ready.max(number);
        self.raw.on_persist_ready(number);
    }

    /// Reports that the log is applied up to `index`.
    pub(crate) fn applied(&mut self, index: LogIndex) {
        if self.installing.is_some_and(|installing| installing <= index) {
            self.installing = None;
        }
        if index.0 > self.raw.raft.raft_log.applied {
            self.raw.advance_apply_to(index.0);
        }
    }

    /// Drops the log up to and including `index`, and returns that index and its term.
    pub(crate) fn compact_log_through(&mut self, index: LogIndex) -> Option<(LogIndex, Term)> {
        self.raw.mut_store().compact_through(index)
    }

    /// Returns the next follower that needs a snapshot. Answer with [`Replica::supply_snapshot`].
    pub(crate) fn next_snapshot_wanted(&mut self) -> Option<NodeId> {
        self.raw.raft.store().snapshot_requests().next_waiting_follower().map(NodeId)
    }

    /// Supplies the snapshot for a follower. If raft-rs still wants it, it appears in the next `Ready`.
    pub(crate) fn supply_snapshot(&mut self, to: NodeId, source: Option<SnapshotSource>) {
        if let Some(source) = source.filter(|_| self.role() == Role::Leader && self.is_member(to)) {
            self.raw.raft.store().snapshot_requests().supply_source(to.0, source);
            self.raw.raft.send_append(to.0);
        }
        self.raw.raft.store().snapshot_requests().discard_unused_source(to.0);
    }

    /// Returns, for each follower of this leader, the index after which it needs the log.
    pub(crate) fn follower_log_positions(&self) -> impl Iterator<Item = (NodeId, LogIndex)> {
        let others = self.raw.raft.prs().iter().filter(|(id, _)| self.role() == Role::Leader && **id != self.node.0);
        others.map(|(id, progress)| {
            let index = match progress.state {
                ProgressState::Replicate => progress.matched,
                ProgressState::Probe => progress.next_idx.saturating_sub(1),
                ProgressState::Snapshot => progress.pending_snapshot,
            };
            (NodeId(*id), LogIndex(index))
        })
    }

    /// Returns true if the commit index is ahead of this node's disk, which shows that the others can commit without
    /// it.
    pub(crate) fn commits_ahead_of_disk(&self) -> bool {
        self.raw.raft.raft_log.committed > self.raw.raft.raft_log.persisted
    }

    /// Sets whether this replica must not campaign, even on a leadership transfer.
    pub(crate) fn set_campaigning_disabled(&mut self, abstains: bool) {
        self.elections.abstains = abstains;
    }

    /// Returns why this replica campaigned or stepped down since the last call, if it did.
    pub(crate) fn take_election_cause(&mut self) -> Option<ElectionCause> {
        self.elections.cause.take()
    }
}
