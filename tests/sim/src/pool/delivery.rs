//! Checks on the outcome of user commands and on message delivery.
//!
//! * **Each command gets one reply**, and an action reported as committed is in the ledger at that epoch.
//! * **A message sent over a link arrives**, provided that the link stays up.
//! * **A message is shown once**, and only to its audience.
//! * **At the end** no acknowledged entry is lost, and each message sorts after everything its author had seen.

use super::people::account_number;
use super::world::{PoolEvent, World};
use crate::trace::mark;
use crate::world::Failure;
use rockpool_engine::Time;
use rockpool_peer_core::{
    Body, Command, CommandId, EntryId, Input, Peer, Refusal, Reply, StoredEntry, StoredMessageCommand, WhisperContent,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The delivery deadline for a message over a link that stayed up.
const DELIVERED_WITHIN_US: u64 = 5_000_000;
/// How long a device waits for a new group key before it continues with the old one.
const KEY_TIMEOUT_US: u64 = 10_000_000;

/// A user command, with the device's state when it was issued.
pub(super) struct IssuedCommand {
    pub(super) device: usize,
    pub(super) pool: u64,
    pub(super) command: Command,
    /// The device's ledger epoch when the command was issued.
    pub(super) knew: u64,
    /// Whether the cluster was reachable from the command until its reply.
    pub(super) in_reach: bool,
    pub(super) answer: Option<Result<Reply, Refusal>>,
    /// The command's log entry, once it is durable and acknowledged.
    pub(super) entry: Option<Arc<StoredEntry>>,
    incarnation: u64,
    stream: Option<u64>,
    /// The last entry in the device's log when the command was issued.
    behind: Option<EntryId>,
    /// The author and its neighbours at the time of the reply, each with its incarnation and count of lost links.
    linked: BTreeMap<usize, (u64, u64)>,
}

impl IssuedCommand {
    /// Returns the text, if the command posts a message.
    pub(super) fn message_text(&self) -> Option<&str> {
        match &self.command {
            Command::Say(text)
            | Command::Whisper { what: WhisperContent::Text(text), .. }
            | Command::Kept(StoredMessageCommand::Announce { text, .. }) => Some(&text.text),
            _ => None,
        }
    }
}

/// Returns a message's text, if it is decrypted.
pub(super) fn message_text(body: &Body) -> Option<&str> {
    match body {
        Body::Text(text) => Some(&text.text),
        Body::Whisper(whisper) => message_text(&whisper.said),
        _ => None,
    }
}

impl World {
    /// Issues a user command on a device, if it is running.
    pub(super) fn issue_command(&mut self, device: usize, command: Command) -> Result<(), Failure> {
        let it = &self.devices[device];
        let Some(peer) = it.real_peer() else { return Ok(()) };
        let issued = IssuedCommand {
            device,
            pool: it.pool,
            command: command.clone(),
            knew: peer.ledger().map_or(0, |ledger| ledger.epoch().0),
            in_reach: peer.is_attached(),
            answer: None,
            entry: None,
            incarnation: it.incarnation,
            stream: it.stream,
            behind: peer.log().in_order().next_back(),
            linked: BTreeMap::new(),
        };
        self.last_command += 1;
        self.checks.commands.insert(CommandId(self.last_command), issued);
        self.device_input(device, Input::Command(CommandId(self.last_command), command))
    }

    pub(super) fn on_command_reply(
        &mut self,
        command: CommandId,
        answer: &Result<Reply, Refusal>,
    ) -> Result<(), Failure> {
        let now = self.now();
        let Some(issued) = self.checks.commands.get_mut(&command) else { return Ok(()) };
        let (device, it) = (issued.device, &self.devices[issued.device]);
        let peer = it.real_peer().ok_or("a dead device answers")?;
        if issued.answer.replace(answer.clone()).is_some() {
            return Err(format!("d{device} answers {:?} twice", issued.command));
        }
        match (answer, &issued.command) {
            (Ok(Reply::Committed(epoch)), Command::Act(act)) => {
                let commit = self.ledger_models[issued.pool as usize].commits.get(epoch.0 as usize - 1);
                if commit.is_none_or(|commit| commit.act() != act) {
                    return Err(format!("d{device} says that {act:?} is {commit:?}"));
                }
            }
            (Ok(Reply::Appended(id)), _) => {
                issued.entry = peer.log().entry(*id);
                if !issued
                    .entry
                    .as_ref()
                    .is_some_and(|entry| it.pool_states[&it.pool].disk.contains_entry(&entry.to_wire().signature))
                {
                    return Err(format!("d{device} says that {id} is durable, and its disk lacks it"));
                }
                issued.in_reach &=
                    issued.stream == it.stream && self.calls.all_succeeded_promptly(device, now, KEY_TIMEOUT_US);
                issued.in_reach &= !self.restores.is_recent(now);
                let standing =
                    |device: usize| (device, (self.devices[device].incarnation, self.devices[device].links_lost));
                issued.linked =
                    peer.linked().filter_map(|id| self.people.device_index(id)).chain([device]).map(standing).collect();
                self.cluster.trace.count_coverage(mark::MESSAGE_ACKNOWLEDGED);
                self.schedule_after(DELIVERED_WITHIN_US, PoolEvent::Delivered(command));
            }
            _ => {}
        }
        Ok(())
    }

    /// Describes a user command that has no reply yet or has not taken effect, if a running device has one.
    pub(super) fn describe_unfinished_command(&self) -> Option<String> {
        let is_unfinished = |issued: &&IssuedCommand| match (&issued.answer, &issued.command) {
            (None, _) => self.devices[issued.device].incarnation == issued.incarnation,
            (Some(Ok(_)), Command::Remove(account)) => {
                !self.is_removed(issued.pool, self.people.first_device_of(account_number(*account)))
            }
            _ => false,
        };
        let issued = self.checks.commands.values().find(is_unfinished)?;
        Some(format!("{:?} of d{} is not finished: {:?}", issued.command, issued.device, issued.answer))
    }

    /// Checks an entry that a device shows: it must be addressed to the device, and not shown before.
    pub(super) fn check_shown_entry(&mut self, device: usize, entry: &StoredEntry, now: Time) -> Result<(), Failure> {
        let (pool, Some(words)) = (self.devices[device].pool, message_text(&entry.body)) else { return Ok(()) };
        let author = self.people.device_index(entry.id.device);
        let issued = self.checks.commands.values().find(|issued| issued.message_text() == Some(words));
        if !issued.is_some_and(|issued| {
            (Some(issued.device), issued.pool) == (author, pool) && issued.is_addressed_to(device, &self.people)
        }) {
            return Err(format!("d{device} shows {entry:?}, which was not addressed to it"));
        }
        match self.checks.shown.entry((pool, entry.id)).or_default().insert(device, now) {
            Some(_) => Err(format!("d{device} shows this a second time: {entry:?}")),
            None => Ok(()),
        }
    }

    /// Returns whether an entry is within the history that a device's owner may read.
    pub(super) fn is_in_readable_history(&self, pool: u64, device: usize, entry: &StoredEntry) -> bool {
        let from = self.ledger_model(pool).readable_history_start(self.people.person(device).account);
        entry.header.group_epoch >= from.epoch && entry.header.time.ms >= from.ms
    }

    /// Returns whether a retraction of the message was requested or passed by vote.
    pub(super) fn may_be_retracted(&self, pool: u64, id: EntryId) -> bool {
        let retracts =
            |issued: &IssuedCommand| issued.pool == pool && matches!(issued.command, Command::Retract(it) if it == id);
        self.ledger_model(pool).retracted.contains(&id) || self.checks.commands.values().any(retracts)
    }

    /// Returns whether a device must show a message that reaches it.
    fn must_show_message(&self, issued: &IssuedCommand, entry: &StoredEntry, device: usize) -> bool {
        // A whisper is encrypted only for the devices that its author knew.
        let was_known =
            self.ledger_model(issued.pool).introduced.get(&device).is_some_and(|since| *since <= issued.knew);
        issued.message_text().is_some()
            && issued.is_addressed_to(device, &self.people)
            && (was_known || !matches!(issued.command, Command::Whisper { .. }))
            && self.is_in_readable_history(issued.pool, device, entry)
            && !self.may_be_retracted(issued.pool, entry.id)
    }

    fn has_shown(&self, pool: u64, device: usize, id: EntryId) -> bool {
        self.checks.shown.get(&(pool, id)).is_some_and(|by| by.contains_key(&device))
    }

    /// Checks that a message reached every neighbour that neither crashed nor lost a link.
    pub(super) fn check_reached_neighbours(&self, command: CommandId) -> Result<(), Failure> {
        let issued = &self.checks.commands[&command];
        let undisturbed = |device: &usize| {
            let now = (self.devices[*device].incarnation, self.devices[*device].links_lost);
            issued.linked.get(device) == Some(&now) && !self.is_removed(issued.pool, *device)
        };
        let Some(entry) = issued.entry.as_ref().filter(|_| undisturbed(&issued.device)) else { return Ok(()) };
        let lacks = |device: &usize| {
            self.must_show_message(issued, entry, *device) && !self.has_shown(issued.pool, *device, entry.id)
        };
        match issued.linked.keys().copied().filter(undisturbed).find(lacks) {
            Some(device) => {
                Err(format!("d{device} was linked with d{} all the time, and has not got {entry:?}", issued.device))
            }
            None => Ok(()),
        }
    }

    /// Checks a present device's final log against the commands issued.
    pub(super) fn check_final_log(&self, device: usize, peer: &Peer, present: &BTreeSet<usize>) -> Result<(), Failure> {
        let pool = self.devices[device].pool;
        let places: BTreeMap<EntryId, usize> = peer.log().in_order().zip(0..).collect();
        for issued in self.checks.commands.values().filter(|issued| issued.pool == pool) {
            let Some(entry) = &issued.entry else { continue };
            let (id, place) = (entry.id, places.get(&entry.id));
            if place.is_some() && issued.behind.and_then(|seen| places.get(&seen)) > place {
                return Err(format!("d{device} puts {id} before {:?}, which its author had seen", issued.behind));
            }
            let has_it = |other: &usize| *other == issued.device || self.has_shown(pool, *other, id);
            if !present.iter().any(has_it) || !self.is_definitely_valid(pool, issued.device, entry) {
                continue;
            }

            if place.is_none() || (self.must_show_message(issued, entry, device) && peer.message(id).is_none()) {
                return Err(format!("{entry:?} of d{} was acknowledged but is missing at d{device}", issued.device));
            }
            if let Command::Retract(target) = issued.command
                && peer.log().entry(target).is_some_and(|it| !it.is_dropped())
            {
                return Err(format!("{target} was retracted, but d{device} still has its text"));
            }
        }
        Ok(())
    }
}
