//! Command-line options of `rockpool-storm`.

use std::path::PathBuf;

use clap::{Parser, ValueEnum, value_parser};

use crate::faults::Fault;

const HELP_EXAMPLES: &str = "Examples:
  rockpool-storm --minutes 20                       three and five nodes, all faults, a fresh seed
  rockpool-storm --nodes 3 --only pause,one-way     hunt stale reads
  rockpool-storm --lying-disk --expect-anomaly      check that it detects disks that don't sync

The nodes are the rockpool-node beside this program, or in $ROCKPOOL_BIN_DIR. Their folders lie in $TMPDIR, and stay after a failure.
No root is needed, and this machine's clock, disk and network stay as they are. More: docs/internals/fault-injection.md";

/// Runs real nodes under faults, and checks that all that their clients saw is strictly serializable
#[derive(Parser)]
#[command(name = "rockpool-storm", version, after_help = HELP_EXAMPLES)]
pub(crate) struct Options {
    /// For how long to run; each cluster gets at least one fault
    #[arg(long, default_value_t = 1.0)]
    pub minutes: f64,
    /// Chooses the faults; the timing of real processes is never the same twice [default: a fresh one]
    #[arg(long)]
    pub seed: Option<u64>,
    /// Sizes of the clusters, which take turns
    #[arg(long, value_delimiter = ',', default_value = "3,5", value_parser = value_parser!(u8).range(3..=5))]
    pub nodes: Vec<u8>,
    /// Transactions a second that all clients together attempt, at most
    #[arg(long, default_value_t = 3000, value_parser = value_parser!(u32).range(10..))]
    pub rate: u32,
    /// Only these faults [default: all]
    #[arg(long, value_delimiter = ',', value_name = "FAULTS")]
    only: Vec<Fault>,
    /// Blackouts of disks that acknowledge syncs and do none, which no system survives
    #[arg(long, conflicts_with_all = ["nats", "only"])]
    pub lying_disk: bool,
    /// Blackouts of this nats-server instead of Rockpool; `make convict` installs one
    #[arg(long, value_name = "PROGRAM", conflicts_with = "only")]
    pub nats: Option<PathBuf>,
    /// Control experiment: configure NATS to sync before it acknowledges
    #[arg(long, requires = "nats")]
    pub nats_syncs: bool,
    /// Succeed only if the checker finds an anomaly in the history
    #[arg(long)]
    pub expect_anomaly: bool,
}

impl Options {
    /// Returns true for runs that test the checker itself. Power losses then discard all unsynced data without tearing,
    /// so that the nodes restart cleanly and only the checker can detect the loss.
    pub(crate) fn is_checker_self_test(&self) -> bool {
        self.lying_disk || self.nats.is_some()
    }

    /// Returns the fault kinds to inject; the list is never empty.
    pub(crate) fn faults(&self) -> Vec<Fault> {
        match &self.only[..] {
            _ if self.is_checker_self_test() => vec![Fault::Blackout],
            [] => Fault::value_variants().to_vec(),
            only => only.to_vec(),
        }
    }
}
