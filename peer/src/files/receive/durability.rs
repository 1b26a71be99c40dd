//! Syncs a download's files and folders, and remembers a failure.
//!
//! The kernel reports a failed write-back once, and marks the pages clean. A later sync succeeds although the data is
//! not on the disk. So after one failure every write and sync of this [`Download`] fails. The download stops, and its
//! next attempt starts from the last journal that was stored.

use std::collections::BTreeSet;
use std::io;

use rockpool_os::folder::FileSystem;
use rockpool_peer_core::{FileName, Item, ItemKind};

use super::{Download, IfMissing, Result};

/// The maximum number of files to fsync one by one. For more files, a single `syncfs` is cheaper.
const SINGLE_SYNCS_MAX: usize = 16;

impl Download {
    /// Makes all data written so far durable. Only then may the download's progress journal, which lists that data, be
    /// stored.
    pub fn sync(&self) -> Result<()> {
        let unsynced = std::mem::take(&mut self.state.lock().unsynced);
        self.sync_partial_files(&unsynced)
    }

    /// Notes complete items whose [`Download::finish`] is queued. An earlier call then syncs them along with its own
    /// (group commit), so that many small files cost a few syncs instead of one each.
    pub(crate) fn expect_finish(&self, positions: &[u32]) {
        self.state.lock().expected.extend(positions);
    }

    /// Makes all renames durable.
    pub fn sync_folders(&self) -> Result<()> {
        let folders = std::mem::take(&mut self.state.lock().folders);
        self.remembering_failure(|| {
            if let Some(file_system) = self.file_system_for(folders.len()) {
                return file_system.sync().map_err(|error| self.io_error(None, error));
            }
            for mut path in folders {
                path.push(FileName::default()); // A dummy child, so that `parent` opens this folder.
                let item = Item { path, kind: ItemKind::Folder { mode: 0 } };
                let Some(folder) = self.open_parent_folder(&item, IfMissing::Skip)? else { continue };
                rockpool_os::folder::sync(&folder).map_err(|error| self.io_error(None, error))?;
            }
            Ok(())
        })
    }

    pub(super) fn sync_partial_files(&self, positions: &BTreeSet<u32>) -> Result<()> {
        self.remembering_failure(|| {
            if let Some(file_system) = self.file_system_for(positions.len()) {
                return file_system.sync().map_err(|error| self.io_error(None, error));
            }
            for position in positions.iter().filter(|position| !self.is_finished(**position)) {
                let item = &self.manifest.items()[*position as usize];
                self.open_partial_file(*position, item)?
                    .sync_data()
                    .map_err(|error| self.io_error(Some(item), error))?;
            }
            Ok(())
        })
    }

    /// Fails if a sync has failed before.
    pub(super) fn check_no_sync_failed(&self) -> Result<()> {
        let Some(failure) = self.state.lock().sync_failure.clone() else { return Ok(()) };
        let text = format!("the disk did not keep what was written ({failure}). Get it again to fetch that part");
        Err(self.io_error(None, io::Error::other(text)))
    }

    fn remembering_failure(&self, sync: impl FnOnce() -> Result<()>) -> Result<()> {
        self.check_no_sync_failed()?;
        sync().inspect_err(|error| self.state.lock().sync_failure = Some(error.to_string()))
    }

    /// Returns the file system, if syncing it is possible and cheaper than so many single syncs.
    fn file_system_for(&self, syncs: usize) -> Option<&FileSystem> {
        self.file_system.as_ref().filter(|_| syncs > SINGLE_SYNCS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rockpool_peer_core::{Manifest, Root};

    use super::*;
    use crate::files::Destination;

    #[test]
    fn one_sync_covers_all_queued_files_and_no_incomplete_one() {
        let kind = ItemKind::File { size_bytes: 1, root: Root::of(&[0]), zero_bytes: 1, mode: 0o644 };
        let items = ["a", "b", "c"].map(|name| Item { path: vec![name.into()], kind });
        let (folder, manifest) = (tempfile::tempdir().unwrap(), Arc::new(Manifest::new(items.into()).unwrap()));
        let download = Download::open(folder.path(), manifest, Destination::default()).unwrap();
        download.state.lock().unsynced.extend([0, 1, 2]);
        download.expect_finish(&[0, 1]);
        assert!(download.finish(&[0])[0].1.is_ok());
        assert_eq!(download.state.lock().unsynced, [2].into());
    }

    #[cfg(unix)]
    #[test]
    fn no_sync_succeeds_and_no_file_gets_its_name_after_a_failed_sync() {
        let kind = ItemKind::File { size_bytes: 100_000, root: Root::of(&[1; 100_000]), zero_bytes: 0, mode: 0o644 };
        let manifest = Arc::new(Manifest::new(vec![Item { path: vec!["large".into()], kind }]).unwrap());
        let failing_syncs: [fn(&Download) -> bool; 2] = [|it| it.sync().is_err(), |it| it.finish(&[0])[0].1.is_err()];
        for fails in failing_syncs {
            let folder = tempfile::tempdir().unwrap();
            let download = Download::open(folder.path(), manifest.clone(), Destination::default()).unwrap();
            download.prepare().unwrap();
            // A pipe cannot be synced. Afterwards the real file is opened again, whose syncs succeed.
            let (pipe, _writer) = io::pipe().unwrap();
            download.state.lock().open.insert(0, Arc::new(std::os::fd::OwnedFd::from(pipe).into()));
            download.state.lock().unsynced.insert(0);
            assert!(fails(&download));
            download.state.lock().open.clear();

            assert!(download.sync().unwrap_err().to_string().contains("Get it again"));
            assert!(download.finish(&[0])[0].1.is_err() && download.sync_folders().is_err());
            assert!(!folder.path().join("large").exists());
            Download::open(folder.path(), manifest.clone(), Destination::default()).unwrap().sync().unwrap();
        }
    }
}
