//! The membership workload of a pool with a ledger: joins, removals and votes.
//!
//! Some actions go through a running peer. The rest are CLI commands, modelled on `peer/device/src/client/ledgers.rs`:
//! they race with the peer for epochs, and retry until done. Device 0 is the founder's and is never removed.

use super::calls::Caller;
use super::ledgers::{invite, join_action};
use super::people::{account_id, pool_id};
use super::tables::Statement;
use super::world::{PoolEvent, World};
use crate::trace::mark;
use crate::world::Failure;
use rockpool_peer_core::{Call, CallError, CallReply, Command, Input};
use rockpool_proto::Epoch;
use rockpool_trust::{Action, Commit, Ledger, LedgerRequest, Motion, Outcome, Role, RuleViolation, Rules};

/// The maximum pause before a CLI command is retried.
const CLI_RETRY_US_MAX: u64 = 500_000;
/// The latest time at which a late joiner is invited.
const INVITED_BY_US: u64 = 20_000_000;
/// The maximum delay before a running device votes on a proposal.
const VOTES_WITHIN_US: u64 = 5_000_000;

/// A ledger action that a device's CLI is trying to commit.
pub(super) struct CliCommand {
    device: usize,
    pool: u64,
    pub(super) act: Action,
    pub(super) done: bool,
}

impl World {
    /// Creates the pools. In most runs the last account joins after chatting has begun.
    pub(super) fn create_pools(&mut self, delay_us: u64) {
        let accounts = self.people.account_count();
        let members = accounts - u64::from(accounts > 2 && self.user_rng.permille(700));
        for pool in 0..self.pools {
            let rules = Rules { shares_history: self.user_rng.permille(500), ..Rules::default() };
            // A second route for entries would hide the mutants that lose them.
            let mailbox = self.mutant.is_none() && (self.cluster.plan.seed + pool) % 2 == 1;
            self.schedule_operator_request(delay_us, Statement::Found { pool, members, rules, mailbox });
            for account in members..accounts {
                let (invite, late_us) = (invite(account), self.user_rng.between(delay_us, INVITED_BY_US));
                self.schedule_cli_command(late_us, 0, pool, invite.offer(2, u64::MAX));
                self.schedule_operator_request(late_us, Statement::Join { pool, account });
                self.schedule_cli_command(
                    late_us,
                    self.people.first_device_of(account),
                    pool,
                    join_action(pool, account, &invite),
                );
            }
        }
    }

    /// Returns whether a device's owner has yet to join its pool.
    pub(super) fn is_joining(&self, device: usize) -> bool {
        let (first, pool) =
            (self.people.first_device_of(self.people.person(device).account), self.devices[device].pool);
        self.cli_commands
            .iter()
            .any(|it| !it.done && (it.device, it.pool) == (first, pool) && matches!(it.act, Action::Join { .. }))
    }

    pub(super) fn has_unfinished_cli_command(&self, device: usize) -> bool {
        self.cli_commands.iter().any(|it| !it.done && it.device == device)
    }

    /// Revokes a device or removes its account, by a randomly chosen method.
    pub(super) fn remove_member(&mut self, device: usize) -> Result<(), Failure> {
        let (pool, person) = (self.devices[device].pool, self.people.person(device));
        let (account, first, id) = (account_id(person.account), self.people.first_device_of(person.account), person.id);
        let gone = (0..self.people.device_count()).filter(|other| self.is_removed(pool, *other)).count();
        if device == 0 || self.is_removed(pool, device) || 4 * gone >= self.people.device_count() {
            return Ok(());
        }
        if device != first {
            self.cluster.trace.count_coverage(mark::REVOKED);
            self.schedule_operator_request(0, Statement::Revoke { pool, device });
            self.schedule_cli_command(0, first, pool, Action::Revoke(id));
            return Ok(());
        }
        self.cluster.trace.count_coverage(mark::MEMBER_REMOVED);
        let remove = Action::Remove { account, since_ms: None };
        match self.user_rng.below(4) {
            // Removal by a log entry, only in runs with one pool: the founder's device has to notify the cluster, so it
            // must not switch pools.
            0 | 1 if self.pools == 1 => return self.issue_command(0, Command::Remove(account)),
            2 => self.schedule_cli_command(0, device, pool, remove),
            _ => self.schedule_cli_command(0, 0, pool, remove),
        }
        Ok(())
    }

    pub(super) fn propose_random_motion(&mut self, device: usize) -> Result<(), Failure> {
        let account = account_id(self.user_rng.between(1, self.people.account_count() - 1));
        let motion = match (self.user_rng.below(5), self.pick_message(device)) {
            (0, _) => Motion::Ban(account),
            (1 | 2, Some(entry)) => Motion::Retract(entry.pin()),
            _ => Motion::SetRole(account, Role::Admin),
        };
        self.schedule_votes();
        self.issue_command(device, Command::Act(Action::Propose(motion)))
    }

    pub(super) fn schedule_votes(&mut self) {
        for device in 0..self.people.device_count() {
            let delay_us = self.user_rng.below(VOTES_WITHIN_US);
            self.schedule_after(delay_us, PoolEvent::Vote(device));
        }
    }

    /// Votes on a random open proposal, even if the member has voted already or joined after it was made.
    pub(super) fn cast_random_vote(&mut self, device: usize) -> Result<(), Failure> {
        let ledger = self.devices[device].real_peer().and_then(|peer| peer.ledger());
        let Some(ledger) = ledger.filter(|_| !self.cluster.healed) else { return Ok(()) };
        let open = ledger.proposals().iter().filter(|(_, it)| it.outcome(ledger.at_ms()) == Outcome::Open);
        let open: Vec<Epoch> = open.map(|(on, _)| *on).collect();
        let Some(on) = self.user_rng.pick(&open).copied() else { return Ok(()) };
        let yes = self.user_rng.permille(800);
        let ballot = yes.then_some((on.0, self.people.person(device).account));
        self.ledger_models[self.devices[device].pool as usize].ballots.extend(ballot);
        self.issue_command(device, Command::Act(Action::Vote(on, yes)))
    }

    // ---- The command line --------------------------------------------------------------------------------------------

    fn schedule_cli_command(&mut self, delay_us: u64, device: usize, pool: u64, act: Action) {
        self.cli_commands.push(CliCommand { device, pool, act, done: false });
        self.schedule_after(delay_us, PoolEvent::CliCommand(self.cli_commands.len() - 1));
    }

    /// Sends a CLI command's ledger request: fetches missing commits, and submits `commit` if given.
    pub(super) fn run_cli_command(&mut self, cli_command: usize, commit: Option<Commit>) {
        let CliCommand { device, pool, .. } = self.cli_commands[cli_command];
        let after = Epoch(self.devices[device].pool_states.entry(pool).or_default().commits.len() as u64);
        let request = LedgerRequest { after, commit, ..LedgerRequest::default() };
        self.start_rpc(device, pool, Caller::CliCommand(cli_command), Call::Ledger(Box::new(request)));
    }

    pub(super) fn handle_cli_reply(
        &mut self,
        cli_command: usize,
        result: Result<CallReply, CallError>,
    ) -> Result<(), Failure> {
        let CliCommand { device, pool, .. } = self.cli_commands[cli_command];
        let mut is_done = self.has_left(pool, device);
        let commits = &mut self.devices[device].pool_states.entry(pool).or_default().commits;
        if let Ok(CallReply::Ledger(reply)) = result {
            let (mut ledger, had) = (Ledger::new(pool_id(pool)), commits.len() as u64);
            commits.extend(reply.commits.into_iter().filter(|commit| commit.epoch().0 > had));
            for commit in &*commits {
                ledger.restore(commit).map_err(|breach| format!("d{device} refuses {commit:?}: {breach}"))?;
            }
            let next = match self.people.sign_next_commit(
                device,
                &ledger,
                reply.now_ms,
                self.cli_commands[cli_command].act.clone(),
            ) {
                _ if ledger.epoch() < reply.epoch => Ok(None),
                drafted => drafted.map(Some),
            };
            match next {
                Ok(commit) => {
                    self.run_cli_command(cli_command, commit);
                    return Ok(());
                }
                Err(breach) => is_done |= matches!(breach, RuleViolation::NothingToDo | RuleViolation::AlreadyMember),
            }
        }
        let commits = Input::Commits(commits.clone());
        self.cli_commands[cli_command].done = is_done;
        if !is_done {
            let pause_us = self.rng.below(CLI_RETRY_US_MAX);
            self.schedule_after(pause_us, PoolEvent::CliCommand(cli_command));
        } else if self.devices[device].pool == pool {
            self.device_input(device, commits)?;
        }
        Ok(())
    }
}
