//! Restores from a backup at random moments: a key-value model of `sqlnode/control/metadata/src/services/resync.rs`, around the
//! production `Sequencer::take_back`.
//!
//! ```text
//!   restore/P      the latest restore's number, 1 while the pool waits, the wait's deadline or 0
//!   returned/P/D   the number of the restore after which device D has returned its commits
//! ```
//!
//! A restore sets a pool's ledger back to a random epoch, together with the rows that follow from it. It happens only
//! while device 0 has every commit, so no fork is legitimate, in whichever order the devices return: `ledger_model`
//! fails the run on a second commit for an epoch. Leases, presences and sessions are not set back.

use super::ledgers::{PoolRows, sequencer};
use super::people::{account_number, pool_id};
use super::process::ResultRecipient;
use super::tables::{Rows, Statement, TxnResult};
use super::world::{PoolEvent, World};
use crate::mutant::Mutant;
use crate::trace::mark;
use rockpool_base as base;
use rockpool_engine::{Time, TransactionError};
use rockpool_proto::Epoch;
use rockpool_trust::{Action, Commit, Handback, Head, Ledger, LedgerChange, handback_page};
use std::collections::{BTreeMap, BTreeSet};

/// The share of runs with ledgers in which the cluster is restored.
const RESTORED_RUNS_PERMILLE: u64 = 300;
/// The period in which restores begin.
const RESTORES_BETWEEN_US: (u64, u64) = (6_000_000, 28_000_000);
/// The pause before a restore is tried again, while device 0 lacks a commit.
const RESTORE_RETRY_US: u64 = 300_000;
/// A pool's wait for its devices. It outlasts the fault phase, after which device 0 runs.
const WAIT_MS: u64 = 45_000;
/// The maximum pause between two attempts of a device to return its commits.
const RETURN_EVERY_US_MAX: u64 = 3_000_000;
/// The number of commits per call, kept small to exercise pagination.
const PAGE_COMMITS_MAX: usize = 5;
/// How long after a wait a device may still use an old key: its backoff, and its timeout for a new key.
const SETTLES_WITHIN_US: u64 = 15_000_000;

/// The restores of one run.
pub(super) struct Restores {
    rng: base::Stream,
    is_planned: bool,
    /// The number of the latest restore that was attempted.
    attempts: u64,
    /// The pools that may be waiting, and when one last was.
    waiting: BTreeSet<u64>,
    waited_at: Option<Time>,
    /// The epoch after which the cluster has asked a device for its commits, by device and pool.
    asked: BTreeMap<(usize, u64), Epoch>,
}

impl Restores {
    pub(super) fn new(seed: u64) -> Restores {
        let (waiting, asked) = Default::default();
        Restores {
            rng: base::Stream::new(seed, "restores"),
            is_planned: false,
            attempts: 0,
            waiting,
            waited_at: None,
            asked,
        }
    }

    pub(super) fn has_begun(&self) -> bool {
        self.attempts > 0
    }

    /// Returns whether the cluster may have refused a new key lately.
    pub(super) fn is_recent(&self, now: Time) -> bool {
        !self.waiting.is_empty() || self.waited_at.is_some_and(|at| now.since_us(at) < SETTLES_WITHIN_US)
    }
}

/// One call by which a device returns commits.
#[derive(Clone, Debug)]
pub(super) struct ReturnCall {
    /// The latest restore that had been attempted when the device read its commits.
    attempt: u64,
    head: Option<Head>,
    page: Vec<Commit>,
    mutant: Option<Mutant>,
}

impl World {
    /// Schedules one or two restores in some runs. Other mutants get none, so that the same seeds detect them.
    pub(super) fn plan_restores(&mut self) {
        let restores = &mut self.restores;
        restores.is_planned = match self.mutant {
            Some(mutant) => mutant == Mutant::RestoreReadmitsRemoved,
            None => restores.rng.permille(RESTORED_RUNS_PERMILLE),
        };
        for _ in 0..if restores.is_planned { restores.rng.between(1, 2) } else { 0 } {
            let delay_us = self.restores.rng.between(RESTORES_BETWEEN_US.0, RESTORES_BETWEEN_US.1);
            self.schedule_after(delay_us, PoolEvent::Restore);
        }
    }

    /// Copies a running device's new commits to its home, as an open pool does.
    pub(super) fn copy_commits_to_home(&mut self, device: usize) {
        let it = &mut self.devices[device];
        if let (true, Some(peer), Some(state)) = (self.restores.is_planned, &it.peer, it.pool_states.get_mut(&it.pool))
        {
            state.commits.extend(peer.real_peer().commits_after(Epoch(state.commits.len() as u64)));
        }
    }

    /// Restores the pool that device 0 is in.
    pub(super) fn attempt_restore(&mut self) {
        if self.cluster.healed {
            return;
        }
        let (pool, nodes) = (self.devices[0].pool, Vec::from_iter(self.processes.keys().copied()));
        let held = self.devices[0].pool_states.get(&pool).map_or(0, |state| state.commits.len() as u64);
        let node = self.restores.rng.pick(&nodes).copied();
        let Some(node) = node.filter(|_| held > 1 && held >= self.ledger_model(pool).epoch()) else {
            return self.schedule_after(RESTORE_RETRY_US, PoolEvent::Restore);
        };
        if !self.restores.has_begun() {
            (0..self.people.device_count()).for_each(|device| self.schedule_return(device));
        }
        self.restores.attempts += 1;
        self.restores.waiting.insert(pool);
        let (number, to) = (self.restores.attempts, self.restores.rng.between(1, held - 1));
        self.start_transaction(node, Statement::Restore { pool, number, to, held }, ResultRecipient::Nobody);
    }

    fn schedule_return(&mut self, device: usize) {
        let delay_us = self.restores.rng.below(RETURN_EVERY_US_MAX);
        self.schedule_after(delay_us, PoolEvent::ReturnCommits(device));
    }

    /// Lets a device that runs, or runs a command, return the commits of all its pools.
    pub(super) fn return_commits(&mut self, device: usize) {
        self.schedule_return(device);
        if self.devices[device].peer.is_some() || self.has_unfinished_cli_command(device) {
            (0..self.pools).for_each(|pool| self.call_with_commits(device, pool));
        }
    }

    fn call_with_commits(&mut self, device: usize, pool: u64) {
        let nodes = Vec::from_iter(self.processes.keys().copied());
        let Some(node) = self.restores.rng.pick(&nodes).copied() else { return };
        let commits = self.devices[device].pool_states.get(&pool).map_or(&[][..], |state| &state.commits);
        let page = self.restores.asked.remove(&(device, pool)).map_or(&[][..], |after| handback_page(commits, after));
        let call = ReturnCall {
            attempt: self.restores.attempts,
            head: commits.last().and_then(Commit::head),
            page: page.iter().take(PAGE_COMMITS_MAX).cloned().collect(),
            mutant: self.mutant,
        };
        let recipient = ResultRecipient::Returner { device, pool, attempt: call.attempt };
        self.start_transaction(node, Statement::Return { pool, device, call }, recipient);
    }

    pub(super) fn handle_return_result(
        &mut self,
        (device, pool, attempt): (usize, u64, u64),
        result: Option<TxnResult>,
    ) -> Result<(), String> {
        let Some(TxnResult::Returned { handback, is_waiting }) = result else { return Ok(()) };
        match handback {
            Ok(Handback::Level) => {}
            Ok(Handback::Needs { after }) => {
                self.cluster.trace.count_coverage(mark::COMMITS_RETURNED);
                self.restores.asked.insert((device, pool), after);
                self.call_with_commits(device, pool);
            }
            refused => return Err(format!("the restored cluster does not take back d{device}'s commits: {refused:?}")),
        }
        if is_waiting {
            self.cluster.trace.count_coverage(mark::POOL_WAITED);
            self.restores.waiting.insert(pool);
        } else if attempt == self.restores.attempts && self.restores.waiting.remove(&pool) {
            self.restores.waited_at = Some(self.now());
        }
        Ok(())
    }

    /// Describes what a restore has left undone in a pool.
    pub(super) fn describe_unrecovered(&self, pool: u64) -> Option<String> {
        if !self.restores.has_begun() {
            return None;
        }
        if self.restores.waiting.contains(&pool) {
            return Some(format!("pool {pool} still waits for its devices"));
        }
        let first_devices = (0..self.people.account_count()).map(|account| self.people.first_device_of(account));
        let mut removed = first_devices.filter(|device| self.ledger_model(pool).out.contains_key(device));
        let back = removed.find(|device| !self.has_left(pool, *device))?;
        Some(format!("a restore has readmitted the removed owner of d{back} to pool {pool}"))
    }
}

impl Rows<'_> {
    /// Returns whether a device must return its commits before the cluster serves it, as after a refused access token.
    pub(super) fn must_return_commits(&self, pool: u64, device: usize) -> Result<bool, TransactionError> {
        let Some([number, _, _]) = self.get(&format!("restore/{pool}"))? else { return Ok(false) };
        Ok(self.get(&format!("returned/{pool}/{device}"))? != Some([number]))
    }

    pub(super) fn is_waiting(&self, pool: u64) -> Result<bool, TransactionError> {
        Ok(matches!(self.get(&format!("restore/{pool}"))?, Some([_, 1, _])))
    }
}

impl PoolRows<'_> {
    /// Sets the ledger back to epoch `to`, unless it has commits after `held` or is shorter already.
    pub(super) fn restore(&mut self, number: u64, to: u64, held: u64) -> Result<TxnResult, TransactionError> {
        let (pool, epoch) = (self.pool, self.epoch()?);
        let is_superseded = self.rows.get::<3>(&format!("restore/{pool}"))?.is_some_and(|[last, ..]| last >= number);
        if epoch > held || epoch < to || is_superseded {
            return Ok(TxnResult::Done);
        }
        let mut ledger = self.ledger_at(to)?;
        let backup = ledger.clone();
        for commit in self.commits(to, epoch)? {
            for change in ledger.restore(&commit).expect("the commit was accepted before") {
                let (LedgerChange::Joined(account) | LedgerChange::Left(account)) = change else { continue };
                let key = format!("member/{pool}/{}", account_number(account));
                if backup.member(account).is_some() { self.rows.put(&key, [0])? } else { self.rows.delete(&key)? }
            }
            if let Some(device) = self.revoked_device(&commit) {
                self.rows.delete(&format!("revoked/{pool}/{device}"))?;
            }
            self.rows.delete(&format!("commit/{pool}/{}", commit.epoch().0))?;
        }
        self.rows.delete(&format!("info/{pool}"))?;
        self.rows.put(&format!("epoch/{pool}"), [to])?;
        self.rows.put(&format!("restore/{pool}"), [number, 1, 0])?;
        self.rows.bump_change_number(pool).map(|()| TxnResult::Done)
    }

    fn revoked_device(&self, commit: &Commit) -> Option<usize> {
        if let Action::Revoke(device) = commit.act() { self.people.device_index(*device) } else { None }
    }

    /// Takes back a page of a device's commits, and ends the pool's wait if all devices have returned or time is up.
    pub(super) fn take_back(&mut self, device: usize, call: &ReturnCall) -> Result<TxnResult, TransactionError> {
        let (pool, epoch) = (self.pool, self.epoch()?);
        let level = TxnResult::Returned { handback: Ok(Handback::Level), is_waiting: false };
        let Some([number, is_waiting, until_ms]) = self.rows.get(&format!("restore/{pool}"))? else { return Ok(level) };
        if call.attempt < number {
            return Ok(TxnResult::Done);
        }
        let has_returned = !self.rows.must_return_commits(pool, device)?;
        if has_returned && is_waiting == 0 && call.head.is_none_or(|head| head.epoch.0 <= epoch) {
            return Ok(level);
        }
        let mut ledger = self.ledger_at(epoch)?;
        let taken = call.head.map(|head| sequencer().take_back(pool_id(pool), &mut ledger, head, &call.page));
        let (handback, changes) = match taken.unwrap_or(Ok((Handback::Level, Vec::new()))) {
            Ok(taken) => taken,
            Err(violation) => return Ok(TxnResult::Returned { handback: Err(violation), is_waiting: true }),
        };
        for commit in call.page.iter().filter(|commit| commit.epoch().0 > epoch && ledger.contains(commit)) {
            self.rows.put_bytes(&format!("commit/{pool}/{}", commit.epoch().0), commit.encode())?;
            self.rows.put(&format!("epoch/{pool}"), [commit.epoch().0])?;
            if let Some(device) = self.revoked_device(commit) {
                self.rows.compare_and_set(pool, &format!("revoked/{pool}/{device}"), None, commit.at_ms())?;
            }
        }
        for (_, change) in changes {
            match change {
                LedgerChange::Joined(account) => self.rows.admit_member(pool, account_number(account))?,
                LedgerChange::Left(account) if call.mutant != Some(Mutant::RestoreReadmitsRemoved) => {
                    let left_ms = ledger.people()[&account].left.map_or(self.now_ms, |left| left.ms);
                    self.rows.remove_member(pool, account_number(account), left_ms)?;
                }
                _ => {}
            }
        }
        if handback == Handback::Level && !has_returned {
            self.rows.put(&format!("returned/{pool}/{device}"), [number])?;
        }
        let deadline_ms = if until_ms == 0 { self.now_ms + WAIT_MS } else { until_ms };
        let waits = is_waiting == 1 && self.now_ms < deadline_ms && self.awaits_a_device(&ledger)?;
        if [u64::from(waits), deadline_ms] != [is_waiting, until_ms] {
            self.rows.put(&format!("restore/{pool}"), [number, u64::from(waits), deadline_ms])?;
        }
        Ok(TxnResult::Returned { handback: Ok(handback), is_waiting: waits })
    }

    fn awaits_a_device(&self, ledger: &Ledger) -> Result<bool, TransactionError> {
        for device in ledger.admitted_devices().filter_map(|id| self.people.device_index(id)) {
            if self.rows.must_return_commits(self.pool, device)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
