//! Cluster versions, which let different builds run together during a rolling upgrade.
//!
//! Every node reads what any node writes to the log or state, so a newer build must not use a new format while an older
//! build is running. The *cluster version*, a number in the replicated state, determines which formats are allowed.
//! Each build supports a range of versions, and the operator raises the number once all members support the next one:
//!
//! ```text
//!   builds support   1  1  1     1  1..2  1     1..2  1..2  1..2     1..2  1..2  1..2
//!   version          1           1              1                    2
//!                    ──────── rollback is possible ─────────►   raised: no rollback
//! ```
//!
//! * A log command changes the version, so all replicas switch at the same entry.
//! * A leader proposes no command from a later version (`Command::min_version`). Higher layers read the version from
//!   [`GroupStatus`](crate::GroupStatus) and follow the same rule for their data.
//! * The leader raises the version only if every member has recently reported that it supports the new one. Each
//!   message between nodes carries its sender's range.
//! * A node that encounters an unsupported version stops before applying anything written under it, so a suitable build
//!   can still use its state.
//! * A *message* of an unknown kind is dropped and logged. A new kind must therefore be optional, or be sent only from
//!   its version on.
//!
//! To add a format: raise `newest` in [`VersionRange::KNOWN`], gate the format on that version, and keep writing the
//! old one below it. Raise `oldest` when the old format's code is removed.

use rockpool_proto::ClusterVersion;
use std::fmt;

/// Cluster version 2, which added leases, row locks, the scrub, and garbage collection by the store.
pub const VERSION_2: ClusterVersion = ClusterVersion(2);

/// Cluster version 3, which added scheduled backups. An older leader would neither take them nor keep their changes.
pub const VERSION_3: ClusterVersion = ClusterVersion(3);

/// Cluster version 4, which added staged transactions, range drops, schema jobs and CA rotation.
pub const VERSION_4: ClusterVersion = ClusterVersion(4);

/// Cluster version 5, from which every node marks the pools that it changes for their coordinators, and the
/// commits of a log entry share one outcome record.
pub const VERSION_5: ClusterVersion = ClusterVersion(5);

/// Cluster version 6, which added SQL catalog entries that older nodes can't read, such as views.
pub const VERSION_6: ClusterVersion = ClusterVersion(6);

/// Cluster version 7, which added SQL objects that older nodes would ignore, such as privileges and triggers.
pub const VERSION_7: ClusterVersion = ClusterVersion(7);

/// Cluster version 8, which added safeguards that older nodes would not enforce, such as the expiry of SQL passwords.
#[doc(hidden)]
pub const VERSION_8: ClusterVersion = ClusterVersion(8);

/// The cluster versions that a build can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionRange {
    /// The oldest version in the range, inclusive.
    pub oldest: ClusterVersion,
    /// The newest version in the range, which a cluster bootstrapped by this build starts at.
    pub newest: ClusterVersion,
}

impl VersionRange {
    /// The versions that this build supports.
    pub const KNOWN: VersionRange = VersionRange { oldest: ClusterVersion(1), newest: VERSION_8 };

    /// Returns true if `version` is in the range.
    pub fn contains(&self, version: ClusterVersion) -> bool {
        (self.oldest..=self.newest).contains(&version)
    }

    /// Returns an error with advice for the operator if `version` is not in the range.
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

/// An error for a node whose build does not support the cluster's version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the cluster runs version {version}, and this node's program knows {known}: {}", self.operator_advice())]
pub struct UnknownVersion {
    /// The version that the cluster runs at.
    pub version: ClusterVersion,
    /// The versions that this node supports.
    pub known: VersionRange,
}

impl UnknownVersion {
    fn operator_advice(&self) -> &'static str {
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
    fn unsupported_version_error_advises_upgrade_or_downgrade() {
        let known = VersionRange { oldest: ClusterVersion(2), newest: ClusterVersion(3) };
        assert_eq!((known.check(ClusterVersion(2)), known.check(ClusterVersion(3))), (Ok(()), Ok(())));
        let told = |version| known.check(ClusterVersion(version)).unwrap_err().to_string();
        assert!(told(4).ends_with("knows versions 2 to 3: start it with a later release"), "{}", told(4));
        assert!(told(1).contains("start it with an earlier release"), "{}", told(1));
    }
}
