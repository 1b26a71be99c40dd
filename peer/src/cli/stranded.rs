//! Finds the messages that leaving, logging out or erasing would strand on this device, in open and closed pools.
//!
//! A pool that cannot be read counts as having none: a damaged store must not keep anybody from leaving.

use std::time::Duration;

use rockpool_device::operations::pools::ensure_trusted;
use rockpool_proto::PoolId;
use serde_json::Value;
use tokio::time::timeout;

use super::known_pools::id_bytes;
use super::stored_pools::Snapshot;
use super::{Context, delivery, doctor, print};
use crate::api::{ApiError, Reply, Request};
use crate::client::cluster_of;
use crate::daemon::{Daemon, DaemonOptions};
use crate::home::{HomeFolder, KnownPool};

/// How long to wait for the process that has a pool open, which may be suspended.
const STATUS_WAIT: Duration = Duration::from_secs(3);

/// An act after which this device delivers nothing more.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Departure {
    Leave(PoolId),
    Erase(PoolId),
    LogOut,
    Revoke,
    DeleteAccount,
}

impl Departure {
    fn affects(self, pool: PoolId) -> bool {
        !matches!(self, Departure::Leave(only) | Departure::Erase(only) if only != pool)
    }

    fn loses_mailbox(self) -> bool {
        self == Departure::DeleteAccount
    }

    fn consequence(self) -> &'static str {
        match self {
            Departure::Leave(_) => "once you have left",
            Departure::Erase(_) => "once the pool is erased",
            Departure::LogOut => "until you log in and open the pool again",
            Departure::Revoke => "once this device is revoked",
            Departure::DeleteAccount => "once the account is deleted",
        }
    }
}

/// The number of stranded messages, edits, retractions and withdrawals.
#[derive(Default)]
pub(super) struct Stranded(usize);

impl Stranded {
    /// Adds the number to a command's JSON object, as `close` does.
    pub(super) fn add_to(&self, mut output: Value) -> Value {
        if self.0 > 0 {
            output["undelivered"] = self.0.into();
        }
        output
    }
}

/// Hands what it can to the mailboxes, and warns of the rest. Call it before the command's prompt.
pub(super) async fn deliver_or_warn(context: &Context, departure: Departure) -> Stranded {
    let home = &context.home;
    let open = match timeout(STATUS_WAIT, delivery::ask(home, Request::Status)).await {
        Ok(Some(Reply::Status(status))) => Some(status.pool_id),
        Ok(_) => None,
        Err(_) => return Stranded(0),
    };
    let mut total = 0;
    for pool in home.known_pools().unwrap_or_default() {
        let count = count_after_delivery(home, &pool, open.as_deref(), departure).await.unwrap_or(0);
        total += count;
        if count > 0 && !context.json {
            note!(
                "Warning: in {}, {}{} {}, and cannot be delivered {}",
                print::sanitize_line(&pool.name),
                delivery::undelivered_text(count),
                if departure.loses_mailbox() { " or in the mailbox" } else { "" },
                delivery::ALSO_COUNTED,
                departure.consequence()
            );
        }
    }
    Stranded(total)
}

async fn count_after_delivery(
    home: &HomeFolder,
    pool: &KnownPool,
    open: Option<&str>,
    departure: Departure,
) -> Result<usize, ApiError> {
    let id = PoolId(id_bytes(pool)?);
    if !departure.affects(id) {
        return Ok(0);
    }
    if open == Some(&pool.pool_id) {
        let count = delivery::undelivered_after_wait(home).await;
        if !departure.loses_mailbox() {
            return Ok(count);
        }
    }
    let count = count_in_store(home, id, departure).await?;
    // A device is in one pool at a time, and erasing never goes online.
    let may_open = open.is_none() && !matches!(departure, Departure::Erase(_));
    if count > 0 && may_open && Box::pin(visit_mailbox(home, pool, id)).await.is_ok() {
        return count_in_store(home, id, departure).await;
    }
    Ok(count)
}

async fn count_in_store(home: &HomeFolder, id: PoolId, departure: Departure) -> Result<usize, ApiError> {
    let snapshot = Snapshot::take(home, Some(id)).await?;
    let pool = snapshot.load(id)?;
    Ok(pool.into_undelivered_count(departure.loses_mailbox()))
}

/// Opens a closed pool for one exchange with its mailbox, if it has one.
async fn visit_mailbox(home: &HomeFolder, pool: &KnownPool, id: PoolId) -> Result<(), ApiError> {
    let (cluster, ice_servers) = (cluster_of(home)?, doctor::ice_servers_from_env()?);
    ensure_trusted(&cluster, pool, false).await?;
    if cluster.ledger(id).await?.mailbox_since().is_none() {
        return Ok(());
    }
    let pool_name = pool.name.clone();
    let options = DaemonOptions { home: home.clone(), cluster, pool: id, pool_name, weak: None, ice_servers };
    let daemon = Daemon::start(options).await?;
    delivery::wait_for_mailbox(home).await;
    daemon.stop().await
}
