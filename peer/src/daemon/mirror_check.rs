//! Reads the mirror's files when their turn has come, or when a user's download has found them wanting.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::{fs, io};

use rockpool_peer_core::Root;

use super::LoopEvent;
use super::offer_updates::RunningCheck;
use super::pool_daemon::PoolDaemon;
use crate::files::{FileStamp, HashProgress, Source, SourceFile, hash_file};

fn is_intact(file: &SourceFile, progress: &HashProgress) -> bool {
    let hashed = file.path.symlink_metadata().map(|now| hash_file(&file.path, &FileStamp::of(&now), progress));
    matches!(hashed, Ok(Ok(tree)) if tree.root() == file.root)
}

/// Replaces a mirrored file by a copy of `good`, unless the user has changed that.
fn replace_from(good: &Path, damaged: &SourceFile) -> io::Result<()> {
    let copy =
        SourceFile::new(damaged.path.with_file_name(format!(".{}.part", damaged.root)), damaged.stamp, damaged.root);
    copy.path.parent().map(fs::create_dir_all).transpose()?;
    let (mut from, mut to) = (rockpool_os::file::open_without_following(good)?, fs::File::create(&copy.path)?);
    let replaced = io::copy(&mut from, &mut to).and_then(|_| to.sync_all()).and_then(|()| {
        match is_intact(&copy, &HashProgress::default()) {
            true => rockpool_os::rename(&copy.path, &damaged.path),
            false => Err(io::ErrorKind::InvalidData.into()),
        }
    });
    replaced.inspect_err(|_| _ = fs::remove_file(&copy.path))
}

impl PoolDaemon {
    /// Call when a download lacks files. The mirror cannot fetch them itself while the user's download has the record.
    pub(super) fn doubt_mirrored_copy(&mut self, root: Root) {
        let mirror = self.home.mirror_path(&self.pool.to_string()).join(root.to_string());
        let is_users = self.downloads.manager().record(root).is_some_and(|it| !self.open.is_mirrored(it));
        let is_mirrored = |it: &Arc<Source>| it.files.iter().flatten().all(|file| file.path.starts_with(&mirror));
        let copy = self.storage.sources.get(root).filter(|it| is_users && is_mirrored(it));
        self.storage.doubted_copies.extend(copy.map(|it| (root, it)));
    }

    pub(super) fn repair_doubted_copy(&mut self, root: Root, fetched: Option<&Source>) {
        let Some((copy, fetched)) = self.storage.doubted_copies.remove(&root).zip(fetched) else { return };
        let paths = Vec::from_iter(fetched.files.iter().flatten().map(|it| it.path.clone()));
        self.storage.workers.in_order(move || {
            for (file, good) in copy.files.iter().flatten().zip(paths) {
                if !is_intact(file, &HashProgress::default())
                    && let Err(error) = replace_from(&good, file)
                {
                    tracing::warn!(%error, "cannot repair a mirrored file");
                }
            }
        });
    }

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
        let (shared, has_found_rot) = (progress.clone(), self.storage.has_found_rot.clone());
        let check = move || {
            due.retain(|(_, source)| !source.files.iter().flatten().all(|file| is_intact(file, &shared)));
            has_found_rot.fetch_or(!due.is_empty(), Ordering::Relaxed);
            if !shared.cancelled.load(Ordering::Relaxed)
                && due.into_iter().all(|(root, it)| loop_events.blocking_send(LoopEvent::CopyChanged(root, it)).is_ok())
                && !has_found_rot.load(Ordering::Relaxed)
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
