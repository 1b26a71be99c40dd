//! Reads all of a mirror once a week, so that it finds rot while another device still has the files.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use rockpool_device::pool::transfers::parse_root;
use serde::{Deserialize, Serialize};

use super::LoopEvent;
use super::offer_updates::RunningCheck;
use super::pool_daemon::PoolDaemon;
use crate::files::{FileStamp, HashProgress, SourceFile, hash_file};

const PASS_INTERVAL_MS: u64 = 7 * 24 * 3_600_000;
/// What a tick reads, in whole offers. A file counts as at least a megabyte, for its seeks.
const BYTES_PER_TICK: u64 = 64 << 20;
const FILE_BYTES_MIN: u64 = 1 << 20;

/// How far the last pass has come. Its file is not synced: without it, a pass starts.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Pass {
    began_ms: u64,
    /// The offer to read next; `None` once the pass has ended.
    next: Option<String>,
}

fn is_intact(file: &SourceFile, progress: &HashProgress) -> bool {
    let hashed = file.path.symlink_metadata().map(|now| hash_file(&file.path, &FileStamp::of(&now), progress));
    matches!(hashed, Ok(Ok(tree)) if tree.root() == file.root)
}

impl PoolDaemon {
    pub(super) fn check_mirrored_content(&mut self) {
        if self.storage.mirror_check.iter().flat_map(|it| &it.thread).any(|thread| !thread.is_finished()) {
            return;
        }
        let (path, now_ms) = (self.home.root().join(format!("{}.checked", self.pool)), self.open.now_ms());
        let load = || fs::read(&path).ok().and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default();
        let mut pass = self.storage.mirror_pass.get_or_insert_with(load).clone();
        let first = pass.next.and_then(|it| parse_root(&it).ok());
        if first.is_none() && std::mem::replace(&mut pass.began_ms, now_ms).abs_diff(now_ms) < PASS_INTERVAL_MS {
            return;
        }
        let (mut left, mut due, mut bytes) =
            (self.mirrored_sources().into_iter().filter(|it| Some(it.0) >= first), Vec::new(), 0);
        while bytes < BYTES_PER_TICK
            && let Some((root, source)) = left.next()
        {
            bytes += source.files.iter().flatten().map(|it| it.stamp.size_bytes.max(FILE_BYTES_MIN)).sum::<u64>();
            due.push((root, source));
        }
        if due.is_empty() && first.is_none() {
            return;
        }
        pass.next = left.next().map(|(root, _)| root.to_string());
        self.storage.mirror_pass = Some(pass.clone());
        let (progress, loop_events) = (Arc::<HashProgress>::default(), self.loop_events.clone());
        let shared = progress.clone();
        let check = move || {
            due.retain(|(_, source)| !source.files.iter().flatten().all(|file| is_intact(file, &shared)));
            if !shared.cancelled.load(Ordering::Relaxed)
                && due.into_iter().all(|(root, it)| loop_events.blocking_send(LoopEvent::CopyChanged(root, it)).is_ok())
                && let Ok(file) = crate::private_file::open(&path)
            {
                let _ = file.set_len(0).map(|()| serde_json::to_writer(file, &pass));
            }
        };
        match self.storage.workers.apart("rockpool-check", check) {
            Ok(thread) => self.storage.mirror_check = Some(RunningCheck { thread, progress }),
            Err(error) => tracing::warn!(%error, "cannot start checking the mirrored files"),
        }
    }
}
