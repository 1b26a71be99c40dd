//! Decides which content this device serves and announces, and to whom.
//!
//! Whispered files are announced and served only to the readers of the whisper that this device wrote or downloaded,
//! not of any other with the same content. To everybody else it answers as if it did not have them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use rockpool_proto::DeviceId;

use super::assignments::Assignments;
use super::context::{TransferContext, may_learn_of};
use super::file_times::FileTimes;
use super::uploads::Uploads;
use crate::entry::{EntryId, Kind};
use crate::log::MessageLog;
use crate::network::frame::{Frame, MANIFEST_PAGE_BYTES_MAX, ROOTS_PER_FRAME_MAX, RefusedReason};
use crate::roster::Directory;
use crate::transfer::manifest::Manifest;
use crate::transfer::seeder::{ReadOutcome, Seeder};
use crate::transfer::{GroupRange, LocalCopy, ReadFailure, Root, Ticket};

/// The content that this device serves, and for each manifest root the offers or download that it is served for.
#[derive(Debug, Default)]
pub(crate) struct Seeding {
    pub(super) seeder: Seeder,
    assignments: Assignments,
    own_offers: BTreeMap<EntryId, Root>,
    own_offers_by_root: BTreeSet<(Root, Option<EntryId>)>,
    /// Completed downloads that are seeded, regardless of whether their offers stay open.
    downloaded: BTreeSet<Root>,
    /// Completed downloads of whispers, with the entry that each was fetched for.
    whispered: BTreeMap<Root, EntryId>,
    /// The served roots that the whole pool may download.
    public: BTreeSet<Root>,
    /// The content whose files are not all readable. The others are served, but nothing is announced.
    incomplete: BTreeSet<Root>,
    pub(super) uploads: Uploads,
    pub(super) times: FileTimes,
}

impl Seeding {
    pub(super) fn offers(&self) -> impl Iterator<Item = EntryId> {
        self.own_offers.keys().copied()
    }

    pub(super) fn has_offer(&self, id: EntryId) -> bool {
        self.own_offers.contains_key(&id)
    }

    pub(super) fn manifest_of(&self, offer: EntryId) -> Option<Arc<Manifest>> {
        self.seeder.manifest(*self.own_offers.get(&offer)?).cloned()
    }

    pub(super) fn serves(&self, root: Root) -> bool {
        self.seeder.manifest(root).is_some()
    }

    pub(crate) fn serves_download(&self, root: Root) -> bool {
        // With an own offer of the content, it is that offer's files that are incomplete.
        self.downloaded.contains(&root) && (!self.incomplete.contains(&root) || self.offers_of(root).next().is_some())
    }

    pub(super) fn public_manifest(&self, root: Root) -> Option<&Arc<Manifest>> {
        self.seeder.manifest(root).filter(|_| self.seeds_publicly(root))
    }

    pub(super) fn seeds_publicly(&self, root: Root) -> bool {
        self.public.contains(&root)
    }

    pub(crate) fn serves_whole(&self, root: Root) -> bool {
        self.serves(root) && !self.incomplete.contains(&root)
    }

    /// Returns an offer's manifest, if this device has all its files and would serve them to its readers.
    pub(crate) fn whole_copy(&self, log: &MessageLog, offer: EntryId) -> Option<&Arc<Manifest>> {
        let root = log.offer(offer)?.manifest_root;
        let is_served = match log.kind(offer)? {
            Kind::FileOffer => self.seeds_publicly(root),
            _ => self.holds_files_of(log, offer),
        };
        self.seeder.manifest(root).filter(|_| is_served && self.serves_whole(root))
    }

    /// Returns the held files that the download of an offer may copy.
    ///
    /// Its author must be allowed to fetch them anyway, or a member who knows a file's hash could offer that and fetch
    /// the copy. Whispered files never go into an offer to the pool, whose members could notice that.
    pub(crate) fn local_copies(
        &self,
        log: &MessageLog,
        directory: &Directory,
        offer: EntryId,
        manifest: &Manifest,
    ) -> Vec<LocalCopy> {
        let is_whisper = log.kind(offer) == Some(Kind::Whisper);
        self.seeder.content.copies(manifest, |root| match self.public.contains(&root) {
            true => root == manifest.root() || may_learn_of(log, directory, offer.device, root),
            false => {
                let mut held = log.offers_of(root).filter(|id| self.holds_files_of(log, *id));
                is_whisper && held.any(|id| log.is_whispered_to(directory, id, offer.device))
            }
        })
    }

    // ---- Starting and stopping ---------------------------------------------------------------------------------------

    pub(crate) fn seed_offer(&mut self, ctx: &mut TransferContext<'_>, id: EntryId, manifest: Arc<Manifest>) {
        if let Some(before) = self.own_offers.insert(id, manifest.root()) {
            self.own_offers_by_root.remove(&(before, Some(id)));
        }
        self.own_offers_by_root.insert((manifest.root(), Some(id)));
        self.mark_whole(ctx, manifest.root());
        if ctx.is_public(id) { self.seed_publicly(ctx, manifest) } else { self.seeder.add_manifest(manifest) }
    }

    pub(super) fn seed_download(&mut self, ctx: &mut TransferContext<'_>, manifest: Arc<Manifest>) {
        self.downloaded.insert(manifest.root());
        self.mark_whole(ctx, manifest.root());
        self.seed_publicly(ctx, manifest);
    }

    pub(super) fn seed_whispered_download(
        &mut self,
        ctx: &mut TransferContext<'_>,
        offer: EntryId,
        manifest: Arc<Manifest>,
    ) {
        // The content may have been held for another whisper, whose readers are no longer served.
        self.announce_copy(ctx, manifest.root(), false);
        self.whispered.insert(manifest.root(), offer);
        self.mark_whole(ctx, manifest.root());
        self.announce_copy(ctx, manifest.root(), true);
        self.seeder.add_manifest(manifest);
    }

    /// Stops serving an offer. Returns whether it was one of ours.
    pub(super) fn stop_offer(&mut self, ctx: &mut TransferContext<'_>, id: EntryId) -> bool {
        let Some(root) = self.own_offers.remove(&id) else { return false };
        self.own_offers_by_root.remove(&(root, Some(id)));
        self.release(ctx, root);
        true
    }

    /// Stops serving a finished download, unless this device also offers the same content.
    pub(crate) fn stop_download(&mut self, ctx: &mut TransferContext<'_>, root: Root) {
        self.announce_copy(ctx, root, false);
        if self.downloaded.remove(&root) | self.whispered.remove(&root).is_some() {
            self.release(ctx, root);
        }
    }

    fn seed_publicly(&mut self, ctx: &mut TransferContext<'_>, manifest: Arc<Manifest>) {
        let root = manifest.root();
        self.seeder.add_manifest(manifest);
        self.public.insert(root);
        self.announce_change(ctx, &[root], &[]);
    }

    /// Stops serving or announcing `root`, unless another offer or a download still needs it.
    fn release(&mut self, ctx: &mut TransferContext<'_>, root: Root) {
        if self.downloaded.contains(&root) || self.offers_of(root).any(|id| ctx.is_public(id)) {
            return;
        }
        if self.offers_of(root).next().is_some() || self.whispered.contains_key(&root) {
            self.stop_announcing(ctx, root);
        } else {
            self.stop_serving(ctx, root, RefusedReason::NotSeeded);
        }
    }

    fn stop_serving(&mut self, ctx: &mut TransferContext<'_>, root: Root, reason: RefusedReason) {
        for (device, request) in self.seeder.remove_manifest(root) {
            ctx.sender.send(device, Frame::RangesRefused { request, reason });
        }
        self.uploads.forget(root);
        self.incomplete.remove(&root);
        self.stop_announcing(ctx, root);
    }

    fn offers_of(&self, root: Root) -> impl Iterator<Item = EntryId> {
        self.own_offers_by_root.range((root, None)..).map_while(move |(its, id)| id.filter(|_| *its == root))
    }

    // ---- Announcing --------------------------------------------------------------------------------------------------

    /// Announces all served roots to a newly linked device.
    pub(crate) fn announce_to(&self, ctx: &mut TransferContext<'_>, device: DeviceId) {
        let mut roots = self.roots_visible_to(ctx, device, self.seeder.roots().collect());
        // Earlier releases remember only the first 4,096.
        roots.sort_by_cached_key(|root| Reverse(ctx.log.offers_of(*root).map(|id| ctx.log.place(id)).max()));
        let copies = self.whispered.keys().filter(|root| self.serves_whole(**root));
        roots.extend(copies.filter_map(|root| self.copy_tag_for(ctx, device, *root)));
        if roots.is_empty() {
            // Send the list of served roots even if it is empty, since it replaces an earlier announcement.
            ctx.sender.send(device, Frame::Seeding { roots: Vec::new(), stopped: Vec::new() });
        }
        for roots in roots.chunks(ROOTS_PER_FRAME_MAX) {
            ctx.sender.send(device, Frame::Seeding { roots: roots.to_vec(), stopped: Vec::new() });
        }
        self.disclaim(ctx, device, self.incomplete.iter().copied().collect());
    }

    pub(super) fn mark_incomplete(&mut self, ctx: &mut TransferContext<'_>, root: Root) {
        if self.incomplete.insert(root) {
            self.announce_copy(ctx, root, false);
            Vec::from_iter(ctx.sender.links.linked()).into_iter().for_each(|it| self.disclaim(ctx, it, vec![root]));
        }
    }

    fn mark_whole(&mut self, ctx: &mut TransferContext<'_>, root: Root) {
        if self.incomplete.remove(&root) {
            self.announce_copy(ctx, root, true);
            for reader in Vec::from_iter(ctx.sender.links.linked()) {
                for roots in own_whisper_tags(ctx, reader, &[root]).chunks(ROOTS_PER_FRAME_MAX) {
                    ctx.sender.send(reader, Frame::Seeding { roots: roots.to_vec(), stopped: Vec::new() });
                }
            }
        }
    }

    /// Tells a downloaded whisper's linked readers whether this device has its files.
    fn announce_copy(&self, ctx: &mut TransferContext<'_>, root: Root, is_held: bool) {
        for reader in Vec::from_iter(ctx.sender.links.linked()) {
            let Some(tag) = self.copy_tag_for(ctx, reader, root) else { continue };
            let (roots, stopped) = if is_held { (vec![tag], Vec::new()) } else { (Vec::new(), vec![tag]) };
            ctx.sender.send(reader, Frame::Seeding { roots, stopped });
        }
    }

    fn copy_tag_for(&self, ctx: &TransferContext<'_>, reader: DeviceId, root: Root) -> Option<Root> {
        let whisper = ctx.log.current_offer_id(*self.whispered.get(&root)?, root)?;
        ctx.log.is_whispered_to(ctx.directory, whisper, reader).then(|| copy_tag(whisper))
    }

    /// Tells a device which public content, and which of our whispers to it, we cannot serve whole.
    fn disclaim(&self, ctx: &mut TransferContext<'_>, device: DeviceId, mut roots: Vec<Root>) {
        let whispers = own_whisper_tags(ctx, device, &roots);
        roots.retain(|root| {
            self.public.contains(root) || ctx.open_offers_of(*root).any(|id| id.device == ctx.me() && ctx.is_public(id))
        });
        for stopped in [ctx.roots_readable_by(device, roots), whispers].concat().chunks(ROOTS_PER_FRAME_MAX) {
            ctx.sender.send(device, Frame::Seeding { roots: Vec::new(), stopped: stopped.to_vec() });
        }
    }

    /// Returns whether a device that searches for an offer's seeders may learn that this device is one.
    pub(crate) fn answers_search(&self, ctx: &TransferContext<'_>, asker: DeviceId, offer: EntryId) -> bool {
        let root = ctx.log.offer(offer).filter(|_| ctx.is_public(offer)).map(|offer| offer.manifest_root);
        root.is_some_and(|root| self.serves(root) && !self.roots_visible_to(ctx, asker, vec![root]).is_empty())
    }

    pub(super) fn announce_again(&mut self, ctx: &mut TransferContext<'_>, root: Root) {
        self.mark_whole(ctx, root);
        if self.public.contains(&root) {
            self.announce_change(ctx, &[root], &[]);
        }
    }

    fn stop_announcing(&mut self, ctx: &mut TransferContext<'_>, root: Root) {
        if self.public.remove(&root) {
            self.announce_change(ctx, &[], &[root]);
        }
    }

    fn announce_change(&self, ctx: &mut TransferContext<'_>, started: &[Root], stopped: &[Root]) {
        for device in Vec::from_iter(ctx.sender.links.linked()) {
            let roots = self.roots_visible_to(ctx, device, started.to_vec());
            ctx.sender.send(device, Frame::Seeding { roots, stopped: stopped.to_vec() });
        }
    }

    /// Filters `roots` to those that are public and whole, and that `device` may learn of.
    fn roots_visible_to(&self, ctx: &TransferContext<'_>, device: DeviceId, mut roots: Vec<Root>) -> Vec<Root> {
        roots.retain(|root| self.public.contains(root) && !self.incomplete.contains(root));
        ctx.roots_readable_by(device, roots)
    }

    // ---- Serving -----------------------------------------------------------------------------------------------------

    /// Sends a page of a manifest to a device that may download it.
    pub(super) fn serve_manifest(&mut self, ctx: &mut TransferContext<'_>, device: DeviceId, root: Root, offset: u64) {
        self.record_assignment(ctx, device, root, &[]);
        self.send_manifest_page(ctx, device, root, offset, self.seeder.manifest(root).map(|manifest| &**manifest));
    }

    /// Queues a request from a device that may download the content.
    pub(super) fn queue_ranges(
        &mut self,
        ctx: &mut TransferContext<'_>,
        device: DeviceId,
        request: u32,
        root: Root,
        pieces: Vec<(u32, GroupRange)>,
    ) -> Result<(), RefusedReason> {
        self.seeder.handle_request(device, request, root, pieces.clone())?;
        self.record_assignment(ctx, device, root, &pieces);
        let would_announce = ctx.shares_ranges(device) && !self.is_whispered_to(ctx, device, root);
        self.uploads.record_request(ctx.now, device, root, would_announce);
        Ok(())
    }

    fn record_assignment(
        &mut self,
        ctx: &mut TransferContext<'_>,
        device: DeviceId,
        root: Root,
        pieces: &[(u32, GroupRange)],
    ) {
        if let Some(manifest) = self.seeder.manifest(root).filter(|_| self.public.contains(&root)) {
            self.assignments.record(ctx, device, manifest, pieces);
        }
    }

    pub(crate) fn handle_cancel(&mut self, device: DeviceId, request: u32) {
        self.seeder.handle_cancel(device, request);
        self.seeder.handle_sent(device, self.uploads.cancel(device, request));
    }

    /// Records that a device has finished downloading these roots.
    pub(crate) fn handle_done(&mut self, ctx: &TransferContext<'_>, device: DeviceId, roots: &[Root]) {
        for root in roots {
            if self.may_download(ctx, device, *root) {
                self.uploads.record_done(device, *root, false);
            }
        }
    }

    /// Records that a device has finished a download that it does not seed: a whispered one, or else a part of an offer.
    pub(crate) fn handle_done_without_seeding(&mut self, ctx: &TransferContext<'_>, device: DeviceId, root: Root) {
        if self.may_download(ctx, device, root) {
            let is_partial = !self.is_whispered_to(ctx, device, root);
            self.uploads.record_done(device, root, is_partial);
        }
    }

    pub(crate) fn handle_announced_download(&mut self, device: DeviceId, root: Root) {
        self.uploads.record_announced_download(device, root);
    }

    pub(crate) fn handle_sent(&mut self, device: DeviceId, bytes: u64) {
        self.seeder.handle_sent(device, bytes);
    }

    /// Counts a tunnel's message as unsent to a linked device. Returns `false` if there is no room for it.
    pub(crate) fn reserve(&mut self, device: DeviceId, message: &[u8]) -> bool {
        self.seeder.reserve(device, message.len() as u64)
    }

    /// Passes on a message of other devices' tunnel, under the upload limit.
    pub(crate) fn carry(&mut self, to: DeviceId, message: Bytes) {
        if self.reserve(to, &message) {
            self.uploads.enqueue(to, None, vec![message]);
        }
    }

    /// Drops the requests of a device whose bulk channel has closed.
    pub(crate) fn drop_requests_of(&mut self, device: DeviceId) {
        self.seeder.drop_device(device);
        self.uploads.drop_device(device);
    }

    /// Sends the frames that the upload limit allows.
    pub(super) fn send_due_frames(&mut self, ctx: &mut TransferContext<'_>) {
        while let Some((device, frames)) = self.uploads.poll_frames(ctx.now) {
            ctx.sender.links.send_bulk(ctx.sender.outbox, device, frames);
        }
    }

    /// Queues a range that the driver has read, or sends a refusal. If the source files are missing or changed, stops serving
    /// them and returns their offers.
    pub(super) fn handle_read(
        &mut self,
        ctx: &mut TransferContext<'_>,
        ticket: Ticket,
        result: Result<Vec<Bytes>, ReadFailure>,
    ) -> Vec<EntryId> {
        match self.seeder.handle_read(ticket, result) {
            ReadOutcome::Nothing => {}
            ReadOutcome::Frames(device, root, frames) => self.uploads.enqueue(device, Some(root), frames),
            ReadOutcome::Failed { device, request, failure: ReadFailure::Failed(_), .. } => {
                ctx.sender.send(device, Frame::RangesRefused { request, reason: RefusedReason::ReadFailed });
            }
            ReadOutcome::Failed { device, request, root, failure: ReadFailure::SourceChanged } => {
                ctx.sender.send(device, Frame::RangesRefused { request, reason: RefusedReason::SourceChanged });
                return self.stop_changed(ctx, root);
            }
        }
        Vec::new()
    }

    /// Stops serving content whose files have changed, and returns our offers of it.
    pub(super) fn stop_changed(&mut self, ctx: &mut TransferContext<'_>, root: Root) -> Vec<EntryId> {
        self.announce_copy(ctx, root, false);
        self.downloaded.remove(&root);
        self.whispered.remove(&root);
        self.stop_serving(ctx, root, RefusedReason::SourceChanged);
        self.offers_of(root).collect()
    }

    /// Returns whether a device may download `root`, or learn that we have it.
    pub(super) fn may_download(&self, ctx: &TransferContext<'_>, device: DeviceId, root: Root) -> bool {
        self.public.contains(&root) || self.is_whispered_to(ctx, device, root)
    }

    fn is_whispered_to(&self, ctx: &TransferContext<'_>, device: DeviceId, root: Root) -> bool {
        ctx.open_offers_of(root).any(|id| self.holds_whisper_for(ctx, device, id))
    }

    /// Returns whether this device has the files of a whisper that `reader` may read.
    pub(crate) fn holds_whisper_for(&self, ctx: &TransferContext<'_>, reader: DeviceId, id: EntryId) -> bool {
        self.holds_files_of(ctx.log, id) && ctx.log.is_whispered_to(ctx.directory, id, reader)
    }

    fn holds_files_of(&self, log: &MessageLog, whisper: EntryId) -> bool {
        let Some(root) = log.offer(whisper).map(|offer| offer.manifest_root) else { return false };
        let downloaded = self.whispered.get(&root).and_then(|it| log.current_offer_id(*it, root));
        self.has_offer(whisper) || downloaded == Some(whisper)
    }

    /// Sends a page of a manifest with its files' times. The page is empty if there is no manifest.
    pub(super) fn send_manifest_page(
        &self,
        ctx: &mut TransferContext<'_>,
        device: DeviceId,
        root: Root,
        offset: u64,
        manifest: Option<&Manifest>,
    ) {
        if let Some(times) = manifest.and_then(|_| self.times.frame_for_page(root, offset)) {
            ctx.send_detail(device, times);
        }
        let encoded = manifest.map(|manifest| manifest.encoded().clone()).unwrap_or_default();
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(encoded.len());
        let end = (start + MANIFEST_PAGE_BYTES_MAX).min(encoded.len());
        let (total_bytes, data) = (encoded.len() as u64, encoded.slice(start..end));
        ctx.sender.send(device, Frame::ManifestPage { root, offset, total_bytes, data });
    }
}

/// Returns what stands for a whisper's files in a `Seeding` frame. By its root, a reader would fetch them for the whole pool.
pub(super) fn whisper_tag(counter: u64) -> Root {
    Root(blake3::derive_key("rockpool 2027 whispered files v1", &counter.to_be_bytes()))
}

/// Like [`whisper_tag`], for a reader's copy.
pub(super) fn copy_tag(whisper: EntryId) -> Root {
    let id = [&whisper.device.as_bytes()[..], &whisper.counter.to_be_bytes()].concat();
    Root(blake3::derive_key("rockpool 2027 copy of whispered files v1", &id))
}

fn own_whisper_tags(ctx: &TransferContext<'_>, reader: DeviceId, roots: &[Root]) -> Vec<Root> {
    let is_for_reader = |id: &EntryId| id.device == ctx.me() && ctx.log.is_whispered_to(ctx.directory, *id, reader);
    roots
        .iter()
        .flat_map(|root| ctx.open_offers_of(*root))
        .filter(is_for_reader)
        .map(|id| whisper_tag(id.counter))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Body;
    use crate::peer::test_fixture::{BOB, Fixture, offered_folder};

    #[test]
    fn content_is_served_until_neither_an_offer_nor_a_download_needs_it() {
        let (mut f, mut seeding, (offer, manifest)) = (Fixture::new(), Seeding::default(), offered_folder("docs"));
        f.link(BOB);
        let (id, root, mut queue) = (f.append(Body::FileOffer(offer)).id, manifest.root(), f.write_queue());
        let ctx = &mut f.transfer_context(&mut queue);
        seeding.seed_offer(ctx, id, manifest.clone());
        seeding.seed_download(ctx, manifest);
        assert!(seeding.stop_offer(ctx, id) && seeding.serves(root));
        seeding.stop_download(ctx, root);
        assert!(!seeding.serves(root));
        assert!(matches!(f.frames().pop(), Some(Frame::Seeding { stopped, .. }) if stopped == [root]));
    }
}
