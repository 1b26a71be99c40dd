//! Compares the files of this device's offers with what was offered. Only content counts: a file with other metadata
//! is hashed again. Everything here blocks.

use std::sync::Arc;
use std::time::Duration;

use rockpool_peer_core::names::sanitize_path;
use rockpool_peer_core::{EntryId, ItemKind, Manifest};

use crate::files::{FileCheck, HashProgress, OutboardFolder, Source, SourceFile, WalkError, hash_file};
use crate::store::{RootRecord, Store};

/// The positions and metadata of the files that must be hashed again.
pub(super) type Suspects = Vec<(usize, FileCheck)>;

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
    pub(super) store: Store,
    pub(super) folder: OutboardFolder,
    pub(super) progress: Arc<HashProgress>,
    pub(super) settle_time: Duration,
}

impl Checker {
    /// Checks offers, each given with the files that are already known to have changed.
    pub(super) fn check_all(&self, offers: Vec<(EntryId, Arc<Manifest>, Arc<Source>, Suspects)>) -> Vec<CheckedOffer> {
        let offers = Vec::from_iter(offers.into_iter().map(|offer| (find_suspects(&offer.2), offer)));
        if offers.iter().any(|(suspects, (.., known))| suspects.as_ref().is_ok_and(|it| !it.is_empty() && it != known))
        {
            std::thread::sleep(self.settle_time);
        }
        let results = offers.into_iter().map(|(suspects, (id, manifest, checked, known))| {
            let finding = suspects.and_then(|suspects| match !known.is_empty() && suspects == known {
                true => Ok(Finding::StillChanged),
                false => self.hash_again(&manifest, &checked, &suspects),
            });
            CheckedOffer { id, checked, finding: finding.unwrap_or_else(Finding::Unavailable) }
        });
        results.collect()
    }

    fn hash_again(&self, manifest: &Manifest, old: &Source, all: &[(usize, FileCheck)]) -> Result<Finding, String> {
        if all.is_empty() {
            return Ok(Finding::Unchanged);
        }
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
