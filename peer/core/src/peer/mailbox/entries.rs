//! Converts between log entries and the form in which the mailbox holds them.
//!
//! The cluster could pass ciphertext to a former member. So a body whose key such a member may know, as one written
//! offline before a removal was known, is encrypted once more with the newest key.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message as _;
use rockpool_proto::limits::{CLIENT_RPC_BYTES_MAX, MAILBOX_ENTRIES_PER_CALL_MAX};
use rockpool_proto::meta::v1::MailboxEntry;
use rockpool_proto::peer::v1 as wire;
use rockpool_proto::{DeviceId, Epoch};

use super::context::MailboxContext;
use crate::common::rng::Rng;
use crate::entry::{Body, EntryId, StoredEntry, Whisper};
use crate::log::InsertOutcome;

/// The size at which the entries of a request are cut off. One more entry, the heads and the keys still fit.
const UPLOAD_BYTES: usize = CLIENT_RPC_BYTES_MAX / 4;
const OUTER_CONTEXT: &[u8] = b"rockpool 2026 mailbox body v1";

/// Returns the first page of our entries with these counters. The caller has checked that the newest key is safe.
pub(super) fn pack(
    ctx: &MailboxContext<'_>,
    counters: impl Iterator<Item = u64>,
    with_bodies: bool,
    rng: &mut Rng,
) -> Vec<MailboxEntry> {
    let (mut page, mut bytes) = (Vec::new(), 0);
    for counter in counters.take(MAILBOX_ENTRIES_PER_CALL_MAX) {
        let Some(entry) = ctx.log.entry(EntryId { device: ctx.local.id, counter }) else { break };
        let Some(item) = pack_entry(ctx, &entry, with_bodies, rng) else { break };
        bytes += item.encoded_len();
        page.push(item);
        if bytes >= UPLOAD_BYTES {
            break;
        }
    }
    page
}

fn pack_entry(ctx: &MailboxContext<'_>, entry: &StoredEntry, with_body: bool, rng: &mut Rng) -> Option<MailboxEntry> {
    let unchanged = |entry: &StoredEntry| MailboxEntry { entry: Some(entry.to_wire()), ..MailboxEntry::default() };
    if entry.kind.is_control_entry() {
        return Some(unchanged(entry));
    }
    // An entry from before the pool had a ledger is not encrypted.
    let is_sealed = StoredEntry::from_wire(ctx.local.pool, entry.to_wire()).is_ok_and(|it| it.body == Body::Sealed);
    if !with_body || !is_sealed || entry.kind.is_board() {
        return Some(unchanged(&entry.without_body()));
    }
    let (mut item, ledger) = (unchanged(entry), ctx.membership.authority().ledger()?);
    if let Body::Envelope(envelope) = &entry.body {
        item.whisper_tags = Whisper::recipient_tags(envelope);
    }
    if !ledger.is_message_key_safe_since(Epoch(entry.header.group_epoch)) {
        let (epoch, sealed) = (ledger.last_rekey().epoch, item.entry.as_mut()?);
        sealed.body = ctx.log.epoch_keys().get(&epoch)?.seal(rng.random_bytes(), OUTER_CONTEXT, &sealed.body).into();
        item.outer_epoch = epoch.0;
    }
    Some(item)
}

/// What came of the entries of a reply.
#[derive(Default)]
pub(super) struct Inserted {
    pub(super) entries: Vec<Arc<StoredEntry>>,
    /// The authors with an entry that could not be added.
    pub(super) stalled: BTreeSet<DeviceId>,
    /// The first id of each branch that was discarded because its author replaced it.
    pub(super) replaced: Vec<EntryId>,
    /// Entries of our own chain, which are not added here.
    pub(super) own: Vec<StoredEntry>,
}

/// Adds entries to the log, which verifies them as it does those from a link.
pub(super) fn insert(ctx: &mut MailboxContext<'_>, items: &[MailboxEntry]) -> Inserted {
    let mut inserted = Inserted::default();
    for item in items {
        let (mut sealed, epoch) = (item.entry.clone().unwrap_or_default(), Epoch(item.outer_epoch));
        let header = wire::Entry { body: Default::default(), ..sealed.clone() };
        let Ok(header) = StoredEntry::from_wire(ctx.local.pool, header) else { continue };
        let author = header.id.device;
        // A replacement may end the abandoned branch that has stalled its chain.
        if inserted.stalled.contains(&author) && !header.is_replacement() {
            continue;
        }
        if epoch.0 > 0 {
            let Some(key) = ctx.log.epoch_keys().get(&epoch) else {
                inserted.stalled.insert(author);
                continue;
            };
            sealed.body = key.open(OUTER_CONTEXT, &sealed.body).unwrap_or_default().into();
        }
        // A wrong body does not hold up its chain. The log requests it from other devices.
        let entry = StoredEntry::from_wire(ctx.local.pool, sealed).unwrap_or(header);
        if author == ctx.local.id {
            inserted.own.push(entry);
            continue;
        }
        if ctx.membership.authority().is_after_removal(&entry) {
            inserted.stalled.insert(author);
            continue;
        }
        ctx.log.trust_mailed_entry(ctx.membership.directory(), &entry);
        match ctx.log.insert(ctx.membership.directory(), entry, ctx.now.wall_ms) {
            InsertOutcome::Entries(entries) => inserted.entries.extend(entries),
            InsertOutcome::Known => {}
            InsertOutcome::Replaced(first) => {
                inserted.entries.retain(|entry| ctx.log.contains(entry));
                inserted.replaced.push(first);
                inserted.stalled.insert(author);
            }
            _ => _ = inserted.stalled.insert(author),
        }
    }
    inserted
}
