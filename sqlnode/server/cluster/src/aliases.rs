//! Former names of public items, retained so that code written against earlier releases still compiles.

use std::collections::BTreeMap;

use rockpool_proto::NodeId;

use crate::cluster::MemberTable;
use crate::error::StartError;
use crate::identity::Authority;

impl Authority {
    #[doc(hidden)]
    pub fn nobody_secret(&self) -> [u8; 32] {
        self.decoy_secret()
    }
}

impl MemberTable {
    #[doc(hidden)]
    pub fn hear(
        &self,
        node: NodeId,
        grpc: Option<&str>,
        votes: bool,
        update_peers: impl FnOnce(&BTreeMap<NodeId, String>) -> Result<(), StartError>,
    ) -> Result<(), StartError> {
        self.set_announced_address(node, grpc, votes, update_peers)
    }
}
