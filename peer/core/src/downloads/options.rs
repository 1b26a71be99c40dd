//! The user's choice of which files a download fetches, and of which earlier downloads it replaces.

use std::collections::BTreeSet;

use crate::Manifest;
use crate::common::patterns::{MatchPath, Pattern};

/// The options of a download besides its [`Destination`](super::Destination).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Options {
    /// The [patterns](crate::patterns) that pick files; empty for all files.
    pub only: Vec<String>,
    pub replace: Replace,
}

/// The earlier downloads in the same folder that a download takes the place of. Each includes the ones before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Replace {
    /// Unfinished downloads of earlier versions of the offer.
    #[default]
    UnfinishedVersions,
    /// Downloads of earlier versions of the offer. Files that the new version lacks stay.
    Versions,
    /// Downloads of any offer with the same name from the same account.
    SameName,
}

impl Options {
    pub fn new(only: Vec<String>, replace: Replace) -> Options {
        Options { only, replace }
    }

    /// Returns the manifest positions of the items that are left out. A folder stays if anything in it is picked.
    /// Patterns that do not parse match nothing.
    pub fn skipped_items(&self, manifest: &Manifest) -> BTreeSet<u32> {
        if self.only.is_empty() {
            return BTreeSet::new();
        }
        let patterns: Vec<Pattern> = self.only.iter().filter_map(|text| Pattern::parse(text).ok()).collect();
        let is_default_picked = patterns.first().is_some_and(Pattern::is_negated);
        let (mut skipped, mut next_picked) = (BTreeSet::new(), &[][..]);
        // Go backwards, since a folder sorts directly before its contents.
        for (position, item) in manifest.items().iter().enumerate().rev() {
            let path = MatchPath::new(&item.path);
            let deciding = patterns.iter().rfind(|pattern| pattern.covers(&path, !item.is_file()));
            if deciding.map_or(is_default_picked, |it| !it.is_negated()) || next_picked.starts_with(&item.path) {
                next_picked = &item.path;
            } else {
                skipped.insert(position as u32);
            }
        }
        skipped
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FileName, Item, ItemKind, Root};

    #[test]
    fn picked_files_keep_their_folders_and_the_last_pattern_decides() {
        let item = |path: &str| Item {
            path: path.split('/').map(FileName::from).collect(),
            kind: match path.contains('.') {
                true => ItemKind::File { size_bytes: 1, root: Root::of(b"x"), zero_bytes: 0, mode: 0o644 },
                false => ItemKind::Folder { mode: 0o755 },
            },
        };
        let manifest =
            Manifest::new(["p", "p/a", "p/a/1.jpg", "p/a/2.raw", "p/b", "p/b/3.raw"].map(item).into()).unwrap();
        let skipped = |only: &[&str]| {
            let options = Options::new(only.iter().map(ToString::to_string).collect(), Replace::default());
            Vec::from_iter(options.skipped_items(&manifest))
        };
        assert!(skipped(&[]).is_empty());
        assert_eq!(skipped(&["*.jpg"]), [3, 4, 5]);
        assert_eq!(skipped(&["*.raw", "!b"]), [2, 4, 5]);
        assert_eq!(skipped(&["!*.jpg"]), [2]);
    }
}
