//! The BLAKE3 Merkle tree of a file: group hashes, the outboard, range proofs, and verification.
//!
//! ```text
//!                      root                        A node covers `count` groups from `start` on. Its left half is the
//!                    /      \                      largest power of two below `count` (BLAKE3's rule); a single group
//!              [0..4)        [4..7)                is a leaf.
//!             /     \        /    \
//!        [0..2)  [2..4)  [4..6)   [6]              Proof of [2..3): walk down from the root and emit the hash of each
//!        /  \     /  \    /  \                     sibling and leaf, in order: [0..2) 2 3 [4..7). The receiver walks
//!       0    1   2    3  4    5                    the same way, and merges the hashes up to the root.
//! ```
//!
//! The proof of a whole block is 64 group hashes and about two for each level above, or 0.3 % of the data.

use blake3::hazmat::{HasherExt, Mode, merge_subtrees_non_root, merge_subtrees_root};
use bytes::{Bytes, BytesMut};

use super::bulk::{self, BulkHeader, BulkKind, GROUP_BYTES, GroupHash, HASH_BYTES};
use super::{GroupRange, ReadFailure, ReadRange, Root, StoreFailure, StorePiece};

/// The chunk groups in a block (1 MiB), the unit of requests and proofs.
pub const BLOCK_GROUPS: u64 = 64;

/// A chunk group of zeros, as read from a hole in a sparse file.
pub static ZERO_GROUP: [u8; GROUP_BYTES] = [0; GROUP_BYTES];

/// Returns whether `data`, at most one chunk group long, is all zeros.
pub fn is_zeros(data: &[u8]) -> bool {
    ZERO_GROUP.get(..data.len()).is_some_and(|zeros| zeros == data)
}

/// Returns the number of chunk groups in a file of this size. An empty file has one empty group.
pub fn group_count(size_bytes: u64) -> u64 {
    size_bytes.div_ceil(GROUP_BYTES as u64).max(1)
}

/// Returns the number of bytes that a range of chunk groups covers in a file of this size.
pub fn range_bytes(range: GroupRange, size_bytes: u64) -> u64 {
    let group = GROUP_BYTES as u64;
    (range.end() * group).min(size_bytes).saturating_sub(range.first * group)
}

/// Returns whether a range is non-empty, inside the file and within one block.
pub(super) fn is_block_range(range: GroupRange, size_bytes: u64) -> bool {
    range.count > 0
        && range.first.checked_add(u64::from(range.count)).is_some_and(|end| end <= group_count(size_bytes))
        && range.first / BLOCK_GROUPS == (range.end() - 1) / BLOCK_GROUPS
}

/// Hashes one chunk group. For a single-group file this is the root hash.
pub(super) fn group_hash(group: u64, groups: u64, data: &[u8]) -> GroupHash {
    if groups == 1 {
        return *blake3::hash(data).as_bytes();
    }
    let mut hasher = blake3::Hasher::new();
    hasher.set_input_offset(group * GROUP_BYTES as u64);
    hasher.update(data);
    hasher.finalize_non_root()
}

/// Returns the number of groups in a node's left subtree.
pub(super) fn left_subtree_groups(count: u64) -> u64 {
    debug_assert!(count > 1);
    1 << (u64::BITS - 1 - (count - 1).leading_zeros())
}

pub(super) fn parent_hash(left: &GroupHash, right: &GroupHash) -> GroupHash {
    merge_subtrees_non_root(left, right, Mode::Hash)
}

/// A file's Merkle tree, held apart from its data: the group hashes, and the cached hashes of whole blocks and above.
///
/// Only [`Outboard::group_hashes`] needs to be stored: 32 bytes per 16 KiB, at offset `32 * group`, so a download can
/// fill it in any order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outboard {
    size_bytes: u64,
    root: Root,
    zero_bytes: u64,
    hashes: Bytes,
    /// The cached tree nodes: `levels[k][i]` is the hash of the `64 << k` chunk groups that start at group `i * (64 <<
    /// k)`. Only complete nodes are cached.
    levels: Vec<Vec<GroupHash>>,
}

/// The error for group hashes that do not lead to the file's root: the outboard is corrupt or belongs to another file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the group hashes don't lead to the root")]
pub struct BadOutboard;

impl Outboard {
    /// Rebuilds the tree from stored group hashes, and checks it against `root`.
    pub fn new(size_bytes: u64, root: Root, hashes: Bytes) -> Result<Outboard, BadOutboard> {
        let outboard = Outboard::from_group_hashes(size_bytes, hashes).ok_or(BadOutboard)?;
        if outboard.root == root { Ok(outboard) } else { Err(BadOutboard) }
    }

    fn from_group_hashes(size_bytes: u64, hashes: Bytes) -> Option<Outboard> {
        let groups = group_count(size_bytes);
        if hashes.len() as u64 != groups.checked_mul(HASH_BYTES as u64)? {
            return None;
        }
        let mut outboard = Outboard { size_bytes, root: Root([0; 32]), zero_bytes: 0, hashes, levels: Vec::new() };
        let blocks = groups / BLOCK_GROUPS;
        let mut level: Vec<GroupHash> =
            (0..blocks).map(|block| outboard.subtree_hash(block * BLOCK_GROUPS, BLOCK_GROUPS)).collect();
        while !level.is_empty() {
            let next = level.chunks_exact(2).map(|pair| parent_hash(&pair[0], &pair[1])).collect();
            outboard.levels.push(std::mem::replace(&mut level, next));
        }
        outboard.root = Root(match groups {
            1 => outboard.leaf_hash(0),
            _ => {
                let left = left_subtree_groups(groups);
                let (left, right) = (outboard.subtree_hash(0, left), outboard.subtree_hash(left, groups - left));
                *merge_subtrees_root(&left, &right, Mode::Hash).as_bytes()
            }
        });
        Some(outboard)
    }

    /// Returns the file's root hash.
    pub fn root(&self) -> Root {
        self.root
    }

    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Returns the number of bytes in all-zero chunk groups. This is 0 unless the outboard was built from a file of
    /// several groups.
    pub fn zero_bytes(&self) -> u64 {
        self.zero_bytes
    }

    /// Returns the group hashes, which are the part to store on disk.
    pub fn group_hashes(&self) -> &Bytes {
        &self.hashes
    }

    fn leaf_hash(&self, group: u64) -> GroupHash {
        let at = usize::try_from(group).expect("as many groups as hashes in memory") * HASH_BYTES;
        self.hashes[at..at + HASH_BYTES].try_into().expect("the slice is one hash long")
    }

    pub(super) fn subtree_hash(&self, start: u64, count: u64) -> GroupHash {
        if count == 1 {
            return self.leaf_hash(start);
        }
        if count.is_power_of_two() && count >= BLOCK_GROUPS {
            let level = (count / BLOCK_GROUPS).trailing_zeros() as usize;
            if let Some(known) = self.levels.get(level).and_then(|level| level.get((start / count) as usize)) {
                return *known;
            }
        }
        let left = left_subtree_groups(count);
        parent_hash(&self.subtree_hash(start, left), &self.subtree_hash(start + left, count - left))
    }

    /// Returns the Merkle proof for a range's groups, or `None` if the range is not within one block of the file.
    pub fn proof(&self, range: GroupRange) -> Option<Vec<GroupHash>> {
        if !is_block_range(range, self.size_bytes) {
            return None;
        }
        let mut proof = Vec::with_capacity(range.count as usize + 64);
        self.append_range_proof(0, group_count(self.size_bytes), range, &mut proof);
        Some(proof)
    }

    fn append_range_proof(&self, start: u64, count: u64, range: GroupRange, proof: &mut Vec<GroupHash>) {
        if count == 1 || range.end() <= start || start + count <= range.first {
            return proof.push(self.subtree_hash(start, count));
        }
        let left = left_subtree_groups(count);
        self.append_range_proof(start, left, range, proof);
        self.append_range_proof(start + left, count - left, range, proof);
    }
}

/// Builds a file's outboard from its bytes, in order. Several builders can each hash a part and then be joined.
#[derive(Debug, Default)]
pub struct OutboardBuilder {
    /// The number of the file's groups before this builder's part.
    groups_before: u64,
    hashes: BytesMut,
    /// The bytes of the current, incomplete group.
    partial: Vec<u8>,
    size_bytes: u64,
    zero_bytes: u64,
    /// The first group's bytes, retained because a single-group file is hashed differently.
    first: Vec<u8>,
}

impl OutboardBuilder {
    /// Creates a builder for the start of a file.
    pub fn new() -> OutboardBuilder {
        OutboardBuilder::default()
    }

    /// Creates a builder for the part of a file that starts at this group. Join it to the preceding part with
    /// [`append`](Self::append).
    pub fn from_group(groups_before: u64) -> OutboardBuilder {
        OutboardBuilder { groups_before, ..OutboardBuilder::default() }
    }

    /// Appends the part that another builder has hashed.
    ///
    /// # Panics
    /// If `next` does not start where this builder ends.
    pub fn append(&mut self, next: OutboardBuilder) {
        let end = self.groups_before * GROUP_BYTES as u64 + self.size_bytes;
        assert_eq!(end, next.groups_before * GROUP_BYTES as u64, "parts are joined in order");
        self.hashes.extend_from_slice(&next.hashes);
        self.partial = next.partial;
        self.size_bytes += next.size_bytes;
        self.zero_bytes += next.zero_bytes;
        self.first.extend(next.first);
    }

    /// Hashes the next bytes. Passing whole groups is fastest.
    pub fn update(&mut self, mut data: &[u8]) {
        self.size_bytes += data.len() as u64;
        if !self.partial.is_empty() {
            let taken = data.len().min(GROUP_BYTES - self.partial.len());
            self.partial.extend_from_slice(&data[..taken]);
            data = &data[taken..];
            if self.partial.len() < GROUP_BYTES {
                return;
            }
            let partial = std::mem::take(&mut self.partial);
            self.push_group(&partial);
        }
        let mut groups = data.chunks_exact(GROUP_BYTES);
        for group in &mut groups {
            self.push_group(group);
        }
        self.partial.extend_from_slice(groups.remainder());
    }

    /// Hashes `count` zero bytes without needing a buffer for them.
    pub fn update_zeros(&mut self, mut count: u64) {
        while count > 0 {
            let some = count.min(GROUP_BYTES as u64);
            self.update(&ZERO_GROUP[..some as usize]);
            count -= some;
        }
    }

    fn push_group(&mut self, group: &[u8]) {
        let at = self.groups_before + (self.hashes.len() / HASH_BYTES) as u64;
        if at == 0 {
            self.first = group.to_vec();
        }
        if is_zeros(group) {
            self.zero_bytes += group.len() as u64;
        }
        self.hashes.extend_from_slice(&group_hash(at, 2, group));
    }

    /// Returns the outboard of all the bytes hashed.
    pub fn finish(mut self) -> Outboard {
        if self.size_bytes <= GROUP_BYTES as u64 {
            let only = if self.hashes.is_empty() { &self.partial } else { &self.first };
            self.hashes = BytesMut::from(&group_hash(0, 1, only)[..]);
        } else if !self.partial.is_empty() {
            let partial = std::mem::take(&mut self.partial);
            self.push_group(&partial);
        }
        let zero_bytes = if group_count(self.size_bytes) > 1 { self.zero_bytes } else { 0 };
        let computed = Outboard::from_group_hashes(self.size_bytes, self.hashes.freeze());
        Outboard { zero_bytes, ..computed.expect("one hash was pushed for each group") }
    }
}

/// Verifies a proof against the root, and returns the now trusted hashes of the range's groups.
pub fn check_proof(root: Root, size_bytes: u64, range: GroupRange, proof: &[u8]) -> Option<Vec<GroupHash>> {
    if !is_block_range(range, size_bytes) || !proof.len().is_multiple_of(HASH_BYTES) {
        return None;
    }
    let groups = group_count(size_bytes);
    let mut walk = ProofWalk { range, proof: proof.chunks_exact(HASH_BYTES), found: Vec::new() };
    let computed = match groups {
        1 => walk.subtree_hash(0, 1)?,
        _ => {
            let left = left_subtree_groups(groups);
            let (left, right) = (walk.subtree_hash(0, left)?, walk.subtree_hash(left, groups - left)?);
            *merge_subtrees_root(&left, &right, Mode::Hash).as_bytes()
        }
    };
    (computed == root.0 && walk.proof.next().is_none()).then_some(walk.found)
}

struct ProofWalk<'a> {
    range: GroupRange,
    proof: std::slice::ChunksExact<'a, u8>,
    found: Vec<GroupHash>,
}

impl ProofWalk<'_> {
    fn subtree_hash(&mut self, start: u64, count: u64) -> Option<GroupHash> {
        let aside = self.range.end() <= start || start + count <= self.range.first;
        if aside || count == 1 {
            let hash: GroupHash = self.proof.next()?.try_into().expect("each chunk is one hash long");
            if !aside {
                self.found.push(hash);
            }
            return Some(hash);
        }
        let left = left_subtree_groups(count);
        let (left, right) = (self.subtree_hash(start, left)?, self.subtree_hash(start + left, count - left)?);
        Some(parent_hash(&left, &right))
    }
}

/// Verifies a piece's bytes against its proven hashes. A worker thread calls this before writing them.
pub fn verify_piece(piece: &StorePiece, size_bytes: u64) -> Result<(), StoreFailure> {
    let groups = group_count(size_bytes);
    let wrong = |group| StoreFailure::WrongBytes { file: piece.file, group };
    let mut group = piece.range.first;
    for slice in &piece.data {
        // Only an empty file has an empty chunk group, and such a file is never requested.
        for data in slice.chunks(GROUP_BYTES) {
            let expected = piece.hashes.get((group - piece.range.first) as usize).ok_or_else(|| wrong(group))?;
            let length = range_bytes(GroupRange { first: group, count: 1 }, size_bytes);
            if data.len() as u64 != length || group_hash(group, groups, data) != *expected {
                return Err(wrong(group));
            }
            group += 1;
        }
    }
    if group == piece.range.end() { Ok(()) } else { Err(wrong(group)) }
}

/// Reads part of a request and encodes it into bulk frames, ready to send.
///
/// `outboard` looks up a file's outboard (never for single-group files), and `read_at` fills a buffer from a file
/// offset. Every group is verified against the outboard first, so a changed source is detected here and no wrong byte
/// is sent.
pub fn encode_range<'a>(
    range: &ReadRange,
    mut outboard: impl FnMut(u32) -> Option<&'a Outboard>,
    mut read_at: impl FnMut(u32, u64, &mut [u8]) -> Result<(), ReadFailure>,
) -> Result<Vec<Bytes>, ReadFailure> {
    let mut frames = Vec::new();
    let mut small = bulk::SmallBatch::new(range.request);
    for piece in &range.pieces {
        if group_count(piece.size_bytes) == 1 {
            let length = usize::try_from(piece.size_bytes).expect("at most one group");
            let data = small.reserve_file(piece.file, length, &mut frames);
            read_at(piece.file, 0, data)?;
            if blake3::hash(data).as_bytes() != &piece.root.0 {
                return Err(ReadFailure::SourceChanged);
            }
            continue;
        }
        let outboard = outboard(piece.file).ok_or_else(|| ReadFailure::Failed("its hashes are missing".into()))?;
        encode_piece(range.request, piece, outboard, &mut read_at, &mut frames)?;
    }
    small.flush(&mut frames);
    Ok(frames)
}

fn encode_piece(
    request: u32,
    piece: &super::ReadPiece,
    outboard: &Outboard,
    read_at: &mut impl FnMut(u32, u64, &mut [u8]) -> Result<(), ReadFailure>,
    frames: &mut Vec<Bytes>,
) -> Result<(), ReadFailure> {
    let range = piece.range;
    if outboard.size_bytes != piece.size_bytes || outboard.root != piece.root {
        return Err(ReadFailure::SourceChanged);
    }
    let proof = outboard.proof(range).ok_or_else(|| ReadFailure::Failed("a range outside of the file".into()))?;
    let groups = group_count(piece.size_bytes);
    let is_intact = |group, data: &[u8]| group_hash(group, groups, data) == outboard.leaf_hash(group);
    encode_groups(request, piece, &proof, is_intact, read_at, frames)
}

/// Encodes a piece of a file of several groups: its proof, and then each group that `is_intact` accepts.
pub(super) fn encode_groups(
    request: u32,
    piece: &super::ReadPiece,
    proof: &[GroupHash],
    is_intact: impl Fn(u64, &[u8]) -> bool,
    read_at: &mut impl FnMut(u32, u64, &mut [u8]) -> Result<(), ReadFailure>,
    frames: &mut Vec<Bytes>,
) -> Result<(), ReadFailure> {
    let range = piece.range;
    frames.push(bulk::encode_proof(request, piece.file, range, proof));
    let mut first = range.first;
    // The number of all-zero groups before `first` that are not yet encoded.
    let mut zeros = 0;
    while first < range.end() {
        let left = u32::try_from(range.end() - first).expect("at most a block");
        let part = GroupRange { first, count: left.min(bulk::DATA_GROUPS_MAX) };
        let header = BulkHeader { kind: BulkKind::Data, count: part.count as u16, request, file: piece.file, first };
        let (start, data_bytes) = (bulk::HEADER_BYTES, range_bytes(part, piece.size_bytes) as usize);
        // Give each frame its own buffer, since a link would have to copy a shared one.
        let mut buffer = BytesMut::with_capacity(start + data_bytes);
        header.encode(&mut buffer);
        buffer.resize(start + data_bytes, 0);
        read_at(piece.file, first * GROUP_BYTES as u64, &mut buffer[start..])?;
        for (group, data) in (first..).zip(buffer[start..].chunks(GROUP_BYTES)) {
            if !is_intact(group, data) {
                return Err(ReadFailure::SourceChanged);
            }
        }
        if buffer[start..].chunks(GROUP_BYTES).all(is_zeros) {
            zeros += part.count;
        } else {
            flush_zeros(request, piece.file, first, &mut zeros, frames);
            frames.push(buffer.freeze());
        }
        first = part.end();
    }
    flush_zeros(request, piece.file, first, &mut zeros, frames);
    Ok(())
}

/// Emits a ZEROS frame for the pending zero groups that end at `end`.
fn flush_zeros(request: u32, file: u32, end: u64, zeros: &mut u32, frames: &mut Vec<Bytes>) {
    if *zeros > 0 {
        let range = GroupRange { first: end - u64::from(*zeros), count: *zeros };
        frames.push(bulk::encode_zeros(request, file, range));
        *zeros = 0;
    }
}

#[cfg(test)]
mod tests {
    use bao_tree::BlockSize;
    use bao_tree::io::outboard::PreOrderMemOutboard;
    use proptest::prelude::*;

    use super::*;

    fn content(size: usize) -> Vec<u8> {
        let mut bytes = vec![0; size];
        blake3::Hasher::new().update(&size.to_le_bytes()).finalize_xof().fill(&mut bytes);
        bytes
    }

    fn build_outboard(content: &[u8], step: usize) -> Outboard {
        let mut builder = OutboardBuilder::new();
        content.chunks(step).for_each(|piece| builder.update(piece));
        builder.finish()
    }

    fn test_file_sizes() -> impl Iterator<Item = usize> {
        let group = GROUP_BYTES;
        let edges = [0, 1, 1024, 1025, group - 1, group, group + 1, 2 * group, 3 * group, 5 * group + 9];
        edges.into_iter().chain([64 * group - 1, 64 * group, 64 * group + 1, 129 * group, 300 * group + 77])
    }

    /// Compares roots, group hashes and proof nodes with an independent implementation of the same tree.
    #[test]
    fn hashes_match_bao_tree() {
        for size in test_file_sizes() {
            let content = content(size);
            let theirs = PreOrderMemOutboard::create(&content, BlockSize::from_chunk_log(4));
            let ours = build_outboard(&content, 50_000);
            assert_eq!(ours.root().0, *theirs.root.as_bytes(), "{size}");
            assert_eq!(ours.root(), Root::of(&content), "{size}");
            let known: std::collections::BTreeSet<&[u8]> = theirs.data.chunks(HASH_BYTES).collect();
            let groups = group_count(size as u64);
            if groups > 1 {
                assert!(ours.group_hashes().chunks(HASH_BYTES).all(|hash| known.contains(hash)), "{size}");
                let proof = ours.proof(GroupRange { first: groups - 1, count: 1 }).unwrap();
                assert!(proof.iter().all(|hash| known.contains(&hash[..])), "{size}");
            }
        }
    }

    #[test]
    fn outboard_is_independent_of_input_chunking_and_reloads() {
        for size in test_file_sizes() {
            let content = content(size);
            let one = build_outboard(&content, usize::MAX);
            for step in [1000, GROUP_BYTES, GROUP_BYTES + 1] {
                assert_eq!(build_outboard(&content, step).group_hashes(), one.group_hashes());
            }
            assert!(Outboard::new(size as u64, one.root(), one.group_hashes().clone()).is_ok());
            let mut damaged = one.group_hashes().to_vec();
            *damaged.last_mut().unwrap() ^= 1;
            assert!(Outboard::new(size as u64, one.root(), damaged.into()).is_err());
            let longer = size as u64 + 2 * GROUP_BYTES as u64;
            assert!(Outboard::new(longer, one.root(), one.group_hashes().clone()).is_err());
        }
    }

    #[test]
    fn valid_range_proofs_verify_and_altered_ones_fail() {
        for size in test_file_sizes().filter(|size| *size < 140 * GROUP_BYTES) {
            let (content, size) = (content(size), size as u64);
            let outboard = build_outboard(&content, 1 << 20);
            let groups = group_count(size);
            for first in 0..groups {
                for count in [1, 2, 5, 64] {
                    let range = GroupRange { first, count };
                    let proof = outboard.proof(range);
                    assert_eq!(proof.is_some(), is_block_range(range, size));
                    let Some(proof) = proof else { continue };
                    let bytes = proof.concat();
                    let hashes = check_proof(outboard.root(), size, range, &bytes).expect("an honest proof");
                    let expected = outboard.group_hashes().chunks(HASH_BYTES).skip(first as usize).take(count as usize);
                    assert!(hashes.iter().map(|hash| &hash[..]).eq(expected));
                    let mut altered = bytes.clone();
                    altered[bytes.len() / 2] ^= 1;
                    assert_eq!(check_proof(outboard.root(), size, range, &altered), None);
                    assert_eq!(check_proof(outboard.root(), size, range, &bytes[32..]), None);
                    assert_eq!(check_proof(outboard.root(), size, range, &[&bytes[..], &[0; 32]].concat()), None);
                    assert_eq!(check_proof(Root([0; 32]), size, range, &bytes), None);
                }
            }
        }
    }

    #[test]
    fn corrupt_byte_is_attributed_to_its_chunk_group() {
        let content = content(70 * GROUP_BYTES + 100);
        let outboard = build_outboard(&content, 1 << 20);
        let range = GroupRange { first: 64, count: 7 };
        let hashes =
            check_proof(outboard.root(), outboard.size_bytes(), range, &outboard.proof(range).unwrap().concat());
        let piece = |data: Vec<u8>| StorePiece {
            file: 3,
            range,
            hashes: hashes.clone().unwrap(),
            data: data.chunks(3 * GROUP_BYTES).map(Bytes::copy_from_slice).collect(),
        };
        let honest = content[64 * GROUP_BYTES..].to_vec();
        assert_eq!(verify_piece(&piece(honest.clone()), outboard.size_bytes()), Ok(()));
        for group in 0..7 {
            let mut wrong = honest.clone();
            wrong[group * GROUP_BYTES + 50] ^= 0x80;
            let found = verify_piece(&piece(wrong), outboard.size_bytes());
            assert_eq!(found, Err(StoreFailure::WrongBytes { file: 3, group: 64 + group as u64 }));
        }
        for length in [0, 1, GROUP_BYTES, honest.len() - 1] {
            assert!(verify_piece(&piece(honest[..length].to_vec()), outboard.size_bytes()).is_err());
        }
        assert!(verify_piece(&piece([honest, vec![0]].concat()), outboard.size_bytes()).is_err());
    }

    proptest! {
        #[test]
        fn checking_arbitrary_proofs_never_panics(size in 0u64..1 << 50, first: u64, count: u32, proof: Vec<u8>) {
            check_proof(Root([0; 32]), size, GroupRange { first, count }, &proof);
            check_proof(Root([0; 32]), size, GroupRange { first: first % 1000, count: count % 80 }, &proof);
        }
    }
}
