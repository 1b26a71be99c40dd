//! Serves the audit log to `rockpool-node audit`.

use std::sync::Arc;

use rockpool_database::audit::{AuditLog, Category};
use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::cluster::v1::audit_server::{Audit, AuditServer};
use rockpool_proto::limits::CLIENT_RPC_BYTES_MAX;
use tonic::{Request, Response, Status};

use super::service::{LocalNode, require_member};

/// Maximum records in one reply.
pub const AUDIT_RECORDS_MAX: u32 = 10_000;

/// Implements the gRPC service `rockpool.cluster.v1.Audit`.
pub struct AuditService {
    node: Arc<dyn LocalNode>,
    log: AuditLog,
}

impl AuditService {
    pub fn server(node: Arc<dyn LocalNode>, log: AuditLog) -> AuditServer<Self> {
        AuditServer::new(AuditService { node, log }).max_decoding_message_size(CLIENT_RPC_BYTES_MAX)
    }
}

#[tonic::async_trait]
impl Audit for AuditService {
    async fn read(&self, request: Request<wire::ReadAuditRequest>) -> Result<Response<wire::ReadAuditReply>, Status> {
        require_member(&*self.node, &request)?;
        let wire::ReadAuditRequest { categories, within_us, limit } = request.into_inner();
        let wanted = |it: &Category| categories.is_empty() || categories.iter().any(|name| name == it.name());
        let wanted: Vec<Category> = Category::ALL.into_iter().filter(wanted).collect();
        Ok(Response::new(self.log.read(&wanted, within_us, limit.min(AUDIT_RECORDS_MAX)).await?))
    }
}
