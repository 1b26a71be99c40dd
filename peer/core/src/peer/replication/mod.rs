//! Replication of the message log over links: accepts other devices' entries, and passes entries on.
//!
//! [`LogSync`] decides what to request and send. This module applies the pool's rules to what arrives, `missed` tracks
//! gaps that counters cannot reveal, and `unknown_authors` handles entries whose author is not known yet.

mod missed;
mod unknown_authors;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use rockpool_base::{Rate, RateLimiter};
use rockpool_proto::limits::{LOG_BYTES_BURST_MAX, LOG_BYTES_PER_SECOND_MAX, PEER_FRAME_BYTES_MAX};
use rockpool_proto::peer::v1 as wire;
use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_trust::Misbehaviour;

use self::missed::{MissedContext, MissedMessages};
use self::unknown_authors::UnknownAuthors;
use super::connections::Detours;
use super::sender::Sender;
use crate::api::event::Warning;
use crate::api::outbox::Outbox;
use crate::common::local_device::LocalDevice;
use crate::common::record::View;
use crate::common::time::{Now, Time};
use crate::compat::protocol::may_receive_format_1;
use crate::entry::{EntryError, EntryId, Kind, StoredEntry};
use crate::log::absence::Absence;
use crate::log::sync::LogSync;
use crate::log::{InsertOutcome, MessageLog};
use crate::network::capabilities::Capabilities;
use crate::network::frame::Frame;
use crate::network::overlay::Overlay;
use crate::roster::Directory;

/// The limit on accepted entry bytes, per authoring account.
const ENTRY_RATE: Rate = Rate::per_second(LOG_BYTES_BURST_MAX, LOG_BYTES_PER_SECOND_MAX);
/// The bytes of an account's entries from before the pool was opened that do not count towards that limit.
const BACKLOG_BYTES_MAX: u64 = 1 << 30;
/// The maximum number of entries scanned to find the visible message before a given entry. The scan is bounded because
/// a client could write only invisible entries.
const GAP_SEARCH_MAX: usize = 1_000;
/// How long the author of a fork has to resolve it before it is reported. A device that was restored from a backup
/// learns of its fork only when it meets a device that has the other branch.
const FORK_GRACE: Duration = Duration::from_secs(60 * 60);

/// The state that replication borrows.
pub(super) struct ReplicationContext<'a> {
    pub(super) now: Time,
    pub(super) directory: &'a Directory,
    pub(super) log: &'a mut MessageLog,
    pub(super) overlay: &'a Overlay,
    pub(super) detours: &'a Detours,
    /// Whether new entries are forwarded on all links, because the overlay does not know the links made over the LAN.
    pub(super) floods: bool,
    pub(super) sender: Sender<'a>,
}

/// The result of processing a received frame of log entries.
pub(super) struct AcceptedEntries {
    /// The entries that were added to the log.
    pub(super) entries: Vec<Arc<StoredEntry>>,
    from: DeviceId,
    /// The author whose chain we had requested; `None` for pushed entries.
    answers: Option<DeviceId>,
    highest_counter: u64,
    /// Whether an entry of ours was left out because it lies beyond a gap.
    has_own_gap: bool,
}

impl AcceptedEntries {
    fn new(from: DeviceId, answers: Option<DeviceId>) -> AcceptedEntries {
        AcceptedEntries { entries: Vec::new(), from, answers, highest_counter: 0, has_own_gap: false }
    }
}

/// A problem with a device's chain, of which the user is warned only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ChainProblem {
    Forked,
    OverLimit,
    OverQuota,
}

/// The synchronization state of the message log, and the limits on what is accepted into it.
#[derive(Debug)]
pub(super) struct Replication {
    pool: PoolId,
    pub(super) sync: LogSync,
    pub(super) missed: MissedMessages,
    pub(super) unknown_authors: UnknownAuthors,
    entry_rate: Rate,
    limiter: RateLimiter<AccountId>,
    opened_ms: u64,
    backlog_bytes: BTreeMap<AccountId, u64>,
    warned: BTreeSet<(DeviceId, ChainProblem)>,
    /// When each unresolved fork was first seen.
    forks_since: BTreeMap<DeviceId, Time>,
}

impl Replication {
    pub(super) fn open(now: Now, local: &LocalDevice, view: &dyn View) -> Replication {
        Replication {
            pool: local.pool,
            sync: LogSync::default(),
            missed: MissedMessages::open(now.time, view),
            unknown_authors: UnknownAuthors::new(local.seed.derive_rng("calls")),
            entry_rate: ENTRY_RATE,
            limiter: RateLimiter::default(),
            opened_ms: now.wall_ms,
            backlog_bytes: BTreeMap::new(),
            warned: BTreeSet::new(),
            forks_since: BTreeMap::new(),
        }
    }

    #[cfg(test)]
    pub(super) fn set_entry_rate(&mut self, rate: Rate) {
        (self.entry_rate, self.limiter) = (rate, RateLimiter::default());
    }

    // ---- Queries -----------------------------------------------------------------------------------------------------

    pub(super) fn sync(&self) -> &LogSync {
        &self.sync
    }

    /// Returns the devices whose forks are unresolved. Each merges the branches of the devices that link to it.
    pub(super) fn forked_authors(&self) -> impl Iterator<Item = DeviceId> {
        self.forks_since.keys().copied()
    }

    pub(super) fn missing_of(&self, log: &MessageLog, device: DeviceId) -> u64 {
        self.sync.missing_entry_count(device, log)
    }

    /// Returns whether known missing messages may belong between an entry and the message shown before it. Chains have
    /// no internal gaps, so a device's missing entries sort after its last local entry.
    pub(super) fn has_gap_before(&self, directory: &Directory, log: &MessageLog, entry: EntryId) -> bool {
        let lacks_entries = |device| self.missing_of(log, device) > 0;
        if log.is_excerpt {
            let mut earlier = (1..entry.counter).rev().map(|counter| EntryId { counter, ..entry });
            let previous =
                earlier.find(|id| matches!(log.kind(*id), None | Some(Kind::Text)) || log.whisper_info(*id).is_some());
            return previous.is_some_and(|id| log.kind(id).is_none());
        }
        let mut before = log.before(log.place(entry));
        for id in before.by_ref().take(GAP_SEARCH_MAX) {
            if id.counter == log.chain_length(id.device) && lacks_entries(id.device) {
                return true;
            }
            if log.kind(id) == Some(Kind::Text) {
                return false;
            }
        }
        let mut devices = directory.members().flat_map(|member| &member.devices).map(|device| device.key.device_id());
        before.next().is_none() && devices.any(|device| log.chain_length(device) == 0 && lacks_entries(device))
    }

    // ---- Links, members and timers -----------------------------------------------------------------------------------

    pub(super) fn link_up(&mut self, ctx: &mut ReplicationContext<'_>, device: DeviceId, agreed: Capabilities) {
        if !may_receive_format_1(agreed, ctx.directory.reads_from_ms(device)) {
            self.sync.withhold_format_1(device);
        }
        self.sync.link_up(ctx.now, device, ctx.log);
    }

    pub(super) fn link_down(&mut self, now: Time, log: &MessageLog, device: DeviceId) {
        self.sync.link_down(now, device, log);
    }

    /// Lets a device request the entries that were not pushed to it while its link was congested.
    pub(super) fn handle_link_drained(&mut self, log: &MessageLog, device: DeviceId) {
        self.sync.resend_heads(device, log);
    }

    /// Lets a neighbour and the devices that it has no link to catch up on what was written before it said so.
    pub(super) fn handle_missing_links(
        &mut self,
        now: Time,
        log: &MessageLog,
        neighbour: DeviceId,
        missing: BTreeSet<DeviceId>,
    ) {
        let authors = missing.into_iter().flat_map(|device| [device, neighbour]);
        self.sync.announce_chains(now, authors.filter(|author| log.chain_length(*author) > 0));
    }

    /// Handles the cluster's record of who was present while this device was offline.
    pub(super) fn handle_absence(&mut self, now: Time, me: DeviceId, absence: Option<Absence>) {
        self.missed.handle_absence(now, me, &self.sync, absence);
    }

    /// Restarts synchronization after the members changed, since other entries may be acceptable now.
    pub(super) fn handle_member_change(&mut self, ctx: &mut ReplicationContext<'_>) {
        self.missed.clear_flags_of_removed(ctx.directory);
        self.sync.resend_all_heads(ctx.now, ctx.log);
        for ((from, author), counter) in self.unknown_authors.take_resolved(ctx.directory) {
            self.sync.handle_chain_heads(ctx.now, from, vec![(author, counter)], ctx.log, ctx.directory);
        }
    }

    /// Records a completed write, and resumes the requests that waited for the disk to catch up.
    pub(super) fn handle_persisted(&mut self, now: Time, log: &mut MessageLog, sequence: u64) {
        let was_behind = log.is_disk_behind();
        log.handle_written(sequence);
        if was_behind {
            self.sync.request_missing(now, log);
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Time, log: &MessageLog) {
        self.sync.handle_timeout(now, log);
    }

    // ---- Chain heads and requests ------------------------------------------------------------------------------------

    pub(super) fn handle_heads(
        &mut self,
        ctx: &mut ReplicationContext<'_>,
        from: DeviceId,
        heads: Vec<(DeviceId, u64)>,
    ) {
        self.with_missed(ctx, |missed, ctx| missed.handle_heads(ctx, from));
        self.unknown_authors.record(ctx.directory, ctx.sender.links, from, &heads);
        if ctx.overlay.is_multi_hop() {
            let others =
                heads.iter().map(|(author, _)| *author).filter(|it| ![from, ctx.log.local_device_id()].contains(it));
            self.sync.compare_chains(ctx.now, from, others.filter(|it| ctx.sender.membership.is_in_roster(*it)));
        }
        self.sync.handle_chain_heads(ctx.now, from, heads, ctx.log, ctx.directory);
        self.clear_flags_via_neighbours(ctx);
    }

    pub(super) fn serve_entries(
        &mut self,
        ctx: &mut ReplicationContext<'_>,
        to: DeviceId,
        author: DeviceId,
        counters: (u64, u64),
    ) {
        let authority = ctx.sender.membership.authority();
        if !authority.is_holding_back() {
            self.sync.handle_request(to, author, counters, ctx.log, ctx.directory);
        } else if !authority.is_forked() {
            // What the neighbour may read is known only after the wait for ledger heads at startup.
            self.sync.defer_request(to, author, counters);
        }
    }

    pub(super) fn serve_relayed_heads(
        &mut self,
        ctx: &mut ReplicationContext<'_>,
        to: DeviceId,
        devices: Vec<DeviceId>,
    ) {
        self.with_missed(ctx, |missed, ctx| missed.serve_relayed_heads(ctx, to, devices));
    }

    pub(super) fn handle_relayed_heads(
        &mut self,
        ctx: &mut ReplicationContext<'_>,
        from: DeviceId,
        heads: Vec<(DeviceId, u64)>,
    ) {
        self.with_missed(ctx, |missed, ctx| missed.handle_relayed_heads(ctx, from, heads));
    }

    pub(super) fn clear_flags_via_neighbours(&mut self, ctx: &mut ReplicationContext<'_>) {
        self.with_missed(ctx, MissedMessages::clear_flags_via_neighbours);
    }

    /// Updates the "may have missed" flags, and adds their records to the log's next write.
    pub(super) fn update_missed_flags(&mut self, ctx: &mut ReplicationContext<'_>, has_presence_changed: bool) {
        let records = self.with_missed(ctx, |missed, ctx| missed.update(ctx, has_presence_changed));
        records.into_iter().for_each(|record| ctx.log.put_record(record));
    }

    fn with_missed<T>(
        &mut self,
        ctx: &mut ReplicationContext<'_>,
        step: impl FnOnce(&mut MissedMessages, MissedContext<'_, '_>) -> T,
    ) -> T {
        let (log, overlay, sender) = (&*ctx.log, ctx.overlay, &mut ctx.sender);
        step(&mut self.missed, MissedContext { now: ctx.now, log, overlay, sync: &mut self.sync, sender })
    }

    // ---- Receiving entries -------------------------------------------------------------------------------------------

    /// Adds received entries to the log, up to the first invalid one. The caller reports them to the user, then calls
    /// [`Replication::finish_entries`].
    pub(super) fn accept_entries(
        &mut self,
        ctx: &mut ReplicationContext<'_>,
        from: DeviceId,
        answers: Option<DeviceId>,
        received: Vec<wire::Entry>,
    ) -> AcceptedEntries {
        if answers == Some(ctx.log.local_device_id())
            && let Some(counter) = self.sync.requested_own_entry(from)
        {
            let theirs = self.find_own_entry(ctx, counter, received);
            self.sync.handle_own_entry(ctx.now, from, theirs, ctx.log);
            return AcceptedEntries::new(from, None);
        }
        let mut accepted = AcceptedEntries::new(from, answers);
        let _ = received.into_iter().try_for_each(|entry| self.accept_entry(ctx, &mut accepted, entry));
        if accepted.has_own_gap && accepted.entries.is_empty() {
            self.sync.handle_own_gap(from, ctx.log);
        }
        self.forks_since.retain(|device, _| ctx.log.fork(*device).is_some());
        for entry in &accepted.entries {
            if let Some(author) = ctx.directory.member_of(entry.id.device) {
                let (backlog, bytes) =
                    (self.backlog_bytes.entry(author.account).or_default(), entry.wire_bytes() as u64);
                if answers.is_some() && entry.header.wall_ms < self.opened_ms && *backlog < BACKLOG_BYTES_MAX {
                    *backlog += bytes;
                } else {
                    self.limiter.take(ctx.now, author.account, self.entry_rate, bytes);
                }
            }
        }
        accepted
    }

    /// Requests the next entries, and forwards pushed ones along a tree and around missing links.
    pub(super) fn finish_entries(&mut self, ctx: &mut ReplicationContext<'_>, accepted: &AcceptedEntries) {
        let AcceptedEntries { entries, from, answers, highest_counter, .. } = accepted;
        self.sync.handle_entries(ctx.now, *from, *answers, *highest_counter, entries, ctx.log);
        let Some(author) = entries.first().map(|first| first.id.device) else { return };
        let others = || ctx.sender.links.linked().filter(|device| ![*from, author].contains(device));
        let mut onward = Vec::from_iter(others().filter(|device| ctx.detours.are_apart(author, *device)));
        if answers.is_some() {
            // These may be older than what a neighbour may read, so it must request them.
            return self.sync.announce_chains(ctx.now, (!onward.is_empty()).then_some(author));
        }
        match ctx.floods {
            true => onward.extend(others()),
            false => onward.extend(ctx.overlay.onward(ctx.log.local_device_id(), author, *from)),
        }
        if !onward.is_empty() {
            // Reread the entries from the log, since some may have been retracted before they arrived.
            let entries: Vec<_> = entries.iter().filter_map(|entry| ctx.log.entry(entry.id)).collect();
            let mut targets = ctx.sender.links.push_targets();
            targets.retain(|device| onward.contains(device));
            self.sync.push_entries(&targets, &entries, ctx.log.local_device_id());
        }
    }

    /// Warns of the forks that only a member's vouch reveals, because both branches are equally long or ours is longer.
    pub(super) fn warn_of_disputes(&mut self, log: &MessageLog, outbox: &mut Outbox) {
        for id in log.disputed_entries().filter(|id| self.warned.insert((id.device, ChainProblem::Forked))) {
            outbox.warn(Warning::Equivocation(id));
        }
    }

    /// Warns that a device wrote an entry that exceeds a limit of this version.
    pub(super) fn warn_over_limit(&mut self, ctx: &mut ReplicationContext<'_>, device: DeviceId, reason: &'static str) {
        if self.warned.insert((device, ChainProblem::OverLimit)) {
            ctx.sender.outbox.warn(Warning::Unfit { device, reason });
        }
    }

    /// Handles one received entry. Breaks if the rest of its frame must be dropped.
    fn accept_entry(
        &mut self,
        ctx: &mut ReplicationContext<'_>,
        accepted: &mut AcceptedEntries,
        entry: wire::Entry,
    ) -> ControlFlow<()> {
        let from = accepted.from;
        let entry = match StoredEntry::from_wire(self.pool, entry) {
            Ok(entry) => entry,
            Err(error @ EntryError::WrongBody) => return refuse_forgery(&mut ctx.sender, from, &error),
            Err(error) => return refuse(&mut ctx.sender, from, error.to_string()),
        };
        let id = entry.id;
        accepted.highest_counter = accepted.highest_counter.max(id.counter);
        if ctx.sender.membership.authority().is_after_removal(&entry) {
            return ControlFlow::Continue(());
        }
        if let Some(until) = self.rate_limited_until(ctx, id) {
            self.sync.pause_author(id.device, until);
            self.sync.handle_out_of_order_entry(from, id);
            return ControlFlow::Continue(());
        }
        let own = (id.device == ctx.log.local_device_id()).then(|| entry.clone());
        let (is_replacement, pin) = (entry.is_replacement(), entry.pin());
        let length = ctx.log.chain_length(id.device);
        let is_beyond_gap = entry.header.first_kept > length + 1;
        let is_next = is_beyond_gap
            && match own {
                Some(_) => self.sync.is_own_gap_confirmed(from, ctx.log),
                None => {
                    accepted.answers == Some(id.device) && self.sync.is_last_resort(ctx.now, from, id.device, length)
                }
            };
        let outcome = ctx.log.insert_or_skip(ctx.directory, entry, ctx.sender.now.wall_ms, is_next);
        ctx.log.record_answer(from, id);
        if ctx.log.find_pinned(pin) == Some(id) {
            ctx.log.weigh_late_entry(id, from, self.sync.claimed_by(from, id.device));
        }
        match outcome {
            InsertOutcome::Entries(entries) => {
                ctx.sender.reports.reset_violations(from, Misbehaviour::BadSignature);
                accepted.entries.extend(entries);
            }
            InsertOutcome::Early => {
                accepted.has_own_gap |= own.is_some() && is_beyond_gap && !is_next;
                self.sync.handle_out_of_order_entry(from, id);
            }
            InsertOutcome::UnknownAuthor => {
                self.unknown_authors.record(ctx.directory, ctx.sender.links, from, &[(id.device, id.counter)]);
            }
            InsertOutcome::Known | InsertOutcome::TooLate => {}
            InsertOutcome::Equivocation(at) => match own {
                Some(theirs) => self.sync.handle_own_conflict(ctx.now, from, theirs, ctx.log),
                None => self.handle_fork(ctx, from, at, is_replacement),
            },
            InsertOutcome::Replaced(first) => {
                accepted.entries.retain(|entry| ctx.log.contains(entry));
                self.sync.handle_discarded_branch(from, id);
                ctx.sender.outbox.warn(Warning::Equivocation(first));
            }
            InsertOutcome::Full => {
                if self.warned.insert((id.device, ChainProblem::OverQuota)) {
                    ctx.sender.outbox.warn(Warning::Full(id.device));
                }
                return ControlFlow::Break(());
            }
            InsertOutcome::Forged => return refuse_forgery(&mut ctx.sender, from, &EntryError::BadSignature),
            InsertOutcome::Refused(reason) => return refuse(&mut ctx.sender, from, reason),
        }
        ControlFlow::Continue(())
    }

    /// Returns when to request a chain again, if its author's rate limit does not allow this entry now. Recovery of our
    /// own chain is not limited.
    fn rate_limited_until(&self, ctx: &ReplicationContext<'_>, id: EntryId) -> Option<Time> {
        let bucket = self.limiter.bucket(&ctx.directory.member_of(id.device)?.account, self.entry_rate);
        let is_limited = id.device != ctx.log.local_device_id()
            && id.counter > ctx.log.chain_length(id.device)
            && bucket.available(ctx.now) == 0;
        let frame_bytes = self.entry_rate.burst().min(PEER_FRAME_BYTES_MAX as u64);
        is_limited.then(|| ctx.now.after(bucket.wait(ctx.now, frame_bytes)))
    }

    /// Handles a device that signed two entries with one counter. If that device itself sent us the second entry, we
    /// send it the first so that it learns of the fork.
    fn handle_fork(&mut self, ctx: &mut ReplicationContext<'_>, from: DeviceId, id: EntryId, is_replacement: bool) {
        // An honest author compares chains first, so it sends us no conflicting entry other than a replacement.
        let since = *self.forks_since.entry(id.device).or_insert(ctx.now);
        if (id.device == from && !is_replacement) || ctx.now.since(since) >= FORK_GRACE {
            ctx.sender.reports.record_violation(ctx.now, id.device, Misbehaviour::Fork);
        }
        if self.warned.insert((id.device, ChainProblem::Forked)) {
            ctx.sender.outbox.warn(Warning::Equivocation(id));
        }
        if let Some(ours) = ctx.log.entry(id).filter(|_| id.device == from) {
            ctx.sender.send(from, Frame::Entries { entries: vec![ours.to_wire()], answers: None });
        }
    }

    // ---- Our own chain -----------------------------------------------------------------------------------------------

    /// Returns the entry with this counter that this device has signed, if it is among `received`.
    fn find_own_entry(
        &self,
        ctx: &ReplicationContext<'_>,
        counter: u64,
        received: Vec<wire::Entry>,
    ) -> Option<StoredEntry> {
        let me = ctx.directory.device(ctx.log.local_device_id())?;
        let mut entries = received.into_iter().filter_map(|entry| StoredEntry::from_wire(self.pool, entry).ok());
        entries.find(|entry| entry.id.counter == counter).filter(|theirs| theirs.verify(&me.key).is_ok())
    }

    /// Adopts another branch of our chain if a neighbour has one, and returns its first entry. Waits until our entries
    /// are durable, so that no command is answered with the id of a displaced entry.
    pub(super) fn adopt_own_branch(&mut self, ctx: &mut ReplicationContext<'_>) -> Option<Arc<StoredEntry>> {
        let me = ctx.log.local_device_id();
        if ctx.log.have_of(me) < ctx.log.chain_length(me) {
            return None;
        }
        let theirs = self.sync.take_own_fork(ctx.log)?;
        Some(ctx.log.adopt_own_branch(ctx.directory, theirs, ctx.sender.now.wall_ms))
    }

    /// Handles the removal of our entries from `first` on, and requests the rest of the adopted branch.
    pub(super) fn handle_rewind(&mut self, now: Time, log: &MessageLog, first: EntryId) {
        self.sync.handle_rewind(now, first.counter, log);
    }

    // ---- Sending -----------------------------------------------------------------------------------------------------

    /// Pushes our entries, which have just become durable, to all linked devices.
    pub(super) fn push_own(&mut self, ctx: &mut ReplicationContext<'_>, entries: &[Arc<StoredEntry>]) {
        if !entries.is_empty() {
            self.sync.push_entries(&ctx.sender.links.push_targets(), entries, ctx.log.local_device_id());
        }
    }

    /// Sends the queued frames, and returns whether there were any.
    pub(super) fn flush(&mut self, ctx: &mut ReplicationContext<'_>) -> bool {
        // While the device waits for its neighbours' ledger heads at startup, sync frames stay queued. After a ledger
        // fork they can never be sent, so they are passed to `Sender`, which discards them.
        let authority = ctx.sender.membership.authority();
        if authority.is_holding_back() && !authority.is_forked() {
            return false;
        }
        self.sync.serve_held_requests(ctx.log, ctx.directory);
        let mut has_sent = false;
        while let Some((device, frame)) = self.sync.poll_frame() {
            ctx.sender.send(device, frame);
            has_sent = true;
        }
        has_sent
    }
}

fn refuse(sender: &mut Sender<'_>, from: DeviceId, reason: impl Into<String>) -> ControlFlow<()> {
    sender.warn_refused(from, reason);
    ControlFlow::Break(())
}

fn refuse_forgery(sender: &mut Sender<'_>, from: DeviceId, error: &EntryError) -> ControlFlow<()> {
    sender.reports.record_violation(sender.now.time, from, Misbehaviour::BadSignature);
    refuse(sender, from, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::event::Event;
    use crate::common::record::EmptyView;
    use crate::peer::test_fixture::{BOB, CID, Fixture, device, text, written_by};

    fn with_context<T>(f: &mut Fixture, work: impl FnOnce(&mut ReplicationContext<'_>) -> T) -> T {
        let overlay = &Overlay::default();
        let (log, sender) = f.log_and_sender();
        let (now, directory) = (sender.now.time, sender.membership.directory());
        work(&mut ReplicationContext {
            now,
            directory,
            log,
            overlay,
            detours: &Detours::default(),
            floods: false,
            sender,
        })
    }

    /// Receives entries from Bob, and returns how many were accepted.
    fn accept(f: &mut Fixture, replication: &mut Replication, entries: &[Arc<StoredEntry>]) -> usize {
        let entries = entries.iter().map(|entry| entry.to_wire()).collect();
        with_context(f, |ctx| replication.accept_entries(ctx, device(BOB), None, entries).entries.len())
    }

    #[test]
    fn author_over_the_rate_limit_waits_until_the_bucket_refills() {
        let (mut f, entries) = (Fixture::new(), written_by(BOB, [text("one"), text("two")]));
        let mut replication = Replication::open(f.now, &f.local, &EmptyView);
        replication.set_entry_rate(Rate::per_second(10, 100));
        assert_eq!(accept(&mut f, &mut replication, &entries[..1]), 1);
        assert_eq!(accept(&mut f, &mut replication, &entries[1..]), 0);
        f.advance(Duration::from_secs(10));
        assert_eq!(accept(&mut f, &mut replication, &entries[1..]), 1);
    }

    #[test]
    fn request_during_the_wait_for_ledger_heads_is_answered_after_it() {
        let (mut f, bob) = (Fixture::with_ledger(), device(BOB));
        let mut replication = Replication::open(f.now, &f.local, &EmptyView);
        let linked_at = f.now.time;
        f.membership.authority_mut().update(|ledger| ledger.link_up(linked_at, bob));
        replication.sync.link_up(linked_at, bob, &f.log);
        with_context(&mut f, |ctx| replication.serve_entries(ctx, bob, device(CID), (1, 1)));
        let frames =
            |replication: &mut Replication| Vec::from_iter(std::iter::from_fn(|| replication.sync.poll_frame()));
        assert!(matches!(frames(&mut replication)[..], [(_, Frame::Have(_))]));
        assert!(!with_context(&mut f, |ctx| replication.flush(ctx)));

        let later = linked_at.after(Duration::from_secs(10));
        f.membership.authority_mut().update(|ledger| ledger.release_startup_hold(later, [bob].into_iter()));
        assert!(with_context(&mut f, |ctx| replication.flush(ctx)), "the reply is the only frame left to send");
    }

    #[test]
    fn forked_chain_is_warned_of_once() {
        let mut f = Fixture::new();
        let mut replication = Replication::open(f.now, &f.local, &EmptyView);
        let accepted = ["a", "b", "c"].map(|it| accept(&mut f, &mut replication, &written_by(BOB, [text(it)])));
        assert_eq!(accepted, [1, 0, 0]);
        assert!(matches!(f.events()[..], [Event::Warning(Warning::Equivocation(_))]));
    }
}
