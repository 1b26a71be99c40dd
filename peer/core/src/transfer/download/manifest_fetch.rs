//! Fetches a download's manifest, and prepares the download to run.

use std::sync::Arc;

use rockpool_proto::DeviceId;

use super::{Download, DownloadAction, ItemState, Phase, TransferCounters};
use crate::common::time::Time;
use crate::network::frame::{Frame, MANIFEST_PAGE_BYTES_MAX};
use crate::transfer::manifest::{ItemKind, Manifest, ManifestError};
use crate::transfer::segments::Segments;
use crate::transfer::tree::group_count;
use crate::transfer::{DownloadEvent, DownloadFailure};
use crate::transfer::{FileCommand, GroupSet, ItemProgress, Root};

impl Download {
    pub(super) fn request_manifest(&mut self, now: Time, counters: &TransferCounters) {
        let Phase::Manifest { from, received, asked, progress_at } = &mut self.phase else { return };
        if from.is_none() {
            let usable = self.seeders.iter().filter(|(_, seeder)| seeder.is_usable(now));
            let Some((device, _)) = usable.min_by_key(|(_, seeder)| seeder.failures) else { return };
            (*from, *asked, *progress_at) = (Some(*device), 0, now);
            received.clear();
        }
        let device = from.expect("a seeder was just chosen");
        let page = MANIFEST_PAGE_BYTES_MAX as u64;
        let ahead = received.len() as u64 + counters.manifest_pages_ahead() * page;
        while *asked < self.manifest_bytes.min(ahead) {
            let frame = Frame::ManifestRequest { root: self.root, offset: *asked };
            self.steps.push_back(DownloadAction::Frame(device, frame));
            *asked += page;
        }
    }

    pub(crate) fn is_fetching_manifest_from(&self, device: DeviceId) -> bool {
        matches!(self.phase, Phase::Manifest { from, .. } if from == Some(device))
    }

    pub(crate) fn handle_manifest_page(
        &mut self,
        now: Time,
        sender: DeviceId,
        offset: u64,
        data: &[u8],
        counters: &mut TransferCounters,
    ) {
        let Phase::Manifest { from, received, progress_at, .. } = &mut self.phase else { return };
        if *from != Some(sender) || offset != received.len() as u64 {
            return;
        }
        let left = self.manifest_bytes - offset;
        if data.is_empty() || data.len() as u64 != left.min(MANIFEST_PAGE_BYTES_MAX as u64) {
            // The seeder does not have the requested manifest.
            *from = None;
            if let Some(seeder) = self.seeders.get_mut(&sender) {
                seeder.back_off(now);
            }
            return self.make_progress(now, counters);
        }
        received.extend_from_slice(data);
        (*progress_at, self.received_at) = (now, now);
        if (received.len() as u64) < self.manifest_bytes {
            return self.request_manifest(now, counters);
        }
        let encoded = std::mem::take(received).freeze();
        *from = None;
        if Root::of(&encoded) != self.root {
            self.ban_seeder(sender, 0);
            return self.make_progress(now, counters);
        }
        // The root matches, so any defect in the manifest is the fault of the offer's author.
        match Manifest::decode(self.root, encoded) {
            Ok(manifest) => self.start_with_manifest(Arc::new(manifest)),
            Err(error) => self.fail_with(DownloadFailure::BadManifest(error)),
        }
    }

    /// Starts with a manifest that matches the download's root, unless it contradicts the offer.
    pub(crate) fn start_with_manifest(&mut self, manifest: Arc<Manifest>) {
        let (files, bytes) = (manifest.file_count(), manifest.size_bytes());
        if (files, bytes) != self.offered {
            return self.fail_with(DownloadFailure::BadManifest(ManifestError::NotAsOffered { files, bytes }));
        }
        self.items = manifest.items().iter().map(|_| ItemState::default()).collect();
        for (item, progress) in self.journal.take().map(|journal| journal.items).unwrap_or_default() {
            let Some((size_bytes, _)) = manifest.file(item) else { continue };
            let state = &mut self.items[item as usize];
            match progress {
                ItemProgress::Finished => {
                    state.stored = GroupSet::whole(size_bytes);
                    state.finished = true;
                    self.finished_items += 1;
                    self.finished_files += 1;
                }
                ItemProgress::Partial(stored) => {
                    let fits = stored.ranges().last().is_none_or(|range| range.1 <= group_count(size_bytes));
                    state.stored = if fits { stored } else { GroupSet::new() };
                }
            }
            self.done_bytes += state.stored.bytes(size_bytes);
        }
        self.segments = Segments::of(&manifest);
        self.picker.start(&self.segments);
        self.manifest = Some(manifest.clone());
        self.phase = Phase::Preparing;
        self.steps.push_back(DownloadAction::Event(DownloadEvent::Started(manifest.clone())));
        self.steps.push_back(DownloadAction::Files(FileCommand::Prepare { download: self.id, manifest }));
    }

    pub(crate) fn handle_prepared(&mut self, now: Time, result: Result<(), String>, counters: &mut TransferCounters) {
        if !matches!(self.phase, Phase::Preparing) {
            return;
        }
        if let Err(reason) = result {
            return self.fail_with(DownloadFailure::Disk(reason));
        }
        (self.phase, self.received_at) = (Phase::Running, now);
        let Some(manifest) = self.manifest.clone() else { return };
        for (index, (item, state)) in manifest.items().iter().zip(&self.items).enumerate() {
            let complete = match item.kind {
                ItemKind::Folder { .. } => true,
                ItemKind::File { size_bytes, .. } => size_bytes == 0 || state.stored.is_whole(size_bytes),
            };
            if complete && !state.finished {
                self.to_finish.push(index as u32);
            }
        }
        self.make_progress(now, counters);
        self.complete_if_done();
    }
}
