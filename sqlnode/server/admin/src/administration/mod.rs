//! Administration of accounts and pools, for the command line (by gRPC) and the console. The queries are in
//! `rockpool-metadata`; this module authenticates the operator and writes the audit log.

pub mod json;

use std::sync::Arc;

use rockpool_cluster::cluster::{AuditedCall, LocalNode, require_member};
use rockpool_database::audit::{AuditLog, Category, Outcome, PendingRecord, Record};
use rockpool_database::database::{Database, DbError};
use rockpool_metadata::administration;
use rockpool_proto::ClusterVersion;
use rockpool_proto::cluster::v1::administration_server::{Administration, AdministrationServer};
use rockpool_proto::cluster::v1::{self as wire, subject_change_request::Change};
use tonic::{Code, Request, Response, Status};

/// The cluster version from which every node enforces suspensions and quotas.
const ENFORCED_SINCE: ClusterVersion = ClusterVersion(3);

type Reply<T> = Result<Response<T>, Status>;

/// Implements the gRPC service `rockpool.cluster.v1.Administration`.
#[derive(Clone)]
pub struct AdministrationService {
    node: Arc<dyn LocalNode>,
    database: Database,
    audit: AuditLog,
}

/// The operator who makes a change, for the audit log.
pub(crate) struct Actor {
    pub(crate) name: String,
    /// The network address.
    pub(crate) source: String,
}

impl AdministrationService {
    pub fn new(node: Arc<dyn LocalNode>, database: Database, audit: AuditLog) -> Self {
        Self { node, database, audit }
    }

    pub fn server(self) -> AdministrationServer<Self> {
        AdministrationServer::new(self)
    }

    /// Changes an account on behalf of `actor`, and logs that.
    pub(crate) async fn change_account_as(
        &self,
        actor: Actor,
        request: wire::SubjectChangeRequest,
    ) -> Result<wire::AccountDetails, Status> {
        let (change, Self { database, audit, .. }) = (self.check_enforceable(request.change)?, self.clone());
        run_to_completion(async move {
            // Read the name first, because deleting the account erases it.
            let account = administration::show_account(&database, &request.subject).await?.account.unwrap_or_default();
            let id = hex::encode(&account.account_id);
            let (record, detail) = begin_record(&audit, &actor, "account", &change, (&id, &account.login_name));
            finish_record(record, detail, administration::change_account(&database, &id, &change).await).await
        })
        .await
    }

    /// Changes a pool on behalf of `actor`, and logs that.
    pub(crate) async fn change_pool_as(
        &self,
        actor: Actor,
        request: wire::SubjectChangeRequest,
    ) -> Result<wire::PoolDetails, Status> {
        let (change, Self { database, audit, .. }) = (self.check_enforceable(request.change)?, self.clone());
        run_to_completion(async move {
            let pool = administration::show_pool(&database, &request.subject).await?.pool.unwrap_or_default();
            let id = hex::encode(&pool.pool_id);
            let (record, detail) = begin_record(&audit, &actor, "pool", &change, (&id, &pool.name));
            finish_record(record, detail, administration::change_pool(&database, &id, &change).await).await
        })
        .await
    }

    /// Refuses a change that a node of an earlier release would ignore.
    fn check_enforceable(&self, change: Option<Change>) -> Result<Change, Status> {
        let change = change.ok_or_else(|| Status::invalid_argument("this node does not know that change"))?;
        check_version(self.node.cluster_version(), &change).map(|()| change)
    }

    /// Authenticates a call. A refusal is recorded as a failed login.
    fn actor<T>(&self, request: &Request<T>) -> Result<Actor, Status> {
        let node = require_member(&*self.node, request).or_else(|refusal| {
            AuditedCall::begin(Some(&self.audit), Err(refusal), request, "administration", "").map(|call| call.by)
        })?;
        let source = request.remote_addr().map(|from| from.to_string()).unwrap_or_default();
        Ok(Actor { name: format!("node {node}"), source })
    }
}

fn check_version(version: Option<ClusterVersion>, change: &Change) -> Result<(), Status> {
    if matches!(change, Change::Suspend(_) | Change::SetQuotas(_)) && version.is_some_and(|it| it < ENFORCED_SINCE) {
        return Err(Status::failed_precondition(
            "nodes of earlier releases ignore suspensions and quotas; upgrade every node, then run `rockpool-node upgrade`",
        ));
    }
    Ok(())
}

/// Runs a change in its own task, so that it finishes and is logged even if the caller disconnects.
async fn run_to_completion<T: Send + 'static>(
    change: impl Future<Output = Result<T, Status>> + Send + 'static,
) -> Result<T, Status> {
    tokio::spawn(change).await.map_err(|_| Status::unavailable("this node is stopping"))?
}

/// Begins the audit record of a change. Also returns its detail for the case of success.
fn begin_record(
    log: &AuditLog,
    actor: &Actor,
    kind: &str,
    change: &Change,
    (id, name): (&str, &str),
) -> (PendingRecord, String) {
    let (verb, detail) = match change {
        Change::Suspend(reason) => ("suspend", reason.clone()),
        Change::Resume(_) => ("resume", String::new()),
        Change::Delete(_) => ("delete", String::new()),
        Change::EndSessions(_) => ("end_sessions", String::new()),
        Change::SetQuotas(quotas) => {
            let describe = |it: &wire::QuotaChange| match it.limit {
                Some(limit) => format!("{}={limit}", it.name),
                None => format!("{}=default", it.name),
            };
            ("set_quota", quotas.changes.iter().map(describe).collect::<Vec<_>>().join(" "))
        }
    };
    let (action, subject) = (format!("{kind}.{verb}"), format!("{id} ({name})"));
    (log.begin(Record::new(Category::Admin, &actor.name, &actor.source, &action, subject)), detail)
}

async fn finish_record<T>(record: PendingRecord, detail: String, result: Result<T, DbError>) -> Result<T, Status> {
    let result = result.map_err(Status::from);
    let (outcome, detail) = match &result {
        Ok(_) => (Outcome::Ok, detail),
        Err(status) if status.code() == Code::Unavailable => (Outcome::Unknown, status.message().to_owned()),
        Err(status) => (Outcome::Failed, status.message().to_owned()),
    };
    record.finish_and_flush(outcome, detail).await;
    result
}

#[tonic::async_trait]
impl Administration for AdministrationService {
    async fn list_accounts(&self, request: Request<wire::SubjectListRequest>) -> Reply<wire::AccountPage> {
        self.actor(&request)?;
        Ok(Response::new(administration::list_accounts(&self.database, request.get_ref()).await?))
    }

    async fn show_account(&self, request: Request<wire::SubjectRequest>) -> Reply<wire::AccountDetails> {
        self.actor(&request)?;
        Ok(Response::new(administration::show_account(&self.database, &request.get_ref().subject).await?))
    }

    async fn change_account(&self, request: Request<wire::SubjectChangeRequest>) -> Reply<wire::AccountDetails> {
        self.change_account_as(self.actor(&request)?, request.into_inner()).await.map(Response::new)
    }

    async fn list_pools(&self, request: Request<wire::SubjectListRequest>) -> Reply<wire::PoolPage> {
        self.actor(&request)?;
        Ok(Response::new(administration::list_pools(&self.database, request.get_ref()).await?))
    }

    async fn show_pool(&self, request: Request<wire::SubjectRequest>) -> Reply<wire::PoolDetails> {
        self.actor(&request)?;
        Ok(Response::new(administration::show_pool(&self.database, &request.get_ref().subject).await?))
    }

    async fn change_pool(&self, request: Request<wire::SubjectChangeRequest>) -> Reply<wire::PoolDetails> {
        self.change_pool_as(self.actor(&request)?, request.into_inner()).await.map(Response::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suspensions_wait_for_the_cluster_version() {
        let (suspend, resume) = (Change::Suspend(String::new()), Change::Resume(wire::NoArguments {}));
        assert!(check_version(Some(ClusterVersion(2)), &suspend).unwrap_err().message().contains("upgrade"));
        assert!(check_version(Some(ClusterVersion(2)), &resume).is_ok());
        assert!(check_version(Some(ClusterVersion(3)), &suspend).is_ok());
    }
}
