//! The node's Prometheus metrics, in one registry.
//!
//! Names follow Prometheus' conventions, which a test enforces: base units (seconds, bytes) at the end, `_total` only
//! on counters, and no types in names.
//!
//! Gauges of current state (roles, terms, lag, disk) are set just before a scrape, so they cost nothing in between.
//! Values that must be fetched from other nodes or from tables are cached as `GaugeSample`s, a few seconds old, because
//! a scrape is unauthenticated and must be cheap.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use rockpool_sql::StatementKind;

use crate::traces::Tracer;

/// Metric label for the kind of SQL statement.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct KindLabel {
    kind: &'static str,
}

/// Metric label for the SQLSTATE of a failed statement.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabel {
    sqlstate: String,
}

/// Metric label for a Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabel {
    group: u64,
}

/// Metric labels for a follower in a Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FollowerLabel {
    group: u64,
    node: u64,
}

/// Metric label for a call's gRPC status code.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CodeLabel {
    code: String,
}

/// The recently sampled values of a gauge with at most one label.
#[derive(Debug)]
pub struct GaugeSample {
    name: &'static str,
    help: &'static str,
    label: Option<&'static str>,
    values: Vec<(String, f64)>,
}

impl GaugeSample {
    pub fn unlabelled(name: &'static str, help: &'static str, value: Option<f64>) -> GaugeSample {
        GaugeSample { name, help, label: None, values: value.map(|value| (String::new(), value)).into_iter().collect() }
    }

    pub fn labelled(
        name: &'static str,
        help: &'static str,
        label: &'static str,
        values: impl IntoIterator<Item = (impl ToString, f64)>,
    ) -> GaugeSample {
        let values = values.into_iter().map(|(which, value)| (which.to_string(), value)).collect();
        GaugeSample { name, help, label: Some(label), values }
    }
}

#[derive(Clone, Debug, Default)]
struct GaugeSamples(Arc<Mutex<Vec<GaugeSample>>>);

impl Collector for GaugeSamples {
    fn encode(&self, mut encoder: DescriptorEncoder) -> std::fmt::Result {
        for GaugeSample { name, help, label, values } in self.0.lock().iter() {
            let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (which, value) in values {
                match label {
                    Some(label) => metric.encode_family(&[(*label, which.as_str())])?.encode_gauge(value)?,
                    None => metric.encode_gauge(value)?,
                }
            }
        }
        Ok(())
    }
}

/// Collector that exports the Raft log sync count, and keeps the metric names of the first release working.
#[derive(Debug)]
struct LogSyncNames {
    count: Counter<u64, AtomicU64>,
    seconds: Counter<f64, AtomicU64>,
}

impl Collector for LogSyncNames {
    fn encode(&self, mut encoder: DescriptorEncoder) -> std::fmt::Result {
        let (count, microseconds) = (self.count.get(), (self.seconds.get() * 1e6).round() as u64);
        for (name, help, kind, value) in [
            // `raft_log_syncs_total` is exported without a type. In OpenMetrics, a counter `x_total` also takes the
            // name `x`, which the old gauge needs.
            ("raft_log_syncs_total", "Writes of the Raft log, each with one sync.", MetricType::Unknown, count),
            ("raft_log_syncs", "Old name of rockpool_raft_log_syncs_total.", MetricType::Gauge, count),
            (
                "raft_log_sync_microseconds",
                "Old form of rockpool_raft_log_sync_seconds_total.",
                MetricType::Gauge,
                microseconds,
            ),
        ] {
            encoder.encode_descriptor(name, help, None, kind)?.encode_gauge(&to_gauge_value(value))?;
        }
        Ok(())
    }
}

type IntFamily<L> = Family<L, Gauge<i64, AtomicI64>>;
type LatencyFamily = Family<KindLabel, Histogram, fn() -> Histogram>;

/// The registry of all of a node's metrics.
pub struct Metrics {
    registry: Mutex<Registry>,
    statements: LatencyFamily,
    failures: Family<StateLabel, Counter<u64, AtomicU64>>,
    retries: Counter<u64, AtomicU64>,
    service_statements: Counter<u64, AtomicU64>,
    service_statement_seconds: Counter<f64, AtomicU64>,
    connections: Gauge<i64, AtomicI64>,
    is_leader: IntFamily<GroupLabel>,
    term: IntFamily<GroupLabel>,
    committed: IntFamily<GroupLabel>,
    applied: IntFamily<GroupLabel>,
    voters: IntFamily<GroupLabel>,
    lag: IntFamily<FollowerLabel>,
    scrubs: Counter<u64, AtomicU64>,
    scrub_repairs: Counter<u64, AtomicU64>,
    state_damaged: Gauge<i64, AtomicI64>,
    disk_bytes: Gauge<i64, AtomicI64>,
    disk_full: Gauge<i64, AtomicI64>,
    disk_reserve_bytes: Gauge<i64, AtomicI64>,
    log_syncs: Counter<u64, AtomicU64>,
    log_sync_seconds: Counter<f64, AtomicU64>,
    calls: Family<CodeLabel, Counter<u64, AtomicU64>>,
    call_seconds: Histogram,
    spans_dropped: Counter<u64, AtomicU64>,
    readings: GaugeSamples,
    tracer: Tracer,
}

/// The state of one Raft replica, as exported in metrics.
#[derive(Clone, Debug, Default)]
pub struct ReplicaGauges {
    /// The Raft group that the replica belongs to.
    pub group: u64,
    /// Whether this node is the group's leader.
    pub leads: bool,
    /// The replica's current Raft term.
    pub term: u64,
    /// The highest log index known to be committed.
    pub committed: u64,
    /// The highest log index applied.
    pub applied: u64,
    /// The number of voting nodes.
    pub voters: usize,
    /// On the leader, each follower's node id and its lag in log entries.
    pub lags: Vec<(u64, u64)>,
}

fn latency_histogram() -> Histogram {
    // The buckets span 50 microseconds to 26 seconds.
    Histogram::new(exponential_buckets(0.000_05, 2.0, 20))
}

fn to_gauge_value(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    pub fn new() -> Metrics {
        let metrics = Metrics {
            registry: Mutex::new(Registry::with_prefix("rockpool")),
            statements: Family::new_with_constructor(latency_histogram),
            failures: Family::default(),
            retries: Counter::default(),
            service_statements: Counter::default(),
            service_statement_seconds: Counter::default(),
            connections: Gauge::default(),
            is_leader: Family::default(),
            term: Family::default(),
            committed: Family::default(),
            applied: Family::default(),
            voters: Family::default(),
            lag: Family::default(),
            scrubs: Counter::default(),
            scrub_repairs: Counter::default(),
            state_damaged: Gauge::default(),
            disk_bytes: Gauge::default(),
            disk_full: Gauge::default(),
            disk_reserve_bytes: Gauge::default(),
            log_syncs: Counter::default(),
            log_sync_seconds: Counter::default(),
            calls: Family::default(),
            call_seconds: latency_histogram(),
            spans_dropped: Counter::default(),
            readings: GaugeSamples::default(),
            tracer: Tracer::default(),
        };
        metrics.register_all();
        metrics
    }

    /// Attaches a tracer, so that measured operations are also traced.
    #[doc(hidden)]
    pub fn with_tracer(self, tracer: Tracer) -> Metrics {
        Metrics { tracer, ..self }
    }

    #[doc(hidden)]
    pub fn tracer(&self) -> &Tracer {
        &self.tracer
    }

    fn register_all(&self) {
        let mut registry = self.registry.lock();
        let statements = self.statements.clone();
        registry.register_with_unit(
            "sql_statement_duration",
            "Time from a statement's arrival to its answer, by kind",
            Unit::Seconds,
            statements,
        );
        registry.register("sql_statement_failures", "Statements that failed, by SQLSTATE", self.failures.clone());
        registry.register("sql_statement_retries", "Statements run again inside the node", self.retries.clone());
        registry.register("sql_service_statements", "Statements of the node itself", self.service_statements.clone());
        let (help, seconds) = ("Time spent in statements of the node itself", self.service_statement_seconds.clone());
        registry.register_with_unit("sql_service_statement", help, Unit::Seconds, seconds);
        registry.register("sql_connections", "PostgreSQL connections being served", self.connections.clone());
        registry.register("raft_is_leader", "1 where this node leads the group", self.is_leader.clone());
        registry.register("raft_term", "Raft term", self.term.clone());
        registry.register("raft_commit_index", "Highest log index known committed", self.committed.clone());
        registry.register("raft_applied_index", "Highest log index applied here", self.applied.clone());
        registry.register("raft_voters", "Nodes that vote in the group", self.voters.clone());
        registry.register("raft_follower_lag_entries", "Entries a node is behind its leader", self.lag.clone());
        registry.register("scrubs", "Scrubs of this node that came to their end", self.scrubs.clone());
        registry.register("scrub_repairs", "Values and stretches fetched from others", self.scrub_repairs.clone());
        registry.register("state_damaged", "1 while damage is known and not repaired", self.state_damaged.clone());
        registry.register_with_unit("disk", "Bytes of the data folder", Unit::Bytes, self.disk_bytes.clone());
        registry.register("disk_full", "1 while only commits that free space are accepted", self.disk_full.clone());
        let help = "Disk space held back for getting out of a full disk";
        registry.register_with_unit("disk_reserve", help, Unit::Bytes, self.disk_reserve_bytes.clone());
        let log_sync_seconds = self.log_sync_seconds.clone();
        registry.register_collector(Box::new(LogSyncNames {
            count: self.log_syncs.clone(),
            seconds: log_sync_seconds.clone(),
        }));
        registry.register_with_unit(
            "raft_log_sync",
            "Time spent in writes of the Raft log",
            Unit::Seconds,
            log_sync_seconds,
        );
        registry.register("device_calls", "Calls of devices, by their gRPC status", self.calls.clone());
        let help = "Time from a device's call to the head of its answer";
        registry.register_with_unit("device_call_duration", help, Unit::Seconds, self.call_seconds.clone());
        registry.register("trace_spans_dropped", "Spans that did not reach the collector", self.spans_dropped.clone());
        registry.register_collector(Box::new(self.readings.clone()));
    }

    /// Records the status and latency of a device's gRPC call.
    #[doc(hidden)]
    pub fn record_call(&self, code: tonic::Code, took: Duration) {
        self.calls.get_or_create(&CodeLabel { code: format!("{code:?}") }).inc();
        self.call_seconds.observe(took.as_secs_f64());
    }

    /// Copies the totals of the statements that the node runs itself.
    #[doc(hidden)]
    pub fn set_service_statements(&self, (count, took): (u64, Duration)) {
        self.service_statements.inner().fetch_max(count, Ordering::Relaxed);
        // The bit patterns of positive floats sort in numeric order.
        self.service_statement_seconds.inner().fetch_max(took.as_secs_f64().to_bits(), Ordering::Relaxed);
    }

    /// Replaces all sampled gauges.
    #[doc(hidden)]
    pub fn set_gauges(&self, readings: Vec<GaugeSample>) {
        *self.readings.0.lock() = readings;
    }

    /// Records the latency of a successful statement.
    pub fn statement_finished(&self, kind: &StatementKind, took: Duration) {
        self.statements.get_or_create(&KindLabel { kind: statement_kind_label(kind) }).observe(took.as_secs_f64());
    }

    /// Counts a failed statement.
    pub fn statement_failed(&self, sqlstate: &str) {
        self.failures.get_or_create(&StateLabel { sqlstate: sqlstate.to_owned() }).inc();
    }

    /// Registers the expiry time of the web certificate. A node without one omits the metric, so that no alert fires
    /// for it.
    pub fn add_web_certificate(&self, expiry: Gauge) {
        let help = "When the certificate for browsers ends, since 1970; 0 until there is one";
        self.registry.lock().register_with_unit("web_certificate_expiry_timestamp", help, Unit::Seconds, expiry);
    }

    /// Registers the metrics of the cluster's certificate authority.
    #[doc(hidden)]
    pub fn add_authority(&self, expiry: Gauge, trusted: Gauge) {
        let mut registry = self.registry.lock();
        registry.register_with_unit(
            "ca_expiry_timestamp",
            "When the cluster's CA ends, since 1970",
            Unit::Seconds,
            expiry,
        );
        registry.register("ca_trusted", "CAs that this node trusts: 2 until a rotation is finished", trusted);
    }

    #[doc(hidden)]
    pub fn add_external_store(&self, (retries, interrupted_commits): (Counter, Counter)) {
        let mut registry = self.registry.lock();
        registry.register("external_store_retries", "Transactions that were run again on the database", retries);
        let help = "Commits whose reply from the database was lost, so that their outcome had to be looked up";
        registry.register("external_store_interrupted_commits", help, interrupted_commits);
    }

    /// Counts an internal retry of a statement.
    pub fn statement_retried(&self) {
        self.retries.inc();
    }

    /// Sets the number of open SQL connections.
    pub fn set_connections(&self, connections: usize) {
        self.connections.set(to_gauge_value(connections as u64));
    }

    /// Updates the gauges of a Raft replica.
    pub fn set_replica(&self, replica: &ReplicaGauges) {
        let label = GroupLabel { group: replica.group };
        self.is_leader.get_or_create(&label).set(i64::from(replica.leads));
        self.term.get_or_create(&label).set(to_gauge_value(replica.term));
        self.committed.get_or_create(&label).set(to_gauge_value(replica.committed));
        self.applied.get_or_create(&label).set(to_gauge_value(replica.applied));
        self.voters.get_or_create(&label).set(to_gauge_value(replica.voters as u64));
        // Clear stale lag series for nodes that have left, or after this node stopped being the leader.
        self.lag.clear();
        for (node, behind) in &replica.lags {
            self.lag.get_or_create(&FollowerLabel { group: replica.group, node: *node }).set(to_gauge_value(*behind));
        }
    }

    /// Updates the scrub metrics.
    pub fn set_scrub(&self, passes: u64, repairs: u64, damaged: bool) {
        self.scrubs.inner().store(passes, Ordering::Relaxed);
        self.scrub_repairs.inner().store(repairs, Ordering::Relaxed);
        self.state_damaged.set(damaged.into());
    }

    /// Updates the metrics for disk usage and Raft log syncs.
    pub fn set_disk(&self, bytes: u64, syncs: u64, sync_us: u64) {
        self.disk_bytes.set(to_gauge_value(bytes));
        // The engine maintains the log sync totals as monotonic counters, so just copy them.
        self.log_syncs.inner().store(syncs, Ordering::Relaxed);
        let seconds = Duration::from_micros(sync_us).as_secs_f64();
        self.log_sync_seconds.inner().store(seconds.to_bits(), Ordering::Relaxed);
    }

    #[doc(hidden)]
    pub fn set_disk_space(&self, space: rockpool_runtime::DiskSpace) {
        self.disk_full.set(space.full.into());
        self.disk_reserve_bytes.set(to_gauge_value(space.reserve_bytes));
    }

    /// Encodes all metrics in the Prometheus text format.
    pub fn encode(&self) -> String {
        self.spans_dropped.inner().store(self.tracer.dropped_span_count(), Ordering::Relaxed);
        let mut text = String::new();
        encode(&mut text, &self.registry.lock()).expect("writing to a String cannot fail");
        text
    }
}

fn statement_kind_label(kind: &StatementKind) -> &'static str {
    use StatementKind as Kind;
    match kind {
        Kind::Query { .. } | Kind::Declare(_) => "query",
        Kind::Dml => "dml",
        Kind::Ddl => "ddl",
        Kind::Explain => "explain",
        Kind::Begin { .. } | Kind::Savepoint(_) | Kind::RollbackTo(_) | Kind::Release(_) => "transaction",
        Kind::Commit { .. } => "commit",
        Kind::Rollback { .. } => "rollback",
        Kind::Role(_) => "role",
        _ => "other",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns metrics populated with sample values.
    fn sample_metrics() -> Metrics {
        let metrics = Metrics::new();
        metrics.statement_finished(&StatementKind::Dml, Duration::from_millis(3));
        metrics.statement_failed("40001");
        metrics.statement_retried();
        metrics.set_connections(2);
        metrics.set_replica(&ReplicaGauges { group: 1, lags: vec![(3, 7)], ..Default::default() });
        metrics.set_disk(4_096, 12, 1_500_000);
        metrics
    }

    /// Applies the rules of `promtool check metrics`.
    #[test]
    fn names_follow_the_conventions_of_prometheus() {
        const METRIC_TYPES: [&str; 4] = ["gauge", "counter", "histogram", "summary"];
        let no_base_units = [
            "microseconds",
            "milliseconds",
            "nanoseconds",
            "minutes",
            "hours",
            "days",
            "kilobytes",
            "megabytes",
            "mebibytes",
            "kibibytes",
            "gigabytes",
            "bits",
            "percent",
            "ms",
            "us",
            "ns",
            "s",
            "sec",
            "kb",
            "mb",
            "gb",
            "b",
        ];
        let text = sample_metrics().encode();
        let mut types = std::collections::BTreeMap::new();
        let mut helps = std::collections::BTreeSet::new();
        let mut samples = 0;
        for line in text.lines() {
            if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
                assert!(types.insert(name, kind).is_none(), "{name} is there twice");
            } else if let Some((name, help)) = line.strip_prefix("# HELP ").and_then(|rest| rest.split_once(' ')) {
                assert!(help.len() > 5 && helps.insert(name), "{line}");
            } else if !line.starts_with('#') {
                samples += 1;
                let name = line.split(['{', ' ']).next().unwrap();
                let (family, kind) = types
                    .iter()
                    .rfind(|(family, _)| name.starts_with(**family))
                    .unwrap_or_else(|| panic!("{line} has no type"));
                let suffix = &name[family.len()..];
                let allowed: &[&str] = match *kind {
                    "counter" => &["_total"],
                    "histogram" => &["_bucket", "_sum", "_count"],
                    _ => &[""],
                };
                assert!(allowed.contains(&suffix), "{name} is a {kind}");
            }
        }
        assert!(samples > 10);
        assert_eq!(types.keys().collect::<Vec<_>>(), helps.iter().collect::<Vec<_>>());
        let older_than_the_rules = ["rockpool_raft_log_syncs_total", "rockpool_raft_log_sync_microseconds"];
        for name in types.keys().filter(|name| !older_than_the_rules.contains(name)) {
            assert!(name.starts_with("rockpool_"));
            assert!(name.chars().all(|c| c.is_ascii_lowercase() || c == '_'), "{name}");
            assert!(!["_total", "_count", "_sum", "_bucket"].iter().any(|suffix| name.ends_with(suffix)), "{name}");
            for part in name.split('_') {
                assert!(!METRIC_TYPES.contains(&part) && !no_base_units.contains(&part), "{part} in {name}");
            }
            // A unit must be the name's suffix.
            for unit in ["seconds", "bytes"] {
                assert!(!name.contains(unit) || name.ends_with(unit), "{name}");
            }
        }
        for line in
            ["rockpool_raft_log_syncs_total 12", "rockpool_raft_log_sync_seconds_total 1.5", "rockpool_disk_bytes 4096"]
        {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }

    #[test]
    fn renamed_metrics_keep_their_first_names() {
        let text = sample_metrics().encode();
        for line in ["rockpool_raft_log_syncs 12", "rockpool_raft_log_sync_microseconds 1500000"] {
            assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
        }
    }

    #[test]
    fn recorded_metrics_appear_in_prometheus_text() {
        let metrics = Metrics::new();
        metrics.statement_finished(&StatementKind::Dml, Duration::from_millis(3));
        metrics.statement_failed("40001");
        metrics.set_connections(2);
        let replica =
            ReplicaGauges { group: 1, leads: true, term: 4, applied: 9, lags: vec![(3, 7)], ..Default::default() };
        metrics.set_replica(&replica);
        let text = metrics.encode();
        for line in [
            "rockpool_sql_statement_duration_seconds_count{kind=\"dml\"} 1",
            "rockpool_sql_statement_failures_total{sqlstate=\"40001\"} 1",
            "rockpool_sql_connections 2",
            "rockpool_raft_is_leader{group=\"1\"} 1",
            "rockpool_raft_follower_lag_entries{group=\"1\",node=\"3\"} 7",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }
}
