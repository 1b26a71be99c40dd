//! Cluster-wide advisory locks, protected by heartbeat leases (docs/decisions/0010-advisory-locks.md).
//!
//! ```text
//!   session    the locks that one session holds, with counts and scopes; the SQL functions
//!      |
//!   Locks      this node's incarnation: its heartbeat, waiting requests, deferred releases
//!      |
//!   table      rows in the store: each key's queue, and the live incarnations
//! ```
//!
//! Rows decide who holds a lock, whichever node is the leader. A node that cannot commit a heartbeat for
//! [`LockTimes::lease`] gives up its locks and ends their sessions. Other nodes expire its incarnation when they have
//! seen no heartbeat for longer than that ([`LockTimes::stopped_after`]), each by its own clock. A node that was paused
//! through both finds its incarnation's row gone, and its sessions cannot commit, because each of their transactions
//! has read that row.

mod deadlock;
mod session;
mod table;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::Weak;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rockpool_proto::NodeId;
use rockpool_sql::{AdvisoryLockInfo, LockMode, SqlError, SqlState};
use tokio::sync::Notify;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_util::sync::CancellationToken;

use crate::cancel::locks_lost_error;
use crate::database::{Database, DbError, sql_error};

use crate::log_target;
pub use session::SessionLocks;
pub use table::SCHEMA;
use table::{ClaimOutcome, Heartbeat, Incarnation, LockClaim, LockHolder, LockName};

/// Initial polling interval of a waiting lock request, since a release at another node does not wake it. The interval
/// doubles.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// Maximum polling interval of a waiting lock request.
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(200);
/// Maximum number of other nodes' incarnations (runs as a lock holder) whose heartbeats are tracked.
const INCARNATIONS_TRACKED_MAX: usize = 1_024;
/// Interval between deadlock checks while a lock request waits.
const DEADLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Heartbeat interval and lease durations of advisory locks.
#[derive(Clone, Copy, Debug)]
pub struct LockTimes {
    /// Interval between the heartbeats of a node that has locks.
    pub beat_every: Duration,
    /// A node gives up its locks after this long without committing a heartbeat. Longer than a leader election.
    pub lease: Duration,
    /// Other nodes expire a node's locks after this long without seeing a heartbeat. Longer than the lease.
    pub stopped_after: Duration,
}

impl Default for LockTimes {
    fn default() -> Self {
        LockTimes {
            beat_every: Duration::from_secs(1),
            lease: Duration::from_secs(10),
            stopped_after: Duration::from_secs(13),
        }
    }
}

/// A node's manager of the cluster's advisory locks. Cheap to clone.
#[derive(Clone)]
pub struct Locks(Arc<Shared>);

struct Shared {
    database: Database,
    times: LockTimes,
    /// The id of this node's current run as a lock holder (its incarnation), if one has begun.
    incarnation: tokio::sync::Mutex<Option<Incarnation>>,
    node: NodeId,
    /// For each node incarnation that has blocked a lock request: its last seen heartbeat count, and when that count
    /// was first seen.
    seen: Mutex<BTreeMap<Incarnation, (i64, Instant)>>,
    /// This node's sessions, by process id.
    sessions: Mutex<BTreeMap<i32, Weak<SessionLocks>>>,
    /// Locks queued for release in the background.
    pending_releases: Mutex<Vec<(LockName, i64)>>,
    leave: Notify,
    /// Notified when a lock is released at this node.
    released: Notify,
    stopping: CancellationToken,
}

impl std::fmt::Debug for Locks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Locks")
    }
}

impl Locks {
    /// Creates the lock manager, which stays idle until a session requests a lock.
    pub fn new(database: Database, node: NodeId, times: LockTimes) -> Locks {
        Locks(Arc::new(Shared {
            database,
            times,
            incarnation: tokio::sync::Mutex::default(),
            node,
            seen: Mutex::default(),
            sessions: Mutex::default(),
            pending_releases: Mutex::default(),
            leave: Notify::new(),
            released: Notify::new(),
            stopping: CancellationToken::new(),
        }))
    }

    fn register_session(&self, process: i32, session: &Arc<SessionLocks>) {
        self.0.sessions.lock().insert(process, Arc::downgrade(session));
    }

    /// Unregisters an ended session, and queues its locks for release.
    fn unregister_session(&self, process: i32, claims: Vec<(LockName, i64)>) {
        self.0.sessions.lock().remove(&process);
        self.release_later(claims);
    }

    fn release_later(&self, claims: Vec<(LockName, i64)>) {
        if !claims.is_empty() {
            self.0.pending_releases.lock().extend(claims);
            self.0.leave.notify_one();
        }
    }

    /// Returns this node's current incarnation as a lock holder, beginning one if there is none.
    async fn ensure_incarnation(&self) -> Result<Incarnation, DbError> {
        let mut current = self.0.incarnation.lock().await;
        if let Some(incarnation) = *current {
            return Ok(incarnation);
        }
        let incarnation = Incarnation(self.0.database.environment().random());
        let began = Instant::now();
        let node = self.0.node;
        self.0.database.transaction(|tx| table::begin_incarnation(tx, node, incarnation)).await?;
        *current = Some(incarnation);
        let locks = self.clone();
        tokio::spawn(async move { locks.run_heartbeat_loop(incarnation, began).await });
        Ok(incarnation)
    }

    /// Acquires a lock for a session, waiting if `wait` is set. Returns the incarnation that holds it and the claim's
    /// id.
    async fn acquire_lock(
        &self,
        session: &SessionLocks,
        key: LockName,
        mode: LockMode,
        wait: bool,
    ) -> Result<Option<(Incarnation, i64)>, SqlError> {
        let incarnation = self.ensure_incarnation().await.map_err(sql_error)?;
        let me = LockHolder { incarnation, process: session.process_id() };
        let number = i64::from_be_bytes(self.0.database.environment().random());
        let claim = LockClaim { number, key, mode };
        let taken = self.wait_for_grant(session, me, claim, wait).await;
        if !matches!(taken, Ok(true)) {
            // After an error, the request's row may or may not have been written to the lock table, so queue its
            // removal.
            let denied_at_once = matches!(taken, Ok(false));
            if !denied_at_once {
                self.release_later(vec![(key, number)]);
            }
        }
        Ok(taken?.then_some((incarnation, number)))
    }

    async fn wait_for_grant(
        &self,
        session: &SessionLocks,
        me: LockHolder,
        claim: LockClaim,
        wait: bool,
    ) -> Result<bool, SqlError> {
        let began = Instant::now();
        let (mut poll_interval, mut deadlock_at) = (POLL_INTERVAL_MIN, began + DEADLOCK_CHECK_INTERVAL);
        let give_up_at = session.lock_timeout().map(|limit| tokio::time::Instant::now() + limit);
        loop {
            let released = self.0.released.notified();
            tokio::pin!(released);
            released.as_mut().enable();
            let stopped = self.stalled_heartbeats();
            let asked =
                self.0.database.transaction(|tx| table::submit_or_poll_claim(tx, me, claim, wait, &stopped)).await;
            match asked.map_err(sql_error)? {
                ClaimOutcome::Granted => return Ok(true),
                ClaimOutcome::Denied(heartbeats) => {
                    self.record_heartbeats(&heartbeats);
                    return Ok(false);
                }
                ClaimOutcome::Lost => {
                    session.mark_locks_lost();
                    return Err(locks_lost_error());
                }
                ClaimOutcome::Waiting(heartbeats) => self.record_heartbeats(&heartbeats),
            }
            if Instant::now() >= deadlock_at {
                deadlock_at = Instant::now() + DEADLOCK_CHECK_INTERVAL;
                self.fail_if_deadlocked(me, claim).await?;
            }
            let timed_out = async {
                match give_up_at {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = session.statement_cancelled() => return Err(session.cancellation_error()),
                () = timed_out => {
                    let message = "canceling statement due to lock timeout";
                    return Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message));
                }
                () = released => poll_interval = POLL_INTERVAL_MIN,
                () = tokio::time::sleep(poll_interval) => poll_interval = (poll_interval * 2).min(POLL_INTERVAL_MAX),
            }
        }
    }

    /// Records the heartbeat counts observed for other nodes that hold or await locks.
    fn record_heartbeats(&self, heartbeats: &[Heartbeat]) {
        let mut seen = self.0.seen.lock();
        if seen.len() >= INCARNATIONS_TRACKED_MAX {
            seen.clear();
        }
        for Heartbeat { incarnation, heartbeat } in heartbeats {
            let known = seen.entry(*incarnation).or_insert((*heartbeat, Instant::now()));
            if known.0 != *heartbeat {
                *known = (*heartbeat, Instant::now());
            }
        }
    }

    /// Returns the heartbeats that have not advanced for longer than `stopped_after`.
    fn stalled_heartbeats(&self) -> Vec<Heartbeat> {
        let seen = self.0.seen.lock();
        let stopped = seen.iter().filter(|(_, (_, since))| since.elapsed() >= self.0.times.stopped_after);
        stopped
            .map(|(incarnation, (heartbeat, _))| Heartbeat { incarnation: *incarnation, heartbeat: *heartbeat })
            .collect()
    }

    /// Fails a lock request that is part of a deadlock. If several sessions detect the same cycle, only one gives up:
    /// removing its request conflicts with the others' transactions, which then check again.
    async fn fail_if_deadlocked(&self, me: LockHolder, claim: LockClaim) -> Result<(), SqlError> {
        let found = self
            .0
            .database
            .transaction(|tx| {
                let cycle = deadlock::is_deadlocked(&table::all_claims(tx)?, me);
                if cycle {
                    table::delete_claim(tx, claim.key, claim.number)?;
                }
                Ok(cycle)
            })
            .await;
        match found.map_err(sql_error)? {
            true => {
                self.0.released.notify_waiters();
                Err(SqlError::new(SqlState::DEADLOCK_DETECTED, "deadlock detected")
                    .with_detail("Sessions wait for each other's advisory locks in a cycle.")
                    .with_hint("Take locks in the same order everywhere."))
            }
            false => Ok(()),
        }
    }

    /// Releases locks immediately, in one transaction.
    async fn release_now(&self, claims: &[(LockName, i64)]) -> Result<(), DbError> {
        if claims.is_empty() {
            return Ok(());
        }
        let removed = self
            .0
            .database
            .transaction(|tx| claims.iter().try_for_each(|(key, number)| table::delete_claim(tx, *key, *number)))
            .await;
        self.0.released.notify_waiters();
        removed
    }

    /// Lists all advisory locks in the cluster.
    pub async fn list_all_locks(&self) -> Result<Vec<AdvisoryLockInfo>, DbError> {
        self.0.database.transaction(|tx| table::list_live_claims(tx, None)).await
    }

    /// Sends this node's heartbeats and performs queued lock releases, until the given incarnation ends.
    async fn run_heartbeat_loop(&self, incarnation: Incarnation, began: Instant) {
        let times = self.0.times;
        let mut heartbeats = interval(times.beat_every);
        heartbeats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut renewed_at = began;
        loop {
            let heartbeat = tokio::select! {
                () = self.0.stopping.cancelled() => return,
                () = self.0.leave.notified() => false,
                _ = heartbeats.tick() => true,
            };
            let left = std::mem::take(&mut *self.0.pending_releases.lock());
            let looked = Instant::now();
            let renewed = async {
                self.release_now(&left).await?;
                match heartbeat {
                    true => self.0.database.transaction(|tx| table::advance_heartbeat(tx, incarnation)).await.map(Some),
                    false => Ok(None),
                }
            };
            // Wait for the heartbeat only for the rest of the lease: a later reply counts as a failure.
            let remaining = times.lease.saturating_sub(renewed_at.elapsed());
            match timeout(remaining, renewed).await {
                Ok(Ok(Some(true))) => renewed_at = looked,
                Ok(Ok(None)) => {}
                Ok(Ok(Some(false))) => {
                    tracing::warn!(target: log_target!(), "this node's advisory locks were taken over by others");
                    return self.abandon_incarnation(incarnation).await;
                }
                failed => {
                    if let Ok(Err(error)) = failed {
                        tracing::warn!(target: log_target!(), %error, "the heartbeat of this node's advisory locks failed");
                    }
                    self.0.pending_releases.lock().extend(left);
                }
            }
            if renewed_at.elapsed() >= times.lease {
                tracing::warn!(target: log_target!(), "the lease on this node's advisory locks expired; their sessions are terminated");
                return self.abandon_incarnation(incarnation).await;
            }
        }
    }

    /// Ends an incarnation, and terminates the sessions that hold or await locks in it. Later requests begin a new
    /// incarnation.
    async fn abandon_incarnation(&self, incarnation: Incarnation) {
        // Discard the queued lock releases, since ending the node's incarnation releases all its locks.
        self.0.pending_releases.lock().clear();
        let sessions: Vec<Weak<SessionLocks>> = self.0.sessions.lock().values().cloned().collect();
        for session in sessions.iter().filter_map(Weak::upgrade) {
            session.lose_if_using_locks();
        }
        *self.0.incarnation.lock().await = None;
        // Record the incarnation's end in the lock table as soon as possible, so that other nodes need not wait for the
        // lease to expire.
        while let Err(error) = self.0.database.transaction(|tx| table::end_incarnation(tx, incarnation)).await {
            tracing::debug!(target: log_target!(), %error, "the end of a lock incarnation is not committed yet");
            tokio::select! {
                () = self.0.stopping.cancelled() => return,
                () = tokio::time::sleep(self.0.times.beat_every) => {}
            }
        }
    }

    /// Releases all of this node's locks immediately, for shutdown.
    pub async fn release_all_and_stop(&self) {
        self.0.stopping.cancel();
        if let Some(incarnation) = self.0.incarnation.lock().await.take()
            && let Err(error) = self.0.database.transaction(|tx| table::end_incarnation(tx, incarnation)).await
        {
            tracing::debug!(target: log_target!(), %error, "advisory locks were not released; they expire with the lease");
        }
    }
}
