//! Every node's task for scheduled backups. It runs the jobs while the node is the leader. On all nodes it holds the
//! safe point at the last backup, so that whichever leads next can continue without a gap.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rockpool_base::{Now, Time};
use rockpool_database::database::DbError;
use rockpool_database::log_target;
use rockpool_runtime::{Engine, Role, SafePointHold, Timestamp};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::jobs::{BackupNode, HOLD_MAX, Jobs};
use super::rows::{Schedule, ScheduleState};
use super::scheduler::{Input, Scheduler};

/// How often the schedule and the leadership are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the last backup to a destination may delay the first to the next.
const FINISH_TIMEOUT: Duration = Duration::from_secs(10);

/// The schedule as the leader runs it. Dropping it cancels the jobs.
struct ActiveSchedule {
    jobs: Arc<Jobs>,
    scheduler: Scheduler,
    running: JoinSet<Input>,
    engine: Engine,
}

impl ActiveSchedule {
    fn new(node: &BackupNode, schedule: &Schedule) -> ActiveSchedule {
        tracing::info!(target: log_target!(), to = schedule.destination, "this node takes the scheduled backups");
        let [every, full_every] = [schedule.every_seconds, schedule.full_every_seconds].map(Duration::from_secs);
        ActiveSchedule {
            jobs: Arc::new(Jobs::new(node.clone(), schedule.clone())),
            scheduler: Scheduler::new(every.max(POLL_INTERVAL), full_every),
            running: JoinSet::new(),
            engine: node.engine.clone(),
        }
    }

    /// Cancels the jobs, and brings the backups up to date if they have a base.
    async fn finish(mut self, backed_up: Timestamp) {
        self.running.shutdown().await;
        // Starting from a full backup that the chain has not reached would leave a gap.
        let chain_end = self.scheduler.chain_end.filter(|end| self.engine.safe_point().is_ok_and(|it| it <= *end));
        let backed_up = chain_end.unwrap_or(backed_up);
        if backed_up > Timestamp::ZERO && timeout(FINISH_TIMEOUT, self.jobs.finish(backed_up)).await.is_err() {
            tracing::warn!(target: log_target!(), "the last incremental backup took too long, and was given up");
        }
    }
}

impl Drop for ActiveSchedule {
    fn drop(&mut self) {
        self.engine.stop_indexing_changes();
    }
}

/// Follows the cluster's schedule until `stop`. The leader then writes a last incremental backup.
pub async fn run_schedule(node: &BackupNode, stop: &CancellationToken) {
    let started = Instant::now();
    let now = || Now {
        time: Time::default().after(started.elapsed()),
        wall_ms: node.database.environment().now_us().unsigned_abs() / 1_000,
    };
    let (mut active, mut state, mut _hold) = (None::<ActiveSchedule>, None, None::<SafePointHold>);
    let (mut backed_up, mut backed_up_since, mut was_unreadable) = (Timestamp::ZERO, started, false);
    let mut commit_of_record = None;
    let mut polls = tokio::time::interval(POLL_INTERVAL);
    polls.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    loop {
        match ScheduleState::read_stale(&node.database) {
            Ok(read) => (state, was_unreadable) = (read, false),
            Err(DbError::Fatal(error)) if !was_unreadable => {
                tracing::error!(target: log_target!(), error, "no backups are taken");
                was_unreadable = true;
            }
            // The table is missing until a new node has its data.
            Err(_) => {}
        }
        let leads = node.engine.status().groups.iter().any(|group| group.role == Role::Leader);
        let wanted = state.as_ref().map(|state| &state.schedule).filter(|_| leads);
        if wanted != active.as_ref().map(|active| &active.jobs.schedule) {
            let is_left = |old: &ActiveSchedule| {
                leads && wanted.is_none_or(|new| new.destination != old.jobs.schedule.destination)
            };
            if let Some(left) = active.take().filter(is_left) {
                left.finish(backed_up).await;
            }
            active = wanted.map(|schedule| ActiveSchedule::new(node, schedule));
        }
        let reached = Timestamp(state.as_ref().map_or(0, |state| state.status.restorable_until));
        let last_commit = node.engine.begin_stale().ok().map(|view| view.read_timestamp());
        if reached != backed_up {
            (backed_up, backed_up_since, commit_of_record) = (reached, Instant::now(), last_commit);
        }
        if last_commit == commit_of_record && state.as_ref().is_some_and(|state| state.status.errors.is_empty()) {
            node.database.unchanged_since_backup_ms().store(now().wall_ms, Ordering::Relaxed);
        }
        let can_continue = backed_up > Timestamp::ZERO && node.engine.safe_point().is_ok_and(|it| it <= backed_up);
        _hold = (can_continue && backed_up_since.elapsed() < HOLD_MAX).then(|| node.engine.hold_safe_point(backed_up));
        if stop.is_cancelled() {
            if let Some(active) = active {
                active.finish(backed_up).await;
            } else if state.is_some()
                && last_commit != commit_of_record
                && node.engine.status().groups.iter().all(|group| group.leader.is_none())
            {
                tracing::warn!(target: log_target!(), "the latest commits are backed up only once a majority runs again");
            }
            return;
        }
        let Some(ActiveSchedule { jobs, scheduler, running, .. }) = &mut active else {
            stop.run_until_cancelled(polls.tick()).await;
            continue;
        };
        if node.engine.disk_space().full {
            scheduler.hurry(now());
        }
        while let Some(job) = scheduler.poll_job(now()) {
            let jobs = Arc::clone(jobs);
            running.spawn(async move { jobs.run(job).await });
        }
        let ended = tokio::select! {
            _ = stop.run_until_cancelled(polls.tick()) => continue,
            Some(ended) = running.join_next() => ended,
        };
        match ended {
            Ok(input) => scheduler.handle_input(now(), input),
            Err(error) => {
                tracing::error!(target: log_target!(), %error, "a backup job panicked; the schedule starts again");
                active = None;
                polls.tick().await;
            }
        }
    }
}
