//! The operator's console, on the HTTP port. Its page is `sqlnode/console`; its reasons are in
//! `docs/decisions/0027-console.md`.
//!
//! ```text
//!   snapshot, usage, locks ──> gauges ──> /metrics ──> metric_values ──┬──────────────> api ──> the page
//!   the node's own counters ─────────────────┘                         └──> history ────┘└ access, login, tickets
//! ```
//!
//! The console has no metrics of its own: it parses the text of `/metrics`. It also shows lists (statements, sessions,
//! locks, tables, backups), whose totals are in `/metrics`. `statistics` fetches the statements and the resource use of
//! the other nodes.

mod access;
mod administration;
mod api;
mod cache;
mod gauges;
mod history;
mod locks;
mod login;
mod metric_values;
mod resources;
mod snapshot;
mod statements;
mod statistics;
mod tables;
mod tickets;
mod usage;
mod user_access;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cache::Cached;
use history::{History, SAMPLE_INTERVAL_SECONDS, Sample};
use metric_values::MetricValues;
use parking_lot::Mutex;
use rockpool_cluster::cluster::{AdminService, MemberTable};
use rockpool_cluster::listen::Probe;
use rockpool_database::clock::NodeClock;
use rockpool_database::database::Database;
use rockpool_database::database::statement_stats::StatementRow;
use rockpool_database::metrics::Metrics;
use rockpool_pgwire::pg::PgServer;
use tokio_util::sync::CancellationToken;

use crate::administration::AdministrationService;
use crate::hosting::HostingService;
pub use statistics::StatisticsService;

/// Maximum rows of a list sent to the page.
const LIST_ROWS_MAX: usize = 500;
/// How long the statement statistics of the other nodes are served from the cache.
const STATEMENTS_CACHE_TTL: Duration = Duration::from_secs(2);
/// How long table sizes are served from the cache.
const TABLES_CACHE_TTL: Duration = Duration::from_secs(5);

/// The components of a node from which the console reads its data.
pub struct DataSources {
    pub probe: Arc<dyn Probe>,
    pub admin: AdminService,
    pub administration: AdministrationService,
    pub database: Database,
    pub clock: Arc<NodeClock>,
    pub pg: Arc<PgServer>,
    pub metrics: Arc<Metrics>,
    pub members: Arc<MemberTable>,
    pub statistics: StatisticsService,
    pub hosting: HostingService,
}

impl DataSources {
    fn now_us(&self) -> i64 {
        self.database.environment().now_us()
    }
}

pub struct Console {
    node: DataSources,
    /// The data folder, for the commands that the page shows.
    folder: String,
    logins: login::Logins,
    snapshots: snapshot::SnapshotCache,
    usage_counts: Mutex<Option<usage::UsageCounts>>,
    history: Arc<History>,
    statements_of_others: Cached<statistics::Replies<Vec<StatementRow>>>,
    table_sizes: Cached<Result<tables::TableSizes, String>>,
}

impl Console {
    /// Creates the console, loading the metric history from `folder`.
    pub fn open(node: DataSources, folder: &Path) -> Arc<Console> {
        let history = Arc::new(History::open(&folder.join("history")));
        Arc::new(Console {
            node,
            folder: std::path::absolute(folder).as_deref().unwrap_or(folder).display().to_string(),
            logins: Default::default(),
            snapshots: Default::default(),
            usage_counts: Mutex::default(),
            history,
            statements_of_others: Cached::new(STATEMENTS_CACHE_TTL),
            table_sizes: Cached::new(TABLES_CACHE_TTL),
        })
    }

    /// Updates the metrics and their history until `stop`, even when the console is not open.
    pub async fn run_metrics_sampler(self: Arc<Self>, stop: CancellationToken) {
        stop.run_until_cancelled(self.sample_history_forever()).await;
        let _ = tokio::task::spawn_blocking(move || self.history.save()).await;
    }

    /// Updates the usage counts until `stop`. They have their own task because counting can be slow.
    pub async fn run_usage_counter(self: Arc<Self>, stop: CancellationToken) {
        stop.run_until_cancelled(usage::recount_forever(&self.node.database, &self.usage_counts)).await;
    }

    /// Refreshes the gauges, and returns a recent cluster snapshot with the current metric values.
    async fn refresh_gauges(&self) -> (Arc<snapshot::ClusterSnapshot>, MetricValues) {
        let snapshot = self.snapshots.get_or_refresh(&self.node).await;
        let usage_counts = self.usage_counts.lock().clone();
        self.node.metrics.set_service_statements(self.node.database.service_statements().totals());
        self.node.metrics.set_gauges(gauges::collect_gauges(&snapshot, usage_counts.as_ref(), &self.node));
        (snapshot, MetricValues::parse(&self.node.probe.metrics()))
    }

    async fn sample_history_forever(&self) {
        const SAMPLE_INTERVAL_US: i64 = SAMPLE_INTERVAL_SECONDS * 1_000_000;
        let mut before: Option<(std::time::Instant, MetricValues)> = None;
        loop {
            let step = self.node.now_us() / SAMPLE_INTERVAL_US;
            let (_, metric_values) = self.refresh_gauges().await;
            let sample = Sample::from_metrics(
                step,
                &metric_values,
                before.as_ref().map(|(at, metric_values)| (at.elapsed(), metric_values)),
            );
            before = Some((std::time::Instant::now(), metric_values));
            let history = Arc::clone(&self.history);
            // Ignore the result: the task that stores the sample fails only during process shutdown.
            let _ = tokio::task::spawn_blocking(move || history.add_sample(sample)).await;
            // Sleep until the middle of the next sample interval, so that jitter cannot skip an interval.
            let pause_us = ((step + 1) * SAMPLE_INTERVAL_US + SAMPLE_INTERVAL_US / 2 - self.node.now_us())
                .clamp(SAMPLE_INTERVAL_US / 10, SAMPLE_INTERVAL_US);
            tokio::time::sleep(Duration::from_micros(pause_us.unsigned_abs())).await;
        }
    }
}
