//! Runs the pool's mirror, and moves the files of its evicted downloads to the trash.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rockpool_device::pool::Caller;
use rockpool_device::pool::transfers::parse_root;
use rockpool_os::name::canonicalize;
use rockpool_peer_core::downloads::DownloadRecord;
use rockpool_peer_core::{Command, Manifest, Root, TransferCommand};

use super::LoopEvent;
use super::offers::all_files_match;
use super::pool_daemon::PoolDaemon;
use crate::files::{Download, Source};

/// The extension of the file that holds the manifest of the subfolder of the same name.
const MANIFEST_EXTENSION: &str = "manifest";
/// The number of mirrored files that a tick looks at on average.
const FILES_PER_TICK: usize = 200;

/// Returns the content that a subfolder of the mirror is named after.
fn root_of(folder: &Path) -> Option<Root> {
    parse_root(folder.file_name()?.to_str()?).ok()
}

fn manifest_files(folder: &Path) -> impl Iterator<Item = (Root, PathBuf)> + use<> {
    let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    paths
        .filter(|path| path.extension().is_some_and(|it| it == MANIFEST_EXTENSION))
        .filter_map(|path| Some((root_of(&path.with_extension(""))?, path)))
}

/// Points a mirror's record at this home's folder. After a restore or a copy, the files that it names are another home's.
pub(super) fn move_into_this_home(mirror: &Path, record: &mut DownloadRecord) {
    let Some((parent, name)) = record.destination.folder.parent().zip(record.destination.folder.file_name()) else {
        return;
    };
    let is_alias = || canonicalize(mirror).is_ok_and(|own| canonicalize(parent).is_ok_and(|it| it == own));
    if parent != mirror && parent.iter().rev().take(2).eq(mirror.iter().rev().take(2)) && !is_alias() {
        record.destination.folder = mirror.join(name);
        record.placement.locations.clear();
    }
}

impl PoolDaemon {
    pub(super) fn update_mirror(&mut self) {
        self.remove_unused_mirror_folders();
        self.downloads.update_mirror(&mut self.open);
        self.save_mirror_manifests();
    }

    pub(super) fn load_mirror_manifests(&mut self) {
        for (root, path) in manifest_files(&self.home.mirror_path(&self.pool.to_string())) {
            match fs::read(&path).map(|bytes| Manifest::decode(root, bytes.into())) {
                Ok(Ok(manifest)) => {
                    self.saved_manifests.insert(root);
                    self.open.add_mirror_manifest(manifest);
                }
                // A crash has cut it short.
                Ok(Err(_)) => drop(fs::remove_file(path)),
                Err(error) => tracing::warn!(%error, "cannot read a manifest of the mirror"),
            }
        }
    }

    fn save_mirror_manifests(&mut self) {
        let folder = self.home.mirror_path(&self.pool.to_string());
        let path_of = |root: Root| folder.join(format!("{root}.{MANIFEST_EXTENSION}"));
        let Some(needed) = self.open.mirror_manifests() else { return };
        for root in self.saved_manifests.extract_if(.., |root| !needed.contains_key(root)) {
            let _ = fs::remove_file(path_of(root));
        }
        for (&root, manifest) in needed {
            // After a failure, the next update tries again.
            if self.saved_manifests.insert(root) && fs::write(path_of(root), manifest.encoded()).is_err() {
                self.saved_manifests.remove(&root);
                let _ = fs::remove_file(path_of(root));
            }
        }
    }

    /// Returns the mirror's whole copies, by ascending root.
    pub(super) fn mirrored_sources(&self) -> Vec<(Root, Arc<Source>)> {
        let mirrored = self
            .downloads
            .manager()
            .records()
            .filter(|(root, it)| self.open.is_mirrored(it) && self.open.peer().serves_download(*root));
        Vec::from_iter(mirrored.filter_map(|(root, _)| Some((root, self.storage.sources.get(root)?))))
    }

    /// Looks for changes to the user's downloads that the mirror relies on, and in turn for lost files of its own.
    pub(super) fn check_mirrored_files(&self) {
        let roots = self.downloads.standing_in_for_mirror(&self.open).into_iter();
        let sources = Vec::from_iter(roots.filter_map(|root| Some((root, self.storage.sources.get(root)?))));
        let own = self.mirrored_sources();
        let turns = 1 + own.iter().map(|(_, source)| source.files.len()).sum::<usize>() / FILES_PER_TICK;
        let (own, loop_events) =
            (own.into_iter().skip(self.storage.ticks % turns).step_by(turns), self.loop_events.clone());
        self.storage.workers.quick(move || {
            let lost =
                own.filter(|(_, source)| !all_files_match(source, |then, now| then.size_bytes == now.size_bytes));
            for (root, source) in sources.into_iter().filter(|(_, source)| !source.is_unchanged()).chain(lost) {
                let _ = loop_events.blocking_send(LoopEvent::CopyChanged(root, source));
            }
        });
    }

    /// Serves the finished files of a mirrored download that resumes without a seeder, since they may be the last copies.
    pub(super) fn serve_mirrored_part(&mut self, files: &Download) {
        let root = files.manifest().root();
        let is_mirrored =
            self.downloads.manager().record(root).is_some_and(|it| self.open.is_mirrored(it) && !it.whispered);
        if is_mirrored && !self.storage.sources.contains(root) && self.open.peer().seeders_in_reach(root) == 0 {
            self.storage.sources.share(root, Arc::new(Source { files: files.sources_so_far() }));
            for command in
                [TransferCommand::ServeDownload(files.manifest().clone()), TransferCommand::MarkIncomplete(root)]
            {
                self.open.submit(Command::Transfer(command), Caller::nobody());
            }
        }
    }

    pub(super) fn on_copy_changed(&mut self, root: Root, source: &Arc<Source>) {
        if self.storage.sources.is_served_from(root, source) && !self.serve_spare_copy(root) {
            let own_roots = self.storage.own_offers.values().map(|own| own.root);
            self.downloads.on_copy_changed(&mut self.open, root, own_roots);
        }
    }

    /// Deletes the trash's copies of the offers that have been retracted or have expired since.
    pub(super) fn erase_trashed_offers(&mut self) {
        let erased = Vec::from_iter(self.trashed_offers.extract_if(.., |offer, folder| {
            root_of(folder).is_some_and(|root| self.open.must_erase_copies_of(*offer, root))
        }));
        erased.into_iter().for_each(|(_, folder)| self.delete_from_trash(folder));
    }

    pub(super) fn delete_from_trash(&self, folder: PathBuf) {
        let trash = self.home.trash();
        self.storage.workers.in_order(move || {
            if let Err(error) = trash.delete_from(&folder) {
                tracing::warn!(%error, "cannot delete the mirror's files from the trash");
            }
        });
    }

    /// Removes the subfolders that belong to no download, as after an eviction or a lost store.
    fn remove_unused_mirror_folders(&mut self) {
        let folder = self.home.mirror_path(&self.pool.to_string());
        let mut kept = BTreeSet::new();
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let root = root_of(&entry.path());
            if root.is_some_and(|root| !self.downloads.uses_mirror_folder(&self.open, root)) {
                let offer = root.and_then(|root| {
                    self.open.last_offer_of(root).or(self.downloads.manager().record(root).and_then(|it| it.offer))
                });
                self.trashed_offers.extend(offer.map(|offer| (offer, entry.path())));
                let limit = self.home.mirror_limit(self.pool).ok().flatten().map_or(u64::MAX, u64::from);
                let trash = self.home.trash();
                // In order, so that a later download of the same offer finds the folder gone.
                self.storage.workers.in_order(move || {
                    if let Err(error) = trash.take_mirrored(&entry.path(), offer, limit) {
                        tracing::warn!(%error, "cannot remove a folder of the mirror");
                    }
                });
            } else {
                kept.extend(root);
            }
        }
        let sources = self.mirrored_sources().into_iter().collect();
        if let Some(shared) =
            self.open.mirror_manifests().and_then(|it| self.storage.mirror_links.update(&kept, &sources, it))
        {
            self.open.set_mirror_shared_files(shared);
        }
        self.open.set_mirror_folders(kept);
    }
}
