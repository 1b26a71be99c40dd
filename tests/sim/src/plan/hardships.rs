//! What a seed adds to a run that is about the engine: faults aimed at moments, damage, tight limits, other shapes of cluster.
//!
//! Each kind is left out of some runs altogether, so that none hides what another would show.

use super::{FIRST_FAULT_US, Fault, Plan};
use crate::disk::Defect;
use rockpool_base::Stream;
use rockpool_engine::{GroupId, NodeId};

/// Longer than every timeout, deadline and lease.
pub(crate) const LONG_PAUSE_US: u64 = 30_000_000;

/// Something that a node has just done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moment {
    Voted,
    /// Asked whether it would get votes.
    Canvassed,
    Campaigned,
    Elected,
    Appended,
    Acknowledged,
    SentHeartbeat,
    AskedToRead,
    AnsweredRead,
    AnsweredCommit,
    HandedOver,
    CutLog,
    SentSnapshot,
    /// Has written some chunks of a snapshot.
    ReceivedPart,
    Installed,
    ChangedMembers,
}

/// What then happens to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Blow {
    /// It dies, and is back within milliseconds: in the same election, and in time for answers to its former life.
    Reboot,
    /// All nodes do.
    Blackout,
    /// All others but the leader do, and hear nothing of that one for a while.
    RebootOthers,
    /// It is made the leader.
    Crown,
    Isolate,
    Deafen,
    /// It stands still, wakes up cut off, is asked to read, and gets copies of old messages (etcd's issue 20418).
    Sleep,
}

fn one_of<T: Copy>(draw: &mut Stream, all: &[T]) -> T {
    *draw.pick(all).expect("the list is not empty")
}

impl Plan {
    /// Adds what any clients can bear.
    pub(crate) fn aim_faults(&mut self) {
        use {Blow::*, Moment::*};
        let draw = &mut Stream::new(self.seed, "aimed");
        self.leases = draw.permille(650);
        self.fails_after_removals = draw.permille(500);
        self.echo_permille = one_of(draw, &[0, 10, 50]);
        self.flip_permille = one_of(draw, &[0, 0, 5]);
        self.queue_full_permille = one_of(draw, &[0, 0, 0, 20]);
        self.scatter(draw, 750, 10, |draw, _| {
            let of_elections = [Voted, Voted, Campaigned, Elected, HandedOver, SentHeartbeat, SentHeartbeat];
            let of_the_log = [Appended, Acknowledged, AnsweredCommit, CutLog, SentSnapshot, Installed, ChangedMembers];
            let moments = one_of(draw, &[of_elections, of_the_log]);
            let blow = one_of(draw, &[Reboot, Reboot, Reboot, Blackout, Isolate, Deafen, Sleep, Sleep]);
            Fault::Ambush { moment: one_of(draw, &moments), blow, for_us: draw.between(300_000, 2_000_000) }
        });
        if draw.permille(400) {
            let limits = &mut self.limits;
            (limits.log_keep_entries, limits.log_flush_entries, limits.log_lag_bytes_max) = (2, 5, 0);
            limits.snapshot_chunk_bytes = draw.between(200, 2_000) as usize;
            self.scatter(draw, 1000, 5, |draw, node| Fault::Straggle { node, for_us: draw.between(300_000, 900_000) });
        }
        // Without leases every answer among five takes a round of heartbeats, whose copies may come back.
        let permille = if self.leases { 100 } else { 700 };
        self.scatter(draw, permille, 2, |_, _| Fault::Ambush { moment: AnsweredRead, blow: Sleep, for_us: 1_500_000 });
        self.scatter(draw, 150, 1, |draw, _| Fault::HungDisk { for_us: draw.between(2_000_000, 4_000_000) });
        self.rotten_permille = one_of(draw, &[0, 0, 200]);
        self.scatter(draw, 500, 12, |_, _| Fault::Transfer);
        self.scatter(draw, 350, 2, |_, node| Fault::Mutiny { node });
        self.scatter(draw, 600, 3, |draw, _| Fault::Lull { for_us: draw.between(200_000, 800_000) });
        self.scatter(draw, 400, 8, |draw, node| {
            use Defect::*;
            Fault::Defect { node, defect: one_of(draw, &[ReadError, BitFlip, BitFlip, WriteError, FlushError]) }
        });
        if draw.permille(200) {
            // While the cluster forms, with a sole voter and its learners.
            let moment = one_of(draw, &[Installed, ChangedMembers, SentSnapshot]);
            self.faults.push((0, Fault::Ambush { moment, blow: one_of(draw, &[Reboot, Blackout]), for_us: 0 }));
        }
    }

    /// Adds what only the store's own clients are made for.
    pub(super) fn add_hardships(&mut self) {
        let draw = &mut Stream::new(self.seed, "hardships");
        self.collects_ruthlessly = draw.permille(500);
        if self.collects_ruthlessly {
            self.scatter(draw, 1000, 40, |_, _| Fault::Collect { age_us: 0 });
        }
        self.hasty_permille = one_of(draw, &[0, 20, 100]);
        self.local_permille = one_of(draw, &[0, 300, 800]);
        self.tighten_limits(draw);
        self.runs_oldest_version = !self.upgrades && draw.permille(200);
        let end = self.safety_phase_us;
        let removes = |fault: &Fault| matches!(fault, Fault::Remove { .. } | Fault::Shrink);
        if !self.upgrades && draw.permille(200) {
            self.groups = (1..=4).map(GroupId).collect();
            self.clients = self.clients.max(8);
            // A node learns of its removal through the first group alone.
            self.faults.retain(|(_, fault)| !removes(fault));
        } else if self.nodes == 3 && draw.permille(300) {
            // Two join at once, and any two of the five go.
            self.faults.retain(|(_, fault)| !removes(fault) && !matches!(fault, Fault::Join { .. }));
            let (at, first) = (draw.between(FIRST_FAULT_US, end / 3), draw.below(5));
            for (new, gone) in [(4, first), (5, (first + draw.between(1, 4)) % 5)] {
                self.faults.push((at + draw.below(50_000), Fault::Join { node: NodeId(new) }));
                self.faults.push((draw.between(end / 2, end), Fault::Remove { node: NodeId(gone + 1) }));
            }
        }
        if draw.permille(120) {
            let moment = one_of(draw, &[Moment::SentHeartbeat, Moment::SentHeartbeat, Moment::Acknowledged]);
            self.faults.push((end, Fault::Ambush { moment, blow: Blow::Sleep, for_us: LONG_PAUSE_US }));
            self.safety_phase_us += LONG_PAUSE_US + 3_000_000;
        }
    }

    fn tighten_limits(&mut self, draw: &mut Stream) {
        let limits = &mut self.limits;
        if draw.permille(300) {
            limits.requests_max = draw.between(2, 6) as usize;
            limits.requests_bytes_max = draw.between(100, 1_000) as usize;
        }
        if draw.permille(250) {
            (limits.log_keep_bytes, limits.log_flush_bytes) = (500, 1_000);
            limits.log_bytes_max = draw.between(3_000, 5_000) as usize;
            limits.uncommitted_bytes_max = draw.between(150, 600);
        }
        if draw.permille(400) {
            limits.append_bytes_max = draw.between(50, 1_000);
            limits.append_inflight_max = draw.between(2, 16) as usize;
            limits.apply_bytes_max = draw.between(200, 1_000);
            limits.snapshots_max = 1;
        }
        limits.append_bytes_max = limits.append_bytes_max.min(limits.uncommitted_bytes_max);
        if draw.permille(300) {
            limits.window_bytes_max = draw.between(100, 1_000) as usize;
        }
    }

    /// In so many runs of a thousand, up to so many faults of a kind, at any time and node.
    fn scatter(&mut self, draw: &mut Stream, permille: u64, most: u64, fault: impl Fn(&mut Stream, NodeId) -> Fault) {
        let count = if draw.permille(permille) { draw.between(1, most) } else { 0 };
        for _ in 0..count {
            let (at, node) = (draw.between(FIRST_FAULT_US, self.safety_phase_us), draw.between(1, self.nodes));
            self.faults.push((at, fault(draw, NodeId(node))));
        }
    }
}
