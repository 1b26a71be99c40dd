//! Finds the files that several of a mirror's copies share as hard links.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use rockpool_peer_core::{Manifest, Root};

use crate::files::Source;

/// For each copy, its shared files by number and size.
type SharedFiles = BTreeMap<Root, Vec<(u64, u64)>>;

/// The copies as of the last search, each with its source if it had one.
#[derive(Default)]
pub(super) struct MirrorLinks(Vec<(Root, Weak<Source>)>);

impl MirrorLinks {
    /// Returns the shared files, if they may have changed. A copy without a source, such as a damaged one, shares all that
    /// it can: its repair links those files.
    pub(super) fn update(
        &mut self,
        on_disk: &BTreeSet<Root>,
        sources: &BTreeMap<Root, Arc<Source>>,
        manifests: &BTreeMap<Root, Arc<Manifest>>,
    ) -> Option<SharedFiles> {
        let known = on_disk.iter().filter(|root| sources.contains_key(root) || manifests.contains_key(root));
        let copies =
            Vec::from_iter(known.map(|root| (*root, sources.get(root).map(Arc::downgrade).unwrap_or_default())));
        if copies.iter().map(|it| (it.0, it.1.as_ptr())).eq(self.0.iter().map(|it| (it.0, it.1.as_ptr()))) {
            return None;
        }
        self.0 = copies;
        let mut files = Vec::new();
        for (root, _) in &self.0 {
            if let Some(source) = sources.get(root) {
                // Some file systems have no inode numbers.
                let numbered = source.files.iter().flatten().filter(|it| it.stamp.inode != 0);
                files.extend(numbered.map(|it| ((it.stamp.size_bytes, it.root), Some(it.stamp.inode), root)));
            } else {
                let contents = (0..manifests[root].items().len() as u32).filter_map(|at| manifests[root].file(at));
                files.extend(contents.map(|content| (content, None, root)));
            }
        }
        files.sort_unstable();
        let groups = files.chunk_by(|one, next| one.0 == next.0 && (one.1.is_none() || one.1 == next.1));
        let mut shared = SharedFiles::new();
        for (number, links) in
            (0..).zip(groups.filter(|links| links.first().map(|it| it.2) != links.last().map(|it| it.2)))
        {
            links.iter().for_each(|((size, _), _, root)| shared.entry(**root).or_default().push((number, *size)));
        }
        Some(shared)
    }
}
