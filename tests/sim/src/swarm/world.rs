//! A pool in which several devices download one offer, with model disks and the checks on what they read and write.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_peer_core::transfer::{GROUP_BYTES, ItemProgress, group_count};
use rockpool_peer_core::{
    Command, CommandId, DownloadJournal, EntryId, Event, FileCommand, Input, Manifest, Output, Reply, StoreFailure,
    StoreRange, Time, Warning, verify_piece,
};
use rockpool_proto::limits::RELAY_CACHE_BYTES_MAX;

use crate::downloads::conditions::{Conditions, Conduct};
use crate::downloads::content::Content;
use crate::downloads::network::Network;
use crate::trace::{Trace, mark};
use crate::world::Failure;

/// The device that makes the offer.
pub(super) const AUTHOR: usize = 0;
/// The time that a read, a write or a worker's job takes.
const DISK_US: u64 = 1_000;
/// The time in which a pool links and an offer reaches every device.
const SETTLE_US: u64 = 5_000_000;

pub(super) struct World<'a> {
    pub(super) network: Network,
    pub(super) trace: Trace,
    pub(super) devices: Vec<Device>,
    content: &'a Content,
    offer: Option<EntryId>,
}

/// What a device has of the offer.
#[derive(Clone, Debug, Default)]
pub(super) struct Device {
    /// Whether its user has asked for the offer.
    pub(super) is_wanted: bool,
    /// When it got the whole content.
    pub(super) complete_at: Option<Time>,
    /// The chunk groups on its disk, by file.
    written: BTreeSet<(u32, u64)>,
    journal: Option<DownloadJournal>,
    /// Whether it has ever sent wrong bytes.
    has_cheated: bool,
}

impl<'a> World<'a> {
    /// Starts all devices, and lets the author offer the content. The devices in `seeders` have a copy already.
    pub(super) fn new(
        network: Network,
        content: &'a Content,
        seeders: impl IntoIterator<Item = usize>,
        print: bool,
    ) -> Result<World<'a>, Failure> {
        let devices = vec![Device::default(); network.conditions.devices];
        let mut world = World { network, trace: Trace::new(print), devices, content, offer: None };
        seeders.into_iter().for_each(|seeder| world.devices[seeder].complete_at = Some(Time(0)));
        for device in 0..world.devices.len() {
            world.start(device);
        }
        world.run_for(SETTLE_US, |_| false)?;
        world.devices[AUTHOR].complete_at = Some(Time(0));
        let offer = Command::Offer { manifest: Manifest::clone(&content.manifest), name: "files".into() };
        world.network.input(AUTHOR, Input::Command(CommandId(0), offer));
        world.run_for(SETTLE_US, |_| false)?;
        Ok(world)
    }

    pub(super) fn conditions(&self) -> &Conditions {
        &self.network.conditions
    }

    /// Starts a device, and resumes its download.
    pub(super) fn start(&mut self, device: usize) {
        let manifest = self.devices[device].complete_at.map(|_| self.content.manifest.clone());
        match self.offer.filter(|_| device == AUTHOR) {
            Some(offer) => self.network.start(device, Vec::from_iter(manifest.map(|it| (offer, it))), Vec::new()),
            None => self.network.start(device, Vec::new(), Vec::from_iter(manifest)),
        }
        if self.devices[device].is_wanted {
            self.get(device);
        }
    }

    /// Kills a device. What its last journal does not list is lost.
    pub(super) fn crash(&mut self, device: usize) {
        self.trace.count_coverage(mark::DEVICE_KILLED);
        self.network.crash(device);
        let Device { written, journal, .. } = &mut self.devices[device];
        written.retain(|(file, group)| match journal.as_ref().and_then(|journal| journal.items.get(file)) {
            Some(ItemProgress::Partial(stored)) => stored.contains(*group),
            progress => progress.is_some(),
        });
    }

    pub(super) fn get(&mut self, device: usize) {
        let this = &mut self.devices[device];
        this.is_wanted = true;
        if let Some(offer) = self.offer.filter(|_| this.complete_at.is_none()) {
            let get = Command::Get { offer, journal: this.journal.clone() };
            self.network.input(device, Input::Command(CommandId(1), get));
        }
    }

    pub(super) fn knows_offer(&self, device: usize) -> bool {
        self.network.peer(device).is_some_and(|peer| !peer.offers().is_empty())
    }

    pub(super) fn set_conduct(&mut self, device: usize, conduct: Conduct) {
        self.devices[device].has_cheated |= conduct == Conduct::Cheats;
        self.network.set_conduct(device, conduct);
    }

    /// Returns the running devices that want the offer and do not have it.
    pub(super) fn unfinished(&self) -> impl Iterator<Item = usize> {
        let lacks = |device: &usize| self.devices[*device].is_wanted && self.devices[*device].complete_at.is_none();
        (0..self.devices.len()).filter(lacks).filter(|device| self.network.peer(*device).is_some())
    }

    /// Returns the devices that a whole copy can reach over the present links of honest devices, each with the number of
    /// links on the way.
    pub(super) fn within_reach(&self) -> BTreeMap<usize, usize> {
        let is_fair = |device: usize| matches!(self.network.conduct(device), Conduct::Honest | Conduct::Old);
        let is_old = |device: usize| self.network.conduct(device) == Conduct::Old;
        let running = (0..self.devices.len()).filter(|device| self.network.peer(*device).is_some() && is_fair(*device));
        let mut reached: BTreeMap<_, _> =
            running.filter(|it| self.devices[*it].complete_at.is_some()).map(|it| (it, 0)).collect();
        for distance in 0..self.devices.len() {
            for from in Vec::from_iter(reached.iter().filter(|(_, at)| **at == distance).map(|(device, _)| *device)) {
                // An old device neither asks for relays nor is one.
                let may_pass = |to: &usize| is_fair(*to) && (distance == 0 || !(is_old(from) || is_old(*to)));
                for to in self.network.linked_to(from).filter(may_pass) {
                    reached.entry(to).or_insert(distance + 1);
                }
            }
        }
        reached
    }

    /// Runs for a duration, or until `is_done` holds.
    pub(super) fn run_for(&mut self, duration_us: u64, is_done: impl Fn(&World<'_>) -> bool) -> Result<(), Failure> {
        let end = self.network.now.plus_us(duration_us);
        loop {
            self.drain()?;
            if is_done(self) {
                return Ok(());
            }
            let next = self.network.next_time().filter(|at| *at <= end);
            self.network.now = self.network.now.max(next.unwrap_or(end));
            match next {
                Some(_) => self.network.step(),
                None => return Ok(()),
            }
        }
    }

    fn drain(&mut self) -> Result<(), Failure> {
        while let Some((device, job)) = self.network.poll_range_job() {
            self.trace.count_coverage(if job.download().is_some() { mark::PARTIAL_SEEDED } else { mark::RELAYED });
            let (mut unwritten, written) = (None, &self.devices[device].written);
            let input = job.run(|file, offset, buffer| {
                let first = offset / GROUP_BYTES as u64;
                let mut groups = (first..first + group_count(buffer.len() as u64)).map(|group| (file, group));
                unwritten = unwritten.or(groups.find(|group| !written.contains(group)));
                buffer.copy_from_slice(&self.content.bytes(file)[offset as usize..][..buffer.len()]);
                Ok(())
            });
            let cached = self.network.peer(device).map_or(0, |peer| peer.relay_cache_bytes());
            match input {
                _ if unwritten.is_some() => {
                    return Err(format!("device {device} serves {unwritten:?}, which it lacks"));
                }
                _ if cached > RELAY_CACHE_BYTES_MAX => return Err(format!("relay {device} holds {cached} bytes")),
                Input::RangeRead(_, Err(error)) => return Err(format!("a job of device {device} failed: {error}")),
                input => self.network.schedule(DISK_US, device, input),
            }
        }
        while let Some((device, output)) = self.network.poll_output() {
            match output {
                Output::Files(command) => self.execute(device, command)?,
                Output::Reply(_, Ok(Reply::Appended(offer))) => self.offer = Some(offer),
                Output::Reply(_, Err(refusal)) => return Err(format!("device {device} refused a command: {refusal}")),
                Output::Event(event) => self.check_event(device, event)?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks that no download fails, and that only cheaters are blamed.
    fn check_event(&mut self, device: usize, event: Event) -> Result<(), Failure> {
        let blamed = match &event {
            Event::DownloadFailed { reason, .. } => {
                return Err(format!("the download of device {device} failed: {reason}"));
            }
            Event::Reported { device, .. } | Event::Warning(Warning::WrongBytes { device, .. }) => *device,
            _ => return Ok(()),
        };
        let blamed = self.network.index_of(blamed);
        self.trace.append_line(self.network.now, device, format_args!("blames {blamed}"));
        self.trace.count_coverage(mark::CHEATER_NAMED);
        match self.devices[blamed].has_cheated {
            true => Ok(()),
            false => Err(format!("device {device} blames device {blamed}, which never cheated: {event:?}")),
        }
    }

    fn execute(&mut self, device: usize, command: FileCommand) -> Result<(), Failure> {
        let input = match command {
            FileCommand::Read(..) if self.devices[device].complete_at.is_none() => {
                return Err(format!("device {device} reads a whole copy that it lacks"));
            }
            FileCommand::Read(ticket, range) => Input::RangeRead(ticket, self.content.read(&range)),
            FileCommand::Prepare { download, .. } => Input::DownloadPrepared(download, Ok(())),
            FileCommand::Store(ticket, range) => Input::RangeStored(ticket, self.store(device, &range)?),
            FileCommand::Finish { download, items } => {
                items.iter().try_for_each(|item| self.check_whole(device, *item))?;
                Input::FilesFinished { download, items, result: Ok(()) }
            }
            FileCommand::Checkpoint(_, journal) => {
                self.devices[device].journal = Some(journal);
                return Ok(());
            }
            FileCommand::Complete(_) => {
                self.content.sizes().try_for_each(|(file, _)| self.check_whole(device, file))?;
                self.devices[device].complete_at = Some(self.network.now);
                self.trace.append_line(self.network.now, device, format_args!("has the whole content"));
                self.trace.count_coverage(mark::DOWNLOADED);
                return Ok(());
            }
            FileCommand::Discard(_) => return Err(format!("device {device} discards its download")),
        };
        self.network.schedule(DISK_US, device, input);
        Ok(())
    }

    fn store(&mut self, device: usize, range: &StoreRange) -> Result<Result<(), StoreFailure>, Failure> {
        let size = |file| self.content.bytes(file).len() as u64;
        if let Err(wrong) = range.pieces.iter().try_for_each(|piece| verify_piece(piece, size(piece.file))) {
            return Ok(Err(wrong));
        }
        for piece in &range.pieces {
            let (file, groups) = (piece.file, piece.range);
            self.trace.append_line(self.network.now, device, format_args!("stores {groups:?} of file {file}"));
            let expected = self.content.bytes(file).chunks(GROUP_BYTES).skip(groups.first as usize);
            if !piece.data.iter().flat_map(|data| data.chunks(GROUP_BYTES)).eq(expected.take(groups.count as usize)) {
                return Err(format!("device {device} stores wrong bytes in {groups:?} of file {file}"));
            }
            if !(groups.first..groups.end()).all(|group| self.devices[device].written.insert((file, group))) {
                return Err(format!("device {device} stores {groups:?} of file {file} twice"));
            }
        }
        Ok(Ok(()))
    }

    fn check_whole(&self, device: usize, file: u32) -> Result<(), Failure> {
        let groups = self.content.bytes(file).len().div_ceil(GROUP_BYTES);
        match self.devices[device].written.range((file, 0)..(file + 1, 0)).count() == groups {
            true => Ok(()),
            false => Err(format!("device {device} finishes file {file} without all of its bytes")),
        }
    }
}
