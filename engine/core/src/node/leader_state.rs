//! The leader's per-term bookkeeping of the requests it is serving.
//!
//! ```text
//!   admit ─┬─► parked    until earlier terms are applied
//!          └─► served ─┬─► blocked   by a conflicting proposal; served again once that is applied
//!                      ├─► looked up in the store, if it is older than the validation window
//!                      └─► proposed  in the log; answered once applied
//! ```
//!
//! This module makes no decisions about the log or the state: `Group` does, and records the results here. One limit
//! covers the queues and the proposals together.

use super::batching::CommitBatcher;
use super::dedup::RequestDedup;
use crate::codec::{ForwardedRequest, LeaderAnswer};
use crate::config::NodeLimits;
use crate::locks::{HeldAnswers, LockTable};
use crate::rare_branches::RareBranch;
use crate::request::{CommitRequest, MembershipChange, Refusal, Timestamp, TxnId};
use crate::state::{CommandEffect, Outcome, StageResult};
use rockpool_base::Time;
use rockpool_proto::{LogIndex, NodeId, Term};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// Identifies a request by node, node incarnation and request id. Retries of a request compare equal.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestOrigin {
    pub(super) node: NodeId,
    pub(super) boot: u64,
    pub(super) id: u64,
    /// The sequence number of this attempt to send the request to the leader, or zero if the sender does not number its
    /// attempts.
    pub(super) sending: u64,
}

impl PartialEq for RequestOrigin {
    fn eq(&self, other: &Self) -> bool {
        self.request() == other.request()
    }
}

impl RequestOrigin {
    /// Returns what all attempts of the request have in common.
    fn request(&self) -> (NodeId, u64, u64) {
        (self.node, self.boot, self.id)
    }

    /// Returns the answer that definitively rejects this send attempt.
    pub(super) fn rejection(&self) -> LeaderAnswer {
        if self.sending > 0 { LeaderAnswer::NotTaken(self.sending) } else { LeaderAnswer::Again }
    }
}

/// The kind of request that is waiting for a transaction's outcome.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum RequestKind {
    Commit,
    /// A commit that is too old to validate. The transaction is being aborted so that no duplicate can commit later.
    CommitTooOld,
    /// A query for the transaction's outcome.
    Resolve,
}

impl RequestKind {
    /// Maps the transaction's outcome to the answer for this kind of request.
    pub(super) fn answer(self, outcome: Outcome) -> LeaderAnswer {
        match (outcome, self) {
            (Outcome::Committed(timestamp), _) => LeaderAnswer::Committed(timestamp),
            (Outcome::Aborted, RequestKind::CommitTooOld) => LeaderAnswer::TooOld,
            (Outcome::Aborted, RequestKind::Commit | RequestKind::Resolve) => LeaderAnswer::Aborted,
        }
    }
}

/// The leader's admission decision for a request.
#[derive(Debug, PartialEq)]
pub(super) enum Admission {
    /// The request can be served now.
    Serve(ForwardedRequest),
    /// The request is queued until the new leader has applied all earlier terms.
    Parked,
    /// The request is rejected, because the queues are full or it is already queued.
    NotTaken,
}

/// The leader's in-memory state for one term.
#[derive(Default)]
pub(super) struct LeaderState {
    term: Term,
    /// True once all entries from earlier terms are applied.
    is_serving: bool,
    /// The last commit timestamp assigned.
    last_timestamp: Timestamp,
    /// Transactions that are proposed but not yet applied, with the requests waiting for each.
    proposals: BTreeMap<TxnId, Vec<(RequestOrigin, RequestKind)>>,
    pub(super) batching: CommitBatcher,
    /// Requests that arrived before the leader was ready to serve.
    parked: RequestQueue,
    /// Transactions waiting for a conflicting proposal, or for the batch in flight.
    blocked: RequestQueue,
    /// Transactions waiting for validation against the store, in the order in which the lookup results will arrive.
    lookups: RequestQueue,
    /// Proposed safe point changes, version changes and staged blocks, with the request waiting for each.
    settings: Vec<(LogIndex, RequestOrigin)>,
    /// True while a garbage collection step is proposed but not yet applied.
    pub(super) collecting: bool,
    /// True while a merge step is proposed but not yet applied.
    pub(super) merging: bool,
    /// The ticks since each unpublished staged transaction's last request.
    pub(super) staged_idle_ticks: BTreeMap<TxnId, u64>,
    /// The send attempts received from other nodes in this term, for deduplication.
    taken: RequestDedup,
    /// The commit index at each of the last ticks, oldest first.
    pub(super) recent_commit_indexes: VecDeque<LogIndex>,
    pub(super) locks: LockTable,
    pub(super) lock_answers: HeldAnswers,
    /// Requested membership changes that are not yet in effect.
    pub(super) membership_requests: Vec<(MembershipChange, RequestOrigin)>,
}

impl LeaderState {
    pub(super) fn new(term: Term) -> Self {
        LeaderState { term, ..LeaderState::default() }
    }

    pub(super) fn term(&self) -> Term {
        self.term
    }

    pub(super) fn is_serving(&self) -> bool {
        self.is_serving
    }

    /// Records a send attempt. Returns false if it is, or may be, a duplicate.
    pub(super) fn record_attempt(&mut self, origin: RequestOrigin) -> bool {
        self.taken.record_attempt(origin.node, origin.boot, origin.sending)
    }

    /// Decides whether to serve, queue or reject an incoming request.
    pub(super) fn admit_request(
        &mut self,
        limits: &NodeLimits,
        origin: RequestOrigin,
        wanted: ForwardedRequest,
    ) -> Admission {
        let queues = [&self.parked, &self.blocked, &self.lookups];
        let waiting = self.proposals.len() + queues.iter().map(|queue| queue.requests.len()).sum::<usize>();
        let bytes: usize = queues.iter().map(|queue| queue.bytes).sum();
        if waiting >= limits.requests_max || bytes >= limits.requests_bytes_max {
            RareBranch::LeaderBusy.reached();
            return Admission::NotTaken;
        }
        if self.is_serving {
            return Admission::Serve(wanted);
        }
        if self.parked.push(origin, wanted) { Admission::Parked } else { Admission::NotTaken }
    }

    /// Marks the leader as ready to serve, and returns the requests queued until now.
    pub(super) fn start_serving(&mut self) -> VecDeque<(RequestOrigin, ForwardedRequest)> {
        self.is_serving = true;
        std::mem::take(&mut self.parked).requests
    }

    /// Queues a transaction behind conflicting proposals. Returns false if it is already queued.
    pub(super) fn queue_blocked(&mut self, origin: RequestOrigin, wanted: ForwardedRequest) -> bool {
        self.blocked.push(origin, wanted)
    }

    /// Queues a transaction to wait for a store lookup. Returns false if it is already queued.
    pub(super) fn queue_for_store_lookup(&mut self, origin: RequestOrigin, commit: Arc<CommitRequest>) -> bool {
        self.lookups.push(origin, ForwardedRequest::Commit(commit))
    }

    /// Dequeues the transaction that has waited longest for a store lookup.
    pub(super) fn take_pending_lookup(&mut self) -> Option<(RequestOrigin, ForwardedRequest)> {
        self.lookups.pop()
    }

    /// Dequeues all blocked transactions, for revalidation after proposals were applied.
    pub(super) fn take_blocked_commits(&mut self, now: Time) -> VecDeque<(RequestOrigin, ForwardedRequest)> {
        self.batching.applied(now, |txn| self.proposals.contains_key(txn));
        std::mem::take(&mut self.blocked).requests
    }

    /// Returns a commit timestamp later than all assigned and applied ones. Returns `None` if `read_timestamp` is later
    /// still, which cannot happen in a valid request.
    pub(super) fn timestamp(&self, applied: Timestamp, read_timestamp: Timestamp, wall_ms: u64) -> Option<Timestamp> {
        let last = applied.max(self.last_timestamp);
        (read_timestamp <= last).then(|| last.advance(wall_ms))
    }

    /// Adds a waiter to a transaction that is already proposed. Returns false if it is not proposed.
    pub(super) fn add_waiter_if_proposed(&mut self, txn: &TxnId, origin: RequestOrigin, ask: RequestKind) -> bool {
        let Some(waiting) = self.proposals.get_mut(txn) else { return false };
        if !waiting.contains(&(origin, ask)) {
            waiting.push((origin, ask));
        }
        true
    }

    /// Records a proposal: a commit at `timestamp`, or an abort if that is `None`.
    pub(super) fn proposed(
        &mut self,
        txn: TxnId,
        timestamp: Option<Timestamp>,
        origin: RequestOrigin,
        ask: RequestKind,
    ) {
        self.last_timestamp = self.last_timestamp.max(timestamp.unwrap_or_default());
        self.proposals.insert(txn, vec![(origin, ask)]);
    }

    /// Returns true if any transaction is proposed but not yet applied.
    pub(super) fn has_proposals(&self) -> bool {
        !self.proposals.is_empty()
    }

    /// Registers a waiter for the safe point change, version change or blocks proposed at `index`.
    pub(super) fn add_index_waiter(&mut self, index: LogIndex, origin: RequestOrigin) {
        self.settings.push((index, origin));
    }

    /// Returns the requests that waited for an applied command, each with its answer.
    pub(super) fn applied(&mut self, index: LogIndex, effect: &CommandEffect) -> Vec<(RequestOrigin, LeaderAnswer)> {
        let (txn, outcome) = match effect {
            CommandEffect::Committed { txn, timestamp, .. } | CommandEffect::Published { txn, timestamp, .. } => {
                (txn, Some(Outcome::Committed(*timestamp)))
            }
            CommandEffect::Ended { txn, outcome } => (txn, Some(*outcome)),
            CommandEffect::TooOld { txn } => (txn, None),
            CommandEffect::Set => return self.answer_index_waiters(index, LeaderAnswer::Done),
            CommandEffect::Staged(result) => {
                let answer = match result {
                    StageResult::Staged => LeaderAnswer::Done,
                    StageResult::Ended => LeaderAnswer::Aborted,
                    StageResult::TooOld => LeaderAnswer::TooOld,
                    StageResult::Full => LeaderAnswer::Refused(Refusal::StagingFull),
                };
                return self.answer_index_waiters(index, answer);
            }
            CommandEffect::Merged => {
                self.merging = false;
                return Vec::new();
            }
            CommandEffect::Collected => {
                self.collecting = false;
                return Vec::new();
            }
        };
        let waiting = self.proposals.remove(txn).unwrap_or_default().into_iter();
        waiting
            .map(|(origin, ask)| (origin, outcome.map_or(LeaderAnswer::Forgotten, |outcome| ask.answer(outcome))))
            .collect()
    }

    fn answer_index_waiters(&mut self, index: LogIndex, answer: LeaderAnswer) -> Vec<(RequestOrigin, LeaderAnswer)> {
        self.settings.extract_if(.., |(at, _)| *at <= index).map(|(_, origin)| (origin, answer.clone())).collect()
    }
}

/// A queue of requests at the leader. It drops duplicates, since senders keep resending a request while it waits.
#[derive(Default)]
struct RequestQueue {
    requests: VecDeque<(RequestOrigin, ForwardedRequest)>,
    queued: BTreeSet<(NodeId, u64, u64)>,
    bytes: usize,
}

impl RequestQueue {
    /// Appends a request. Returns false if it is already queued.
    fn push(&mut self, origin: RequestOrigin, wanted: ForwardedRequest) -> bool {
        let new = self.queued.insert(origin.request());
        if new {
            self.bytes += wanted.size_bytes();
            self.requests.push_back((origin, wanted));
        }
        new
    }

    fn pop(&mut self) -> Option<(RequestOrigin, ForwardedRequest)> {
        let (origin, wanted) = self.requests.pop_front()?;
        self.queued.remove(&origin.request());
        self.bytes -= wanted.size_bytes();
        Some((origin, wanted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(id: u64, sending: u64) -> RequestOrigin {
        RequestOrigin { node: NodeId(2), boot: 7, id, sending }
    }

    fn resolve_request(txn: u8) -> ForwardedRequest {
        ForwardedRequest::Resolve { txn: TxnId([txn; 16]), read_timestamp: Timestamp(1) }
    }

    fn serving_leader() -> LeaderState {
        let mut leader = LeaderState::new(Term(3));
        assert!(leader.start_serving().is_empty());
        leader
    }

    #[test]
    fn new_leader_queues_requests_with_dedup_and_limit() {
        let limits = NodeLimits { requests_max: 2, ..NodeLimits::default() };
        let mut leader = LeaderState::new(Term(3));
        assert_eq!(leader.admit_request(&limits, origin(1, 1), resolve_request(1)), Admission::Parked);
        assert_eq!(
            leader.admit_request(&limits, origin(1, 2), resolve_request(1)),
            Admission::NotTaken,
            "the same, sent again"
        );
        assert_eq!(leader.admit_request(&limits, origin(2, 3), resolve_request(2)), Admission::Parked);
        assert_eq!(leader.admit_request(&limits, origin(3, 4), resolve_request(3)), Admission::NotTaken, "too many");
        assert_eq!(leader.start_serving(), [(origin(1, 1), resolve_request(1)), (origin(2, 3), resolve_request(2))]);
        assert_eq!(
            leader.admit_request(&limits, origin(3, 5), resolve_request(3)),
            Admission::Serve(resolve_request(3))
        );
    }

    #[test]
    fn each_waiter_gets_the_answer_for_its_request_kind() {
        let (txn, index) = (TxnId([1; 16]), LogIndex(9));
        let outcomes = |effect: CommandEffect| {
            let mut leader = serving_leader();
            assert!(!leader.add_waiter_if_proposed(&txn, origin(1, 1), RequestKind::Commit), "nothing is in the log");
            leader.proposed(txn, None, origin(1, 1), RequestKind::CommitTooOld);
            assert!(
                leader.add_waiter_if_proposed(&txn, origin(2, 2), RequestKind::Resolve)
                    && leader.add_waiter_if_proposed(&txn, origin(2, 3), RequestKind::Resolve)
            );
            let answers: Vec<LeaderAnswer> =
                leader.applied(index, &effect).into_iter().map(|(_, answer)| answer).collect();
            assert!(!leader.has_proposals());
            answers
        };
        let committed = LeaderAnswer::Committed(Timestamp(5));
        let effect = CommandEffect::Ended { txn, outcome: Outcome::Committed(Timestamp(5)) };
        assert_eq!(outcomes(effect), [committed.clone(), committed]);
        assert_eq!(
            outcomes(CommandEffect::Ended { txn, outcome: Outcome::Aborted }),
            [LeaderAnswer::TooOld, LeaderAnswer::Aborted]
        );
        assert_eq!(outcomes(CommandEffect::TooOld { txn }), [LeaderAnswer::Forgotten, LeaderAnswer::Forgotten]);
    }

    #[test]
    fn timestamps_increase_when_the_clock_goes_back() {
        let mut leader = serving_leader();
        let first = leader.timestamp(Timestamp(4), Timestamp(4), 1_000).expect("it read what was applied");
        leader.proposed(TxnId([1; 16]), Some(first), origin(1, 1), RequestKind::Commit);
        let second = leader.timestamp(Timestamp(4), first, 10).expect("it read what was given out");
        assert!(Timestamp(4) < first && first < second);
        assert_eq!(leader.timestamp(Timestamp(4), first.next(), 10), None);
    }

    #[test]
    fn safe_point_or_version_request_is_answered_once_applied() {
        let mut leader = serving_leader();
        leader.add_index_waiter(LogIndex(5), origin(1, 1));
        leader.add_index_waiter(LogIndex(7), origin(2, 2));
        assert_eq!(leader.applied(LogIndex(5), &CommandEffect::Set), [(origin(1, 1), LeaderAnswer::Done)]);
        assert_eq!(leader.applied(LogIndex(7), &CommandEffect::Set), [(origin(2, 2), LeaderAnswer::Done)]);
    }
}
