//! The cluster's version: how nodes of different builds run beside each other.
//!
//! What one node writes into the log or the state, all others read. So a later build may not write what an earlier one can't
//! read while there is one. What it may write is named by the *cluster's version*, a number in the replicated state. Each
//! build knows a range of them; an operator raises the number once all members know the next one:
//!
//! ```text
//!   builds know      1  1  1     1  1..2  1     1..2  1..2  1..2     1..2  1..2  1..2
//!   version          1           1              1                    2
//!                    ──────── there and back again ─────────►  raised: no way back
//! ```
//!
//! * The number is changed by a command in the log, so every replica knows at which entry it changed.
//! * A leader proposes no command that came with a later version (`Command::since`). Layers above read the version in
//!   [`GroupStatus`](crate::GroupStatus) and keep to the same rule in what they store.
//! * The leader raises it only when every member was heard of lately and knows the new one: each message between nodes
//!   names what its sender knows.
//! * A node that meets a version that it does not know stops before it applies anything written under it, and its state
//!   stays good for the right build.
//! * A *message* of a kind that the receiver does not know is dropped and noticed, so a new kind may only be one that the
//!   sender can do without, or one that it sends from its version on.
//!
//! To write something new: raise [`VersionRange::KNOWN`]'s `newest`, give the new thing that number, and go on writing the old
//! form below it. `oldest` moves up when the old form's code goes.

use rockpool_proto::ClusterVersion;
use std::fmt;

/// Brought leases, row locks, the scrub, and the collection of old versions by the store itself.
pub const VERSION_2: ClusterVersion = ClusterVersion(2);

/// The cluster versions that a build can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionRange {
    /// The oldest version in the range, inclusive.
    pub oldest: ClusterVersion,
    /// The latest: that of a cluster which this build founds.
    pub newest: ClusterVersion,
}

impl VersionRange {
    /// What this build knows.
    pub const KNOWN: VersionRange = VersionRange { oldest: ClusterVersion(1), newest: VERSION_2 };

    /// Whether a node that knows these can run in a cluster of that version.
    pub fn contains(&self, version: ClusterVersion) -> bool {
        (self.oldest..=self.newest).contains(&version)
    }

    /// Refuses, with a sentence for the operator, a version that is not in the range.
    pub fn check(&self, version: ClusterVersion) -> Result<(), UnknownVersion> {
        if self.contains(version) { Ok(()) } else { Err(UnknownVersion { version, known: *self }) }
    }
}

impl fmt::Display for VersionRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.oldest == self.newest {
            write!(f, "only version {}", self.newest)
        } else {
            write!(f, "versions {} to {}", self.oldest, self.newest)
        }
    }
}

/// A node can't run in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the cluster runs version {version}, and this node's program knows {known}: {}", self.remedy())]
pub struct UnknownVersion {
    /// The version that the cluster runs at.
    pub version: ClusterVersion,
    /// The versions that this node supports.
    pub known: VersionRange,
}

impl UnknownVersion {
    fn remedy(&self) -> &'static str {
        if self.version > self.known.newest {
            "start it with a later release"
        } else {
            "start it with an earlier release, and upgrade the cluster before you go on to this one"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_out_of_range_is_told_which_way_to_go() {
        let known = VersionRange { oldest: ClusterVersion(2), newest: ClusterVersion(3) };
        assert_eq!((known.check(ClusterVersion(2)), known.check(ClusterVersion(3))), (Ok(()), Ok(())));
        let told = |version| known.check(ClusterVersion(version)).unwrap_err().to_string();
        assert!(told(4).ends_with("knows versions 2 to 3: start it with a later release"), "{}", told(4));
        assert!(told(1).contains("start it with an earlier release"), "{}", told(1));
    }
}
