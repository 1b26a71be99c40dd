//! Leases: reads that are linearizable without a message, because time says that nothing can have been committed elsewhere.
//!
//! **The leader's** (Ongaro's dissertation, 6.4.1; the library's own counts ticks, which a paused process does not get). A
//! heartbeat carries the time at which it was made. Who receives it *promises* to help nobody else to be elected for a while,
//! and says for how long. A node that starts keeps the promise that it may have made before.
//!
//! ```text
//!   leader     heartbeat ├──────── lease, 300 ms ────────┤
//!   follower       received ├────────── promise, 400 ms ──────────┤      election, 500 ms at the earliest
//! ```
//!
//! **A follower's** (Moraru, Andersen, Kaminsky: Paxos Quorum Leases, 2014). While nothing is written, the leader answers a
//! near follower's question for the read index with a *grant*: for some milliseconds it commits nothing that this follower
//! does not have in its log. So the follower may read whenever it has applied its whole log. The leader keeps its word by
//! holding the others' acknowledgements back; a holder that dies delays one write by one grant.
//!
//! Whoever relies on another's time counts three quarters of it, from before he asked. So both hold while no clock runs a
//! quarter slower than another; no two readings of different clocks are compared. A hand-over of leadership overrides
//! promises, and its message may arrive at any later time: who sends one has no lease for the rest of the term.
//!
//! All of it travels in places that the library's messages leave unused: behind a heartbeat's context, and in `reject_hint`.

use crate::config::Timing;
use crate::rare::Rare;
use ::raft::prelude::{Message, MessageType};
use ::raft::{Raft, StateRole, Storage};
use rockpool_base::Time;
use rockpool_proto::LogIndex;
use std::collections::{BTreeMap, VecDeque};

/// Stands behind the time in a heartbeat's context.
const STAMP_MARK: &[u8] = b"\xfflease";
/// Questions for a read index whose time is remembered.
const QUESTIONS_MAX: usize = 8;
/// A grant is asked for if it lasts this many round trips.
const ROUND_TRIPS_PER_GRANT_MIN: u64 = 5;

/// What can be relied on of a time that another clock measures.
fn discounted(duration_us: u64) -> u64 {
    duration_us / 4 * 3
}

/// Until when, and up to which entry.
#[derive(Clone, Copy, Debug, Default)]
struct Grant {
    until: Time,
    index: u64,
}

/// What holds for one term only.
#[derive(Default)]
struct OfTerm {
    term: u64,
    /// As the leader: until when each follower's promise can be relied on, and a majority's.
    promises: BTreeMap<u64, Time>,
    until: Time,
    renounced: bool,
    /// Grants that run, each with what its holder is known to have.
    grants: BTreeMap<u64, Grant>,
    /// The latest acknowledgement of each follower that is ahead of a holder.
    held_acks: BTreeMap<u64, Message>,
    held_handover: Option<Message>,
    /// As a follower: contexts of questions under way, and when they were asked.
    questions: VecDeque<(Vec<u8>, Time)>,
    is_near: bool,
    granted: Grant,
}

/// One replica's promises, leases and grants. It sees each message that comes or goes.
pub(super) struct Leases {
    /// A node that relies on no lease still keeps promises: a clock that stands still only makes them longer.
    trusts_clock: bool,
    promise_us: u64,
    grant_us: u64,
    now: Time,
    /// The cluster's version knows leases.
    allowed: bool,
    /// None until the time is first known.
    promised_until: Option<Time>,
    /// The log's last index, and since when it is that.
    quiet: (u64, Time),
    of_term: OfTerm,
}

impl Leases {
    pub(super) fn new(timing: &Timing) -> Self {
        // A tick may come right after a heartbeat, and one more be caught up on.
        let ticks = timing.election_ticks_min.saturating_sub(2);
        Leases {
            trusts_clock: timing.leases,
            promise_us: timing.tick_us * ticks as u64,
            grant_us: timing.follower_lease_us,
            now: Time::default(),
            allowed: false,
            promised_until: None,
            quiet: Default::default(),
            of_term: OfTerm::default(),
        }
    }

    /// Tells the time, which was read after whatever is handed in next had arrived.
    pub(super) fn set_time(&mut self, now: Time, allowed: bool) {
        (self.now, self.allowed) = (now, allowed && self.trusts_clock);
        if self.promised_until.is_none() {
            self.promise();
        }
        self.of_term.grants.retain(|_, grant| now < grant.until);
    }

    fn promise(&mut self) {
        self.promised_until = Some(self.now.plus_us(self.promise_us));
    }

    fn follow(&mut self, raft: &Raft<impl Storage>) {
        if self.of_term.term != raft.term {
            self.of_term = OfTerm { term: raft.term, ..OfTerm::default() };
        }
        if self.quiet.0 != raft.raft_log.last_index() {
            self.quiet = (raft.raft_log.last_index(), self.now);
        }
    }

    /// Whether a hand-over has cost this term its leases.
    pub(super) fn are_renounced(&self, term: u64) -> bool {
        self.allowed && self.of_term.term == term && self.of_term.renounced
    }

    /// Majorities are others now.
    pub(super) fn membership_changed(&mut self) {
        self.of_term.until = Time::default();
        self.of_term.granted = Grant::default();
        self.of_term.questions.clear();
    }

    /// Until when a state that holds the log up to the index holds all that is committed anywhere. The next message that is
    /// stepped may end it sooner.
    pub(super) fn current(&self, raft: &Raft<impl Storage>) -> Option<(Time, LogIndex)> {
        let (of_term, log) = (&self.of_term, &raft.raft_log);
        let (until, index) = match raft.state {
            _ if !self.allowed => return None,
            StateRole::Leader if !raft.commit_to_current_term() || raft.has_pending_conf() => return None,
            StateRole::Leader if raft.prs().is_singleton() => (self.now.plus_us(self.promise_us), log.committed),
            _ if of_term.term != raft.term || of_term.renounced => return None,
            StateRole::Leader => (of_term.until, log.committed),
            StateRole::Follower => (of_term.granted.until, of_term.granted.index.max(log.last_index())),
            StateRole::Candidate | StateRole::PreCandidate => return None,
        };
        (self.now < until).then_some((until, LogIndex(index)))
    }

    /// A message came; what the library is to see of it now.
    pub(super) fn receive(&mut self, raft: &Raft<impl Storage>, mut message: Message) -> Option<Message> {
        self.follow(raft);
        let is_of_term = message.term == raft.term;
        match message.get_msg_type() {
            MessageType::MsgHeartbeat if message.term >= raft.term && stamp_of(&message).is_some() => self.promise(),
            MessageType::MsgRequestVote if *message.context == *::raft::CAMPAIGN_TRANSFER => {}
            // Without the answers to its own pre-vote it does not vote for itself either.
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVoteResponse
                if self.promised_until.is_some_and(|until| self.now < until) =>
            {
                return None;
            }
            MessageType::MsgHeartbeatResponse => {
                if let Some((length, sent)) = stamp_of(&message) {
                    message.context.truncate(length);
                    if is_of_term && sent <= self.now && raft.prs().get(message.from).is_some() {
                        let relied_us = discounted(message.reject_hint.min(self.promise_us));
                        self.promised(raft, message.from, sent.plus_us(relied_us));
                    }
                }
            }
            MessageType::MsgAppendResponse if is_of_term && !message.reject => {
                if let Some(grant) = self.of_term.grants.get_mut(&message.from) {
                    grant.index = grant.index.max(message.index);
                }
                if message.index > self.commit_bound() && raft.prs().get(message.from).is_some() {
                    Rare::AckHeld.reached();
                    let held = self.of_term.held_acks.entry(message.from).or_default();
                    if held.index < message.index {
                        *held = message;
                    }
                    return None;
                }
            }
            MessageType::MsgReadIndexResp if is_of_term => self.answered(&message),
            _ => {}
        }
        Some(message)
    }

    fn promised(&mut self, raft: &Raft<impl Storage>, from: u64, until: Time) {
        let promises = &mut self.of_term.promises;
        promises.entry(from).and_modify(|known| *known = until.max(*known)).or_insert(until);
        let has_majority = |until: &Time| {
            let bound = promises.iter().filter(|(_, theirs)| *theirs >= until).map(|(node, _)| *node);
            raft.prs().has_quorum(&bound.chain([raft.id]).collect())
        };
        self.of_term.until = promises.values().copied().filter(has_majority).max().unwrap_or_default();
    }

    fn answered(&mut self, answer: &Message) {
        let of_term = &mut self.of_term;
        let Some(context) = answer.get_entries().first().map(|entry| &entry.data) else { return };
        let Some(&(_, asked)) = of_term.questions.iter().find(|(asked, _)| **asked == **context) else { return };
        of_term.is_near = self.now.since_us(asked) <= self.grant_us / ROUND_TRIPS_PER_GRANT_MIN;
        let until = asked.plus_us(discounted(answer.reject_hint.min(self.grant_us)));
        if answer.reject_hint > 0 && until > of_term.granted.until {
            of_term.granted = Grant { until, index: answer.index };
        }
    }

    /// The last entry that every holder of a grant has, or waits for.
    fn commit_bound(&self) -> u64 {
        self.of_term.grants.values().map(|grant| grant.index).min().unwrap_or(u64::MAX)
    }

    /// Adds a grant to the leader's answer, if the question asks for one and writers are unlikely to wait for it.
    pub(super) fn grant(&mut self, raft: &Raft<impl Storage>, question: &Message, answer: &mut Message) {
        let until = self.now.plus_us(self.grant_us);
        let is_quiet = self.quiet.0 == answer.index && self.now.since_us(self.quiet.1) >= self.grant_us;
        let is_covered = self.current(raft).is_some_and(|(own, _)| until <= own);
        // A sole voter commits without an acknowledgement that could be held back.
        let can_wait = !raft.prs().is_singleton() && raft.prs().get(question.from).is_some();
        if question.reject_hint > 0 && is_quiet && is_covered && can_wait {
            self.of_term.grants.insert(question.from, Grant { until, index: answer.index });
            answer.reject_hint = self.grant_us;
        }
    }

    /// The library sends a message; what goes now.
    pub(super) fn send(&mut self, raft: &Raft<impl Storage>, mut message: Message) -> Option<Message> {
        self.follow(raft);
        let is_of_term = message.term == raft.term;
        match message.get_msg_type() {
            MessageType::MsgHeartbeat if self.allowed => {
                // The leader is one of the majority.
                self.promise();
                message.context = [&message.context[..], &self.now.0.to_be_bytes(), STAMP_MARK].concat().into();
            }
            MessageType::MsgHeartbeatResponse if stamp_of(&message).is_some() => message.reject_hint = self.promise_us,
            MessageType::MsgReadIndex if self.allowed && is_of_term => {
                let questions = &mut self.of_term.questions;
                if questions.len() >= QUESTIONS_MAX {
                    questions.pop_front();
                }
                questions.extend(message.get_entries().first().map(|entry| (entry.data.to_vec(), self.now)));
                message.reject_hint = u64::from(self.of_term.is_near);
            }
            // The grants of that term are forgotten, and may still run.
            MessageType::MsgTimeoutNow if !is_of_term => return None,
            MessageType::MsgTimeoutNow => {
                self.of_term.renounced = true;
                if !self.of_term.grants.is_empty() {
                    Rare::HandOverHeld.reached();
                    self.of_term.held_handover = Some(message);
                    return None;
                }
            }
            _ => {}
        }
        Some(message)
    }

    /// An acknowledgement that no longer has to wait, to be stepped.
    pub(super) fn released_ack(&mut self) -> Option<Message> {
        let (&from, _) = self.of_term.held_acks.iter().find(|(_, ack)| ack.index <= self.commit_bound())?;
        self.of_term.held_acks.remove(&from)
    }

    /// A hand-over that no longer has to wait, to be sent.
    pub(super) fn released_handover(&mut self) -> Option<Message> {
        self.of_term.held_handover.take_if(|_| self.of_term.grants.is_empty())
    }

    /// When something that is held back may be released.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let holds = !self.of_term.held_acks.is_empty() || self.of_term.held_handover.is_some();
        self.of_term.grants.values().filter(|_| holds).map(|grant| grant.until).min()
    }
}

/// How much of a context is the library's, and the time behind that.
fn stamp_of(message: &Message) -> Option<(usize, Time)> {
    let (own, time) = message.context.strip_suffix(STAMP_MARK)?.split_last_chunk()?;
    Some((own.len(), Time(u64::from_be_bytes(*time))))
}
