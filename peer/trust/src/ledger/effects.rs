//! Applies an already authorized commit to the ledger's state.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use rockpool_proto::AccountId;

use super::{Announcement, Invite, Ledger, LedgerChange, LedgerTime, PLACEHOLDER_ACCOUNT_KEY, Person};
use crate::account::AccountKey;
use crate::action::ListedPerson;
use crate::action::{Action, EntryPin, Role};
use crate::commit::Commit;

/// The limit on backdating a member's removal. All devices drop what the member wrote after the removal time.
const BACKDATED_MS_MAX: u64 = 24 * 60 * 60 * 1_000;

impl Ledger {
    pub(super) fn apply_commit_effects(&mut self, commit: &Commit) -> Vec<LedgerChange> {
        let (me, device, now) = (commit.account, commit.device.device_id(), self.now());
        let mut changes = Vec::new();
        match &commit.act {
            Action::Found { pool_name, sequencer_key, key, login_name } => {
                (self.name, self.sequencer_key) = (pool_name.clone(), *sequencer_key);
                changes = self.admit_member(commit, *key, Some(login_name.clone()), Role::Owner);
            }
            Action::Upgrade(upgrade) => {
                (self.name, self.sequencer_key) = (upgrade.pool_name.clone(), upgrade.sequencer_key);
                (self.rules, self.upgrade, self.upgraded_ms) = (upgrade.rules, Some(commit.hash), now.ms);
                upgrade.people.iter().for_each(|person| self.add_upgraded_member(person));
            }
            Action::SetKey(key) => self.person_mut(me).key = *key,
            act @ Action::Invite { .. } if let Some(on) = act.mailbox_setting() => {
                // Ignore a non-owner's commit instead of rejecting it, since earlier releases accept it.
                if self.member(me).is_some_and(|person| person.role == Role::Owner) {
                    self.mailbox_since = on.then(|| self.mailbox_since.unwrap_or(now));
                    self.mailbox_files_since.take_if(|_| !on);
                }
            }
            act @ Action::Invite { .. } if let Some(on) = act.mailbox_files_setting() => {
                if self.member(me).is_some_and(|person| person.role == Role::Owner) && self.mailbox_since.is_some() {
                    self.mailbox_files_since = on.then(|| self.mailbox_files_since.unwrap_or(now));
                }
            }
            act @ Action::Invite { .. } if let Some(allowed) = act.relay_setting() => {
                if self.member(me).is_some_and(|person| person.role == Role::Owner) {
                    self.allows_relay = allowed;
                }
            }
            Action::Invite { id, key, uses, expires_at_ms } => {
                self.invites.insert(
                    *id,
                    Invite { by: me, made: now.epoch, key: *key, uses_left: *uses, expires_at_ms: *expires_at_ms },
                );
            }
            Action::EndInvite(id) => drop(self.invites.remove(id)),
            Action::Join { invite, key, login_name, .. } => {
                self.invites.entry(*invite).and_modify(|invite| invite.uses_left -= 1);
                changes = self.admit_member(commit, *key, login_name.clone(), Role::Member);
            }
            Action::Name(name) => {
                let person = self.person_mut(me);
                (person.login_name, person.votes_since) = (Some(name.clone()), now.epoch);
            }
            Action::Remove { account, since_ms } => changes = self.remove_member(*account, since_ms.unwrap_or(now.ms)),
            Action::Revoke(revoked) => {
                self.person_mut(me).revoked.insert(*revoked, now);
                if self.owners.get(revoked) == Some(&me) {
                    self.key_stale_since = now.epoch;
                    changes.push(LedgerChange::Revoked(*revoked));
                }
            }
            Action::SetRole(account, role) => changes = self.set_role_with_succession(*account, *role),
            Action::SetRules(rules) => {
                self.rules = *rules;
                if rules.shares_history {
                    self.people.values_mut().for_each(|person| person.reads_from = LedgerTime::default());
                }
            }
            Action::Announce(entry) => changes = self.add_announcement(me, *entry),
            Action::Propose(motion) => changes = self.open_proposal(me, *motion),
            Action::Vote(proposal, yes) => changes = self.record_vote(me, *proposal, *yes),
            Action::Rekey(rekey) => {
                self.holders.retain(|holder| rekey.mls_commit.is_some() && !rekey.dropped.contains(holder));
                self.holders.insert(device);
                self.leaf_refreshed_ms.insert(device, now.ms);
                self.key_checks.insert(now.epoch, rekey.key_check);
                (self.last_rekey, self.group_info_hash) = (now, rekey.group_info_hash);
            }
        }
        if self.owners.insert(device, me).is_none() {
            self.person_mut(me).devices.push(commit.device.clone());
            self.first_commits.insert(device, now.epoch);
        }
        self.person_mut(me).bytes += commit.wire_bytes() as u64;
        self.bytes += commit.wire_bytes() as u64;
        let (people, rules) = (&self.people, self.rules);
        self.invites.retain(|_, invite| {
            let may_invite = |person: &Person| person.left.is_none() && person.role >= rules.invites_from;
            invite.uses_left > 0 && now.ms < invite.expires_at_ms && people.get(&invite.by).is_some_and(may_invite)
        });
        changes
    }

    pub(super) fn person_mut(&mut self, account: AccountId) -> &mut Person {
        self.people.get_mut(&account).expect("the account was checked, and accounts are never deleted")
    }

    fn add_upgraded_member(&mut self, listed: &ListedPerson) {
        let now = self.now();
        let at = |ms: u64| LedgerTime { ms: ms.min(now.ms), ..now };
        let revoked = listed.devices.iter().filter_map(|it| Some((it.key.device_id(), at(it.revoked_ms?))));
        let person = Person {
            key: PLACEHOLDER_ACCOUNT_KEY,
            login_name: Some(listed.login_name.clone()),
            role: listed.role,
            role_since_ms: now.ms,
            joined: at(listed.joined_ms),
            left: listed.left_ms.map(at),
            banned: false,
            reads_from: LedgerTime { ms: listed.reads_from_ms, ..LedgerTime::default() },
            devices: listed.devices.iter().map(|device| device.key.clone()).collect(),
            revoked: revoked.collect(),
            votes_since: now.epoch,
            bytes: 0,
        };
        self.owners.extend(person.devices.iter().map(|device| (device.device_id(), listed.account)));
        self.people.insert(listed.account, person);
    }

    fn admit_member(
        &mut self,
        commit: &Commit,
        key: AccountKey,
        login_name: Option<String>,
        role: Role,
    ) -> Vec<LedgerChange> {
        let (account, now) = (commit.account, self.now());
        let mut reads_from = LedgerTime::default();
        if !self.rules.shares_history {
            (reads_from, self.key_stale_since) = (now, now.epoch);
        }
        let mut person = Person {
            key,
            login_name,
            role,
            role_since_ms: now.ms,
            joined: now,
            left: None,
            banned: false,
            reads_from,
            devices: Vec::new(),
            revoked: BTreeMap::new(),
            votes_since: now.epoch,
            bytes: 0,
        };
        let mut changes = vec![LedgerChange::Joined(account)];
        if let Some(before) = self.people.remove(&account) {
            (person.devices, person.revoked, person.bytes) = (before.devices, before.revoked, before.bytes);
            if before.key != key {
                // The new account key has not certified the old devices, so revoke them.
                for device in person.devices.iter().filter(|device| **device != commit.device) {
                    person.revoked.entry(device.device_id()).or_insert(before.left.unwrap_or(now));
                }
                self.key_changes.insert(account, now.epoch);
                changes.push(LedgerChange::KeyChanged(account));
            }
        }
        self.people.insert(account, person);
        changes
    }

    pub(super) fn remove_member(&mut self, account: AccountId, since_ms: u64) -> Vec<LedgerChange> {
        let now = self.now();
        let person = self.person_mut(account);
        let earliest_ms = person.joined.ms.max(now.ms.saturating_sub(BACKDATED_MS_MAX));
        person.left = Some(LedgerTime { ms: since_ms.clamp(earliest_ms, now.ms), ..now });
        self.key_stale_since = now.epoch;
        // Report the new owner first, so that the cluster's tables never lack an owner.
        self.promote_successor(account).into_iter().chain([LedgerChange::Left(account)]).collect()
    }

    pub(super) fn set_role_with_succession(&mut self, account: AccountId, role: Role) -> Vec<LedgerChange> {
        self.record_role(account, role);
        let successor = if role == Role::Owner { None } else { self.promote_successor(account) };
        successor.into_iter().chain([LedgerChange::Role(account, role)]).collect()
    }

    fn record_role(&mut self, account: AccountId, role: Role) {
        let now_ms = self.at_ms;
        let person = self.person_mut(account);
        (person.role, person.role_since_ms) = (role, now_ms);
    }

    /// If account `of` was the pool's only owner, makes the member with the highest role the owner. Ties go to the
    /// earliest joiner.
    fn promote_successor(&mut self, of: AccountId) -> Option<LedgerChange> {
        if self.has_other_owner(of) {
            return None;
        }
        let others = self.full_members().filter(|(account, _)| *account != of);
        let (successor, _) = others.min_by_key(|(_, person)| (Reverse(person.role), person.joined))?;
        self.record_role(successor, Role::Owner);
        Some(LedgerChange::Role(successor, Role::Owner))
    }

    pub(super) fn add_announcement(&mut self, by: AccountId, entry: EntryPin) -> Vec<LedgerChange> {
        self.announcements.push(Announcement { entry, by, at: self.now() });
        vec![LedgerChange::Announced(entry)]
    }
}
