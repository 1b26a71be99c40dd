//! Mutation testing: injects bugs into a copy of the sources and checks that the simulator detects each one.
//! `scripts/mutants` runs both steps, with one build in between. `docs/internals/mutation-testing.md` explains how to
//! write a mutant.

mod patch;

use clap::Parser;
use patch::{MUTANT_ENV_VAR, Mutant, Suite};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The maximum length of a printed failure message.
const MESSAGE_CHARS_MAX: usize = 110;

/// The steps of `make mutants`.
#[derive(Parser)]
#[command(name = "rockpool-mutants", version)]
enum Step {
    /// Copy the sources into a folder, with every mutant behind its switch
    Plant {
        /// The folder for the patched copy of the sources
        folder: PathBuf,
        /// The list of mutants
        #[arg(long, value_enum, default_value = "engine")]
        suite: Suite,
    },
    /// Run a simulator built on that copy: once unmodified, then with each mutant until a seed fails
    Judge {
        /// The simulator's path
        simulator: PathBuf,
        /// Only these mutants
        only: Vec<String>,
        /// The number of seeds within which each mutant must be detected
        #[arg(long, default_value_t = 200)]
        seeds: u64,
        /// The list of mutants
        #[arg(long, value_enum, default_value = "engine")]
        suite: Suite,
    },
}

fn main() -> ExitCode {
    let done = match Step::parse() {
        Step::Plant { folder, suite } => write_patched_sources(suite, &folder),
        Step::Judge { simulator, only, seeds, suite } => run_mutants(suite, &simulator, &only, seeds),
    };
    done.inspect_err(|error| eprintln!("mutants: {error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn write_patched_sources(suite: Suite, folder: &Path) -> Result<()> {
    for (file, text) in patch::patched_sources(suite, &patch::load_mutants(suite)?)? {
        let path = folder.join(file);
        // Write only changed files, to avoid recompiling the rest.
        if std::fs::read_to_string(&path).ok().as_ref() != Some(&text) {
            std::fs::create_dir_all(path.parent().unwrap_or(folder))?;
            std::fs::write(path, text)?;
        }
    }
    Ok(())
}

fn run_mutants(suite: Suite, simulator: &Path, only: &[String], seeds: u64) -> Result<()> {
    let mut mutants = patch::load_mutants(suite)?;
    if let Some(unknown) = only.iter().find(|name| mutants.iter().all(|mutant| mutant.name != **name)) {
        return Err(format!("there is no mutant {unknown}; tests/sim/mutants/{} has their names", suite.list()).into());
    }
    mutants.retain(|mutant| only.is_empty() || only.contains(&mutant.name));
    println!("The control: {seeds} seeds without a mutant");
    if let Some((seed, message)) = first_failure(suite, simulator, "", seeds)? {
        return Err(format!("seed {seed} fails without a mutant, so a detection would prove nothing: {message}").into());
    }
    let mut detected = 0;
    for Mutant { name, mistake, .. } in &mutants {
        match first_failure(suite, simulator, name, seeds)? {
            Some((seed, message)) => {
                detected += 1;
                println!("{name:<30} seed {seed:>3}  {message:.MESSAGE_CHARS_MAX$}");
            }
            None => println!("{name:<30} SURVIVED  {mistake}"),
        }
    }
    println!("{detected} of {} detected", mutants.len());
    println!("again: {MUTANT_ENV_VAR}=NAME {} --kind {} --seed SEED --trace", simulator.display(), suite.kind());
    if detected == mutants.len() { Ok(()) } else { Err(format!("some survived {seeds} seeds").into()) }
}

/// Runs the simulator, and returns the lowest failing seed with its failure message.
fn first_failure(suite: Suite, simulator: &Path, mutant: &str, seeds: u64) -> Result<Option<(u64, String)>> {
    let flags = ["--kind", suite.kind(), "--fail-fast", "--seeds", &seeds.to_string()];
    let ran = Command::new(simulator).args(flags).env(MUTANT_ENV_VAR, mutant).output()?;
    let failure = |line: &str| {
        let (seed, message) = line.strip_prefix("seed ")?.split_once(" FAILED: ")?;
        Some((seed.parse().ok()?, message.to_owned()))
    };
    match String::from_utf8_lossy(&ran.stdout).lines().filter_map(failure).min() {
        None if !ran.status.success() => Err(format!("the simulator ended without a verdict: {}", ran.status).into()),
        first => Ok(first),
    }
}
