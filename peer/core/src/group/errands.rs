//! When to ask the cluster for commits, and which acts wait to become one.
//!
//! One call is under way at a time. A commit is written right after an answer, so it follows the newest one. Who loses the race for
//! an epoch waits for a random time, which doubles with each loss.

use std::collections::VecDeque;
use std::time::Duration;

use rockpool_proto::Epoch;
use rockpool_trust::Act;

use crate::call::CallId;
use crate::chance::Chance;
use crate::input::CommandId;
use crate::time::Time;

const PAUSE_MIN: Duration = Duration::from_millis(100);
/// While something waits for the cluster.
const BUSY_PAUSE_MAX: Duration = Duration::from_secs(3);
/// While nothing does: commits come over links, and this finds those that no present device has written.
const IDLE_PAUSE: Duration = Duration::from_secs(60);
/// How long an act is tried.
const ACT_PATIENCE: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(crate) struct Waiting {
    /// None for what the peer does by itself.
    pub(crate) command: Option<CommandId>,
    pub(crate) act: Act,
    until: Time,
}

/// The call that is under way.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asked {
    id: CallId,
    /// The last commit that was here then.
    pub(crate) after: Epoch,
    /// Of the commit that went with it.
    pub(crate) hash: Option<[u8; 32]>,
    pub(crate) wants_group_info: bool,
}

#[derive(Debug)]
pub(crate) struct Errands {
    chance: Chance,
    pub(crate) acts: VecDeque<Waiting>,
    asked: Option<Asked>,
    /// `None` while a call is under way and nothing has happened since it left.
    ask_at: Option<Time>,
    pause: Duration,
}

impl Errands {
    pub(crate) fn new(chance: Chance) -> Errands {
        Errands { chance, acts: VecDeque::new(), asked: None, ask_at: Some(Time::default()), pause: PAUSE_MIN }
    }

    pub(crate) fn push(&mut self, now: Time, command: Option<CommandId>, act: Act) {
        self.acts.push_back(Waiting { command, act, until: now.after(ACT_PATIENCE) });
        self.hurry(now);
    }

    /// There may be something new.
    pub(crate) fn hurry(&mut self, now: Time) {
        (self.ask_at, self.pause) = (Some(now), PAUSE_MIN);
    }

    /// When the next call is due.
    pub(crate) fn due(&self) -> Option<Time> {
        self.ask_at.filter(|_| self.asked.is_none())
    }

    /// When the first act is given up.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.acts.front().map(|waiting| waiting.until)
    }

    pub(crate) fn ask(&mut self, after: Epoch, hash: Option<[u8; 32]>, wants_group_info: bool) -> CallId {
        let id = CallId(self.chance.draw());
        (self.asked, self.ask_at) = (Some(Asked { id, after, hash, wants_group_info }), None);
        id
    }

    pub(crate) fn take_asked(&mut self, id: CallId) -> Option<Asked> {
        self.asked.take_if(|asked| asked.id == id)
    }

    /// Asks again after a pause that grows; less far while something `waits`.
    pub(crate) fn back_off(&mut self, now: Time, waits: bool) {
        let [share] = self.chance.draw();
        self.ask_at.get_or_insert(now.after(self.pause / 2 + self.pause * u32::from(share) / 512));
        self.pause = (self.pause * 2).min(if waits { BUSY_PAUSE_MAX } else { IDLE_PAUSE });
    }

    /// Nothing is expected.
    pub(crate) fn idle(&mut self, now: Time) {
        self.ask_at.get_or_insert(now.after(IDLE_PAUSE));
    }
}
