//! Membership change requests.

use rockpool_proto::NodeId;
use std::fmt;

/// A request to add a node to a group or remove it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    /// Adds a node as a learner, which is promoted to voter once it has caught up, unless there are five voters.
    Add(NodeId),
    /// Removes a node, voter or learner.
    Remove(NodeId),
}

impl fmt::Display for MembershipChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MembershipChange::Add(node) => write!(f, "add {node}"),
            MembershipChange::Remove(node) => write!(f, "remove {node}"),
        }
    }
}
