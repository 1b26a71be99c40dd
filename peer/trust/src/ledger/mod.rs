//! The ledger state machine: a pool's membership, derived from its commits.
//!
//! ```text
//!   commit -> chain position -> signatures -> `authorization` -> `effects`, `votes` -> changes
//! ```
//!
//! A commit that fails a check changes nothing. The state depends only on the commits, not on any clock, so all devices
//! with the same commits agree on every member, role and vote.

mod authorization;
mod barred;
mod effects;
mod renames;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tests_upgrade;
mod votes;

use std::collections::{BTreeMap, BTreeSet};

use rockpool_proto::{AccountId, DeviceId, Epoch, PoolId};

pub use self::votes::{Outcome, Proposal};
use crate::account::AccountKey;
use crate::action::{Action, EntryPin, FILES_SETTING, InviteId, MAILBOX_SETTING, RELAY_SETTING, Role, Rules};
use crate::commit::{Author, Commit, Head};
use crate::identity::{DevicePublicKey, SigningContext};
use crate::violation::RuleViolation;

/// A point in a ledger's history: an epoch and a timestamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LedgerTime {
    /// The epoch (position in the ledger) of the commit at this point.
    pub epoch: Epoch,
    /// Milliseconds since 1970-01-01 UTC, by the cluster's clock.
    pub ms: u64,
}

/// The key that a member has after an older pool is given a ledger, until one of their devices sets the real key. It has
/// small order, so no signature is accepted for it.
const PLACEHOLDER_ACCOUNT_KEY: AccountKey = AccountKey([0; 32]);

/// A current or former member of the pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Person {
    /// The account key, which certifies the person's devices.
    pub key: AccountKey,
    /// The login name, unique in this pool, or `None` for a guest.
    pub login_name: Option<String>,
    /// The role, which applies only while the person is a member.
    pub role: Role,
    /// When the person got their role, by the cluster's clock.
    pub role_since_ms: u64,
    /// The start of the person's latest membership.
    pub joined: LedgerTime,
    /// The end of the membership, for a former member.
    pub left: Option<LedgerTime>,
    /// Whether the person is banned from rejoining.
    pub banned: bool,
    /// The start of the history that the person may read.
    pub reads_from: LedgerTime,
    /// All devices that the account has introduced, including revoked ones.
    pub devices: Vec<DevicePublicKey>,
    /// Revoked devices, including ones that never appeared in this pool.
    pub revoked: BTreeMap<DeviceId, LedgerTime>,
    /// The ledger epoch after which a proposal must have been made for this person to vote on it.
    votes_since: Epoch,
    /// The total size of the person's commits.
    bytes: u64,
}

impl Person {
    /// Returns the login name. A guest's is derived from the account id, since the cluster could otherwise assign a
    /// member's name.
    pub fn name(&self, account: AccountId) -> String {
        self.login_name.clone().unwrap_or_else(|| format!("guest-{}", &account.to_string()[..8]))
    }

    /// Returns whether the ledger has the account's key. An upgrade lists members without keys.
    pub fn has_key(&self) -> bool {
        self.key != PLACEHOLDER_ACCOUNT_KEY
    }

    /// Returns whether the person is a current member and not a guest.
    pub fn is_full_member(&self) -> bool {
        self.left.is_none() && self.login_name.is_some()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Invite {
    by: AccountId,
    made: Epoch,
    key: [u8; 32],
    uses_left: u32,
    expires_at_ms: u64,
}

/// A message pinned for all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Announcement {
    pub entry: EntryPin,
    /// The account that pinned the message or proposed pinning it.
    pub by: AccountId,
    /// When the message was pinned.
    pub at: LedgerTime,
}

/// A change of the pool's name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rename {
    pub name: String,
    pub by: AccountId,
    pub at: LedgerTime,
}

/// A state change caused by a ledger commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LedgerChange {
    /// An account joined the pool.
    Joined(AccountId),
    /// An account rejoined with a different key, and may be a different person.
    KeyChanged(AccountId),
    /// An account left or was removed.
    Left(AccountId),
    /// A device was revoked.
    Revoked(DeviceId),
    /// A member's role changed.
    Role(AccountId, Role),
    /// A proposal was made, voted on or decided.
    Proposal(Epoch),
    /// A message was retracted by vote.
    Retracted(EntryPin),
    /// A message was pinned as an announcement.
    Announced(EntryPin),
}

/// A pool's state as derived from its commits: members, settings, votes and key holders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ledger {
    pool: PoolId,
    name: String,
    renames: Vec<Rename>,
    barred: BTreeSet<DeviceId>,
    sequencer_key: [u8; 32],
    /// The cluster-signed epoch and hash of each commit, in order.
    heads: Vec<Head>,
    at_ms: u64,
    bytes: u64,
    rules: Rules,
    mailbox_since: Option<LedgerTime>,
    mailbox_files_since: Option<LedgerTime>,
    allows_relay: bool,
    people: BTreeMap<AccountId, Person>,
    owners: BTreeMap<DeviceId, AccountId>,
    first_commits: BTreeMap<DeviceId, Epoch>,
    key_changes: BTreeMap<AccountId, Epoch>,
    invites: BTreeMap<InviteId, Invite>,
    proposals: BTreeMap<Epoch, Proposal>,
    announcements: Vec<Announcement>,
    retracted: BTreeSet<EntryPin>,
    holders: BTreeSet<DeviceId>,
    /// The time of each device's last key rotation, which also replaced its MLS leaf.
    leaf_refreshed_ms: BTreeMap<DeviceId, u64>,
    key_checks: BTreeMap<Epoch, [u8; 32]>,
    last_rekey: LedgerTime,
    /// The epoch of the last commit that made the message key stale. After such a commit, a non-member may know the
    /// key, or a member may not be allowed to have it.
    key_stale_since: Epoch,
    group_info_hash: [u8; 32],
    /// The hash of the upgrade commit that is, or may become, the first commit of a pool that predates ledgers.
    upgrade: Option<[u8; 32]>,
    upgraded_ms: u64,
}

impl Ledger {
    /// Creates an empty ledger.
    pub fn new(pool: PoolId) -> Ledger {
        Ledger {
            pool,
            name: String::new(),
            renames: Vec::new(),
            barred: BTreeSet::new(),
            sequencer_key: [0; 32],
            heads: Vec::new(),
            at_ms: 0,
            bytes: 0,
            rules: Rules::default(),
            mailbox_since: None,
            mailbox_files_since: None,
            allows_relay: true,
            people: BTreeMap::new(),
            owners: BTreeMap::new(),
            first_commits: BTreeMap::new(),
            key_changes: BTreeMap::new(),
            invites: BTreeMap::new(),
            proposals: BTreeMap::new(),
            announcements: Vec::new(),
            retracted: BTreeSet::new(),
            holders: BTreeSet::new(),
            leaf_refreshed_ms: BTreeMap::new(),
            key_checks: BTreeMap::new(),
            last_rekey: LedgerTime::default(),
            key_stale_since: Epoch(0),
            group_info_hash: [0; 32],
            upgrade: None,
            upgraded_ms: 0,
        }
    }

    /// Allows `commit` as the first commit, if it is an upgrade. The pool id does not determine who may upgrade, so the
    /// caller needs its own reason to trust the commit.
    pub fn expect_upgrade(&mut self, commit: &Commit) {
        if self.heads.is_empty() && matches!(commit.act, Action::Upgrade(_)) {
            self.upgrade = Some(commit.hash);
        }
    }

    /// Returns whether the ledger starts with the upgrade of a pre-ledger pool.
    pub fn is_upgraded(&self) -> bool {
        self.upgrade.is_some() && self.heads.first().map(|first| first.hash) == self.upgrade
    }

    /// Returns the time of the upgrade commit, or 0 if there is none.
    pub fn upgraded_ms(&self) -> u64 {
        self.upgraded_ms
    }

    /// Builds and signs the next commit for submission to the cluster, whose clock reads `now_ms`. Fails with the rule
    /// that it would violate.
    pub fn draft(&self, author: Author<'_>, now_ms: u64, act: Action) -> Result<Commit, RuleViolation> {
        let introduces = self.needs_account_signature(author.device.device_id(), &act);
        let commit = Commit::sign_action(
            self.pool,
            self.last_epoch_and_hash(),
            now_ms.max(self.at_ms),
            author,
            introduces,
            act,
        )?;
        // A device listed in the pool's upgrade commit can commit without the account key.
        let needs_key = !self.is_upgraded() || (introduces && !matches!(commit.act, Action::SetKey(_)));
        if needs_key && self.member(commit.account).is_some_and(|person| person.key != author.account.public()) {
            return Err(RuleViolation::OtherKey);
        }
        self.check_authorization(&commit)?;
        Ok(commit)
    }

    /// Verifies and applies the next commit, from any source.
    pub fn append(&mut self, commit: &Commit) -> Result<Vec<LedgerChange>, RuleViolation> {
        let head = self.check_follows_head(commit)?;
        self.check_signatures(commit, &head)?;
        self.restore(commit)
    }

    /// Applies the next commit from local storage, without verifying its signatures again.
    pub fn restore(&mut self, commit: &Commit) -> Result<Vec<LedgerChange>, RuleViolation> {
        let head = self.check_follows_head(commit)?;
        self.check_authorization(commit)?;
        self.heads.push(head);
        self.at_ms = commit.at_ms;
        self.record_rename(commit);
        self.record_barred(commit);
        Ok(self.apply_commit_effects(commit))
    }

    fn last_epoch_and_hash(&self) -> (Epoch, [u8; 32]) {
        self.heads.last().map(|head| (head.epoch, head.hash)).unwrap_or_default()
    }

    fn now(&self) -> LedgerTime {
        LedgerTime { epoch: self.epoch(), ms: self.at_ms }
    }

    fn check_follows_head(&self, commit: &Commit) -> Result<Head, RuleViolation> {
        let (epoch, hash) = self.last_epoch_and_hash();
        if (commit.pool, commit.epoch, commit.previous) != (self.pool, epoch.next(), hash) || commit.at_ms < self.at_ms
        {
            return Err(RuleViolation::OutOfPlace);
        }
        commit.head().ok_or(RuleViolation::Forged)
    }

    fn needs_account_signature(&self, device: DeviceId, act: &Action) -> bool {
        match act {
            Action::Join { .. } | Action::SetKey(_) => true,
            Action::Upgrade(_) => false,
            _ => !self.owners.contains_key(&device),
        }
    }

    fn check_signatures(&self, commit: &Commit, head: &Head) -> Result<(), RuleViolation> {
        let (account_key, sequencer_key) = match &commit.act {
            Action::Found { key, sequencer_key, .. } => (key, sequencer_key),
            Action::Upgrade(upgrade) if self.upgrade == Some(commit.hash) => {
                (&PLACEHOLDER_ACCOUNT_KEY, &upgrade.sequencer_key)
            }
            Action::Upgrade(_) => return Err(RuleViolation::Forged),
            Action::Join { key, .. } | Action::SetKey(key) => (key, &self.sequencer_key),
            _ => (&self.member(commit.account).ok_or(RuleViolation::NotAMember)?.key, &self.sequencer_key),
        };
        let fit = head.is_signed_by_sequencer(self.pool, sequencer_key)
            && commit.device.verify(SigningContext::Commit, &[&commit.hash], &commit.wire.signature).is_ok()
            && (!self.needs_account_signature(commit.device.device_id(), &commit.act)
                || account_key.has_signed(SigningContext::Introduction, &[&commit.hash], &commit.wire.introduction));
        fit.then_some(()).ok_or(RuleViolation::Forged)
    }

    // ---- The chain ---------------------------------------------------------------------------------------------------

    /// Returns the last commit's epoch, or 0 for an empty ledger.
    pub fn epoch(&self) -> Epoch {
        self.last_epoch_and_hash().0
    }

    /// Returns the last commit's time.
    pub fn at_ms(&self) -> u64 {
        self.at_ms
    }

    /// Returns the head for an epoch: the cluster's signed statement of which commit has that epoch.
    pub fn head(&self, epoch: Epoch) -> Option<Head> {
        self.heads.get(usize::try_from(epoch.0.checked_sub(1)?).ok()?).copied()
    }

    /// Returns whether the ledger has this commit at its epoch.
    pub fn contains(&self, commit: &Commit) -> bool {
        self.head(commit.epoch).is_some_and(|head| head.hash == commit.hash)
    }

    /// Returns whether the cluster signed `head` for this pool.
    pub fn is_genuine(&self, head: &Head) -> bool {
        self.head(head.epoch) == Some(*head) || head.is_signed_by_sequencer(self.pool, &self.sequencer_key)
    }

    // ---- People ------------------------------------------------------------------------------------------------------

    /// Returns the pool's name, as its founder set it. See also [`Ledger::current_name`].
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn rules(&self) -> Rules {
        self.rules
    }

    /// Returns when the mailbox was switched on, or `None` while it is off.
    pub fn mailbox_since(&self) -> Option<LedgerTime> {
        self.mailbox_since
    }

    /// Returns the action that must precede [`Action::set_mailbox`] while an invite has the setting's id. Only a modified
    /// program makes such an invite, but earlier releases accept it, so the ledger cannot reject it.
    pub fn unblock_mailbox_setting(&self) -> Option<Action> {
        self.invites.contains_key(&MAILBOX_SETTING).then_some(Action::EndInvite(MAILBOX_SETTING))
    }

    /// Returns since when the mailbox holds files, if it does.
    #[doc(hidden)]
    pub fn mailbox_files_since(&self) -> Option<LedgerTime> {
        self.mailbox_files_since
    }

    /// Like [`Ledger::unblock_mailbox_setting`], for [`Action::set_mailbox_files`].
    #[doc(hidden)]
    pub fn unblock_mailbox_files_setting(&self) -> Option<Action> {
        self.invites.contains_key(&FILES_SETTING).then_some(Action::EndInvite(FILES_SETTING))
    }

    /// Returns whether the pool's links may go through a relay server.
    #[doc(hidden)]
    pub fn allows_relay(&self) -> bool {
        self.allows_relay
    }

    /// Like [`Ledger::unblock_mailbox_setting`], for [`Action::set_relay`].
    #[doc(hidden)]
    pub fn unblock_relay_setting(&self) -> Option<Action> {
        self.invites.contains_key(&RELAY_SETTING).then_some(Action::EndInvite(RELAY_SETTING))
    }

    pub(crate) fn pool(&self) -> PoolId {
        self.pool
    }

    /// Returns the current and former members.
    pub fn people(&self) -> &BTreeMap<AccountId, Person> {
        &self.people
    }

    /// Returns the account's record if it is a current member.
    pub fn member(&self, account: AccountId) -> Option<&Person> {
        self.people.get(&account).filter(|person| person.left.is_none())
    }

    /// Returns the person whose account introduced a device.
    pub fn owner_of(&self, device: DeviceId) -> Option<&Person> {
        self.people.get(self.owners.get(&device)?)
    }

    #[doc(hidden)]
    pub fn account_of(&self, device: DeviceId) -> Option<AccountId> {
        self.owners.get(&device).copied()
    }

    /// Returns the epoch that introduced a device; 0 for one that is older than the ledger.
    #[doc(hidden)]
    pub fn introduced_in(&self, device: DeviceId) -> Epoch {
        self.first_commits.get(&device).copied().unwrap_or(Epoch(0))
    }

    /// Returns the epoch in which an account last joined with another key; 0 if it never has.
    #[doc(hidden)]
    pub fn key_changed_in(&self, account: AccountId) -> Epoch {
        self.key_changes.get(&account).copied().unwrap_or(Epoch(0))
    }

    /// Returns whether a device belongs to a current member and is not revoked.
    pub fn admits(&self, device: DeviceId) -> bool {
        self.owner_of(device).is_some() && self.out_since(device).is_none()
    }

    /// Returns when a known device was revoked or its owner left, whichever came first.
    pub fn out_since(&self, device: DeviceId) -> Option<LedgerTime> {
        let person = self.owner_of(device)?;
        person.left.into_iter().chain(person.revoked.get(&device).copied()).min()
    }

    /// Returns all proposals, keyed by the epoch at which they were made.
    pub fn proposals(&self) -> &BTreeMap<Epoch, Proposal> {
        &self.proposals
    }

    /// Returns all announcements, oldest first.
    pub fn announcements(&self) -> &[Announcement] {
        &self.announcements
    }

    /// Returns the messages retracted by vote.
    pub fn retracted(&self) -> &BTreeSet<EntryPin> {
        &self.retracted
    }

    // ---- Keys --------------------------------------------------------------------------------------------------------

    /// Returns the devices that are leaves of the MLS group.
    pub fn holders(&self) -> &BTreeSet<DeviceId> {
        &self.holders
    }

    /// Returns when a device last replaced its MLS leaf, by the cluster's clock, even if the leaf was dropped since.
    pub fn leaf_refreshed_ms(&self, device: DeviceId) -> Option<u64> {
        self.leaf_refreshed_ms.get(&device).copied()
    }

    /// Returns the epoch and time of the latest key rotation.
    pub fn last_rekey(&self) -> LedgerTime {
        self.last_rekey
    }

    /// Returns whether the newest message key is safe to encrypt with: all members may have it, and no one else does.
    pub fn is_message_key_safe(&self) -> bool {
        self.last_rekey.epoch > self.key_stale_since && self.holders.iter().all(|device| self.admits(*device))
    }

    /// Returns whether the key made at `epoch`, which need not be the newest, is still safe to encrypt with.
    pub fn is_message_key_safe_since(&self, epoch: Epoch) -> bool {
        epoch > self.key_stale_since && self.is_message_key_safe()
    }

    /// Returns the check value of each message key, which verifies a copy of the key, by the epoch that created it.
    pub fn key_checks(&self) -> &BTreeMap<Epoch, [u8; 32]> {
        &self.key_checks
    }

    /// Returns whether `group_info` matches the hash signed in the latest key rotation.
    pub fn is_group_info(&self, group_info: &[u8]) -> bool {
        blake3::hash(group_info) == self.group_info_hash
    }

    /// Returns whether a device may be given the key of an epoch.
    pub fn may_read(&self, device: DeviceId, epoch: Epoch) -> bool {
        self.admits(device) && self.owner_of(device).is_some_and(|person| epoch >= person.reads_from.epoch)
    }
}
