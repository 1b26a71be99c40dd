//! The read-only queries of a [`Peer`], each answered by one of its parts.

use std::collections::BTreeSet;
use std::sync::Arc;

use rockpool_proto::DeviceId;
use rockpool_trust::Ledger;

use super::{Peer, Upload};
use crate::api::call::{Call, CallHashes};
use crate::api::delivery::Delivery;
use crate::api::stored_messages::{Notice, NoticeReason, StoredMessageCall};
use crate::common::time::Time;
use crate::entry::{Body, EntryId, FileOffer, OrderKey, StoredEntry};
use crate::live::Broadcast;
use crate::log::{Board, Ignore, Message, MessageLog};
use crate::network::capabilities::Capabilities;
use crate::roster::{Directory, Roster};
use crate::transfer::manifest::Manifest;
use crate::transfer::{DownloadId, LocalCopy, Root};

impl Peer {
    // ---- Members and links -------------------------------------------------------------------------------------------

    pub fn device_id(&self) -> DeviceId {
        self.local.id
    }

    /// Returns the pool's members, with all their devices.
    pub fn directory(&self) -> &Directory {
        self.membership.directory()
    }

    /// Returns the signed membership ledger; `None` in a pool created before ledgers existed.
    pub fn ledger(&self) -> Option<&Ledger> {
        self.membership.authority().ledger()
    }

    /// Returns the present devices, as last reported by the cluster.
    pub fn roster(&self) -> &Roster {
        self.membership.roster()
    }

    /// Returns the other devices that are present, by roster or by link.
    pub fn present(&self) -> &BTreeSet<DeviceId> {
        self.presence.devices()
    }

    /// Returns whether the stream to the cluster is connected.
    pub fn is_attached(&self) -> bool {
        self.membership.is_attached()
    }

    /// Returns whether the cluster has told of all revocations and departures, so that a deletion can be final.
    #[doc(hidden)]
    pub fn knows_departures(&self) -> bool {
        self.membership.knows_departures()
    }

    /// Returns whether a device is a browser tab. A tab loses access to its offered files when it closes, and cannot
    /// withdraw them then.
    pub fn is_tab(&self, device: DeviceId) -> bool {
        self.membership.is_tab(device)
    }

    /// Returns whether the operator or the members' reports have suspended a device.
    #[doc(hidden)]
    pub fn is_suspended(&self, device: DeviceId) -> bool {
        self.directory().is_suspended(self.roster(), device)
    }

    /// Returns the devices with an open link.
    pub fn linked(&self) -> impl Iterator<Item = DeviceId> {
        self.links.linked()
    }

    /// Returns the devices to which a link is wanted but not yet up.
    pub fn connecting(&self) -> impl Iterator<Item = DeviceId> {
        self.connections.connecting(&self.links)
    }

    /// Returns the devices to which no link could be made, each with the way that messages take instead.
    #[doc(hidden)]
    pub fn unreachable(&self) -> Vec<(DeviceId, Option<super::Detour>)> {
        let can_upload = || {
            let ctx = self.membership.ledger_context(self.now.time, &self.local, &self.log);
            self.membership.authority().require().is_ok_and(|state| state.has_safe_key(ctx))
        };
        let works = |detour: &super::Detour| *detour != super::Detour::Mailbox || can_upload();
        let with_detour = |device| (device, self.connections.detour_to(device).filter(works));
        match self.connections.is_isolated(self.now.time, &self.links) {
            true => self.present().iter().copied().map(with_detour).collect(),
            false => self.connections.detours.unreachable(self.now.time).map(with_detour).collect(),
        }
    }

    /// Returns the protocol version and features negotiated on the link to `device`.
    pub fn agreement(&self, device: DeviceId) -> Option<Capabilities> {
        self.links.capabilities(device)
    }

    // ---- Messages ----------------------------------------------------------------------------------------------------

    /// Returns the message log, including retracted entries.
    pub fn log(&self) -> &MessageLog {
        &self.log
    }

    /// Returns the last `limit` entries before `before` (or overall), oldest first, without board entries and retracted
    /// ones.
    pub fn history(&self, before: Option<OrderKey>, limit: usize) -> Vec<Arc<StoredEntry>> {
        self.conversation().history(before, limit)
    }

    /// Returns a text message that this device can read, whispered or not, with its edits and reactions.
    pub fn message(&self, id: EntryId) -> Option<Message> {
        self.conversation().message(id)
    }

    /// Returns how far a text message of this device has come. `None` for other entries, for a retracted message, and
    /// for one from before this device tracked delivery that nobody has confirmed since.
    pub fn delivery(&self, id: EntryId) -> Option<Delivery> {
        self.delivery.delivery(self.conversation(), id)
    }

    /// Returns this device's messages that neither another device nor the mailbox is known to have, oldest first.
    pub fn undelivered(&self) -> Vec<EntryId> {
        self.delivery.undelivered(self.conversation())
    }

    /// Returns the messages and file offers that others may have, while their retraction or withdrawal is only here.
    pub fn undelivered_retractions(&self) -> Vec<EntryId> {
        self.delivery.undelivered_retractions(self.conversation(), self.mailbox.counter())
    }

    /// Counts the messages that the mailbox may still deliver, although we have taken them back. No other device can tell it.
    #[doc(hidden)]
    pub fn unmailed_retractions(&self) -> usize {
        let is_on = self.ledger().is_some_and(|it| rockpool_trust::mailbox::parcels::is_open_to(it, self.device_id()));
        if is_on { self.delivery.unmailed_retractions(&self.log, self.mailbox.counter()) } else { 0 }
    }

    /// Counts the messages and retractions that a member could no longer get once our account's copies and these are lost.
    /// `admitted` lists the devices that the cluster still serves, which a closed pool cannot know.
    #[doc(hidden)]
    pub fn stranded_count(&self, lost: crate::LostCopies, admitted: Option<&[DeviceId]>) -> usize {
        let is_admitted =
            |device| !self.membership.is_excluded(device) && admitted.is_none_or(|it| it.contains(&device));
        self.delivery.stranded_count(self.conversation(), lost, &is_admitted)
    }

    /// Makes the delivery queries disregard what the mailbox held when the pool was last open.
    #[doc(hidden)]
    pub fn disregard_mailbox(&mut self) {
        self.delivery.handle_mailbox_off();
    }

    /// Returns the devices whose users are typing.
    pub fn typists(&self) -> impl Iterator<Item = DeviceId> {
        self.typing.typists()
    }

    /// Returns a file offer that this device can read as a message: its caption, recipient and reactions.
    pub fn offer_as_message(&self, id: EntryId) -> Option<Message> {
        self.conversation().offer_as_message(id)
    }

    /// Returns whether this device has blocked or muted the owner of `device`.
    pub fn ignores(&self, device: DeviceId) -> Option<Ignore> {
        self.log.ignores(self.directory(), device)
    }

    /// Counts the entries that are known to exist but have not arrived yet.
    pub fn missing_entries(&self) -> u64 {
        let devices = self.directory().members().flat_map(|member| &member.devices);
        // Saturate the sum, since a lying device may claim an arbitrarily large counter.
        devices.map(|device| self.missing_of(device.key.device_id())).fold(0, u64::saturating_add)
    }

    /// Counts the entries of one device that are known to exist but have not arrived yet.
    pub fn missing_of(&self, device: DeviceId) -> u64 {
        self.replication.missing_of(&self.log, device)
    }

    /// Returns the devices that were in the pool while this one was offline, and have not sent their chain heads since.
    /// Messages from them may be missing beyond what [`Peer::missing_entries`] counts.
    pub fn maybe_missed_from(&self) -> &BTreeSet<DeviceId> {
        self.replication.missed.flagged()
    }

    /// Returns whether known missing messages may belong between this entry and the message shown before it.
    pub fn has_gap_before(&self, entry: &StoredEntry) -> bool {
        self.replication.has_gap_before(self.directory(), &self.log, entry.id)
    }

    /// Returns the hashes for a call that was just output.
    #[doc(hidden)]
    pub fn hashes_for(&self, call: &Call) -> CallHashes {
        let mut hashes = CallHashes::default();
        match call {
            Call::Kept(StoredMessageCall::Save(id, _)) => {
                hashes.subject = self.stored_messages.entry_to_save(self.conversation(), *id)
            }
            Call::Kept(StoredMessageCall::Retract(id)) => hashes.subject = self.log.entry(*id),
            Call::Kept(StoredMessageCall::Mailbox(request)) => {
                hashes.head_tags = super::mailbox::head_tags(&self.log, request)
            }
            _ => {}
        }
        hashes
    }

    /// Returns the user's mentions or the pool's pinned announcements, oldest first.
    pub fn notices(&self, reason: NoticeReason) -> Vec<Notice> {
        self.stored_messages.notices(self.conversation(), reason, false)
    }

    /// Returns the pinned announcements that [`Peer::notices`] does not list yet, mostly because their text or the key
    /// to it has not arrived.
    pub fn pending_announcements(&self) -> Vec<Notice> {
        self.stored_messages.pending_announcements(self.conversation())
    }

    /// Returns whether a message was pinned as an announcement.
    pub fn is_announced(&self, id: EntryId) -> bool {
        self.conversation().is_announced(id)
    }

    /// Returns the notices that have not been shown yet.
    pub fn unread(&self, reason: NoticeReason) -> Vec<Notice> {
        self.stored_messages.notices(self.conversation(), reason, true)
    }

    /// Returns whether the user has muted notices in this pool.
    pub fn is_muted(&self) -> bool {
        self.stored_messages.is_muted()
    }

    /// Returns the counter up to which the pool's mailbox has taken this device's entries, by the cluster's last reply.
    /// It holds each until all devices have fetched it or it expires. The counter is 0 while the mailbox is off, and
    /// until the first reply after a start.
    pub fn mailbox_counter(&self) -> u64 {
        self.mailbox.counter()
    }

    /// While a long history is on its way, calls `read` on a peer whose log has only the newest of the missing entries.
    #[doc(hidden)]
    pub fn read_recent<T>(&mut self, read: impl FnOnce(&Peer) -> T) -> Option<T> {
        let excerpt = self.log.excerpt(self.membership.directory(), self.now.wall_ms)?;
        let whole = std::mem::replace(&mut self.log, excerpt);
        let result = read(self);
        self.log = whole;
        Some(result)
    }

    /// Returns whether an exchange with the mailbox is under way. A driver should let it end before it closes the pool.
    pub fn is_mailbox_busy(&self) -> bool {
        self.mailbox.is_busy() || self.parcels.is_busy()
    }

    // ---- Files -------------------------------------------------------------------------------------------------------

    /// Returns the open file offers, in log order.
    pub fn offers(&self) -> Vec<(EntryId, &FileOffer)> {
        self.log.offers(self.directory())
    }

    /// Returns the open offers of one content, by device and counter.
    #[doc(hidden)]
    pub fn open_offers_of(&self, root: Root) -> impl Iterator<Item = EntryId> {
        self.log.offers_of(root).filter(|id| !self.log.is_withdrawn(self.directory(), *id))
    }

    /// Returns whether a file offer comes from a browser tab that is not present. Such an offer is not listed, but
    /// reappears if the tab was only asleep.
    pub fn has_lapsed(&self, offer: EntryId) -> bool {
        offer.device != self.device_id() && self.is_tab(offer.device) && !self.present().contains(&offer.device)
    }

    /// Returns whether the wait for the neighbours to report this device's chain has ended. An entry that no user has
    /// asked for should not be written before, since the store may have been rolled back.
    pub fn has_checked_own_chain(&self) -> bool {
        self.write_queue.has_heard_heads()
    }

    /// Returns whether entries of this device are queued or not yet durable.
    #[doc(hidden)]
    pub fn has_unwritten_entries(&self) -> bool {
        self.write_queue.has_drafts() || self.log.have_of(self.device_id()) < self.log.chain_length(self.device_id())
    }

    /// Returns whether this device has all of its chain that its neighbours and the mailbox have; `None` if none has said.
    #[doc(hidden)]
    pub fn is_own_chain_whole(&self) -> Option<bool> {
        let sync = self.replication.sync();
        if self.mailbox.is_recovering(&self.membership) || self.log.has_displaced() {
            return Some(false);
        }
        match sync.has_received_any_heads() {
            true => Some(sync.has_verified_own_chain(&self.log)),
            false => self.mailbox.confirms_chain(&self.log),
        }
    }

    /// Returns whether this device serves this content, for an offer of its own or from a finished download.
    #[doc(hidden)]
    pub fn serves(&self, root: Root) -> bool {
        self.transfers.serves(root)
    }

    /// Returns whether this device serves this content from a finished download.
    #[doc(hidden)]
    pub fn serves_download(&self, root: Root) -> bool {
        self.transfers.seeding.serves_download(root)
    }

    /// Returns whether this device made an offer and knows where its files are, which it may not after a restore.
    #[doc(hidden)]
    pub fn serves_offer(&self, id: EntryId) -> bool {
        self.transfers.serves_offer(id)
    }

    /// Returns the offer that directly replaced `offer`. A device publishes a new version as consecutive entries:
    /// the new offer, and the withdrawals of the old ones.
    pub fn next_version(&self, offer: EntryId) -> Option<EntryId> {
        let id = |counter| EntryId { counter, ..offer };
        let ends_it = |counter| {
            self.log.kind(id(counter)).is_some_and(|kind| kind.is_control_entry())
                && self.log.entry(id(counter)).is_some_and(|entry| match entry.body {
                    Body::FileWithdraw { counter } => counter == offer.counter,
                    Body::Retract(target) => target == offer,
                    _ => false,
                })
        };
        if !self.log.is_withdrawn(self.directory(), offer) {
            return None;
        }
        let withdrawal = (offer.counter.checked_add(2)?..=self.log.have_of(offer.device)).find(|at| ends_it(*at))?;
        // After a rollback, a withdrawal may be written again behind an unrelated offer.
        let is_final = self.log.entry(id(withdrawal))?.ending().is_some_and(|it| it.next.is_none());
        self.log.version_before(offer, withdrawal).filter(|_| !is_final)
    }

    /// Returns the modification times of the items of served or downloading content, in nanoseconds since 1970 UTC.
    /// A time that is 0 or beyond the end is unknown.
    pub fn file_times(&self, root: Root) -> &[i64] {
        self.transfers.file_times(root)
    }

    /// Returns the devices that fetch or have fetched content that this device serves.
    pub fn uploads(&self, now: Time) -> Vec<(Root, Upload)> {
        self.transfers.uploads(now, &self.links)
    }

    /// Returns the manifest roots whose downloads have priority.
    pub fn preferred(&self) -> &[Root] {
        self.transfers.downloads.preferred()
    }

    /// Returns a running download's manifest, once it has arrived.
    pub fn download_manifest(&self, id: DownloadId) -> Option<&Manifest> {
        self.transfers.downloads.manifest(id)
    }

    /// Returns the present devices that are thought to have a download's content.
    #[doc(hidden)]
    pub fn download_holders(&self, id: DownloadId) -> &[DeviceId] {
        self.transfers.holders(id)
    }

    /// Returns whether the download of `root` lacks data that no device can supply at present. A reachable seeder may be
    /// unable to, as when its files are missing.
    pub fn is_download_waiting(&self, root: Root) -> bool {
        self.transfers.downloads.is_waiting(root)
    }

    /// Returns whether a download in progress has finished the item at this position of its manifest.
    #[doc(hidden)]
    pub fn download_has_item(&self, root: Root, position: u32) -> bool {
        self.transfers.downloads.has_item(root, position)
    }

    /// Returns the files of a download that a reachable seeder has failed to read, by manifest position.
    #[doc(hidden)]
    pub fn unreadable_files(&self, id: DownloadId) -> BTreeSet<u32> {
        self.transfers.downloads.unreadable_files(id)
    }

    /// Returns the files on this device that the download of an offer may copy instead of fetching them.
    #[doc(hidden)]
    pub fn local_copies(&self, offer: EntryId, manifest: &Manifest) -> Vec<LocalCopy> {
        self.transfers.seeding.local_copies(&self.log, self.directory(), offer, manifest)
    }

    /// Counts the reachable seeders of `root`: linked devices that offer it or announce a copy, and this device.
    pub fn seeders_in_reach(&self, root: Root) -> usize {
        self.transfers.reachable_seeders(
            &self.links,
            &self.log,
            self.directory(),
            &Vec::from_iter(self.open_offers_of(root)),
            root,
        )
    }

    /// Counts the reachable seeders as if this were the only offer of its content.
    #[doc(hidden)]
    pub fn seeders_of_offer(&self, id: EntryId) -> usize {
        let root =
            self.log.offer(id).filter(|_| !self.log.is_withdrawn(self.directory(), id)).map(|it| it.manifest_root);
        root.map_or(0, |root| self.transfers.reachable_seeders(&self.links, &self.log, self.directory(), &[id], root))
    }

    /// Returns the bytes of file data that this device holds, or has requested, as a relay for others.
    pub fn relay_cache_bytes(&self) -> u64 {
        self.transfers.relay_cache_bytes()
    }

    // ---- The board and broadcasts ------------------------------------------------------------------------------------

    /// Returns a view of the pool's board.
    pub fn board(&self) -> Board<'_> {
        self.log.board(self.directory())
    }

    /// Returns the pool's current broadcast, whether from this device or another.
    pub fn broadcast(&self) -> Option<&Broadcast> {
        self.broadcasting.broadcast()
    }

    /// Returns whether a device may broadcast, which requires that its owner may announce without a vote.
    pub fn may_broadcast(&self, device: DeviceId) -> bool {
        self.membership.may_broadcast(device)
    }

    #[cfg(test)]
    pub(super) fn debug_summary(&self) -> String {
        let (negotiation, sync) = (&self.connections.negotiation, self.replication.sync());
        format!("{:?} {negotiation:?} {:?} {sync:?} {:?}", self.timers, self.links, self.write_queue)
    }
}
