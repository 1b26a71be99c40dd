//! The row locks of one transaction.
//!
//! A statement never waits for a lock. It runs optimistically and records the locks it needs, and they are all
//! requested when it ends. The leader's answer determines whether the statement's result is valid, or the statement
//! must be undone and rerun.

use super::mode::Mode;
use super::{IMPLICIT_LOCK_BYTES_MAX, TRANSACTION_BYTES_MAX};
use crate::request::{
    LockCall, LockDenial, LockOutcome, LockRequest, LockStrength, LockTicket, LockWaitPolicy, RequestedLock, Timestamp,
    lock_size_bytes,
};
use std::collections::{BTreeMap, BTreeSet};

/// How strongly a statement requires a row lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockNeed {
    /// The statement requested the lock explicitly.
    Named(LockWaitPolicy),
    /// The lock only avoids a conflict at commit, and is skipped once the transaction holds many locks.
    Implied,
    /// The lock is taken only if the transaction already holds a weaker one on the key.
    Upgrade,
}

/// The lock status that a statement may assume for a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockStatus {
    /// The key is locked, or will be before the statement's result is used.
    Yes,
    /// The key is not locked, so only commit validation protects it.
    No,
    /// Another transaction holds the lock, and the row must be skipped.
    Skipped,
}

/// What to do with a statement once its lock request is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockingResult {
    /// The statement's result is valid.
    Stands,
    /// The locked rows are unchanged, but the statement waited for a transaction that may have changed other rows.
    Waited,
    /// Some locks were not granted. Rerun the statement in the same view.
    Again,
    /// A row has changed. Rerun the statement in a newer view.
    Stale,
}

/// A savepoint in a transaction's set of locks. The default marks the empty set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LockMark(u64);

/// The row locks that one transaction holds or has yet to request.
#[derive(Debug, Default)]
pub struct RowLocks {
    /// The strength of each lock that is held or wanted.
    strengths: BTreeMap<Vec<u8>, LockStrength>,
    /// An undo log of (request number, lock, previous strength). Entries from index `held` onwards are not yet granted.
    taken: Vec<(u64, RequestedLock, Option<LockStrength>)>,
    held: usize,
    bytes: usize,
    /// The keys that the current statement skips because others have locked them.
    skipped: BTreeSet<Vec<u8>>,
    step: u64,
    /// True while the last lock request is unanswered, so the leader may hold more locks for this transaction than are
    /// recorded here.
    open: bool,
    ticket: Option<LockTicket>,
    /// Why this transaction avoids taking locks where it can: the leader reported a lock limit, or a cluster version
    /// without locks.
    without: Option<LockDenial>,
}

impl RowLocks {
    /// Resets the per-statement state.
    pub fn begin_statement(&mut self) {
        self.skipped.clear();
        self.roll_back_to_count(self.held);
    }

    /// Records that the current statement needs a lock on `key`.
    pub fn want(&mut self, key: &[u8], strength: LockStrength, need: LockNeed) -> Result<LockStatus, LockDenial> {
        let before = self.strengths.get(key).copied();
        if before >= Some(strength) {
            return Ok(LockStatus::Yes);
        }
        let if_locked = match need {
            _ if self.without == Some(LockDenial::NotYet) => return Ok(LockStatus::No),
            LockNeed::Named(LockWaitPolicy::Skip) if self.skipped.contains(key) => return Ok(LockStatus::Skipped),
            LockNeed::Named(_) if self.bytes >= TRANSACTION_BYTES_MAX => return Err(LockDenial::Full),
            LockNeed::Named(if_locked) => if_locked,
            // Always upgrade a lock that is already held, because the leader infers from its strength whether a write
            // changes the row's key.
            _ if before.is_some() => LockWaitPolicy::Wait,
            LockNeed::Implied if self.without.is_none() && self.bytes < IMPLICIT_LOCK_BYTES_MAX => LockWaitPolicy::Wait,
            LockNeed::Implied | LockNeed::Upgrade => return Ok(LockStatus::No),
        };
        self.insert_want(self.taken.len(), RequestedLock { key: key.to_vec(), strength, if_locked });
        Ok(LockStatus::Yes)
    }

    /// Like [`Self::want`]. If the lock on a row has to be requested, an intention lock on its table goes first, which
    /// costs no further round trip. `writes` says that the statement changes the table.
    pub fn want_with_intention(
        &mut self,
        key: &[u8],
        strength: LockStrength,
        need: LockNeed,
        writes: bool,
    ) -> Result<LockStatus, LockDenial> {
        let count = self.taken.len();
        let status = self.want(key, strength, need)?;
        if self.taken.len() > count && Mode::of_table_key(key).is_none() {
            self.insert_intention(count, key, writes);
        }
        Ok(status)
    }

    /// Records that the current statement must wait for the table locks that would reject its write to a row.
    pub fn want_write_intention(&mut self, key: &[u8]) {
        if self.without.is_none() {
            self.insert_intention(self.taken.len(), key, true);
        }
    }

    /// Returns true if the current statement needs further locks only on whole tables.
    pub fn wants_only_tables(&self) -> bool {
        self.taken[self.held..].iter().all(|(_, want, _)| Mode::of_table_key(&want.key).is_some())
    }

    fn insert_intention(&mut self, at: usize, row: &[u8], writes: bool) {
        let (key, strength) = Mode::intention(writes).encode(row);
        if !self.strengths.contains_key(&key) {
            self.insert_want(at, RequestedLock { key, strength, if_locked: LockWaitPolicy::Wait });
        }
    }

    fn insert_want(&mut self, at: usize, want: RequestedLock) {
        self.bytes += lock_size_bytes(&want.key);
        let before = self.strengths.insert(want.key.clone(), want.strength);
        self.taken.insert(at, (self.step + 1, want, before));
    }

    /// Returns true if the cluster version does not support locks. Explicitly locked rows are then validated as reads.
    pub fn are_unavailable(&self) -> bool {
        self.without == Some(LockDenial::NotYet)
    }

    /// Returns true if the current statement needs locks that are not yet held.
    pub fn wants_more(&self) -> bool {
        self.taken.len() > self.held
    }

    /// Builds the request for the wanted locks, for a transaction reading at `since`. `owner` must be the same in all
    /// of the transaction's calls, and unique within this incarnation of the node. `label` appears in lock listings.
    pub fn call(&mut self, owner: u64, label: i32, since: Timestamp) -> LockCall {
        self.step += 1;
        self.open = true;
        let wants = self.taken[self.held..].iter().map(|(_, want, _)| want.clone()).collect();
        let (step, keep, ticket) = (self.step, self.mark().0, self.ticket);
        LockCall::Step(LockRequest { owner, step, keep, ticket, since, label, wants })
    }

    /// Processes the answer to the last lock call.
    pub fn answered(&mut self, outcome: LockOutcome) -> Result<LockingResult, LockDenial> {
        self.open = false;
        let denial = match outcome {
            LockOutcome::Granted(grant) => {
                let after = match grant.skipped.is_empty() {
                    _ if grant.changed => LockingResult::Stale,
                    false => LockingResult::Again,
                    true if grant.waited => LockingResult::Waited,
                    true => LockingResult::Stands,
                };
                self.remove_skipped_keys(grant.skipped.into_iter().collect());
                self.held = self.taken.len();
                self.ticket = (self.held > 0).then_some(grant.ticket);
                return Ok(after);
            }
            LockOutcome::Denied(denial) => denial,
            LockOutcome::Listed(_) => LockDenial::Lost,
        };
        self.roll_back_to_count(self.held);
        if matches!(denial, LockDenial::Full | LockDenial::NotYet) && self.without.is_none() {
            self.without = Some(denial);
            return Ok(LockingResult::Again);
        }
        Err(denial)
    }

    /// Returns a savepoint for the locks held now.
    pub fn mark(&self) -> LockMark {
        LockMark(self.taken[..self.held].last().map_or(0, |(step, ..)| *step))
    }

    /// Drops the locks taken since `mark`. Returns true if the leader must be notified with a [`RowLocks::call`].
    pub fn return_to(&mut self, mark: LockMark) -> bool {
        let tell = self.open || mark < self.mark();
        self.held = self.taken[..self.held].partition_point(|(step, ..)| *step <= mark.0);
        self.roll_back_to_count(self.held);
        tell
    }

    /// Returns the lock ticket that the commit must carry. See [`Transaction::rely_on`](crate::Transaction::rely_on).
    pub fn ticket(&self) -> Option<LockTicket> {
        self.ticket
    }

    /// Stops requesting the keys that the leader skipped because other transactions have locked them.
    fn remove_skipped_keys(&mut self, mut skipped: BTreeSet<Vec<u8>>) {
        let missed: Vec<_> = self.taken.extract_if(self.held.., |(_, want, _)| skipped.contains(&want.key)).collect();
        missed.into_iter().rev().for_each(|(_, want, before)| self.undo(want.key, before));
        self.skipped.append(&mut skipped);
    }

    fn roll_back_to_count(&mut self, count: usize) {
        while self.taken.len() > count
            && let Some((_, want, before)) = self.taken.pop()
        {
            self.undo(want.key, before);
        }
    }

    fn undo(&mut self, key: Vec<u8>, before: Option<LockStrength>) {
        self.bytes -= lock_size_bytes(&key);
        match before {
            Some(strength) => self.strengths.insert(key, strength),
            None => self.strengths.remove(&key),
        };
    }
}
