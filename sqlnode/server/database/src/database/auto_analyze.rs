//! Drives automatic ANALYZE. `rockpool-sql` makes the decisions.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rockpool_runtime::VERSION_7;
use rockpool_sql::{AutoAnalysis, SessionInfo, SqlError};

use super::executor::service_session;
use super::schema_jobs::{CancelOnDrop, run_blocking};
use super::{Database, sql_error};
use crate::log_target;

/// After analyzing tables, a node pauses for this many times as long as reading them took.
const PAUSE_FACTOR: u32 = 30;

impl Database {
    pub(super) async fn analyze_forever(&self) -> Infallible {
        let mut paused_until = Instant::now();
        loop {
            if self.external().is_none()
                && self.applied_version() >= Some(VERSION_7)
                && let Err(error) = self.maintain_statistics(&mut paused_until).await
            {
                tracing::debug!(target: log_target!(), %error, "statistics can't be updated now");
            }
            tokio::time::sleep(AutoAnalysis::INTERVAL).await;
        }
    }

    async fn maintain_statistics(&self, paused_until: &mut Instant) -> Result<(), SqlError> {
        self.refresh_statistics().await?;
        let status = self.engine().map_err(sql_error)?.status();
        let is_leader = status.groups.iter().any(|group| status.leads(group.group));
        while is_leader && self.delete_unused_statistics().await? {}
        if Instant::now() < *paused_until {
            return Ok(());
        }
        let due =
            self.read_replica(move |view, database| AutoAnalysis::take_due_tables(view, database.caches(), is_leader));
        let mut reading = Duration::ZERO;
        for table in due.await?? {
            reading += self.analyze_table(table).await?;
            *paused_until = Instant::now() + reading * PAUSE_FACTOR;
        }
        if reading.is_zero() { Ok(()) } else { self.refresh_statistics().await }
    }

    async fn refresh_statistics(&self) -> Result<(), SqlError> {
        let session = self.analysis_session();
        self.read_replica(move |view, database| AutoAnalysis::refresh(view, &session, database.caches())).await?
    }

    async fn delete_unused_statistics(&self) -> Result<bool, SqlError> {
        let deleting = self.engine_transaction(|executor| {
            executor.with_store(|store, _, caches| AutoAnalysis::delete_unused(store, caches))
        });
        deleting.await.map_err(sql_error)
    }

    /// Returns how long it took to read the table.
    async fn analyze_table(&self, table: u32) -> Result<Duration, SqlError> {
        let (cancel, mut session) = (CancelOnDrop(Arc::default()), self.analysis_session());
        session.limits.cancel = Some(Arc::clone(&cancel.0));
        let view = self.begin().await.map_err(sql_error)?;
        let (caches, began) = (self.caches().clone(), Instant::now());
        let analysis = run_blocking(move || AutoAnalysis::collect(table, &view, &session, &caches)).await??;
        let reading = began.elapsed();
        if let Some(analysis) = analysis {
            let writing = self
                .engine_transaction(|executor| executor.with_store(|store, session, _| analysis.write(store, session)));
            writing.await.map_err(sql_error)?;
        }
        Ok(reading)
    }

    fn analysis_session(&self) -> SessionInfo {
        service_session(self.environment().now_us(), self.environment().random())
    }
}
