//! The simulator's command line. See the library's crate documentation and `docs/internals/simulator.md`.

use clap::Parser;
use rockpool_sim::{FAULTS, Kind, Mutant, Outcome, Settings, run, say};
use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

/// Run a simulated cluster from a seed, or many of them.
#[derive(Parser, Debug)]
#[command(name = "rockpool-sim", version, max_term_width = 100)]
struct Cli {
    /// Run this seed alone
    #[arg(long, conflicts_with_all = ["seeds", "minutes"])]
    seed: Option<u64>,
    /// Print each line of the trace (with --seed)
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Run this many seeds
    #[arg(long, value_name = "N")]
    seeds: Option<u64>,
    /// Run seeds for this long
    #[arg(long, value_name = "N", conflicts_with = "seeds")]
    minutes: Option<u64>,
    /// The first seed of many [default: 1; with --minutes a fresh one, from the clock]
    #[arg(long, value_name = "SEED")]
    from: Option<u64>,
    /// Start no more seeds once one has failed
    #[arg(long)]
    fail_fast: bool,
    /// Leave out the report of what the seeds reached
    #[arg(long)]
    brief: bool,
    /// Run each seed twice and compare the traces; with N, every Nth of many
    #[arg(long, value_name = "N", num_args = 0..=1, default_missing_value = "1")]
    twice: Option<NonZeroU64>,
    /// Inject this bug; the command then fails if no run detects it
    #[arg(long, value_enum)]
    mutant: Option<Mutant>,
    /// Run only this kind [default: each in turn, or the one that the mutant applies to]
    #[arg(long, value_enum)]
    kind: Option<Kind>,
    /// Measure a broadcast to 9, 27 and 63 devices instead: delay, loss, upload, the largest bit rate
    #[arg(long, conflicts_with_all = ["seeds", "minutes", "mutant", "kind"])]
    live: bool,
    /// Measure file transfers instead: a long fast link, several seeders, many receivers, relays
    #[arg(long, conflicts_with_all = ["seeds", "minutes", "mutant", "kind", "live"])]
    transfers: bool,
    /// Run this many devices on 3 to 15 nodes instead: a node dies, and a new one takes its place
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(6_000..=1_000_000))]
    #[arg(conflicts_with_all = ["seeds", "minutes", "mutant", "kind", "live", "transfers"])]
    devices: Option<u32>,
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    if cli.kind == Some(Kind::Years) {
        return run_years();
    }
    if cli.live {
        rockpool_sim::live::report(cli.seed.unwrap_or(1));
        return ExitCode::SUCCESS;
    }
    if cli.transfers {
        let Err(failure) = rockpool_sim::swarm::report(cli.seed.unwrap_or(1)) else { return ExitCode::SUCCESS };
        say!("FAILED: {failure}");
        return ExitCode::FAILURE;
    }
    if let Some(devices) = cli.devices {
        let Err(failure) = rockpool_sim::fleet::report(cli.seed.unwrap_or(1), devices as usize) else {
            return ExitCode::SUCCESS;
        };
        say!("FAILED: {failure}");
        return ExitCode::FAILURE;
    }
    let settings = Settings { mutant: cli.mutant, kind: cli.kind, print: cli.trace };
    if let Some(seed) = cli.seed {
        let outcome = run(seed, settings);
        let same =
            cli.twice.is_none() || run(seed, Settings { print: false, ..settings }).trace_hash == outcome.trace_hash;
        say!(
            "seed {seed}: {} transactions, {} trace lines, hash {}",
            outcome.transactions,
            outcome.trace_lines,
            outcome.trace_hash
        );
        let visited = outcome.marks.iter().filter(|(_, count)| **count > 0);
        visited.for_each(|(what, count)| say!("  {count:>8}  {what}"));
        if !same {
            say!("seed {seed} ran differently the second time");
        }
        return match &outcome.failure {
            Some(failure) => {
                say!("FAILED: {failure}");
                ExitCode::FAILURE
            }
            None if same => ExitCode::SUCCESS,
            None => ExitCode::FAILURE,
        };
    }
    run_many_seeds(&cli, settings)
}

/// Passes the arguments on to `rockpool-years`, which is apart so that this program needs no runtime and no files.
fn run_years() -> ExitCode {
    let program = std::env::current_exe().unwrap_or_default().with_file_name("rockpool-years");
    let status = std::process::Command::new(&program).args(std::env::args_os().skip(1)).status();
    let status =
        status.inspect_err(|error| say!("cannot run {}: {error}. Build it with: make build", program.display()));
    if status.is_ok_and(|status| status.success()) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Returns the time in milliseconds since 1970 as a first seed. It grows faster than seeds run, so campaigns never
/// overlap.
fn seed_from_clock() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(1, |since| since.as_millis() as u64)
}

fn print_coverage_report(marks: &BTreeMap<&'static str, u64>) {
    for (title, faults) in [("faults", true), ("what was visited", false)] {
        say!("{title}:");
        let listed = marks.iter().filter(|(what, count)| **count > 0 && FAULTS.contains(what) == faults);
        listed.for_each(|(what, count)| say!("  {count:>8}  {what}"));
    }
    marks.iter().filter(|(_, count)| **count == 0).for_each(|(what, _)| say!("no seed reached: {what}"));
}

fn run_many_seeds(cli: &Cli, settings: Settings) -> ExitCode {
    let start = Instant::now();
    let budget = cli.minutes.map(|minutes| Duration::from_secs(minutes * 60));
    let count = if budget.is_some() { u64::from(u32::MAX) } else { cli.seeds.unwrap_or(200) };
    let workers = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
    let (sender, outcomes) = std::sync::mpsc::channel::<(Outcome, bool)>();
    let from = cli.from.unwrap_or_else(|| if budget.is_some() { seed_from_clock() } else { 1 });
    say!("seeds from {from} on");
    let (twice, fail_fast) = (cli.twice, cli.fail_fast);
    let next = Arc::new(AtomicU64::new(0));
    let threads: Vec<_> = (0..workers)
        .map(|_| {
            let (sender, next) = (sender.clone(), Arc::clone(&next));
            std::thread::spawn(move || {
                let mut at = next.fetch_add(1, Ordering::Relaxed);
                while at < count && budget.is_none_or(|budget| start.elapsed() < budget) {
                    let seed = from + at;
                    let outcome = run(seed, settings);
                    let same = twice.is_none_or(|every| at % every != 0)
                        || run(seed, settings).trace_hash == outcome.trace_hash;
                    if fail_fast && outcome.failure.is_some() {
                        next.store(count, Ordering::Relaxed);
                    }
                    if sender.send((outcome, same)).is_err() {
                        return;
                    }
                    at = next.fetch_add(1, Ordering::Relaxed);
                }
            })
        })
        .collect();
    drop(sender);
    let mut failed = Vec::new();
    let (mut passed, mut transactions) = (0u64, 0usize);
    let mut marks: BTreeMap<&'static str, u64> = BTreeMap::new();
    for (outcome, same) in outcomes {
        transactions += outcome.transactions;
        outcome.marks.iter().for_each(|(what, count)| *marks.entry(what).or_default() += count);
        let trouble = outcome.failure.or_else(|| (!same).then(|| "two runs of the seed differ".to_string()));
        match trouble {
            Some(trouble) => {
                say!("seed {} FAILED: {trouble}", outcome.seed);
                say!(
                    "  again: {} {} --trace",
                    std::env::args().next().unwrap_or_default(),
                    settings.flags(outcome.seed)
                );
                failed.push(outcome.seed);
            }
            None => passed += 1,
        }
        if (passed + failed.len() as u64).is_multiple_of(50) {
            eprintln!("  {} seeds, {:.0} s", passed + failed.len() as u64, start.elapsed().as_secs_f64());
        }
    }
    for thread in threads {
        if thread.join().is_err() {
            failed.push(0);
            say!("a run panicked");
        }
    }
    say!("{transactions} transactions in {:.0} s", start.elapsed().as_secs_f64());
    if !cli.brief {
        print_coverage_report(&marks);
    }
    if let Some(mutant) = cli.mutant {
        say!("{mutant:?}: detected by {} of {} seeds", failed.len(), passed + failed.len() as u64);
        return if failed.is_empty() { ExitCode::FAILURE } else { ExitCode::SUCCESS };
    }
    say!("{passed} passed, {} failed", failed.len());
    if failed.is_empty() && passed > 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
