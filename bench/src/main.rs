//! `rockpool-bench`: Rockpool's benchmarks, run on real processes.
//!
//! ```text
//!   sql        durable single-row inserts and point selects over pgwire, several connections; --against another server
//!   queries    single queries that join tables without an index; --against another server
//!   failover   how long no write is acknowledged when the leader is killed
//!   transfer   file transfer between two devices, compared with a plain WebRTC channel or, over emulated links, rivals
//!   idle       memory of an idle node and an idle device
//!   abuse      the effect of connection and request floods on a node and its normal load
//!   all        all of the above, as reported in docs/reference/performance.md
//!   engine     the store against its goals, compared with PostgreSQL and etcd, which it starts itself
//!   devices    the services under thousands of scripted devices: cost, failover, balance; --against another build
//!   large-tables  time and memory of statements that change millions of rows; --against PostgreSQL
//!   analytics  CPU time of TPC-H, scans and bulk loads, beside PostgreSQL, which it starts itself
//!   commands   latency of a device's commands while it hashes an offer or relays a download
//!   history    start, idle CPU and memory of a device with five years of messages, and a new device's wait
//!   detours    delay of a message between devices that cannot link, through a member and through the mailbox
//!   relay      a file through the node's relay, beside coturn
//!   churn      thirty devices chat for ten minutes while some are killed and others start
//!   live       a broadcast to 9, 27 and 63 devices: delay, loss, upload, and the effect on chat latency
//! ```
//!
//! Every report starts with the machine and its fsync latency, without which insert rates cannot be interpreted.
//! Measurements run in rounds; each figure is the median, with the minimum and maximum. `--json` prints the report as
//! one JSON value. All processes are stopped and all data is removed when the benchmark ends or is interrupted.

mod abuse;
mod analytics;
mod churn;
mod commands;
mod detours;
mod devices;
mod engine;
mod failover;
mod history;
mod idle;
mod large_pool;
mod large_tables;
mod links;
mod live;
mod load;
mod machine;
mod queries;
mod relay;
mod report;
mod server;
mod sql;
mod transfer;
mod usage;

use anyhow::{Context, Result};
use clap::{Args, Parser, Subcommand, value_parser};
use report::Report;
use rockpool_e2e::process;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// Largest file size that `transfer` accepts, in MiB (1 TiB).
const TRANSFER_MIB_MAX: u64 = 1 << 20;
/// Largest cluster size that `sql` accepts.
const NODES_MAX: u64 = 7;

/// Measure how fast Rockpool is on this machine, and how quickly it recovers
#[derive(Parser, Debug)]
#[command(name = "rockpool-bench", version, max_term_width = 100)]
struct Cli {
    /// Print JSON instead of tables
    #[arg(long, global = true)]
    json: bool,
    /// Where nodes and homes are kept while measuring: the disk that is measured [default: a temporary folder here]
    #[arg(long, global = true, value_name = "DIR")]
    data: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Measure durable single-row inserts and point selects over the PostgreSQL protocol
    Sql(SqlArgs),
    /// Measure how long queries take that relate tables without an index
    Queries {
        /// How often each runs
        #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=1000))]
        rounds: u32,
        /// Also run the same queries on this server, as for `sql`; the schema is rockpool_bench_queries
        #[arg(long, value_name = "URL")]
        against: Option<String>,
    },
    /// Measure the pause in acknowledged writes when the leader is killed with SIGKILL
    Failover {
        /// How often the leader is killed
        #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=1000))]
        rounds: u32,
    },
    /// Measure how fast a file goes from one device to another, beside a plain WebRTC channel or other programs
    #[command(after_help = links::HELP_EXAMPLES)]
    Transfer {
        /// The file's size [default: 1024]; over emulated links, a limit to each row's own size
        #[arg(long, value_parser = value_parser!(u64).range(1..=TRANSFER_MIB_MAX))]
        mib: Option<u64>,
        /// How often the file is sent
        #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=1000))]
        rounds: u32,
        #[command(flatten)]
        links: links::Settings,
    },
    /// Measure the memory of an idle node and an idle device program
    Idle,
    /// Measure what clients and a node notice of floods: silent connections, calls that never end, guessed passwords
    Abuse {
        /// Run each flood briefly, only to check that the node survives it
        #[arg(long)]
        short: bool,
    },
    /// Measure all of the above with their defaults, one node and three: what docs/reference/performance.md states
    All,
    /// Measure missing messages, links and processor time in a pool whose devices are killed and started all the time
    Churn(churn::Settings),
    /// Measure how quickly a device answers while it hashes a large offer, and while it relays a download
    Commands(commands::Settings),
    /// Measure what five years of messages and attachments cost a device, beside a tenth of them
    History(history::Settings),
    /// Measure how long a message takes between two devices that cannot link: through a member, and through the mailbox
    Detours {
        /// How many messages take each way
        #[arg(long, default_value_t = 20, value_parser = value_parser!(u32).range(1..=1000))]
        rounds: u32,
    },
    /// Measure a transfer through the node's relay, and the same through coturn
    Relay(relay::Settings),
    /// Measure delay, loss and upload of a broadcast, and chat latency during it
    Live(live::Settings),
    /// Measure time and memory of loading, changing, indexing and dropping a large table
    LargeTables(large_tables::Settings),
    /// Measure the CPU time of TPC-H's queries, of scans and of bulk loads, beside PostgreSQL
    Analytics(analytics::Settings),
    /// Measure the replicated store against its goals, beside PostgreSQL and etcd
    #[command(after_help = engine::HELP_EXAMPLES)]
    Engine(engine::Settings),
    /// Measure what devices cost three nodes, and what they notice when a node dies, restarts or joins
    #[command(after_help = devices::HELP_EXAMPLES)]
    Devices(devices::Settings),
}

#[derive(Args, Debug)]
struct SqlArgs {
    /// How many nodes
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..=NODES_MAX))]
    nodes: u64,
    /// How many connections, one run each
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64], value_parser = value_parser!(u64).range(1..=1000))]
    connections: Vec<u64>,
    /// How long each run lasts
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// How often each run is repeated
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Have this server do the very same in turn: postgres://user@host:5432/database. It makes and drops the table
    /// rockpool_bench. The password may stand in $PGPASSWORD; `sslmode=require` uses TLS without checking the certificate
    #[arg(long, value_name = "URL")]
    against: Option<String>,
}

impl SqlArgs {
    fn settings(&self) -> sql::Settings {
        sql::Settings {
            nodes: self.nodes as usize,
            connections: self.connections.iter().map(|count| *count as usize).collect(),
            time: Duration::from_secs(self.seconds),
            rounds: self.rounds,
            against: self.against.clone(),
        }
    }
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    match run(&cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("rockpool-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(cli: &Cli) -> Result<()> {
    if matches!(&cli.command, Command::Devices(settings) if settings.worker) {
        return devices::run_worker();
    }
    process::binary("rockpool-node")?;
    let folder = if let Command::Engine(settings) = &cli.command {
        settings.check_prerequisites(cli.data.as_deref())?
    } else {
        process::binary("rockpool")?;
        cli.data.clone().unwrap_or_else(|| PathBuf::from("."))
    };
    let place = || format!("{} can't be measured on", folder.display());
    std::fs::create_dir_all(&folder).with_context(place)?;
    let here = tempfile::Builder::new().prefix("rockpool-bench-").tempdir_in(&folder).with_context(place)?;
    let root = here.path().canonicalize()?;
    process::on_interrupt({
        let root = root.clone();
        move || {
            process::remove_folder(&root);
            eprintln!("rockpool-bench: interrupted; its processes are stopped and its data is removed");
            130
        }
    })?;
    let mut report = Report::new();
    machine::add_machine_description(&root, &mut report)?;
    match &cli.command {
        Command::Sql(args) => sql::run(&root.join("sql"), &args.settings(), &mut report)?,
        Command::Queries { rounds, against } => {
            queries::run(&root.join("queries"), *rounds, against.as_deref(), &mut report)?;
        }
        Command::Failover { rounds } => failover::run(&root.join("failover"), *rounds, &mut report)?,
        Command::Transfer { mib, rounds, links } if links.is_requested() => {
            return links::Run { root: &root, settings: links, mib: *mib, rounds: *rounds }.measure(report, cli.json);
        }
        Command::Transfer { mib, rounds, .. } => {
            transfer::run(&root.join("transfer"), mib.unwrap_or(1024), *rounds, &mut report)?;
        }
        Command::Churn(settings) => churn::run(&root, settings, &mut report)?,
        Command::Commands(settings) => commands::run(&root, settings, &mut report)?,
        Command::History(settings) => history::run(&root, settings, &mut report)?,
        Command::Relay(settings) => relay::run(&root, settings, &mut report)?,
        Command::Detours { rounds } => detours::run(&root, *rounds, &mut report)?,
        Command::Engine(settings) => return engine::run(&root, settings, report, cli.json),
        Command::Devices(settings) => return devices::run(&root, settings, report, cli.json),
        Command::Live(settings) => live::run(&root, settings, &mut report)?,
        Command::LargeTables(settings) => large_tables::run(&root, settings, &mut report)?,
        Command::Analytics(settings) => analytics::run(&root, settings, &mut report)?,
        Command::Idle => idle::run(&root.join("idle"), &mut report)?,
        Command::Abuse { short } => {
            let settings = if *short { abuse::Settings::SMOKE_TEST } else { abuse::Settings::FULL_RUN };
            abuse::run(&root.join("abuse"), settings, &mut report)?;
        }
        Command::All => {
            for nodes in [1, 3] {
                let settings = sql::Settings {
                    nodes,
                    connections: vec![1, 16, 64],
                    time: Duration::from_secs(5),
                    rounds: 3,
                    against: None,
                };
                sql::run(&root.join(format!("sql{nodes}")), &settings, &mut report)?;
            }
            queries::run(&root.join("queries"), 5, None, &mut report)?;
            failover::run(&root.join("failover"), 5, &mut report)?;
            transfer::run(&root.join("transfer"), 1024, 3, &mut report)?;
            idle::run(&root.join("idle"), &mut report)?;
            abuse::run(&root.join("abuse"), abuse::Settings::FULL_RUN, &mut report)?;
        }
    }
    machine::record_load_average("load after", &mut report);
    if cli.json {
        println!("{}", report.json());
    } else {
        report.print();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn every_command_and_option_has_help_text() {
        let mut command = Cli::command();
        command.build();
        assert!(command.render_help().to_string().starts_with("Measure how fast Rockpool is on this machine"));
        for inner in command.get_subcommands().filter(|inner| inner.get_name() != "help") {
            let about = inner.get_about().map(ToString::to_string).unwrap_or_default();
            assert!(about.starts_with("Measure ") && !about.ends_with('.'), "{about:?}");
            assert!(inner.get_arguments().all(|argument| argument.get_help().is_some()), "{}", inner.get_name());
        }
    }
}
