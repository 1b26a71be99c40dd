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
mod load;
mod preallocator;
mod salvage;
mod sector;

use crate::error::{corrupt, io_error};
use change::{LogMetadata, SegmentIndexes, record_last_index};
use file::{SegmentFile, segment_numbers, segment_path};
use head::{HEAD_FILE, HEAD_TEMP_FILE, Head};
use load::{LoadedLog, encode_header, load_segments};
use preallocator::Preallocator;
use rockpool_engine::kv::{LogBatch, LogImage, LogStore, StoreError};
use rockpool_proto::GroupId;
use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};

pub(crate) use file::sync_folder;
pub(crate) use salvage::salvage_segments;

/// The size of the first segment. Sizes double from there, so that a small store stays small.
const SEGMENT_BYTES_MIN: usize = 128 << 10;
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
    groups: BTreeMap<GroupId, LogMetadata>,
    /// The encoded write in progress. This buffer and `staged` are fields to reuse their allocations.
    write: Vec<u8>,
    staged: Vec<(GroupId, LogMetadata)>,
    /// The logs read during `open`, cached for the first `load`.
    opened: Option<Vec<LogImage>>,
}

impl SegmentLog {
    /// Opens or creates the store in `folder`, and verifies all of it.
    pub fn open(folder: &Path) -> Result<Self, StoreError> {
        let failed = |error| io_error(folder, &error);
        if !Self::exists_in(folder)? {
            Self::create(folder, &[])?;
        }
        let head = Head::read(folder)?;
        let LoadedLog { images, reaches, newest } = load_segments(folder, &head)?;
        sync_folder(folder).map_err(failed)?;
        let spares = Preallocator::start(folder.to_owned()).map_err(failed)?;
        let numbers = segment_numbers(folder).map_err(failed)?;
        numbers.into_iter().filter(|number| *number < head.first).for_each(|number| spares.retire_segment(number));
        Ok(SegmentLog {
            folder: folder.to_owned(),
            head,
            head_file: File::options().read(true).write(true).open(folder.join(HEAD_FILE)).map_err(failed)?,
            head_is_behind: false,
            newest,
            reaches,
            held_from: head.first,
            spares,
            groups: images.iter().map(|image| (image.group, LogMetadata::from_image(image))).collect(),
            write: Vec::new(),
            staged: Vec::new(),
            opened: Some(images),
        })
    }

    /// Reads and checks the log in `folder` without changing a file.
    pub(crate) fn read(folder: &Path) -> Result<Vec<LogImage>, StoreError> {
        Ok(load_segments(folder, &Head::read(folder)?)?.images)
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

    /// Makes the staged write durable.
    fn append_staged_write(&mut self) -> io::Result<()> {
        self.save_head()?;
        let (used, size) = (self.newest.used_bytes_after(self.write.len()), self.newest.size_bytes);
        if used > size / 2 {
            let next = self.head.last + 1;
            self.spares.request_segment(
                next,
                self.head.segment_stamp(next),
                (2 * size).clamp(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX),
            );
        }
        // Rather than wait for the next segment to be preallocated, let the current file grow to twice its size.
        if used > size
            && let Some(next) = self.spares.take_segment(self.newest.used_bytes_after(0) > 2 * size)
        {
            self.switch_segment(next)?;
        }
        self.newest.append(&self.write)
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
            (self.held_from..self.head.first).for_each(|number| self.spares.retire_segment(number));
            self.held_from = self.head.first;
        }
        Ok(())
    }
}

impl LogStore for SegmentLog {
    fn load(&mut self) -> Result<Vec<LogImage>, StoreError> {
        if let Some(images) = self.opened.take() {
            return Ok(images);
        }
        Ok(load_segments(&self.folder, &self.head)?.images)
    }

    fn write(&mut self, batches: &[LogBatch]) -> Result<(), StoreError> {
        self.opened = None;
        self.stage_batches(batches)?;
        if !self.write.is_empty() {
            self.append_staged_write().map_err(|error| io_error(&self.folder, &error))?;
        }
        self.groups.extend(self.staged.drain(..));
        for batch in batches {
            if let (Some(last), Some(reach)) = (batch.entries.last(), self.reaches.back_mut()) {
                record_last_index(reach, batch.group, last.index);
            }
        }
        if batches.iter().any(|batch| batch.truncate_to.is_some()) {
            self.drop_truncated_segments();
        }
        Ok(())
    }
}

impl Drop for SegmentLog {
    fn drop(&mut self) {
        // Record where the log ends. If that fails, the folder is in the same state as after a crash.
        self.head_is_behind |= self.head.end != self.newest.end as u64;
        let _ = self.save_head();
    }
}
