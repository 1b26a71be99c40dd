//! The terminal's side of a pool's mailbox: the offer when a pool is made, and unread counts in the list of pools.

use rockpool_device::operations::mailbox::{self, UnreadCounts};
use rockpool_proto::PoolId;
use serde_json::json;

use super::known_pools::id_bytes;
use super::{Context, print};
use crate::api::{ApiError, ErrorCode};
use crate::client::Cluster;
use crate::home::KnownPool;

pub(super) fn describe(on: bool) -> &'static str {
    match on {
        true => "on. The cluster holds messages, encrypted, until every device has them.",
        false => "off. A message reaches a device only while another that has it is online.",
    }
}

pub(super) fn describe_files(on: bool) -> &'static str {
    match on {
        true => "on. The mailbox holds offers up to 100 MiB, encrypted. The cluster sees their sizes and recipients.",
        false => "off. Files reach a device only while another that has them is online.",
    }
}

pub(super) fn check_flags(mailbox: Option<bool>, files: Option<bool>) -> Result<(), ApiError> {
    match (mailbox, files) {
        (Some(false), Some(true)) => Err(ApiError::new(ErrorCode::Invalid, "--mailbox-files on needs the mailbox on")),
        _ => Ok(()),
    }
}

/// Switches a new pool's mailbox on if `wanted` says so, and without it tells the user how to. It does not prompt, since
/// scripts create pools from terminals too.
pub(super) async fn offer(
    context: &Context,
    cluster: &Cluster,
    pool: &KnownPool,
    wanted: Option<bool>,
    files: Option<bool>,
) -> Result<(), ApiError> {
    let command = format!("rockpool pool settings {:.12} --mailbox on", pool.pool_id);
    let wanted = wanted.or(files.filter(|on| *on));
    match wanted {
        Some(true) => mailbox::switch(cluster, PoolId(id_bytes(pool)?), true)
            .await
            .inspect_err(|_| note!("The pool was created, but its mailbox is off. Try: {command}"))?,
        None if !context.json => note!("To let the cluster hold messages, encrypted, for offline members: {command}"),
        _ => {}
    }
    match files {
        Some(true) => mailbox::switch_files(cluster, PoolId(id_bytes(pool)?), true)
            .await
            .inspect_err(|_| note!("The pool was created, but its mailbox holds no files."))?,
        None if !context.json && wanted != Some(false) => note!("For files too: {command} --mailbox-files on"),
        _ => {}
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
