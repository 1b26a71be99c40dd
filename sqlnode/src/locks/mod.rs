//! Advisory locks over the whole cluster (docs/decisions/0010-advisory-locks.md).
//!
//! ```text
//!   session    what one session holds, how often, until when; what its SQL functions do
//!      |
//!   Locks      this node's run: its beat, claims that wait, claims to be given back
//!      |
//!   table      rows in the store: the queue of each key, the runs that live
//! ```
//!
//! Rows decide who holds a lock, whichever node leads. A node that can't move its beat on for
//! [`LockTimes::lease`] gives its locks up and ends their sessions; others declare it over when its beat stood still for
//! longer than that ([`LockTimes::stopped_after`]), each by its own clock. A node that slept through both finds its row
//! gone, and no transaction of such a session commits, because each of them has read that row.

mod deadlock;
mod session;
mod table;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::Weak;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rockpool_proto::NodeId;
use rockpool_sql::{LockKey, LockMode, LockRow, SqlError, SqlState};
use tokio::sync::Notify;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_util::sync::CancellationToken;

use crate::cancel::locks_lost;
use crate::database::{Database, DbError, sql_error};

pub(crate) use session::SessionLocks;
pub(crate) use table::SCHEMA;
use table::{Answer, Beat, Claim, Holder, Run};

/// The first pause before a claim that waits is looked at again without having been woken: its lock may be given back at
/// another node. It doubles.
const LOOK_AFTER_FIRST: Duration = Duration::from_millis(10);
/// The longest such pause.
const LOOK_AFTER_MAX: Duration = Duration::from_millis(200);
/// Runs of other nodes whose beats are remembered.
const RUNS_SEEN_MAX: usize = 1_024;
/// After how long of waiting, and again after how long, a deadlock is looked for.
const DEADLOCK_AFTER: Duration = Duration::from_secs(1);

/// How long the locks of a node outlive its last sign of life.
#[derive(Clone, Copy, Debug)]
pub struct LockTimes {
    /// How often a node with locks shows that it lives.
    pub beat_every: Duration,
    /// A node that could not show it for so long gives its locks up. Longer than it takes to elect a leader.
    pub lease: Duration,
    /// A node of which nothing was seen for so long has lost its locks. Longer than the lease.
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

/// A node's part in the cluster's advisory locks. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Locks(Arc<Shared>);

struct Shared {
    database: Database,
    times: LockTimes,
    /// The run that this node's claims are made in, while there is one.
    run: tokio::sync::Mutex<Option<Run>>,
    node: NodeId,
    /// Runs that were in the way of claims, where their beats stood, and since when they were seen there.
    seen: Mutex<BTreeMap<Run, (i64, Instant)>>,
    /// The sessions of this node, by process number.
    sessions: Mutex<BTreeMap<i32, Weak<SessionLocks>>>,
    /// Claims that are to be given back when that is possible.
    leaving: Mutex<Vec<(LockKey, i64)>>,
    leave: Notify,
    /// A claim was given back at this node.
    released: Notify,
    stopping: CancellationToken,
}

impl std::fmt::Debug for Locks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Locks")
    }
}

impl Locks {
    /// Locks over that database. Nothing is done until a session asks for one.
    pub(crate) fn new(database: Database, node: NodeId, times: LockTimes) -> Locks {
        Locks(Arc::new(Shared {
            database,
            times,
            run: tokio::sync::Mutex::default(),
            node,
            seen: Mutex::default(),
            sessions: Mutex::default(),
            leaving: Mutex::default(),
            leave: Notify::new(),
            released: Notify::new(),
            stopping: CancellationToken::new(),
        }))
    }

    fn add(&self, process: i32, session: &Arc<SessionLocks>) {
        self.0.sessions.lock().insert(process, Arc::downgrade(session));
    }

    /// A session ends: what it holds is given back as soon as that is possible.
    fn leave(&self, process: i32, claims: Vec<(LockKey, i64)>) {
        self.0.sessions.lock().remove(&process);
        self.give_up(claims);
    }

    fn give_up(&self, claims: Vec<(LockKey, i64)>) {
        if !claims.is_empty() {
            self.0.leaving.lock().extend(claims);
            self.0.leave.notify_one();
        }
    }

    /// The run that claims are made in; one begins if there is none.
    async fn run(&self) -> Result<Run, DbError> {
        let mut current = self.0.run.lock().await;
        if let Some(run) = *current {
            return Ok(run);
        }
        let run = Run(self.0.database.environment().random());
        let began = Instant::now();
        let node = self.0.node;
        self.0.database.transaction(|tx| table::begin_run(tx, node, run)).await?;
        *current = Some(run);
        let locks = self.clone();
        tokio::spawn(async move { locks.keep(run, began).await });
        Ok(run)
    }

    /// Takes a lock for a session, waiting if that is wanted: the run that it is held in, and its claim's number.
    async fn take(
        &self,
        session: &SessionLocks,
        key: LockKey,
        mode: LockMode,
        wait: bool,
    ) -> Result<Option<(Run, i64)>, SqlError> {
        let run = self.run().await.map_err(sql_error)?;
        let me = Holder { run, process: session.process() };
        let number = i64::from_be_bytes(self.0.database.environment().random());
        let claim = Claim { number, key, mode };
        let taken = self.wait_for(session, me, claim, wait).await;
        if !matches!(taken, Ok(true)) {
            // Whether it stands somewhere or not: it shall not.
            let denied_at_once = matches!(taken, Ok(false));
            if !denied_at_once {
                self.give_up(vec![(key, number)]);
            }
        }
        Ok(taken?.then_some((run, number)))
    }

    async fn wait_for(&self, session: &SessionLocks, me: Holder, claim: Claim, wait: bool) -> Result<bool, SqlError> {
        let began = Instant::now();
        let (mut look_after, mut deadlock_at) = (LOOK_AFTER_FIRST, began + DEADLOCK_AFTER);
        let give_up_at = session.lock_timeout().map(|limit| tokio::time::Instant::now() + limit);
        loop {
            let released = self.0.released.notified();
            tokio::pin!(released);
            released.as_mut().enable();
            let stopped = self.stopped_runs();
            let asked = self.0.database.transaction(|tx| table::claim(tx, me, claim, wait, &stopped)).await;
            match asked.map_err(sql_error)? {
                Answer::Granted => return Ok(true),
                Answer::Denied(beats) => {
                    self.saw(&beats);
                    return Ok(false);
                }
                Answer::Lost => {
                    session.lose();
                    return Err(locks_lost());
                }
                Answer::Waiting(beats) => self.saw(&beats),
            }
            if Instant::now() >= deadlock_at {
                deadlock_at = Instant::now() + DEADLOCK_AFTER;
                self.refuse_deadlock(me, claim).await?;
            }
            let timed_out = async {
                match give_up_at {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = session.stopped() => return Err(session.stop_reason()),
                () = timed_out => {
                    let message = "canceling statement due to lock timeout";
                    return Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message));
                }
                () = released => look_after = LOOK_AFTER_FIRST,
                () = tokio::time::sleep(look_after) => look_after = (look_after * 2).min(LOOK_AFTER_MAX),
            }
        }
    }

    /// Notes where the beats of others stand.
    fn saw(&self, beats: &[Beat]) {
        let mut seen = self.0.seen.lock();
        if seen.len() >= RUNS_SEEN_MAX {
            seen.clear();
        }
        for Beat { run, beat } in beats {
            let known = seen.entry(*run).or_insert((*beat, Instant::now()));
            if known.0 != *beat {
                *known = (*beat, Instant::now());
            }
        }
    }

    /// Beats that have been seen to stand still for too long.
    fn stopped_runs(&self) -> Vec<Beat> {
        let seen = self.0.seen.lock();
        let stopped = seen.iter().filter(|(_, (_, since))| since.elapsed() >= self.0.times.stopped_after);
        stopped.map(|(run, (beat, _))| Beat { run: *run, beat: *beat }).collect()
    }

    /// Gives a claim up that could wait for ever. Of several that find the same circle one gives up: its going is in the
    /// way of the others', who look again.
    async fn refuse_deadlock(&self, me: Holder, claim: Claim) -> Result<(), SqlError> {
        let found = self
            .0
            .database
            .transaction(|tx| {
                let circle = deadlock::waits_for_itself(&table::all(tx)?, me);
                if circle {
                    table::remove(tx, claim.key, claim.number)?;
                }
                Ok(circle)
            })
            .await;
        match found.map_err(sql_error)? {
            true => {
                self.0.released.notify_waiters();
                Err(SqlError::new(SqlState::DEADLOCK_DETECTED, "deadlock detected")
                    .with_detail("Sessions wait for each other's advisory locks in a circle.")
                    .with_hint("Take locks in the same order everywhere."))
            }
            false => Ok(()),
        }
    }

    /// Gives claims back, now.
    async fn give_back(&self, claims: &[(LockKey, i64)]) -> Result<(), DbError> {
        if claims.is_empty() {
            return Ok(());
        }
        let removed = self
            .0
            .database
            .transaction(|tx| claims.iter().try_for_each(|(key, number)| table::remove(tx, *key, *number)))
            .await;
        self.0.released.notify_waiters();
        removed
    }

    /// All locks of the cluster.
    pub(crate) async fn list(&self) -> Result<Vec<LockRow>, DbError> {
        self.0.database.transaction(table::listed).await
    }

    /// Keeps a run: moves its beat on, gives back what sessions left behind, until it is over.
    async fn keep(&self, run: Run, began: Instant) {
        let times = self.0.times;
        let mut beats = interval(times.beat_every);
        beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut kept_at = began;
        loop {
            let beat = tokio::select! {
                () = self.0.stopping.cancelled() => return,
                () = self.0.leave.notified() => false,
                _ = beats.tick() => true,
            };
            let left = std::mem::take(&mut *self.0.leaving.lock());
            let looked = Instant::now();
            let kept = async {
                self.give_back(&left).await?;
                match beat {
                    true => self.0.database.transaction(|tx| table::move_on(tx, run)).await.map(Some),
                    false => Ok(None),
                }
            };
            // No answer in time is none.
            let patience = times.lease.saturating_sub(kept_at.elapsed());
            match timeout(patience, kept).await {
                Ok(Ok(Some(true))) => kept_at = looked,
                Ok(Ok(None)) => {}
                Ok(Ok(Some(false))) => {
                    tracing::warn!("this node's advisory locks were taken over by others");
                    return self.lose_all(run).await;
                }
                failed => {
                    if let Ok(Err(error)) = failed {
                        tracing::warn!(%error, "the beat of this node's advisory locks failed");
                    }
                    self.0.leaving.lock().extend(left);
                }
            }
            if kept_at.elapsed() >= times.lease {
                tracing::warn!("this node could not keep its advisory locks; their sessions end");
                return self.lose_all(run).await;
            }
        }
    }

    /// The run is over. Whoever had something in it is told; what comes from now on belongs to another run.
    async fn lose_all(&self, run: Run) {
        // What was to be given back is gone with the run.
        self.0.leaving.lock().clear();
        let sessions: Vec<Weak<SessionLocks>> = self.0.sessions.lock().values().cloned().collect();
        for session in sessions.iter().filter_map(Weak::upgrade) {
            session.lose_if_concerned();
        }
        *self.0.run.lock().await = None;
        // As soon as that can be written, nobody has to wait for this run any more.
        while let Err(error) = self.0.database.transaction(|tx| table::end_run(tx, run)).await {
            tracing::debug!(%error, "the end of a run is not written yet");
            tokio::select! {
                () = self.0.stopping.cancelled() => return,
                () = tokio::time::sleep(self.0.times.beat_every) => {}
            }
        }
    }

    /// The node stops: its locks are free at once.
    pub(crate) async fn stop(&self) {
        self.0.stopping.cancel();
        if let Some(run) = self.0.run.lock().await.take()
            && let Err(error) = self.0.database.transaction(|tx| table::end_run(tx, run)).await
        {
            tracing::debug!(%error, "advisory locks were not given back; others will find that this node is gone");
        }
    }
}
