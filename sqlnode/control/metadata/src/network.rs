//! Groups client addresses into the networks that per-address limits count.

use std::net::IpAddr;

/// The unit of per-address limits: an IPv4 address, or an IPv6 /64, since one household or attacker gets a whole /64.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Network(IpAddr);

impl Network {
    /// Returns the network of a client's address. IPv4-mapped addresses, which a listener on `[::]` sees, are converted
    /// to IPv4 first, because they all share one /64.
    pub fn of(address: IpAddr) -> Self {
        Self(match address.to_canonical() {
            IpAddr::V6(address) => IpAddr::V6((u128::from(address) >> 64 << 64).into()),
            address => address,
        })
    }

    /// Returns the enclosing IPv4 /16 or IPv6 /48: the most that one customer of an ISP can hold.
    pub fn enclosing(self) -> IpAddr {
        match self.0 {
            IpAddr::V4(address) => IpAddr::V4((u32::from(address) >> 16 << 16).into()),
            IpAddr::V6(address) => IpAddr::V6((u128::from(address) >> 80 << 80).into()),
        }
    }
}

impl std::fmt::Display for Network {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            IpAddr::V4(address) => write!(f, "{address}"),
            IpAddr::V6(network) => write!(f, "{network}/64"),
        }
    }
}
