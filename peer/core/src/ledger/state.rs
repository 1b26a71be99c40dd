//! Follows the pool's ledger and writes its commits: the actions that users request, and key rotations.
//!
//! A starting device may have missed a removal, and the cluster may withhold it. So at first the device holds back all
//! entries, until its neighbours have sent their ledger heads or a timeout has passed.
//!
//! A device joins the MLS group when it arrives, so that it can follow every later epoch by itself. After a member
//! leaves, the first device with something to send rotates the key. While the cluster is unreachable no device can
//! rotate it, so messaging continues under the old key; a removed member has no links over which to get those messages.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rockpool_proto::peer::v1::LedgerNews;
use rockpool_proto::{AccountId, DeviceId, Epoch};
use rockpool_seal::Key;
use rockpool_trust::{Action, Author, Commit, Ledger, LedgerReply, LedgerRequest, RuleViolation};

use super::barred::BarredReports;
use super::gossip::Gossip;
use super::group::{CommitEffects, Group, Secrets};
use super::leaves;
use super::members::MemberList;
use super::requests::{LedgerRequests, PendingCall};
use crate::api::call::{Call, CallError, CallId, CallReply};
use crate::api::event::Warning;
use crate::api::input::CommandId;
use crate::api::outbox::Outbox;
use crate::api::output::{Refusal, Reply};
use crate::common::local_device::LocalDevice;
use crate::common::record::View;
use crate::common::time::Time;
use crate::entry::StoredEntry;
use crate::log::MessageLog;
use crate::roster::{Directory, Member, RemovalClaim, Roster};

/// The interval between attempts to have the cluster record a removal entry.
pub(crate) const REMOVAL_RETRY_AFTER: Duration = Duration::from_secs(5);
/// How long after the first link to wait for the other neighbours' ledger heads.
const STARTUP_HOLD: Duration = Duration::from_secs(3);
/// The maximum number of signals buffered from devices whose first commit has not arrived yet.
const HELD_SIGNALS_MAX: usize = 128;
/// The maximum number of ledger actions that may wait to be committed.
const ACTIONS_MAX: usize = 64;
/// How long outgoing entries wait for a new pool key before they are encrypted with the old one.
const NEW_KEY_TIMEOUT: Duration = Duration::from_secs(10);
/// The age at which the pool's key is rotated, which limits how much a stolen key can decrypt.
const KEY_AGE_MS_MAX: u64 = 7 * 24 * 60 * 60 * 1_000;
/// How long after a revocation its commit is asked for more often than by the idle poll.
const REVOCATION_WAIT_MS: u64 = 30_000;
/// How far a device's clock may be behind the cluster's.
const CLOCK_SKEW_MS_MAX: u64 = 60_000;

/// The pool state that decisions about commits and keys depend on.
#[derive(Clone, Copy)]
pub(crate) struct LedgerContext<'a> {
    pub(crate) now: Time,
    pub(crate) local: &'a LocalDevice,
    pub(crate) directory: &'a Directory,
    pub(crate) roster: &'a Roster,
    /// The pool's epoch keys that this device holds.
    pub(crate) pool_keys: &'a BTreeMap<Epoch, Key>,
    /// Whether the stream to the cluster is connected.
    pub(crate) attached: bool,
    /// Whether calls to the cluster may be made.
    pub(crate) online: bool,
}

/// The wait for the neighbours' ledger heads after a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StartupHold {
    Unlinked,
    Until(Time),
    Released,
}

/// This device's copy of the ledger, with its exchanges with the cluster and the neighbours.
#[derive(Debug)]
pub(crate) struct LedgerState {
    secrets: Secrets,
    group: Group,
    gossip: Gossip,
    requests: LedgerRequests,
    members: MemberList,
    barred: BarredReports,
    /// Whether the cluster has sent all its commits at least once since startup.
    is_current: bool,
    /// Whether this device has joined the MLS group since startup.
    has_joined_group: bool,
    /// Until this time the key is not rotated for age, whatever the cluster's clock says.
    no_rotation_until: Time,
    /// Since when an entry has been waiting for a new key.
    wants_key_since: Option<Time>,
    removal_retry_at: Time,
    /// The last warning about the cluster that was shown to the user.
    last_warning: Option<Warning>,
    startup_hold: StartupHold,
    held_signals: VecDeque<(DeviceId, Bytes)>,
}

impl LedgerState {
    /// Loads the stored ledger, and fills the directory with the last known members.
    pub(crate) fn open(
        local: &LocalDevice,
        secrets: Secrets,
        view: Arc<dyn View>,
        stored_members: Vec<Member>,
        directory: &mut Directory,
    ) -> LedgerState {
        let group = Group::open(local.pool, &local.keys, &local.seed.derive_rng("mls").random_bytes(), view);
        let mut members = MemberList::default();
        stored_members.into_iter().for_each(|member| members.restore(member));
        members.members(group.ledger()).for_each(|member| directory.put(member));
        LedgerState {
            secrets,
            group,
            gossip: Gossip::default(),
            requests: LedgerRequests::new(local.seed.derive_rng("ledger")),
            members,
            barred: BarredReports::default(),
            is_current: false,
            has_joined_group: false,
            no_rotation_until: Time::default(),
            wants_key_since: None,
            removal_retry_at: Time::default(),
            last_warning: None,
            startup_hold: StartupHold::Unlinked,
            held_signals: VecDeque::new(),
        }
    }

    pub(crate) fn ledger(&self) -> &Ledger {
        self.group.ledger()
    }

    pub(crate) fn group(&self) -> &Group {
        &self.group
    }

    pub(crate) fn group_mut(&mut self) -> &mut Group {
        &mut self.group
    }

    pub(crate) fn is_commit_withheld(&self) -> bool {
        matches!(self.last_warning, Some(Warning::Withheld(_)))
    }

    pub(crate) fn secrets(&self) -> &Secrets {
        &self.secrets
    }

    pub(crate) fn is_current(&self) -> bool {
        self.is_current
    }

    pub(crate) fn is_forked(&self) -> bool {
        self.group.is_forked()
    }

    /// Returns whether entries must be held back: during the startup wait for ledger heads, or after a ledger fork.
    pub(crate) fn is_holding_back(&self) -> bool {
        self.startup_hold != StartupHold::Released || self.is_forked()
    }

    pub(crate) fn poll_timeout(&self, now: Time, online: bool) -> Option<Time> {
        let key = self.wants_key_since.map(|since| since.after(NEW_KEY_TIMEOUT)).filter(|at| *at > now);
        [key, self.call_due(online), self.requests.oldest_action_deadline(), self.hold_until()]
            .into_iter()
            .flatten()
            .min()
    }

    // ---- Members -----------------------------------------------------------------------------------------------------

    /// Records the cluster's descriptions of members, and checks whether the cluster has new commits that explain them.
    pub(crate) fn handle_members(&mut self, now: Time, members: Vec<Member>) {
        members.into_iter().for_each(|member| self.members.claim(member));
        self.requests.schedule_call_now(now);
    }

    /// Rebuilds the directory from the ledger. Returns whether any member changed.
    pub(crate) fn update_directory(&mut self, directory: &mut Directory, log: &MessageLog) -> bool {
        let mut changed = self.barred.take_change(self.group.ledger());
        let unlisted = self.members.unlisted(self.ledger(), |device| log.legacy_format_end(device) > 0);
        for member in self.members.members(self.ledger()).chain(unlisted) {
            if directory.member(member.account) != Some(&member) {
                directory.put(member);
                changed = true;
            }
        }
        changed
    }

    /// Checks for new commits if the cluster lists a member or device that the ledger does not.
    pub(crate) fn check_for_unadmitted(&mut self, now: Time, roster: &Roster) {
        if self.members.find_unadmitted(now, self.group.ledger(), roster) {
            self.requests.schedule_call_now(now);
        }
    }

    /// Returns whether an entry's epoch is later than its device's removal, whatever its timestamp says.
    pub(crate) fn is_after_removal(&self, entry: &StoredEntry) -> bool {
        self.ledger().out_since(entry.id.device).is_some_and(|out| entry.header.group_epoch > out.epoch.0)
    }

    /// Returns whether a removal entry was written after both its author and its target got their current roles.
    /// Without this check, a promotion could validate an old removal, and shut its target out.
    pub(crate) fn upholds(&self, claim: &RemovalClaim) -> bool {
        self.ledger().owner_of(claim.by).zip(self.ledger().member(claim.account)).is_some_and(|(by, whom)| {
            claim.since_change == whom.joined.epoch.0
                && claim.since_ms.saturating_add(CLOCK_SKEW_MS_MAX) >= by.role_since_ms.max(whom.role_since_ms)
        })
    }

    /// Returns whether all members may read entries of this epoch. Former members count too, since they may still hold
    /// the current key.
    pub(crate) fn is_readable_by_all(&self, epoch: Epoch) -> bool {
        self.ledger().people().values().all(|person| person.reads_from.epoch <= epoch)
    }

    /// Returns whether a device's owner may announce without a vote.
    pub(crate) fn may_announce(&self, device: DeviceId) -> bool {
        self.ledger().owner_of(device).is_some_and(|owner| owner.role >= self.ledger().rules().announces_from)
    }

    // ---- Links -------------------------------------------------------------------------------------------------------

    pub(crate) fn link_up(&mut self, now: Time, device: DeviceId) {
        self.gossip.link_up(device);
        if self.startup_hold == StartupHold::Unlinked {
            self.startup_hold = StartupHold::Until(now.after(STARTUP_HOLD));
        }
    }

    pub(crate) fn link_down(&mut self, device: DeviceId) {
        self.gossip.link_down(device);
    }

    /// Stops holding back entries after startup, once no wanted neighbour's ledger can be ahead of ours or the wait has
    /// timed out.
    pub(crate) fn release_startup_hold(&mut self, now: Time, mut neighbours: impl Iterator<Item = DeviceId>) {
        let Some(until) = self.hold_until() else { return };
        if until <= now || (self.is_current && neighbours.all(|device| self.gossip.is_not_behind(device, &self.group)))
        {
            self.startup_hold = StartupHold::Released;
        }
    }

    fn hold_until(&self) -> Option<Time> {
        if let StartupHold::Until(at) = self.startup_hold { Some(at) } else { None }
    }

    /// Returns the next commits or keys that a neighbour lacks.
    pub(crate) fn poll_update(&mut self, to: DeviceId, pool_keys: &BTreeMap<Epoch, Key>) -> Option<LedgerNews> {
        let gives_keys = !self.is_holding_back();
        self.gossip.poll_update(to, &self.group, pool_keys, gives_keys)
    }

    /// Applies a neighbour's commits and keys. Call [`LedgerState::take_effects`] afterwards, also after an error.
    pub(crate) fn handle_update(
        &mut self,
        from: DeviceId,
        news: LedgerNews,
        pool_keys: &BTreeMap<Epoch, Key>,
    ) -> Result<(), RuleViolation> {
        self.gossip.handle_update(from, news, &mut self.group, pool_keys)
    }

    /// Buffers a signal until its sender is known. The oldest is dropped when the buffer is full, since signals are
    /// retried.
    pub(crate) fn hold_signal(&mut self, from: DeviceId, payload: Bytes) {
        if self.held_signals.len() == HELD_SIGNALS_MAX {
            self.held_signals.pop_front();
        }
        self.held_signals.push_back((from, payload));
    }

    pub(crate) fn take_held_signals(&mut self) -> VecDeque<(DeviceId, Bytes)> {
        std::mem::take(&mut self.held_signals)
    }

    // ---- Reading commits ---------------------------------------------------------------------------------------------

    /// Asks the cluster for its new commits at once.
    pub(crate) fn fetch_commits(&mut self, now: Time) {
        self.requests.schedule_call_now(now);
    }

    /// Allows the ledger to start with this commit, which upgrades a pool that had no ledger. The device has already
    /// checked the commit's signer before passing it to the peer.
    pub(crate) fn expect_upgrade(&mut self, first: &Commit) {
        self.group.expect_upgrade(first);
    }

    /// Applies commits up to the first invalid one, and returns its violation. Call [`LedgerState::take_effects`]
    /// afterwards.
    pub(crate) fn apply_commits(&mut self, commits: &[Commit]) -> Option<RuleViolation> {
        commits.iter().try_for_each(|commit| self.group.take(commit)).err()
    }

    pub(crate) fn take_effects(&mut self) -> CommitEffects {
        self.group.take_effects()
    }

    /// Handles one of our own commits appearing in the ledger, whether it came from the cluster or over a link.
    pub(crate) fn handle_own_commit(&mut self, now: Time, outbox: &mut Outbox, commit: &Commit) {
        if matches!(commit.act(), Action::Rekey(_)) && self.group.has_leaf() {
            self.barred.handle_own_rotation();
            self.no_rotation_until = now.after(Duration::from_millis(KEY_AGE_MS_MAX / 2));
        }
        self.has_joined_group |= self.group.has_leaf();
        if self.is_current && self.requests.acts.front().is_some_and(|waiting| waiting.act == *commit.act()) {
            self.finish_action(outbox, Ok(Reply::Committed(commit.epoch())));
        }
    }

    pub(crate) fn warn_of_invalid_commit(&mut self, outbox: &mut Outbox, violation: RuleViolation) {
        let text = format!("the cluster has sent a change that is not taken: {violation}");
        self.warn_once(outbox, Warning::LedgerStuck(text));
    }

    /// Emits a warning, unless it repeats the previous one.
    fn warn_once(&mut self, outbox: &mut Outbox, warning: Warning) {
        if self.last_warning.replace(warning.clone()).as_ref() != Some(&warning) {
            outbox.warn(warning);
        }
    }

    // ---- Keys --------------------------------------------------------------------------------------------------------

    /// Returns whether we have the newest key, and no removed device knows it.
    pub(crate) fn has_safe_key(&self, ctx: LedgerContext<'_>) -> bool {
        self.ledger().is_message_key_safe()
            && ctx.pool_keys.contains_key(&self.ledger().last_rekey().epoch)
            && self.removed_key_holders(ctx).next().is_none()
    }

    /// Returns whether entries may be encrypted and written now. `Ok(false)` means that a new key is being obtained,
    /// and an error that the entries must be refused.
    pub(crate) fn may_seal(&mut self, ctx: LedgerContext<'_>) -> Result<bool, Refusal> {
        if self.is_forked() {
            return Err(Refusal::LedgerForked);
        }
        if self.is_current && self.has_safe_key(ctx) {
            return Ok(true);
        }
        let since = *self.wants_key_since.get_or_insert_with(|| {
            self.requests.schedule_call_now(ctx.now);
            ctx.now
        });
        let has_any_key = !ctx.pool_keys.is_empty();
        let is_hopeless = !ctx.attached || self.is_commit_withheld();
        match (has_any_key, since.after(NEW_KEY_TIMEOUT) <= ctx.now) {
            (false, true) => Err(Refusal::NoKey),
            (_, is_late) => Ok(has_any_key && (is_late || is_hopeless)),
        }
    }

    /// Restarts the wait for a new key when the cluster is back, so that time spent offline does not count as a reason
    /// to use the old key.
    pub(crate) fn restart_key_wait(&mut self, now: Time) {
        self.wants_key_since = self.wants_key_since.map(|_| now);
    }

    /// Returns the removed devices that still hold the current key. The next rotation drops them.
    fn removed_key_holders(&self, ctx: LedgerContext<'_>) -> impl Iterator<Item = DeviceId> {
        let is_removed = move |device| ctx.directory.is_barred(ctx.roster, device) || !self.ledger().admits(device);
        self.ledger().holders().iter().copied().filter(move |holder| *holder != ctx.local.id && is_removed(*holder))
    }

    // ---- Writing commits ---------------------------------------------------------------------------------------------

    /// Queues an action to be committed to the ledger.
    pub(crate) fn submit(&mut self, now: Time, command: Option<CommandId>, action: Action) -> Result<(), Refusal> {
        if self.is_forked() {
            return Err(Refusal::LedgerForked);
        }
        if self.requests.acts.len() >= ACTIONS_MAX {
            return Err(Refusal::TooMany { what: "changes waiting for the cluster", max: ACTIONS_MAX });
        }
        self.requests.queue_action(now, command, action);
        Ok(())
    }

    /// Returns the earliest time for the next [`LedgerState::submit_removal`].
    pub(crate) fn removal_retry_at(&self) -> Time {
        self.removal_retry_at
    }

    /// Queues the commit for a removal that a log entry has already made.
    pub(crate) fn submit_removal(&mut self, now: Time, account: AccountId, since_ms: u64) {
        self.removal_retry_at = now.after(REMOVAL_RETRY_AFTER);
        // If the action is refused or lost, it is retried until the ledger contains it.
        let _ = self.submit(now, None, Action::Remove { account, since_ms: Some(since_ms) });
    }

    /// Fails the actions that have timed out, and calls the cluster if that is due.
    pub(crate) fn send_due_call(&mut self, ctx: LedgerContext<'_>, outbox: &mut Outbox) {
        let is_due = |at: Option<Time>| at.is_some_and(|at| at <= ctx.now);
        while is_due(self.requests.oldest_action_deadline()) {
            self.finish_action(outbox, Err(CallError::Unavailable.into()));
        }
        if self.is_current && self.wants_key_since.is_some() && self.has_safe_key(ctx) {
            self.wants_key_since = None;
        }
        if is_due(self.call_due(ctx.online)) {
            self.call_cluster(outbox, None, Bytes::new());
        }
    }

    /// Begins to handle a call's result, if the call is the ledger call in flight. Returns the call, and the reply if
    /// its commits should be applied. The caller applies them, then calls [`LedgerState::finish_call`].
    pub(crate) fn accept_reply<'a>(
        &mut self,
        outbox: &mut Outbox,
        id: CallId,
        result: &'a Result<CallReply, CallError>,
    ) -> Option<(PendingCall, Option<&'a LedgerReply>)> {
        let call = self.requests.take_pending_call(id)?;
        match result {
            Ok(CallReply::Ledger(reply)) if reply.epoch < call.after => {
                self.warn_once(outbox, Warning::Withheld(reply.epoch.next()));
            }
            Ok(CallReply::Ledger(reply)) => return Some((call, Some(reply))),
            Err(refused @ CallError::Refused(_)) => self.finish_action(outbox, Err(refused.clone().into())),
            Ok(_) | Err(CallError::Unavailable) => {}
        }
        Some((call, None))
    }

    /// Submits the next commit or schedules the next call. `reply` is `None` unless all its commits were applied.
    pub(crate) fn finish_call(
        &mut self,
        ctx: LedgerContext<'_>,
        outbox: &mut Outbox,
        call: PendingCall,
        reply: Option<&LedgerReply>,
    ) {
        let ledger = self.group.ledger();
        let has_lost = call.hash.is_some_and(|ours| ledger.head(call.after.next()).is_none_or(|it| it.hash != ours));
        match reply {
            Some(reply) if reply.epoch == ledger.epoch() && !has_lost => {
                self.send_next_commit(ctx, outbox, reply, call.wants_group_info)
            }
            // Call the cluster again at once: it has another page of commits, or a link delivered newer commits before
            // this reply.
            Some(_) if ledger.epoch() > call.after && !has_lost => self.requests.schedule_call_now(ctx.now),
            _ => self.requests.back_off(ctx.now, true),
        }
    }

    /// Sends the next commit, if one is due. Our ledger must be level with the cluster's.
    fn send_next_commit(
        &mut self,
        ctx: LedgerContext<'_>,
        outbox: &mut Outbox,
        reply: &LedgerReply,
        has_group_info: bool,
    ) {
        self.is_current = true;
        self.last_warning.take_if(|warning| matches!(warning, Warning::Withheld(_)));
        self.members.take_overdue(ctx.now).into_iter().for_each(|name| outbox.warn(Warning::Unadmitted(name)));

        if let Some(waiting) = self.requests.acts.front() {
            match self.draft(ctx, reply, waiting.act.clone()) {
                Ok(commit) => self.call_cluster(outbox, Some(commit), Bytes::new()),
                Err(violation) => {
                    self.requests.schedule_call_now(ctx.now);
                    self.finish_action(outbox, Err(violation.into()));
                }
            }
        } else if let Some(Ok(commit)) = self.expired_guest_removal(ctx).map(|action| self.draft(ctx, reply, action)) {
            self.call_cluster(outbox, Some(commit), Bytes::new());
        } else if let Some(Ok(commit)) = self.unsigned_revocation(ctx).map(|action| self.draft(ctx, reply, action)) {
            self.call_cluster(outbox, Some(commit), Bytes::new());
        } else if self.needs_rekey(ctx, reply)
            || self.barred.due(self.group.ledger(), ctx.directory, ctx.roster).is_some()
        {
            self.send_rekey(ctx, outbox, reply, has_group_info);
        } else if self.members.has_unadmitted() || self.expects_revocation(ctx, reply) {
            self.requests.back_off(ctx.now, false);
        } else {
            self.requests.schedule_idle_poll(ctx.now);
        }
    }

    /// Returns the action that removes an expired guest. Only the cluster reports the expiry, so a permitted member
    /// commits the removal to the ledger, where the cluster cannot undo it.
    fn expired_guest_removal(&self, ctx: LedgerContext<'_>) -> Option<Action> {
        let (account, _) = self.ledger().people().iter().find(|(account, person)| {
            person.login_name.is_none() && person.left.is_none() && !ctx.directory.belongs(**account)
        })?;
        Some(Action::Remove { account: *account, since_ms: None })
    }

    /// Returns the action that revokes a device of our account which only the cluster lists as revoked, as after a
    /// revocation from a password-only login.
    fn unsigned_revocation(&self, ctx: LedgerContext<'_>) -> Option<Action> {
        let own = ctx.directory.member_of(ctx.local.id)?.devices.iter();
        let mut revoked = own.filter(|it| it.revoked_at_ms.is_some()).map(|it| it.key.device_id());
        revoked.find(|device| *device != ctx.local.id && self.ledger().admits(*device)).map(Action::Revoke)
    }

    /// Returns whether the cluster has just reported a revocation whose commit is missing. No notice follows that commit.
    fn expects_revocation(&self, ctx: LedgerContext<'_>, reply: &LedgerReply) -> bool {
        let mut revoked_ms = self.ledger().admitted_devices().filter_map(|it| ctx.directory.device(it)?.revoked_at_ms);
        revoked_ms.any(|ms| reply.now_ms.abs_diff(ms) < REVOCATION_WAIT_MS)
    }

    fn needs_rekey(&self, ctx: LedgerContext<'_>, reply: &LedgerReply) -> bool {
        let is_old = reply.now_ms.saturating_sub(self.ledger().last_rekey().ms) > KEY_AGE_MS_MAX
            || leaves::needs_refresh(self.ledger(), ctx.local.id, reply.now_ms)
            || !leaves::expired(self.ledger(), ctx.roster, reply.now_ms).is_empty();
        (self.no_rotation_until <= ctx.now && is_old)
            || (!self.group.has_leaf() && !self.has_joined_group)
            || (self.wants_key_since.is_some() && !self.has_safe_key(ctx))
    }

    fn send_rekey(&mut self, ctx: LedgerContext<'_>, outbox: &mut Outbox, reply: &LedgerReply, has_group_info: bool) {
        if !self.group.has_leaf() && !has_group_info {
            return self.requests.schedule_call_now(ctx.now);
        }
        let expired = leaves::expired(self.ledger(), ctx.roster, reply.now_ms);
        let removed: Vec<DeviceId> = self.removed_key_holders(ctx).chain(expired).collect();
        let rekey = self.group.rekey(&reply.group_info, &|device| removed.contains(&device));
        let barred = self.barred.due(self.group.ledger(), ctx.directory, ctx.roster);
        let drafted = rekey.map_err(|error| error.to_string()).and_then(|(action, group_info)| {
            let author = Author { device: &ctx.local.keys, account: &self.secrets.account };
            let commit = self.draft(ctx, reply, action).and_then(|commit| match &barred {
                Some(devices) => commit.barring(author, devices),
                None => Ok(commit),
            });
            Ok((commit.map_err(|violation| violation.to_string())?, group_info))
        });
        match drafted {
            Ok((commit, group_info)) => self.call_cluster(outbox, Some(commit), group_info),
            Err(why) => {
                self.requests.back_off(ctx.now, false);
                self.warn_once(outbox, Warning::LedgerStuck(format!("this device's key is not taken: {why}")));
            }
        }
    }

    fn draft(&self, ctx: LedgerContext<'_>, reply: &LedgerReply, action: Action) -> Result<Commit, RuleViolation> {
        self.ledger().draft(Author { device: &ctx.local.keys, account: &self.secrets.account }, reply.now_ms, action)
    }

    fn call_due(&self, online: bool) -> Option<Time> {
        self.requests.next_call_time().filter(|_| online && !self.is_forked())
    }

    fn call_cluster(&mut self, outbox: &mut Outbox, commit: Option<Commit>, group_info: Bytes) {
        let (after, wants_group_info) = (self.ledger().epoch(), !self.group.has_leaf() && commit.is_none());
        let id = self.requests.start_call(after, commit.as_ref().map(Commit::hash), wants_group_info);
        outbox.call(id, Call::Ledger(Box::new(LedgerRequest { after, commit, group_info, wants_group_info })));
    }

    fn finish_action(&mut self, outbox: &mut Outbox, result: Result<Reply, Refusal>) {
        outbox.reply(self.requests.acts.pop_front().and_then(|waiting| waiting.command), result);
    }
}

#[cfg(test)]
mod tests {
    use rockpool_proto::PoolId;
    use rockpool_seal::ExchangeSecret;
    use rockpool_trust::{AccountKeys, DeviceKeys};

    use super::*;
    use crate::api::output::Output;
    use crate::common::record::EmptyView;
    use crate::common::rng::Seed;

    /// Runs a test on an empty ledger, at time zero and with the cluster reachable.
    fn with_empty_ledger(test: impl FnOnce(&mut LedgerState, LedgerContext<'_>)) {
        let local = &LocalDevice::new(PoolId([0x11; 16]), DeviceKeys::from_secret(&[1; 32]), Seed::new([1; 32]));
        let account = AccountKeys::new(AccountId([1; 16]), &[1; 32]);
        let secrets = Secrets { account, exchange: ExchangeSecret::new([1; 32]) };
        let (mut directory, roster, pool_keys) = (Directory::default(), &Roster::default(), &BTreeMap::new());
        let mut state = LedgerState::open(local, secrets, Arc::new(EmptyView), Vec::new(), &mut directory);
        let (now, directory) = (Time(0), &directory);
        test(&mut state, LedgerContext { now, local, directory, roster, pool_keys, attached: true, online: true });
    }

    #[test]
    fn startup_hold_times_out_only_after_the_first_link() {
        with_empty_ledger(|state, _| {
            let (neighbour, linked_at) = (DeviceId([2; 16]), Time(60_000_000));
            state.release_startup_hold(linked_at, [neighbour].into_iter());
            state.link_up(linked_at, neighbour);
            state.release_startup_hold(linked_at, [neighbour].into_iter());
            assert!(state.is_holding_back());
            state.release_startup_hold(linked_at.after(STARTUP_HOLD), [neighbour].into_iter());
            assert!(!state.is_holding_back());
        });
    }

    #[test]
    fn entries_wait_for_a_first_key_and_are_then_refused() {
        with_empty_ledger(|state, ctx| {
            assert_eq!(state.may_seal(ctx), Ok(false));
            let late = ctx.now.after(NEW_KEY_TIMEOUT);
            assert_eq!(state.poll_timeout(ctx.now, false), Some(late));
            assert_eq!(state.may_seal(LedgerContext { now: late, ..ctx }), Err(Refusal::NoKey));
        });
    }

    #[test]
    fn action_fails_if_the_cluster_stays_unreachable() {
        with_empty_ledger(|state, ctx| {
            let (action, mut outbox) =
                (Action::Remove { account: AccountId([2; 16]), since_ms: None }, Outbox::default());
            state.submit(ctx.now, Some(CommandId(1)), action).unwrap();
            let now = state.poll_timeout(ctx.now, false).unwrap();
            state.send_due_call(LedgerContext { now, online: false, ..ctx }, &mut outbox);
            assert!(matches!(outbox.pop(), Some(Output::Reply(CommandId(1), Err(Refusal::Cluster(_))))));
            assert!(outbox.pop().is_none());
        });
    }
}
