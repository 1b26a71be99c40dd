//! The operator's console, on the HTTP port. Its page is `sqlnode/console`; its reasons are in `docs/decisions/0027-console.md`.
//!
//! ```text
//!   survey, census, locks ──> readings ──> /metrics ──> figures ──┬──────────────> api ──> the page
//!   what the node counts as it works ─────────┘                   └──> history ────┘└ access, login, tickets
//! ```
//!
//! The console has no figures of its own: it reads the text of `/metrics`. Beside them it shows lists (statements, sessions,
//! locks, backups), of which `/metrics` has the sums.

mod access;
mod api;
mod census;
mod figures;
mod history;
mod locks;
mod login;
mod readings;
mod survey;
mod tickets;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::cluster::AdminService;
use crate::database::Database;
use crate::listen::Probe;
use crate::metrics::Metrics;
use crate::pg::PgServer;
use figures::Figures;
use history::{History, STEP_SECONDS, Sample};

/// Rows of a list that a page is sent.
const ROWS_MAX: usize = 500;

/// The parts of a node that the console looks at.
pub(crate) struct Sources {
    pub(crate) probe: Arc<dyn Probe>,
    pub(crate) admin: AdminService,
    pub(crate) database: Database,
    pub(crate) pg: Arc<PgServer>,
    pub(crate) metrics: Arc<Metrics>,
}

impl Sources {
    fn now_us(&self) -> i64 {
        self.database.environment().now_us()
    }
}

/// The console of one node.
pub(crate) struct Console {
    node: Sources,
    logins: login::Logins,
    surveyor: survey::Surveyor,
    census: Mutex<Option<census::Census>>,
    history: Arc<History>,
}

impl Console {
    /// With the history that `folder` holds.
    pub(crate) fn open(node: Sources, folder: &Path) -> Arc<Console> {
        let history = Arc::new(History::open(&folder.join("history")));
        Arc::new(Console {
            node,
            logins: Default::default(),
            surveyor: Default::default(),
            census: Mutex::default(),
            history,
        })
    }

    /// Keeps figures and history up to date until `stop`, whether or not anybody looks.
    pub(crate) async fn watch(self: Arc<Self>, stop: CancellationToken) {
        stop.run_until_cancelled(self.sample()).await;
    }

    /// The same for the census, which may take long.
    pub(crate) async fn count(self: Arc<Self>, stop: CancellationToken) {
        stop.run_until_cancelled(census::keep(&self.node.database, &self.census)).await;
    }

    /// How things stand.
    async fn look(&self) -> (Arc<survey::Survey>, Figures) {
        let survey = self.surveyor.recent(&self.node).await;
        let census = self.census.lock().clone();
        self.node.metrics.set_readings(readings::of(&survey, census.as_ref(), &self.node));
        (survey, Figures::parse(&self.node.probe.metrics()))
    }

    async fn sample(&self) {
        const STEP_US: i64 = STEP_SECONDS * 1_000_000;
        let mut before: Option<(std::time::Instant, Figures)> = None;
        loop {
            let step = self.node.now_us() / STEP_US;
            let (_, figures) = self.look().await;
            let sample = Sample::of(step, &figures, before.as_ref().map(|(at, figures)| (at.elapsed(), figures)));
            before = Some((std::time::Instant::now(), figures));
            let history = Arc::clone(&self.history);
            // It fails only where the process ends.
            let _ = tokio::task::spawn_blocking(move || history.add(sample)).await;
            // To the middle of the next step, so that no jitter skips one.
            let pause_us = ((step + 1) * STEP_US + STEP_US / 2 - self.node.now_us()).clamp(STEP_US / 10, STEP_US);
            tokio::time::sleep(Duration::from_micros(pause_us.unsigned_abs())).await;
        }
    }
}
