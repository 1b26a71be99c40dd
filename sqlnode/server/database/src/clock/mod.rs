//! Protects a node against wrong clocks (`docs/decisions/0069-clocks.md`).
//!
//! ```text
//!   judge      whether this host's clock can be trusted, and which time to use
//!   timeline   which commits a time stands for
//!   evidence   which of the timeline's periods may have had a wrong clock
//!   recorder   when the timeline needs a new period
//! ```
//!
//! All are sans-IO. The node's task `clock` drives them.

mod evidence;
mod judge;
mod recorder;
#[cfg(test)]
mod tests;
mod timeline;

use parking_lot::RwLock;
use rockpool_base::Now;
use rockpool_metadata::database::{Environment, SystemEnvironment};
use rockpool_runtime::read_clocks;

pub use judge::{ClockJudge, ClockRecord, Doubt, PROBATION_MAX_MS, TOLERANCE_MS, Verdict};
pub use recorder::{Recorder, Sample};
pub use timeline::Timeline;

/// A running node's clock. Every reading is judged, so a leap has no effect before the next check either.
pub struct NodeClock {
    judge: RwLock<ClockJudge>,
    /// Set by a confirmation, and cleared by the task that saves the judge's record.
    pub is_unsaved: tokio::sync::watch::Sender<bool>,
}

impl NodeClock {
    pub fn new(record: Option<ClockRecord>) -> NodeClock {
        NodeClock { judge: RwLock::new(ClockJudge::new(read_clocks(), record)), is_unsaved: Default::default() }
    }

    /// Takes the operator's word for the clock, and waits for the record to be saved.
    pub async fn confirm(&self) {
        self.with_judge(ClockJudge::confirm);
        self.is_unsaved.send_replace(true);
        let _ = self.is_unsaved.subscribe().wait_for(|is_unsaved| !is_unsaved).await;
    }

    pub fn verdict(&self) -> Verdict {
        self.judge.read().verdict(read_clocks())
    }

    pub fn with_judge<T>(&self, step: impl FnOnce(&mut ClockJudge, Now) -> T) -> T {
        step(&mut self.judge.write(), read_clocks())
    }
}

impl Environment for NodeClock {
    fn now_us(&self) -> i64 {
        let (own_us, verdict) = (SystemEnvironment.now_us(), self.verdict());
        if verdict.doubt == Some(Doubt::Outvoted) { verdict.trusted_us() } else { own_us }
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        SystemEnvironment.fill_random(bytes);
    }

    fn fallback_us(&self) -> Option<i64> {
        let verdict = self.verdict();
        verdict.doubt.map(|_| verdict.trusted_us())
    }

    fn holds_deletions(&self) -> bool {
        self.verdict().holds_deletions()
    }
}
