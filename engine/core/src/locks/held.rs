//! The locks of one transaction.
//!
//! A statement does not wait. It runs as if it had every lock, and notes which it wants; all are asked for at once when it
//! has ended. The answer says whether its result stands, or it has to be undone and run again.

use super::{IMPLIED_BYTES_MAX, TRANSACTION_BYTES_MAX};
use crate::request::{
    IfLocked, LockCall, LockDenial, LockOutcome, LockRequest, LockStrength, LockTicket, LockWant, Timestamp, lock_bytes,
};
use std::collections::{BTreeMap, BTreeSet};

/// How much a lock is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// It was asked for by name.
    Named(IfLocked),
    /// It spares a conflict; beyond a bound the transaction does without.
    Implied,
    /// Only if the key is locked already, more weakly.
    Upgrade,
}

/// What a statement may assume of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Locked {
    /// It is locked, or will be before the statement counts.
    Yes,
    /// It is not: only validation protects what depends on it.
    No,
    /// Somebody else has it, and it is to be passed over.
    Skipped,
}

/// What becomes of the statement that wanted locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterLocking {
    /// Its result stands.
    Stands,
    /// Its rows are as it saw them, but it waited for somebody, who may have changed others.
    Waited,
    /// It did not get all that it assumed: to be run again in the same view.
    Again,
    /// A row has changed: to be run again in a newer view.
    Stale,
}

/// The locks held at some moment, to return to. The default is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LockMark(u64);

/// What one transaction holds and wants.
#[derive(Debug, Default)]
pub struct RowLocks {
    /// Held or wanted.
    strengths: BTreeMap<Vec<u8>, LockStrength>,
    /// How they came to be: the step, the lock, and what was there before. Those from `held` on are only wanted.
    taken: Vec<(u64, LockWant, Option<LockStrength>)>,
    held: usize,
    bytes: usize,
    /// What the statement at hand passes over.
    skipped: BTreeSet<Vec<u8>>,
    step: u64,
    /// The last step is not answered: the leader may hold more than is known here.
    open: bool,
    ticket: Option<LockTicket>,
    /// Why it does without locks, as far as it can.
    without: Option<LockDenial>,
}

impl RowLocks {
    /// A statement begins.
    pub fn begin_statement(&mut self) {
        self.skipped.clear();
        self.truncate(self.held);
    }

    /// Notes that the statement at hand wants a key locked.
    pub fn want(&mut self, key: &[u8], strength: LockStrength, need: Need) -> Result<Locked, LockDenial> {
        let before = self.strengths.get(key).copied();
        if before >= Some(strength) {
            return Ok(Locked::Yes);
        }
        let if_locked = match need {
            _ if self.without == Some(LockDenial::NotYet) => return Ok(Locked::No),
            Need::Named(IfLocked::Skip) if self.skipped.contains(key) => return Ok(Locked::Skipped),
            Need::Named(_) if self.bytes >= TRANSACTION_BYTES_MAX => return Err(LockDenial::Full),
            Need::Named(if_locked) => if_locked,
            // The leader goes by the strength that is held to know what a write does to a row.
            _ if before.is_some() => IfLocked::Wait,
            Need::Implied if self.without.is_none() && self.bytes < IMPLIED_BYTES_MAX => IfLocked::Wait,
            Need::Implied | Need::Upgrade => return Ok(Locked::No),
        };
        self.bytes += lock_bytes(key);
        self.strengths.insert(key.to_vec(), strength);
        self.taken.push((self.step + 1, LockWant { key: key.to_vec(), strength, if_locked }, before));
        Ok(Locked::Yes)
    }

    /// Whether the cluster's version knows no locks, so that rows which were named are guarded as reads.
    pub fn are_unavailable(&self) -> bool {
        self.without == Some(LockDenial::NotYet)
    }

    /// Whether the statement at hand wants what is not held.
    pub fn wants_more(&self) -> bool {
        self.taken.len() > self.held
    }

    /// The call for what is wanted, by a transaction that reads at `since`. `owner` is the same in all its calls, and
    /// nobody else's in this life of the node; `label` is shown in lists.
    pub fn call(&mut self, owner: u64, label: i32, since: Timestamp) -> LockCall {
        self.step += 1;
        self.open = true;
        let wants = self.taken[self.held..].iter().map(|(_, want, _)| want.clone()).collect();
        let (step, keep, ticket) = (self.step, self.mark().0, self.ticket);
        LockCall::Step(LockRequest { owner, step, keep, ticket, since, label, wants })
    }

    /// The answer to the last call.
    pub fn answered(&mut self, outcome: LockOutcome) -> Result<AfterLocking, LockDenial> {
        self.open = false;
        let denial = match outcome {
            LockOutcome::Granted(grant) => {
                let after = match grant.skipped.is_empty() {
                    _ if grant.changed => AfterLocking::Stale,
                    false => AfterLocking::Again,
                    true if grant.waited => AfterLocking::Waited,
                    true => AfterLocking::Stands,
                };
                self.pass_over(grant.skipped.into_iter().collect());
                self.held = self.taken.len();
                self.ticket = (self.held > 0).then_some(grant.ticket);
                return Ok(after);
            }
            LockOutcome::Denied(denial) => denial,
            LockOutcome::Listed(_) => LockDenial::Lost,
        };
        self.truncate(self.held);
        if matches!(denial, LockDenial::Full | LockDenial::NotYet) && self.without.is_none() {
            self.without = Some(denial);
            return Ok(AfterLocking::Again);
        }
        Err(denial)
    }

    /// What is held now.
    pub fn mark(&self) -> LockMark {
        LockMark(self.taken[..self.held].last().map_or(0, |(step, ..)| *step))
    }

    /// Forgets what was taken since. True if the leader has to be told, by a [`RowLocks::call`].
    pub fn return_to(&mut self, mark: LockMark) -> bool {
        let tell = self.open || mark < self.mark();
        self.held = self.taken[..self.held].partition_point(|(step, ..)| *step <= mark.0);
        self.truncate(self.held);
        tell
    }

    /// What its commit has to show: see [`Transaction::rely_on`](crate::Transaction::rely_on).
    pub fn ticket(&self) -> Option<LockTicket> {
        self.ticket
    }

    /// Of what is wanted, these keys were not taken.
    fn pass_over(&mut self, mut skipped: BTreeSet<Vec<u8>>) {
        let missed: Vec<_> = self.taken.extract_if(self.held.., |(_, want, _)| skipped.contains(&want.key)).collect();
        missed.into_iter().rev().for_each(|(_, want, before)| self.undo(want.key, before));
        self.skipped.append(&mut skipped);
    }

    fn truncate(&mut self, count: usize) {
        while self.taken.len() > count
            && let Some((_, want, before)) = self.taken.pop()
        {
            self.undo(want.key, before);
        }
    }

    fn undo(&mut self, key: Vec<u8>, before: Option<LockStrength>) {
        self.bytes -= lock_bytes(&key);
        match before {
            Some(strength) => self.strengths.insert(key, strength),
            None => self.strengths.remove(&key),
        };
    }
}
