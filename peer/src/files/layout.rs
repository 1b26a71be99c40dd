//! Maps an offer's file and folder names to names that the local file system accepts.
//!
//! Names are kept byte for byte where possible. Otherwise each unsupported byte, and each `%` in that name, becomes `%`
//! and two hex digits, so the escaping is reversible. An escaped name that is too long is truncated and ends with `~`
//! and a prefix of its hash. If two names collide (by case or Unicode normalization), the second becomes `name (1)`.
//! The mapping depends only on the offer and the folder, so a resumed download finds its files. A leading dot at the
//! top level is escaped too, unless the user allows hidden names ([`super::destination`]).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fmt::Write as _;
use std::path::PathBuf;

use rockpool_os::name::component;
use rockpool_peer_core::names::{collision_key, is_reserved};
use rockpool_peer_core::{FileName, Item, Manifest};
use rockpool_proto::limits::FILE_NAME_BYTES_MAX;

use super::probe::NameRules;

/// The highest number tried for a conflicting name, as in `name (99)`.
pub(super) const RENAME_ATTEMPTS_MAX: u32 = 99;
/// Maximum length of an extension that is preserved when a name is truncated.
const EXTENSION_BYTES_MAX: usize = 16;

/// The reason why a downloaded file is stored under a different name than it has in the offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RenameReason {
    /// A different file already has the name and was left untouched.
    Taken,
    /// The file system does not support the name.
    NotHeld,
    /// On this file system the name collides with another name in the offer.
    Meets,
    /// The name has a leading dot, which would hide the file.
    Hidden,
}

/// The local names that differ from those in the offer.
#[derive(Debug, Default)]
pub(super) struct Layout {
    changed: BTreeMap<Vec<FileName>, (OsString, RenameReason)>,
}

impl Layout {
    pub(super) fn new(manifest: &Manifest, rules: &NameRules) -> Layout {
        let mut layout = Layout::default();
        let mut folders = vec![(manifest.items(), 0)];
        while let Some((inside, depth)) = folders.pop() {
            layout.assign_child_names(inside, depth, rules, &mut folders);
        }
        layout
    }

    /// Assigns names to one folder's children. `inside` holds all of the folder's descendants.
    fn assign_child_names<'a>(
        &mut self,
        inside: &'a [Item],
        depth: usize,
        rules: &NameRules,
        folders: &mut Vec<(&'a [Item], usize)>,
    ) {
        // Each used name maps to its next suffix number, which avoids quadratic time when many names collide.
        let mut taken: BTreeMap<Vec<u8>, u32> = BTreeMap::new();
        for same in inside.chunk_by(|one, other| one.path[depth] == other.path[depth]) {
            let path = &same[0].path[..=depth];
            let name = path[depth].as_bytes();
            let is_hiding = depth == 0 && !rules.hidden && path[0].is_hidden();
            let supported = to_supported_name(name, rules, is_hiding);
            let mut stored = supported.to_vec();
            let first = collision_class(&stored, rules);
            let mut attempt = taken.get(&first).copied().unwrap_or(0);
            while attempt > 0 {
                stored = numbered_name(component(&supported), attempt, rules.bytes_max).into_encoded_bytes();
                if !taken.contains_key(&collision_class(&stored, rules)) {
                    break;
                }
                attempt += 1;
            }
            taken.insert(collision_class(&stored, rules), 1);
            taken.insert(first, attempt + 1);
            if stored != name {
                let why = match attempt {
                    _ if is_hiding => RenameReason::Hidden,
                    0 => RenameReason::NotHeld,
                    _ => RenameReason::Meets,
                };
                self.changed.insert(path.to_vec(), (component(&stored).to_owned(), why));
            }
            let below = if same[0].path.len() == depth + 1 { &same[1..] } else { same };
            if !below.is_empty() {
                folders.push((below, depth + 1));
            }
        }
    }

    /// Returns the local name of a path's last component.
    pub(super) fn local_name<'a>(&'a self, path: &'a [FileName]) -> &'a OsStr {
        match self.changed.get(path) {
            Some((name, _)) => name,
            None => component(path.last().map_or(&[], FileName::as_bytes)),
        }
    }

    /// Returns the local form of a whole path.
    pub(super) fn local_path(&self, path: &[FileName]) -> PathBuf {
        (1..=path.len()).map(|depth| self.local_name(&path[..depth])).collect()
    }

    /// Iterates over the renamed paths and the reason for each.
    pub(super) fn renamed_paths(&self) -> impl Iterator<Item = (&[FileName], RenameReason)> {
        self.changed.iter().map(|(path, (_, why))| (path.as_slice(), *why))
    }
}

/// Returns a key that is equal for names that collide on this file system.
fn collision_class(name: &[u8], rules: &NameRules) -> Vec<u8> {
    match (rules.case_sensitive, rules.normalization_sensitive, std::str::from_utf8(name)) {
        (true, true, _) | (false, true, Err(_)) => name.to_vec(),
        (false, true, Ok(name)) => {
            name.chars().flat_map(char::to_uppercase).flat_map(char::to_lowercase).collect::<String>().into_bytes()
        }
        (_, false, _) => collision_key(&FileName::from(name.to_vec())).into_owned(),
    }
}

/// Returns a name that the file system supports, escaped and truncated as needed. `is_hiding` escapes the leading dot.
fn to_supported_name<'a>(name: &'a [u8], rules: &NameRules, is_hiding: bool) -> Cow<'a, [u8]> {
    let escaped = escape(name, rules, is_hiding);
    match &escaped {
        Some(escaped) if escaped.len() <= rules.bytes_max => Cow::Owned(escaped.clone()),
        None if name.len() <= rules.bytes_max => Cow::Borrowed(name),
        _ => Cow::Owned(truncate_with_hash(name, &escaped.unwrap_or_else(|| name.to_vec()), rules.bytes_max)),
    }
}

/// Percent-escapes a name's unsupported characters. Returns `None` if there are none.
fn escape(name: &[u8], rules: &NameRules, is_hiding: bool) -> Option<Vec<u8>> {
    // Escaping the first character turns a hidden or reserved name into an ordinary one.
    let is_first_refused = is_hiding || (!rules.reserved && is_reserved(&String::from_utf8_lossy(name)));
    let mut escaped = String::with_capacity(name.len() + 16);
    let mut bytes = Vec::with_capacity(name.len() + 16);
    let mut changed = is_first_refused;
    let mut put = |part: &[u8], keep: bool| {
        if keep {
            bytes.extend_from_slice(part);
            return;
        }
        escaped.clear();
        part.iter().for_each(|byte| write!(escaped, "%{byte:02X}").expect("writing to a string can't fail"));
        bytes.extend_from_slice(escaped.as_bytes());
    };
    let mut at = 0;
    for chunk in name.utf8_chunks() {
        for c in chunk.valid().chars() {
            let is_last = at + c.len_utf8() == name.len();
            let is_dropped = is_last && ((c == '.' && !rules.dot) || (c == ' ' && !rules.space));
            let is_refused = rules.forbidden.contains(&c) || is_dropped;
            changed |= is_refused;
            put(c.encode_utf8(&mut [0; 4]).as_bytes(), !is_refused && c != '%' && !(is_first_refused && at == 0));
            at += c.len_utf8();
        }
        changed |= !rules.bytes && !chunk.invalid().is_empty();
        put(chunk.invalid(), rules.bytes);
        at += chunk.invalid().len();
    }
    changed.then_some(bytes)
}

/// Truncates a name to `bytes_max`, adding a hash suffix that keeps similar names distinct.
fn truncate_with_hash(name: &[u8], escaped: &[u8], bytes_max: usize) -> Vec<u8> {
    let mark = format!("~{}", &blake3::hash(name).to_hex()[..8]);
    let extension =
        escaped.iter().rposition(|byte| *byte == b'.').filter(|at| *at > 0).map_or(&[][..], |at| &escaped[at..]);
    let extension = if extension.len() <= EXTENSION_BYTES_MAX { extension } else { &[] };
    let mut length = bytes_max.saturating_sub(mark.len() + extension.len()).min(escaped.len() - extension.len());
    // Do not cut inside a UTF-8 character or an escape.
    while length > 0 && (escaped[length] & 0xc0 == 0x80 || escaped[..length].ends_with(b"%")) {
        length -= 1;
    }
    if length > 1 && escaped[length - 2] == b'%' {
        length -= 2;
    }
    [&escaped[..length], mark.as_bytes(), extension].concat()
}

/// Returns `name`, `name (1).ext`, `name (2).ext` and so on by attempt, truncated to the maximum name length.
pub(super) fn numbered_name(name: &OsStr, attempt: u32, bytes_max: usize) -> OsString {
    if attempt == 0 {
        return name.to_owned();
    }
    let name = name.as_encoded_bytes();
    let (stem, extension) = match name.iter().rposition(|byte| *byte == b'.') {
        Some(at) if at > 0 && name.len() - at <= 64 => name.split_at(at),
        _ => (name, &[][..]),
    };
    let suffix = format!(" ({attempt})");
    let room = bytes_max.min(FILE_NAME_BYTES_MAX).saturating_sub(suffix.len() + extension.len());
    let mut length = stem.len().min(room);
    // Do not cut inside a UTF-8 character.
    while length > 0 && stem.get(length).is_some_and(|byte| byte & 0xc0 == 0x80) {
        length -= 1;
    }
    component(&[&stem[..length], suffix.as_bytes(), extension].concat()).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rockpool_peer_core::{ItemKind, Root};

    /// The naming rules of Windows, on a file system that also normalizes names.
    fn windows_rules() -> NameRules {
        NameRules { normalization_sensitive: false, ..NameRules::windows(&manifest(&["a"])) }
    }

    fn manifest(paths: &[&str]) -> Manifest {
        let kind = ItemKind::File { size_bytes: 1, root: Root::of(b"x"), zero_bytes: 0, mode: 0o644 };
        let item = |path: &&str| Item { path: path.split('/').map(FileName::from).collect(), kind };
        Manifest::new(paths.iter().map(item).collect()).unwrap()
    }

    fn local_paths(paths: &[&str], rules: &NameRules) -> Vec<String> {
        let manifest = manifest(paths);
        let layout = Layout::new(&manifest, rules);
        manifest.items().iter().map(|item| layout.local_path(&item.path).to_str().unwrap().replace('\\', "/")).collect()
    }

    fn unescape(name: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut at = 0;
        while at < name.len() {
            let hex = name.get(at + 1..at + 3).filter(|_| name[at] == b'%');
            let byte = hex.and_then(|hex| u8::from_str_radix(std::str::from_utf8(hex).ok()?, 16).ok());
            bytes.push(byte.unwrap_or(name[at]));
            at += if byte.is_some() { 3 } else { 1 };
        }
        bytes
    }

    #[test]
    fn supported_names_are_unchanged() {
        let paths = ["19:20:29.png", "CON", "Makefile", "a.", "a%3A", "makefile", "x/\u{202e}y"];
        let layout = Layout::new(&manifest(&paths), &NameRules::permissive());
        assert_eq!(layout.renamed_paths().count(), 0);
    }

    #[test]
    fn unsupported_names_are_escaped_reversibly() {
        let names: [&[u8]; 8] =
            [b"19:20:29.png", b"100%?", b"a.", b"a ", b"CON", b"nul.txt", b"caf\xe9", b"line\nfeed"];
        for name in names {
            let supported = to_supported_name(name, &windows_rules(), false);
            assert_ne!(&*supported, name);
            assert!(supported.iter().all(|byte| byte.is_ascii_alphanumeric() || b".%".contains(byte)), "{supported:?}");
            assert_eq!(unescape(&supported), name);
        }
        assert_eq!(&*to_supported_name(b"100%", &windows_rules(), false), b"100%", "nothing to escape");
        assert_eq!(local_paths(&["19:20:29.png"], &windows_rules()), ["19%3A20%3A29.png"]);
    }

    #[test]
    fn no_name_is_a_path_a_device_or_a_short_alias_on_windows() {
        let escaped = |name: &[u8]| to_supported_name(name, &windows_rules(), false).into_owned();
        assert_eq!(escaped(b"..\\..\\\xff"), b"..%5C..%5C%FF");
        assert_eq!(escaped(b"nul.\xff"), b"%6Eul.%FF");
        let local = |path: &str| local_paths(&[path], &NameRules::windows(&manifest(&[path])));
        assert_eq!(local("project/GIT~1/config"), ["project/GIT%7E1/config"]);
        assert_eq!(local("notes.txt~"), ["notes.txt~"]);
    }

    #[test]
    fn colliding_file_and_folder_names_are_numbered() {
        let paths = ["A/x", "Makefile", "a/y", "makefile", "q:", "q%3A", "\u{e9}", "e\u{301}"];
        let expected = ["A/x", "Makefile", "a (1)/y", "e\u{301}", "makefile (1)", "q%3A", "q%3A (1)", "\u{e9} (1)"];
        assert_eq!(local_paths(&paths, &windows_rules()), expected);
        let case_sensitive = NameRules { case_sensitive: false, ..NameRules::permissive() };
        assert_eq!(
            local_paths(&["\u{e9}", "e\u{301}", "x", "X"], &case_sensitive),
            ["X", "e\u{301}", "x (1)", "\u{e9}"]
        );
        let second = ["Makefile", "a.TXT", "a.txt", "makefile"];
        assert_eq!(local_paths(&second, &windows_rules()), ["Makefile", "a.TXT", "a (1).txt", "makefile (1)"]);
    }

    #[test]
    fn top_level_dots_are_escaped_unless_allowed() {
        let paths = [".config/.x/y", ".profile", "%2Eprofile", "a/.git/z"];
        let strict = NameRules { hidden: false, ..NameRules::permissive() };
        assert_eq!(local_paths(&paths, &strict), ["%2Eprofile", "%2Econfig/.x/y", "%2Eprofile (1)", "a/.git/z"]);
        let manifest = manifest(&[".profile"]);
        assert!(matches!(Layout::new(&manifest, &strict).renamed_paths().next(), Some((_, RenameReason::Hidden))));
        assert_eq!(Layout::new(&manifest, &NameRules::permissive()).renamed_paths().count(), 0);
    }

    #[test]
    fn long_names_are_truncated_and_stay_distinct() {
        let rules = NameRules { bytes_max: 143, ..NameRules::permissive() };
        let (one, other) = (format!("{}1.jpeg", "ä".repeat(120)), format!("{}2.jpeg", "ä".repeat(120)));
        let (one, other) = (
            to_supported_name(one.as_bytes(), &rules, false).into_owned(),
            to_supported_name(other.as_bytes(), &rules, false).into_owned(),
        );
        assert!(one != other && one.len() <= 143 && one.ends_with(b".jpeg"));
        assert!(std::str::from_utf8(&one).is_ok());
        // Escaping can push a name over the length limit.
        let grown = to_supported_name(&b":".repeat(255), &windows_rules(), false).into_owned();
        assert!(grown.len() <= 255 && grown.starts_with(b"%3A%3A"));
        assert!(!grown.split(|byte| *byte == b'~').next().unwrap().ends_with(b"%3"));
    }

    #[test]
    fn numbered_names_keep_their_extension_and_length_limit() {
        assert_eq!(numbered_name(OsStr::new("a.tar.gz"), 1, 255), "a.tar (1).gz");
        assert_eq!(numbered_name(OsStr::new(".rc"), 2, 255), ".rc (2)");
        let long = OsString::from("ü".repeat(127));
        let next = numbered_name(&long, 99, 255);
        assert!(next.len() <= 255 && next.to_str().unwrap().ends_with("ü (99)"));
    }
}
