//! Retention: deletes the bodies of old messages, by the pool's rule and by this device's.
//!
//! ```text
//!   pool rule     retained | since ..... deleted ..... now - keep | retained
//!   device rule   ...................... deleted ... now - keep | retained
//! ```
//!
//! A message's age comes from its sort time, and one from the future expires with the next dated entry of its device.
//! The header stays, so
//! the chain still verifies and can be forwarded. File offers last until they are withdrawn, except those with a
//! caption or thumbnails, and whispered ones, because a relay cannot tell what a whisper contains.

use std::ops::Bound;

use rockpool_proto::DeviceId;

use super::MessageLog;
use super::rules::{RetentionScope, RetentionSweep};
use crate::entry::{Body, EntryId, HybridTime, Kind, OrderKey, StoredEntry};
use crate::roster::Retention;

/// The most entries that one retention rule examines per call.
const ENTRIES_PER_CALL: usize = 1_000;

/// Returns whether retention applies to an entry. An offer that is still encrypted is checked when its key arrives.
fn can_expire(entry: &StoredEntry) -> bool {
    entry.may_hold_user_content() && (entry.kind, &entry.body) != (Kind::FileOffer, &Body::Sealed)
}

impl MessageLog {
    /// Sets or removes a retention rule. Returns whether the rule changed.
    pub(crate) fn set_retention(&mut self, scope: RetentionScope, rule: Option<Retention>) -> bool {
        if self.sweeps.get(&scope).map(|sweep| sweep.rule) == rule {
            return false;
        }
        self.sweeps.remove(&scope);
        if let Some(rule) = rule {
            let before_all = EntryId { device: DeviceId([0; DeviceId::LENGTH]), counter: 0 };
            let done = OrderKey { time: HybridTime { ms: rule.since_ms, counter: 0 }, id: before_all };
            self.sweeps.insert(scope, RetentionSweep { rule, done });
        }
        true
    }

    /// Returns whether any retention rule is set.
    pub(crate) fn has_retention(&self) -> bool {
        !self.sweeps.is_empty()
    }

    /// The others may share a slow clock, so an earlier date must cost an entry little of its life.
    pub(super) fn may_backdate_by(&self, ms: u64) -> bool {
        self.sweeps.values().all(|sweep| ms <= sweep.rule.keep_ms / 10)
    }

    /// Returns whether [`MessageLog::delete_expired_bodies`] has work now.
    pub(crate) fn is_expiry_due(&self, wall_ms: u64) -> bool {
        self.sweeps.values().any(|sweep| {
            let next = self.order.range((Bound::Excluded(sweep.done), Bound::Unbounded)).next();
            next.is_some_and(|next| next.time.ms.saturating_add(sweep.rule.keep_ms) <= self.expiry_time_ms(wall_ms))
        })
    }

    /// Returns whether retention has already expired an entry. A snapshot may still hold its stroke.
    pub(crate) fn is_past_retention(&self, id: EntryId) -> bool {
        let covers = |sweep: &RetentionSweep| {
            self.place(id).is_some_and(|at| sweep.rule.since_ms <= at.time.ms && at <= sweep.done)
        };
        self.sweeps.values().any(covers) && !(self.undated.contains_key(&id) && self.has_body(id))
    }

    /// Returns whether an entry has probably expired, and is kept only until the cluster confirms the time.
    #[doc(hidden)]
    pub fn awaits_expiry(&self, id: EntryId) -> bool {
        let covers = |RetentionSweep { rule, .. }: &RetentionSweep| {
            let last_ms = self.clock_doubt.hides_until_ms.saturating_sub(rule.keep_ms);
            self.place(id).is_some_and(|at| (rule.since_ms..last_ms).contains(&at.time.ms))
        };
        self.clock_doubt.expiry_limit_ms.is_some()
            && self.sweeps.values().any(covers)
            && !self.undated.contains_key(&id)
            && self.entry(id).is_some_and(|entry| can_expire(&entry))
    }

    /// Returns whether an arriving entry is too old for its body to be stored.
    pub(super) fn is_expired(&self, entry: &StoredEntry, wall_ms: u64) -> bool {
        let covers = |RetentionSweep { rule, .. }: &RetentionSweep| {
            let said_ms = entry.sort_time(wall_ms).0.ms;
            rule.since_ms <= said_ms && said_ms.saturating_add(rule.keep_ms) <= self.expiry_time_ms(wall_ms)
        };
        can_expire(entry) && entry.sort_time(wall_ms).1.is_none() && self.sweeps.values().any(covers)
    }

    /// Deletes expired bodies. Returns the wall-clock time at which there is more to do.
    pub(crate) fn delete_expired_bodies(&mut self, wall_ms: u64) -> Option<u64> {
        [RetentionScope::Pool, RetentionScope::Device]
            .into_iter()
            .filter_map(|scope| self.run_retention_sweep(scope, wall_ms))
            .min()
    }

    fn expiry_time_ms(&self, wall_ms: u64) -> u64 {
        wall_ms.min(self.clock_doubt.expiry_limit_ms.unwrap_or(u64::MAX))
    }

    fn expire(&mut self, id: EntryId) {
        let expires = match self.kind(id) {
            Some(Kind::FileOffer) => self.entry(id).is_some_and(|entry| can_expire(&entry)),
            kind => kind.is_some_and(Kind::is_user_content),
        };
        if expires {
            let is_wanted = self.missing_bodies.contains(&id) || self.old_offers.ids.contains(&id);
            self.delete_body_and_edits(id);
            if is_wanted && self.kind(id) == Some(Kind::FileOffer) {
                self.old_offers.ids.insert(id);
            }
            self.take_set_aside(id);
        }
    }

    fn run_retention_sweep(&mut self, scope: RetentionScope, wall_ms: u64) -> Option<u64> {
        let now_ms = self.expiry_time_ms(wall_ms);
        for _ in 0..ENTRIES_PER_CALL {
            let sweep = self.sweeps.get_mut(&scope)?;
            let next = *self.order.range((Bound::Excluded(sweep.done), Bound::Unbounded)).next()?;
            let due_ms = next.time.ms.saturating_add(sweep.rule.keep_ms);
            if due_ms > now_ms || self.disk.has_write_backlog() {
                return Some(due_ms.saturating_add(wall_ms - now_ms));
            }
            sweep.done = next;
            if !self.undated.contains_key(&next.id) {
                let earlier = (1..next.id.counter).rev().map(|counter| EntryId { counter, ..next.id });
                let undated = Vec::from_iter(earlier.take_while(|id| self.undated.contains_key(id)));
                undated.into_iter().chain([next.id]).for_each(|id| self.expire(id));
            }
        }
        Some(wall_ms)
    }
}
