//! Where the library asks for snapshots.
//!
//! It wants an answer at once, and the store may not be read here. So it is told "not now", the wish is noted, a task takes a
//! view, and with that on the desk the library is made to ask again.

use super::convert;
use crate::state::SnapshotSource;
use ::raft::prelude::Snapshot;
use rockpool_proto::NodeId;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// How far a follower's snapshot is.
enum Stage {
    Wanted,
    /// A task takes the view.
    Ordered,
    Offered(SnapshotSource),
    /// The library has taken it; its announcement is in the next ready.
    Announced(SnapshotSource),
    Sending,
}

/// Snapshots by follower. The library asks through `&self`, hence the cell.
pub(super) struct SnapshotDesk {
    snapshots_max: usize,
    stages: RefCell<BTreeMap<u64, Stage>>,
}

impl SnapshotDesk {
    pub(super) fn new(snapshots_max: usize) -> Self {
        SnapshotDesk { snapshots_max, stages: RefCell::default() }
    }

    /// The library asks.
    pub(super) fn prepare(&self, request_index: u64, to: u64) -> Option<Snapshot> {
        let mut stages = self.stages.borrow_mut();
        match stages.get(&to) {
            // Whoever does not find itself among the members of a snapshot can't take it: a change is still to be applied.
            Some(Stage::Offered(source))
                if source.meta.membership.contains(NodeId(to)) && source.meta.applied_index.0 >= request_index =>
            {
                let mut snapshot = Snapshot::default();
                let metadata = snapshot.mut_metadata();
                metadata.index = source.meta.applied_index.0;
                metadata.term = source.meta.applied_term.0;
                metadata.set_conf_state(convert::conf_state(&source.meta.membership));
                let announced = Stage::Announced(source.clone());
                stages.insert(to, announced);
                Some(snapshot)
            }
            None if stages.len() < self.snapshots_max => {
                stages.insert(to, Stage::Wanted);
                None
            }
            _ => None,
        }
    }

    /// A follower that a view is to be taken for.
    pub(super) fn next_wanted(&self) -> Option<u64> {
        let mut stages = self.stages.borrow_mut();
        let (to, stage) = stages.iter_mut().find(|(_, stage)| matches!(stage, Stage::Wanted))?;
        *stage = Stage::Ordered;
        Some(*to)
    }

    /// The view is here.
    pub(super) fn offer(&self, to: u64, source: SnapshotSource) {
        self.stages.borrow_mut().insert(to, Stage::Offered(source));
    }

    /// What the library has not taken by now would only grow old.
    pub(super) fn withdraw(&self, to: u64) {
        self.stages.borrow_mut().retain(|node, stage| *node != to || matches!(stage, Stage::Announced(_)));
    }

    /// The state announced to a follower, which is now being sent.
    pub(super) fn take(&self, to: u64) -> Option<SnapshotSource> {
        let mut stages = self.stages.borrow_mut();
        let Stage::Announced(source) = stages.remove(&to)? else { return None };
        stages.insert(to, Stage::Sending);
        Some(source)
    }

    /// A stream has ended.
    pub(super) fn finished(&self, to: u64) {
        self.stages.borrow_mut().remove(&to);
    }
}
