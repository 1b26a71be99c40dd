//! The device's side of the pool's mailbox: leaves our entries in the cluster, and fetches those of others.
//!
//! ```text
//!   request   our chain heads; our next entries; keys that others need; the epochs whose keys we need
//!   reply     entries and keys for us; what is held of our chain; what others need
//! ```
//!
//! One call is in flight at a time. The cluster's reply is the only state, so nothing is persisted here, and a lost call or a
//! restored cluster only causes entries to be sent again. The cluster deletes what we report, so heads are reported only
//! while the whole log is durable.

mod context;
mod entries;
mod keys;
mod own_chain;
mod parcels;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rockpool_base::{Rate, TokenBucket};
use rockpool_proto::DeviceId;
use rockpool_proto::limits::MAILBOX_CHAINS_PER_CALL_MAX;
use rockpool_proto::meta::v1::{
    MailboxEntry, MailboxKey, MailboxReply, MailboxRequest, MailboxStatus, ModerationSwitch,
};
use rockpool_proto::peer::v1::EntryRef;
use rockpool_trust::mailbox::head_tag;
use rockpool_trust::{EntryPin, Ledger};

pub(super) use self::context::MailboxContext;
use self::context::device_id;
use self::own_chain::OwnChainRecovery;
pub(super) use self::parcels::{ParcelContext, Parcels};
use super::delivery::MailboxProgress;
use super::membership::Membership;
use crate::api::call::{Call, CallError, CallId, CallReply};
use crate::api::event::{MailboxNotice, Warning};
use crate::api::stored_messages::{StoredMessageCall, StoredMessageReply};
use crate::common::local_device::LocalDevice;
use crate::common::rng::Rng;
use crate::common::time::Time;
use crate::entry::{EntryId, StoredEntry};
use crate::log::MessageLog;

/// The interval between polls. Entries of present devices arrive over links or follow a note; a poll finds the rest.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// The delay that gathers several changes of the roster or the log into one poll.
const COALESCE_DELAY: Duration = Duration::from_secs(2);
/// The limit on the polls that notes cause. Each takes a second call to report, and the cluster allows an account five a second.
const NOTED_POLL_RATE: Rate = Rate::per_second(32, 2);
const BACKOFF_MIN: Duration = Duration::from_secs(1);

/// What the cluster holds of our chain, and what it wants of it.
#[derive(Debug)]
struct HeldRange {
    first: u64,
    last: u64,
    last_hash: Bytes,
    wanted_from: u64,
    wants_bodies: bool,
}

impl HeldRange {
    fn has_diverged(&self, log: &MessageLog) -> bool {
        let hash = log.hash_of(EntryId { device: log.local_device_id(), counter: self.last });
        self.last >= log.first_sendable_counter() && hash.is_none_or(|hash| self.last_hash != hash.0[..])
    }

    /// Returns whether we have abandoned the range's branch, and written its last entry again.
    fn is_replaced(&self, ctx: &MailboxContext<'_>) -> bool {
        let pin = |hash| EntryPin { device: ctx.local.id, counter: self.last, hash };
        self.last_hash[..].try_into().is_ok_and(|hash| ctx.log.current_id(pin(hash)).counter != self.last)
    }
}

#[derive(Debug)]
struct PendingCall {
    id: CallId,
    has_entries: bool,
    /// Whether the call leaves keys, or is the first to ask for some.
    concerns_keys: bool,
}

/// The state of this device's exchange with the mailbox.
#[derive(Debug)]
pub(super) struct Mailbox {
    rng: Rng,
    is_on: bool,
    call: Option<PendingCall>,
    poll_at: Time,
    noted_polls: TokenBucket,
    /// Whether a call has left something that others should fetch or answer.
    has_left_news: bool,
    /// The epochs whose keys the last call asked for.
    wanted_epochs: Vec<u64>,
    /// No call is made before this time, because the last one failed or achieved nothing.
    backoff_until: Option<Time>,
    pause: Duration,
    /// When `advance` can next make a call; `None` while it waits for another input.
    wake_at: Option<Time>,
    /// Whether a call is in flight, or is due and only waits for the disk, the ledger or a key.
    is_busy: bool,
    /// `None` until the cluster has replied.
    held: Option<HeldRange>,
    /// Whether any call has ended, even with an error.
    has_called: bool,
    /// Each device's own head, unless the last reply suggests that more entries wait.
    reported_heads: Option<Vec<EntryRef>>,
    recovery: OwnChainRecovery,
    delivered_counter: u64,
    /// What the last reply said, until the delivery marks take it.
    progress: Option<MailboxProgress>,
    /// The keys that other devices wanted, wrapped for the next request.
    wrapped_keys: Vec<MailboxKey>,
    received_epochs: Vec<u64>,
    /// The chains that could not be extended since the last timed poll, so that they do not fill every reply.
    skipped: BTreeSet<DeviceId>,
    /// The last problem that the user was told of.
    problem: Option<MailboxNotice>,
}

impl Mailbox {
    pub(super) fn new(local: &LocalDevice, membership: &Membership) -> Mailbox {
        Mailbox::with_rng(local.seed.derive_rng("mailbox"), is_on(membership))
    }

    fn with_rng(rng: Rng, is_on: bool) -> Mailbox {
        Mailbox {
            rng,
            is_on,
            call: None,
            poll_at: Time::default(),
            noted_polls: TokenBucket::new(NOTED_POLL_RATE),
            has_left_news: false,
            wanted_epochs: Vec::new(),
            backoff_until: None,
            pause: BACKOFF_MIN,
            wake_at: None,
            is_busy: false,
            held: None,
            has_called: false,
            reported_heads: None,
            recovery: OwnChainRecovery::default(),
            delivered_counter: 0,
            progress: None,
            wrapped_keys: Vec::new(),
            received_epochs: Vec::new(),
            skipped: BTreeSet::new(),
            problem: None,
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.wake_at
    }

    pub(super) fn counter(&self) -> u64 {
        self.delivered_counter
    }

    pub(super) fn take_progress(&mut self) -> Option<MailboxProgress> {
        self.progress.take()
    }

    pub(super) fn take_has_left_news(&mut self) -> bool {
        std::mem::take(&mut self.has_left_news)
    }

    pub(super) fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// Returns each device's own head, once this device has all that the mailbox can give it.
    pub(super) fn reported_heads(&self) -> Option<&[EntryRef]> {
        self.reported_heads.as_deref()
    }

    /// Polls at once, because entries from elsewhere may connect to those that the mailbox holds.
    pub(super) fn handle_history(&mut self, now: Time) {
        self.reported_heads = None;
        self.poll_now(now);
    }

    /// Returns whether the first reply is still to come, which may bring entries of ours that we lack.
    pub(super) fn is_awaited(&self) -> bool {
        self.is_on && !self.has_called
    }

    /// Returns whether the last entry that the cluster has had from us is in our chain.
    pub(super) fn confirms_chain(&self, log: &MessageLog) -> Option<bool> {
        self.held.as_ref().map(|held| !held.has_diverged(log))
    }

    /// Returns whether we are taking back entries of ours.
    pub(super) fn is_recovering(&self, membership: &Membership) -> bool {
        self.recovery.is_running() && membership.is_online() && !membership.authority().is_forked()
    }

    /// Adopts the branch of our chain that the mailbox holds, and returns its first entry. Waits until our entries are durable,
    /// as for a neighbour's branch.
    pub(super) fn adopt_own_branch(&mut self, ctx: &mut MailboxContext<'_>) -> Option<Arc<StoredEntry>> {
        if ctx.own_counter() < ctx.log.chain_length(ctx.local.id) {
            return None;
        }
        let theirs =
            self.recovery.take_fork().filter(|it| ctx.log.begins_own_branch(it) && !ctx.log.is_abandoned(it))?;
        Some(ctx.log.adopt_own_branch(ctx.membership.directory(), theirs, ctx.now.wall_ms))
    }

    /// Polls at once, because the cluster is back or the ledger or the keys have changed.
    pub(super) fn poll_now(&mut self, now: Time) {
        (self.poll_at, self.backoff_until) = (now, None);
        self.skipped.clear();
        self.recovery.retry();
    }

    /// Polls shortly: to fetch what a device wrote before it had a link to this one, or to report what came over a link.
    pub(super) fn poll_soon(&mut self, now: Time) {
        self.poll_at = self.poll_at.min(now.after(COALESCE_DELAY));
    }

    /// Polls as soon as the limit allows, because a device without a link has left something.
    pub(super) fn handle_news(&mut self, now: Time) {
        let at = now.after(self.noted_polls.wait(now, 1));
        if at < self.poll_at {
            self.poll_at = at;
            self.noted_polls.take(now, 1);
        }
    }

    /// Handles the removal of our entries from `first` on.
    pub(super) fn handle_rewind(&mut self, first: EntryId) {
        self.delivered_counter = self.delivered_counter.min(first.counter - 1);
        self.recovery.handle_rewind(first.counter);
    }

    // ---- Requests ----------------------------------------------------------------------------------------------------

    /// Makes the next call, if one is due.
    pub(super) fn advance(&mut self, ctx: &mut MailboxContext<'_>) {
        self.follow_setting(ctx);
        let (now, authority) = (ctx.now.time, ctx.membership.authority());
        self.backoff_until.take_if(|until| *until <= now);
        (self.wake_at, self.is_busy) = (None, self.call.is_some());
        let is_usable = self.is_on && ctx.membership.is_online() && !authority.is_forked();
        if !is_usable || self.call.is_some() {
            return;
        }
        if self.backoff_until.is_some() {
            self.wake_at = self.backoff_until;
            return;
        }
        let (is_ready, is_poll_due) =
            (authority.is_current() && ctx.is_durable && !self.recovery.has_fork(), self.poll_at <= now);
        let (upload, restart) = (self.pending_upload(ctx), self.must_restart(ctx));
        self.is_busy = is_poll_due || restart || upload.is_some();
        self.wake_at = Some(self.poll_at).filter(|_| !is_poll_due);
        if !self.is_busy || !is_ready {
            return;
        }
        let entries = match upload {
            Some(upload) if has_safe_key(ctx) => self.pack(ctx, upload),
            _ => Vec::new(),
        };
        if entries.is_empty() && !is_poll_due && !restart {
            return;
        }
        let request = MailboxRequest { entries, restart, ..self.request(ctx) };
        let id = CallId(self.rng.random_bytes());
        let asked = std::mem::replace(&mut self.wanted_epochs, request.wanted_epochs.clone());
        let concerns_keys = !request.keys.is_empty() || request.wanted_epochs.iter().any(|it| !asked.contains(it));
        self.call = Some(PendingCall { id, has_entries: restart || !request.entries.is_empty(), concerns_keys });
        (self.poll_at, self.wake_at) = (now.after(POLL_INTERVAL), None);
        ctx.outbox.call(id, Call::Kept(StoredMessageCall::Mailbox(Box::new(request))));
    }

    fn follow_setting(&mut self, ctx: &mut MailboxContext<'_>) {
        if is_on(ctx.membership) != self.is_on {
            let rng = ctx.local.seed.derive_rng(&format!("mailbox {:?}", self.rng.random_bytes::<16>()));
            *self = Mailbox::with_rng(rng, !self.is_on);
            ctx.outbox.warn(Warning::Mailbox(if self.is_on { MailboxNotice::On } else { MailboxNotice::Off }));
        }
    }

    /// Returns whether the cluster's range ends with an entry that is not in our chain, as after a rollback of our store.
    fn has_diverged(&self, ctx: &MailboxContext<'_>) -> bool {
        self.held.as_ref().is_some_and(|held| held.has_diverged(ctx.log))
    }

    /// Returns whether the held range must be replaced. A diverged one stays while it may have the only copy of an entry.
    /// Readers may have its branch too, so a linked device must first have returned what it has of our chain.
    fn must_restart(&self, ctx: &MailboxContext<'_>) -> bool {
        let Some(held) = &self.held else { return false };
        let is_cut_off = held.last > 0 && held.last + 1 < ctx.log.first_sendable_counter();
        let is_spent = held.first > held.last && ctx.replication.sync().has_verified_own_chain(ctx.log);
        is_cut_off || (self.has_diverged(ctx) && !ctx.log.has_displaced() && (is_spent || held.is_replaced(ctx)))
    }

    /// Returns the entries to send next: new ones first, then earlier ones that a device lacks.
    fn pending_upload(&self, ctx: &MailboxContext<'_>) -> Option<Upload> {
        let held = self.held.as_ref().filter(|_| !self.has_diverged(ctx) && !self.must_restart(ctx))?;
        let (own, floor) = (ctx.own_counter(), ctx.log.first_sendable_counter());
        if held.last < own && floor <= own {
            return Some(Upload::New { first: if held.last == 0 { own } else { held.last + 1 } });
        }
        let (first, end) = (held.wanted_from.max(floor), held.first);
        (held.wanted_from > 0 && first < end).then_some(Upload::Earlier { first, end, bodies: held.wants_bodies })
    }

    fn pack(&mut self, ctx: &MailboxContext<'_>, upload: Upload) -> Vec<MailboxEntry> {
        match upload {
            Upload::New { first } => entries::pack(ctx, first..=ctx.own_counter(), true, &mut self.rng),
            Upload::Earlier { first, end, bodies } => entries::pack(ctx, (first..end).rev(), bodies, &mut self.rng),
        }
    }

    fn request(&mut self, ctx: &MailboxContext<'_>) -> MailboxRequest {
        let id = |device: DeviceId| Bytes::copy_from_slice(&device.0);
        let (me, own_counter) = (ctx.local.id, ctx.own_counter());
        let others = ctx.log.mailbox_heads(ctx.membership.directory()).filter(|(device, _)| *device != me);
        let mut heads = Vec::from_iter([(me, self.recovery.reported_head(own_counter))].into_iter().chain(others));
        let skipped = self.recovery.is_stuck(own_counter).then_some(me).into_iter().chain(self.skipped.iter().copied());
        // Former members' chains go last, in case a long-lived pool has too many.
        heads.sort_by_key(|(device, _)| !ctx.membership.authority().admits(*device));
        heads.truncate(MAILBOX_CHAINS_PER_CALL_MAX);
        let moderation = ctx.log.moderation_switch(ctx.membership.directory());
        MailboxRequest {
            moderation: moderation.map(|(on, at_ms)| ModerationSwitch { on, at_ms }),
            pool_id: Bytes::copy_from_slice(&ctx.local.pool.0),
            heads: heads.into_iter().map(|(device, counter)| EntryRef { device_id: id(device), counter }).collect(),
            skipped_device_ids: skipped.take(MAILBOX_CHAINS_PER_CALL_MAX).map(id).collect(),
            wanted_epochs: keys::missing_epochs(ctx),
            received_epochs: std::mem::take(&mut self.received_epochs),
            keys: std::mem::take(&mut self.wrapped_keys),
            ..MailboxRequest::default()
        }
    }

    // ---- Replies -----------------------------------------------------------------------------------------------------

    /// Begins to handle a call's result, if it is the mailbox's: adds the reply's keys to the ledger's pending effects.
    /// The caller applies those, then calls [`Mailbox::finish_call`].
    pub(super) fn accept_reply<'a>(
        &mut self,
        ctx: &mut MailboxContext<'_>,
        id: CallId,
        result: &'a Result<CallReply, CallError>,
    ) -> Option<&'a MailboxReply> {
        self.call.as_ref().filter(|call| call.id == id)?;
        self.has_called = true;
        match result {
            Ok(CallReply::Kept(StoredMessageReply::Mailbox(reply))) => {
                self.received_epochs = keys::unwrap(ctx, &reply.keys);
                return Some(reply);
            }
            Err(CallError::Refused(why)) => self.report(ctx, Some(MailboxNotice::Refused(why.clone()))),
            _ => {}
        }
        (self.call, self.poll_at, self.recovery) = (None, ctx.now.time, OwnChainRecovery::default());
        self.back_off(ctx.now.time);
        None
    }

    /// Adds a reply's entries to the log and returns them, and schedules the next call.
    pub(super) fn finish_call(&mut self, ctx: &mut MailboxContext<'_>, reply: &MailboxReply) -> Vec<Arc<StoredEntry>> {
        let (now, call) = (ctx.now.time, self.call.take());
        let (had_entries, concerns_keys) = call.map_or((false, false), |call| (call.has_entries, call.concerns_keys));
        if ctx.membership.authority().ledger().is_some_and(|ledger| ledger.epoch().0 < reply.ledger_epoch) {
            ctx.membership.authority_mut().update(|ledger| ledger.fetch_commits(now));
        }
        if !matches!(reply.status(), MailboxStatus::Open | MailboxStatus::Full | MailboxStatus::ClusterFull) {
            (self.held, self.delivered_counter, self.progress) = (None, 0, Some(MailboxProgress::default()));
            self.recovery = OwnChainRecovery::default();
            let is_too_large = reply.status() == MailboxStatus::TooManyDevices;
            self.report(ctx, is_too_large.then_some(MailboxNotice::TooManyDevices));
            return Vec::new();
        }
        let mut inserted = entries::insert(ctx, &reply.entries);
        // Ours come only after all others.
        if !reply.more {
            inserted.entries.extend(self.recovery.handle_entries(ctx, std::mem::take(&mut inserted.own)));
        }
        inserted.replaced.iter().for_each(|first| ctx.outbox.warn(Warning::Equivocation(*first)));
        ctx.replication.sync.announce_chains(now, inserted.entries.iter().map(|entry| entry.id.device));
        if !reply.more {
            clear_missed_flags(ctx, &reply.reported_heads);
        }
        let has_stalled = !inserted.stalled.is_subset(&self.skipped);
        self.skipped.extend(inserted.stalled);
        self.wrapped_keys = keys::wrap(ctx, &reply.wanted_keys, &mut self.rng);
        let has_moved = self.update_held_range(ctx, reply);
        self.has_left_news |= (had_entries && has_moved) || concerns_keys;

        let has_fetched = has_stalled || !inserted.entries.is_empty() || self.recovery.is_running();
        self.reported_heads = (!has_fetched && !reply.more).then(|| reply.reported_heads.clone());
        if has_fetched || !self.wrapped_keys.is_empty() || !self.received_epochs.is_empty() {
            self.poll_at = now;
        } else if !reply.more {
            self.skipped.clear();
        }
        if had_entries && !has_moved && !has_fetched {
            self.back_off(now);
        } else {
            self.pause = BACKOFF_MIN;
        }
        inserted.entries
    }

    /// Records what the cluster holds of our chain, and returns whether that has changed.
    fn update_held_range(&mut self, ctx: &mut MailboxContext<'_>, reply: &MailboxReply) -> bool {
        let &MailboxReply { first, last, wanted_from, wants_bodies, .. } = reply;
        // No counter reaches this bound, and the arithmetic on a larger claim would overflow.
        let last = last.min(1 << 62);
        let held = HeldRange { first, last, last_hash: reply.last_hash.clone(), wanted_from, wants_bodies };
        let has_moved = self.held.replace(held).is_none_or(|before| (before.first, before.last) != (first, last));
        let has_diverged = self.has_diverged(ctx);
        self.recovery.handle_range((has_diverged && first <= last).then_some(first));
        // A reader may lack the key of what was just stored, until the next call has left it.
        if has_diverged || self.wrapped_keys.is_empty() {
            // Entries beyond a gap are of no use to the device that lacks the gap.
            self.delivered_counter = match wanted_from {
                _ if has_diverged => 0,
                0 => last.min(ctx.own_counter()),
                _ => self.delivered_counter.min(last),
            };
            self.progress = Some(MailboxProgress {
                first: first.max(reply.bodies_from),
                last: self.delivered_counter,
                fetched_counter: if has_diverged { 0 } else { reply.fetched_counter },
            });
        }
        if has_diverged {
            if !self.recovery.is_running() && !self.must_restart(ctx) {
                self.report(ctx, Some(MailboxNotice::Diverged));
            }
        } else if reply.status() == MailboxStatus::Full {
            self.report(ctx, Some(MailboxNotice::Full));
        } else if reply.status() == MailboxStatus::ClusterFull {
            self.report(ctx, Some(MailboxNotice::ClusterFull));
        } else if has_moved {
            self.report(ctx, None);
        }
        has_moved
    }

    fn back_off(&mut self, now: Time) {
        (self.backoff_until, self.pause) = (Some(now.after(self.pause)), (self.pause * 2).min(POLL_INTERVAL));
    }

    fn report(&mut self, ctx: &mut MailboxContext<'_>, problem: Option<MailboxNotice>) {
        if std::mem::replace(&mut self.problem, problem.clone()) != problem
            && let Some(problem) = problem
        {
            ctx.outbox.warn(Warning::Mailbox(problem));
        }
    }
}

/// A run of our entries that the cluster should have.
#[derive(Clone, Copy)]
enum Upload {
    New { first: u64 },
    Earlier { first: u64, end: u64, bodies: bool },
}

/// Returns the tags of a request's heads.
pub(super) fn head_tags(log: &MessageLog, request: &MailboxRequest) -> Vec<u64> {
    let hash = |head: &EntryRef| log.hash_of(EntryId { device: device_id(&head.device_id)?, counter: head.counter });
    request.heads.iter().map(|head| hash(head).map_or(0, |hash| head_tag(hash.0))).collect()
}

fn is_on(membership: &Membership) -> bool {
    membership.authority().ledger().and_then(Ledger::mailbox_since).is_some()
}

/// Returns whether no former member knows the newest key, and starts a rotation otherwise.
fn has_safe_key(ctx: &mut MailboxContext<'_>) -> bool {
    let (authority, ledger_ctx) = ctx.membership.authority_in_context(ctx.now.time, ctx.local, ctx.log);
    // Unlike a message, an upload never falls back on the old key.
    authority.update(|state| state.may_seal(ledger_ctx) == Ok(true) && state.has_safe_key(ledger_ctx))
}

/// Clears the "may have missed" flags of absent devices whose entries have all arrived.
fn clear_missed_flags(ctx: &mut MailboxContext<'_>, reported: &[EntryRef]) {
    for head in reported {
        if let Some(device) = device_id(&head.device_id)
            && !ctx.membership.is_in_roster(device)
            && ctx.log.chain_length(device) >= head.counter
        {
            ctx.replication.missed.clear_flag(device);
        }
    }
}
