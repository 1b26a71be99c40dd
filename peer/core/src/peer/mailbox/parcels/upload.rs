//! The upload of one parcel.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use rockpool_proto::internal::meta::v1::{Parcel, ParcelContent, ParcelUpload};
use rockpool_proto::{DeviceId, Epoch};
use rockpool_seal::Key;
use rockpool_trust::mailbox::parcels::part_count;

use super::calls::{Calls, Sealed};
use super::history::{HistoryPacker, wrap_context};
use super::packing::Packer;
use crate::api::output::Output;
use crate::common::rng::Rng;
use crate::entry::EntryId;
use crate::peer::mailbox::context::MailboxContext;
use crate::peer::transfers::Transfers;
use crate::transfer::FileCommand;

#[derive(Debug)]
pub(super) enum Source {
    Files(EntryId, Packer),
    History(HistoryPacker),
}

#[derive(Debug)]
pub(super) struct Upload {
    /// Its `stored_parts` are those of an earlier attempt, which are not sent again.
    pub(super) sealed: Sealed,
    token: Bytes,
    pub(super) source: Source,
    /// Whether the cluster has made room for it.
    pub(super) is_granted: bool,
    next_part: u32,
    pub(super) unconfirmed: BTreeMap<u32, Bytes>,
}

impl Upload {
    /// The caller has checked that the newest key is safe.
    pub(super) fn of_files(
        ctx: &MailboxContext<'_>,
        transfers: &Transfers,
        parcel: &Parcel,
        offer: EntryId,
        rng: &mut Rng,
    ) -> Option<Upload> {
        let (manifest, secret) = (transfers.seeding.whole_copy(ctx.log, offer)?, ctx.log.offer_secret(offer)?);
        let (packer, ledger) = (
            Packer::new(Arc::clone(manifest), transfers.file_times(manifest.root())),
            ctx.membership.authority().ledger()?,
        );
        let earlier = parcel.content.clone().filter(|it| {
            let epoch = Epoch(it.epoch);
            it.bytes == packer.total_bytes()
                && ledger.is_message_key_safe_since(epoch)
                && ctx.log.epoch_keys().contains_key(&epoch)
        });
        let content = earlier.unwrap_or_else(|| ParcelContent {
            epoch: ledger.last_rekey().epoch.0,
            ..new_content(packer.total_bytes(), rng)
        });
        let key = secret.parcel_key(ctx.log.epoch_keys().get(&Epoch(content.epoch))?);
        let sealed = Sealed { id: parcel.id.clone(), content, key };
        Some(Upload::new(sealed, secret.token().to_vec().into(), Source::Files(offer, packer)))
    }

    /// The cluster's list is only a hint: the ledger decides who may read, and the reader has signed its exchange key.
    pub(super) fn of_history(
        ctx: &MailboxContext<'_>,
        parcel: &Parcel,
        reader: DeviceId,
        rng: &mut Rng,
    ) -> Option<Upload> {
        if !ctx.membership.authority().ledger()?.admits(reader) || ctx.membership.is_excluded(reader) {
            return None;
        }
        let packer = HistoryPacker::new(ctx, reader, &parcel.gaps)?;
        let (key, to) = (Key::new(rng.random_bytes()), ctx.membership.directory().device(reader)?.exchange_key?);
        let wrapped = key.wrap(&to.key, &wrap_context(ctx.local.pool, reader), &rng.random_bytes())?;
        let content = ParcelContent { wrapped_key: wrapped.to_vec().into(), ..new_content(packer.bytes_max(ctx), rng) };
        Some(Upload::new(Sealed { id: parcel.id.clone(), content, key }, Bytes::new(), Source::History(packer)))
    }

    fn new(sealed: Sealed, token: Bytes, source: Source) -> Upload {
        Upload { sealed, token, source, is_granted: false, next_part: 0, unconfirmed: BTreeMap::new() }
    }

    pub(super) fn offer(&self) -> Option<EntryId> {
        if let Source::Files(offer, _) = self.source { Some(offer) } else { None }
    }

    /// Returns whether the offer has ended, or somebody who knows the key has left.
    pub(super) fn is_obsolete(&self, ctx: &MailboxContext<'_>) -> bool {
        let (ledger, epoch) = (ctx.membership.authority().ledger(), Epoch(self.sealed.content.epoch));
        self.offer().is_some_and(|id| ctx.is_ended(id) || !ledger.is_some_and(|it| it.is_message_key_safe_since(epoch)))
    }

    fn is_packed(&self) -> bool {
        match &self.source {
            Source::Files(_, packer) => packer.is_done(),
            Source::History(packer) => packer.is_done() || self.next_part == part_count(self.sealed.content.bytes),
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_packed() && self.unconfirmed.is_empty()
    }

    pub(super) fn to_wire(&self) -> ParcelUpload {
        let confirmed = self.unconfirmed.keys().next().map_or(self.next_part, |first| *first);
        let (stored_parts, is_complete) = (confirmed.max(self.sealed.content.stored_parts), self.is_complete());
        let content = ParcelContent { stored_parts, is_complete, ..self.sealed.content.clone() };
        ParcelUpload { id: self.sealed.id.clone(), token: self.token.clone(), content: Some(content) }
    }

    /// Repeats the parts that have failed, and sends as many new ones as the window and the user's limit allow.
    pub(super) fn advance(
        &mut self,
        ctx: &mut MailboxContext<'_>,
        transfers: &mut Transfers,
        calls: &mut Calls,
        rng: &mut Rng,
    ) {
        let now = ctx.now.time;
        self.unconfirmed.iter().for_each(|(index, data)| calls.put(now, &self.sealed, *index, data.clone()));
        while !self.is_packed()
            && calls.has_room()
            && calls.puts.until.is_none()
            && transfers.upload_limit().admits(now)
        {
            let plain = match &mut self.source {
                Source::Files(_, packer) => {
                    if let Some(range) = packer.poll_read() {
                        ctx.outbox.push(Output::Files(FileCommand::Read(
                            *packer.reading.insert(transfers.next_ticket()),
                            range,
                        )));
                    }
                    packer.next_part()
                }
                Source::History(packer) => packer.next_part(ctx),
            };
            let Some(plain) = plain else { break };
            if self.next_part >= self.sealed.content.stored_parts {
                let data = self.sealed.seal(self.next_part, &plain, rng);
                transfers.upload_limit().charge(now, data.len() as u64);
                calls.put(now, &self.sealed, self.next_part, data.clone());
                self.unconfirmed.insert(self.next_part, data);
            }
            self.next_part += 1;
        }
    }
}

fn new_content(bytes: u64, rng: &mut Rng) -> ParcelContent {
    ParcelContent { upload_id: rng.random_bytes::<16>().to_vec().into(), bytes, ..ParcelContent::default() }
}
