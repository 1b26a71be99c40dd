//! Drives the key-value clients: they run transactions on random nodes, and handle lost nodes and late replies.

use super::*;
use crate::plan::Span;
use rockpool_engine::LogIndex;

/// The probability that a transaction also opens a long-running reader.
const LONG_READER_PERMILLE: u64 = 20;
/// The probability of a transaction with many writes, in runs that have staged commits.
const LOAD_PERMILLE: u64 = 80;
/// How long after an election a leader counts as new.
const NEW_LEADER_US: u64 = 200_000;
/// The maximum staleness, in log entries, of a transaction that starts without a `Begin`.
const BEHIND_ENTRIES_MAX: u64 = 60;
/// The probability that a transaction is slow enough for a restart, snapshot or election to occur between its reads and
/// its commit.
const SLOW_TXN_PERMILLE: u64 = 10;
const SLOW_TXN_US_MAX: u64 = 2_000_000;
/// The maximum delay before a client continues after giving up on a node.
const RETRY_DELAY_US_MAX: u64 = 100_000;
/// The maximum interval between transactions, across all clients, in a read-heavy phase.
const READ_HEAVY_THINK_US: u64 = 50_000;

impl World {
    pub(super) fn pick_running_node(&mut self, client: usize) -> Option<NodeId> {
        let running: Vec<NodeId> = self.running_hosts().map(|host| host.id).collect();
        self.clients[client].rng.pick(&running).copied()
    }

    pub(super) fn run_client_step(&mut self, client: usize, step: u64) -> Result<(), Failure> {
        if self.clients[client].step != step {
            return Ok(());
        }
        if matches!(self.clients[client].phase, Phase::Locking { .. }) {
            return self.end_think_time(client);
        }
        let Some(node) = self.pick_running_node(client).filter(|_| self.now >= self.no_writes_until) else {
            self.after(100_000, SimEvent::Client { client, step });
            return Ok(());
        };
        let group = self.plan.group_of_client(self.clients[client].id);
        let request = self.requests.next();
        let (keys, accounts, now) = (self.plan.keys, self.plan.accounts, self.now);
        let new_records = self.writes_new_records(node);
        let it = &mut self.clients[client];
        let input = match std::mem::replace(&mut it.phase, Phase::Idle) {
            Phase::Idle if self.healed => return Ok(()),
            Phase::Idle => {
                let value = it.next_unique_value();
                let first = client < self.plan.groups.len() && it.last.is_none();
                let again = it.again.then(|| it.last.take()).flatten();
                it.again = false;
                let work = match again {
                    Some(work) => work,
                    None if first => WorkloadTxn::Open { accounts },
                    None if new_records && it.rng.permille(100) => WorkloadTxn::NewRecord { value },
                    None if self.plan.staging.is_some() && it.rng.permille(LOAD_PERMILLE) => {
                        WorkloadTxn::generate_load(&mut it.rng, keys, value)
                    }
                    None => WorkloadTxn::generate(&mut it.rng, keys, accounts, value),
                };
                it.last = Some(work.clone());
                // Test that a new leader detects conflicts with writes from before its term.
                let tries_leader = now.since_us(self.elected_at) < NEW_LEADER_US && it.rng.permille(500);
                it.local = !first && (tries_leader || it.rng.permille(self.plan.local_permille));
                if (it.local || self.plan.mutant == Some(Mutant::StaleReads))
                    && let Some(status) = self.hosts.get(&node).and_then(|host| host.status_in(group))
                    && status.initialized
                {
                    it.step += 1;
                    // Sometimes start the transaction on a snapshot as old as a lagging replica's might be.
                    let behind = if it.local && (tries_leader || it.rng.permille(100)) {
                        it.rng.below(BEHIND_ENTRIES_MAX)
                    } else {
                        0
                    };
                    let earlier =
                        self.invariants.log_model(group).state_at(LogIndex(status.applied.0.saturating_sub(behind)));
                    return self.run_client_transaction(
                        client,
                        node,
                        work,
                        now,
                        earlier.unwrap_or_default().last_commit,
                    );
                }
                it.local = false;
                it.phase = Phase::Beginning { request, node, work, invoked: now };
                Input::Begin { request, group }
            }
            Phase::Unsettled { request: None, event } => {
                let (txn, read_timestamp) = (event.txn, event.read_timestamp);
                it.phase = Phase::Unsettled { request: Some((request, node)), event };
                self.trace.count_coverage(mark::LOST_OUTCOME_QUERIED);
                Input::QueryOutcome { request, group, txn, read_timestamp }
            }
            busy => {
                it.phase = busy;
                return Ok(());
            }
        };
        it.step += 1;
        let step = it.step;
        self.requesters.insert(request, Requester::Client(client));
        self.after(CLIENT_TIMEOUT_US, SimEvent::ClientTimeout { client, step });
        self.queue_input(node, None, TrafficClass::Log, input);
        Ok(())
    }

    pub(super) fn handle_client_node_loss(&mut self, client: usize, node: NodeId) {
        if let Some((request, _)) = self.clients[client].pending_request() {
            if self.clients[client].handle_node_loss(node) {
                self.requesters.remove(&request);
                self.assume_aborted(client);
            }
            self.schedule_client_step(client, RETRY_DELAY_US_MAX);
        }
    }

    /// Schedules a client's next action after a random pause.
    pub(super) fn schedule_client_step(&mut self, client: usize, at_most_us: u64) {
        let due = TRANSACTIONS_PER_SECOND * self.now.0.min(Span::FOR_STORE_RUNS.safety_phase_us) / 1_000_000;
        let rest = if self.history.len() as u64 > due { THROTTLE_PAUSE_US } else { 0 };
        let at_most_us = if self.is_read_heavy() { READ_HEAVY_THINK_US * self.plan.clients } else { at_most_us };
        let it = &mut self.clients[client];
        let (step, pause) = (it.step, rest + it.rng.below(at_most_us));
        self.after(pause, SimEvent::Client { client, step });
    }

    pub(super) fn handle_client_reply(
        &mut self,
        client: usize,
        node: NodeId,
        request: RequestId,
        reply: Reply,
    ) -> Result<(), Failure> {
        let think = self.plan.think_us;
        let it = &mut self.clients[client];
        if it.pending_request() != Some((request, node)) {
            return Ok(());
        }
        it.step += 1;
        let log_model = self.invariants.log_model(self.plan.group_of_client(it.id));
        let local = it.local;
        let asked = matches!(it.phase, Phase::Unsettled { .. });
        match std::mem::replace(&mut it.phase, Phase::Idle) {
            Phase::Idle => {}
            Phase::Locking { txn, awaited, .. } => return self.handle_locking_reply(client, node, txn, awaited, reply),
            Phase::Staging { commit, event, .. } => {
                return self.continue_staged_commit(client, node, commit, event, Some(reply));
            }
            Phase::Beginning { work, invoked, .. } => {
                if let Reply::Begun { read_timestamp } = reply {
                    return self.run_client_transaction(client, node, work, invoked, read_timestamp);
                }
            }
            Phase::Committing { event, .. } | Phase::Unsettled { event, .. } => match reply {
                Reply::Committed { timestamp } => {
                    if asked {
                        self.trace.count_coverage(mark::LOST_OUTCOME_COMMITTED);
                    }
                    if local {
                        self.trace.count_coverage(mark::LOCAL);
                    }
                    self.settle(event, TxnOutcome::Committed(timestamp));
                }
                Reply::Conflict { .. } => {
                    self.trace.count_coverage(mark::CONFLICT);
                    self.conclude(client, event, TxnOutcome::Aborted);
                }
                Reply::Retry(_) | Reply::Aborted => {
                    self.trace.count_coverage(if asked { mark::LOST_OUTCOME_ABORTED } else { mark::RETRIED });
                    self.conclude(client, event, TxnOutcome::Aborted);
                }
                // The engine may have garbage-collected the transaction's outcome. The history checker still needs it,
                // so take it from the log model.
                _ if asked && event.read_timestamp < log_model.newest_state().safe_point => {
                    let fate = log_model.commit_timestamp(event.txn).map_or(TxnOutcome::Aborted, TxnOutcome::Committed);
                    self.trace.count_coverage(mark::LOST_OUTCOME_EXPIRED);
                    self.conclude(client, event, fate);
                }
                _ => {
                    self.clients[client].phase = Phase::Unsettled { request: None, event };
                    self.assume_aborted(client);
                }
            },
        }
        if matches!(self.clients[client].phase, Phase::Idle) {
            self.finish_commit_with_locks(client, asked)?;
        }
        let pause = if has_unknown_outcome(&self.clients[client].phase) { 200_000 } else { think };
        self.schedule_client_step(client, pause);
        Ok(())
    }

    /// Runs a transaction's reads and writes on a node's view, then submits its commit.
    pub(super) fn run_client_transaction(
        &mut self,
        client: usize,
        node: NodeId,
        work: WorkloadTxn,
        invoked: Time,
        read_timestamp: Timestamp,
    ) -> Result<(), Failure> {
        let group = self.plan.group_of_client(self.clients[client].id);
        if self.clients[client].id > self.plan.clients {
            return self.start_locking_txn(client, node, invoked, read_timestamp);
        }
        if self.clients[client].rng.permille(LONG_READER_PERMILLE) {
            self.open_long_reader(client, node, read_timestamp, 0)?;
        }
        let view = self.hosts[&node].disk.view().map_err(|error| error.to_string())?;
        let begun = Transaction::new(view, group, read_timestamp).map(|it| self.with_spill_space(it));
        let ran = begun.and_then(|mut it| Ok((work.run(&mut it)?, it)));
        let (seen, transaction) = match ran {
            Ok((Ok(seen), transaction)) => (seen, transaction),
            Err(TransactionError::TooOld) if read_timestamp < self.safe_point => {
                self.trace.count_coverage(mark::TOO_OLD);
                self.schedule_client_step(client, self.plan.think_us);
                return Ok(());
            }
            Err(TransactionError::Store(_)) if self.had_storage_fault(node) => {
                self.schedule_client_step(client, self.plan.think_us);
                return Ok(());
            }
            Ok((Err(wrong), _)) => {
                return Err(format!("client {} at {node}, reading at {read_timestamp}: {wrong}", client + 1));
            }
            Err(error) => return Err(format!("client {}'s {} failed: {error}", client + 1, work.name())),
        };
        let incarnation = self.hosts.get(&node).map_or(0, |host| host.incarnation);
        let it = &mut self.clients[client];
        let only_reads = transaction.is_read_only();
        let txn = if only_reads { TxnId([0xff; 16]) } else { it.next_txn_id(read_timestamp) };
        let event = Event {
            client: it.id,
            what: work.name(),
            txn,
            read_timestamp,
            invoked,
            returned: None,
            reads: seen.reads,
            writes: seen.writes,
            fate: TxnOutcome::Unknown,
        };
        if only_reads {
            it.step += 1;
            self.conclude(client, event, TxnOutcome::Read(read_timestamp));
            self.schedule_client_step(client, self.plan.think_us);
            return Ok(());
        }
        if transaction.is_spilled() {
            return self.start_staged_commit(client, node, transaction, event);
        }
        let request = self.requests.next();
        let commit = transaction.into_commit(txn);
        it.step += 1;
        it.phase = Phase::Committing { request, node, event };
        let (step, mut took) = (it.step, it.rng.between(1, self.plan.work_us));
        let mut patience = took + CLIENT_TIMEOUT_US;
        if it.rng.permille(self.plan.early_query_permille) {
            // Time out at once, so that the outcome query can overtake the commit.
            (patience, took) = (0, it.rng.below(RETRY_DELAY_US_MAX));
        } else if it.rng.permille(SLOW_TXN_PERMILLE) {
            took = it.rng.below(SLOW_TXN_US_MAX);
            patience += took;
        }
        self.requesters.insert(request, Requester::Client(client));
        self.after(patience, SimEvent::ClientTimeout { client, step });
        self.after(took, SimEvent::Request { node, incarnation, input: Input::Commit { request, commit } });
        Ok(())
    }

    pub(super) fn conclude(&mut self, client: usize, mut event: Event, fate: TxnOutcome) {
        if self.clients[client].local && !matches!(fate, TxnOutcome::Committed(_)) {
            // A transaction that started without a `Begin` and did not commit read a consistent but possibly stale
            // snapshot, so exempt it from the real-time check.
            event.invoked = Time::default();
        }
        self.settle(event, fate);
    }

    pub(crate) fn settle(&mut self, event: Event, fate: TxnOutcome) {
        let event = Event { returned: Some(self.now), fate, ..event };
        self.trace.append_line(self.now, format_args!("c{}", event.client), format_args!("{event}"));
        self.history.push(event);
    }

    /// Implements the `RetryBlindly` mutant: treats an unknown outcome as an abort, and repeats the transaction.
    pub(super) fn assume_aborted(&mut self, client: usize) {
        if self.plan.mutant != Some(Mutant::RetryBlindly) {
            return;
        }
        let it = &mut self.clients[client];
        match std::mem::replace(&mut it.phase, Phase::Idle) {
            Phase::Unsettled { event, .. } => {
                it.again = true;
                self.settle(event, TxnOutcome::Aborted);
            }
            other => it.phase = other,
        }
    }
}

/// Returns whether a client has an unknown outcome, and should back off longer.
fn has_unknown_outcome(phase: &Phase) -> bool {
    matches!(phase, Phase::Unsettled { .. })
}
