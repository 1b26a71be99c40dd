//! Keeps garbage collection from overtaking a feed that is behind. A feed that keeps up holds nothing.

use std::time::{Duration, Instant};

use rockpool_runtime::{Engine, HistoryHold, Timestamp};
use tokio::sync::watch;

const CHECK_PERIOD: Duration = Duration::from_millis(250);
/// How long a feed works without catching up before it holds the history.
const BEHIND_MIN: Duration = Duration::from_millis(500);
/// When it stops holding it, so that a consumer that is slower than the writers cannot fill the disks.
const BEHIND_MAX: Duration = Duration::from_secs(6 * 3_600);
/// How often the hold moves up to the feed's position.
const MOVE_PERIOD: Duration = Duration::from_secs(30);

/// How far a feed has come.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    /// The earliest timestamp that it still reads.
    pub(super) needed: Timestamp,
    /// `None` while it waits for the next commit.
    pub(super) busy_since: Option<Instant>,
}

#[derive(Default)]
pub(super) struct FeedHolds {
    current: Option<HistoryHold>,
    /// Stays until the current hold has taken effect, and until the consumer has the events that were on their way.
    previous: Option<HistoryHold>,
}

impl FeedHolds {
    pub(super) fn is_holding(&self) -> bool {
        self.current.is_some() || self.previous.is_some()
    }

    /// Takes, moves and releases holds as the feed progresses. Never returns.
    pub(super) async fn follow(&mut self, engine: &Engine, progress: &watch::Sender<Progress>) {
        let mut moved = Instant::now();
        loop {
            tokio::time::sleep(CHECK_PERIOD).await;
            if moved.elapsed() >= MOVE_PERIOD {
                (self.previous, moved) = (self.current.take(), Instant::now());
            }
            let Progress { needed, busy_since } = *progress.borrow();
            let is_behind = busy_since.is_some_and(|since| (BEHIND_MIN..BEHIND_MAX).contains(&since.elapsed()));
            if is_behind && self.current.is_none() {
                (self.current, moved) = (Some(engine.hold_history(needed)), Instant::now());
            }
        }
    }
}
