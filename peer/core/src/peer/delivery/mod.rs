//! Delivery and read marks, from signed receipts (docs/decisions/0042-delivery-marks.md).
//!
//! ```text
//!   reader:  log -> `issuer` -> durable -> `outgoing` --- a link, a packet or a note ---> `tracker`  :author
//!                                                   '---> a neighbour's `carried` ------'
//! ```

mod carried;
mod issuer;
mod mailed;
mod outgoing;
mod ranges;
mod receipt;
mod records;
mod tracker;

use prost::Message as _;
use rockpool_base::{Rate, RateLimiter};
use rockpool_proto::limits::RECEIPTS_CARRIED_MAX;
use rockpool_proto::peer::v1 as wire;
use rockpool_proto::{AccountId, DeviceId};

use self::carried::Carried;
use self::issuer::Issuer;
pub(super) use self::mailed::MailboxProgress;
use self::outgoing::Outgoing;
use self::receipt::{RECEIPT_BYTES_MAX, Receipt, parties, send_receipts};
use self::tracker::Tracker;
use super::connections::{ConnectionContext, Connections};
use super::conversation::Conversation;
use crate::api::delivery::{Delivery, LostCopies};
use crate::api::event::Event;
use crate::api::output::Refusal;
use crate::common::local_device::LocalDevice;
use crate::common::record::Record;
use crate::common::time::Time;
use crate::entry::{Body, EntryId, Kind, StoredEntry};
use crate::log::{Ignore, MessageLog};
use crate::network::capabilities::Features;

/// The limit on receipts accepted from one device. The burst covers all that a new neighbour may have.
const RECEIPT_RATE: Rate = Rate::per_second(2 * RECEIPTS_CARRIED_MAX as u64, 100);

/// The state that delivery marks borrow.
pub(super) struct DeliveryContext<'a> {
    pub(super) log: &'a MessageLog,
    pub(super) connections: &'a mut Connections,
    pub(super) connection: ConnectionContext<'a>,
}

#[derive(Debug)]
pub(super) struct DeliveryMarks {
    issuer: Issuer,
    outgoing: Outgoing,
    carried: Carried,
    tracker: Tracker,
    limiter: RateLimiter<DeviceId>,
    writes: Vec<Record>,
}

impl DeliveryMarks {
    pub(super) fn open(local: &LocalDevice, log: &MessageLog) -> DeliveryMarks {
        DeliveryMarks {
            issuer: Issuer::open(log),
            outgoing: Outgoing::new(local),
            carried: Carried::open(&*log.store_view()),
            tracker: Tracker::open(log),
            limiter: RateLimiter::default(),
            writes: Vec::new(),
        }
    }

    pub(super) fn delivery(&self, conversation: Conversation<'_>, id: EntryId) -> Option<Delivery> {
        self.tracker.delivery(conversation, id)
    }

    pub(super) fn undelivered(&self, conversation: Conversation<'_>) -> Vec<EntryId> {
        self.tracker.undelivered(conversation)
    }

    pub(super) fn undelivered_retractions(&self, conversation: Conversation<'_>, mailbox_counter: u64) -> Vec<EntryId> {
        self.tracker.undelivered_retractions(conversation, mailbox_counter)
    }

    pub(super) fn unmailed_retractions(&self, log: &MessageLog, mailbox_counter: u64) -> usize {
        self.tracker.unmailed_retractions(log, mailbox_counter)
    }

    pub(super) fn stranded_count(
        &self,
        conversation: Conversation<'_>,
        lost: LostCopies,
        is_admitted: &dyn Fn(DeviceId) -> bool,
    ) -> usize {
        self.tracker.stranded(conversation, lost, is_admitted).len()
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.issuer.poll_timeout().into_iter().chain(self.outgoing.poll_timeout()).min()
    }

    // ---- The log -----------------------------------------------------------------------------------------------------

    /// Handles an entry that has just arrived, become durable or been decrypted.
    pub(super) fn handle_readable_entry(&mut self, log: &MessageLog, entry: &StoredEntry) {
        match entry.body {
            _ if entry.id.device == log.local_device_id() => self.tracker.retry_unmatched(log),
            Body::Retract(target) if target.device == entry.id.device && log.may_hold_text(target) => {
                self.issuer.invalidate(target);
            }
            _ if log.needs_receipt(entry.id) || entry.handover.is_some() => self.issuer.invalidate(entry.id),
            _ => {}
        }
    }

    /// Handles an entry that this device has just appended.
    pub(super) fn handle_own_entry(&mut self, conversation: Conversation<'_>, entry: &StoredEntry) {
        if entry.kind == Kind::Whisper {
            self.tracker.handle_own_whisper(conversation, entry.id);
        }
    }

    /// Handles the removal of our entries from `first` on.
    pub(super) fn handle_rewind(&mut self, first: EntryId) {
        self.tracker.handle_rewind(first.counter);
    }

    /// Handles a reply of the pool's mailbox.
    pub(super) fn handle_mailbox(&mut self, progress: MailboxProgress) {
        self.tracker.handle_mailbox(progress);
    }

    pub(super) fn handle_mailbox_off(&mut self) {
        self.tracker.handle_mailbox_off();
    }

    /// Marks the messages up to `last` as read, or only the whispers of the account `whispers_of`.
    pub(super) fn mark_read(
        &mut self,
        Conversation { membership, log }: Conversation<'_>,
        last: EntryId,
        whispers_of: Option<AccountId>,
    ) -> Result<(), Refusal> {
        let (directory, place) = (membership.directory(), log.place(last).ok_or(Refusal::NotFound("message"))?);
        let is_shown = |author: DeviceId| {
            log.ignores(directory, author) != Some(Ignore::Blocked)
                && whispers_of.is_none_or(|account| directory.member_of(author).is_some_and(|it| it.account == account))
        };
        self.writes.extend(self.issuer.mark_read(log, place, is_shown, whispers_of.is_some()));
        Ok(())
    }

    // ---- Links -------------------------------------------------------------------------------------------------------

    pub(super) fn link_up(&mut self, ctx: &mut DeliveryContext<'_>, device: DeviceId) {
        self.outgoing.link_up(&mut ctx.connection, ctx.log, device);
        send_receipts(&mut ctx.connection.sender, device, &self.carried.for_author(device));
    }

    /// Records that a link went down, or that the roster or the members changed.
    pub(super) fn handle_route_change(&mut self) {
        self.outgoing.handle_route_change();
    }

    /// Handles the chain heads of a neighbour whose copy of our chain has been compared with ours.
    pub(super) fn handle_heads(&mut self, ctx: &mut DeliveryContext<'_>, from: DeviceId, heads: &[(DeviceId, u64)]) {
        let own = heads.iter().find(|(author, _)| *author == ctx.log.local_device_id());
        let Some((_, counter)) = own else { return };
        let features = ctx.connection.sender.links.capabilities(from).map_or(Features(0), |it| it.features);
        self.tracker.handle_claim(ctx.log, from, *counter, features);
    }

    /// Applies the receipts for this device, and carries the sender's own for other authors. An invalid one is
    /// dropped without blame, since a carrier does not verify what it forwards.
    pub(super) fn handle_receipts(
        &mut self,
        ctx: &mut DeliveryContext<'_>,
        from: DeviceId,
        receipts: Vec<wire::DeliveryReceipt>,
    ) {
        let (local, sender) = (ctx.connection.local, &mut ctx.connection.sender);
        let membership = sender.membership;
        for sealed in receipts {
            if self.limiter.try_take(sender.now.time, from, RECEIPT_RATE, 1).is_err() {
                return;
            }
            let Some((author, reader)) = parties(&sealed) else { continue };
            if sealed.encoded_len() > RECEIPT_BYTES_MAX || reader == author || membership.is_excluded(reader) {
                continue;
            }
            if author == local.id {
                if let Some(receipt) = Receipt::open(local, membership, reader, &sealed) {
                    self.tracker.handle_receipt(ctx.log, reader, receipt);
                }
            } else if reader == from && membership.directory().device(author).is_some() {
                send_receipts(sender, author, std::slice::from_ref(&sealed));
                self.carried.put((author, reader), sealed, &mut self.writes);
            }
        }
    }

    /// Sends the receipts that are due and reports changed marks. Returns the records for the next write batch.
    pub(super) fn advance(&mut self, ctx: &mut DeliveryContext<'_>) -> Vec<Record> {
        for (author, receipt) in self.issuer.poll_durable(ctx.connection.sender.now.time, ctx.log) {
            self.outgoing.put(author, receipt);
        }
        self.outgoing.send(ctx.connections, &mut ctx.connection, ctx.log);
        // The commit that switches the mailbox off also empties it.
        if ctx.connection.sender.membership.authority().ledger().is_some_and(|it| it.mailbox_since().is_none()) {
            self.tracker.handle_mailbox_off();
        }
        let changed = self.tracker.take_changed_messages(ctx.log);
        if !changed.is_empty() {
            ctx.connection.sender.outbox.event(Event::Delivery(changed));
        }
        self.tracker.take_records(ctx.log, &mut self.writes);
        std::mem::take(&mut self.writes)
    }
}
