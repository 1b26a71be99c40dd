//! Commits the contents of backups to an empty store.

use std::time::Duration;

use futures::StreamExt;
use rockpool_cluster::error::StartError;
use rockpool_runtime::{Engine, EngineError, ErrorClass};

use super::restore_point::{RestorePoint, read_increment_files};
use super::{BATCH_BYTES, Progress, records};

/// Maximum attempts per batch. On a slow disk the engine may ask for a retry or report an unknown outcome.
const ATTEMPTS_MAX: u32 = 10;
/// Linear backoff step between attempts.
const BACKOFF_STEP: Duration = Duration::from_millis(200);

pub(super) fn restore_failed_error(error: impl std::fmt::Display) -> StartError {
    StartError::Unfinished(format!("the restore did not finish: {error}. No node starts on the folder; restore again"))
}

/// Loads the full backup and checks it against its fingerprint, then applies the later changes. Returns the fingerprint
/// of the result.
pub(super) async fn load_store(
    engine: &Engine,
    point: &RestorePoint<'_>,
    progress: Progress<'_>,
) -> Result<blake3::Hash, StartError> {
    let mut loader = Loader { engine, progress, writes: Vec::new(), batch_bytes: 0, total_bytes: 0 };
    let summary = point.base.manifest.summary;
    for file in &point.base.manifest.data {
        let content = point.base.read_file(file).await?;
        let mut rest = &content[..];
        while let Some((key, value)) = records::take_record(&mut rest) {
            loader.write(key, Some(value)).await?;
        }
    }
    loader.commit().await?;
    if fingerprint_store(engine, progress).await? != summary.fingerprint {
        return Err(restore_failed_error(
            "the restored store does not match the backup's fingerprint; check this host's disk and memory",
        ));
    }
    if point.increments.is_empty() {
        return Ok(summary.fingerprint);
    }

    // An increment may overlap the one before it. Repeating a change is harmless, because of each key only the newest
    // change up to the restore's timestamp is applied, and every increment ends later than the one before.
    let mut files = read_increment_files(&point.log, summary.cluster, &point.increments);
    let mut last_applied = None;
    while let Some((increment, file)) = files.next().await {
        for (key, timestamp, value) in file?.decode(point.identities)?.1 {
            let is_superseded = last_applied.as_ref().is_some_and(|(id, last)| *id == increment.id && last == key);
            if timestamp <= point.timestamp && !is_superseded {
                loader.write(key, value).await?;
                last_applied = Some((increment.id, key.to_vec()));
            }
        }
    }
    loader.commit().await?;
    fingerprint_store(engine, progress).await
}

/// Groups writes into transactions of a bounded size.
struct Loader<'a> {
    engine: &'a Engine,
    progress: Progress<'a>,
    /// The uncommitted writes. `None` deletes the key.
    writes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    batch_bytes: usize,
    total_bytes: u64,
}

impl Loader<'_> {
    async fn write(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), StartError> {
        const OVERHEAD_BYTES: usize = 8;
        self.batch_bytes += OVERHEAD_BYTES + key.len() + value.map_or(0, <[u8]>::len);
        self.writes.push((key.to_vec(), value.map(<[u8]>::to_vec)));
        if self.batch_bytes >= BATCH_BYTES { self.commit().await } else { Ok(()) }
    }

    async fn commit(&mut self) -> Result<(), StartError> {
        let mut tries = 1;
        while let Err(error) = self.try_commit().await {
            // Retrying the batch is safe, because its writes are idempotent.
            if !matches!(error.class(), ErrorClass::Retry | ErrorClass::Unknown) || tries == ATTEMPTS_MAX {
                return Err(restore_failed_error(error));
            }
            tokio::time::sleep(BACKOFF_STEP * tries).await;
            tries += 1;
        }
        self.writes.clear();
        self.total_bytes += std::mem::take(&mut self.batch_bytes) as u64;
        (self.progress)("restored", self.total_bytes);
        Ok(())
    }

    async fn try_commit(&self) -> Result<(), EngineError> {
        let mut transaction = self.engine.begin().await?;
        for (key, value) in self.writes.iter().cloned() {
            let written = match value {
                Some(value) => transaction.put(key, value),
                None => transaction.delete(key),
            };
            written.map_err(EngineError::Transaction)?;
        }
        self.engine.commit(transaction).await.map(drop)
    }
}

/// Reads the store back, and returns the fingerprint that a full backup of it would have.
async fn fingerprint_store(engine: &Engine, progress: Progress<'_>) -> Result<blake3::Hash, StartError> {
    let transaction = engine.begin().await.map_err(restore_failed_error)?;
    let mut fingerprint = blake3::Hasher::new();
    for batch in records::scan_store(&transaction) {
        progress("compared", fingerprint.update(&batch.map_err(restore_failed_error)?).count());
        // Yield so that SIGINT and SIGTERM are noticed.
        tokio::task::yield_now().await;
    }
    Ok(fingerprint.finalize())
}
