//! The gRPC service through which nodes exchange statement statistics and resource use, and its client.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use rockpool_cluster::cluster::{LocalNode, MemberTable, require_member};
use rockpool_database::database::Database;
use rockpool_database::database::statement_stats::StatementRow;
use rockpool_pgwire::pg::PgServer;
use rockpool_proto::NodeId;
use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::cluster::v1::node_statistics_client::NodeStatisticsClient;
use rockpool_proto::cluster::v1::node_statistics_server::{NodeStatistics, NodeStatisticsServer};
use rockpool_proto::limits::CLIENT_RPC_BYTES_MAX;
use serde::Serialize;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use super::resources::ResourceMeter;

/// How long the console waits for another node's answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of a reply: enough for every tracked statement at its greatest length.
const REPLY_BYTES_MAX: usize = 16 << 20;

/// Why a node's statistics are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Absence {
    Unreachable,
    EarlierRelease,
}

impl From<Status> for Absence {
    fn from(status: Status) -> Absence {
        if status.code() == Code::Unimplemented { Absence::EarlierRelease } else { Absence::Unreachable }
    }
}

pub(super) type Replies<T> = BTreeMap<NodeId, Result<T, Absence>>;

/// Implements the gRPC service `rockpool.cluster.v1.NodeStatistics`, and calls it at the other members.
#[derive(Clone)]
pub struct StatisticsService {
    node: Arc<dyn LocalNode>,
    members: Arc<MemberTable>,
    pg: Arc<PgServer>,
    database: Database,
    meter: Arc<ResourceMeter>,
}

impl StatisticsService {
    pub fn new(node: Arc<dyn LocalNode>, members: Arc<MemberTable>, pg: Arc<PgServer>, database: Database) -> Self {
        StatisticsService { node, members, pg, database, meter: Arc::new(ResourceMeter::start()) }
    }

    pub fn server(&self) -> NodeStatisticsServer<Self> {
        NodeStatisticsServer::new(self.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX)
    }

    /// Lists the statements of this node's clients and of the node itself.
    pub(super) fn local_statements(&self) -> Vec<StatementRow> {
        let mut rows = self.pg.statement_stats(None);
        rows.extend(self.database.service_statements().list_statements(None));
        rows
    }

    pub(super) async fn statements_of_others(&self) -> Replies<Vec<StatementRow>> {
        self.call_others(|mut client| async move {
            let reply = client.statements(wire::StatementTotalsRequest {}).await?.into_inner();
            Ok(reply.statements.into_iter().map(row_from_wire).collect())
        })
        .await
    }

    /// Returns the resource use of this node and of the others that report it.
    pub(super) async fn resources_of_all(&self) -> BTreeMap<NodeId, wire::ResourceUsageReply> {
        let others = self
            .call_others(|mut client| async move {
                client.resources(wire::ResourceUsageRequest {}).await.map(Response::into_inner)
            })
            .await;
        let answered = others.into_iter().filter_map(|(node, reply)| Some((node, reply.ok()?)));
        answered.chain([(self.members.own().node_id, self.meter.read())]).collect()
    }

    async fn call_others<T, F>(&self, call: impl Fn(NodeStatisticsClient<Channel>) -> F) -> Replies<T>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let mut calls = Vec::new();
        for member in self.members.all().iter().filter(|member| member.node_id != self.members.own().node_id) {
            let node = member.node_id;
            let reply = self.members.client(node).map(|client| {
                call(NodeStatisticsClient::new(client.into_channel()).max_decoding_message_size(REPLY_BYTES_MAX))
            });
            calls.push(async move {
                let Some(reply) = reply else { return (node, Err(Absence::Unreachable)) };
                match tokio::time::timeout(CALL_TIMEOUT, reply).await {
                    Ok(reply) => (node, reply.map_err(Absence::from)),
                    Err(_) => (node, Err(Absence::Unreachable)),
                }
            });
        }
        join_all(calls).await.into_iter().collect()
    }
}

#[tonic::async_trait]
impl NodeStatistics for StatisticsService {
    async fn statements(
        &self,
        request: Request<wire::StatementTotalsRequest>,
    ) -> Result<Response<wire::StatementTotalsReply>, Status> {
        require_member(&*self.node, &request)?;
        let statements = self.local_statements().into_iter().map(row_to_wire).collect();
        Ok(Response::new(wire::StatementTotalsReply { statements }))
    }

    async fn resources(
        &self,
        request: Request<wire::ResourceUsageRequest>,
    ) -> Result<Response<wire::ResourceUsageReply>, Status> {
        require_member(&*self.node, &request)?;
        Ok(Response::new(self.meter.read()))
    }
}

fn row_to_wire(row: StatementRow) -> wire::StatementTotals {
    let StatementRow { id, role, text, calls, failures, rows, total_us, longest_us } = row;
    wire::StatementTotals { id, role, text, calls, failures, rows, total_us, longest_us }
}

fn row_from_wire(totals: wire::StatementTotals) -> StatementRow {
    let wire::StatementTotals { id, role, text, calls, failures, rows, total_us, longest_us } = totals;
    StatementRow { id, role, text, calls, failures, rows, total_us, longest_us }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_the_service_runs_an_earlier_release() {
        assert_eq!(Absence::from(Status::unimplemented("")), Absence::EarlierRelease);
        assert_eq!(Absence::from(Status::unavailable("")), Absence::Unreachable);
    }
}
