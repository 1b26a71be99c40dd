//! Forwards this node's requests to the leader, with retries.
//!
//! A request is resent when the leader changes, answers `Again`, or does not answer. The interval grows, because a
//! large request on a slow link is more likely late than lost. The transaction id makes a commit idempotent. A commit
//! that is unanswered at its deadline is reported as `Unknown`, unless it was never sent. An overloaded leader rejects
//! individual send attempts. If all attempts were rejected, nothing was proposed, and the caller gets `Overloaded` at
//! once.

use crate::codec::{ForwardedRequest, LeaderAnswer};
use crate::config::Config;
use crate::input::RequestId;
use crate::output::{Reply, RetryReason};
use crate::rare_branches::RareBranch;
use crate::request::Refusal;
use rockpool_base::Time;
use std::collections::{BTreeMap, BTreeSet};

/// The longest interval between resends of a request to the leader, as a multiple of the first interval.
const RETRY_BACKOFF_FACTOR_MAX: u64 = 4;

struct PendingRequest {
    request: RequestId,
    wanted: ForwardedRequest,
    deadline: Time,
    resend_at: Time,
    /// How many times the request was sent to a leader. Once it has been sent, it may take effect.
    sent: u64,
    /// Sequence numbers of the send attempts that the leader may have accepted.
    open: BTreeSet<u64>,
}

impl PendingRequest {
    /// Returns the reply for a request that no leader will decide.
    fn timeout_reply(&self) -> Reply {
        match self.wanted {
            ForwardedRequest::Commit(_) if self.open.is_empty() => Reply::Retry(RetryReason::NoLeader),
            ForwardedRequest::Commit(_) | ForwardedRequest::Publish(_) | ForwardedRequest::Resolve { .. } => {
                Reply::Unknown
            }
            ForwardedRequest::Stage(_)
            | ForwardedRequest::DropRanges(_)
            | ForwardedRequest::Membership(_)
            | ForwardedRequest::Collect { .. }
            | ForwardedRequest::Upgrade(_) => Reply::Refused(Refusal::NoLeader),
        }
    }
}

/// One attempt to send a request to the leader.
#[derive(Debug, PartialEq)]
pub(super) struct SendAttempt {
    /// The gateway's id for the request, which the answer echoes.
    pub(super) id: u64,
    /// The sequence number of this attempt.
    pub(super) number: u64,
    pub(super) wanted: ForwardedRequest,
}

/// This node's requests that await the leader's answer.
#[derive(Default)]
pub(super) struct Gateway {
    waiting: BTreeMap<u64, PendingRequest>,
    /// The ids of the requests that are due to be sent.
    unsent: BTreeSet<u64>,
    last_id: u64,
    last_attempt: u64,
    bytes: usize,
}

impl Gateway {
    /// Queues a request, or returns an overload reply if the queue is full.
    pub(super) fn submit(
        &mut self,
        now: Time,
        config: &Config,
        request: RequestId,
        wanted: ForwardedRequest,
    ) -> Option<Reply> {
        let limits = &config.limits;
        if self.waiting.len() >= limits.requests_max || self.bytes >= limits.requests_bytes_max {
            RareBranch::GatewayBusy.reached();
            return Some(match wanted {
                ForwardedRequest::Commit(_) | ForwardedRequest::Stage(_) | ForwardedRequest::Publish(_) => {
                    Reply::Retry(RetryReason::Overloaded)
                }
                ForwardedRequest::Resolve { .. } => Reply::Unknown,
                ForwardedRequest::DropRanges(_) => Reply::Refused(Refusal::Overloaded),
                ForwardedRequest::Membership(_) | ForwardedRequest::Collect { .. } | ForwardedRequest::Upgrade(_) => {
                    Reply::Refused(Refusal::Overloaded)
                }
            });
        }
        self.last_id += 1;
        self.bytes += wanted.size_bytes();
        let deadline = now.plus_us(config.timing.commit_deadline_us);
        let waiting = PendingRequest { request, wanted, deadline, resend_at: now, sent: 0, open: BTreeSet::new() };
        self.waiting.insert(self.last_id, waiting);
        self.unsent.insert(self.last_id);
        None
    }

    /// Returns the requests to send to the leader now. Call this only while a leader is known.
    pub(super) fn take_send_attempts(&mut self, now: Time, retry_us: u64) -> Vec<SendAttempt> {
        let mut sendings = Vec::with_capacity(self.unsent.len());
        for id in std::mem::take(&mut self.unsent) {
            let Some(waiting) = self.waiting.get_mut(&id) else { continue };
            self.last_attempt += 1;
            waiting.sent += 1;
            waiting.open.insert(self.last_attempt);
            waiting.resend_at = now.plus_us(retry_us * waiting.sent.min(RETRY_BACKOFF_FACTOR_MAX));
            sendings.push(SendAttempt { id, number: self.last_attempt, wanted: waiting.wanted.clone() });
        }
        sendings
    }

    /// Marks all pending requests for resending after a leader change.
    pub(super) fn resend_all(&mut self) {
        self.unsent = self.waiting.keys().copied().collect();
    }

    /// Handles the leader's answer. Returns the caller's reply if the answer is final.
    pub(super) fn answered(&mut self, now: Time, id: u64, answer: LeaderAnswer) -> Option<(RequestId, Reply)> {
        let waiting = self.waiting.get_mut(&id)?;
        if let LeaderAnswer::NotNow(sending) | LeaderAnswer::NotMember(sending) = answer {
            waiting.open.remove(&sending);
        }
        if let LeaderAnswer::NotTaken(sending) = answer {
            waiting.open.remove(&sending);
            if !waiting.open.is_empty() {
                return None;
            }
        }
        let commits = matches!(waiting.wanted, ForwardedRequest::Commit(_));
        if matches!(answer, LeaderAnswer::Again | LeaderAnswer::NotNow(_))
            || (matches!(answer, LeaderAnswer::NotTaken(_)) && !commits)
        {
            // The leader cannot take the request now. Resend it at the next tick, to give the cause time to clear.
            waiting.resend_at = now;
            return None;
        }
        let waiting = self.remove(id)?;
        let is_staged = matches!(waiting.wanted, ForwardedRequest::Stage(_) | ForwardedRequest::Publish(_));
        let reply = match answer {
            LeaderAnswer::Committed(timestamp) => Reply::Committed { timestamp },
            LeaderAnswer::Conflict(key) => Reply::Conflict { key },
            LeaderAnswer::Aborted => Reply::Aborted,
            LeaderAnswer::TooOld if commits || is_staged => Reply::Retry(RetryReason::TooOld),
            LeaderAnswer::NotTaken(_) => Reply::Retry(RetryReason::Overloaded),
            // The leader no longer knows this commit's outcome, but a retry is safe: a commit that was sent only once
            // has no earlier duplicate that could have succeeded.
            LeaderAnswer::Forgotten if commits && waiting.sent == 1 => Reply::Retry(RetryReason::TooOld),
            LeaderAnswer::TooOld | LeaderAnswer::Forgotten | LeaderAnswer::Again | LeaderAnswer::NotNow(_) => {
                Reply::Unknown
            }
            // This node was removed from the group, so no leader will serve it again.
            LeaderAnswer::NotMember(_) => waiting.timeout_reply(),
            LeaderAnswer::Done => Reply::Done,
            LeaderAnswer::Refused(refusal) => Reply::Refused(refusal),
        };
        Some((waiting.request, reply))
    }

    /// Marks overdue requests for resending, and fails those past their deadline.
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
            .map(|waiting| (waiting.request, waiting.timeout_reply()))
            .collect()
    }

    fn remove(&mut self, id: u64) -> Option<PendingRequest> {
        let waiting = self.waiting.remove(&id)?;
        self.unsent.remove(&id);
        self.bytes -= waiting.wanted.size_bytes();
        Some(waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::StartMode;
    use crate::request::{CommitRequest, ReadSet, Timestamp, TxnId};
    use rockpool_proto::{GroupId, NodeId};

    const REQUEST: RequestId = RequestId(5);
    const RETRY_US: u64 = 100;

    fn commit(value_bytes: usize) -> ForwardedRequest {
        ForwardedRequest::Commit(std::sync::Arc::new(CommitRequest {
            ticket: None,
            group: GroupId(1),
            txn: TxnId([1; 16]),
            read_timestamp: Timestamp(1),
            reads: ReadSet::default(),
            writes: BTreeMap::from([(b"key".to_vec(), Some(vec![0; value_bytes]))]),
        }))
    }

    fn garbage_collect_request() -> ForwardedRequest {
        ForwardedRequest::Collect { safe_point: Timestamp(1) }
    }

    fn submit(gateway: &mut Gateway, wanted: ForwardedRequest) -> Option<Reply> {
        let mut config = Config::new(NodeId(1), StartMode::Join, 1);
        config.timing.commit_deadline_us = 10_000;
        (config.limits.requests_max, config.limits.requests_bytes_max) = (2, 1_000);
        gateway.submit(Time(0), &config, REQUEST, wanted)
    }

    /// Returns a gateway with one pending request.
    fn gateway(wanted: ForwardedRequest) -> Gateway {
        let mut gateway = Gateway::default();
        assert_eq!(submit(&mut gateway, wanted), None);
        gateway
    }

    /// Takes the only send attempt that is due and returns its sequence number.
    fn send(gateway: &mut Gateway, at: u64) -> u64 {
        let sendings = gateway.take_send_attempts(Time(at), RETRY_US);
        assert_eq!(sendings.len(), 1, "at {at}");
        sendings[0].number
    }

    #[test]
    fn request_is_resent_with_backoff() {
        let mut gateway = gateway(commit(1));
        let mut sent_at = Vec::new();
        for at in 0..1_500 {
            assert_eq!(gateway.expire(Time(at)), []);
            if !gateway.take_send_attempts(Time(at), RETRY_US).is_empty() {
                sent_at.push(at);
            }
        }
        assert_eq!(sent_at, [0, 100, 300, 600, 1_000, 1_400]);
        gateway.resend_all();
        send(&mut gateway, 1_500);
        assert_eq!(gateway.answered(Time(1_500), 1, LeaderAnswer::Again), None);
        assert_eq!(gateway.take_send_attempts(Time(1_500), RETRY_US), [], "not before the next tick");
        assert_eq!(gateway.expire(Time(1_501)), []);
        send(&mut gateway, 1_501);
        assert_eq!(gateway.answered(Time(1_502), 1, LeaderAnswer::Done), Some((REQUEST, Reply::Done)));
        assert_eq!(gateway.answered(Time(1_502), 1, LeaderAnswer::Done), None, "answered already");
    }

    #[test]
    fn reports_overload_only_if_every_attempt_was_rejected() {
        let overloaded = Some((REQUEST, Reply::Retry(RetryReason::Overloaded)));
        let mut gateway = gateway(commit(1));
        let first = send(&mut gateway, 0);
        gateway.resend_all();
        let second = send(&mut gateway, 1);
        assert_eq!(
            gateway.answered(Time(2), 1, LeaderAnswer::NotTaken(second)),
            None,
            "the first attempt may have been accepted"
        );
        assert_eq!(gateway.answered(Time(2), 1, LeaderAnswer::NotTaken(first)), overloaded);
        // Requests other than commits are retried when the leader is overloaded.
        let mut gateway = self::gateway(garbage_collect_request());
        let sending = send(&mut gateway, 0);
        assert_eq!(gateway.answered(Time(2), 1, LeaderAnswer::NotTaken(sending)), None);
        gateway.expire(Time(2));
        send(&mut gateway, 2);
    }

    #[test]
    fn too_old_commit_is_unknown_if_it_was_sent_more_than_once() {
        let answer = |sendings: u64| {
            let mut gateway = gateway(commit(1));
            for at in 0..sendings {
                gateway.resend_all();
                send(&mut gateway, at);
            }
            gateway.answered(Time(9), 1, LeaderAnswer::Forgotten).map(|(_, reply)| reply)
        };
        assert_eq!(answer(1), Some(Reply::Retry(RetryReason::TooOld)));
        assert_eq!(answer(2), Some(Reply::Unknown));
    }

    #[test]
    fn timed_out_commit_is_unknown_unless_never_sent() {
        let deadline = Time(10_000);
        assert_eq!(gateway(commit(1)).expire(deadline), [(REQUEST, Reply::Retry(RetryReason::NoLeader))]);
        let mut sent = gateway(commit(1));
        send(&mut sent, 0);
        assert_eq!(sent.expire(deadline), [(REQUEST, Reply::Unknown)]);
        assert_eq!(gateway(garbage_collect_request()).expire(deadline), [(REQUEST, Reply::Refused(Refusal::NoLeader))]);
    }

    #[test]
    fn pending_requests_are_limited_by_count_and_bytes() {
        let overloaded = Some(Reply::Retry(RetryReason::Overloaded));
        let mut many = gateway(commit(1));
        assert_eq!(
            (submit(&mut many, garbage_collect_request()), submit(&mut many, commit(1))),
            (None, overloaded.clone())
        );
        let mut large = gateway(commit(1_000));
        assert_eq!(submit(&mut large, commit(1)), overloaded);
        send(&mut large, 0);
        large.answered(Time(1), 1, LeaderAnswer::Aborted);
        assert_eq!(submit(&mut large, commit(1)), None, "there is room again");
    }
}
