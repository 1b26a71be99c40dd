//! Authors that nobody here knows.
//!
//! ```text
//!   Have{eve: 3} or an entry of eve's  ->  noted; the cluster is asked for the members
//!   eve turns out to be a member       ->  what was claimed of her counts from now on, and is asked for
//!   nobody knows her                   ->  forgotten, and the next question waits longer
//! ```
//!
//! Members come with the cluster's Welcome, changes after it. One that was lost, or is late, would keep a member's messages
//! out until the next connection. Anybody can make names up, so questions are few: one at a time, and pauses that grow to
//! an hour while they bring nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use rockpool_proto::DeviceId;

use super::Peer;
use crate::call::{Call, CallError, CallId, CallReply};
use crate::chance::Chance;
use crate::output::Output;
use crate::time::{Now, Time};

/// Claims about strangers that are kept.
const CLAIMS_MAX: usize = 256;
const PAUSE_MIN: Duration = Duration::from_secs(15);
const PAUSE_MAX: Duration = Duration::from_secs(60 * 60);

/// What is said of devices that no member has.
#[derive(Debug)]
pub(super) struct Strangers {
    /// By who says so, and author: the length of the author's chain.
    claims: BTreeMap<(DeviceId, DeviceId), u64>,
    ids: Chance,
    /// The question under way.
    asked: Option<CallId>,
    /// One whose answer was lost, to be repeated.
    lost: Option<CallId>,
    ask_at: Time,
    pause: Duration,
}

impl Strangers {
    pub(super) fn new(ids: Chance) -> Strangers {
        let claims = BTreeMap::new();
        Strangers { claims, ids, asked: None, lost: None, ask_at: Time::default(), pause: PAUSE_MIN }
    }

    /// When to ask, if there is something to ask.
    fn due(&self) -> Option<Time> {
        (!self.claims.is_empty() && self.asked.is_none()).then_some(self.ask_at)
    }

    /// The next question waits, and each one after that longer.
    fn rest(&mut self, now: Time) {
        self.ask_at = now.after(self.pause);
        self.pause = (self.pause * 2).min(PAUSE_MAX);
    }
}

impl Peer {
    /// Without the cluster nobody can be asked.
    pub(super) fn strangers_timeout(&self) -> Option<Time> {
        self.strangers.due().filter(|_| self.attached && !self.left)
    }

    /// Keeps what is said of authors that nobody here knows.
    pub(super) fn note_strangers(&mut self, from: DeviceId, heads: &[(DeviceId, u64)]) {
        for (author, counter) in heads.iter().filter(|(author, _)| self.directory.device(*author).is_none()) {
            if self.strangers.claims.len() >= CLAIMS_MAX {
                let links = &self.links;
                self.strangers.claims.retain(|(from, _), _| links.contains_key(from));
            }
            if self.strangers.claims.len() < CLAIMS_MAX {
                let claimed = self.strangers.claims.entry((from, *author)).or_default();
                *claimed = (*claimed).max(*counter);
            }
        }
    }

    /// Asks the cluster who they are, when it is time to.
    pub(super) fn settle_strangers(&mut self, now: Now) {
        if self.strangers_timeout().is_some_and(|at| at <= now.time) {
            let id = self.strangers.lost.take().unwrap_or_else(|| CallId(self.strangers.ids.draw()));
            self.strangers.asked = Some(id);
            self.outputs.push_back(Output::Call(id, Call::Members));
        }
    }

    pub(super) fn handle_called(&mut self, now: Now, id: CallId, result: Result<CallReply, CallError>) {
        if self.handle_ledger_called(now, id, &result)
            || self.handle_kept_called(now, id, &result)
            || self.handle_lease_called(id, &result)
            || self.handle_removed(now, id, &result)
            || self.handle_reported(now, id, &result)
        {
            return;
        }
        if self.strangers.asked.take_if(|asked| *asked == id).is_none() {
            return;
        }
        match result {
            Ok(CallReply::Members(members)) => {
                let claims = self.strangers.claims.len();
                self.put_members(members);
                self.members_changed(now);
                if self.strangers.claims.len() < claims {
                    self.strangers.pause = PAUSE_MIN;
                }
                self.strangers.claims.clear();
            }
            Ok(_) => {}
            Err(CallError::Unavailable) => self.strangers.lost = Some(id),
            Err(CallError::Refused(_)) => self.strangers.claims.clear(),
        }
        self.strangers.rest(now.time);
    }

    /// The directory has grown: what was claimed of those who are in it now counts.
    pub(super) fn meet_strangers(&mut self, now: Now) {
        let directory = &self.directory;
        let known = self.strangers.claims.extract_if(.., |(_, author), _| directory.device(*author).is_some());
        for ((from, author), counter) in known.collect::<Vec<_>>() {
            self.exchange.handle_have(now.time, from, vec![(author, counter)], &self.log, &self.directory);
        }
    }
}
