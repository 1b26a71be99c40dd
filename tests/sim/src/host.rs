//! One node: its machine, while it runs, and its disks, which outlive it.

use crate::build::Build;
use crate::disk::{Disk, RottenLog};
use crate::inbox::Inbox;
use crate::mutant::Machine;
use crate::plan::Plan;
use crate::world::Happening;
use rockpool_base::Stream;
use rockpool_directory::reconciler::Reconciler;
use rockpool_engine::{Config, Fatal, Fingerprint, GroupId, GroupStatus, Node, NodeId, Now, Time, fingerprint};
use rockpool_stores::{MemoryLog, MemoryState};
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

/// Wall clocks begin somewhere in 2026, apart from each other.
pub(crate) const WALL_START_MS: u64 = 1_780_000_000_000;
/// How fast clocks run, in thousandths of the true rate. The extremes are what tries a lease.
const RATES_PERMILLE: [u64; 6] = [920, 920, 999, 1_000, 1_080, 1_080];

/// What a crash left of the batches that were not durable: how many of how many.
pub(crate) struct Kept {
    log: (u64, u64),
    state: (u64, u64),
}

impl Kept {
    /// Whether something is gone.
    pub(crate) fn lost(&self) -> bool {
        self.log.0 < self.log.1 || self.state.0 < self.state.1
    }
}

impl fmt::Display for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "crash, keeps {}/{} of log and {}/{} of state", self.log.0, self.log.1, self.state.0, self.state.1)
    }
}

/// A node and what it stands on.
pub(crate) struct Host {
    pub(crate) id: NodeId,
    pub(crate) machine: Option<Machine>,
    /// Which decides who joins and leaves the Raft group, while the node runs.
    pub(crate) reconciler: Option<Reconciler>,
    pub(crate) inbox: Inbox,
    pub(crate) state: MemoryState,
    /// The same store, with its defects.
    pub(crate) disk: Disk,
    /// A defect has struck in this life, so it may stop.
    pub(crate) harmed: bool,
    pub(crate) rate_permille: u64,
    pub(crate) log: MemoryLog,
    /// Counts starts: what was under way for an earlier life is dropped.
    pub(crate) life: u64,
    pub(crate) removed: bool,
    /// The program that it runs, or will when it starts again.
    pub(crate) build: Build,
    /// When the sync under way ends, and the one after it. One thread writes what has gathered and syncs once.
    sync_ends: (Time, Time),
    /// When the apply thread is done with what it has been given.
    pub(crate) apply_free: Time,
    /// Until when it stands still.
    pub(crate) paused_until: Time,
    /// What has reached it meanwhile, in order.
    pub(crate) stalled: VecDeque<Happening>,
    /// Until when its disk is slow, and how many times slower.
    pub(crate) disk_slow: (Time, u64),
    /// Until when its disk is full.
    pub(crate) disk_full_until: Time,
    /// The earliest wake-up already in the heap.
    pub(crate) wake_at: Option<Time>,
    wall_offset_us: i64,
    pub(crate) draw: Stream,
}

impl Host {
    pub(crate) fn new(plan: &Plan, id: NodeId) -> Host {
        let mut draw = Stream::new(plan.seed, &format!("host {id}"));
        let wall_offset_us = draw.below(2_000_000) as i64 - 1_000_000;
        let state = MemoryState::new();
        Host {
            id,
            machine: None,
            reconciler: None,
            inbox: Inbox::new(plan.seed, id),
            disk: Disk::new(state.clone()),
            state,
            harmed: false,
            rate_permille: *draw.pick(&RATES_PERMILLE).expect("the list is not empty"),
            log: MemoryLog::new(),
            life: 0,
            removed: false,
            build: Build::This,
            sync_ends: (Time::default(), Time::default()),
            apply_free: Time::default(),
            paused_until: Time::default(),
            stalled: VecDeque::new(),
            disk_slow: (Time::default(), 1),
            disk_full_until: Time::default(),
            wake_at: None,
            wall_offset_us,
            draw,
        }
    }

    /// The clocks that the engine is shown: its time runs at a rate of its own.
    pub(crate) fn clock(&self, time: Time) -> Now {
        Now { time: Time(time.0 * self.rate_permille / 1000), ..self.now(time) }
    }

    /// When the engine wants to be woken, in true time.
    pub(crate) fn timeout(&self) -> Option<Time> {
        Some(Time(self.true_us(self.machine.as_ref()?.poll_timeout()?.0)))
    }

    /// How long it takes the engine's clock to count so far.
    pub(crate) fn true_us(&self, own_us: u64) -> u64 {
        (own_us * 1000).div_ceil(self.rate_permille)
    }

    /// The clocks that the machines around the engine are shown.
    pub(crate) fn now(&self, time: Time) -> Now {
        let wall_ms = WALL_START_MS + time.0 / 1000;
        Now { time, wall_ms: wall_ms.saturating_add_signed(self.wall_offset_us / 1000) }
    }

    /// Makes the wall clock jump.
    pub(crate) fn jump(&mut self, by_us: i64) {
        self.wall_offset_us += by_us;
    }

    /// When a write handed to the disk now would be durable.
    pub(crate) fn disk_done(&mut self, plan: &Plan, time: Time) -> Time {
        let times = if self.disk_slow.0 > time { self.disk_slow.1 } else { 1 };
        let took = self.draw.between(plan.sync_us.0, plan.sync_us.1) * times;
        let (under_way, next) = self.sync_ends;
        self.sync_ends = if time >= next {
            // Idle.
            (time.plus_us(took), time.plus_us(took))
        } else if time >= under_way {
            // What had gathered is being synced now; this gathers behind it.
            (next, next.plus_us(took))
        } else if next == under_way {
            (under_way, under_way.plus_us(took))
        } else {
            (under_way, next)
        };
        self.sync_ends.1
    }

    /// Whether what reaches it has to wait: it is paused, or what came before still waits.
    pub(crate) fn stands_still(&self, time: Time) -> bool {
        self.paused_until > time || !self.stalled.is_empty()
    }

    /// No more faults of its own.
    pub(crate) fn heal(&mut self, time: Time) {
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
        Config { versions, ..plan.config(self.id) }
    }

    /// Neither store answers until then.
    pub(crate) fn hang(&mut self, until: Time) {
        let until = until.max(self.sync_ends.1);
        self.sync_ends = (until, until);
        self.apply_free = self.apply_free.max(until);
    }

    /// Starts it on its disks; `rotten` flips a bit in what it loads of its log.
    pub(crate) fn start(&mut self, plan: &Plan, time: Time, rotten: bool) -> Result<(), Fatal> {
        self.life += 1;
        self.harmed = rotten;
        // Its thread may have been waking up when the last life ended, for a turn that never comes.
        self.inbox.clear();
        self.sync_ends = (time, time);
        self.apply_free = time;
        self.wake_at = None;
        let now = self.clock(time);
        let mut log = RottenLog { log: self.log.clone(), bit: rotten.then(|| self.draw.next_u64()) };
        let node = Node::start(self.config(plan), Arc::new(self.disk.clone()), &mut log, now)?;
        self.machine = Some(Machine::new(node, plan.mutant));
        self.reconciler = Some(Reconciler::new(self.id));
        Ok(())
    }

    /// Kills it. Of what was not durable, a prefix of chance length survives.
    pub(crate) fn crash(&mut self) -> Result<Kept, Fatal> {
        self.machine = None;
        self.reconciler = None;
        self.inbox.clear();
        self.stalled.clear();
        self.paused_until = Time::default();
        let (log, state) = (self.log.unsynced(), self.state.unflushed());
        // Nothing and everything are as likely as all that lies between.
        let mut keep = |all: usize| self.draw.between(0, 3 * all as u64).saturating_sub(all as u64).min(all as u64);
        let (keep_log, keep_state) = (keep(log), keep(state));
        self.log.crash(keep_log as usize)?;
        self.state.crash(keep_state as usize);
        Ok(Kept { log: (keep_log, log as u64), state: (keep_state, state as u64) })
    }

    /// How its replica of the first group is doing.
    pub(crate) fn status(&self, plan: &Plan) -> Option<GroupStatus> {
        self.status_in(plan.group())
    }

    pub(crate) fn status_in(&self, group: GroupId) -> Option<GroupStatus> {
        self.statuses().into_iter().find(|status| status.group == group)
    }

    /// How all its replicas are doing, while it runs.
    pub(crate) fn statuses(&self) -> Vec<GroupStatus> {
        self.machine.as_ref().map(|machine| machine.status().groups).unwrap_or_default()
    }

    /// The state that it holds, in short.
    pub(crate) fn fingerprint(&self, plan: &Plan) -> Result<Option<Fingerprint>, Fatal> {
        use rockpool_engine::kv::StateStore;
        fingerprint(&*self.state.view()?, plan.group())
    }
}
