//! Handlers and events for delivery marks, read marks and typing indicators.
//!
//! The privacy settings are read from the home on each use, so a change by any process applies at once. If they cannot
//! be read, nothing is sent.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use rockpool_peer_core::{self as core, Command, EntryId, Peer, Recipient};
use rockpool_proto::{AccountId, DeviceId};

use super::caller::{Caller, Subscriber};
use super::naming::find_message;
use super::open::OpenPool;
use super::view;
use crate::api::{ApiError, DeliveryChange, DeviceView, ErrorCode, Event, ReceiptView, Reply};

/// The most devices in one reply, so that it fits the API's line limit.
const RECEIPTS_PER_REPLY_MAX: usize = 1_000;

impl OpenPool {
    pub(super) fn mark_read(&mut self, message: &str, whispers_with: Option<&str>, caller: Caller) {
        match self.privacy().and_then(|it| Ok((it.read_marks, read_target(self.peer(), message, whispers_with)?))) {
            Ok((true, (None, last))) => self.submit(Command::MarkRead(last), caller),
            Ok((true, (Some(with), last))) => self.submit(Command::MarkWhispersRead { with, last }, caller),
            Ok((false, (with, last))) => {
                self.machine.peer.mark_read_in_secret(with, last);
                self.input(core::Input::Timeout);
                caller.answer(Ok(Reply::Done));
            }
            Err(error) => caller.answer(Err(error)),
        }
    }

    pub(super) fn announce_typing(&mut self, active: bool, caller: Caller) {
        match self.privacy() {
            Ok(settings) if settings.typing => self.submit(Command::Typing(active), caller),
            other => caller.answer(other.map(|_| Reply::Done)),
        }
    }

    pub(super) fn watch_activity(&mut self, caller: Caller) {
        let mut watcher = Subscriber::new(caller);
        watcher.send_event(&typing_event(self.peer()));
        self.clients.activity_watchers.retain_mut(Subscriber::report_dropped_events);
        self.clients.activity_watchers.push(watcher);
    }

    pub(super) fn publish_delivery(&mut self, changed: &[EntryId]) {
        let change = |peer: &Peer, id: EntryId| {
            Some(DeliveryChange { id: view::message_id(id), delivery: view::delivery_view(peer, id)? })
        };
        self.publish_activity(|peer| Event::Delivery {
            messages: changed.iter().filter_map(|id| change(peer, *id)).collect(),
        });
    }

    pub(super) fn warn_of_deleted_messages(&mut self) {
        while let Some(device) = self.machine.peer.poll_shortened_chain() {
            let author = super::view::device_view(self.peer(), device).author;
            self.warn(format!(
                "the oldest messages of {author} were deleted here, because they exceed a storage limit"
            ));
        }
        while let Some(device) = self.machine.peer.poll_gapped_chain() {
            let author = super::view::device_view(self.peer(), device).author;
            self.warn(format!(
                "some messages of {author} are missing here, because the other devices have deleted them at a storage limit"
            ));
        }
        let count = self.machine.peer.take_expired_unsent();
        if count > 0 && other_devices(self.peer()).next().is_some() {
            self.warn(format!("{count} of your messages expired before they reached another device"));
        }
    }

    pub(super) fn publish_typing(&mut self) {
        self.publish_activity(typing_event);
    }

    fn publish_activity(&mut self, event: impl FnOnce(&Peer) -> Event) {
        if !self.clients.activity_watchers.is_empty() {
            let event = event(self.peer());
            self.clients.activity_watchers.retain_mut(|watcher| watcher.send_event(&event));
        }
    }
}

fn read_target(
    peer: &Peer,
    message: &str,
    whispers_with: Option<&str>,
) -> Result<(Option<AccountId>, EntryId), ApiError> {
    let last = find_message(peer, message)?;
    let with = whispers_with.map(|person| view::find_present_or_former_member(peer, person)).transpose()?;
    Ok((with, last))
}

fn typing_event(peer: &Peer) -> Event {
    let others = peer.typists().filter(|device| !peer.directory().same_account(*device, peer.device_id()));
    let others = others.filter(|device| peer.ignores(*device) != Some(core::Ignore::Blocked));
    Event::Typing { devices: others.map(|device| view::device_view(peer, device)).collect() }
}

/// Counts the messages and retractions that only this device has, unless it is the pool's only device.
pub(super) fn undelivered_count(peer: &Peer) -> usize {
    if other_devices(peer).next().is_some() {
        peer.undelivered().len() + peer.undelivered_retractions().len()
    } else {
        0
    }
}

/// Lists the devices that have a message, furthest first, and then its recipients' other devices.
pub(super) fn receipts(peer: &Peer, message: &str) -> Result<Reply, ApiError> {
    let id = find_message(peer, message)?;
    let Some(delivery) = peer.delivery(id) else {
        let why = match peer.message(id).or_else(|| peer.offer_as_message(id)) {
            None => format!("there is no message {message}"),
            Some(_) if peer.log().latest_edit(peer.directory(), id).unwrap_or(id).device != peer.device_id() => {
                "only the device that wrote a message's current text knows who has it".into()
            }
            Some(_) => "this message is older than delivery marks, and no device has confirmed it since".into(),
        };
        return Err(ApiError::new(ErrorCode::NotFound, why));
    };
    let is_addressed = |device: &DeviceId| match peer.log().whisper_info(id).map(|whisper| whisper.to) {
        None => true,
        Some(Recipient::Device(only)) => *device == only,
        Some(Recipient::Person(account)) => peer.directory().member_of(*device).is_some_and(|it| it.account == account),
    };
    let waiting = other_devices(peer).filter(is_addressed).map(|device| (device, core::DeliveryState::Local));
    let mut states = BTreeMap::from_iter(waiting);
    states.extend(delivery.devices);
    let mut listed = Vec::from_iter(states.into_iter().map(|(id, state)| (state, view::device_view(peer, id))));
    listed.sort_by_cached_key(|(state, it)| (Reverse(*state), it.author.clone(), it.device.clone()));
    let receipt = |(state, DeviceView { device_id, device, author, .. })| ReceiptView {
        device_id,
        device,
        author,
        state: view::delivery_state(state),
    };
    Ok(Reply::Receipts(listed.into_iter().take(RECEIPTS_PER_REPLY_MAX).map(receipt).collect()))
}

/// Returns the current members' unrevoked devices, except this one.
fn other_devices(peer: &Peer) -> impl Iterator<Item = DeviceId> {
    let members = peer.directory().members().filter(|member| peer.directory().belongs(member.account));
    let devices = members.flat_map(|member| &member.devices).filter(|device| device.revoked_at_ms.is_none());
    devices.map(|device| device.key.device_id()).filter(|device| *device != peer.device_id())
}
