//! To whom a packet goes next.
//!
//! | pool | a lane's way |
//! |---|---|
//! | up to four listeners | from the speaker to each |
//! | a larger mesh | to one device, which gives it to all others |
//! | a tree | through the lane's seat of each panel |
//!
//! Where that way is broken (a relay has died, is of an earlier build, or can't be linked with), whoever misses the lane pleads
//! for it with the neighbour that the last beacon came from first. That one is nearer to the speaker, and pleads in its turn.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use rockpool_proto::DeviceId;

use super::media::Counts;
use super::packet::{Hop, Label, PLEA, Packet, Track};
use crate::overlay::Overlay;
use crate::time::Time;

/// Listeners whom a speaker serves itself: with parity, six times the stream.
const DIRECT_MAX: usize = 4;
/// A plea is repeated with each beacon for as long as it is meant.
const PLEA_HOLDS: Duration = Duration::from_millis(1_600);
/// A link is given the next picture if less than this waits for it; every second picture at twice that, and so on. So slow links
/// on different lanes leave out the same ones.
const BACKLOG_STEP: Duration = Duration::from_millis(120);
const BACKLOG_STEPS_MAX: u32 = 6;
/// Pictures whose packets may be under way at once.
const PICTURES_MAX: usize = 32;

/// How busy a link is; by default, not at all.
#[derive(Clone, Copy, Debug, Default)]
pub struct Room {
    /// Words have waited so long that it gets no media.
    pub is_stuck: bool,
    /// How long the pictures that wait for it will take.
    pub backlog: Duration,
}

/// The other end of a link that carries broadcasts.
#[derive(Clone, Copy, Debug)]
pub struct Neighbour {
    /// Who it is.
    pub device: DeviceId,
    /// It is given no lane of a mesh. In a tree, its seat sees to that.
    pub weak: bool,
    /// What the link can take.
    pub room: Room,
}

#[derive(Debug)]
pub(super) struct Lanes {
    me: DeviceId,
    /// By neighbour: a bit for each lane, and until when.
    pleas: BTreeMap<DeviceId, (u8, Time)>,
    /// Who had no room for each of the last pictures when it began: a part of one is of no use.
    spared: VecDeque<(Label, Vec<DeviceId>)>,
    pub(super) copies: VecDeque<(DeviceId, Bytes)>,
}

impl Lanes {
    pub(super) fn new(me: DeviceId) -> Lanes {
        Lanes { me, pleas: BTreeMap::new(), spared: VecDeque::new(), copies: VecDeque::new() }
    }

    pub(super) fn plead(&mut self, with: DeviceId, lanes: u8) {
        if lanes != 0 {
            self.copies.push_back((with, vec![PLEA, lanes].into()));
        }
    }

    pub(super) fn handle_plea(&mut self, now: Time, from: DeviceId, lanes: u8) {
        self.pleas.retain(|_, (_, until)| *until > now);
        self.pleas.insert(from, (lanes, now.after(PLEA_HOLDS)));
    }

    /// Who gets nothing of a block.
    fn spared(&mut self, label: Label, linked: &[Neighbour]) -> Vec<DeviceId> {
        if label.track != Track::Picture {
            return linked.iter().filter(|it| it.room.is_stuck && !label.track.floods()).map(|it| it.device).collect();
        }
        if let Some((_, spared)) = self.spared.iter().find(|(known, _)| *known == label) {
            return spared.clone();
        }
        let most = BACKLOG_STEP * (1 + label.number.trailing_zeros()).min(BACKLOG_STEPS_MAX);
        let spared = Vec::from_iter(linked.iter().filter(|it| it.room.backlog > most).map(|it| it.device));
        self.spared.push_front((label, spared.clone()));
        self.spared.truncate(PICTURES_MAX);
        spared
    }

    /// Passes on a packet that `came` over a link, or begins here. Answers how many copies that made.
    pub(super) fn spread(
        &mut self,
        now: Time,
        (overlay, linked): (&Overlay, &[Neighbour]),
        came: Option<(DeviceId, Hop)>,
        packet: &Packet,
        counts: &mut Counts,
    ) -> u64 {
        let (source, track, lane) = (packet.label.lease.source, packet.label.track, packet.lane());
        let from = came.map(|(from, _)| from);
        let all = || linked.iter().map(|it| it.device).collect();
        let relay = || linked.iter().filter(|it| !it.weak && linked.len() > DIRECT_MAX).nth(usize::from(lane));
        let (hop, onward): (Hop, Vec<DeviceId>) = match (overlay, came) {
            _ if track.floods() => (Hop::Extra, all()),
            (Overlay::Tree(seating), _) => (Hop::Lane, seating.spread(self.me, source, lane, from)),
            (Overlay::Mesh, None) => relay().map_or_else(|| (Hop::Lane, all()), |it| (Hop::Fan, vec![it.device])),
            (Overlay::Mesh, Some(came)) if came == (source, Hop::Fan) => (Hop::Lane, all()),
            (Overlay::Mesh, Some(_)) => (Hop::Lane, Vec::new()),
        };
        let spared = self.spared(packet.label, linked);
        let before = self.copies.len();
        for next in
            linked.iter().filter(|it| !spared.contains(&it.device) && it.device != source && Some(it.device) != from)
        {
            if onward.contains(&next.device) {
                self.copies.push_back((next.device, packet.encode(hop)));
            } else if self
                .pleas
                .get(&next.device)
                .is_some_and(|(lanes, until)| lanes & (1 << lane) != 0 && *until > now)
            {
                self.copies.push_back((next.device, packet.encode(Hop::Extra)));
            }
        }
        let copies = (self.copies.len() - before) as u64;
        counts.stream_bytes += packet.bytes();
        counts.sent_bytes += copies * packet.bytes();
        copies
    }
}
