//! Keeps a person's devices in step: their whispers, settings and read positions (docs/decisions/0073-handovers.md).
//!
//! All three travel in handovers, which are log entries and so take every way that a message does. `plan` says which are
//! due. Read positions change too often for that alone, and also go over the links between the person's devices.

mod plan;

use prost::Message as _;
use rockpool_proto::internal::peer::v1 as wire;
use rockpool_proto::{AccountId, DeviceId};

pub(super) use self::plan::DueHandover;
use self::plan::Planner;
use super::conversation::Conversation;
use super::sender::Sender;
use crate::api::event::Event;
use crate::common::local_device::LocalDevice;
use crate::common::record::{Record, Table, View};
use crate::entry::OrderKey;
use crate::entry::clock::AHEAD_MS_MAX;
use crate::entry::handover::{ReadPositions, Settings, positions_from_wire, positions_to_wire};
use crate::log::MessageLog;
use crate::network::capabilities::Features;
use crate::network::frame::Frame;

const POSITIONS_KEY: &[u8] = b"read-positions";
/// Of more positions in whisper threads, the oldest are dropped.
const POSITIONS_MAX: usize = 200;
const SETTINGS_MAX: usize = 20_000;
/// How far a setting's version may be ahead of the clock: further than a wrong clock, yet with room for a successor.
const VERSION_LEAD_MAX: u64 = 1 << 45;

#[derive(Debug, Default)]
pub(super) struct Person {
    settings: Settings,
    has_new_settings: bool,
    positions: ReadPositions,
    /// A later position comes from a wrong clock, and would hide all news until then.
    latest_ms: u64,
    have_positions_moved: bool,
    /// The log's handover revision when its handovers were last applied.
    applied: u64,
    /// The state of the log and the ledger in which no handover was due.
    settled: Option<[u64; 4]>,
}

impl Person {
    pub(super) fn open(view: &dyn View) -> Person {
        let mut person = Person::default();
        view.scan(Table::Kept, POSITIONS_KEY, &mut |key, value| {
            if key == POSITIONS_KEY {
                person.positions =
                    positions_from_wire(&wire::ReadPositions::decode(value).unwrap_or_default().positions);
            }
            false
        });
        person
    }

    /// Call when the members or their devices have changed.
    pub(super) fn invalidate(&mut self) {
        self.settled = None;
    }

    // ---- Settings ----------------------------------------------------------------------------------------------------

    /// Takes the settings that are newer than the known ones. Returns whether there were any.
    pub(super) fn merge_settings(&mut self, wall_ms: u64, settings: &Settings) -> bool {
        let mut has_changed = false;
        for (name, setting) in settings {
            let is_newer = self.settings.get(name).map_or(self.settings.len() < SETTINGS_MAX, |known| known < setting);
            if is_newer && setting.fits(name) && setting.version <= wall_ms.saturating_add(VERSION_LEAD_MAX) {
                self.settings.insert(name.clone(), setting.clone());
                (has_changed, self.settled) = (true, None);
            }
        }
        has_changed
    }

    pub(super) fn take_new_settings(&mut self) -> Option<&Settings> {
        std::mem::take(&mut self.has_new_settings).then_some(&self.settings)
    }

    // ---- Read positions ----------------------------------------------------------------------------------------------

    /// The whole conversation shows all whispers, so its position counts for every thread.
    pub(super) fn read_position(&self, with: Option<AccountId>) -> Option<OrderKey> {
        [with, None]
            .iter()
            .filter_map(|it| self.positions.get(it))
            .filter(|it| it.time.ms <= self.latest_ms)
            .max()
            .copied()
    }

    /// Records what the user has read here. If that `is_secret`, it causes no entry whose time would tell others.
    pub(super) fn mark_read(&mut self, with: Option<AccountId>, place: OrderKey, is_secret: bool) {
        if self.move_position(with, place) && !is_secret {
            self.settled = None;
        }
    }

    pub(super) fn handle_positions(&mut self, sender: &mut Sender<'_>, from: DeviceId, positions: &ReadPositions) {
        let mut has_moved = false;
        for (with, place) in positions.iter().filter(|_| sender.membership.is_own_account(from)) {
            has_moved |= place.time.ms <= self.latest_ms && self.move_position(*with, *place);
        }
        if has_moved {
            sender.outbox.event(Event::Delivery(Vec::new()));
        }
    }

    fn move_position(&mut self, with: Option<AccountId>, place: OrderKey) -> bool {
        if self.read_position(with) >= Some(place) {
            return false;
        }
        self.positions.retain(|_, known| with.is_some() || *known > place);
        self.positions.insert(with, place);
        let oldest = self.positions.iter().filter(|(with, _)| with.is_some()).min_by_key(|(_, place)| **place);
        if let Some((&oldest, _)) = oldest.filter(|_| self.positions.len() > POSITIONS_MAX) {
            self.positions.remove(&oldest);
        }
        let has_moved = self.positions.contains_key(&with);
        self.have_positions_moved |= has_moved;
        has_moved
    }

    pub(super) fn send_positions(&self, sender: &mut Sender<'_>, to: DeviceId) {
        let reads_them = sender.links.capabilities(to).is_some_and(|it| it.features.contains(Features::READ_POSITIONS));
        if reads_them && sender.membership.is_own_account(to) && !self.positions.is_empty() {
            sender.send(to, Frame::ReadPositions(self.positions.clone()));
        }
    }

    // ---- Handovers ---------------------------------------------------------------------------------------------------

    /// Applies new handovers, and passes on and stores the positions that have moved.
    pub(super) fn advance(&mut self, sender: &mut Sender<'_>, log: &mut MessageLog) {
        self.latest_ms = sender.now.wall_ms.max(log.clock_doubt.earliest_ms).saturating_add(AHEAD_MS_MAX);
        // Until the cluster answers, a handover may be from a device that is revoked already.
        if sender.membership.knows_departures() && self.applied != log.handover_revision() {
            self.applied = log.handover_revision();
            for (id, handover) in log.handovers().iter().rev().filter(|(id, _)| !log.is_late(**id)) {
                self.has_new_settings |= self.merge_settings(sender.now.wall_ms, &handover.settings);
                self.handle_positions(sender, id.device, &handover.read_positions);
            }
        }
        if std::mem::take(&mut self.have_positions_moved) {
            let value = wire::ReadPositions { positions: positions_to_wire(&self.positions) }.encode_to_vec();
            log.put_record(Record { table: Table::Kept, key: POSITIONS_KEY.to_vec(), value: Some(value.into()) });
            Vec::from_iter(sender.links.linked()).into_iter().for_each(|device| self.send_positions(sender, device));
        }
    }

    /// Returns the handovers that this device should write. They stay due until they are in the log.
    pub(super) fn due_handovers(&mut self, local: &LocalDevice, conversation: Conversation<'_>) -> Vec<DueHandover> {
        let Conversation { membership, log } = conversation;
        let is_informed =
            membership.is_active() && membership.knows_departures() && membership.authority().is_current();
        let Some(ledger) = membership.authority().ledger().filter(|_| is_informed) else { return Vec::new() };
        let keys = log.whisper_keys();
        let state = [ledger.epoch().0, log.handover_revision(), keys.used.len() as u64, keys.first_epochs.len() as u64];
        if self.settled == Some(state) {
            return Vec::new();
        }
        let due = Planner::new(local, conversation, ledger).map(|it| it.plan(&self.settings, &self.positions));
        let due = due.unwrap_or_default();
        self.settled = due.is_empty().then_some(state);
        due
    }
}
