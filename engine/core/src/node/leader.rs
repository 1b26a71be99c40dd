//! The leader's request handling: validates transactions, proposes them, and answers once they are applied.
//!
//! A new leader starts serving once it has applied all entries from earlier terms and its own first entry. Until then
//! requests are queued. From then on, proposal order is log order for as long as it leads. A deposed leader drops all
//! this state, and the senders retry at the next leader. Only group members are served, since a removed node still has
//! a valid certificate.

use super::Context;
use super::group::Group;
use super::leader_state::{Admission, RequestKind, RequestOrigin};
use crate::codec::{Command, ForwardedRequest, LeaderAnswer, LogRecord, NodeMessage, encode_commit_record};
use crate::error::Fatal;
use crate::input::RequestId;
use crate::locks::LockOwnerId;
use crate::output::{Notice, Output, Reply, TrafficClass};
use crate::raft::{ProposeError, Replica};
use crate::rare_branches::RareBranch;
use crate::request::{CommitRequest, MembershipChange, Refusal, Timestamp, TxnId};
use crate::state::{ApplyTask, CommandEffect, LookupResult};
use crate::status::Role;
use crate::txn::{ValidationResult, build_validation_lookup, validate, validate_against_proposals};
use crate::version::VERSION_2;
use rockpool_base::Time;
use rockpool_proto::{ClusterVersion, LogIndex, NodeId, Term};
use std::sync::Arc;

/// The number of pairs that one garbage collection step examines.
const COLLECT_VERSIONS_PER_STEP: u32 = 4_096;

/// A leadership transfer in progress, requested on this node.
pub(super) struct LeadershipTransfer {
    request: RequestId,
    deadline: Time,
}

impl Group {
    /// Handles a request that another node forwarded to the leader of `term`. Each send attempt is processed at most
    /// once, even if the network duplicates it, so a rejection is final.
    pub(super) fn serve_forwarded_request(
        &mut self,
        context: &mut Context<'_>,
        origin: RequestOrigin,
        term: Term,
        wanted: ForwardedRequest,
    ) -> Result<(), Fatal> {
        if origin.sending > 0 {
            let leads = self.replica.role() == Role::Leader && self.replica.term() == term;
            let Some(leader) = self.leader.as_mut().filter(|leader| leads && leader.term() == term) else {
                self.answer(context, origin, LeaderAnswer::Again);
                return Ok(());
            };
            if !leader.record_attempt(origin) {
                return Ok(());
            }
        }
        self.serve_and_answer(context, origin, wanted)
    }

    /// Serves a request as leader and sends the answer if it is ready.
    pub(super) fn serve_and_answer(
        &mut self,
        context: &mut Context<'_>,
        origin: RequestOrigin,
        wanted: ForwardedRequest,
    ) -> Result<(), Fatal> {
        if let Some(answer) = self.serve_request(context, origin, wanted)? {
            self.answer(context, origin, answer);
        }
        Ok(())
    }

    /// Serves a request. Returns the answer, or `None` if it is deferred.
    fn serve_request(
        &mut self,
        context: &mut Context<'_>,
        origin: RequestOrigin,
        wanted: ForwardedRequest,
    ) -> Result<Option<LeaderAnswer>, Fatal> {
        let (leads, term, version) = (self.replica.role() == Role::Leader, self.replica.term(), self.version());
        let Some(leader) = self.leader.as_mut().filter(|leader| leads && leader.term() == term) else {
            return Ok(Some(LeaderAnswer::Again));
        };
        let wanted = match leader.admit_request(&context.config.limits, origin, wanted) {
            Admission::Serve(wanted) => wanted,
            Admission::Parked => return Ok(None),
            Admission::NotTaken => return Ok(Some(origin.rejection())),
        };
        if !self.replica.is_member(origin.node) {
            if wanted == ForwardedRequest::Membership(MembershipChange::Remove(origin.node)) {
                return Ok(Some(LeaderAnswer::Done));
            }
            let what = "a request from a node that is not a member".to_owned();
            context.emit_notice(Notice::BadMessage { from: origin.node, what });
            return Ok(Some(LeaderAnswer::NotMember(origin.sending)));
        }
        match wanted {
            ForwardedRequest::Commit(commit) => Ok(self.serve_commit(context, origin, commit, None)),
            ForwardedRequest::Stage(stage) => Ok(self.serve_stage(origin, stage)),
            ForwardedRequest::Publish(publish) => Ok(self.serve_publish(context, origin, publish)),
            ForwardedRequest::Resolve { txn, read_timestamp } => {
                Ok(self.serve_outcome_query(origin, txn, read_timestamp))
            }
            ForwardedRequest::Membership(change) => Ok(self.request_membership_change(origin, change)),
            ForwardedRequest::Upgrade(version) => Ok(self.serve_upgrade(context, origin, version)),
            ForwardedRequest::DropRanges(ranges) => {
                // The safe point only advances, so the check still holds when the command is applied.
                if self.meta.as_ref().is_none_or(|meta| meta.safe_point < ranges.unused_since()) {
                    return Ok(Some(LeaderAnswer::Refused(Refusal::NotYet)));
                }
                let proposed = propose_if_supported(&mut self.replica, version, Command::DropRanges(ranges));
                Ok(self.wait_until_applied(origin, proposed))
            }
            ForwardedRequest::Collect { safe_point } => {
                let proposed = propose_if_supported(&mut self.replica, version, Command::Collect { safe_point });
                Ok(self.wait_until_applied(origin, proposed))
            }
        }
    }

    /// Resumes validating a commit with the result of a store lookup that this node started as leader of `term`.
    pub(super) fn on_lookup_result(&mut self, context: &mut Context<'_>, term: Term, found: LookupResult) {
        let leads = self.replica.role() == Role::Leader && self.replica.term() == term;
        let leader = self.leader.as_mut().filter(|leader| leads && leader.term() == term);
        if let Some((origin, ForwardedRequest::Commit(commit))) = leader.and_then(|leader| leader.take_pending_lookup())
            && let Some(answer) = self.serve_commit(context, origin, commit, Some(found))
        {
            self.answer(context, origin, answer);
        }
    }

    /// Validates a commit against the in-memory window and proposes it. If the transaction is older than the window,
    /// starts a store lookup and is called again with the result in `found`.
    fn serve_commit(
        &mut self,
        context: &mut Context<'_>,
        origin: RequestOrigin,
        commit: Arc<CommitRequest>,
        found: Option<LookupResult>,
    ) -> Option<LeaderAnswer> {
        let (Some(leader), Some(meta)) = (&mut self.leader, &self.meta) else { return Some(LeaderAnswer::Again) };
        if leader.add_waiter_if_proposed(&commit.txn, origin, RequestKind::Commit) {
            return None;
        }
        let verdict = match found {
            Some(LookupResult::Ended(outcome)) => return Some(RequestKind::Commit.answer(outcome)),
            Some(LookupResult::Written(key)) => ValidationResult::Conflict(key),
            // The store lookup found no conflict up to the last applied commit. Apply tasks complete in order, so
            // nothing was applied after the lookup.
            Some(LookupResult::NothingUntil(last)) if last >= meta.last_commit => {
                validate_against_proposals(&self.window, &commit)
            }
            Some(LookupResult::NothingUntil(_) | LookupResult::Unknown) => {
                RareBranch::TooOldToValidate.reached();
                return self.propose_abort(origin, commit.txn, commit.read_timestamp, RequestKind::CommitTooOld);
            }
            None if leader.batching.should_wait(context.now.time, context.config.timing.gather_us) => {
                ValidationResult::Wait
            }
            None => validate(&self.window, &commit),
        };
        match verdict {
            // The row locks forbid this commit. Abort it through the log, because locks change over time and no
            // duplicate of the request may commit after this rejection.
            ValidationResult::Admitted if !leader.locks.admits(leader.term(), origin.node, origin.boot, &commit) => {
                self.propose_abort(origin, commit.txn, commit.read_timestamp, RequestKind::Commit)
            }
            ValidationResult::Admitted => {
                let wall_ms = self.clocks.timestamp_ms(context.now);
                let Some(timestamp) = leader.timestamp(meta.last_commit, commit.read_timestamp, wall_ms) else {
                    return Some(LeaderAnswer::Aborted);
                };
                if meta.version < Command::COMMITS_FROM {
                    return Some(propose_error_answer(origin, ProposeError::NotYet));
                }
                let (txn, ticket, keys) = (commit.txn, commit.ticket, commit.writes.keys().cloned().collect());
                if let Err(why) = self.replica.propose_in_batch(encode_commit_record(&commit, timestamp)) {
                    return Some(propose_error_answer(origin, why));
                }
                self.window.add_proposed_commit(timestamp, keys);
                if let Some(ticket) = ticket {
                    leader.locks.committed(
                        LockOwnerId { node: origin.node, boot: origin.boot, number: ticket.owner },
                        timestamp,
                    );
                }
                leader.batching.proposed(context.now.time, txn);
                leader.proposed(txn, Some(timestamp), origin, RequestKind::Commit);
                None
            }
            ValidationResult::Wait => {
                (!leader.queue_blocked(origin, ForwardedRequest::Commit(commit))).then(|| origin.rejection())
            }
            // The conflicting write may be this transaction's own, if the answer was lost and the request resent.
            ValidationResult::Conflict(key) => Some(
                self.window
                    .committed(&commit.txn, commit.read_timestamp)
                    .map_or(LeaderAnswer::Conflict(key), LeaderAnswer::Committed),
            ),
            ValidationResult::TooOld => {
                RareBranch::ValidatedByVersions.reached();
                let task = ApplyTask::validation_lookup(self.id, leader.term(), build_validation_lookup(&commit));
                if !leader.queue_for_store_lookup(origin, commit) {
                    return Some(origin.rejection());
                }
                context.outputs.push_back(Output::Apply(task));
                None
            }
        }
    }

    /// Answers an outcome query from memory if possible. Otherwise proposes a `Resolve`, which finds any stored outcome
    /// when it is applied.
    fn serve_outcome_query(
        &mut self,
        origin: RequestOrigin,
        txn: TxnId,
        read_timestamp: Timestamp,
    ) -> Option<LeaderAnswer> {
        match self.window.committed(&txn, read_timestamp) {
            Some(timestamp) => Some(LeaderAnswer::Committed(timestamp)),
            None => self.propose_abort(origin, txn, read_timestamp, RequestKind::Resolve),
        }
    }

    /// Proposes to abort a transaction, which has no effect if it already has an outcome.
    pub(super) fn propose_abort(
        &mut self,
        origin: RequestOrigin,
        txn: TxnId,
        read_timestamp: Timestamp,
        ask: RequestKind,
    ) -> Option<LeaderAnswer> {
        let version = self.version();
        let leader = self.leader.as_mut()?;
        if leader.add_waiter_if_proposed(&txn, origin, ask) {
            return None;
        }
        match propose_if_supported(&mut self.replica, version, Command::Resolve { txn, read_timestamp }) {
            Ok(_) => {
                leader.proposed(txn, None, origin, ask);
                None
            }
            Err(why) => Some(propose_error_answer(origin, why)),
        }
    }

    /// Answers the requests that waited for the commands just applied, if this node is the leader.
    pub(super) fn answer_applied_requests(
        &mut self,
        context: &mut Context<'_>,
        effects: Vec<(LogIndex, CommandEffect)>,
    ) -> Result<(), Fatal> {
        for (index, effect) in effects {
            let Some(leader) = &mut self.leader else { return Ok(()) };
            for (origin, answer) in leader.applied(index, &effect) {
                self.answer(context, origin, answer);
            }
        }
        let Some(leader) = &mut self.leader else { return Ok(()) };
        if !leader.has_proposals() {
            // Proposals that did not commit must no longer block other transactions.
            self.window.drop_proposals();
        }
        for (origin, wanted) in leader.take_blocked_commits(context.now.time) {
            self.serve_and_answer(context, origin, wanted)?;
        }
        Ok(())
    }

    /// Proposes the next garbage collection step. There is at most one step per tick, since transactions wait while a
    /// step is applied.
    pub(super) fn propose_gc_step(&mut self) {
        let wanted = self.meta.as_ref().is_some_and(|meta| meta.collect_from.is_some());
        let version = self.version();
        if let Some(leader) = self.leader.as_mut().filter(|leader| wanted && leader.is_serving() && !leader.collecting)
        {
            let step = Command::CollectStep { versions_max: COLLECT_VERSIONS_PER_STEP };
            leader.collecting = propose_if_supported(&mut self.replica, version, step).is_ok();
        }
    }

    /// Starts serving requests once all entries from earlier terms are applied.
    pub(super) fn start_serving(&mut self, context: &mut Context<'_>) -> Result<(), Fatal> {
        let ready = self.replica.leads_and_applied_its_term();
        let Some(leader) = self.leader.as_mut().filter(|leader| ready && !leader.is_serving()) else { return Ok(()) };
        for (origin, wanted) in leader.start_serving() {
            self.serve_and_answer(context, origin, wanted)?;
        }
        Ok(())
    }

    /// Delivers an answer to the requester, locally or over the network.
    pub(super) fn answer(&mut self, context: &mut Context<'_>, origin: RequestOrigin, answer: LeaderAnswer) {
        let answer = match answer {
            LeaderAnswer::NotNow(_) if self.version() < VERSION_2 => LeaderAnswer::Again,
            LeaderAnswer::NotMember(_) if self.version() < VERSION_2 => return,
            answer => answer,
        };
        if origin.node != self.node {
            self.replica.send_commit_index(origin.node);
            let reply = NodeMessage::ForwardReply { boot: origin.boot, id: origin.id, answer };
            context.send(self.id, origin.node, TrafficClass::Log, reply);
        } else if origin.boot == context.boot {
            self.answered(context, origin.id, answer);
        }
    }

    /// Handles a request to transfer leadership.
    pub(super) fn transfer_leadership(&mut self, context: &mut Context<'_>, request: RequestId, to: Option<NodeId>) {
        if self.replica.role() != Role::Leader {
            let reply = match self.replica.leader() {
                Some(_) => Reply::Done,
                None => Reply::Refused(Refusal::NotLeader),
            };
            return context.reply(request, reply);
        }
        let target = match to {
            Some(to) => self.replica.membership().voters.contains(&to).then_some(to),
            None => self.most_up_to_date_follower(),
        };
        let Some(target) = target.filter(|target| *target != self.node) else {
            return context.reply(request, Reply::Refused(Refusal::NotVoter));
        };
        if let Some(before) = self.handover.take() {
            context.reply(before.request, Reply::Refused(Refusal::Overloaded));
        }
        let timing = &context.config.timing;
        let timeout_us = timing.tick_us * timing.election_ticks_max as u64 * 2;
        self.handover = Some(LeadershipTransfer { request, deadline: context.now.time.plus_us(timeout_us) });
        self.replica.transfer_leadership(target);
    }

    /// Returns the recently active voter with the longest log.
    pub(super) fn most_up_to_date_follower(&self) -> Option<NodeId> {
        let voters = self.replica.membership().voters;
        let followers = self.replica.follower_statuses();
        let able = followers.iter().filter(|follower| voters.contains(&follower.node) && follower.recently_active);
        able.max_by_key(|follower| follower.matched).map(|follower| follower.node)
    }

    /// Completes a pending leadership transfer once another node leads.
    pub(super) fn finish_leadership_transfer(&mut self, context: &mut Context<'_>) {
        let gone = self.replica.role() != Role::Leader && self.replica.leader().is_some_and(|node| node != self.node);
        if gone && let Some(handover) = self.handover.take() {
            context.reply(handover.request, Reply::Done);
        }
    }

    /// Fails a leadership transfer that has passed its deadline.
    pub(super) fn expire_leadership_transfer(&mut self, context: &mut Context<'_>) {
        if let Some(handover) = self.handover.take_if(|handover| handover.deadline <= context.now.time) {
            context.reply(handover.request, Reply::Refused(Refusal::NoLeader));
        }
    }
}

/// Proposes a command, unless it needs a later cluster version than `version`.
pub(super) fn propose_if_supported(
    replica: &mut Replica,
    version: ClusterVersion,
    command: Command,
) -> Result<LogIndex, ProposeError> {
    if command.min_version() > version {
        return Err(ProposeError::NotYet);
    }
    replica.propose(LogRecord { commands: vec![command] }.encode())
}

/// Returns the answer for a request that could not be proposed.
pub(super) fn propose_error_answer(origin: RequestOrigin, why: ProposeError) -> LeaderAnswer {
    match why {
        ProposeError::NotNow => LeaderAnswer::NotNow(origin.sending),
        ProposeError::Full => origin.rejection(),
        ProposeError::NotYet => LeaderAnswer::Refused(Refusal::NotYet),
    }
}
