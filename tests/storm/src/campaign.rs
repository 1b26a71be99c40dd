//! Runs a fault-injection campaign as a sequence of clusters, each used for several rounds. A round runs clients under
//! a few bursts of faults, then verifies that every node serves, then checks the history. So memory, disk use and
//! checking time do not grow with the campaign's length.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Result, anyhow, bail, ensure};
use rockpool_base::Rng;
use rockpool_e2e::process::{remove_folder, within};

use crate::check::{Checker, states_agree};
use crate::clients::{Clients, Counts, ROLES};
use crate::faults::{Fault, FaultyCluster};
use crate::history::{Lists, Outcome};
use crate::host::{self, Host, Knob};
use crate::nats::Nats;
use crate::options::Options;
use crate::proxy::Proxy;
use crate::rockpool::Rockpool;
use crate::system::{System, non_ephemeral_port, retry_until_ok};
use crate::table_changes::TOTALS_SQL;

/// Maximum lifetime of one cluster.
const CLUSTER_SECONDS_MAX: f64 = 300.0;
const BURSTS_PER_ROUND: usize = 5;
/// Number of acknowledged writes to wait for before a burst of faults, so that there is data to lose.
const WRITES_BEFORE_BURST: u64 = 30;
/// Maximum number of final reads of all nodes; lists that are still growing after that are a failure.
const FINAL_READS_MAX: usize = 20;

pub(crate) struct Campaign<'a> {
    options: &'a Options,
    start: Instant,
    rng: Rng,
    /// Fault kinds not yet drawn. Drawing without replacement makes each kind occur once before any repeats.
    undrawn_faults: Vec<Fault>,
    faults: BTreeMap<Fault, u64>,
    transactions: Counts,
    undone: usize,
    /// Number of fault bursts that found a different leader than the previous burst of their round.
    new_leaders: usize,
}

impl Campaign<'_> {
    pub(crate) fn new(options: &Options, seed: u64) -> Campaign<'_> {
        Campaign {
            options,
            start: Instant::now(),
            rng: Rng::new(seed, "storm"),
            undrawn_faults: Vec::new(),
            faults: options.faults().into_iter().map(|fault| (fault, 0)).collect(),
            transactions: BTreeMap::new(),
            undone: 0,
            new_leaders: 0,
        }
    }

    /// Runs the campaign. On failure, the failing cluster's files stay in `folder`.
    pub(crate) fn run(&mut self, folder: &Path) -> Result<()> {
        let Options { nodes, minutes, nats, .. } = self.options;
        let library = host::build_library(
            &folder.join("library"),
            if nats.is_some() { host::SYSCALL_WATCHER_SOURCE } else { host::PRELOAD_LIBRARY_SOURCE },
        )?;
        let clusters = ((minutes * 60.0 / CLUSTER_SECONDS_MAX).ceil() as usize).max(1).next_multiple_of(nodes.len());
        for (number, count) in (1..=clusters).zip(nodes.iter().cycle()) {
            let end = self.start + Duration::try_from_secs_f64(minutes * 60.0 * number as f64 / clusters as f64)?;
            let folder = folder.join(format!("cluster{number}"));
            self.log_progress(&format!("cluster {number} of {clusters}: {count} nodes"));
            self.run_cluster_rounds(&folder, &library, usize::from(*count), end)?;
            remove_folder(&folder);
        }
        Ok(())
    }

    fn log_progress(&self, what: &str) {
        println!("{:6.1} s  {what}", self.start.elapsed().as_secs_f64());
    }

    fn run_cluster_rounds(&mut self, folder: &Path, library: &Path, count: usize, end: Instant) -> Result<()> {
        let ports = (0..count).map(|_| non_ephemeral_port()).collect::<Result<Vec<_>>>()?;
        let proxy = Proxy::start(&ports)?;
        let host = |node: usize| Host::new(folder.join(format!("node{}", node + 1)), library, &proxy.routes[node]);
        let mut hosts = (0..count).map(host).collect::<Result<Vec<_>>>()?;
        let system: Box<dyn System> = match &self.options.nats {
            Some(program) => Box::new(Nats::new(program, self.options.nats_syncs, &hosts, &ports)?),
            None => Box::new(Rockpool::new(&hosts, &ports)?),
        };
        system.bootstrap(&mut hosts)?;
        hosts.iter().try_for_each(|host| host.set_fault_setting(Knob::SkipSyncs, self.options.lying_disk.into()))?;
        let mut cluster =
            FaultyCluster { hosts, proxy, torn_writes: !self.options.is_checker_self_test(), undone: 0, lost: None };
        let fault_log = File::create(folder.join("faults.txt"))?;
        let (mut checker, mut first) = (Checker::default(), 0);
        loop {
            let (clients, passed) = (Clients::new(self.start, first), cluster.proxy.forwarded_bytes());
            let state = self.run_round(&*system, &mut cluster, &clients, &fault_log, end);
            let mut history = std::mem::take(&mut *clients.lock_history());
            history.sort_by_key(|txn| txn.began);
            history.iter().for_each(|txn| self.transactions.entry(txn.what).or_default()[txn.outcome as usize] += 1);
            self.undone += std::mem::take(&mut cluster.undone);
            if let Err(error) = state.and_then(|state| Ok(checker.check_round(&history, first, state)?)) {
                let mut file = BufWriter::new(File::create(folder.join("history.txt"))?);
                history.iter().try_for_each(|txn| writeln!(file, "{txn}"))?;
                file.flush()?;
                return Err(error);
            }
            let proxied = cluster.proxy.forwarded_bytes() - passed >= clients.written.load(Relaxed);
            ensure!(
                proxied || self.options.nats.is_some(),
                "the nodes bypass the proxy, so network faults have no effect"
            );
            self.log_progress(&format!(
                "{} transactions are strictly serializable; all nodes serve and agree",
                history.len()
            ));
            first = clients.next_key();
            if Instant::now() >= end {
                return Ok(());
            }
        }
    }

    /// Runs one round of faults, and returns each key's final list, on which all nodes agree.
    fn run_round(
        &mut self,
        system: &dyn System,
        cluster: &mut FaultyCluster,
        clients: &Clients,
        fault_log: &File,
        end: Instant,
    ) -> Result<Lists> {
        let count = cluster.hosts.len();
        let pause = Duration::from_secs((count * (ROLES.len() - 1)) as u64) / self.options.rate;
        scope(|scope| {
            for (node, role) in (0..count).flat_map(|node| ROLES.map(|role| (node, role))) {
                let rng = Rng::new(self.rng.next_u64(), "client");
                scope.spawn(move || clients.run_client(system, node, role, pause, rng));
            }
            // A checker self-test must fail in the history checker, not here.
            let table_nodes = if self.options.is_checker_self_test() { 0..0 } else { 0..count };
            let table_clients = Vec::from_iter(table_nodes.map(|node| {
                let rng = Rng::new(self.rng.next_u64(), "table client");
                scope.spawn(move || clients.run_table_client(system, node, rng))
            }));
            let result = self.run_fault_bursts(system, cluster, clients, fault_log, end);
            clients.stop.store(true, Relaxed);
            if result.is_err() {
                // Kills the nodes, so that their folders are preserved as they are and no client blocks on them.
                cluster.hosts.clear();
            }
            for (what, counts) in table_clients.into_iter().flat_map(|client| client.join().expect("no client panics"))
            {
                self.transactions
                    .entry(what)
                    .or_default()
                    .iter_mut()
                    .zip(counts)
                    .for_each(|(sum, count)| *sum += count);
            }
            result
        })?;
        let state = verify_recovery(system, &mut cluster.hosts, clients)?;
        if !self.options.is_checker_self_test() {
            verify_table(system, &mut cluster.hosts, clients)?;
        }
        cluster.hosts.iter_mut().try_for_each(|host| host.check_alive().and(host.check_log_for_panic()))?;
        clients.wrong.get().map_or(Ok(state), |wrong| Err(anyhow!("an answer that no fault excuses: {wrong}")))
    }

    fn run_fault_bursts(
        &mut self,
        system: &dyn System,
        cluster: &mut FaultyCluster,
        clients: &Clients,
        mut fault_log: &File,
        end: Instant,
    ) -> Result<()> {
        let start = self.start;
        let mut note = |what: &str| {
            let day = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() % 86_400_000;
            let clock =
                format!("{:02}:{:02}:{:02}.{:03}", day / 3_600_000, day / 60_000 % 60, day / 1000 % 60, day % 1000);
            writeln!(fault_log, "{:.6} {clock} {what}", start.elapsed().as_secs_f64())
        };
        let written = |count| (clients.written.load(Relaxed) >= count || clients.wrong.get().is_some()).then_some(());
        retry_until_ok("writes before any fault", &mut cluster.hosts, || {
            written(WRITES_BEFORE_BURST).ok_or_else(|| anyhow!("too few"))
        })?;
        let mut former = None;
        for _ in 0..BURSTS_PER_ROUND {
            // Each burst has its own RNG, because its draws depend on the cluster's state and must not affect later
            // bursts.
            let mut rng = Rng::new(self.rng.next_u64(), "gust");
            let (faults, long, hurry) = (rng.between(1, 3), rng.permille(60), rng.permille(200));
            // Faults usually last about one election, and occasionally longer than the request and connection timeouts.
            let lasts = if long { rng.between(8000, 16_000) } else { rng.between(300, 4000) };
            // Sometimes lowers the write rate, because read leases are granted only when writes are rare.
            let usual = clients.writes_permille.load(Relaxed);
            if let Some(few) = [0, 10, 50].get(rng.below(7) as usize) {
                clients.writes_permille.store(*few, Relaxed);
                note(&format!("{few} of 1000 write"))?;
                sleep(Duration::from_millis(700));
            }
            let leader = (0..cluster.hosts.len()).find(|node| system.is_leader(*node));
            self.new_leaders +=
                usize::from(leader.is_some_and(|now| former.replace(now).is_some_and(|was| was != now)));
            for _ in 0..faults {
                let fault = self.next_fault();
                // A node refuses to start on a full disk, so the full-disk fault is skipped and not counted while any
                // node is starting.
                if fault == Fault::FullDisk && cluster.hosts.iter().any(Host::is_starting) {
                    continue;
                }
                note(&cluster.inject(fault, leader, &mut rng)?)?;
                *self.faults.entry(fault).or_default() += 1;
                clients.writes_permille.fetch_max(50, Relaxed);
                if fault == Fault::Blackout {
                    break;
                }
                sleep(Duration::from_millis(lasts / faults));
            }
            clients.healings.fetch_add(1, Relaxed);
            sleep(Duration::from_millis(30));
            cluster.heal(system)?;
            note("healed")?;
            clients.writes_permille.store(usual, Relaxed);
            // Sometimes the next burst starts while nodes are still recovering.
            let enough = clients.written.load(Relaxed) + WRITES_BEFORE_BURST;
            within(Duration::from_millis(if hurry { rng.below(500) } else { 8000 }), || written(enough));
            if Instant::now() >= end {
                break;
            }
        }
        Ok(())
    }

    fn next_fault(&mut self) -> Fault {
        if self.undrawn_faults.is_empty() {
            self.undrawn_faults = self.options.faults();
        }
        self.undrawn_faults.swap_remove(self.rng.below(self.undrawn_faults.len() as u64) as usize)
    }

    /// Prints the counts of faults and transactions.
    pub(crate) fn summarize(&self) {
        println!("\n{:24}{:>9}", "faults", self.faults.values().sum::<u64>());
        self.faults.iter().for_each(|(fault, count)| println!("  {:22}{count:>9}", fault.name()));
        println!("{:24}{:>9}", "unsynced changes lost", self.undone);
        println!("{:24}{:>9}", "new leaders, at least", self.new_leaders);
        println!("\n{:24}{:>9}{:>9}{:>9}", "transactions", "done", "refused", "unknown");
        let all = [0, 1, 2].map(|outcome| self.transactions.values().map(|counts| counts[outcome]).sum());
        for (what, [done, refused, unknown]) in self.transactions.iter().chain([(&"all", &all)]) {
            println!("  {what:22}{done:>9}{refused:>9}{unknown:>9}");
        }
        println!();
    }
}

/// Checks after healing that every node accepts a write and that all nodes have the same data. Returns that data.
fn verify_recovery(system: &dyn System, hosts: &mut [Host], clients: &Clients) -> Result<Lists> {
    for node in 0..hosts.len() {
        retry_until_ok(&format!("a write at node{} after healing", node + 1), hosts, || {
            let txn = clients.probe_write(system.connect(node)?.as_mut(), node);
            ensure!(txn.outcome == Outcome::Done, txn.error_text);
            Ok(())
        })?;
    }
    for _ in 0..FINAL_READS_MAX {
        let mut states = Vec::new();
        // Reads the first node again at the end. Otherwise, data that it lacks would pass as having been appended after
        // it was read.
        for node in (0..hosts.len()).chain([0]) {
            let read = || system.connect(node)?.read_all().map_err(|failure| anyhow!("{failure:?}"));
            states.push((node, retry_until_ok(&format!("a read at node{} after healing", node + 1), hosts, read)?));
        }
        if states_agree(&states)? {
            return Ok(states.swap_remove(0).1);
        }
    }
    bail!("the lists keep growing although no client is writing")
}

/// Checks the totals of the table workload on every node.
fn verify_table(system: &dyn System, hosts: &mut [Host], clients: &Clients) -> Result<()> {
    (0..hosts.len()).try_for_each(|node| {
        retry_until_ok(&format!("the totals at node{} after healing", node + 1), hosts, || {
            let (outcome, why) = clients.classify(system.connect(node)?.run_on_table(TOTALS_SQL), node, "final totals");
            ensure!(outcome == Outcome::Done || clients.wrong.get().is_some(), why);
            Ok(())
        })
    })
}
