//! Connects a blocking scan of the store to an asynchronous writer, with backpressure.

use rockpool_cluster::error::StartError;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::BATCH_BYTES;

/// The scan's end: it collects encoded records or changes, and sends them in batches.
pub(super) struct BatchSender {
    batch: Vec<u8>,
    sender: mpsc::Sender<Vec<u8>>,
}

impl BatchSender {
    /// Appends one item through `encode`. Fails once the writer has stopped.
    pub(super) fn push(&mut self, encode: impl FnOnce(&mut Vec<u8>)) -> Result<(), StartError> {
        encode(&mut self.batch);
        if self.batch.len() >= BATCH_BYTES { self.send() } else { Ok(()) }
    }

    fn send(&mut self) -> Result<(), StartError> {
        let sent = self.sender.blocking_send(std::mem::take(&mut self.batch));
        sent.map_err(|_| StartError::Unfinished("the backup was cancelled".to_owned()))
    }
}

/// The writer's end. Dropping it stops the scan at its next batch.
pub(super) struct Batches<T> {
    receiver: mpsc::Receiver<Vec<u8>>,
    scan: JoinHandle<Result<T, StartError>>,
}

impl<T: Send + 'static> Batches<T> {
    /// Starts `scan` on a thread that may block.
    pub(super) fn start(scan: impl FnOnce(&mut BatchSender) -> Result<T, StartError> + Send + 'static) -> Batches<T> {
        let (sender, receiver) = mpsc::channel(1);
        let scan = tokio::task::spawn_blocking(move || {
            let mut sender = BatchSender { batch: Vec::new(), sender };
            let scanned = scan(&mut sender)?;
            sender.send().map(|()| scanned)
        });
        Batches { receiver, scan }
    }

    /// Returns the next batch. After `None`, only [`Batches::finish`] says whether the scan was complete.
    pub(super) async fn next(&mut self) -> Option<Vec<u8>> {
        self.receiver.recv().await
    }

    pub(super) async fn finish(self) -> Result<T, StartError> {
        self.scan.await.map_err(|error| StartError::Unfinished(format!("the scan of the store failed: {error}")))?
    }
}
