//! The device's side of parcels: the files and the history that the mailbox holds outside the cluster's database.
//!
//! | module | responsibility |
//! |---|---|
//! | `wants` | which devices should wait for which files |
//! | `upload`, `packing` | sending one parcel; the layout of one with files |
//! | `seeder` | serving this device's downloads from parcels |
//! | `history` | finding, filling and reading gaps in the log |
//! | `calls` | the window and the backoff of calls |
//!
//! Each request follows from the cluster's last list and the log, so a lost call needs no recovery.

mod calls;
mod history;
mod packing;
mod seeder;
mod upload;
mod wants;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rockpool_base::{Rate, TokenBucket};
use rockpool_proto::Epoch;
use rockpool_proto::internal::meta::v1::{HistoryGap, Parcel, ParcelPart, ParcelStatus, ParcelsReply, ParcelsRequest};
use rockpool_trust::Ledger;
use rockpool_trust::mailbox::parcels::{self as rules, WANTS_PER_CALL_MAX, history_id, waits_for};

use self::calls::{Calls, Sealed};
use self::history::HistoryReader;
use self::seeder::ParcelSeeder;
use self::upload::{Source, Upload};
use self::wants::{Wants, fits};
use super::context::{MailboxContext, device_id};
use super::{Mailbox, has_safe_key, is_on};
use crate::api::call::CallError;
use crate::api::parcels::{MailedState, ParcelCall, ParcelReply};
use crate::common::local_device::LocalDevice;
use crate::common::rng::Rng;
use crate::common::time::Time;
use crate::entry::{EntryId, FileOffer, Kind, StoredEntry};
use crate::log::MessageLog;
use crate::peer::links::Links;
use crate::peer::membership::Membership;
use crate::peer::transfers::Transfers;
use crate::transfer::{ReadFailure, Root, Ticket};

/// The interval between polls doubles from the first of these to the second while nothing happens.
const POLL_INTERVAL_MIN: Duration = Duration::from_secs(1);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The longest interval during an upload, whose progress is recorded for the next attempt.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(4);
const EXCHANGE_RATE: Rate = Rate::per_second(200, 4);
/// How long an upload waits after it was overtaken or its files were unreadable. It doubles with each attempt.
const RETRY_DELAY: Duration = Duration::from_secs(2);
const RETRY_DOUBLINGS_MAX: u32 = 11;
/// How long after a useless parcel of history another member gets a chance.
const UNFILLED_DELAY: Duration = Duration::from_secs(6 * 3_600);
/// The number of failures in a row after which the user is told.
const FAILURES_BEFORE_NOTICE: u32 = 4;

/// The other parts of the peer that parcels involve.
pub(in crate::peer) struct ParcelContext<'a> {
    pub(in crate::peer) base: MailboxContext<'a>,
    pub(in crate::peer) mailbox: &'a Mailbox,
    pub(in crate::peer) links: &'a Links,
    pub(in crate::peer) transfers: &'a mut Transfers,
}

#[derive(Debug, Default)]
struct Attempts {
    count: u32,
    next_at: Time,
}

/// The smallest upload for which the cluster had no room.
#[derive(Clone, Copy, Debug)]
struct Shortage {
    bytes: u64,
    state: MailedState,
    retry_at: Time,
}

#[derive(Debug)]
pub(in crate::peer) struct Parcels {
    /// Whether the driver makes the calls.
    pub(in crate::peer) is_enabled: bool,
    rng: Rng,
    calls: Calls,
    exchanges: TokenBucket,
    poll_at: Time,
    poll_interval: Duration,
    wake_at: Option<Time>,
    is_busy: bool,
    /// The last reply; `status` is `None` before the first.
    listed: rules::Parcels,
    /// The parcels of files in the last valid list, which outlast the connection, each with whether it was held.
    last_files: BTreeMap<Bytes, bool>,
    has_had_list: bool,
    revision: u64,
    status: Option<ParcelStatus>,
    /// Whether the sources, and the next request, must be worked out again.
    are_sources_stale: bool,
    is_request_stale: bool,
    downloads_revision: (u64, usize),
    wants: Wants,
    upload: Option<Upload>,
    attempts: BTreeMap<Bytes, Attempts>,
    shortage: Option<Shortage>,
    /// The uploads that are damaged, or that this device has given up.
    discarded: BTreeSet<Bytes>,
    seeder: ParcelSeeder,
    history: Option<HistoryReader>,
    /// The gaps that a parcel has failed to fill, and when they are asked for again.
    unfilled: (Vec<HistoryGap>, Time),
    /// Whether what front ends show of some offer has changed.
    pub(in crate::peer) has_news: bool,
    /// The parts that this device has stored.
    pub(in crate::peer) sent_parts: u64,
}

impl Parcels {
    pub(in crate::peer) fn new(local: &LocalDevice, log: &MessageLog) -> Parcels {
        Parcels {
            is_enabled: false,
            rng: local.seed.derive_rng("parcels"),
            calls: Calls::new(local.pool),
            exchanges: TokenBucket::new(EXCHANGE_RATE),
            poll_at: Time::default(),
            poll_interval: POLL_INTERVAL_MIN,
            wake_at: None,
            is_busy: false,
            listed: BTreeMap::new(),
            last_files: BTreeMap::new(),
            has_had_list: false,
            revision: 0,
            status: None,
            are_sources_stale: false,
            is_request_stale: false,
            downloads_revision: (0, 0),
            wants: Wants::load(log),
            upload: None,
            attempts: BTreeMap::new(),
            shortage: None,
            discarded: BTreeSet::new(),
            seeder: ParcelSeeder::default(),
            history: None,
            unfilled: Default::default(),
            has_news: false,
            sent_parts: 0,
        }
    }

    pub(in crate::peer) fn poll_call(&mut self) -> Option<(u64, ParcelCall)> {
        self.calls.unsent.pop_front()
    }

    pub(in crate::peer) fn poll_timeout(&self) -> Option<Time> {
        self.wake_at.into_iter().chain(self.calls.poll_timeout()).min()
    }

    pub(in crate::peer) fn is_busy(&self) -> bool {
        self.is_busy
    }

    pub(in crate::peer) fn may_request(&self, membership: &Membership, offer: &FileOffer) -> bool {
        let has_store = !matches!(self.status, Some(ParcelStatus::NoStore | ParcelStatus::Off));
        self.is_usable(membership) && holds_files(membership) && has_store && fits(offer)
    }

    /// Returns how far the files of one of our offers have come, unless the mailbox has nothing to do with them.
    pub(in crate::peer) fn state(&self, membership: &Membership, log: &MessageLog, id: EntryId) -> Option<MailedState> {
        let offer = log.offer(id).filter(|_| self.is_enabled && self.wants.covers(membership, log, id))?;
        let parcel_id = &log.offer_secret(id)?.parcel_id()[..];
        let (parcel, content) =
            (self.last_files.get(parcel_id), self.listed.get(parcel_id).and_then(|it| it.content.as_ref()));
        Some(match self.status {
            _ if !fits(offer) => MailedState::TooLarge,
            _ if parcel.is_none() && self.wants.is_announced(id) => return None,
            Some(ParcelStatus::NoStore | ParcelStatus::Off) => MailedState::NoStore,
            _ if parcel == Some(&true) => MailedState::Held,
            _ if self.calls.puts.count >= FAILURES_BEFORE_NOTICE => MailedState::NoStore,
            Some(ParcelStatus::TooMany) if parcel.is_none() => MailedState::Full,
            _ => self
                .shortage
                .filter(|it| content.is_none() && it.bytes <= offer.size_bytes)
                .map_or(MailedState::Uploading, |it| it.state),
        })
    }

    /// Returns whether the files of one of our offers wait in the mailbox, or the cluster has yet to say.
    pub(in crate::peer) fn may_hold(&self, membership: &Membership, log: &MessageLog, id: EntryId) -> bool {
        let is_held = log.offer_secret(id).is_some_and(|it| self.last_files.get(&it.parcel_id()[..]) == Some(&true));
        let is_unknown = !self.has_had_list && self.wants.is_announced(id) && log.offer(id).is_some_and(fits);
        self.is_enabled && self.wants.covers(membership, log, id) && (is_held || is_unknown)
    }

    // ---- Inputs ------------------------------------------------------------------------------------------------------

    pub(in crate::peer) fn invalidate(&mut self) {
        (self.are_sources_stale, self.is_request_stale) = (true, true);
    }

    /// Polls at once, because the cluster is back or the ledger or the keys have changed.
    pub(in crate::peer) fn poll_now(&mut self, now: Time) {
        (self.poll_at, self.calls.exchanges.until) = (now, None);
        self.poll_often(now);
    }

    fn poll_often(&mut self, now: Time) {
        (self.poll_at, self.poll_interval) = (self.poll_at.min(now.after(POLL_INTERVAL_MIN)), POLL_INTERVAL_MIN);
        self.invalidate();
    }

    pub(in crate::peer) fn handle_entry(&mut self, now: Time, membership: &Membership, entry: &StoredEntry) {
        match entry.kind {
            _ if !holds_files(membership) => {}
            Kind::FileOffer | Kind::Whisper => self.poll_often(now),
            Kind::FileWithdraw | Kind::Retract => self.invalidate(),
            _ => {}
        }
    }

    pub(in crate::peer) fn handle_rewind(&mut self, log: &mut MessageLog, first: EntryId) {
        self.wants.handle_rewind(log, first.counter);
        self.invalidate();
    }

    /// Returns whether this restore of the cluster is news.
    pub(in crate::peer) fn handle_restore(&mut self, log: &mut MessageLog, wall_ms: u64, restore_id: &[u8]) -> bool {
        self.invalidate();
        self.wants.handle_restore(log, wall_ms, restore_id)
    }

    pub(in crate::peer) fn request(&mut self, offers: impl IntoIterator<Item = EntryId>) {
        self.wants.requested.extend(offers);
        self.invalidate();
    }

    /// Returns the content that a read is of, if it is the upload's.
    pub(in crate::peer) fn root_of_read(&self, ticket: Ticket) -> Option<Root> {
        let Source::Files(_, packer) = &self.upload.as_ref()?.source else { return None };
        (packer.reading == Some(ticket)).then(|| packer.manifest.root())
    }

    pub(in crate::peer) fn handle_read(&mut self, result: Result<Vec<Bytes>, ReadFailure>) {
        if let Some(Upload { source: Source::Files(_, packer), sealed, .. }) = &mut self.upload
            && result.ok().and_then(|frames| packer.handle_read(frames)).is_none()
        {
            self.discarded.insert(sealed.content.upload_id.clone());
            self.upload = None;
            self.invalidate();
        }
    }

    /// Handles a call's result, and returns the entries that it has added to the log.
    pub(in crate::peer) fn handle_reply(
        &mut self,
        ctx: &mut MailboxContext<'_>,
        id: u64,
        result: Result<ParcelReply, CallError>,
    ) -> Vec<Arc<StoredEntry>> {
        let now = ctx.now.time;
        let Some(call) = self.calls.finish(now, id, result.is_ok()) else { return Vec::new() };
        match (call, result) {
            (ParcelCall::Exchange(request), Ok(ParcelReply::Exchange(reply))) => self.handle_list(ctx, &request, reply),
            (ParcelCall::Put(part), Ok(_)) => {
                self.upload
                    .iter_mut()
                    .filter(|it| it.sealed.has(&part))
                    .for_each(|it| _ = it.unconfirmed.remove(&part.index));
                self.sent_parts += 1;
            }
            (ParcelCall::Get(part), Ok(ParcelReply::Part(ParcelPart { data, .. }))) => {
                return self.handle_part(ctx, &ParcelPart { data, ..part });
            }
            (ParcelCall::Exchange(_), Err(CallError::Refused(_))) => {
                self.has_news |= self.status.replace(ParcelStatus::NoStore) != self.status;
                self.forget_list();
            }
            // The list says whether the parcel is still there.
            _ => {
                self.poll_at = now;
                self.has_news |= self.calls.puts.count == FAILURES_BEFORE_NOTICE;
            }
        }
        Vec::new()
    }

    fn handle_part(&mut self, ctx: &mut MailboxContext<'_>, part: &ParcelPart) -> Vec<Arc<StoredEntry>> {
        let inserted = match self.history.as_mut().filter(|it| it.sealed.has(part) && it.next_part == part.index) {
            Some(history) => {
                self.is_request_stale = true;
                history.insert(ctx, &part.data)
            }
            None => self.seeder.handle_part(part).then(Vec::new),
        };
        inserted.unwrap_or_else(|| {
            self.discarded.insert(part.upload_id.clone());
            self.invalidate();
            Vec::new()
        })
    }

    fn forget_list(&mut self) {
        (self.listed, self.revision, self.upload) = Default::default();
        self.invalidate();
    }

    fn handle_list(&mut self, ctx: &mut MailboxContext<'_>, request: &ParcelsRequest, reply: ParcelsReply) {
        let (now, status, upload_status) = (ctx.now.time, reply.status(), reply.upload_status());
        self.invalidate();
        if status == ParcelStatus::Unspecified && !request.wants.is_empty() {
            self.wants.confirm(ctx.log);
            self.has_news = true;
        }
        // Only a call with wants tells whether there is room for them.
        if self.status != Some(ParcelStatus::TooMany) || !request.wants.is_empty() {
            self.has_news |= self.status.replace(status).unwrap_or_default() != status;
        }
        self.revision = reply.revision;
        if reply.is_unchanged {
            return;
        }
        let listed = rules::Parcels::from_iter(reply.parcels.into_iter().map(|it| (it.id.clone(), it)));
        if matches!(status, ParcelStatus::Unspecified | ParcelStatus::TooMany) {
            self.has_had_list = true;
            let files =
                listed.values().filter(|it| it.offer.is_some()).map(|it| (it.id.clone(), is_held(it))).collect();
            self.has_news |= std::mem::replace(&mut self.last_files, files) != self.last_files;
        }
        let is_freed =
            |old: &Parcel| listed.get(&old.id).is_none_or(|it| it.content.is_none() && old.content.is_some());
        if let Some(shortage) = self.shortage.as_mut().filter(|_| self.listed.values().any(is_freed)) {
            shortage.retry_at = now;
        }
        if self.has_news || listed.len() != self.listed.len() {
            self.poll_often(now);
        }
        self.attempts
            .retain(|id, _| listed.get(id).zip(self.listed.get(id)).is_some_and(|(new, old)| new.gaps == old.gaps));
        self.listed = listed;
        // Nothing is left to retry, so the failures would count against the next offer.
        if self.upload.is_none() && self.attempts.is_empty() {
            self.calls.puts.count = 0;
        }
        self.discarded.retain(|id| self.listed.values().flat_map(|it| &it.content).any(|it| it.upload_id == id));

        let Some(mut upload) = self.upload.take_if(|_| request.upload.is_some()) else { return };
        let bytes = upload.offer().and_then(|id| ctx.log.offer(id)).map(|offer| offer.size_bytes);
        let content = self.listed.get(&upload.sealed.id).and_then(|it| it.content.as_ref());
        if content.is_some_and(|it| it.upload_id == upload.sealed.content.upload_id && !it.is_complete) {
            self.shortage.take_if(|it| Some(it.bytes) <= bytes);
            upload.is_granted = true;
            self.upload = Some(upload);
        } else if let Some(bytes) = bytes.filter(|_| upload_status != ParcelStatus::Unspecified) {
            let state =
                if upload_status == ParcelStatus::ClusterFull { MailedState::ClusterFull } else { MailedState::Full };
            self.has_news |= self.shortage.is_none_or(|it| (it.bytes, it.state) != (bytes, state));
            self.shortage = Some(Shortage { bytes, state, retry_at: now.after(POLL_INTERVAL_MAX) });
            self.attempts.remove(&upload.sealed.id);
        }
    }

    // ---- Fetching ----------------------------------------------------------------------------------------------------

    /// Finds the parcels that this device can read. Returns whether the downloads' seeders have changed.
    pub(in crate::peer) fn update_sources(
        &mut self,
        ParcelContext { base: ctx, transfers, .. }: &mut ParcelContext<'_>,
    ) -> bool {
        self.calls.handle_timeout(ctx.now.time);
        if !self.is_usable(ctx.membership) && self.status.take().is_some() {
            self.forget_list();
        }
        let revision = transfers.downloads.revision();
        if std::mem::replace(&mut self.downloads_revision, revision) != revision && holds_files(ctx.membership) {
            self.poll_often(ctx.now.time);
        }
        if !std::mem::take(&mut self.are_sources_stale) {
            return false;
        }
        let (mut offers, mut sources, mut history) = (BTreeSet::new(), BTreeMap::new(), None);
        for parcel in self.listed.values().filter(|it| waits_for(it, ctx.local.id) && is_held(it)) {
            let Some(content) = parcel.content.clone().filter(|it| !self.discarded.contains(&it.upload_id)) else {
                continue;
            };
            if parcel.offer.is_none() {
                let (secret, context) =
                    (ctx.membership.authority().exchange_secret(), history::wrap_context(ctx.local.pool, ctx.local.id));
                history = self.history.take().filter(|it| it.sealed.content == content).or_else(|| {
                    let key = secret?.unwrap_key(&context, content.wrapped_key[..].try_into().ok()?)?;
                    Some(HistoryReader {
                        sealed: Sealed { id: parcel.id.clone(), content: content.clone(), key },
                        next_part: 0,
                        begun: BTreeSet::new(),
                    })
                });
                self.discarded.extend(history.is_none().then_some(content.upload_id));
            } else if let Some(id) = ctx.log.offer_in_parcel(&parcel.id)
                && let Some((offer, secret)) = ctx.log.offer(id).filter(|it| fits(it)).zip(ctx.log.offer_secret(id))
                && let Some(key) = ctx.log.epoch_keys().get(&Epoch(content.epoch))
                && !ctx.is_ended(id)
            {
                offers.insert(id);
                let sealed = Sealed { id: parcel.id.clone(), content, key: secret.parcel_key(key) };
                sources.insert(offer.manifest_root, (sealed, offer.clone()));
            }
        }
        self.history = history;
        self.seeder.set_sources(sources);
        let has_changed =
            std::mem::replace(&mut transfers.downloads.mailed.offers, offers) != transfers.downloads.mailed.offers;
        self.has_news |= has_changed;
        has_changed
    }

    /// Answers the downloads' requests. Returns whether that has given anybody work.
    pub(in crate::peer) fn serve(&mut self, now: Time, transfers: &mut Transfers) -> bool {
        self.seeder.advance(now, transfers, &mut self.calls).unwrap_or_else(|damaged| {
            self.discarded.insert(damaged);
            self.invalidate();
            true
        })
    }

    // ---- Requests ----------------------------------------------------------------------------------------------------

    fn is_usable(&self, membership: &Membership) -> bool {
        self.is_enabled && is_on(membership) && membership.is_online() && !membership.authority().is_forked()
    }

    /// Makes the calls that are due.
    pub(in crate::peer) fn advance(&mut self, ctx: &mut ParcelContext<'_>) {
        (self.wake_at, self.is_busy) = (None, false);
        let is_current = ctx.base.membership.is_online() && ctx.base.membership.authority().is_current();
        if is_current && !holds_files(ctx.base.membership) {
            self.wants.skip_to(ctx.base.own_counter());
        }
        if !self.is_usable(ctx.base.membership) {
            return;
        }
        let now = ctx.base.now.time;
        // The ranges go first, since they may retract what the parcel brings.
        let may_read = !ctx.mailbox.is_awaited() && !ctx.base.log.is_disk_behind();
        if let Some(history) = self.history.as_ref().filter(|it| may_read && !it.is_done()) {
            self.calls.get(now, &history.sealed, history.next_part);
        }
        if let Some(upload) = self.upload.as_mut().filter(|it| it.is_granted) {
            upload.advance(&mut ctx.base, ctx.transfers, &mut self.calls, &mut self.rng);
            self.is_request_stale |= upload.is_complete();
        }
        if is_current && !self.calls.is_exchanging() && self.calls.exchanges.until.is_none() {
            let allowed_at = now.after(self.exchanges.wait(now, 1));
            if allowed_at <= now && (self.is_request_stale || self.poll_at <= now) {
                self.exchange(ctx);
            }
            let due_at = if self.is_request_stale { now } else { self.poll_at };
            self.wake_at = Some(due_at.max(allowed_at)).filter(|_| !self.calls.is_exchanging());
        }
        let is_failing = self.calls.exchanges.count + self.calls.puts.count > 0;
        self.is_busy = !is_failing && (self.calls.is_exchanging() || self.upload.is_some() || self.is_request_stale);
    }

    /// Tells the cluster what has changed, or polls if that is due.
    fn exchange(&mut self, ctx: &mut ParcelContext<'_>) {
        let now = ctx.base.now.time;
        let (is_poll_due, mut request) = (self.poll_at <= now, ParcelsRequest::default());
        self.is_request_stale = false;
        if matches!(self.status, Some(ParcelStatus::Unspecified | ParcelStatus::TooMany)) {
            request.discarded_upload_ids = self.discarded.iter().take(WANTS_PER_CALL_MAX).cloned().collect();
            self.release_files(ctx, &mut request);
            self.ask_for_history(ctx, &mut request);
            if holds_files(ctx.base.membership) && (is_poll_due || self.status != Some(ParcelStatus::TooMany)) {
                request.wants = self.wants.next(&ctx.base, ctx.transfers, &self.listed);
            }
            self.upload.take_if(|upload| upload.is_obsolete(&ctx.base));
            if self.upload.is_none() {
                self.upload = self.choose_upload(ctx);
            }
        }
        let is_upload_due = self.upload.as_ref().is_some_and(|it| !it.is_granted || it.is_complete());
        if !is_poll_due && !is_upload_due && request == ParcelsRequest::default() {
            return;
        }
        if is_poll_due {
            self.poll_interval = (self.poll_interval * 2).min(POLL_INTERVAL_MAX);
            self.poll_at = now.after(self.poll_interval);
        }
        if self.poll_interval == POLL_INTERVAL_MAX {
            self.seeder.free_memory_if_idle();
        }
        if self.upload.is_some() {
            self.poll_at = self.poll_at.min(now.after(PROGRESS_INTERVAL));
        }
        self.exchanges.take(now, 1);
        let upload = self.upload.as_ref().map(Upload::to_wire);
        self.calls.exchange(now, ParcelsRequest { revision: self.revision, upload, ..request });
    }

    /// Names the parcels whose files this device has, or whose offers have ended.
    fn release_files(
        &self,
        ParcelContext { base: ctx, transfers, .. }: &ParcelContext<'_>,
        request: &mut ParcelsRequest,
    ) {
        for parcel in self.listed.values() {
            let Some(named) = &parcel.offer else { continue };
            let known = ctx.log.offer_in_parcel(&parcel.id);
            let named = device_id(&named.device_id).map(|device| EntryId { device, counter: named.counter });
            let is_ended = known.or(named).is_some_and(|id| ctx.is_ended(id));
            let is_here = known
                .and_then(|id| ctx.log.offer(id))
                .is_some_and(|it| transfers.seeding.serves_whole(it.manifest_root));
            match waits_for(parcel, ctx.local.id) {
                true if is_ended || is_here => request.finished_ids.push(parcel.id.clone()),
                // This device's own retention ends nothing for others.
                false if is_ended && !named.is_some_and(|id| ctx.log.is_past_retention(id)) => {
                    request.ended_ids.push(parcel.id.clone())
                }
                _ => {}
            }
        }
    }

    fn ask_for_history(
        &mut self,
        ParcelContext { base: ctx, mailbox, .. }: &ParcelContext<'_>,
        request: &mut ParcelsRequest,
    ) {
        let Some(reported) = mailbox.reported_heads().filter(|_| !ctx.replication.sync().is_fetching()) else { return };
        let id = history_id(ctx.local.id);
        let parcel = self.listed.get(&id);
        let is_read = self.history.as_ref().is_some_and(HistoryReader::is_done) && ctx.is_durable;
        if parcel.is_some_and(|it| it.content.is_some()) && !is_read {
            return;
        }
        let (asked, mut gaps) = (parcel.map_or(&[][..], |it| &it.gaps), history::gaps(ctx, reported));
        if is_read && gaps == asked {
            self.unfilled = (gaps.clone(), ctx.now.time.after(UNFILLED_DELAY));
        }
        if gaps == self.unfilled.0 && ctx.now.time < self.unfilled.1 {
            gaps.clear();
        }
        if gaps != asked {
            request.finished_ids.push(id);
            request.gaps = gaps;
        }
    }

    /// Picks history before files, and small offers before large ones.
    fn choose_upload(
        &mut self,
        ParcelContext { base: ctx, mailbox, links, transfers }: &mut ParcelContext<'_>,
    ) -> Option<Upload> {
        let (now, me) = (ctx.now.time, ctx.local.id);
        let open = self.listed.values().filter(|parcel| {
            let is_free = parcel.content.as_ref().is_none_or(|it| {
                !it.is_complete && it.uploader_device_id == me.0[..] && !self.discarded.contains(&it.upload_id)
            });
            is_free && !waits_for(parcel, me) && self.attempts.get(&parcel.id).is_none_or(|it| it.next_at <= now)
        });
        let may_send_entries = mailbox.reported_heads().is_some() && !mailbox.has_diverged(ctx);
        let history = open.clone().filter(|it| may_send_entries && !it.gaps.is_empty()).find_map(|parcel| {
            let reader = device_id(parcel.waiting_device_ids.first()?).filter(|it| !links.is_linked(*it))?;
            Upload::of_history(ctx, parcel, reader, &mut self.rng)
        });
        let upload = history.or_else(|| {
            let held = open.filter(|_| holds_files(ctx.membership)).filter_map(|parcel| {
                let id = ctx
                    .log
                    .offer_in_parcel(&parcel.id)
                    .filter(|id| !ctx.is_ended(*id) && ctx.log.offer(*id).is_some_and(fits))?;
                let bytes = transfers.seeding.whole_copy(ctx.log, id)?.size_bytes();
                let may_fit = self.shortage.is_none_or(|it| bytes < it.bytes || it.retry_at <= now);
                (may_fit || parcel.content.is_some()).then_some((bytes, id, parcel))
            });
            let (_, id, parcel) = held.min_by_key(|(bytes, ..)| *bytes)?;
            has_safe_key(ctx).then(|| Upload::of_files(ctx, transfers, parcel, id, &mut self.rng))?
        })?;
        let attempts = self.attempts.entry(upload.sealed.id.clone()).or_default();
        attempts.next_at = now.after(RETRY_DELAY * (1 << attempts.count));
        attempts.count = RETRY_DOUBLINGS_MAX.min(attempts.count + 1);
        Some(upload)
    }
}

fn holds_files(membership: &Membership) -> bool {
    membership.authority().ledger().and_then(Ledger::mailbox_files_since).is_some()
}

fn is_held(parcel: &Parcel) -> bool {
    parcel.content.as_ref().is_some_and(|content| content.is_complete)
}
