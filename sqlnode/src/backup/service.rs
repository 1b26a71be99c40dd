//! A node streams its store: one transaction and one scan, as fast as the caller takes it.

use std::sync::Arc;

use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::cluster::v1::backup_part::Part;
use rockpool_proto::cluster::v1::backups_server::{Backups, BackupsServer};
use rockpool_runtime::{Engine, Transaction};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::{BACKUPS_MAX, SILENCE_MAX, records};
use crate::cluster::{LocalNode, require_member};
use crate::database::{Environment, SystemEnvironment};

/// `rockpool.cluster.v1.Backups`.
pub(crate) struct BackupService {
    node: Arc<dyn LocalNode>,
    engine: Engine,
    places: Arc<Semaphore>,
    stopping: CancellationToken,
}

impl BackupService {
    /// The service as it is mounted. Its streams break off at `stopping`.
    pub(crate) fn server(node: Arc<dyn LocalNode>, engine: Engine, stopping: CancellationToken) -> BackupsServer<Self> {
        BackupsServer::new(BackupService { node, engine, places: Arc::new(Semaphore::new(BACKUPS_MAX)), stopping })
    }
}

#[tonic::async_trait]
impl Backups for BackupService {
    type ReadStream = ReceiverStream<Result<wire::BackupPart, Status>>;

    async fn read(&self, request: Request<wire::BackupRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let by = require_member(&*self.node, &request)?;
        let place = Arc::clone(&self.places).try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(format!(
                "{BACKUPS_MAX} backups are being taken of this node; wait for their end"
            ))
        })?;
        let transaction = self.engine.begin().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let version = self.node.cluster_version().ok_or_else(|| Status::unavailable("this node holds no data yet"))?;
        let summary = wire::BackupSummary {
            cluster_id: self.node.identity().cluster_id.0.to_vec().into(),
            cluster_version: version.0,
            highest_node: self.node.known_members().iter().map(|member| member.node_id.0).max().unwrap_or(by.0),
            timestamp: transaction.read_timestamp().0,
            taken_at_us: SystemEnvironment.now_us(),
            ..Default::default()
        };
        tracing::info!(%by, timestamp = summary.timestamp, "a backup is being taken");
        let (parts, stream) = mpsc::channel(1);
        let stopping = self.stopping.clone();
        tokio::task::spawn_blocking(move || {
            let _place = place;
            let send = |part: Result<Part, Status>| {
                let sending = parts.send_timeout(part.map(|part| wire::BackupPart { part: Some(part) }), SILENCE_MAX);
                Handle::current().block_on(stopping.run_until_cancelled(sending))?.ok()
            };
            if pour(&transaction, summary, send).is_none() {
                tracing::warn!(%by, "a backup was broken off");
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }
}

/// Sends all records and then the summary; none where it did not come so far.
fn pour(
    transaction: &Transaction,
    summary: wire::BackupSummary,
    send: impl Fn(Result<Part, Status>) -> Option<()>,
) -> Option<()> {
    let mut fingerprint = blake3::Hasher::new();
    for batch in records::of_store(transaction) {
        match batch {
            Ok(batch) => {
                fingerprint.update(&batch);
                send(Ok(Part::Records(batch.into())))?;
            }
            Err(error) => {
                send(Err(Status::unavailable(format!("its store can't be read to the end: {error}"))));
                return None;
            }
        }
    }
    let fingerprint = fingerprint.finalize().as_bytes().to_vec().into();
    send(Ok(Part::Summary(wire::BackupSummary { fingerprint, ..summary })))
}
