//! Benchmarks the services for devices: real nodes, and scripted devices that use the real cluster client over TLS.
//!
//! ```text
//!   scenario   the steps of one measurement, from sign-up to a node that joins
//!   nodes      the node processes of one build
//!   workers    the processes that hold the devices, and their orders; `worker` is the program inside them
//!   accounts   sign-up, pools, ledgers and mailboxes
//!   device     one device's home, connection and view of its pool
//!   results    the figures and their goals, as JSON, Markdown and SVG
//! ```
//!
//! Each build and number of devices gets a new cluster. The devices are always those of this build.

mod accounts;
mod device;
mod nodes;
mod results;
mod scenario;
mod worker;
mod workers;

use crate::machine;
use crate::report::Report;
use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};
use results::{Measurement, Results};
use rockpool_e2e::process;
use scenario::Plan;
use std::path::{Path, PathBuf};
use std::time::Duration;
pub(crate) use worker::run as run_worker;

pub(crate) const HELP_EXAMPLES: &str = "Examples:
  rockpool-bench devices --devices 2000
  rockpool-bench devices --against /opt/old/bin/rockpool-node";

/// The pool measurement needs whole groups of four pools, of four devices each.
const DEVICES_MULTIPLE: usize = 16;
const DEVICES_MAX: usize = 100_000;

#[derive(Args, Debug)]
pub(crate) struct Settings {
    /// How many devices, one run each: multiples of 16
    #[arg(long, value_delimiter = ',', default_values_t = [2_000, 20_000], value_parser = parse_devices)]
    devices: Vec<usize>,
    /// Also measure this rockpool-node program, or the one in this folder, such as that of an earlier release
    #[arg(long, value_name = "PATH", value_parser = parse_program)]
    against: Option<PathBuf>,
    /// Leave out the other program's runs with more devices than this
    #[arg(long, default_value_t = DEVICES_MAX, value_name = "DEVICES", requires = "against")]
    against_up_to: usize,
    /// How long idle devices are watched, and how long after a node joins the balance is read
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// Where devices.json, devices.md and the plots are written, after each run
    #[arg(long, default_value = "target/bench", value_name = "DIR")]
    out: PathBuf,
    /// Hold devices for another rockpool-bench, which sends its orders to standard input
    #[arg(long, hide = true)]
    pub(crate) worker: bool,
}

fn parse_devices(text: &str) -> Result<usize, String> {
    let is_valid = |count: &usize| (1..=DEVICES_MAX).contains(count) && count.is_multiple_of(DEVICES_MULTIPLE);
    let count = text.trim().parse().ok().filter(is_valid);
    count.ok_or_else(|| format!("a multiple of {DEVICES_MULTIPLE} up to {DEVICES_MAX} is expected"))
}

fn parse_program(text: &str) -> Result<PathBuf, String> {
    let path = Path::new(text);
    let program = if path.is_dir() { path.join("rockpool-node") } else { path.to_owned() };
    let found = program.canonicalize().ok().filter(|program| program.is_file());
    found.ok_or_else(|| format!("{text} is neither a rockpool-node program nor a folder with one"))
}

/// Copies the nodes' logs out of a failed run's folder, which is then deleted.
fn keep_logs(folder: &Path, out: &Path) {
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let copy = out.join(entry.file_name());
        if copy.extension().is_some_and(|extension| extension == "log") && std::fs::copy(entry.path(), &copy).is_ok() {
            eprintln!("  kept {}", copy.display());
        }
    }
}

/// Measures each build with each number of devices, writes the result files and prints the results. `report` describes
/// the machine.
pub(crate) fn run(root: &Path, settings: &Settings, mut report: Report, json: bool) -> Result<()> {
    let words: Vec<_> = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    report.add_condition("command", format!("`rockpool-bench {}`", words.join(" ")));
    let mut builds = vec![(results::THIS_BUILD, process::binary("rockpool-node")?)];
    builds.extend(settings.against.clone().map(|program| (results::OTHER_BUILD, program)));
    for (build, program) in &builds {
        report.add_condition(*build, nodes::version_of(program)?);
    }
    let unwritable = || format!("results can't be written to {}; name another folder by --out", settings.out.display());
    std::fs::create_dir_all(&settings.out).with_context(unwritable)?;
    let mut results = Results { report, measurements: Vec::new() };
    for &devices in &settings.devices {
        let is_wanted = |build: &str| build == results::THIS_BUILD || devices <= settings.against_up_to;
        for (build, program) in builds.iter().filter(|(build, _)| is_wanted(build)) {
            eprintln!("{build}, {devices} devices");
            let folder = root.join("devices");
            let plan = Plan { folder: &folder, program, devices, window: Duration::from_secs(settings.seconds) };
            let mut measurement = Measurement::new(build, devices);
            if let Err(error) = scenario::measure(&plan, &mut measurement) {
                process::halt_if_interrupted();
                eprintln!("  failed: {error:#}");
                keep_logs(&folder, &settings.out);
                measurement.failure = Some(format!("{error:#}"));
            }
            process::remove_folder(&folder);
            results.measurements.push(measurement);
            results.write(&settings.out).with_context(unwritable)?;
        }
    }
    machine::record_load_average("load after", &mut results.report);
    results.write(&settings.out).with_context(unwritable)?;
    println!("{}", if json { results.json().to_string() } else { results.markdown() });
    eprintln!("devices.md, devices.json and the plots are in {}", settings.out.display());
    let failed = results.measurements.iter().filter(|measurement| measurement.failure.is_some()).count();
    ensure!(failed == 0, "{failed} of the runs ended early; the results say why");
    Ok(())
}
