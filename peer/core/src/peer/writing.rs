//! Writing own entries, and making all entries durable.
//!
//! ```text
//!   command -> waiting until our own chain is known -> appended -> Persist -> Persisted -> shown, answered, pushed
//! ```
//!
//! Nobody sees an own entry before it is durable, so a crash never makes two entries with one counter. A device whose
//! store is empty may have lost it: it writes only after all who are present said what they have of our chain, or after it
//! is clear that nobody more can be asked. What the peer writes by itself (withdrawals) waits for that in any case: the store may
//! be an old copy. Should two branches of our own chain exist all the same, others refuse all that follows the second, so
//! nothing more is written here, and people are told.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use rockpool_proto::DeviceId;

use super::Peer;
use super::links::CONTROL_BUSY_BYTES;
use crate::entry::{Body, EntryId, Kind, StoredEntry};
use crate::event::Warning;
use crate::input::CommandId;
use crate::log::{Fork, MessageLog};
use crate::manifest::Manifest;
use crate::output::{Output, Refusal, Reply};
use crate::time::{Now, Time};

/// How long a device with an empty store waits for links to all who are present before it writes.
const ALONE_AFTER: Duration = Duration::from_secs(10);
/// Entries that may wait to be written.
const DRAFTS_MAX: usize = 256;

/// An entry to write.
#[derive(Debug)]
pub(super) struct Draft {
    /// Whose answer is due; none for what the peer writes by itself.
    pub(super) command: Option<CommandId>,
    pub(super) body: Body,
    /// Of a file offer: to be served.
    pub(super) manifest: Option<Arc<Manifest>>,
}

#[derive(Debug)]
struct Written {
    entry: Arc<StoredEntry>,
    command: Option<CommandId>,
}

/// Own entries on their way to the disk, and others' too.
#[derive(Debug)]
pub(super) struct Writing {
    drafts: VecDeque<Draft>,
    /// Our store was not empty, or we have compared.
    settled: bool,
    /// All who are present told us what they have, or had their time to.
    compared: bool,
    /// Something was written in this run: it is too late to be behind.
    begun: bool,
    /// A device of ours may have been revoked that nobody has vouched for.
    pub(super) owes_vouch: bool,
    /// Our chain has two branches from here on.
    forked: Option<EntryId>,
    alone_at: Time,
    /// To be persisted with the next batch.
    written: Vec<Written>,
    /// Given to the driver, with the own entries in it.
    batches: VecDeque<(u64, Vec<Written>, u64)>,
}

impl Writing {
    pub(super) fn new(now: Now, log: &MessageLog) -> Writing {
        let me = log.me();
        Writing {
            drafts: VecDeque::new(),
            settled: log.have_of(me) > 0,
            compared: false,
            begun: false,
            owes_vouch: true,
            forked: log.fork(me).map(Fork::at),
            alone_at: now.time.after(ALONE_AFTER),
            written: Vec::new(),
            batches: VecDeque::new(),
        }
    }

    pub(super) fn has_drafts(&self) -> bool {
        !self.drafts.is_empty()
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        (!self.compared).then_some(self.alone_at)
    }
}

impl Peer {
    /// Queues an entry to write.
    pub(super) fn write(&mut self, draft: Draft) -> Result<(), Refusal> {
        if let Some(id) = self.writing.forked {
            return Err(Refusal::Forked(id));
        }
        if self.writing.drafts.len() >= DRAFTS_MAX {
            return Err(Refusal::TooMany { what: "messages waiting", max: DRAFTS_MAX });
        }
        self.writing.drafts.push_back(draft);
        Ok(())
    }

    /// Writes what may be written.
    pub(super) fn settle_writing(&mut self, now: Now) -> bool {
        let me = self.device_id();
        if !self.writing.compared {
            // Some may lack the end of our chain, so one is not enough.
            let mut others = self.wiring.overlay.wanted_links(&self.roster, me).into_iter().map(|link| link.device);
            let knows_members = self.attached && self.trust.as_ref().is_none_or(|trust| trust.is_current);
            let all = knows_members && others.all(|device| self.exchange.has_compared(device) || self.is_out(device));
            self.writing.compared = all || self.writing.alone_at <= now.time;
            self.writing.settled |= self.writing.compared;
        }
        // Others know more of our chain than we do: our store was lost or is an old copy. It comes back first.
        let behind = !self.writing.begun && self.exchange.knows_more_of_us(me, &self.log);
        if self.writing.compared && !behind {
            self.reclaim_offers(now.time);
            self.vouch();
        }
        if !self.writing.settled || behind || self.writing.drafts.is_empty() {
            return false;
        }
        match self.may_seal(now.time) {
            Ok(true) => {}
            Ok(false) => return false,
            Err(refusal) => {
                self.refuse_drafts(&refusal);
                return false;
            }
        }
        let drafts = std::mem::take(&mut self.writing.drafts);
        let (ready, later) = drafts.into_iter().partition(|draft| self.writing.compared || draft.command.is_some());
        self.writing.drafts = later;
        let ready: VecDeque<Draft> = ready;
        if ready.is_empty() {
            return false;
        }
        self.writing.begun = true;
        for draft in ready {
            if self.is_overtaken(&draft.body) {
                continue;
            }
            for body in self.log.make_room(&self.directory) {
                self.writing.drafts.push_back(Draft { command: None, body, manifest: None });
            }
            let body = match self.enveloped(draft.body) {
                Ok(body) => body,
                Err(refusal) => {
                    self.outputs.extend(draft.command.map(|command| Output::Reply(command, Err(refusal))));
                    continue;
                }
            };
            let entry = self.log.append(&self.config.keys, &self.directory, now.wall_ms, body);
            if entry.kind != Kind::Text && !entry.kind.is_board() {
                // At once: a retraction may come before it is durable.
                self.log.note_conversation(&self.directory, &entry);
            }
            if let Some(manifest) = draft.manifest {
                self.seed_offer(entry.id, manifest);
            }
            let command = self.keep_appended(draft.command, &entry);
            self.writing.written.push(Written { entry, command });
        }
        true
    }

    /// Says of devices of ours that were revoked which of their entries was the last one. What we don't know would be lost to
    /// everybody, so this waits until all who were here while we were not have said what they have.
    fn vouch(&mut self) {
        let knows_all = self.attached && self.knows_absence && !self.unheard.has_recent();
        if !self.writing.owes_vouch || !knows_all || self.left || self.is_out(self.device_id()) {
            return;
        }
        let own = self.directory.member_of(self.device_id()).into_iter().flat_map(|member| &member.devices);
        let revoked = own.filter(|device| device.revoked_at_ms.is_some()).map(|device| device.key.device_id());
        let owed: Vec<_> = revoked.filter(|device| self.log.last_of(&self.directory, *device).is_none()).collect();
        let ready = owed.iter().filter(|device| self.exchange.has_caught_up(**device, &self.log));
        let ready: Vec<_> = ready.map(|device| self.log.last_entry(*device)).collect();
        let is_written = !ready.is_empty() && {
            let all = ready.len() == owed.len();
            self.write(Draft { command: None, body: Body::Vouch(ready), manifest: None }).is_ok() && all
        };
        self.writing.owes_vouch = !owed.is_empty() && !is_written;
    }

    /// Another branch of our own chain exists.
    pub(super) fn stop_writing(&mut self, id: EntryId) {
        if self.writing.forked.is_some() {
            return;
        }
        self.writing.forked = Some(id);
        self.warn(Warning::OwnChainForked(id));
        self.refuse_drafts(&Refusal::Forked(id));
    }

    fn refuse_drafts(&mut self, refusal: &Refusal) {
        for draft in std::mem::take(&mut self.writing.drafts) {
            if let Some(command) = draft.command {
                self.keeping.handle_refused(command);
                self.outputs.push_back(Output::Reply(command, Err(refusal.clone())));
            }
        }
    }

    /// Asks for everything that changed to be made durable.
    pub(super) fn flush_persist(&mut self) {
        let Some((sequence, records)) = self.log.take_batch() else { return };
        let own = self.log.length_of(self.device_id());
        let written = std::mem::take(&mut self.writing.written);
        self.writing.batches.push_back((sequence, written, own));
        self.outputs.push_back(Output::Persist { sequence, records });
    }

    pub(super) fn handle_persisted(&mut self, sequence: u64) {
        let was_behind = self.log.is_disk_behind();
        self.log.handle_written(sequence);
        if was_behind {
            self.exchange.ask(self.now, &self.log);
        }
        let mut durable = Vec::new();
        while self.writing.batches.front().is_some_and(|(first, _, _)| *first <= sequence) {
            let Some((_, written, own)) = self.writing.batches.pop_front() else { break };
            self.log.set_durable(own);
            for Written { entry, command } in written {
                self.tell_entry(&entry);
                if let Some(command) = command {
                    self.outputs.push_back(Output::Reply(command, Ok(Reply::Appended(entry.id))));
                }
                durable.push(entry);
            }
        }
        if !durable.is_empty() {
            let targets = self.push_targets();
            self.exchange.push(&targets, &durable);
        }
    }

    /// Links on which a new entry goes out at once. A busy one gets it by comparison, once it has caught up.
    pub(super) fn push_targets(&mut self) -> Vec<DeviceId> {
        let mut idle = Vec::new();
        for (device, link) in self.links.iter_mut().filter(|(_, link)| link.is_up()) {
            let Some(channel) = &mut link.control else { continue };
            channel.owes_entries |= channel.unsent_bytes >= CONTROL_BUSY_BYTES;
            if !channel.owes_entries {
                idle.push(*device);
            }
        }
        idle
    }
}
