//! Log retention: decides which entries stay in memory, which stay only in the log store, and which are truncated.
//!
//! ```text
//!   truncated | in the log store only     | in memory too
//!   ..........|===========================|=========|==========================|
//!             slowest retained follower   keep      flushed                    last
//! ```
//!
//! A leader retains the log for a follower that receives a snapshot, or that has answered and advanced recently. The
//! disk space that the driver allows bounds this. If the log store can't be read while it is open, the retained entries
//! stay in memory, which bounds it too.

use super::snapshot::SnapshotSenders;
use crate::config::{Config, NodeLimits};
use crate::kv::LogReader;
use crate::raft::Replica;
use crate::rare_branches::RareBranch;
use crate::state::{ApplyTask, LogRead};
use rockpool_base::Time;
use rockpool_proto::{GroupId, LogIndex, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The disk space that a log may take until the driver sets a limit.
const SPACE_BYTES_DEFAULT: usize = 1 << 30;
/// The size of one read of the log store, in appends of the maximum size.
const APPENDS_PER_READ: usize = 4;
/// The interval for truncating evicted entries that are no longer needed, which no flush would trigger on an idle node.
const REVIEW_TICKS: u32 = 20;

pub(super) struct LogRetention {
    /// Reads entries back from the log store, if it supports that.
    pub(super) reader: Option<Arc<dyn LogReader>>,
    /// The disk space that the log may take.
    pub(super) space_bytes: usize,
    /// Each follower's last known position in the log, and when it was first seen there.
    positions: BTreeMap<NodeId, (LogIndex, Time)>,
    ticks: u32,
}

impl Default for LogRetention {
    fn default() -> Self {
        LogRetention { reader: None, space_bytes: SPACE_BYTES_DEFAULT, positions: BTreeMap::new(), ticks: 0 }
    }
}

impl LogRetention {
    /// Returns the last index that may leave memory once the state is flushed up to `flushed`.
    pub(super) fn eviction_point(&self, replica: &Replica, limits: &NodeLimits, flushed: LogIndex) -> LogIndex {
        replica.truncation_point(flushed, limits.log_keep_bytes.min(self.space_bytes / 4), limits.log_keep_entries)
    }

    /// Returns true if the log has reached its limit in memory or on disk, and a flush up to `applied` would shrink it.
    pub(super) fn needs_flush(&self, replica: &Replica, limits: &NodeLimits, applied: LogIndex) -> bool {
        (replica.log_bytes() >= limits.log_bytes_max || replica.stored_log_bytes() > self.space_bytes)
            && self.eviction_point(replica, limits, applied) > replica.evicted_index()
    }

    /// Counts a tick. Returns true if it is time to check whether the evicted entries are still needed.
    pub(super) fn tick(&mut self, replica: &Replica) -> bool {
        self.ticks = (self.ticks + 1) % REVIEW_TICKS;
        self.ticks == 0 && replica.evicted_index() >= replica.first_index()
    }

    /// Returns the index after which followers need the log, if that is before `to` and the entries fit the limits.
    /// Otherwise returns `to`. `heard_within` tells whether a node sent a message in the last so many microseconds.
    pub(super) fn truncation_point(
        &mut self,
        replica: &Replica,
        config: &Config,
        now: Time,
        senders: &SnapshotSenders,
        heard_within: impl Fn(NodeId, u64) -> bool,
        mut to: LogIndex,
    ) -> LogIndex {
        let (limits, silence_us) = (&config.limits, config.timing.follower_silence_us);
        let space_bytes = match self.reader {
            Some(_) => self.space_bytes,
            None => self.space_bytes.min(limits.log_bytes_max / 2),
        };
        let mut retain_after = |index: LogIndex, bytes_max: usize| {
            if index < to && replica.log_bytes_after(index).is_some_and(|bytes| bytes <= bytes_max) {
                to = index;
            }
        };
        // A follower that receives a snapshot needs the entries after it, or it would need another snapshot at once.
        if let Some(index) = senders.lowest_snapshot_index() {
            retain_after(index, space_bytes);
        }
        let (receiving, before) = (senders.followers(), std::mem::take(&mut self.positions));
        for (node, index) in replica.follower_log_positions() {
            let unmoved = before.get(&node).filter(|(known, _)| *known == index && !receiving.contains(&node));
            let since = unmoved.map_or(now, |(_, since)| *since);
            self.positions.insert(node, (index, since));
            if heard_within(node, silence_us) && now.since_us(since) < silence_us {
                retain_after(index, limits.log_lag_bytes_max.min(space_bytes));
            }
        }
        to
    }

    /// Returns tasks that read the evicted entries which followers need next.
    pub(super) fn read_tasks(&self, replica: &mut Replica, limits: &NodeLimits, group: GroupId) -> Vec<ApplyTask> {
        let Some(reader) = &self.reader else { return Vec::new() };
        let bytes_max = APPENDS_PER_READ.saturating_mul(limits.append_bytes_max as usize);
        let task = |(to, indexes)| {
            RareBranch::LogReadBack.reached();
            ApplyTask::read_log(group, LogRead { reader: Arc::clone(reader), to, indexes, bytes_max })
        };
        replica.next_log_reads().into_iter().map(task).collect()
    }
}
