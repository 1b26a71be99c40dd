//! Fills a download's missing files with what is on this device already. Everything here blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use rockpool_device::pool::EarlierDownload;
use rockpool_peer_core::Root;
use rockpool_peer_core::downloads::{DownloadRecord, FileState, Reused};
use rockpool_peer_core::transfer::{GroupSet, ItemProgress, LocalCopy, useful_base};

use crate::files::{DiskError, Download, Source, SourceFile};
use crate::store::decode_locations;

/// A served file that has the content of a wanted one.
pub(super) struct HeldCopy {
    pub(super) source: Arc<Source>,
    pub(super) positions: LocalCopy,
}

impl HeldCopy {
    fn file(&self) -> Option<&SourceFile> {
        self.source.files.get(self.positions.held_item as usize)?.as_ref()
    }
}

/// Links the wanted items of a download to equal files in the `mirror` folder, and returns those items.
pub(super) fn link_within(
    mirror: &Path,
    files: &Download,
    copies: &[HeldCopy],
    is_wanted: impl Fn(u32) -> bool,
) -> BTreeSet<u32> {
    let (Ok(mirror), mut linked) = (rockpool_os::name::canonicalize(mirror), BTreeSet::new()) else {
        return BTreeSet::new();
    };
    for (LocalCopy { item, holder, .. }, file) in copies.iter().filter_map(|it| Some((it.positions, it.file()?))) {
        let is_usable = holder != files.manifest().root() && file.path.starts_with(&mirror);
        if is_usable && is_wanted(item) && !linked.contains(&item) && files.link_to(item, &file.path).is_some() {
            linked.insert(item);
        }
    }
    linked
}

/// Tries the partial files of the `replaced` downloads, then whole copies, then earlier versions of the same paths.
pub(super) fn reuse<'a>(
    files: &Download,
    states: &[FileState],
    replaced: impl Iterator<Item = Result<(&'a DownloadRecord, Download), DiskError>>,
    earlier: &[EarlierDownload],
    copies: &[HeldCopy],
) -> Result<Reused, DiskError> {
    let mut filling = Filling { files, missing: BTreeMap::new(), reused: Reused::default() };
    if earlier.is_empty() && copies.is_empty() {
        return Ok(filling.reused);
    }
    for (at, _) in (0..).zip(states).filter(|(at, state)| **state == FileState::Missing && !files.is_skipped(*at)) {
        files.manifest().file(at).into_iter().for_each(|content| filling.missing.entry(content).or_default().push(at));
    }
    for old in replaced {
        old.and_then(|(record, old_files)| filling.take_over(record, &old_files))?;
    }
    for file in copies.iter().filter_map(HeldCopy::file) {
        filling.copy(&file.path, Some((file.stamp.size_bytes, file.root)));
    }
    // A download is no longer served once the user has changed one of its files, but has the others.
    for location in earlier.iter().flat_map(|old| decode_locations(&old.record.placement)) {
        filling.copy(&location.path(), location.seen.as_ref().and_then(|it| Some((it.stamp().size_bytes, it.root()?))));
    }
    earlier.iter().for_each(|old| filling.copy_bases(&old.record));
    files.sync()?;
    Ok(filling.reused)
}

struct Filling<'a> {
    files: &'a Download,
    /// The positions of the files that have no data yet, by size and root.
    missing: BTreeMap<(u64, Root), Vec<u32>>,
    reused: Reused,
}

impl Filling<'_> {
    fn take_over(&mut self, old: &DownloadRecord, old_files: &Download) -> Result<(), DiskError> {
        let locations = decode_locations(&old.placement);
        let (manifest, old_manifest) = (self.files.manifest(), old_files.manifest());
        for (old_position, item) in (0..).zip(old_manifest.items()) {
            let Some(content) = old_manifest.file(old_position) else { continue };
            if let Ok(position) = manifest.items().binary_search_by(|it| it.path.cmp(&item.path))
                && manifest.file(position as u32) == Some(content)
                && old.placement.may_delete(old_position)
                && let stored = locations.get(old_position as usize).map(|it| it.path()).unwrap_or_default()
                && self.files.prefer_stored(position as u32, &stored)?
            {
                self.reused.inherited.insert(position as u32);
            }
            if let Some(ItemProgress::Partial(groups)) = old.journal.as_ref().and_then(|it| it.items.get(&old_position))
                && let Some(positions) = self.missing.get_mut(&content)
                && let Some(position) =
                    positions.pop_if(|at| self.files.adopt_partial_file(*at, old_files, old_position))
            {
                self.reused.groups.insert(position, groups.clone());
            }
        }
        Ok(())
    }

    fn copy(&mut self, path: &Path, content: Option<(u64, Root)>) {
        let Some((content, positions)) = content.and_then(|it| Some((it, self.missing.get_mut(&it)?))) else { return };
        while let Some(position) = positions.pop_if(|at| self.files.copy_local_file(*at, path, content).is_some()) {
            self.reused.groups.insert(position, GroupSet::whole(content.0));
        }
    }

    fn copy_bases(&mut self, old: &DownloadRecord) {
        let Some(old_manifest) = &old.manifest else { return };
        let locations = std::cell::LazyCell::new(|| decode_locations(&old.placement));
        let copy = |position: u32| {
            let at = useful_base(old_manifest, self.files.manifest(), position)?;
            self.files.copy_local_file(position, &locations.get(at as usize)?.path(), old_manifest.file(at)?)
        };
        for positions in self.missing.values_mut() {
            positions.retain(|at| copy(*at).map(|base| self.reused.bases.insert(*at, base)).is_none());
        }
    }
}
