//! Drives the clients that take row locks, and reports their confirmed locks to the invariants.
//!
//! ```text
//!   think ─► advance to a new snapshot ─► run the statement ─► lock call ─► think ─► commit, or confirm the locks
//!                                               ▲                  │
//!                                               └── advance ◄──────┘ a row has changed
//! ```
//!
//! A lock call has no timeout unless the client abandons it on purpose, so a waiter that is never served fails the run.

use super::*;
use crate::client::{Awaited, CommittingLocks};
use crate::invariants::LockClaim;
use crate::locking_txn::LockingTxn;
use rockpool_engine::{CommitRequest, LockCall, LockDenial, LockMark, LockOutcome, LockingResult, ReadSet};

/// The maximum think time between two statements.
const THINK_US_MAX: u64 = 10_000;
/// The probability of a think time that is long enough for an election.
const SLOW_PERMILLE: u64 = 30;
const SLOW_US_MAX: u64 = 1_200_000;
/// The probability that a lock call has a timeout.
const TIMEOUT_PERMILLE: u64 = 100;
const TIMEOUT_US_MAX: u64 = 100_000;
/// The time within which an idle cluster must be free of locks. A late duplicate of a lock call may revive a lock
/// owner, which then expires.
const RELEASE_US: u64 = 15_000_000;
/// The time allowed for one listing of the locks.
const LISTING_US: u64 = 100_000;

impl World {
    pub(super) fn start_locking_txn(
        &mut self,
        client: usize,
        node: NodeId,
        invoked: Time,
        read_timestamp: Timestamp,
    ) -> Result<(), Failure> {
        let Some(transaction) = self.begin_transaction_in_group(self.group_of_client(client), node, read_timestamp)?
        else {
            self.schedule_client_step(client, self.plan.think_us);
            return Ok(());
        };
        let transaction = self.with_spill_space(transaction);
        let host = self.hosts.get_mut(&node).expect("the transaction began there");
        host.last_lock_owner += 1;
        let it = &mut self.clients[client];
        let event = Event {
            client: it.id,
            what: "locking",
            txn: it.next_txn_id(read_timestamp),
            read_timestamp,
            invoked,
            returned: None,
            reads: Vec::new(),
            writes: Vec::new(),
            fate: TxnOutcome::Unknown,
        };
        let txn = Box::new(LockingTxn::new(&mut it.rng, transaction, host.last_lock_owner, event));
        self.run_statement(client, node, txn)
    }

    /// Continues with the next statement or the commit, if the client was thinking.
    pub(super) fn end_think_time(&mut self, client: usize) -> Result<(), Failure> {
        let group = self.group_of_client(client);
        match std::mem::replace(&mut self.clients[client].phase, Phase::Idle) {
            Phase::Locking { node, txn, awaited: Awaited::ThinkTime, .. } if txn.is_finished() => {
                self.commit_with_locks(client, node, txn)?;
            }
            Phase::Locking { node, txn, awaited: Awaited::ThinkTime, .. } => {
                self.await_reply(client, node, txn, Awaited::Snapshot, |request| Input::Begin { request, group });
            }
            other => self.clients[client].phase = other,
        }
        Ok(())
    }

    /// Fails the statement that waits for a lock, as `lock_timeout` does.
    pub(super) fn abandon_lock_wait(&mut self, client: usize) -> Result<(), Failure> {
        let Phase::Locking { node, mut txn, .. } = std::mem::replace(&mut self.clients[client].phase, Phase::Idle)
        else {
            return Err(format!("client {} has a lock timeout without a lock call", client + 1));
        };
        self.trace.count_coverage(mark::LOCK_WAIT_ABANDONED);
        txn.fail_statement();
        self.run_statement(client, node, txn)
    }

    pub(super) fn handle_locking_reply(
        &mut self,
        client: usize,
        node: NodeId,
        mut txn: Box<LockingTxn>,
        awaited: Awaited,
        reply: Reply,
    ) -> Result<(), Failure> {
        if let Awaited::Locks(claim) | Awaited::Confirmation(claim) = &awaited
            && matches!(reply, Reply::Committed { .. } | Reply::Lock { outcome: LockOutcome::Granted(_), .. })
        {
            self.check_confirmed_locks(client, claim)?;
        }
        match (awaited, reply) {
            (Awaited::Snapshot, Reply::Begun { read_timestamp }) => self.advance_to(client, node, txn, read_timestamp),
            (Awaited::WrittenKeys(newer), Reply::Written(keys)) => self.advance(client, node, txn, *newer, keys),
            (Awaited::Locks(_), Reply::Lock { outcome, read_timestamp }) => match txn.locks.answered(outcome) {
                Ok(LockingResult::Stands | LockingResult::Waited) => self.finish_statement(client, node, txn),
                Ok(LockingResult::Again) => {
                    txn.undo_statement();
                    self.run_statement(client, node, txn)
                }
                Ok(LockingResult::Stale) => {
                    self.trace.count_coverage(mark::LOCKED_ROW_CHANGED);
                    txn.undo_statement();
                    self.advance_to(client, node, txn, read_timestamp)
                }
                Err(LockDenial::Busy | LockDenial::Deadlock) => {
                    txn.fail_statement();
                    self.run_statement(client, node, txn)
                }
                Err(LockDenial::Lost | LockDenial::Full | LockDenial::NotYet) => {
                    self.trace.count_coverage(mark::LOCKS_LOST);
                    self.end_without_effect(client, node, &txn)
                }
            },
            // Any other reply means that a begin request has failed, or that a transaction without writes has ended.
            _ => self.end_without_effect(client, node, &txn),
        }
    }

    /// Checks or releases a transaction's locks once its outcome is known. `queried` says that its reply was lost.
    pub(super) fn finish_commit_with_locks(&mut self, client: usize, queried: bool) -> Result<(), Failure> {
        let Some(locks) = self.clients[client].committing_locks.take() else { return Ok(()) };
        let CommittingLocks { node, incarnation, owner, claim } = locks;
        let group = self.group_of_client(client);
        let committed = self.invariants.log_model(group).commit_timestamp(claim.txn).is_some();
        // Send no unlock after a successful commit that held locks: its reply must release them without further help.
        if queried || !committed || claim.locks.is_empty() {
            self.queue_input(node, Some(incarnation), TrafficClass::Log, Input::Unlock { group, owner });
        }
        if committed { self.check_confirmed_locks(client, &claim) } else { Ok(()) }
    }

    /// Asks a node to list the row locks, in runs that have locking clients. The invariants check that no deposed
    /// leader answers.
    pub(super) fn list_locks_at(&mut self, node: NodeId) {
        if self.plan.locking_clients > 0 {
            let (group, call) = (self.plan.first_group(), LockCall::List { owner: u64::MAX });
            self.send_operator_request(node, None, |request| Input::Lock { request, group, call });
        }
    }

    /// Checks that no lock outlives its transaction. Call this once all clients are idle.
    pub(crate) fn check_locks_are_released(&mut self, group: GroupId) -> Result<(), Failure> {
        let deadline = self.now.plus_us(RELEASE_US);
        let mut last = None;
        while self.now < deadline {
            if let Some((leader, _)) = self.leader_of(group) {
                let call = LockCall::List { owner: 0 };
                self.send_request(leader, self.hosts[&leader].incarnation, |request| Input::Lock {
                    request,
                    group,
                    call,
                });
            }
            self.run_until(self.now.plus_us(LISTING_US), |_| false)?;
            while let Some((_, Reply::Lock { outcome, .. })) = self.answers.pop_front() {
                if outcome == LockOutcome::Listed(Vec::new()) || outcome == LockOutcome::Denied(LockDenial::NotYet) {
                    return Ok(());
                }
                last = Some(outcome);
            }
        }
        Err(format!("released locks: {RELEASE_US} us after the last transaction, the listing is {last:?}"))
    }

    fn run_statement(&mut self, client: usize, node: NodeId, mut txn: Box<LockingTxn>) -> Result<(), Failure> {
        if !txn.run_statement().map_err(|error| format!("client {}'s statement failed: {error}", client + 1))? {
            return self.finish_statement(client, node, txn);
        }
        let awaited = Awaited::Locks(self.claim(client, &txn));
        self.call_leader(client, node, txn, awaited);
        let it = &mut self.clients[client];
        if !self.healed && it.rng.permille(TIMEOUT_PERMILLE) {
            let (step, timeout) = (it.step, it.rng.below(TIMEOUT_US_MAX));
            self.after(timeout, SimEvent::LockTimeout { client, step });
        }
        Ok(())
    }

    fn finish_statement(&mut self, client: usize, node: NodeId, mut txn: Box<LockingTxn>) -> Result<(), Failure> {
        let status = self.hosts[&node].status_in(self.group_of_client(client));
        txn.finish_statement(self.now, status.ok_or_else(|| format!("{node} runs a statement while it is down"))?.term);
        let it = &mut self.clients[client];
        it.step += 1;
        it.phase = Phase::Locking { request: self.requests.next(), node, txn, awaited: Awaited::ThinkTime };
        let longest_us = if it.rng.permille(SLOW_PERMILLE) { SLOW_US_MAX } else { THINK_US_MAX };
        let (step, pause) = (it.step, it.rng.below(longest_us));
        self.after(pause, SimEvent::Client { client, step });
        Ok(())
    }

    /// Moves the transaction to the snapshot at `until`, and then runs its current statement.
    fn advance_to(
        &mut self,
        client: usize,
        node: NodeId,
        txn: Box<LockingTxn>,
        until: Timestamp,
    ) -> Result<(), Failure> {
        let (group, since) = (self.group_of_client(client), txn.transaction.read_timestamp());
        let Some(newer) = self.begin_transaction_in_group(group, node, until)? else {
            return self.end_without_effect(client, node, &txn);
        };
        if since >= until || txn.transaction.advances_cheaply() {
            return self.advance(client, node, txn, newer, None);
        }
        let awaited = Awaited::WrittenKeys(Box::new(newer));
        self.await_reply(client, node, txn, awaited, |request| Input::Written { request, group, since, until });
        Ok(())
    }

    fn advance(
        &mut self,
        client: usize,
        node: NodeId,
        mut txn: Box<LockingTxn>,
        newer: Transaction,
        written: Option<Vec<Vec<u8>>>,
    ) -> Result<(), Failure> {
        match txn.transaction.advance(newer, written) {
            Ok(None) => {
                self.trace.count_coverage(mark::ADVANCED);
                self.run_statement(client, node, txn)
            }
            Ok(Some(_)) | Err(TransactionError::TooOld) => self.end_without_effect(client, node, &txn),
            Err(error) => Err(format!("client {}'s transaction can't advance: {error}", client + 1)),
        }
    }

    fn commit_with_locks(&mut self, client: usize, node: NodeId, mut txn: Box<LockingTxn>) -> Result<(), Failure> {
        let (claim, event, ticket) = (self.claim(client, &txn), txn.event(), txn.locks.ticket());
        if !txn.transaction.is_read_only() {
            let (request, incarnation) = (self.requests.next(), self.hosts[&node].incarnation);
            let LockingTxn { mut transaction, owner, .. } = *txn;
            transaction.rely_on(ticket);
            let it = &mut self.clients[client];
            it.committing_locks = Some(CommittingLocks { node, incarnation, owner, claim });
            if transaction.is_spilled() {
                return self.start_staged_commit(client, node, transaction, event);
            }
            let commit = transaction.into_commit(event.txn);
            it.step += 1;
            it.phase = Phase::Committing { request, node, event };
            let step = it.step;
            self.requesters.insert(request, Requester::Client(client));
            self.after(CLIENT_TIMEOUT_US, SimEvent::ClientTimeout { client, step });
            self.queue_input(node, None, TrafficClass::Log, Input::Commit { request, commit });
        } else if ticket.is_some() && self.clients[client].rng.permille(500) {
            txn.locks.return_to(LockMark::default());
            self.call_leader(client, node, txn, Awaited::Confirmation(claim));
        } else {
            let (group, read_timestamp) = (self.group_of_client(client), event.read_timestamp);
            let (reads, writes) = (ReadSet::default(), BTreeMap::new());
            let commit = CommitRequest { group, txn: event.txn, read_timestamp, reads, writes, ticket };
            let awaited = Awaited::Confirmation(claim);
            self.await_reply(client, node, txn, awaited, |request| Input::Commit { request, commit });
        }
        Ok(())
    }

    /// Releases the transaction's locks, and records its reads in the history.
    fn end_without_effect(&mut self, client: usize, node: NodeId, txn: &LockingTxn) -> Result<(), Failure> {
        let group = self.group_of_client(client);
        self.queue_input(node, None, TrafficClass::Log, Input::Unlock { group, owner: txn.owner });
        self.conclude(client, txn.event(), TxnOutcome::Aborted);
        self.schedule_client_step(client, self.plan.think_us);
        Ok(())
    }

    fn call_leader(&mut self, client: usize, node: NodeId, mut txn: Box<LockingTxn>, awaited: Awaited) {
        let group = self.group_of_client(client);
        let call = txn.locks.call(txn.owner, client as i32 + 1, txn.transaction.read_timestamp());
        self.await_reply(client, node, txn, awaited, |request| Input::Lock { request, group, call });
    }

    fn await_reply(
        &mut self,
        client: usize,
        node: NodeId,
        txn: Box<LockingTxn>,
        awaited: Awaited,
        input: impl FnOnce(RequestId) -> Input,
    ) {
        let (request, it) = (self.requests.next(), &mut self.clients[client]);
        it.step += 1;
        it.phase = Phase::Locking { request, node, txn, awaited };
        self.requesters.insert(request, Requester::Client(client));
        self.queue_input(node, None, TrafficClass::Log, input(request));
    }

    fn claim(&self, client: usize, txn: &LockingTxn) -> LockClaim {
        let log = self.invariants.log_model(self.group_of_client(client)).newest_state();
        LockClaim { txn: txn.id(), locks: txn.granted.clone(), made: self.now, log }
    }

    fn check_confirmed_locks(&mut self, client: usize, claim: &LockClaim) -> Result<(), Failure> {
        if !claim.locks.is_empty() {
            self.trace.count_coverage(mark::LOCKS_CONFIRMED);
        }
        let group = self.group_of_client(client);
        self.invariants.check_confirmed_locks(group, claim)
    }

    fn group_of_client(&self, client: usize) -> GroupId {
        self.plan.group_of_client(self.clients[client].id)
    }
}
