//! Handlers for pool requests that need no open pool: members, invites, settings, reports and saved messages.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_trust::Fingerprint;
use serde::{Deserialize, Deserializer};

use super::reply::{InviteView, NewInvite, SafetyNumbers, ServerReply, ServerValue};
use super::request_context::RequestContext;
use crate::api::{self, ApiError, ErrorCode, MemberView, Reply, StatusView};
use crate::home::KnownPool;
use crate::home::contacts::{Contact, safety_number_qr_text};
use crate::operations::pools::{self, RoleName};
use crate::operations::relay::{self, AllSettings};
use crate::operations::reports::{self, PoolReports};
use crate::operations::settings::SettingsChange;
use crate::operations::{invites, mailbox, micros_to_ms, parse_id, resume, saved};

#[derive(Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "kind", rename_all = "snake_case")]
#[cfg_attr(test, ts(rename = "PoolsRequest"))]
pub(super) enum Request {
    Pools,
    CreatePool {
        name: String,
    },
    JoinPool {
        invite: String,
    },
    LeavePool {
        pool: Hex<PoolId>,
    },
    /// Opens a pool after closing any other. Does nothing if it is open.
    OpenPool {
        pool: Hex<PoolId>,
    },
    /// Ends the pool's wait after a restore of the cluster, or leaves its fork and closes it. The user must confirm it.
    ResumePool {
        pool: Hex<PoolId>,
    },
    Invite {
        pool: Hex<PoolId>,
        uses: u32,
        ttl_seconds: u64,
    },
    Invites {
        pool: Hex<PoolId>,
    },
    EndInvite {
        pool: Hex<PoolId>,
        invite: Hex<Vec<u8>>,
    },
    Members {
        pool: Hex<PoolId>,
    },
    SetRole {
        pool: Hex<PoolId>,
        account: Hex<AccountId>,
        role: RoleName,
    },
    RemoveMember {
        pool: Hex<PoolId>,
        account: Hex<AccountId>,
    },
    /// Returns the safety numbers to compare with a member.
    Words {
        pool: Hex<PoolId>,
        account: Hex<AccountId>,
    },
    Verify {
        pool: Hex<PoolId>,
        account: Hex<AccountId>,
        key: String,
    },
    Settings {
        pool: Hex<PoolId>,
        #[cfg_attr(test, ts(optional))]
        change: Option<SettingsChange>,
    },
    /// Switches the pool's mailbox on or off, and returns the settings.
    SetMailbox {
        pool: Hex<PoolId>,
        on: bool,
    },
    /// Decides whether the mailbox holds files, and returns the settings.
    SetMailboxFiles {
        pool: Hex<PoolId>,
        on: bool,
    },
    /// Allows or refuses relay servers, and returns the settings.
    SetRelay {
        pool: Hex<PoolId>,
        on: bool,
    },
    /// Counts what waits for this device in each pool.
    Unread,
    /// Returns the cluster's public VAPID key in base64url, for `PushManager.subscribe`.
    PushKey,
    /// Has the cluster send an empty push to a subscription's endpoint when something waits for this device.
    SubscribePush {
        endpoint: String,
    },
    UnsubscribePush {
        endpoint: String,
    },
    Saved,
    DeleteSaved {
        pool: Hex<PoolId>,
        message: String,
    },
    Report {
        pool: Hex<PoolId>,
        device: Hex<DeviceId>,
        #[cfg_attr(test, ts(type = r#""flood" | "wrong-bytes" | "bad-signature" | "swallowed""#))]
        cheat: String,
    },
    Reports {
        pool: Hex<PoolId>,
    },
    DismissReports {
        pool: Hex<PoolId>,
        device: Hex<DeviceId>,
    },
}

/// A full id, deserialized from hex.
pub(super) struct Hex<Id>(Id);

#[cfg(test)]
impl<Id> ts_rs::TS for Hex<Id> {
    type WithoutGenerics = Self;
    type OptionInnerType = Self;

    fn name(config: &ts_rs::Config) -> String {
        String::name(config)
    }

    fn inline(config: &ts_rs::Config) -> String {
        String::inline(config)
    }
}

impl<'de, Id: for<'a> TryFrom<&'a [u8]>> Deserialize<'de> for Hex<Id> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        parse_id(&String::deserialize(from)?).map(Hex).map_err(serde::de::Error::custom)
    }
}

pub(super) async fn answer(context: &RequestContext, request: Request) -> Result<ServerReply, ApiError> {
    let (cluster, home, warn) = (|| context.host.cluster(), context.host.home(), &|text: String| context.warn(text));
    match request {
        Request::Pools => return Ok(ServerValue::Pools(pools::list(&cluster()?, warn).await?.0).into()),
        Request::CreatePool { name } => {
            return Ok(ServerValue::Pool(pools::remember(home, &cluster()?.create_pool(&name).await?, warn)).into());
        }
        Request::JoinPool { invite } => {
            let invite = context.parse_invite_and_add_cluster(&invite).await?;
            return Ok(ServerValue::Pool(pools::remember(home, &cluster()?.join_by(&invite).await?, warn)).into());
        }
        Request::LeavePool { pool } => {
            pools::leave(&cluster()?, pool.0, warn).await?;
            if status_if_open(context, pool.0).await.is_some() {
                context.reload_open_pool().await;
                context.close_open_pool().await;
            }
        }
        Request::OpenPool { pool } => open_pool(context, pool.0).await?,
        Request::ResumePool { pool } => {
            let cluster = cluster()?;
            resume::execute(&cluster, pool.0, resume::plan(&cluster, pool.0).await?, warn).await?;
            context.reload_open_pool().await;
        }
        Request::Invite { pool, uses, ttl_seconds } => {
            let invite = create_invite(context, pool.0, uses.max(1), Duration::from_secs(ttl_seconds)).await?;
            return Ok(ServerValue::Invite(invite).into());
        }
        Request::Invites { pool } => return Ok(ServerValue::Invites(list_invites(context, pool.0).await?).into()),
        Request::EndInvite { pool, invite } => {
            pools::end_invite(&cluster()?, pool.0, &invite.0).await?;
            context.reload_open_pool().await;
        }
        Request::Members { pool } => return Ok(ServerValue::Members(list_members(context, pool.0).await?).into()),
        Request::SetRole { pool, account, role } => {
            pools::set_role(&cluster()?, pool.0, account.0, role).await?;
            context.reload_open_pool().await;
        }
        Request::RemoveMember { pool, account } => remove_member(context, pool.0, account.0).await?,
        Request::Words { pool, account } => {
            return Ok(ServerValue::SafetyNumbers(safety_numbers(context, pool.0, account.0).await?).into());
        }
        Request::Verify { pool, account, key } => {
            let (contact, _) = member_contact(context, pool.0, account.0).await?;
            if contact.key != key {
                let text = "their key has changed since the words were shown. Compare again";
                return Err(ApiError::new(ErrorCode::Denied, text));
            }
            home.save_verified(&contact)?;
        }
        Request::Settings { pool, change } => {
            if let Some(change) = change {
                change.make(&cluster()?, pool.0).await?;
                context.reload_open_pool().await;
            }
            return Ok(ServerValue::Settings(AllSettings::of(&cluster()?, pool.0).await?).into());
        }
        Request::SetMailbox { pool, on } => {
            mailbox::switch(&cluster()?, pool.0, on).await?;
            context.reload_open_pool().await;
            return Ok(ServerValue::Settings(AllSettings::of(&cluster()?, pool.0).await?).into());
        }
        Request::SetMailboxFiles { pool, on } => {
            mailbox::switch_files(&cluster()?, pool.0, on).await?;
            context.reload_open_pool().await;
            return Ok(ServerValue::Settings(AllSettings::of(&cluster()?, pool.0).await?).into());
        }
        Request::SetRelay { pool, on } => {
            relay::switch(&cluster()?, pool.0, on).await?;
            context.reload_open_pool().await;
            return Ok(ServerValue::Settings(AllSettings::of(&cluster()?, pool.0).await?).into());
        }
        Request::Unread => return Ok(ServerValue::Unread(mailbox::unread(&cluster()?).await?).into()),
        Request::PushKey => {
            return Ok(ServerValue::PushKey(URL_SAFE_NO_PAD.encode(cluster()?.push_key().await?)).into());
        }
        Request::SubscribePush { endpoint } => cluster()?.set_push_subscription(&endpoint, true).await?,
        Request::UnsubscribePush { endpoint } => cluster()?.set_push_subscription(&endpoint, false).await?,
        Request::Saved => return Ok(ServerValue::Saved(saved::list(&cluster()?).await?).into()),
        Request::DeleteSaved { pool, message } => _ = saved::delete(&cluster()?, &pool.0.to_string(), &message).await?,
        Request::Report { pool, device, cheat } => {
            let cheat = reports::parse_misbehaviour(&cheat).map_err(|why| ApiError::new(ErrorCode::Invalid, why))?;
            PoolReports::of(cluster()?, pool.0).await?.report(device.0, cheat).await?;
        }
        Request::Reports { pool } => {
            return Ok(ServerValue::Reports(PoolReports::of(cluster()?, pool.0).await?.list().await?.0).into());
        }
        Request::DismissReports { pool, device } => _ = cluster()?.dismiss_reports(pool.0, device.0).await?,
    }
    Ok(ServerReply::Done)
}

/// Returns the status of `pool` if it is the open pool.
async fn status_if_open(context: &RequestContext, pool: PoolId) -> Option<StatusView> {
    context.open_pool_status().await.filter(|status| status.pool_id == pool.to_string())
}

async fn open_pool(context: &RequestContext, pool: PoolId) -> Result<(), ApiError> {
    if status_if_open(context, pool).await.is_some() {
        // The pool may have been upgraded while it was open.
        if !context.host.home().has_ledger(pool)? && context.host.cluster()?.has_ledger(pool).await? {
            context.reload_open_pool().await;
        }
        return Ok(());
    }
    let cluster = context.host.cluster()?;
    let among = |pools: Vec<KnownPool>| pools.into_iter().find(|known| known.pool_id == pool.to_string());
    let known = match among(cluster.home().known_pools()?) {
        None => among(pools::list(&cluster, &|text| context.warn(text)).await?.0),
        known => known,
    };
    let known =
        known.ok_or_else(|| ApiError::new(ErrorCode::NotFound, "you don't belong to this pool. Ask for an invite"))?;
    pools::ensure_trusted(&cluster, &known, false).await?;
    context.host.open(pool, &known.name).await
}

async fn create_invite(
    context: &RequestContext,
    pool: PoolId,
    uses: u32,
    ttl: Duration,
) -> Result<NewInvite, ApiError> {
    let created = invites::create(&context.host.cluster()?, pool, uses, ttl).await?;
    context.reload_open_pool().await;
    Ok(NewInvite {
        link: created.invite.link(),
        web_link: created.web_link,
        expires_ms: micros_to_ms(created.expires_at_us),
    })
}

async fn list_invites(context: &RequestContext, pool: PoolId) -> Result<Vec<InviteView>, ApiError> {
    let views = context.host.cluster()?.invites(&pool.0).await?.into_iter().map(|invite| InviteView {
        invite_id: hex::encode(invite.invite_id),
        by: invite.made_by.unwrap_or_default().login_name,
        uses_left: invite.uses_left,
        expires_ms: micros_to_ms(invite.expires_at_us),
    });
    Ok(views.collect())
}

/// Returns the members from the cluster, or from the open pool if the cluster is unreachable.
async fn list_members(context: &RequestContext, pool: PoolId) -> Result<Vec<MemberView>, ApiError> {
    match pools::members(&context.host.cluster()?, pool).await {
        Err(error) if error.code == ErrorCode::Unavailable => members_of_open_pool(context, pool).await.ok_or(error),
        members => members,
    }
}

async fn members_of_open_pool(context: &RequestContext, pool: PoolId) -> Option<Vec<MemberView>> {
    status_if_open(context, pool).await?;
    match context.call_pool(api::Request::People).await {
        Ok(Reply::People(people)) => Some(people),
        _ => None,
    }
}

async fn remove_member(context: &RequestContext, pool: PoolId, account: AccountId) -> Result<(), ApiError> {
    match pools::remove(&context.host.cluster()?, pool, account).await {
        Ok(()) => context.reload_open_pool().await,
        // Without the cluster, the devices in the open pool spread the removal among themselves.
        Err(error) if error.code == ErrorCode::Unavailable => {
            let mut members = members_of_open_pool(context, pool).await.unwrap_or_default().into_iter();
            let member = members.find(|member| member.account_id == hex::encode(account.0)).ok_or(error)?;
            context.call_pool(api::Request::Remove { person: member.login_name }).await?;
            let text = "They are removed on all connected devices. The cluster is updated when it is reachable again, if this pool is open then";
            context.warn(text.to_owned());
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

async fn safety_numbers(context: &RequestContext, pool: PoolId, account: AccountId) -> Result<SafetyNumbers, ApiError> {
    let (contact, theirs) = member_contact(context, pool, account).await?;
    let own = Fingerprint::of(context.host.home().must_account_keys()?.public());
    let words = |of: Fingerprint| of.to_string().split(' ').map(String::from).collect();
    Ok(SafetyNumbers {
        mine: words(own),
        theirs: words(theirs),
        qr: safety_number_qr_text(own, theirs),
        key: contact.key,
    })
}

/// Returns a member's contact and key fingerprint, from the ledger.
async fn member_contact(
    context: &RequestContext,
    pool: PoolId,
    account: AccountId,
) -> Result<(Contact, Fingerprint), ApiError> {
    let ledger = context.host.cluster()?.ledger(pool).await?;
    let text = "they have no key in this pool: they have left, or have not finished joining";
    let person = ledger.member(account).filter(|person| person.has_key());
    let person = person.ok_or_else(|| ApiError::new(ErrorCode::NotFound, text))?;
    Ok((Contact::of(account, person), Fingerprint::of(person.key)))
}
