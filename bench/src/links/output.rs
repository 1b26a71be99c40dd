//! Writes the results as Markdown, JSON and SVG plots.

use super::results::{Results, Series};
use super::rows::{Metric, Row};
use super::trial::{Cost, Trial};
use crate::engine::plot::{Bar, render_bar_chart};
use crate::report::{format_number, min_median_max};
use anyhow::Result;
use serde_json::{Value, json};
use std::path::Path;

/// Each plot's file, title, and the first words of its rows' names.
const RATE_PLOTS: [(&str, &str, &[&str]); 6] = [
    ("transfer-clean.svg", "Links without loss, Mbit/s", &["clean", "jitter", "reorder"]),
    ("transfer-loss.svg", "Links with loss, Mbit/s", &["loss"]),
    ("transfer-tab.svg", "Into a browser's tab, Mbit/s", &["tab"]),
    ("transfer-fast.svg", "Fast links, Mbit/s", &["gigabit", "direct"]),
    ("transfer-files.svg", "Small files, Mbit/s", &["files"]),
    ("transfer-shared.svg", "Shared links and several seeders, Mbit/s", &["chat", "cubic", "seeders"]),
];

pub(super) fn write_files(results: &Results, folder: &Path) -> Result<()> {
    std::fs::write(folder.join("transfer.json"), format!("{:#}\n", to_json(results)))?;
    std::fs::write(folder.join("transfer.md"), to_markdown(results))?;
    Ok(plots(results)
        .try_for_each(|(file, title, bars)| std::fs::write(folder.join(file), render_bar_chart(title, &bars)))?)
}

fn plots(results: &Results) -> impl Iterator<Item = (&'static str, &'static str, Vec<Bar>)> {
    RATE_PLOTS.into_iter().filter_map(|(file, title, words)| {
        let rows = results.rows.iter().filter(|row| words.iter().any(|word| row.name.starts_with(word)));
        let bars: Vec<_> = rows.flat_map(|row| results.series_in(row.name).map(|it| bar(results, row, it))).collect();
        (!bars.is_empty()).then_some((file, title, bars))
    })
}

fn bar(results: &Results, row: &Row, series: &Series) -> Bar {
    let goal = row.targets.first().filter(|_| series.tool == 0).and_then(|target| {
        let factor = if target.metric == Metric::TimeOfRsync { target.goal.recip() } else { target.goal };
        Some(factor * results.baseline_mbit_per_s(row, target.metric, 0)?)
    });
    let cpu = series.median(|trial| trial.per_gb(trial.sender.cpu_seconds + trial.receiver.cpu_seconds));
    Bar {
        group: row.describe(),
        label: results.tools[series.tool].name.clone(),
        values: series.values(Trial::mbit_per_s),
        goal,
        note: format!("{}; {} CPU s per GB", rate_text(series), format_number(cpu)),
        highlighted: series.tool == 0,
    }
}

fn range_text(values: &[f64]) -> String {
    let [least, median, most] = <[f64; 3]>::from(min_median_max(values)).map(format_number);
    if values.len() > 1 { format!("{median} ({least} .. {most})") } else { median }
}

fn rate_text(series: &Series) -> String {
    format!("{}{}", if series.is_finished() { "" } else { "≤ " }, range_text(&series.values(Trial::mbit_per_s)))
}

/// Formats a table whose first `text_columns` are aligned left.
fn table(title: &str, columns: &[&str], text_columns: usize, lines: Vec<Vec<String>>) -> String {
    if lines.is_empty() {
        return String::new();
    }
    let rules: Vec<_> = (0..columns.len()).map(|at| if at < text_columns { "---" } else { "--:" }).collect();
    let body: String = lines.iter().map(|cells| format!("| {} |\n", cells.join(" | "))).collect();
    format!("\n## {title}\n\n| {} |\n|{}|\n{body}", columns.join(" | "), rules.join("|"))
}

fn list(title: &str, items: &[String]) -> String {
    let body: String = items.iter().map(|item| format!("* {}\n", item.replace('\n', "\n  "))).collect();
    if items.is_empty() { body } else { format!("\n## {title}\n\n{body}") }
}

fn targets_table(results: &Results) -> String {
    let builds = results.builds().map(|build| results.tools[build].name.as_str());
    let columns: Vec<_> =
        ["row", "link", "figure"].into_iter().chain(builds).chain(["must", "goal", "verdict"]).collect();
    let lines = results.outcomes().into_iter().map(|outcome| {
        let link = results.rows.iter().find(|row| row.name == outcome.row).map(Row::describe).unwrap_or_default();
        let mut cells = vec![outcome.row.to_owned(), link, outcome.target.metric.describe()];
        cells.extend(outcome.values.iter().map(|value| value.map_or("-".into(), format_number)));
        cells.extend([outcome.target.must.to_string(), outcome.target.goal.to_string(), outcome.verdict.to_owned()]);
        cells
    });
    table("Targets", &columns, 3, lines.collect())
}

fn transfer_cells(results: &Results, series: &Series) -> Vec<String> {
    let both = |figure: &dyn Fn(fn(&Trial) -> Cost) -> f64| {
        format!("{} / {}", format_number(figure(|it| it.sender)), format_number(figure(|it| it.receiver)))
    };
    let link = |figure: fn(&rockpool_e2e::lab::LinkCounts) -> f64| match series.trials[0].link {
        Some(_) => format_number(series.median(|trial| trial.link.as_ref().map_or(0.0, figure))),
        None => "-".into(),
    };
    let chat = series.chat_delay_ms(50).zip(series.chat_delay_ms(99));
    let by_link: Vec<_> = series.trials[0].bytes_by_link.iter().map(|bytes| (bytes / 1_000_000).to_string()).collect();
    let notes = [
        (by_link.len() > 1).then(|| format!("MB from each seeder in round 1: {}", by_link.join(", "))),
        (!series.is_finished()).then(|| "stopped".to_owned()),
        chat.map(|(p50, p99)| format!("chat p50 {p50:.0} ms, p99 {p99:.0} ms")),
        series.cubic_percent().map(|share| format!("Cubic has {share:.0} %")),
        series.link_inaccuracy().map(|_| "link fell behind".to_owned()),
    ];
    vec![
        series.row.to_owned(),
        results.tools[series.tool].name.clone(),
        rate_text(series),
        format_number(series.median(|trial| trial.seconds)),
        both(&|side| series.median(|trial| trial.per_gb(side(trial).cpu_seconds))),
        both(&|side| series.largest(|trial| side(trial).peak_mib)),
        link(|counts| counts.queue_delay_mean_us as f64 / 1e3),
        link(|counts| 100.0 * counts.dropped_at_queue as f64 / counts.offered.max(1) as f64),
        notes.into_iter().flatten().collect::<Vec<_>>().join("; "),
    ]
}

pub(super) fn to_markdown(results: &Results) -> String {
    let series = || results.rows.iter().flat_map(|row| results.series_in(row.name));
    let conditions = results.report.conditions().iter().map(|(what, value)| vec![what.clone(), value.clone()]);
    let columns = [
        "row",
        "program",
        "Mbit/s",
        "seconds",
        "CPU s per GB, sender / receiver",
        "peak MiB, sender / receiver",
        "queue ms",
        "dropped at queue, %",
        "",
    ];
    let sizes = results
        .message_sizes
        .iter()
        .map(|(bytes, hops, rates)| vec![(bytes >> 10).to_string(), hops.to_string(), range_text(rates)]);
    let checks = results.link_checks.iter().map(|check| {
        let figures = [check.expected, check.measured].map(format_number);
        [
            [check.link.to_string(), check.what.into()].as_slice(),
            &figures,
            &[check.inaccuracy.clone().unwrap_or_default()],
        ]
        .concat()
    });
    let behind = series()
        .filter_map(|it| Some(format!("{}, {}: {}", it.row, results.tools[it.tool].name, it.link_inaccuracy()?)));
    [
        "# Transfers over emulated links\n".to_owned(),
        table("Conditions", &["", ""], 2, conditions.collect()),
        targets_table(results),
        table("Transfers", &columns, 2, series().map(|it| transfer_cells(results, it)).collect()),
        plots(results).map(|(file, title, _)| format!("\n![{title}]({file})\n")).collect(),
        table("Message sizes on a plain channel over loopback", &["KiB", "hops", "Gbit/s"], 0, sizes.collect()),
        table("Check of the links", &["link", "figure", "expected", "measured", "fell behind"], 2, checks.collect()),
        list("Where the link emulator fell behind", &behind.collect::<Vec<_>>()),
        list("Not run", &results.not_run),
        list("Failures", &results.failures),
    ]
    .concat()
}

fn trial_json(trial: &Trial) -> Value {
    let side = |cost: Cost| json!({ "cpu_seconds_per_gb": trial.per_gb(cost.cpu_seconds), "peak_mib": cost.peak_mib });
    json!({
        "mbit_per_s": trial.mbit_per_s(),
        "seconds": trial.seconds,
        "bytes": trial.bytes as u64,
        "finished": trial.finished,
        "bytes_by_link": trial.bytes_by_link,
        "sender": side(trial.sender),
        "receiver": side(trial.receiver),
        "link": trial.link.map(|counts| counts.to_json()),
        "link_cpu_seconds": trial.link_cpu_seconds,
        "link_fell_behind": trial.link.and_then(|counts| counts.inaccuracy()),
        "chat_delays_ms": trial.chat_delays_ms,
        "cubic_percent": trial.cubic_percent,
    })
}

pub(super) fn to_json(results: &Results) -> Value {
    let name = |tool: usize| results.tools[tool].name.clone();
    let targets = results.outcomes().into_iter().map(|outcome| {
        let values: serde_json::Map<_, _> = results.builds().map(name).zip(outcome.values.iter().map(|it| json!(it))).collect();
        let (what, must, goal) = (outcome.target.metric.describe(), outcome.target.must, outcome.target.goal);
        json!({ "row": outcome.row, "what": what, "values": values, "must": must, "goal": goal, "verdict": outcome.verdict })
    });
    let rows = results.rows.iter().map(|row| {
        let programs = results.series_in(row.name).map(|series| {
            let rounds: Value = series.trials.iter().map(trial_json).collect();
            json!({ "name": name(series.tool), "mbit_per_s": series.median(Trial::mbit_per_s), "rounds": rounds })
        });
        let link = row.link.map(|link| link.settings().into_iter().collect::<Value>());
        json!({ "name": row.name, "what": row.describe(), "link": link, "programs": programs.collect::<Value>() })
    });
    let sizes = results
        .message_sizes
        .iter()
        .map(|(bytes, hops, rates)| json!({ "bytes": bytes, "hops": hops, "gbit_per_s": rates }));
    let checks = results.link_checks.iter().map(|check| {
        let (link, behind) = (check.link.to_string(), &check.inaccuracy);
        json!({ "link": link, "what": check.what, "expected": check.expected, "measured": check.measured, "link_fell_behind": behind })
    });
    json!({
        "facts": results.report.json()["facts"],
        "targets": targets.collect::<Value>(),
        "rows": rows.collect::<Value>(),
        "message_sizes": sizes.collect::<Value>(),
        "link_checks": checks.collect::<Value>(),
        "not_run": results.not_run,
        "failures": results.failures,
    })
}
