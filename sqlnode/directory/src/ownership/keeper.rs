//! Keeps what a node owns: moves its beat on, closes rooms that are no longer its own, and notices changes of pools.

use std::collections::{BTreeMap, VecDeque};

use rockpool_base::{Now, Time, TimerTable};
use rockpool_proto::{ChangeNumber, LeaseEpoch, PoolId};

use super::{BEAT_EVERY, LEASE_FOR};

/// A pool that this node owns, as the database has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    /// The epoch of the lease that the room runs under.
    pub lease_epoch: LeaseEpoch,
    /// Where the changes of its members and devices stand.
    pub change_number: ChangeNumber,
}

/// What the keeper is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// Time has passed.
    Timeout,
    /// This node hosts a room from now on.
    Opened {
        /// The pool whose room opened.
        pool: PoolId,
        /// The epoch of the lease that the room runs under.
        lease_epoch: LeaseEpoch,
    },
    /// A room was told of its members as of that change.
    Told {
        /// The pool whose room was told.
        pool: PoolId,
        /// The epoch of the lease that the room runs under.
        lease_epoch: LeaseEpoch,
        /// The last change in it.
        change_number: ChangeNumber,
    },
    /// A room is over.
    Over {
        /// The pool whose room ended.
        pool: PoolId,
        /// The epoch of the lease that the room runs under.
        lease_epoch: LeaseEpoch,
        /// It had been empty for a while. Otherwise its lease stays as it is: that tells the next owner to let the devices
        /// return to their seats.
        vacated: bool,
    },
    /// The answer to [`Output::Beat`]: what this node holds; none when the database gave no answer.
    Beaten(Option<BTreeMap<PoolId, Held>>),
}

/// What the keeper wants done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Move the beat on, then read what this node holds. An answer later than [`LEASE_FOR`] is none.
    Beat,
    /// Tell a room of its members anew.
    Refresh {
        /// The pool whose room needs fresh facts.
        pool: PoolId,
    },
    /// Close a room: it is another node's, or may be by now.
    Close {
        /// The pool whose room has to close.
        pool: PoolId,
        /// The one under this lease.
        lease_epoch: LeaseEpoch,
    },
    /// Give the lease of an empty room up, unless it is somebody else's already.
    Release {
        /// The pool whose lease is given up.
        pool: PoolId,
        /// The epoch of the lease to give up.
        lease_epoch: LeaseEpoch,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Beat,
    /// The last beat that the database took is too old.
    GiveUp,
}

#[derive(Clone, Copy, Debug)]
struct Room {
    lease_epoch: LeaseEpoch,
    /// What it was told last.
    told: ChangeNumber,
    /// Whether it was there when the beat under way began: only then must it be in the answer.
    beats: bool,
}

/// The keeper of one run of a node. It rests while there is no room.
#[derive(Debug, Default)]
pub struct Keeper {
    rooms: BTreeMap<PoolId, Room>,
    /// When the beat under way began.
    beating: Option<Time>,
    timers: TimerTable<Timer>,
    outputs: VecDeque<Output>,
}

impl Keeper {
    /// Takes an input.
    pub fn handle_input(&mut self, now: Now, input: Input) {
        match input {
            Input::Timeout => self.handle_timeout(now),
            Input::Opened { pool, lease_epoch } => {
                if self.rooms.is_empty() {
                    // The lease was written a moment ago.
                    self.timers.set(Timer::GiveUp, now.time.after(LEASE_FOR));
                }
                self.rooms.insert(pool, Room { lease_epoch, told: ChangeNumber(0), beats: false });
                if self.beating.is_none() && self.timers.get(Timer::Beat).is_none() {
                    self.timers.set(Timer::Beat, now.time);
                }
            }
            Input::Told { pool, lease_epoch, change_number } => {
                if let Some(room) = self.rooms.get_mut(&pool).filter(|room| room.lease_epoch == lease_epoch) {
                    room.told = room.told.max(change_number);
                }
            }
            Input::Over { pool, lease_epoch, vacated } => {
                if self.rooms.get(&pool).is_some_and(|room| room.lease_epoch == lease_epoch) {
                    self.rooms.remove(&pool);
                }
                if vacated {
                    self.outputs.push_back(Output::Release { pool, lease_epoch });
                }
            }
            Input::Beaten(held) => self.handle_beaten(now, held),
        }
        if self.rooms.is_empty() {
            self.timers.stop(Timer::Beat);
            self.timers.stop(Timer::GiveUp);
        }
    }

    /// The next thing to do, until there is none.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// When [`Input::Timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.timers.next()
    }

    /// The change that a pool's room was told last.
    pub fn told(&self, pool: PoolId) -> ChangeNumber {
        self.rooms.get(&pool).map_or(ChangeNumber(0), |room| room.told)
    }

    fn handle_timeout(&mut self, now: Now) {
        while let Some(timer) = self.timers.expire(now.time) {
            match timer {
                Timer::Beat => {
                    self.beating = Some(now.time);
                    self.rooms.values_mut().for_each(|room| room.beats = true);
                    self.outputs.push_back(Output::Beat);
                }
                Timer::GiveUp => {
                    for (pool, room) in std::mem::take(&mut self.rooms) {
                        self.outputs.push_back(Output::Close { pool, lease_epoch: room.lease_epoch });
                    }
                }
            }
        }
    }

    fn handle_beaten(&mut self, now: Now, held: Option<BTreeMap<PoolId, Held>>) {
        let Some(began) = self.beating.take() else { return };
        self.timers.set(Timer::Beat, began.after(BEAT_EVERY).max(now.time));
        let Some(held) = held else { return };
        // Others may have taken it for gone since the beat moved, not since the answer came.
        self.timers.set(Timer::GiveUp, began.after(LEASE_FOR));
        let outputs = &mut self.outputs;
        self.rooms.retain(|pool, room| {
            let beats = std::mem::take(&mut room.beats);
            match held.get(pool).filter(|held| held.lease_epoch == room.lease_epoch) {
                Some(held) if held.change_number > room.told => outputs.push_back(Output::Refresh { pool: *pool }),
                Some(_) => {}
                None if beats => {
                    outputs.push_back(Output::Close { pool: *pool, lease_epoch: room.lease_epoch });
                    return false;
                }
                None => {}
            }
            true
        });
    }
}
