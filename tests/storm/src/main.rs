//! `rockpool-storm`: injects faults into real nodes and checks their clients' history
//! (docs/internals/fault-injection.md).
//!
//! ```text
//!   campaign   clusters, rounds, counts
//!   faults     the injected faults, through `proxy` (network) and `host` (process, disk, clock)
//!   clients    the workload on a `system`: `rockpool`, or `nats`, which is known to lose writes
//!   table_changes   a second workload, of deletes and schema changes
//!   check      checks the clients' `history` for anomalies
//! ```

mod campaign;
mod check;
mod clients;
mod faults;
mod history;
mod host;
mod nats;
mod options;
mod proxy;
mod rockpool;
mod system;
mod table_changes;

use std::hash::{BuildHasher, RandomState};
use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::Parser;
use rockpool_e2e::process::{halt_if_interrupted, on_interrupt, remove_folder};

use campaign::Campaign;
use check::Anomaly;
use options::Options;

fn main() -> ExitCode {
    match run(&Options::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("FAILED: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: &Options) -> Result<()> {
    let seed = options.seed.unwrap_or_else(|| RandomState::new().hash_one(()) >> 24);
    let folder = tempfile::Builder::new().prefix("rockpool-storm-").tempdir()?.keep().canonicalize()?;
    let left = folder.clone();
    on_interrupt(move || {
        remove_folder(&left);
        eprintln!("Interrupted.");
        130
    })?;
    println!("A storm of {} min with --seed {seed}", options.minutes);
    let mut campaign = Campaign::new(options, seed);
    let result = campaign.run(&folder);
    halt_if_interrupted();
    campaign.summarize();
    let verdict = match result {
        Ok(()) if options.expect_anomaly => {
            Err(anyhow::anyhow!("an anomaly was expected and none was found (--seed {seed})"))
        }
        Ok(()) => Ok(format!("No anomaly (--seed {seed}).")),
        Err(error) if options.expect_anomaly && error.is::<Anomaly>() => {
            Ok(format!("Anomaly detected, as expected. {error}"))
        }
        Err(error) => {
            bail!("{error:#}\n\nThat was --seed {seed}. History, faults, logs and data stay in {}", folder.display())
        }
    };
    remove_folder(&folder);
    verdict.map(|verdict| println!("{verdict}"))
}
