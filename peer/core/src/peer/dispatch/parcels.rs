//! Connects the mailbox's parcels to the driver and to the downloads.

use crate::api::call::CallError;
use crate::api::input::Input;
use crate::api::parcels::{MailedState, ParcelCall, ParcelReply};
use crate::common::time::Now;
use crate::entry::EntryId;
use crate::peer::Peer;
use crate::peer::mailbox::Parcels;
use crate::transfer::Root;

#[doc(hidden)]
impl Peer {
    /// Lets the peer use parcels, because the driver makes the calls of [`Peer::poll_parcel_call`].
    pub fn enable_parcels(&mut self) {
        self.parcels.is_enabled = true;
    }

    /// Returns the next call with its id. Drain to `None` along with [`Peer::poll_output`].
    pub fn poll_parcel_call(&mut self) -> Option<(u64, ParcelCall)> {
        self.parcels.poll_call()
    }

    /// Processes a call's result, like an input.
    pub fn handle_parcel_reply(&mut self, now: Now, id: u64, result: Result<ParcelReply, CallError>) {
        self.set_time(now);
        let entries = self.with_parcels(|parcels, ctx| parcels.handle_reply(&mut ctx.base, id, result));
        if !entries.is_empty() {
            self.release_vouched(&entries);
            entries.iter().for_each(|entry| self.handle_readable_entry(entry));
            self.with_transfers(|transfers, ctx| transfers.handle_entries(ctx, &entries));
            self.mailbox.handle_history(now.time);
        }
        self.handle_input(now, Input::Timeout);
    }

    /// Asks the holders of this content to leave it in the mailbox, if that holds files. An input must follow.
    pub fn request_by_mailbox(&mut self, root: Root) {
        let offers = Vec::from_iter(self.open_offers_of(root));
        self.parcels.request(offers);
    }

    /// Returns whether a download would ask the mailbox. Only then does it tell what it holds for other devices.
    pub fn may_request_by_mailbox(&self, offer: EntryId) -> bool {
        self.log.offer(offer).is_some_and(|offer| self.parcels.may_request(&self.membership, offer))
    }

    /// Returns whether the mailbox holds an offer's files for this device.
    pub fn is_in_mailbox(&self, offer: EntryId) -> bool {
        self.transfers.downloads.mailed.offers.contains(&offer)
    }

    /// Returns how far the files of one of this device's offers have come on their way into the mailbox.
    pub fn mailed_state(&self, offer: EntryId) -> Option<MailedState> {
        let state = (offer.device == self.local.id).then(|| self.parcels.state(&self.membership, &self.log, offer))?;
        let is_here = self.transfers.seeding.whole_copy(&self.log, offer).is_some();
        state.map(|it| {
            if is_here || matches!(it, MailedState::Held | MailedState::TooLarge) {
                it
            } else {
                MailedState::Unreadable
            }
        })
    }

    /// Returns whether the files of one of this device's offers may be waiting in the mailbox for a reader.
    pub fn may_wait_in_mailbox(&self, offer: EntryId) -> bool {
        self.parcels.may_hold(&self.membership, &self.log, offer)
    }

    /// Returns this device's offers whose files the mailbox should hold, and does not.
    pub fn unmailed_offers(&self) -> impl Iterator<Item = (EntryId, MailedState)> {
        let states = self.log.own_offers_after(0).filter_map(|id| Some((id, self.mailed_state(id)?)));
        states.filter(|(_, state)| !matches!(state, MailedState::Held | MailedState::TooLarge))
    }

    /// Counts the parts that this device has stored in the mailbox since the pool was opened.
    pub fn mailed_part_count(&self) -> u64 {
        self.parcels.sent_parts
    }

    /// Returns whether files have come into the mailbox or left it, or were refused, since the last call.
    pub fn take_has_parcel_news(&mut self) -> bool {
        std::mem::take(&mut self.parcels.has_news)
    }

    /// Returns whether the downloads may have new work.
    pub(super) fn serve_from_parcels(&mut self) -> bool {
        let has_changed = self.with_parcels(Parcels::update_sources);
        if has_changed {
            self.with_transfers(|transfers, ctx| transfers.downloads.refresh_seeders(ctx));
        }
        self.parcels.serve(self.now.time, &mut self.transfers) || has_changed
    }
}
