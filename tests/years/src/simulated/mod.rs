//! The shipped daemon on real folders, with a simulated cluster, network and clock. One thread runs all of it.

mod cluster;
mod keys;
mod mailbox;
mod network;
mod parcels;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::FutureExt;
use parking_lot::Mutex;
use rockpool_device::api::queries::{Answer, Query};
use rockpool_device::api::{ApiError, Reply, ReplyBody};
use rockpool_device::pool::{Call, Caller, Environment, caller};
use rockpool_peer::daemon::stepped::SteppedDaemon;
use rockpool_peer::home::HomeFolder;
use rockpool_peer::store::Store;
use rockpool_peer_core::Record;
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio::time::Instant;

use self::cluster::Cluster;
use self::keys::{Clock, Keys};
use self::network::{Arrival, Network};
use crate::world::{Change, DAY_MS, Device, Fault, World, folder_of};

/// Longer than any wait of a request that can succeed.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);
/// More turns than this within one wait mean that devices keep each other busy for ever.
const TURNS_MAX: usize = 200_000;

pub(crate) struct Simulated<'a> {
    runtime: &'a Runtime,
    root: PathBuf,
    keys: Keys,
    clock: Clock,
    cluster: Arc<Mutex<Cluster>>,
    network: Network,
    daemons: BTreeMap<Device, SteppedDaemon>,
    /// The daemons that have had input since their last step.
    due: BTreeSet<Device>,
    clocks_ahead_ms: BTreeMap<Device, Arc<AtomicI64>>,
    openings: usize,
    has_low_thresholds: bool,
}

impl Simulated<'_> {
    pub(crate) fn with<T>(root: &Path, seed: u64, play: impl FnOnce(&mut dyn World) -> Result<T>) -> Result<T> {
        let runtime = &tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
        let _context = runtime.enter();
        let (keys, clock) = (Keys(seed), Clock(Instant::now()));
        let (cluster, network) = (Arc::new(Mutex::new(Cluster::new(keys, clock))), Network::new(seed));
        let (daemons, due, clocks_ahead_ms) = Default::default();
        play(&mut Simulated {
            runtime,
            root: root.into(),
            keys,
            clock,
            cluster,
            network,
            daemons,
            due,
            clocks_ahead_ms,
            openings: 0,
            has_low_thresholds: false,
        })
    }

    fn home(&self, device: Device) -> PathBuf {
        folder_of(&self.root, device).join("home")
    }

    fn run(&mut self, time: Duration, mut is_done: impl FnMut() -> bool) -> Result<()> {
        let end = Instant::now() + time;
        for turn in 0.. {
            ensure!(turn < TURNS_MAX, "rule 5: the devices never come to rest");
            self.do_due_work();
            if is_done() || end <= Instant::now() {
                break;
            }
            let until = tokio::time::sleep_until(self.network.next_arrival().map_or(end, |at| at.min(end)));
            let waits =
                self.daemons.iter_mut().map(|(device, daemon)| daemon.wait().map(|()| Some(*device)).boxed_local());
            let woken =
                self.runtime.block_on(futures::future::select_all(waits.chain([until.map(|()| None).boxed_local()]))).0;
            self.due.extend(woken);
        }
        Ok(())
    }

    fn do_due_work(&mut self) {
        loop {
            while let Some((device, arrival)) = self.network.pop_due() {
                let Some(daemon) = self.daemons.get_mut(&device) else { continue };
                match arrival {
                    Arrival::Input(input) => daemon.pool().input(*input),
                    Arrival::Datagram(bytes) => daemon.pool().handle_lan_datagram(&bytes),
                }
                self.due.insert(device);
            }
            let Some(device) = self.due.pop_first() else { return };
            let open = Vec::from_iter(self.daemons.keys().copied());
            let Some(daemon) = self.daemons.get_mut(&device) else { continue };
            daemon
                .step()
                .into_iter()
                .for_each(|traffic| self.network.carry(device, traffic, &self.cluster.lock(), &open));
            if daemon.has_ended() {
                self.stop(device);
            }
        }
    }

    fn stop(&mut self, device: Device) {
        self.daemons.remove(&device).into_iter().for_each(|daemon| self.runtime.block_on(daemon.close()));
        self.network.disconnect(device);
        self.cluster.lock().disconnect(device);
    }
}

impl World for Simulated<'_> {
    fn change(&mut self, change: Change) -> Result<bool> {
        if !self.cluster.lock().change(change) {
            return Ok(false);
        }
        match change {
            Change::SignUp(person, new) | Change::AddDevice { person, new, .. } => {
                self.keys.write_home(&self.home(new), person, new)?
            }
            Change::Join { device: by, .. }
            | Change::Leave(by)
            | Change::Revoke { by, .. }
            | Change::Remove { by, .. } => {
                HomeFolder::open(Some(&self.home(by)))?.save_commits(self.keys.pool(), &self.cluster.lock().commits)?
            }
            _ => {}
        }
        Ok(true)
    }

    fn set_cluster(&mut self, is_up: bool) -> Result<()> {
        self.cluster.lock().set_up(is_up);
        Ok(())
    }

    fn inject(&mut self, device: Device, fault: Fault) -> bool {
        match (fault, self.daemons.get_mut(&device)) {
            (Fault::Clock { ahead_ms }, _) => {
                self.clocks_ahead_ms.entry(device).or_default().store(ahead_ms, Ordering::Relaxed)
            }
            (Fault::FullHome, Some(daemon)) => daemon.is_home_disk_full = true,
            (Fault::FullDownloads, Some(daemon)) => daemon.is_download_disk_full = true,
            (Fault::LowThresholds, _) => self.has_low_thresholds = true,
            (Fault::MailboxQuota(bytes), _) => self.cluster.lock().parcels.quota_bytes = Some(bytes),
            (Fault::DamagedParts, _) => self.cluster.lock().parcels.damage_parts(),
            (_, None) => return false,
        }
        true
    }

    fn open(&mut self, device: Device) -> Result<()> {
        let (clock, ahead_ms) = (self.clock, self.clocks_ahead_ms.entry(device).or_default().clone());
        let wall_clock = Arc::new(move || clock.now_ms().saturating_add_signed(ahead_ms.load(Ordering::Relaxed)));
        self.openings += 1;
        let environment = Environment { wall_clock, seed: self.keys.secret("opening", self.openings) };
        let (home, cluster) = (HomeFolder::open(Some(&self.home(device)))?, Cluster::connect(&self.cluster, device));
        let mut daemon = SteppedDaemon::open(home, self.keys.pool(), environment, cluster)?;
        if self.has_low_thresholds {
            daemon.pool().lower_thresholds();
        }
        self.daemons.insert(device, daemon);
        self.due.insert(device);
        Ok(())
    }

    fn is_open(&mut self, device: Device) -> bool {
        self.daemons.contains_key(&device)
    }

    fn close(&mut self, device: Device, crashes: bool) -> Result<()> {
        if !crashes {
            self.request(device, &json!({ "kind": "close" }))?;
            ensure!(!self.is_open(device), "rule 5: d{device} does not close");
        }
        self.stop(device);
        Ok(())
    }

    fn query(&mut self, device: Device, query: &Query) -> Result<Answer> {
        Ok(self.daemons.get_mut(&device).ok_or_else(|| anyhow::anyhow!("d{device} is closed"))?.query(query)?)
    }

    fn request(&mut self, device: Device, request: &Value) -> Result<Option<Result<Reply, ApiError>>> {
        let Some(daemon) = self.daemons.get_mut(&device) else { return Ok(None) };
        let ((sender, mut lines), mut answer) = (tokio::sync::mpsc::channel(caller::QUEUED_MAX), None);
        daemon.call(Call { request: serde_json::from_value(request.clone())?, caller: Caller::queue(sender) });
        self.due.insert(device);
        self.run(REQUEST_TIMEOUT, || {
            answer = std::iter::from_fn(|| lines.try_recv().ok()).find_map(|line| match line {
                ReplyBody::Event(_) => None,
                ReplyBody::Ok(reply) => Some(Ok(reply)),
                ReplyBody::Error(error) => Some(Err(error)),
            });
            answer.is_some() || lines.is_closed()
        })?;
        Ok(answer)
    }

    fn back_up(&mut self, device: Device) -> Result<()> {
        copy_saved_files(&self.home(device), &self.root.join(format!("backup{device}")))
    }

    fn restore(&mut self, device: Device) -> Result<()> {
        copy_saved_files(&self.root.join(format!("backup{device}")), &self.home(device))?;
        Ok(Store::open(&self.home(device).join("store.redb"))?
            .put_records(self.keys.pool(), &[Record::restored_mark()])?)
    }

    fn wait(&mut self, time: Duration) -> Result<()> {
        self.run(time, || false)
    }

    fn skip_days(&mut self, days: u64) {
        self.runtime.block_on(tokio::time::advance(Duration::from_millis(days * DAY_MS)));
    }

    fn now_ms(&self) -> u64 {
        self.clock.now_ms()
    }
}

/// Replaces the folder `to` with what a backup of the home `from` holds.
fn copy_saved_files(from: &Path, to: &Path) -> Result<()> {
    let _ = fs::remove_dir_all(to);
    HomeFolder::open(Some(to))?;
    for entry in fs::read_dir(from)?.flatten().filter(|it| it.path().is_file() && it.file_name() != "following.json") {
        fs::copy(entry.path(), to.join(entry.file_name()))?;
    }
    Ok(())
}
