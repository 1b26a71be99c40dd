//! The policy that keeps a node from filling its disk so far that it can't free space again.
//!
//! Deleting data needs space first: for the log entry, and for the compaction that drops the data. So the node holds a
//! *reserve*, a file that it can delete. With a reserve of size R, and counting the reserve as available:
//!
//! ```text
//!   available   the node
//!   > 2 R       lets the Raft log take as much as remains available beyond 2 R
//!   < 2 R       truncates the log after every few writes
//!   < 1.25 R    is full: it deletes the reserve, and admits only commits that free space
//!   > 1.5 R     is no longer full, and takes the reserve back
//! ```

use rockpool_base::Time;

/// The reserve is as large as the stores, which is enough to rewrite them, but stays within these bounds.
const RESERVE_BYTES_MIN: u64 = 2 << 20;
const RESERVE_BYTES_MAX: u64 = 512 << 20;
/// The reserve takes at most one part in this many of its file system.
const RESERVE_ONE_IN: u64 = 8;
/// The space that the Raft log may always take. Any less would cost a flush for almost every commit.
const LOG_BYTES_MIN: u64 = 256 << 10;
/// A commit that frees space and is no larger than this is always admitted.
const SMALL_COMMIT_BYTES: u64 = 16 << 10;
/// How long the disk counts as full after a write failed for lack of space. Under a quota, nothing else shows it.
const REFUSAL_MEMORY_US: u64 = 1_000_000;
/// How long old versions are collected early, once there is reason to expect garbage on a full disk.
const RECLAIM_US: u64 = 60_000_000;

/// A measurement of the file system that holds a node's stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    pub total_bytes: u64,
    pub free_bytes: u64,
    /// The size of the state store and the log store together.
    pub store_bytes: u64,
    pub log_bytes: u64,
    /// The current size of the reserve.
    pub reserve_bytes: u64,
}

/// What the driver must do after a measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SpacePlan {
    /// The size to give the reserve.
    pub reserve_bytes: u64,
    /// The value for [`Node::set_log_space`](crate::Node::set_log_space).
    pub log_bytes: u64,
}

/// Decides the size of the reserve and of the Raft log, and which commits a node admits.
#[derive(Debug)]
pub struct SpacePolicy {
    full: bool,
    /// The free space at the last measurement, less the cost of the commits admitted since.
    spare_bytes: u64,
    /// The part of `spare_bytes` whose use makes the disk full.
    margin_bytes: u64,
    refused_until: Time,
    /// Until when old versions are collected early because the disk became full, and because data was deleted.
    reclaim_until: (Time, Time),
}

impl Default for SpacePolicy {
    fn default() -> Self {
        let never = Time::default();
        SpacePolicy {
            full: false,
            spare_bytes: u64::MAX,
            margin_bytes: 0,
            refused_until: never,
            reclaim_until: (never, never),
        }
    }
}

impl SpacePolicy {
    /// Handles a measurement.
    pub fn plan(&mut self, now: Time, usage: DiskUsage) -> SpacePlan {
        let wanted = usage.store_bytes.clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX);
        let wanted = wanted.min(usage.total_bytes / RESERVE_ONE_IN);
        let available = usage.free_bytes.saturating_add(usage.reserve_bytes);
        let needed = wanted + if self.full { wanted / 2 } else { wanted / 4 };
        self.set_full(now, available < needed || now < self.refused_until);
        let reserve_bytes = match self.full {
            true => 0,
            false if usage.reserve_bytes.abs_diff(wanted) < wanted / 4 => usage.reserve_bytes,
            false => wanted,
        };
        self.spare_bytes = available - reserve_bytes;
        self.margin_bytes = (wanted + wanted / 4).saturating_sub(reserve_bytes);
        let for_log = available.saturating_add(usage.log_bytes).saturating_sub(2 * wanted) / 2;
        SpacePlan { reserve_bytes, log_bytes: if self.full { LOG_BYTES_MIN } else { for_log.max(LOG_BYTES_MIN) } }
    }

    /// Records that a write, or the allocation of the reserve, failed for lack of space.
    pub fn on_no_space(&mut self, now: Time) {
        self.refused_until = now.plus_us(REFUSAL_MEMORY_US);
        self.set_full(now, true);
    }

    fn set_full(&mut self, now: Time, full: bool) {
        if full && !self.full {
            self.reclaim_until.0 = now.plus_us(RECLAIM_US);
        }
        self.full = full;
    }

    /// Decides whether to admit a commit that writes `bytes`. `frees_space` tells whether it is needed to delete data,
    /// and is called only if that matters.
    pub fn admit(&mut self, now: Time, bytes: u64, frees_space: impl FnOnce() -> bool) -> bool {
        // The bytes are written to the log and to the state.
        let cost = bytes.saturating_mul(2);
        // On a full disk, half of the space is left for compactions.
        let fits = cost <= if self.full { self.spare_bytes / 2 } else { self.spare_bytes };
        if self.full || !fits {
            if !((fits || bytes <= SMALL_COMMIT_BYTES) && frees_space()) {
                return false;
            }
            self.reclaim_until.1 = now.plus_us(RECLAIM_US);
        }
        self.spare_bytes = self.spare_bytes.saturating_sub(cost);
        true
    }

    /// Decides whether the released reserve has room for a commit that [`SpacePolicy::admit`] has refused, but that
    /// administers or finishes something.
    #[doc(hidden)]
    pub fn admit_from_reserve(&mut self, bytes: u64) -> bool {
        let cost = bytes.saturating_mul(2);
        let fits = cost <= self.spare_bytes / 2;
        if fits {
            self.spare_bytes -= cost;
        }
        fits
    }

    /// Decides whether one transaction may take `bytes` of disk space. It must never be the one to make the disk full,
    /// since that stops the writes of all others.
    pub fn admit_large(&mut self, bytes: u64) -> bool {
        let fits = !self.full && bytes <= self.spare_bytes.saturating_sub(self.margin_bytes);
        if fits {
            self.spare_bytes -= bytes;
        }
        fits
    }

    /// Returns true while only commits that free space are admitted.
    pub fn is_full(&self) -> bool {
        self.full
    }

    /// Returns true if old versions should be collected after seconds instead of the usual retention period. That aborts
    /// long transactions on all nodes, so it is done only briefly, and by a follower only after it has deleted data.
    pub fn reclaims_early(&self, now: Time, leads: bool) -> bool {
        (leads && now < self.reclaim_until.0) || now < self.reclaim_until.1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const NOW: Time = Time(1);

    /// Returns the usage of a disk of 96 MiB, which gets a reserve of 12 MiB.
    fn usage(free_mib: u64, reserve_mib: u64) -> DiskUsage {
        let (free_bytes, reserve_bytes) = (free_mib * MIB, reserve_mib * MIB);
        DiskUsage { total_bytes: 96 * MIB, free_bytes, store_bytes: 40 * MIB, log_bytes: 4 * MIB, reserve_bytes }
    }

    #[test]
    fn reserve_grows_with_the_stores_up_to_a_limit() {
        for (total_mib, store_mib, reserve_mib) in
            [(1 << 20, 0, 2), (1 << 20, 50, 50), (1 << 20, 9_000, 512), (8, 3, 1)]
        {
            let (total_bytes, store_bytes) = (total_mib * MIB, store_mib * MIB);
            let usage = DiskUsage { total_bytes, free_bytes: total_bytes / 2, store_bytes, ..DiskUsage::default() };
            assert_eq!(SpacePolicy::default().plan(NOW, usage).reserve_bytes, reserve_mib * MIB);
        }
    }

    #[test]
    fn log_shrinks_first_and_the_reserve_returns_with_hysteresis() {
        let mut policy = SpacePolicy::default();
        let mut step = |free_mib, reserve_mib| {
            let plan = policy.plan(NOW, usage(free_mib, reserve_mib));
            (plan.reserve_bytes / MIB, plan.log_bytes / MIB, policy.is_full())
        };
        assert_eq!(step(40, 12), (12, 16, false));
        assert_eq!(step(4, 12), (12, 0, false));
        assert_eq!(step(2, 12), (0, 0, true));
        assert_eq!(step(17, 0), (0, 0, true));
        assert_eq!(step(18, 0), (12, 0, false));
    }

    #[test]
    fn large_transaction_may_not_make_the_disk_full() {
        let mut policy = SpacePolicy::default();
        policy.plan(NOW, usage(10, 12));
        assert!(policy.admit_large(4 * MIB) && !policy.admit_large(4 * MIB) && policy.admit_large(3 * MIB));
        policy.plan(NOW, usage(3, 12));
        assert!(!policy.is_full() && !policy.admit_large(1));
        policy.plan(NOW, usage(0, 12));
        assert!(policy.is_full() && !policy.admit_large(1));
    }

    #[test]
    fn full_disk_admits_only_commits_that_free_space_and_fit() {
        let mut policy = SpacePolicy::default();
        policy.plan(NOW, usage(4, 12));
        assert!(policy.admit(NOW, MIB, || false));
        assert!(!policy.admit(NOW, 2 * MIB, || false), "the commit before it has taken space since the measurement");
        assert!(!policy.reclaims_early(NOW, true));

        policy.plan(NOW, usage(0, 12));
        assert!(policy.reclaims_early(NOW, true) && !policy.reclaims_early(NOW, false));
        assert!(!policy.admit(NOW, 1, || false) && !policy.admit(NOW, 4 * MIB, || true));
        assert!(policy.admit(NOW, 3 * MIB, || true) && policy.reclaims_early(NOW, false));
        assert!(!policy.reclaims_early(NOW.plus_us(RECLAIM_US), true));
        policy.plan(NOW, usage(0, 0));
        assert!(policy.admit(NOW, SMALL_COMMIT_BYTES, || true));
    }

    #[test]
    fn refused_write_releases_the_reserve_although_space_seems_free() {
        let mut policy = SpacePolicy::default();
        policy.on_no_space(NOW);
        assert_eq!(policy.plan(NOW, usage(40, 12)).reserve_bytes, 0);
        assert_eq!(policy.plan(NOW.plus_us(REFUSAL_MEMORY_US), usage(52, 0)).reserve_bytes, 12 * MIB);
    }
}
