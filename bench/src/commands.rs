//! How long a device takes to answer a command while it hashes a large offer, and while it relays a download.

use crate::report::{Report, Table, quantile_ms};
use crate::usage::peak_resident_mib;
use anyhow::{Context, Result, bail, ensure};
use clap::{Args, value_parser};
use hdrhistogram::Histogram;
use rockpool_e2e::lab::{Lab, Router, Servers};
use rockpool_e2e::{Device, OpenPool, files};
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

const POOL: &str = "bench";
const COMMAND_INTERVAL: Duration = Duration::from_millis(10);
const IDLE_TIME: Duration = Duration::from_secs(3);
const COLUMNS: &[&str] = &["seconds", "p50 ms", "p99 ms", "max ms", "peak MiB"];

#[derive(Args, Debug)]
pub(crate) struct Settings {
    /// The size of the offer that is hashed
    #[arg(long, default_value_t = 10_240, value_parser = value_parser!(u64).range(1..=1 << 20))]
    offered_mib: u64,
    /// The size of the download that is relayed
    #[arg(long, default_value_t = 2_048, value_parser = value_parser!(u64).range(1..=1 << 20))]
    relayed_mib: u64,
}

pub(crate) fn run(root: &Path, settings: &Settings, report: &mut Report) -> Result<()> {
    if let Some(reason) = Lab::unsupported_reason() {
        bail!("this machine cannot emulate NATs ({reason}); install iproute2 and nftables");
    }
    let mut lab = Lab::start(root, Servers::NodeAlone)?;
    // Without TURN, two symmetric NATs cannot connect, so the download needs the member between them.
    let sender = lab.add_user("sender", Router::Symmetric)?;
    let relay = lab.add_user("relay", Router::NoNat)?;
    let receiver = lab.add_user("receiver", Router::Symmetric)?;
    let (sender, relay, receiver) = (&sender.device, &relay.device, &receiver.device);
    sender.must(&["pool", "create", POOL])?;
    for device in [relay, receiver] {
        let invite = sender.must(&["pool", "invite", POOL])?;
        device.must_with(&["pool", "join", "-"], invite["invite"].as_str().context("an invite")?)?;
    }
    let (at_sender, at_relay, mut at_receiver) = (sender.open(POOL)?, relay.open(POOL)?, receiver.open(POOL)?);

    let mut table = Table::new("Latency of `status`, sent every 10 ms", COLUMNS);
    let idle = || {
        std::thread::sleep(IDLE_TIME);
        Ok(Value::Null)
    };
    table.add_row("idle", measure_during(relay, &at_relay, idle)?);

    let source = root.join("source.bin");
    let offer = || sender.must(&["send", &source.to_string_lossy()]);
    generate_synced(&source, settings.relayed_mib)?;
    let id = offer()?["id"].as_str().context("an offer has an id")?.to_owned();
    at_receiver.wait_for("the offer", Duration::from_secs(60), |event| event["event"] == "offer")?;
    let copy = root.join("copy");
    let download = || receiver.must(&["get", &id, "--to", &copy.to_string_lossy()]);
    table.add_row(format!("relaying {} MiB", settings.relayed_mib), measure_during(relay, &at_relay, download)?);
    ensure!(files::hash(&copy.join("source.bin"))? == files::hash(&source)?, "the copy differs");
    ensure!(receiver.must(&["status"])?["linked"].as_array().map(Vec::len) == Some(1), "nothing was relayed");
    sender.must(&["withdraw", &id])?;
    receiver.must(&["downloads", "delete", &id, "--yes"])?;

    generate_synced(&source, settings.offered_mib)?;
    table.add_row(format!("offering {} MiB", settings.offered_mib), measure_during(sender, &at_sender, offer)?);
    report.add_table(table);
    Ok(())
}

/// Writes a file and syncs it, so that the kernel does not write it back during a measurement.
fn generate_synced(path: &Path, mib: u64) -> Result<()> {
    files::generate(path, mib << 20, mib)?;
    Ok(std::fs::File::open(path)?.sync_all()?)
}

/// Times commands at a device's socket for as long as `work` runs, and returns a row of the table.
fn measure_during(device: &Device, open: &OpenPool, work: impl FnOnce() -> Result<Value> + Send) -> Result<Vec<f64>> {
    let mut socket = BufReader::new(UnixStream::connect(device.home.join("daemon.sock"))?);
    let (mut times, began) = (Histogram::<u64>::new(3)?, Instant::now());
    std::thread::scope(|scope| {
        let worker = scope.spawn(work);
        while !worker.is_finished() {
            let (sent, mut reply) = (Instant::now(), String::new());
            socket.get_mut().write_all(b"{\"id\":1,\"kind\":\"status\"}\n")?;
            socket.read_line(&mut reply)?;
            ensure!(reply.contains("pool_id"), "unexpected reply to `status`: {reply}");
            // A stall also delays the commands that would have been sent meanwhile.
            times.record_correct(sent.elapsed().as_micros() as u64, COMMAND_INTERVAL.as_micros() as u64)?;
            std::thread::sleep(COMMAND_INTERVAL.saturating_sub(sent.elapsed()));
        }
        worker.join().ok().context("the measured work panicked")?
    })?;
    let [p50, p99, max] = [0.5, 0.99, 1.0].map(|quantile| quantile_ms(&times, quantile));
    Ok(vec![began.elapsed().as_secs_f64(), p50, p99, max, peak_resident_mib(open.process.pid())?])
}
