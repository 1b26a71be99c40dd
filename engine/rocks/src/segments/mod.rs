//! The Raft log store: preallocated segment files, so that a commit is one write and one sync with no change of file
//! size.
//!
//! ```text
//!   head                    lists the live segments: 7 to 8
//!   000000000005.segment    truncated; waiting to be recycled under a new number
//!   000000000007.segment    | header | write | write | write | write |
//!   000000000008.segment    | header | write | write | zeros, or recycled data ...
//!   000000000009.segment    preallocated by a background thread
//! ```
//!
//! Each [`LogStore::write`] is one write here, and is atomic across a crash. If the next segment is not ready, or a
//! write is larger than a segment, the file grows instead, which is slower but equally safe. A failed write changes
//! nothing and may be retried.

mod change;
mod file;
mod head;
mod index;
mod load;
mod preallocator;
mod salvage;
mod sector;

use crate::disk::file_bytes_max;
use crate::error::{corrupt, io_error};
use change::{LogMetadata, SegmentIndexes, record_last_index};
use file::{SegmentFile, segment_numbers, segment_path};
use head::{HEAD_FILE, HEAD_TEMP_FILE, Head};
use index::{Extent, SegmentReader};
use load::{LoadedLog, encode_header, load_segments};
use preallocator::{Preallocator, SEGMENT_BYTES_MIN};
use rockpool_engine::kv::{LogBatch, LogImage, LogReader, LogStore, StoreError};
use rockpool_proto::GroupId;
use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub use load::FlushedState;

pub(crate) use file::sync_folder;
pub(crate) use salvage::salvage_segments;

/// The maximum size of a segment, unless a write outgrows it.
const SEGMENT_BYTES_MAX: usize = 8 << 20;

/// The Raft logs of a node's groups, in segment files. The caller must ensure that a folder is opened only once at a
/// time.
pub struct SegmentLog {
    folder: PathBuf,
    head: Head,
    head_file: File,
    /// True if the `head` file may be out of date. It must be rewritten before the next append.
    head_is_behind: bool,
    newest: SegmentFile,
    /// Each group's highest log index in each live segment, oldest segment first.
    reaches: VecDeque<SegmentIndexes>,
    /// The oldest segment not yet released for recycling.
    held_from: u64,
    spares: Preallocator,
    segment_bytes_max: usize,
    reader: Arc<SegmentReader>,
    groups: BTreeMap<GroupId, LogMetadata>,
    /// The encoded write in progress. This buffer and `staged` are fields to reuse their allocations.
    write: Vec<u8>,
    staged: Vec<(GroupId, LogMetadata)>,
    /// The logs read during `open`, cached for the first `load`.
    opened: Option<Vec<LogImage>>,
    /// The damage that `open_after` skipped and repaired.
    repaired: Option<StoreError>,
}

impl SegmentLog {
    /// Opens or creates the store in `folder`, and verifies all of it.
    pub fn open(folder: &Path) -> Result<Self, StoreError> {
        Self::open_after(folder, &FlushedState::default())
    }

    /// Opens or creates the store in `folder`, and verifies the part that the state needs. Truncates the log before that
    /// part if it is long or damaged, so the caller must have checked that this log and the state belong together.
    pub fn open_after(folder: &Path, flushed: &FlushedState) -> Result<Self, StoreError> {
        let failed = |error| io_error(folder, &error);
        if !Self::exists_in(folder)? {
            Self::create(folder, &[])?;
        }
        let head = Head::read(folder)?;
        let loaded = load_segments(folder, &head, flushed)?;
        let newest = loaded.open_newest(folder, &head)?;
        let LoadedLog { images, reaches, index, first, damage, .. } = loaded;
        sync_folder(folder).map_err(failed)?;
        let spares = Preallocator::start(folder.to_owned()).map_err(failed)?;
        let numbers = segment_numbers(folder).map_err(failed)?;
        numbers.into_iter().filter(|number| *number < head.first).for_each(|old| spares.retire_segment(old, false));
        let sound_from = if damage.is_some() { head.last + 1 } else { first };
        let mut log = SegmentLog {
            folder: folder.to_owned(),
            head,
            head_file: File::options().read(true).write(true).open(folder.join(HEAD_FILE)).map_err(failed)?,
            head_is_behind: false,
            newest,
            reaches,
            held_from: head.first,
            spares,
            segment_bytes_max: file_bytes_max(folder).min(SEGMENT_BYTES_MAX),
            reader: Arc::new(SegmentReader::new(folder.to_owned(), head.segment_stamp(0), index, sound_from)),
            groups: images.iter().map(|image| (image.group, LogMetadata::from_image(image))).collect(),
            write: Vec::new(),
            staged: Vec::new(),
            opened: None,
            repaired: damage,
        };
        if log.repaired.is_some() {
            log.copy_to_new_segment(&images)?;
        } else if first > head.first {
            let truncation = |image: &LogImage| LogBatch { entries: Vec::new(), ..batch_of(image) };
            log.write(&images.iter().map(truncation).collect::<Vec<_>>())?;
        }
        log.opened = Some(images);
        Ok(log)
    }

    /// Returns the damage that was found and repaired when the store was opened.
    pub fn repaired_damage(&self) -> Option<&StoreError> {
        self.repaired.as_ref()
    }

    /// Reads and checks the log in `folder` without changing a file.
    pub(crate) fn read(folder: &Path, flushed: &FlushedState) -> Result<Vec<LogImage>, StoreError> {
        Ok(load_segments(folder, &Head::read(folder)?, flushed)?.images)
    }

    /// Writes the logs again into a new segment, and then drops all others. After a crash in between, the next start finds
    /// the same damage.
    fn copy_to_new_segment(&mut self, images: &[LogImage]) -> Result<(), StoreError> {
        let (folder, number) = (self.folder.clone(), self.head.last + 1);
        let failed = |error| io_error(&folder, &error);
        let stamp = self.head.segment_stamp(number);
        let next = preallocator::prepare_segment_file(&folder, number, None, stamp, SEGMENT_BYTES_MIN);
        self.switch_segment(next.map_err(failed)?).map_err(failed)?;
        self.write(&images.iter().map(batch_of).collect::<Vec<_>>())?;
        self.reaches.drain(..self.reaches.len() - 1);
        (self.head.first, self.head_is_behind) = (self.head.last, true);
        self.save_head().map_err(failed)
    }

    /// Returns true if `folder` contains a fully created segment log.
    pub(crate) fn exists_in(folder: &Path) -> Result<bool, StoreError> {
        let failed = |error| io_error(folder, &error);
        let exists = |path: &Path| path.try_exists().map_err(failed);
        if exists(&folder.join(HEAD_FILE))? {
            return Ok(true);
        }
        if exists(folder)?
            && !exists(&folder.join(HEAD_TEMP_FILE))?
            && !segment_numbers(folder).map_err(failed)?.is_empty()
        {
            return Err(corrupt(format!("{}: the file is missing", folder.join(HEAD_FILE).display())));
        }
        Ok(false)
    }

    /// Creates a log with each Raft group's entries and hard state from `images`. Renaming the head file commits it atomically.
    pub(crate) fn create(folder: &Path, images: &[LogImage]) -> Result<(), StoreError> {
        let create = || {
            fs::create_dir_all(folder)?;
            sync_folder(&folder.join(".."))?;
            let head_file = File::create(folder.join(HEAD_TEMP_FILE))?;
            sync_folder(folder)?;
            let head = Head { salt: RandomState::new().hash_one(folder), first: 1, last: 1, end: 0 };
            let path = segment_path(folder, head.first);
            // Truncate any file left by an earlier attempt.
            File::create(&path)?;
            let mut segment = SegmentFile::preallocate(path, head.segment_stamp(head.first), SEGMENT_BYTES_MIN)?;
            segment.append(&encode_header(0, segment.size_bytes, &BTreeMap::new()))?;
            for image in images {
                let mut write = Vec::new();
                LogMetadata::from_image(image).encode_change_record(image.group, &image.entries, &mut write);
                segment.append(&write)?;
            }
            Head { end: segment.end as u64, ..head }.write(&head_file)?;
            sync_folder(folder)?;
            fs::rename(folder.join(HEAD_TEMP_FILE), folder.join(HEAD_FILE))
        };
        create().map_err(|error| io_error(folder, &error))
    }

    /// Validates the batches and encodes them into one write.
    fn stage_batches(&mut self, batches: &[LogBatch]) -> Result<(), StoreError> {
        self.write.clear();
        self.staged.clear();
        for batch in batches.iter().filter(|batch| !batch.is_empty()) {
            let staged = self.staged.iter().rfind(|(group, _)| *group == batch.group).map(|(_, outline)| outline);
            let mut outline = staged.or(self.groups.get(&batch.group)).cloned().unwrap_or_default();
            outline.apply_batch(batch)?;
            outline.encode_change_record(batch.group, &batch.entries, &mut self.write);
            self.staged.push((batch.group, outline));
        }
        Ok(())
    }

    /// Makes the staged write durable, and returns its first sector.
    fn append_staged_write(&mut self) -> io::Result<usize> {
        self.save_head()?;
        let (used, size) = (self.newest.used_bytes_after(self.write.len()), self.newest.size_bytes);
        if used > size / 2 {
            let next = self.head.last + 1;
            self.spares.request_segment(next, self.head.segment_stamp(next), (2 * size).min(self.segment_bytes_max));
        }
        // Rather than wait for the next segment to be preallocated, let the current file grow to twice its size.
        if used > size
            && let Some(next) = self.spares.take_segment(self.newest.used_bytes_after(0) > 2 * size)
        {
            self.switch_segment(next)?;
        }
        let start = self.newest.end;
        self.newest.append(&self.write)?;
        // Record the new end, so that the loss of this write is not taken for a crash before it. Any earlier end is also
        // a valid lower bound, so the record needs no sync, and a failure is harmless.
        let _ = Head { end: self.newest.end as u64, ..self.head }.write_without_sync(&self.head_file);
        Ok(start)
    }

    fn switch_segment(&mut self, mut next: SegmentFile) -> io::Result<()> {
        self.newest.zero_torn_write()?;
        next.append(&encode_header(self.newest.end, next.size_bytes, &self.groups))?;
        self.newest = next;
        self.reaches.push_back(SegmentIndexes::new());
        self.head.last += 1;
        self.head_is_behind = true;
        self.save_head()
    }

    /// Removes the oldest segments from the `head` file's list, as long as all their entries are truncated.
    fn drop_truncated_segments(&mut self) {
        let is_cut =
            |reach: &mut SegmentIndexes| reach.iter().all(|(group, last)| *last <= self.groups[group].truncated_to.0);
        while self.head.first < self.head.last && self.reaches.pop_front_if(is_cut).is_some() {
            self.head.first += 1;
            self.head_is_behind = true;
        }
        // The log batches are already durable, so ignore a failure to save the `head` file. The next write retries and
        // reports it.
        let _ = self.save_head();
    }

    fn save_head(&mut self) -> io::Result<()> {
        if self.head_is_behind {
            self.head.end = self.newest.end as u64;
            self.head.write(&self.head_file)?;
            self.head_is_behind = false;
            self.reader.index().drop_segments_before(self.head.first);
            let sound_from = self.reader.sound_from.load(Ordering::Relaxed);
            (self.held_from..self.head.first).for_each(|old| self.spares.retire_segment(old, old >= sound_from));
            self.held_from = self.head.first;
        }
        Ok(())
    }
}

/// Returns a batch that writes a whole log.
fn batch_of(image: &LogImage) -> LogBatch {
    let LogImage { group, identity, hard_state, truncated_to, ref entries } = *image;
    LogBatch {
        group,
        identity,
        hard_state: Some(hard_state),
        entries: entries.clone(),
        truncate_to: Some(truncated_to),
    }
}

impl LogStore for SegmentLog {
    fn load(&mut self) -> Result<Vec<LogImage>, StoreError> {
        if let Some(images) = self.opened.take() {
            return Ok(images);
        }
        Ok(load_segments(&self.folder, &self.head, &FlushedState::default())?.images)
    }

    fn write(&mut self, batches: &[LogBatch]) -> Result<(), StoreError> {
        self.opened = None;
        self.stage_batches(batches)?;
        if self.write.is_empty() {
            return Ok(());
        }
        let start = self.append_staged_write().map_err(|error| io_error(&self.folder, &error))?;
        self.groups.extend(self.staged.drain(..));
        for batch in batches {
            if let (Some(first), Some(last), Some(reach)) =
                (batch.entries.first(), batch.entries.last(), self.reaches.back_mut())
            {
                record_last_index(reach, batch.group, last.index);
                let (segment, sectors) = (self.head.last, start..self.newest.end);
                self.reader
                    .index()
                    .record(batch.group, Extent { first: first.index, last: last.index, segment, sectors });
            }
        }
        if batches.iter().any(|batch| batch.truncate_to.is_some()) {
            self.drop_truncated_segments();
        }
        Ok(())
    }

    fn reader(&self) -> Option<Arc<dyn LogReader>> {
        Some(self.reader.clone())
    }
}

impl Drop for SegmentLog {
    fn drop(&mut self) {
        // Record where the log ends. If that fails, the folder is in the same state as after a crash.
        self.head_is_behind |= self.head.end != self.newest.end as u64;
        let _ = self.save_head();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rockpool_engine::kv::{EntryKind, LogEntry};
    use rockpool_proto::{LogIndex, Term};

    fn batch(index: u64, bytes: usize) -> LogBatch {
        let (data, context) = (vec![7; bytes].into(), Default::default());
        let entry = LogEntry { index: LogIndex(index), term: Term(1), kind: EntryKind::Normal, data, context };
        LogBatch { entries: vec![entry], ..LogBatch::new(GroupId(1)) }
    }

    /// Like a failing disk, `/dev/null` accepts a write, loses it and fails the sync. A second sync of the real file then
    /// succeeds, so the retry must write the data again.
    #[test]
    fn data_is_written_again_after_a_failed_sync() {
        let files: [fn(&mut SegmentLog) -> &mut File; 2] = [|log| &mut log.newest.file, |log| &mut log.head_file];
        for file in files {
            let folder = tempfile::tempdir().unwrap();
            let mut log = SegmentLog::open(folder.path()).unwrap();
            log.write(&[batch(1, 10)]).unwrap();
            let real = std::mem::replace(file(&mut log), File::options().write(true).open("/dev/null").unwrap());
            log.head_is_behind = true;
            log.write(&[batch(2, 10)]).unwrap_err();
            *file(&mut log) = real;
            log.write(&[batch(2, 10)]).unwrap();
            assert_eq!(log.head.end, 2, "`head` was saved before the retried write");
            let stored = SegmentLog::read(folder.path(), &FlushedState::default()).unwrap();
            assert_eq!(stored[0].entries, [batch(1, 10).entries, batch(2, 10).entries].concat());
        }
    }
}
