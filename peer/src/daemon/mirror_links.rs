//! Finds the files that several of a mirror's copies share as hard links.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Weak};

use rockpool_peer_core::Root;

use crate::files::{FileStamp, Source, list_files};

/// Files by their numbers and sizes.
type Files = Vec<(u64, u64)>;

/// The files of each subfolder, and the source that has listed them, if any.
#[derive(Default)]
pub(super) struct MirrorLinks(BTreeMap<Root, (Weak<Source>, Files)>);

impl MirrorLinks {
    /// Returns each copy's shared files, if they may have changed. A subfolder without a source is read once.
    pub(super) fn update(
        &mut self,
        mirror: &Path,
        on_disk: &BTreeSet<Root>,
        sources: &[(Root, Arc<Source>)],
    ) -> Option<BTreeMap<Root, Files>> {
        let mut has_changed = self.0.extract_if(.., |root, _| !on_disk.contains(root)).count() > 0;
        for (root, source) in sources.iter().filter(|(root, _)| on_disk.contains(root)) {
            if self.0.get(root).is_none_or(|(known, _)| known.as_ptr() != Arc::as_ptr(source)) {
                self.0.insert(
                    *root,
                    (Arc::downgrade(source), numbered(source.files.iter().flatten().map(|it| it.stamp))),
                );
                has_changed = true;
            }
        }
        for root in on_disk {
            self.0.entry(*root).or_insert_with(|| {
                has_changed = true;
                let folder = mirror.join(root.to_string());
                let found =
                    list_files(&folder).into_iter().flatten().flat_map(|(path, _)| folder.join(path).metadata());
                (Weak::new(), numbered(found.map(|it| FileStamp::of(&it))))
            });
        }
        has_changed.then(|| self.shared())
    }

    fn shared(&self) -> BTreeMap<Root, Files> {
        let mut all =
            Vec::from_iter(self.0.iter().flat_map(|(root, (_, files))| files.iter().map(move |it| (*it, root))));
        all.sort_unstable();
        let mut shared = BTreeMap::<Root, Files>::new();
        for (file, root) in all.chunk_by(|one, other| one.0 == other.0).filter(|links| links.len() > 1).flatten() {
            shared.entry(**root).or_default().push(*file);
        }
        shared
    }
}

/// Some file systems have no numbers.
fn numbered(stamps: impl Iterator<Item = FileStamp>) -> Files {
    stamps.filter(|it| it.inode != 0).map(|it| (it.inode, it.size_bytes)).collect()
}
