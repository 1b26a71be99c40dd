//! Years of a pool: people, devices and accidents drawn from a seed, and checked against seven rules.
//!
//! A `history` is played (`play`) in a `world`, which is `simulated` or made of real `processes`. The `model` records what
//! people did, and the `rules` compare it with what devices show. See `docs/internals/years.md`.

mod disk;
mod history;
mod model;
mod play;
mod processes;
mod rules;
mod simulated;
#[cfg(test)]
mod tests;
mod world;

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Instant, SystemTime};

use anyhow::anyhow;
use clap::Parser;
use parking_lot::Mutex;

use self::history::History;
use self::play::{Trace, play};
use self::processes::Processes;
use self::simulated::Simulated;

const SIMULATED_STEPS: usize = 50;
const REAL_STEPS: usize = 25;

/// Play years of a pool, and check that nothing is lost, leaked or claimed falsely.
#[derive(Parser)]
#[command(name = "rockpool-years", version, max_term_width = 100)]
struct Cli {
    /// Run this seed alone, and shrink it if it fails
    #[arg(long, conflicts_with_all = ["seeds", "minutes", "from"])]
    seed: Option<u64>,
    /// Play these steps, as a failure prints them
    #[arg(long, value_name = "HISTORY", conflicts_with_all = ["seed", "seeds", "minutes", "from"])]
    replay: Option<History>,
    /// Print each request, and what the devices show
    #[arg(long)]
    trace: bool,
    /// Run this many seeds
    #[arg(long, value_name = "N", default_value_t = 200)]
    seeds: u64,
    /// Run seeds for this long
    #[arg(long, value_name = "N")]
    minutes: Option<u64>,
    /// The first seed of many [default: 1; with --minutes a fresh one, from the clock]
    #[arg(long, value_name = "SEED")]
    from: Option<u64>,
    /// Start no more seeds once one has failed, and do not shrink it
    #[arg(long)]
    fail_fast: bool,
    /// Leave out the counts of requests
    #[arg(long)]
    brief: bool,
    /// Run each seed twice and compare the traces; with N, every Nth
    #[arg(long, value_name = "N", num_args = 0..=1, default_missing_value = "1", conflicts_with = "real")]
    twice: Option<NonZeroU64>,
    /// Use a real node and real processes, and shorter histories
    #[arg(long)]
    real: bool,
    /// How many seeds run at a time [default: one for each core]
    #[arg(long, value_name = "N")]
    jobs: Option<usize>,
    /// As `rockpool-sim` passes it on
    #[arg(long, hide = true, value_parser = ["years"])]
    kind: Option<String>,
}

/// Plays a history, and returns its trace and its failure.
fn run(history: &History, is_real: bool, prints: bool) -> (Trace, Option<String>) {
    let mut trace = Trace { prints, ..Trace::default() };
    let played = catch_unwind(AssertUnwindSafe(|| {
        // A simulation would spend most of its time in a disk's syncs.
        let folder = if is_real {
            tempfile::tempdir()
        } else {
            tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir())
        }?;
        let root = &folder.path().canonicalize()?;
        match is_real {
            true => play(&mut Processes::start(root)?, root, history, &mut trace),
            false => Simulated::with(root, history.seed, |world| play(world, root, history, &mut trace)),
        }
    }));
    let failure = played.unwrap_or_else(|_| Err(anyhow!("panicked"))).err().map(|error| format!("{error:#}"));
    (trace, failure)
}

/// Plays a history and reports a failure. Returns the trace and whether it passed.
fn judge(cli: &Cli, mut history: History) -> (Trace, bool) {
    let (seed, (trace, failure)) = (history.seed, run(&history, cli.real, cli.trace));
    let Some(failure) = failure else {
        let is_same = cli.twice.is_none_or(|every| seed % every != 0)
            || run(&history, false, false).0.hash.finalize() == trace.hash.finalize();
        if !is_same {
            println!("seed {seed} FAILED: two runs of the seed differ");
        }
        return (trace, is_same);
    };
    history.steps.truncate(trace.steps);
    if !cli.real && !cli.fail_fast && cli.replay.is_none() {
        history = history.shrink(|shorter| {
            run(shorter, false, false).1.is_some_and(|it| it.split(':').next() == failure.split(':').next())
        });
    }
    let flags = if cli.real { "--real --trace" } else { "--trace" };
    println!("seed {seed} FAILED: {failure}\n  again: rockpool-years {flags} --replay '{history}'");
    (trace, false)
}

fn main() -> ExitCode {
    let (cli, start) = (&Cli::parse(), Instant::now());
    let draw = |seed| History::draw(seed, if cli.real { REAL_STEPS } else { SIMULATED_STEPS });
    if let Some(history) = cli.replay.clone().or(cli.seed.map(draw)) {
        return if judge(cli, history).1 { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    let fresh = cli.minutes.and_then(|_| SystemTime::UNIX_EPOCH.elapsed().ok()).map(|since| since.as_millis() as u64);
    let from = cli.from.or(fresh).unwrap_or(1);
    println!("seeds from {from} on");
    let ([next, passed, failed], requests) = (<[AtomicU64; 3]>::default(), Mutex::new(BTreeMap::<String, u64>::new()));
    let take_seed = || {
        let at = next.fetch_add(1, Ordering::Relaxed);
        let is_wanted = cli.minutes.map_or(at < cli.seeds, |minutes| start.elapsed().as_secs() < minutes * 60);
        (is_wanted && !(cli.fail_fast && failed.load(Ordering::Relaxed) > 0)).then_some(from + at)
    };
    std::thread::scope(|scope| {
        for _ in 0..cli.jobs.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from)) {
            scope.spawn(|| {
                while let Some(seed) = take_seed() {
                    let (trace, has_passed) = judge(cli, draw(seed));
                    trace
                        .requests
                        .into_iter()
                        .for_each(|(kind, count)| *requests.lock().entry(kind).or_default() += count);
                    let count = if has_passed { &passed } else { &failed };
                    count.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
    });
    requests.into_inner().iter().filter(|_| !cli.brief).for_each(|(kind, count)| println!("  {count:>8}  {kind}"));
    let (passed, failed) = (passed.into_inner(), failed.into_inner());
    println!("{passed} passed, {failed} failed in {} s", start.elapsed().as_secs());
    if failed == 0 && passed > 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
