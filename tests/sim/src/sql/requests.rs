//! Carries out what connections wait for, by sending requests to their nodes' engines and routing the replies back.

use super::connection::{TxnInfo, WaitingFor, Wakeup, serialization_failure};
use super::world::{RequestKind, SqlEvent, World};
use crate::history::TxnOutcome;
use crate::trace::mark;
use crate::world::Failure;
use rockpool_engine::{
    CommitRequest, Input, LockCall, LockDenial, LockOutcome, NodeId, Refusal, Reply, RequestId, RetryReason, Timestamp,
};
use rockpool_sql::{SqlError, SqlState};
use std::time::Duration;

impl World<'_> {
    /// Resumes a client's connection, and starts whatever it waits for next.
    pub(super) fn resume(&mut self, client: usize, wakeup: Wakeup) -> Result<(), Failure> {
        let (now, group) = (self.now(client), self.cluster.plan.first_group());
        let it = &mut self.sessions.clients[client];
        let (id, Some(connection)) = (it.id, &mut it.connection) else { return Ok(()) };
        let (node, incarnation) = (connection.node, connection.incarnation);
        let caches = self.sessions.caches.entry((node, incarnation)).or_default();
        let waiting =
            connection.resume(now, caches, wakeup).map_err(|error| format!("client {id}'s session: {error}"))?;
        for owner in connection.take_ended_owners() {
            self.cluster.send_request(node, incarnation, |_| Input::Unlock { group, owner });
        }
        if matches!(waiting, WaitingFor::StaleSnapshot) {
            self.cluster.trace.count_coverage(mark::STATEMENT_ON_STALE_SNAPSHOT);
            connection.confirmed_at = self.cluster.invariants.log_model(group).newest_state().last_commit;
        }
        match waiting {
            WaitingFor::Client => {
                let responses = connection.take_responses();
                return self.handle_responses(client, responses);
            }
            WaitingFor::LatestSnapshot => {
                self.request(client, RequestKind::Begin, |request| Input::Begin { request, group })
            }
            WaitingFor::LocalSnapshot | WaitingFor::StaleSnapshot => {
                let status = self.cluster.hosts.get(&node).and_then(|host| host.status(&self.cluster.plan));
                let last_commit = status.filter(|status| status.initialized).map(|status| status.last_commit);
                let snapshot = last_commit.ok_or_else(|| unavailable(&Reply::Refused(Refusal::NoGroup)));
                return self.take_snapshot(client, snapshot);
            }
            WaitingFor::GrantedSnapshot(at) => {
                self.cluster.trace.count_coverage(mark::STATEMENT_RERUN_LOCKED);
                return self.take_snapshot(client, Ok(at));
            }
            WaitingFor::WrittenKeys { since, until } => {
                self.request(client, RequestKind::Written, |request| Input::Written { request, group, since, until });
            }
            WaitingFor::Locks { call, timeout } => {
                self.request_locks(client, call);
                if let Some(timeout) = timeout {
                    self.after(client, microseconds(timeout), SqlEvent::LockTimeout);
                }
            }
            WaitingFor::ReadOnlyCommit(call) => {
                self.record_commit_start(client, true)?;
                self.request_locks(client, call);
            }
            WaitingFor::Commit { commit, holds_locks } => return self.commit(client, *commit, holds_locks),
            WaitingFor::Pause(pause) => {
                self.cluster.trace.count_coverage(mark::STATEMENT_RETRIED);
                self.after(client, microseconds(pause), SqlEvent::Resume);
            }
            WaitingFor::Closed(why) => return Err(format!("client {id}'s session closed the connection: {why:?}")),
        }
        Ok(())
    }

    /// Handles the engine's replies to SQL clients. Replies for other workloads stay queued.
    pub(super) fn take_answers(&mut self) -> Result<(), Failure> {
        for (request, reply) in std::mem::take(&mut self.cluster.answers) {
            let Some((client, step, asked)) = self.sessions.asked.remove(&request) else {
                self.cluster.answers.push_back((request, reply));
                continue;
            };
            if self.sessions.clients[client].step != step {
                continue;
            }
            match (asked, reply) {
                (RequestKind::Begin, Reply::Begun { read_timestamp }) => {
                    self.take_snapshot(client, Ok(read_timestamp))?
                }
                (RequestKind::Begin, other) => self.take_snapshot(client, Err(unavailable(&other)))?,
                (RequestKind::Written, Reply::Written(keys)) => self.resume(client, Wakeup::WrittenKeys(keys))?,
                (RequestKind::Written, _) => self.resume(client, Wakeup::WrittenKeys(None))?,
                (RequestKind::Lock, Reply::Lock { outcome, read_timestamp }) => {
                    self.end_lock_wait(client, Ok((outcome, read_timestamp)))?;
                }
                (RequestKind::Lock, other) => self.end_lock_wait(client, Err(unavailable(&other)))?,
                (RequestKind::Commit | RequestKind::Outcome, reply) => {
                    self.handle_commit_reply(client, asked, reply)?
                }
                (RequestKind::ClientOutcome, reply) => self.handle_outcome_reply(client, &reply),
            }
        }
        Ok(())
    }

    /// Resumes a connection with the answer to its lock call, or with an error if it gave up.
    pub(super) fn end_lock_wait(
        &mut self,
        client: usize,
        answer: Result<(LockOutcome, Timestamp), SqlError>,
    ) -> Result<(), Failure> {
        // Advance the client's step counter, so that whichever comes second of the lock call's answer and its timeout
        // is dropped.
        self.sessions.clients[client].step += 1;
        match answer {
            Ok((LockOutcome::Denied(LockDenial::Deadlock), _)) => {
                self.cluster.trace.count_coverage(mark::STATEMENT_DEADLOCKED)
            }
            Ok((LockOutcome::Denied(LockDenial::Lost), _)) => {
                self.cluster.trace.count_coverage(mark::SESSION_LOST_LOCKS)
            }
            _ => {}
        }
        self.resume(client, Wakeup::Locks(answer))
    }

    /// Sends a request to a node on a client's behalf.
    pub(super) fn request_at(
        &mut self,
        client: usize,
        (node, incarnation): (NodeId, u64),
        kind: RequestKind,
        input: impl FnOnce(RequestId) -> Input,
    ) {
        if let Some(request) = self.cluster.send_request(node, incarnation, input) {
            self.sessions.asked.insert(request, (client, self.sessions.clients[client].step, kind));
        }
    }

    /// Sends a request to the node that a client is connected to.
    fn request(&mut self, client: usize, kind: RequestKind, input: impl FnOnce(RequestId) -> Input) {
        if let Some(connection) = &self.sessions.clients[client].connection {
            self.request_at(client, (connection.node, connection.incarnation), kind, input);
        }
    }

    fn request_locks(&mut self, client: usize, call: LockCall) {
        let group = self.cluster.plan.first_group();
        self.request(client, RequestKind::Lock, |request| Input::Lock { request, group, call });
    }

    /// Resumes a connection with its node's snapshot at a timestamp.
    fn take_snapshot(&mut self, client: usize, at: Result<Timestamp, SqlError>) -> Result<(), Failure> {
        let it = &mut self.sessions.clients[client];
        let (number, Some(connection)) = (it.numbers.next(), &it.connection) else { return Ok(()) };
        let snapshot = match at {
            Ok(at) => self.cluster.begin_transaction_at(connection.node, at)?.map(Box::new).ok_or_else(|| {
                self.cluster.trace.count_coverage(mark::TOO_OLD);
                serialization_failure("what it would read was collected")
            }),
            Err(error) => Err(error),
        };
        self.resume(client, Wakeup::Snapshot(snapshot, number))
    }

    fn commit(&mut self, client: usize, commit: CommitRequest, holds_locks: bool) -> Result<(), Failure> {
        if commit.read_timestamp < self.cluster.safe_point {
            // Abort a transaction that began before the safe point, since its outcome could be garbage-collected before
            // it is queried. Production retains outcomes for half a minute.
            let error = serialization_failure("it began before the safe point");
            return self.committed(client, TxnOutcome::Aborted, Err(error));
        }
        self.record_commit_start(client, holds_locks)?;
        self.cluster.pinned.insert(commit.txn, commit.read_timestamp);
        self.request(client, RequestKind::Commit, |request| Input::Commit { request, commit });
        Ok(())
    }

    /// Handles the reply to a commit, or to a connection's outcome query.
    fn handle_commit_reply(&mut self, client: usize, asked: RequestKind, reply: Reply) -> Result<(), Failure> {
        let (fate, committed) = match reply {
            Reply::Committed { timestamp } => (TxnOutcome::Committed(timestamp), Ok(())),
            Reply::Aborted => (TxnOutcome::Aborted, Err(serialization_failure("it took no effect"))),
            Reply::Unknown if asked == RequestKind::Commit => {
                let group = self.cluster.plan.first_group();
                let Some(TxnInfo { txn, read_timestamp, .. }) = self.txn_info(client) else { return Ok(()) };
                let query = |request| Input::QueryOutcome { request, group, txn, read_timestamp };
                self.request(client, RequestKind::Outcome, query);
                return Ok(());
            }
            _ if asked == RequestKind::Outcome => {
                let unknown = SqlError::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, "the outcome query timed out");
                (TxnOutcome::Unknown, Err(unknown))
            }
            Reply::Conflict { .. } => {
                self.cluster.trace.count_coverage(mark::CONFLICT);
                (TxnOutcome::Aborted, Err(serialization_failure("another transaction was faster")))
            }
            Reply::Retry(RetryReason::TooOld) => (TxnOutcome::Aborted, Err(serialization_failure("it took too long"))),
            other => (TxnOutcome::Aborted, Err(unavailable(&other))),
        };
        self.committed(client, fate, committed)
    }

    fn committed(&mut self, client: usize, fate: TxnOutcome, committed: Result<(), SqlError>) -> Result<(), Failure> {
        if let Some(txn_info) = self.txn_info(client).filter(|_| fate != TxnOutcome::Unknown) {
            self.cluster.pinned.remove(&txn_info.txn);
        }
        self.resume(client, Wakeup::Committed(fate, committed))
    }

    fn txn_info(&self, client: usize) -> Option<TxnInfo> {
        self.sessions.clients[client].connection.as_ref()?.txn_info
    }
}

fn microseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// Converts an engine refusal, after which nothing was begun or written, to a SQL error.
fn unavailable(reply: &Reply) -> SqlError {
    let state = match reply {
        Reply::Retry(RetryReason::TooOld) => SqlState::SERIALIZATION_FAILURE,
        Reply::Retry(RetryReason::Overloaded) => SqlState::INSUFFICIENT_RESOURCES,
        _ => SqlState::CANNOT_CONNECT_NOW,
    };
    SqlError::new(state, reply.to_string())
}
