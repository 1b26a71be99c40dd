//! Benchmark results evaluated against their goals, and their output as JSON, Markdown and files.

use crate::load::RunResult;
use crate::report::{Report, format_number, min_median_max, quantile_ms};
use anyhow::Result;
use hdrhistogram::Histogram;
use serde_json::{Value, json};
use std::path::Path;

/// Measurements from all rounds of one workload on one system.
pub(super) struct Series {
    /// The workload's name.
    pub what: String,
    /// The system's name, including which of its nodes received the load.
    pub who: String,
    /// Operations per second, one value per round.
    pub rates: Vec<f64>,
    /// Operation latencies in microseconds.
    pub times: Histogram<u64>,
    /// Number of failed transactions.
    pub failed: u64,
    cpu_us: f64,
    switches: f64,
}

impl Series {
    /// Aggregates `runs` into one series.
    pub(super) fn from_runs(what: &str, who: &str, runs: &[RunResult]) -> Result<Series> {
        let mut times = Histogram::new(3)?;
        runs.iter().try_for_each(|run| times.add(&run.times))?;
        let sum = |of: fn(&RunResult) -> u64| runs.iter().map(of).sum::<u64>();
        let operations = sum(|run| run.operations) as f64;
        Ok(Series {
            what: what.to_owned(),
            who: who.to_owned(),
            rates: runs.iter().map(|run| run.rate).collect(),
            times,
            failed: sum(|run| run.failed),
            cpu_us: sum(|run| run.cost.cpu_us) as f64 / operations,
            switches: sum(|run| run.cost.switches) as f64 / operations,
        })
    }

    fn latency_percentiles_ms(&self) -> [f64; 4] {
        [0.5, 0.99, 0.999, 1.0].map(|quantile| quantile_ms(&self.times, quantile))
    }

    fn table_cells(&self) -> Vec<String> {
        let mut cells = vec![self.what.clone(), self.who.clone(), format_values(&self.rates, "")];
        cells.extend(self.latency_percentiles_ms().into_iter().chain([self.cpu_us, self.switches]).map(format_number));
        cells.push(self.failed.to_string());
        cells
    }

    fn json(&self) -> Value {
        let [p50, p99, p999, max] = self.latency_percentiles_ms();
        json!({
            "what": self.what,
            "who": self.who,
            "per_second": rounds_summary_json(&self.rates),
            "latency_ms": { "p50": p50, "p99": p99, "p99.9": p999, "max": max, "samples": self.times.len() },
            "processor_us_per_operation": self.cpu_us,
            "switches_per_operation": self.switches,
            "failed": self.failed,
        })
    }
}

/// A performance goal for one figure.
pub(super) enum Goal {
    /// Rockpool's median must be at least `least` times the baseline's. `theirs` holds the baseline's values, and is
    /// empty if it was not measured.
    Times { least: f64, baseline: String, theirs: Vec<f64> },
    /// Every measured value must be at most this bound.
    AtMost(f64),
}

/// A row of the table of goals.
pub(super) struct GoalRow {
    /// Name of the measurement.
    pub what: String,
    /// Unit suffix, with its leading space if it needs one.
    pub unit: &'static str,
    /// Rockpool's values; empty if the measurement failed.
    pub ours: Vec<f64>,
    pub goal: Goal,
    /// Number of failed Rockpool transactions; any failure misses the goal.
    pub failed: u64,
}

impl GoalRow {
    /// Creates a row whose goal is an upper bound.
    pub(super) fn with_upper_bound(what: String, ours: Vec<f64>, most: f64, unit: &'static str) -> GoalRow {
        GoalRow { what, unit, ours, goal: Goal::AtMost(most), failed: 0 }
    }

    fn ratio_to_baseline(&self) -> Option<f64> {
        let Goal::Times { theirs, .. } = &self.goal else { return None };
        (!self.ours.is_empty() && min_median_max(theirs).1 > 0.0)
            .then(|| min_median_max(&self.ours).1 / min_median_max(theirs).1)
    }

    /// Returns the ratio in each round. Its two runs are close in time, so a machine's slow phases largely cancel out.
    fn round_ratios(&self) -> Vec<f64> {
        match &self.goal {
            Goal::Times { theirs, .. } if theirs.len() == self.ours.len() && theirs.iter().all(|rate| *rate > 0.0) => {
                self.ours.iter().zip(theirs).map(|(ours, theirs)| ours / theirs).collect()
            }
            _ => Vec::new(),
        }
    }

    fn verdict(&self) -> &'static str {
        let met = match self.goal {
            Goal::Times { least, .. } => self.ratio_to_baseline().map(|ratio| ratio >= least),
            Goal::AtMost(most) => (!self.ours.is_empty()).then(|| min_median_max(&self.ours).2 <= most),
        };
        match (met, self.failed) {
            (Some(true), 0) => "met",
            (None, 0) => "not measured",
            _ => "missed",
        }
    }

    fn goal_and_theirs(&self) -> (String, &[f64]) {
        match &self.goal {
            Goal::Times { least, baseline, theirs } => (format!(">= {least:.1} x {baseline}"), theirs),
            Goal::AtMost(most) => (format!("<= {most}{}", self.unit), &[]),
        }
    }

    fn table_cells(&self) -> Vec<String> {
        let (goal, theirs) = self.goal_and_theirs();
        let failed = if self.failed > 0 { format!(", {} failed", self.failed) } else { String::new() };
        // Rounds down, so that a ratio just below its goal is never printed as the goal.
        let format_ratio = |ratio: f64| format!("{:.2}", (ratio * 100.0).floor() / 100.0);
        let (mut ratio, rounds) = (self.ratio_to_baseline().map_or("-".into(), format_ratio), self.round_ratios());
        if rounds.len() > 1 {
            let (least, _, largest) = min_median_max(&rounds);
            ratio += &format!(" ({} .. {})", format_ratio(least), format_ratio(largest));
        }
        let ours = format_values(&self.ours, self.unit) + &failed;
        vec![self.what.clone(), goal, ours, format_values(theirs, self.unit), ratio, self.verdict().into()]
    }

    fn json(&self) -> Value {
        let (goal, theirs) = self.goal_and_theirs();
        json!({
            "what": self.what,
            "goal": goal,
            "unit": self.unit.trim(),
            "ours": rounds_summary_json(&self.ours),
            "rival": rounds_summary_json(theirs),
            "ratio": self.ratio_to_baseline(),
            "ratio_by_round": rounds_summary_json(&self.round_ratios()),
            "failed": self.failed,
            "verdict": self.verdict(),
        })
    }
}

/// All results of the engine benchmark so far.
#[derive(Default)]
pub(super) struct Results {
    /// Description of the machine and the settings.
    pub report: Report,
    /// Rows of the goals table.
    pub rows: Vec<GoalRow>,
    /// Rows of the workloads table.
    pub series: Vec<Series>,
    /// Name and SVG text of each plot.
    pub plots: Vec<(String, String)>,
    /// Error messages of failed measurements.
    pub failures: Vec<String>,
}

impl Results {
    /// Prints a failed measurement and records it for the final report.
    pub(super) fn record_failure(&mut self, what: &str, error: &anyhow::Error) {
        rockpool_e2e::process::halt_if_interrupted();
        eprintln!("  {what} failed: {error:#}");
        self.failures.push(format!("{what}: {error:#}"));
    }

    /// Returns the results, without the plots, as JSON.
    pub(super) fn json(&self) -> Value {
        json!({
            "facts": self.report.json()["facts"],
            "goals": self.rows.iter().map(GoalRow::json).collect::<Vec<_>>(),
            "loads": self.series.iter().map(Series::json).collect::<Vec<_>>(),
            "failures": self.failures,
        })
    }

    /// Returns the results as Markdown, with columns padded to align in a terminal.
    pub(super) fn markdown(&self) -> String {
        let mut text = String::new();
        for (what, value) in self.report.conditions() {
            text += &format!("* {what}: {value}\n");
        }
        text += "\nFigures are medians, with the least and the largest in brackets. Processor time (CPU) and context \
                 switches are for one\noperation, over all of a system's processes and without its clients.\n";
        let columns =
            ["load", "system", "per second", "p50 ms", "p99 ms", "p99.9 ms", "max ms", "CPU us", "switches", "failed"];
        text += &render_markdown_table(&columns, self.series.iter().map(Series::table_cells).collect());
        let columns = ["what", "goal", "Rockpool", "rival", "ratio", "verdict"];
        text += &render_markdown_table(&columns, self.rows.iter().map(GoalRow::table_cells).collect());
        for failure in &self.failures {
            text += &format!("\nFailed:\n\n```text\n{failure}\n```\n");
        }
        text
    }

    /// Writes `engine.json`, `engine.md` and the plots.
    pub(super) fn write(&self, folder: &Path) -> Result<()> {
        std::fs::create_dir_all(folder)?;
        let mut page = self.markdown();
        for (name, plot) in &self.plots {
            std::fs::write(folder.join(format!("{name}.svg")), plot)?;
            page += &format!("\n![{name}]({name}.svg)\n");
        }
        std::fs::write(folder.join("engine.md"), page)?;
        Ok(std::fs::write(folder.join("engine.json"), format!("{:#}\n", self.json()))?)
    }
}

fn format_values(values: &[f64], unit: &str) -> String {
    let (least, median, largest) = min_median_max(values);
    match values.len() {
        0 => "-".into(),
        1 if median.fract() == 0.0 => format!("{median}{unit}"),
        1 => format!("{}{unit}", format_number(median)),
        _ => format!("{}{unit} ({} .. {})", format_number(median), format_number(least), format_number(largest)),
    }
}

fn rounds_summary_json(values: &[f64]) -> Option<Value> {
    let (least, median, largest) = min_median_max(values);
    (!values.is_empty()).then(|| json!({ "median": median, "min": least, "max": largest, "rounds": values }))
}

/// Renders a Markdown table with two text columns followed by numeric ones. Returns an empty string if there are no
/// rows.
fn render_markdown_table(columns: &[&str], mut rows: Vec<Vec<String>>) -> String {
    if rows.is_empty() {
        return String::new();
    }
    rows.insert(0, columns.iter().map(ToString::to_string).collect());
    let mut lines = vec!["|".to_owned(); rows.len()];
    let mut rule = "|".to_owned();
    for at in 0..columns.len() {
        let width = rows.iter().map(|row| row[at].len()).max().unwrap_or(0);
        for (line, row) in lines.iter_mut().zip(&rows) {
            *line += &if at < 2 { format!(" {:<width$} |", row[at]) } else { format!(" {:>width$} |", row[at]) };
        }
        rule += &format!("-{}{}|", "-".repeat(width), if at < 2 { '-' } else { ':' });
    }
    lines.insert(1, rule);
    format!("\n{}\n", lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratio_uses_medians_and_requires_both_results_and_no_failures() {
        let judged = |ours: &[f64], theirs: &[f64], failed| {
            let goal = Goal::Times { least: 1.0, baseline: "other".into(), theirs: theirs.to_vec() };
            GoalRow { what: "load".into(), unit: "/s", ours: ours.to_vec(), goal, failed }.table_cells()[4..].join(" ")
        };
        assert_eq!(judged(&[1.0, 1000.0, 1001.0], &[1000.0], 0), "1.00 met");
        assert_eq!(judged(&[998.0, 999.0, 9000.0], &[1000.0], 0), "0.99 missed");
        assert_eq!(judged(&[750.0, 1500.0, 2500.0], &[1000.0, 1000.0, 2000.0], 0), "1.50 (0.75 .. 1.50) met");
        assert_eq!(judged(&[2000.0], &[1000.0], 1), "2.00 missed");
        assert_eq!(judged(&[2000.0], &[], 0), "- not measured");
        assert_eq!(judged(&[], &[1000.0], 0), "- not measured");
    }

    #[test]
    fn upper_bound_goal_applies_to_every_value() {
        let judged = |gaps: &[f64]| GoalRow::with_upper_bound("gap".into(), gaps.to_vec(), 1.0, " s").verdict();
        assert_eq!([judged(&[0.5, 1.0]), judged(&[0.5, 0.5, 1.1]), judged(&[])], ["met", "missed", "not measured"]);
    }
}
