//! Parcels of history: the entries that a device lacks and the mailbox's ranges do not bring, from any member.
//!
//! They count as entries from a link. Unlike a range, a parcel does not prove that they came before a revocation.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::internal::meta::v1::HistoryGap;
use rockpool_proto::peer::v1::{self as wire, EntryRef};
use rockpool_proto::{DeviceId, PoolId};
use rockpool_trust::mailbox::parcels::{GAPS_MAX, PART_BYTES};

use super::calls::Sealed;
use crate::api::event::Warning;
use crate::entry::{EntryId, EntryRange, StoredEntry};
use crate::log::InsertOutcome;
use crate::peer::mailbox::context::{MailboxContext, device_id};

/// The size of one parcel. An interrupted upload starts again, so it should fit into a visit.
const HISTORY_BYTES_MAX: u64 = 32 * 1024 * 1024;
/// The most bodies in one gap, which bounds the work that a request causes.
const BODIES_PER_GAP_MAX: u64 = 1_024;

pub(super) fn wrap_context(pool: PoolId, reader: DeviceId) -> Vec<u8> {
    [b"rockpool 2027 history key v1".as_slice(), &pool.0, &reader.0].concat()
}

/// Lists what this device lacks, and then the ends of departed devices' chains, which nobody reports.
pub(super) fn gaps(ctx: &MailboxContext<'_>, reported: &[EntryRef]) -> Vec<HistoryGap> {
    let (mut known, mut bodies, mut possible) = (Vec::new(), Vec::<HistoryGap>::new(), Vec::new());
    let directory = ctx.membership.directory();
    let authors = directory.members().flat_map(|member| &member.devices).map(|it| it.key.device_id());
    for author in authors.filter(|it| *it != ctx.local.id && ctx.log.forked_at(*it).is_none()) {
        let gap = HistoryGap { device_id: author.0.to_vec().into(), first: ctx.log.chain_length(author) + 1, last: 0 };
        match reported.iter().find(|head| head.device_id == gap.device_id) {
            Some(head) if head.counter >= gap.first => known.push(gap),
            _ if directory.invalid_since_ms(author).is_none() => {}
            _ => possible.push(gap),
        }
    }
    let missing = ctx.log.missing_bodies().rev().filter(|id| ctx.log.kind(*id).is_some_and(|kind| !kind.is_board()));
    for id in missing.chain(ctx.log.old_offers_to_request().rev()) {
        let is_next = |gap: &&mut HistoryGap| gap.device_id == id.device.0[..] && gap.first == id.counter + 1;
        if let Some(gap) = bodies.last_mut().filter(is_next).filter(|gap| gap.last - id.counter < BODIES_PER_GAP_MAX) {
            gap.first = id.counter;
        } else if bodies.len() < GAPS_MAX / 2 {
            bodies.push(HistoryGap { device_id: id.device.0.to_vec().into(), first: id.counter, last: id.counter });
        } else {
            break;
        }
    }
    possible.sort_by_key(|gap| gap.first > 1);
    known.into_iter().chain(bodies).chain(possible).take(GAPS_MAX).collect()
}

/// Makes the parts of a parcel for one reader. Each holds whole entries with their lengths.
#[derive(Debug)]
pub(super) struct HistoryPacker {
    reader: DeviceId,
    ranges: VecDeque<EntryRange>,
    encoded: VecDeque<Vec<u8>>,
}

impl HistoryPacker {
    /// Returns `None` if this device can fill none of the gaps.
    pub(super) fn new(ctx: &MailboxContext<'_>, reader: DeviceId, gaps: &[HistoryGap]) -> Option<HistoryPacker> {
        let (log, directory) = (&*ctx.log, ctx.membership.directory());
        let range = |gap: &HistoryGap| {
            let device = device_id(&gap.device_id)?;
            // The header of a format-1 entry contains its text.
            let floor = if directory.reads_from_ms(reader) > 0 { log.legacy_format_end(device) + 1 } else { 1 };
            let (first, have) = (gap.first.max(floor), log.have_of(device));
            if gap.last == 0 {
                return (first <= have).then_some(EntryRange { device, first, last: have });
            }
            let last = gap.last.min(have).min(first.saturating_add(BODIES_PER_GAP_MAX));
            let first =
                (first..=last).find(|&counter| log.has_body_for(directory, reader, EntryId { device, counter }))?;
            Some(EntryRange { device, first, last })
        };
        let mut ranges = Vec::from_iter(gaps.iter().take(GAPS_MAX).filter_map(range));
        // Departed devices come last: their entries would show as late until the vouches in other chains arrive.
        ranges.sort_by_key(|range| directory.invalid_since_ms(range.device).is_some());
        (!ranges.is_empty()).then(|| HistoryPacker { reader, ranges: ranges.into(), encoded: VecDeque::new() })
    }

    /// Returns the size to reserve, in whole parts. A part is at least half full.
    pub(super) fn bytes_max(&self, ctx: &MailboxContext<'_>) -> u64 {
        let bytes = |it: &EntryRange| {
            (it.last - it.first + 1).saturating_mul(PART_BYTES / 2).min(2 * ctx.log.stored_bytes(it.device))
        };
        self.ranges.iter().map(bytes).sum::<u64>().next_multiple_of(PART_BYTES).clamp(PART_BYTES, HISTORY_BYTES_MAX)
    }

    pub(super) fn is_done(&self) -> bool {
        self.ranges.is_empty() && self.encoded.is_empty()
    }

    pub(super) fn next_part(&mut self, ctx: &MailboxContext<'_>) -> Option<Bytes> {
        let mut part = Vec::new();
        loop {
            match self.encoded.front() {
                Some(entry) if part.len() + entry.len() > PART_BYTES as usize => break,
                Some(_) => part.extend(self.encoded.pop_front().unwrap_or_default()),
                None if let Some(range) = self.ranges.pop_front() => self.read_page(ctx, range),
                None => break,
            }
        }
        (!part.is_empty()).then(|| part.into())
    }

    fn read_page(&mut self, ctx: &MailboxContext<'_>, range: EntryRange) {
        let page =
            ctx.log.read_page_for(ctx.membership.directory(), self.reader, range.device, range.first, range.last);
        if let Some(last) = page.last().map(|it| it.id.counter).filter(|last| (range.first..range.last).contains(last))
        {
            self.ranges.push_front(EntryRange { first: last + 1, ..range });
        }
        for entry in page {
            let is_withheld = entry.kind.is_board() && !entry.kind.is_control_entry();
            let wire = if is_withheld { entry.without_body().to_wire() } else { entry.to_wire() };
            self.encoded.push_back(wire.encode_length_delimited_to_vec());
        }
    }
}

/// The parcel that this device is reading, part by part.
#[derive(Debug)]
pub(super) struct HistoryReader {
    pub(super) sealed: Sealed,
    pub(super) next_part: u32,
    /// The chains of which an entry has been read.
    pub(super) begun: BTreeSet<DeviceId>,
}

impl HistoryReader {
    pub(super) fn is_done(&self) -> bool {
        self.next_part >= self.sealed.content.stored_parts
    }

    /// Adds the next part's entries to the log, which verifies them, and returns the new ones. `None` means damage.
    pub(super) fn insert(&mut self, ctx: &mut MailboxContext<'_>, part: &[u8]) -> Option<Vec<Arc<StoredEntry>>> {
        let (plain, mut inserted) = (self.sealed.open(self.next_part, part)?, Vec::new());
        let mut rest = &plain[..];
        self.next_part += 1;
        while let Ok(entry) = wire::Entry::decode_length_delimited(&mut rest) {
            let Ok(entry) = StoredEntry::from_wire(ctx.local.pool, entry) else { break };
            // Our own chain grows only after it has been compared.
            let is_own_news = entry.id.device == ctx.local.id && !ctx.log.contains(&entry);
            if is_own_news || ctx.membership.authority().is_after_removal(&entry) {
                continue;
            }
            // After an entry that was not taken, a later checkpoint says nothing of what the sender has.
            let is_next = self.begun.insert(entry.id.device);
            match ctx.log.insert_or_skip(ctx.membership.directory(), entry, ctx.now.wall_ms, is_next) {
                InsertOutcome::Entries(entries) => inserted.extend(entries),
                InsertOutcome::Replaced(first) => {
                    inserted.retain(|entry| ctx.log.contains(entry));
                    ctx.outbox.warn(Warning::Equivocation(first));
                }
                _ => {}
            }
        }
        ctx.replication.sync.announce_chains(ctx.now.time, inserted.iter().map(|entry| entry.id.device));
        Some(inserted)
    }
}
