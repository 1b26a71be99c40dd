//! The rate of a transfer through the node's relay, beside the same through coturn.

use crate::report::{Report, Table, min_median_max};
use anyhow::{Context, Result, bail, ensure};
use clap::value_parser;
use rockpool_e2e::lab::{Lab, LinkedPair, Router, Servers};
use std::path::Path;

const COLUMNS: &[&str] = &["node MiB/s", "coturn MiB/s", "ratio", "lowest", "highest"];

#[derive(clap::Args, Debug)]
pub(crate) struct Settings {
    /// The size of the file
    #[arg(long, default_value_t = 128, value_parser = value_parser!(u64).range(1..=4096))]
    mib: u64,
    /// How many transfers take each way
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
}

pub(crate) fn run(root: &Path, settings: &Settings, report: &mut Report) -> Result<()> {
    if let Some(reason) = Lab::unsupported_reason() {
        bail!("this machine cannot emulate NATs ({reason}); install iproute2, nftables and coturn");
    }
    let mut table = Table::new("A relayed download: medians of alternating rounds", COLUMNS);
    for (over, router) in [("UDP", Router::Symmetric), ("TLS", Router::WebOnly)] {
        let (mut node, mut coturn) = (Vec::new(), Vec::new());
        for _ in 0..settings.rounds {
            node.push(measure(root, Servers::NodeRelay, (over, router), settings.mib)?);
            coturn.push(measure(root, Servers::WithCoturn, (over, router), settings.mib)?);
        }
        let (lowest, ratio, highest) = min_median_max(&Vec::from_iter(node.iter().zip(&coturn).map(|(a, b)| a / b)));
        table.add_row(over, vec![min_median_max(&node).1, min_median_max(&coturn).1, ratio, lowest, highest]);
    }
    report.add_table(table);
    Ok(())
}

/// Returns the MiB/s of one download in a new lab.
fn measure(root: &Path, servers: Servers, (over, router): (&str, Router), mib: u64) -> Result<f64> {
    let folder = tempfile::tempdir_in(root)?;
    let mut lab = Lab::start(folder.path(), servers)?;
    let (ann, bob) = (lab.add_user("ann", router)?, lab.add_user("bob", router)?);
    let mut pair = LinkedPair::begin(&ann.device, &bob.device)?;
    // The first download waits for the connection that carries files.
    pair.transfer_file(1000)?;
    let seconds = pair.transfer_file(mib << 20)?["elapsed_ms"].as_f64().context("`get` reports its time")? / 1000.0;
    let status = bob.device.must(&["status"])?;
    for path in status["paths"].as_array().context("`status` lists paths")? {
        ensure!(path["way"] == "relayed" && path["over"] == over, "not relayed over {over}: {path}");
    }
    pair.end()?;
    Ok(mib as f64 / seconds)
}
