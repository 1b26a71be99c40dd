//! The gRPC service for backups. It streams a node's store in one transaction, paced by the caller, and manages the
//! schedule.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rockpool_cluster::cluster::{AuditedCall, ServedBackup, require_member};
use rockpool_cluster::error::StartError;
use rockpool_database::audit::AuditLog;
use rockpool_database::database::{DbError, Environment, SystemEnvironment};
use rockpool_database::log_target;
use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::cluster::v1::backup_part::Part;
use rockpool_proto::cluster::v1::backups_server::{Backups, BackupsServer};
use rockpool_runtime::{Transaction, VERSION_3};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::inventory::{FullState, Inventory};
use super::schedule::{BackupNode, Schedule, next_round, read_state, set_schedule};
use super::status::RESTORABLE_MS_HEADER;
use super::storage::Storage;
use super::{CONCURRENT_BACKUPS_MAX, IDLE_TIMEOUT, records};

/// The time for checking a destination. It is shorter than a command waits for the reply.
const CHECK_TIMEOUT: Duration = Duration::from_secs(25);

/// Implements the gRPC service `rockpool.cluster.v1.Backups`.
pub struct BackupService {
    local: BackupNode,
    permits: Arc<Semaphore>,
    stopping: CancellationToken,
    audit: AuditLog,
}

impl BackupService {
    /// Creates the gRPC server. Its streams are aborted when `stopping` is cancelled.
    pub fn server(local: BackupNode, stopping: CancellationToken, audit: AuditLog) -> BackupsServer<Self> {
        let permits = Arc::new(Semaphore::new(CONCURRENT_BACKUPS_MAX));
        BackupsServer::new(BackupService { local, permits, stopping, audit })
    }

    async fn store_schedule(
        &self,
        request: wire::SetScheduleRequest,
    ) -> Result<Response<wire::SetScheduleReply>, Status> {
        let schedule = request.schedule.map(Schedule::from_wire).transpose();
        let schedule = schedule.map_err(|error| Status::invalid_argument(error.to_string()))?;
        match self.local.node.cluster_version() {
            None => return Err(Status::unavailable("this node holds no data yet")),
            // A leader of an earlier release would take no backups.
            Some(version) if version < VERSION_3 => {
                return Err(Status::failed_precondition(
                    "scheduled backups need every node on this release; then run `rockpool-node upgrade`",
                ));
            }
            Some(_) => {}
        }
        self.local.database.transaction(|tx| set_schedule(tx, schedule.as_ref())).await.map_err(operator_status)?;
        Ok(Response::new(wire::SetScheduleReply {}))
    }

    /// Returns the latest timestamp that the files restore, as this node sees them, or 0.
    /// Also describes a later full backup that is damaged.
    async fn measure_destination(&self, schedule: &Schedule) -> Result<(u64, Option<String>), StartError> {
        let storage = Storage::open(&Schedule::parse_destination(&schedule.destination)?)?;
        let inventory = Inventory::read(&storage.child(&self.local.node.identity().cluster_id.to_string())).await?;
        let reached = inventory.windows().last().map_or(0, |window| window.end.0);
        let damage = inventory.fulls.iter().rev().find_map(|full| match &full.state {
            FullState::Damaged(reason) if full.timestamp.0 > reached => {
                Some(format!("{} is damaged: {reason}", full.name()))
            }
            _ => None,
        });
        Ok((reached, damage))
    }

    async fn start_stream(
        &self,
        by: rockpool_proto::NodeId,
    ) -> Result<Response<<Self as Backups>::ReadStream>, Status> {
        let permit = Arc::clone(&self.permits).try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(format!(
                "{CONCURRENT_BACKUPS_MAX} backups are being taken of this node; wait for their end"
            ))
        })?;
        let transaction = self.local.engine.begin().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let facts = self.local.cluster_facts().ok_or_else(|| Status::unavailable("this node holds no data yet"))?;
        let summary = wire::BackupSummary {
            cluster_id: self.local.node.identity().cluster_id.0.to_vec().into(),
            cluster_version: facts.version.0,
            highest_node: facts.highest_node.max(by).0,
            timestamp: transaction.read_timestamp().0,
            taken_at_us: self.local.database.environment().now_us(),
            ..Default::default()
        };
        tracing::info!(target: log_target!(), %by, timestamp = summary.timestamp, "a backup is being taken");
        let (parts, stream) = mpsc::channel(1);
        let (stopping, served) = (self.stopping.clone(), Arc::clone(&self.local.history));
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
                tracing::warn!(target: log_target!(), %by, "a backup was aborted");
            }
            let took_us = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
            served.record(ServedBackup { taken_at_us, by_node: by.0, bytes: sent.count(), took_us, fingerprint });
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }
}

#[tonic::async_trait]
impl Backups for BackupService {
    type ReadStream = ReceiverStream<Result<wire::BackupPart, Status>>;

    async fn read(&self, request: Request<wire::BackupRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let caller = require_member(&*self.local.node, &request);
        let call = AuditedCall::begin(Some(&self.audit), caller, &request, "backup.read", "all data")?;
        let started = self.start_stream(call.by).await;
        call.finish(started).await
    }

    async fn discard(
        &self,
        request: Request<wire::DiscardBackupRequest>,
    ) -> Result<Response<wire::DiscardBackupReply>, Status> {
        require_member(&*self.local.node, &request)?;
        let history = Arc::clone(&self.local.history);
        let discarding = tokio::task::spawn_blocking(move || history.discard(request.get_ref().taken_at_us));
        discarding.await.map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::new(wire::DiscardBackupReply {}))
    }

    async fn check_destination(
        &self,
        request: Request<wire::CheckDestinationRequest>,
    ) -> Result<Response<wire::CheckDestinationReply>, Status> {
        require_member(&*self.local.node, &request)?;
        let check = async {
            let destination = Schedule::parse_destination(&request.get_ref().destination)?;
            destination.check_outside(&self.local.data_folder)?;
            let environment: &dyn Environment = &SystemEnvironment;
            let name = format!("rockpool-check-{}", hex::encode(environment.random::<8>()));
            Storage::open(&destination)?.check_access(&name).await
        };
        match tokio::time::timeout(CHECK_TIMEOUT, check).await {
            Ok(Ok(())) => Ok(Response::new(wire::CheckDestinationReply {})),
            Ok(Err(error)) => Err(Status::failed_precondition(error.to_string())),
            Err(_) => Err(Status::failed_precondition("the destination does not answer")),
        }
    }

    async fn set_schedule(
        &self,
        request: Request<wire::SetScheduleRequest>,
    ) -> Result<Response<wire::SetScheduleReply>, Status> {
        let caller = require_member(&*self.local.node, &request);
        let destination = request.get_ref().schedule.as_ref().map_or("off", |schedule| &schedule.destination);
        let call = AuditedCall::begin(Some(&self.audit), caller, &request, "backup.schedule", destination)?;
        let stored = self.store_schedule(request.into_inner()).await;
        call.finish(stored).await
    }

    async fn get_schedule(
        &self,
        request: Request<wire::GetScheduleRequest>,
    ) -> Result<Response<wire::GetScheduleReply>, Status> {
        require_member(&*self.local.node, &request)?;
        let Some(state) = self.local.database.transaction(read_state).await.map_err(operator_status)? else {
            return Ok(Response::new(wire::GetScheduleReply::default()));
        };
        let mut state = state.seen_by(&self.local.database);
        // The caller may be waiting for a backup of the present. In an idle cluster, only a commit brings one about.
        if state.restorable_ms() > state.written_ms()
            && let Err(error) = self.local.database.transaction(next_round).await
        {
            tracing::debug!(target: log_target!(), %error, "the next backup is not brought forward");
        }
        let mut errors = state.problems(self.local.database.environment().now_us());
        let node = self.local.node.identity().node_id;
        match tokio::time::timeout(CHECK_TIMEOUT, self.measure_destination(&state.schedule)).await {
            Ok(Ok((reached, None))) if reached >= state.status.restorable_until => {}
            Ok(Ok((reached, damage))) => {
                let cause = damage.as_deref().unwrap_or("files are lost, or the folder is not shared");
                errors.push(format!("{node} does not find the latest backups: {cause}"));
                state.status.restorable_until = reached;
            }
            Ok(Err(error)) => errors.push(format!("{node} can't list the backups: {error}")),
            Err(_) => errors.push(format!("{node} can't list the backups in time")),
        }
        let mut reply = Response::new(wire::GetScheduleReply {
            schedule: Some(state.schedule.to_wire()),
            restorable_until: state.status.restorable_until,
            last_full_at_us: state.status.last_full_at_us,
            node: state.status.node,
            errors,
        });
        reply.metadata_mut().insert(RESTORABLE_MS_HEADER, state.written_ms().into());
        Ok(reply)
    }
}

/// Unlike a device, an operator is told what can't be read.
fn operator_status(error: DbError) -> Status {
    match error {
        DbError::Fatal(why) => Status::data_loss(why),
        other => other.into(),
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
