//! The versions that an MVCC scan has read ahead, one for each key.
//!
//! A version's key and payload lie together, so its checksum takes one pass. Verifying many in a row lets the CPU
//! overlap them.

use crate::codec::{Version, checksummer, corruption_error, split_checksum};
use crate::kv::StoreError;

#[derive(Default)]
pub(super) struct ScanBatch {
    bytes: Vec<u8>,
    entries: Vec<Entry>,
}

#[derive(Clone, Copy)]
struct Entry {
    start: usize,
    key_end: usize,
    end: usize,
    status: Status,
}

#[derive(Clone, Copy, PartialEq)]
enum Status {
    /// The scan can't see this version, so it has no payload here.
    Invisible,
    /// The stored checksum, which has not been found to match.
    Unverified(Option<u32>),
    Verified,
}

impl ScanBatch {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Adds a version. `stored` is `None` if the scan can't see it.
    #[inline]
    pub(super) fn push(&mut self, key: &[u8], stored: Option<&[u8]>) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        let key_end = self.bytes.len();
        let status = stored.map_or(Status::Invisible, |stored| {
            let (sum, payload) = split_checksum(stored).unzip();
            self.bytes.extend_from_slice(payload.unwrap_or_default());
            Status::Unverified(sum)
        });
        self.entries.push(Entry { start, key_end, end: self.bytes.len(), status });
    }

    pub(super) fn pop(&mut self) {
        self.bytes.truncate(self.entries.pop().map_or(0, |last| last.start));
    }

    /// Returns the store key of the last version, and whether the scan can see it.
    #[inline]
    pub(super) fn last(&self) -> Option<(&[u8], bool)> {
        self.entries.last().map(|last| (&self.bytes[last.start..last.key_end], last.status != Status::Invisible))
    }

    pub(super) fn keep_only_last(&mut self) {
        let Some(&Entry { start, key_end, end, status }) = self.entries.last() else { return };
        self.bytes.drain(..start);
        self.entries.clear();
        self.entries.push(Entry { start: 0, key_end: key_end - start, end: end - start, status });
    }

    /// Checks the first `count` versions. [`has_value`](Self::has_value) reports a mismatch.
    pub(super) fn verify(&mut self, count: usize) {
        let checksum = checksummer();
        for entry in &mut self.entries[..count] {
            if entry.status == Status::Unverified(Some(checksum(&self.bytes[entry.start..entry.end]))) {
                entry.status = Status::Verified;
            }
        }
    }

    /// Returns true if a version is visible and is no tombstone.
    #[inline]
    pub(super) fn has_value(&self, at: usize) -> Result<bool, StoreError> {
        let Entry { key_end, end, status, .. } = self.entries[at];
        match status {
            Status::Invisible => Ok(false),
            Status::Unverified(_) => Err(corruption_error(self.key(at), "checksum mismatch")),
            Status::Verified => Ok(Version::decode(self.key(at), &self.bytes[key_end..end])? != Version::Tombstone),
        }
    }

    #[inline]
    pub(super) fn key(&self, at: usize) -> &[u8] {
        &self.bytes[self.entries[at].start..self.entries[at].key_end]
    }

    /// Returns the value of a version that [has one](Self::has_value).
    #[inline]
    pub(super) fn value(&self, at: usize) -> &[u8] {
        &self.bytes[self.entries[at].key_end + Version::TAG_BYTES..self.entries[at].end]
    }
}
