//! Requests taken at this node, on their way to the leader and back.
//!
//! A request is sent to whoever leads, and again when the leader changes, says "again", or does not answer, each time after
//! a longer pause: a large one on a slow link is late, not lost. It goes under the transaction's id, so that it takes effect
//! once however often it arrives. Nothing is guessed: what is not answered by the deadline is `Unknown`, unless it never
//! left. A leader that has too much waiting says of a sending that it was not taken up; when that is true of all of them,
//! nothing was proposed, and the caller hears at once that too much is waiting.

use crate::codec::{Answer, Forwarded};
use crate::config::Config;
use crate::input::RequestId;
use crate::output::{Reply, RetryReason};
use crate::rare::Rare;
use crate::request::Refusal;
use rockpool_base::Time;
use std::collections::{BTreeMap, BTreeSet};

/// The longest pause before a request is sent again, in first ones.
const RESEND_PAUSES_MAX: u64 = 4;

struct Waiting {
    request: RequestId,
    wanted: Forwarded,
    deadline: Time,
    resend_at: Time,
    /// How often it reached for a leader. Once it has, it may take effect.
    sent: u64,
    /// Sendings that may have been taken up, for all that is known.
    open: BTreeSet<u64>,
}

impl Waiting {
    /// The reply when no leader is going to decide it.
    fn given_up(&self) -> Reply {
        match self.wanted {
            Forwarded::Commit(_) if self.open.is_empty() => Reply::Retry(RetryReason::NoLeader),
            Forwarded::Commit(_) | Forwarded::Resolve { .. } => Reply::Unknown,
            Forwarded::Membership(_) | Forwarded::Collect { .. } | Forwarded::Upgrade(_) => {
                Reply::Refused(Refusal::NoLeader)
            }
        }
    }
}

/// A request to be sent to the leader.
#[derive(Debug, PartialEq)]
pub(super) struct Sending {
    /// The gateway's number for the request, which the answer names.
    pub(super) id: u64,
    /// The number of this sending of it.
    pub(super) number: u64,
    pub(super) wanted: Forwarded,
}

/// Requests that wait for an answer.
#[derive(Default)]
pub(super) struct Gateway {
    waiting: BTreeMap<u64, Waiting>,
    /// Those that are to be sent.
    unsent: BTreeSet<u64>,
    last_id: u64,
    last_sending: u64,
    bytes: usize,
}

impl Gateway {
    /// Takes a request on, or answers that too much is waiting.
    pub(super) fn submit(
        &mut self,
        now: Time,
        config: &Config,
        request: RequestId,
        wanted: Forwarded,
    ) -> Option<Reply> {
        let limits = &config.limits;
        if self.waiting.len() >= limits.requests_max || self.bytes >= limits.requests_bytes_max {
            Rare::GatewayBusy.reached();
            return Some(match wanted {
                Forwarded::Commit(_) => Reply::Retry(RetryReason::Overloaded),
                Forwarded::Resolve { .. } => Reply::Unknown,
                Forwarded::Membership(_) | Forwarded::Collect { .. } | Forwarded::Upgrade(_) => {
                    Reply::Refused(Refusal::Overloaded)
                }
            });
        }
        self.last_id += 1;
        self.bytes += wanted.size_bytes();
        let deadline = now.plus_us(config.timing.commit_deadline_us);
        let waiting = Waiting { request, wanted, deadline, resend_at: now, sent: 0, open: BTreeSet::new() };
        self.waiting.insert(self.last_id, waiting);
        self.unsent.insert(self.last_id);
        None
    }

    /// What is to be sent to the leader now. There must be one.
    pub(super) fn take_sendings(&mut self, now: Time, retry_us: u64) -> Vec<Sending> {
        let mut sendings = Vec::with_capacity(self.unsent.len());
        for id in std::mem::take(&mut self.unsent) {
            let Some(waiting) = self.waiting.get_mut(&id) else { continue };
            self.last_sending += 1;
            waiting.sent += 1;
            waiting.open.insert(self.last_sending);
            waiting.resend_at = now.plus_us(retry_us * waiting.sent.min(RESEND_PAUSES_MAX));
            sendings.push(Sending { id, number: self.last_sending, wanted: waiting.wanted.clone() });
        }
        sendings
    }

    /// The leader changed: what the old one had is asked of the new one.
    pub(super) fn resend_all(&mut self) {
        self.unsent = self.waiting.keys().copied().collect();
    }

    /// The leader answered a request: the reply to it, if that was the last word.
    pub(super) fn answered(&mut self, now: Time, id: u64, answer: Answer) -> Option<(RequestId, Reply)> {
        let waiting = self.waiting.get_mut(&id)?;
        if let Answer::NotNow(sending) | Answer::NotMember(sending) = answer {
            waiting.open.remove(&sending);
        }
        if let Answer::NotTaken(sending) = answer {
            waiting.open.remove(&sending);
            if !waiting.open.is_empty() {
                return None;
            }
        }
        let commits = matches!(waiting.wanted, Forwarded::Commit(_));
        if matches!(answer, Answer::Again | Answer::NotNow(_)) || (matches!(answer, Answer::NotTaken(_)) && !commits) {
            // At the next tick: whatever stands in the way needs a moment.
            waiting.resend_at = now;
            return None;
        }
        let waiting = self.remove(id)?;
        let reply = match answer {
            Answer::Committed(timestamp) => Reply::Committed { timestamp },
            Answer::Conflict(key) => Reply::Conflict { key },
            Answer::Aborted => Reply::Aborted,
            Answer::TooOld if commits => Reply::Retry(RetryReason::TooOld),
            Answer::NotTaken(_) => Reply::Retry(RetryReason::Overloaded),
            // What was sent once and comes too late has no copy that came in time.
            Answer::Forgotten if commits && waiting.sent == 1 => Reply::Retry(RetryReason::TooOld),
            Answer::TooOld | Answer::Forgotten | Answer::Again | Answer::NotNow(_) => Reply::Unknown,
            // No leader will serve this node again.
            Answer::NotMember(_) => waiting.given_up(),
            Answer::Done => Reply::Done,
            Answer::Refused(refusal) => Reply::Refused(refusal),
        };
        Some((waiting.request, reply))
    }

    /// Sends again what took too long, and gives up what took far too long.
    pub(super) fn expire(&mut self, now: Time) -> Vec<(RequestId, Reply)> {
        let mut expired = Vec::new();
        for (&id, waiting) in &self.waiting {
            if waiting.deadline <= now {
                expired.push(id);
            } else if waiting.resend_at <= now {
                self.unsent.insert(id);
            }
        }
        expired
            .into_iter()
            .filter_map(|id| self.remove(id))
            .map(|waiting| (waiting.request, waiting.given_up()))
            .collect()
    }

    fn remove(&mut self, id: u64) -> Option<Waiting> {
        let waiting = self.waiting.remove(&id)?;
        self.unsent.remove(&id);
        self.bytes -= waiting.wanted.size_bytes();
        Some(waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Start;
    use crate::request::{CommitRequest, ReadSet, Timestamp, TxnId};
    use rockpool_proto::{GroupId, NodeId};

    const REQUEST: RequestId = RequestId(5);
    const RETRY_US: u64 = 100;

    fn commit(value_bytes: usize) -> Forwarded {
        Forwarded::Commit(CommitRequest {
            ticket: None,
            group: GroupId(1),
            txn: TxnId([1; 16]),
            read_timestamp: Timestamp(1),
            reads: ReadSet::default(),
            writes: BTreeMap::from([(b"key".to_vec(), Some(vec![0; value_bytes]))]),
        })
    }

    fn collect() -> Forwarded {
        Forwarded::Collect { safe_point: Timestamp(1) }
    }

    fn submit(gateway: &mut Gateway, wanted: Forwarded) -> Option<Reply> {
        let mut config = Config::new(NodeId(1), Start::Join, 1);
        config.timing.commit_deadline_us = 10_000;
        (config.limits.requests_max, config.limits.requests_bytes_max) = (2, 1_000);
        gateway.submit(Time(0), &config, REQUEST, wanted)
    }

    /// A gateway with one request.
    fn gateway(wanted: Forwarded) -> Gateway {
        let mut gateway = Gateway::default();
        assert_eq!(submit(&mut gateway, wanted), None);
        gateway
    }

    /// The number of the one sending that is due.
    fn send(gateway: &mut Gateway, at: u64) -> u64 {
        let sendings = gateway.take_sendings(Time(at), RETRY_US);
        assert_eq!(sendings.len(), 1, "at {at}");
        sendings[0].number
    }

    #[test]
    fn a_request_is_sent_again_after_growing_pauses() {
        let mut gateway = gateway(commit(1));
        let mut sent_at = Vec::new();
        for at in 0..1_500 {
            assert_eq!(gateway.expire(Time(at)), []);
            if !gateway.take_sendings(Time(at), RETRY_US).is_empty() {
                sent_at.push(at);
            }
        }
        assert_eq!(sent_at, [0, 100, 300, 600, 1_000, 1_400]);
        gateway.resend_all();
        send(&mut gateway, 1_500);
        assert_eq!(gateway.answered(Time(1_500), 1, Answer::Again), None);
        assert_eq!(gateway.take_sendings(Time(1_500), RETRY_US), [], "not before the next tick");
        assert_eq!(gateway.expire(Time(1_501)), []);
        send(&mut gateway, 1_501);
        assert_eq!(gateway.answered(Time(1_502), 1, Answer::Done), Some((REQUEST, Reply::Done)));
        assert_eq!(gateway.answered(Time(1_502), 1, Answer::Done), None, "answered already");
    }

    #[test]
    fn nothing_was_proposed_only_if_no_sending_was_taken_up() {
        let overloaded = Some((REQUEST, Reply::Retry(RetryReason::Overloaded)));
        let mut gateway = gateway(commit(1));
        let first = send(&mut gateway, 0);
        gateway.resend_all();
        let second = send(&mut gateway, 1);
        assert_eq!(gateway.answered(Time(2), 1, Answer::NotTaken(second)), None, "the first may have been");
        assert_eq!(gateway.answered(Time(2), 1, Answer::NotTaken(first)), overloaded);
        // Whoever asks for anything else waits on.
        let mut gateway = self::gateway(collect());
        let sending = send(&mut gateway, 0);
        assert_eq!(gateway.answered(Time(2), 1, Answer::NotTaken(sending)), None);
        gateway.expire(Time(2));
        send(&mut gateway, 2);
    }

    #[test]
    fn what_comes_too_late_is_unknown_if_a_copy_may_have_come_in_time() {
        let answer = |sendings: u64| {
            let mut gateway = gateway(commit(1));
            for at in 0..sendings {
                gateway.resend_all();
                send(&mut gateway, at);
            }
            gateway.answered(Time(9), 1, Answer::Forgotten).map(|(_, reply)| reply)
        };
        assert_eq!(answer(1), Some(Reply::Retry(RetryReason::TooOld)));
        assert_eq!(answer(2), Some(Reply::Unknown));
    }

    #[test]
    fn at_its_deadline_a_commit_is_unknown_unless_it_never_left() {
        let deadline = Time(10_000);
        assert_eq!(gateway(commit(1)).expire(deadline), [(REQUEST, Reply::Retry(RetryReason::NoLeader))]);
        let mut sent = gateway(commit(1));
        send(&mut sent, 0);
        assert_eq!(sent.expire(deadline), [(REQUEST, Reply::Unknown)]);
        assert_eq!(gateway(collect()).expire(deadline), [(REQUEST, Reply::Refused(Refusal::NoLeader))]);
    }

    #[test]
    fn what_waits_is_bounded_in_number_and_bytes() {
        let overloaded = Some(Reply::Retry(RetryReason::Overloaded));
        let mut many = gateway(commit(1));
        assert_eq!((submit(&mut many, collect()), submit(&mut many, commit(1))), (None, overloaded.clone()));
        let mut large = gateway(commit(1_000));
        assert_eq!(submit(&mut large, commit(1)), overloaded);
        send(&mut large, 0);
        large.answered(Time(1), 1, Answer::Aborted);
        assert_eq!(submit(&mut large, commit(1)), None, "there is room again");
    }
}
