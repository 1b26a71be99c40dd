//! Compares file transfers with other programs over emulated links, in network namespaces without a route out.
//!
//! ```text
//!   settings          command-line options
//!   rows              the links, what is sent over them, and the targets
//!   trial             one timed transfer of a `payload`, with CPU time and memory from `meter`
//!   tools             how each program is set up and asked for the files; `programs` starts them
//!   iperf             the competing flow, and the check of the links
//!   results, output   targets met or missed, as JSON, Markdown and SVG
//! ```
//!
//! Each trial has its own network, processes and folder, so that it inherits no state and its failure does not affect
//! the others.

mod iperf;
mod meter;
mod output;
mod payload;
mod programs;
mod results;
mod rows;
mod settings;
mod tools;
mod trial;

pub(crate) use tools::check_tab_prerequisites;

pub(crate) use settings::{HELP_EXAMPLES, Settings};

use crate::report::{Report, format_number};
use crate::{machine, transfer};
use anyhow::{Context, Result, ensure};
use payload::Payload;
use results::Results;
use rockpool_e2e::lab::{LinkModel, Network, NetworkOptions};
use rockpool_e2e::process;
use rockpool_proto::limits::PEER_FRAME_BYTES_MAX;
use rows::{Row, Scenario};
use std::path::Path;
use std::time::Instant;
use tools::{Kind, Tool};

const MESSAGE_SIZES_KIB: [usize; 4] = [16, 64, 256, 1024];
const MESSAGE_SIZE_HOPS: [u8; 2] = [1, 3];
const MESSAGE_SIZE_MIB: u64 = 1024;
const LINK_CHECK_SECONDS: u64 = 4;

/// One invocation of the comparison.
pub(crate) struct Run<'a> {
    /// Where state and copies are kept while measuring.
    pub root: &'a Path,
    pub settings: &'a Settings,
    /// The largest file to send.
    pub mib: Option<u64>,
    pub rounds: u32,
}

impl Run<'_> {
    /// Measures the selected rows, writes the result files and prints the results. `report` describes the machine.
    pub(crate) fn measure(&self, mut report: Report, json: bool) -> Result<()> {
        let (began, out) = (Instant::now(), &self.settings.out);
        let words: Vec<_> = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
        report.add_condition("command", format!("`rockpool-bench {}`", words.join(" ")));
        let mut results = Results { report, ..Results::default() };
        self.find_tools(&mut results)?;
        let unwritable = || format!("results can't be written to {}; name another folder by --out", out.display());
        std::fs::create_dir_all(out).with_context(unwritable)?;

        if self.settings.includes(settings::LINK_CHECK) {
            self.check_links(&mut results);
        }
        for row in self.settings.selected_rows(self.mib) {
            eprintln!("{}: {} ({} s so far)", row.name, row.describe(), began.elapsed().as_secs());
            results.rows.push(row.clone());
            self.measure_row(&row, &mut results)?;
            output::write_files(&results, out).with_context(unwritable)?;
        }
        if self.settings.includes(settings::MESSAGE_SIZE) {
            self.measure_message_sizes(&mut results);
        }
        machine::record_load_average("load after", &mut results.report);
        results.report.add_condition("took", format!("{} s", began.elapsed().as_secs()));
        println!("{}", if json { output::to_json(&results).to_string() } else { output::to_markdown(&results) });
        output::write_files(&results, out).with_context(unwritable)?;
        eprintln!("transfer.md, transfer.json and the plots are in {}", out.display());
        ensure!(
            results.failures.is_empty(),
            "{} of the measurements failed; the results say why",
            results.failures.len()
        );
        Ok(())
    }

    fn network_options(&self, round: u32) -> NetworkOptions {
        let seed = u64::from(self.settings.seed) + u64::from(round);
        NetworkOptions { link: None, remotes: 1, seed, realtime: self.settings.realtime }
    }

    /// Checks that links can be emulated here, and records the programs that will run and those that cannot.
    fn find_tools(&self, results: &mut Results) -> Result<()> {
        self.settings.check_privileges()?;
        programs::find("ip", "apt-get install iproute2")?;
        programs::find("ethtool", "apt-get install ethtool")?;
        let network =
            Network::new(NetworkOptions { link: Some(LinkModel::clean(100.0, 0.0)), ..self.network_options(0) })
                .context("links can't be emulated here; that takes root, or permission to create user namespaces")?;
        let ours = Tool { name: "Rockpool".into(), kind: Kind::Rockpool, program: process::binary("rockpool")? };
        let found = [Ok(vec![ours])].into_iter().chain(self.settings.against.iter().map(Tool::find));
        for tools in found {
            let tools = tools.map_err(|error| results.not_run.push(format!("{error:#}"))).unwrap_or_default();
            for mut tool in tools {
                let usable = match tool.kind {
                    Kind::RsyncBbr => network.set_congestion_control("bbr").context("no BBR: run `modprobe tcp_bbr`"),
                    _ => Ok(()),
                };
                match usable.and_then(|()| tool.version(&network.hub, self.root)) {
                    Ok(version) => {
                        if tool.kind == Kind::Rockpool && !results.tools.is_empty() {
                            tool.name = version.replacen("rockpool", "Rockpool", 1);
                        }
                        if results.tools.iter().any(|known| known.name == tool.name) {
                            tool.name = format!("{} #{}", tool.name, results.tools.len() + 1);
                        }
                        results.report.add_condition(&tool.name, version);
                        results.tools.push(tool);
                    }
                    Err(error) if results.tools.is_empty() => return Err(error),
                    Err(error) => results.not_run.push(format!("{}: {error:#}", tool.name)),
                }
            }
        }
        results.not_run.iter().for_each(|why| eprintln!("not run: {why}"));
        Ok(())
    }

    fn measure_row(&self, row: &Row, results: &mut Results) -> Result<()> {
        let missing = match row.scenario {
            Scenario::Tab | Scenario::SendingTab => tools::check_tab_prerequisites().err(),
            Scenario::CompetingCubic => iperf::find_iperf().err(),
            _ => None,
        };
        if let Some(error) = missing {
            results.not_run.push(format!("{}: {error:#}", row.name));
            return Ok(());
        }
        let (source, folder) = (self.root.join("source"), self.root.join("t"));
        let payload = Payload::generate(&source, row.content)?;
        let mut order: Vec<_> =
            (0..results.tools.len()).filter(|at| results.tools[*at].takes_part_in(row.scenario)).collect();
        for round in 0..self.rounds {
            for &at in &order {
                let outcome = trial::run(&results.tools[at], row, &payload, self.network_options(round), &folder);
                process::halt_if_interrupted();
                let what = format!("{}, round {}", results.tools[at].name, round + 1);
                match outcome {
                    Ok(trial) => {
                        let stopped = if trial.finished { "" } else { " at most; stopped" };
                        eprintln!("  {what}: {} Mbit/s{stopped}", format_number(trial.mbit_per_s()));
                        results.record(row.name, at, trial);
                    }
                    Err(error) => record_failure(results, &format!("{}, {what}", row.name), &error),
                }
                process::remove_folder(&folder);
            }
            order.rotate_left(1);
        }
        process::remove_folder(&source);
        Ok(())
    }

    fn check_links(&self, results: &mut Results) {
        eprintln!("{}", settings::LINK_CHECK);
        if let Err(error) = iperf::find_iperf().and(iperf::find_ping()) {
            return results.not_run.push(format!("{}: {error:#}", settings::LINK_CHECK));
        }
        match iperf::check_links(self.root, self.network_options(0), LINK_CHECK_SECONDS) {
            Ok(checks) => results.link_checks = checks,
            Err(error) => record_failure(results, settings::LINK_CHECK, &error),
        }
    }

    fn measure_message_sizes(&self, results: &mut Results) {
        eprintln!("{}", settings::MESSAGE_SIZE);
        let mib = self.mib.map_or(MESSAGE_SIZE_MIB, |mib| mib.min(MESSAGE_SIZE_MIB));
        for bytes in MESSAGE_SIZES_KIB.map(|kib| kib << 10) {
            let what = format!("messages of {} KiB", bytes >> 10);
            if bytes > PEER_FRAME_BYTES_MAX {
                results.not_run.push(format!("{what}: devices accept {} KiB at most", PEER_FRAME_BYTES_MAX >> 10));
                continue;
            }
            for hops in MESSAGE_SIZE_HOPS {
                let flags = ["--frame", &bytes.to_string(), "--hops", &hops.to_string()];
                match (0..self.rounds).map(|_| transfer::plain_channel_rate(mib, false, &flags)).collect() {
                    Ok(rates) => results.message_sizes.push((bytes, hops, rates)),
                    Err(error) => record_failure(results, &what, &error),
                }
            }
        }
    }
}

fn record_failure(results: &mut Results, what: &str, error: &anyhow::Error) {
    eprintln!("  {what} FAILED: {error:#}");
    results.failures.push(format!("{what}: {error:#}"));
}
