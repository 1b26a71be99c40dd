//! The core's machine with its clock, and who waits for the answers to its commands.

use std::collections::BTreeMap;

use n0_future::time::{Duration, Instant, SystemTime};
use rockpool_peer_core::{CommandId, Config, Input, Now, Peer, Restored, Time};
use rockpool_proto::Epoch;

use super::caller::Caller;
use crate::api::ApiError;

pub(super) struct Machine {
    pub(super) peer: Peer,
    clock: Clock,
    pending: BTreeMap<CommandId, Pending>,
    last_command: u64,
}

impl Machine {
    pub(super) fn new(config: Config, restored: Restored) -> Machine {
        let clock = Clock::start();
        Machine { peer: Peer::new(clock.now(), config, restored), clock, pending: BTreeMap::new(), last_command: 0 }
    }

    pub(super) fn handle_input(&mut self, input: Input) {
        self.peer.handle_input(self.clock.now(), input);
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.peer.poll_timeout().map(|time| self.clock.instant(time))
    }

    /// What this device's clock shows.
    pub(super) fn now_ms(&self) -> u64 {
        self.clock.now().wall_ms
    }

    /// The id for a new command, whose answer will be for `pending`.
    pub(super) fn register(&mut self, pending: Pending) -> CommandId {
        self.last_command += 1;
        let id = CommandId(self.last_command);
        self.pending.insert(id, pending);
        id
    }

    /// For whom the answer to a command is.
    pub(super) fn take_pending(&mut self, id: CommandId) -> Option<Pending> {
        self.pending.remove(&id)
    }

    /// Refuses the commands that have no answer yet.
    pub(super) fn close(self, why: &ApiError) {
        self.pending.into_values().for_each(|pending| pending.refuse(why));
    }
}

/// What is done when the machine answers a command.
pub(super) enum Pending {
    Say(Caller),
    Draw(Caller),
    /// Answered with a proposal: this one, or the one that the commit makes.
    Proposal(Caller, Option<Epoch>),
    /// Answered with `Done`.
    Plain(Caller),
    /// Answered when the broadcast that it begins has ended.
    Speaker(Caller),
    Kept(Caller),
    /// Its answer is work for the driver.
    Driver,
}

impl Pending {
    pub(super) fn refuse(self, error: &ApiError) {
        match self {
            Pending::Say(caller)
            | Pending::Proposal(caller, _)
            | Pending::Plain(caller)
            | Pending::Speaker(caller)
            | Pending::Draw(caller)
            | Pending::Kept(caller) => {
                caller.answer(Err(error.clone()));
            }
            Pending::Driver => {}
        }
    }
}

/// The one place that looks at clocks.
struct Clock {
    started: Instant,
}

impl Clock {
    fn start() -> Clock {
        Clock { started: Instant::now() }
    }

    fn now(&self) -> Now {
        let micros = u64::try_from(self.started.elapsed().as_micros()).expect("half a million years");
        let wall = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Now { time: Time(micros), wall_ms: u64::try_from(wall.as_millis()).unwrap_or(u64::MAX) }
    }

    fn instant(&self, Time(micros): Time) -> Instant {
        self.started + Duration::from_micros(micros)
    }
}
