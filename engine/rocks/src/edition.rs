//! Editions: numbered copies of the state database, used to replace corrupt files.
//!
//! A table file with a bad block cannot be repaired in place, because the compaction that would replace it must read
//! it. A corrupt state is therefore rewritten as the next edition, and one rename switches to it.
//!
//! ```text
//!   state/              edition 0, until the first corruption
//!   state/edition-1/    the next edition
//!   state/EDITION       the number of the active edition, unless it is 0; the others are deleted
//!   .../DAMAGED         disables an edition's compactions, since one that hits corruption stops all writes
//! ```

use crate::current_file::{DatabaseFiles, database_exists, replace_file};
use crate::error::{corrupt, io_error, open_error, to_store_error};
use crate::segments::sync_folder;
use rockpool_engine::kv::StoreError;
use rocksdb::{DB, ErrorKind, Options};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, io};

const ACTIVE_EDITION_FILE: &str = "EDITION";
const DAMAGE_MARKER_FILE: &str = "DAMAGED";
const FOLDER_PREFIX: &str = "edition-";

/// One open copy of the state database.
pub(crate) struct Edition {
    pub(crate) db: DB,
    root: PathBuf,
    number: u64,
    damaged: AtomicBool,
    /// True if the sync that should have made this the active edition failed. A crash may then bring back the previous
    /// edition, whatever later syncs report.
    unsynced: AtomicBool,
    /// Deletes this copy of the database on drop. The field is declared after `db`, so that the files are deleted only
    /// once the database is closed.
    files: FileCleanup,
}

/// Deletes the files of an edition (a copy of the state database) on drop, unless it is the active edition.
struct FileCleanup {
    folder: PathBuf,
    keep: AtomicBool,
}

impl Drop for FileCleanup {
    fn drop(&mut self) {
        if !*self.keep.get_mut() {
            remove_database_files(&self.folder);
        }
    }
}

/// Deletes the files of one copy of the state database. Errors are ignored, since the next start tries again.
fn remove_database_files(folder: &Path) {
    let _ = fs::remove_file(folder.join(DAMAGE_MARKER_FILE));
    let _ = DB::destroy(&Options::default(), folder);
}

fn copy_folder_path(root: &Path, number: u64) -> PathBuf {
    if number == 0 { root.to_owned() } else { root.join(format!("{FOLDER_PREFIX}{number}")) }
}

fn number_in_use(root: &Path) -> Result<u64, StoreError> {
    let path = root.join(ACTIVE_EDITION_FILE);
    let number = match fs::read(&path) {
        Ok(text) => String::from_utf8_lossy(&text).trim().parse().ok().filter(|number| *number > 0),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Some(0),
        Err(error) => return Err(io_error(&path, &error)),
    };
    // While edition 0 has data, a later edition may be incomplete. After that, the oldest one is complete.
    let oldest = if DatabaseFiles::list(root)?.has_data() { None } else { edition_numbers(root).min() };
    let path = path.display();
    match (number, oldest) {
        (Some(0), None) => Ok(0),
        (Some(number @ 1..), _) if copy_folder_path(root, number).exists() => Ok(number),
        (_, Some(oldest)) => {
            Err(corrupt(format!("{path} is missing or damaged. To write it again, run `echo {oldest} > {path}`")))
        }
        (_, None) => Err(corrupt(format!("{path} is damaged, or refers to a missing folder"))),
    }
}

/// Returns the folder of the active edition (copy) of the state database.
pub(crate) fn folder_in_use(root: &Path) -> Result<PathBuf, StoreError> {
    Ok(copy_folder_path(root, number_in_use(root)?))
}

impl Edition {
    /// Opens the active edition (copy) of the state database and deletes all others.
    pub(crate) fn open_active(root: &Path, options: &Options) -> Result<Edition, StoreError> {
        let number = number_in_use(root)?;
        let edition = Edition::open(root, number, options.clone(), true)?;
        let others: Vec<u64> = edition_numbers(root).chain([0]).filter(|other| *other != number).collect();
        if number > 0 {
            // The last switch of editions may not have reached the disk, and syncing it again would prove nothing.
            edition.write_number().and_then(|()| sync_folder(root)).map_err(|error| io_error(root, &error))?;
        }
        others.into_iter().for_each(|other| remove_database_files(&copy_folder_path(root, other)));
        Ok(edition)
    }

    /// Creates the next edition (copy) of the state database, empty.
    pub(crate) fn create_next(&self, options: &Options) -> Result<Edition, StoreError> {
        let mut options = options.clone();
        options.set_error_if_exists(true);
        Edition::open(&self.root, self.number + 1, options, false)
    }

    fn open(root: &Path, number: u64, mut options: Options, keep: bool) -> Result<Edition, StoreError> {
        let files = FileCleanup { folder: copy_folder_path(root, number), keep: keep.into() };
        let damaged = files.folder.join(DAMAGE_MARKER_FILE).exists();
        options.set_disable_auto_compactions(damaged);
        options.create_if_missing(!database_exists(&files.folder)?);
        let db = DB::open(&options, &files.folder).map_err(|error| open_error(&files.folder, error))?;
        Ok(Edition { db, root: root.to_owned(), number, damaged: damaged.into(), unsynced: false.into(), files })
    }

    /// Makes this the copy of the state database that the next start opens. After an error, the next start may open
    /// either this copy or `old`.
    pub(crate) fn make_active(&self, old: &Edition, sync: impl Fn(&Path) -> io::Result<()>) -> Result<(), StoreError> {
        let switch = || {
            sync(&self.root)?;
            self.write_number()?;
            self.files.keep.store(true, Ordering::SeqCst);
            sync(&self.root).inspect_err(|_| self.unsynced.store(true, Ordering::SeqCst))
        };
        switch().map_err(|error| io_error(&self.root.join(ACTIVE_EDITION_FILE), &error))?;
        old.files.keep.store(false, Ordering::SeqCst);
        Ok(())
    }

    fn write_number(&self) -> io::Result<()> {
        replace_file(&self.root.join(ACTIVE_EDITION_FILE), &format!("{}\n", self.number))
    }

    /// Fails if a flush of this copy would not survive a crash. The Raft log must then not be truncated.
    pub(crate) fn check_is_durable(&self) -> Result<(), StoreError> {
        if !self.unsynced.load(Ordering::SeqCst) {
            return Ok(());
        }
        Err(StoreError::Io { text: format!("a sync of {} failed", self.root.display()), full: false })
    }

    /// Returns true if the next start may open this copy of the state database.
    pub(crate) fn is_active(&self) -> bool {
        self.files.keep.load(Ordering::SeqCst)
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::SeqCst)
    }

    /// Converts a RocksDB error, and marks this copy of the database as damaged if it reports corruption.
    pub(crate) fn convert_error_and_flag_damage(&self, error: rocksdb::Error) -> StoreError {
        if error.kind() == ErrorKind::Corruption && !self.damaged.swap(true, Ordering::SeqCst) {
            // Disable compactions and write a damage marker file. If either fails, the corruption is simply detected
            // again later.
            let _ = self.db.set_options(&[("disable_auto_compactions", "true")]);
            let _ = fs::write(self.files.folder.join(DAMAGE_MARKER_FILE), format!("{error}\n"));
        }
        to_store_error(error)
    }
}

fn edition_numbers(root: &Path) -> impl Iterator<Item = u64> {
    let entries = fs::read_dir(root).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.strip_prefix(FOLDER_PREFIX)?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::common_options;
    use std::cell::Cell;

    /// Switches from edition 0 to edition 1 with the given number of successful syncs, and returns the latter.
    fn switch_editions(root: &Path, good_syncs: u32) -> Edition {
        let old = Edition::open_active(root, &common_options()).unwrap();
        let new = old.create_next(&common_options()).unwrap();
        for edition in [&old, &new] {
            edition.db.put("edition", [edition.number as u8]).and_then(|()| edition.db.flush()).unwrap();
        }
        let syncs = Cell::new(0);
        let sync =
            |_: &Path| if syncs.replace(syncs.get() + 1) < good_syncs { Ok(()) } else { Err(io::Error::other("lost")) };
        assert_eq!(new.make_active(&old, sync).is_ok(), good_syncs >= 2);
        new
    }

    #[test]
    fn no_flush_counts_after_a_failed_sync_of_the_switch_and_both_editions_stay() {
        let root = tempfile::tempdir().unwrap();
        let new = switch_editions(root.path(), 1);
        assert!(new.is_active() && new.check_is_durable().is_err());
        drop(new);
        assert!(database_exists(root.path()).unwrap());
        let reopened = Edition::open_active(root.path(), &common_options()).unwrap();
        assert_eq!(
            (reopened.number, reopened.check_is_durable(), database_exists(root.path())),
            (1, Ok(()), Ok(false))
        );
    }

    #[test]
    fn lost_edition_file_is_refused_with_the_command_that_restores_it() {
        let root = tempfile::tempdir().unwrap();
        drop(switch_editions(root.path(), 2));
        let path = root.path().join(ACTIVE_EDITION_FILE);
        for content in [None, Some(&b""[..]), Some(b"\xff\n"), Some(b"3\n")] {
            content.map_or_else(|| fs::remove_file(&path), |content| fs::write(&path, content)).unwrap();
            let refusal = Edition::open_active(root.path(), &common_options()).err();
            assert!(
                matches!(&refusal, Some(StoreError::Corrupt { what }) if what.contains("`echo 1 > ")),
                "{refusal:?}"
            );
        }
        fs::write(&path, "1\n").unwrap();
        assert_eq!(Edition::open_active(root.path(), &common_options()).unwrap().db.get("edition"), Ok(Some(vec![1])));
    }
}
