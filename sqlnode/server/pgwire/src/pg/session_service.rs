//! The gRPC service through which other nodes list and signal this node's SQL sessions, and its conversions.

use std::sync::Arc;

use rockpool_cluster::cluster::{LocalNode, require_member};
use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::cluster::v1::sql_sessions_server::{SqlSessions, SqlSessionsServer};
use rockpool_proto::limits::CLIENT_RPC_BYTES_MAX;
use rockpool_types::{BackendInfo, DatabaseId};
use tonic::{Request, Response, Status};

use super::sessions::Sessions;

/// Implements the gRPC service `rockpool.cluster.v1.SqlSessions`.
pub struct SessionService {
    node: Arc<dyn LocalNode>,
    sessions: Arc<Sessions>,
}

impl SessionService {
    pub(super) fn server(node: Arc<dyn LocalNode>, sessions: Arc<Sessions>) -> SqlSessionsServer<Self> {
        SqlSessionsServer::new(SessionService { node, sessions }).max_decoding_message_size(CLIENT_RPC_BYTES_MAX)
    }
}

#[tonic::async_trait]
impl SqlSessions for SessionService {
    async fn list(
        &self,
        request: Request<wire::ListSqlSessionsRequest>,
    ) -> Result<Response<wire::ListSqlSessionsReply>, Status> {
        require_member(&*self.node, &request)?;
        let sessions = self.sessions.list_backends().into_iter().map(backend_to_wire).collect();
        Ok(Response::new(wire::ListSqlSessionsReply { sessions }))
    }

    async fn signal(
        &self,
        request: Request<wire::SignalSqlSessionRequest>,
    ) -> Result<Response<wire::SignalSqlSessionReply>, Status> {
        require_member(&*self.node, &request)?;
        Ok(Response::new(self.sessions.signal(request.get_ref())))
    }
}

fn backend_to_wire(backend: BackendInfo) -> wire::SqlSession {
    let (wait_event_type, wait_event) = backend.wait_event.unwrap_or_default();
    wire::SqlSession {
        pid: backend.pid,
        database_oid: (!backend.database.is_main()).then_some(backend.database.0),
        role: backend.role,
        application: backend.application,
        client: backend.client.map(|client| client.to_string()).unwrap_or_default(),
        connected_us: backend.connected_us,
        transaction_since_us: backend.transaction_since_us,
        statement_since_us: backend.statement_since_us,
        state_since_us: backend.state_since_us,
        state: backend.state,
        wait_event_type,
        wait_event,
        statement: backend.statement,
    }
}

pub(super) fn backend_from_wire(session: wire::SqlSession) -> BackendInfo {
    let mut backend = BackendInfo::default();
    backend.pid = session.pid;
    backend.database = session.database_oid.map_or(DatabaseId::MAIN, DatabaseId);
    backend.role = session.role;
    backend.application = session.application;
    backend.client = session.client.parse().ok();
    backend.connected_us = session.connected_us;
    backend.transaction_since_us = session.transaction_since_us;
    backend.statement_since_us = session.statement_since_us;
    backend.state_since_us = session.state_since_us;
    backend.state = session.state;
    backend.wait_event = Some((session.wait_event_type, session.wait_event)).filter(|(kind, _)| !kind.is_empty());
    backend.statement = session.statement;
    backend
}
