//! Compares the files of this device's offers with what was offered. Only content counts: a file with other metadata
//! is hashed again. Everything here blocks.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rockpool_device::home::followed::Following;
use rockpool_peer_core::names::sanitize_path;
use rockpool_peer_core::{EntryId, Item, ItemKind, Manifest, Outboard};

use super::offers::into_item_and_source;
use crate::files::{
    FileCheck, FileStamp, Filter, HashProgress, HashedFile, OutboardFolder, RootCache, Source, SourceFile, WalkEntry,
    WalkError, hash_file, walk_filtered,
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
    /// Whether another device has asked for a file that could not be read.
    pub(super) is_awaited: bool,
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
    /// A followed offer can get no version, for this reason. `is_whole` says whether it can still be served.
    Stalled {
        why: String,
        is_whole: bool,
    },
    /// The content differs. `changed` names the files.
    Changed {
        manifest: Manifest,
        source: Source,
        changed: String,
        suspects: Suspects,
    },
    /// Nothing has happened since the content was found to differ.
    StillChanged,
    /// The files of a followed offer may differ, but no version may be made yet.
    Deferred,
}

/// What checking needs besides the offer.
pub(super) struct Checker {
    pub(super) home: PathBuf,
    pub(super) store: Store,
    pub(super) folder: OutboardFolder,
    pub(super) progress: Arc<HashProgress>,
    pub(super) settle_time: Duration,
}

/// What the metadata of an offer's files says.
#[derive(Default)]
struct Survey {
    suspects: Suspects,
    /// Why the first file that cannot be served is unavailable.
    unavailable: Option<String>,
    /// Why the followed paths cannot be sent as before.
    stall: Option<String>,
    /// What is new in the followed folders, and the ascending positions of the items that they no longer have.
    added: Vec<WalkEntry>,
    removed: Vec<usize>,
    /// A removed file, if it makes a version by itself: a download waits, and other files show that the disk is mounted.
    dropped: Option<String>,
}

impl Survey {
    fn may_differ(&self, known: &Suspects) -> bool {
        let has_new_files = self.added.iter().any(|it| it.stamp.is_some());
        has_new_files || self.dropped.is_some() || !(self.suspects.is_empty() || self.suspects == *known)
    }
}

impl Checker {
    pub(super) fn check_all(&self, offers: Vec<OfferToCheck>) -> Vec<CheckedOffer> {
        let offers = Vec::from_iter(offers.into_iter().map(|offer| (self.survey(&offer), offer)));
        if offers.iter().any(|(survey, offer)| survey.as_ref().is_ok_and(|it| it.may_differ(&offer.known))) {
            std::thread::sleep(self.settle_time);
        }
        let results = offers.into_iter().map(|(survey, offer)| {
            let finding = survey.and_then(|survey| match survey {
                Survey { stall: Some(why), unavailable, suspects, .. } => {
                    Ok(Finding::Stalled { why, is_whole: unavailable.is_none() && suspects.is_empty() })
                }
                _ if survey.may_differ(&offer.known) => {
                    self.hash_again(&offer, survey).map(|it| self.confirm(&offer, it))
                }
                Survey { unavailable: Some(why), .. } => Err(why),
                _ if survey.suspects.is_empty() => Ok(Finding::Unchanged),
                _ => Ok(Finding::StillChanged),
            });
            CheckedOffer { id: offer.id, checked: offer.source, finding: finding.unwrap_or_else(Finding::Unavailable) }
        });
        results.collect()
    }

    /// Holds back a version that the same `send` would not make.
    fn confirm(&self, offer: &OfferToCheck, finding: Finding) -> Finding {
        let (Some(following), Finding::Changed { manifest, .. }) = (&offer.following, &finding) else { return finding };
        let unportable = following.portable.then(|| manifest.not_portable().into_iter().next()).flatten();
        // While a folder is copied in, an ignore file may come after the files that it names.
        let stall =
            self.walk_followed(following, None).err().or(unportable.map(|(path, why)| format!("{path}: {why}")));
        stall.map_or(finding, |why| Finding::Stalled { why, is_whole: offer.source.is_unchanged() })
    }

    fn survey(
        &self,
        OfferToCheck { manifest, source, following, is_awaited, .. }: &OfferToCheck,
    ) -> Result<Survey, String> {
        let (mut survey, mut touched) = (Survey::default(), Vec::new());
        for (at, file) in source.files.iter().enumerate().filter_map(|(at, file)| Some((at, file.as_ref()?))) {
            match file.check() {
                // Nobody reads a file that a backup has already, so no read would find the edit.
                FileCheck::Touched if following.is_some() => touched.push((at, FileCheck::MayDiffer(file.stamp))),
                FileCheck::Unchanged | FileCheck::Touched => {}
                FileCheck::Unavailable(why) => {
                    _ = survey.unavailable.get_or_insert_with(|| format!("{} {why}", shown(&file.path)))
                }
                check @ FileCheck::MayDiffer(_) => survey.suspects.push((at, check)),
            }
        }
        let Some(following) = following else { return survey.unavailable.clone().map_or(Ok(survey), Err) };
        let mut found = match self.walk_followed(following, survey.unavailable.as_ref()) {
            Ok(found) => found,
            Err(why) => return Ok(Survey { stall: Some(why), ..survey }),
        };
        let was_sent_as_file =
            |top: &&WalkEntry| manifest.top_level_items().any(|it| it[0].is_file() && it[0].path == top.name);
        if let Some(folder) = found.iter().filter(|it| it.name.len() == 1 && it.stamp.is_none()).find(was_sent_as_file)
        {
            return Ok(Survey { stall: Some(format!("{} is now a folder", shown(&folder.path))), ..survey });
        }
        let (items, mut is_found) = (manifest.items(), vec![false; source.files.len()]);
        found.retain(|entry| {
            let at = items.binary_search_by(|it| it.path.cmp(&entry.name)).ok();
            at.filter(|at| items[*at].is_file() == entry.stamp.is_some()).map(|at| is_found[at] = true).is_none()
        });
        if let Some(file) =
            survey.suspects.iter().find_map(|(at, _)| source.files[*at].as_ref().filter(|_| !is_found[*at]))
        {
            return Err(format!("{} is now unreadable or behind a link", shown(&file.path)));
        }
        survey.suspects.extend(touched.into_iter().filter(|(at, _)| is_found[*at]));
        found.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        let first_file =
            |wanted| source.files.iter().zip(&is_found).find_map(|(it, is)| it.as_ref().filter(|_| *is == wanted));
        survey.dropped = first_file(true).and(first_file(false)).filter(|_| *is_awaited).map(|it| shown(&it.path));
        Ok(Survey { added: found, removed: (0..items.len()).filter(|at| !is_found[*at]).collect(), ..survey })
    }

    /// Lists what the same `send` would take now, if it would take that from the same place and by the same rules.
    fn walk_followed(&self, following: &Following, unavailable: Option<&String>) -> Result<Vec<WalkEntry>, String> {
        let mut filter = Filter::new(&following.exclude, following.gitignore).map_err(|error| error.to_string())?;
        let walked = walk_filtered(&following.given_paths, &self.home, &mut filter, &self.progress.cancelled)
            .map_err(|error| unavailable.cloned().unwrap_or_else(|| error.to_string()))?;
        let is_in_place = |given: &PathBuf| {
            rockpool_os::name::canonicalize(given)
                .is_ok_and(|now| following.paths.iter().any(|it| now == Path::new(it)))
        };
        match following.given_paths.iter().find(|it| !is_in_place(it)) {
            Some(path) => Err(format!("{} is now behind a link", shown(path))),
            None if filter.ignore_hash() == following.ignore_hash => Ok(walked.found),
            None => Err("its ignore files differ; restore them, or send it again with --follow".into()),
        }
    }

    /// Hashes a file that has not changed since it was surveyed.
    fn hash_settled(&self, path: &Path, stamp: &FileStamp, mark: i64) -> Result<Outboard, String> {
        let hashed = has_stamp(path, stamp).then(|| hash_file(path, stamp, &self.progress));
        match hashed {
            Some(Ok(outboard)) if SourceFile::read_change_mark(path) == mark => {
                self.folder.keep(&outboard);
                Ok(outboard)
            }
            Some(Err(WalkError::Unfit { why, .. })) if has_stamp(path, stamp) => {
                Err(format!("{} cannot be read: {why}", shown(path)))
            }
            _ => Err(format!("{} is being written", shown(path))),
        }
    }

    fn hash_again(&self, offer: &OfferToCheck, mut survey: Survey) -> Result<Finding, String> {
        let (manifest, old) = (&offer.manifest, &offer.source);
        let suspects = survey.suspects.iter().filter_map(|(at, check)| Some((*at, old.files[*at].as_ref()?, check)));
        if offer.following.is_none()
            && let Some((_, file, _)) = suspects.clone().find(|(_, file, before)| file.check() != **before)
        {
            return Err(format!("{} is being written", shown(&file.path)));
        }
        let files = old.files.iter().map(|file| file.as_ref().map(SourceFile::duplicate));
        let mut all: Vec<(Item, Option<SourceFile>)> = manifest.items().iter().cloned().zip(files).collect();
        let (mut changed, mut roots) = (Vec::from_iter(survey.dropped), Vec::new());
        let mut hash = |path: &Path, stamp: &FileStamp, mark: i64| {
            let record =
                |it: &Outboard| RootRecord::new(stamp, it.root()).with_change_mark(mark).with_zeros(it.zero_bytes());
            self.hash_settled(path, stamp, mark).inspect(|it| roots.push((path.to_owned(), record(it))))
        };
        let mut is_restamped = false;
        for (at, file, check) in suspects {
            let FileCheck::MayDiffer(stamp) = check else { continue };
            let mark = SourceFile::read_change_mark(&file.path);
            // A check that was cut short has cached what it had read.
            if (*stamp, mark) != (file.stamp, file.change_mark)
                && self.store.root(&file.path, stamp).is_some_and(|it| it.0 == file.root)
            {
                all[at].1 = Some(SourceFile::new(file.path.clone(), *stamp, file.root).with_change_mark(mark));
                is_restamped = true;
                continue;
            }
            let (outboard, (item, source)) = match hash(&file.path, stamp, mark) {
                Ok(outboard) => (outboard, &mut all[at]),
                Err(why) if offer.following.is_none() => return Err(why),
                // A busy file keeps its earlier content in this version, and holds up no other.
                Err(why) => {
                    survey.unavailable.get_or_insert(why);
                    continue;
                }
            };
            let (root, zero_bytes) = (outboard.root(), outboard.zero_bytes());
            if root != file.root {
                item.kind = ItemKind::File { size_bytes: stamp.size_bytes, root, zero_bytes, mode: item.mode() };
                changed.push(shown(&file.path));
            }
            *source = Some(SourceFile::hashed(file.path.clone(), *stamp, outboard).with_change_mark(mark));
        }
        for found in survey.added {
            let mark = SourceFile::read_change_mark(&found.path);
            // A new file that is still being written waits for a later version.
            let Ok(outboard) = found.stamp.map(|stamp| hash(&found.path, &stamp, mark)).transpose() else { continue };
            changed.extend(found.stamp.map(|_| shown(&found.path)));
            let zero_bytes = outboard.as_ref().map_or(0, Outboard::zero_bytes);
            all.push(into_item_and_source(HashedFile { found, outboard, zero_bytes }, mark));
        }
        if roots.is_empty() && changed.is_empty() && !is_restamped {
            return survey.unavailable.map_or(Ok(Finding::Unchanged), Err);
        }
        if let Err(error) = self.store.put_roots(roots.iter().map(|(path, record)| (path.as_path(), record.clone()))) {
            tracing::warn!(%error, "cannot cache the file hashes; the files will be read again next time");
        }
        let changed = match &changed[..] {
            [] => {
                return Ok(Finding::Restamped(Source { files: all.drain(..old.files.len()).map(|it| it.1).collect() }));
            }
            [only] => only.clone(),
            [first, more @ ..] => format!("{first} and {} more", more.len()),
        };
        let kept = all.into_iter().enumerate().filter(|(at, _)| survey.removed.binary_search(at).is_err());
        let mut kept = Vec::from_iter(kept.map(|(_, it)| it));
        kept.sort_by(|one, other| one.0.path.cmp(&other.0.path));
        let (items, files) = kept.into_iter().unzip();
        let manifest =
            Manifest::new(items).map_err(|error| format!("its files cannot be offered any more: {error}"))?;
        Ok(Finding::Changed { manifest, source: Source { files }, changed, suspects: survey.suspects })
    }
}

fn has_stamp(path: &Path, stamp: &FileStamp) -> bool {
    path.symlink_metadata().is_ok_and(|now| FileStamp::of(&now) == *stamp)
}

fn shown(path: &Path) -> String {
    sanitize_path(path.as_os_str().as_encoded_bytes())
}
