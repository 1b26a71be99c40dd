//! What only the leader does: validate transactions, order them, answer when they are applied.
//!
//! A leader takes charge when it has applied everything from before its term, its own first entry included. Until then
//! requests are parked. From then on the order in which it proposes is the order of the log, for as long as it leads; when
//! it is deposed it forgets all of this, and the nodes that sent the requests ask the next leader. Members only are served:
//! a node that was removed keeps its certificate.

use super::Context;
use super::group::Group;
use super::leader_state::{Admission, Ask, Origin};
use crate::codec::{Answer, Command, CommitCommand, Forwarded, LogRecord, NodeMessage};
use crate::error::Fatal;
use crate::input::RequestId;
use crate::locks::Owner;
use crate::output::{Class, Notice, Output, Reply};
use crate::raft::{NotProposed, Replica};
use crate::rare::Rare;
use crate::request::{CommitRequest, MembershipChange, Refusal, Timestamp, TxnId};
use crate::state::{ApplyTask, Effect, Found};
use crate::status::Role;
use crate::txn::{Verdict, against_proposals, lookup_for, validate};
use crate::version::VERSION_2;
use rockpool_base::Time;
use rockpool_proto::{ClusterVersion, LogIndex, NodeId, Term};

/// Pairs that one step of the collection looks at.
const COLLECT_VERSIONS_PER_STEP: u32 = 4_096;

/// Leadership being handed over, for a request of this node's.
pub(super) struct Handover {
    request: RequestId,
    deadline: Time,
}

impl Group {
    /// Another node sends a request to this one as the leader of that term. Each sending is taken up once at most, whatever
    /// the network makes of it: so it is true for good when its sender is told that it was not.
    pub(super) fn take_sending(
        &mut self,
        context: &mut Context<'_>,
        origin: Origin,
        term: Term,
        wanted: Forwarded,
    ) -> Result<(), Fatal> {
        if origin.sending > 0 {
            let leads = self.replica.role() == Role::Leader && self.replica.term() == term;
            let Some(leader) = self.leader.as_mut().filter(|leader| leads && leader.term() == term) else {
                self.answer(context, origin, Answer::Again);
                return Ok(());
            };
            if !leader.note(origin) {
                return Ok(());
            }
        }
        self.lead(context, origin, wanted)
    }

    /// A request reached this node as the leader.
    pub(super) fn lead(&mut self, context: &mut Context<'_>, origin: Origin, wanted: Forwarded) -> Result<(), Fatal> {
        if let Some(answer) = self.serve(context, origin, wanted)? {
            self.answer(context, origin, answer);
        }
        Ok(())
    }

    /// Serves a request; the answer, unless it has to wait for one.
    fn serve(&mut self, context: &mut Context<'_>, origin: Origin, wanted: Forwarded) -> Result<Option<Answer>, Fatal> {
        let (leads, term, version) = (self.replica.role() == Role::Leader, self.replica.term(), self.version());
        let Some(leader) = self.leader.as_mut().filter(|leader| leads && leader.term() == term) else {
            return Ok(Some(Answer::Again));
        };
        let wanted = match leader.admit(&context.config.limits, origin, wanted) {
            Admission::Serve(wanted) => wanted,
            Admission::Parked => return Ok(None),
            Admission::NotTaken => return Ok(Some(origin.not_taken())),
        };
        if !self.replica.is_member(origin.node) {
            if wanted == Forwarded::Membership(MembershipChange::Remove(origin.node)) {
                return Ok(Some(Answer::Done));
            }
            let what = "a request of a node that is no member".to_owned();
            context.notice(Notice::BadMessage { from: origin.node, what });
            return Ok(Some(Answer::NotMember(origin.sending)));
        }
        match wanted {
            Forwarded::Commit(commit) => Ok(self.serve_commit(context, origin, commit, None)),
            Forwarded::Resolve { txn, read_timestamp } => Ok(self.serve_resolve(origin, txn, read_timestamp)),
            Forwarded::Membership(change) => Ok(self.wish_membership(origin, change)),
            Forwarded::Upgrade(version) => Ok(self.serve_upgrade(context, origin, version)),
            Forwarded::Collect { safe_point } => {
                let proposed = propose(&mut self.replica, version, Command::Collect { safe_point });
                Ok(self.wait_for_setting(origin, proposed))
            }
        }
    }

    /// The store has answered a question that this node asked as the leader of that term.
    pub(super) fn looked_up(&mut self, context: &mut Context<'_>, term: Term, found: Found) {
        let leads = self.replica.role() == Role::Leader && self.replica.term() == term;
        let leader = self.leader.as_mut().filter(|leader| leads && leader.term() == term);
        if let Some((origin, Forwarded::Commit(commit))) = leader.and_then(|leader| leader.take_looked_up())
            && let Some(answer) = self.serve_commit(context, origin, commit, Some(found))
        {
            self.answer(context, origin, answer);
        }
    }

    /// Validates from memory. A transaction that is too old for that comes here again, with what was `found` in the store.
    fn serve_commit(
        &mut self,
        context: &mut Context<'_>,
        origin: Origin,
        commit: CommitRequest,
        found: Option<Found>,
    ) -> Option<Answer> {
        let (Some(leader), Some(meta)) = (&mut self.leader, &self.meta) else { return Some(Answer::Again) };
        if leader.join(&commit.txn, origin, Ask::Commit) {
            return None;
        }
        let verdict = match found {
            Some(Found::Ended(outcome)) => return Some(Ask::Commit.answer(outcome)),
            Some(Found::Written(key)) => Verdict::Conflict(key),
            // Tasks are answered in order, so nothing was applied since.
            Some(Found::NothingUntil(last)) if last >= meta.last_commit => against_proposals(&self.window, &commit),
            Some(Found::NothingUntil(_) | Found::Unknown) => {
                Rare::TooOldToValidate.reached();
                return self.end_transaction(origin, commit.txn, commit.read_timestamp, Ask::CommitTooOld);
            }
            None if leader.batching.gathers(context.now.time, context.config.timing.gather_us) => Verdict::Wait,
            None => validate(&self.window, &commit),
        };
        match verdict {
            // Through the log: locks come and go, and no copy of the request may commit after a no.
            Verdict::Admitted if !leader.locks.admits(leader.term(), origin.node, origin.boot, &commit) => {
                self.end_transaction(origin, commit.txn, commit.read_timestamp, Ask::Commit)
            }
            Verdict::Admitted => {
                let wall_ms = self.clocks.now_ms(context.now);
                let Some(timestamp) = leader.timestamp(meta.last_commit, commit.read_timestamp, wall_ms) else {
                    return Some(Answer::Aborted);
                };
                let CommitRequest { txn, read_timestamp, writes, ticket, .. } = commit;
                let keys = writes.keys().cloned().collect();
                let command = Command::Commit(CommitCommand { txn, timestamp, read_timestamp, writes });
                if let Err(why) = propose(&mut self.replica, meta.version, command) {
                    return Some(not_proposed(origin, why));
                }
                self.window.propose(timestamp, keys);
                if let Some(ticket) = ticket {
                    leader
                        .locks
                        .committed(Owner { node: origin.node, boot: origin.boot, number: ticket.owner }, timestamp);
                }
                leader.batching.proposed(context.now.time, txn);
                leader.proposed(txn, Some(timestamp), origin, Ask::Commit);
                None
            }
            Verdict::Wait => (!leader.block(origin, commit)).then(|| origin.not_taken()),
            // Perhaps it is itself what stands there: an answer that got lost, and a request sent again.
            Verdict::Conflict(key) => Some(
                self.window
                    .committed(&commit.txn, commit.read_timestamp)
                    .map_or(Answer::Conflict(key), Answer::Committed),
            ),
            Verdict::TooOld => {
                Rare::ValidatedByVersions.reached();
                let task = ApplyTask::lookup(self.id, leader.term(), lookup_for(&commit));
                if !leader.look_up(origin, commit) {
                    return Some(origin.not_taken());
                }
                context.outputs.push_back(Output::Apply(task));
                None
            }
        }
    }

    /// What is not remembered goes through the log: applying it finds the record, if there is one.
    fn serve_resolve(&mut self, origin: Origin, txn: TxnId, read_timestamp: Timestamp) -> Option<Answer> {
        match self.window.committed(&txn, read_timestamp) {
            Some(timestamp) => Some(Answer::Committed(timestamp)),
            None => self.end_transaction(origin, txn, read_timestamp, Ask::Resolve),
        }
    }

    /// Ends a transaction, unless it has ended.
    fn end_transaction(&mut self, origin: Origin, txn: TxnId, read_timestamp: Timestamp, ask: Ask) -> Option<Answer> {
        let version = self.version();
        let leader = self.leader.as_mut()?;
        if leader.join(&txn, origin, ask) {
            return None;
        }
        match propose(&mut self.replica, version, Command::Resolve { txn, read_timestamp }) {
            Ok(_) => {
                leader.proposed(txn, None, origin, ask);
                None
            }
            Err(why) => Some(not_proposed(origin, why)),
        }
    }

    /// Commands were applied: whoever waits for them hears of it, if this node leads.
    pub(super) fn effects(&mut self, context: &mut Context<'_>, effects: Vec<(LogIndex, Effect)>) -> Result<(), Fatal> {
        for (index, effect) in effects {
            let Some(leader) = &mut self.leader else { return Ok(()) };
            for (origin, answer) in leader.applied(index, &effect) {
                self.answer(context, origin, answer);
            }
        }
        let Some(leader) = &mut self.leader else { return Ok(()) };
        if !leader.has_proposals() {
            // What was proposed in vain stands against nobody any more.
            self.window.drop_proposals();
        }
        for (origin, wanted) in leader.take_blocked(context.now.time) {
            self.lead(context, origin, wanted)?;
        }
        Ok(())
    }

    /// Goes on with what lies behind the safe point: a step in the log per tick at most, since transactions wait while one
    /// is applied.
    pub(super) fn step_collection(&mut self) {
        let wanted = self.meta.as_ref().is_some_and(|meta| meta.collect_from.is_some());
        let version = self.version();
        if let Some(leader) = self.leader.as_mut().filter(|leader| wanted && leader.in_charge() && !leader.collecting) {
            let step = Command::CollectStep { versions_max: COLLECT_VERSIONS_PER_STEP };
            leader.collecting = propose(&mut self.replica, version, step).is_ok();
        }
    }

    /// Takes charge once everything from before this term is applied.
    pub(super) fn take_charge(&mut self, context: &mut Context<'_>) -> Result<(), Fatal> {
        let ready = self.replica.leads_and_applied_its_term();
        let Some(leader) = self.leader.as_mut().filter(|leader| ready && !leader.in_charge()) else { return Ok(()) };
        for (origin, wanted) in leader.take_charge() {
            self.lead(context, origin, wanted)?;
        }
        Ok(())
    }

    /// Answers whoever asked, here or elsewhere.
    pub(super) fn answer(&mut self, context: &mut Context<'_>, origin: Origin, answer: Answer) {
        let answer = match answer {
            Answer::NotNow(_) if self.version() < VERSION_2 => Answer::Again,
            Answer::NotMember(_) if self.version() < VERSION_2 => return,
            answer => answer,
        };
        if origin.node != self.node {
            self.replica.tell_commit(origin.node);
            let reply = NodeMessage::ForwardReply { boot: origin.boot, id: origin.id, answer };
            context.send(self.id, origin.node, Class::Log, reply);
        } else if origin.boot == context.boot {
            self.answered(context, origin.id, answer);
        }
    }

    /// A request to hand leadership over.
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
            None => self.best_follower(),
        };
        let Some(target) = target.filter(|target| *target != self.node) else {
            return context.reply(request, Reply::Refused(Refusal::NotVoter));
        };
        if let Some(before) = self.handover.take() {
            context.reply(before.request, Reply::Refused(Refusal::Overloaded));
        }
        let timing = &context.config.timing;
        let patience_us = timing.tick_us * timing.election_ticks_max as u64 * 2;
        self.handover = Some(Handover { request, deadline: context.now.time.plus_us(patience_us) });
        self.replica.transfer_leadership(target);
    }

    /// The voter that would lose the least as the leader.
    pub(super) fn best_follower(&self) -> Option<NodeId> {
        let voters = self.replica.membership().voters;
        let followers = self.replica.followers();
        let able = followers.iter().filter(|follower| voters.contains(&follower.node) && follower.recently_active);
        able.max_by_key(|follower| follower.matched).map(|follower| follower.node)
    }

    /// Somebody else leads now.
    pub(super) fn finish_handover(&mut self, context: &mut Context<'_>) {
        let gone = self.replica.role() != Role::Leader && self.replica.leader().is_some_and(|node| node != self.node);
        if gone && let Some(handover) = self.handover.take() {
            context.reply(handover.request, Reply::Done);
        }
    }

    /// Nobody took over.
    pub(super) fn tick_handover(&mut self, context: &mut Context<'_>) {
        if let Some(handover) = self.handover.take_if(|handover| handover.deadline <= context.now.time) {
            context.reply(handover.request, Reply::Refused(Refusal::NoLeader));
        }
    }
}

/// Puts a command into the log of a cluster of that version, unless it came with a later one.
pub(super) fn propose(
    replica: &mut Replica,
    version: ClusterVersion,
    command: Command,
) -> Result<LogIndex, NotProposed> {
    if command.since() > version {
        return Err(NotProposed::NotYet);
    }
    replica.propose(LogRecord { commands: vec![command] }.encode())
}

/// The answer to a request that the log does not take.
pub(super) fn not_proposed(origin: Origin, why: NotProposed) -> Answer {
    match why {
        NotProposed::NotNow => Answer::NotNow(origin.sending),
        NotProposed::Full => origin.not_taken(),
        NotProposed::NotYet => Answer::Refused(Refusal::NotYet),
    }
}
