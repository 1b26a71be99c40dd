//! The console's requests about accounts and pools.

use rockpool_database::database::Database;
use rockpool_metadata::administration;
use rockpool_proto::cluster::v1::{self as wire, subject_change_request::Change};
use serde::Deserialize;
use serde_json::Value;
use tonic::Status;

use crate::administration::{Actor, AdministrationService, json};

/// The rows of one page of the console's lists.
const PAGE_ROWS: u32 = 50;

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Accounts,
    Pools,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct ListQuery {
    search: String,
    suspended: bool,
    after: String,
}

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
pub(super) enum Action {
    Suspend {
        #[serde(default)]
        reason: String,
    },
    Resume,
    Delete,
    EndSessions,
    /// Sets quotas by name. A `null` restores the built-in limit.
    SetQuotas {
        quotas: std::collections::BTreeMap<String, Option<u64>>,
    },
}

pub(super) async fn list(database: &Database, kind: Kind, query: ListQuery) -> Result<Value, Status> {
    let ListQuery { search, suspended, after } = query;
    let request = wire::SubjectListRequest { search, suspended_only: suspended, after, limit: PAGE_ROWS };
    Ok(match kind {
        Kind::Accounts => json::account_page(&administration::list_accounts(database, &request).await?),
        Kind::Pools => json::pool_page(&administration::list_pools(database, &request).await?),
    })
}

pub(super) async fn show(database: &Database, kind: Kind, subject: &str) -> Result<Value, Status> {
    Ok(match kind {
        Kind::Accounts => json::account_details(&administration::show_account(database, subject).await?),
        Kind::Pools => json::pool_details(&administration::show_pool(database, subject).await?),
    })
}

pub(super) async fn change(
    service: &AdministrationService,
    actor: Actor,
    (kind, subject): (Kind, String),
    action: Action,
) -> Result<Value, Status> {
    let change = match action {
        Action::Suspend { reason } => Change::Suspend(reason),
        Action::Resume => Change::Resume(wire::NoArguments {}),
        Action::Delete => Change::Delete(wire::NoArguments {}),
        Action::EndSessions => Change::EndSessions(wire::NoArguments {}),
        Action::SetQuotas { quotas } => {
            let changes = quotas.into_iter().map(|(name, limit)| wire::QuotaChange { name, limit });
            Change::SetQuotas(wire::QuotaChanges { changes: changes.collect() })
        }
    };
    let request = wire::SubjectChangeRequest { subject, change: Some(change) };
    Ok(match kind {
        Kind::Accounts => json::account_details(&service.change_account_as(actor, request).await?),
        Kind::Pools => json::pool_details(&service.change_pool_as(actor, request).await?),
    })
}
