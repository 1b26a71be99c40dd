//! A simulated node: its state machine, and its disks, which survive crashes.

use crate::build::Build;
use crate::disk::{BitFlipLog, Disk};
use crate::inbox::Inbox;
use crate::mutant::Machine;
use crate::plan::Plan;
use crate::world::SimEvent;
use rockpool_base::Rng;
use rockpool_directory::reconciler::Reconciler;
use rockpool_engine::{
    Config, Fatal, Fingerprint, GroupId, GroupStatus, Node, NodeId, Now, Time, WriteIndex, fingerprint,
};
use rockpool_stores::{MemoryLog, MemoryState};
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

/// The base of all simulated wall clocks, in 2026. Each clock adds its own offset.
pub(crate) const WALL_START_MS: u64 = 1_780_000_000_000;
/// Clock rates, in thousandths of true time. The extremes stress leases.
const CLOCK_RATES_PERMILLE: [u64; 6] = [920, 920, 999, 1_000, 1_080, 1_080];

/// One start in this many is on a nearly full disk, which leaves the Raft log `SHORT_LOG_SPACE_BYTES`.
const SHORT_OF_SPACE_PERIOD: u64 = 7;
/// The sizes of the change feed's index, from a few keys to all.
const WRITE_INDEX_BYTES: [usize; 3] = [1_000, 10_000, 1 << 20];
const SHORT_LOG_SPACE_BYTES: u64 = 8_000;

/// The unsynced batches that survived a crash, as (survived, total) for each store.
pub(crate) struct CrashSurvivors {
    log: (u64, u64),
    state: (u64, u64),
}

impl CrashSurvivors {
    /// Returns whether the crash lost any batch.
    pub(crate) fn lost_any_batch(&self) -> bool {
        self.log.0 < self.log.1 || self.state.0 < self.state.1
    }
}

impl fmt::Display for CrashSurvivors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "crash, keeps {}/{} of log and {}/{} of state", self.log.0, self.log.1, self.state.0, self.state.1)
    }
}

/// A simulated node with its disks and clocks.
pub(crate) struct Host {
    pub(crate) id: NodeId,
    pub(crate) machine: Option<Machine>,
    /// The Raft membership reconciler, while the node runs.
    pub(crate) reconciler: Option<Reconciler>,
    pub(crate) inbox: Inbox,
    pub(crate) state: MemoryState,
    /// The `state` store, wrapped with fault injection.
    pub(crate) disk: Disk,
    /// Whether a storage fault fired in this incarnation, in which case the node may stop.
    pub(crate) had_storage_fault: bool,
    pub(crate) rate_permille: u64,
    pub(crate) log: MemoryLog,
    /// The number of starts. Events for an earlier incarnation are dropped.
    pub(crate) incarnation: u64,
    pub(crate) removed: bool,
    /// The last lock owner id. Ids repeat in each incarnation, as they do in production.
    pub(crate) last_lock_owner: u64,
    /// The build that the node runs, or will run after its restart.
    pub(crate) build: Build,
    /// When the current and the next sync end. Models group commit: one thread syncs all queued writes at once.
    sync_ends: (Time, Time),
    /// When the apply thread finishes its queued work.
    pub(crate) apply_free: Time,
    /// The end of the current process pause.
    pub(crate) paused_until: Time,
    /// Events that arrived during a pause, in order.
    pub(crate) stalled: VecDeque<SimEvent>,
    /// The end of the disk slowdown, and its factor.
    pub(crate) disk_slow: (Time, u64),
    /// The end of the disk-full fault.
    pub(crate) disk_full_until: Time,
    /// The earliest wake-up already scheduled.
    pub(crate) wake_at: Option<Time>,
    wall_offset_us: i64,
    pub(crate) rng: Rng,
}

impl Host {
    pub(crate) fn new(plan: &Plan, id: NodeId) -> Host {
        let mut rng = Rng::new(plan.seed, &format!("host {id}"));
        let wall_offset_us = rng.below(2_000_000) as i64 - 1_000_000;
        let state = MemoryState::new();
        Host {
            id,
            machine: None,
            reconciler: None,
            inbox: Inbox::new(plan.seed, id),
            disk: Disk::new(state.clone()),
            state,
            had_storage_fault: false,
            rate_permille: *rng.pick(&CLOCK_RATES_PERMILLE).expect("the list is not empty"),
            log: MemoryLog::new(),
            incarnation: 0,
            removed: false,
            last_lock_owner: 0,
            build: Build::This,
            sync_ends: (Time::default(), Time::default()),
            apply_free: Time::default(),
            paused_until: Time::default(),
            stalled: VecDeque::new(),
            disk_slow: (Time::default(), 1),
            disk_full_until: Time::default(),
            wake_at: None,
            wall_offset_us,
            rng,
        }
    }

    /// Returns the time as the engine sees it, with this node's clock drift.
    pub(crate) fn drifted_now(&self, time: Time) -> Now {
        Now { time: Time(time.0 * self.rate_permille / 1000), ..self.undrifted_now(time) }
    }

    /// Returns the engine's next timeout, in true time.
    pub(crate) fn next_timeout(&self) -> Option<Time> {
        Some(Time(self.to_true_duration_us(self.machine.as_ref()?.poll_timeout()?.0)))
    }

    /// Converts a duration on the engine's drifting clock to true time.
    pub(crate) fn to_true_duration_us(&self, own_us: u64) -> u64 {
        (own_us * 1000).div_ceil(self.rate_permille)
    }

    /// Returns the time as the node's other state machines see it, without drift.
    pub(crate) fn undrifted_now(&self, time: Time) -> Now {
        let wall_ms = WALL_START_MS + time.0 / 1000;
        Now { time, wall_ms: wall_ms.saturating_add_signed(self.wall_offset_us / 1000) }
    }

    /// Makes the wall clock jump.
    pub(crate) fn jump_wall_clock(&mut self, by_us: i64) {
        self.wall_offset_us += by_us;
    }

    /// Returns when a write submitted now becomes durable.
    pub(crate) fn next_write_durable_time(&mut self, plan: &Plan, time: Time) -> Time {
        let times = if self.disk_slow.0 > time { self.disk_slow.1 } else { 1 };
        let took = self.rng.between(plan.sync_us.0, plan.sync_us.1) * times;
        let (under_way, next) = self.sync_ends;
        self.sync_ends = if time >= next {
            (time.plus_us(took), time.plus_us(took))
        } else if time >= under_way {
            // The queued batch of writes is now syncing, so this write joins the next batch.
            (next, next.plus_us(took))
        } else if next == under_way {
            (under_way, under_way.plus_us(took))
        } else {
            (under_way, next)
        };
        self.sync_ends.1
    }

    /// Returns whether new events must wait, because the node is paused or has earlier events queued.
    pub(crate) fn is_stalled(&self, time: Time) -> bool {
        self.paused_until > time || !self.stalled.is_empty()
    }

    /// Clears this node's pause and disk faults.
    pub(crate) fn clear_faults(&mut self, time: Time) {
        self.paused_until = time;
        self.disk_slow = (time, 1);
        self.disk_full_until = time;
        self.disk.disarm();
    }

    pub(crate) fn config(&self, plan: &Plan) -> Config {
        let mut versions = self.build.versions();
        if plan.runs_oldest_version {
            versions.newest = versions.oldest;
        }
        Config { versions, ..plan.node_config(self.id) }
    }

    /// Blocks both stores until the given time.
    pub(crate) fn hang_disks_until(&mut self, until: Time) {
        let until = until.max(self.sync_ends.1);
        self.sync_ends = (until, until);
        self.apply_free = self.apply_free.max(until);
    }

    /// Starts the node from its disks. With `flip_log_bit`, one bit of the loaded log is flipped.
    pub(crate) fn start(&mut self, plan: &Plan, time: Time, flip_log_bit: bool) -> Result<(), Fatal> {
        self.incarnation += 1;
        self.last_lock_owner = 0;
        let index_size = (plan.seed % 3 + self.id.0 + self.incarnation) as usize % WRITE_INDEX_BYTES.len();
        *self.disk.write_index() = WriteIndex::new(WRITE_INDEX_BYTES[index_size]);
        self.had_storage_fault = flip_log_bit;
        // Clear the inbox: a wake-up from the previous incarnation may still be marked as pending, and would never
        // fire.
        self.inbox.clear();
        self.sync_ends = (time, time);
        self.apply_free = time;
        self.wake_at = None;
        let now = self.drifted_now(time);
        let bit = flip_log_bit.then(|| self.rng.next_u64());
        let mut log = BitFlipLog { log: self.log.clone(), bit, has_reader: !plan.runs_oldest_version };
        let mut node = Node::start(self.config(plan), Arc::new(self.disk.clone()), &mut log, now)?;
        if (plan.seed % SHORT_OF_SPACE_PERIOD + self.incarnation).is_multiple_of(SHORT_OF_SPACE_PERIOD) {
            node.set_log_space(SHORT_LOG_SPACE_BYTES);
        }
        self.machine = Some(Machine::new(node, plan.mutant));
        self.reconciler = Some(Reconciler::new(self.id));
        Ok(())
    }

    /// Crashes the node. A random prefix of its unsynced writes survives.
    pub(crate) fn crash(&mut self) -> Result<CrashSurvivors, Fatal> {
        self.machine = None;
        self.reconciler = None;
        self.inbox.clear();
        self.stalled.clear();
        self.paused_until = Time::default();
        let (log, state) = (self.log.unsynced(), self.state.unflushed());
        // Losing all, none or some of the unsynced batches is equally likely.
        let mut keep = |all: usize| self.rng.between(0, 3 * all as u64).saturating_sub(all as u64).min(all as u64);
        let (keep_log, keep_state) = (keep(log), keep(state));
        self.log.crash(keep_log as usize)?;
        self.state.crash(keep_state as usize);
        Ok(CrashSurvivors { log: (keep_log, log as u64), state: (keep_state, state as u64) })
    }

    /// Returns the status of the node's replica of the first group.
    pub(crate) fn status(&self, plan: &Plan) -> Option<GroupStatus> {
        self.status_in(plan.first_group())
    }

    pub(crate) fn status_in(&self, group: GroupId) -> Option<GroupStatus> {
        self.statuses().into_iter().find(|status| status.group == group)
    }

    /// Returns the status of all the node's replicas, or none if it is down.
    pub(crate) fn statuses(&self) -> Vec<GroupStatus> {
        self.machine.as_ref().map(|machine| machine.status().groups).unwrap_or_default()
    }

    /// Returns a digest of the node's state.
    pub(crate) fn fingerprint(&self, plan: &Plan) -> Result<Option<Fingerprint>, Fatal> {
        use rockpool_engine::kv::StateStore;
        fingerprint(&*self.state.view()?, plan.first_group())
    }
}
