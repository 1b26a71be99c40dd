//! How much a device may leave with others, and how it stays within that.
//!
//! ```text
//!   entries of a device   |<------------- kept ------------->|                  up to 3/4 of its room
//!   it writes on          |<------------------------------------------>|        7/8: its next entry is a checkpoint
//!                         gone |<----------- kept ------------------->|
//! ```
//!
//! Everything that a member writes lies on every member's disk, so a program that never stops would fill them all. What one
//! device has written counts, its words and a place in tables for each entry; so does what all devices of its account have
//! written together. Entries beyond are refused until a checkpoint of their author makes room. Who has seen words that were taken
//! back since may count a little more than others: an honest device turns round long before anybody refuses it, so all
//! keep the same of it.

use rockpool_proto::{DeviceId, limits};

use super::MessageLog;
use super::chain::{Chain, cost};
use crate::entry::{Body, EntryId, StoredEntry};
use crate::roster::Directory;

/// After so many entries of a device have gone, what it has said of nothing goes, too.
const FORGOTTEN_MAX: usize = 1_024;

/// Bytes of one device's entries, and of one account's.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    pub(crate) device_bytes: u64,
    pub(crate) account_bytes: u64,
}

impl Default for Room {
    fn default() -> Room {
        Room { device_bytes: limits::LOG_BYTES_PER_DEVICE_MAX, account_bytes: limits::LOG_BYTES_PER_ACCOUNT_MAX }
    }
}

impl MessageLog {
    /// What the entries of a device count.
    pub(crate) fn bytes_of(&self, device: DeviceId) -> u64 {
        self.chains.get(&device).map_or(0, Chain::bytes)
    }

    /// The same of the other devices of its account.
    fn bytes_beside(&self, directory: &Directory, device: DeviceId) -> u64 {
        let account = directory.member_of(device).into_iter().flat_map(|member| &member.devices);
        account.map(|other| other.key.device_id()).filter(|other| *other != device).map(|id| self.bytes_of(id)).sum()
    }

    /// Whether this entry, or the body that it came without, may still be left with us.
    pub(super) fn has_room(&self, directory: &Directory, entry: &StoredEntry) -> bool {
        let device = entry.id.device;
        let bytes = self.bytes_of(device) + u64::from(cost(entry.wire_bytes()));
        bytes <= self.room.device_bytes && bytes + self.bytes_beside(directory, device) <= self.room.account_bytes
    }

    /// Entries of a device have gone by a checkpoint. Now and then its word on entries and devices that aren't here goes with
    /// them: a program could take back what never was, make room, and so fill the memory without ever filling its room.
    pub(super) fn count_forgotten(&mut self, device: DeviceId, entries: usize) {
        let Some(chain) = self.chains.get_mut(&device) else { return };
        chain.forgotten += entries;
        if chain.forgotten < FORGOTTEN_MAX {
            return;
        }
        chain.forgotten = 0;
        let chains = &self.chains;
        let is_here = |id: &EntryId| chains.get(&id.device).is_some_and(|chain| chain.at(id.counter).is_some());
        self.ahead.retain(|(_, id)| is_here(id));
        self.withdrawn.retain(|id| id.device != device || is_here(id));
        self.retractions.retain(|id, by| {
            by.retain(|by| *by != device || is_here(id));
            !by.is_empty()
        });
        self.vouched.retain(|revoked, by| {
            by.retain(|by, _| *by != device || chains.contains_key(revoked));
            !by.is_empty()
        });
    }

    /// Before an own entry is written: where others would soon refuse it, it is made a checkpoint behind our oldest entries.
    /// Returns what has to be said again, because it is to hold on.
    pub(crate) fn make_room(&mut self, directory: &Directory) -> Vec<Body> {
        let beside = self.bytes_beside(directory, self.me);
        let room =
            self.room.account_bytes.saturating_sub(beside).clamp(self.room.device_bytes / 8, self.room.device_bytes);
        let Some(chain) = self.chains.get(&self.me).filter(|chain| chain.bytes() > room / 8 * 7) else {
            return Vec::new();
        };
        self.keep_from = chain.first_within(room / 4 * 3);
        let going = chain.gone() + 1..self.keep_from;
        let acts = going.filter(|counter| chain.at(*counter).is_some_and(|known| known.kind.is_act()));
        let acts = acts.filter_map(|counter| self.disk.entry(EntryId { device: self.me, counter }));
        // What an act changes in its own chain comes before it, and goes as well.
        let holds_on = |body: &Body| match body {
            Body::Retract(target) => target.device != self.me,
            Body::Vouch(_) => true,
            Body::RemoveMember(removal) => directory.removed().any(|(account, _)| account == removal.account),
            _ => false,
        };
        acts.map(|entry| entry.body.clone())
            .filter(holds_on)
            .chain(self.erasures_before(directory, self.keep_from))
            .collect()
    }
}
