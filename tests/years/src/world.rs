//! What a history needs from its surroundings, which are simulated or real.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use rockpool_device::api::queries::{Answer, Query};
use rockpool_device::api::{ApiError, Reply};
use serde_json::Value;

/// A device, numbered in order of creation.
pub(crate) type Device = usize;
/// A position in [`NAMES`]. The first person owns the pool.
pub(crate) type Person = usize;

pub(crate) const NAMES: [&str; 8] = ["ann", "bob", "cyd", "dan", "eve", "fay", "gus", "hal"];
pub(crate) const DAY_MS: u64 = 86_400_000;
/// The pool's retention period, while it has one.
pub(crate) const KEEP_DAYS: u64 = 90;

/// A change that goes through the cluster, and needs no open pool.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    /// Creates an account with its first device, and for the owner the pool.
    SignUp(Person, Device),
    /// Adds a device to an account, by another of its devices or else by the recovery key.
    AddDevice {
        person: Person,
        new: Device,
        sponsor: Option<Device>,
    },
    Join {
        inviter: Device,
        device: Device,
    },
    Revoke {
        by: Device,
        device: Device,
    },
    Leave(Device),
    Remove {
        by: Device,
        person: Person,
    },
    Mailbox {
        by: Device,
        on: bool,
    },
    MailboxFiles {
        by: Device,
        on: bool,
    },
    Relay {
        by: Device,
        on: bool,
    },
    Retention {
        by: Device,
        on: bool,
    },
    Delete(Person),
    Suspend(Person, bool),
}

/// A fault of one device, or of the cluster. A full disk lasts until the pool is closed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    Clock {
        ahead_ms: i64,
    },
    FullHome,
    FullDownloads,
    /// From their next opening on, all devices treat a few dozen entries as a long history.
    LowThresholds,
    /// The most bytes of parcels that the cluster holds.
    MailboxQuota(u64),
    /// Every part that the cluster holds now is damaged.
    DamagedParts,
}

pub(crate) trait World {
    /// Returns whether the cluster has made the change.
    fn change(&mut self, change: Change) -> Result<bool>;
    fn set_cluster(&mut self, is_up: bool) -> Result<()>;
    /// Returns whether this world has such faults.
    fn inject(&mut self, device: Device, fault: Fault) -> bool;

    /// Opens the pool on a device, unless that is refused.
    fn open(&mut self, device: Device) -> Result<()>;
    fn is_open(&mut self, device: Device) -> bool;
    fn close(&mut self, device: Device, crashes: bool) -> Result<()>;
    /// Makes a request of the local API. `None` means that no answer came, and it may yet take effect.
    fn request(&mut self, device: Device, request: &Value) -> Result<Option<Result<Reply, ApiError>>>;
    /// Makes a query of the local API.
    fn query(&mut self, device: Device, query: &Query) -> Result<Answer>;

    fn back_up(&mut self, device: Device) -> Result<()>;
    /// Replaces a closed device's home with its last backup.
    fn restore(&mut self, device: Device) -> Result<()>;

    fn wait(&mut self, time: Duration) -> Result<()>;
    /// Lets days pass while no pool is open. A real world cannot.
    fn skip_days(&mut self, days: u64);
    fn now_ms(&self) -> u64;
}

/// Returns the folder with a device's `home`, the files that it sends (`out`), and those that it gets (`got`, `inbox`).
pub(crate) fn folder_of(root: &Path, device: Device) -> PathBuf {
    root.join(format!("d{device}"))
}
