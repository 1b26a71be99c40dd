//! Works out which handovers are due, by comparing what devices should have with what the log has given them.
//!
//! Nothing is remembered besides the log, so a crash, a restore or a checkpoint needs no recovery.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use rockpool_proto::limits::WHISPER_BYTES_MIN;
use rockpool_proto::{AccountId, DeviceId};
use rockpool_trust::Ledger;

use crate::common::local_device::LocalDevice;
use crate::entry::Recipient;
use crate::entry::envelope::Readers;
use crate::entry::handover::{Handover, ReadPositions, Setting, Settings};
use crate::entry::whisper::WhisperKeyId;
use crate::log::whisper_keys::UsedKey;
use crate::peer::conversation::Conversation;

/// These fit one entry together with all read positions.
const KEYS_PER_HANDOVER_MAX: usize = 120;
const SETTINGS_PER_HANDOVER_MAX: usize = 20;
/// The size of every handover to another person, so that it does not tell how much the two have whispered.
const FOREIGN_HANDOVER_BYTES: usize = 8 << 10;
/// About how many members write a handover for a new device although they have nothing to give it.
const DECOYS: u64 = 32;
/// The most handovers that other people's keys cause for one of our devices, and for one of theirs. A member could
/// otherwise use up our quota with ever new keys.
const CAUSED_FOR_OWN_DEVICE_MAX: usize = 256;
const CAUSED_FOR_FOREIGN_DEVICE_MAX: usize = 8;
/// How far the log's read positions may be behind.
const POSITION_LAG_MS: u64 = 6 * 3_600_000;

#[derive(Debug)]
pub(in crate::peer) struct DueHandover {
    pub(in crate::peer) content: Handover,
    pub(in crate::peer) readers: Readers,
    pub(in crate::peer) bytes_min: usize,
}

/// What the log's handovers give to one device.
#[derive(Default)]
struct Given<'a> {
    keys: BTreeSet<&'a WhisperKeyId>,
    settings: BTreeSet<(&'a String, &'a Setting)>,
    /// The latest read position in each of them.
    read_until_ms: BTreeSet<u64>,
    is_from_our_account: bool,
    is_from_this_device: bool,
    /// The number of this device's handovers that have other people's keys.
    caused_by_others: usize,
}

pub(super) struct Planner<'a> {
    local: &'a LocalDevice,
    conversation: Conversation<'a>,
    ledger: &'a Ledger,
    account: AccountId,
    own_devices: Readers,
    given: BTreeMap<DeviceId, Given<'a>>,
}

impl<'a> Planner<'a> {
    /// Returns `None` if this device could not read its own handovers.
    pub(super) fn new(
        local: &'a LocalDevice,
        conversation: Conversation<'a>,
        ledger: &'a Ledger,
    ) -> Option<Planner<'a>> {
        let (account, log) = (ledger.account_of(local.id)?, conversation.log);
        let mut own_devices = conversation.reader_keys(ledger, Recipient::Person(account));
        *own_devices.get_mut(&local.id)? = conversation.membership.authority().exchange_secret()?.public();
        let mut given = BTreeMap::<DeviceId, Given<'a>>::new();
        for (id, handover) in log.handovers().iter().filter(|(id, _)| id.device == local.id || !log.is_late(**id)) {
            let is_ours = ledger.account_of(id.device) == Some(account);
            let is_caused =
                id.device == local.id && handover.keys.iter().any(|key| ledger.account_of(key.0) != Some(account));
            for reader in handover.readers.iter().filter(|it| ledger.admits(**it)) {
                let given = given.entry(*reader).or_default();
                // An author hands its own keys over itself, since its delivery marks depend on that.
                given
                    .keys
                    .extend(handover.keys.iter().filter(|(author, _)| *author != local.id || id.device == local.id));
                given.settings.extend(&handover.settings);
                given.read_until_ms.extend(read_until_ms(&handover.read_positions));
                given.is_from_our_account |= is_ours;
                given.is_from_this_device |= id.device == local.id;
                given.caused_by_others += usize::from(is_caused);
            }
        }
        Some(Planner { local, conversation, ledger, account, own_devices, given })
    }

    pub(super) fn plan(&self, settings: &Settings, positions: &ReadPositions) -> Vec<DueHandover> {
        let mut newest_first = Vec::from_iter(self.conversation.log.whisper_keys().used.values());
        newest_first.sort_by_key(|used| Reverse(used.until));
        let mut by_partner = BTreeMap::<AccountId, Vec<&UsedKey>>::new();
        for used in &newest_first {
            self.partner_in(used).into_iter().for_each(|partner| by_partner.entry(partner).or_default().push(used));
        }
        let others = self.ledger.people().keys().filter(|account| **account != self.account);
        let for_others = others.filter_map(|it| self.for_partner(*it, by_partner.remove(it).unwrap_or_default()));
        self.for_own_devices(newest_first, settings, positions).into_iter().chain(for_others).collect()
    }

    fn for_own_devices(
        &self,
        mut keys: Vec<&UsedKey>,
        settings: &Settings,
        positions: &ReadPositions,
    ) -> Vec<DueHandover> {
        let others = || self.own_devices.keys().filter(|device| **device != self.local.id);
        let any_lacks = |has: &dyn Fn(&Given<'_>) -> bool| others().any(|it| !self.given.get(it).is_some_and(has));
        keys.retain(|used| {
            let is_shared = self.author_of(used) == Some(self.account) || used.to == Recipient::Person(self.account);
            is_shared && others().any(|device| self.lacks(*device, used))
        });
        let settings = Vec::from_iter(settings.iter().filter(|it| any_lacks(&|given| given.settings.contains(it))));
        let are_positions_due = read_until_ms(positions).is_some_and(|ms| {
            any_lacks(&|given| given.read_until_ms.iter().any(|given_ms| ms.abs_diff(*given_ms) < POSITION_LAG_MS))
        });

        let (mut keys, mut settings) = (keys.chunks(KEYS_PER_HANDOVER_MAX), settings.chunks(SETTINGS_PER_HANDOVER_MAX));
        let count = keys.len().max(settings.len()).max(are_positions_due.into());
        let handover = |number| {
            let settings =
                settings.next().into_iter().flatten().map(|&(name, it)| (name.clone(), it.clone())).collect();
            let keys = keys.next().into_iter().flatten().map(|used| used.key.clone()).collect();
            let read_positions = if number == 0 { positions.clone() } else { ReadPositions::new() };
            let content = Handover { keys, settings, read_positions };
            DueHandover { content, readers: self.own_devices.clone(), bytes_min: WHISPER_BYTES_MIN }
        };
        (0..count.min(CAUSED_FOR_OWN_DEVICE_MAX)).map(handover).collect()
    }

    fn for_partner(&self, partner: AccountId, mut keys: Vec<&UsedKey>) -> Option<DueHandover> {
        let mut readers = self.conversation.reader_keys(self.ledger, Recipient::Person(partner));
        // Whoever has given this device a key has served the older devices too.
        let is_newer =
            |device: &DeviceId| self.ledger.introduced_in(*device) > self.ledger.introduced_in(self.local.id);
        // Nothing proves that the holder of a new account key is the same person.
        keys.retain(|used| used.since >= self.ledger.key_changed_in(partner));
        keys.sort_by_key(|used| !used.key.is_thread_key);
        keys.truncate(KEYS_PER_HANDOVER_MAX);
        keys.retain(|used| {
            readers.keys().any(|it| (is_newer(it) || used.key.author == self.local.id) && self.lacks(*it, used))
        });
        if keys.is_empty() && !readers.keys().any(|device| is_newer(device) && self.needs_decoy(partner, *device)) {
            return None;
        }
        readers.extend(&self.own_devices);
        let content = Handover { keys: keys.into_iter().map(|used| used.key.clone()).collect(), ..Handover::default() };
        Some(DueHandover { content, readers, bytes_min: FOREIGN_HANDOVER_BYTES })
    }

    /// Returns whether, for all that others know, we might have keys for a new device. Silence would tell them otherwise.
    fn needs_decoy(&self, partner: AccountId, device: DeviceId) -> bool {
        let devices_of = |account| self.ledger.people()[&account].devices.iter().map(|key| key.device_id());
        let has_whispered_before = |author| {
            let first = self.conversation.log.whisper_keys().first_epochs.get(&author);
            first.is_some_and(|epoch| *epoch < self.ledger.introduced_in(device))
        };
        let is_chosen = || {
            let [high, low, ..] =
                self.local.keys.derive("rockpool 2027 handover decoy v1", &[&self.local.pool.0, &partner.0]);
            u64::from(u16::from_be_bytes([high, low])) * self.ledger.people().len() as u64 <= DECOYS << 16
        };
        let is_served =
            |it: &Given<'_>| it.is_from_this_device || (it.is_from_our_account && !has_whispered_before(self.local.id));
        devices_of(partner).next() != Some(device)
            && !self.given.get(&device).is_some_and(is_served)
            && devices_of(partner).chain(devices_of(self.account)).any(has_whispered_before)
            && is_chosen()
    }

    fn lacks(&self, device: DeviceId, used: &UsedKey) -> bool {
        let has_slot = match used.readers.is_empty() {
            true => used.since >= self.ledger.introduced_in(device),
            false => used.readers.contains(&device),
        };
        let caused_max = match self.own_devices.contains_key(&device) {
            _ if self.author_of(used) == Some(self.account) => usize::MAX,
            true => CAUSED_FOR_OWN_DEVICE_MAX,
            false => CAUSED_FOR_FOREIGN_DEVICE_MAX,
        };
        let is_served = |given: &Given<'_>| given.caused_by_others >= caused_max || given.keys.contains(&used.key.id());
        !has_slot && !self.given.get(&device).is_some_and(is_served)
    }

    fn author_of(&self, used: &UsedKey) -> Option<AccountId> {
        self.ledger.account_of(used.key.author)
    }

    /// Returns the other account of a key's whispers, if they are for all devices of that account and of ours.
    fn partner_in(&self, used: &UsedKey) -> Option<AccountId> {
        match (self.author_of(used)?, used.to) {
            (author, Recipient::Person(to)) if author == self.account => Some(to),
            (author, Recipient::Person(to)) if to == self.account => Some(author),
            _ => None,
        }
    }
}

fn read_until_ms(positions: &ReadPositions) -> Option<u64> {
    positions.values().map(|place| place.time.ms).max()
}
