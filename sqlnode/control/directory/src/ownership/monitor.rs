//! Heartbeat-based failure detection for other lease owners.

use std::collections::BTreeMap;

use rockpool_base::Time;
use rockpool_proto::NodeId;

use super::{HEARTBEAT_TIMEOUT, Heartbeat};

/// The reason that connecting to a coordinator on another node failed. Unless the process is known to have exited, only
/// the heartbeat shows whether the node is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectFailure {
    /// The node does not own the coordinator, or no longer does.
    NotOwner,
    /// The node does not respond.
    Silent,
    /// The node's process has exited and will send no more heartbeats.
    Gone,
}

/// The last observed heartbeat of each other node, and the local time at which that value was first seen.
#[derive(Debug, Default)]
pub struct HeartbeatMonitor {
    seen: BTreeMap<NodeId, (Heartbeat, Time)>,
}

impl HeartbeatMonitor {
    /// Records a heartbeat. Called before contacting its owner, so that the timeout runs during the attempt.
    pub fn see(&mut self, now: Time, heartbeat: Heartbeat) {
        let (seen, since) = self.seen.entry(heartbeat.owner.node).or_insert((heartbeat, now));
        if *seen != heartbeat {
            (*seen, *since) = (heartbeat, now);
        }
    }

    /// Returns whether an owner must be presumed dead after a failed attempt to connect to it.
    pub fn is_gone(&mut self, now: Time, heartbeat: Heartbeat, failure: ConnectFailure) -> bool {
        self.see(now, heartbeat);
        let unchanged_since = self.seen.get(&heartbeat.owner.node).map_or(now, |(_, since)| *since);
        failure == ConnectFailure::Gone || now.since(unchanged_since) >= HEARTBEAT_TIMEOUT
    }
}
