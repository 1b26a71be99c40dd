//! Every node's task for scheduled backups. It runs the jobs while the node is the leader. On all nodes it holds the
//! safe point at the last backup, so that whichever leads next can continue without a gap.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rockpool_base::{Now, Time};
use rockpool_database::log_target;
use rockpool_runtime::{Engine, Role, SafePointHold, Timestamp};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::jobs::{BackupNode, HOLD_MAX, Jobs};
use super::rows::{Schedule, ScheduleState};
use super::scheduler::{Input, Scheduler};

/// How often the schedule and the leadership are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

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
}

impl Drop for ActiveSchedule {
    fn drop(&mut self) {
        self.engine.stop_indexing_changes();
    }
}

/// Follows the cluster's schedule until `stop`.
pub async fn run_schedule(node: BackupNode, stop: CancellationToken) {
    stop.run_until_cancelled(follow_schedule(&node)).await;
}

async fn follow_schedule(node: &BackupNode) {
    let started = Instant::now();
    let now = || Now {
        time: Time::default().after(started.elapsed()),
        wall_ms: node.database.environment().now_us().unsigned_abs() / 1_000,
    };
    let (mut active, mut state, mut _hold) = (None::<ActiveSchedule>, None, None::<SafePointHold>);
    let mut polls = tokio::time::interval(POLL_INTERVAL);
    polls.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    loop {
        // The table is missing until a new node has its data.
        state = ScheduleState::read_stale(&node.database).unwrap_or(state);
        let backed_up = state.as_ref().map(|state| Timestamp(state.status.restorable_until));
        let backed_up =
            backed_up.filter(|until| Duration::from_millis(now().wall_ms.saturating_sub(until.wall_ms())) < HOLD_MAX);
        _hold = backed_up.map(|until| node.engine.hold_safe_point(until));

        let leads = node.engine.status().groups.iter().any(|group| group.role == Role::Leader);
        let wanted = state.as_ref().map(|state| &state.schedule).filter(|_| leads);
        if wanted != active.as_ref().map(|active| &active.jobs.schedule) {
            drop(active.take());
            active = wanted.map(|schedule| ActiveSchedule::new(node, schedule));
        }
        let Some(ActiveSchedule { jobs, scheduler, running, .. }) = &mut active else {
            polls.tick().await;
            continue;
        };
        while let Some(job) = scheduler.poll_job(now()) {
            let jobs = Arc::clone(jobs);
            running.spawn(async move { jobs.run(job).await });
        }
        let ended = tokio::select! {
            _ = polls.tick() => continue,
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
