//! The content that a device holds in a pool, by the hashes of manifests and of files.
//!
//! It does not matter here whether content was sent, fetched or mirrored. The driver knows where its bytes are.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Root;
use super::manifest::Manifest;

/// The copies of one file that are worth trying, since the user may have changed some.
const COPIES_MAX: usize = 4;

/// A held file that has the content of a wanted one.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalCopy {
    /// The position in the wanted manifest.
    pub item: u32,
    /// The held manifest, and the position in it.
    pub holder: Root,
    pub held_item: u32,
}

#[derive(Debug, Default)]
pub(crate) struct ContentIndex {
    manifests: BTreeMap<Root, Arc<Manifest>>,
    /// Each file's position, by the start of its hash and its manifest.
    files: BTreeMap<(u64, Root), u32>,
}

impl ContentIndex {
    pub(crate) fn insert(&mut self, manifest: Arc<Manifest>) {
        let root = manifest.root();
        self.files.extend(hash_prefixes(&manifest).map(|(item, prefix)| ((prefix, root), item)));
        self.manifests.insert(root, manifest);
    }

    pub(crate) fn remove(&mut self, root: Root) {
        if let Some(manifest) = self.manifests.remove(&root) {
            hash_prefixes(&manifest).for_each(|(_, prefix)| _ = self.files.remove(&(prefix, root)));
        }
    }

    pub(crate) fn manifest(&self, root: Root) -> Option<&Arc<Manifest>> {
        self.manifests.get(&root)
    }

    pub(crate) fn roots(&self) -> impl Iterator<Item = Root> {
        self.manifests.keys().copied()
    }

    /// Returns the copies of a manifest's files that are in the manifests which `may_use` allows.
    pub(crate) fn copies(&self, wanted: &Manifest, may_use: impl Fn(Root) -> bool) -> Vec<LocalCopy> {
        let (mut copies, mut allowed) = (Vec::new(), BTreeMap::new());
        for (item, prefix) in hash_prefixes(wanted) {
            let found = self.files.range((prefix, Root([0; 32]))..=(prefix, Root([u8::MAX; 32])));
            let usable = found.map(|(&(_, holder), &held_item)| LocalCopy { item, holder, held_item }).filter(|it| {
                self.manifests[&it.holder].file(it.held_item) == wanted.file(item)
                    && *allowed.entry(it.holder).or_insert_with(|| may_use(it.holder))
            });
            copies.extend(usable.take(COPIES_MAX));
        }
        copies
    }
}

/// Returns the position and the start of the hash of each file that is not empty.
fn hash_prefixes(manifest: &Manifest) -> impl Iterator<Item = (u32, u64)> {
    (0..manifest.items().len() as u32).filter_map(|item| {
        let (_, root) = manifest.file(item).filter(|(size_bytes, _)| *size_bytes > 0)?;
        Some((item, u64::from_le_bytes(*root.0.first_chunk()?)))
    })
}
