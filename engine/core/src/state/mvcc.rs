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

use crate::codec::{StateKeys, Version, corruption_error, decode_data_suffix, verify_checksum};
use crate::kv::{Direction, Pair, Scan, StoreError, View};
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
        let versions: Scan<'a> =
            if start < end { self.view.scan(&from, &to, direction) } else { Box::new(std::iter::empty()) };
        let (view, keys, at) = (&*self.view, self.keys, self.at);
        MvccScan { view, keys, at, from, to, direction, versions, current: None, ended: false }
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

/// The scan's state for the current user key.
struct CurrentKey {
    key: Vec<u8>,
    /// The current key's visible MVCC version found so far, as store key and stored value.
    found: Option<Pair>,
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
    versions: Scan<'a>,
    current: Option<CurrentKey>,
    ended: bool,
}

impl MvccScan<'_> {
    /// Returns a key's visible pair, if any, once all its versions have been seen.
    fn visible_pair(current: Option<CurrentKey>) -> Result<Option<Pair>, StoreError> {
        let Some(CurrentKey { key, found: Some((full, stored)), .. }) = current else { return Ok(None) };
        Ok(decode_version_value(&full, &stored)?.map(|value| (key, value.to_vec())))
    }

    /// Counts a version of the current key, and seeks past the rest if there are many.
    fn count_version_or_seek(&mut self) -> Result<(), StoreError> {
        let Some(current) = self.current.as_mut() else { return Ok(()) };
        current.walked += 1;
        if current.walked < VERSIONS_WALKED_MAX {
            return Ok(());
        }
        current.walked = 0;
        let wanted = self.keys.version_key(&current.key, self.at);
        let after = self.keys.versions_end(&current.key);
        match self.direction {
            Direction::Forward => {
                let next = if current.found.is_some() { &after } else { &wanted };
                self.versions = self.view.scan(next, &self.to, Direction::Forward);
            }
            Direction::Backward => {
                current.found = self.view.version_from(&wanted)?;
                self.versions =
                    self.view.scan(&self.from, &self.keys.versions_start(&current.key), Direction::Backward);
            }
        }
        Ok(())
    }

    fn step(&mut self) -> Result<Option<Pair>, StoreError> {
        loop {
            let Some(version) = self.versions.next() else {
                self.ended = true;
                return Self::visible_pair(self.current.take());
            };
            let (full, stored) = version?;
            let (key, timestamp) = decode_version_key(self.keys, &full)?;
            let before = match &self.current {
                Some(current) if current.key == key => None,
                _ => self.current.replace(CurrentKey { key, found: None, walked: 0 }),
            };
            if let Some(current) = self.current.as_mut()
                && timestamp <= self.at
                && (self.direction == Direction::Backward || current.found.is_none())
            {
                current.found = Some((full, stored));
            }
            self.count_version_or_seek()?;
            if let Some(pair) = Self::visible_pair(before)? {
                return Ok(Some(pair));
            }
        }
    }
}

impl Iterator for MvccScan<'_> {
    type Item = Result<Pair, StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        match self.step() {
            Ok(pair) => pair.map(Ok),
            Err(error) => {
                self.ended = true;
                self.current = None;
                Some(Err(error))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::add_checksum;
    use crate::kv::{MemoryState, StateStore, WriteBatch};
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
