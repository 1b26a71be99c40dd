//! The leader's locks: who holds a key, and who waits for it.
//!
//! A step takes its keys one after the other, so an owner waits at one key at most. It waits for the holders that it
//! conflicts with, and for those before it in the queue: nobody starves. Only who holds the key already goes to the front.
//! A circle can only be closed by somebody who begins to wait, so it is looked for then, and that one is refused.

use super::{HINTS_MAX, LISTED_MAX, OWNERS_MAX, SILENCE_TICKS, TABLE_BYTES_MAX};
use crate::codec::checksum;
use crate::request::{
    CommitRequest, IfLocked, ListedLock, LockDenial, LockGrant, LockRequest, LockStrength, LockTicket, LockWant,
    Timestamp, lock_bytes,
};
use crate::txn::region;
use rockpool_proto::{NodeId, Term};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A transaction: its node, that node's life, and its number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Owner {
    pub(crate) node: NodeId,
    pub(crate) boot: u64,
    pub(crate) number: u64,
}

#[derive(Default)]
struct Lock {
    /// An owner stands here once more for each time that it asked for more.
    holders: Vec<(Owner, LockStrength)>,
    queue: VecDeque<(Owner, LockStrength)>,
}

impl Lock {
    fn is_held_by(&self, owner: Owner) -> bool {
        self.holders.iter().any(|(holder, _)| *holder == owner)
    }

    /// Whom an owner has to wait for, from its place in the queue or behind it.
    fn blockers(&self, owner: Owner, strength: LockStrength) -> impl Iterator<Item = Owner> {
        let queues = !self.is_held_by(owner);
        let ahead = self.queue.iter().take_while(move |(waiter, _)| queues && *waiter != owner);
        let all = self.holders.iter().chain(ahead);
        all.filter(move |(other, its)| *other != owner && its.conflicts(strength)).map(|(other, _)| *other)
    }
}

/// What is kept for an owner.
#[derive(Default)]
struct Account {
    ticket: u64,
    label: i32,
    heard_at_tick: u64,
    /// With the step that took each, in order.
    held: Vec<(u64, Vec<u8>)>,
    step: Step,
}

/// An owner's last step.
#[derive(Default)]
struct Step {
    number: u64,
    since: Timestamp,
    began_ms: u64,
    /// Still to be taken; it waits for the first.
    wants: VecDeque<LockWant>,
    waited: bool,
    skipped: BTreeMap<Vec<u8>, LockStrength>,
    denial: Option<LockDenial>,
}

fn hash(key: &[u8]) -> u16 {
    checksum(&[key]) as u16
}

/// All locks of one term.
#[derive(Default)]
pub(crate) struct LockTable {
    locks: BTreeMap<Vec<u8>, Lock>,
    accounts: BTreeMap<Owner, Account>,
    /// Waiters that may be able to go on.
    woken: VecDeque<Owner>,
    /// Owners whose step has ended, and who are to be told.
    finished: VecDeque<Owner>,
    /// By a hash of the key: the last commit of somebody who referred to the row.
    referred: BTreeMap<u16, Timestamp>,
    bytes: usize,
    tickets: u64,
    ticks: u64,
}

impl LockTable {
    /// Takes a step up, unless a later one was. A copy of the last one is answered again.
    pub(crate) fn step(&mut self, owner: Owner, request: LockRequest, wall_ms: u64) -> Result<(), LockDenial> {
        if request.ticket.is_some_and(|ticket| !self.honours(owner, ticket)) {
            return Err(LockDenial::Lost);
        }
        if self.accounts.len() >= OWNERS_MAX && !self.accounts.contains_key(&owner) {
            return Err(LockDenial::Full);
        }
        self.tickets += 1;
        let new = Account { ticket: self.tickets, label: request.label, ..Account::default() };
        let account = self.accounts.entry(owner).or_insert(new);
        account.heard_at_tick = self.ticks;
        if request.step <= account.step.number {
            if request.step == account.step.number && account.step.wants.is_empty() {
                self.finished.push_back(owner);
            }
            return Ok(());
        }
        self.give_back(owner, request.keep);
        let mut step = Step { number: request.step, since: request.since, began_ms: wall_ms, ..Step::default() };
        let bytes: usize = request.wants.iter().map(|want| lock_bytes(&want.key)).sum();
        if self.bytes + bytes > TABLE_BYTES_MAX {
            step.denial = Some(LockDenial::Full);
        } else {
            self.bytes += bytes;
            step.wants = request.wants.into();
        }
        let next = if step.wants.is_empty() { &mut self.finished } else { &mut self.woken };
        next.push_back(owner);
        self.accounts.entry(owner).or_default().step = step;
        self.settle();
        Ok(())
    }

    /// An owner is still there.
    pub(crate) fn hear(&mut self, owner: Owner) {
        if let Some(account) = self.accounts.get_mut(&owner) {
            account.heard_at_tick = self.ticks;
        }
    }

    /// An owner's commit was proposed. Who removes a row that it referred to, from an older view, has missed the reference just
    /// as if it had waited for it, and is told so.
    pub(crate) fn committed(&mut self, owner: Owner, at: Timestamp) {
        for (_, key) in self.accounts.get(&owner).into_iter().flat_map(|account| &account.held) {
            if self.locks.get(key).is_some_and(|lock| lock.holders.contains(&(owner, LockStrength::KeyShare))) {
                self.referred.insert(hash(key), at);
            }
        }
        self.end(owner);
    }

    /// An owner is gone.
    pub(crate) fn end(&mut self, owner: Owner) {
        self.give_back(owner, 0);
        self.accounts.remove(&owner);
        self.settle();
    }

    /// Ends those of whom nothing was heard for long. Ticks, not the clock: a leader that slept has not listened.
    pub(crate) fn tick(&mut self) {
        self.ticks += 1;
        let silent = self.accounts.iter().filter(|(_, account)| self.ticks - account.heard_at_tick > SILENCE_TICKS);
        for owner in silent.map(|(owner, _)| *owner).collect::<Vec<_>>() {
            self.end(owner);
        }
    }

    /// Whether a commit from that life of a node still has its locks, and overtakes nobody who has one.
    pub(crate) fn admits(&self, term: Term, node: NodeId, boot: u64, commit: &CommitRequest) -> bool {
        let owner = commit.ticket.map(|ticket| Owner { node, boot, number: ticket.owner });
        if owner.zip(commit.ticket).is_some_and(|(owner, ticket)| ticket.term != term || !self.honours(owner, ticket)) {
            return false;
        }
        commit.writes.iter().all(|(key, value)| {
            let Some(lock) = self.locks.get(key) else { return true };
            let keeps_keys = value.is_some()
                && owner.is_some_and(|owner| lock.holders.contains(&(owner, LockStrength::NoKeyUpdate)));
            lock.holders.iter().all(|&(holder, strength)| match strength {
                _ if Some(holder) == owner => true,
                // Whoever changes a row writes its unique values anew, having locked only the row.
                LockStrength::Claim => owner.is_some(),
                LockStrength::KeyShare => keeps_keys,
                _ => false,
            })
        })
    }

    /// The next step that has ended. `written` says whether a key may have been written since a timestamp.
    pub(crate) fn next_finished(
        &mut self,
        term: Term,
        mut written: impl FnMut(&[u8], Timestamp) -> bool,
    ) -> Option<(Owner, u64, Result<LockGrant, LockDenial>)> {
        loop {
            let owner = self.finished.pop_front()?;
            let Some(account) = self.accounts.get(&owner).filter(|it| it.step.wants.is_empty()) else { continue };
            let step = &account.step;
            let taken = account.held.iter().rev().take_while(|(number, _)| *number == step.number);
            let grant = LockGrant {
                ticket: LockTicket { term, owner: owner.number, number: account.ticket },
                changed: taken.filter(|(_, key)| written(key, step.since)).count() > 0,
                waited: step.waited,
                skipped: step.skipped.keys().chain(self.hints(owner, step)).cloned().collect(),
            };
            return Some((owner, step.number, step.denial.map_or(Ok(grant), Err)));
        }
    }

    /// Those that are waited for, then those that are held.
    pub(crate) fn list(&self) -> Vec<ListedLock> {
        let waiting = self.locks.iter().flat_map(|(key, lock)| lock.queue.iter().map(move |it| (key, it, true)));
        let held = self.locks.iter().flat_map(|(key, lock)| lock.holders.iter().map(move |it| (key, it, false)));
        let listed = waiting.chain(held).filter_map(|(key, &(owner, strength), waits)| {
            let account = self.accounts.get(&owner)?;
            let waits_since_ms = waits.then_some(account.step.began_ms);
            Some(ListedLock { region: region(key).to_vec(), strength, label: account.label, waits_since_ms })
        });
        listed.take(LISTED_MAX).collect()
    }

    /// What else a step would have skipped: the tenth worker at a queue of jobs shall not have to ask ten times.
    fn hints<'a>(&'a self, owner: Owner, step: &'a Step) -> impl Iterator<Item = &'a Vec<u8>> {
        step.skipped.first_key_value().into_iter().flat_map(move |(first, &strength)| {
            let near = self.locks.range(region(first).to_vec()..).take_while(|(key, _)| region(key) == region(first));
            let busy = move |lock: &Lock| !lock.is_held_by(owner) && lock.blockers(owner, strength).next().is_some();
            near.take(HINTS_MAX).filter(move |(_, lock)| busy(lock)).map(|(key, _)| key)
        })
    }

    fn honours(&self, owner: Owner, ticket: LockTicket) -> bool {
        self.accounts.get(&owner).is_some_and(|account| account.ticket == ticket.number)
    }

    fn settle(&mut self) {
        while let Some(owner) = self.woken.pop_front() {
            if let Err(denial) = self.go_on(owner)
                && let Some(account) = self.accounts.get_mut(&owner)
            {
                account.step.denial = Some(denial);
                let keep = account.step.number - 1;
                self.give_back(owner, keep);
                self.finished.push_back(owner);
            }
        }
    }

    /// Takes what an owner wants, until it has to wait.
    fn go_on(&mut self, owner: Owner) -> Result<(), LockDenial> {
        let Some(Account { step, held, .. }) = self.accounts.get_mut(&owner) else { return Ok(()) };
        while let Some(want) = step.wants.pop_front() {
            let lock = self.locks.entry(want.key.clone()).or_default();
            // Who skips a row does not wait to change it either.
            let skipped = step.skipped.contains_key(&want.key) && !lock.holders.is_empty();
            if !skipped && lock.blockers(owner, want.strength).next().is_none() {
                lock.queue.retain(|(waiter, _)| *waiter != owner);
                lock.holders.push((owner, want.strength));
                step.waited |=
                    want.strength == LockStrength::Update && self.referred.get(&hash(&want.key)) > Some(&step.since);
                held.push((step.number, want.key));
            } else if skipped || want.if_locked == IfLocked::Skip {
                self.bytes -= lock_bytes(&want.key);
                step.skipped.entry(want.key).or_insert(want.strength);
            } else {
                let (place, if_locked) = ((owner, want.strength), want.if_locked);
                step.wants.push_front(want);
                step.waited = true;
                match if_locked {
                    IfLocked::Fail => return Err(LockDenial::Busy),
                    _ if lock.queue.contains(&place) => return Ok(()),
                    _ if lock.is_held_by(owner) => lock.queue.push_front(place),
                    _ => lock.queue.push_back(place),
                }
                return self.avoid_circle(owner);
            }
            if step.wants.is_empty() {
                self.finished.push_back(owner);
            }
        }
        Ok(())
    }

    /// An owner has begun to wait. If that closes a circle only by its place in the queue, it goes first instead.
    fn avoid_circle(&mut self, owner: Owner) -> Result<(), LockDenial> {
        if !self.waits_for_itself(owner) {
            return Ok(());
        }
        let want = self.accounts.get(&owner).and_then(|account| account.step.wants.front());
        if let Some(lock) = want.and_then(|want| self.locks.get_mut(&want.key))
            && let Some(place) = lock.queue.pop_back_if(|(waiter, _)| *waiter == owner)
        {
            lock.queue.push_front(place);
            self.woken.push_back(owner);
        }
        if self.waits_for_itself(owner) { Err(LockDenial::Deadlock) } else { Ok(()) }
    }

    fn waits_for_itself(&self, owner: Owner) -> bool {
        // At the end of a hot row's long queue, mostly nobody waits for the newcomer.
        let mut held = self.accounts.get(&owner).into_iter().flat_map(|account| &account.held);
        if held.all(|(_, key)| self.locks.get(key).is_none_or(|lock| lock.queue.is_empty())) {
            return false;
        }
        let (mut seen, mut open) = (BTreeSet::new(), vec![owner]);
        while let Some(waiter) = open.pop() {
            let Some(want) = self.accounts.get(&waiter).and_then(|account| account.step.wants.front()) else {
                continue;
            };
            let queued = self.locks.get(&want.key).filter(|lock| lock.queue.contains(&(waiter, want.strength)));
            open.extend(
                queued.into_iter().flat_map(|lock| lock.blockers(waiter, want.strength)).filter(|it| seen.insert(*it)),
            );
        }
        seen.contains(&owner)
    }

    /// Ends an owner's wait, and frees what its steps after `keep` took.
    fn give_back(&mut self, owner: Owner, keep: u64) {
        let Some(account) = self.accounts.get_mut(&owner) else { return };
        let wanted = std::mem::take(&mut account.step.wants).into_iter().map(|want| (want.key, false));
        let kept = account.held.partition_point(|(step, _)| *step <= keep);
        for (key, held) in wanted.chain(account.held.drain(kept..).map(|(_, key)| (key, true))) {
            self.bytes -= lock_bytes(&key);
            let Some(lock) = self.locks.get_mut(&key) else { continue };
            lock.queue.retain(|(waiter, _)| *waiter != owner);
            if held && let Some(at) = lock.holders.iter().rposition(|(holder, _)| *holder == owner) {
                lock.holders.remove(at);
            }
            let free =
                lock.queue.iter().filter(|(waiter, strength)| lock.blockers(*waiter, *strength).next().is_none());
            self.woken.extend(free.map(|(waiter, _)| *waiter));
            if lock.holders.is_empty() && lock.queue.is_empty() {
                self.locks.remove(&key);
            }
        }
    }
}

#[cfg(test)]
mod tests;
