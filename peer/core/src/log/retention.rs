//! Dropping the words of old messages, by the pool's rule and by this device's.
//!
//! ```text
//!   the pool's     stays | since ....... dropped ....... now - keep | kept
//!   the device's   ..................... dropped ... now - keep | kept
//! ```
//!
//! A message is as old as its place in the order says, so a clock in the future keeps nothing alive. Its header stays: the chain
//! still verifies, and is passed on. Offers of files last until they are withdrawn, but for whispered ones: who carries a whisper
//! can't tell what it is.

use std::ops::Bound;

use rockpool_proto::DeviceId;

use super::MessageLog;
use crate::entry::{EntryId, HybridTime, Kind, OrderKey, StoredEntry};
use crate::roster::Retention;

/// Entries that one rule looks at in one call.
const ENTRIES_PER_CALL: usize = 1_000;

/// Who has set a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    Pool,
    Device,
}

/// A rule on its way through the log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sweep {
    rule: Retention,
    /// Everything up to here has been looked at. What arrives for an earlier place is looked at as it arrives.
    done: OrderKey,
}

impl MessageLog {
    /// Sets a rule or lifts it. Returns whether that is a change.
    pub(crate) fn set_retention(&mut self, scope: Scope, rule: Option<Retention>) -> bool {
        if self.sweeps.get(&scope).map(|sweep| sweep.rule) == rule {
            return false;
        }
        self.sweeps.remove(&scope);
        if let Some(rule) = rule {
            let before_all = EntryId { device: DeviceId([0; DeviceId::LENGTH]), counter: 0 };
            let done = OrderKey { time: HybridTime { ms: rule.since_ms, counter: 0 }, id: before_all };
            self.sweeps.insert(scope, Sweep { rule, done });
        }
        true
    }

    /// Whether anything expires here.
    pub(crate) fn has_retention(&self) -> bool {
        !self.sweeps.is_empty()
    }

    /// Whether a rule has passed over an entry: a snapshot may still hold what it said.
    pub(super) fn is_swept(&self, id: EntryId) -> bool {
        let covers =
            |sweep: &Sweep| self.place(id).is_some_and(|at| sweep.rule.since_ms <= at.time.ms && at <= sweep.done);
        self.sweeps.values().any(covers)
    }

    /// Whether an entry is too old for its words to be taken in.
    pub(super) fn is_expired(&self, entry: &StoredEntry, wall_ms: u64) -> bool {
        let covers = |Sweep { rule, .. }: &Sweep| {
            let said_ms = entry.place(wall_ms).0.ms;
            rule.since_ms <= said_ms && said_ms.saturating_add(rule.keep_ms) <= wall_ms
        };
        entry.kind.is_words() && self.sweeps.values().any(covers)
    }

    /// Drops words that have become too old. Returns the wall clock's time at which there is more to do.
    pub(crate) fn expire(&mut self, wall_ms: u64) -> Option<u64> {
        [Scope::Pool, Scope::Device].into_iter().filter_map(|scope| self.sweep(scope, wall_ms)).min()
    }

    fn sweep(&mut self, scope: Scope, wall_ms: u64) -> Option<u64> {
        for _ in 0..ENTRIES_PER_CALL {
            let sweep = self.sweeps.get_mut(&scope)?;
            let next = *self.order.range((Bound::Excluded(sweep.done), Bound::Unbounded)).next()?;
            let due_ms = next.time.ms.saturating_add(sweep.rule.keep_ms);
            if due_ms > wall_ms || self.disk.is_behind() {
                return Some(due_ms);
            }
            sweep.done = next;
            if self.kind(next.id).is_some_and(Kind::is_words) {
                self.erase(next.id);
            }
        }
        Some(wall_ms)
    }
}
