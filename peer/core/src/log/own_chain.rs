//! Compares our own chain with a neighbour's copy of it, before we send the neighbour any of our entries.
//!
//! Equal counters do not imply equal entries, because our store may have been rolled back. So we request the last
//! entry that the neighbour has. If that differs from ours, a binary search finds the first entry that does. Only
//! ordinary requests for entries are used, which every release answers.

use std::time::Duration;

use crate::common::time::Time;
use crate::entry::StoredEntry;
use crate::log::MessageLog;

/// How long to wait for the neighbour's chain heads or for a requested entry. A neighbour that has just started holds
/// back its frames for a few seconds.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// What the comparison needs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    /// Request our entry with this counter from the neighbour.
    Request(u64),
    /// The comparison has ended. The neighbour has our chain up to this counter.
    Done(u64),
}

#[derive(Debug)]
enum State {
    AwaitingHeads {
        until: Time,
    },
    Requested {
        counter: u64,
        until: Time,
    },
    /// `differing` is the first entry of another branch.
    Forked,
    Done,
}

/// The comparison with one neighbour.
#[derive(Debug)]
pub(super) struct OwnChainCheck {
    state: State,
    /// The length of the neighbour's copy of our chain, as it claims.
    claimed: u64,
    /// The counter up to which both copies agree.
    agreed: u64,
    /// The neighbour's earliest entry that is known to differ from ours.
    differing: Option<StoredEntry>,
    /// Whether the neighbour had more than we did. We may since have fetched another branch from somebody else.
    was_ahead: bool,
    /// Whether the neighbour had less when the link came up. It may since have fetched another branch likewise.
    was_behind: bool,
}

impl OwnChainCheck {
    pub(super) fn new(now: Time) -> OwnChainCheck {
        let state = State::AwaitingHeads { until: now.after(REPLY_TIMEOUT) };
        OwnChainCheck { state, claimed: 0, agreed: 0, differing: None, was_ahead: false, was_behind: false }
    }

    pub(super) fn is_done(&self) -> bool {
        matches!(self.state, State::Done)
    }

    pub(super) fn is_forked(&self) -> bool {
        matches!(self.state, State::Forked)
    }

    /// Returns the counter of the entry that was requested and has not arrived.
    pub(super) fn requested(&self) -> Option<u64> {
        if let State::Requested { counter, .. } = self.state { Some(counter) } else { None }
    }

    /// Returns whether the comparison in progress may find entries of ours that we lack.
    pub(super) fn may_find_entries(&self, length: u64) -> bool {
        self.requested().is_some() && (self.claimed > length || self.differing.is_some())
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        match self.state {
            State::AwaitingHeads { until } | State::Requested { until, .. } => Some(until),
            State::Forked | State::Done => None,
        }
    }

    /// Ends the comparison without a result. A fork is then found when one side receives a conflicting entry.
    pub(super) fn give_up(&mut self) -> Step {
        self.finish(0)
    }

    /// Handles a list of chain heads, in which our chain has the length `claimed`, or 0 if it is not listed.
    pub(super) fn handle_head(&mut self, now: Time, claimed: u64, log: &MessageLog) -> Step {
        self.claimed = if claimed > 0 { claimed } else { self.claimed };
        let is_ahead = self.claimed > own_length(log);
        self.was_ahead |= is_ahead;
        self.was_behind |= matches!(self.state, State::AwaitingHeads { .. }) && claimed < own_length(log);
        match self.state {
            State::Done if !is_ahead && claimed > self.agreed && std::mem::take(&mut self.was_behind) => {
                self.request(now, claimed)
            }
            State::Done if !is_ahead && claimed > 0 && std::mem::take(&mut self.was_ahead) => {
                self.request(now, claimed)
            }
            State::AwaitingHeads { .. } if claimed.min(own_length(log)) == 0 => self.finish(claimed),
            State::AwaitingHeads { .. } => self.request(now, claimed),
            State::Requested { .. } | State::Forked | State::Done => Step::Wait,
        }
    }

    /// Handles the reply to our request. `theirs` has a valid signature; `None` means that the neighbour lacks it.
    pub(super) fn handle_reply(&mut self, now: Time, theirs: Option<StoredEntry>, log: &MessageLog) -> Step {
        let Some(counter) = self.requested() else { return Step::Wait };
        match theirs.filter(|theirs| !log.contains(theirs) && counter > log.own_deleted_up_to()) {
            Some(theirs) if counter == self.claimed && log.is_abandoned(&theirs) => return self.finish(0),
            _ if counter > own_length(log) => {}
            Some(theirs) => self.differing = Some(theirs),
            None => self.agreed = self.agreed.max(counter),
        }
        self.search(now, log)
    }

    /// Starts a new comparison, because the neighbour has sent a signed entry of ours that conflicts with our chain.
    pub(super) fn handle_conflict(&mut self, now: Time, theirs: StoredEntry, log: &MessageLog) -> Step {
        if !matches!(self.state, State::Done | State::AwaitingHeads { .. }) {
            return Step::Wait;
        }
        (self.claimed, self.agreed) = (self.claimed.max(theirs.id.counter), 0);
        self.differing = Some(theirs).filter(|theirs| theirs.id.counter <= own_length(log));
        self.search(now, log)
    }

    /// Discards what was learned about our entries from counter `first` on, which have left our chain.
    pub(super) fn handle_rewind(&mut self, now: Time, first: u64, log: &MessageLog) -> Step {
        (self.agreed, self.differing) = (self.agreed.min(first - 1), None);
        if self.is_forked() { self.search(now, log) } else { Step::Wait }
    }

    /// Ends a comparison that has found another branch, and returns that branch's first entry.
    pub(super) fn take_fork(&mut self) -> Option<(StoredEntry, Step)> {
        let first = if self.is_forked() { self.differing.take() } else { None }?;
        Some((first, self.finish(self.claimed)))
    }

    fn search(&mut self, now: Time, log: &MessageLog) -> Step {
        self.agreed = self.agreed.max(log.own_deleted_up_to());
        let shared = self.claimed.min(own_length(log));
        match self.differing.as_ref().map(|theirs| theirs.id.counter) {
            Some(counter) if counter > self.agreed + 1 => self.request(now, self.agreed.midpoint(counter)),
            Some(_) => {
                self.state = State::Forked;
                Step::Wait
            }
            None if shared > self.agreed => self.request(now, shared),
            None => self.finish(self.claimed),
        }
    }

    fn request(&mut self, now: Time, counter: u64) -> Step {
        self.state = State::Requested { counter, until: now.after(REPLY_TIMEOUT) };
        Step::Request(counter)
    }

    fn finish(&mut self, has: u64) -> Step {
        (self.state, self.differing) = (State::Done, None);
        Step::Done(has)
    }
}

fn own_length(log: &MessageLog) -> u64 {
    log.chain_length(log.local_device_id())
}
