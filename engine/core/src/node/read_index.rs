//! Linearizable read timestamps.
//!
//! A begin asks the leader, wherever it is, for its commit index, confirmed by a round of heartbeats (ReadIndex; among
//! three nodes, a follower's question confirms it by itself), and waits until this replica has applied that much. The last
//! commit timestamp by then is the read timestamp: every transaction that was answered before the begin lies at or before
//! it.
//!
//! ```text
//!   push ─► waiting ─(start_round)─► round ─(finish_round)─► applying ─(applied)─► answered
//! ```
//!
//! One round serves all begins that waited for it, and those that still wait for an earlier one. The library loses rounds
//! without a word, so each has a context never used before, and after a while another is started. The answer to the first
//! one still counts: on a long way all answers come late.

use crate::input::RequestId;
use crate::rare::Rare;
use rockpool_base::Time;
use rockpool_proto::{LogIndex, NodeId};
use std::collections::VecDeque;

/// Rounds under way at once, but for those that are overdue; more begins wait for one to end and share the next.
const ROUNDS_MAX: usize = 4;
/// Rounds whose answer is still waited for; the begins of an older one go to the next.
const ROUNDS_KEPT_MAX: usize = 32;

#[derive(Clone, Copy)]
struct Begin {
    request: RequestId,
    deadline: Time,
}

struct Round {
    context: Vec<u8>,
    started: Time,
    begins: Vec<Begin>,
}

/// Begins at each stage.
#[derive(Default)]
pub(super) struct ReadIndexQueue {
    /// Begins that no round serves yet.
    waiting: Vec<Begin>,
    rounds: VecDeque<Round>,
    /// Begins whose index is known but not applied.
    applying: Vec<(LogIndex, Vec<Begin>)>,
    rounds_started: u64,
    count: usize,
}

impl ReadIndexQueue {
    /// How many begins wait, whatever for.
    pub(super) fn len(&self) -> usize {
        self.count
    }

    /// Adds a begin.
    pub(super) fn push(&mut self, request: RequestId, deadline: Time) {
        self.count += 1;
        self.waiting.push(Begin { request, deadline });
    }

    /// Whether a round should start: begins wait for one, or those under way are all older than `retry_us`.
    pub(super) fn wants_round(&self, now: Time, retry_us: u64) -> bool {
        let in_time = self.rounds.iter().rev().take_while(|round| now.since_us(round.started) < retry_us).count();
        let wanted = !self.waiting.is_empty() || (in_time == 0 && !self.rounds.is_empty());
        wanted && in_time < ROUNDS_MAX
    }

    /// Starts a round for the begins that wait; the context to ask the library with. `node` and `boot` name this life of
    /// the node, so that it does not take an answer to a former one for its own.
    pub(super) fn start_round(&mut self, now: Time, node: NodeId, boot: u64) -> Vec<u8> {
        if self.rounds.len() >= ROUNDS_KEPT_MAX
            && let Some(oldest) = self.rounds.pop_front()
            && let Some(next) = self.rounds.front_mut()
        {
            Rare::RoundsMerged.reached();
            next.begins.extend(oldest.begins);
        }
        self.rounds_started += 1;
        let context: Vec<u8> = [node.0, boot, self.rounds_started].into_iter().flat_map(u64::to_be_bytes).collect();
        let begins = std::mem::take(&mut self.waiting);
        self.rounds.push_back(Round { context: context.clone(), started: now, begins });
        context
    }

    /// A round came back with the leader's commit index. It serves the earlier rounds too, whose begins were here before it.
    pub(super) fn finish_round(&mut self, context: &[u8], index: LogIndex) {
        let Some(position) = self.rounds.iter().position(|round| round.context == context) else { return };
        let served = self.rounds.drain(..=position).flat_map(|round| round.begins).collect();
        self.applying.push((index, served));
    }

    /// The state holds everything up to `applied`: the begins that can be answered.
    pub(super) fn applied(&mut self, applied: LogIndex) -> Vec<RequestId> {
        let mut ready = Vec::new();
        self.applying.retain(|(index, begins)| {
            let waits = *index > applied;
            if !waits {
                ready.extend(begins.iter().map(|begin| begin.request));
            }
            waits
        });
        self.count -= ready.len();
        ready
    }

    /// The leader changed: rounds under way are lost, most likely. Their begins wait for the next one.
    pub(super) fn restart(&mut self) {
        let mut again: Vec<Begin> = self.rounds.drain(..).flat_map(|round| round.begins).collect();
        again.append(&mut self.waiting);
        self.waiting = again;
    }

    /// Removes the begins whose deadline has passed.
    pub(super) fn expire(&mut self, now: Time) -> Vec<RequestId> {
        let mut expired = Vec::new();
        let mut expire = |begins: &mut Vec<Begin>| {
            expired.extend(begins.extract_if(.., |begin| begin.deadline <= now).map(|begin| begin.request));
        };
        expire(&mut self.waiting);
        self.rounds.iter_mut().for_each(|round| expire(&mut round.begins));
        self.applying.iter_mut().for_each(|(_, begins)| expire(begins));
        if self.rounds.iter().all(|round| round.begins.is_empty()) {
            self.rounds.clear();
        }
        self.applying.retain(|(_, begins)| !begins.is_empty());
        self.count -= expired.len();
        expired
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RETRY_US: u64 = 100;
    const DEADLINE: Time = Time(1_000);

    fn queue(requests: std::ops::Range<u64>) -> ReadIndexQueue {
        let mut queue = ReadIndexQueue::default();
        requests.for_each(|request| queue.push(RequestId(request), DEADLINE));
        queue
    }

    fn start(queue: &mut ReadIndexQueue, at: u64) -> Vec<u8> {
        assert!(queue.wants_round(Time(at), RETRY_US), "at {at}");
        queue.start_round(Time(at), NodeId(1), 7)
    }

    fn ids(requests: &[RequestId]) -> Vec<u64> {
        requests.iter().map(|request| request.0).collect()
    }

    #[test]
    fn a_round_serves_what_waited_for_it_or_for_an_earlier_one_once_its_index_is_applied() {
        let mut queue = queue(0..2);
        let first = start(&mut queue, 0);
        assert!(!queue.wants_round(Time(1), RETRY_US), "nobody waits");
        queue.push(RequestId(2), DEADLINE);
        let second = start(&mut queue, 1);
        queue.push(RequestId(3), DEADLINE);
        queue.finish_round(&second, LogIndex(9));
        queue.finish_round(&first, LogIndex(5));
        assert!(queue.applied(LogIndex(8)).is_empty());
        assert_eq!(ids(&queue.applied(LogIndex(9))), [0, 1, 2]);
        assert_eq!(
            (queue.len(), queue.applied(LogIndex(99)).len()),
            (1, 0),
            "the last one came after both rounds began"
        );
    }

    #[test]
    fn a_round_that_is_lost_is_followed_by_another_and_may_still_come_back() {
        let mut queue = queue(0..1);
        let first = start(&mut queue, 0);
        assert!(!queue.wants_round(Time(RETRY_US - 1), RETRY_US));
        let second = start(&mut queue, RETRY_US);
        assert_ne!(first, second);
        queue.finish_round(&first, LogIndex(3));
        assert_eq!(ids(&queue.applied(LogIndex(3))), [0]);
    }

    #[test]
    fn few_rounds_run_at_once_and_few_are_remembered() {
        let mut queue = ReadIndexQueue::default();
        for request in 0..100 {
            queue.push(RequestId(request), DEADLINE);
            // Each time the earlier rounds are overdue.
            start(&mut queue, request * RETRY_US);
        }
        assert_eq!((queue.rounds.len(), queue.len()), (ROUNDS_KEPT_MAX, 100));
        for request in 0..ROUNDS_MAX as u64 {
            queue.push(RequestId(request), DEADLINE);
            start(&mut queue, 100 * RETRY_US);
        }
        queue.push(RequestId(0), DEADLINE);
        assert!(!queue.wants_round(Time(100 * RETRY_US), RETRY_US));
    }

    #[test]
    fn a_new_leader_is_asked_again_and_what_takes_too_long_is_given_up() {
        let mut queue = queue(0..3);
        let lost = start(&mut queue, 0);
        queue.push(RequestId(3), Time(2_000));
        queue.restart();
        queue.finish_round(&lost, LogIndex(1));
        assert!(queue.applied(LogIndex(1)).is_empty(), "what an old leader says no longer counts");
        let round = start(&mut queue, 1);
        assert_eq!(ids(&queue.expire(DEADLINE)), [0, 1, 2]);
        queue.finish_round(&round, LogIndex(1));
        assert_eq!((ids(&queue.expire(Time(2_000))), queue.len()), (vec![3], 0));
    }
}
