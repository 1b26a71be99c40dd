//! Joins the commits that a leader proposes together into one log entry.
//!
//! Concatenated log records are one record with all their commands, so this is no new format. The leader treats a
//! commit as proposed once it is in the open batch. So the batch is closed before anything that appends to the log or
//! may end the leadership, and it takes only what raft-rs is sure to accept.

use super::{ProposeError, Replica, convert};
use crate::rare_branches::RareBranch;
use crate::status::Role;
use bytes::Bytes;
use rockpool_proto::LogIndex;

/// The size up to which commits share an entry. A larger one saves no more, and delays its first commit.
const BATCH_BYTES_MAX: u64 = 256 << 10;

impl Replica {
    /// Proposes a log record that may share its entry with those proposed just before and after it.
    pub(crate) fn propose_in_batch(&mut self, record: Bytes) -> Result<(), ProposeError> {
        if !self.batch_takes(record.len()) {
            self.close_batch();
        }
        if !self.batch_takes(record.len()) {
            return self.propose(record).map(drop);
        }
        if self.batch.is_empty() {
            self.batch = record.into();
        } else {
            RareBranch::EntryShared.reached();
            self.batch.extend_from_slice(&record);
        }
        Ok(())
    }

    fn batch_takes(&self, record_bytes: usize) -> bool {
        let bytes = (self.batch.len() + record_bytes) as u64;
        self.role() == Role::Leader
            && self.is_member(self.node)
            && !self.is_transferring_leadership()
            && !self.log_is_full()
            && bytes <= self.append_bytes_max.min(BATCH_BYTES_MAX)
            && bytes + self.raw.raft.uncommitted_size() as u64 <= self.uncommitted_bytes_max
    }

    /// Appends the open batch to the log, if there is one.
    pub(super) fn close_batch(&mut self) {
        let data = std::mem::take(&mut self.batch);
        if data.is_empty() || self.role() != Role::Leader {
            return;
        }
        if self.raw.propose(convert::entry_checksum(&data), data).is_err() {
            // Only the end of a leadership may lose proposals.
            let term = self.raw.raft.term;
            self.raw.raft.become_follower(term, ::raft::INVALID_ID);
        }
    }

    /// Returns the index of the last entry that has been proposed, which may be the open batch.
    pub(crate) fn last_proposed_index(&self) -> LogIndex {
        LogIndex(self.last_index().0 + u64::from(!self.batch.is_empty()))
    }
}
