//! Compares the files of this device's offers with what was offered. Only content counts: a file with other metadata
//! is hashed again. Everything here blocks.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rockpool_device::home::followed::Following;
use rockpool_peer_core::names::sanitize_path;
use rockpool_peer_core::{EntryId, ItemKind, Manifest};

use crate::files::{
    FileCheck, Filter, HashProgress, OutboardFolder, Source, SourceFile, WalkError, hash_file, walk_filtered,
};
use crate::store::{RootRecord, Store};

/// The positions and metadata of the files that must be hashed again.
pub(super) type Suspects = Vec<(usize, FileCheck)>;

pub(super) struct OfferToCheck {
    pub(super) id: EntryId,
    pub(super) manifest: Arc<Manifest>,
    pub(super) source: Arc<Source>,
    /// The files that are already known to have changed.
    pub(super) known: Suspects,
    pub(super) following: Option<Following>,
}

/// The result for an offer, with the source that was checked.
pub(super) struct CheckedOffer {
    pub(super) id: EntryId,
    pub(super) checked: Arc<Source>,
    pub(super) finding: Finding,
}

pub(super) enum Finding {
    Unchanged,
    /// The content is the same, and has this metadata now.
    Restamped(Source),
    /// The offer cannot be served, for this reason.
    Unavailable(String),
    /// The content differs. `changed` names the files.
    Changed {
        manifest: Manifest,
        source: Source,
        changed: String,
        suspects: Suspects,
    },
    /// Nothing has happened since the content was found to differ.
    StillChanged,
}

/// What checking needs besides the offer.
pub(super) struct Checker {
    pub(super) home: PathBuf,
    pub(super) store: Store,
    pub(super) folder: OutboardFolder,
    pub(super) progress: Arc<HashProgress>,
    pub(super) settle_time: Duration,
}

impl Checker {
    pub(super) fn check_all(&self, offers: Vec<OfferToCheck>) -> Vec<CheckedOffer> {
        let offers = Vec::from_iter(offers.into_iter().map(|offer| (find_suspects(&offer.source), offer)));
        if offers.iter().any(|(suspects, offer)| suspects.as_ref().is_ok_and(|it| !it.is_empty() && *it != offer.known))
        {
            std::thread::sleep(self.settle_time);
        }
        let results = offers.into_iter().map(|(suspects, offer)| {
            let finding = suspects.and_then(|suspects| match &offer.following {
                _ if suspects.is_empty() => Ok(Finding::Unchanged),
                _ if suspects == offer.known => Ok(Finding::StillChanged),
                Some(following) if let Err(why) = self.check_consent(following, &offer.source, &suspects) => Err(why),
                _ => self.hash_again(&offer.manifest, &offer.source, &suspects),
            });
            CheckedOffer { id: offer.id, checked: offer.source, finding: finding.unwrap_or_else(Finding::Unavailable) }
        });
        results.collect()
    }

    /// Checks that the same `send` would still take these files, and from the same place.
    fn check_consent(&self, following: &Following, source: &Source, suspects: &Suspects) -> Result<(), String> {
        let paths = Vec::from_iter(following.paths.iter().map(PathBuf::from));
        let mut filter = Filter::new(&following.exclude, following.gitignore).map_err(|error| error.to_string())?;
        let walked = walk_filtered(&paths, &self.home, &mut filter, &self.progress.cancelled)
            .map_err(|error| error.to_string())?;
        let taken = BTreeSet::from_iter(walked.found.into_iter().map(|it| it.path));
        let mut files = suspects.iter().filter_map(|(at, _)| source.files[*at].as_ref());
        match files.find(|file| !rockpool_os::name::canonicalize(&file.path).is_ok_and(|it| taken.contains(&it))) {
            Some(file) => Err(format!("{} is now ignored, unreadable or behind a link", shown(file))),
            None => Ok(()),
        }
    }

    fn hash_again(&self, manifest: &Manifest, old: &Source, all: &[(usize, FileCheck)]) -> Result<Finding, String> {
        let suspects = all.iter().filter_map(|(at, check)| Some((*at, old.files[*at].as_ref()?, check)));
        if let Some((_, file, _)) = suspects.clone().find(|(_, file, before)| file.check() != **before) {
            return Err(format!("{} is being written", shown(file)));
        }
        let mut files: Vec<_> = old.files.iter().map(|file| file.as_ref().map(SourceFile::duplicate)).collect();
        let (mut items, mut changed, mut roots) = (manifest.items().to_vec(), Vec::new(), Vec::new());
        for (at, file, check) in suspects {
            let FileCheck::MayDiffer(stamp) = check else { continue };
            let outboard = hash_file(&file.path, stamp, &self.progress).map_err(|error| match error {
                WalkError::Unfit { why, .. } if file.check() == *check => {
                    format!("{} cannot be read: {why}", shown(file))
                }
                _ => format!("{} is being written", shown(file)),
            })?;
            let (root, zero_bytes) = (outboard.root(), outboard.zero_bytes());
            if root != file.root {
                items[at].kind =
                    ItemKind::File { size_bytes: stamp.size_bytes, root, zero_bytes, mode: items[at].mode() };
                changed.push(file);
            }
            self.folder.keep(&outboard);
            roots.push((file.path.as_path(), RootRecord::new(stamp, root).with_zeros(zero_bytes)));
            files[at] = Some(SourceFile::hashed(file.path.clone(), *stamp, outboard));
        }
        if let Err(error) = self.store.put_roots(roots) {
            tracing::warn!(%error, "cannot cache the file hashes; the files will be read again next time");
        }
        let changed = match changed[..] {
            [] => return Ok(Finding::Restamped(Source { files })),
            [only] => shown(only),
            [first, ..] => format!("{} and {} more", shown(first), changed.len() - 1),
        };
        let manifest =
            Manifest::new(items).map_err(|error| format!("its files cannot be offered any more: {error}"))?;
        Ok(Finding::Changed { manifest, source: Source { files }, changed, suspects: all.to_vec() })
    }
}

/// Returns the positions of the files that must be hashed again, or why a file is unavailable.
fn find_suspects(source: &Source) -> Result<Suspects, String> {
    let files = source.files.iter().enumerate().filter_map(|(at, file)| Some((at, file.as_ref()?)));
    let suspects = files.filter_map(|(at, file)| match file.check() {
        FileCheck::Unchanged => None,
        FileCheck::Unavailable(why) => Some(Err(format!("{} {why}", shown(file)))),
        check @ FileCheck::MayDiffer(_) => Some(Ok((at, check))),
    });
    suspects.collect()
}

fn shown(file: &SourceFile) -> String {
    sanitize_path(file.path.as_os_str().as_encoded_bytes())
}
