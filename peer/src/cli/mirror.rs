//! The `mirror` command: makes this device an always-on member that serves a pool's files.

use std::num::NonZeroU64;

use clap::Args;
use rockpool_device::operations::pools::ensure_trusted;
use rockpool_proto::PoolId;
use serde_json::json;

use super::daemon_commands::unexpected_reply_error;
use super::known_pools::{find_pool, id_bytes};
use super::local_client::LocalClient;
use super::transfer_settings::parse_size;
use super::{Context, open, print};
use crate::api::{ApiError, ErrorCode, Reply, Request};
use crate::client::cluster_of;

/// A mirror counts this much for each file, so a smaller limit holds nothing.
const DISK_BYTES_MIN: u64 = 4 * 1024;

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  rockpool mirror reef --disk 20GB\n  rockpool mirror crew --disk 5GB --own-device   a second pool at the same time\n  rockpool mirror reef\n  rockpool mirror reef --off\n\nTo have the pool open from login on, run first: rockpool service install reef"
)]
pub(super) struct MirrorArgs {
    /// The pool's name, id or unique id prefix
    pub(super) pool: String,
    /// The disk space to fill, such as 500MB or 20GB. Once a new offer has arrived, the oldest beyond it go to the trash
    #[arg(long, value_name = "SIZE", value_parser = parse_disk_limit)]
    disk: Option<u64>,
    /// Link a further device on this machine for the pool, since a device has one pool open at a time. Later `mirror`
    /// commands for the pool go to that device
    #[arg(long, requires = "disk")]
    pub(super) own_device: bool,
    /// Stop, and delete the mirrored files, also those in the trash
    #[arg(long, conflicts_with = "disk")]
    off: bool,
    /// Do not ask on a terminal before deleting what may be last copies
    #[arg(long)]
    yes: bool,
}

fn parse_disk_limit(text: &str) -> Result<u64, String> {
    match parse_size(text)? {
        bytes if bytes < DISK_BYTES_MIN => {
            Err(format!("no file fits in {bytes} bytes: write a unit, such as 500MB or 20GB"))
        }
        bytes => Ok(bytes),
    }
}

pub(super) async fn run(context: &Context, args: MirrorArgs) -> Result<(), ApiError> {
    let Some(home) = super::mirror_devices::find_or_link(&context.home, &args).await? else {
        return configure(context, args).await;
    };
    let (session, path, is_ending) = (home.must_session(), print::format_path(home.root()), args.off);
    configure(&Context { home, json: context.json }, args).await?;
    let Ok(session) = session else { return Ok(()) };
    let name = print::sanitize_line(&session.device_name);
    match is_ending {
        _ if context.json => {}
        true => say!(
            "Its device {name} still passes on messages. To remove it: rockpool device revoke {:.12}",
            session.device_id
        ),
        false => say!("device  {name}; for other commands, such as service install, add: --home {path}"),
    }
    Ok(())
}

async fn configure(context: &Context, args: MirrorArgs) -> Result<(), ApiError> {
    let (home, cluster) = (&context.home, cluster_of(&context.home)?);
    let found = find_pool(&cluster, &args.pool).await;
    let (id, name) = match &found {
        Ok(pool) => (PoolId(id_bytes(pool)?), pool.name.clone()),
        // The files outlast the membership.
        Err(error) if args.off => {
            super::stored_pools::find_stored(home, &args.pool).await.map_err(|_| error.clone())?
        }
        Err(error) => return Err(error.clone()),
    };
    let name = print::sanitize_line(&name);
    let is_lowered = args.disk.zip(home.mirror_limit(id).ok().flatten()).is_some_and(|(new, old)| new < old.get());
    if (args.off || is_lowered) && !args.yes {
        confirm_last_copies(context, &id.to_string(), args.disk).await?;
    }
    let change = if args.off { Some(0) } else { args.disk };
    if let Some(disk_bytes) = change {
        home.save_mirror_limit(id, NonZeroU64::new(disk_bytes))?;
    }
    if args.disk.is_some() && LocalClient::try_connect(home).await?.is_none() {
        let pool = found?;
        ensure_trusted(&cluster, &pool, false).await?;
        open::spawn_background_daemon(context, &pool, None).await?;
    }
    let deleted = if args.off { ". Its mirrored files are deleted, also from the trash" } else { "" };
    let Some(mut local) = connect_if_open(context, &id.to_string()).await? else {
        let folder = home.mirror_path(&id.to_string());
        if args.off
            && let Err(error) = crate::files::remove_tree(&folder).and_then(|()| home.trash().delete_from(&folder))
        {
            let text = format!("cannot delete {}: {error}", print::format_path(&folder));
            return Err(ApiError::new(ErrorCode::Disk, text));
        }
        let limit = home.mirror_limit(id)?.map(NonZeroU64::get);
        context.print(&json!({ "open": false, "disk_bytes": limit }), |_| match limit {
            Some(limit) => {
                say!("{name} is mirrored within {} while it is open, which it is not", print::format_bytes(limit))
            }
            None => say!("{name} is not mirrored{deleted}"),
        });
        return Ok(());
    };
    let mirror = match local.request_and_wait(Request::Mirror { disk_bytes: change }, drop).await? {
        Reply::Mirror(mirror) => mirror,
        other => return Err(unexpected_reply_error(&other)),
    };
    let mut value = json!(mirror);
    value["open"] = true.into();
    context.print(&value, |_| {
        let Some(limit) = mirror.disk_bytes else { return say!("{name} is not mirrored{deleted}") };
        say!("{name} is open, and mirrored in {}", print::format_path(&mirror.folder));
        let (used, limit) = (print::format_bytes(mirror.used_bytes), print::format_bytes(limit));
        say!("offers  {} kept, {} being fetched\ndisk    {used} of {limit}", mirror.offers, mirror.fetching);
        if mirror.lacking > 0 {
            say!("lacks   {}: no room, no device to fetch from, or a download has stopped", mirror.lacking);
        }
    });
    Ok(())
}

/// Asks before the mirror ends, or shrinks to `limit`.
async fn confirm_last_copies(context: &Context, pool_id: &str, limit: Option<u64>) -> Result<(), ApiError> {
    let folders =
        context.home.mirror_path(pool_id).read_dir().into_iter().flatten().flatten().filter(|it| it.path().is_dir());
    let mut last = std::collections::BTreeSet::from_iter(folders.flat_map(|it| it.file_name().into_string()));
    if let Some(mut local) = connect_if_open(context, pool_id).await? {
        if let Some(limit) = limit
            && let Reply::Mirror(mirror) = local.request_and_wait(Request::Mirror { disk_bytes: None }, drop).await?
            && mirror.used_bytes <= limit
        {
            last.clear();
        }
        let all = super::downloads::fetch_all_downloads(&mut local).await?;
        all.iter().filter(|it| it.seeders > 1).for_each(|it| _ = last.remove(&it.offer));
    }
    let (trash, folder) = (context.home.trash(), context.home.mirror_path(pool_id));
    let sizes = Vec::from_iter(trash.items_from(&folder).into_iter().flatten().map(|item| item.bytes));
    let trashed = sizes.len();
    if last.is_empty() && limit.map_or(trashed == 0, |limit| sizes.iter().sum::<u64>() <= limit) {
        return Ok(());
    }
    if !last.is_empty() {
        note!("Warning: no other reachable device has {} of the mirrored offers", last.len());
    }
    if trashed > 0 {
        note!("Warning: the trash has {trashed} of the mirror's earlier offers, which may be last copies");
    }
    let question = if limit.is_some() { "Delete those that no longer fit?" } else { "Delete them?" };
    super::confirm::confirm(context, question, context.json || !super::confirm::is_typed())
}

/// Connects to the daemon if it has this pool open.
async fn connect_if_open(context: &Context, pool_id: &str) -> Result<Option<LocalClient>, ApiError> {
    let Some(mut local) = LocalClient::try_connect(&context.home).await? else { return Ok(None) };
    let status = local.request_and_wait(Request::Status, drop).await?;
    Ok(matches!(status, Reply::Status(status) if status.pool_id == pool_id).then_some(local))
}

#[cfg(test)]
mod tests {
    use super::parse_disk_limit;

    #[test]
    fn disk_limit_that_holds_nothing_is_refused() {
        assert!(parse_disk_limit("20").is_err_and(|why| why.contains("write a unit")));
        assert_eq!(["20GB", "250000"].map(|text| parse_disk_limit(text).unwrap()), [20_000_000_000, 250_000]);
    }
}
