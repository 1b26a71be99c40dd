//! Keeps a seeder from sending a segment twice before it has sent each segment once.
//!
//! Rarest first is not enough for that: a downloader sees only its neighbours, and not what they have requested. So the
//! seeder tells its downloaders which segments it has been asked for, and they ask for others first. As in BitTorrent's
//! super-seeding, the swarm then has a whole copy after about one upload. Unlike there, nothing is ever withheld.

use std::collections::BTreeMap;
use std::time::Duration;

use rockpool_proto::DeviceId;

use super::context::TransferContext;
use crate::common::segment_set::SegmentSet;
use crate::common::time::Time;
use crate::network::frame::Frame;
use crate::transfer::manifest::Manifest;
use crate::transfer::segments::Segments;
use crate::transfer::{GroupRange, Root};

/// How long after its last request a device counts as a downloader.
const DOWNLOADER_TTL: Duration = Duration::from_secs(30);

/// The recent requests for each content that this device seeds to the whole pool.
#[derive(Debug, Default)]
pub(super) struct Assignments(BTreeMap<Root, Round>);

/// The segments requested since each of them was last requested once.
#[derive(Debug)]
struct Round {
    segments: Segments,
    assigned: SegmentSet,
    /// The downloaders, each with the time until which it counts as one.
    downloaders: BTreeMap<DeviceId, Time>,
}

impl Assignments {
    /// Records a request for valid pieces, or for the manifest if there are none, and notifies the downloaders.
    pub(super) fn record(
        &mut self,
        ctx: &mut TransferContext<'_>,
        device: DeviceId,
        manifest: &Manifest,
        pieces: &[(u32, GroupRange)],
    ) {
        self.0.retain(|_, round| {
            round.downloaders.retain(|_, until| *until > ctx.now);
            !round.downloaders.is_empty()
        });
        let root = manifest.root();
        let round = self.0.entry(root).or_insert_with(|| {
            let (assigned, downloaders) = Default::default();
            Round { segments: Segments::of(manifest), assigned, downloaders }
        });
        let is_new = round.downloaders.insert(device, ctx.now.after(DOWNLOADER_TTL)).is_none();
        let mut has_changed = false;
        for (file, range) in pieces {
            has_changed |= round.assigned.insert(round.segments.containing(*file, *range));
        }
        if round.assigned.len() == round.segments.count() {
            round.assigned = SegmentSet::default();
        }
        // A lone downloader gets no hint, and so fetches in order.
        if round.downloaders.len() > 1 {
            for to in round.downloaders.keys().filter(|to| if **to == device { is_new } else { has_changed }) {
                if ctx.shares_ranges(*to) {
                    ctx.sender.send(*to, Frame::SegmentsAssigned { root, assigned: round.assigned.clone() });
                }
            }
        }
    }
}
