//! Lasting conditions that limit an open pool, as its status shows them.

use serde::{Deserialize, Serialize};

use super::WarningView;

/// Why a pool waits or cannot be written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct PoolProblem {
    pub kind: ProblemKind,
    /// Whether messages can be written.
    pub can_write: bool,
    /// What happened, and what to do.
    pub reason: WarningView,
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
    /// A problem of a later release.
    #[serde(other)]
    Unknown,
}
