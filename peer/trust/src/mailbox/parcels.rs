//! The cluster's rules for parcels: who waits for one, who may store and fetch its parts, and when it goes.
//!
//! ```text
//!   wanted --a holder begins--> uploading --complete--> held --the last waiting device has it--> deleted
//!      ^------ the lease lapses, or a reader finds damage ------'
//! ```
//!
//! A node loads a pool's records, applies these rules, and writes what has changed. The parts are stored elsewhere.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::internal::meta::v1::{
    HistoryGap, Parcel, ParcelContent, ParcelPart, ParcelStatus, ParcelUpload, ParcelWant, ParcelsReply, ParcelsRequest,
};
use rockpool_proto::limits::{MAILBOX_DEVICES_MAX, MAILBOX_LIFE_MS, PARCEL_OFFER_BYTES_MAX, PARCELS_PER_POOL_MAX};
use rockpool_proto::{DeviceId, Epoch};

use crate::ledger::Ledger;

/// The size of a part before encryption. A slow mobile link carries one within a call's timeout.
pub const PART_BYTES: u64 = 128 * 1024;
/// What encryption adds to a part.
const PART_OVERHEAD_BYTES: u64 = 32;
/// The room for an offer's manifest, hashes and file times.
pub const INDEX_BYTES_MAX: u64 = 8 * 1024 * 1024;
pub const WANTS_PER_CALL_MAX: usize = 16;
pub const GAPS_MAX: usize = 192;
pub const ID_BYTES: usize = 16;
const WRAPPED_KEY_BYTES_MAX: usize = 128;
/// How long an upload without news keeps other holders from taking over.
const LEASE_MS: u64 = 3 * 60 * 1_000;

/// A pool's records, by id.
pub type Parcels = BTreeMap<Bytes, Parcel>;

pub fn files_id(token: &[u8]) -> [u8; ID_BYTES] {
    *blake3::derive_key("rockpool 2027 parcel of files v1", token).first_chunk().expect("a hash is longer")
}

pub fn history_id(reader: DeviceId) -> Bytes {
    Bytes::copy_from_slice(&blake3::derive_key("rockpool 2027 parcel of history v1", &reader.0)[..ID_BYTES])
}

pub fn part_count(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(PART_BYTES)).unwrap_or(u32::MAX)
}

pub fn is_open_to(ledger: &Ledger, device: DeviceId) -> bool {
    ledger.mailbox_since().is_some()
        && ledger.admits(device)
        && ledger.admitted_devices().count() <= MAILBOX_DEVICES_MAX
}

pub fn waits_for(parcel: &Parcel, device: DeviceId) -> bool {
    parcel.waiting_device_ids.iter().any(|id| *id == device.0[..])
}

fn has_uploaded(parcel: &Parcel, device: DeviceId) -> bool {
    parcel.content.as_ref().is_some_and(|content| content.uploader_device_id == device.0[..])
}

fn is_sender(parcel: &Parcel, device: DeviceId) -> bool {
    has_uploaded(parcel, device) || parcel.offer.as_ref().is_some_and(|offer| offer.device_id == device.0[..])
}

pub fn may_put(parcel: &Parcel, caller: DeviceId, part: &ParcelPart) -> bool {
    parcel.content.as_ref().filter(|_| has_uploaded(parcel, caller)).is_some_and(|content| {
        let room = content.bytes.saturating_sub(u64::from(part.index) * PART_BYTES).min(PART_BYTES);
        let fits = room > 0 && part.data.len() as u64 <= room + PART_OVERHEAD_BYTES;
        content.upload_id == part.upload_id && !content.is_complete && fits
    })
}

pub fn may_get(parcel: &Parcel, caller: DeviceId, part: &ParcelPart) -> bool {
    waits_for(parcel, caller)
        && parcel.content.as_ref().is_some_and(|it| it.is_complete && it.upload_id == part.upload_id)
}

/// Deletes the files of these entries, and the history that may contain them.
pub fn erase(parcels: &mut Parcels, author: DeviceId, counters: &RangeInclusive<u64>) {
    let overlaps = |gap: &HistoryGap| {
        gap.device_id == author.0[..]
            && gap.first <= *counters.end()
            && (gap.last == 0 || gap.last >= *counters.start())
    };
    parcels.retain(|_, parcel| {
        parcel.content.take_if(|_| parcel.gaps.iter().any(overlaps));
        !parcel.offer.as_ref().is_some_and(|offer| offer.device_id == author.0[..] && counters.contains(&offer.counter))
    });
}

/// The circumstances of one operation on a pool's parcels.
pub struct ParcelRules<'a> {
    pub ledger: &'a Ledger,
    pub now_ms: u64,
    /// The date of new records, which is later than `now_ms` while the node's clock is in doubt.
    pub arrival_ms: u64,
    /// The pool's retention period.
    pub keep_ms: Option<u64>,
    /// What the quotas leave for the caller's account, and for the cluster.
    pub account_room: u64,
    pub cluster_room: u64,
}

impl ParcelRules<'_> {
    /// Deletes what has expired, is switched off, or has nobody waiting for it.
    pub fn prune(&self, parcels: &mut Parcels) {
        let life_ms = self.keep_ms.unwrap_or(u64::MAX).min(MAILBOX_LIFE_MS);
        parcels.retain(|_, parcel| {
            self.replace_departed_readers(parcel);
            let setting =
                if parcel.offer.is_some() { self.ledger.mailbox_files_since() } else { self.ledger.mailbox_since() };
            let since_ms = parcel.content.as_ref().map_or(parcel.created_ms, |content| content.changed_ms);
            setting.is_some() && !parcel.waiting_device_ids.is_empty() && self.now_ms < since_ms.saturating_add(life_ms)
        });
    }

    /// Lets the files that were held for a revoked device wait for its owner's other devices, or else for the next one.
    /// The sender may no longer have them.
    fn replace_departed_readers(&self, parcel: &mut Parcel) {
        let has_files = parcel.offer.is_some() && parcel.content.as_ref().is_some_and(|it| it.is_complete);
        for id in Vec::from_iter(parcel.waiting_device_ids.extract_if(.., |id| !self.admits(id))) {
            let owner = DeviceId::try_from(&id[..]).ok().and_then(|device| self.ledger.owner_of(device));
            let Some(owner) = owner.filter(|it| has_files && it.left.is_none()) else { continue };
            let devices = owner.devices.iter().map(|key| key.device_id());
            let mut heirs = Vec::from_iter(devices.filter(|it| self.ledger.admits(*it) && !is_sender(parcel, *it)));
            parcel.waiting_device_ids.extend(heirs.is_empty().then_some(id));
            heirs.retain(|it| !waits_for(parcel, *it));
            parcel.waiting_device_ids.extend(heirs.iter().map(|it| it.0.to_vec().into()));
        }
    }

    /// Applies the request of a device to which the mailbox [is open](is_open_to). An error says what is wrong with it.
    pub fn exchange(
        &self,
        parcels: &mut Parcels,
        caller: DeviceId,
        request: &ParcelsRequest,
    ) -> Result<ParcelsReply, &'static str> {
        validate(request)?;
        for id in &request.finished_ids {
            parcels.get_mut(id).into_iter().for_each(|it| it.waiting_device_ids.retain(|id| *id != caller.0[..]));
        }
        for id in &request.ended_ids {
            parcels
                .get_mut(id)
                .into_iter()
                .filter(|it| is_sender(it, caller))
                .for_each(|it| it.waiting_device_ids.clear());
        }
        for parcel in parcels.values_mut().filter(|it| waits_for(it, caller) || has_uploaded(it, caller)) {
            parcel.content.take_if(|content| request.discarded_upload_ids.contains(&content.upload_id));
        }
        self.prune(parcels);

        let mut reply = ParcelsReply::default();
        if !self.has_room(parcels, caller, &request.wants) {
            reply.set_status(ParcelStatus::TooMany);
        } else if self.ledger.mailbox_files_since().is_some() {
            request.wants.iter().for_each(|want| self.add_want(parcels, caller, want));
        }
        if !request.gaps.is_empty() && parcels.get(&history_id(caller)).is_none_or(|it| it.gaps != request.gaps) {
            let (gaps, waiting_device_ids) = (request.gaps.clone(), vec![caller.0.to_vec().into()]);
            let parcel = Parcel { gaps, waiting_device_ids, ..self.new_parcel(history_id(caller), caller) };
            parcels.insert(parcel.id.clone(), parcel);
        }
        if let Some(upload) = &request.upload
            && let Some(parcel) = parcels.get_mut(&upload.id)
        {
            reply.set_upload_status(self.record_upload(parcel, caller, upload));
        }
        parcels.retain(|_, parcel| !parcel.waiting_device_ids.is_empty());
        reply.parcels = parcels.values().filter_map(|parcel| self.view(parcel, caller)).collect();
        // A counter of the pool's changes would betray those that the caller may not see.
        reply.revision = super::head_tag(blake3::hash(&reply.encode_to_vec()).into());
        reply.is_unchanged = reply.revision == request.revision && request.upload.is_none();
        if reply.is_unchanged {
            reply.parcels.clear();
        }
        Ok(reply)
    }

    fn is_leased(&self, parcel: &Parcel) -> bool {
        parcel.content.as_ref().is_some_and(|it| !it.is_complete && self.arrival_ms.abs_diff(it.changed_ms) < LEASE_MS)
    }

    fn is_taken(&self, parcel: &Parcel) -> bool {
        self.is_leased(parcel) || parcel.content.as_ref().is_some_and(|content| content.is_complete)
    }

    fn admits(&self, device_id: &[u8]) -> bool {
        DeviceId::try_from(device_id).is_ok_and(|device| self.ledger.admits(device))
    }

    fn new_parcel(&self, id: Bytes, creator: DeviceId) -> Parcel {
        Parcel { id, creator_device_id: creator.0.to_vec().into(), created_ms: self.arrival_ms, ..Parcel::default() }
    }

    fn has_room(&self, parcels: &Parcels, caller: DeviceId, wants: &[ParcelWant]) -> bool {
        let new = wants.iter().filter(|want| !parcels.contains_key(&files_id(&want.token)[..])).count();
        let own = self.ledger.owner_of(caller).into_iter().flat_map(|person| &person.devices);
        let own = Vec::from_iter(own.map(|key| key.device_id()));
        let created =
            parcels.values().filter(|it| own.iter().any(|device| it.creator_device_id == device.0[..])).count();
        new == 0 || (parcels.len() + new).max(2 * (created + new)) <= PARCELS_PER_POOL_MAX
    }

    fn add_want(&self, parcels: &mut Parcels, caller: DeviceId, want: &ParcelWant) {
        let id = Bytes::copy_from_slice(&files_id(&want.token));
        let parcel =
            parcels.entry(id.clone()).or_insert(Parcel { offer: want.offer.clone(), ..self.new_parcel(id, caller) });
        let is_author = want.offer.as_ref().is_some_and(|offer| offer.device_id == caller.0[..]);
        for device in want.device_ids.iter().filter(|id| self.admits(id)) {
            let is_caller = *device == caller.0[..];
            if (is_caller || is_author) && !parcel.waiting_device_ids.contains(device) {
                parcel.waiting_device_ids.push(device.clone());
            }
            if is_caller {
                (parcel.creator_device_id, parcel.created_ms) = (device.clone(), self.arrival_ms);
            }
        }
    }

    /// Begins or continues an upload. The caller sees from the list whether it is its own.
    fn record_upload(&self, parcel: &mut Parcel, caller: DeviceId, upload: &ParcelUpload) -> ParcelStatus {
        let sent = upload.content.clone().unwrap_or_default();
        let is_own = has_uploaded(parcel, caller);
        if let Some(content) = parcel.content.as_mut().filter(|it| it.upload_id == sent.upload_id || it.is_complete) {
            if is_own && !content.is_complete {
                content.stored_parts = sent.stored_parts.min(part_count(content.bytes));
                (content.is_complete, content.changed_ms) = (sent.is_complete, self.arrival_ms);
            }
            return ParcelStatus::Unspecified;
        }
        // The caller may not know of a removal yet. It begins again, under a newer key.
        let is_entitled = parcel.offer.is_none()
            || (parcel.id == files_id(&upload.token)[..] && self.ledger.is_message_key_safe_since(Epoch(sent.epoch)));
        let replaced_bytes = parcel.content.as_ref().filter(|_| is_own).map_or(0, |content| content.bytes);
        match sent.bytes.saturating_sub(replaced_bytes) {
            _ if !is_entitled || sent.stored_parts > 0 || sent.is_complete || (self.is_leased(parcel) && !is_own) => {}
            _ if sent.bytes > PARCEL_OFFER_BYTES_MAX + INDEX_BYTES_MAX => return ParcelStatus::TooLarge,
            added if added > self.cluster_room => return ParcelStatus::ClusterFull,
            added if added > self.account_room => return ParcelStatus::AccountFull,
            _ => {
                let uploader_device_id = caller.0.to_vec().into();
                parcel.content = Some(ParcelContent { uploader_device_id, changed_ms: self.arrival_ms, ..sent });
            }
        }
        ParcelStatus::Unspecified
    }

    /// Returns what `caller` may know of a parcel. Other members must not learn that a whisper has files, or for whom.
    fn view(&self, parcel: &Parcel, caller: DeviceId) -> Option<Parcel> {
        let is_party = waits_for(parcel, caller) || is_sender(parcel, caller);
        let is_asked_for = parcel.waiting_device_ids.contains(&parcel.creator_device_id);
        let waiting = parcel.waiting_device_ids.iter().filter(|id| parcel.offer.is_none() || **id == caller.0[..]);
        (is_party || (is_asked_for && !self.is_taken(parcel))).then(|| Parcel {
            id: parcel.id.clone(),
            offer: parcel.offer.clone().filter(|_| is_party),
            gaps: parcel.gaps.clone(),
            waiting_device_ids: waiting.cloned().collect(),
            creator_device_id: if is_party && is_asked_for { parcel.creator_device_id.clone() } else { Bytes::new() },
            created_ms: 0,
            content: parcel.content.clone().filter(|_| self.is_taken(parcel) || has_uploaded(parcel, caller)),
        })
    }
}

fn validate(request: &ParcelsRequest) -> Result<(), &'static str> {
    if request.wants.len().max(request.discarded_upload_ids.len()) > WANTS_PER_CALL_MAX
        || request.gaps.len() > GAPS_MAX
        || request.wants.iter().any(|want| want.device_ids.len() > MAILBOX_DEVICES_MAX)
    {
        return Err("one of its lists is too long");
    }
    let authors = request.wants.iter().map(|want| want.offer.as_ref().map_or(0, |offer| offer.device_id.len()));
    if authors.chain(request.gaps.iter().map(|gap| gap.device_id.len())).any(|length| length != DeviceId::LENGTH) {
        return Err("a device id has the wrong length");
    }
    let is_valid = |it: &ParcelContent| it.upload_id.len() == ID_BYTES && it.wrapped_key.len() <= WRAPPED_KEY_BYTES_MAX;
    match &request.upload {
        Some(upload) if !upload.content.as_ref().is_some_and(is_valid) => Err("its upload is malformed"),
        _ => Ok(()),
    }
}
