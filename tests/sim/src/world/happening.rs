//! What can be on the world's calendar.

use super::readers;
use crate::plan::Fault;
use bytes::Bytes;
use rockpool_engine::{ApplyTask, Class, GroupId, Input, NodeId, RequestId};
use rockpool_stores::{PendingFlush, PendingSync};

/// Something that will happen. Those that carry a `life` are dropped when the node has been started anew since.
pub(crate) enum Happening {
    Arrive {
        to: NodeId,
        from: NodeId,
        class: Class,
        bytes: Bytes,
    },
    Wake {
        node: NodeId,
        life: u64,
    },
    Turn {
        node: NodeId,
        life: u64,
    },
    Request {
        node: NodeId,
        life: u64,
        input: Input,
    },
    Synced {
        node: NodeId,
        life: u64,
        seq: u64,
        pending: Option<PendingSync>,
    },
    Apply {
        node: NodeId,
        life: u64,
        task: ApplyTask,
    },
    FlushBegin {
        group: GroupId,
        node: NodeId,
        life: u64,
    },
    FlushEnd {
        group: GroupId,
        node: NodeId,
        life: u64,
        pending: PendingFlush,
    },
    Start {
        node: NodeId,
    },
    Resume {
        node: NodeId,
    },
    Fault(Fault),
    Mend {
        number: u64,
    },
    Client {
        client: usize,
        step: u64,
    },
    Impatience {
        client: usize,
        step: u64,
    },
    /// An operator wants a node in the cluster.
    Enlist {
        node: NodeId,
    },
    /// An operator wants a node out of it.
    Dismiss {
        node: NodeId,
    },
    /// The deadline of a node's reconciler.
    Reconcile {
        node: NodeId,
        life: u64,
    },
    /// Nobody has told a node whether it was removed.
    NoAnswer {
        node: NodeId,
        life: u64,
        question: RequestId,
    },
    Upgrade,
    /// Somebody asks a node for a read timestamp.
    Read {
        node: NodeId,
    },
    /// The next read of a lull.
    Lull,
    LateRead {
        node: NodeId,
        life: u64,
        reader: Box<readers::Reader>,
    },
}

impl Happening {
    /// Whose process takes part in it.
    pub(super) fn process(&self) -> Option<NodeId> {
        match self {
            Happening::Arrive { to: node, .. }
            | Happening::Wake { node, .. }
            | Happening::Turn { node, .. }
            | Happening::Request { node, .. }
            | Happening::Synced { node, .. }
            | Happening::Apply { node, .. }
            | Happening::FlushBegin { node, .. }
            | Happening::FlushEnd { node, .. }
            | Happening::Read { node }
            | Happening::LateRead { node, .. }
            | Happening::Reconcile { node, .. }
            | Happening::NoAnswer { node, .. } => Some(*node),
            Happening::Start { .. }
            | Happening::Resume { .. }
            | Happening::Fault(_)
            | Happening::Mend { .. }
            | Happening::Client { .. }
            | Happening::Impatience { .. }
            | Happening::Enlist { .. }
            | Happening::Dismiss { .. }
            | Happening::Lull
            | Happening::Upgrade => None,
        }
    }
}
