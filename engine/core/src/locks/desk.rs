//! The transactions of this node that have to do with locks, as the leader is told of them.
//!
//! A call is sent until it is answered; the leader knows a copy by its step. Every few ticks the leader hears who is still
//! there, and once more who has ended. What gets lost all the same, or comes back to life by a late copy, the leader frees
//! when it has heard nothing of it for a while.

use super::{BEAT_TICKS, OWNERS_MAX, RESEND_TICKS, SILENCE_TICKS};
use crate::codec::{LockAnswer, LockBody};
use crate::input::RequestId;
use crate::request::{LockCall, LockDenial, LockOutcome};
use rockpool_proto::LogIndex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

struct Open {
    request: RequestId,
    call: LockCall,
    /// When it last had a leader to go to.
    sent_at_tick: u64,
}

/// Calls that wait for an answer, and owners that live.
#[derive(Default)]
pub(crate) struct Desk {
    alive: BTreeSet<u64>,
    calls: BTreeMap<u64, Open>,
    unsent: BTreeSet<u64>,
    /// Answers whose index is not applied here yet.
    early: BTreeMap<u64, LockAnswer>,
    /// Owners whose commit is under way.
    committing: BTreeMap<RequestId, u64>,
    /// Owners that ended since the last beat; the leader was told of the first `ends_told`.
    ended: Vec<u64>,
    ends_told: usize,
    beat_due: bool,
    ticks: u64,
    replies: VecDeque<(RequestId, LockOutcome)>,
}

impl Desk {
    /// Takes a call on, in the place of its owner's last one.
    pub(crate) fn call(&mut self, request: RequestId, call: LockCall) {
        let (owner, _) = call.name();
        self.close(owner, LockOutcome::Denied(LockDenial::Lost));
        if self.alive.len().max(self.calls.len()) >= OWNERS_MAX && !self.alive.contains(&owner) {
            return self.replies.push_back((request, LockOutcome::Denied(LockDenial::Full)));
        }
        if matches!(call, LockCall::Step(_)) {
            self.alive.insert(owner);
        }
        self.calls.insert(owner, Open { request, call, sent_at_tick: self.ticks });
        self.unsent.insert(owner);
    }

    /// An owner has ended without a commit that took effect.
    pub(crate) fn end(&mut self, owner: u64) {
        self.close(owner, LockOutcome::Denied(LockDenial::Lost));
        self.committing.retain(|_, committing| *committing != owner);
        if self.alive.remove(&owner) && self.ended.len() < OWNERS_MAX {
            self.ended.push(owner);
        }
    }

    /// An owner's commit is on its way.
    pub(crate) fn commits(&mut self, request: RequestId, owner: u64) {
        if self.alive.contains(&owner) {
            self.committing.insert(request, owner);
        }
    }

    /// A commit was answered. If it took effect the leader has freed its locks, and need not be told before the next beat.
    pub(crate) fn commit_ended(&mut self, request: RequestId, took_effect: bool) {
        let Some(owner) = self.committing.remove(&request) else { return };
        let all_told = self.ends_told == self.ended.len();
        self.end(owner);
        if took_effect && all_told {
            self.ends_told = self.ended.len();
        }
    }

    /// Another leads, or nobody: what the last one said counts no more.
    pub(crate) fn leader_changed(&mut self) {
        self.early.clear();
        self.unsent = self.calls.keys().copied().collect();
    }

    pub(crate) fn tick(&mut self) {
        self.ticks += 1;
        self.beat_due |= self.ticks.is_multiple_of(BEAT_TICKS) && !(self.alive.is_empty() && self.ended.is_empty());
        let ages = self.calls.iter().map(|(owner, open)| (*owner, self.ticks - open.sent_at_tick));
        for (owner, age) in ages.filter(|(_, age)| *age >= RESEND_TICKS).collect::<Vec<_>>() {
            self.unsent.insert(owner);
            if age > SILENCE_TICKS {
                self.close(owner, LockOutcome::Denied(LockDenial::Lost));
            }
        }
    }

    /// The next thing to tell the leader. There must be one.
    pub(crate) fn next_message(&mut self) -> Option<LockBody> {
        if self.ends_told < self.ended.len() {
            let from = std::mem::replace(&mut self.ends_told, self.ended.len());
            return Some(LockBody::Beat { alive: Vec::new(), ended: self.ended[from..].to_vec() });
        }
        if std::mem::take(&mut self.beat_due) {
            self.ends_told = 0;
            let alive = self.alive.iter().copied().collect();
            return Some(LockBody::Beat { alive, ended: std::mem::take(&mut self.ended) });
        }
        let open = self.calls.get_mut(&self.unsent.pop_first()?)?;
        open.sent_at_tick = self.ticks;
        Some(LockBody::Call(open.call.clone()))
    }

    /// The leader answered.
    pub(crate) fn answered(&mut self, answer: LockAnswer) {
        if self.calls.get(&answer.owner).is_some_and(|open| open.call.name() == (answer.owner, answer.step)) {
            self.early.entry(answer.owner).or_insert(answer);
        }
    }

    /// The next reply that is due, now that so much is applied.
    pub(crate) fn next_reply(&mut self, applied: LogIndex) -> Option<(RequestId, LockOutcome)> {
        let due = self.early.values().find(|answer| answer.index <= applied).map(|answer| answer.owner);
        if let Some(answer) = due.and_then(|owner| self.early.remove(&owner)) {
            self.close(answer.owner, answer.outcome);
        }
        self.replies.pop_front()
    }

    fn close(&mut self, owner: u64, outcome: LockOutcome) {
        self.unsent.remove(&owner);
        self.early.remove(&owner);
        self.replies.extend(self.calls.remove(&owner).map(|open| (open.request, outcome)));
    }
}
