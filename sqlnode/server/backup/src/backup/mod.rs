//! Backup and restore: writes the store's keys and values to files, and creates a new cluster from them.
//!
//! ```text
//!   storage       a folder or an S3 bucket                encryption      age keys and files
//!   records       encoding of keys and values             manifest        a full backup's files, with checksums
//!   keys          the CA and root's password              archive         writes, reads and verifies a full backup
//!   incremental   files of committed changes              inventory       a destination's backups, and retention
//!   service       the node's gRPC service                 take            the command's end of the stream
//!   local         a backup from a data folder alone       losses          names the tables that could not be read
//!   schedule      backups that the leader takes           history         the backups that a node has made
//!   restore       creates a new data folder               restore_point   finds the files for a point in time
//!   load          commits them to the new store           reset           clears what a new cluster must not inherit
//!   status        asks a node about the schedule          marker          tests that nodes share a destination
//!   external      a stateless node's answer: the database's own tools take the backups
//! ```
//!
//! The formats and their reasons: `docs/decisions/0020-backup.md` and `docs/decisions/0033-continuous-backup.md`.

mod archive;
mod batches;
mod encryption;
mod error;
mod external;
mod history;
mod incremental;
mod inventory;
mod keys;
mod load;
mod local;
mod losses;
mod manifest;
mod marker;
mod records;
mod reset;
mod restore;
mod restore_point;
mod schedule;
mod service;
mod status;
mod storage;
mod take;
mod time;

pub use archive::{Archive, BackupTarget, read_manifest};
pub use encryption::{Identities, Recipients, generate_key_files};
pub use error::usage_error;
pub use external::ExternalBackups;
pub use history::BackupHistory;
pub use inventory::{FullState, Inventory};
pub use keys::BackupKeys;
pub use local::{LocalBackup, take_local_backup};
pub use manifest::Manifest;
pub use marker::{check_shared, is_hidden_from_here, run_marker_step};
pub use reset::reset_external_tables;
pub use restore::restore;
pub use restore_point::{RestorePoint, Source, verify_scheduled};
pub use schedule::{BackupNode, Schedule, ScheduleState, request_full_backup, restart_backup_history, run_schedule};
pub use service::BackupService;
pub use status::BackupStatus;
#[doc(hidden)]
pub use storage::ParcelParts;
pub use storage::{Destination, Storage};
pub use take::{backups_client, take_backup};
pub use time::{RestoreTime, format_time, unix_us};

use std::time::Duration;

use rockpool_proto::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};

/// Bytes of records after which a new stream message or a new restore transaction is started.
const BATCH_BYTES: usize = 1024 * 1024;
/// Maximum size of a stream message: a full batch plus one record of the largest size.
const MESSAGE_BYTES_MAX: usize = BATCH_BYTES + KEY_BYTES_MAX + VALUE_BYTES_MAX + 1024;
/// Bytes of records after which a new data file is started.
const DATA_FILE_BYTES: usize = 16 * 1024 * 1024;
/// Maximum size of any file in a backup. Each file is read into memory and verified before use.
const FILE_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Maximum concurrent backups per node. Each one prevents old store files from being deleted.
const CONCURRENT_BACKUPS_MAX: usize = 2;
/// Idle timeout for both ends of a backup stream.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// Progress callback that receives the current phase and the bytes processed so far.
pub(crate) type Progress<'a> = &'a dyn Fn(&str, u64);
