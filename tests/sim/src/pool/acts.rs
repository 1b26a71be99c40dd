//! What people do in a pool's run: talk, offer and download, come and go, and are removed.

use super::checks::MARKER;
use super::streams::Up;
use super::tables::Statement;
use super::world::{Later, Order, World};
use crate::plan::Fault;
use crate::trace::mark;
use crate::world::Failure;
use rockpool_directory::room::Ending;
use rockpool_peer_core::{Command, CommandId, EntryId, Input, Kind, StoredEntry};
use std::sync::Arc;

/// Accounts sign up from then on.
const SIGN_UP_US: u64 = 600_000;
/// How long before the end of all faults an owner may be cut off: others have time to miss it.
const CUT_OFF_US: u64 = 9_000_000;
/// The longest pause between two acts.
const PAUSE_US_MAX: u64 = 400_000;
/// A device's program dies so soon after something was said that it may not be written yet.
const DIES_WITHIN_US: u64 = 40_000;
/// How often somebody looks whether a download has to be begun again.
const GET_AGAIN_US: u64 = 3_000_000;
/// The longest file.
const FILE_BYTES_MAX: u64 = 150_000;

impl World {
    /// Has accounts sign up and devices come.
    pub(super) fn begin_acting(&mut self) {
        if self.has_ledgers {
            self.found_pools(SIGN_UP_US);
        }
        for device in 0..self.people.count() {
            let account = self.people.person(device).account;
            if !self.has_ledgers {
                for pool in 0..self.pools {
                    self.order(SIGN_UP_US, Statement::Join { pool, account });
                }
            }
            self.devices[device].pool = self.acts.below(self.pools);
        }
        self.after(SIGN_UP_US + 200_000, Later::Act);
        if self.acts.permille(500) {
            self.after(self.cluster.plan.safety_phase_us - CUT_OFF_US, Later::CutOff);
        }
    }

    pub(super) fn cut_off(&mut self) -> Result<(), Failure> {
        let owners = self.owners_with_guests();
        match self.draw.pick(&owners).copied() {
            Some(node) => self.cluster.fault(Fault::Partition { side: vec![node], for_us: CUT_OFF_US }),
            None => Ok(()),
        }
    }

    pub(super) fn order(&mut self, delay_us: u64, statement: Statement) {
        self.orders.push(Order { statement, done: false });
        self.after(delay_us, Later::Order(self.orders.len() - 1));
    }

    /// Whether a device is out of a pool, or is about to be.
    pub(super) fn is_removed(&self, pool: u64, device: usize) -> bool {
        let account = self.people.person(device).account;
        self.chronicle(pool).out.contains_key(&device)
            || self.orders.iter().any(|order| match order.statement {
                Statement::Remove { pool: from, account: whom } => (from, whom) == (pool, account),
                Statement::Revoke { pool: from, device: which } => (from, which) == (pool, device),
                _ => false,
            })
    }

    pub(super) fn act(&mut self) -> Result<(), Failure> {
        if self.cluster.healed {
            self.after(GET_AGAIN_US, Later::Act);
            self.come_back()?;
            return (0..self.people.count()).try_for_each(|device| self.get_what_is_wanted(device));
        }
        let pause = self.acts.below(PAUSE_US_MAX);
        self.after(pause, Later::Act);
        let device = self.acts.below(self.people.count() as u64) as usize;
        if self.devices[device].peer.is_none() {
            // It comes (back) some time.
            return if self.acts.permille(400) { self.start_device(device) } else { Ok(()) };
        }
        match self.acts.below(if self.has_ledgers { 54 } else { 40 }) {
            0..=20 => self.say(device),
            21 | 22 => self.offer(device),
            23..=25 => self.want(device),
            26 | 27 => {
                // Often in the middle of something.
                let life = self.devices[device].life;
                let delay = self.acts.below(DIES_WITHIN_US);
                self.after(delay, Later::Die(device, life));
                if self.acts.permille(500) { self.say(device) } else { Ok(()) }
            }
            28 if self.pools > 1 => {
                let pool = (self.devices[device].pool + 1) % self.pools;
                self.move_device(device, pool)
            }
            30 | 31 => {
                let other = self.acts.below(self.people.count() as u64) as usize;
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
                let ending = if self.acts.permille(500) { Ending::Closed } else { Ending::Broken };
                self.hang_up(device, ending)
            }
            36 => match self.pick_message(device) {
                Some(entry) => self.command(device, Command::Retract(entry.id)),
                None => Ok(()),
            },
            38 if self.has_ledgers => {
                if self.acts.permille(600) {
                    self.put_out(device)
                } else {
                    Ok(())
                }
            }
            40 => self.propose(device),
            41 | 42 => self.vote(device),
            43..=45 => self.whisper(device),
            46 | 47 => self.replay(device),
            37 | 48..=50 => self.amend(device),
            51 | 52 => self.save(device),
            53 => self.announce(device),
            38 => {
                self.remove(device);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    pub(super) fn say(&mut self, device: usize) -> Result<(), Failure> {
        self.command(device, Command::Say(self.new_words().into()))
    }

    /// What nobody has said yet.
    pub(super) fn new_words(&self) -> String {
        format!("{MARKER}{}", self.checks.said.len())
    }

    /// One of the last messages to the pool that a device has.
    pub(super) fn pick_message(&mut self, device: usize) -> Option<Arc<StoredEntry>> {
        let log = self.devices[device].shows()?.log();
        let last: Vec<EntryId> = log.before(None).filter(|id| log.kind(*id) == Some(Kind::Text)).take(3).collect();
        log.entry(*self.acts.pick(&last)?)
    }

    pub(super) fn offer(&mut self, device: usize) -> Result<(), Failure> {
        let mut content = vec![0; self.acts.between(1, FILE_BYTES_MAX) as usize];
        blake3::Hasher::new().update(&self.acts.next_u64().to_be_bytes()).finalize_xof().fill(&mut content);
        let manifest = self.devices[device].files.add(content).map_err(|error| error.to_string())?;
        self.last_command += 1;
        let command = CommandId(self.last_command);
        self.offering.insert(command, manifest.root());
        self.device_input(device, Input::Command(command, Command::Offer { manifest, name: "file".into() }))
    }

    /// Somebody wants a file that another one offers.
    fn want(&mut self, device: usize) -> Result<(), Failure> {
        let own = self.people.person(device).id;
        let Some(peer) = self.devices[device].shows() else { return Ok(()) };
        let offers: Vec<EntryId> = peer.offers().into_iter().map(|(id, _)| id).filter(|id| id.device != own).collect();
        let Some(offer) = self.acts.pick(&offers).copied() else { return Ok(()) };
        let pool = self.devices[device].pool;
        self.devices[device].shelves.entry(pool).or_default().wants.insert(offer);
        self.get_what_is_wanted(device)
    }

    /// Begins the downloads that are neither complete nor under way, or goes on with them.
    fn get_what_is_wanted(&mut self, device: usize) -> Result<(), Failure> {
        for offer in self.lacks(device) {
            let it = &self.devices[device];
            let root = it.shows().and_then(|peer| peer.log().offer(offer)).map(|offer| offer.manifest_root);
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

    /// Which offers a device wants that hold, and are not complete there.
    pub(super) fn lacks(&self, device: usize) -> Vec<EntryId> {
        let it = &self.devices[device];
        let (Some(peer), Some(shelf)) = (it.shows(), it.shelves.get(&it.pool)) else { return Vec::new() };
        let offers = peer.offers().into_iter().filter(|(id, _)| shelf.wants.contains(id));
        let lacking = offers.filter(|(_, offer)| it.files.manifest(offer.manifest_root).is_none());
        lacking.map(|(id, _)| id).collect()
    }

    /// An account is removed from the pool, as long as others remain.
    fn remove(&mut self, device: usize) {
        let (pool, account) = (self.devices[device].pool, self.people.person(device).account);
        if account == 0 || self.orders.iter().any(|order| matches!(order.statement, Statement::Remove { .. })) {
            return;
        }
        self.cluster.trace.mark(mark::MEMBER_REMOVED);
        self.order(0, Statement::Remove { pool, account });
    }

    /// No more faults: whoever is left comes back and stays.
    pub(super) fn heal(&mut self) -> Result<(), Failure> {
        self.cluster.heal()?;
        self.follow_lives();
        self.resume()?;
        self.links.heal();
        self.signal_loss_permille = 0;
        let count = self.people.count();
        if count > 2 && self.acts.permille(300) {
            // Somebody does not come back. What others have of it stays.
            let device = self.acts.between(1, count as u64 - 1) as usize;
            self.kill_device(device, true);
            self.devices[device].lost = true;
            self.cluster.trace.mark(mark::DEVICE_LOST);
        }
        self.come_back()
    }

    fn come_back(&mut self) -> Result<(), Failure> {
        // A device that gets into no pool any more would never end the stream that it left behind in another.
        let ghosts = self.streams.iter().filter(|(stream, it)| {
            let device = &self.devices[it.device];
            device.stream != Some(**stream) && (device.lost || self.is_removed(device.pool, it.device))
        });
        for stream in ghosts.map(|(stream, _)| *stream).collect::<Vec<_>>() {
            self.send_up(stream, Up::Close(Ending::Closed));
        }
        (0..self.people.count()).try_for_each(|device| self.start_device(device))
    }
}
