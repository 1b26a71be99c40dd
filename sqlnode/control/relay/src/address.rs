//! Relayed addresses. They lie in the reserved range 240.0.0.0/8, so a packet sent straight to one reaches nobody.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use rockpool_proto::NodeId;

const PREFIX: u32 = 240 << 24;
const NODE_MASK: u32 = 0x00ff_ffff;

/// Names an allocation throughout the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RelayedAddress {
    pub node: NodeId,
    pub port: u16,
}

impl RelayedAddress {
    /// Returns `None` for any real address.
    pub fn from_socket(address: SocketAddr) -> Option<Self> {
        let IpAddr::V4(ip) = address.ip() else { return None };
        let node = NodeId((ip.to_bits() & NODE_MASK).into());
        (ip.to_bits() & !NODE_MASK == PREFIX).then_some(Self { node, port: address.port() })
    }

    pub fn to_socket(self) -> SocketAddr {
        (Ipv4Addr::from_bits(PREFIX | self.node.0 as u32 & NODE_MASK), self.port).into()
    }

    pub fn from_wire(number: u64) -> Self {
        Self { node: NodeId(number >> 16), port: number as u16 }
    }

    pub fn to_wire(self) -> u64 {
        self.node.0 << 16 | u64::from(self.port)
    }
}
