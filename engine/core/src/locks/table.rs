//! The leader's lock table: holders, FIFO wait queues and deadlock detection.
//!
//! A request (a *step*) acquires its keys one at a time, so an owner waits for at most one key. It waits for
//! conflicting holders and for conflicting waiters ahead of it, which prevents starvation. Only an owner that already
//! holds the key goes to the front. A cycle can only form when an owner starts to wait, so deadlocks are detected then,
//! and that owner's request fails.

mod spans;

pub(crate) use spans::Forbidden;

use super::mode::{Mode, table_prefix};
use super::{LISTED_LOCKS_MAX, OWNER_TIMEOUT_TICKS, OWNERS_MAX, SKIP_HINTS_MAX, TABLE_BYTES_MAX};
use crate::codec::checksum;
use crate::request::{
    CommitRequest, ListedLock, LockDenial, LockGrant, LockRequest, LockStrength, LockTicket, LockWaitPolicy,
    RequestedLock, Timestamp, lock_size_bytes,
};
use crate::txn::index_prefix;
use rockpool_proto::{NodeId, Term};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Identifies a transaction that owns locks, by node, node incarnation and local number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LockOwnerId {
    pub(crate) node: NodeId,
    pub(crate) boot: u64,
    pub(crate) number: u64,
}

#[derive(Default)]
struct Lock {
    /// The lock's holders. An owner appears once more for each upgrade.
    holders: Vec<(LockOwnerId, Mode)>,
    queue: VecDeque<(LockOwnerId, Mode)>,
}

impl Lock {
    fn is_held_by(&self, owner: LockOwnerId) -> bool {
        self.holders.iter().any(|(holder, _)| *holder == owner)
    }

    /// Returns the transactions that `owner` must wait for: conflicting holders and waiters ahead of it.
    fn blockers(&self, owner: LockOwnerId, strength: Mode) -> impl Iterator<Item = LockOwnerId> {
        let queues = !self.is_held_by(owner);
        let ahead = self.queue.iter().take_while(move |(waiter, _)| queues && *waiter != owner);
        let all = self.holders.iter().chain(ahead);
        all.filter(move |(other, its)| *other != owner && its.conflicts(strength)).map(|(other, _)| *other)
    }
}

/// The leader's state for one lock owner.
#[derive(Default)]
struct OwnerState {
    ticket: u64,
    label: i32,
    last_heartbeat_tick: u64,
    /// The locked keys in acquisition order, each with the number of the lock request that took it.
    held: Vec<(u64, Vec<u8>)>,
    step: LockStep,
}

/// A lock owner's latest request.
#[derive(Default)]
struct LockStep {
    number: u64,
    since: Timestamp,
    began_ms: u64,
    /// The locks still to be acquired. The owner waits for the first.
    wants: VecDeque<WantedLock>,
    waited: bool,
    /// True if the request has stopped the writes to a table, whose latest rows its owner must then see.
    blocks_writes: bool,
    skipped: BTreeMap<Vec<u8>, Mode>,
    denial: Option<LockDenial>,
}

struct WantedLock {
    key: Vec<u8>,
    strength: Mode,
    if_locked: LockWaitPolicy,
}

impl From<RequestedLock> for WantedLock {
    fn from(RequestedLock { mut key, strength, if_locked }: RequestedLock) -> Self {
        let table_mode = Mode::of_table_key(&key);
        // All modes of a table share one lock.
        if let (Some(_), Some(mode)) = (table_mode, key.last_chunk_mut::<2>()) {
            *mode = [0, 0];
        }
        WantedLock { key, strength: table_mode.unwrap_or(Mode::Row(strength)), if_locked }
    }
}

fn hash(key: &[u8]) -> u16 {
    checksum(&[key]) as u16
}

/// All row locks granted or requested in one leader term.
#[derive(Default)]
pub(crate) struct LockTable {
    locks: BTreeMap<Vec<u8>, Lock>,
    /// The keys of the table locks that someone holds in a mode that blocks writes.
    write_blocking: BTreeSet<Vec<u8>>,
    owners: BTreeMap<LockOwnerId, OwnerState>,
    /// Waiting lock owners that may now be able to acquire their lock.
    woken: VecDeque<LockOwnerId>,
    /// Owners whose request has finished and needs an answer.
    finished: VecDeque<LockOwnerId>,
    /// For each hash of a row key, the last commit timestamp of a transaction that held a `KeyShare` lock on such a
    /// row.
    last_referenced: BTreeMap<u16, Timestamp>,
    bytes: usize,
    tickets: u64,
    ticks: u64,
}

impl LockTable {
    /// Processes a lock request. Ignores one that the owner has superseded, and answers a duplicate of the latest one
    /// again.
    pub(crate) fn step(&mut self, owner: LockOwnerId, request: LockRequest, wall_ms: u64) -> Result<(), LockDenial> {
        if request.ticket.is_some_and(|ticket| !self.is_ticket_valid(owner, ticket)) {
            return Err(LockDenial::Lost);
        }
        if self.owners.len() >= OWNERS_MAX && !self.owners.contains_key(&owner) {
            return Err(LockDenial::Full);
        }
        self.tickets += 1;
        let new = OwnerState { ticket: self.tickets, label: request.label, ..OwnerState::default() };
        let account = self.owners.entry(owner).or_insert(new);
        account.last_heartbeat_tick = self.ticks;
        if request.step <= account.step.number {
            if request.step == account.step.number && account.step.wants.is_empty() {
                self.finished.push_back(owner);
            }
            return Ok(());
        }
        self.release_after_step(owner, request.keep);
        let mut step =
            LockStep { number: request.step, since: request.since, began_ms: wall_ms, ..LockStep::default() };
        let bytes: usize = request.wants.iter().map(|want| lock_size_bytes(&want.key)).sum();
        if self.bytes + bytes > TABLE_BYTES_MAX {
            step.denial = Some(LockDenial::Full);
        } else {
            self.bytes += bytes;
            step.wants = request.wants.into_iter().map(WantedLock::from).collect();
        }
        let next = if step.wants.is_empty() { &mut self.finished } else { &mut self.woken };
        next.push_back(owner);
        self.owners.entry(owner).or_default().step = step;
        self.resume_woken_owners();
        Ok(())
    }

    /// Records a heartbeat from a lock owner.
    pub(crate) fn record_heartbeat(&mut self, owner: LockOwnerId) {
        if let Some(account) = self.owners.get_mut(&owner) {
            account.last_heartbeat_tick = self.ticks;
        }
    }

    /// Releases an owner's locks when its commit is proposed. Also records the rows that it held `KeyShare` locks on. A
    /// transaction that deletes such a row from an older view is then treated as having waited for this commit.
    pub(crate) fn committed(&mut self, owner: LockOwnerId, at: Timestamp) {
        for (_, key) in self.owners.get(&owner).into_iter().flat_map(|account| &account.held) {
            if self
                .locks
                .get(key)
                .is_some_and(|lock| lock.holders.contains(&(owner, Mode::Row(LockStrength::KeyShare))))
            {
                self.last_referenced.insert(hash(key), at);
            }
        }
        self.end(owner);
    }

    /// Releases all of an owner's locks and removes it.
    pub(crate) fn end(&mut self, owner: LockOwnerId) {
        self.release_after_step(owner, 0);
        self.owners.remove(&owner);
        self.resume_woken_owners();
    }

    /// Expires lock owners whose heartbeats have stopped. Counts ticks rather than time, because a paused leader could
    /// not have received any heartbeats.
    pub(crate) fn tick(&mut self) {
        self.ticks += 1;
        let silent =
            self.owners.iter().filter(|(_, account)| self.ticks - account.last_heartbeat_tick > OWNER_TIMEOUT_TICKS);
        for owner in silent.map(|(owner, _)| *owner).collect::<Vec<_>>() {
            self.end(owner);
        }
    }

    /// Returns true if the commit still holds its locks and writes no key that another transaction has locked.
    pub(crate) fn admits(&self, term: Term, node: NodeId, boot: u64, commit: &CommitRequest) -> bool {
        let owner = commit.ticket.map(|ticket| LockOwnerId { node, boot, number: ticket.owner });
        if owner
            .zip(commit.ticket)
            .is_some_and(|(owner, ticket)| ticket.term != term || !self.is_ticket_valid(owner, ticket))
        {
            return false;
        }
        let is_written =
            |table: &[u8]| commit.writes.range(table.to_vec()..).next().is_some_and(|(key, _)| key.starts_with(table));
        if self.unwritable_tables(owner).any(is_written) {
            return false;
        }
        commit.writes.iter().all(|(key, value)| {
            let Some(lock) = self.locks.get(key) else { return true };
            let keeps_keys = value.is_some()
                && owner.is_some_and(|owner| lock.holders.contains(&(owner, Mode::Row(LockStrength::NoKeyUpdate))));
            lock.holders.iter().all(|&(holder, strength)| match strength {
                _ if Some(holder) == owner => true,
                // Another transaction's claim on a unique value does not block a lock owner's write: an update may
                // rewrite the row's unique index entries while holding only the row lock.
                Mode::Row(LockStrength::Claim) => owner.is_some(),
                Mode::Row(LockStrength::KeyShare) => keeps_keys,
                _ => false,
            })
        })
    }

    /// Returns the key prefixes of the tables that other transactions keep `owner` from writing to.
    fn unwritable_tables(&self, owner: Option<LockOwnerId>) -> impl Iterator<Item = &[u8]> {
        let blocks =
            move |lock: &Lock| lock.holders.iter().any(|&(holder, mode)| Some(holder) != owner && mode.blocks_writes());
        self.write_blocking
            .iter()
            .filter(move |key| self.locks.get(*key).is_some_and(blocks))
            .map(|key| table_prefix(key))
    }

    /// Returns the next finished lock request. `written` reports whether a key may have been written since a timestamp.
    pub(crate) fn next_finished_request(
        &mut self,
        term: Term,
        mut written: impl FnMut(&[u8], Timestamp) -> bool,
    ) -> Option<(LockOwnerId, u64, Result<LockGrant, LockDenial>)> {
        loop {
            let owner = self.finished.pop_front()?;
            let Some(account) = self.owners.get(&owner).filter(|it| it.step.wants.is_empty()) else { continue };
            let step = &account.step;
            let taken = account.held.iter().rev().take_while(|(number, _)| *number == step.number);
            let rows = taken.filter(|(_, key)| Mode::of_table_key(key).is_none());
            let grant = LockGrant {
                ticket: LockTicket { term, owner: owner.number, number: account.ticket },
                changed: rows.filter(|(_, key)| written(key, step.since)).count() > 0 || step.blocks_writes,
                waited: step.waited || step.blocks_writes,
                skipped: step.skipped.keys().chain(self.nearby_keys_to_skip(owner, step)).cloned().collect(),
            };
            return Some((owner, step.number, step.denial.map_or(Ok(grant), Err)));
        }
    }

    /// Lists the waiting lock requests, then the held locks other than intention locks.
    pub(crate) fn list(&self) -> Vec<ListedLock> {
        let waiting = self.locks.iter().flat_map(|(key, lock)| lock.queue.iter().map(move |it| (key, it, true)));
        let held = self.locks.iter().flat_map(|(key, lock)| lock.holders.iter().map(move |it| (key, it, false)));
        let held = held.filter(|(_, (_, mode), _)| !mode.is_intention());
        let listed = waiting.chain(held).filter_map(|(key, &(owner, mode), waits)| {
            let account = self.owners.get(&owner)?;
            let waits_since_ms = waits.then_some(account.step.began_ms);
            let (region, strength) = mode.encode(key);
            Some(ListedLock { region, strength, label: account.label, waits_since_ms })
        });
        listed.take(LISTED_LOCKS_MAX).collect()
    }

    /// Returns nearby locked keys that a `SKIP LOCKED` request would also skip, so that the tenth worker on a job queue
    /// does not need ten round trips.
    fn nearby_keys_to_skip<'a>(&'a self, owner: LockOwnerId, step: &'a LockStep) -> impl Iterator<Item = &'a Vec<u8>> {
        step.skipped.first_key_value().into_iter().flat_map(move |(first, &strength)| {
            let near = self
                .locks
                .range(index_prefix(first).to_vec()..)
                .take_while(|(key, _)| index_prefix(key) == index_prefix(first));
            let busy = move |lock: &Lock| !lock.is_held_by(owner) && lock.blockers(owner, strength).next().is_some();
            near.take(SKIP_HINTS_MAX).filter(move |(_, lock)| busy(lock)).map(|(key, _)| key)
        })
    }

    fn is_ticket_valid(&self, owner: LockOwnerId, ticket: LockTicket) -> bool {
        self.owners.get(&owner).is_some_and(|account| account.ticket == ticket.number)
    }

    fn resume_woken_owners(&mut self) {
        while let Some(owner) = self.woken.pop_front() {
            if let Err(denial) = self.acquire_requested_locks(owner)
                && let Some(account) = self.owners.get_mut(&owner)
            {
                account.step.denial = Some(denial);
                let keep = account.step.number - 1;
                self.release_after_step(owner, keep);
                self.finished.push_back(owner);
            }
        }
    }

    /// Acquires an owner's wanted locks in order until it has to wait.
    fn acquire_requested_locks(&mut self, owner: LockOwnerId) -> Result<(), LockDenial> {
        let Some(OwnerState { step, held, .. }) = self.owners.get_mut(&owner) else { return Ok(()) };
        while let Some(want) = step.wants.pop_front() {
            let lock = self.locks.entry(want.key.clone()).or_default();
            // Once a row is skipped, do not wait for a stronger lock on it either.
            let skipped = step.skipped.contains_key(&want.key) && !lock.holders.is_empty();
            if !skipped && lock.blockers(owner, want.strength).next().is_none() {
                lock.queue.retain(|(waiter, _)| *waiter != owner);
                lock.holders.push((owner, want.strength));
                step.waited |= want.strength == Mode::Row(LockStrength::Update)
                    && self.last_referenced.get(&hash(&want.key)) > Some(&step.since);
                if want.strength.blocks_writes() {
                    step.blocks_writes = true;
                    self.write_blocking.insert(want.key.clone());
                }
                held.push((step.number, want.key));
            } else if skipped || want.if_locked == LockWaitPolicy::Skip {
                self.bytes -= lock_size_bytes(&want.key);
                step.skipped.entry(want.key).or_insert(want.strength);
            } else {
                let (place, if_locked) = ((owner, want.strength), want.if_locked);
                step.wants.push_front(want);
                step.waited = true;
                match if_locked {
                    LockWaitPolicy::Fail => return Err(LockDenial::Busy),
                    _ if lock.queue.contains(&place) => return Ok(()),
                    _ if lock.is_held_by(owner) => lock.queue.push_front(place),
                    _ => lock.queue.push_back(place),
                }
                return self.check_deadlock(owner);
            }
            if step.wants.is_empty() {
                self.finished.push_back(owner);
            }
        }
        Ok(())
    }

    /// Checks for deadlock when a lock owner starts to wait. If only the owner's queue position causes the cycle, moves
    /// the owner to the front instead of failing.
    fn check_deadlock(&mut self, owner: LockOwnerId) -> Result<(), LockDenial> {
        if !self.waits_for_itself(owner) {
            return Ok(());
        }
        let want = self.owners.get(&owner).and_then(|account| account.step.wants.front());
        if let Some(lock) = want.and_then(|want| self.locks.get_mut(&want.key))
            && let Some(place) = lock.queue.pop_back_if(|(waiter, _)| *waiter == owner)
        {
            lock.queue.push_front(place);
            self.woken.push_back(owner);
        }
        if self.waits_for_itself(owner) { Err(LockDenial::Deadlock) } else { Ok(()) }
    }

    fn waits_for_itself(&self, owner: LockOwnerId) -> bool {
        // A fast path of deadlock detection, for the long queue on a hot row: usually no transaction waits for the new
        // waiter, so there can be no cycle.
        let mut held = self.owners.get(&owner).into_iter().flat_map(|account| &account.held);
        if held.all(|(_, key)| self.locks.get(key).is_none_or(|lock| lock.queue.is_empty())) {
            return false;
        }
        let (mut seen, mut open) = (BTreeSet::new(), vec![owner]);
        while let Some(waiter) = open.pop() {
            let Some(want) = self.owners.get(&waiter).and_then(|account| account.step.wants.front()) else {
                continue;
            };
            let queued = self.locks.get(&want.key).filter(|lock| lock.queue.contains(&(waiter, want.strength)));
            open.extend(
                queued.into_iter().flat_map(|lock| lock.blockers(waiter, want.strength)).filter(|it| seen.insert(*it)),
            );
        }
        seen.contains(&owner)
    }

    /// Cancels an owner's wait and releases the locks taken by its requests numbered above `keep`.
    fn release_after_step(&mut self, owner: LockOwnerId, keep: u64) {
        let Some(account) = self.owners.get_mut(&owner) else { return };
        let wanted = std::mem::take(&mut account.step.wants).into_iter().map(|want| (want.key, false));
        let kept = account.held.partition_point(|(step, _)| *step <= keep);
        for (key, held) in wanted.chain(account.held.drain(kept..).map(|(_, key)| (key, true))) {
            self.bytes -= lock_size_bytes(&key);
            let Some(lock) = self.locks.get_mut(&key) else { continue };
            lock.queue.retain(|(waiter, _)| *waiter != owner);
            if held && let Some(at) = lock.holders.iter().rposition(|(holder, _)| *holder == owner) {
                let (_, released) = lock.holders.remove(at);
                if released.blocks_writes() && !lock.holders.iter().any(|(_, mode)| mode.blocks_writes()) {
                    self.write_blocking.remove(&key);
                }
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
