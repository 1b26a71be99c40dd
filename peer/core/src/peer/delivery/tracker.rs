//! The author's side of delivery marks: one record per reader, from which the state of each own message follows.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_proto::DeviceId;
use rockpool_proto::internal::peer::v1 as wire;

use super::mailed::{MailboxProgress, Mailed};
use super::ranges::Ranges;
use super::receipt::Receipt;
use super::records;
use crate::api::delivery::{Delivery, DeliveryState, LostCopies};
use crate::common::record::Record;
use crate::entry::{EntryId, Kind, Recipient};
use crate::log::MessageLog;
use crate::network::capabilities::Features;
use crate::peer::conversation::Conversation;
use crate::roster::Member;

/// The most entries whose change is reported in one event.
const REPORTED_ENTRIES_MAX: usize = 200;

/// What is known about one other device's copy of our chain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Reader {
    /// The union of its receipts. A delivery stays one even if the device later loses or deletes the message.
    confirmed: Receipt,
    /// The chain head that a device without receipts has announced.
    claimed: u64,
    /// The first and last whisper that was addressed to the device but not encrypted for it.
    skipped: Option<(u64, u64)>,
}

impl Reader {
    fn held(&self) -> Ranges {
        let mut held = Ranges::span(1, self.claimed);
        held.add(&self.confirmed.stored);
        held
    }

    fn state_of(&self, counter: u64, needs_slot: bool) -> DeliveryState {
        let can_decrypt = !needs_slot
            || (self.confirmed.first_whisper.is_some_and(|first| first <= counter)
                && self.skipped.is_none_or(|(first, last)| !(first..=last).contains(&counter)));
        match self.confirmed.stored.contains(counter) {
            true if can_decrypt && self.confirmed.read.contains(counter) => DeliveryState::Read,
            true if can_decrypt => DeliveryState::Delivered,
            is_stored if is_stored || counter <= self.claimed => DeliveryState::Sent,
            _ => DeliveryState::Local,
        }
    }

    fn to_wire(&self) -> wire::DeliveryRecord {
        let (first_skipped, last_skipped) = self.skipped.unwrap_or_default();
        let confirmed = Some(self.confirmed.to_wire());
        wire::DeliveryRecord { confirmed, claimed_counter: self.claimed, first_skipped, last_skipped }
    }

    fn from_wire(record: &wire::DeliveryRecord) -> Option<Reader> {
        Some(Reader {
            confirmed: Receipt::from_wire(record.confirmed.as_ref()?)?,
            claimed: record.claimed_counter,
            skipped: (record.first_skipped > 0).then_some((record.first_skipped, record.last_skipped)),
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct Tracker {
    readers: BTreeMap<DeviceId, Reader>,
    /// Receipts about entries that our chain lacks. After a restore they match once the chain has come back.
    unmatched: BTreeMap<DeviceId, Receipt>,
    /// Our entries up to this counter were written by a release without marks, so no receipt means nothing.
    untracked: u64,
    is_untracked_stored: bool,
    mailed: Mailed,
    is_mailed_unwritten: bool,
    unwritten: BTreeSet<DeviceId>,
    unreported: Ranges,
}

impl Tracker {
    pub(super) fn open(log: &MessageLog) -> Tracker {
        let (view, me) = (log.store_view(), log.local_device_id());
        let since = records::load::<u64>(&*view, records::TRACKED_SINCE).pop().map(|(_, counter)| counter);
        let stored = records::load::<wire::DeliveryRecord>(&*view, records::CONFIRMED).into_iter();
        let readers = stored.filter_map(|(key, record)| Some((key[..].try_into().ok()?, Reader::from_wire(&record)?)));
        // An earlier release may have rewritten the chain since a record was stored.
        let readers = readers.filter(|(_, reader)| reader.confirmed.matches(log, me)).collect();
        let untracked = since.unwrap_or(log.chain_length(me));
        let mailed = records::load::<wire::MailboxDeliveryRecord>(&*view, records::MAILED).pop();
        let mut mailed = mailed.and_then(|(_, record)| Mailed::from_wire(&record)).unwrap_or_default();
        mailed.truncate(log.chain_length(me));
        Tracker { readers, untracked, is_untracked_stored: since.is_some(), mailed, ..Tracker::default() }
    }

    // ---- Evidence ----------------------------------------------------------------------------------------------------

    pub(super) fn handle_receipt(&mut self, log: &MessageLog, reader: DeviceId, receipt: Receipt) {
        if !receipt.matches(log, log.local_device_id()) {
            self.unmatched.insert(reader, receipt);
            return;
        }
        self.change(reader, |Reader { confirmed, .. }| {
            for (known, new) in [(&mut confirmed.stored, &receipt.stored), (&mut confirmed.read, &receipt.read)] {
                known.add(new);
                known.trim();
            }
            confirmed.first_whisper = confirmed.first_whisper.into_iter().chain(receipt.first_whisper).min();
            confirmed.last_handover = confirmed.last_handover.max(receipt.last_handover);
        });
    }

    /// Handles a device's announced head of our chain. The head has no hash, so it is ignored if it may be on another
    /// branch.
    pub(super) fn handle_claim(&mut self, log: &MessageLog, reader: DeviceId, head: u64, features: Features) {
        let device = log.local_device_id();
        if head > log.have_of(device) || log.has_abandoned_own_counter(head) {
            return;
        }
        if !features.contains(Features::RECEIPTS) {
            return self.change(reader, |known| known.claimed = known.claimed.max(head));
        }
        // Earlier releases send a receipt only for texts, so the head confirms the retractions after the last text.
        let held = self.readers.get(&reader).map(Reader::held).unwrap_or_default();
        let newest = (*log.retained_counters(device).start()..=head).rev().map(|counter| EntryId { device, counter });
        let is_offer = |id| !features.contains(Features::OFFER_RECEIPTS) && log.kind(id) == Some(Kind::FileOffer);
        let tail = newest.take_while(|id| !held.contains(id.counter) && (is_offer(*id) || !log.may_hold_text(*id)));
        // It does not show that the reader can decrypt an offer, only that it has been passed on.
        if tail.clone().any(is_offer) {
            self.change(reader, |known| known.claimed = known.claimed.max(head));
        } else if tail.clone().any(|id| log.is_retraction(id))
            && let Some(first) = tail.last()
        {
            self.change(reader, |Reader { confirmed, .. }| {
                confirmed.stored.insert(first.counter, head);
                confirmed.stored.trim();
            });
        }
    }

    pub(super) fn handle_mailbox(&mut self, progress: MailboxProgress) {
        self.change_mailed(|mailed| mailed.update(progress));
    }

    pub(super) fn handle_mailbox_off(&mut self) {
        if self.mailed.holds_any() {
            self.handle_mailbox(MailboxProgress::default());
        }
    }

    /// Applies the receipts that waited for our chain to come back.
    pub(super) fn retry_unmatched(&mut self, log: &MessageLog) {
        for (reader, receipt) in std::mem::take(&mut self.unmatched) {
            self.handle_receipt(log, reader, receipt);
        }
    }

    /// Records which addressees of a new own whisper were left out of its encryption.
    pub(super) fn handle_own_whisper(&mut self, Conversation { membership, log }: Conversation<'_>, id: EntryId) {
        let directory = membership.directory();
        let message = log.message_written_by(id).unwrap_or(id);
        for device in directory.members().flat_map(|member| &member.devices) {
            let reader = device.key.device_id();
            if log.is_whispered_to(directory, message, reader)
                && (device.exchange_key.is_none() || membership.is_excluded(reader))
            {
                self.change(reader, |it| it.skipped = Some((it.skipped.map_or(id.counter, |it| it.0), id.counter)));
            }
        }
    }

    /// Forgets everything about our entries from counter `first` on, which have left our chain.
    pub(super) fn handle_rewind(&mut self, first: u64) {
        let last = first - 1;
        for Reader { confirmed, claimed, .. } in self.readers.values_mut() {
            (confirmed.stored, confirmed.read) = (confirmed.stored.up_to(last), confirmed.read.up_to(last));
            confirmed.first_whisper.take_if(|whisper| *whisper > last);
            confirmed.last_handover = confirmed.last_handover.min(Some(last));
            *claimed = last.min(*claimed);
        }
        self.unwritten.extend(self.readers.keys());
        self.change_mailed(|mailed| mailed.truncate(last));
        (self.untracked, self.is_untracked_stored) = (self.untracked.min(last), false);
    }

    fn change(&mut self, device: DeviceId, change: impl FnOnce(&mut Reader)) {
        let reader = self.readers.entry(device).or_default();
        let before = reader.clone();
        change(reader);
        if *reader != before {
            self.unwritten.insert(device);
            if reader.confirmed.last_handover != before.confirmed.last_handover {
                self.unreported.add(&reader.confirmed.stored);
            }
            self.unreported.add(&reader.held().without(&before.held()));
            self.unreported.add(&reader.confirmed.stored.without(&before.confirmed.stored));
            self.unreported.add(&reader.confirmed.read.without(&before.confirmed.read));
        }
    }

    fn change_mailed(&mut self, change: impl FnOnce(&mut Mailed)) {
        let before = self.mailed.clone();
        change(&mut self.mailed);
        self.is_mailed_unwritten |= self.mailed != before;
        self.unreported.add(&self.mailed.changes_since(&before));
    }

    pub(super) fn take_records(&mut self, log: &MessageLog, writes: &mut Vec<Record>) {
        if std::mem::take(&mut self.is_mailed_unwritten) {
            writes.push(records::record(records::MAILED, &[], Some(&self.mailed.to_wire())));
        }
        let me = log.local_device_id();
        if log.chain_length(me) > self.untracked && !std::mem::replace(&mut self.is_untracked_stored, true) {
            writes.push(records::record(records::TRACKED_SINCE, &[], Some(&self.untracked)));
        }
        for device in std::mem::take(&mut self.unwritten) {
            let Some(reader) = self.readers.get_mut(&device) else { continue };
            reader.confirmed.move_head_to_end(log, me);
            writes.push(records::record(records::CONFIRMED, &[device], Some(&reader.to_wire())));
        }
    }

    /// Returns the newest messages whose delivery, or that of their retraction, has changed since the last call.
    pub(super) fn take_changed_messages(&mut self, log: &MessageLog) -> Vec<EntryId> {
        let changed = std::mem::take(&mut self.unreported);
        let newest = || changed.counters().rev().take(REPORTED_ENTRIES_MAX);
        let mut messages = own_messages(log, newest());
        messages.extend(retracted_messages(log, newest()));
        Vec::from_iter(messages)
    }

    // ---- Queries -----------------------------------------------------------------------------------------------------

    /// Returns the delivery of a message whose current text this device wrote. Only that device gets the receipts.
    pub(super) fn delivery(&self, conversation: Conversation<'_>, id: EntryId) -> Option<Delivery> {
        let Conversation { membership, log } = conversation;
        let (directory, me) = (membership.directory(), log.local_device_id());
        let edit = log.latest_edit(directory, id);
        if edit.unwrap_or(id).device != me || log.message_written_by(id) != Some(id) || conversation.is_retracted(id) {
            return None;
        }
        let (latest, to) = (edit.unwrap_or(id).counter, log.whisper_info(id).map(|whisper| whisper.to));
        let first = if id.device == me { id.counter } else { latest };
        let own_account = directory.member_of(me).map(|member| member.account);
        let is_for_own_account = match to {
            Some(Recipient::Person(account)) => Some(account) == own_account,
            Some(Recipient::Device(device)) => membership.is_own_account(device),
            None => directory.members().all(|it| Some(it.account) == own_account || !directory.belongs(it.account)),
        };
        let is_recipient = |device: DeviceId| match to {
            Some(Recipient::Device(only)) => device == only,
            _ if membership.is_own_account(device) => is_for_own_account,
            _ => to.is_none() || log.is_whispered_to(directory, id, device),
        };
        let readers = self.readers.iter().filter(|(it, _)| is_recipient(**it) || !is_own_revoked(conversation, **it));
        let states = readers.map(|(&device, reader)| {
            let has_key = |counter| {
                log.has_handed_over(
                    EntryId { device: me, counter },
                    device,
                    reader.confirmed.last_handover.unwrap_or(0),
                )
            };
            let state_of = |counter| reader.state_of(counter, to.is_some() && !has_key(counter));
            let state = state_of(first).min(state_of(latest));
            // A receipt for our edit does not show that the reader has another device's original.
            let is_sure =
                id.device == me && (log.kind(id) != Some(Kind::FileOffer) || reader.confirmed.last_handover.is_some());
            (device, if is_recipient(device) && is_sure { state } else { state.min(DeliveryState::Sent) })
        });
        let devices = Vec::from_iter(states.filter(|(_, state)| *state > DeliveryState::Local));
        let state = match devices.iter().map(|(_, state)| *state).max() {
            Some(state) => state,
            // The cluster holds an announcement, but not its edits.
            None if edit.is_none() && conversation.is_announced(id) => DeliveryState::Sent,
            None => self.mailed.state_of(first).min(self.mailed.state_of(latest)),
        };
        (state > DeliveryState::Local || latest > self.untracked).then_some(Delivery { state, devices })
    }

    /// Returns the own messages that neither another device nor the mailbox is known to have, oldest first.
    pub(super) fn undelivered(&self, conversation: Conversation<'_>) -> Vec<EntryId> {
        let log = conversation.log;
        let is_local = |id: &EntryId| match self.delivery(conversation, *id) {
            Some(delivery) => delivery.state == DeliveryState::Local,
            None => log
                .latest_edit(conversation.membership.directory(), *id)
                .is_some_and(|edit| is_own_revoked(conversation, edit.device)),
        };
        own_messages(log, self.unheld(conversation).counters()).into_iter().filter(is_local).collect()
    }

    /// Returns the messages and file offers that others may have, while our retraction or withdrawal has not left this
    /// device. The mailbox has taken our entries up to `mailbox_counter`.
    pub(super) fn undelivered_retractions(&self, conversation: Conversation<'_>, mailbox_counter: u64) -> Vec<EntryId> {
        let log = conversation.log;
        let unheld = self.unheld(conversation);
        // A chain is delivered in order, so whoever has a later entry also has the retraction.
        let newest_first = (mailbox_counter.saturating_add(1)..=log.chain_length(log.local_device_id())).rev();
        let unsent = newest_first.take_while(|counter| unheld.contains(*counter));
        let device = log.local_device_id();
        // Earlier releases confirm no offer, so one is known to be unsent only if it follows another unsent entry.
        let is_confirmed = |id: &EntryId| log.needs_receipt(*id) && log.kind(*id) != Some(Kind::FileOffer);
        let first_unsent = unsent.clone().map(|counter| EntryId { device, counter }).filter(is_confirmed).last();
        let has_left = |id: &EntryId| {
            id.device != device
                || !unheld.contains(id.counter)
                || conversation.is_announced(*id)
                || (log.kind(*id) == Some(Kind::FileOffer) && first_unsent.is_none_or(|first| *id < first))
        };
        retracted_messages(log, unsent).into_iter().filter(has_left).collect()
    }

    /// Counts the messages that the mailbox may hold, while it lacks our retraction or withdrawal.
    pub(super) fn unmailed_retractions(&self, log: &MessageLog, mailbox_counter: u64) -> usize {
        let (me, last) = (log.local_device_id(), mailbox_counter.max(self.mailed.last_safe(false, true)));
        let retracted = retracted_messages(log, last.saturating_add(1)..=log.chain_length(me));
        retracted.iter().filter(|id| id.device != me || id.counter <= last).count()
    }

    /// Returns the messages that some member could no longer get, or no longer learn the retraction of, without these copies.
    pub(super) fn stranded(
        &self,
        conversation: Conversation<'_>,
        lost: LostCopies,
        is_admitted: &dyn Fn(DeviceId) -> bool,
    ) -> BTreeSet<EntryId> {
        let Conversation { membership, log } = conversation;
        let (directory, me) = (membership.directory(), log.local_device_id());
        let (own, others): (Vec<_>, Vec<_>) =
            directory.members().partition(|member| member.devices.iter().any(|it| it.key.device_id() == me));
        let others = Vec::from_iter(others.into_iter().filter(|member| directory.belongs(member.account)));
        // A chain is delivered in order, so the last confirmed entry stands for all before it.
        let last_at = |member: &Member, counts: &dyn Fn(DeviceId) -> bool| {
            let devices = member.devices.iter().map(|it| it.key.device_id());
            let readers = devices.filter(|it| counts(*it)).filter_map(|it| self.readers.get(&it));
            readers.filter_map(|reader| reader.held().counters().next_back()).max().unwrap_or(0)
        };
        let passed_on =
            others.iter().filter(|_| !lost.on_all_devices).map(|it| last_at(it, is_admitted)).max().unwrap_or(0);
        // The mailbox does not say who has fetched an entry.
        let is_any_fetch_enough =
            own.iter().all(|it| it.devices.len() == 1) && !(lost.on_all_devices && others.len() > 1);
        let safe = passed_on.max(self.untracked).max(self.mailed.last_safe(lost.in_mailbox, is_any_fetch_enough));

        let mut stranded = BTreeSet::new();
        for member in &others {
            let last = safe.max(last_at(member, &|_| true));
            let lacked = || log.retained_counters(me).rev().take_while(move |counter| *counter > last);
            let is_for_member = |id: &EntryId| match log.whisper_info(*id) {
                Some(_) => member.devices.iter().any(|it| log.is_whispered_to(directory, *id, it.key.device_id())),
                None => log.place(*id).is_some_and(|at| at.time.ms >= member.reads_from_ms),
            };
            let is_kept = |id: &EntryId| {
                conversation.is_announced(*id) && !lost.in_mailbox && log.latest_edit(directory, *id).is_none()
            };
            let messages = own_messages(log, lacked()).into_iter().filter(is_for_member);
            stranded.extend(messages.filter(|id| log.has_body(*id) && !conversation.is_retracted(*id) && !is_kept(id)));
            // A fetch from the mailbox causes no receipt, nor does an offer on an earlier release.
            let may_have = |id: &EntryId| {
                id.device != me
                    || id.counter <= last
                    || log.kind(*id) == Some(Kind::FileOffer)
                    || self.mailed.state_of(id.counter) > DeliveryState::Local
            };
            stranded.extend(retracted_messages(log, lacked()).into_iter().filter(may_have));
        }
        stranded
    }

    /// Returns the counters of our entries that neither another device nor the mailbox is known to have.
    fn unheld(&self, conversation: Conversation<'_>) -> Ranges {
        let log = conversation.log;
        let retained = log.retained_counters(log.local_device_id());
        let tracked = Ranges::span(self.untracked.saturating_add(1).max(*retained.start()), *retained.end());
        let readers = self.readers.iter().filter(|(device, _)| !is_own_revoked(conversation, **device));
        readers.fold(self.mailed.unmailed(&tracked), |unheld, (_, reader)| unheld.without(&reader.held()))
    }
}

/// Returns whether a device of our account can no longer pass on what it got.
fn is_own_revoked(Conversation { membership, .. }: Conversation<'_>, device: DeviceId) -> bool {
    membership.is_own_account(device)
        && membership.directory().device(device).is_some_and(|it| it.revoked_at_ms.is_some())
}

/// Returns the messages and file offers that our entries with these counters retract or withdraw.
fn retracted_messages(log: &MessageLog, counters: impl Iterator<Item = u64>) -> BTreeSet<EntryId> {
    let device = log.local_device_id();
    counters.filter_map(|counter| log.message_retracted_by(EntryId { device, counter })).collect()
}

/// Returns the messages that our entries with these counters are or edit.
fn own_messages(log: &MessageLog, counters: impl Iterator<Item = u64>) -> BTreeSet<EntryId> {
    let device = log.local_device_id();
    counters.filter_map(|counter| log.message_written_by(EntryId { device, counter })).collect()
}
