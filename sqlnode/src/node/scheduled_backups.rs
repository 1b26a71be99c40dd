//! The lifetime of a node's task for scheduled backups, which outlasts the others to back up the last commits.

use std::time::Duration;

use rockpool_backup::backup::{BackupNode, run_schedule};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The last backup's share of the shutdown's deadline.
const FINISH_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct BackupTask {
    finishing: CancellationToken,
    aborted: CancellationToken,
    tracker: TaskTracker,
}

impl BackupTask {
    /// Returns the task, which begins once `start` is cancelled.
    pub(super) fn run(&self, node: BackupNode, start: CancellationToken) -> impl Future<Output = Option<()>> + use<> {
        let finishing = self.finishing.clone();
        self.tracker.track_future(self.aborted.clone().run_until_cancelled_owned(async move {
            start.cancelled().await;
            run_schedule(&node, &finishing).await;
        }))
    }

    /// Waits briefly for the last backup, and ends the task. A second call does nothing.
    pub(super) async fn finish(&self) {
        self.finishing.cancel();
        if self.tracker.close() && tokio::time::timeout(FINISH_TIMEOUT, self.tracker.wait()).await.is_err() {
            tracing::warn!("the last backup did not finish in time; the next leader backs up its commits");
        }
        self.aborted.cancel();
    }
}
