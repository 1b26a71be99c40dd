//! The finished items of a download, and where they are.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use rockpool_peer_core::{Item, Outboard};

use super::{Download, IfMissing, Result};

/// Paths are computed when they are needed, since a folder may have very many files.
#[derive(Debug, Default)]
pub(super) struct Finished {
    positions: BTreeSet<u32>,
    /// The names of the items whose proper names were taken.
    other_names: BTreeMap<u32, OsString>,
}

impl Download {
    pub(super) fn is_finished(&self, position: u32) -> bool {
        self.state.lock().finished.positions.contains(&position)
    }

    /// Returns a finished item's path within the download's folder.
    pub(super) fn finished_path(&self, position: u32) -> Option<PathBuf> {
        let finished = &self.state.lock().finished;
        let item = self.manifest.items().get(*finished.positions.get(&position)? as usize)?;
        let mut path = self.layout.local_path(&item.path);
        if let Some(name) = finished.other_names.get(&position) {
            path.set_file_name(name);
        }
        Some(path)
    }

    pub(super) fn finished_paths(&self) -> impl Iterator<Item = (u32, PathBuf)> {
        (0..).zip(self.manifest.items()).filter_map(|(position, _)| Some((position, self.finished_path(position)?)))
    }

    /// Returns whether a file was found under another name than that of `stored`, where a download once put it.
    pub(crate) fn is_found_beside(&self, position: u32, stored: &Path) -> bool {
        let names = self.finished_path(position).zip(stored.file_name());
        names.is_some_and(|(found, name)| found.file_name() != Some(name))
    }

    /// Takes the file at `stored`, if it is intact, in place of an equal one beside it. Returns false if the user's own
    /// copy stands for the item.
    pub(crate) fn prefer_stored(&self, position: u32, stored: &Path) -> Result<bool> {
        let Some(content) = self.manifest.file(position).filter(|_| self.is_found_beside(position, stored)) else {
            return Ok(true);
        };
        let item = &self.manifest.items()[position as usize];
        let Some(parent) = self.open_parent_folder(item, IfMissing::Skip)? else { return Ok(false) };
        let name = self.possible_names(item).find(|name| stored.file_name() == Some(name));
        let Some((name, hashes, _)) = self.find_identical_among(name, &parent, item, content)? else {
            return Ok(false);
        };
        self.add_execute_bits(&parent, &name, item)?;
        self.set_finished(position, item, &name, hashes);
        Ok(true)
    }

    pub(super) fn set_finished(&self, position: u32, item: &Item, name: &OsStr, hashes: Option<Outboard>) {
        let folder = item.path[..item.path.len() - 1].to_vec();
        let mut state = self.state.lock();
        state.open.remove(&position);
        state.unsynced.remove(&position);
        state.begun.remove(&position);
        state.finished.positions.insert(position);
        match name == self.layout.local_name(&item.path) {
            true => state.finished.other_names.remove(&position),
            false => state.finished.other_names.insert(position, name.into()),
        };
        // Ancestors need syncing too, since a new folder is an entry in its parent.
        for depth in (0..=folder.len()).rev() {
            if !state.folders.insert(folder[..depth].to_vec()) {
                break;
            }
        }
        if let Some(outboard) = hashes {
            state.hashes.insert(position, outboard.group_hashes().to_vec());
        }
    }
}
