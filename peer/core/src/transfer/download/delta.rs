//! Fetches only the changed parts of a file whose partial file starts as a copy of an earlier version, its *base*.
//!
//! The proof of one group, a *probe*, carries the hashes of the subtrees beside its path. A subtree with the base's hash
//! is on disk already, and any other is probed in turn. These are ordinary requests, which every release serves.

use std::collections::BTreeMap;

use super::{Download, Phase};
use crate::transfer::bulk::HASH_BYTES;
use crate::transfer::manifest::Manifest;
use crate::transfer::tree::{BLOCK_GROUPS, group_count, left_subtree_groups, range_bytes};
use crate::transfer::{GroupRange, Outboard};

/// A differing subtree of up to this many groups is fetched without further probes.
const UNPROBED_GROUPS_MAX: u32 = 8;
/// A smaller file arrives sooner than a few rounds of probes.
const BASE_BYTES_MIN: u64 = 256 << 10;

/// Returns the position of the file in `old` that is worth copying as the base of an item of `new`.
#[doc(hidden)]
pub fn useful_base(old: &Manifest, new: &Manifest, item: u32) -> Option<u32> {
    let (size_bytes, _) = new.file(item).filter(|(size_bytes, _)| *size_bytes >= BASE_BYTES_MIN)?;
    let at = old.items().binary_search_by(|it| it.path.cmp(&new.items()[item as usize].path)).ok()? as u32;
    (BASE_BYTES_MIN..=size_bytes.saturating_mul(2)).contains(&old.file(at)?.0).then_some(at)
}

/// The comparison of one file with its base.
#[derive(Debug)]
pub(super) struct Delta {
    base: Outboard,
    size_bytes: u64,
    /// The subtrees that await the proof of their last group, by that group.
    probed: BTreeMap<u64, GroupRange>,
}

impl Delta {
    /// Returns the pieces to request for a subtree that differs.
    fn pieces_for(&mut self, node: GroupRange) -> Vec<GroupRange> {
        if node.count > UNPROBED_GROUPS_MAX && node.first < group_count(self.base.size_bytes()) {
            self.probed.insert(node.end() - 1, node);
            return vec![GroupRange { first: node.end() - 1, count: 1 }];
        }
        let piece = |first: u64| GroupRange { first, count: (node.end() - first).min(BLOCK_GROUPS) as u32 };
        (node.first..node.end()).step_by(BLOCK_GROUPS as usize).map(piece).collect()
    }

    /// Takes a verified proof of `range`. Returns the subtrees that it shows to be unchanged, and the next pieces.
    fn compare(&mut self, range: GroupRange, proof: &[u8]) -> (Vec<GroupRange>, Vec<GroupRange>) {
        let (mut unchanged, mut pieces) = (Vec::new(), Vec::new());
        let Some(probed) = self.probed.remove(&range.first) else { return (unchanged, pieces) };
        // A proof begins with the left siblings, and those within the subtree cover all of it but its last group.
        let siblings = left_siblings(group_count(self.size_bytes), range.first).into_iter();
        for (node, hash) in siblings.zip(proof.as_chunks::<HASH_BYTES>().0).filter(|it| it.0.first >= probed.first) {
            let is_in_base = range_bytes(node, self.base.size_bytes()) == range_bytes(node, self.size_bytes);
            if is_in_base && self.base.subtree_hash(node.first, node.count.into()) == *hash {
                unchanged.push(node);
            } else {
                pieces.extend(self.pieces_for(node));
            }
        }
        (unchanged, pieces)
    }
}

/// Returns the subtrees to the left of the path from the root to a group, from the root down.
fn left_siblings(mut count: u64, group: u64) -> Vec<GroupRange> {
    let (mut siblings, mut first) = (Vec::new(), 0);
    while count > 1 {
        let half = left_subtree_groups(count);
        if group < first + half {
            count = half;
        } else {
            siblings.push(GroupRange { first, count: half as u32 });
            (first, count) = (first + half, count - half);
        }
    }
    siblings
}

impl Download {
    /// Takes the hash trees of the bases that are durable in the partial files, before the first request.
    pub(crate) fn set_bases(&mut self, bases: BTreeMap<u32, Outboard>) {
        let (Phase::Preparing, Some(manifest)) = (&self.phase, &self.manifest) else { return };
        for (file, base) in bases {
            if let Some((size_bytes @ 1.., _)) = manifest.file(file)
                && let Ok(count) = u32::try_from(group_count(size_bytes))
                && self.items[file as usize].stored.is_empty()
            {
                let mut delta = Delta { base, size_bytes, probed: BTreeMap::new() };
                self.picker
                    .unrequested
                    .extend(delta.pieces_for(GroupRange { first: 0, count }).iter().map(|it| (file, *it)));
                self.items[file as usize].delta = Some(Box::new(delta));
            }
        }
    }

    /// This never completes a file, because the probe itself is stored later.
    pub(super) fn compare_with_base(&mut self, file: u32, range: GroupRange, proof: &[u8]) {
        let item = &mut self.items[file as usize];
        let Some(delta) = &mut item.delta else { return };
        let (unchanged, pieces) = delta.compare(range, proof);
        for node in unchanged {
            item.stored.insert(node);
            self.done_bytes += range_bytes(node, delta.size_bytes);
        }
        self.picker.unrequested.extend(pieces.into_iter().map(|piece| (file, piece)));
    }
}

#[cfg(test)]
mod tests {
    use rockpool_base::Rng;

    use super::*;
    use crate::transfer::{GROUP_BYTES, OutboardBuilder};

    fn outboard(bytes: &[u8]) -> Outboard {
        let mut builder = OutboardBuilder::new();
        builder.update(bytes);
        builder.finish()
    }

    #[test]
    fn each_group_is_either_fetched_or_unchanged_whatever_the_edits() {
        for seed in 0..60 {
            let rng = &mut Rng::new(seed, "edits");
            let size = |rng: &mut Rng| (rng.between(2, 200) * GROUP_BYTES as u64 + rng.below(3) - 1) as usize;
            let old = vec![1; size(rng)];
            let mut new = old.clone();
            new.resize(if rng.permille(600) { size(rng) } else { old.len() }, 0);
            let (size_bytes, edits) = (new.len() as u64, rng.below(4));
            (0..edits).for_each(|_| new[rng.below(size_bytes) as usize] = 2);

            let (tree, count) = (outboard(&new), group_count(size_bytes) as u32);
            let mut delta = Delta { base: outboard(&old), size_bytes, probed: BTreeMap::new() };
            let (mut pieces, mut groups, mut fetched) = (delta.pieces_for(GroupRange { first: 0, count }), vec![], 0);
            while let Some(piece) = pieces.pop() {
                let (unchanged, next) = delta.compare(piece, tree.proof(piece).unwrap().as_flattened());
                for node in &unchanged {
                    let bytes = node.first as usize * GROUP_BYTES..node.end() as usize * GROUP_BYTES;
                    assert!(old[bytes.clone()] == new[bytes], "seed {seed}");
                }
                groups.extend(unchanged.iter().chain([&piece]).flat_map(|it| it.first..it.end()));
                fetched += u64::from(piece.count);
                pieces.extend(next);
            }
            groups.sort_unstable();
            assert!(groups.into_iter().eq(0..count.into()), "seed {seed}");
            let grown = new.len().saturating_sub(old.len()) / GROUP_BYTES;
            assert!(fetched <= grown as u64 + 14 * (edits + 1), "seed {seed}: {fetched}");
        }
    }
}
