//! Backups: everything that the store holds at one timestamp, in files, and a new cluster out of them.
//!
//! ```text
//!   records     keys and values as bytes           manifest   what belongs to a backup, with checksums
//!   keys        authority and root's password      archive    the folder: written, read and verified
//!   service     a node streams its store           take       the command's end of that stream
//!   restore     files into a new node's folder     renew      what a new cluster must not inherit
//!   served      which ones a node has sent
//! ```
//!
//! The format and its reasons: `docs/decisions/0020-backup.md`.

mod archive;
mod keys;
mod manifest;
mod records;
mod renew;
mod restore;
mod served;
mod service;
mod take;

pub(crate) use archive::Archive;
pub(crate) use keys::Keys;
pub(crate) use manifest::Manifest;
pub(crate) use restore::restore;
pub(crate) use served::Served;
pub(crate) use service::BackupService;
pub(crate) use take::take;

use std::time::Duration;

use rockpool_proto::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};

/// Bytes of records after which a message, or a transaction of a restore, is closed.
const BATCH_BYTES: usize = 1024 * 1024;
/// Bytes in a message: its last record may be the largest that there is.
const MESSAGE_BYTES_MAX: usize = BATCH_BYTES + KEY_BYTES_MAX + VALUE_BYTES_MAX + 1024;
/// Bytes of records after which a file is closed.
const FILE_BYTES: usize = 16 * 1024 * 1024;
/// Bytes in any file of a backup. Each is read whole, and checked before it is used.
const FILE_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Backups that one node serves at once: each keeps old files of its store from being deleted.
const BACKUPS_MAX: usize = 2;
/// How long either end of a backup's stream waits for the other.
const SILENCE_MAX: Duration = Duration::from_secs(120);

/// Is told what is being done, and for how many bytes it has been.
pub(crate) type Progress<'a> = &'a dyn Fn(&str, u64);
