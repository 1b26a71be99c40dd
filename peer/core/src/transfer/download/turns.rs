//! Giving way to a preferred download.
//!
//! A download that gives way lets what it has asked for arrive, rests, and asks for one more request: its turn. The rest is a
//! multiple of the turn, so it takes the same small share of a fast link and a slow one, and a seeder that only trickles
//! for the preferred download stops no other.

use std::time::Duration;

use super::{Download, Numbers, Phase};
use crate::time::Time;

/// How many times as long as a turn the rest behind it is.
const RESTS_PER_TURN: u32 = 8;
const REST_MIN: Duration = Duration::from_secs(1);
/// Less than a seeder keeps a link on which nothing is asked.
const REST_MAX: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug)]
pub(super) enum Turn {
    Since(Time),
    Next(Time),
}

impl Download {
    /// Whether bytes are on their way, to this device or to its disk.
    pub(crate) fn is_busy(&self) -> bool {
        self.asks() && self.unstored_bytes > 0
    }

    pub(crate) fn give_way(&mut self, now: Time, gives_way: bool, numbers: &mut Numbers) {
        if gives_way != self.turn.is_some() {
            self.turn = gives_way.then_some(Turn::Since(now));
            self.pump(now, numbers);
        }
    }

    pub(super) fn next_turn(&self) -> Option<Time> {
        match (self.turn, &self.phase) {
            (Some(Turn::Next(at)), Phase::Running) if !self.paused => Some(at),
            _ => None,
        }
    }

    /// Asks for as much as it may.
    pub(super) fn ask(&mut self, now: Time, numbers: &mut Numbers) {
        match self.turn {
            None => while self.ask_one(now, numbers) {},
            Some(Turn::Since(began)) if !self.is_busy() => {
                let rest = now.since(began).saturating_mul(RESTS_PER_TURN).clamp(REST_MIN, REST_MAX);
                self.turn = Some(Turn::Next(now.after(rest)));
            }
            Some(Turn::Next(at)) if at <= now => {
                let asked = self.ask_one(now, numbers);
                self.turn = Some(if asked { Turn::Since(now) } else { Turn::Next(now.after(REST_MIN)) });
            }
            Some(_) => {}
        }
    }
}
