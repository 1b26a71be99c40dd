//! Reads every intact write of a damaged log. Each sector says where its write begins, so reading resumes after a bad
//! one, and each change record holds the log's whole metadata, so it is useful without the records before it.

use super::change::{Change, decode_changes};
use super::file::{segment_numbers, segment_path};
use super::head::Head;
use super::sector::{SECTOR_BYTES, decode_write_at, sectors_for};
use bytes::{Buf, Bytes};
use rockpool_engine::SalvagedLog;
use rockpool_engine::kv::LogImage;
use rockpool_proto::GroupId;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Reads one group's log from the segments in `folder`, without changing a file.
pub(crate) fn salvage_segments(folder: &Path, group: GroupId) -> Option<SalvagedLog> {
    let mut numbers = segment_numbers(folder).ok().filter(|numbers| !numbers.is_empty())?;
    let mut reader = LogReader { group, log: SalvagedLog::default(), end_before: None };
    let head = Head::read(folder).inspect_err(|error| reader.log.damage.push(error.to_string())).ok();
    let salt = head.map_or_else(|| guess_salt(folder, &numbers), |head| head.salt);
    numbers.extend(head.iter().flat_map(|head| [head.first, head.last]));
    numbers.sort_unstable();
    numbers.dedup();
    for number in numbers {
        // An unlisted segment is a spare, or is waiting to be recycled and may still hold older entries.
        let listed_in = head.filter(|head| (head.first..=head.last).contains(&number));
        let path = segment_path(folder, number);
        let end_min = listed_in.map_or(0, |head| if number == head.last { head.end.max(1) } else { 1 });
        match read_skipping_bad_sectors(&path) {
            Ok(file) => reader.read_segment(&path, salt.wrapping_add(number), &file, end_min),
            Err(error) if listed_in.is_some() => reader.note_damage(&path, &error.to_string()),
            Err(_) => {}
        }
    }
    Some(reader.log)
}

/// Derives the log's salt from the stamps of its segments. A recycled file still has the stamp of a lower number, so
/// the highest candidate is the right one.
fn guess_salt(folder: &Path, numbers: &[u64]) -> u64 {
    let candidate = |number: &u64| {
        let file = read_skipping_bad_sectors(&segment_path(folder, *number)).ok()?;
        let stamp = u64::from_le_bytes(*file.get(4..)?.first_chunk()?);
        decode_write_at(stamp, &file, 0).ok()?.map(|_| stamp.wrapping_sub(*number))
    };
    numbers.iter().filter_map(candidate).max().unwrap_or_default()
}

/// Reads a file. A sector that the disk fails to read is returned with content that fails its check.
fn read_skipping_bad_sectors(path: &Path) -> io::Result<Vec<u8>> {
    std::fs::read(path).or_else(|_| {
        let file = File::open(path)?;
        let mut bytes = vec![0; file.metadata()?.len() as usize];
        for (place, sector) in bytes.chunks_mut(SECTOR_BYTES).enumerate() {
            if file.read_exact_at(sector, (place * SECTOR_BYTES) as u64).is_err() {
                sector.fill(0xff);
            }
        }
        Ok(bytes)
    })
}

struct LogReader {
    group: GroupId,
    /// The log so far. Its `is_end_lost` is set from a lost write until the next intact change record.
    log: SalvagedLog,
    /// The number of sectors used in the previous segment.
    end_before: Option<u64>,
}

impl LogReader {
    fn note_damage(&mut self, path: &Path, what: &str) {
        self.log.damage.push(format!("{}: {what}", path.display()));
        self.log.is_end_lost = true;
    }

    /// Replays a segment's intact writes. At least `end_min` of its sectors are known to have been used.
    fn read_segment(&mut self, path: &Path, stamp: u64, file: &[u8], end_min: u64) {
        let (mut place, mut end, mut size_bytes, mut is_next_corrupt) = (0, 0, 0, false);
        while place < file.len() / SECTOR_BYTES {
            let mut write = match decode_write_at(stamp, file, place) {
                Ok(Some(write)) => write,
                failed => {
                    is_next_corrupt |= place == end && failed.is_err();
                    place += 1;
                    continue;
                }
            };
            let next = place + sectors_for(write.len());
            if place != end {
                self.note_damage(path, &format!("the write at byte {} can't be read", end * SECTOR_BYTES));
            }
            if place == 0 {
                let due_before = write.try_get_u64_le().ok();
                size_bytes = write.try_get_u64_le().unwrap_or_default();
                self.log.is_end_lost |= self.end_before != due_before;
            }
            if self.replay_write(write).is_none() {
                self.note_damage(path, "a write is malformed");
            }
            (place, end, is_next_corrupt) = (next, next, false);
        }
        let is_cut_short = (file.len() as u64) < size_bytes && (end + 1) * SECTOR_BYTES > file.len();
        if (end > 0 && is_next_corrupt) || is_cut_short || (end as u64) < end_min {
            self.note_damage(path, &format!("nothing can be read from byte {} on", end * SECTOR_BYTES));
        }
        if end > 0 {
            self.end_before = Some(end as u64);
        }
    }

    /// Replays the change records of one write. Returns `None` if it is malformed.
    fn replay_write(&mut self, write: Bytes) -> Option<()> {
        for Change { image, last } in decode_changes(write)? {
            let LogImage { group, identity, hard_state, truncated_to, entries } = image;
            if group != self.group {
                continue;
            }
            let retained = last.0 - entries.len() as u64;
            let log = &mut self.log;
            // A lost write may have replaced uncommitted entries, but not those of the term that is still current.
            if std::mem::take(&mut log.is_end_lost) {
                log.entries.retain(|entry| entry.index <= log.commit || entry.term == hard_state.term);
            }
            while log.entries.pop_if(|entry| entry.index.0 > retained).is_some() {}
            // Truncated entries are kept, unless a snapshot replaced them: then they may never have been committed.
            let before_cut = log.entries.partition_point(|entry| entry.index <= truncated_to.0);
            let last_cut = log.entries[..before_cut].last();
            if last_cut.is_some_and(|entry| (entry.index, entry.term) != truncated_to) {
                log.entries.drain(..before_cut);
            }
            log.entries.extend(entries);
            (log.identity, log.commit, log.last_index) = (identity, hard_state.commit, last);
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SegmentLog;
    use rockpool_engine::kv::{EntryKind, HardState, LogBatch, LogEntry, LogStore};
    use rockpool_proto::{LogIndex, Term};

    const GROUP: GroupId = GroupId(1);
    const ENTRY_BYTES: usize = 30_000;

    /// Writes each entry, given by its index and term, in a write of its own. Nothing is committed.
    fn write_log(entries: impl IntoIterator<Item = (u64, u64)>) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        let mut log = SegmentLog::open(folder.path()).unwrap();
        for (write, (index, term)) in entries.into_iter().enumerate() {
            let (index, term, data) = (LogIndex(index), Term(term), vec![write as u8 + 0xa0; ENTRY_BYTES].into());
            let entries = vec![LogEntry { index, term, kind: EntryKind::Normal, data, context: Bytes::new() }];
            let hard_state = Some(HardState { term, ..HardState::default() });
            log.write(&[LogBatch { entries, hard_state, ..LogBatch::new(GROUP) }]).unwrap();
        }
        folder
    }

    fn flip_bit_in_write(folder: &Path, write: u8) {
        for number in segment_numbers(folder).unwrap() {
            let mut bytes = std::fs::read(segment_path(folder, number)).unwrap();
            if let Some(at) = bytes.windows(64).position(|window| window == [write + 0xa0; 64]) {
                bytes[at] ^= 1;
                return std::fs::write(segment_path(folder, number), bytes).unwrap();
            }
        }
        panic!("write {write} is in no segment");
    }

    fn salvaged(folder: &Path) -> (Vec<u64>, bool) {
        let log = salvage_segments(folder, GROUP).unwrap();
        (log.entries.iter().map(|entry| entry.index.0).collect(), log.is_end_lost)
    }

    #[test]
    fn only_the_damaged_write_is_lost() {
        for lost in 1..=12 {
            let folder = write_log((1..=12).map(|index| (index, 1)));
            flip_bit_in_write(folder.path(), lost as u8 - 1);
            assert_eq!(salvaged(folder.path()), ((1..=12).filter(|index| *index != lost).collect(), lost == 12));
        }
    }

    #[test]
    fn log_is_read_without_its_head_and_a_missing_last_segment_is_noticed() {
        let folder = write_log((1..=12).map(|index| (index, 1)));
        let (head, moved) = (folder.path().join("head"), folder.path().join("moved"));
        std::fs::rename(&head, &moved).unwrap();
        assert_eq!(salvaged(folder.path()), ((1..=12).collect(), false));
        std::fs::rename(&moved, &head).unwrap();
        std::fs::remove_file(segment_path(folder.path(), Head::read(folder.path()).unwrap().last)).unwrap();
        assert!(salvaged(folder.path()).1);
    }

    #[test]
    fn entry_that_a_lost_write_may_have_replaced_is_dropped() {
        let folder = write_log([(1, 1), (1, 2), (2, 2)]);
        flip_bit_in_write(folder.path(), 1);
        assert_eq!(salvaged(folder.path()), (vec![2], false));
    }
}
