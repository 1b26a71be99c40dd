//! The figures of all runs and their goals, as JSON, Markdown and SVG.

use crate::engine::plot::{Bar, render_bar_chart};
use crate::report::{Report, format_number};
use anyhow::Result;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

pub(super) const THIS_BUILD: &str = "this build";
pub(super) const OTHER_BUILD: &str = "other build";
/// The goal for a device's cost in the largest run, as a multiple of that in the smallest.
const GROWTH_GOAL: f64 = 1.2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Figure {
    Memory,
    DeviceCpu,
    PoolCpu,
    JoinCpu,
    Broken,
    BrokenElsewhere,
    ReturnTime,
    Departures,
    RestartBreaks,
    RestartDepartures,
    Balance,
}

#[derive(Clone, Copy)]
enum Goal {
    None,
    AtMost(f64),
    /// At most the other build's figure divided by this.
    Fraction(f64),
}

/// Each figure with its description, its goal, and the name of its plot.
const FIGURES: [(Figure, &str, Goal, Option<&str>); 11] = [
    (Figure::Memory, "memory of an idle device, KiB", Goal::AtMost(48.0), Some("memory")),
    (Figure::DeviceCpu, "CPU of an idle device, µs/s", Goal::Fraction(3.0), Some("idle-device")),
    (Figure::PoolCpu, "CPU of an idle pool, µs/s", Goal::Fraction(10.0), Some("idle-pool")),
    (Figure::JoinCpu, "CPU of a join, ms", Goal::Fraction(2.0), Some("join")),
    (Figure::Broken, "a node dies: streams broken, %", Goal::None, Some("broken")),
    (Figure::BrokenElsewhere, "a node dies: streams broken at other nodes", Goal::AtMost(0.0), None),
    (Figure::ReturnTime, "a node dies: seconds until all are back", Goal::AtMost(10.0), Some("return")),
    (Figure::Departures, "a node dies: devices that saw another leave", Goal::AtMost(0.0), None),
    (Figure::RestartBreaks, "rolling restart: broken streams for each device", Goal::None, None),
    (Figure::RestartDepartures, "rolling restart: devices that saw another leave", Goal::AtMost(0.0), None),
    (Figure::Balance, "a node joins: devices on the busiest, of the mean", Goal::AtMost(1.2), Some("balance")),
];

/// The rate, latency and cost of one kind of operation.
#[derive(Debug, Serialize)]
pub(super) struct Step {
    name: &'static str,
    operations: usize,
    per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
    /// The nodes' CPU time during the step, divided by its operations.
    cpu_ms: f64,
}

impl Step {
    pub(super) fn new(name: &'static str, mut latencies_us: Vec<u64>, seconds: f64, cpu_us: f64) -> Step {
        latencies_us.sort_unstable();
        let operations = latencies_us.len();
        let percentile = |rank: usize| latencies_us.get(operations * rank / 100).map_or(0.0, |us| *us as f64 / 1e3);
        Step {
            name,
            operations,
            per_second: operations as f64 / seconds,
            p50_ms: percentile(50),
            p99_ms: percentile(99),
            cpu_ms: cpu_us / 1e3 / operations.max(1) as f64,
        }
    }
}

/// One run: a build with a number of devices.
#[derive(Debug, Serialize)]
pub(super) struct Measurement {
    build: &'static str,
    devices: usize,
    figures: BTreeMap<Figure, f64>,
    pub(super) steps: Vec<Step>,
    /// Why the run ended early.
    pub(super) failure: Option<String>,
}

impl Measurement {
    pub(super) fn new(build: &'static str, devices: usize) -> Measurement {
        Measurement { build, devices, figures: BTreeMap::new(), steps: Vec::new(), failure: None }
    }

    pub(super) fn record(&mut self, figure: Figure, value: f64) {
        self.figures.insert(figure, value);
    }

    fn title(&self) -> String {
        format!("{}, {} devices", self.build, self.devices)
    }
}

/// A line of the table of goals.
#[derive(Debug, Serialize)]
struct Row {
    what: String,
    devices: usize,
    this_build: Option<f64>,
    other_build: Option<f64>,
    goal: Option<f64>,
    verdict: &'static str,
}

impl Row {
    fn new(what: String, devices: usize, [this_build, other_build]: [Option<f64>; 2], goal: Goal) -> Row {
        let limit = match goal {
            Goal::None => None,
            Goal::AtMost(limit) => Some(limit),
            Goal::Fraction(divisor) => other_build.map(|other| other / divisor),
        };
        let verdict = match (goal, this_build.zip(limit)) {
            (Goal::None, _) => "",
            (_, None) => "not measured",
            (_, Some((value, limit))) if value <= limit => "met",
            _ => "missed",
        };
        Row { what, devices, this_build, other_build, goal: limit, verdict }
    }
}

pub(super) struct Results {
    pub(super) report: Report,
    pub(super) measurements: Vec<Measurement>,
}

impl Results {
    pub(super) fn json(&self) -> Value {
        json!({ "facts": self.report.json()["facts"], "goals": self.rows(), "runs": self.measurements })
    }

    pub(super) fn markdown(&self) -> String {
        let mut page = String::from("# Devices on three nodes\n\n");
        for (what, value) in self.report.conditions() {
            page += &format!("* {what}: {value}\n");
        }
        page += &format!("\n| all nodes together | devices | {THIS_BUILD} | {OTHER_BUILD} | goal | verdict |\n");
        page += "|---|--:|--:|--:|--:|---|\n";
        for Row { what, devices, this_build, other_build, goal, verdict } in self.rows() {
            let cells = [this_build, other_build, goal].map(|value| value.map_or("-".to_owned(), format_number));
            page += &format!("| {what} | {devices} | {} | {verdict} |\n", cells.join(" | "));
        }
        for measurement in &self.measurements {
            page += &format!("\n## {}\n\n", measurement.title());
            page += "| step | operations | a second | p50, ms | p99, ms | CPU, ms |\n|---|--:|--:|--:|--:|--:|\n";
            for step in &measurement.steps {
                let cells = [step.per_second, step.p50_ms, step.p99_ms, step.cpu_ms].map(format_number);
                page += &format!("| {} | {} | {} |\n", step.name, step.operations, cells.join(" | "));
            }
            if let Some(failure) = &measurement.failure {
                page += &format!("\nThis run ended early: {failure}\n");
            }
        }
        for (_, what, _, plot) in FIGURES {
            if let Some(plot) = plot {
                page += &format!("\n![{what}](devices-{plot}.svg)\n");
            }
        }
        page
    }

    pub(super) fn write(&self, folder: &Path) -> Result<()> {
        std::fs::write(folder.join("devices.json"), format!("{:#}\n", self.json()))?;
        std::fs::write(folder.join("devices.md"), self.markdown())?;
        let rows = self.rows();
        for (_, what, _, plot) in FIGURES {
            let Some(plot) = plot else { continue };
            let bars: Vec<Bar> = rows.iter().filter(|row| row.what == what).flat_map(bars_of).collect();
            std::fs::write(folder.join(format!("devices-{plot}.svg")), render_bar_chart(what, &bars))?;
        }
        Ok(())
    }

    /// Returns a figure of this build and of the other.
    fn values(&self, figure: Figure, devices: usize) -> [Option<f64>; 2] {
        [THIS_BUILD, OTHER_BUILD].map(|build| {
            let run = self.measurements.iter().find(|run| (run.build, run.devices) == (build, devices))?;
            run.figures.get(&figure).copied()
        })
    }

    fn rows(&self) -> Vec<Row> {
        let mut sizes: Vec<usize> = self.measurements.iter().map(|run| run.devices).collect();
        sizes.sort_unstable();
        sizes.dedup();
        let mut rows = Vec::new();
        for (figure, what, goal, _) in FIGURES {
            rows.extend(sizes.iter().map(|size| Row::new(what.to_owned(), *size, self.values(figure, *size), goal)));
        }
        if let [smallest, .., largest] = sizes[..] {
            for (figure, cost) in
                [(Figure::Memory, "memory"), (Figure::DeviceCpu, "idle CPU"), (Figure::JoinCpu, "join CPU")]
            {
                let (small, large) = (self.values(figure, smallest), self.values(figure, largest));
                let growth = [0, 1].map(|build: usize| Some(large[build]? / small[build].filter(|it| *it > 0.0)?));
                let what = format!("{cost} of a device, of that at {smallest} devices");
                rows.push(Row::new(what, largest, growth, Goal::AtMost(GROWTH_GOAL)));
            }
        }
        rows
    }
}

fn bars_of(row: &Row) -> Vec<Bar> {
    let bar = |label: &str, value: Option<f64>| {
        let (value, highlighted) = (value?, label == THIS_BUILD);
        Some(Bar {
            group: format!("{} devices", row.devices),
            label: label.to_owned(),
            values: vec![value],
            goal: row.goal.filter(|_| highlighted),
            note: format_number(value),
            highlighted,
        })
    };
    bar(THIS_BUILD, row.this_build).into_iter().chain(bar(OTHER_BUILD, row.other_build)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn goals_are_judged_against_limits_the_other_build_and_the_smallest_run() {
        let run = |build, devices, memory, cpu| {
            let mut run = Measurement::new(build, devices);
            run.record(Figure::Memory, memory);
            run.record(Figure::DeviceCpu, cpu);
            run
        };
        let measurements =
            vec![run(THIS_BUILD, 16, 40.0, 20.0), run(OTHER_BUILD, 16, 150.0, 60.0), run(THIS_BUILD, 32, 50.0, 21.0)];
        let rows = Results { report: Report::new(), measurements }.rows();
        let verdicts = |what: &str| -> Vec<&str> {
            rows.iter().filter(|row| row.what.starts_with(what)).map(|row| row.verdict).collect()
        };
        assert_eq!(verdicts("memory of an idle device"), ["met", "missed"]);
        assert_eq!(verdicts("CPU of an idle device"), ["met", "not measured"]);
        assert_eq!(verdicts("memory of a device"), ["missed"]);
        assert_eq!(verdicts("idle CPU of a device"), ["met"]);
    }
}
