//! A sparse index from log entries to the sectors that hold them, and the reader that uses it.

use super::change::decode_changes;
use super::file::{read_sectors, segment_path};
use super::sector::{SECTOR_BYTES, Sectors};
use crate::error::{corrupt, io_error};
use rockpool_engine::kv::{LogEntry, LogReader, StoreError};
use rockpool_proto::{GroupId, LogIndex};
use std::collections::{BTreeMap, VecDeque};
use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The size from which an extent takes no further writes. An extent is always read whole.
const EXTENT_SECTORS: usize = (1 << 20) / SECTOR_BYTES;

/// Consecutive entries of a group, and the consecutive writes that contain them.
#[derive(Clone, Debug)]
pub(super) struct Extent {
    pub(super) first: LogIndex,
    pub(super) last: LogIndex,
    pub(super) segment: u64,
    pub(super) sectors: Range<usize>,
}

/// Each group's extents, in log order.
#[derive(Debug, Default)]
pub(super) struct EntryIndex(BTreeMap<GroupId, VecDeque<Extent>>);

impl EntryIndex {
    /// Records a write, whose entries replace everything from their first index onwards.
    pub(super) fn record(&mut self, group: GroupId, written: Extent) {
        let extents = self.0.entry(group).or_default();
        while extents.pop_back_if(|extent| extent.first >= written.first).is_some() {}
        if let Some(before) = extents.back_mut() {
            before.last = before.last.min(LogIndex(written.first.0 - 1));
            let fits = written.sectors.end.saturating_sub(before.sectors.start) <= EXTENT_SECTORS;
            // A large write that holds several batches is still one extent, or it would be read once for each.
            let joins = before.segment == written.segment && (fits || before.sectors.end == written.sectors.end);
            if joins && before.last.next() == written.first {
                (before.last, before.sectors.end) = (written.last, written.sectors.end);
                return;
            }
        }
        extents.push_back(written);
    }

    pub(super) fn drop_segments_before(&mut self, number: u64) {
        for extents in self.0.values_mut() {
            while extents.pop_front_if(|extent| extent.segment < number).is_some() {}
        }
    }

    fn find(&self, group: GroupId, index: LogIndex) -> Option<Extent> {
        let extents = self.0.get(&group)?;
        let extent = extents.get(extents.partition_point(|extent| extent.last < index))?;
        (extent.first <= index).then(|| extent.clone())
    }
}

/// Reads entries back from the segments of an open log.
#[derive(Debug)]
pub(super) struct SegmentReader {
    folder: PathBuf,
    /// The stamp of segment 0.
    salt: u64,
    index: Mutex<EntryIndex>,
    /// The segments before this one may have damaged sectors. They must not be recycled, since such a sector at the end
    /// of the log would look like a damaged write.
    pub(super) sound_from: AtomicU64,
}

impl SegmentReader {
    pub(super) fn new(folder: PathBuf, salt: u64, index: EntryIndex, sound_from: u64) -> Self {
        SegmentReader { folder, salt, index: Mutex::new(index), sound_from: sound_from.into() }
    }

    pub(super) fn index(&self) -> MutexGuard<'_, EntryIndex> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a group's entries in an extent, and possibly some before and after.
    fn read_extent(&self, group: GroupId, extent: &Extent) -> Result<Vec<LogEntry>, StoreError> {
        let path = segment_path(&self.folder, extent.segment);
        let damaged = |what: &str| corrupt(format!("{}: {what}", path.display()));
        let bytes = read_sectors(&path, extent.sectors.clone()).map_err(|error| io_error(&path, &error))?;
        let sectors =
            Sectors { stamp: self.salt.wrapping_add(extent.segment), first: extent.sectors.start, bytes: &bytes };
        let scan = sectors.scan(extent.sectors.start).map_err(|damage| damaged(&damage.what))?;
        if scan.end != extent.sectors.end {
            return Err(damaged(&format!("the write at byte {} is missing", scan.end * SECTOR_BYTES)));
        }
        let mut entries: Vec<LogEntry> = Vec::new();
        for write in scan.writes {
            let changes = decode_changes(write).ok_or_else(|| damaged("a write is malformed"))?;
            for entry in
                changes.into_iter().filter(|change| change.image.group == group).flat_map(|it| it.image.entries)
            {
                while entries.pop_if(|replaced| replaced.index >= entry.index).is_some() {}
                entries.push(entry);
            }
        }
        Ok(entries)
    }
}

impl LogReader for SegmentReader {
    fn read(
        &self,
        group: GroupId,
        indexes: RangeInclusive<LogIndex>,
        bytes_max: usize,
    ) -> Result<Vec<LogEntry>, StoreError> {
        let (mut entries, mut next, mut bytes) = (Vec::new(), *indexes.start(), 0);
        while next <= *indexes.end() && (bytes < bytes_max || entries.is_empty()) {
            let missing = || corrupt(format!("{}: entry {next} of {group} is not in the log", self.folder.display()));
            let extent = self.index().find(group, next).ok_or_else(missing)?;
            let read = self.read_extent(group, &extent).inspect_err(|_| {
                self.sound_from.fetch_max(extent.segment + 1, Ordering::Relaxed);
            })?;
            let wanted = next..=extent.last.min(*indexes.end());
            entries.extend(read.into_iter().filter(|entry| wanted.contains(&entry.index)));
            bytes += extent.sectors.len() * SECTOR_BYTES;
            next = wanted.end().next();
        }
        Ok(entries)
    }
}
