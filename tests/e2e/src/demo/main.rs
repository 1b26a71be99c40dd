//! `make demo`: runs all of Rockpool once with real processes, and checks the results.
//!
//! ```text
//!   three nodes  ->  two users, three devices, a pool  ->  chat  ->  a folder transfer starts
//!        kill -9 of the leader during the transfer  ->  chat and transfer continue
//!        third device joins through the survivors  ->  history and folder  ->  file hashes, tables, summary
//! ```
//!
//! The exit status is 0 only if every check in the summary passes. All child processes stop when the demo ends, for any
//! reason.

mod large_pool;
mod nat;
mod outage;
mod postgres;
mod scenario;
mod summary;
mod tab;

use anyhow::{Context, Result};
use clap::Parser;
use rockpool_e2e::process;
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

/// Show Rockpool at work: three nodes, two people, three devices, one killed leader.
#[derive(Parser, Debug)]
#[command(name = "rockpool-demo")]
pub struct Args {
    /// Leave everything running at the end, and say how to join it
    #[arg(long)]
    keep: bool,
    /// Show stateless nodes on PostgreSQL instead: a migration there and back, and a failover
    #[arg(long, conflicts_with = "keep")]
    postgres: bool,
    /// Where data, homes and logs go; emptied at the start
    #[arg(long, value_name = "DIR", default_value = "demo-data")]
    data: PathBuf,
    /// The folder to share beside the generated file
    #[arg(long, value_name = "DIR", default_value = ".")]
    source: PathBuf,
    /// Size of the generated file
    #[arg(long, value_name = "MIB", default_value_t = 512)]
    size_mib: u64,
}

fn main() -> ExitCode {
    match run(Args::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("\nThe demonstration stopped: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Set once the demo has passed and is only being kept running, so that an interrupt exits with status 0.
static DEMO_PASSED: AtomicBool = AtomicBool::new(false);

fn run(args: Args) -> Result<bool> {
    let _mark = claim_folder(&args.data)?;
    let data = args.data.canonicalize()?;
    process::on_interrupt(|| {
        let finished = DEMO_PASSED.load(Ordering::SeqCst);
        println!("\n   {}; nodes and devices have ended", if finished { "Done" } else { "Interrupted" });
        if finished { 0 } else { 130 }
    })?;
    if args.postgres {
        return Ok(postgres::run(&data)?.print());
    }
    let demo = scenario::Demo::run(&args, &data)?;
    let passed = demo.summary.print();
    if args.keep {
        demo.print_join_instructions(&data)?;
        DEMO_PASSED.store(passed, Ordering::SeqCst);
        loop {
            std::thread::park();
        }
    }
    Ok(passed)
}

/// Claims `folder` for this demo, emptying it if an earlier demo created it. The returned file holds the lock on it.
fn claim_folder(folder: &Path) -> Result<File> {
    let mark = folder.join(scenario::FOLDER_MARKER_FILE);
    if folder.exists() {
        anyhow::ensure!(
            mark.exists(),
            "{} exists and is not from an earlier demonstration; it is left alone. Name another with --data",
            folder.display()
        );
        match File::open(&mark).with_context(|| mark.display().to_string())?.try_lock() {
            Err(TryLockError::WouldBlock) => anyhow::bail!(
                "another demonstration is using {}: end it with Ctrl-C in its terminal, or name another folder with --data",
                folder.display()
            ),
            locked => locked.with_context(|| mark.display().to_string())?,
        }
        fs::remove_dir_all(folder).with_context(|| format!("emptying {}", folder.display()))?;
    }
    fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
    fs::write(&mark, "made by make demo; removed by the next one\n").with_context(|| mark.display().to_string())?;
    let mark = File::open(&mark)?;
    mark.try_lock()?;
    Ok(mark)
}
