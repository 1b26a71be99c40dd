//! What a leader remembers of the requests that it serves, from its election until it is deposed.
//!
//! ```text
//!   admit ─┬─► parked    until it is in charge
//!          └─► served ─┬─► blocked   while a proposal stands against it; served again when that is applied
//!                      ├─► looked up while the store is asked, if it is older than the window
//!                      └─► proposed  in the log; answered when applied
//! ```
//!
//! It decides nothing about the log or the state: the group does that, and notes here what came of it. The queues are
//! bounded together with the proposals.

use super::batching::Batching;
use super::sendings::Sendings;
use crate::codec::{Answer, Forwarded, LockAnswer};
use crate::config::NodeLimits;
use crate::locks::{LockTable, Owner};
use crate::rare::Rare;
use crate::request::{CommitRequest, MembershipChange, Timestamp, TxnId};
use crate::state::{Effect, Outcome};
use rockpool_base::Time;
use rockpool_proto::{LogIndex, NodeId, Term};
use std::collections::{BTreeMap, VecDeque};

/// Who asked: the node, its life, and its number for the request. Sent again, it is the same.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    pub(super) node: NodeId,
    pub(super) boot: u64,
    pub(super) id: u64,
    /// Which sending of it this is; zero when the sender does not count them.
    pub(super) sending: u64,
}

impl PartialEq for Origin {
    fn eq(&self, other: &Self) -> bool {
        (self.node, self.boot, self.id) == (other.node, other.boot, other.id)
    }
}

impl Origin {
    /// Nothing came of this sending, and nothing will.
    pub(super) fn not_taken(&self) -> Answer {
        if self.sending > 0 { Answer::NotTaken(self.sending) } else { Answer::Again }
    }
}

/// What an origin asked about a transaction.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Ask {
    Commit,
    /// To commit it, but it is too old to validate: it is being ended, so that no copy of the request can commit later.
    CommitTooOld,
    /// What became of it.
    Resolve,
}

impl Ask {
    /// The answer to it, once the transaction has ended.
    pub(super) fn answer(self, outcome: Outcome) -> Answer {
        match (outcome, self) {
            (Outcome::Committed(timestamp), _) => Answer::Committed(timestamp),
            (Outcome::Aborted, Ask::CommitTooOld) => Answer::TooOld,
            (Outcome::Aborted, Ask::Commit | Ask::Resolve) => Answer::Aborted,
        }
    }
}

/// What becomes of a request that reaches the leader.
#[derive(Debug, PartialEq)]
pub(super) enum Admission {
    /// To be served now.
    Serve(Forwarded),
    /// It waits until the leader is in charge.
    Parked,
    /// Too much waits, or this very request does.
    NotTaken,
}

/// A leader's memory.
#[derive(Default)]
pub(super) struct LeaderState {
    /// The term it leads in.
    term: Term,
    /// Everything from before this term is applied.
    in_charge: bool,
    /// The last timestamp given out.
    last_timestamp: Timestamp,
    /// Transactions in the log and not applied, with who waits for them.
    proposals: BTreeMap<TxnId, Vec<(Origin, Ask)>>,
    pub(super) batching: Batching,
    /// Requests from before it took charge.
    parked: Queue,
    /// Transactions that a proposal stands against, or that gather behind one.
    blocked: Queue,
    /// Transactions that the store is asked about, in the order of its answers.
    lookups: Queue,
    /// Safe points and versions in the log, with who waits for them.
    settings: Vec<(LogIndex, Origin)>,
    /// A step of the collection is in the log.
    pub(super) collecting: bool,
    /// What has been taken up of other nodes' sendings in this term.
    taken: Sendings,
    /// The commit index at each of the last ticks, oldest first.
    pub(super) committed_lately: VecDeque<LogIndex>,
    /// Row locks.
    pub(super) locks: LockTable,
    /// Answers about them, by owner and step, that wait for their index to be applied.
    pub(super) lock_answers: BTreeMap<(Owner, u64), LockAnswer>,
    /// Changes of membership that were asked for.
    pub(super) wishes: Vec<(MembershipChange, Origin)>,
}

impl LeaderState {
    /// What a leader knows when its term begins.
    pub(super) fn new(term: Term) -> Self {
        LeaderState { term, ..LeaderState::default() }
    }

    pub(super) fn term(&self) -> Term {
        self.term
    }

    pub(super) fn in_charge(&self) -> bool {
        self.in_charge
    }

    /// Notes a sending. False if it was taken up before, or may have been.
    pub(super) fn note(&mut self, origin: Origin) -> bool {
        self.taken.note(origin.node, origin.boot, origin.sending)
    }

    /// A request came in.
    pub(super) fn admit(&mut self, limits: &NodeLimits, origin: Origin, wanted: Forwarded) -> Admission {
        let queues = [&self.parked, &self.blocked, &self.lookups];
        let waiting = self.proposals.len() + queues.iter().map(|queue| queue.requests.len()).sum::<usize>();
        let bytes: usize = queues.iter().map(|queue| queue.bytes).sum();
        if waiting >= limits.requests_max || bytes >= limits.requests_bytes_max {
            Rare::LeaderBusy.reached();
            return Admission::NotTaken;
        }
        if self.in_charge {
            return Admission::Serve(wanted);
        }
        if self.parked.push(origin, wanted) { Admission::Parked } else { Admission::NotTaken }
    }

    /// Everything from before its term is applied: the requests that waited for that.
    pub(super) fn take_charge(&mut self) -> VecDeque<(Origin, Forwarded)> {
        self.in_charge = true;
        std::mem::take(&mut self.parked).requests
    }

    /// Lets a transaction wait for the proposals that stand against it. False if it does already.
    pub(super) fn block(&mut self, origin: Origin, commit: CommitRequest) -> bool {
        self.blocked.push(origin, Forwarded::Commit(commit))
    }

    /// Lets a transaction wait for the store's answer. False if it does already.
    pub(super) fn look_up(&mut self, origin: Origin, commit: CommitRequest) -> bool {
        self.lookups.push(origin, Forwarded::Commit(commit))
    }

    /// The store has answered: the transaction that waited longest for that.
    pub(super) fn take_looked_up(&mut self) -> Option<(Origin, Forwarded)> {
        self.lookups.requests.pop_front().inspect(|(_, wanted)| self.lookups.bytes -= wanted.size_bytes())
    }

    /// Proposals were applied: the transactions that may have waited for them.
    pub(super) fn take_blocked(&mut self, now: Time) -> VecDeque<(Origin, Forwarded)> {
        self.batching.applied(now, |txn| self.proposals.contains_key(txn));
        std::mem::take(&mut self.blocked).requests
    }

    /// A timestamp for a transaction: after all that were given out and applied. None if it has read after them, which
    /// nobody can have done.
    pub(super) fn timestamp(&self, applied: Timestamp, read_timestamp: Timestamp, wall_ms: u64) -> Option<Timestamp> {
        let last = applied.max(self.last_timestamp);
        (read_timestamp <= last).then(|| last.advance(wall_ms))
    }

    /// Lets an origin wait for a transaction that is in the log already. False if it is not.
    pub(super) fn join(&mut self, txn: &TxnId, origin: Origin, ask: Ask) -> bool {
        let Some(waiting) = self.proposals.get_mut(txn) else { return false };
        if !waiting.contains(&(origin, ask)) {
            waiting.push((origin, ask));
        }
        true
    }

    /// A transaction's end is in the log: a commit at `timestamp`, or nothing but its end.
    pub(super) fn proposed(&mut self, txn: TxnId, timestamp: Option<Timestamp>, origin: Origin, ask: Ask) {
        self.last_timestamp = self.last_timestamp.max(timestamp.unwrap_or_default());
        self.proposals.insert(txn, vec![(origin, ask)]);
    }

    /// Whether transactions are in the log and not applied.
    pub(super) fn has_proposals(&self) -> bool {
        !self.proposals.is_empty()
    }

    /// A safe point or a version is in the log, and somebody waits for it.
    pub(super) fn wait_for(&mut self, index: LogIndex, origin: Origin) {
        self.settings.push((index, origin));
    }

    /// A command was applied: who waited for it, and what to tell them.
    pub(super) fn applied(&mut self, index: LogIndex, effect: &Effect) -> Vec<(Origin, Answer)> {
        let (txn, outcome) = match effect {
            Effect::Committed { txn, timestamp, .. } => (txn, Some(Outcome::Committed(*timestamp))),
            Effect::Ended { txn, outcome } => (txn, Some(*outcome)),
            Effect::TooOld { txn } => (txn, None),
            Effect::Set => {
                let done = self.settings.extract_if(.., |(at, _)| *at <= index);
                return done.map(|(_, origin)| (origin, Answer::Done)).collect();
            }
            Effect::Collected => {
                self.collecting = false;
                return Vec::new();
            }
        };
        let waiting = self.proposals.remove(txn).unwrap_or_default().into_iter();
        waiting
            .map(|(origin, ask)| (origin, outcome.map_or(Answer::Forgotten, |outcome| ask.answer(outcome))))
            .collect()
    }
}

/// Requests that wait at the leader. Their senders send them again while they do.
#[derive(Default)]
struct Queue {
    requests: VecDeque<(Origin, Forwarded)>,
    bytes: usize,
}

impl Queue {
    /// Takes a request, unless it waits here already.
    fn push(&mut self, origin: Origin, wanted: Forwarded) -> bool {
        let new = !self.requests.iter().any(|(waiting, _)| *waiting == origin);
        if new {
            self.bytes += wanted.size_bytes();
            self.requests.push_back((origin, wanted));
        }
        new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(id: u64, sending: u64) -> Origin {
        Origin { node: NodeId(2), boot: 7, id, sending }
    }

    fn resolve(txn: u8) -> Forwarded {
        Forwarded::Resolve { txn: TxnId([txn; 16]), read_timestamp: Timestamp(1) }
    }

    fn in_charge() -> LeaderState {
        let mut leader = LeaderState::new(Term(3));
        assert!(leader.take_charge().is_empty());
        leader
    }

    #[test]
    fn requests_are_parked_until_it_is_in_charge_once_each_and_not_too_many() {
        let limits = NodeLimits { requests_max: 2, ..NodeLimits::default() };
        let mut leader = LeaderState::new(Term(3));
        assert_eq!(leader.admit(&limits, origin(1, 1), resolve(1)), Admission::Parked);
        assert_eq!(leader.admit(&limits, origin(1, 2), resolve(1)), Admission::NotTaken, "the same, sent again");
        assert_eq!(leader.admit(&limits, origin(2, 3), resolve(2)), Admission::Parked);
        assert_eq!(leader.admit(&limits, origin(3, 4), resolve(3)), Admission::NotTaken, "too many");
        assert_eq!(leader.take_charge(), [(origin(1, 1), resolve(1)), (origin(2, 3), resolve(2))]);
        assert_eq!(leader.admit(&limits, origin(3, 5), resolve(3)), Admission::Serve(resolve(3)));
    }

    #[test]
    fn whoever_waits_for_a_transaction_is_told_what_answers_the_question() {
        let (txn, index) = (TxnId([1; 16]), LogIndex(9));
        let outcomes = |effect: Effect| {
            let mut leader = in_charge();
            assert!(!leader.join(&txn, origin(1, 1), Ask::Commit), "nothing is in the log");
            leader.proposed(txn, None, origin(1, 1), Ask::CommitTooOld);
            assert!(leader.join(&txn, origin(2, 2), Ask::Resolve) && leader.join(&txn, origin(2, 3), Ask::Resolve));
            let answers: Vec<Answer> = leader.applied(index, &effect).into_iter().map(|(_, answer)| answer).collect();
            assert!(!leader.has_proposals());
            answers
        };
        let committed = Answer::Committed(Timestamp(5));
        let effect = Effect::Ended { txn, outcome: Outcome::Committed(Timestamp(5)) };
        assert_eq!(outcomes(effect), [committed.clone(), committed]);
        assert_eq!(outcomes(Effect::Ended { txn, outcome: Outcome::Aborted }), [Answer::TooOld, Answer::Aborted]);
        assert_eq!(outcomes(Effect::TooOld { txn }), [Answer::Forgotten, Answer::Forgotten]);
    }

    #[test]
    fn timestamps_grow_whatever_the_clock_says() {
        let mut leader = in_charge();
        let first = leader.timestamp(Timestamp(4), Timestamp(4), 1_000).expect("it read what was applied");
        leader.proposed(TxnId([1; 16]), Some(first), origin(1, 1), Ask::Commit);
        let second = leader.timestamp(Timestamp(4), first, 10).expect("it read what was given out");
        assert!(Timestamp(4) < first && first < second);
        assert_eq!(leader.timestamp(Timestamp(4), first.next(), 10), None);
    }

    #[test]
    fn a_setting_is_answered_when_the_log_is_applied_up_to_it() {
        let mut leader = in_charge();
        leader.wait_for(LogIndex(5), origin(1, 1));
        leader.wait_for(LogIndex(7), origin(2, 2));
        assert_eq!(leader.applied(LogIndex(5), &Effect::Set), [(origin(1, 1), Answer::Done)]);
        assert_eq!(leader.applied(LogIndex(7), &Effect::Set), [(origin(2, 2), Answer::Done)]);
    }
}
