//! File transfer in the peer: the life of this device's file offers, and the link between seeding and downloading.
//!
//! | module | responsibility |
//! |---|---|
//! | `seeding` | what this device serves, and to whom |
//! | `downloads` | the running downloads, and which devices can serve each |
//! | `search` | finding seeders beyond the neighbours |
//! | `swarms`, `assignments` | which segments other downloaders have, and which a seeder was asked for |
//! | `routes`, `relaying` | finding relays, and being one |
//! | `serving` | whether a request is answered from a whole copy, a download or a relay |
//! | `uploads` | the upload limit, and who fetches what |
//! | `mailed` | the mailbox as a seeder |
//! | `file_times` | modification times |

mod assignments;
mod context;
mod downloads;
mod file_times;
mod mailed;
mod relaying;
mod routes;
mod search;
mod seeding;
mod serving;
mod swarms;
mod uploads;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use rockpool_proto::DeviceId;
use rockpool_proto::limits::FILE_OFFER_NAME_CHARS_MAX;

pub(super) use self::context::TransferContext;
use self::downloads::Downloads;
pub(super) use self::mailed::MAILBOX;
use self::relaying::{RelayContext, Relaying};
pub(super) use self::search::SearchContext;
use self::search::SeederSearches;
use self::seeding::Seeding;
pub use self::uploads::{Upload, UploadState};
use super::conversation::wrap_for_recipient;
use super::links::Links;
use super::write_queue::Draft;
use crate::api::event::{Event, Warning};
use crate::api::input::{CommandId, TransferCommand};
use crate::api::output::Refusal;
use crate::api::range_job::RangeJob;
use crate::common::time::Time;
use crate::entry::{Body, EntryId, FileOffer, Kind, Recipient, StoredEntry, WithdrawalCause};
use crate::log::MessageLog;
use crate::roster::Directory;
use crate::transfer::manifest::Manifest;
use crate::transfer::rate_limit::RateLimit;
use crate::transfer::{DownloadId, DownloadJournal, ReadFailure, Root, Ticket};

/// This device's file offers, seeding and downloads.
#[derive(Debug, Default)]
pub(super) struct Transfers {
    pub(super) seeding: Seeding,
    pub(super) downloads: Downloads,
    searches: SeederSearches,
    relaying: Relaying,
    refuses_to_relay: bool,
    /// The jobs that the driver has not taken yet.
    pub(super) jobs: VecDeque<RangeJob>,
    /// Content that the driver can serve, but whose offer the log lacks. Other devices may still return that entry, or
    /// it may be written again under another id.
    unclaimed: BTreeMap<Root, Arc<Manifest>>,
    /// The manifests that the driver has provided for downloads that have not finished.
    provided: BTreeMap<Root, Arc<Manifest>>,
    recalled: Option<(EntryId, Arc<Manifest>)>,
    /// Our own offers whose entries were recovered from other devices.
    recovered: BTreeSet<EntryId>,
    /// The log's count of erased offers when ours were last checked.
    erased_count: u64,
}

impl Transfers {
    // ---- Our offers --------------------------------------------------------------------------------------------------

    /// Resumes seeding offers and downloads after a restart.
    pub(super) fn restore(
        &mut self,
        ctx: &mut TransferContext<'_>,
        offers: Vec<(EntryId, Arc<Manifest>)>,
        seeds: Vec<Arc<Manifest>>,
    ) {
        let (me, mut open) = (ctx.me(), ctx.open_offers());
        open.retain(|(id, _)| id.device == me);
        for (id, manifest) in offers {
            if id.device == me && ctx.open_offers_of(manifest.root()).any(|open| open == id) {
                self.seeding.seed_offer(ctx, id, manifest);
            } else if id.device == me {
                self.unclaimed.insert(manifest.root(), manifest);
            }
        }
        seeds.into_iter().for_each(|manifest| self.seeding.seed_download(ctx, manifest));
        for (id, offer) in open {
            self.resume_offer(ctx, id, offer.manifest_root);
        }
    }

    /// Stops serving our offers from `first` on, until they have been written again.
    pub(super) fn handle_rewind(&mut self, ctx: &mut TransferContext<'_>, first: EntryId) {
        for id in Vec::from_iter(self.seeding.offers().filter(|id| *id >= first)) {
            self.unclaimed.extend(self.seeding.manifest_of(id).map(|manifest| (manifest.root(), manifest)));
            self.seeding.stop_offer(ctx, id);
        }
    }

    fn resume_offer(&mut self, ctx: &mut TransferContext<'_>, id: EntryId, root: Root) {
        match self.unclaimed.get(&root) {
            _ if self.seeding.has_offer(id) => {}
            Some(manifest) => self.seeding.seed_offer(ctx, id, manifest.clone()),
            None if self.seeding.serves(root) => {}
            // Other devices may hold the last copy, so only the user ends the offer.
            None => self.seeding.mark_incomplete(ctx, root),
        }
    }

    /// Updates the downloads if received entries made or ended offers. Also records our own offers among the entries,
    /// which other devices return after our store was lost or restored from a backup.
    pub(super) fn handle_entries(&mut self, ctx: &mut TransferContext<'_>, entries: &[Arc<StoredEntry>]) {
        let offers = entries.iter().filter(|entry| matches!(entry.kind, Kind::FileOffer | Kind::Whisper));
        self.recovered.extend(offers.map(|entry| entry.id).filter(|id| id.device == ctx.me()));
        if entries.iter().any(|it| matches!(it.body, Body::FileOffer(_) | Body::FileWithdraw { .. } | Body::Retract(_)))
        {
            self.downloads.refresh_seeders(ctx);
        }
    }

    /// Resumes serving the recovered offers that still have their files. Call it once our whole chain is recovered.
    pub(super) fn resume_recovered_offers(&mut self, ctx: &mut TransferContext<'_>) {
        for id in std::mem::take(&mut self.recovered) {
            let Some(offer) = ctx.log.offer(id).filter(|_| !ctx.is_withdrawn(id)) else { continue };
            self.resume_offer(ctx, id, offer.manifest_root);
        }
    }

    /// Queues the entry that offers files to a recipient, or to the whole pool. Seeding starts once it is appended.
    pub(super) fn offer(
        &mut self,
        ctx: &mut TransferContext<'_>,
        command: CommandId,
        manifest: Manifest,
        name: &str,
        to: Option<Recipient>,
        preview: Option<Box<crate::entry::OfferPreview>>,
    ) -> Result<(), Refusal> {
        let offer = FileOffer {
            manifest_root: manifest.root(),
            manifest_bytes: manifest.encoded().len() as u64,
            name: name.chars().take(FILE_OFFER_NAME_CHARS_MAX).collect(),
            size_bytes: manifest.size_bytes(),
            file_count: manifest.file_count(),
            preview,
        };
        let body = wrap_for_recipient(Body::FileOffer(offer), to);
        ctx.write_queue.push_draft(Draft {
            command: Some(command),
            body,
            manifest: Some(Arc::new(manifest)),
            cause: None,
        })
    }

    pub(super) fn withdraw(
        &mut self,
        ctx: &mut TransferContext<'_>,
        command: CommandId,
        offer: EntryId,
        cause: Option<WithdrawalCause>,
    ) -> Result<(), Refusal> {
        find_offer(ctx, offer)?;
        if offer.device != ctx.me() {
            return Err(Refusal::NotYours);
        }
        let (body, cause) = (withdrawal_body(ctx, offer), cause.filter(|_| ctx.is_public(offer)));
        ctx.write_queue.push_draft(Draft { command: Some(command), body, manifest: None, cause })?;
        self.end_offer(ctx, offer);
        Ok(())
    }

    /// Handles the end of an offer: stops serving it if it is ours, and otherwise stops downloading from its author.
    pub(super) fn end_offer(&mut self, ctx: &mut TransferContext<'_>, offer: EntryId) {
        if !self.seeding.stop_offer(ctx, offer) {
            self.downloads.refresh_seeders(ctx);
        }
    }

    /// Stops serving whispered offers that retention has erased.
    pub(super) fn end_expired_offers(&mut self, ctx: &mut TransferContext<'_>) {
        if std::mem::replace(&mut self.erased_count, ctx.log.erased_offer_count()) == self.erased_count {
            return;
        }
        let is_erased = |id: &EntryId| {
            ctx.log.offer(*id).is_none() && (ctx.log.whisper_info(*id).is_some() || ctx.log.is_past_retention(*id))
        };
        for id in Vec::from_iter(self.seeding.offers().filter(is_erased)) {
            self.end_offer(ctx, id);
            ctx.sender.outbox.event(Event::OfferWithdrawn(id));
        }
    }

    /// Sends a range that the driver has read. If the source files have changed, their offers are withdrawn.
    pub(super) fn handle_range_read(
        &mut self,
        ctx: &mut TransferContext<'_>,
        ticket: Ticket,
        result: Result<Vec<Bytes>, ReadFailure>,
    ) {
        for offer in self.seeding.handle_read(ctx, ticket, result) {
            self.withdraw_changed_offer(ctx, offer);
        }
    }

    pub(super) fn handle_changed_source(&mut self, ctx: &mut TransferContext<'_>, root: Root) {
        for offer in self.seeding.stop_changed(ctx, root) {
            self.withdraw_changed_offer(ctx, offer);
        }
    }

    /// Withdraws one of our offers whose source files are missing or changed.
    fn withdraw_changed_offer(&mut self, ctx: &mut TransferContext<'_>, offer: EntryId) {
        ctx.sender.outbox.warn(Warning::OwnSourceChanged { offer });
        let body = withdrawal_body(ctx, offer);
        // If the write queue is full, the offer stays open without a source.
        let _ = ctx.write_queue.push(None, body);
        self.end_offer(ctx, offer);
    }

    // ---- Limits, times and receivers ---------------------------------------------------------------------------------

    pub(super) fn handle_command(
        &mut self,
        ctx: &mut TransferContext<'_>,
        id: CommandId,
        command: TransferCommand,
    ) -> Result<Option<crate::Reply>, Refusal> {
        match command {
            TransferCommand::LimitRates { upload, download } => {
                self.seeding.uploads.limit.set_rate(ctx.now, upload);
                self.downloads.counters_mut().rate_limit.set_rate(ctx.now, download);
            }
            TransferCommand::SetRelaying(is_enabled) => {
                self.refuses_to_relay = !is_enabled;
                if self.refuses_to_relay {
                    self.relaying.expire_leases(ctx.now);
                }
            }
            TransferCommand::SetFileTimes(root, modified_ns) => self.store_file_times(root, 0, modified_ns),
            TransferCommand::ProvideManifest(manifest) => {
                self.provided.retain(|root, _| ctx.open_offers_of(*root).next().is_some());
                self.provided.insert(manifest.root(), manifest);
            }
            TransferCommand::RecallManifest(offer, manifest) => self.recalled = Some((offer, manifest)),
            TransferCommand::ServeDownload(manifest) => self.seeding.seed_download(ctx, manifest),
            TransferCommand::ServeWhispered(offer, manifest) => {
                self.seeding.seed_whispered_download(ctx, offer, manifest)
            }
            TransferCommand::Announce(root) => self.seeding.announce_again(ctx, root),
            TransferCommand::MarkIncomplete(root) => self.seeding.mark_incomplete(ctx, root),
            TransferCommand::ProvideBases(download, bases) => self.downloads.set_bases(download, bases),
            TransferCommand::MarkPartial(download) => self.downloads.mark_partial(download),
            TransferCommand::Withdraw(offer, cause) => {
                return self.withdraw(ctx, id, offer, Some(cause)).map(|()| None);
            }
            TransferCommand::Retract(_) => unreachable!("it is dispatched with the other retractions"),
            TransferCommand::EndVersions(offer) => {
                let would_link = ctx.log.version_before(offer, ctx.log.chain_length(ctx.me()) + 1).is_some();
                if offer.device == ctx.me()
                    && ctx.log.offer(offer).is_some()
                    && (would_link || ctx.write_queue.has_drafts())
                {
                    return ctx.write_queue.push(Some(id), Body::Later).map(|()| None);
                }
            }
        }
        Ok(Some(crate::Reply::Done))
    }

    /// Accepts times only from the device that a download or a relay is fetching this manifest from.
    pub(super) fn handle_file_times(&mut self, from: DeviceId, root: Root, first_item: u32, modified_ns: Vec<i64>) {
        let mut fetches = self.downloads.of_root(root).chain(self.relaying.manifest_fetches(root));
        if fetches.any(|download| download.is_fetching_manifest_from(from)) {
            drop(fetches);
            self.store_file_times(root, first_item, modified_ns);
        }
    }

    fn store_file_times(&mut self, root: Root, first_item: u32, modified_ns: Vec<i64>) {
        let mut times = std::mem::take(&mut self.seeding.times);
        times.insert(root, first_item, modified_ns);
        times.prune(|root| {
            self.seeding.serves(root)
                || self.downloads.of_root(root).next().is_some()
                || self.downloads.recent_manifest(root).is_some()
                || self.relaying.has_root(root)
        });
        self.seeding.times = times;
    }

    pub(super) fn serves(&self, root: Root) -> bool {
        self.seeding.serves(root)
    }

    pub(super) fn serves_offer(&self, id: EntryId) -> bool {
        self.seeding.has_offer(id)
    }

    pub(super) fn file_times(&self, root: Root) -> &[i64] {
        self.seeding.times.of(root)
    }

    pub(super) fn uploads(&self, now: Time, links: &Links) -> Vec<(Root, Upload)> {
        self.seeding.uploads.list(now, |device| links.is_linked(device) || links.tunnels.is_open(device))
    }

    pub(super) fn upload_limit(&mut self) -> &mut RateLimit {
        &mut self.seeding.uploads.limit
    }

    pub(super) fn next_ticket(&mut self) -> Ticket {
        self.downloads.counters_mut().next_ticket()
    }

    pub(super) fn upload_timeout(&self) -> Option<Time> {
        self.seeding.uploads.limit.poll_timeout()
    }

    // ---- Downloads ---------------------------------------------------------------------------------------------------

    pub(super) fn start_download(
        &mut self,
        ctx: &mut TransferContext<'_>,
        offer: EntryId,
        journal: Option<DownloadJournal>,
    ) -> Result<DownloadId, Refusal> {
        let recalled = self.recalled.take().filter(|(id, _)| *id == offer).map(|(_, manifest)| manifest);
        let offer = ctx.open_equivalent(offer);
        let file_offer = find_offer(ctx, offer)?;
        let root = file_offer.manifest_root;
        self.downloads.start(
            ctx,
            offer,
            file_offer,
            journal,
            self.seeding
                .public_manifest(root)
                .or(self.seeding.whole_copy(ctx.log, offer))
                .or(self.provided.get(&root))
                .or(recalled.as_ref().filter(|it| it.root() == root)),
        )
    }

    /// Advances the searches for seeders, and returns the devices that downloads want direct links to; `None` if that
    /// cannot have changed.
    pub(super) fn search_seeders(&mut self, ctx: &mut SearchContext<'_>) -> Option<BTreeSet<DeviceId>> {
        let have_seeders_changed = self.downloads.take_seeders_changed();
        self.searches.review(ctx, &self.downloads, have_seeders_changed)
    }

    /// Lets the downloads keep a request open on each connection from a seeder.
    pub(super) fn set_extra_connections(&mut self, ctx: &TransferContext<'_>, counts: BTreeMap<DeviceId, usize>) {
        if self.downloads.counters_mut().extra_connections != counts {
            self.downloads.counters_mut().extra_connections = counts;
            self.downloads.refresh_seeders(ctx);
        }
    }

    pub(super) fn holders(&self, id: DownloadId) -> &[DeviceId] {
        self.searches.holders(id)
    }

    pub(super) fn search_timeout(&self) -> Option<Time> {
        self.searches.poll_timeout()
    }

    pub(super) fn relay_timeout(&self) -> Option<Time> {
        self.relaying.poll_timeout()
    }

    pub(super) fn relay_cache_bytes(&self) -> u64 {
        self.relaying.cached_bytes()
    }

    pub(super) fn relays_for_others(&self) -> bool {
        self.downloads.is_sharing && !self.refuses_to_relay
    }

    pub(super) fn enable_sharing(&mut self) {
        self.downloads.is_sharing = true;
    }

    /// Counts the linked devices that offer `root` or announce a copy, and this device if it serves it.
    pub(super) fn reachable_seeders(
        &self,
        links: &Links,
        log: &MessageLog,
        directory: &Directory,
        offers: &[EntryId],
        root: Root,
    ) -> usize {
        let is_disclaimed = |id: EntryId| {
            let name = if log.kind(id) == Some(Kind::FileOffer) { root } else { seeding::whisper_tag(id.counter) };
            self.downloads.has_disclaimed(id.device, name)
        };
        let offers_it = |device| offers.iter().any(|id| id.device == device && !is_disclaimed(*id));
        // A whisper's copy is not served for an offer to the pool.
        let is_public = offers.iter().any(|id| log.kind(*id) == Some(Kind::FileOffer));
        let whispers = if is_public { &[] } else { offers };
        let is_here = self.seeding.serves_whole(root) && (!is_public || self.seeding.seeds_publicly(root));
        let has_copy = |device| {
            whispers.iter().any(|id| {
                log.is_whispered_to(directory, *id, device)
                    && self.downloads.has_announced(device, seeding::copy_tag(*id))
            })
        };
        let others =
            links.linked().filter(|it| self.downloads.has_announced(*it, root) || offers_it(*it) || has_copy(*it));
        // The mailbox is no second copy, since it lets go of what this device has.
        let is_mailed = offers.iter().any(|id| self.downloads.mailed.offers.contains(id));
        usize::from(is_here || is_mailed) + others.count()
    }

    /// Turns the pending work of the seeder and the downloads into outputs, and starts to seed completed downloads.
    /// Returns whether there was any work.
    pub(super) fn flush(&mut self, ctx: &mut TransferContext<'_>) -> bool {
        self.seeding.send_due_frames(ctx);
        let mut completed = Vec::new();
        let has_acted = self.downloads.flush(ctx, &mut completed);
        // Announce seeding before leaving the swarm, so that other downloaders keep their requests to this device.
        for (offer, manifest) in completed {
            self.provided.remove(&manifest.root());
            match ctx.is_public(offer) {
                true => self.seeding.seed_download(ctx, manifest),
                false => self.seeding.seed_whispered_download(ctx, offer, manifest),
            }
        }
        let has_lost_routes = self.downloads.share(ctx);
        let Transfers { seeding, downloads, jobs, relaying, .. } = self;
        let has_relayed = relaying.flush(RelayContext { transfer: ctx, seeding, downloads, jobs });
        self.start_reads(ctx) || has_acted || has_lost_routes || has_relayed
    }
}

/// Looks up an open file offer.
fn find_offer<'a>(ctx: &TransferContext<'a>, id: EntryId) -> Result<&'a FileOffer, Refusal> {
    if ctx.is_public(id) && ctx.is_withdrawn(id) {
        return Err(Refusal::Withdrawn);
    }
    ctx.log.offer(id).filter(|offer| offer.manifest_bytes > 0).ok_or(Refusal::NotFound("file offer"))
}

/// Returns the body that ends one of our offers. A whispered offer is retracted like a text, so as not to reveal that it
/// was an offer.
fn withdrawal_body(ctx: &TransferContext<'_>, offer: EntryId) -> Body {
    if ctx.is_public(offer) { Body::FileWithdraw { counter: offer.counter } } else { Body::Retract(offer) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::test_fixture::{Fixture, offered_folder};

    #[test]
    fn restart_serves_offers_that_have_their_files_and_withdraws_none() {
        let (mut f, mut transfers) = (Fixture::new(), Transfers::default());
        let [(kept, manifest), (lost, _)] = ["kept", "lost"].map(|name| {
            let (offer, manifest) = offered_folder(name);
            (f.append(Body::FileOffer(offer)).id, manifest)
        });
        f.log.set_durable(lost.counter);
        let mut queue = f.write_queue();
        transfers.restore(&mut f.transfer_context(&mut queue), vec![(kept, manifest)], Vec::new());
        assert_eq!(Vec::from_iter(transfers.seeding.offers()), [kept]);
        assert!(!queue.has_drafts());
    }
}
