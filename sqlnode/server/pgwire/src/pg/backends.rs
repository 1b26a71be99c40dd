//! What a session's statements can do besides reading and writing: take advisory locks, list and signal the sessions of
//! all nodes, and sleep.
//!
//! A node that does not answer causes a warning instead of an error, so that the sessions of the others can still be
//! seen and ended. A statement waits for each such node only once.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use rockpool_database::audit::{Category, Outcome, Record};
use rockpool_database::cancel::CancelSlot;
use rockpool_database::locks::SessionLocks;
use rockpool_proto::NodeId;
use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::cluster::v1::signal_sql_session_reply::Outcome as SignalOutcome;
use rockpool_proto::cluster::v1::signal_sql_session_request::Signal;
use rockpool_proto::cluster::v1::sql_sessions_client::SqlSessionsClient;
use rockpool_sql::{AdvisoryLockInfo, AdvisoryLocks, LockKey, LockMode, LockScope, SqlError, SqlState};
use rockpool_types::{BackendInfo, BackendSignal, Backends, RowLockInfo};
use tokio::runtime::Handle;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::PgShared;
use super::activity::{Activity, WaitEvent};
use super::session_service::backend_from_wire;

/// How long a statement waits for another node's answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of another node's list of sessions.
const LIST_BYTES_MAX: usize = 64 << 20;
/// Interval between checks whether a terminated session has ended.
const END_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum warnings of one statement.
const WARNINGS_MAX: usize = 100;

pub(super) struct SessionBackends {
    shared: Arc<PgShared>,
    locks: Arc<SessionLocks>,
    slot: Arc<CancelSlot>,
    activity: Arc<Activity>,
    statement: Mutex<StatementState>,
}

#[derive(Default)]
struct StatementState {
    /// The sessions as the statement first saw them, so that a subquery does not call the other nodes for every row.
    listed: Option<Vec<BackendInfo>>,
    unreachable: BTreeSet<NodeId>,
    warnings: Vec<String>,
}

impl fmt::Debug for SessionBackends {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SessionBackends({})", self.activity.pid)
    }
}

impl SessionBackends {
    pub(super) fn new(
        shared: Arc<PgShared>,
        locks: Arc<SessionLocks>,
        slot: Arc<CancelSlot>,
        activity: Arc<Activity>,
    ) -> Arc<SessionBackends> {
        Arc::new(SessionBackends { shared, locks, slot, activity, statement: Mutex::default() })
    }

    /// Forgets what the last execution of a statement has learnt, and returns its warnings for the client.
    pub(super) fn end_execution(&self) -> Vec<String> {
        let mut warnings = self.locks.take_warnings();
        warnings.extend(std::mem::take(&mut *self.statement.lock()).warnings);
        warnings
    }

    fn warn(&self, message: String) {
        let warnings = &mut self.statement.lock().warnings;
        if warnings.len() < WARNINGS_MAX {
            warnings.push(message);
        }
    }

    /// Blocks until `work` is done or the statement is cancelled, which `work` itself may do.
    fn wait_for<T>(&self, work: impl Future<Output = T>) -> Result<T, SqlError> {
        let done = Handle::current().block_on(async {
            tokio::select! {
                biased;
                () = self.slot.cancelled() => None,
                done = work => Some(done),
            }
        });
        done.filter(|_| !self.slot.is_cancelled()).ok_or_else(|| self.slot.cancellation_error())
    }

    /// Calls another node. Returns `None`, and warns the client, if it does not answer.
    async fn call<T, F>(&self, node: NodeId, call: impl FnOnce(SqlSessionsClient<Channel>) -> F) -> Option<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        if self.statement.lock().unreachable.contains(&node) {
            return None;
        }
        let channel = self.shared.members.get()?.client(node)?.into_channel();
        let client = SqlSessionsClient::new(channel).max_decoding_message_size(LIST_BYTES_MAX);
        let why = match tokio::time::timeout(CALL_TIMEOUT, call(client)).await {
            Ok(Ok(reply)) => return Some(reply.into_inner()),
            Ok(Err(status)) if status.code() == Code::Unimplemented => "runs an earlier release",
            Ok(Err(_)) | Err(_) => "does not answer",
        };
        self.statement.lock().unreachable.insert(node);
        self.warn(format!("node {node} {why}, so its sessions can be neither listed nor signalled"));
        None
    }

    async fn list_all(&self) -> Vec<BackendInfo> {
        let others = self.shared.member_ids().into_iter().filter(|node| *node != self.shared.options.node);
        let list =
            |node| self.call(node, |mut client| async move { client.list(wire::ListSqlSessionsRequest {}).await });
        let replies = join_all(others.map(list)).await.into_iter().flatten();
        let mut all = self.shared.sessions.list_backends();
        all.extend(replies.flat_map(|reply| reply.sessions).map(backend_from_wire));
        all.sort_by_key(|backend| backend.pid);
        all
    }

    /// Delivers a signal to the node of its session. Returns `None` if that node does not answer.
    async fn deliver(&self, request: wire::SignalSqlSessionRequest) -> Option<wire::SignalSqlSessionReply> {
        match self.shared.node_of_pid(request.pid).filter(|node| *node != self.shared.options.node) {
            Some(node) => self.call(node, |mut client| async move { client.signal(request).await }).await,
            None => Some(self.shared.sessions.signal(&request)),
        }
    }

    /// Sends a signal and records it in the audit log. Returns whether the session got it.
    async fn send_signal(&self, pid: i32, signal: Signal, only_role: Option<String>) -> Result<bool, SqlError> {
        let action = if signal == Signal::Terminate { "session.terminate" } else { "session.cancel" };
        let category = if only_role.is_none() { Category::Admin } else { Category::User };
        let record = Record::new(category, &self.activity.role, self.activity.from, action, format!("pid {pid}"));
        let record = self.shared.audit.begin(record);
        let request = wire::SignalSqlSessionRequest { pid, signal: signal.into(), only_role };
        let Some(reply) = self.deliver(request).await else {
            record.finish(Outcome::Unknown, "the session's node does not answer");
            return Ok(false);
        };
        match reply.outcome() {
            SignalOutcome::Signalled => {
                record.finish(Outcome::Ok, format!("a session of role {}", reply.role));
                Ok(true)
            }
            SignalOutcome::Denied => {
                record.finish(Outcome::Denied, format!("a session of role {}", reply.role));
                Err(denied_error(signal, reply.superuser))
            }
            SignalOutcome::NotFound | SignalOutcome::Unspecified => {
                record.finish(Outcome::Failed, "there is no such session");
                self.warn(format!("PID {pid} is not a PostgreSQL backend process"));
                Ok(false)
            }
        }
    }

    /// Waits until a session has ended. Returns false if its node stops answering.
    async fn wait_for_end(&self, pid: i32) -> bool {
        let exists = || wire::SignalSqlSessionRequest { pid, ..Default::default() };
        while let Some(reply) = self.deliver(exists()).await {
            if reply.outcome() == SignalOutcome::NotFound {
                return true;
            }
            tokio::time::sleep(END_POLL_INTERVAL).await;
        }
        false
    }
}

fn denied_error(signal: Signal, of_superuser: bool) -> SqlError {
    let message = match (signal == Signal::Terminate, of_superuser) {
        (true, true) => "must be a superuser to terminate superuser process",
        (true, false) => "must be a member of the role whose process is being terminated",
        (false, true) => "must be a superuser to cancel superuser query",
        (false, false) => "must be a member of the role whose query is being canceled",
    };
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message).with_hint("Connect as that role, or as a superuser.")
}

impl Backends for SessionBackends {
    fn list(&self) -> Result<Vec<BackendInfo>, SqlError> {
        if let Some(listed) = &self.statement.lock().listed {
            return Ok(listed.clone());
        }
        let listed = self.wait_for(self.list_all())?;
        Ok(self.statement.lock().listed.insert(listed).clone())
    }

    fn list_again(&self) -> Result<Vec<BackendInfo>, SqlError> {
        self.wait_for(self.list_all())
    }

    fn signal(&self, pid: i32, signal: BackendSignal, superuser: bool, wait: Duration) -> Result<bool, SqlError> {
        self.signal_as(pid, signal, (!superuser).then_some(&*self.activity.role), wait)
    }

    fn signal_as(
        &self,
        pid: i32,
        signal: BackendSignal,
        only_role: Option<&str>,
        wait: Duration,
    ) -> Result<bool, SqlError> {
        let signal = if signal == BackendSignal::Terminate { Signal::Terminate } else { Signal::Cancel };
        let sent = self.wait_for(self.send_signal(pid, signal, only_role.map(str::to_owned)))??;
        if !sent || wait.is_zero() {
            return Ok(sent);
        }
        let ended = self.wait_for(async { tokio::time::timeout(wait, self.wait_for_end(pid)).await })?;
        Ok(ended.unwrap_or_else(|_| {
            self.warn(format!("backend with PID {pid} did not terminate within {} milliseconds", wait.as_millis()));
            false
        }))
    }

    fn sleep(&self, duration: Duration) -> Result<(), SqlError> {
        let _waiting = self.activity.begin_wait(WaitEvent::Sleep);
        self.wait_for(async { tokio::time::sleep(duration).await })
    }

    fn now_us(&self) -> i64 {
        self.shared.database.environment().now_us()
    }
}

impl AdvisoryLocks for SessionBackends {
    fn acquire(&self, key: LockKey, mode: LockMode, scope: LockScope, wait: bool) -> Result<bool, SqlError> {
        let _waiting = wait.then(|| self.activity.begin_wait(WaitEvent::AdvisoryLock));
        self.locks.acquire(key, mode, scope, wait)
    }

    fn release(&self, key: LockKey, mode: LockMode) -> Result<bool, SqlError> {
        self.locks.release(key, mode)
    }

    fn release_all(&self) -> Result<(), SqlError> {
        self.locks.release_all()
    }

    fn list(&self) -> Result<Vec<AdvisoryLockInfo>, SqlError> {
        self.locks.list()
    }

    fn list_rows(&self) -> Result<Vec<RowLockInfo>, SqlError> {
        self.locks.list_rows()
    }

    fn backends(&self) -> Option<&dyn Backends> {
        Some(self)
    }
}
