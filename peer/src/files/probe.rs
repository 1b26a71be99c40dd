//! Detects which file names a folder supports by creating test files, since that depends on its file system rather than
//! the OS.
//!
//! Only the features that an offer needs are tested, in a temporary subfolder. If testing is impossible (as on a
//! read-only disk), all names are assumed to work, and later errors are reported. Windows has rules of its own, which
//! are not tested: a test name could open a device or a stream.

use std::collections::BTreeSet;
use std::io;

use cap_std::fs::{Dir, OpenOptions};
use rockpool_peer_core::names::{is_reserved, is_same_name};
use rockpool_peer_core::{FileName, Manifest};
use rockpool_proto::limits::FILE_NAME_BYTES_MAX;

/// Maximum number of characters tested in one file name. Even at four bytes per character, the name fits the shortest
/// known length limit.
const PROBE_CHARS_MAX: usize = 32;

/// The kinds of file names that a folder supports, as far as one offer needs them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NameRules {
    /// Characters that are not allowed in names.
    pub(super) forbidden: BTreeSet<char>,
    /// Whether names that are not valid UTF-8 are supported.
    pub(super) bytes: bool,
    /// Whether a name may end with a dot.
    pub(super) dot: bool,
    /// Whether a name may end with a space.
    pub(super) space: bool,
    /// Whether Windows device names such as `CON` are supported.
    pub(super) reserved: bool,
    /// Whether names are case-sensitive.
    pub(super) case_sensitive: bool,
    /// Whether names that differ only in Unicode normalization are distinct.
    pub(super) normalization_sensitive: bool,
    /// Maximum length of a name in bytes.
    pub(super) bytes_max: usize,
    /// Whether top-level names may start with a dot. This is the user's choice, not a file system limit.
    pub(super) hidden: bool,
}

impl NameRules {
    /// Returns rules that allow every valid name.
    pub(super) fn permissive() -> NameRules {
        NameRules {
            forbidden: BTreeSet::new(),
            bytes: true,
            dot: true,
            space: true,
            reserved: true,
            case_sensitive: true,
            normalization_sensitive: true,
            bytes_max: FILE_NAME_BYTES_MAX,
            hidden: true,
        }
    }

    /// Returns the rules that Windows has for an offer's names, on every file system.
    pub(super) fn windows(manifest: &Manifest) -> NameRules {
        let mut forbidden: BTreeSet<char> = ('\0'..' ').chain("\\:*?\"<>|".chars()).collect();
        // A name such as `GIT~1` can be the short alias of another one, such as `.git`.
        let is_alias = |name: &FileName| name.as_bytes().windows(2).any(|it| it[0] == b'~' && it[1].is_ascii_digit());
        if manifest.items().iter().flat_map(|item| &item.path).any(is_alias) {
            forbidden.insert('~');
        }
        NameRules {
            forbidden,
            bytes: false,
            dot: false,
            space: false,
            reserved: false,
            case_sensitive: false,
            ..NameRules::permissive()
        }
    }

    /// Returns the rules that hold before anything is tested.
    fn of_system(manifest: &Manifest) -> NameRules {
        if rockpool_os::name::HAS_WINDOWS_RULES { NameRules::windows(manifest) } else { NameRules::permissive() }
    }

    /// Tests the features that the offer's names need, in a temporary subfolder `name` of `folder`.
    pub(super) fn probe(folder: &Dir, name: &str, manifest: &Manifest) -> NameRules {
        probe_name_rules(folder, name, manifest).unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot probe the file system's naming rules");
            NameRules::of_system(manifest)
        })
    }
}

fn probe_name_rules(folder: &Dir, name: &str, manifest: &Manifest) -> io::Result<NameRules> {
    let mut rules = NameRules::of_system(manifest);
    let longest = rockpool_os::folder::name_bytes_max(folder)?;
    // Some file systems do not report a usable name limit.
    if longest >= 32 {
        rules.bytes_max = longest.min(FILE_NAME_BYTES_MAX);
    }
    if folder.symlink_metadata(name).is_ok_and(|found| found.is_dir()) {
        remove_probe_folder(folder, name)?;
    }
    folder.create_dir(name)?;
    let tried = folder.open_dir(name).and_then(|place| probe_in_folder(&place, manifest, &mut rules));
    remove_probe_folder(folder, name)?;
    tried.map(|()| rules)
}

/// Removes a probe folder, including one left by a crash. Only empty files in it are deleted.
fn remove_probe_folder(folder: &Dir, name: &str) -> io::Result<()> {
    let place = folder.open_dir(name)?;
    for entry in place.entries()? {
        let entry = entry?;
        let found = entry.metadata()?;
        if found.is_file() && found.len() == 0 {
            place.remove_file(entry.file_name())?;
        }
    }
    // Windows removes no folder that is open.
    drop(place);
    folder.remove_dir(name)
}

fn probe_in_folder(place: &Dir, manifest: &Manifest, rules: &mut NameRules) -> io::Result<()> {
    let names = || manifest.items().iter().flat_map(|item| &item.path);
    let mut odd = BTreeSet::new();
    let (mut bytes, mut dot, mut space, mut reserved) = (false, false, false, false);
    for name in names() {
        let Some(text) = name.to_str() else {
            bytes = true;
            continue;
        };
        odd.extend(text.chars().filter(|c| !c.is_ascii_alphanumeric() && !" .-_+,()%".contains(*c)));
        (dot, space) = (dot || text.ends_with('.'), space || text.ends_with(' '));
        reserved = reserved || is_reserved(text);
    }
    let odd: Vec<char> = odd.difference(&rules.forbidden).copied().collect();
    for some in odd.chunks(PROBE_CHARS_MAX) {
        find_forbidden_characters(place, some, &mut rules.forbidden)?;
    }
    rules.bytes = rules.bytes && (!bytes || is_name_supported(place, b"x\xff\x80x")?);
    rules.dot = rules.dot && (!dot || is_name_supported(place, b"x.")?);
    rules.space = rules.space && (!space || is_name_supported(place, b"x ")?);
    rules.reserved =
        rules.reserved && (!reserved || (is_name_supported(place, b"CON")? && is_name_supported(place, b"nul.txt")?));
    rules.case_sensitive = rules.case_sensitive && !are_same_file(place, "case", "CASE")?;
    rules.normalization_sensitive = !are_same_file(place, "\u{e9}", "e\u{301}")?;
    Ok(())
}

/// Finds the unsupported characters by bisection.
fn find_forbidden_characters(place: &Dir, characters: &[char], forbidden: &mut BTreeSet<char>) -> io::Result<()> {
    let name: String = ['x'].iter().chain(characters).chain(&['x']).collect();
    if is_name_supported(place, name.as_bytes())? {
        return Ok(());
    }
    if let [only] = characters {
        forbidden.insert(*only);
        return Ok(());
    }
    let (first, second) = characters.split_at(characters.len() / 2);
    find_forbidden_characters(place, first, forbidden)?;
    find_forbidden_characters(place, second, forbidden)
}

/// Returns whether a file with this name can be created and is then listed under the same name.
fn is_name_supported(place: &Dir, name: &[u8]) -> io::Result<bool> {
    let path = rockpool_os::name::component(name);
    match place.open_with(path, OpenOptions::new().write(true).create_new(true)) {
        Ok(_) => {}
        Err(error) if is_name_rejection(&error) => return Ok(false),
        Err(error) => return Err(error),
    }
    let mut there = false;
    for entry in place.entries()? {
        there |= is_same_name(entry?.file_name().as_encoded_bytes(), name);
    }
    place.remove_file(path)?;
    Ok(there)
}

/// Returns whether an error rejects the name, as opposed to the disk being unwritable.
fn is_name_rejection(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    !matches!(error.kind(), StorageFull | QuotaExceeded | ReadOnlyFilesystem)
}

/// Returns whether the file system treats two names as the same file.
fn are_same_file(place: &Dir, one: &str, other: &str) -> io::Result<bool> {
    match place.open_with(one, OpenOptions::new().write(true).create_new(true)) {
        Ok(_) => {}
        Err(error) if is_name_rejection(&error) => return Ok(false),
        Err(error) => return Err(error),
    }
    let are_one = place.symlink_metadata(other).is_ok();
    place.remove_file(one)?;
    Ok(are_one)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cap_std::ambient_authority;
    use rockpool_peer_core::{Item, ItemKind};

    #[test]
    fn probe_accepts_all_names_on_this_disk_and_cleans_up() {
        let folder = tempfile::tempdir().unwrap();
        let names: [&[u8]; 8] = [b"19:20:29", b"a.", b"a ", b"CON", b"caf\xe9", "日本語".as_bytes(), b"a\nb", b"\\"];
        let item =
            |name: &&[u8]| Item { path: vec![FileName::from(name.to_vec())], kind: ItemKind::Folder { mode: 0o755 } };
        let manifest = Manifest::new(names.iter().map(item).collect()).unwrap();
        let dir = Dir::open_ambient_dir(folder.path(), ambient_authority()).unwrap();
        // A probe folder left by a crash must not get in the way.
        dir.create_dir(".rockpool-x-names.part").unwrap();
        dir.create(".rockpool-x-names.part/x").unwrap();
        assert_eq!(NameRules::probe(&dir, ".rockpool-x-names.part", &manifest), NameRules::of_system(&manifest));
        assert_eq!(dir.entries().unwrap().count(), 0);
    }
}
