//! A campaign of `kill -9` at random points of real transfers.
//!
//! ```text
//!   sender ==== relay ==== far          in namespaces, the sender and `far` are behind NATs that keep them apart
//!      \\        ||        //
//!       '====== near ====='             `near` and `far` download each offer at once, and serve each other
//! ```
//!
//! After each kill, and at the end of each round, every file that has its final name must be the offered one. No device
//! may blame another, and every download must finish.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::lab::{Lab, Router, Servers, Site};
use crate::process::within;
use crate::{Cluster, Device, OpenPool, Process, files, wait_until};

const POOL: &str = "reef";
const NAMES: [&str; 4] = ["sender", "relay", "near", "far"];
const SENDER: usize = 0;
const RECEIVERS: [usize; 2] = [2, 3];
/// The most kills during one offer's transfer.
const KILLS_PER_ROUND: u64 = 5;
/// A rate limit makes a download last about this long, so that small files leave time for the kills.
const DOWNLOAD_SECONDS: u64 = 2;
const FILE_BYTES_MAX: u64 = 1 << 30;
const ROUND_TIME: Duration = Duration::from_secs(60);

/// What a campaign does.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Plan {
    pub kills: u64,
    /// Determines the files, the victims and the progress at which each is killed.
    pub seed: u64,
    /// The size of the first offer's largest file. It doubles after each round that ends before its first kill.
    pub file_bytes: u64,
    /// Whether the devices run behind NATs in network namespaces, so that one receiver needs a relay.
    pub behind_nats: bool,
}

impl Plan {
    /// Returns a plan for devices on loopback.
    pub fn new(kills: u64, seed: u64) -> Plan {
        Plan { kills, seed, file_bytes: 24 << 20, behind_nats: false }
    }
}

/// Runs a campaign in `folder`, and returns how often each device was killed while a download was unfinished.
pub fn run(folder: &Path, plan: Plan) -> Result<BTreeMap<&'static str, u64>> {
    let (_network, devices) = if plan.behind_nats { behind_nats(folder)? } else { on_loopback(folder)? };
    devices[SENDER].must(&["pool", "create", POOL])?;
    for device in &devices[1..] {
        let invite = devices[SENDER].must(&["pool", "invite", POOL])?;
        device.must_with(&["pool", "join", "-"], invite["invite"].as_str().context("an invite")?)?;
    }
    let open = devices.iter().map(|device| device.open(POOL)).collect::<Result<_>>()?;
    for receiver in RECEIVERS {
        devices[receiver].must(&["limit", "--down", &format!("{}B", plan.file_bytes / DOWNLOAD_SECONDS)])?;
    }
    let random = blake3::Hasher::new().update(&plan.seed.to_le_bytes()).finalize_xof();
    let mut campaign = Campaign { plan, folder: folder.into(), devices, open, random, kills: BTreeMap::new() };
    let mut round = 0;
    while campaign.kill_count() < plan.kills {
        round += 1;
        ensure!(round <= 10 * plan.kills, "the transfers end before anything is killed");
        let (kills_before, began) = (campaign.kill_count(), Instant::now());
        campaign.play_round(round).with_context(|| format!("in round {round} of seed {}", plan.seed))?;
        eprintln!("seed {}: round {round} took {:.0?}; kills so far: {:?}", plan.seed, began.elapsed(), campaign.kills);
        if campaign.kill_count() == kills_before && campaign.plan.file_bytes <= FILE_BYTES_MAX / 2 {
            campaign.plan.file_bytes *= 2;
        }
    }
    Ok(campaign.kills)
}

/// The processes and namespaces that must outlive the devices.
type Network = (Option<Cluster>, Option<Lab>, Vec<Site>);

fn on_loopback(folder: &Path) -> Result<(Network, Vec<Device>)> {
    let cluster = Cluster::start(folder, 1)?;
    let sign_up = |name: &&str| {
        let device = Device::new(folder, name, &cluster.address()?)?;
        device.sign_up(name, name, "correct horse battery").map(|_| device)
    };
    let devices = NAMES.iter().map(sign_up).collect::<Result<_>>()?;
    Ok(((Some(cluster), None, Vec::new()), devices))
}

fn behind_nats(folder: &Path) -> Result<(Network, Vec<Device>)> {
    let mut lab = Lab::start(folder, Servers::NodeAlone)?;
    // Without TURN, two symmetric NATs cannot connect.
    let routers = [Router::Symmetric, Router::NoNat, Router::NoNat, Router::Symmetric];
    let users = NAMES.iter().zip(routers).map(|(name, router)| lab.add_user(name, router));
    let (devices, sites) = users.map(|user| user.map(|it| (it.device, it.site))).collect::<Result<_>>()?;
    Ok(((None, Some(lab), sites), devices))
}

struct Campaign {
    plan: Plan,
    folder: PathBuf,
    devices: Vec<Device>,
    open: Vec<OpenPool>,
    random: blake3::OutputReader,
    kills: BTreeMap<&'static str, u64>,
}

/// One offer, and its downloads.
struct Round {
    id: String,
    folder: PathBuf,
    expected: BTreeMap<PathBuf, blake3::Hash>,
    /// The `get` command of each device that downloads in this round.
    gets: BTreeMap<usize, Process>,
}

impl Round {
    fn destination(&self, receiver: usize) -> PathBuf {
        self.folder.join(NAMES[receiver])
    }

    fn wait_for_files(&mut self, receiver: usize) -> Result<()> {
        let get = self.gets.get_mut(&receiver).context("a receiver has a command")?;
        if !get.wait(ROUND_TIME)?.success() {
            return Err(get.error_with_log("failed"));
        }
        let (name, found) = (NAMES[receiver], files::fingerprints(&self.destination(receiver))?);
        ensure!(found == self.expected, "{name} has finished with {:?}", found.keys());
        Ok(())
    }
}

impl Campaign {
    fn kill_count(&self) -> u64 {
        self.kills.values().sum()
    }

    fn below(&mut self, bound: u64) -> u64 {
        let mut bytes = [0; 8];
        self.random.fill(&mut bytes);
        u64::from_le_bytes(bytes) % bound
    }

    fn play_round(&mut self, number: u64) -> Result<()> {
        let mut round = self.offer(number)?;
        // In every other round only `far` downloads. It then has no other downloader to fetch from, and needs a relay.
        for receiver in RECEIVERS.into_iter().skip(number as usize % 2) {
            let is_offer = |offer: &Value| offer["id"] == round.id.as_str();
            let has_offer =
                || self.devices[receiver].must(&["offers"]).ok()?.as_array()?.iter().any(is_offer).then_some(());
            wait_until("the offer", ROUND_TIME, has_offer)?;
            self.get(&mut round, receiver)?;
        }
        let kills = KILLS_PER_ROUND.min(self.plan.kills - self.kill_count());
        let mut points: Vec<u64> = (0..kills).map(|_| self.below(1_000)).collect();
        points.sort_unstable();
        for permille in points {
            self.kill_at(&mut round, permille)?;
        }
        for receiver in Vec::from_iter(round.gets.keys().copied()) {
            round.wait_for_files(receiver)?;
            // A random kill rarely falls between a download's end and the answer to its command.
            if number == 1 {
                self.check_no_blame(receiver)?;
                self.open[receiver].process.kill9()?;
                self.open[receiver] = self.devices[receiver].open(POOL)?;
                self.get(&mut round, receiver)?;
                round.wait_for_files(receiver)?;
            }
            self.devices[receiver].must(&["downloads", "delete", &round.id, "--yes"])?;
        }
        (0..NAMES.len()).try_for_each(|device| self.check_no_blame(device))?;
        self.devices[SENDER].must(&["withdraw", &round.id])?;
        Ok(fs::remove_dir_all(round.folder)?)
    }

    fn offer(&mut self, number: u64) -> Result<Round> {
        let folder = self.folder.join(format!("round-{number}"));
        let (from, big) = (folder.join("from"), self.plan.file_bytes);
        fs::create_dir_all(from.join("album/notes"))?;
        let notes = (0..20).map(|note| (format!("notes/{note}"), 1 + note * 3_000));
        for (path, bytes) in notes.chain([("empty".into(), 0), ("film".into(), big), ("song".into(), big / 5 + 1)]) {
            files::generate(&from.join("album").join(path), bytes, self.below(u64::MAX))?;
        }
        let offer = self.devices[SENDER].must(&["send", &from.join("album").to_string_lossy()])?;
        let id = offer["id"].as_str().context("an id")?.to_owned();
        Ok(Round { id, expected: files::fingerprints(&from)?, folder, gets: BTreeMap::new() })
    }

    fn get(&self, round: &mut Round, receiver: usize) -> Result<()> {
        let to = round.destination(receiver);
        let command = self.devices[receiver].command(&["get", &round.id, "--to", &to.to_string_lossy()])?;
        round.gets.insert(receiver, Process::start(NAMES[receiver], command, &to.with_extension("log"), false)?);
        Ok(())
    }

    /// Kills and restarts a random device once the slowest download has come this far, unless all have finished.
    fn kill_at(&mut self, round: &mut Round, permille: u64) -> Result<()> {
        let has_come_far = || {
            let mut receivers = round.gets.iter_mut();
            let is_far = |event: &Value| {
                let done = event["done_bytes"].as_u64().zip(event["total_bytes"].as_u64());
                event["offer"] == round.id.as_str()
                    && done.is_some_and(|(done, total)| done * 1_000 >= total * permille)
            };
            receivers.all(|(receiver, get)| !get.is_running() || self.open[*receiver].seen().any(is_far)).then_some(())
        };
        wait_until("the downloads' progress", ROUND_TIME, has_come_far)?;
        // Progress is reported four times a second, so the moment between two reports is random too.
        let moment = Instant::now() + Duration::from_millis(self.below(250));
        let is_over = |round: &mut Round| round.gets.values_mut().all(|get| !get.is_running());
        within(ROUND_TIME, || (Instant::now() >= moment || is_over(round)).then_some(()));
        if is_over(round) {
            return Ok(());
        }
        let victim = self.below(NAMES.len() as u64) as usize;
        self.open[victim].process.kill9()?;
        *self.kills.entry(NAMES[victim]).or_default() += 1;
        self.check_no_blame(victim)?;
        let was_receiver = round.gets.remove(&victim).is_some();
        if was_receiver && round.destination(victim).exists() {
            check_visible_files(round, victim)?;
        }
        self.open[victim] = self.devices[victim].open(POOL)?;
        if was_receiver { self.get(round, victim) } else { Ok(()) }
    }

    fn check_no_blame(&mut self, device: usize) -> Result<()> {
        let blame = self.open[device].seen().find(|event| event.to_string().contains("wrong bytes"));
        ensure!(blame.is_none(), "{} blames an honest device: {blame:?}", NAMES[device]);
        Ok(())
    }
}

/// Checks that a killed receiver has left only whole, offered files besides its hidden partial ones.
fn check_visible_files(round: &Round, receiver: usize) -> Result<()> {
    for (path, hash) in files::fingerprints(&round.destination(receiver))? {
        let is_partial = path.iter().any(|name| name.to_string_lossy().starts_with(".rockpool-"));
        let (name, shown) = (NAMES[receiver], path.display());
        ensure!(is_partial || round.expected.get(&path) == Some(&hash), "{name} has a wrong or incomplete {shown}");
    }
    Ok(())
}
