//! The gRPC service `rockpool.operations.v1.Operations`: checks of a node's safeguards, and an operator's ways out.

mod root;

use std::sync::Arc;

use rockpool_backup::backup::run_marker_step;
use rockpool_cluster::cluster::{AuditedCall, LocalNode, MemberTable, read_ca_state, require_member, require_node};
use rockpool_cluster::identity::RootPassword;
use rockpool_database::audit::AuditLog;
use rockpool_database::clock::{Doubt, NodeClock};
use rockpool_database::database::{Database, DbError, read_timeline};
use rockpool_pgwire::pg::PgServer;
use rockpool_proto::limits::CLIENT_RPC_BYTES_MAX;
use rockpool_proto::operations::v1::operations_server::{Operations, OperationsServer};
use rockpool_proto::operations::v1::{ClockReply, Empty, HealthReply, MarkerReply, MarkerRequest};
use rockpool_runtime::read_clocks;
use rockpool_sql::two_phase::PreparedList;
use tonic::{Request, Response, Status};

type Reply<T> = Result<Response<T>, Status>;

pub struct OperationsService {
    pub node: Arc<dyn LocalNode>,
    pub database: Database,
    pub pg: Arc<PgServer>,
    pub members: Arc<MemberTable>,
    pub clock: Arc<NodeClock>,
    pub root_password: Arc<RootPassword>,
    pub audit: AuditLog,
}

/// Returns when each prepared transaction in this node's replica was prepared.
pub(crate) fn prepared_times_us(database: &Database) -> Result<Vec<i64>, DbError> {
    Ok(PreparedList::read(&database.begin_stale()?)?.transactions.iter().map(|it| it.prepared_us).collect())
}

impl OperationsService {
    pub fn server(self) -> OperationsServer<Self> {
        OperationsServer::new(self).max_decoding_message_size(CLIENT_RPC_BYTES_MAX)
    }

    fn begin_call(&self, request: &Request<Empty>, action: &str, subject: &str) -> Result<AuditedCall, Status> {
        AuditedCall::begin(Some(&self.audit), require_member(&*self.node, request), request, action, subject)
    }
}

#[tonic::async_trait]
impl Operations for OperationsService {
    async fn clock(&self, request: Request<Empty>) -> Reply<ClockReply> {
        // A node that joins asks before every member knows it.
        require_node(&request)?;
        Ok(Response::new(ClockReply { wall_ms: read_clocks().wall_ms, has_leapt: self.clock.verdict().has_leapt() }))
    }

    async fn confirm_clock(&self, request: Request<Empty>) -> Reply<ClockReply> {
        let call = self.begin_call(&request, "clock.confirm", &self.node.identity().node_id.to_string())?;
        self.clock.confirm().await;
        let refusal = self.clock.verdict().warning().map(|why| format!("{why}. Correct the clock that is wrong"));
        call.finish(refusal.map_or(Ok(()), |text| Err(Status::failed_precondition(text)))).await?;
        self.clock(request).await
    }

    async fn health(&self, request: Request<Empty>) -> Reply<HealthReply> {
        require_member(&*self.node, &request)?;
        let (database, verdict) = (&self.database, self.clock.verdict());
        let prepared = prepared_times_us(database);
        let oldest_us = prepared.iter().flatten().copied().min();
        let errors = [
            database.read_snapshot(read_ca_state).await.err(),
            database.read_snapshot(read_timeline).await.err(),
            prepared.err(),
        ];
        let unreadable = errors.into_iter().flatten().filter(|error| matches!(error, DbError::Fatal(_)));
        let age_seconds =
            |at_us| database.environment().now_us().saturating_sub(at_us).max(0).unsigned_abs() / 1_000_000;
        Ok(Response::new(HealthReply {
            clock_doubt: verdict.warning().unwrap_or_default(),
            clock_disputed: matches!(verdict.doubt, Some(Doubt::Outvoted | Doubt::Disputed)),
            unreadable: unreadable.map(|error| error.to_string()).collect(),
            prepared_seconds: oldest_us.map(age_seconds),
        }))
    }

    async fn recover_root(&self, request: Request<Empty>) -> Reply<Empty> {
        let call = self.begin_call(&request, "root.recover", "root")?;
        call.finish(root::recover(&self.database, &self.pg, &self.members, &self.root_password).await).await?;
        Ok(Response::new(Empty {}))
    }

    async fn marker(&self, request: Request<MarkerRequest>) -> Reply<MarkerReply> {
        require_member(&*self.node, &request)?;
        let exists = run_marker_step(request.get_ref()).await;
        Ok(Response::new(MarkerReply {
            exists: exists.map_err(|error| Status::failed_precondition(error.to_string()))?,
        }))
    }
}
