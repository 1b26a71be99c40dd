//! Paces the weekly reading of a mirror, which finds rot while another device still has the files.

use rockpool_peer_core::Root;
use serde::{Deserialize, Serialize};

use super::transfers::parse_root;

const PASS_INTERVAL_MS: u64 = 7 * 24 * 3_600_000;
/// What a turn reads, in whole offers. A file counts as at least a megabyte, for its seeks.
const BYTES_PER_TURN: u64 = 64 << 20;
const FILE_BYTES_MIN: u64 = 1 << 20;

/// How far the last pass has come.
#[doc(hidden)]
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MirrorPass {
    began_ms: u64,
    /// The offer to read next; `None` once the pass has ended.
    next: Option<String>,
}

impl MirrorPass {
    pub fn is_due(&self, now_ms: u64) -> bool {
        self.next.is_some() || self.began_ms.abs_diff(now_ms) >= PASS_INTERVAL_MS
    }

    /// Takes the copies by ascending root, each with the sizes of its files, and returns those to read now.
    pub fn take_turn(
        &mut self,
        now_ms: u64,
        copies: impl Iterator<Item = (Root, impl Iterator<Item = u64>)>,
    ) -> Vec<Root> {
        let first = self.next.take().and_then(|it| parse_root(&it).ok());
        let (mut left, mut due, mut bytes) = (copies.filter(|it| Some(it.0) >= first), Vec::new(), 0);
        while bytes < BYTES_PER_TURN
            && let Some((root, sizes)) = left.next()
        {
            bytes += sizes.map(|size| size.max(FILE_BYTES_MIN)).sum::<u64>();
            due.push(root);
        }
        if first.is_none() && !due.is_empty() {
            self.began_ms = now_ms;
        }
        self.next = left.next().map(|(root, _)| root.to_string());
        due
    }
}
