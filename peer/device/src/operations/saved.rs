//! Listing and deleting saved messages. Needs only the cluster and the account key, not an open pool.

use std::collections::BTreeMap;

use rockpool_peer_core::{EntryId, SavedMessage};
use serde::Serialize;

use crate::api::{ApiError, ErrorCode, QuotaView, Remedy};
use crate::client::{Cluster, SecretUse};

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct SavedView {
    /// The message id, as `DEVICE:COUNTER`.
    pub id: String,
    /// The pool id, in hex.
    pub pool_id: String,
    /// The pool's name when the message was saved.
    pub pool: String,
    pub author: String,
    /// The name of the author's device.
    pub device: String,
    /// The time of the message, in milliseconds since 1970 UTC.
    pub at_ms: u64,
    pub text: String,
    /// The recipient, if the message is a whisper: a login name or `name/device`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub whispered_to: Option<String>,
}

/// An account's saved messages and quota.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct SavedList {
    /// The messages, oldest first.
    pub saved: Vec<SavedView>,
    /// Ids of messages that failed to decrypt: tampered with, or saved under an earlier key.
    pub unreadable: Vec<String>,
    pub quota: QuotaView,
}

/// Fetches and decrypts the account's saved messages.
pub async fn list(cluster: &Cluster) -> Result<SavedList, ApiError> {
    let keys = cluster.sync_secrets(SecretUse::Read).await?.newest_first();
    let (copies, quota) = cluster.saved().await?;
    let (mut saved, mut unreadable, mut marks) = (Vec::new(), Vec::new(), BTreeMap::new());
    for (pool, entry, sealed) in copies {
        let (id, pool_id) = (format!("{}:{}", entry.device, entry.counter), pool.to_string());
        let marks = marks.entry(pool).or_insert_with(|| cluster.home().late_marks(pool));
        match keys.iter().find_map(|keys| SavedMessage::open_with_recipient(keys, pool, entry, &sealed)) {
            Some((SavedMessage { pool_name: pool, author, device_name: device, at_ms, text }, whispered_to)) => {
                let author = marks.apply(entry, author);
                saved.push(SavedView { id, pool_id, pool, author, device, at_ms, text, whispered_to });
            }
            None => unreadable.push(id),
        }
    }
    saved.sort_by_key(|it| it.at_ms);
    Ok(SavedList { saved, unreadable, quota: quota.into() })
}

/// Deletes a saved message. The pool id and device id may be prefixes.
pub async fn delete(cluster: &Cluster, in_pool: &str, typed: &str) -> Result<QuotaView, ApiError> {
    let is_meant = |id: &EntryId| {
        let fits = |(device, counter)| id.device.to_string().starts_with(device) && id.counter.to_string() == counter;
        typed.split_once(':').is_some_and(fits)
    };
    let (mut copies, _) = cluster.saved().await?;
    copies.retain(|(pool, id, _)| pool.to_string().starts_with(in_pool) && is_meant(id));
    let quota = match copies.as_slice() {
        [(pool, id, _)] => cluster.delete_saved(*pool, *id).await?.into(),
        [] => {
            let error = ApiError::new(ErrorCode::NotFound, format!("you have saved no message {typed}"));
            return Err(error.with_remedy(Remedy::CheckSaved, "; rockpool saved shows the ids"));
        }
        several => {
            let ids: Vec<_> =
                several.iter().map(|(pool, id, _)| format!("{pool}/{}:{}", id.device, id.counter)).collect();
            let text = format!("several saved messages have this id; add the pool's id:\n{}", ids.join("\n"));
            return Err(ApiError::new(ErrorCode::Ambiguous, text));
        }
    };
    Ok(quota)
}
