//! Parser for the text of `/metrics`, with the small subset of PromQL that the console's plots need.

use std::collections::BTreeMap;

use serde::Serialize;

/// Metric values by series, written as `rockpool_name{label="value"}`.
#[derive(Debug, Serialize)]
pub(super) struct MetricValues(BTreeMap<String, f64>);

impl MetricValues {
    pub(super) fn parse(text: &str) -> MetricValues {
        let samples = text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '));
        MetricValues(samples.filter_map(|(series, value)| Some((series.to_owned(), value.parse().ok()?))).collect())
    }

    /// Returns the labels and value of each series of a metric.
    fn series_of<'a>(&'a self, metric: &'a str) -> impl Iterator<Item = (&'a str, f64)> {
        let named = self.0.iter().filter_map(move |(series, value)| Some((series.strip_prefix(metric)?, *value)));
        named.filter(|(labels, _)| labels.is_empty() || labels.starts_with('{'))
    }

    pub(super) fn sum(&self, metric: &str) -> Option<f64> {
        self.series_of(metric).map(|(_, value)| value).reduce(|sum, value| sum + value)
    }

    pub(super) fn max(&self, metric: &str) -> Option<f64> {
        self.series_of(metric).map(|(_, value)| value).reduce(f64::max)
    }

    /// Returns the increase of each series since `before`. A series missing from `before` counts as zero.
    pub(super) fn increase_since(&self, before: &MetricValues) -> MetricValues {
        let grown = |(series, value): (&String, &f64)| (series.clone(), value - before.0.get(series).unwrap_or(&0.0));
        MetricValues(self.0.iter().map(grown).collect())
    }

    /// Computes a quantile like PromQL's `histogram_quantile`, over the sum of all series of `buckets`.
    pub(super) fn quantile(&self, buckets: &str, share: f64) -> Option<f64> {
        // The bit patterns of positive floats sort in numeric order.
        let mut counts = BTreeMap::<u64, f64>::new();
        for (labels, count) in self.series_of(buckets) {
            let bound: f64 = labels.split_once("le=\"")?.1.split_once('"')?.0.parse().ok()?;
            *counts.entry(bound.to_bits()).or_default() += count;
        }
        let rank = counts.values().next_back().filter(|all| **all > 0.0)? * share;
        let (mut lower, mut below) = (0.0, 0.0);
        for (upper, count) in counts.into_iter().map(|(bits, count)| (f64::from_bits(bits), count)) {
            if upper.is_infinite() {
                break;
            }
            if count >= rank {
                return Some(lower + (upper - lower) * (rank - below) / (count - below));
            }
            (lower, below) = (upper, count);
        }
        Some(lower)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rockpool_database::metrics::Metrics;
    use rockpool_sql::StatementKind::{Ddl, Dml};

    use super::*;

    #[test]
    fn quantiles_and_sums_cover_the_interval_between_scrapes() {
        const HISTOGRAM_BUCKET_METRIC: &str = "rockpool_sql_statement_duration_seconds_bucket";
        let metrics = Metrics::new();
        let run = |count, kind, ms| {
            (0..count).for_each(|_| metrics.statement_finished(&kind, Duration::from_millis(ms)));
            MetricValues::parse(&metrics.encode())
        };
        let before = run(1_000, Dml, 60_000);
        run(90, Dml, 1);
        let grown = run(10, Ddl, 100).increase_since(&before);
        assert_eq!(grown.sum("rockpool_sql_statement_duration_seconds_count"), Some(100.0));
        assert_eq!(grown.sum("rockpool_sql_statement_duration_seconds"), None);
        assert!((0.0008..0.0016).contains(&grown.quantile(HISTOGRAM_BUCKET_METRIC, 0.5).unwrap()));
        assert!((0.09..0.103).contains(&grown.quantile(HISTOGRAM_BUCKET_METRIC, 0.99).unwrap()));
        assert!((26.0..27.0).contains(&before.quantile(HISTOGRAM_BUCKET_METRIC, 0.5).unwrap()));
        assert_eq!(before.increase_since(&before).quantile(HISTOGRAM_BUCKET_METRIC, 0.5), None);
    }
}
