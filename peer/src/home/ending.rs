//! Records why the last open pool ended, for the commands that later find none open.
//!
//! The file is created when a pool opens, and removed when it is closed on request. It has a fixed size and is
//! overwritten in place, so that a full disk can be recorded too. If it names no reason, the process died.

use rockpool_os::file::PositionedIo;
use serde::{Deserialize, Serialize};

use super::HomeFolder;
use crate::private_file;

const FILE_NAME: &str = "daemon.ended";
const FILE_BYTES: usize = 4096;
const FORMAT_VERSION: u32 = 1;
/// Bounds each text, so that both fit in the file however they are escaped.
const TEXT_CHARS_MAX: usize = 320;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Ending {
    version: u32,
    pub(crate) pool: String,
    /// When the pool ended, or without a reason when it was opened, in milliseconds since 1970 UTC.
    pub(crate) at_ms: u64,
    pub(crate) reason: Option<String>,
    /// Whether the user has been shown the reason.
    pub(crate) read: bool,
    /// False if an earlier release opened the pool, which follows every offered file.
    #[serde(default)]
    pub(crate) follows_only_on_request: bool,
}

impl Ending {
    pub(crate) fn new(pool: &str, at_ms: u64, reason: Option<&str>, read: bool) -> Ending {
        let cut = |text: &str| text.chars().take(TEXT_CHARS_MAX).collect();
        Ending {
            version: FORMAT_VERSION,
            pool: cut(pool),
            at_ms,
            reason: reason.map(cut),
            read,
            follows_only_on_request: true,
        }
    }
}

impl HomeFolder {
    pub(crate) fn ending(&self) -> Option<Ending> {
        serde_json::from_slice(&private_file::read(&self.root.join(FILE_NAME)).ok()?).ok()
    }

    /// Stores the record, or removes it. A failure is only logged, since it must not keep a pool from opening.
    pub(crate) fn set_ending(&self, ending: Option<&Ending>) {
        let path = self.root.join(FILE_NAME);
        let result = match ending {
            None => std::fs::remove_file(path),
            Some(ending) => private_file::open(&path).and_then(|file| {
                let mut bytes = serde_json::to_vec(ending)?;
                bytes.resize(FILE_BYTES, b' ');
                file.write_all_at(&bytes, 0)?;
                file.sync_data()
            }),
        };
        if let Err(error) = result {
            tracing::info!(%error, "cannot record how the pool ended");
        }
    }
}
