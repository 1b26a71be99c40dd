//! The event loop of a download run, with the user's requests and the faults.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use rockpool_base::Rng;
use rockpool_peer_core::downloads::{Destination, ManagerInput, Offer, RecordState, Request, RequestId};
use rockpool_peer_core::{Command, CommandId, EntryId, FileCommand, Input, Manifest, Output, Reply, Root, Time};

use super::checks::{Checker, check_durable};
use super::content::{CONTENTS, Content};
use super::disk::{Disk, place_of};
use super::driver::{DOWNLOADER, Driver, Environment, open_offers};
use super::network::{DEVICES, Network};
use crate::trace::{Trace, mark};
use crate::world::Failure;

const FOLDERS: [&str; 2] = ["/downloads", "/elsewhere"];

pub(super) struct World {
    pub(super) env: Environment,
    /// The downloader's process, unless it has crashed.
    driver: Option<Driver>,
    rng: Rng,
    /// The scheduled requests and faults, by time and sequence number.
    events: BTreeMap<(Time, u64), Event>,
    sequence: u64,
    /// The probabilities that a disk action is followed at once by a crash, and that it is followed at once by a user
    /// request or a withdrawn offer.
    crash_permille: u64,
    race_permille: u64,
    /// The content that each seeder has offered, by the log entry of the offer.
    offers: [Vec<(EntryId, Arc<Manifest>)>; DEVICES],
    /// The content of each offer command that a seeder has issued and that has no reply yet.
    offering: BTreeMap<CommandId, Root>,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    /// The user makes a random request about some content.
    Request(Root),
    Crash(usize),
    Start(usize),
    /// A seeder offers some content.
    Offer(Root),
    /// All seeders withdraw their offers of some content.
    Withdraw(Root),
    DiskFull(bool),
}

impl World {
    /// Draws the conditions of a run and its schedule, up to `duration_us`.
    pub(super) fn new(seed: u64, duration_us: u64, print: bool) -> World {
        let mut rng = Rng::new(seed, "downloads");
        let mut one_of = |values: [u64; 3]| values[rng.below(3) as usize];
        let env = Environment {
            network: Network::new(seed),
            disk: Disk::default(),
            checker: Checker::default(),
            trace: Trace::new(print),
            rng: Rng::new(seed, "disk"),
            disk_delay_us: one_of([2_000, 30_000, 300_000]),
            disk_error_permille: one_of([0, 15, 80]),
            is_disk_full: false,
            answered: 0,
        };
        let (crash_permille, race_permille) = (one_of([0, 8, 30]), one_of([20, 100, 250]));
        let (events, offers, offering) = Default::default();
        let mut world =
            World { env, driver: None, rng, events, sequence: 0, crash_permille, race_permille, offers, offering };
        world.plan(duration_us);
        world
    }

    fn plan(&mut self, duration_us: u64) {
        (0..DEVICES).for_each(|device| self.schedule(0, Event::Start(device)));
        for content in CONTENTS.iter() {
            self.schedule(500_000, Event::Offer(content.root()));
            for (position, _) in content.sizes() {
                if self.rng.permille(150) {
                    let place = (PathBuf::from(FOLDERS[self.rng.below(2) as usize]), content.root());
                    self.env.disk.add_complete(place.clone(), position);
                    self.env.checker.users_files.push((place, position));
                }
            }
        }
        for _ in 0..self.rng.between(20, 70) {
            let (at_us, seeder) = (self.rng.between(1_000_000, duration_us), self.rng.between(1, 2) as usize);
            // Prefer the larger offers, whose downloads have the most intermediate states for a request or fault to
            // hit.
            let root = CONTENTS[self.rng.below(4).min(self.rng.below(4)) as usize].root();
            let event = match self.rng.below(100) {
                0..6 => Event::Crash(DOWNLOADER),
                6..12 => Event::Crash(seeder),
                12..15 => Event::Withdraw(root),
                15..19 => Event::Offer(root),
                19..22 => Event::DiskFull(true),
                _ => Event::Request(root),
            };
            self.schedule(at_us, event);
        }
    }

    fn schedule(&mut self, after_us: u64, event: Event) {
        self.sequence += 1;
        self.events.insert((self.env.network.now.plus_us(after_us), self.sequence), event);
    }

    /// Runs for a duration, or until `is_done` holds.
    pub(super) fn run_for(&mut self, duration_us: u64, is_done: impl Fn(&World) -> bool) -> Result<(), Failure> {
        let end = self.env.network.now.plus_us(duration_us);
        self.drain()?;
        while !is_done(self) {
            let (event, disk) =
                (self.events.keys().next().map(|(at, _)| *at), self.driver.as_ref().and_then(Driver::next_time));
            let next = [event, disk, self.env.network.next_time()].into_iter().flatten().min().filter(|at| *at <= end);
            self.env.network.now = self.env.network.now.max(next.unwrap_or(end));
            match next {
                None => break,
                Some(_) if next == event => {
                    let (_, event) = self.events.pop_first().expect("an event is due");
                    self.handle_event(event)?;
                }
                Some(_) if next == disk => self.step_disk()?,
                Some(_) => self.env.network.step(),
            }
            self.drain()?;
        }
        Ok(())
    }

    /// Runs a disk action, and sometimes aims a crash, a request or a withdrawal at the moment after it.
    fn step_disk(&mut self) -> Result<(), Failure> {
        let root = self.driver.as_mut().expect("only a running process has disk actions").step(&mut self.env)?;
        let after_us = self.rng.below(2_000);
        if self.rng.permille(self.crash_permille) {
            self.schedule(after_us, Event::Crash(DOWNLOADER));
        } else if self.rng.permille(self.race_permille) {
            let event = if self.rng.permille(60) { Event::Withdraw(root) } else { Event::Request(root) };
            self.schedule(after_us, event);
        }
        Ok(())
    }

    /// Passes outputs between the peers and the download manager until none is left.
    fn drain(&mut self) -> Result<(), Failure> {
        loop {
            self.driver.as_mut().map_or(Ok(()), |driver| driver.drain(&mut self.env))?;
            // Only one device downloads, so the jobs are those of relays, which read no file.
            while let Some((device, job)) = self.env.network.poll_range_job() {
                self.env.network.schedule(1_000, device, job.run(|_, _, _| Err("no other device downloads".into())));
            }
            match self.env.network.poll_output() {
                None => return Ok(()),
                Some((device, Output::Files(FileCommand::Read(ticket, range)))) => {
                    let read = Content::of(range.manifest_root).read(&range);
                    self.env.network.schedule(1_000, device, Input::RangeRead(ticket, read));
                }
                Some((DOWNLOADER, output)) => {
                    self.driver.as_mut().expect("a running peer has a driver").handle_peer_output(&self.env, output)
                }
                Some((device, Output::Reply(id, Ok(Reply::Appended(entry))))) => {
                    let manifest = self.offering.remove(&id).map(|root| Content::of(root).manifest.clone());
                    self.offers[device].extend(manifest.map(|manifest| (entry, manifest)));
                }
                Some(_) => {}
            }
        }
    }

    fn handle_event(&mut self, event: Event) -> Result<(), Failure> {
        self.env.trace.append_line(self.env.network.now, "plan", format_args!("{event:?}"));
        match event {
            Event::Request(root) => self.random_request(root)?,
            Event::Crash(device) if self.env.network.peer(device).is_some() => {
                self.crash(device);
                let after_us = self.rng.between(100_000, 3_000_000);
                self.schedule(after_us, Event::Start(device));
                if device == DOWNLOADER {
                    self.tamper();
                }
            }
            Event::Crash(_) => {}
            Event::Start(device) => self.start(device),
            Event::Offer(root) => {
                let seeder = self.rng.between(1, 2) as usize;
                let manifest = Manifest::clone(&Content::of(root).manifest);
                let id = self.command(seeder, Command::Offer { manifest, name: "files".into() });
                self.offering.insert(id, root);
            }
            Event::Withdraw(root) => {
                for (seeder, offers) in self.offers.clone().into_iter().enumerate() {
                    for (offer, _) in offers.into_iter().filter(|(_, manifest)| manifest.root() == root) {
                        self.command(seeder, Command::Withdraw(offer));
                    }
                }
                if self.rng.permille(700) {
                    let after_us = self.rng.between(100_000, 4_000_000);
                    self.schedule(after_us, Event::Offer(root));
                }
            }
            Event::DiskFull(is_full) => {
                self.env.is_disk_full = is_full;
                if is_full {
                    self.schedule(2_000_000, Event::DiskFull(false));
                }
            }
        }
        Ok(())
    }

    fn command(&mut self, seeder: usize, command: Command) -> CommandId {
        self.sequence += 1;
        let id = CommandId(self.sequence);
        self.env.network.input(seeder, Input::Command(id, command));
        id
    }

    fn start(&mut self, device: usize) {
        match device {
            _ if self.env.network.peer(device).is_some() => {}
            DOWNLOADER => self.driver = Some(Driver::start(&mut self.env)),
            seeder => self.env.network.start(seeder, self.offers[seeder].clone(), Vec::new()),
        }
    }

    fn crash(&mut self, device: usize) {
        self.env.trace.count_coverage(mark::DEVICE_KILLED);
        self.env.network.crash(device);
        if device == DOWNLOADER {
            self.driver = None;
            self.env.checker.handle_crash();
            if self.env.disk.crash(&mut self.env.rng) {
                self.env.trace.count_coverage(mark::WRITES_LOST);
            }
        }
    }

    /// Changes the disk as a user might while the program is down: deletes partial files, or unmounts a folder.
    fn tamper(&mut self) {
        let Environment { disk, checker, trace, .. } = &mut self.env;
        disk.unmounted.clear();
        for (root, record) in disk.records.clone() {
            if record.is_unfinished() && self.rng.permille(250) {
                disk.remove_partial(&place_of(root, &record));
                checker.shrunk.insert(root);
                trace.count_coverage(mark::PARTIAL_FILES_DELETED);
            } else if self.rng.permille(60) {
                disk.unmounted.insert(record.destination.folder);
            }
        }
    }

    fn random_request(&mut self, root: Root) -> Result<(), Failure> {
        let Some(driver) = &mut self.driver else { return Ok(()) };
        let offer = self.env.network.peer(DOWNLOADER).and_then(|peer| open_offers(peer).remove(&root));
        let prefix = root.to_string()[..8].to_owned();
        let request = match (self.rng.below(100), offer) {
            (0..42, Some(offer)) => {
                let folder = FOLDERS[usize::from(self.rng.permille(150))].into();
                Request::Get {
                    offer,
                    destination: Destination { folder, hidden: self.rng.permille(80), executable: false },
                }
            }
            (42..48, Some(offer)) => Request::Manifest { offer, local: None },
            (48..64, _) => Request::Cancel { prefix, discard: false },
            (64..71, _) => Request::Cancel { prefix, discard: true },
            (71..79, _) => Request::Delete(root),
            (79..83, _) => {
                let pending: Vec<RequestId> = self.env.checker.pending.keys().copied().collect();
                self.rng
                    .pick(&pending)
                    .into_iter()
                    .for_each(|id| driver.input(&self.env, ManagerInput::Abandoned(*id)));
                return Ok(());
            }
            _ => return self.check_listing(),
        };
        self.request(root, request);
        Ok(())
    }

    fn request(&mut self, root: Root, request: Request) {
        self.sequence += 1;
        let id = RequestId(self.sequence);
        self.env.trace.append_line(self.env.network.now, "user", format_args!("{id:?} {request:?}"));
        self.env.checker.handle_request(id, root, request.clone());
        let driver = self.driver.as_mut().expect("requests go to a running process");
        driver.input(&self.env, ManagerInput::Request(id, request));
    }

    /// Ends all faults and starts every device.
    pub(super) fn heal(&mut self) {
        self.events.clear();
        (self.crash_permille, self.race_permille, self.env.disk_error_permille) = (0, 0, 0);
        self.env.is_disk_full = false;
        self.env.disk.unmounted.clear();
        (0..DEVICES).for_each(|device| self.start(device));
    }

    /// Restarts the downloader, and returns the downloads that it must resume.
    pub(super) fn restart_downloader(&mut self) -> Vec<Root> {
        self.crash(DOWNLOADER);
        self.start(DOWNLOADER);
        let is_open = |root: &Root| self.env.disk.records.get(root).is_some_and(|it| it.state == RecordState::Open);
        self.open_offers().into_keys().filter(is_open).collect()
    }

    /// Requests all content that is still offered, each into the folder of its last download. Returns the contents'
    /// root hashes.
    pub(super) fn get_everything(&mut self) -> Vec<Root> {
        let offers = self.open_offers();
        for (root, offer) in offers.clone() {
            let folder = self.env.disk.records.get(&root).map_or(FOLDERS[0].into(), |it| it.destination.folder.clone());
            self.request(root, Request::Get { offer, destination: Destination { folder, ..Destination::default() } });
        }
        offers.into_keys().collect()
    }

    fn open_offers(&self) -> BTreeMap<Root, Offer> {
        self.env.network.peer(DOWNLOADER).map(open_offers).unwrap_or_default()
    }

    /// Returns whether every request is answered, and nothing is being downloaded or written.
    pub(super) fn is_quiet(&self) -> bool {
        let is_idle = |driver: &Driver| driver.next_time().is_none() && driver.manager.running().next().is_none();
        self.env.checker.pending.is_empty() && self.driver.as_ref().is_some_and(is_idle)
    }

    pub(super) fn describe_work(&self) -> String {
        let running: Vec<Root> = self.driver.iter().flat_map(|driver| driver.manager.running()).collect();
        format!("running {running:?}, unanswered {:?}", self.env.checker.pending)
    }

    pub(super) fn check_finished(&self, root: Root) -> Result<(), Failure> {
        let record = self.env.disk.records.get(&root).ok_or_else(|| format!("{root:?} has no record"))?;
        check_durable(&self.env.disk, root, record)
    }

    /// Checks the download list against the disk.
    pub(super) fn check_listing(&self) -> Result<(), Failure> {
        let (Some(driver), Some(peer)) = (&self.driver, self.env.network.peer(DOWNLOADER)) else { return Ok(()) };
        let rows = driver.manager.list(None, |root| peer.seeders_in_reach(root));
        let is_missing = |root: &&Root| driver.is_idle(**root) && rows.iter().all(|row| row.root != **root);
        if let Some(root) = self.env.disk.records.keys().find(is_missing) {
            return Err(format!("{root:?} is stored but not listed"));
        }
        rows.into_iter().try_for_each(|row| self.env.checker.check_row(&self.env.disk, row, driver.is_idle(row.root)))
    }
}
