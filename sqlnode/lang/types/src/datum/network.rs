//! The types `inet` and `cidr`. A value is a [`Value::Bytea`] whose bytes sort like the address.
//!
//! ```text
//!   network := family(4 or 6) the network's bits, as in `bits`  prefix length  address
//! ```

use std::net::{Ipv4Addr, Ipv6Addr};

use super::{Type, Value, bits};
use crate::error::{Result, SqlError, SqlState};

/// An IPv4 or IPv6 address with the length of its network prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Network {
    /// The number of bits in the address: 32 or 128.
    pub(crate) width: u8,
    pub(crate) prefix: u8,
    pub(crate) address: u128,
}

impl Network {
    pub(super) fn from_octets(octets: &[u8], prefix: u8) -> Network {
        let width = if octets.len() == 16 { 128 } else { 32 };
        Network {
            width,
            prefix: prefix.min(width),
            address: octets.iter().fold(0, |all, it| all << 8 | u128::from(*it)),
        }
    }

    pub(crate) fn of(value: &Value) -> Network {
        let bytes = if let Value::Bytea(bytes) = value { &bytes[..] } else { &[] };
        let (head, octets) = bytes.split_at(bytes.len().saturating_sub(if bytes.first() == Some(&6) { 16 } else { 4 }));
        Network::from_octets(octets, head.last().copied().unwrap_or_default())
    }

    pub(crate) fn to_value(self) -> Value {
        let (mut bytes, octets) = (vec![self.family()], self.octets());
        bits::write_sortable(&bits::unpack(&octets).take(self.prefix.into()).collect::<Vec<_>>(), &mut bytes);
        bytes.push(self.prefix);
        bytes.extend(octets);
        Value::Bytea(bytes.into())
    }

    pub(crate) fn family(self) -> u8 {
        if self.width == 32 { 4 } else { 6 }
    }

    pub(super) fn octets(self) -> Vec<u8> {
        self.address.to_be_bytes()[usize::from(128 - self.width) / 8..].to_vec()
    }

    /// Returns the address in which all bits are set.
    pub(crate) fn all_ones(self) -> u128 {
        u128::MAX >> (128 - self.width)
    }

    pub(crate) fn host_mask(self) -> u128 {
        self.all_ones().checked_shr(self.prefix.into()).unwrap_or(0)
    }

    pub(crate) fn without_host(self) -> Network {
        Network { address: self.address & !self.host_mask(), ..self }
    }

    /// Returns whether `other` is this network or lies within it.
    pub(crate) fn contains(self, other: Network) -> bool {
        other.prefix >= self.prefix
            && other.width == self.width
            && Network { prefix: self.prefix, ..other }.without_host() == self.without_host()
    }

    /// Formats the address alone.
    pub(crate) fn host(self) -> String {
        let low = Ipv4Addr::from(self.address as u32);
        match (self.width, self.address) {
            (32, _) => low.to_string(),
            (_, 0x1_0000..=0xffff_ffff) => format!("::{low}"),
            (_, address) => Ipv6Addr::from(address).to_string(),
        }
    }

    pub(crate) fn with_prefix(self) -> String {
        format!("{}/{}", self.host(), self.prefix)
    }

    /// Formats a value. An `inet` that is a single host has no prefix length.
    pub(crate) fn print(self, ty: &Type) -> String {
        if *ty == Type::Inet && self.prefix == self.width { self.host() } else { self.with_prefix() }
    }

    pub(super) fn parse(text: &str, ty: &Type) -> Result<Network> {
        let invalid = |message: String| SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message);
        let network = parse_parts(text, *ty == Type::Cidr)
            .ok_or_else(|| invalid(format!("invalid input syntax for type {ty}: \"{text:.100}\"")))?;
        if *ty == Type::Cidr && network != network.without_host() {
            return Err(
                invalid(format!("invalid cidr value: \"{text}\"")).with_detail("Value has bits set to right of mask.")
            );
        }
        Ok(network)
    }
}

fn parse_byte(digits: &str) -> Option<u8> {
    digits.parse().ok().filter(|_| !digits.starts_with('+'))
}

fn parse_parts(text: &str, is_cidr: bool) -> Option<Network> {
    let (address, prefix) = match text.split_once('/') {
        Some((address, prefix)) => (address, Some(parse_byte(prefix)?)),
        None => (text, None),
    };
    if address.contains(':') {
        let prefix = Some(prefix.unwrap_or(128)).filter(|prefix| *prefix <= 128)?;
        return Some(Network { width: 128, prefix, address: address.parse::<Ipv6Addr>().ok()?.into() });
    }
    let mut octets: Vec<u8> = address.splitn(4, '.').map(parse_byte).collect::<Option<_>>()?;
    let written = 8 * octets.len() as u8;
    let prefix = match (prefix, is_cidr, octets.as_slice()) {
        (Some(prefix), ..) if prefix <= 32 && (is_cidr || prefix < written + 8) => prefix,
        (None, false, [_, _, _, _]) => 32,
        // A network without a length has that of its address class, or more if more octets are written.
        (None, true, [224]) => 4,
        (None, true, [240..=255, ..]) => 32,
        (None, true, [192..224, ..]) => written.max(24),
        (None, true, [128..192, ..]) => written.max(16),
        (None, true, _) => written,
        _ => return None,
    };
    octets.resize(4, 0);
    Some(Network::from_octets(&octets, prefix))
}
