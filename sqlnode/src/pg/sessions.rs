//! The sessions that are open at this node, by role: how many each may have, what they share of its quota, and their end
//! when it may not log in any more.
//!
//! Whatever a session begins, it begins only if its role still stands (`roles::Standing`). That leaves those that are idle, or
//! at work in a transaction from before. For them the node looks the roles up every second, and at once after one was changed
//! here.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rockpool_sql::{Caches, Memory, SqlError, SqlState, Store};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use super::PgShared;
use super::activity::{Activity, SessionRow};
use crate::cancel::{CancelSlot, Cause, role_lost, terminated};
use crate::roles::Standing;

/// Between two looks at the roles.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How long a statement waits for others of its role: these may be waiting for a lock that it would release.
const TURN_WITHIN: Duration = Duration::from_secs(10);

/// What the sessions share that a role opened under one quota.
#[derive(Clone)]
pub(super) struct Allowance {
    pub(super) memory: Memory,
    turns: Option<Arc<Semaphore>>,
}

impl Allowance {
    /// Waits until one more statement may run, which it may until the answer is dropped.
    pub(super) async fn turn(&self, slot: &CancelSlot) -> Result<Option<OwnedSemaphorePermit>, SqlError> {
        let Some(turns) = &self.turns else { return Ok(None) };
        tokio::select! {
            Ok(turn) = Arc::clone(turns).acquire_owned() => Ok(Some(turn)),
            () = slot.cancelled() => Err(slot.error()),
            () = tokio::time::sleep(TURN_WITHIN) => {
                Err(SqlError::new(SqlState::INSUFFICIENT_RESOURCES, "too many statements of this role run at once")
                    .with_hint("Try again, or have a superuser raise its quota.statements."))
            }
        }
    }
}

/// All sessions of this node.
#[derive(Default)]
pub(super) struct Sessions {
    open: Mutex<BTreeMap<u64, Open>>,
    /// How many were ever opened.
    opened: AtomicU64,
    role_changed: Notify,
}

struct Open {
    standing: Arc<Standing>,
    allowance: Allowance,
    over: CancellationToken,
    slot: Arc<CancelSlot>,
    activity: Arc<Activity>,
}

/// A session's place among them; dropping it gives it back.
pub(super) struct OpenSession {
    number: u64,
    pub(super) standing: Arc<Standing>,
    pub(super) allowance: Allowance,
    /// Cancelled when its role may not log in any more, or an operator ends it.
    pub(super) over: CancellationToken,
    pub(super) activity: Arc<Activity>,
    sessions: Arc<Sessions>,
}

impl Sessions {
    /// Opens a session, unless its role has as many as it may have. A superuser always gets in.
    pub(super) fn open(
        self: &Arc<Self>,
        standing: Standing,
        slot: Arc<CancelSlot>,
        activity: Arc<Activity>,
        memory: &Memory,
    ) -> Result<OpenSession, SqlError> {
        let (standing, over) = (Arc::new(standing), CancellationToken::new());
        let mut open = self.open.lock();
        let of_role = open.values().filter(|open| open.standing.name == standing.name).count();
        if !standing.superuser && standing.connection_limit.is_some_and(|limit| of_role >= limit) {
            let message = format!("too many connections for role \"{}\"", standing.name);
            return Err(SqlError::new(SqlState::TOO_MANY_CONNECTIONS, message).with_hint(
                "Close one, connect to another node, or have a superuser ALTER ROLE ... CONNECTION LIMIT.",
            ));
        }
        let quota = standing.quota;
        let sibling = open.values().find(|open| open.standing.name == standing.name && open.standing.quota == quota);
        let allowance = sibling.map(|open| open.allowance.clone()).unwrap_or_else(|| Allowance {
            memory: quota.memory_bytes.map_or_else(|| memory.clone(), |bytes| memory.of_role(bytes)),
            turns: quota.statements.map(|count| Arc::new(Semaphore::new(count.get().into()))),
        });
        let number = self.opened.fetch_add(1, Ordering::Relaxed);
        open.insert(
            number,
            Open {
                standing: Arc::clone(&standing),
                allowance: allowance.clone(),
                over: over.clone(),
                slot,
                activity: Arc::clone(&activity),
            },
        );
        Ok(OpenSession { number, standing, allowance, over, activity, sessions: Arc::clone(self) })
    }

    pub(super) fn rows(&self) -> Vec<SessionRow> {
        let all: Vec<_> = self.open.lock().values().map(|open| Arc::clone(&open.activity)).collect();
        all.iter().map(|activity| activity.row()).collect()
    }

    pub(super) fn terminate(&self, pid: i32) -> bool {
        let open = self.open.lock();
        let Some(session) = open.values().find(|open| open.activity.pid == pid) else { return false };
        session.activity.terminated.store(true, Ordering::SeqCst);
        session.over.cancel();
        session.slot.cancel(Cause::Terminated);
        true
    }

    /// A role was changed here.
    pub(super) fn role_changed(&self) {
        self.role_changed.notify_one();
    }

    /// Ends those whose role this view shows gone. Whoever came after it may have a role that is newer, and is left alone.
    fn end_lost(&self, before: u64, view: &dyn Store, caches: &Caches) {
        let open = self.open.lock();
        for (_, session) in open.range(..before) {
            let lost = session.standing.check(view, caches).is_err_and(|error| error.state == SqlState::ADMIN_SHUTDOWN);
            if lost {
                session.over.cancel();
                session.slot.cancel(Cause::RoleLost);
            }
        }
    }
}

impl OpenSession {
    /// What its client is told when it is over.
    pub(super) fn why_over(&self) -> SqlError {
        if self.activity.terminated.load(Ordering::SeqCst) { terminated() } else { role_lost() }
    }
}

impl Drop for OpenSession {
    fn drop(&mut self) {
        self.sessions.open.lock().remove(&self.number);
    }
}

/// Looks after the roles until the node stops.
pub(super) async fn watch_roles(shared: Arc<PgShared>) {
    loop {
        tokio::select! {
            () = shared.stopping.cancelled() => return,
            () = shared.sessions.role_changed.notified() => {}
            () = tokio::time::sleep(LOOK_EVERY) => {}
        }
        let before = shared.sessions.opened.load(Ordering::Relaxed);
        if shared.sessions.open.lock().is_empty() {
            continue;
        }
        // Without a majority no role changes, either.
        if let Ok(view) = shared.database.begin().await {
            let caches = shared.database.caches();
            tokio::task::block_in_place(|| shared.sessions.end_lost(before, &view, caches));
        }
    }
}
