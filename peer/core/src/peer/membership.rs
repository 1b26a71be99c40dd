//! Who belongs to the pool, who is present in it, and whether this device is connected to the cluster.
//!
//! The member directory follows the ledger. In addition, a log entry can remove a member while the cluster is
//! unreachable:
//!
//! ```text
//!   Command::Remove(bob) -> an entry signed by an admin's device  -> each device that receives it closes its links to
//!                                                                    bob's devices, and marks his later entries
//!   the cluster is back  -> a permitted device submits the removal -> Member(bob), without a role
//! ```
//!
//! A removal entry is valid while its author's role is above the target's, according to the cluster's last report. It
//! applies only to the membership that it names, so a member who was readmitted since stays in the pool.

use std::sync::Arc;

use rockpool_proto::{AccountId, DeviceId};

use crate::api::outbox::Outbox;
use crate::api::output::Refusal;
use crate::common::local_device::LocalDevice;
use crate::common::record::View;
use crate::common::time::Time;
use crate::compat::no_ledger::Authority;
use crate::entry::{Body, EntryId, Removal};
use crate::ledger::{LedgerContext, Secrets};
use crate::log::MessageLog;
use crate::roster::{DeviceType, Directory, Member, RemovalClaim, Roster, RosterChange};

/// This device's view of the pool's members and present devices.
#[derive(Debug)]
pub(super) struct Membership {
    me: DeviceId,
    authority: Authority,
    directory: Directory,
    roster: Roster,
    /// Whether the stream to the cluster is connected.
    attached: bool,
    /// Whether a restore may have made the cluster forget a revocation or departure.
    pub(super) cluster_may_be_behind: bool,
    /// Whether the user has disconnected this device from the pool.
    left: bool,
    /// Whether a removal entry has arrived that is not applied yet.
    has_new_removal: bool,
}

impl Membership {
    pub(super) fn open(
        local: &LocalDevice,
        secrets: Option<Secrets>,
        view: Arc<dyn View>,
        members: Vec<Member>,
    ) -> Membership {
        let (mut directory, roster) = (Directory::default(), Roster::default());
        let authority = Authority::open(local, secrets, view, members, &mut directory);
        Membership {
            me: local.id,
            authority,
            directory,
            roster,
            attached: false,
            cluster_may_be_behind: false,
            left: false,
            has_new_removal: false,
        }
    }

    // ---- Queries -----------------------------------------------------------------------------------------------------

    pub(super) fn me(&self) -> DeviceId {
        self.me
    }

    pub(super) fn authority(&self) -> &Authority {
        &self.authority
    }

    pub(super) fn directory(&self) -> &Directory {
        &self.directory
    }

    pub(super) fn roster(&self) -> &Roster {
        &self.roster
    }

    pub(super) fn is_attached(&self) -> bool {
        self.attached
    }

    pub(super) fn knows_departures(&self) -> bool {
        self.attached && !self.cluster_may_be_behind
    }

    pub(super) fn has_left(&self) -> bool {
        self.left
    }

    /// Returns whether calls to the cluster may be made.
    pub(super) fn is_online(&self) -> bool {
        self.attached && !self.left
    }

    /// Returns whether this device is still in the pool, so that it may write entries by itself.
    pub(super) fn is_active(&self) -> bool {
        !self.left && !self.is_excluded(self.me)
    }

    /// Returns whether a device is revoked or suspended, or its owner is not a member. No link is made to such a
    /// device.
    pub(super) fn is_excluded(&self, device: DeviceId) -> bool {
        // Another member's report counts only while we cannot ask the cluster.
        let is_reported =
            !self.attached && self.authority.ledger().is_some_and(|ledger| ledger.barred().contains(&device));
        self.directory.is_barred(&self.roster, device) || !self.authority.admits(device) || is_reported
    }

    pub(super) fn is_in_roster(&self, device: DeviceId) -> bool {
        self.roster.node(device).is_some()
    }

    /// Returns whether a device belongs to the same account as this one.
    pub(super) fn is_own_account(&self, device: DeviceId) -> bool {
        self.directory.same_account(device, self.me)
    }

    pub(super) fn is_tab(&self, device: DeviceId) -> bool {
        self.directory.device(device).is_some_and(|it| it.device_type == DeviceType::Browser)
    }

    /// Returns whether a device may broadcast, which requires that its owner may announce without a vote.
    pub(super) fn may_broadcast(&self, device: DeviceId) -> bool {
        !self.is_excluded(device) && !self.authority.is_forked() && self.authority.may_announce(device)
    }

    // ---- The cluster -------------------------------------------------------------------------------------------------

    /// Records that the stream to the cluster is connected. Returns whether it was not before.
    pub(super) fn attach(&mut self, now: Time) -> bool {
        let is_new = !std::mem::replace(&mut self.attached, true);
        if is_new {
            self.authority.update(|ledger| ledger.restart_key_wait(now));
        }
        is_new
    }

    /// Records that the stream to the cluster was lost. Returns whether it was connected before.
    pub(super) fn detach(&mut self) -> bool {
        std::mem::take(&mut self.attached)
    }

    pub(super) fn leave(&mut self) {
        self.left = true;
    }

    pub(super) fn set_roster(&mut self, roster: Roster) {
        self.roster = roster;
    }

    /// Returns whether the change had an effect.
    pub(super) fn apply_roster_change(&mut self, change: RosterChange) -> bool {
        self.roster.apply(change)
    }

    /// Merges the cluster's member records, as far as the ledger allows.
    pub(super) fn put_members(&mut self, now: Time, members: Vec<Member>, log: &MessageLog) {
        self.authority.put_members(now, members, &mut self.directory, log);
    }

    // ---- The ledger --------------------------------------------------------------------------------------------------

    pub(super) fn authority_mut(&mut self) -> &mut Authority {
        &mut self.authority
    }

    /// Returns the membership authority (the ledger, or the cluster without one), together with the context that the
    /// ledger's decisions need.
    pub(super) fn authority_in_context<'a>(
        &'a mut self,
        now: Time,
        local: &'a LocalDevice,
        log: &'a MessageLog,
    ) -> (&'a mut Authority, LedgerContext<'a>) {
        let (attached, online, pool_keys) = (self.attached, self.is_online(), log.epoch_keys());
        let Membership { authority, directory, roster, .. } = self;
        (authority, LedgerContext { now, local, directory, roster, pool_keys, attached, online })
    }

    /// Returns whether entries and media may be encrypted now, and starts a key rotation if one is needed. An error
    /// means that waiting will not help.
    pub(super) fn may_seal(&mut self, now: Time, local: &LocalDevice, log: &MessageLog) -> Result<bool, Refusal> {
        let (authority, ctx) = self.authority_in_context(now, local, log);
        authority.may_seal(ctx)
    }

    /// Returns the context for read-only questions to the ledger.
    pub(super) fn ledger_context<'a>(
        &'a self,
        now: Time,
        local: &'a LocalDevice,
        log: &'a MessageLog,
    ) -> LedgerContext<'a> {
        let (attached, online, pool_keys) = (self.attached, self.is_online(), log.epoch_keys());
        LedgerContext { now, local, directory: &self.directory, roster: &self.roster, pool_keys, attached, online }
    }

    /// Rebuilds the directory from the ledger. Returns whether any member changed.
    pub(super) fn update_directory(&mut self, log: &MessageLog) -> bool {
        self.authority.update(|ledger| ledger.update_directory(&mut self.directory, log))
    }

    pub(super) fn check_for_unadmitted(&mut self, now: Time) {
        self.authority.update(|ledger| ledger.check_for_unadmitted(now, &self.roster));
    }

    /// Applies the stored ledger to the message log after a restart.
    pub(super) fn apply_stored_ledger(&mut self, log: &mut MessageLog) {
        if self.update_directory(log) {
            log.drop_retracted(&self.directory);
        }
        self.authority.update(|state| {
            for pin in state.ledger().retracted() {
                log.retract_by_vote(*pin);
            }
        });
    }

    /// Switches the pool to the ledger that its owner has created: see [`Authority::upgrade`].
    pub(super) fn upgrade(
        &mut self,
        now: Time,
        local: &LocalDevice,
        secrets: Secrets,
        log: &mut MessageLog,
        linked: impl Iterator<Item = DeviceId>,
    ) {
        self.authority.upgrade(now, local, secrets, &mut self.directory, log, linked);
    }

    // ---- Removal entries ---------------------------------------------------------------------------------------------

    /// Returns the body of the entry that removes a member, if this device may write it.
    pub(super) fn removal_body(&self, account: AccountId) -> Result<Body, Refusal> {
        let member = self.directory.members().find(|member| member.account == account);
        let member = member.filter(|_| self.directory.belongs(account)).ok_or(Refusal::NotFound("member"))?;
        if !self.directory.may_remove(self.me, account) {
            return Err(Refusal::NotAbove);
        }
        Ok(Body::RemoveMember(Removal { account, since_change: member.since_change }))
    }

    pub(super) fn handle_removal_entry(&mut self) {
        self.has_new_removal = true;
    }

    /// Returns whether a removal entry has arrived since the last call.
    pub(super) fn take_new_removal(&mut self) -> bool {
        std::mem::take(&mut self.has_new_removal)
    }

    /// Applies member removal entries repeatedly until nothing changes, since a removal may itself have been written
    /// after its author was removed. Returns the entries that are no longer late.
    pub(super) fn apply_removals(&mut self, log: &mut MessageLog) -> Vec<EntryId> {
        while self.update_removal_claims(log) {}
        self.authority.forget_completed_removals(&self.directory);
        let is_informed = self.knows_departures();
        let mut released = log.update_late_entries(&self.directory, is_informed);
        while self.update_removal_claims(log) {
            released.extend(log.update_late_entries(&self.directory, is_informed));
        }
        released
    }

    /// Returns when a removal entry is next submitted to the cluster.
    pub(super) fn removal_timeout(&self) -> Option<Time> {
        self.unsubmitted_removal().map(|_| self.authority.removal_retry_at())
    }

    pub(super) fn submit_due_removal(&mut self, now: Time, outbox: &mut Outbox) {
        if let Some((account, since_ms)) = self.unsubmitted_removal()
            && self.authority.removal_retry_at() <= now
        {
            self.authority.submit_removal(now, outbox, account, since_ms);
        }
    }

    fn update_removal_claims(&mut self, log: &MessageLog) -> bool {
        let is_in_time =
            |claim: &RemovalClaim| self.directory.invalid_since_ms(claim.by).is_none_or(|it| claim.since_ms <= it);
        let claims =
            Vec::from_iter(log.removal_claims().filter(|claim| is_in_time(claim) && self.authority.upholds(claim)));
        self.directory.set_removal_claims(claims.into_iter())
    }

    fn unsubmitted_removal(&self) -> Option<(AccountId, u64)> {
        let may_submit =
            |account| self.authority.may_submit_removal(account) && self.directory.may_remove(self.me, account);
        self.is_online().then(|| self.directory.pending_removals().find(|(account, _)| may_submit(*account)))?
    }
}

#[cfg(test)]
mod tests {
    use crate::api::call::Call;
    use crate::api::output::{Output, Refusal};
    use crate::peer::test_fixture::{BOB, Fixture, ME, account, device};

    #[test]
    fn removal_entry_excludes_at_once_and_is_submitted_when_the_cluster_is_back() {
        let mut f = Fixture::new();
        f.membership.detach();
        f.append(f.membership.removal_body(account(BOB)).unwrap());
        f.membership.apply_removals(&mut f.log);
        assert!(f.membership.is_excluded(device(BOB)));
        assert_eq!(f.membership.removal_timeout(), None);

        f.membership.attach(f.now.time);
        f.membership.submit_due_removal(f.now.time, &mut f.outbox);
        assert!(matches!(f.outputs()[..], [Output::Call(_, Call::Remove { .. })]));
    }

    #[test]
    fn removal_needs_an_existing_member_with_a_lower_role() {
        let f = Fixture::new();
        assert_eq!(f.membership.removal_body(account(9)).err(), Some(Refusal::NotFound("member")));
        assert_eq!(f.membership.removal_body(account(ME)).err(), Some(Refusal::NotAbove));
    }
}
