//! The rules that bound what the log stores: quotas by size, and retention by age.

use rockpool_proto::limits;

use crate::entry::OrderKey;
use crate::roster::Retention;

/// About 90,000 photos with thumbnails, or two million short messages.
const ARCHIVE_BYTES_MAX: u64 = 2 << 30;

/// The storage quotas for one device's entries and for one account's.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogQuota {
    pub(crate) device_bytes: u64,
    pub(crate) account_bytes: u64,
    /// An account's archived entries stay while all its entries together are within this size.
    pub(crate) archive_bytes: u64,
}

impl Default for LogQuota {
    fn default() -> LogQuota {
        LogQuota {
            device_bytes: limits::LOG_BYTES_PER_DEVICE_MAX,
            account_bytes: limits::LOG_BYTES_PER_ACCOUNT_MAX,
            archive_bytes: ARCHIVE_BYTES_MAX,
        }
    }
}

/// The sizes from which a chain is treated as long.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Thresholds {
    /// Our own checkpoints keep less than this.
    pub(super) own_bytes: u64,
    /// A chain that lacks fewer entries catches up in a moment.
    pub(super) far_behind: u64,
    /// The newest entries that are shown of a chain that is far behind.
    pub(super) recent_entries: u64,
}

impl Thresholds {
    pub(super) const USUAL: Thresholds =
        Thresholds { own_bytes: limits::LOG_BYTES_PER_DEVICE_MAX, far_behind: 1_024, recent_entries: 64 };
    pub(crate) const LOW: Thresholds = Thresholds { own_bytes: 12_000, far_behind: 8, recent_entries: 4 };
}

/// Whether a retention rule was set by the pool or by this device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RetentionScope {
    Pool,
    Device,
}

/// What a second source of time says against this device's clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClockDoubt {
    /// Nothing that is due after this time expires.
    pub(crate) expiry_limit_ms: Option<u64>,
    /// What is due after that limit, but by this time, is hidden.
    pub(crate) hides_until_ms: u64,
    /// The time to date our entries with while a retention rule applies, or others might delete them at once.
    pub(crate) true_ms: Option<u64>,
    /// The time to date them with in any case, since the cluster and a neighbour agree on it.
    pub(crate) agreed_ms: Option<u64>,
    /// The time to date and sort entries by, if the cluster and a device both show this clock to be slow; otherwise 0.
    pub(crate) earliest_ms: u64,
    /// The cluster's time, if it has told it since the pool was opened.
    pub(crate) cluster_ms: Option<u64>,
    pub(crate) has_ledger: bool,
}

/// A retention rule, and its progress through the log.
#[derive(Clone, Copy, Debug)]
pub(super) struct RetentionSweep {
    pub(super) rule: Retention,
    /// The position in the log's order up to which entries have been checked for expiry. An entry that arrives later
    /// but sorts before it is checked on arrival.
    pub(super) done: OrderKey,
}
