//! One day of metric history for the console's plots: a ring buffer of samples in memory, mirrored to a file for the
//! next start.
//!
//! A sample's time determines its slot, so there is no head pointer, and downtime shows as a gap. Each record's
//! checksum also covers the series names, so a torn record, or one from a release with different series, is a gap too.
//! Records with only the first series, as earlier releases wrote them, are converted.
//! Nothing is synced, and if the file cannot be opened the history is held in memory only.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::Read;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;
use rockpool_database::log_target;
use serde::Serialize;

use super::metric_values::MetricValues;

/// Interval between samples.
pub(super) const SAMPLE_INTERVAL_SECONDS: i64 = 10;
/// Number of samples in the ring buffer.
const SAMPLES_RETAINED: i64 = 24 * 60 * 60 / SAMPLE_INTERVAL_SECONDS;
/// Maximum points in a plot. Over longer periods each point aggregates several samples.
const PLOT_POINTS_MAX: i64 = 360;
/// Samples are written this many at a time, because each write costs the disk a whole page.
const SAMPLES_PER_WRITE: usize = 60;
const CHECKSUM_BYTES: usize = 8;
const RECORD_BYTES: usize = record_bytes(SERIES.len());
/// The number of series in the records of earlier releases. New series go at the end.
const EARLIER_SERIES: usize = 15;

const fn record_bytes(series: usize) -> usize {
    CHECKSUM_BYTES + 8 + 4 * series
}

/// How a plotted series is computed from the metrics. When a plot point covers several samples, it shows their mean for
/// rates, and their worst value otherwise.
#[derive(Clone, Copy)]
enum Series {
    Rate(&'static str),
    /// A mean, computed as the increase of the first named counter divided by the increase of the second.
    Mean(&'static str, &'static str),
    Quantile(&'static str, f64),
    Sum(&'static str),
    /// The sum of a metric's values, for a metric in which lower values are worse.
    Remaining(&'static str),
    Highest(&'static str),
}

const SERIES: [(&str, Series); 21] = [
    ("statements", Series::Rate("rockpool_sql_statement_duration_seconds_count")),
    ("failures", Series::Rate("rockpool_sql_statement_failures_total")),
    ("retries", Series::Rate("rockpool_sql_statement_retries_total")),
    ("median", Series::Quantile("rockpool_sql_statement_duration_seconds_bucket", 0.5)),
    ("p99", Series::Quantile("rockpool_sql_statement_duration_seconds_bucket", 0.99)),
    ("sync", Series::Mean("rockpool_raft_log_sync_seconds_total", "rockpool_raft_log_syncs_total")),
    ("lag", Series::Highest("rockpool_member_lag_entries")),
    ("term", Series::Highest("rockpool_raft_term")),
    ("members", Series::Remaining("rockpool_member_up")),
    ("disk", Series::Sum("rockpool_disk_bytes")),
    ("connections", Series::Sum("rockpool_sql_connections")),
    ("waits", Series::Sum("rockpool_sql_locks_awaited")),
    ("calls", Series::Rate("rockpool_device_calls_total")),
    ("present", Series::Sum("rockpool_devices_present")),
    ("pools", Series::Sum("rockpool_pools_open")),
    ("service", Series::Rate("rockpool_sql_service_statements_total")),
    (
        "service_mean",
        Series::Mean("rockpool_sql_service_statement_seconds_total", "rockpool_sql_service_statements_total"),
    ),
    ("call_median", Series::Quantile("rockpool_device_call_duration_seconds_bucket", 0.5)),
    ("call_p99", Series::Quantile("rockpool_device_call_duration_seconds_bucket", 0.99)),
    ("cpu", Series::Highest("rockpool_member_cpu_used_cores")),
    ("memory", Series::Highest("rockpool_member_memory_bytes")),
];

impl Series {
    fn compute_value(self, now: &MetricValues, grown: Option<&(Duration, MetricValues)>) -> Option<f64> {
        match self {
            Series::Rate(counter) => grown.map(|(time, grown)| grown.sum(counter).unwrap_or(0.0) / time.as_secs_f64()),
            Series::Mean(total, count) => Some(grown?.1.sum(total)? / grown?.1.sum(count)?),
            Series::Quantile(buckets, share) => grown?.1.quantile(buckets, share),
            Series::Sum(gauge) | Series::Remaining(gauge) => now.sum(gauge),
            Series::Highest(gauge) => now.max(gauge),
        }
    }

    fn downsample(self, values: impl Iterator<Item = f32> + Clone) -> Option<f32> {
        match self {
            Series::Rate(_) => values.clone().reduce(|sum, value| sum + value).map(|sum| sum / values.count() as f32),
            Series::Remaining(_) => values.reduce(f32::min),
            _ => values.reduce(f32::max),
        }
    }
}

/// The values of all series in one sample interval, numbered from 1970. Unknown values are NaN.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    step: i64,
    values: [f32; SERIES.len()],
}

impl Sample {
    /// Computes a sample from the current metrics and those taken some time `before`.
    pub(super) fn from_metrics(step: i64, now: &MetricValues, before: Option<(Duration, &MetricValues)>) -> Sample {
        let grown = before.map(|(time, before)| (time, now.increase_since(before)));
        Sample {
            step,
            values: SERIES.map(|(_, line)| line.compute_value(now, grown.as_ref()).unwrap_or(f64::NAN) as f32),
        }
    }

    fn encode(&self) -> Vec<u8> {
        let mut body = self.step.to_le_bytes().to_vec();
        body.extend(self.values.iter().flat_map(|value| value.to_le_bytes()));
        [&checksum(&body)[..], &body].concat()
    }

    fn decode(record: &[u8]) -> Option<Sample> {
        let (sum, body) = record.split_first_chunk()?;
        let (step, values) = body.split_first_chunk().filter(|_| *sum == checksum(body))?;
        let stored = values.as_chunks::<4>().0;
        let values = std::array::from_fn(|at| stored.get(at).copied().map_or(f32::NAN, f32::from_le_bytes));
        Some(Sample { step: i64::from_le_bytes(*step), values })
    }
}

fn checksum(body: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let (mut hasher, mut sum) = (blake3::Hasher::new(), [0; CHECKSUM_BYTES]);
    for (name, _) in SERIES.iter().take(body.len().saturating_sub(8) / 4) {
        hasher.update(name.as_bytes());
    }
    hasher.update(body).finalize_xof().fill(&mut sum);
    sum
}

fn ring_index(step: i64) -> usize {
    step.rem_euclid(SAMPLES_RETAINED) as usize
}

/// Plot data: times in seconds since 1970, and each series' values at those times.
#[derive(Serialize)]
pub(super) struct Plots {
    times: Vec<i64>,
    lines: BTreeMap<&'static str, Vec<Option<f32>>>,
}

pub(super) struct History {
    ring: Mutex<Vec<Option<Sample>>>,
    unsaved: Mutex<Vec<Sample>>,
    file: Option<File>,
}

impl History {
    pub(super) fn open(path: &Path) -> History {
        let mut bytes = Vec::new();
        let opened = OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(path);
        let file = opened
            .and_then(|file| {
                (&file).take(SAMPLES_RETAINED as u64 * RECORD_BYTES as u64).read_to_end(&mut bytes).map(|_| file)
            })
            .inspect_err(|error| tracing::warn!(target: log_target!(), %error, ?path, "the console's history can't be saved to disk"));
        let mut ring: Vec<_> = bytes.chunks(RECORD_BYTES).map(Sample::decode).collect();
        ring.resize(SAMPLES_RETAINED as usize, None);
        let mut earlier: Vec<_> = bytes.chunks(record_bytes(EARLIER_SERIES)).filter_map(Sample::decode).collect();
        earlier.retain(|sample| ring[ring_index(sample.step)].is_none_or(|known| known.step < sample.step));
        let history = History { ring: Mutex::new(ring), unsaved: Mutex::default(), file: file.ok() };
        for sample in earlier {
            history.add_sample(sample);
        }
        history.save();
        history
    }

    /// Stores a sample. May block on disk I/O.
    pub(super) fn add_sample(&self, sample: Sample) {
        self.ring.lock()[ring_index(sample.step)] = Some(sample);
        self.unsaved.lock().push(sample);
        if self.unsaved.lock().len() >= SAMPLES_PER_WRITE {
            self.save();
        }
    }

    /// Writes the samples that the file lacks. May block on disk I/O.
    pub(super) fn save(&self) {
        for sample in self.unsaved.lock().drain(..) {
            if let Some(file) = &self.file
                && let Err(error) = file.write_all_at(&sample.encode(), (ring_index(sample.step) * RECORD_BYTES) as u64)
            {
                tracing::debug!(target: log_target!(), %error, "a sample is kept in memory only");
            }
        }
    }

    /// Returns the plot data for the last `seconds` before `now`.
    pub(super) fn plots(&self, now: i64, seconds: u32) -> Plots {
        let steps = (i64::from(seconds) / SAMPLE_INTERVAL_SECONDS).clamp(1, SAMPLES_RETAINED);
        let width = (steps + PLOT_POINTS_MAX - 1) / PLOT_POINTS_MAX;
        let last = now / SAMPLE_INTERVAL_SECONDS / width;
        let mut plots = Plots { times: Vec::new(), lines: BTreeMap::new() };
        let ring = self.ring.lock();
        for first in (last + 1 - steps / width..=last).map(|point| point * width) {
            plots.times.push(first * SAMPLE_INTERVAL_SECONDS);
            let samples: Vec<_> =
                (first..first + width).filter_map(|step| ring[ring_index(step)].filter(|it| it.step == step)).collect();
            for (at, (name, line)) in SERIES.into_iter().enumerate() {
                let values = samples.iter().map(|sample| sample.values[at]).filter(|value| value.is_finite());
                plots.lines.entry(name).or_default().push(line.downsample(values));
            }
        }
        plots
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_is_bounded_persistent_and_skips_torn_or_old_samples() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("history");
        let (history, last) = (History::open(&path), SAMPLES_RETAINED + 47);
        for step in (0..=last).filter(|step| *step != last - 1) {
            history.add_sample(Sample { step, values: [(step % 24) as f32; SERIES.len()] });
        }
        assert_eq!(history.unsaved.lock().len(), 47, "samples are written in batches");
        history.save();
        history.file.unwrap().write_all_at(b"torn", (ring_index(last - 3) * RECORD_BYTES + 20) as u64).unwrap();
        assert_eq!(path.metadata().unwrap().len(), SAMPLES_RETAINED as u64 * RECORD_BYTES as u64);

        let history = History::open(&path);
        assert_eq!(
            history.plots(last * SAMPLE_INTERVAL_SECONDS, 50).lines["disk"],
            [Some(19.0), None, Some(21.0), None, Some(23.0)]
        );
        let day = history.plots(last * SAMPLE_INTERVAL_SECONDS, u32::MAX);
        assert_eq!(day.times.len(), PLOT_POINTS_MAX as usize);
        assert_eq!(["statements", "p99", "members"].map(|line| day.lines[line][0]), [11.5, 23.0, 0.0].map(Some));
    }

    #[test]
    fn history_of_an_earlier_release_is_converted() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("history");
        let names = "statementsfailuresretriesmedianp99synclagtermmembersdiskconnectionswaitscallspresentpools";
        let record = |step: i64| {
            let body = [step.to_le_bytes().to_vec(), (step as f32).to_le_bytes().repeat(15)].concat();
            [&blake3::hash(&[names.as_bytes(), &body[..]].concat()).as_bytes()[..8], &body[..]].concat()
        };
        std::fs::write(&path, (0..4).flat_map(record).collect::<Vec<u8>>()).unwrap();
        for _ in 0..2 {
            let plots = History::open(&path).plots(30, 30);
            assert_eq!(plots.lines["pools"], [Some(1.0), Some(2.0), Some(3.0)]);
            assert_eq!(plots.lines["cpu"], [None; 3]);
        }
    }

    #[test]
    fn counters_become_rates_and_means() {
        let metric_values = |count, seconds| {
            MetricValues::parse(&format!(
                "rockpool_device_calls_total{{code=\"Ok\"}} {count}\nrockpool_raft_log_syncs_total {count}\n\
                 rockpool_raft_log_sync_seconds_total {seconds}"
            ))
        };
        // This path cannot be written, so the history stays in memory.
        let history = History::open(Path::new("/"));
        history.add_sample(Sample::from_metrics(
            7,
            &metric_values(140, 11),
            Some((Duration::from_secs(10), &metric_values(100, 1))),
        ));
        let plots = history.plots(70, 10);
        assert_eq!(["calls", "sync", "p99"].map(|line| plots.lines[line][0]), [Some(4.0), Some(0.25), None]);
    }
}
