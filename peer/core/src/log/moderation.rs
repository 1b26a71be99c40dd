//! Moderation: owners and admins retract messages of lower roles, and each device can block or mute people.
//!
//! The pool's switch is the newest `Moderation` entry of a current owner. Permissions are checked on use, against the
//! present roles and switch, so devices with the same entries agree whatever their order of arrival, and a backdated
//! retraction gains nothing. Older devices store and forward both kinds of entry, and keep showing the message.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_proto::{AccountId, DeviceId};

use super::MessageLog;
use crate::entry::{Body, EntryId, Kind};
use crate::roster::{Directory, MembershipStatus, Role};

/// How this device treats a person's messages. It stores and forwards them in either case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ignore {
    /// Messages are shown, but cause no notification.
    Muted,
    /// Messages, whispers, offers and reactions are not shown.
    Blocked,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Moderation {
    /// The counter of each device's newest `Moderation` entry.
    switches: BTreeMap<DeviceId, u64>,
    ignored: BTreeMap<AccountId, Ignore>,
}

impl Moderation {
    pub(super) fn index_header(&mut self, id: EntryId, kind: Kind) {
        if matches!(kind, Kind::Moderation(_)) {
            self.switches.insert(id.device, id.counter);
        }
    }
}

/// Returns the role of a device's owner; `None` for a former member.
fn role_of(directory: &Directory, device: DeviceId) -> Option<Role> {
    let member = directory.member_of(device).filter(|member| directory.belongs(member.account))?;
    match member.standing {
        MembershipStatus::Member(role) => Some(role),
        MembershipStatus::Former { .. } => None,
    }
}

/// Returns whether `by` belongs to an owner or admin with a higher role than that of `author`.
fn outranks(directory: &Directory, by: DeviceId, author: DeviceId) -> bool {
    directory.moderates(by) && role_of(directory, by) > role_of(directory, author)
}

impl MessageLog {
    /// Returns whether owners and admins may retract messages of lower roles.
    pub fn is_moderation_on(&self, directory: &Directory) -> bool {
        self.deciding_switch(directory).is_some_and(|id| self.kind(id) == Some(Kind::Moderation(true)))
    }

    /// Returns the switch and its sort time in milliseconds, if an owner has set it.
    pub(crate) fn moderation_switch(&self, directory: &Directory) -> Option<(bool, u64)> {
        let id = self.deciding_switch(directory)?;
        Some((self.kind(id) == Some(Kind::Moderation(true)), self.place(id)?.time.ms))
    }

    /// Returns the switch to write again if our checkpoint at `keep_from` deletes the entry that decides it.
    pub(super) fn switch_to_rewrite(&self, directory: &Directory, keep_from: u64) -> Option<Body> {
        let deleted = self.deciding_switch(directory).filter(|id| id.device == self.me && id.counter < keep_from);
        deleted.map(|_| Body::Moderation(self.is_moderation_on(directory)))
    }

    fn deciding_switch(&self, directory: &Directory) -> Option<EntryId> {
        let switches = self.moderation.switches.iter().map(|(&device, &counter)| EntryId { device, counter });
        let permitted = switches.filter(|id| self.may_set_moderation(directory, id.device) && !self.is_late(*id));
        let present = permitted.filter(|id| matches!(self.kind(*id), Some(Kind::Moderation(_))));
        present.max_by_key(|id| self.place(*id))
    }

    pub(crate) fn may_set_moderation(&self, directory: &Directory, device: DeviceId) -> bool {
        role_of(directory, device) == Some(Role::Owner)
    }

    /// Returns whether device `by` may retract an entry: its own account's, or another's as a moderator.
    pub(crate) fn may_retract(&self, directory: &Directory, by: DeviceId, id: EntryId) -> bool {
        directory.same_account(by, id.device)
            || self.kind(id).is_some_and(|kind| self.may_moderate(directory, by, id, kind))
    }

    /// Returns whether a moderator has retracted an entry of the log.
    pub fn is_deleted_by_moderator(&self, directory: &Directory, id: EntryId) -> bool {
        self.retractions.contains_key(&id) && self.kind(id).is_some_and(|kind| self.is_moderated(directory, id, kind))
    }

    /// Returns whether an entry lacks its body and a moderator has retracted it, even if moderation is off by now.
    pub fn was_deleted_by_moderator(&self, directory: &Directory, id: EntryId) -> bool {
        self.retracting_devices(id).any(|by| outranks(directory, by, id.device))
            && matches!(self.kind(id), Some(Kind::Text | Kind::FileOffer))
            && !self.has_body(id)
    }

    /// Returns whether a moderator has retracted the entry, which need not be in the log yet.
    pub(super) fn is_moderated(&self, directory: &Directory, id: EntryId, kind: Kind) -> bool {
        self.retracting_devices(id).any(|by| self.may_moderate(directory, by, id, kind))
    }

    /// Returns the entries that moderators have retracted, and whose bodies are still stored.
    pub(crate) fn moderated_with_bodies(&self, directory: &Directory) -> BTreeSet<EntryId> {
        let is_due = |id: &EntryId| {
            let known = self.chains.get(&id.device).and_then(|chain| chain.summary_at(id.counter));
            known.is_some_and(|known| known.has_body && self.is_moderated(directory, *id, known.kind))
        };
        self.retractions.keys().copied().filter(is_due).collect()
    }

    /// Whispers are exempt, since a moderator cannot know what they say.
    pub(super) fn may_moderate(&self, directory: &Directory, by: DeviceId, id: EntryId, kind: Kind) -> bool {
        matches!(kind, Kind::Text | Kind::FileOffer)
            && outranks(directory, by, id.device)
            && self.is_moderation_on(directory)
    }

    pub(crate) fn set_ignored(&mut self, people: BTreeMap<AccountId, Ignore>) {
        self.moderation.ignored = people;
    }

    /// Returns whether this device has blocked or muted the owner of `device`.
    pub fn ignores(&self, directory: &Directory, device: DeviceId) -> Option<Ignore> {
        self.moderation.ignored.get(&directory.member_of(device)?.account).copied()
    }
}
