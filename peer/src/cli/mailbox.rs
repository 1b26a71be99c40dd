//! The terminal's side of a pool's mailbox: the question when a pool is made, and unread counts in the list of pools.

use std::io::IsTerminal;

use rockpool_device::operations::mailbox::{self, UnreadCounts};
use rockpool_proto::PoolId;
use serde_json::json;

use super::known_pools::id_bytes;
use super::{Context, confirm, print};
use crate::api::ApiError;
use crate::client::Cluster;
use crate::home::KnownPool;

pub(super) fn describe(on: bool) -> &'static str {
    match on {
        true => "on. The cluster holds messages, encrypted, until every device has them.",
        false => "off. A message reaches a device only while another that has it is online.",
    }
}

/// Switches a new pool's mailbox on if `wanted` says so. Without it, asks a user at a terminal.
pub(super) async fn offer(
    context: &Context,
    cluster: &Cluster,
    pool: &KnownPool,
    wanted: Option<bool>,
) -> Result<(), ApiError> {
    let question = "Let the cluster hold messages, encrypted, for devices that are offline?";
    let can_ask = !context.json && std::io::stdin().is_terminal();
    if wanted.unwrap_or_else(|| can_ask && confirm::confirm(context, question, false).is_ok()) {
        mailbox::switch(cluster, PoolId(id_bytes(pool)?), true).await.inspect_err(|_| {
            note!(
                "The pool was made, but its mailbox is off. Try: rockpool pool settings {:.12} --mailbox on",
                pool.pool_id
            )
        })?;
    }
    Ok(())
}

/// Prints the list of pools, with what waits in each if the list is `fresh` from the cluster.
pub(super) async fn print_pools(context: &Context, cluster: &Cluster, pools: &[KnownPool], fresh: bool) {
    let unread = if fresh { mailbox::unread(cluster).await } else { Ok(Vec::new()) };
    let unread = unread.inspect_err(|error| note!("(no unread counts: {error})")).unwrap_or_default();
    let unread_in = |pool: &KnownPool| unread.iter().find(|counts| counts.pool_id == pool.pool_id);
    let to_json = |pool: &KnownPool| {
        let mut value = json!(pool);
        if let Some(counts) = unread_in(pool) {
            value["unread"] = json!(counts);
        }
        value
    };
    context.print(&Vec::from_iter(pools.iter().map(to_json)), |_| {
        for pool in pools {
            let (name, members) =
                (print::sanitize_line(&pool.name), print::plural(pool.members as usize, "member", "members"));
            let unread = unread_in(pool).map(format_unread).unwrap_or_default();
            say!("{}  {name}  {}, {} {members}{unread}", &pool.pool_id[..12], pool.role, pool.members);
        }
    });
}

fn format_unread(counts: &UnreadCounts) -> String {
    let kinds = [
        (counts.messages, "message"),
        (counts.whispers, "whisper"),
        (counts.mentions, "mention"),
        (counts.announcements, "announcement"),
    ];
    let counted = kinds.into_iter().filter(|(count, _)| *count > 0);
    let parts = counted.map(|(count, kind)| format!("{count} {kind}{}", if count == 1 { "" } else { "s" }));
    format!("; unread: {}", Vec::from_iter(parts.chain(counts.more.then(|| "more".into()))).join(", "))
}
