//! The commands `pool rename`, `pool delete` and `pool log`.

use rockpool_device::operations::pool_changes;
use rockpool_device::operations::pool_log::{self, PoolChange, PoolChangeKind};
use rockpool_proto::PoolId;
use serde_json::json;

use super::confirm::confirm;
use super::known_pools::{find_pool, id_bytes};
use super::stranded::{self, Departure};
use super::{Context, print};
use crate::api::ApiError;
use crate::client::Cluster;
use crate::home::KnownPool;

pub(super) async fn rename(context: &Context, cluster: &Cluster, pool: &str, name: &str) -> Result<(), ApiError> {
    let pool = find_pool(cluster, pool).await?;
    let name = pool_changes::rename(cluster, PoolId(id_bytes(&pool)?), name, &print::warn).await?;
    let known = context.home.known_pools().unwrap_or_default();
    if known.iter().any(|other| other.pool_id != pool.pool_id && other.name == name) {
        note!("Warning: another of your pools has this name. Commands now need this one's id: {:.12}", pool.pool_id);
    }
    context
        .print(&KnownPool { name, ..pool }, |pool| say!("The pool is now named {}", print::sanitize_line(&pool.name)));
    Ok(())
}

pub(super) async fn delete(context: &Context, cluster: &Cluster, pool: &str, yes: bool) -> Result<(), ApiError> {
    let pool = find_pool(cluster, pool).await?;
    let (name, members) = (print::sanitize_line(&pool.name), print::plural(pool.members as usize, "member", "members"));
    let question =
        format!("Delete {name} for good, for its {} {members}? Their devices keep its history.", pool.members);
    let stranded = stranded::deliver_or_warn(context, Departure::DeletePool(PoolId(id_bytes(&pool)?))).await;
    confirm(context, &question, yes)?;
    pool_changes::delete(cluster, PoolId(id_bytes(&pool)?), &print::warn).await?;
    context.print(&stranded.add_to(json!({ "pool_id": pool.pool_id, "name": pool.name, "deleted": true })), |_| {
        say!("{name} is deleted. To erase its history from this device: rockpool pool erase {:.12}", pool.pool_id);
    });
    Ok(())
}

pub(super) async fn print_log(context: &Context, cluster: &Cluster, pool: &str) -> Result<(), ApiError> {
    let pool = PoolId(id_bytes(&find_pool(cluster, pool).await?)?);
    context.print(&pool_log::read(cluster, pool, &print::warn).await?, |log| {
        for change in &log.changes {
            say!("{}  {}", print::format_local_time(change.at_ms), print::sanitize_line(&describe(change)));
        }
        if log.reads_from_ms > 0 {
            note!("Messages from before {} are not shared with you", print::format_local_time(log.reads_from_ms));
        }
    });
    Ok(())
}

fn describe(change: &PoolChange) -> String {
    let (who, pool) = (&change.login_name, &change.pool);
    match change.what {
        PoolChangeKind::Created => format!("{who} created {pool}"),
        PoolChangeKind::Joined => format!("{who} joined"),
        PoolChangeKind::Left => format!("{who} left"),
        PoolChangeKind::Removed => format!("{who} was removed"),
        PoolChangeKind::Renamed => format!("{who} renamed the pool to {pool}"),
        _ => format!("{who} changed the pool"),
    }
}
