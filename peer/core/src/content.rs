//! How a content is named, and a part of it.

use std::fmt;

/// A BLAKE3 hash of a whole content: a file's or a manifest's.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Root(pub [u8; 32]);

impl Root {
    /// Computes the BLAKE3 root of `bytes`.
    pub fn of(bytes: &[u8]) -> Root {
        Root(*blake3::hash(bytes).as_bytes())
    }
}

impl TryFrom<&[u8]> for Root {
    type Error = std::array::TryFromSliceError;

    fn try_from(bytes: &[u8]) -> Result<Root, Self::Error> {
        bytes.try_into().map(Root)
    }
}

impl fmt::Display for Root {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Root {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0[..4].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// `count` groups from `first` on, of one file. Never empty.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupRange {
    /// The first group.
    pub first: u64,
    /// The number of groups, from `first` on.
    pub count: u32,
}

impl GroupRange {
    /// The first group behind it.
    pub fn end(&self) -> u64 {
        self.first + u64::from(self.count)
    }
}

impl fmt::Debug for GroupRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}..{})", self.first, self.end())
    }
}
