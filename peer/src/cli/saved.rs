//! Reading and deleting saved messages: straight from the cluster, with nothing but the account's key.

use rockpool_peer_core::{EntryId, Saved};
use serde::Serialize;

use super::fold::folded;
use super::{Context, print};
use crate::api::{ApiError, DeviceView, ErrorCode, KeptView, Marks, MessageView, QuotaView, StatusView};
use crate::client::Cluster;

/// A saved message as it is printed.
#[derive(Serialize)]
struct SavedView {
    id: String,
    pool_id: String,
    pool: String,
    author: String,
    device: String,
    at_ms: u64,
    text: String,
}

#[derive(Serialize)]
struct SavedList {
    /// The oldest first.
    saved: Vec<SavedView>,
    unreadable: Vec<String>,
    quota: QuotaView,
}

async fn fetch(context: &Context) -> Result<SavedList, ApiError> {
    let keys = context.home.must_account_keys()?;
    let (copies, quota) = Cluster::new(&context.home)?.saved().await?;
    let (mut saved, mut unreadable) = (Vec::new(), Vec::new());
    for (pool, entry, sealed) in copies {
        let (id, pool_id) = (format!("{}:{}", entry.device, entry.counter), pool.to_string());
        match Saved::open(&keys, pool, entry, &sealed) {
            Some(Saved { pool_name: pool, author, device_name: device, at_ms, text }) => {
                saved.push(SavedView { id, pool_id, pool, author, device, at_ms, text });
            }
            None => unreadable.push(id),
        }
    }
    saved.sort_by_key(|it| it.at_ms);
    Ok(SavedList { saved, unreadable, quota: quota.into() })
}

/// Puts what is saved of the open pool into its history, where that lacks it.
pub(super) async fn merge(
    context: &Context,
    open: &StatusView,
    history: &mut Vec<MessageView>,
) -> Result<(), ApiError> {
    for SavedView { id, pool_id, author, device, at_ms, text, .. } in fetch(context).await?.saved {
        if pool_id != open.pool_id || history.iter().any(|known| known.id == id) {
            continue;
        }
        let device_id = id.split(':').next().unwrap_or_default().to_owned();
        let from = DeviceView { this_device: device_id == open.me.device_id, device_id, device, author };
        let marks = Box::new(Marks { short_id: print::brief_id(&id), ..Marks::default() });
        let place = history.iter().position(|known| known.at_ms > at_ms).unwrap_or(history.len());
        history.insert(place, MessageView { id, from, at_ms, text, retracted: false, gap_before: false, marks });
    }
    Ok(())
}

pub(super) async fn list(context: &Context) -> Result<(), ApiError> {
    context.print(&fetch(context).await?, |SavedList { saved, unreadable, quota }| {
        for it in saved {
            let id = print::brief_id(&it.id);
            let [pool, author, device] = [&it.pool, &it.author, &it.device].map(|name| print::clean(name));
            let (time, text) = (print::time(it.at_ms), print::clean_lines(&it.text));
            say!("{}", folded(format!("{time} {id} [{pool}] <{author}, {device}> {text}")));
        }
        for id in unreadable {
            say!("! {id} does not open: it was altered, or saved under an earlier key of your account");
        }
        say!("{}", print::quota(*quota));
    });
    Ok(())
}

pub(super) async fn delete(context: &Context, typed: &str) -> Result<(), ApiError> {
    // A device counts from 1 in each of its pools, so a pool's id may have to stand in front.
    let (in_pool, typed) = typed.split_once('/').unwrap_or(("", typed));
    let is_meant = |id: &EntryId| {
        let fits = |(device, counter)| id.device.to_string().starts_with(device) && id.counter.to_string() == counter;
        typed.split_once(':').is_some_and(fits)
    };
    let cluster = Cluster::new(&context.home)?;
    let (mut copies, _) = cluster.saved().await?;
    copies.retain(|(pool, id, _)| pool.to_string().starts_with(in_pool) && is_meant(id));
    let quota = match copies.as_slice() {
        [(pool, id, _)] => cluster.delete_saved(*pool, *id).await?.into(),
        [] => {
            let text = format!("you have saved no message {typed}; rockpool saved shows the ids");
            return Err(ApiError::new(ErrorCode::NotFound, text));
        }
        several => {
            let ids: Vec<_> =
                several.iter().map(|(pool, id, _)| format!("{pool}/{}:{}", id.device, id.counter)).collect();
            let text = format!("several saved messages have this id; name one with its pool's:\n{}", ids.join("\n"));
            return Err(ApiError::new(ErrorCode::Ambiguous, text));
        }
    };
    context.print(&KeptView::Saved { quota }, |_| say!("Deleted. {}", print::quota(quota)));
    Ok(())
}
