//! Simulates power loss by undoing a dead process's unsynced changes, using the undo journals of `journal.h`.
//!
//! The result is a state that a real disk could have. A prefix of the directory changes since the folder's last sync
//! survives. Of a file's changes since its last sync, a prefix survives, plus some sectors of the next change; any
//! overwritten sector may still have older content.

use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, bail};
use rockpool_base::{Rng, mix};

/// The unit that a disk writes atomically.
const SECTOR_BYTES: u64 = 512;

const RECORD_KIND_WRITE: u64 = 0;
const RECORD_KIND_RESIZE: u64 = 1;
const RECORD_KIND_SYNC: u64 = 2;
const RECORD_KIND_RANGE_SYNC: u64 = 3;

struct Record {
    /// The record's byte offset in its journal.
    place: u64,
    kind: u64,
    range: Range<u64>,
    size_before: u64,
    bytes: Vec<u8>,
}

/// Reads a journal's records that no later sync has made durable.
fn read_unsynced_records(journal: &Path) -> Result<Vec<Record>> {
    if !journal.exists() {
        return Ok(Vec::new());
    }
    let all = fs::read(journal)?;
    let Some((length, body)) = all.split_first_chunk() else { return Ok(Vec::new()) };
    let (mut records, mut place) = (Vec::<Record>::new(), 0);
    while place < usize::from_ne_bytes(*length) {
        let (head, rest) = body[place..].split_at_checked(40).context("a journal is truncated")?;
        let [kind, at, count, size_before, bytes] = std::array::from_fn(|n| u64::from_ne_bytes(head.as_chunks().0[n]));
        let bytes = rest.get(..bytes as usize).context("a journal is truncated")?;
        if kind == RECORD_KIND_SYNC {
            records.retain(|record| record.place >= at);
        } else {
            records.push(Record {
                place: place as u64,
                kind,
                range: at..at + count,
                size_before,
                bytes: bytes.to_vec(),
            });
        }
        place += head.len() + bytes.len();
    }
    Ok(records)
}

/// Discards all unsynced changes, or a random part if an RNG is given. Returns the number of changes undone.
pub(super) fn discard_unsynced(data: &Path, journals: &Path, mut tear_rng: Option<&mut Rng>) -> Result<usize> {
    let names = read_unsynced_records(&journals.join("names"))?;
    let lost = &names[tear_rng.as_mut().map_or(0, |tear_rng| tear_rng.below(names.len() as u64 + 1) as usize)..];
    lost.iter().rev().try_for_each(undo_directory_change)?;
    let (mut undone, mut folders) = (lost.len(), vec![data.to_path_buf()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            let about = path.symlink_metadata()?;
            let born = about.created().unwrap_or(UNIX_EPOCH).duration_since(UNIX_EPOCH)?;
            let journal = journals.join(format!("{}-{}", about.ino(), born.subsec_nanos()));
            if about.is_dir() {
                folders.push(path);
            } else if journal.exists() {
                undone += undo_content_changes(&path, &read_unsynced_records(&journal)?, tear_rng.as_deref_mut())?;
                // Removes the journal so that it is applied only once, even if the file has another hard link.
                fs::remove_file(journal)?;
            }
        }
    }
    Ok(undone)
}

/// Undoes a directory change. This is also correct if the process died after journalling the change but before making
/// it.
fn undo_directory_change(record: &Record) -> Result<()> {
    let paths: Vec<_> = str::from_utf8(&record.bytes)?.split('\0').map(Path::new).collect();
    let [from, name, kept] = paths[..] else { bail!("a journal's record names {paths:?}") };
    let put_back = |file: &Path, to: &Path| {
        if file.exists() && !to.exists() {
            to.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::rename(file, to)?;
        }
        Ok(())
    };
    if from != Path::new("") {
        put_back(name, from)?;
    } else if name.is_file() {
        fs::remove_file(name)?;
    }
    put_back(kept, name)
}

fn undo_content_changes(path: &Path, records: &[Record], tear_rng: Option<&mut Rng>) -> Result<usize> {
    let file = File::options().read(true).write(true).open(path)?;
    let seed = tear_rng.map(Rng::next_u64);
    let draw = |what: u64, most: u64| seed.map_or(0, |seed| mix(seed, what) % (most + 1));
    let kept = draw(u64::MAX, records.len() as u64);
    let in_order = records.iter().any(|record| record.kind == RECORD_KIND_RESIZE);
    let (mut lasting, mut undone) = (Vec::new(), 0);
    for (number, record) in records.iter().enumerate().rev() {
        let (number, Range { start, end }) = (number as u64, record.range.clone());
        let size = file.metadata()?.len();
        if record.kind == RECORD_KIND_RANGE_SYNC {
            let mut bytes = vec![0; end.min(size).saturating_sub(start) as usize];
            file.read_exact_at(&mut bytes, start)?;
            lasting.push((start, bytes));
            continue;
        }
        if number >= kept {
            let torn = number == kept && record.kind == RECORD_KIND_WRITE && start == record.size_before;
            let reached = if torn { (start + draw(u64::MAX - 1, end - start)).min(size) } else { 0 };
            file.set_len(record.size_before.max(reached - reached % SECTOR_BYTES))?;
            file.write_all_at(&record.bytes, start)?;
            undone += 1;
        } else if !in_order {
            let end = start + record.bytes.len() as u64;
            for sector in
                (start / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES)).filter(|sector| number >= draw(*sector, kept))
            {
                let (from, to) = (start.max(sector * SECTOR_BYTES), end.min((sector + 1) * SECTOR_BYTES));
                file.write_all_at(&record.bytes[(from - start) as usize..(to - start) as usize], from)?;
            }
        }
    }
    lasting.iter().rev().try_for_each(|(at, bytes)| file.write_all_at(bytes, *at))?;
    Ok(undone)
}
