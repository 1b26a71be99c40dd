//! The user workload of a pool run: chatting, offering and downloading files, connecting, disconnecting and removing
//! members.

use super::checks::PLAINTEXT_MARKER;
use super::streams::ToCluster;
use super::tables::Statement;
use super::world::{OperatorRequest, PoolEvent, World};
use crate::plan::Fault;
use crate::trace::mark;
use crate::world::Failure;
use rockpool_directory::coordinator::DisconnectKind;
use rockpool_peer_core::{Command, CommandId, EntryId, Input, Kind, StoredEntry};
use std::sync::Arc;

/// The time at which accounts sign up.
const SIGN_UP_US: u64 = 600_000;
/// How long before the end of the fault phase a coordinator's node may be isolated. It is long enough for a failover.
const CUT_OFF_US: u64 = 9_000_000;
/// The maximum pause between two user actions.
const PAUSE_US_MAX: u64 = 400_000;
/// The maximum delay from sending a message to a device crash, short enough that the message may not be durable.
const CRASH_DELAY_US_MAX: u64 = 40_000;
/// The interval for restarting interrupted downloads.
const DOWNLOAD_RETRY_US: u64 = 3_000_000;
/// The maximum size of an offered file.
const FILE_BYTES_MAX: u64 = 150_000;

impl World {
    /// Schedules the sign-ups and starts the user workload.
    pub(super) fn start_workload(&mut self) {
        if self.has_ledgers {
            self.create_pools(SIGN_UP_US);
            self.plan_restores();
        }
        for device in 0..self.people.device_count() {
            let account = self.people.person(device).account;
            if !self.has_ledgers {
                for pool in 0..self.pools {
                    self.schedule_operator_request(SIGN_UP_US, Statement::Join { pool, account });
                }
            }
            self.devices[device].pool = self.user_rng.below(self.pools);
        }
        self.schedule_after(SIGN_UP_US + 200_000, PoolEvent::Act);
        if self.user_rng.permille(500) {
            self.schedule_after(self.cluster.plan.safety_phase_us - CUT_OFF_US, PoolEvent::CutOff);
        }
    }

    pub(super) fn partition_coordinator_node(&mut self) -> Result<(), Failure> {
        let owners = self.coordinator_nodes_with_local_devices();
        match self.rng.pick(&owners).copied() {
            Some(node) => self.cluster.inject_fault(Fault::Partition { side: vec![node], for_us: CUT_OFF_US }),
            None => Ok(()),
        }
    }

    pub(super) fn schedule_operator_request(&mut self, delay_us: u64, statement: Statement) {
        self.operator_requests.push(OperatorRequest { statement, done: false });
        self.schedule_after(delay_us, PoolEvent::OperatorRequest(self.operator_requests.len() - 1));
    }

    /// Returns whether a device has been removed from a pool, or its removal is pending.
    pub(super) fn is_removed(&self, pool: u64, device: usize) -> bool {
        let account = self.people.person(device).account;
        self.ledger_model(pool).out.contains_key(&device)
            || self.operator_requests.iter().any(|order| match order.statement {
                Statement::Remove { pool: from, account: recipient } => (from, recipient) == (pool, account),
                Statement::Revoke { pool: from, device: which } => (from, which) == (pool, device),
                _ => false,
            })
    }

    pub(super) fn perform_random_action(&mut self) -> Result<(), Failure> {
        if self.cluster.healed {
            self.schedule_after(DOWNLOAD_RETRY_US, PoolEvent::Act);
            self.restart_devices()?;
            return (0..self.people.device_count()).try_for_each(|device| self.resume_downloads(device));
        }
        let pause = self.user_rng.below(PAUSE_US_MAX);
        self.schedule_after(pause, PoolEvent::Act);
        let device = self.user_rng.below(self.people.device_count() as u64) as usize;
        if self.devices[device].peer.is_none() {
            // A stopped device starts with some probability.
            return if self.user_rng.permille(400) { self.start_device(device) } else { Ok(()) };
        }
        match self.user_rng.below(if self.has_ledgers { 54 } else { 40 }) {
            0..=20 => self.send_unique_message(device),
            21 | 22 => self.offer_random_file(device),
            23..=25 => self.request_download(device),
            26 | 27 => {
                // Crash the device, often while it is writing a message.
                let incarnation = self.devices[device].incarnation;
                let delay = self.user_rng.below(CRASH_DELAY_US_MAX);
                self.schedule_after(delay, PoolEvent::Die(device, incarnation));
                if self.user_rng.permille(500) { self.send_unique_message(device) } else { Ok(()) }
            }
            28 if self.pools > 1 => {
                let pool = (self.devices[device].pool + 1) % self.pools;
                self.move_device(device, pool)
            }
            29 => self.read_messages(device),
            39 => {
                self.issue_command(device, Command::Typing(true))?;
                self.read_messages(device)
            }
            30 | 31 => {
                let other = self.user_rng.below(self.people.device_count() as u64) as usize;
                if other != device {
                    self.cut_link(device, other);
                }
                Ok(())
            }
            32 | 33 => {
                self.links.heal();
                Ok(())
            }
            34 => self.device_input(device, Input::NetworkChanged),
            35 => {
                let ending = if self.user_rng.permille(500) { DisconnectKind::Closed } else { DisconnectKind::Broken };
                self.close_stream_from_device(device, ending)
            }
            36 => match self.pick_message(device) {
                Some(entry) => self.issue_command(device, Command::Retract(entry.id)),
                None => Ok(()),
            },
            38 if self.has_ledgers => {
                if self.user_rng.permille(600) {
                    self.remove_member(device)
                } else {
                    Ok(())
                }
            }
            40 => self.propose_random_motion(device),
            41 | 42 => self.cast_random_vote(device),
            43..=45 => self.send_random_whisper(device),
            46 | 47 => self.replay_whisper(device),
            37 | 48..=50 => self.edit_or_react(device),
            51 | 52 => self.save_random_message(device),
            53 => self.post_announcement(device),
            38 => {
                self.remove_account(device);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    pub(super) fn send_unique_message(&mut self, device: usize) -> Result<(), Failure> {
        self.issue_command(device, Command::Say(self.unique_text().into()))
    }

    /// Returns a unique message text.
    pub(super) fn unique_text(&self) -> String {
        format!("{PLAINTEXT_MARKER}{}", self.checks.commands.len())
    }

    /// Picks one of the last three pool-wide messages that a device has.
    pub(super) fn pick_message(&mut self, device: usize) -> Option<Arc<StoredEntry>> {
        let log = self.devices[device].real_peer()?.log();
        let last: Vec<EntryId> = log.before(None).filter(|id| log.kind(*id) == Some(Kind::Text)).take(3).collect();
        log.entry(*self.user_rng.pick(&last)?)
    }

    pub(super) fn offer_random_file(&mut self, device: usize) -> Result<(), Failure> {
        let mut content = vec![0; self.user_rng.between(1, FILE_BYTES_MAX) as usize];
        blake3::Hasher::new().update(&self.user_rng.next_u64().to_be_bytes()).finalize_xof().fill(&mut content);
        let manifest = self.devices[device].files.add_source_file(content).map_err(|error| error.to_string())?;
        self.last_command += 1;
        let command = CommandId(self.last_command);
        self.offering.insert(command, manifest.root());
        self.device_input(device, Input::Command(command, Command::Offer { manifest, name: "file".into() }))
    }

    /// Starts downloading a file that another device offers.
    fn request_download(&mut self, device: usize) -> Result<(), Failure> {
        let own = self.people.person(device).id;
        let Some(peer) = self.devices[device].real_peer() else { return Ok(()) };
        let offers: Vec<EntryId> = peer.offers().into_iter().map(|(id, _)| id).filter(|id| id.device != own).collect();
        let Some(offer) = self.user_rng.pick(&offers).copied() else { return Ok(()) };
        let pool = self.devices[device].pool;
        self.devices[device].pool_states.entry(pool).or_default().wants.insert(offer);
        self.resume_downloads(device)
    }

    /// Starts or resumes the requested downloads that are neither complete nor running.
    fn resume_downloads(&mut self, device: usize) -> Result<(), Failure> {
        for offer in self.incomplete_downloads(device) {
            let it = &self.devices[device];
            let root = it.real_peer().and_then(|peer| peer.log().offer(offer)).map(|offer| offer.manifest_root);
            if it.getting.values().any(|(got, _)| *got == offer) {
                continue;
            }
            let journal = root.and_then(|root| it.files.journal(root));
            self.last_command += 1;
            let command = CommandId(self.last_command);
            self.devices[device].getting.insert(command, (offer, None));
            self.device_input(device, Input::Command(command, Command::Get { offer, journal }))?;
        }
        Ok(())
    }

    /// Returns the open offers that a device has requested but not completely downloaded.
    pub(super) fn incomplete_downloads(&self, device: usize) -> Vec<EntryId> {
        let it = &self.devices[device];
        let (Some(peer), Some(pool_state)) = (it.real_peer(), it.pool_states.get(&it.pool)) else { return Vec::new() };
        let offers = peer.offers().into_iter().filter(|(id, _)| pool_state.wants.contains(id));
        let lacking = offers.filter(|(_, offer)| it.files.manifest(offer.manifest_root).is_none());
        lacking.map(|(id, _)| id).collect()
    }

    /// Removes the device's account from the pool. At most one is removed per run, and never account 0.
    fn remove_account(&mut self, device: usize) {
        let (pool, account) = (self.devices[device].pool, self.people.person(device).account);
        if account == 0
            || self.operator_requests.iter().any(|order| matches!(order.statement, Statement::Remove { .. }))
        {
            return;
        }
        self.cluster.trace.count_coverage(mark::MEMBER_REMOVED);
        self.schedule_operator_request(0, Statement::Remove { pool, account });
    }

    /// Ends the fault phase and restarts all remaining devices.
    pub(super) fn end_fault_phase(&mut self) -> Result<(), Failure> {
        self.cluster.heal()?;
        self.sync_processes();
        self.deliver_deferred_events()?;
        self.links.heal();
        self.signal_loss_permille = 0;
        let count = self.people.device_count();
        if count > 2 && self.user_rng.permille(300) {
            // One device never restarts. Those of its log entries that other devices hold must survive.
            let device = self.user_rng.between(1, count as u64 - 1) as usize;
            self.kill_device(device, true);
            self.devices[device].lost = true;
            self.cluster.trace.count_coverage(mark::DEVICE_LOST);
        }
        self.restart_devices()
    }

    fn restart_devices(&mut self) -> Result<(), Failure> {
        // Close the stale streams of lost or removed devices, since no new presence will ever fence them.
        let ghosts = self.streams.iter().filter(|(stream, it)| {
            let device = &self.devices[it.device];
            device.stream != Some(**stream) && (device.lost || self.is_removed(device.pool, it.device))
        });
        for stream in ghosts.map(|(stream, _)| *stream).collect::<Vec<_>>() {
            self.send_to_coordinator(stream, ToCluster::Close(DisconnectKind::Closed));
        }
        (0..self.people.device_count()).try_for_each(|device| self.start_device(device))
    }
}
