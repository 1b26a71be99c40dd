//! Modification times of files. They travel beside the manifest, so that they do not change an offer's id.

use std::collections::BTreeMap;

use rockpool_proto::limits::FILES_PER_OFFER_MAX;

use crate::network::frame::{Frame, MANIFEST_PAGE_BYTES_MAX};
use crate::transfer::Root;

/// The number of times that accompany one manifest page: more than a page has items, and few enough for one frame.
const TIMES_PER_PAGE: usize = 6_000;

/// The times of each manifest item, for the content that is served or being downloaded.
#[derive(Debug, Default)]
pub(super) struct FileTimes {
    by_root: BTreeMap<Root, Vec<i64>>,
    count_after_pruning: usize,
}

impl FileTimes {
    pub(super) fn of(&self, root: Root) -> &[i64] {
        self.by_root.get(&root).map_or(&[], Vec::as_slice)
    }

    /// Stores the times of the items from `first_item` on. Times that would leave a gap are ignored.
    pub(super) fn insert(&mut self, root: Root, first_item: u32, modified_ns: Vec<i64>) {
        let (times, first) = (self.by_root.entry(root).or_default(), first_item as usize);
        if first <= times.len() {
            times.truncate(first);
            times.extend(modified_ns.into_iter().take(FILES_PER_OFFER_MAX - first));
        }
    }

    /// Drops the times that are not needed, once there are an eighth more than after the last time.
    pub(super) fn prune(&mut self, is_needed: impl Fn(Root) -> bool) {
        if self.by_root.len() >= self.count_after_pruning + self.count_after_pruning / 8 {
            self.by_root.retain(|root, _| is_needed(*root));
            self.count_after_pruning = self.by_root.len();
        }
    }

    /// Returns the frame that precedes the manifest page at `offset`, if there is one.
    pub(super) fn frame_for_page(&self, root: Root, offset: u64) -> Option<Frame> {
        let page = usize::try_from(offset).ok()? / MANIFEST_PAGE_BYTES_MAX;
        let modified_ns = self.of(root).chunks(TIMES_PER_PAGE).nth(page)?.to_vec();
        Some(Frame::FileTimes { root, first_item: u32::try_from(page * TIMES_PER_PAGE).ok()?, modified_ns })
    }
}

#[cfg(test)]
mod tests {
    use rockpool_proto::DeviceId;

    use super::*;

    #[test]
    fn times_of_the_largest_offer_fit_its_frames_and_excess_is_dropped() {
        let (root, device) = (Root([1; 32]), DeviceId([1; 16]));
        let (mut sent, mut received) = (FileTimes::default(), FileTimes::default());
        sent.insert(root, 0, (1..=FILES_PER_OFFER_MAX as i64 + 5).collect());
        for frame in (0..).step_by(MANIFEST_PAGE_BYTES_MAX).map_while(|offset| sent.frame_for_page(root, offset)) {
            let Ok(Frame::FileTimes { first_item, modified_ns, .. }) = Frame::decode(frame.encode(device), device)
            else {
                panic!("the frame does not decode");
            };
            received.insert(root, first_item, modified_ns);
        }
        received.insert(root, u32::MAX, vec![1]);
        assert!(received.of(root).iter().copied().eq(1..=FILES_PER_OFFER_MAX as i64));
    }
}
