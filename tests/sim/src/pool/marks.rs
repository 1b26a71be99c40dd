//! The workload and checks for delivery marks and read marks.
//!
//! * **A mark never claims a delivery that did not happen.** Whenever a mark changes, and when its device starts, the
//!   named device's disk must hold the entry, its body and its key, and a whisper must decrypt there.
//! * **A read mark** is only for a message that its device had when its user read that far.
//! * **"In the mailbox"** is only for an entry whose body reached a node, and that a committed reply listed as held.
//!   "Passed on" needs another device with the entry on its disk.
//! * **Marks catch up**: at the end, each message is marked as delivered to every present recipient that shows it.

use super::disk::Disk;
use super::people::{account_id, pool_id};
use super::tables::Statement;
use super::world::World;
use crate::trace::mark;
use crate::world::Failure;
use rockpool_peer_core::{
    Body, Call, Command, DeliveryState, EntryId, Kind, Peer, Recipient, StoredEntry, StoredMessageCall, Table, View,
    Whisper,
};
use rockpool_proto::meta::v1::MailboxReply;
use std::collections::{BTreeMap, BTreeSet};

/// The facts that marks are checked against, besides the devices' disks.
#[derive(Default)]
pub(super) struct MarkFacts {
    /// The hashes of the messages that each device's user has read.
    read: BTreeSet<(usize, [u8; 32])>,
    /// The disk that a device had before it was rolled back. What it held was delivered.
    pub(super) former_disks: BTreeMap<usize, Disk>,
    /// The signatures of the entries that were sent to a mailbox with their bodies.
    uploaded: BTreeSet<bytes::Bytes>,
    /// By pool and device, the counters that a mailbox has held.
    mailed: BTreeSet<(u64, usize, u64)>,
    /// By pool and device, the most entries that another device had while it knew of no removal.
    witnessed: BTreeMap<(u64, rockpool_proto::DeviceId), u64>,
}

impl MarkFacts {
    pub(super) fn note_witness(&mut self, pool: u64, peer: &Peer) {
        for (author, counter) in peer.log().have() {
            if author != peer.device_id() && peer.directory().invalid_since_ms(author).is_none() {
                let known = self.witnessed.entry((pool, author)).or_default();
                *known = counter.max(*known);
            }
        }
    }

    /// Returns whether a member or the mailbox took an entry before it knew of its author's removal.
    pub(super) fn was_witnessed(&self, pool: u64, author: usize, id: EntryId) -> bool {
        self.witnessed.get(&(pool, id.device)).is_some_and(|last| id.counter <= *last)
            || self.mailed.contains(&(pool, author, id.counter))
    }

    /// Records a request that has reached a node.
    pub(super) fn note_request(&mut self, statement: &Statement) {
        if let Statement::Call { call: Call::Kept(StoredMessageCall::Mailbox(request)), .. } = statement {
            let entries = request.entries.iter().filter_map(|item| item.entry.as_ref());
            self.uploaded.extend(entries.filter(|entry| !entry.body.is_empty()).map(|entry| entry.signature.clone()));
        }
    }

    /// Records the reply of a committed exchange with a mailbox.
    pub(super) fn note_mailbox_reply(&mut self, statement: &Statement, reply: &MailboxReply) {
        if let Statement::Call { pool, device, .. } = statement {
            self.mailed.extend((reply.first..=reply.last).map(|counter| (*pool, *device, counter)));
        }
    }
}

impl World {
    /// Lets a user read up to one of the latest messages.
    pub(super) fn read_messages(&mut self, device: usize) -> Result<(), Failure> {
        let Some(last) = self.pick_message(device).map(|entry| entry.id) else { return Ok(()) };
        let Some(log) = self.devices[device].real_peer().map(Peer::log) else { return Ok(()) };
        let read = log.before(log.place(last)).chain([last]).filter_map(|id| log.entry(id));
        self.checks.marks.read.extend(read.map(|entry| (device, entry.hash().0)));
        self.issue_command(device, Command::MarkRead(last))
    }

    /// Checks the marks of all of a device's messages.
    pub(super) fn check_all_marks(&mut self, author: usize) -> Result<(), Failure> {
        let own = self.devices[author].real_peer().map(own_entries).unwrap_or_default();
        self.check_marks(author, &own)
    }

    pub(super) fn check_marks(&mut self, author: usize, messages: &[EntryId]) -> Result<(), Failure> {
        let pool = self.devices[author].pool;
        // The others delete what a removed device wrote too late. A removal in the log counts before the cluster knows it.
        let account = account_id(self.people.person(author).account);
        let is_removed = self.is_removed(pool, author)
            || self
                .checks
                .commands
                .values()
                .any(|issued| matches!(issued.command, Command::Remove(it) if it == account));
        let Some(peer) = self.devices[author].real_peer().filter(|_| !is_removed) else {
            return Ok(());
        };
        let mut highest = DeliveryState::Local;
        for &id in messages {
            let edit = peer.log().latest_edit(peer.directory(), id).filter(|edit| edit.device != id.device);
            let Some((entry, delivery)) = peer.log().entry(edit.unwrap_or(id)).zip(peer.delivery(id)) else { continue };
            highest = highest.max(delivery.state);
            let state = delivery.state;
            if delivery.devices.is_empty()
                && !peer.is_announced(entry.id)
                && !self.is_mailbox_mark_true(pool, author, &entry, state)
            {
                return Err(format!("d{author} marks {entry:?} as {state:?} by the mailbox, which did not happen"));
            }
            for (device, state) in delivery.devices {
                let reader = self.people.device_index(device).ok_or("a mark names an unknown device")?;
                if !self.is_mark_true(pool, id, &entry, reader, state) {
                    return Err(format!("d{author} marks {entry:?} as {state:?} at d{reader}, which did not happen"));
                }
            }
        }
        match highest {
            DeliveryState::Delivered => self.cluster.trace.count_coverage(mark::MARKED_DELIVERED),
            DeliveryState::Read => self.cluster.trace.count_coverage(mark::MARKED_READ),
            _ => {}
        }
        Ok(())
    }

    /// Checks a mark that names no device.
    fn is_mailbox_mark_true(&self, pool: u64, author: usize, entry: &StoredEntry, state: DeliveryState) -> bool {
        let (facts, signature) = (&self.checks.marks, entry.to_wire().signature);
        let has_entry = |reader: usize| {
            let present = self.devices[reader].pool_states.get(&pool).map(|stored| &stored.disk);
            present.into_iter().chain(facts.former_disks.get(&reader)).any(|disk| disk.contains_entry(&signature))
        };
        match state {
            DeliveryState::Local => true,
            DeliveryState::InMailbox => {
                facts.uploaded.contains(&signature) && facts.mailed.contains(&(pool, author, entry.id.counter))
            }
            DeliveryState::Sent => (0..self.people.device_count()).filter(|it| *it != author).any(has_entry),
            _ => false,
        }
    }

    fn is_mark_true(
        &self,
        pool: u64,
        message: EntryId,
        entry: &StoredEntry,
        reader: usize,
        state: DeliveryState,
    ) -> bool {
        let Some(stored) = self.devices[reader].pool_states.get(&pool) else { return false };
        let body_key = [&entry.id.device.0[..], &entry.id.counter.to_be_bytes()].concat();
        let epoch_key = [b"k".as_slice(), &entry.header.group_epoch.to_be_bytes()].concat();
        let is_inline =
            |disk: &Disk| matches!(entry.body, Body::FileOffer(_)) && disk.contains_entry(&entry.to_wire().body);
        let may_be_retracted = || [message, entry.id].iter().any(|id| self.may_be_retracted(pool, *id));
        let holds = |disk: &Disk| {
            disk.contains_entry(&entry.to_wire().signature)
                && (has_record(disk, Table::Bodies, &body_key) || is_inline(disk) || may_be_retracted())
                // A restored cluster can make a device retire a key, which is then stored under a longer name.
                && (entry.header.group_epoch == 0 || has_record(disk, Table::Ledger, &epoch_key))
        };
        let was_given_key =
            |disk| has_record(disk, Table::Kept, &[b"whisper-key/".as_slice(), &entry.id.device.0].concat());
        let decrypts = || match &entry.body {
            Body::Envelope(sealed) => {
                Whisper::open(pool_id(pool), entry.id, &self.people.person(reader).exchange, sealed).is_some()
                    || [&stored.disk].into_iter().chain(self.checks.marks.former_disks.get(&reader)).any(was_given_key)
            }
            _ => true,
        };
        (holds(&stored.disk) || self.checks.marks.former_disks.get(&reader).is_some_and(holds))
            && (state < DeliveryState::Delivered || decrypts())
            && (state < DeliveryState::Read || self.checks.marks.read.contains(&(reader, entry.hash().0)))
    }

    /// Describes a message that a recipient shows, but that its author has not marked as delivered there.
    pub(super) fn describe_missing_mark(&self, pool: u64) -> Option<String> {
        let peers = Vec::from_iter(self.peers(pool));
        peers.iter().find_map(|(author, peer)| {
            let has_own_text = |id: &EntryId| {
                peer.log().latest_edit(peer.directory(), *id).is_none_or(|edit| edit.device == id.device)
            };
            own_entries(peer).into_iter().filter(has_own_text).find_map(|id| {
                let (message, marked) = (peer.message(id)?, peer.delivery(id).map(|it| it.devices).unwrap_or_default());
                let (reader, _) = peers.iter().find(|(_, other)| {
                    let device = other.device_id();
                    let is_recipient = match message.to {
                        Some(Recipient::Device(only)) => device == only && device != id.device,
                        _ => !peer.directory().same_account(device, id.device),
                    };
                    is_recipient
                        && !marked.iter().any(|it| it.0 == device && it.1 >= DeliveryState::Delivered)
                        && other.message(id).is_some_and(|shown| shown.text == message.text)
                })?;
                Some(format!("d{reader} shows {id}, but d{author} has only the marks {marked:?}"))
            })
        })
    }
}

fn own_entries(peer: &Peer) -> Vec<EntryId> {
    let ids = (1..=peer.log().have_of(peer.device_id())).map(|counter| EntryId { device: peer.device_id(), counter });
    ids.filter(|id| matches!(peer.log().kind(*id), Some(Kind::Text | Kind::Whisper))).collect()
}

/// Returns whether a table has a record whose key begins with `prefix`.
fn has_record(disk: &Disk, table: Table, prefix: &[u8]) -> bool {
    let mut found = false;
    disk.scan(table, prefix, &mut |key, _| {
        found = key.starts_with(prefix);
        false
    });
    found
}
