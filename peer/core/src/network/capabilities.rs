//! Protocol version and feature negotiation in the link handshake.
//!
//! ```text
//!   ann supports 5 {a, b}      bob supports 4 {b, c}      on their link: 4 {b}
//! ```
//!
//! Each side sends its newest version and all its features, and both compute the same result. A new capability gets a
//! bit in [`Features`] and is used only if the other side has that bit too; whatever is part of a version is used
//! unconditionally. So old and new devices interoperate, and an old device never receives anything it does not
//! understand.

use std::fmt;

/// The newest peer protocol version that this build supports.
pub(crate) const PROTOCOL_VERSION_MAX: u32 = 3;
/// The oldest peer protocol version that this build supports.
pub(crate) const PROTOCOL_VERSION_MIN: u32 = 3;

/// A bit set of optional protocol features. `Capabilities::negotiate` masks out unknown bits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Features(pub u64);

impl Features {
    /// The device forwards routed packets.
    pub(crate) const ROUTED_PACKETS: Features = Features(1);
    /// The device receives and forwards broadcasts.
    pub(crate) const LIVE_BROADCASTS: Features = Features(2);
    /// The device reads and forwards format-1 entries.
    pub(crate) const FORMAT_1_ENTRIES: Features = Features(4);
    /// The device understands the frames of swarms and relays.
    pub(crate) const SHARED_RANGES: Features = Features(16);
    /// The device reads `FileTimes` and `DownloadDone` frames.
    pub(crate) const FILE_DETAILS: Features = Features(1 << 8);
    /// The device accepts extra connections for file data, and confirms MARK frames.
    pub(crate) const EXTRA_CONNECTIONS: Features = Features(1 << 12);
    /// The device sends and carries delivery receipts, and reads `Typing` frames.
    pub(crate) const RECEIPTS: Features = Features(1 << 9);
    /// The device reads `Reach` frames, and forwards entries around missing links.
    pub(crate) const DETOURS: Features = Features(1 << 13);
    /// The device keeps its path during an ICE restart, and takes the restart's signals over the link itself.
    pub(crate) const RESTARTS_OVER_LINK: Features = Features(1 << 16);
    /// The device reads `ReadPositions` frames.
    pub(crate) const READ_POSITIONS: Features = Features(1 << 17);
    /// The device sends a receipt for a file offer.
    pub(crate) const OFFER_RECEIPTS: Features = Features(1 << 18);
    /// The features that this build supports.
    pub(crate) const SUPPORTED: Features = Features(
        Features::ROUTED_PACKETS.0
            | Features::LIVE_BROADCASTS.0
            | Features::FORMAT_1_ENTRIES.0
            | Features::EXTRA_CONNECTIONS.0
            | Features::SHARED_RANGES.0
            | Features::RECEIPTS.0
            | Features::RESTARTS_OVER_LINK.0
            | Features::DETOURS.0
            | Features::OFFER_RECEIPTS.0
            | Features::READ_POSITIONS.0
            | Features::FILE_DETAILS.0,
    );

    pub(crate) fn contains(self, feature: Features) -> bool {
        self.0 & feature.0 != 0
    }
}

impl fmt::Debug for Features {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#b}", self.0)
    }
}

/// A protocol version and feature set: either one side's, or the negotiated result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    pub version: u32,
    /// Optional features on top of the protocol version.
    pub features: Features,
}

impl Capabilities {
    /// The version and features that this build supports.
    pub(crate) const SUPPORTED: Capabilities =
        Capabilities { version: PROTOCOL_VERSION_MAX, features: Features::SUPPORTED };

    /// Returns the lower version and the common features, or `None` if that version is too old for this build.
    pub(crate) fn negotiate(self, theirs: Capabilities) -> Option<Capabilities> {
        let version = self.version.min(theirs.version);
        let features = Features(self.features.0 & theirs.features.0);
        (version >= PROTOCOL_VERSION_MIN).then_some(Capabilities { version, features })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_sides_negotiate_the_same_capabilities() {
        let (one, other) = (
            Capabilities { version: PROTOCOL_VERSION_MAX + 2, features: Features(0b0110) },
            Capabilities { version: PROTOCOL_VERSION_MAX + 1, features: Features(0b1011) },
        );
        let agreed = Capabilities { version: PROTOCOL_VERSION_MAX + 1, features: Features(0b0010) };
        assert_eq!((one.negotiate(other), other.negotiate(one)), (Some(agreed), Some(agreed)));
        assert_eq!(
            Capabilities::SUPPORTED.negotiate(Capabilities { features: Features(u64::MAX), ..one }),
            Some(Capabilities::SUPPORTED)
        );
        assert_eq!(Capabilities::SUPPORTED.negotiate(Capabilities { version: PROTOCOL_VERSION_MIN - 1, ..one }), None);
    }
}
