//! Loads the log from a folder of segments, and detects missing data.
//!
//! A segment's first write is its header: the number of sectors used in the previous segment, its own size, and every
//! group's log metadata. A segment that is missing, truncated, foreign or stale is therefore detected through the
//! `head` file or the next segment. A stale `head` is detected through a used segment that it does not list.
//!
//! Every write also records the resulting metadata of its groups, so replay can begin at any write. Given the
//! [`FlushedState`], it begins after old segments and after damage, provided that no entry which the state lacks is lost.

use super::change::{Change, LogMetadata, LogReplay, SegmentIndexes, decode_changes, record_last_index};
use super::file::{SegmentFile, read_durable, read_sectors, segment_path};
use super::head::Head;
use super::index::{EntryIndex, Extent};
use super::sector::{Sectors, SegmentScan, decode_write_at, scan_segment, sectors_for};
use crate::error::{corrupt, io_error};
use bytes::{Buf, BufMut};
use rockpool_engine::kv::{LogImage, StoreError};
use rockpool_proto::{GroupId, LogIndex, Term};
use std::collections::{BTreeMap, VecDeque};
use std::io::ErrorKind;
use std::path::Path;

/// The size of a header without its groups' metadata.
const HEADER_FIELDS_BYTES: usize = 16;
/// How much of a segment is read to find its header. A longer header only makes the load read more segments.
const HEADER_SECTORS_MAX: usize = 8;

/// What the state store durably holds, and the log therefore need not supply. The default is nothing.
#[derive(Clone, Debug, Default)]
pub struct FlushedState {
    /// The index and term of each group's last flushed entry.
    positions: BTreeMap<GroupId, (LogIndex, Term)>,
    keep_bytes: u64,
}

impl FlushedState {
    /// Describes a state by the index and term of each group's last flushed entry. About `keep_bytes` of the log before
    /// those entries are loaded all the same, and the log counts as truncated before that.
    pub fn new(positions: impl IntoIterator<Item = (GroupId, (LogIndex, Term))>, keep_bytes: u64) -> Self {
        FlushedState { positions: positions.into_iter().collect(), keep_bytes }
    }
}

/// Encodes a segment's header, which is its first write.
pub(super) fn encode_header(end_before: usize, size_bytes: usize, groups: &BTreeMap<GroupId, LogMetadata>) -> Vec<u8> {
    let mut write = Vec::new();
    write.put_u64_le(end_before as u64);
    write.put_u64_le(size_bytes as u64);
    groups.iter().for_each(|(group, outline)| outline.encode_change_record(*group, &[], &mut write));
    write
}

/// The result of loading a log folder.
pub(super) struct LoadedLog {
    pub(super) images: Vec<LogImage>,
    /// Each group's highest log index in each segment, oldest segment first. It is empty for a segment that was not read.
    pub(super) reaches: VecDeque<SegmentIndexes>,
    pub(super) index: EntryIndex,
    /// The first segment that was read.
    pub(super) first: u64,
    /// The last damage that was skipped.
    pub(super) damage: Option<StoreError>,
    /// The content of the newest segment, and the result of scanning it.
    newest: (Vec<u8>, SegmentScan),
}

impl LoadedLog {
    pub(super) fn open_newest(&self, folder: &Path, head: &Head) -> Result<SegmentFile, StoreError> {
        let (path, (bytes, scan)) = (segment_path(folder, head.last), &self.newest);
        SegmentFile::reopen_for_append(path.clone(), head.segment_stamp(head.last), bytes, scan)
            .map_err(|error| io_error(&path, &error))
    }
}

/// Reads and verifies the segments that `head` lists and `flushed` does not cover, without modifying them.
pub(super) fn load_segments(folder: &Path, head: &Head, flushed: &FlushedState) -> Result<LoadedLog, StoreError> {
    check_head_is_current(folder, head)?;
    let mut first = first_segment_to_load(folder, head, flushed);
    loop {
        let mut loader = Loader::new(folder, head, flushed, first);
        for number in first..head.last {
            if let Err(damage) = loader.load_segment(number) {
                loader.skip(damage)?;
            }
        }
        let newest = loader.load_segment(head.last)?;
        let Loader { replay, reaches, index, damage, .. } = loader;
        match (replay.finish(&flushed.positions), damage) {
            (Ok(images), damage) => return Ok(LoadedLog { images, reaches, index, first, damage, newest }),
            (Err(_), Some(damage)) => return Err(damage),
            // The later segments have no entry that the state shares, as when a snapshot was being installed.
            (Err(_), None) if first > head.first => first = head.first,
            (Err(group), None) => return Err(corrupt(format!("{}: entries of {group} are missing", folder.display()))),
        }
    }
}

/// Replays segments in order.
struct Loader<'a> {
    folder: &'a Path,
    head: &'a Head,
    skips_damage: bool,
    replay: LogReplay,
    reaches: VecDeque<SegmentIndexes>,
    index: EntryIndex,
    damage: Option<StoreError>,
    /// The number of sectors used in the previous segment, if it could be read.
    end_before: Option<u64>,
}

impl<'a> Loader<'a> {
    fn new(folder: &'a Path, head: &'a Head, flushed: &FlushedState, first: u64) -> Self {
        Loader {
            folder,
            head,
            skips_damage: !flushed.positions.is_empty(),
            replay: LogReplay::expecting(flushed.positions.keys().copied()),
            reaches: (head.first..first).map(|_| SegmentIndexes::new()).collect(),
            index: EntryIndex::default(),
            damage: None,
            end_before: None,
        }
    }

    /// Forgets everything before some damage, or fails with it if the whole log is needed.
    fn skip(&mut self, damage: StoreError) -> Result<(), StoreError> {
        if !self.skips_damage {
            return Err(damage);
        }
        self.replay.forget();
        self.damage = Some(damage);
        Ok(())
    }

    /// Replays a segment's writes after its last damage. Fails if those may not include its last write.
    fn load_segment(&mut self, number: u64) -> Result<(Vec<u8>, SegmentScan), StoreError> {
        let (path, end_before) = (segment_path(self.folder, number), self.end_before.take());
        let damaged = |what: &str| corrupt(format!("{}: {what}", path.display()));
        self.reaches.push_back(SegmentIndexes::new());
        let bytes = read_if_exists(&path)?.ok_or_else(|| damaged("the file is missing"))?;
        let (sectors, mut start) = (Sectors { stamp: self.head.segment_stamp(number), first: 0, bytes: &bytes }, 0);
        let mut scan = loop {
            match sectors.scan(start) {
                Ok(scan) => break scan,
                Err(damage) => {
                    start = sectors.next_write_after(damage.sector).ok_or_else(|| damaged(&damage.what))?;
                    self.skip(damaged(&damage.what))?;
                }
            }
        };
        for mut write in scan.writes.drain(..) {
            let sectors = start..start + sectors_for(write.len());
            if start == 0 && write.len() >= HEADER_FIELDS_BYTES {
                let (due_before, size_bytes) = (write.get_u64_le(), write.get_u64_le());
                if end_before.is_some_and(|end| end != due_before) {
                    self.skip(damaged("the segment before it has lost its last writes"))?;
                }
                if (bytes.len() as u64) < size_bytes {
                    return Err(damaged("the file was cut short"));
                }
            }
            start = sectors.end;
            for change in decode_changes(write).ok_or_else(|| damaged("a write is malformed"))? {
                if let (Some(first), Some(reach)) = (change.image.entries.first(), self.reaches.back_mut()) {
                    let (group, first, last) = (change.image.group, first.index, change.last);
                    record_last_index(reach, group, last);
                    self.index.record(group, Extent { first, last, segment: number, sectors: sectors.clone() });
                }
                self.replay.apply(change);
            }
        }
        if scan.end == 0 {
            return Err(damaged("it is empty, or not this log's segment of that number"));
        }
        if number == self.head.last && (scan.end as u64) < self.head.end {
            return Err(damaged("it has lost its last writes"));
        }
        self.end_before = Some(scan.end as u64);
        Ok((bytes, scan))
    }
}

/// Returns the segment that holds the last flushed entries, or an earlier one within `keep_bytes`.
fn first_segment_to_load(folder: &Path, head: &Head, flushed: &FlushedState) -> u64 {
    if flushed.positions.is_empty() {
        return head.first;
    }
    let precedes =
        |change: &Change| flushed.positions.get(&change.image.group).is_some_and(|(at, _)| change.last < *at);
    let holds_flushed = |number: &u64| read_header(folder, head, *number).is_some_and(|all| all.iter().all(precedes));
    let (mut first, mut kept_bytes) = ((head.first..=head.last).rfind(holds_flushed).unwrap_or(head.first), 0);
    while first > head.first && kept_bytes < flushed.keep_bytes {
        first -= 1;
        kept_bytes += segment_path(folder, first).metadata().map_or(0, |file| file.len());
    }
    first
}

/// Returns the groups' metadata at the start of a segment, if it can be read.
fn read_header(folder: &Path, head: &Head, number: u64) -> Option<Vec<Change>> {
    let bytes = read_sectors(&segment_path(folder, number), 0..HEADER_SECTORS_MAX).ok()?;
    let header = decode_write_at(head.segment_stamp(number), &bytes, 0).ok()??;
    decode_changes((header.len() >= HEADER_FIELDS_BYTES).then(|| header.slice(HEADER_FIELDS_BYTES..))?)
}

/// Detects a stale `head` file: a segment that `head` does not list must hold nothing but its header.
fn check_head_is_current(folder: &Path, head: &Head) -> Result<(), StoreError> {
    let path = segment_path(folder, head.last + 1);
    let bytes = read_if_exists(&path)?.unwrap_or_default();
    if scan_segment(head.segment_stamp(head.last + 1), &bytes).is_ok_and(|found| found.writes.len() > 1) {
        return Err(corrupt(format!("{}: it is in use, but the file `head` is from before that", path.display())));
    }
    Ok(())
}

fn read_if_exists(path: &Path) -> Result<Option<Vec<u8>>, StoreError> {
    match read_durable(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(|error| io_error(path, &error)),
    }
}
