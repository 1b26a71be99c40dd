//! The reader's side of delivery marks: works out a receipt for each author, and releases it once it is durable.

use std::collections::BTreeMap;
use std::time::Duration;

use rockpool_proto::DeviceId;
use rockpool_proto::internal::peer::v1 as wire;

use super::ranges::Ranges;
use super::receipt::Receipt;
use super::records;
use crate::common::record::Record;
use crate::common::time::Time;
use crate::entry::{EntryId, OrderKey};
use crate::log::MessageLog;

/// The least time between two rounds of receipts.
const ROUND_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(super) struct Issuer {
    /// Per author, what the log held when it was last scanned.
    receipts: BTreeMap<DeviceId, Receipt>,
    /// The authors whose receipts are out of date, each with the first counter to scan again.
    stale: BTreeMap<DeviceId, u64>,
    /// The round's receipts, and the write batch that makes them true.
    awaiting_disk: Option<(u64, Vec<(DeviceId, Receipt)>)>,
    next_round_at: Time,
}

impl Issuer {
    pub(super) fn open(log: &MessageLog) -> Issuer {
        let stored = records::load::<wire::ReceiptContent>(&*log.store_view(), records::READ).into_iter();
        let receipts = stored.filter_map(|(key, it)| Some((key[..].try_into().ok()?, Receipt::from_wire(&it)?)));
        let needs_receipt = |device: &DeviceId| {
            log.retained_counters(*device).any(|counter| log.needs_receipt(EntryId { device: *device, counter }))
        };
        let authors = log.have().map(|(author, _)| author).filter(|author| *author != log.local_device_id());
        let stale = authors.filter(needs_receipt).map(|author| (author, 1)).collect();
        Issuer { receipts: receipts.collect(), stale, ..Issuer::default() }
    }

    /// Records that another device's entry has arrived, become readable or been retracted.
    pub(super) fn invalidate(&mut self, id: EntryId) {
        let first = self.stale.entry(id.device).or_insert(id.counter);
        *first = id.counter.min(*first);
    }

    /// Marks the readable messages of the shown authors up to `place` as read, and returns the records to store.
    pub(super) fn mark_read(
        &mut self,
        log: &MessageLog,
        place: OrderKey,
        is_shown: impl Fn(DeviceId) -> bool,
        only_whispers: bool,
    ) -> Vec<Record> {
        let mut changed = Vec::new();
        for (&author, &first) in &self.stale {
            scan(self.receipts.entry(author).or_default(), log, author, first);
        }
        for (&device, receipt) in self.receipts.iter_mut().filter(|(device, _)| is_shown(**device)) {
            let is_read_message = |counter: &u64| {
                let id = EntryId { device, counter: *counter };
                log.may_hold_text(id) && log.place(id).is_some_and(|at| at <= place)
            };
            let unread = receipt.stored.without(&receipt.read);
            let Some(last) = unread.counters().rfind(is_read_message) else { continue };
            let before = receipt.read.clone();
            if only_whispers {
                let is_whisper = |counter: &u64| log.is_opened_whisper(EntryId { device, counter: *counter });
                for counter in unread.up_to(last).counters().filter(is_whisper) {
                    receipt.read.insert(counter, counter);
                }
            } else {
                receipt.read.add(&receipt.stored.up_to(last));
            }
            receipt.read.trim();
            if receipt.read != before {
                self.stale.entry(device).or_insert(u64::MAX);
                changed.push(records::record(records::READ, &[device], Some(&receipt.to_wire())));
            }
        }
        changed
    }

    /// Starts a round if one is due, and returns the receipts that have become durable.
    pub(super) fn poll_durable(&mut self, now: Time, log: &MessageLog) -> Vec<(DeviceId, Receipt)> {
        if self.poll_timeout().is_some_and(|at| at <= now) {
            let round = std::mem::take(&mut self.stale).into_iter().map(|(author, first)| {
                let receipt = self.receipts.entry(author).or_default();
                scan(receipt, log, author, first);
                (author, receipt.clone())
            });
            self.awaiting_disk = Some((log.newest_batch(), round.collect()));
            self.next_round_at = now.after(ROUND_INTERVAL);
        }
        let Some((_, round)) = self.awaiting_disk.take_if(|(batch, _)| log.is_batch_written(*batch)) else {
            return Vec::new();
        };
        // After a slow write the next round is overdue, and a deadline must lie in the future.
        self.next_round_at = self.next_round_at.max(now.after(Duration::from_millis(1)));
        round
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        (self.awaiting_disk.is_none() && !self.stale.is_empty()).then_some(self.next_round_at)
    }
}

/// Adds the entries from counter `first` on, and all new ones, to a receipt. If its branch was replaced, starts over.
fn scan(receipt: &mut Receipt, log: &MessageLog, author: DeviceId, first: u64) {
    if !receipt.matches(log, author) {
        *receipt = Receipt::default();
    }
    let retained = log.retained_counters(author);
    let first = first.min(receipt.head_counter() + 1).max(*retained.start());
    for counter in Ranges::span(first, *retained.end()).without(&receipt.stored).counters() {
        let id = EntryId { device: author, counter };
        if log.may_confirm(id) {
            receipt.stored.insert(counter, counter);
        }
        if log.has_slot_in(id) && receipt.first_whisper.is_none_or(|known| counter < known) {
            receipt.first_whisper = Some(counter);
        }
    }
    receipt.stored.trim();
    receipt.last_handover = Some(log.last_handover_of(author).unwrap_or(0));
    receipt.move_head_to_end(log, author);
}
