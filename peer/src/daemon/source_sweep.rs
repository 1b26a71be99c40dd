//! Looks at all served files in turn, at a fixed rate. Other devices count what this one announces as a copy, and delete
//! their own without a warning.

use std::collections::BTreeSet;
use std::sync::Arc;

use rockpool_device::pool::Caller;
use rockpool_peer_core::{Command, Root, TransferCommand};

use super::LoopEvent;
use super::offers::all_files_match;
use super::pool_daemon::PoolDaemon;
use crate::files::Source;

/// The number of files that a tick looks at on average.
const FILES_PER_TICK: usize = 100;

#[derive(Default)]
pub(super) struct SourceSweep {
    last: Option<Root>,
    /// Shared with the running job, so that a disk that hangs holds up one worker only.
    running: Arc<()>,
    /// The files that were looked at ahead of their time, since a folder is looked at whole.
    files_ahead: usize,
    /// The downloads that are not announced because of the sweep.
    lost: BTreeSet<Root>,
}

pub(super) struct SweptSource {
    root: Root,
    source: Arc<Source>,
    is_whole: bool,
}

impl PoolDaemon {
    pub(super) fn sweep_sources(&mut self) {
        let (sweep, sources, mut due) = (&mut self.storage.sweep, &self.storage.sources, Vec::new());
        if Arc::strong_count(&sweep.running) > 1 {
            return;
        }
        sweep.files_ahead = sweep.files_ahead.saturating_sub(FILES_PER_TICK);
        while sweep.files_ahead < FILES_PER_TICK {
            let Some((root, source)) = sources.next_after(sweep.last.take()) else {
                sweep.lost.retain(|root| sources.contains(*root));
                break;
            };
            sweep.last = Some(root);
            sweep.files_ahead += source.files.len();
            due.push((root, source, sweep.lost.contains(&root)));
        }
        let (loop_events, running) = (self.loop_events.clone(), sweep.running.clone());
        self.storage.workers.quick(move || {
            let found = Vec::from_iter(due.into_iter().filter_map(|(root, source, was_lost)| {
                let is_whole = all_files_match(&source, |then, now| then.size_bytes == now.size_bytes);
                (was_lost || !is_whole).then_some(SweptSource { root, source, is_whole })
            }));
            drop(running);
            if !found.is_empty() {
                let _ = loop_events.blocking_send(LoopEvent::SourcesSwept(found));
            }
        });
    }

    pub(super) fn on_sources_swept(&mut self, found: Vec<SweptSource>) {
        // The mirror checks and repairs what it relies on.
        let standing_in = self.downloads.standing_in_for_mirror(&self.open);
        for SweptSource { root, source, is_whole } in found {
            if !self.storage.sources.is_served_from(root, &source) || standing_in.contains(&root) {
                continue;
            }
            if self.is_served_from_own_files(root) {
                self.storage.sweep.lost.remove(&root);
                self.storage.unchecked.extend(self.open.paused_roots().all(|it| it != root).then_some(root));
                continue;
            }
            let record = self.downloads.manager().record(root);
            if record.is_some_and(|it| self.open.is_mirrored(it)) {
                continue;
            }
            if is_whole {
                self.storage.sweep.lost.remove(&root);
                // After a failed read, the right sizes prove nothing.
                if !self.storage.unreadable.contains(&root) || !self.has_changed_on_disk(root) {
                    self.open.submit(Command::Transfer(TransferCommand::Announce(root)), Caller::nobody());
                }
            } else if self.open.peer().serves(root) && !self.serve_spare_copy(root) {
                self.storage.sweep.lost.insert(root);
                self.open.submit(Command::Transfer(TransferCommand::MarkIncomplete(root)), Caller::nobody());
            }
        }
    }
}
