//! Registry of this node's open SQL sessions. It enforces each role's connection limit and shared quota, and ends the
//! sessions of roles that may no longer log in and of clients that have gone.
//!
//! Every new transaction checks that its role is still valid (`roles::SessionRole`). That misses sessions that are idle
//! or in an older transaction, so the node also rechecks the roles every second, and immediately after a role change at
//! this node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rockpool_database::cancel::{CancelCause, CancelSlot};
use rockpool_database::roles::SessionRole;
use rockpool_proto::cluster::v1::signal_sql_session_reply::Outcome;
use rockpool_proto::cluster::v1::signal_sql_session_request::Signal;
use rockpool_proto::cluster::v1::{SignalSqlSessionReply, SignalSqlSessionRequest};
use rockpool_sql::{Caches, MemoryBudget, SqlError, SqlState, Store};
use rockpool_types::BackendInfo;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use super::PgShared;
use super::activity::{Activity, SessionRow};
use super::client_stream::ClientWatch;

/// Interval between checks of the open sessions' roles.
const ROLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between checks for clients that have gone. It takes two checks, or four if a probe is needed.
const CLIENT_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How long a statement waits for a slot in its role's concurrency quota. The wait is bounded because the running
/// statements may be blocked on a lock that the waiting statement would release.
const STATEMENT_SLOT_TIMEOUT: Duration = Duration::from_secs(10);

/// The memory and concurrency limits shared by a role's sessions that were opened under the same quota.
#[derive(Clone)]
pub(super) struct RoleLimits {
    pub(super) memory: MemoryBudget,
    statement_slots: Option<Arc<Semaphore>>,
}

impl RoleLimits {
    /// Waits for a slot in the role's quota of concurrent statements. The slot is held until the permit is dropped.
    pub(super) async fn acquire_slot(&self, slot: &CancelSlot) -> Result<Option<OwnedSemaphorePermit>, SqlError> {
        let Some(statement_slots) = &self.statement_slots else { return Ok(None) };
        tokio::select! {
            Ok(turn) = Arc::clone(statement_slots).acquire_owned() => Ok(Some(turn)),
            () = slot.cancelled() => Err(slot.cancellation_error()),
            () = tokio::time::sleep(STATEMENT_SLOT_TIMEOUT) => {
                Err(SqlError::new(SqlState::INSUFFICIENT_RESOURCES, "too many statements of this role run at once")
                    .with_hint("Try again, or have a superuser raise its quota.statements."))
            }
        }
    }
}

/// Registry of this node's open SQL sessions.
#[derive(Default)]
pub(super) struct Sessions {
    open: Mutex<BTreeMap<u64, SessionEntry>>,
    /// Total number of sessions opened so far.
    opened: AtomicU64,
    role_changed: Notify,
}

struct SessionEntry {
    session_role: Arc<SessionRole>,
    role_limits: RoleLimits,
    client: ClientWatch,
    slot: Arc<CancelSlot>,
    activity: Arc<Activity>,
}

/// A session's entry in the registry. Dropping it unregisters the session.
pub(super) struct OpenSession {
    number: u64,
    pub(super) session_role: Arc<SessionRole>,
    pub(super) role_limits: RoleLimits,
    pub(super) activity: Arc<Activity>,
    sessions: Arc<Sessions>,
}

impl Sessions {
    /// Opens a session, unless its role or its database has reached its connection limit. Superusers are exempt.
    pub(super) fn open(
        self: &Arc<Self>,
        session_role: SessionRole,
        slot: Arc<CancelSlot>,
        activity: Arc<Activity>,
        client: ClientWatch,
        memory: &MemoryBudget,
    ) -> Result<OpenSession, SqlError> {
        let session_role = Arc::new(session_role);
        let mut open = self.open.lock();
        let of_role = open.values().filter(|open| open.session_role.name == session_role.name).count();
        if !session_role.superuser && session_role.connection_limit.is_some_and(|limit| of_role >= limit) {
            let message = format!("too many connections for role \"{}\"", session_role.name);
            return Err(SqlError::new(SqlState::TOO_MANY_CONNECTIONS, message).with_hint(
                "Close one, connect to another node, or have a superuser ALTER ROLE ... CONNECTION LIMIT.",
            ));
        }
        let database = &session_role.database;
        let of_database = open.values().filter(|open| open.session_role.database.id == database.id).count();
        if !session_role.superuser && database.connection_limit.is_some_and(|limit| of_database >= limit as usize) {
            let message = format!("too many connections for database \"{}\"", database.name);
            return Err(SqlError::new(SqlState::TOO_MANY_CONNECTIONS, message));
        }
        let quota = session_role.quota;
        let sibling =
            open.values().find(|open| open.session_role.name == session_role.name && open.session_role.quota == quota);
        let role_limits = sibling.map(|open| open.role_limits.clone()).unwrap_or_else(|| RoleLimits {
            memory: quota.memory_bytes.map_or_else(|| memory.clone(), |bytes| memory.of_role(bytes)),
            statement_slots: quota.statements.map(|count| Arc::new(Semaphore::new(count.get().into()))),
        });
        let number = self.opened.fetch_add(1, Ordering::Relaxed);
        open.insert(
            number,
            SessionEntry {
                session_role: Arc::clone(&session_role),
                role_limits: role_limits.clone(),
                client,
                slot,
                activity: Arc::clone(&activity),
            },
        );
        Ok(OpenSession { number, session_role, role_limits, activity, sessions: Arc::clone(self) })
    }

    fn activities(&self) -> Vec<Arc<Activity>> {
        self.open.lock().values().map(|open| Arc::clone(&open.activity)).collect()
    }

    pub(super) fn list_sessions(&self) -> Vec<SessionRow> {
        self.activities().iter().map(|activity| activity.to_session_row()).collect()
    }

    pub(super) fn list_backends(&self) -> Vec<BackendInfo> {
        let sessions: Vec<_> =
            self.open.lock().values().map(|open| (Arc::clone(&open.activity), open.session_role.database.id)).collect();
        let backends = sessions.into_iter().map(|(activity, database)| {
            let mut backend = activity.to_backend_info();
            backend.database = database;
            backend
        });
        backends.collect()
    }

    /// Cancels a session's statement or ends the session, unless the request is limited to another role's sessions.
    pub(super) fn signal(&self, request: &SignalSqlSessionRequest) -> SignalSqlSessionReply {
        let open = self.open.lock();
        let Some(session) = open.values().find(|open| open.activity.pid == request.pid) else {
            return SignalSqlSessionReply { outcome: Outcome::NotFound.into(), ..Default::default() };
        };
        let SessionRole { name, superuser, .. } = &*session.session_role;
        let allowed = request.only_role.as_ref().is_none_or(|role| role == name);
        match request.signal() {
            Signal::Cancel if allowed => session.slot.cancel(CancelCause::Request),
            Signal::Terminate if allowed => session.slot.end_session(CancelCause::Terminated),
            _ => {}
        }
        let outcome = if allowed { Outcome::Signalled } else { Outcome::Denied };
        SignalSqlSessionReply { outcome: outcome.into(), role: name.clone(), superuser: *superuser }
    }

    /// Ends a session, and returns whether it existed.
    pub(super) fn terminate(&self, pid: i32) -> bool {
        let request = SignalSqlSessionRequest { pid, signal: Signal::Terminate.into(), only_role: None };
        self.signal(&request).outcome() == Outcome::Signalled
    }

    fn end_abandoned_sessions(&self) {
        for session in self.open.lock().values_mut() {
            if session.client.has_gone(session.slot.is_running()) {
                session.slot.end_session(CancelCause::Disconnected);
            }
        }
    }

    /// Triggers an immediate recheck of the roles, after one was changed at this node.
    pub(super) fn trigger_role_recheck(&self) {
        self.role_changed.notify_one();
    }

    /// Ends the sessions whose role is invalid in `view`. Sessions numbered `before` or higher are skipped, since their
    /// role may be newer than the view.
    fn end_invalid_sessions(&self, before: u64, view: &dyn Store, caches: &Caches) {
        let open = self.open.lock();
        for (_, session) in open.range(..before) {
            let lost = session
                .session_role
                .check_still_valid(view, caches)
                .is_err_and(|error| error.state == SqlState::ADMIN_SHUTDOWN);
            if lost {
                let is_dropped =
                    rockpool_sql::is_database_dropped(session.session_role.database.id, view).unwrap_or(false);
                session.slot.end_session(if is_dropped { CancelCause::Terminated } else { CancelCause::RoleLost });
            }
        }
    }
}

impl Drop for OpenSession {
    fn drop(&mut self) {
        self.sessions.open.lock().remove(&self.number);
    }
}

/// Periodically ends the sessions whose client has gone, until the node stops.
pub(super) async fn watch_clients(shared: Arc<PgShared>) {
    while shared.stopping.run_until_cancelled(tokio::time::sleep(CLIENT_CHECK_INTERVAL)).await.is_some() {
        shared.sessions.end_abandoned_sessions();
    }
}

/// Periodically ends the sessions of invalid roles, until the node stops.
pub(super) async fn recheck_roles_periodically(shared: Arc<PgShared>) {
    loop {
        tokio::select! {
            () = shared.stopping.cancelled() => return,
            () = shared.sessions.role_changed.notified() => {}
            () = tokio::time::sleep(ROLE_CHECK_INTERVAL) => {}
        }
        let before = shared.sessions.opened.load(Ordering::Relaxed);
        if shared.sessions.open.lock().is_empty() {
            continue;
        }
        // If no transaction can begin, skipping the role check is safe: without a majority, no role can change.
        if let Ok(view) = shared.database.begin().await {
            let caches = shared.database.caches();
            tokio::task::block_in_place(|| shared.sessions.end_invalid_sessions(before, &view, caches));
        }
    }
}
