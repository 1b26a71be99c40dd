//! The manifest of a file offer: names, sizes, modes and root hashes. A folder is sent as a manifest, never as an
//! archive.
//!
//! The whole manifest is validated before anything is written: names ([`crate::common::names`]), modes, limits, and duplicate
//! paths. Names that collide only on some systems are left to those systems to disambiguate. The encoding is canonical,
//! so the root that the offer's signature covers identifies exactly one manifest. Any other encoding is refused.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, message, skip_field};
use rockpool_proto::limits::{FILE_DEPTH_MAX, FILE_PATH_BYTES_MAX, FILES_PER_OFFER_MAX, MANIFEST_BYTES_MAX};
use rockpool_proto::peer::v1 as wire;

use crate::common::content::Root;
use crate::common::names::{self, FileName, NameError};
use crate::compat::format_1;

#[doc(hidden)]
pub use crate::aliases::manifest::*;

/// The maximum size of one file.
pub const FILE_BYTES_MAX: u64 = 1 << 44;
/// The maximum total size of an offer's files.
pub const OFFER_BYTES_MAX: u64 = 1 << 46;
/// The permission bits that are transferred. Setuid, setgid and sticky bits never are.
pub const MODE_MAX: u32 = 0o777;

/// Whether a manifest item is a file or a folder, with its metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ItemKind {
    File {
        /// The file's length.
        size_bytes: u64,
        /// The BLAKE3 root of the file's content.
        root: Root,
        /// Bytes in all-zero chunk groups, which need no disk space. Used only to estimate the space needed, and not
        /// trusted otherwise.
        zero_bytes: u64,
        /// The permission bits on the sender's system, at most [`MODE_MAX`].
        mode: u32,
    },
    /// A folder. Folders without an item of their own are implied by their contents' paths.
    Folder {
        /// The folder's permission bits.
        mode: u32,
    },
}

/// One file or folder in a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// The path's components, outermost first.
    pub path: Vec<FileName>,
    pub kind: ItemKind,
}

impl Item {
    /// Returns the file's size, or 0 for a folder.
    pub fn size_bytes(&self) -> u64 {
        match self.kind {
            ItemKind::File { size_bytes, .. } => size_bytes,
            ItemKind::Folder { .. } => 0,
        }
    }

    /// Returns the path with slashes, sanitized for a terminal.
    pub fn display_path(&self) -> String {
        format_path(&self.path)
    }

    /// Returns the number of bytes that need disk space, which excludes all-zero chunk groups.
    pub fn stored_bytes(&self) -> u64 {
        match self.kind {
            ItemKind::File { size_bytes, zero_bytes, .. } => size_bytes.saturating_sub(zero_bytes),
            ItemKind::Folder { .. } => 0,
        }
    }

    pub fn is_file(&self) -> bool {
        matches!(self.kind, ItemKind::File { .. })
    }

    /// Returns whether this is a file with any execute bit set.
    pub fn is_executable(&self) -> bool {
        self.is_file() && self.mode() & 0o111 != 0
    }

    fn set_mode(&mut self, to: u32) {
        let (ItemKind::File { mode, .. } | ItemKind::Folder { mode }) = &mut self.kind;
        *mode = to;
    }

    /// Returns the permission bits.
    pub fn mode(&self) -> u32 {
        match self.kind {
            ItemKind::File { mode, .. } | ItemKind::Folder { mode } => mode,
        }
    }
}

/// Formats a path with slashes, sanitized for a terminal.
pub fn format_path(path: &[FileName]) -> String {
    path.iter().map(FileName::shown).collect::<Vec<_>>().join("/")
}

/// Why a manifest is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// A path has an invalid component.
    #[error("{error} ({path:?})")]
    Name {
        /// The whole path, sanitized for display.
        path: String,
        error: NameError,
    },
    /// A path is empty, too deep or too long.
    #[error("a path with {depth} components and {bytes} bytes ({path:?})")]
    Path {
        /// The path, sanitized for display.
        path: String,
        /// The number of components in the path.
        depth: usize,
        /// The path's length.
        bytes: usize,
    },
    /// Two items have the same path.
    #[error("{0:?} is named twice")]
    Twice(String),
    /// A path uses a file as a folder.
    #[error("{0:?} is a file and a folder at once")]
    FileAndFolder(String),
    /// A file's `zero_bytes` exceeds its size.
    #[error("more zeros than bytes ({0:?})")]
    Zeros(String),
    /// A mode has bits beyond [`MODE_MAX`].
    #[error("the mode {0:o}, of which only 777 may travel")]
    Mode(u32),
    /// There are no items, or more than `FILES_PER_OFFER_MAX`.
    #[error("{0} items; 1 to 100000 are allowed")]
    Count(usize),
    /// A file exceeds `FILE_BYTES_MAX`, or the total exceeds `OFFER_BYTES_MAX`.
    #[error("too large: {0} bytes")]
    Size(u64),
    /// An empty file's root is not the hash of empty content.
    #[error("an empty file with a root of something ({0:?})")]
    EmptyRoot(String),
    /// The encoded manifest exceeds `MANIFEST_BYTES_MAX`.
    #[error("{0} bytes are too long for a manifest")]
    TooLong(usize),
    /// The bytes are not a canonically encoded manifest.
    #[error("malformed: {0}")]
    Malformed(&'static str),
    /// The manifest's file count or total size differs from the offer's.
    #[error("{files} files of {bytes} bytes, and the offer said otherwise")]
    NotAsOffered {
        /// The number of files in the manifest.
        files: u32,
        /// The total size of the files in the manifest.
        bytes: u64,
    },
    /// The manifest's hash differs from the offered root.
    #[error("it doesn't match its root")]
    WrongRoot,
}

/// A validated manifest. An invalid one cannot be constructed. Clones share their memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    items: Arc<Vec<Item>>,
    encoded: Bytes,
    root: Root,
    size_bytes: u64,
}

impl Manifest {
    /// Sorts and validates the items.
    pub fn new(mut items: Vec<Item>) -> Result<Manifest, ManifestError> {
        items.sort_unstable_by(|one, other| one.path.cmp(&other.path));
        if items.iter().all(|item| item.mode() == 0)
            && let Some(first) = items.first_mut()
        {
            // Give one item a mode, because a manifest whose modes are all zero would be read as the older format 1.
            // Receivers give their user these permissions anyway.
            first.set_mode(if first.is_file() { 0o600 } else { 0o700 });
        }
        let size_bytes = check_items(&items)?;
        let length = items.iter().map(|item| message::encoded_len(1, &item_to_wire(item))).sum();
        let mut encoded = Vec::with_capacity(length);
        items.iter().for_each(|item| message::encode(1, &item_to_wire(item), &mut encoded));
        let encoded = Bytes::from(encoded);
        if encoded.len() > MANIFEST_BYTES_MAX {
            return Err(ManifestError::TooLong(encoded.len()));
        }
        Ok(Manifest { items: Arc::new(items), root: Root::of(&encoded), encoded, size_bytes })
    }

    /// Decodes and validates a manifest received for an offer with this root.
    pub fn decode(root: Root, encoded: Bytes) -> Result<Manifest, ManifestError> {
        if encoded.len() > MANIFEST_BYTES_MAX {
            return Err(ManifestError::TooLong(encoded.len()));
        }
        if Root::of(&encoded) != root {
            return Err(ManifestError::WrongRoot);
        }
        let mut items = decode_items(encoded.clone())?;
        if items.iter().all(|item| item.mode() == 0)
            && let Some(executables) = format_1::manifest_executables(&encoded)
        {
            // Format 1 had no modes: only the receiver's umask applied.
            for (item, executable) in items.iter_mut().zip(executables) {
                item.set_mode(if executable || !item.is_file() { 0o777 } else { 0o666 });
            }
            return Ok(Manifest { size_bytes: check_items(&items)?, items: Arc::new(items), encoded, root });
        }
        items.sort_unstable_by(|one, other| one.path.cmp(&other.path));
        let size_bytes = check_items(&items)?;
        // Comparing with the canonical encoding also catches unsorted items and unknown fields.
        if !is_encoding_of(&items, &encoded) {
            return Err(ManifestError::Malformed("it isn't encoded the one way"));
        }
        Ok(Manifest { items: Arc::new(items), encoded, root, size_bytes })
    }

    /// Returns the items, sorted by path. A file's index here is its number on the wire.
    pub fn items(&self) -> &[Item] {
        &self.items
    }

    /// Returns the items grouped by their top-level name.
    pub fn top_level_items(&self) -> impl Iterator<Item = &[Item]> {
        self.items.chunk_by(|one, other| one.path[0] == other.path[0])
    }

    /// Returns a file's size and root; `None` for a folder or an index out of range.
    pub fn file(&self, index: u32) -> Option<(u64, Root)> {
        match self.items.get(index as usize)?.kind {
            ItemKind::File { size_bytes, root, .. } => Some((size_bytes, root)),
            ItemKind::Folder { .. } => None,
        }
    }

    /// Returns the manifest's wire encoding.
    pub fn encoded(&self) -> &Bytes {
        &self.encoded
    }

    /// Returns the BLAKE3 hash of the encoded manifest.
    pub fn root(&self) -> Root {
        self.root
    }

    /// Returns the total size of all files.
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    pub fn file_count(&self) -> u32 {
        self.items.iter().filter(|item| matches!(item.kind, ItemKind::File { .. })).count() as u32
    }

    /// Returns the paths that some common systems cannot store unchanged, each formatted for display and with the
    /// reason.
    pub fn not_portable(&self) -> Vec<(String, String)> {
        let mut found = Vec::new();
        // Compare one folder's names at a time, which keeps memory use small at any depth.
        let mut folders = vec![(&self.items[..], 0)];
        while let Some((inside, depth)) = folders.pop() {
            let mut keys: BTreeMap<_, &[FileName]> = BTreeMap::new();
            for same in inside.chunk_by(|one, other| one.path[depth] == other.path[depth]) {
                let path = &same[0].path[..=depth];
                if let Err(why) = names::check_portable(path[depth].as_bytes()) {
                    found.push((format_path(path), why.to_string()));
                }
                if let Some(other) = keys.insert(names::collision_key(&path[depth]), path) {
                    found.push((format_path(path), format!("it is one with {:?} on some systems", format_path(other))));
                }
                // A folder's own item sorts before its contents.
                let below = if same[0].path.len() == depth + 1 { &same[1..] } else { same };
                if !below.is_empty() {
                    folders.push((below, depth + 1));
                }
            }
        }
        found
    }
}

/// Compares item by item, without a second copy of the whole encoding.
fn is_encoding_of(items: &[Item], encoded: &[u8]) -> bool {
    let mut buffer: Vec<u8> = Vec::new();
    let rest = items.iter().try_fold(encoded, |rest, item| {
        buffer.clear();
        message::encode(1, &item_to_wire(item), &mut buffer);
        rest.strip_prefix(buffer.as_slice())
    });
    rest.is_some_and(<[u8]>::is_empty)
}

/// Validates everything but the encoding. Returns the total size of all files.
fn check_items(items: &[Item]) -> Result<u64, ManifestError> {
    if items.is_empty() || items.len() > FILES_PER_OFFER_MAX {
        return Err(ManifestError::Count(items.len()));
    }
    let mut total: u64 = 0;
    for item in items {
        check_item_path(item)?;
        if item.mode() > MODE_MAX {
            return Err(ManifestError::Mode(item.mode()));
        }
        if let ItemKind::File { size_bytes, root, zero_bytes, .. } = item.kind {
            if zero_bytes > size_bytes {
                return Err(ManifestError::Zeros(item.display_path()));
            }
            if size_bytes > FILE_BYTES_MAX {
                return Err(ManifestError::Size(size_bytes));
            }
            if size_bytes == 0 && root != Root::of(b"") {
                return Err(ManifestError::EmptyRoot(item.display_path()));
            }
            total = total.saturating_add(size_bytes);
        }
    }
    if total > OFFER_BYTES_MAX {
        return Err(ManifestError::Size(total));
    }
    check_path_conflicts(items)?;
    Ok(total)
}

fn check_item_path(item: &Item) -> Result<(), ManifestError> {
    let bytes = item.path.iter().map(|name| name.as_bytes().len() + 1).sum::<usize>().saturating_sub(1);
    if item.path.is_empty() || item.path.len() > FILE_DEPTH_MAX || bytes > FILE_PATH_BYTES_MAX {
        let path = item
            .path
            .iter()
            .take(4)
            .map(|name| names::sanitize_file_name(&name.as_bytes()[..name.as_bytes().len().min(64)]));
        let path = path.collect::<Vec<_>>().join("/");
        return Err(ManifestError::Path { path, depth: item.path.len(), bytes });
    }
    for name in &item.path {
        names::check_component(name.as_bytes())
            .map_err(|error| ManifestError::Name { path: item.display_path(), error })?;
    }
    Ok(())
}

/// Checks that no two items share a path, and that no file is used as a folder. The items are sorted, so a folder's
/// contents directly follow it.
fn check_path_conflicts(items: &[Item]) -> Result<(), ManifestError> {
    for pair in items.windows(2) {
        let [one, other] = pair else { continue };
        if one.path == other.path {
            return Err(ManifestError::Twice(one.display_path()));
        }
        if other.path.starts_with(&one.path) && matches!(one.kind, ItemKind::File { .. }) {
            return Err(ManifestError::FileAndFolder(one.display_path()));
        }
    }
    Ok(())
}

/// Decodes the items one at a time and stops at the limits, because a few bytes on the wire can expand to a hundred in
/// memory.
fn decode_items(mut encoded: Bytes) -> Result<Vec<Item>, ManifestError> {
    let mut items = Vec::new();
    while !encoded.is_empty() {
        if items.len() == FILES_PER_OFFER_MAX {
            return Err(ManifestError::Count(items.len() + 1));
        }
        let item = take_item(&mut encoded).ok_or(ManifestError::Malformed("something that is no item"))?;
        let depth = count_path_components(item.clone()).ok_or(ManifestError::Malformed("it doesn't decode"))?;
        if depth > FILE_DEPTH_MAX {
            return Err(ManifestError::Path { path: "...".into(), depth, bytes: item.len() });
        }
        let item = wire::ManifestItem::decode(item).map_err(|_| ManifestError::Malformed("it doesn't decode"))?;
        items.push(item_from_wire(item)?);
    }
    Ok(items)
}

/// Splits off the next item's bytes. Returns `None` for any other field.
fn take_item(encoded: &mut Bytes) -> Option<Bytes> {
    let (number, wire_type) = decode_key(encoded).ok()?;
    let length = usize::try_from(decode_varint(encoded).ok()?).ok()?;
    let is_item = number == 1 && wire_type == WireType::LengthDelimited && length <= encoded.len();
    is_item.then(|| encoded.split_to(length))
}

/// Counts the path components of an encoded item, stopping once past the limit.
fn count_path_components(mut item: Bytes) -> Option<usize> {
    let mut depth = 0;
    while !item.is_empty() && depth <= FILE_DEPTH_MAX {
        let (number, wire_type) = decode_key(&mut item).ok()?;
        depth += usize::from(number == 1);
        skip_field(wire_type, number, &mut item, DecodeContext::default()).ok()?;
    }
    Some(depth)
}

fn item_to_wire(item: &Item) -> wire::ManifestItem {
    let path = item.path.iter().map(FileName::to_bytes).collect();
    let mut wire = wire::ManifestItem { path, mode: item.mode(), ..Default::default() };
    match item.kind {
        ItemKind::File { size_bytes, root, zero_bytes, .. } => {
            wire.set_kind(wire::manifest_item::Kind::File);
            wire.zero_bytes = zero_bytes;
            wire.size_bytes = size_bytes;
            wire.root = Bytes::copy_from_slice(&root.0);
        }
        ItemKind::Folder { .. } => wire.set_kind(wire::manifest_item::Kind::Folder),
    }
    wire
}

fn item_from_wire(item: wire::ManifestItem) -> Result<Item, ManifestError> {
    let mode = item.mode;
    let kind = match item.kind() {
        wire::manifest_item::Kind::File => ItemKind::File {
            size_bytes: item.size_bytes,
            root: Root::try_from(item.root.as_ref()).map_err(|_| ManifestError::Malformed("a root"))?,
            zero_bytes: item.zero_bytes,
            mode,
        },
        wire::manifest_item::Kind::Folder => ItemKind::Folder { mode },
        wire::manifest_item::Kind::Unspecified => return Err(ManifestError::Malformed("an unknown kind of item")),
    };
    // `collect` would keep the decoder's spare capacity.
    let mut path = Vec::with_capacity(item.path.len());
    path.extend(item.path.into_iter().map(FileName::from));
    Ok(Item { path, kind })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str) -> Item {
        let kind = ItemKind::File { size_bytes: 1, root: Root::of(b"x"), zero_bytes: 0, mode: 0o644 };
        Item { path: path.split('/').map(FileName::from).collect(), kind }
    }

    fn folder(path: &str) -> Item {
        Item { kind: ItemKind::Folder { mode: 0o755 }, ..file(path) }
    }

    #[test]
    fn manifest_round_trips_regardless_of_item_order() {
        let one = Manifest::new(vec![file("b/c"), file("a"), folder("d")]).unwrap();
        let other = Manifest::new(vec![folder("d"), file("a"), file("b/c")]).unwrap();
        assert_eq!(one.root(), other.root());
        assert_eq!(Manifest::decode(one.root(), one.encoded().clone()), Ok(one.clone()));
        assert_eq!((one.file_count(), one.size_bytes()), (2, 2));
        let decoded = Manifest::decode(one.root(), one.encoded().clone()).unwrap();
        assert_eq!(decoded.encoded().as_ptr(), one.encoded().as_ptr(), "the encoding is not copied");
        assert_eq!(decoded.clone().items().as_ptr(), decoded.items().as_ptr(), "clones share the items");
        assert_eq!(one.top_level_items().map(|inside| inside[0].display_path()).collect::<Vec<_>>(), ["a", "b/c", "d"]);
        assert_eq!(Manifest::decode(Root([0; 32]), one.encoded().clone()), Err(ManifestError::WrongRoot));
    }

    #[test]
    fn rejects_non_canonical_manifest_encoding() {
        let manifest = Manifest::new(vec![file("a"), file("b")]).unwrap();
        let mut wire = wire::Manifest::decode(manifest.encoded().clone()).unwrap();
        wire.items.reverse();
        let encoded = Bytes::from(wire.encode_to_vec());
        assert!(matches!(Manifest::decode(Root::of(&encoded), encoded), Err(ManifestError::Malformed(_))));
        let mut extra = manifest.encoded().to_vec();
        extra.extend_from_slice(&[0x78, 1]);
        let extra = Bytes::from(extra);
        assert!(matches!(Manifest::decode(Root::of(&extra), extra), Err(ManifestError::Malformed(_))));
    }

    #[test]
    fn rejects_unsafe_paths_when_decoding() {
        for path in ["../x", "a/../../x", "/etc/passwd", "a//b", "a/\0"] {
            let wire = wire::Manifest { items: vec![item_to_wire(&file(path))] };
            let encoded = Bytes::from(wire.encode_to_vec());
            let refused = Manifest::decode(Root::of(&encoded), encoded);
            assert!(matches!(refused, Err(ManifestError::Name { .. })), "{path:?}: {refused:?}");
        }
        let long = file(&"n".repeat(300));
        assert!(matches!(Manifest::new(vec![long]), Err(ManifestError::Name { error: NameError::TooLong(300), .. })));
    }

    #[test]
    fn accepts_and_reports_non_portable_names() {
        for (one, other) in [("A/x", "a/y"), ("Ä", "a\u{308}"), ("x/README", "x/readme"), ("ß", "SS"), ("b", "B/c")] {
            let manifest = Manifest::new(vec![file(one), file(other)]).unwrap();
            assert_eq!(Manifest::decode(manifest.root(), manifest.encoded().clone()), Ok(manifest.clone()));
            assert_eq!(manifest.not_portable().len(), 1, "{one} {other}: {:?}", manifest.not_portable());
        }
        let odd = ["a/19:20:29.png", "a/CON", "b./c", "d\\e", "f"];
        let manifest = Manifest::new(odd.map(file).to_vec()).unwrap();
        let told: Vec<String> = manifest.not_portable().into_iter().map(|(path, _)| path).collect();
        assert_eq!(told, ["b.", "d\\\\e", "a/19:20:29.png", "a/CON"]);
        let mut latin = file("x");
        latin.path = vec![b"caf\xe9".to_vec().into()];
        let manifest = Manifest::new(vec![latin]).unwrap();
        assert_eq!(Manifest::decode(manifest.root(), manifest.encoded().clone()), Ok(manifest.clone()));
        assert_eq!(Manifest::new(vec![file("a"), file("a")]), Err(ManifestError::Twice("a".into())));
    }

    #[test]
    fn rejects_path_used_as_both_file_and_folder() {
        assert!(matches!(Manifest::new(vec![file("a"), file("a/b")]), Err(ManifestError::FileAndFolder(_))));
        assert!(matches!(Manifest::new(vec![file("a"), folder("a")]), Err(ManifestError::Twice(_))));
        assert!(Manifest::new(vec![folder("a"), file("a/b")]).is_ok(), "a folder may be named, for its mode");
        // A file used as a folder is also detected when other names with the same prefix are present.
        assert!(matches!(
            Manifest::new(vec![file("a"), file("a b"), file("a.c"), file("a/b")]),
            Err(ManifestError::FileAndFolder(_))
        ));
    }

    #[test]
    fn rejects_setuid_setgid_and_sticky_modes() {
        for mode in [0o4755, 0o2755, 0o1777, 0o100_644] {
            let mut lent = file("a");
            lent.kind = ItemKind::File { size_bytes: 1, root: Root::of(b"x"), zero_bytes: 0, mode };
            assert_eq!(Manifest::new(vec![lent]), Err(ManifestError::Mode(mode)));
        }
    }

    #[test]
    fn depth_count_and_sizes_are_bounded() {
        let deep = file(&vec!["d"; FILE_DEPTH_MAX + 1].join("/"));
        assert!(matches!(Manifest::new(vec![deep]), Err(ManifestError::Path { .. })));
        let long = file(&vec!["0123456789".repeat(20); 25].join("/"));
        assert!(matches!(Manifest::new(vec![long]), Err(ManifestError::Path { .. })));
        assert_eq!(Manifest::new(vec![]), Err(ManifestError::Count(0)));
        let mut huge = file("a");
        huge.kind = ItemKind::File { size_bytes: FILE_BYTES_MAX + 1, root: Root([0; 32]), zero_bytes: 0, mode: 0o644 };
        assert!(matches!(Manifest::new(vec![huge]), Err(ManifestError::Size(_))));
        let mut empty = file("a");
        empty.kind = ItemKind::File { size_bytes: 0, root: Root([1; 32]), zero_bytes: 0, mode: 0o644 };
        assert!(matches!(Manifest::new(vec![empty]), Err(ManifestError::EmptyRoot(_))));
    }

    /// A few bytes on the wire can expand to an item or path component of a hundred bytes in memory.
    #[test]
    fn rejects_huge_item_or_component_counts_before_allocating() {
        let many_items = Bytes::from([0x0a, 0x00].repeat(10_000_000));
        let refused = Manifest::decode(Root::of(&many_items), many_items);
        assert_eq!(refused, Err(ManifestError::Malformed("an unknown kind of item")));

        let item = item_to_wire(&folder("a")).encode_to_vec();
        let mut encoded = Vec::new();
        for _ in 0..FILES_PER_OFFER_MAX + 50 {
            encoded.extend_from_slice(&[0x0a, item.len() as u8]);
            encoded.extend_from_slice(&item);
        }
        let encoded = Bytes::from(encoded);
        assert_eq!(Manifest::decode(Root::of(&encoded), encoded), Err(ManifestError::Count(FILES_PER_OFFER_MAX + 1)));

        // Too many components are also refused when another field precedes them.
        for before in [&[][..], &[0x10, 1]] {
            let item = [before, &[0x0a, 0x00].repeat(10_000_000)].concat();
            let mut encoded = vec![0x0a];
            prost::encoding::encode_varint(item.len() as u64, &mut encoded);
            encoded.extend_from_slice(&item);
            let encoded = Bytes::from(encoded);
            let refused = Manifest::decode(Root::of(&encoded), encoded);
            assert!(matches!(refused, Err(ManifestError::Path { depth: 65, .. })), "{refused:?}");
        }
    }

    #[test]
    fn accepts_many_deeply_nested_paths() {
        let deep = |n: usize| file(&format!("{n}/{}", vec!["d"; FILE_DEPTH_MAX - 1].join("/")));
        let manifest = Manifest::new((0..5_000).map(deep).collect()).unwrap();
        assert_eq!(
            Manifest::decode(manifest.root(), manifest.encoded().clone()).map(|found| found.file_count()),
            Ok(5_000)
        );
    }

    proptest::proptest! {
        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes: Vec<u8>, at: usize, by: u8) {
            let bytes = Bytes::from(bytes);
            let _ = Manifest::decode(Root::of(&bytes), bytes);
            let manifest = Manifest::new(vec![file("a/b"), folder("c"), file("d")]).unwrap();
            let mut altered = manifest.encoded().to_vec();
            let at = at % altered.len();
            altered[at] = by;
            let altered = Bytes::from(altered);
            let decoded = Manifest::decode(Root::of(&altered), altered.clone());
            proptest::prop_assert!(decoded.is_err() || decoded.unwrap().encoded() == &altered);
        }
    }

    #[test]
    fn validates_manifest_with_many_files() {
        let items = (0..20_000).map(|n| file(&format!("folder {}/file {n}", n % 100))).collect();
        let manifest = Manifest::new(items).unwrap();
        assert_eq!(manifest.file_count(), 20_000);
    }
}
