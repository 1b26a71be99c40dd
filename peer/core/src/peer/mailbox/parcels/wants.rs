//! Decides for which files devices should wait: the readers of our new offers, and this device for what it lacks.
//!
//! | key in `Table::Kept` | value |
//! |---|---|
//! | `mailed-offers` | the counter up to which the cluster knows of our offers, then the id of its last restore |

use std::collections::BTreeSet;

use rockpool_proto::DeviceId;
use rockpool_proto::internal::meta::v1::ParcelWant;
use rockpool_proto::limits::{MAILBOX_LIFE_MS, PARCEL_OFFER_BYTES_MAX, PARCELS_PER_POOL_MAX};
use rockpool_proto::peer::v1::EntryRef;
use rockpool_trust::Ledger;
use rockpool_trust::mailbox::parcels::{INDEX_BYTES_MAX, Parcels, WANTS_PER_CALL_MAX, waits_for};

use crate::common::record::{Record, Table};
use crate::entry::{EntryId, FileOffer, Kind};
use crate::log::MessageLog;
use crate::peer::mailbox::context::MailboxContext;
use crate::peer::membership::Membership;
use crate::peer::transfers::Transfers;

const KEY: &[u8] = b"mailed-offers";
/// A device that catches up leaves most of its account's records to new offers.
const AWAITED_MAX: usize = PARCELS_PER_POOL_MAX / 8;

pub(super) fn fits(offer: &FileOffer) -> bool {
    // The rest of the index is for hashes and times.
    offer.size_bytes <= PARCEL_OFFER_BYTES_MAX && offer.manifest_bytes <= INDEX_BYTES_MAX / 4
}

#[derive(Debug)]
pub(super) struct Wants {
    announced: u64,
    /// What `announced` becomes if the call in flight succeeds.
    announcing: u64,
    counter_at_start: u64,
    restore_id: Vec<u8>,
    /// The offers that a front end would fetch if they were in reach.
    pub(super) requested: BTreeSet<EntryId>,
}

impl Wants {
    pub(super) fn load(log: &MessageLog) -> Wants {
        let (counter_at_start, mut announced, mut restore_id) =
            (log.chain_length(log.local_device_id()), 0, Vec::new());
        log.store_view().scan(Table::Kept, KEY, &mut |key, value| {
            if let Some((counter, id)) = value.split_first_chunk().filter(|_| key == KEY) {
                (announced, restore_id) = (u64::from_be_bytes(*counter).min(counter_at_start), id.to_vec());
            }
            false
        });
        Wants { announced, announcing: announced, counter_at_start, restore_id, requested: BTreeSet::new() }
    }

    /// Announces the offers again that could still be waiting, since the cluster may have forgotten them.
    pub(super) fn handle_restore(&mut self, log: &mut MessageLog, wall_ms: u64, restore_id: &[u8]) -> bool {
        if restore_id.is_empty() || std::mem::replace(&mut self.restore_id, restore_id.to_vec()) == restore_id {
            return false;
        }
        let is_recent =
            |id: &EntryId| log.place(*id).is_some_and(|it| it.time.ms > wall_ms.saturating_sub(MAILBOX_LIFE_MS));
        self.announcing =
            log.own_offers_after(0).find(is_recent).map_or(u64::MAX, |id| id.counter - 1).min(self.announced);
        self.confirm(log);
        true
    }

    pub(super) fn handle_rewind(&mut self, log: &mut MessageLog, first: u64) {
        self.counter_at_start = self.counter_at_start.min(first - 1);
        self.announcing = self.announced.min(first - 1);
        self.confirm(log);
    }

    /// Records that the cluster has taken the last [`Wants::next`].
    pub(super) fn confirm(&mut self, log: &mut MessageLog) {
        if std::mem::replace(&mut self.announced, self.announcing) != self.announced {
            let value = Some([&self.announced.to_be_bytes()[..], &self.restore_id].concat().into());
            log.put_record(Record { table: Table::Kept, key: KEY.to_vec(), value });
        }
    }

    /// Returns whether an open offer of ours was made while the mailbox holds files. A slow clock must not hide a new one.
    pub(super) fn covers(&self, membership: &Membership, log: &MessageLog, id: EntryId) -> bool {
        let since = membership.authority().ledger().and_then(Ledger::mailbox_files_since);
        since.zip(log.place(id)).is_some_and(|(since, place)| {
            (place.time.ms >= since.ms || id.counter > self.counter_at_start)
                && !log.is_withdrawn(membership.directory(), id)
        })
    }

    pub(super) fn is_announced(&self, id: EntryId) -> bool {
        id.counter <= self.announced
    }

    /// Notes that the mailbox is known to hold no files now, so that switching that on leaves earlier offers alone.
    pub(super) fn skip_to(&mut self, counter: u64) {
        self.counter_at_start = counter;
    }

    pub(super) fn next(
        &mut self,
        ctx: &MailboxContext<'_>,
        transfers: &Transfers,
        listed: &Parcels,
    ) -> Vec<ParcelWant> {
        let (me, log, directory) = (ctx.local.id, &*ctx.log, ctx.membership.directory());
        let (ledger, mut wants) = (ctx.membership.authority().ledger(), Vec::new());
        self.announcing = self.announced;
        for id in log.own_offers_after(self.announced) {
            if wants.len() == WANTS_PER_CALL_MAX {
                break;
            }
            let may_read = |device: &DeviceId| match log.kind(id) {
                Some(Kind::FileOffer) => log.has_body_for(directory, *device, id),
                _ => log.is_whispered_to(directory, id, *device),
            };
            if self.covers(ctx.membership, log, id) {
                wants.extend(want(
                    log,
                    id,
                    ledger.into_iter().flat_map(Ledger::admitted_devices).filter(|it| *it != me).filter(may_read),
                ));
            }
            self.announcing = id.counter;
        }

        let is_needed = |id: &EntryId| {
            let parcel = log.offer_secret(*id).and_then(|secret| listed.get(&secret.parcel_id()[..]));
            // Other holders see a parcel only once a reader has asked for it.
            let is_asked = parcel
                .is_some_and(|it| waits_for(it, me) && (it.content.is_some() || !it.creator_device_id.is_empty()));
            let is_lacked =
                log.offer(*id).is_some_and(|it| fits(it) && !transfers.seeding.serves_whole(it.manifest_root));
            is_lacked && !is_asked && !log.is_withdrawn(directory, *id)
        };
        self.requested.retain(is_needed);
        let mut requested = Vec::from_iter(self.requested.iter().copied());
        requested.sort_by_key(|id| std::cmp::Reverse(log.place(*id)));
        requested.truncate(
            AWAITED_MAX.saturating_sub(listed.values().filter(|it| it.creator_device_id == me.0[..]).count()),
        );
        let is_alone = ctx.membership.roster().nodes().all(|node| node.device == me);
        let own = transfers.downloads.stranded(ctx.now.time, is_alone).filter(is_needed).chain(requested);
        let room = WANTS_PER_CALL_MAX - wants.len();
        wants.extend(own.filter_map(|id| want(log, id, [me].into_iter())).take(room));
        wants
    }
}

fn want(log: &MessageLog, id: EntryId, devices: impl Iterator<Item = DeviceId>) -> Option<ParcelWant> {
    Some(ParcelWant {
        token: log.offer_secret(id).filter(|_| log.offer(id).is_some_and(fits))?.token().to_vec().into(),
        offer: Some(EntryRef { device_id: id.device.0.to_vec().into(), counter: id.counter }),
        device_ids: devices.map(|device| device.0.to_vec().into()).collect(),
    })
}
