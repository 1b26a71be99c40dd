//! Reads the mirror's files when their turn has come.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::LoopEvent;
use super::offer_updates::RunningCheck;
use super::pool_daemon::PoolDaemon;
use crate::files::{FileStamp, HashProgress, SourceFile, hash_file};

fn is_intact(file: &SourceFile, progress: &HashProgress) -> bool {
    let hashed = file.path.symlink_metadata().map(|now| hash_file(&file.path, &FileStamp::of(&now), progress));
    matches!(hashed, Ok(Ok(tree)) if tree.root() == file.root)
}

impl PoolDaemon {
    pub(super) fn check_mirrored_content(&mut self) {
        if self.storage.mirror_check.iter().flat_map(|it| &it.thread).any(|thread| !thread.is_finished()) {
            return;
        }
        let (home, name, now_ms) = (self.home.clone(), format!("{}.checked", self.pool), self.open.now_ms());
        let load = || serde_json::from_slice(&fs::read(home.root().join(&name)).ok()?).ok();
        let mut pass = self.storage.mirror_pass.get_or_insert_with(|| load().unwrap_or_default()).clone();
        if !pass.is_due(now_ms) {
            return;
        }
        let mut due = self.mirrored_sources();
        let sizes = due.iter().map(|(root, it)| (*root, it.files.iter().flatten().map(|it| it.stamp.size_bytes)));
        let roots = pass.take_turn(now_ms, sizes);
        self.storage.mirror_pass = Some(pass.clone());
        due.retain(|(root, _)| roots.contains(root));
        if due.is_empty() {
            return;
        }
        let (progress, loop_events) = (Arc::<HashProgress>::default(), self.loop_events.clone());
        let shared = progress.clone();
        let check = move || {
            due.retain(|(_, source)| !source.files.iter().flatten().all(|file| is_intact(file, &shared)));
            if !shared.cancelled.load(Ordering::Relaxed)
                && due.into_iter().all(|(root, it)| loop_events.blocking_send(LoopEvent::CopyChanged(root, it)).is_ok())
                && let Ok(encoded) = serde_json::to_vec(&pass)
            {
                // Without the file, the next start begins a pass.
                let _ = home.replace_file(&name, &encoded);
            }
        };
        match self.storage.workers.apart("rockpool-check", check) {
            Ok(thread) => self.storage.mirror_check = Some(RunningCheck { thread, progress }),
            Err(error) => tracing::warn!(%error, "cannot start checking the mirrored files"),
        }
    }
}
