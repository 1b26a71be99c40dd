//! The trials of a run, and the targets that they meet or miss.

use super::iperf::LinkCheck;
use super::rows::{MEMORY_TARGET, Metric, Row, Scenario, Target};
use super::tools::{Kind, Tool};
use super::trial::Trial;
use crate::report::{Report, min_median_max};

/// One tool's trials in one row.
pub(super) struct Series {
    pub row: &'static str,
    /// An index into [`Results::tools`].
    pub tool: usize,
    pub trials: Vec<Trial>,
}

impl Series {
    pub(super) fn values(&self, value: impl Fn(&Trial) -> f64) -> Vec<f64> {
        self.trials.iter().map(value).collect()
    }

    pub(super) fn median(&self, value: impl Fn(&Trial) -> f64) -> f64 {
        min_median_max(&self.values(value)).1
    }

    pub(super) fn largest(&self, value: impl Fn(&Trial) -> f64) -> f64 {
        min_median_max(&self.values(value)).2
    }

    pub(super) fn is_finished(&self) -> bool {
        self.trials.iter().all(|trial| trial.finished)
    }

    /// Returns a percentile of the chat delays of all rounds, by the nearest rank.
    pub(super) fn chat_delay_ms(&self, percent: usize) -> Option<f64> {
        let mut delays: Vec<_> = self.trials.iter().flat_map(|trial| trial.chat_delays_ms.iter().copied()).collect();
        delays.sort_by(f64::total_cmp);
        delays.get((delays.len() * percent).div_ceil(100).checked_sub(1)?).copied()
    }

    pub(super) fn cubic_percent(&self) -> Option<f64> {
        let shares: Vec<_> = self.trials.iter().filter_map(|trial| trial.cubic_percent).collect();
        (!shares.is_empty()).then(|| min_median_max(&shares).1)
    }

    /// Describes the first trial in which the emulator fell behind.
    pub(super) fn link_inaccuracy(&self) -> Option<String> {
        self.trials.iter().find_map(|trial| trial.link?.inaccuracy())
    }
}

/// A target, with the value of each build of Rockpool in the order of [`Results::builds`].
pub(super) struct Outcome {
    pub row: &'static str,
    pub target: Target,
    pub values: Vec<Option<f64>>,
    /// About the first build.
    pub verdict: &'static str,
}

#[derive(Default)]
pub(super) struct Results {
    pub report: Report,
    /// The first is the build under test.
    pub tools: Vec<Tool>,
    pub rows: Vec<Row>,
    pub series: Vec<Series>,
    pub link_checks: Vec<LinkCheck>,
    /// Bytes in a message, hops, and Gbit/s in each round.
    pub message_sizes: Vec<(usize, u8, Vec<f64>)>,
    pub not_run: Vec<String>,
    pub failures: Vec<String>,
}

impl Results {
    pub(super) fn record(&mut self, row: &'static str, tool: usize, trial: Trial) {
        match self.series.iter_mut().find(|series| series.row == row && series.tool == tool) {
            Some(series) => series.trials.push(trial),
            None => self.series.push(Series { row, tool, trials: vec![trial] }),
        }
    }

    pub(super) fn series_in(&self, row: &str) -> impl Iterator<Item = &Series> {
        (0..self.tools.len()).filter_map(move |tool| self.find(row, tool))
    }

    fn find(&self, row: &str, tool: usize) -> Option<&Series> {
        self.series.iter().find(|series| series.row == row && series.tool == tool)
    }

    /// Returns the indexes of the tools that are builds of Rockpool.
    pub(super) fn builds(&self) -> impl Iterator<Item = usize> {
        (0..self.tools.len()).filter(|tool| self.tools[*tool].kind == Kind::Rockpool)
    }

    /// Returns the rate that a build's rate is divided by, if the metric is such a ratio and its baseline ran.
    pub(super) fn baseline_mbit_per_s(&self, row: &Row, metric: Metric, build: usize) -> Option<f64> {
        let rate = |series: &Series| series.median(Trial::mbit_per_s);
        let best = |counts: fn(&Tool) -> bool| {
            self.series_in(row.name).filter(|series| counts(&self.tools[series.tool])).map(rate).reduce(f64::max)
        };
        match metric {
            Metric::OfBestRival => best(|tool| tool.kind != Kind::Rockpool),
            Metric::OfBestEncryptedRival => best(|tool| tool.kind != Kind::Rockpool && !tool.is_rsync()),
            Metric::OfRsyncBbr => best(|tool| tool.kind == Kind::RsyncBbr),
            Metric::OfRsync | Metric::TimeOfRsync => best(Tool::is_rsync),
            Metric::OfRow(other) => self.find(other, build).map(rate),
            Metric::OfLinkOrRow(other) => Some(rate(self.find(other, build)?).min(row.link?.mbit_per_s)),
            Metric::OfAllLinks => Some(row.link?.mbit_per_s * f64::from(row.senders())),
            Metric::ChatDelayP99 | Metric::CubicShare | Metric::PeakMemory => None,
        }
    }

    fn value(&self, row: &Row, metric: Metric, build: usize) -> Option<f64> {
        let series = self.find(row.name, build)?;
        let ratio = || Some(series.median(Trial::mbit_per_s) / self.baseline_mbit_per_s(row, metric, build)?);
        match metric {
            Metric::ChatDelayP99 => series.chat_delay_ms(99),
            Metric::CubicShare => series.cubic_percent(),
            Metric::PeakMemory if row.scenario == Scenario::Tab => Some(series.largest(|it| it.sender.peak_mib)),
            Metric::PeakMemory => Some(series.largest(|it| it.sender.peak_mib.max(it.receiver.peak_mib))),
            Metric::TimeOfRsync => ratio().map(f64::recip),
            _ => ratio(),
        }
    }

    pub(super) fn outcomes(&self) -> Vec<Outcome> {
        let mut outcomes = Vec::new();
        for row in &self.rows {
            for target in &row.targets {
                let values: Vec<_> = self.builds().map(|build| self.value(row, target.metric, build)).collect();
                // The rate of a stopped transfer is only an upper bound, so it can miss a target but not meet one.
                let is_bound = self.baseline_mbit_per_s(row, target.metric, 0).is_some()
                    && self.find(row.name, 0).is_some_and(|series| !series.is_finished());
                outcomes.push(Outcome {
                    row: row.name,
                    target: *target,
                    verdict: verdict(target, values[0], is_bound),
                    values,
                });
            }
        }
        let peak =
            |build| self.rows.iter().filter_map(|row| self.value(row, Metric::PeakMemory, build)).reduce(f64::max);
        let values: Vec<_> = self.builds().map(peak).collect();
        if !self.rows.is_empty() {
            let verdict = verdict(&MEMORY_TARGET, values[0], false);
            outcomes.push(Outcome { row: "all", target: MEMORY_TARGET, verdict, values });
        }
        outcomes
    }
}

fn verdict(target: &Target, value: Option<f64>, is_bound: bool) -> &'static str {
    let Some(value) = value else { return "not measured" };
    let reaches = |limit| if target.metric.lower_is_better() { value <= limit } else { value >= limit };
    match (reaches(target.must), reaches(target.goal)) {
        (false, _) => "missed",
        _ if is_bound => "unfinished",
        (true, false) => "must met",
        (true, true) => "goal met",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::links::rows::all_rows;

    const KINDS: [Kind; 5] = [Kind::Rockpool, Kind::RsyncCubic, Kind::RsyncBbr, Kind::Croc, Kind::Rockpool];

    /// Builds results from each row's rates in the order of [`KINDS`].
    fn results(rates: &[(&'static str, &[f64])]) -> Results {
        let tools = KINDS.map(|kind| Tool { name: format!("{kind:?}"), kind, program: "".into() }).into();
        let mut results = Results { tools, rows: all_rows(), ..Results::default() };
        for (row, rates) in rates {
            for (tool, rate) in rates.iter().enumerate() {
                results.record(
                    row,
                    tool,
                    Trial { seconds: 8.0, bytes: rate * 1e6, finished: true, ..Trial::default() },
                );
            }
        }
        results
    }

    fn outcomes(results: &Results, row: &str) -> Vec<String> {
        let of_row = results.outcomes().into_iter().filter(|outcome| outcome.row == row);
        of_row.map(|outcome| format!("{:.2?} {}", outcome.values, outcome.verdict)).collect()
    }

    #[test]
    fn each_target_has_its_own_baseline_and_an_earlier_release_is_no_rival() {
        let rates: &[f64] = &[76.0, 80.0, 50.0, 38.0, 100.0];
        let results = results(&[
            ("clean-30", rates),
            ("loss-30-1", rates),
            ("direct", rates),
            ("files-2000", rates),
            ("gigabit-0", &[800.0]),
            ("gigabit-100-1", &[200.0]),
            ("tab-direct", &[50.0]),
            ("tab-30-1", &[35.0]),
            ("seeders", &[72.0]),
            ("jitter", &[90.0]),
        ]);
        assert_eq!(outcomes(&results, "clean-30"), ["[Some(0.95), Some(1.25)] must met"]);
        assert_eq!(outcomes(&results, "loss-30-1"), ["[Some(1.52), Some(2.00)] goal met"]);
        assert_eq!(
            outcomes(&results, "direct"),
            ["[Some(0.95), Some(1.25)] goal met", "[Some(2.00), Some(2.63)] goal met"]
        );
        assert_eq!(outcomes(&results, "files-2000"), ["[Some(1.05), Some(0.80)] must met"]);
        assert_eq!(outcomes(&results, "gigabit-100-1"), ["[Some(0.25), None] missed"]);
        assert_eq!(outcomes(&results, "tab-30-1"), ["[Some(0.70), None] must met"]);
        assert_eq!(outcomes(&results, "seeders"), ["[Some(0.90), None] must met"]);
        assert_eq!(outcomes(&results, "jitter"), ["[None, None] not measured"]);
    }

    #[test]
    fn stopped_transfer_meets_no_target_for_its_rate() {
        let mut results = results(&[("clean-2", &[90.0, 80.0])]);
        results.series[0].trials[0].finished = false;
        assert_eq!(outcomes(&results, "clean-2"), ["[Some(1.12), None] unfinished"]);
    }

    #[test]
    fn chat_percentile_covers_all_rounds() {
        let mut results = results(&[]);
        for delays in [151..=200, 1..=150] {
            results.record("chat", 0, Trial { chat_delays_ms: delays.map(f64::from).collect(), ..Trial::default() });
        }
        assert_eq!(outcomes(&results, "chat"), ["[Some(198.00), None] must met"]);
    }
}
