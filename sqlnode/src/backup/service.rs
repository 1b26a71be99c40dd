//! The gRPC service that streams a node's store for a backup: one scan in one transaction, paced by the caller.

use std::sync::Arc;
use std::time::Instant;

use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::cluster::v1::backup_part::Part;
use rockpool_proto::cluster::v1::backups_server::{Backups, BackupsServer};
use rockpool_runtime::{Engine, Transaction};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::history::BackupHistory;
use super::{CONCURRENT_BACKUPS_MAX, IDLE_TIMEOUT, records};
use crate::audit::AuditLog;
use crate::cluster::{AuditedCall, LocalNode, ServedBackup, require_member};
use crate::database::{Environment, SystemEnvironment};

/// Implements the gRPC service `rockpool.cluster.v1.Backups`.
pub(crate) struct BackupService {
    node: Arc<dyn LocalNode>,
    engine: Engine,
    permits: Arc<Semaphore>,
    served: Arc<BackupHistory>,
    stopping: CancellationToken,
    audit: AuditLog,
}

impl BackupService {
    /// Creates the gRPC server. Its streams are aborted when `stopping` is cancelled.
    pub(crate) fn server(
        node: Arc<dyn LocalNode>,
        engine: Engine,
        served: Arc<BackupHistory>,
        stopping: CancellationToken,
        audit: AuditLog,
    ) -> BackupsServer<Self> {
        BackupsServer::new(BackupService {
            node,
            engine,
            served,
            permits: Arc::new(Semaphore::new(CONCURRENT_BACKUPS_MAX)),
            stopping,
            audit,
        })
    }
}

#[tonic::async_trait]
impl Backups for BackupService {
    type ReadStream = ReceiverStream<Result<wire::BackupPart, Status>>;

    async fn read(&self, request: Request<wire::BackupRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let caller = require_member(&*self.node, &request);
        let call = AuditedCall::begin(Some(&self.audit), caller, &request, "backup.read", "all data")?;
        let started = self.start_stream(call.by).await;
        call.finish(started).await
    }
}

impl BackupService {
    async fn start_stream(
        &self,
        by: rockpool_proto::NodeId,
    ) -> Result<Response<<Self as Backups>::ReadStream>, Status> {
        let permit = Arc::clone(&self.permits).try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(format!(
                "{CONCURRENT_BACKUPS_MAX} backups are being taken of this node; wait for their end"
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
        let (stopping, served) = (self.stopping.clone(), Arc::clone(&self.served));
        tokio::task::spawn_blocking(move || {
            let send = |part: Result<Part, Status>| {
                let sending = parts.send_timeout(part.map(|part| wire::BackupPart { part: Some(part) }), IDLE_TIMEOUT);
                Handle::current().block_on(stopping.run_until_cancelled(sending))?.ok()
            };
            let (began, taken_at_us, mut sent) = (Instant::now(), summary.taken_at_us, blake3::Hasher::new());
            let fingerprint =
                stream_records(&transaction, summary, &mut sent, send).map(|()| sent.finalize().to_string());
            drop((transaction, permit));
            if fingerprint.is_none() {
                tracing::warn!(%by, "a backup was aborted");
            }
            let took_us = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
            served.record(ServedBackup { taken_at_us, by_node: by.0, bytes: sent.count(), took_us, fingerprint });
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }
}

/// Sends all records and then the summary. Returns `None` if the stream ended early.
fn stream_records(
    transaction: &Transaction,
    summary: wire::BackupSummary,
    fingerprint: &mut blake3::Hasher,
    send: impl Fn(Result<Part, Status>) -> Option<()>,
) -> Option<()> {
    for batch in records::scan_store(transaction) {
        match batch {
            Ok(batch) => {
                fingerprint.update(&batch);
                send(Ok(Part::Records(batch.into())))?;
            }
            Err(error) => {
                send(Err(Status::unavailable(format!("reading its store failed: {error}"))));
                return None;
            }
        }
    }
    let fingerprint = fingerprint.finalize().as_bytes().to_vec().into();
    send(Ok(Part::Summary(wire::BackupSummary { fingerprint, ..summary })))
}
