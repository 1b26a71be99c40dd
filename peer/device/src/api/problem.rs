//! Lasting conditions that limit an open pool, as its status shows them.

use serde::{Deserialize, Serialize};

use super::{DeviceView, StatusView, WarningView};

/// Why a pool waits, cannot be written, or lacks links.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct PoolProblem {
    pub kind: ProblemKind,
    /// Whether messages can be written.
    pub can_write: bool,
    /// What happened, and what to do.
    pub reason: WarningView,
    /// The present devices to which no link can be made, whatever the `kind`.
    #[doc(hidden)]
    #[serde(default)]
    pub unreachable: Vec<UnreachableDevice>,
}

/// The kinds of [`PoolProblem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ProblemKind {
    /// The cluster has signed conflicting changes of the pool's members.
    Forked,
    /// The cluster was restored from a backup, and accepts no change of the members until more devices have returned.
    Recovering,
    /// The cluster was restored from a backup that does not have this device.
    UnknownDevice,
    /// The cluster omits a change that it has signed.
    Withheld,
    /// This device has no key of the pool yet, and cannot reach the cluster.
    NoKey,
    /// No link can be made to the cluster, or to some present devices.
    #[doc(hidden)]
    Unreachable,
    /// A problem of a later release.
    #[serde(other)]
    Unknown,
}

/// A present device to which no link can be made.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct UnreachableDevice {
    #[serde(flatten)]
    pub device: DeviceView,
    pub obstacle: Obstacle,
    /// The device that passes messages on, if one is linked to both.
    pub through: Option<DeviceView>,
    /// Whether messages go through the pool's mailbox instead.
    pub by_mailbox: bool,
}

/// Why no link can be made to a device.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum Obstacle {
    NoCluster,
    /// The pool's ledger lacks one of the two devices.
    NotAdmitted,
    /// The device has sent neither an offer nor an answer.
    NoAnswer,
    /// There is neither a STUN server nor a relay.
    NoServers,
    NoRelay,
    RelayRefused,
    /// Every path has failed, including those through a relay.
    #[serde(other)]
    NoPath,
}

impl Obstacle {
    /// Returns the cause and the remedy, for a terminal.
    pub fn explain(self) -> (&'static str, &'static str) {
        let ask_operator = "Ask the operator to run rockpool-node setup, or to start the node with --relay on";
        match self {
            Obstacle::NoCluster => ("the cluster, which sets links up, is unreachable", "Wait until it is back"),
            Obstacle::NotAdmitted => (
                "the pool has not admitted one of the two devices",
                "After a restore of the server, new devices wait until the pool resumes",
            ),
            Obstacle::NoAnswer => {
                ("it does not answer", "It may be asleep or have lost its network: ask them to open the pool again")
            }
            Obstacle::NoServers => ("no direct path works, and the cluster offers no STUN or relay", ask_operator),
            Obstacle::NoRelay => ("no direct path works, and the cluster offers no relay", ask_operator),
            Obstacle::RelayRefused => (
                "no direct path works, and this pool refuses relay servers",
                "Try another network, or ask an owner to run: rockpool pool settings POOL --relay on",
            ),
            Obstacle::NoPath => (
                "neither a direct path nor the relay works",
                "Try another network, or run rockpool doctor on both devices",
            ),
        }
    }
}

impl UnreachableDevice {
    /// Says who cannot be reached, why, and what becomes of messages.
    pub fn describe(&self) -> String {
        let name = |it: &DeviceView| format!("{} ({})", it.author, it.device);
        let outlook = match &self.through {
            Some(member) => format!("Messages go through {}", name(member)),
            None if self.by_mailbox => "Messages go through the mailbox, and files only if it holds files".to_owned(),
            None => "Messages and files may not arrive".to_owned(),
        };
        format!("can't reach {}: {}. {outlook}", name(&self.device), self.obstacle.explain().0)
    }
}

impl StatusView {
    #[doc(hidden)]
    pub fn unreachable(&self) -> &[UnreachableDevice] {
        self.problem.as_ref().map_or(&[], |problem| &problem.unreachable)
    }

    /// Returns why the latest attempt to connect this pool to the cluster failed.
    #[doc(hidden)]
    pub fn cluster_failure(&self) -> Option<&str> {
        let problem = self.problem.as_ref().filter(|it| it.kind == ProblemKind::Unreachable && !self.cluster_connected);
        Some(&problem?.reason.text)
    }
}
