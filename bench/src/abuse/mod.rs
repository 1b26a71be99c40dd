//! Denial-of-service benchmark: runs each flood in turn against a node that also serves a normal load.
//!
//! ```text
//!   load       two established clients: one inserts rows, one makes gRPC calls               load.rs
//!   flood      many abusive connections from many addresses                                  floods.rs, http2.rs
//!   comeback   a known device reconnects in the middle of the flood                          device.rs
//!   table      the load's p99 before, during and after; the node's memory and descriptors; failed calls
//! ```
//!
//! The benchmark starts its own node, limited to [`FILE_DESCRIPTOR_LIMIT`] file descriptors. All traffic stays on loopback, and
//! every flood is bounded in connections and time. A real attacker has separate CPUs, so the flood runs on one thread
//! of the lowest priority, and only the node's work is measured.

mod device;
mod floods;
mod http2;
mod load;

use crate::idle::resident_mib;
use crate::report::{Report, Table};
use anyhow::{Context, Result, ensure};
use device::Device;
pub(crate) use floods::raise_descriptor_limit;
use floods::{Flood, FloodSize, Target};
use load::Load;
use rockpool_e2e::{Node, Process};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The node's file descriptor limit, which is the usual default.
const FILE_DESCRIPTOR_LIMIT: usize = 1_024;
/// Interval at which the node's memory and descriptors are sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
/// Time limit for the background load to resume after a flood, generous for slow machines.
const LOAD_STALL_MAX: Duration = Duration::from_secs(60);
/// Memory counts as released once usage is within this much of the level before the flood.
const MEMORY_SLACK_MIB: f64 = 32.0;

/// Durations and sizes of the flood benchmark.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// Time for which the background load runs alone, before and after each flood.
    quiet_period: Duration,
    /// Time limit for the node to release its memory after a flood.
    recovery: Duration,
    /// Bytes of each row that the load inserts.
    row_bytes: usize,
    /// Whether the flood runs at idle CPU priority. On a busy machine such a flood would not run at all.
    idle_priority: bool,
    size: FloodSize,
}

impl Settings {
    /// Settings for a real measurement.
    pub(crate) const FULL_RUN: Settings = Settings {
        quiet_period: Duration::from_secs(4),
        recovery: Duration::from_secs(60),
        // The background load inserts small rows. With large ones, the store's own variation in latency and memory
        // would hide the flood's cost.
        row_bytes: 256,
        idle_priority: true,
        size: FloodSize { connections: 1_500, time: Duration::from_secs(8) },
    };
    /// Settings for a smoke test that only checks that the node survives.
    pub(crate) const SMOKE_TEST: Settings = Settings {
        quiet_period: Duration::from_millis(300),
        recovery: Duration::ZERO,
        // The background load inserts rows large enough that the store must open new files during the flood.
        row_bytes: 64 * 1024,
        idle_priority: false,
        size: FloodSize { connections: 1_100, time: Duration::from_millis(1_500) },
    };
}

/// Peak memory and descriptor count of a node during a flood.
#[derive(Default)]
struct PeakUsage {
    kib: AtomicUsize,
    descriptors: AtomicUsize,
}

/// Starts a node and runs each kind of [`Flood`] against it.
pub(crate) fn run(root: &Path, settings: Settings, report: &mut Report) -> Result<()> {
    std::fs::create_dir_all(root)?;
    let descriptors = raise_descriptor_limit();
    let mut node = Node::new(&root.join("node"))?;
    let command = with_descriptor_limit(&node.start_command()?);
    node.process = Some(Process::start("node", command, &node.log, false)?);
    node.wait_ready()?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let mut flooding = tokio::runtime::Builder::new_multi_thread();
    if settings.idle_priority {
        flooding.on_thread_start(set_idle_priority);
    }
    let flooding = flooding.worker_threads(1).enable_all().build()?;
    let size = FloodSize { connections: settings.size.connections.min(descriptors * 3 / 4), ..settings.size };
    report.add_condition(
        "abuse",
        format!(
            "one node with {FILE_DESCRIPTOR_LIMIT} descriptors; {} connections for {:?} each",
            size.connections, size.time
        ),
    );
    let mut table = Table::new(
        "Under floods",
        &[
            "p99 before, ms",
            "p99 during",
            "p99 after",
            "MiB before",
            "MiB most",
            "MiB after",
            "descriptors",
            "calls",
            "refused",
            "flood's",
            "comeback, ms",
        ],
    );
    runtime.block_on(async {
        let target = Target::new(&node)?;
        let device = Device::sign_up(&node).await.context("an account")?;
        let load = Load::start(&node, &device, settings.row_bytes).await.context("the normal load")?;
        for flood in Flood::ALL {
            let row = measure_flood(
                &mut node,
                &target,
                flooding.handle(),
                &load,
                &device,
                flood,
                Settings { size, ..settings },
            )
            .await?;
            eprintln!("  {}: refused {}", flood.name(), row[8]);
            table.add_row(flood.name(), row);
        }
        anyhow::Ok(())
    })?;
    report.add_table(table);
    Ok(())
}

async fn measure_flood(
    node: &mut Node,
    target: &Target,
    flooding: &tokio::runtime::Handle,
    load: &Load,
    device: &Device,
    flood: Flood,
    settings: Settings,
) -> Result<Vec<f64>> {
    let pid = node.process.as_ref().context("the node runs")?.pid();
    let challenge = device::fetch_sign_up_challenge(device.connect().await?).await?;
    load.take_stats();
    tokio::time::sleep(settings.quiet_period).await;
    let (before, memory_before) = (load.take_stats(), resident_mib(pid)?);

    let most = Arc::new(PeakUsage::default());
    let watching = tokio::spawn(track_peak_usage(pid, Arc::clone(&most)));
    let target = target.clone();
    let flooded = flooding.spawn(async move { floods::run(flood, &target, settings.size, challenge).await });
    tokio::time::sleep(settings.size.time / 2).await;
    let came = Instant::now();
    device.connect().await.with_context(|| format!("reconnecting a device during a flood: {}", flood.name()))?;
    let comeback = came.elapsed();
    let made = flooded.await??;
    let during = load.take_stats();
    watching.abort();

    let process = node.process.as_mut().context("the node runs")?;
    if !process.is_running() {
        return Err(process.error_with_log(&format!("exited during a flood: {}", flood.name())));
    }
    let ended = Instant::now();
    while resident_mib(pid)? > memory_before + MEMORY_SLACK_MIB && ended.elapsed() < settings.recovery {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
    load.take_stats();
    let after = loop {
        tokio::time::sleep(settings.quiet_period).await;
        let after = load.take_stats();
        if after.calls > 0 {
            break after;
        }
        ensure!(ended.elapsed() < LOAD_STALL_MAX, "the normal load has not resumed after a flood: {}", flood.name());
    };
    Ok(vec![
        before.p99_ms,
        during.p99_ms,
        after.p99_ms,
        memory_before,
        most.kib.load(Ordering::Relaxed) as f64 / 1024.0,
        resident_mib(pid)?,
        most.descriptors.load(Ordering::Relaxed) as f64,
        during.calls as f64,
        (before.refused + during.refused + after.refused) as f64,
        made as f64,
        comeback.as_secs_f64() * 1e3,
    ])
}

/// Gives this thread the `SCHED_IDLE` policy, so that any other thread preempts it at once. With `nice`, this thread
/// would finish its time slice first.
fn set_idle_priority() {
    let thread = std::fs::read_link("/proc/thread-self").unwrap_or_default();
    let set = Command::new("chrt").args(["--idle", "--pid", "0"]).args(thread.file_name()).status();
    if !set.is_ok_and(|status| status.success()) {
        eprintln!("  chrt failed: the flood will compete with the normal load for CPU, which worsens the figures");
    }
}

/// Samples a process's memory and descriptors until the task is aborted.
async fn track_peak_usage(pid: u32, most: Arc<PeakUsage>) {
    loop {
        if let Ok(mib) = resident_mib(pid) {
            most.kib.fetch_max((mib * 1024.0) as usize, Ordering::Relaxed);
        }
        if let Ok(open) = std::fs::read_dir(format!("/proc/{pid}/fd")) {
            most.descriptors.fetch_max(open.count(), Ordering::Relaxed);
        }
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
}

/// Wraps a command so that it runs with a hard limit of [`FILE_DESCRIPTOR_LIMIT`] file descriptors.
fn with_descriptor_limit(command: &Command) -> Command {
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(format!("ulimit -n {FILE_DESCRIPTOR_LIMIT}; exec \"$@\"")).arg("sh");
    shell.arg(command.get_program()).args(command.get_args());
    shell
}
