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

use super::scan_batch::ScanBatch;
use crate::codec::{StateKeys, Version, corruption_error, decode_data_suffix, split_version, verify_checksum};
use crate::kv::{Cursor, Direction, Pair, StoreError, View, after_stem, stem};
use crate::request::Timestamp;
use std::ops::Range;
use std::sync::Arc;

/// How many versions of one key a scan steps over before it seeks instead.
const VERSIONS_WALKED_MAX: usize = if cfg!(test) { 2 } else { 16 };
/// A scan reads one key ahead for this many that it has read, up to the limits of a batch.
const KEYS_PER_KEY_READ_AHEAD: usize = if cfg!(test) { 1 } else { 8 };
const BATCH_KEYS_MAX: usize = 64;
const BATCH_BYTES_MAX: usize = 8 << 10;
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
        let (batch, unread, error, key_count, walked) = Default::default();
        MvccScan { view, keys, at, from, to, direction, versions, batch, unread, error, key_count, walked }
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

/// An iterator over the pairs of an [`MvccView`].
pub struct MvccScan<'a> {
    view: &'a dyn View,
    keys: StateKeys,
    at: Timestamp,
    from: Vec<u8>,
    to: Vec<u8>,
    direction: Direction,
    /// `None` once the store's scan has ended or failed.
    versions: Option<Box<dyn Cursor + 'a>>,
    /// While the store's scan goes on, the batch's last key may have more versions.
    batch: ScanBatch,
    /// The batch's finished keys that the scan has not reached. Its position is just before them.
    unread: Range<usize>,
    /// The failure that follows the batch.
    error: Option<StoreError>,
    /// The number of keys finished so far.
    key_count: usize,
    /// The number of the last key's versions that were stepped over since the last seek.
    walked: usize,
}

impl MvccScan<'_> {
    /// Moves to the next visible pair and verifies its checksum. Returns false at the end.
    #[inline]
    pub(crate) fn advance(&mut self) -> Result<bool, StoreError> {
        loop {
            match self.unread.next().map(|at| self.batch.has_value(at)) {
                Some(Ok(true)) => return Ok(true),
                Some(Ok(false)) => {}
                Some(Err(error)) => (self.versions, self.unread, self.error) = (None, 0..0, Some(error)),
                None if self.versions.is_some() => self.read_batch(),
                None => return self.error.take().map_or(Ok(false), Err),
            }
        }
    }

    /// Decodes the key that the scan has advanced to.
    pub(crate) fn key(&self) -> Result<Vec<u8>, StoreError> {
        Ok(decode_version_key(self.keys, self.batch.key(self.unread.start - 1))?.0)
    }

    /// Returns the value that the scan has advanced to.
    #[inline]
    pub(crate) fn value(&self) -> &[u8] {
        self.batch.value(self.unread.start - 1)
    }

    /// Reads ahead in proportion to what was read so far, so that a scan which stops early wastes little.
    #[inline(never)]
    fn read_batch(&mut self) {
        let wanted = (self.key_count / KEYS_PER_KEY_READ_AHEAD).clamp(1, BATCH_KEYS_MAX);
        let is_full = |batch: &ScanBatch| batch.len() > if batch.size_bytes() < BATCH_BYTES_MAX { wanted } else { 1 };
        self.batch.keep_only_last();
        while self.versions.is_some() && !is_full(&self.batch) {
            if let Err(error) = self.read_version() {
                self.batch.pop();
                (self.versions, self.error) = (None, Some(error));
            }
        }
        let finished = self.batch.len() - usize::from(self.versions.is_some());
        self.batch.verify(finished);
        self.unread = 0..finished;
        self.key_count += finished;
    }

    fn read_version(&mut self) -> Result<(), StoreError> {
        let Some(versions) = &mut self.versions else { return Ok(()) };
        let Some((full, stored)) = versions.next_pair()? else {
            self.versions = None;
            return Ok(());
        };
        let Some((_, timestamp)) = self.keys.suffix(full).ok().and_then(split_version) else {
            return Err(corruption_error(full, "not a valid MVCC version key"));
        };
        let visible = (timestamp <= self.at).then_some(stored);
        let Some((_, is_found)) = self.batch.last().filter(|(last, _)| is_same_key(last, full)) else {
            self.batch.push(full, visible);
            self.walked = 1;
            return Ok(());
        };
        if visible.is_some() && (self.direction == Direction::Backward || !is_found) {
            self.batch.pop();
            self.batch.push(full, visible);
        }
        self.walked += 1;
        if self.walked >= VERSIONS_WALKED_MAX { self.seek_past_versions() } else { Ok(()) }
    }

    /// Skips the versions of the batch's last key that can't be the visible one.
    #[cold]
    fn seek_past_versions(&mut self) -> Result<(), StoreError> {
        let Some((full, is_found)) = self.batch.last() else { return Ok(()) };
        self.walked = 0;
        let wanted = self.keys.version_key(&decode_version_key(self.keys, full)?.0, self.at);
        self.versions = Some(match self.direction {
            Direction::Forward => {
                let next = if is_found { after_stem(&wanted) } else { wanted };
                self.view.cursor(&next, &self.to, Direction::Forward)
            }
            Direction::Backward => {
                if let Some((full, stored)) = self.view.version_from(&wanted)? {
                    self.batch.pop();
                    self.batch.push(&full, Some(&stored));
                }
                self.view.cursor(&self.from, stem(&wanted), Direction::Backward)
            }
        });
        Ok(())
    }
}

/// Returns true if two store keys are versions of one key. Adjacent keys mostly differ near their ends.
#[inline]
fn is_same_key(one: &[u8], other: &[u8]) -> bool {
    let (one, other) = (stem(one), stem(other));
    one.last_chunk::<8>() == other.last_chunk::<8>() && one == other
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
    fn scan_reports_a_damaged_value_in_its_turn_and_then_ends() {
        let keys = StateKeys { group: GroupId(1), generation: 1 };
        for (damaged, kept_bytes) in [(0, 5), (1, 2), (77, 5), (199, 0)] {
            let mut batch = WriteBatch::new();
            for key in 0..200 {
                let full = keys.version_key(&[key], Timestamp(1));
                let mut stored = Version::Value(&[key; 300]).stored_under(&full);
                stored.truncate(if key == damaged { kept_bytes } else { usize::MAX });
                batch.put(full, stored);
            }
            let store = MemoryState::new();
            store.write(&batch).unwrap();
            let mvcc = MvccView::new(store.view().unwrap(), keys, Timestamp(1));
            let mut scan = mvcc.scan(b"", &[255], Direction::Forward);
            (0..damaged).for_each(|key| assert_eq!(scan.next(), Some(Ok((vec![key], vec![key; 300])))));
            assert!(matches!(scan.next(), Some(Err(StoreError::Corrupt { .. }))));
            assert_eq!(scan.next(), None);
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
