//! The switch of a pool's mailbox, and the counts of what waits in the cluster for this device.

use rockpool_peer_core::{EntryId, ParcelCall, ParcelReply, Whisper};
use rockpool_proto::internal::meta::v1::{MailboxRequest, ParcelStatus, ParcelsRequest, PoolUnread, WhisperTags};
use rockpool_proto::limits::MAILBOX_DEVICES_MAX;
use rockpool_proto::{DeviceId, PoolId};
use rockpool_seal::ExchangeSecret;
use rockpool_trust::{Action, Role};
use serde::Serialize;

use crate::api::{ApiError, ErrorCode, Remedy};
use crate::client::Cluster;

/// What waits for this device in one pool. Messages and whispers are known only if the pool has a mailbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[non_exhaustive]
pub struct UnreadCounts {
    /// The pool's id, in hex.
    pub pool_id: String,
    /// Messages to the whole pool and file offers that this device has not fetched, including mentions and announcements.
    pub messages: u32,
    pub whispers: u32,
    /// Mentions that no device of the account has shown.
    pub mentions: u32,
    /// Announcements that no device of the account has shown.
    pub announcements: u32,
    /// Whether the mailbox holds more than was counted.
    pub more: bool,
}

/// Switches a pool's mailbox on or off, as its owner. Switching it off deletes what it holds.
pub async fn switch(cluster: &Cluster, pool: PoolId, on: bool) -> Result<(), ApiError> {
    if on && !cluster.has_ledger(pool).await? {
        let error = ApiError::new(ErrorCode::Invalid, "a pool of an earlier version has no mailbox");
        return Err(error.with_remedy(Remedy::UpgradePool, ". Its owner can change that: rockpool pool upgrade"));
    }
    let ledger = cluster.ledger(pool).await?;
    if ledger.mailbox_since().is_some() == on {
        return Ok(());
    }
    if ledger.member(cluster.home().account_id()?).is_none_or(|me| me.role != Role::Owner) {
        return Err(ApiError::new(ErrorCode::Denied, "only an owner can switch the pool's mailbox on or off"));
    }
    if on {
        if ledger.admitted_devices().count() > MAILBOX_DEVICES_MAX {
            let text = format!("a pool of more than {MAILBOX_DEVICES_MAX} devices has no mailbox");
            return Err(ApiError::new(ErrorCode::Limit, text + ". Keep one online instead: rockpool mirror"));
        }
        // A node of an earlier release would order the commit, and hold nothing. While off, the mailbox ignores this.
        cluster.exchange_mailbox(&MailboxRequest { pool_id: pool.0.to_vec().into(), ..Default::default() }).await?;
    }
    if ledger.unblock_mailbox_setting().is_some() {
        cluster.act_by(pool, &|ledger, _| ledger.unblock_mailbox_setting()).await?;
    }
    let action = || Action::set_mailbox(on);
    cluster.act_by(pool, &|ledger, _| (ledger.mailbox_since().is_some() != on).then(action)).await.map(drop)
}

/// Decides whether a pool's mailbox holds files, as its owner. That switches the mailbox on too, if it is off.
#[doc(hidden)]
pub async fn switch_files(cluster: &Cluster, pool: PoolId, on: bool) -> Result<(), ApiError> {
    let ledger = cluster.ledger(pool).await?;
    if ledger.mailbox_files_since().is_some() == on {
        return Ok(());
    }
    if on {
        let poll = ParcelsRequest { pool_id: pool.0.to_vec().into(), ..Default::default() };
        if let ParcelReply::Exchange(reply) = cluster.call_parcels(&ParcelCall::Exchange(Box::new(poll))).await?
            && reply.status() == ParcelStatus::NoStore
        {
            let text = "this cluster holds no files. Its operator decides that with --mailbox-files-store and --mailbox-files-disk";
            return Err(ApiError::new(ErrorCode::Invalid, text));
        }
        switch(cluster, pool, true).await?;
    }
    if ledger.member(cluster.home().account_id()?).is_none_or(|me| me.role != Role::Owner) {
        return Err(ApiError::new(ErrorCode::Denied, "only an owner can decide whether the mailbox holds files"));
    }
    if ledger.unblock_mailbox_files_setting().is_some() {
        cluster.act_by(pool, &|ledger, _| ledger.unblock_mailbox_files_setting()).await?;
    }
    let action = || Action::set_mailbox_files(on);
    cluster.act_by(pool, &|ledger, _| (ledger.mailbox_files_since().is_some() != on).then(action)).await.map(drop)
}

/// Returns the counts of the account's pools in which something waits.
pub async fn unread(cluster: &Cluster) -> Result<Vec<UnreadCounts>, ApiError> {
    let secret = ExchangeSecret::new(cluster.home().device_secret()?.exchange);
    let count = |unread: PoolUnread| {
        let PoolUnread { pool_id, mentions, announcements, messages, whispers, more } = unread;
        let pool = PoolId::try_from(&pool_id[..]).ok()?;
        let whispers = whispers.iter().filter(|whisper| is_own_whisper(pool, &secret, whisper)).count() as u32;
        let counts = UnreadCounts { pool_id: pool.to_string(), messages, whispers, mentions, announcements, more };
        (more || [messages, whispers, mentions, announcements] != [0; 4]).then_some(counts)
    };
    Ok(cluster.unread().await?.into_iter().filter_map(count).collect())
}

fn is_own_whisper(pool: PoolId, secret: &ExchangeSecret, WhisperTags { id, tags }: &WhisperTags) -> bool {
    let id = id
        .as_ref()
        .and_then(|id| Some(EntryId { device: DeviceId::try_from(&id.device_id[..]).ok()?, counter: id.counter }));
    id.is_some_and(|id| Whisper::is_addressed_to(pool, id, secret, tags))
}
