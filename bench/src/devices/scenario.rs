//! The steps of one measurement. CPU time and memory are those of all nodes together.

use super::nodes::Nodes;
use super::results::{Figure, Measurement, Step};
use super::workers::{Census, DEVICES_PER_POOL, Layout, Order, Workers};
use anyhow::{Result, ensure};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

const NODES: usize = 3;
/// The longest pause for the work that follows a step, before the next one is measured.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(5);
/// How long all devices may take to return after a node has stopped.
const RETURN_TIMEOUT: Duration = Duration::from_secs(180);
/// A census visits every device, so it must not take CPU from them too often.
const CENSUS_INTERVAL: Duration = Duration::from_secs(1);
/// After how many censuses the progress is printed.
const CENSUSES_PER_REPORT: u32 = 10;

pub(super) struct Plan<'a> {
    pub(super) folder: &'a Path,
    pub(super) program: &'a Path,
    pub(super) devices: usize,
    /// How long idle devices are watched, and how long a new node has to fill.
    pub(super) window: Duration,
}

/// Runs all steps on a new cluster. After an error, `measurement` has the figures up to it.
pub(super) fn measure(plan: &Plan<'_>, measurement: &mut Measurement) -> Result<()> {
    let nodes = Nodes::start(plan.program, plan.folder, NODES)?;
    let workers = Workers::start(plan.devices / DEVICES_PER_POOL, &nodes.authority_pem()?, &nodes.addresses())?;
    let mut run = Run { workers, nodes, devices: plan.devices, window: plan.window, measurement };
    for (name, order) in [
        ("sign-up with a password", Order::SignUpFounders),
        ("new pool and invite", Order::CreatePools),
        ("ledger commit: founding, rules", Order::FoundLedgers),
        ("sign-up as a guest", Order::SignUpGuests),
        ("ledger commit: invite, join, mailbox, key", Order::OpenMailboxes),
        ("mailbox: store, fetch", Order::UseMailboxes),
        ("login with a password", Order::LogInFounders),
    ] {
        run.step(name, order)?;
    }
    let pool_us = run.measure_idle_pools()?;
    run.measure_idle_devices(pool_us)?;
    run.step("signal", Order::Signal)?;
    run.step("churn: leave, join", Order::Churn)?;
    run.kill_leader()?;
    run.restart_all()?;
    run.add_node()
}

struct Run<'a> {
    workers: Workers,
    nodes: Nodes,
    devices: usize,
    window: Duration,
    measurement: &'a mut Measurement,
}

impl Run<'_> {
    /// Executes and records a step. Returns its duration in seconds, and the nodes' CPU time in microseconds.
    fn step(&mut self, name: &'static str, order: Order) -> Result<(f64, f64)> {
        eprintln!("  {name}");
        let (before, began) = (self.nodes.usage(), Instant::now());
        let latencies_us = self.workers.execute(order)?.latencies_us;
        let (seconds, cpu_us) = (began.elapsed().as_secs_f64(), self.nodes.usage().since(&before).cpu_us as f64);
        // A step has no operations if the build lacks its service.
        if !latencies_us.is_empty() {
            self.measurement.steps.push(Step::new(name, latencies_us, seconds, cpu_us));
        }
        Ok((seconds, cpu_us))
    }

    fn settle(&self) {
        sleep(self.window.min(SETTLE_TIME_MAX));
    }

    /// Returns the nodes' CPU time in microseconds a second, over `window`.
    fn idle_cpu(&self, window: Duration) -> f64 {
        self.settle();
        let (before, began) = (self.nodes.usage(), Instant::now());
        sleep(window);
        self.nodes.usage().since(&before).cpu_us as f64 / began.elapsed().as_secs_f64()
    }

    /// Compares the same number of devices in few pools and in many. Returns a pool's CPU microseconds a second.
    fn measure_idle_pools(&mut self) -> Result<f64> {
        eprintln!("  idle pools");
        let mut cpu_us = Vec::new();
        for layout in [Layout::EveryFourthPool, Layout::OnePerPool] {
            self.workers.execute(Order::Join(layout))?;
            cpu_us.push(self.idle_cpu(self.window / 2));
            self.workers.execute(Order::Leave)?;
        }
        let further_pools = (self.devices / DEVICES_PER_POOL) as f64 * 0.75;
        let pool_us = ((cpu_us[1] - cpu_us[0]) / further_pools).max(0.0);
        self.measurement.record(Figure::PoolCpu, pool_us);
        Ok(pool_us)
    }

    fn measure_idle_devices(&mut self, pool_us: f64) -> Result<()> {
        // New processes have no freed memory in which the devices could hide.
        self.settle();
        for index in 0..NODES {
            self.nodes.restart(index)?;
        }
        let (empty_us, empty_kib) = (self.idle_cpu(self.window / 4), self.nodes.resident_kib()?);
        let (join_seconds, join_us) = self.step("join", Order::Join(Layout::All))?;
        eprintln!("  idle devices");
        let (full_us, full_kib) = (self.idle_cpu(self.window), self.nodes.resident_kib()?);
        let devices = self.devices as f64;
        self.measurement.record(Figure::Memory, (full_kib - empty_kib) / devices);
        let device_us = (full_us - empty_us) / devices - pool_us / DEVICES_PER_POOL as f64;
        self.measurement.record(Figure::DeviceCpu, device_us.max(0.0));
        // While they join, on average half of the devices are idle already.
        let idle_us = join_seconds * (empty_us + full_us) / 2.0;
        self.measurement.record(Figure::JoinCpu, (join_us - idle_us).max(0.0) / devices / 1e3);
        Ok(())
    }

    fn kill_leader(&mut self) -> Result<()> {
        eprintln!("  the leader is killed");
        let leader = self.nodes.leader()?;
        let address = self.nodes.addresses().swap_remove(leader);
        self.wait_for_devices(None)?;
        self.workers.execute(Order::Mark)?;
        self.nodes.kill(leader)?;
        let census = self.wait_for_devices(Some(&address))?;
        let (broken, own) = (census.broken.values().sum::<usize>(), census.broken.get(&address).copied().unwrap_or(0));
        self.measurement.record(Figure::Broken, 100.0 * broken as f64 / self.devices as f64);
        self.measurement.record(Figure::BrokenElsewhere, (broken - own) as f64);
        self.measurement.record(Figure::ReturnTime, census.last_welcome_ms as f64 / 1e3);
        self.measurement.record(Figure::Departures, census.saw_departure as f64);
        self.nodes.start_again(leader)
    }

    fn restart_all(&mut self) -> Result<()> {
        eprintln!("  rolling restart");
        let (mut broken, mut departures) = (0, 0);
        for index in 0..NODES {
            self.workers.execute(Order::Mark)?;
            self.nodes.restart(index)?;
            let census = self.wait_for_devices(None)?;
            broken += census.broken.values().sum::<usize>();
            departures += census.saw_departure;
        }
        self.measurement.record(Figure::RestartBreaks, broken as f64 / self.devices as f64);
        self.measurement.record(Figure::RestartDepartures, departures as f64);
        Ok(())
    }

    fn add_node(&mut self) -> Result<()> {
        eprintln!("  a fourth node joins");
        self.nodes.add()?;
        sleep(self.window);
        let busiest = self.workers.execute(Order::Count)?.census.online.into_values().max().unwrap_or(0);
        self.measurement.record(Figure::Balance, (busiest * (NODES + 1)) as f64 / self.devices as f64);
        Ok(())
    }

    /// Waits until every device is connected, but not to the node at `dead`, and sees its whole pool.
    fn wait_for_devices(&mut self, dead: Option<&str>) -> Result<Census> {
        let began = Instant::now();
        let mut censuses = 0u32;
        loop {
            sleep(CENSUS_INTERVAL);
            let census = self.workers.execute(Order::Count)?.census;
            if census.complete == self.devices && dead.is_none_or(|address| !census.online.contains_key(address)) {
                for (reason, count) in &census.reasons {
                    eprintln!("    {count} streams broke: {reason}");
                }
                return Ok(census);
            }
            censuses += 1;
            if censuses.is_multiple_of(CENSUSES_PER_REPORT) {
                let (online, broken) = (census.online.values().sum::<usize>(), census.broken.values().sum::<usize>());
                eprintln!(
                    "    after {} s: {online} devices connected, {broken} streams broken",
                    began.elapsed().as_secs()
                );
            }
            let (complete, seconds) = (census.complete, RETURN_TIMEOUT.as_secs());
            ensure!(began.elapsed() < RETURN_TIMEOUT, "after {seconds} s only {complete} devices see their whole pool");
        }
    }
}
