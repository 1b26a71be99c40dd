//! How long a message takes between two online devices that cannot link: through a member, and through the mailbox.

use crate::report::{Report, Table, quantile_ms};
use anyhow::{Context, Result, bail, ensure};
use hdrhistogram::Histogram;
use rockpool_e2e::lab::{Lab, Router, Servers};
use rockpool_e2e::{Device, OpenPool, files};
use serde_json::Value;
use std::path::Path;
use std::time::{Duration, Instant};

const COLUMNS: &[&str] = &["shown p50 ms", "shown max ms", "marked p50 ms", "marked max ms"];
/// Long enough to measure a message that waits for a timed poll.
const TIMEOUT: Duration = Duration::from_secs(90);
const PAUSE: Duration = Duration::from_millis(500);
const FILE_BYTES: u64 = 16 << 20;

pub(crate) fn run(root: &Path, rounds: u32, report: &mut Report) -> Result<()> {
    if let Some(reason) = Lab::unsupported_reason() {
        bail!("this machine cannot emulate NATs ({reason}); install iproute2 and nftables");
    }
    let mut lab = Lab::start(root, Servers::NodeAlone)?;
    // Without a relay, two symmetric NATs cannot connect.
    let (ann, bob) = (lab.add_user("ann", Router::Symmetric)?, lab.add_user("bob", Router::Symmetric)?);
    let eve = lab.add_user("eve", Router::NoNat)?;
    let (ann, bob, eve) = (&ann.device, &bob.device, &eve.device);
    let mut table = Table::new("From the start of `rockpool say` until a device without a link has it", COLUMNS);

    let mut open = open_pool("member", "off", &[ann, bob, eve])?;
    table.add_row("through a member", time_messages(ann, &mut open[1], rounds)?);
    check_whispered_file(root, ann, bob, &mut open[1])?;
    [ann, bob, eve].iter().try_for_each(|device| device.must(&["close"]).map(drop))?;
    drop(open);

    let mut open = open_pool("mailbox", "on", &[ann, bob])?;
    table.add_row("through the mailbox", time_messages(ann, &mut open[1], rounds)?);
    report.add_table(table);
    Ok(())
}

/// Creates a pool of these devices, and opens it on each.
fn open_pool(pool: &str, mailbox: &str, devices: &[&Device]) -> Result<Vec<OpenPool>> {
    devices[0].must(&["pool", "create", pool])?;
    devices[0].must(&["pool", "settings", pool, "--mailbox", mailbox])?;
    for device in &devices[1..] {
        let invite = devices[0].must(&["pool", "invite", pool])?;
        device.must_with(&["pool", "join", "-"], invite["invite"].as_str().context("an invite")?)?;
    }
    devices.iter().map(|device| device.open(pool)).collect()
}

/// Times messages until Bob shows them, and until their author marks them as delivered to him. Returns a row of the table.
fn time_messages(author: &Device, at_bob: &mut OpenPool, rounds: u32) -> Result<Vec<f64>> {
    let (mut shown, mut marked) = (Histogram::<u64>::new(3)?, Histogram::<u64>::new(3)?);
    for round in 0..=rounds {
        let began = Instant::now();
        let id = author.must(&["say", "hello"])?["id"].clone();
        at_bob.wait_for("the message", TIMEOUT, |event| event["event"] == "message" && event["id"] == id)?;
        let shown_after = began.elapsed();
        let is_marked = |it: &Value| it["id"] == id && it["delivery"]["delivered_to"].to_string().contains("bob");
        rockpool_e2e::wait_until("the delivery mark", TIMEOUT, || {
            author.must(&["history"]).ok()?.as_array()?.iter().any(is_marked).then_some(())
        })?;
        // The first message waits for the devices to start and to get their keys.
        if round > 0 {
            shown.record(shown_after.as_micros() as u64)?;
            marked.record(began.elapsed().as_micros() as u64)?;
        }
        std::thread::sleep(PAUSE);
    }
    let is_direct = |event: &Value| event["event"] == "linked" && event["device"] == author.name.as_str();
    ensure!(!at_bob.seen().any(is_direct), "the two devices had a link");
    Ok([shown, marked].iter().flat_map(|times| [0.5, 1.0].map(|quantile| quantile_ms(times, quantile))).collect())
}

fn check_whispered_file(root: &Path, ann: &Device, bob: &Device, at_bob: &mut OpenPool) -> Result<()> {
    let (source, copy) = (root.join("source.bin"), root.join("copy"));
    files::generate(&source, FILE_BYTES, 1)?;
    ann.must(&["whisper", "bob", "--file", &source.to_string_lossy()])?;
    let (_, offer) = at_bob.wait_for("the offer", TIMEOUT, |event| event["event"] == "offer")?;
    bob.must(&["get", offer["id"].as_str().context("an offer has an id")?, "--to", &copy.to_string_lossy()])?;
    ensure!(files::hash(&copy.join("source.bin"))? == files::hash(&source)?, "the whispered file differs");
    Ok(())
}
