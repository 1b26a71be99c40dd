//! Merkle proofs from an incomplete file.
//!
//! ```text
//!   proof of a range  =  left siblings, from the root down | nodes inside the block | right siblings, up to the root
//! ```
//!
//! A downloader keeps only the siblings of the proofs that it receives: at most two hashes for each block. To serve a
//! range it hashes the whole block again, which gives the nodes inside and also verifies what the disk returned.

use std::collections::BTreeMap;

use super::bulk::{GROUP_BYTES, GroupHash, HASH_BYTES};
use super::tree::{BLOCK_GROUPS, check_proof, group_count, group_hash, left_subtree_groups, parent_hash};
use super::{GroupRange, ReadPiece};

/// A node of a file's tree, as its first group and its number of groups.
type Node = (u64, u64);

/// The verified nodes above the blocks of a download's files.
#[derive(Debug, Default)]
pub(crate) struct PartialTrees(BTreeMap<(u32, Node), GroupHash>);

/// The hashes that connect one block to its file's root, in the order of a proof.
#[derive(Debug)]
pub(crate) struct Siblings {
    left: Vec<GroupHash>,
    right: Vec<GroupHash>,
}

impl PartialTrees {
    /// Keeps the siblings of a proof that has been verified.
    pub(crate) fn insert(&mut self, file: u32, size_bytes: u64, range: GroupRange, proof: &[u8]) {
        let (left, right) = sibling_nodes(size_bytes, range);
        let hashes = proof.as_chunks::<HASH_BYTES>().0;
        let nodes = left.into_iter().zip(hashes).chain(right.into_iter().zip(hashes.iter().rev()));
        self.0.extend(nodes.map(|(node, hash)| ((file, node), *hash)));
    }

    /// Returns the siblings of a piece's block, if they are known.
    pub(crate) fn siblings(&self, piece: &ReadPiece) -> Option<Siblings> {
        let (left, right) = sibling_nodes(piece.size_bytes, piece.range);
        let hash = |node: Node| self.0.get(&(piece.file, node)).copied();
        let left = left.into_iter().map(hash).collect::<Option<_>>()?;
        Some(Siblings { left, right: right.into_iter().rev().map(hash).collect::<Option<_>>()? })
    }
}

impl Siblings {
    /// Builds a piece's proof from the bytes of its whole block. Returns `None` if they do not lead to the file's root.
    pub(crate) fn prove(&self, piece: &ReadPiece, block: &[u8]) -> Option<Vec<GroupHash>> {
        let (first, groups) = (block_of(piece.size_bytes, piece.range).first, group_count(piece.size_bytes));
        let hash = |(group, data)| group_hash(group, groups, data);
        let leaves: Vec<GroupHash> = (first..).zip(block.chunks(GROUP_BYTES)).map(hash).collect();
        let mut proof = self.left.clone();
        append_proof(first, &leaves, piece.range, &mut proof);
        proof.extend(&self.right);
        check_proof(piece.root, piece.size_bytes, piece.range, proof.as_flattened()).map(|_| proof)
    }
}

/// Returns the whole block that contains a range.
pub(crate) fn block_of(size_bytes: u64, range: GroupRange) -> GroupRange {
    let first = range.first / BLOCK_GROUPS * BLOCK_GROUPS;
    GroupRange { first, count: (group_count(size_bytes) - first).min(BLOCK_GROUPS) as u32 }
}

/// Returns the left and the right siblings on the path from the root to a range's block, both from the root down.
fn sibling_nodes(size_bytes: u64, range: GroupRange) -> (Vec<Node>, Vec<Node>) {
    let (mut left, mut right, mut start, mut count) = (Vec::new(), Vec::new(), 0, group_count(size_bytes));
    while count > BLOCK_GROUPS {
        let half = left_subtree_groups(count);
        if range.first < start + half {
            right.push((start + half, count - half));
            count = half;
        } else {
            left.push((start, half));
            (start, count) = (start + half, count - half);
        }
    }
    (left, right)
}

fn append_proof(start: u64, leaves: &[GroupHash], range: GroupRange, proof: &mut Vec<GroupHash>) {
    if leaves.len() == 1 || range.end() <= start || start + leaves.len() as u64 <= range.first {
        return proof.push(subtree_hash(leaves));
    }
    let (left, right) = split(leaves);
    append_proof(start, left, range, proof);
    append_proof(start + left.len() as u64, right, range, proof);
}

fn subtree_hash(leaves: &[GroupHash]) -> GroupHash {
    if let [leaf] = leaves {
        return *leaf;
    }
    let (left, right) = split(leaves);
    parent_hash(&subtree_hash(left), &subtree_hash(right))
}

fn split(leaves: &[GroupHash]) -> (&[GroupHash], &[GroupHash]) {
    leaves.split_at(left_subtree_groups(leaves.len() as u64) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transfer::{OutboardBuilder, range_bytes};

    #[test]
    fn proofs_from_one_received_block_equal_those_of_the_whole_file() {
        for groups in [1, 2, 63, 64, 65, 128, 129, 200, 321] {
            let mut content = vec![0; groups * GROUP_BYTES - 7];
            blake3::Hasher::new().finalize_xof().fill(&mut content);
            let mut builder = OutboardBuilder::new();
            builder.update(&content);
            let (outboard, size_bytes) = (builder.finish(), content.len() as u64);
            for first in (0..groups as u64).step_by(BLOCK_GROUPS as usize) {
                let block = block_of(size_bytes, GroupRange { first, count: 1 });
                let last = GroupRange { first: block.end() - 1, count: 1 };
                let mut trees = PartialTrees::default();
                trees.insert(0, size_bytes, last, outboard.proof(last).unwrap().as_flattened());
                let mut data =
                    content[first as usize * GROUP_BYTES..][..range_bytes(block, size_bytes) as usize].to_vec();
                let piece = |range| ReadPiece { file: 0, range, size_bytes, root: outboard.root() };
                let prove = |range, data: &[u8]| trees.siblings(&piece(range)).unwrap().prove(&piece(range), data);
                for range in [block, last, GroupRange { first, count: 1 }] {
                    assert_eq!(prove(range, &data), outboard.proof(range), "{range:?} of {groups}");
                }
                data[0] ^= 1;
                assert_eq!(prove(last, &data), None, "a damaged block has no proof");
            }
        }
    }
}
