//! Lease renewal: advances this node's heartbeat, closes coordinators whose lease was lost, and detects pool changes.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::time::Duration;

use rockpool_base::{Now, Time, TimerTable};
use rockpool_proto::{ChangeNumber, LeaseEpoch, PoolId};

use super::{HEARTBEAT_INTERVAL, LEASE_DURATION};

/// Within this many heartbeats, about a minute, every lease is read even if its pool was not marked as changed. That
/// catches changes by hand.
const HEARTBEATS_PER_AUDIT: usize = 150;
/// Requests for a written heartbeat that are due within this time share one.
const WRITE_SLACK: Duration = Duration::from_secs(5);

/// A coordinator lease that this node holds, as stored in the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldLease {
    pub lease_epoch: LeaseEpoch,
    /// The number of the latest change to the pool's members and devices.
    pub change_number: ChangeNumber,
}

/// An input to the lease manager.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    Timeout,
    /// This node has started a pool's coordinator.
    Opened {
        pool: PoolId,
        lease_epoch: LeaseEpoch,
    },
    /// A coordinator has received the pool's member list as of `change_number`.
    Told {
        pool: PoolId,
        lease_epoch: LeaseEpoch,
        change_number: ChangeNumber,
    },
    /// A coordinator has stopped.
    Over {
        pool: PoolId,
        lease_epoch: LeaseEpoch,
        /// True if the coordinator stopped after being empty for a while. Otherwise its lease is left in place, which
        /// tells the next owner to let devices reclaim their seats.
        vacated: bool,
    },
    /// The reply to [`Output::Beat`]: the leases that this node holds, or `None` if the database did not respond.
    Beaten(Option<BTreeMap<PoolId, HeldLease>>),
}

/// An action that the lease manager requests from its driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Advance the heartbeat if it is challenged, then read the leases that this node holds. A reply later than
    /// [`LEASE_DURATION`] counts as no reply.
    Beat,
    /// Reload a pool's member list and pass it to the coordinator.
    Refresh { pool: PoolId },
    /// Close a coordinator, because another node holds its lease or may hold it by now.
    Close {
        pool: PoolId,
        /// Only the coordinator that runs under this epoch is closed.
        lease_epoch: LeaseEpoch,
    },
    /// Release the lease of an empty coordinator, unless another node has already acquired it.
    Release { pool: PoolId, lease_epoch: LeaseEpoch },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Heartbeat,
    /// The last successful heartbeat is too old.
    LeaseExpired,
}

#[derive(Clone, Copy, Debug)]
struct HostedCoordinator {
    lease_epoch: LeaseEpoch,
    /// The latest membership change delivered to the coordinator.
    delivered_change: ChangeNumber,
    /// The pool's change number when its lease was last read, or `None` before that.
    stored_change: Option<ChangeNumber>,
    /// True if the coordinator existed when the in-flight heartbeat started. Only then must the heartbeat's reply list
    /// the coordinator's lease.
    expected_in_reply: bool,
}

/// State machine that renews the coordinator leases of one node incarnation. Idle while the node runs no coordinator.
#[derive(Debug, Default)]
pub struct LeaseManager {
    coordinators: BTreeMap<PoolId, HostedCoordinator>,
    /// Start time of the in-flight heartbeat.
    heartbeat_started: Option<Time>,
    /// The pool at which the audit of all leases goes on.
    audit_from: Option<PoolId>,
    /// When the heartbeat is written without a challenge, in ascending order.
    writes_due: VecDeque<Time>,
    timers: TimerTable<Timer>,
    outputs: VecDeque<Output>,
}

impl LeaseManager {
    pub fn handle_input(&mut self, now: Now, input: Input) {
        match input {
            Input::Timeout => self.handle_timeout(now),
            Input::Opened { pool, lease_epoch } => {
                if self.coordinators.is_empty() {
                    // The lease was just written, so its full duration starts now.
                    self.timers.set(Timer::LeaseExpired, now.time.after(LEASE_DURATION));
                }
                self.coordinators.insert(
                    pool,
                    HostedCoordinator {
                        lease_epoch,
                        delivered_change: ChangeNumber(0),
                        stored_change: None,
                        expected_in_reply: false,
                    },
                );
                if self.heartbeat_started.is_none() && self.timers.get(Timer::Heartbeat).is_none() {
                    self.timers.set(Timer::Heartbeat, now.time);
                }
            }
            Input::Told { pool, lease_epoch, change_number } => {
                if let Some(hosted) =
                    self.coordinators.get_mut(&pool).filter(|hosted| hosted.lease_epoch == lease_epoch)
                {
                    hosted.delivered_change = hosted.delivered_change.max(change_number);
                }
            }
            Input::Over { pool, lease_epoch, vacated } => {
                if self.coordinators.get(&pool).is_some_and(|hosted| hosted.lease_epoch == lease_epoch) {
                    self.coordinators.remove(&pool);
                }
                if vacated {
                    self.outputs.push_back(Output::Release { pool, lease_epoch });
                }
            }
            Input::Beaten(held) => {
                // A pool that is missing from the whole list is not held.
                let read = held.as_ref().map(|held| move |pool: PoolId| Some(held.get(&pool).copied()));
                self.handle_heartbeat_reply(now, read);
            }
        }
        self.stop_timers_if_idle();
    }

    /// Returns the pools that a [partial reply](Self::handle_partial_reply) must cover although they have not changed:
    /// new ones, and the next few in turn. Call it once for each [`Output::Beat`].
    pub fn next_pools_to_read(&mut self) -> Vec<PoolId> {
        let new = self.coordinators.iter().filter(|(_, hosted)| hosted.stored_change.is_none());
        let mut pools: Vec<PoolId> = new.map(|(pool, _)| *pool).collect();
        let start = self.audit_from.map_or(Bound::Unbounded, Bound::Included);
        let mut due = self.coordinators.range((start, Bound::Unbounded)).map(|(pool, _)| *pool);
        pools.extend(due.by_ref().take(self.coordinators.len().div_ceil(HEARTBEATS_PER_AUDIT)));
        self.audit_from = due.next();
        pools
    }

    /// Handles a reply to [`Output::Beat`] that covers only some pools, each with its lease if this node holds it. It
    /// must cover those that were changed or taken over since the last reply.
    pub fn handle_partial_reply(&mut self, now: Now, leases: &BTreeMap<PoolId, Option<HeldLease>>) {
        self.handle_heartbeat_reply(now, Some(|pool: PoolId| leases.get(&pool).copied()));
        self.stop_timers_if_idle();
    }

    /// Asks for a written heartbeat soon after `at`, as a record that this node was alive then.
    #[doc(hidden)]
    pub fn request_write(&mut self, at: Time) {
        if !self.coordinators.is_empty() && self.writes_due.back().is_none_or(|last| *last < at) {
            self.writes_due.push_back(at.after(WRITE_SLACK));
        }
    }

    /// Returns whether this [`Output::Beat`] must write even without a challenge.
    #[doc(hidden)]
    pub fn take_due_write(&mut self, now: Time) -> bool {
        let due = self.writes_due.partition_point(|at| *at <= now);
        self.writes_due.drain(..due).count() > 0
    }

    fn stop_timers_if_idle(&mut self) {
        if self.coordinators.is_empty() {
            self.timers.stop(Timer::Heartbeat);
            self.timers.stop(Timer::LeaseExpired);
        }
    }

    /// Returns the next pending output, if any.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns the time at which [`Input::Timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.timers.next()
    }

    /// Returns the number of the latest membership change delivered to a pool's coordinator.
    pub fn delivered_change(&self, pool: PoolId) -> ChangeNumber {
        self.coordinators.get(&pool).map_or(ChangeNumber(0), |hosted| hosted.delivered_change)
    }

    fn handle_timeout(&mut self, now: Now) {
        while let Some(timer) = self.timers.expire(now.time) {
            match timer {
                Timer::Heartbeat => {
                    self.heartbeat_started = Some(now.time);
                    self.coordinators.values_mut().for_each(|hosted| hosted.expected_in_reply = true);
                    self.outputs.push_back(Output::Beat);
                }
                Timer::LeaseExpired => {
                    for (pool, hosted) in std::mem::take(&mut self.coordinators) {
                        self.outputs.push_back(Output::Close { pool, lease_epoch: hosted.lease_epoch });
                    }
                }
            }
        }
    }

    /// `read` returns what the reply says of a pool's lease, or `None` if the reply does not cover that pool.
    fn handle_heartbeat_reply(&mut self, now: Now, read: Option<impl Fn(PoolId) -> Option<Option<HeldLease>>>) {
        let Some(began) = self.heartbeat_started.take() else { return };
        self.timers.set(Timer::Heartbeat, began.after(HEARTBEAT_INTERVAL).max(now.time));
        let Some(read) = read else { return };
        // Count the lease's duration from the start of the heartbeat, not from the reply: other nodes may have started
        // their timeout that early.
        self.timers.set(Timer::LeaseExpired, began.after(LEASE_DURATION));
        let outputs = &mut self.outputs;
        self.coordinators.retain(|pool, hosted| {
            let expected_in_reply = std::mem::take(&mut hosted.expected_in_reply);
            match read(*pool) {
                Some(Some(held)) if held.lease_epoch == hosted.lease_epoch => {
                    hosted.stored_change = Some(held.change_number)
                }
                Some(_) if expected_in_reply => {
                    outputs.push_back(Output::Close { pool: *pool, lease_epoch: hosted.lease_epoch });
                    return false;
                }
                _ => {}
            }
            // A refresh that fails is repeated, although its pool is no longer marked.
            if hosted.stored_change > Some(hosted.delivered_change) {
                outputs.push_back(Output::Refresh { pool: *pool });
            }
            true
        });
    }
}
