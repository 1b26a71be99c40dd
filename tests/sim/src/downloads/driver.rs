//! The download manager's driver: connects it to the downloader's peer, and runs its actions on the model disk.

use std::collections::BTreeMap;

use rockpool_base::Rng;
use rockpool_peer_core::downloads::{
    DiskAction, DownloadManager, FileJob, ManagerInput, ManagerOutput, Offer, Outcome, Token,
};
use rockpool_peer_core::{CommandId, Event, Input, Output, Peer, Root, StoreFailure, Time};

use super::checks::{Checker, check_gone, label};
use super::disk::{Disk, Place, place_of};
use super::network::Network;
use crate::trace::{Trace, mark};
use crate::world::Failure;

/// The index of the device that downloads.
pub(super) const DOWNLOADER: usize = 0;

/// The state of the downloading device's process, all of which a crash loses.
pub(super) struct Driver {
    pub(super) manager: DownloadManager<String>,
    commands: BTreeMap<CommandId, Token>,
    last_command: u64,
    /// The folder of each download's open files.
    open_files: BTreeMap<Root, Place>,
    /// The folder in which each download's latest file job ran, as long as the download's record still points there.
    last_places: BTreeMap<Root, Place>,
    /// Disk actions and their results in flight, by time and sequence number.
    in_flight: BTreeMap<(Time, u64), (Root, InFlight)>,
    sequence: u64,
    /// When the last queued disk action will run, among those that run in order (all but writes).
    ordered_until: Time,
}

enum InFlight {
    /// A disk action, with the folder of the files that were open when it was issued.
    Action(DiskAction, Option<Place>),
    Result(ManagerInput<String>),
}

/// The parts of the world that outlive the downloader's process.
pub(super) struct Environment {
    pub(super) network: Network,
    pub(super) disk: Disk,
    pub(super) checker: Checker,
    pub(super) trace: Trace,
    pub(super) rng: Rng,
    /// The longest time that a disk action takes.
    pub(super) disk_delay_us: u64,
    /// The probability that a disk action fails.
    pub(super) disk_error_permille: u64,
    /// Whether the disk is full, so that every action that needs space fails.
    pub(super) is_disk_full: bool,
    pub(super) answered: usize,
}

/// Returns one open offer for each content that a peer knows of.
pub(super) fn open_offers(peer: &Peer) -> BTreeMap<Root, Offer> {
    peer.offers().into_iter().map(|(id, offer)| (offer.manifest_root, Offer::new(peer, id, offer))).collect()
}

impl Driver {
    /// Starts the downloader from its disk, and resumes the interrupted downloads.
    pub(super) fn start(env: &mut Environment) -> Driver {
        let seeds = env.disk.records.values().filter_map(|record| record.seedable().cloned()).collect();
        env.network.start(DOWNLOADER, Vec::new(), seeds);
        let (commands, open_files, last_places, in_flight) = Default::default();
        let manager = DownloadManager::new(env.disk.records.clone());
        let ordered_until = env.network.now;
        let mut driver = Driver {
            manager,
            commands,
            last_command: 0,
            open_files,
            last_places,
            in_flight,
            sequence: 0,
            ordered_until,
        };
        let mut offers = env.network.peer(DOWNLOADER).map(open_offers).unwrap_or_default();
        for offer in driver.manager.interrupted().filter_map(|root| offers.remove(&root)).collect::<Vec<_>>() {
            driver.input(env, ManagerInput::Resume(offer));
        }
        driver.offers_changed(env);
        driver
    }

    pub(super) fn input(&mut self, env: &Environment, input: ManagerInput<String>) {
        self.manager.handle_input(env.network.clock(), input);
    }

    fn offers_changed(&mut self, env: &Environment) {
        let offered = env.network.peer(DOWNLOADER).map(open_offers).unwrap_or_default();
        self.input(env, ManagerInput::OpenOffers(offered.into_keys().collect()));
    }

    pub(super) fn handle_peer_output(&mut self, env: &Environment, output: Output) {
        let input = match output {
            Output::Files(command) => ManagerInput::Files(command),
            Output::Reply(id, reply) => {
                let Some(token) = self.commands.remove(&id) else { return };
                ManagerInput::Done(token, reply.map(Outcome::from).map_err(|refusal| refusal.to_string()))
            }
            Output::Event(Event::DownloadProgress { download, done_bytes, .. }) => {
                ManagerInput::Progress { transfer: download, done_bytes }
            }
            Output::Event(Event::DownloadFailed { download, reason }) => ManagerInput::Failed(download, reason),
            Output::Event(Event::OfferWithdrawn(_)) => return self.offers_changed(env),
            _ => return,
        };
        self.input(env, input);
    }

    /// Carries out all of the manager's outputs.
    pub(super) fn drain(&mut self, env: &mut Environment) -> Result<(), Failure> {
        while let Some(output) = self.manager.poll_output() {
            match output {
                ManagerOutput::Command(token, command) => {
                    self.last_command += 1;
                    let id = CommandId(self.last_command);
                    self.commands.extend(token.map(|token| (id, token)));
                    env.network.input(DOWNLOADER, Input::Command(id, command));
                }
                ManagerOutput::Peer(input) => env.network.input(DOWNLOADER, input),
                ManagerOutput::Disk(action) => self.issue(env, action)?,
                ManagerOutput::Answer(id, answer) => {
                    let label = label(&answer);
                    env.trace.append_line(env.network.now, "user", format_args!("{id:?}: {label}"));
                    env.trace.count_coverage(label);
                    env.answered += 1;
                    env.checker.check_answer(&env.disk, |root| self.last_places.get(&root).cloned(), id, &answer)?;
                }
                ManagerOutput::Ended(_) => {}
            }
        }
        Ok(())
    }

    fn issue(&mut self, env: &mut Environment, action: DiskAction) -> Result<(), Failure> {
        let delay_us = env.rng.between(100, env.disk_delay_us);
        let root = match &action {
            DiskAction::Close(root) => return self.open_files.remove(root).map(drop).ok_or("nothing to close".into()),
            DiskAction::Write { root, .. } | DiskAction::Finish { root, .. } => *root,
            DiskAction::Save { token, .. } | DiskAction::Forget(token) | DiskAction::Files { token, .. } => token.root,
        };
        let at = if matches!(action, DiskAction::Write { .. }) {
            env.checker.check_write(root)?;
            // Writes run on other threads, so several later disk actions may overtake them.
            env.network.now.plus_us(delay_us * 4)
        } else {
            self.ordered_until = self.ordered_until.max(env.network.now).plus_us(delay_us);
            self.ordered_until
        };
        self.schedule(at, root, InFlight::Action(action, self.open_files.get(&root).cloned()));
        Ok(())
    }

    fn schedule(&mut self, at: Time, root: Root, in_flight: InFlight) {
        self.sequence += 1;
        self.in_flight.insert((at, self.sequence), (root, in_flight));
    }

    pub(super) fn next_time(&self) -> Option<Time> {
        self.in_flight.first_key_value().map(|((at, _), _)| *at)
    }

    /// Returns whether no disk action for `root` is in flight.
    pub(super) fn is_idle(&self, root: Root) -> bool {
        self.in_flight.values().all(|(about, _)| *about != root)
    }

    /// Runs the next disk action or delivers its result. Returns the content that it concerned.
    pub(super) fn step(&mut self, env: &mut Environment) -> Result<Root, Failure> {
        let (_, (root, in_flight)) = self.in_flight.pop_first().expect("a step is due");
        match in_flight {
            InFlight::Result(input) => self.input(env, input),
            InFlight::Action(action, open_files) => {
                if let Some(result) = self.execute(env, root, action, open_files)? {
                    let at = env.network.now.plus_us(env.rng.between(0, 2_000));
                    self.schedule(at, root, InFlight::Result(result));
                }
                env.checker.check_stored(&env.disk, root)?;
                env.checker.check_users_files(&env.disk)?;
            }
        }
        Ok(root)
    }

    fn execute(
        &mut self,
        env: &mut Environment,
        root: Root,
        action: DiskAction,
        open_files: Option<Place>,
    ) -> Result<Option<ManagerInput<String>>, Failure> {
        let open_files = || open_files.as_ref().ok_or_else(|| format!("the files of {root:?} are used while closed"));
        let (name, needs_space) = match &action {
            DiskAction::Write { .. } => ("Write".into(), true),
            DiskAction::Finish { items, .. } => (format!("Finish {items:?}"), false),
            DiskAction::Save { record, sync_files, .. } => {
                (format!("Save {:?}, sync {sync_files}", record.state), *sync_files)
            }
            DiskAction::Forget(_) => ("Forget".into(), false),
            DiskAction::Files { job, .. } => (format!("{job:?}"), matches!(job, FileJob::Place | FileJob::Allocate)),
            DiskAction::Close(_) => unreachable!("closing is not queued"),
        };
        let health = match () {
            () if env.is_disk_full && needs_space => Err("the disk is full"),
            () if env.rng.permille(env.disk_error_permille) => Err("an I/O error"),
            () => Ok(()),
        };
        env.trace.append_line(env.network.now, "disk", format_args!("{root:?} {name}: {health:?}"));
        if health.is_err() {
            env.trace.count_coverage(mark::DOWNLOAD_DISK_ERROR);
        }
        let health = health.map_err(String::from);
        Ok(Some(match action {
            DiskAction::Write { ticket, range, .. } => {
                if health.is_ok() {
                    env.disk.write(open_files()?, &range)?;
                }
                ManagerInput::Written(root, ticket, health.map_err(StoreFailure::Disk))
            }
            DiskAction::Finish { download, items, .. } => {
                if health.is_ok() {
                    env.disk.finish(open_files()?, &items)?;
                }
                env.network.schedule(500, DOWNLOADER, Input::FilesFinished { download, items, result: health });
                return Ok(None);
            }
            DiskAction::Save { token, record, sync_files } => {
                check_gone(&env.disk, root, &record)?;
                if self.last_places.get(&root).is_some_and(|place| *place != place_of(root, &record)) {
                    self.last_places.remove(&root);
                }
                if health.is_ok() {
                    if sync_files {
                        env.disk.sync(open_files()?);
                        env.trace.count_coverage(mark::CHECKPOINTED);
                    }
                    env.disk.records.insert(root, *record);
                }
                env.checker.handle_saved(root, health.is_ok());
                ManagerInput::Done(token, health.map(|()| Outcome::Done))
            }
            DiskAction::Forget(token) => {
                if health.is_ok() {
                    env.disk.records.remove(&root);
                }
                env.checker.handle_saved(root, health.is_ok());
                ManagerInput::Done(token, health.map(|()| Outcome::Done))
            }
            DiskAction::Files { token, job, record, .. } => {
                let is_write = |(about, it): &&(Root, InFlight)| {
                    *about == root && matches!(it, InFlight::Action(DiskAction::Write { .. }, _))
                };
                env.checker.check_job(
                    &env.disk,
                    root,
                    job,
                    &record,
                    self.in_flight.values().filter(is_write).count(),
                )?;
                let outcome = health.map(|()| env.disk.run_job(job, root, &record));
                let place = place_of(root, &record);
                match outcome {
                    Ok(Outcome::Audited(_)) => _ = self.open_files.insert(root, place.clone()),
                    Ok(Outcome::Allocated(_)) => _ = env.checker.shrunk.remove(&root),
                    _ => {}
                }
                // What an earlier download left in a folder belongs to this one only once a scan has found it.
                if job != FileJob::Place && (outcome.is_ok() || !matches!(job, FileJob::Audit { .. })) {
                    self.last_places.insert(root, place);
                }
                ManagerInput::Done(token, outcome)
            }
            DiskAction::Close(_) => unreachable!("closing is not queued"),
        }))
    }
}
