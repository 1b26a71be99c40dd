//! Routes row lock messages between a replica's `LockClient` and the leader's `LockTable`.
//!
//! A commit releases its locks when it is proposed. The next holder is notified only once that commit is applied, both
//! on the leader and on the holder's own node, so that it sees the updated row. Every answer that reflects the
//! lock table also waits until the leader has confirmed that it still leads.

use super::Context;
use super::group::Group;
use crate::codec::{LockAnswer, LockBody, LockMessage, NodeMessage};
use crate::input::RequestId;
use crate::locks::LockOwnerId;
use crate::output::{Reply, TrafficClass};
use crate::request::{LockCall, LockDenial, LockOutcome, Timestamp};
use crate::version::VERSION_2;
use rockpool_proto::{LogIndex, NodeId};

impl Group {
    /// Handles a lock call from one of this node's transactions.
    pub(super) fn lock(&mut self, context: &mut Context<'_>, request: RequestId, call: LockCall) {
        if self.version() < VERSION_2 {
            let outcome = LockOutcome::Denied(LockDenial::NotYet);
            return context.reply(request, Reply::Lock { outcome, read_timestamp: self.last_commit() });
        }
        self.lock_client.call(request, call);
    }

    pub(super) fn tick_locks(&mut self) {
        self.lock_client.tick();
        if let Some(leader) = &mut self.leader {
            leader.locks.tick();
        }
    }

    /// Handles a lock message from any node, including this one.
    pub(super) fn handle_lock_message(&mut self, context: &mut Context<'_>, node: NodeId, message: LockMessage) {
        let LockMessage { boot, term, body } = message;
        if term != self.replica.term() {
            return;
        }
        let owner = |number| LockOwnerId { node, boot, number };
        match (body, self.leader.as_mut().filter(|leader| leader.term() == term)) {
            (LockBody::Answer(answer), _) if boot == context.boot && self.replica.leader() == Some(node) => {
                self.lock_client.answered(answer);
            }
            (LockBody::Heartbeat { alive, ended }, Some(leader)) if self.replica.is_member(node) => {
                alive.into_iter().for_each(|number| leader.locks.record_heartbeat(owner(number)));
                ended.into_iter().for_each(|number| leader.locks.end(owner(number)));
            }
            (LockBody::Call(call), Some(leader)) => {
                let (number, step) = call.owner_and_step();
                let answer = |outcome| LockAnswer { owner: number, step, index: LogIndex(0), outcome };
                let denial = match call {
                    _ if !self.replica.is_member(node) => LockDenial::Lost,
                    LockCall::List { .. } => {
                        let listing = answer(LockOutcome::Listed(leader.locks.list()));
                        return leader.lock_answers.push(owner(number), listing);
                    }
                    LockCall::Step(request) if request.ticket.is_some_and(|ticket| ticket.term != term) => {
                        LockDenial::Lost
                    }
                    LockCall::Step(request) => match leader.locks.step(owner(number), request, context.now.wall_ms) {
                        Ok(()) => return,
                        Err(denial) => denial,
                    },
                };
                // Deny the lock request at once. Such a denial says nothing about other transactions, so even a deposed
                // leader may send it.
                self.send_lock_message(context, node, boot, LockBody::Answer(answer(LockOutcome::Denied(denial))));
            }
            _ => {}
        }
    }

    /// Sends the lock client's pending messages to the leader.
    pub(super) fn send_lock_calls(&mut self, context: &mut Context<'_>) {
        while let Some(leader) = self.replica.leader()
            && let Some(body) = self.lock_client.next_message()
        {
            self.send_lock_message(context, leader, context.boot, body);
        }
    }

    /// Delivers the lock answers that are ready, both as leader and to local transactions.
    pub(super) fn answer_lock_calls(&mut self, context: &mut Context<'_>) {
        for (owner, answer) in self.due_lock_answers() {
            if owner.node != self.node && answer.index > LogIndex(0) {
                self.replica.send_commit_index(owner.node);
            }
            self.send_lock_message(context, owner.node, owner.boot, LockBody::Answer(answer));
        }
        while let Some((request, reply)) = self.lock_client.next_reply(self.applied_index(), self.last_commit()) {
            context.reply(request, reply);
        }
    }

    fn due_lock_answers(&mut self) -> Vec<(LockOwnerId, LockAnswer)> {
        let (applied, window) = (self.applied_index(), &self.window);
        // Answer no lock requests until the new leader has applied earlier terms. Before that, its validation window
        // lacks its predecessor's commits.
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.is_serving()) else { return Vec::new() };
        loop {
            let mut proposed = false;
            let written = |key: &[u8], since| {
                proposed |= window.key_proposed_since(key, since);
                proposed |= window.publishing.may_write(key, since);
                proposed
                    || !window.reaches(since)
                    || window.key_applied_since(key, since)
                    || window.published.may_write(key, since)
            };
            let Some((owner, step, ended)) = leader.locks.next_finished_request(leader.term(), written) else { break };
            let index = match &ended {
                Ok(grant) if proposed || grant.waited => self.replica.last_proposed_index(),
                Ok(grant) if grant.changed => applied,
                _ => LogIndex(0),
            };
            let outcome = ended.map_or_else(LockOutcome::Denied, LockOutcome::Granted);
            leader.lock_answers.push(owner, LockAnswer { owner: owner.number, step, index, outcome });
        }
        if self.replica.lease().is_some() {
            leader.lock_answers.confirm_by_lease();
        } else if let Some(round) = leader.lock_answers.start_round(leader.term()) {
            self.replica.read_index(round);
        }
        leader.lock_answers.take_due(applied)
    }

    fn send_lock_message(&mut self, context: &mut Context<'_>, to: NodeId, boot: u64, body: LockBody) {
        // Lock heartbeats must not queue behind a large commit.
        let urgent = matches!(&body, LockBody::Heartbeat { alive, .. } if !alive.is_empty());
        let message = LockMessage { boot, term: self.replica.term(), body };
        if to == self.node {
            return self.handle_lock_message(context, to, message);
        }
        context.send(
            self.id,
            to,
            if urgent { TrafficClass::Urgent } else { TrafficClass::Log },
            NodeMessage::Lock(Box::new(message)),
        );
    }

    fn last_commit(&self) -> Timestamp {
        self.meta.as_ref().map_or(Timestamp::ZERO, |meta| meta.last_commit)
    }
}
