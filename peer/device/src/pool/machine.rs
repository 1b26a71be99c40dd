//! A wrapper around the core state machine that adds a clock and tracks pending commands.

use std::collections::BTreeMap;
use std::sync::Arc;

use n0_future::time::{Duration, Instant};
use rockpool_peer_core::{CommandId, Config, Input, Now, Peer, RestoredState, Time};
use rockpool_proto::{DeviceId, Epoch};

use super::caller::Caller;
use super::environment::{WallClock, system_time_ms};
use crate::api::ApiError;

pub(super) struct Machine {
    pub(super) peer: Peer,
    clock: Clock,
    pending: BTreeMap<CommandId, Pending>,
    last_command: u64,
}

impl Machine {
    pub(super) fn new(config: Config, restored: RestoredState, wall: WallClock) -> Machine {
        Machine::start(config.keys.device_id(), config, restored, wall)
    }

    /// Creates a machine for [`Peer::reading_as`].
    pub(super) fn reading_as(id: DeviceId, config: Config, restored: RestoredState) -> Machine {
        let mut machine = Machine::start(id, config, restored, Arc::new(system_time_ms));
        machine.peer.believe_clock();
        machine
    }

    fn start(id: DeviceId, config: Config, restored: RestoredState, wall: WallClock) -> Machine {
        let clock = Clock { started: Instant::now(), wall };
        let peer = Peer::reading_as(id, clock.now(), config, restored);
        Machine { peer, clock, pending: BTreeMap::new(), last_command: 0 }
    }

    pub(super) fn handle_input(&mut self, input: Input) {
        self.peer.handle_input(self.clock.now(), input);
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.peer.poll_timeout().map(|time| self.clock.to_instant(time))
    }

    pub(super) fn to_instant(&self, time: Time) -> Instant {
        self.clock.to_instant(time)
    }

    /// Returns whether the state machine has work that is due, or that it has put off for a millisecond.
    pub(super) fn is_due(&self) -> bool {
        self.peer.poll_timeout().is_some_and(|at| at <= self.clock.now().time.after(Duration::from_millis(1)))
    }

    pub(super) fn now(&self) -> Now {
        self.clock.now()
    }

    pub(super) fn time(&self) -> Time {
        self.clock.now().time
    }

    /// Returns this device's wall-clock time.
    pub(super) fn now_ms(&self) -> u64 {
        self.clock.now().wall_ms
    }

    /// Allocates a command id and records `pending` as the recipient of its reply.
    pub(super) fn register_command(&mut self, pending: Pending) -> CommandId {
        self.last_command += 1;
        let id = CommandId(self.last_command);
        self.pending.insert(id, pending);
        id
    }

    /// Removes and returns the recipient of a command's reply.
    pub(super) fn take_pending(&mut self, id: CommandId) -> Option<Pending> {
        self.pending.remove(&id)
    }

    /// Fails all pending commands.
    pub(super) fn fail_pending_commands(self, why: &ApiError) {
        self.pending.into_values().for_each(|pending| pending.reply_with_error(why));
    }
}

/// The recipient of a command's reply, and how to format it.
pub(super) enum Pending {
    Say(Caller),
    React(Caller),
    Draw(Caller),
    /// Replies with the proposal made at the given ledger epoch, or else with the proposal that the command's commit
    /// creates.
    Proposal(Caller, Option<Epoch>),
    /// Replies with `Done`.
    Plain(Caller),
    /// Replies when the broadcast started by the command has ended.
    Speaker(Caller),
    Kept(Caller),
    /// Replies with the moderation settings.
    Moderation(Caller),
    /// Passes the reply to the I/O driver as `Work::Reply`.
    Driver,
}

impl Pending {
    pub(super) fn reply_with_error(self, error: &ApiError) {
        match self {
            Pending::Say(caller)
            | Pending::React(caller)
            | Pending::Proposal(caller, _)
            | Pending::Plain(caller)
            | Pending::Speaker(caller)
            | Pending::Draw(caller)
            | Pending::Moderation(caller)
            | Pending::Kept(caller) => {
                caller.answer(Err(error.clone()));
            }
            Pending::Driver => {}
        }
    }
}

/// The state machine's only source of time.
struct Clock {
    started: Instant,
    wall: WallClock,
}

impl Clock {
    fn now(&self) -> Now {
        let micros =
            u64::try_from(self.started.elapsed().as_micros()).expect("the uptime in microseconds fits in a u64");
        Now { time: Time(micros), wall_ms: (self.wall)() }
    }

    fn to_instant(&self, Time(micros): Time) -> Instant {
        self.started + Duration::from_micros(micros)
    }
}
