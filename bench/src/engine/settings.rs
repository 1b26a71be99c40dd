//! Command-line options of `rockpool-bench engine`.

use super::{etcd, postgres};
use anyhow::{Result, ensure};
use clap::{Args, ValueEnum, value_parser};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Text at the end of `--help`.
pub(crate) const HELP_EXAMPLES: &str = "\
Examples:
  rockpool-bench engine --against etcd,postgres
      everything: about 25 minutes, and 15 GB of disk
  rockpool-bench engine --against postgres --only inserts,selects --seconds 1 --rounds 1
      a quick look

The rivals are Debian's packages (sudo apt-get install postgresql etcd-server), started on free
ports of the loopback and stopped again; servers that run already are left alone. A missed goal is
no error: the exit status is 1 only if something could not be measured or a write was lost.";

/// A system to compare Rockpool with.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub(super) enum BaselineSystem {
    /// Three members
    Etcd,
    /// A primary that waits for one of two standbys; for selects, alone
    Postgres,
}

/// A part of the benchmark, which starts its own servers and fails independently.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub(super) enum Part {
    /// Durable single-row inserts
    Inserts,
    /// Linearizable point selects
    Selects,
    /// pgbench's TPC-B-like transactions
    Tpcb,
    /// Inserts with 2 ms added to every sync
    SlowSync,
    /// The leader killed under load
    Failover,
    /// Inserts on five nodes and on three
    FiveNodes,
    /// Memory with many rows, and the time to serve after kill -9
    Large,
}

/// Options of the engine benchmark.
#[derive(Args, Debug)]
pub(crate) struct Settings {
    /// Start these systems and run the same loads on them in turn [default: none]
    #[arg(long, value_delimiter = ',', value_name = "RIVALS")]
    pub(super) against: Vec<BaselineSystem>,
    /// Only these parts [default: all]
    #[arg(long, value_delimiter = ',', value_name = "PARTS")]
    only: Vec<Part>,
    /// How long each run lasts
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// How often each run is repeated
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=1000))]
    pub(super) rounds: u32,
    /// How many connections insert and select, one run each
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64], value_parser = value_parser!(u16).range(1..=256))]
    pub(super) connections: Vec<u16>,
    /// pgbench's scale: branches of 100,000 accounts
    #[arg(long, default_value_t = 10, value_parser = value_parser!(i64).range(1..=1000))]
    pub(super) scale: i64,
    /// How often the leader is killed
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u32).range(1..=1000))]
    pub(super) kills: u32,
    /// How many rows the part `large` loads
    #[arg(long, default_value_t = 10_000_000, value_parser = value_parser!(i64).range(1..=10_000_000_000))]
    pub(super) rows: i64,
    /// Where engine.json, engine.md and the plots are written, after each part
    #[arg(long, default_value = "target/bench", value_name = "DIR")]
    pub(super) out: PathBuf,
}

impl Settings {
    /// Checks that the baseline systems can run, before anything starts. Returns the folder to measure in.
    pub(crate) fn check_prerequisites(&self, data: Option<&Path>) -> Result<PathBuf> {
        if self.against.contains(&BaselineSystem::Etcd) {
            etcd::describe_version_and_flags()?;
        }
        let folder = data.unwrap_or(Path::new("."));
        if self.against.contains(&BaselineSystem::Postgres) {
            postgres::find_program("postgres")?;
            if !postgres::server_can_access(folder)? {
                let why = format!("PostgreSQL does not run as root, and its account can't enter {}", folder.display());
                ensure!(data.is_none(), "{why}. Name another folder, as in --data /var/tmp");
                eprintln!("{why}: everything is measured in /var/tmp");
                return Ok("/var/tmp".into());
            }
        }
        Ok(folder.to_path_buf())
    }

    /// Returns the selected parts with their names.
    pub(super) fn selected_parts(&self) -> Vec<(Part, String)> {
        let wanted = Part::value_variants().iter().filter(|part| self.only.is_empty() || self.only.contains(part));
        wanted.filter_map(|part| Some((*part, part.to_possible_value()?.get_name().to_owned()))).collect()
    }

    /// Returns the duration of each run.
    pub(super) fn run_duration(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }
}
