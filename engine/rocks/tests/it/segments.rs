//! Tests that the segment log opens after any crash, and rejects corruption.

use rockpool_engine::kv::{EntryKind, HardState, LogBatch, LogEntry, LogImage, LogStore, StoreError};
use rockpool_proto::{ClusterVersion, GroupId, LogIndex, Term};
use rockpool_rocks::{FlushedState, RocksLog, SegmentLog, open_log, read_log, read_log_after, repair_current_files};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use tempfile::{TempDir, tempdir};

const GROUP: GroupId = GroupId(1);
const SECTOR_BYTES: usize = 512;
const FIRST_SEGMENT_FILE: &str = "000000000001.segment";
const SECOND_SEGMENT_FILE: &str = "000000000002.segment";

type Files = BTreeMap<String, Vec<u8>>;

fn read_all_files(folder: &Path) -> Files {
    let files = fs::read_dir(folder).unwrap().map(Result::unwrap);
    files.map(|file| (file.file_name().into_string().unwrap(), fs::read(file.path()).unwrap())).collect()
}

fn temp_dir_with_files(files: &Files) -> TempDir {
    let folder = tempdir().unwrap();
    files.iter().for_each(|(name, bytes)| fs::write(folder.path().join(name), bytes).unwrap());
    folder
}

fn batch(index: u64, bytes: usize) -> LogBatch {
    let (data, context) = (vec![index as u8; bytes].into(), "context".into());
    let entry = LogEntry { index: LogIndex(index), term: Term(1), kind: EntryKind::Normal, data, context };
    let hard_state = Some(HardState { term: Term(1), vote: 3, commit: LogIndex(index - 1) });
    LogBatch { entries: vec![entry], hard_state, ..LogBatch::new(GROUP) }
}

fn last_index(files: &Files) -> Result<u64, StoreError> {
    let folder = temp_dir_with_files(files);
    Ok(SegmentLog::open(folder.path())?.load()?[0].last_index().0)
}

/// Asserts that opening fails with the given error text when file `name` is replaced by `bytes` or removed.
#[track_caller]
fn assert_rejected(files: &Files, name: &str, bytes: Option<&[u8]>, text: &str) {
    let mut files = files.clone();
    files.remove(name);
    files.extend(bytes.map(|bytes| (name.to_owned(), bytes.to_vec())));
    let opened = last_index(&files);
    assert!(matches!(&opened, Err(StoreError::Corrupt { what }) if what.contains(text)), "{opened:?}");
}

/// Returns the files of a crashed log: the header in sector 0, entry 1 in sector 1, and entry 2 in sectors 2 to 4.
fn crashed_log_files() -> Files {
    let folder = tempdir().unwrap();
    let mut log = SegmentLog::open(folder.path()).unwrap();
    log.write(&[batch(1, 10)]).unwrap();
    write_and_crash(&mut log, folder.path(), batch(2, 1200))
}

/// Returns the files after a crash in the sync of a write, before `head` records it.
fn write_and_crash(log: &mut SegmentLog, folder: &Path, batch: LogBatch) -> Files {
    let head = read_all_files(folder).remove_entry("head");
    log.write(&[batch]).unwrap();
    read_all_files(folder).into_iter().chain(head).collect()
}

#[test]
fn zeroed_end_of_an_acknowledged_write_is_detected_after_a_kill() {
    let folder = temp_dir_with_files(&crashed_log_files());
    let mut log = SegmentLog::open(folder.path()).unwrap();
    log.write(&[batch(3, 10)]).unwrap();
    let killed = read_all_files(folder.path());
    for sectors_left in 1..=5 {
        let mut bytes = killed[FIRST_SEGMENT_FILE].clone();
        bytes[sectors_left * SECTOR_BYTES..].fill(0);
        assert_rejected(&killed, FIRST_SEGMENT_FILE, Some(&bytes), "it has lost its last writes");
    }
}

#[test]
fn torn_last_write_is_dropped_whichever_sectors_are_lost() {
    let whole = crashed_log_files();
    assert_eq!(last_index(&whole), Ok(2));
    for lost in 1..8 {
        let mut torn = whole.clone();
        for sector in (0..3).filter(|sector| lost >> sector & 1 == 1) {
            torn.get_mut(FIRST_SEGMENT_FILE).unwrap()[(2 + sector) * SECTOR_BYTES..][..SECTOR_BYTES].fill(0);
        }
        let folder = temp_dir_with_files(&torn);
        let mut log = SegmentLog::open(folder.path()).unwrap();
        assert_eq!(log.load().unwrap()[0].entries, batch(1, 10).entries);
        log.write(&[batch(2, 5)]).unwrap();
        assert_eq!(last_index(&read_all_files(folder.path())), Ok(2));
    }
}

#[test]
fn long_torn_write_is_zeroed_before_a_shorter_write() {
    let live = temp_dir_with_files(&crashed_log_files());
    let mut log = SegmentLog::open(live.path()).unwrap();
    let mut torn = write_and_crash(&mut log, live.path(), batch(3, 20_000));
    torn.get_mut(FIRST_SEGMENT_FILE).unwrap()[5 * SECTOR_BYTES..][..SECTOR_BYTES].fill(0);
    let folder = temp_dir_with_files(&torn);
    SegmentLog::open(folder.path()).unwrap().write(&[batch(3, 5)]).unwrap();
    assert_eq!(last_index(&read_all_files(folder.path())), Ok(3));
}

/// Corruption in the last write must be reported. If it were taken for a torn write, it would be dropped silently and
/// an acknowledged entry lost.
#[test]
fn a_flipped_bit_in_the_last_write_is_not_taken_for_a_torn_one() {
    let whole = crashed_log_files();
    // Flip a bit in each field of each sector: checksum, stamp, first sector, length, payload and last byte.
    for at in (0..5).flat_map(|sector| [0, 4, 12, 17, 40, 511].map(|byte| sector * SECTOR_BYTES + byte)) {
        let mut bytes = whole[FIRST_SEGMENT_FILE].clone();
        bytes[at] ^= 0x10;
        assert_rejected(
            &whole,
            FIRST_SEGMENT_FILE,
            Some(&bytes),
            &format!("{FIRST_SEGMENT_FILE}: the sector at byte {} ", at - at % SECTOR_BYTES),
        );
    }
}

/// Shows that RocksDB's write-ahead log mistakes a corrupt record length for a torn write, which the segment log must
/// not do.
#[test]
fn rocksdb_takes_a_flipped_length_for_a_torn_write() {
    let folder = tempdir().unwrap();
    let mut log = RocksLog::open(folder.path()).unwrap();
    log.write(&[batch(1, 10)]).unwrap();
    let (name, before) = read_all_files(folder.path()).into_iter().rfind(|(name, _)| name.ends_with(".log")).unwrap();
    log.write(&[batch(2, 10)]).unwrap();
    let mut left = read_all_files(folder.path());
    left.get_mut(&name).unwrap()[before.len() + 5] ^= 0x10;
    let left = temp_dir_with_files(&left);
    assert_eq!(RocksLog::open(left.path()).unwrap().load().unwrap()[0].last_index(), LogIndex(1));
}

#[test]
fn detects_missing_write_in_middle_of_segment() {
    let whole = crashed_log_files();
    let mut bytes = whole[FIRST_SEGMENT_FILE].clone();
    bytes[SECTOR_BYTES..][..SECTOR_BYTES].fill(0);
    assert_rejected(&whole, FIRST_SEGMENT_FILE, Some(&bytes), "later ones are there");
}

#[test]
fn detects_missing_stale_truncated_and_foreign_files() {
    let early = crashed_log_files();
    let folder = temp_dir_with_files(&early);
    let mut log = SegmentLog::open(folder.path()).unwrap();
    (3..=7).for_each(|index| log.write(&[batch(index, 66_000)]).unwrap());
    drop(log);
    let before_the_last = read_all_files(folder.path());
    SegmentLog::open(folder.path()).unwrap().write(&[batch(8, 1)]).unwrap();
    let whole = read_all_files(folder.path());
    assert_eq!(last_index(&whole), Ok(8));
    let written_last = |(name, bytes): &(&String, &Vec<u8>)| name.ends_with(".segment") && whole[*name] != **bytes;
    let (newest, stale) = before_the_last.iter().find(written_last).unwrap();
    assert_rejected(&whole, newest, Some(stale), newest);
    for name in [FIRST_SEGMENT_FILE, SECOND_SEGMENT_FILE, newest, "head"] {
        assert_rejected(&whole, name, None, &format!("{name}: the file is missing"));
    }
    assert_rejected(&whole, FIRST_SEGMENT_FILE, Some(&early[FIRST_SEGMENT_FILE]), "the segment before it has lost");
    assert_rejected(&whole, FIRST_SEGMENT_FILE, Some(&crashed_log_files()[FIRST_SEGMENT_FILE]), "not this log's");
    assert_rejected(&whole, SECOND_SEGMENT_FILE, Some(&whole[FIRST_SEGMENT_FILE]), "not this log's");
    assert_rejected(&whole, "head", Some(&early["head"]), "from before that");
    assert_rejected(&early, FIRST_SEGMENT_FILE, Some(&early[FIRST_SEGMENT_FILE][..2 * SECTOR_BYTES]), "cut short");
}

#[test]
fn recycled_segments_do_not_resurrect_old_data() {
    let folder = tempdir().unwrap();
    let mut log = SegmentLog::open(folder.path()).unwrap();
    let mut models = [LogImage::new(GROUP), LogImage::new(GroupId(2))];
    // The second group's Raft vote is written only once, into a segment that is later recycled.
    let vote = LogBatch { group: GroupId(2), entries: Vec::new(), identity: 7.try_into().ok(), ..batch(1, 0) };
    models[1].apply_batch(&vote).unwrap();
    log.write(&[vote]).unwrap();
    for index in 1..=240u64 {
        let truncate_to = index.checked_sub(3).map(|cut| (LogIndex(cut), Term(1)));
        let batch = LogBatch { truncate_to, ..batch(index, 50_000) };
        models[0].apply_batch(&batch).unwrap();
        log.write(&[batch]).unwrap();
        // Each reopening may interrupt the preallocator. The long last stretch makes the log wait for a new segment.
        if (index <= 60 && index % 6 == 0) || index == 240 {
            drop(log);
            log = SegmentLog::open(folder.path()).unwrap();
            assert!(log.load().unwrap() == models, "after entry {index}");
        }
    }
    drop(log);
    let names: Vec<_> = read_all_files(folder.path()).into_keys().collect();
    assert!(names.len() <= 4 && !names.contains(&FIRST_SEGMENT_FILE.to_owned()), "{names:?}");
}

#[test]
fn rocksdb_log_migration_at_version_2_is_crash_safe() {
    let load =
        |folder: &TempDir, version| open_log(folder.path(), Some(ClusterVersion(version))).unwrap().load().unwrap();
    let folder = tempdir().unwrap();
    let cut = LogBatch { truncate_to: Some((LogIndex(1), Term(1))), ..batch(3, 200_000) };
    RocksLog::open(folder.path()).unwrap().write(&[batch(1, 10), batch(2, 10), cut]).unwrap();
    let images = load(&folder, 1);
    assert_eq!(images[0].entries.len(), 2);
    assert!(RocksLog::open(folder.path()).unwrap().load().unwrap() == images, "an earlier build still reads it");
    let old = read_all_files(folder.path());
    assert!(load(&folder, 2) == images);
    let new = read_all_files(folder.path());
    assert_eq!(new.keys().collect::<Vec<_>>(), [FIRST_SEGMENT_FILE, "head"]);

    let half_copied = [
        ("head.new".to_owned(), Vec::new()),
        (FIRST_SEGMENT_FILE.to_owned(), new[FIRST_SEGMENT_FILE][..9000].to_vec()),
    ];
    let half_removed = old.clone().into_iter().filter(|(name, _)| !name.ends_with(".sst"));
    for left in [old.into_iter().chain(half_copied).collect(), half_removed.chain(new.clone()).collect()] {
        let folder = temp_dir_with_files(&left);
        assert!(load(&folder, 2) == images);
        assert!(read_all_files(folder.path()).keys().eq(new.keys()));
    }
}

#[test]
fn an_earlier_build_does_not_take_segments_for_an_empty_log() {
    let folder = tempdir().unwrap();
    open_log(folder.path(), None).unwrap().write(&[batch(1, 10)]).unwrap();
    assert!(RocksLog::open(folder.path()).is_err());
    assert_eq!(open_log(folder.path(), Some(ClusterVersion(1))).unwrap().load().unwrap()[0].entries.len(), 1);
}

#[test]
fn rocksdb_log_without_its_manifest_or_current_file_is_not_taken_for_an_empty_log() {
    let folder = tempdir().unwrap();
    RocksLog::open(folder.path()).unwrap().write(&[batch(1, 10)]).unwrap();
    let whole = read_all_files(folder.path());
    for (lost, is_repaired) in [("MANIFEST-", false), ("CURRENT", true)] {
        let left: Files = whole.clone().into_iter().filter(|(name, _)| !name.starts_with(lost)).collect();
        let folder = temp_dir_with_files(&left);
        let open = || open_log(folder.path(), Some(ClusterVersion(2)));
        assert!(matches!(open(), Err(StoreError::Corrupt { .. })) && read_all_files(folder.path()) == left, "{lost}");
        repair_current_files(&folder.path().join("no state"), folder.path()).unwrap();
        assert_eq!(
            open().and_then(|mut log| log.load()).map(|logs| logs[0].entries.len()).ok(),
            is_repaired.then_some(1)
        );
    }
}

const LONG_LOG_ENTRIES: u64 = 30;

/// Returns a log of at least three segments, which was closed in order.
fn long_log_files() -> Files {
    let folder = tempdir().unwrap();
    let mut log = SegmentLog::open(folder.path()).unwrap();
    (1..=LONG_LOG_ENTRIES).for_each(|index| log.write(&[batch(index, 40_000)]).unwrap());
    drop(log);
    read_all_files(folder.path())
}

fn flushed_to(index: u64, term: u64, keep_bytes: u64) -> FlushedState {
    FlushedState::new([(GROUP, (LogIndex(index), Term(term)))], keep_bytes)
}

/// Asserts that a log holds the long log's entries from some index up to `flushed` on, and returns that index.
#[track_caller]
fn assert_continues_state(logs: &[LogImage], flushed: u64) -> u64 {
    let cut = logs[0].truncated_to.0.0;
    let entries: Vec<_> = (cut + 1..=LONG_LOG_ENTRIES).flat_map(|index| batch(index, 40_000).entries).collect();
    assert!(cut <= flushed && logs[0].entries == entries, "cut at {cut}");
    assert_eq!(Some(logs[0].hard_state), batch(LONG_LOG_ENTRIES, 0).hard_state);
    cut
}

#[test]
fn damage_is_repaired_exactly_if_the_state_has_flushed_past_it() {
    let whole = long_log_files();
    for (damaged, zeroed) in [(1, false), (2, true), (9, false), (29, true), (30, false)] {
        let mut files = whole.clone();
        let mut found = files.values_mut().filter_map(|bytes| {
            bytes.chunks_mut(SECTOR_BYTES).find(|sector| sector[20..].iter().all(|byte| *byte == damaged as u8))
        });
        found.next().unwrap().fill(if zeroed { 0 } else { 0xff });
        let folder = temp_dir_with_files(&files);
        let refused = SegmentLog::open_after(folder.path(), &flushed_to(damaged, 1, u64::MAX)).err();
        assert!(matches!(refused, Some(StoreError::Corrupt { .. })) && read_all_files(folder.path()) == files);
        if damaged < LONG_LOG_ENTRIES {
            let mut log = SegmentLog::open_after(folder.path(), &flushed_to(damaged + 1, 1, u64::MAX)).unwrap();
            assert!(log.repaired_damage().is_some());
            assert_continues_state(&log.load().unwrap(), damaged + 1);
            drop(log);
            assert_continues_state(&read_log(folder.path()).unwrap(), damaged + 1);
            assert!(!folder.path().join(FIRST_SEGMENT_FILE).exists(), "a damaged file is not recycled");
        }
    }
    let without_oldest =
        temp_dir_with_files(&whole.into_iter().filter(|(name, _)| name != FIRST_SEGMENT_FILE).collect());
    assert_continues_state(&read_log_after(without_oldest.path(), &flushed_to(30, 1, u64::MAX)).unwrap(), 30);
}

#[test]
fn only_the_end_of_a_long_log_is_loaded() {
    let folder = temp_dir_with_files(&long_log_files());
    let cut = |flushed, keep_bytes| {
        assert_continues_state(&read_log_after(folder.path(), &flushed_to(flushed, 1, keep_bytes)).unwrap(), flushed)
    };
    assert!((1..=LONG_LOG_ENTRIES).map(|flushed| cut(flushed, 0)).is_sorted());
    let latest = cut(30, 0);
    assert!(latest > cut(30, 1) && cut(30, u64::MAX) == 0);
    // An entry of another term is about to be replaced by a snapshot, so the log can't begin with it.
    assert_continues_state(&read_log_after(folder.path(), &flushed_to(latest, 2, 0)).unwrap(), latest - 1);

    drop(SegmentLog::open_after(folder.path(), &flushed_to(30, 1, 0)).unwrap());
    assert_eq!(assert_continues_state(&read_log(folder.path()).unwrap(), 30), latest);
    assert!(!folder.path().join(FIRST_SEGMENT_FILE).exists());
}

#[test]
fn entries_are_read_back_in_bounded_pieces_and_damage_is_reported() {
    let folder = temp_dir_with_files(&long_log_files());
    let mut log = SegmentLog::open(folder.path()).unwrap();
    (31..=60).for_each(|index| log.write(&[batch(index, 40_000)]).unwrap());
    let (reader, mut entries, mut reads) = (log.reader().unwrap(), Vec::new(), 0);
    while entries.len() < 58 {
        entries.extend(reader.read(GROUP, LogIndex(entries.len() as u64 + 2)..=LogIndex(59), 1).unwrap());
        reads += 1;
    }
    assert!(reads >= 4 && entries == (2..=59).flat_map(|index| batch(index, 40_000).entries).collect::<Vec<_>>());
    let mut bytes = fs::read(folder.path().join(FIRST_SEGMENT_FILE)).unwrap();
    bytes[10 * SECTOR_BYTES] ^= 1;
    fs::write(folder.path().join(FIRST_SEGMENT_FILE), bytes).unwrap();
    assert!(matches!(reader.read(GROUP, LogIndex(1)..=LogIndex(1), 1), Err(StoreError::Corrupt { .. })));
}
