//! MVCC reads at a timestamp.
//!
//! A version is stored under its key followed by the inverted commit timestamp, so a key's versions are adjacent,
//! newest first. A read returns, for each key, the newest version at or before the read timestamp.
//!
//! ```text
//!   a@7 = x      read at 8: a=x c=z        forward: take the first visible version, skip the rest
//!   a@3 = y      read at 5: a=y b=q c=z    backward: versions come oldest first, take the last visible one
//!   b@8 deleted
//!   b@4 = q
//!   c@1 = z
//! ```
//!
//! A hot key can have thousands of versions between garbage collections. A scan steps over the first few, which is
//! cheaper than a seek, and then seeks to the next key.

use crate::codec::{StateKeys, Version, corruption_error, decode_data_suffix, split_version, verify_checksum};
use crate::kv::{Cursor, Direction, Pair, StoreError, View, after_stem, stem};
use crate::request::Timestamp;
use std::sync::Arc;

/// How many versions of one key a scan steps over before it seeks instead.
const VERSIONS_WALKED_MAX: usize = if cfg!(test) { 2 } else { 16 };
/// How much of a range a size estimate reads if the store's files hold less than this of it.
const ESTIMATE_READ_BYTES_MAX: u64 = 64 << 10;

/// A read-only view of a group's keys as of a timestamp.
#[derive(Clone)]
pub struct MvccView {
    view: Arc<dyn View>,
    keys: StateKeys,
    at: Timestamp,
}

impl MvccView {
    pub(crate) fn new(view: Arc<dyn View>, keys: StateKeys, at: Timestamp) -> Self {
        MvccView { view, keys, at }
    }

    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let Some((full, mut stored)) = self.view.version_from(&self.keys.version_key(key, self.at))? else {
            return Ok(None);
        };
        let Some(value_bytes) = decode_version_value(&full, &stored)?.map(<[u8]>::len) else { return Ok(None) };
        stored.drain(..stored.len() - value_bytes);
        Ok(Some(stored))
    }

    /// Estimates the stored size of all versions with `start <= key < end`, at a cost that does not depend on it.
    pub(crate) fn estimate_bytes(&self, start: &[u8], end: &[u8]) -> Result<u64, StoreError> {
        let (from, to) = (self.keys.versions_start(start), self.keys.versions_start(end));
        let in_files = self.view.file_bytes(&from, &to);
        if in_files >= ESTIMATE_READ_BYTES_MAX {
            return Ok(in_files);
        }
        // File indexes know nothing of unflushed pairs, and are too coarse for a small range.
        let mut read = 0;
        for pair in self.view.scan_once(&from, &to) {
            let (key, value) = pair?;
            read += (key.len() + value.len()) as u64;
            if read >= ESTIMATE_READ_BYTES_MAX {
                break;
            }
        }
        Ok(read)
    }

    /// Returns the underlying store view.
    pub(crate) fn store_view(&self) -> Arc<dyn View> {
        self.view.clone()
    }

    /// Iterates lazily over the pairs with `start <= key < end`.
    pub fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> MvccScan<'a> {
        let (from, to) = (self.keys.versions_start(start), self.keys.versions_start(end));
        let versions = (start < end).then(|| self.view.cursor(&from, &to, direction));
        let (view, keys, at) = (&*self.view, self.keys, self.at);
        let (current, finished) = Default::default();
        MvccScan { view, keys, at, from, to, direction, versions, current, finished, value_bytes: 0 }
    }

    /// Returns the first key with `start <= key < end`, in scan order, that has any version, visible or not.
    pub(crate) fn first_stored_key(
        &self,
        start: &[u8],
        end: &[u8],
        direction: Direction,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        let (from, to) = (self.keys.versions_start(start), self.keys.versions_start(end));
        let Some((full, stored)) = self.view.scan(&from, &to, direction).next().transpose()? else { return Ok(None) };
        verify_checksum(&full, &stored)?;
        Ok(Some(decode_version_key(self.keys, &full)?.0))
    }
}

/// Decodes a version's store key into the user key and timestamp.
pub(super) fn decode_version_key(keys: StateKeys, full: &[u8]) -> Result<(Vec<u8>, Timestamp), StoreError> {
    keys.suffix(full).and_then(decode_data_suffix).map_err(|error| corruption_error(full, &error.to_string()))
}

fn decode_version_value<'a>(full_key: &[u8], value: &'a [u8]) -> Result<Option<&'a [u8]>, StoreError> {
    Ok(match Version::decode(full_key, verify_checksum(full_key, value)?)? {
        Version::Value(value) => Some(value),
        Version::Tombstone => None,
    })
}

/// What a scan has seen of one key's versions. The buffers are reused for later keys.
#[derive(Default)]
struct KeyVersions {
    /// The store key of the visible version, or of any version while none is found.
    full: Vec<u8>,
    /// The stored value of the visible version.
    stored: Vec<u8>,
    is_found: bool,
    /// The number of versions stepped over since the last seek.
    walked: usize,
}

/// An iterator over the pairs of an [`MvccView`].
pub struct MvccScan<'a> {
    view: &'a dyn View,
    keys: StateKeys,
    at: Timestamp,
    from: Vec<u8>,
    to: Vec<u8>,
    direction: Direction,
    /// `None` once the scan has ended or failed.
    versions: Option<Box<dyn Cursor + 'a>>,
    current: KeyVersions,
    /// The key before `current`, all of whose versions have been seen. The scan's position is here.
    finished: KeyVersions,
    /// The length of the value, which is the end of `finished.stored`.
    value_bytes: usize,
}

impl MvccScan<'_> {
    /// Moves to the next visible pair and verifies its checksum. Returns false at the end.
    pub(crate) fn advance(&mut self) -> Result<bool, StoreError> {
        self.find_visible_pair().inspect_err(|_| self.versions = None)
    }

    /// Decodes the key that the scan has advanced to.
    pub(crate) fn key(&self) -> Result<Vec<u8>, StoreError> {
        Ok(decode_version_key(self.keys, &self.finished.full)?.0)
    }

    /// Returns the value that the scan has advanced to.
    pub(crate) fn value(&self) -> &[u8] {
        &self.finished.stored[self.finished.stored.len() - self.value_bytes..]
    }

    fn find_visible_pair(&mut self) -> Result<bool, StoreError> {
        while self.versions.is_some() {
            if self.read_version()?
                && self.finished.is_found
                && let Some(value) = decode_version_value(&self.finished.full, &self.finished.stored)?
            {
                self.value_bytes = value.len();
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads one version. Returns true if that finishes a key.
    fn read_version(&mut self) -> Result<bool, StoreError> {
        let Some(versions) = &mut self.versions else { return Ok(false) };
        let Some((full, stored)) = versions.next_pair()? else {
            std::mem::swap(&mut self.current, &mut self.finished);
            self.versions = None;
            return Ok(true);
        };
        let Some((_, timestamp)) = self.keys.suffix(full).ok().and_then(split_version) else {
            return Err(corruption_error(full, "not a valid MVCC version key"));
        };
        let current = &mut self.current;
        let is_next_key = stem(full) != stem(&current.full);
        if is_next_key {
            std::mem::swap(current, &mut self.finished);
            (current.is_found, current.walked) = (false, 0);
        }
        let is_visible = timestamp <= self.at && (self.direction == Direction::Backward || !current.is_found);
        if is_next_key || is_visible {
            current.full.clear();
            current.full.extend_from_slice(full);
        }
        if is_visible {
            current.stored.clear();
            current.stored.extend_from_slice(stored);
            current.is_found = true;
        }
        current.walked += 1;
        if current.walked >= VERSIONS_WALKED_MAX {
            self.seek_past_versions()?;
        }
        Ok(is_next_key)
    }

    /// Skips the versions of the current key that can't be the visible one.
    #[cold]
    fn seek_past_versions(&mut self) -> Result<(), StoreError> {
        let current = &mut self.current;
        current.walked = 0;
        let wanted = self.keys.version_key(&decode_version_key(self.keys, &current.full)?.0, self.at);
        self.versions = Some(match self.direction {
            Direction::Forward => {
                let next = if current.is_found { after_stem(&wanted) } else { wanted };
                self.view.cursor(&next, &self.to, Direction::Forward)
            }
            Direction::Backward => {
                if let Some((full, stored)) = self.view.version_from(&wanted)? {
                    (current.full, current.stored, current.is_found) = (full, stored, true);
                }
                self.view.cursor(&self.from, stem(&wanted), Direction::Backward)
            }
        });
        Ok(())
    }
}

impl Iterator for MvccScan<'_> {
    type Item = Result<Pair, StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.advance() {
            Ok(true) => Some(self.key().map(|key| (key, self.value().to_vec()))),
            Ok(false) => None,
            Err(error) => Some(Err(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::add_checksum;
    use crate::kv::{MemoryState, Scan, StateStore, WriteBatch};
    use rockpool_proto::GroupId;
    use std::sync::atomic::{AtomicUsize, Ordering};

    /// A view that counts the pairs scanned.
    struct CountingView {
        view: Arc<dyn View>,
        read: AtomicUsize,
    }

    impl View for CountingView {
        fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
            self.view.get(key)
        }

        fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Scan<'a> {
            let pairs = self.view.scan(start, end, direction);
            Box::new(pairs.inspect(|_| {
                self.read.fetch_add(1, Ordering::Relaxed);
            }))
        }
    }

    #[test]
    fn scan_skips_most_versions_of_a_hot_key() {
        let keys = StateKeys { group: GroupId(1), generation: 1 };
        let mut batch = WriteBatch::new();
        let mut put = |key: &str, at: u64| {
            let full = keys.version_key(key.as_bytes(), Timestamp(at));
            let value = add_checksum(&full, &Version::Value(&at.to_be_bytes()).encode());
            batch.put(full, value);
        };
        put("a", 1);
        (1..=10_000).for_each(|at| put("hot", at));
        put("hotter", 3);
        put("z", 2);
        let store = MemoryState::new();
        store.write(&batch).unwrap();
        for at in [1, 2, 3, 17, 5_000, 9_999, 10_000, 20_000] {
            let counted = Arc::new(CountingView { view: store.view().unwrap(), read: AtomicUsize::new(0) });
            let mvcc = MvccView::new(counted.clone(), keys, Timestamp(at));
            let value = |at: u64| at.to_be_bytes().to_vec();
            let mut expected = vec![(b"a".to_vec(), value(1)), (b"hot".to_vec(), value(at.min(10_000)))];
            expected.extend((at >= 3).then(|| (b"hotter".to_vec(), value(3))));
            expected.extend((at >= 2).then(|| (b"z".to_vec(), value(2))));
            let forward: Vec<Pair> = mvcc.scan(b"", b"zz", Direction::Forward).map(Result::unwrap).collect();
            assert_eq!(forward, expected, "at {at}");
            let backward: Vec<Pair> = mvcc.scan(b"", b"zz", Direction::Backward).map(Result::unwrap).collect();
            assert!(backward.iter().rev().eq(&expected), "at {at}: {backward:?}");
            let read = counted.read.load(Ordering::Relaxed);
            assert!(read < 100, "at {at}: {read} of 20,006 versions were read");
        }
    }
}
