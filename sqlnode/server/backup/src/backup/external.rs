//! A stateless node's backup service, which refuses every call: the database's own tools back its data up.

use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::cluster::v1::backups_server::{Backups, BackupsServer};
use tonic::{Request, Response, Status};

pub(super) const REFUSAL: &str = "the cluster's data is in an external database: back it up with that one's tools, such as \
                                  pg_dump, and keep a copy of ca.crt, tls/ca.key and pgpass from a node's folder";

pub struct ExternalBackups;

impl ExternalBackups {
    pub fn server() -> BackupsServer<Self> {
        BackupsServer::new(ExternalBackups)
    }
}

#[tonic::async_trait]
impl Backups for ExternalBackups {
    type ReadStream = futures::stream::Empty<Result<wire::BackupPart, Status>>;

    async fn read(&self, _: Request<wire::BackupRequest>) -> Result<Response<Self::ReadStream>, Status> {
        Err(Status::failed_precondition(REFUSAL))
    }

    async fn discard(
        &self,
        _: Request<wire::DiscardBackupRequest>,
    ) -> Result<Response<wire::DiscardBackupReply>, Status> {
        Err(Status::failed_precondition(REFUSAL))
    }

    async fn check_destination(
        &self,
        _: Request<wire::CheckDestinationRequest>,
    ) -> Result<Response<wire::CheckDestinationReply>, Status> {
        Err(Status::failed_precondition(REFUSAL))
    }

    async fn set_schedule(
        &self,
        _: Request<wire::SetScheduleRequest>,
    ) -> Result<Response<wire::SetScheduleReply>, Status> {
        Err(Status::failed_precondition(REFUSAL))
    }

    async fn get_schedule(
        &self,
        _: Request<wire::GetScheduleRequest>,
    ) -> Result<Response<wire::GetScheduleReply>, Status> {
        Err(Status::failed_precondition(REFUSAL))
    }
}
