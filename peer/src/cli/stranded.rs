//! Finds the messages that leaving, logging out or erasing would strand on this device, in open and closed pools.
//!
//! A pool that cannot be read counts as having none: a damaged store must not keep anybody from leaving.

use std::path::{Path, PathBuf};
use std::time::Duration;

use rockpool_device::operations::mailbox;
use rockpool_device::operations::pools::ensure_trusted;
use rockpool_device::pool::MailboxDues;
use rockpool_peer_core::LostCopies;
use rockpool_proto::{DeviceId, PoolId};
use rockpool_trust::Ledger;
use serde_json::Value;
use tokio::time::timeout;

use super::known_pools::id_bytes;
use super::stored_pools::Snapshot;
use super::{Context, delivery, doctor, print};
use crate::api::{ApiError, Reply, Request};
use crate::client::cluster_of;
use crate::daemon::{Daemon, DaemonOptions, Purpose};
use crate::home::{HomeFolder, KnownPool};

/// How long to wait for the process that has a pool open, which may be suspended.
const STATUS_WAIT: Duration = Duration::from_secs(3);
/// Logging out may be urgent, and uploads go on after the next login.
const LOGOUT_UPLOAD_WAIT: Duration = Duration::from_secs(60);

/// An act after which this device delivers nothing more.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Departure {
    Leave(PoolId),
    Erase,
    LogOut,
    Revoke,
    DeleteAccount,
    DeletePool(PoolId),
}

impl Departure {
    fn affects(self, pool: PoolId) -> bool {
        !matches!(self, Departure::Leave(only) | Departure::DeletePool(only) if only != pool)
    }

    fn lost_copies(self) -> LostCopies {
        use Departure::{DeleteAccount, DeletePool, Erase, Leave};
        LostCopies {
            // Erasing never goes online, so it cannot know whether the mailbox still holds anything.
            in_mailbox: matches!(self, DeleteAccount | DeletePool(_) | Erase),
            on_own_devices: matches!(self, DeleteAccount | DeletePool(_) | Leave(_)),
            on_all_devices: matches!(self, DeletePool(_)),
        }
    }

    fn consequence(self) -> &'static str {
        match self {
            Departure::Leave(_) => "cannot be delivered once you have left",
            Departure::Erase => "cannot be sent again once the pool is erased",
            Departure::LogOut => "cannot be delivered until you log in and open the pool again",
            Departure::Revoke => "cannot be delivered once this device is revoked",
            Departure::DeleteAccount => "cannot be delivered once the account is deleted",
            Departure::DeletePool(_) => "cannot be delivered once the pool is deleted",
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
        _ = Box::pin(fill_mailbox(context, &pool, open.as_deref(), departure)).await;
        let count = count_after_delivery(home, &pool, open.as_deref(), departure).await.unwrap_or(0);
        total += count;
        warn(context, &pool.name, count, departure);
    }
    if departure == Departure::DeleteAccount {
        total += warn_of_former_pools(context).await.unwrap_or(0);
    }
    Stranded(total)
}

/// Leaves our entries and files in the mailbox, which no other device does in our place, and warns of the rest.
async fn fill_mailbox(
    context: &Context,
    pool: &KnownPool,
    open: Option<&str>,
    departure: Departure,
) -> Result<(), ApiError> {
    let (home, id) = (&context.home, PoolId(id_bytes(pool)?));
    if !departure.affects(id) || departure.lost_copies().in_mailbox {
        return Ok(());
    }
    let finish = async {
        _ = timeout(
            if departure == Departure::LogOut { LOGOUT_UPLOAD_WAIT } else { Duration::MAX },
            delivery::finish_uploads(context),
        )
        .await;
        delivery::warn_of_what_the_mailbox_lacks(home).await;
    };
    let Some(dues) = mailbox_dues(home, id).await? else { return Ok(()) };
    if open == Some(&pool.pool_id) {
        finish.await;
    } else if !(open.is_none()
        && fetch_ledger(home, pool, id).await.is_some()
        && visit_mailbox(home, pool, id, finish).await.is_ok())
    {
        warn_of_dues(&pool.name, dues);
    }
    if dues.has_oversized_offers {
        let pool = print::sanitize_line(&pool.name);
        note!(
            "Warning: in {pool}, some files that you sent are too large for the mailbox. Only devices that have fetched them can pass them on"
        );
    }
    Ok(())
}

async fn mailbox_dues(home: &HomeFolder, id: PoolId) -> Result<Option<MailboxDues>, ApiError> {
    Ok(Snapshot::take(home, Some(id)).await?.load(id)?.mailbox_dues())
}

fn warn_of_dues(pool: &str, dues: MailboxDues) {
    let what = match dues {
        MailboxDues { has_retractions: true, .. } => "still deliver what you took back",
        MailboxDues { has_offers: true, .. } => "lack files that you sent",
        _ => return,
    };
    note!("Warning: the mailbox of {} may {what}. Only opening the pool here updates it", print::sanitize_line(pool));
}

/// Warns of what may still wait in the mailboxes of the pools that the account has left.
async fn warn_of_former_pools(context: &Context) -> Result<usize, ApiError> {
    let (snapshot, mut total) = (Snapshot::take(&context.home, None).await?, 0);
    for (id, name) in snapshot.former_pools()? {
        let stranded_by = |departure: Departure| {
            snapshot.load(id).map_or(0, |it| it.into_undelivered_count(departure.lost_copies(), None))
        };
        let count = stranded_by(Departure::DeleteAccount).saturating_sub(stranded_by(Departure::Leave(id)));
        warn(context, &name, count, Departure::DeleteAccount);
        total += count;
    }
    Ok(total)
}

/// Warns of what only this device may have, also of a pool that it has left.
pub(super) async fn warn_before_erasing(context: &Context, id: PoolId, name: &str) -> Stranded {
    let (home, pool) = (&context.home, id.to_string());
    let count = count_in_store(home, id, Departure::Erase.lost_copies(), None).await.unwrap_or(0);
    warn(context, name, count, Departure::Erase);
    if let Ok(Some(dues)) = mailbox_dues(home, id).await
        && home.known_pools().is_ok_and(|all| all.iter().any(|it| it.pool_id == pool))
    {
        warn_of_dues(name, dues);
    }
    let trashed = home.trash().items().unwrap_or_default();
    let has_files = |folder: &PathBuf| {
        folder.read_dir().is_ok_and(|mut it| it.next().is_some())
            || trashed.iter().any(|it| Path::new(&it.from).starts_with(folder))
    };
    if !context.json && [home.spools_path(&pool), home.mirror_path(&pool)].iter().any(has_files) {
        note!(
            "Warning: the pool's piped, uploaded and mirrored files go too, also from the trash. They may be last copies"
        );
    }
    Stranded(count)
}

fn warn(context: &Context, pool: &str, count: usize, departure: Departure) {
    if count > 0 && !context.json {
        let (lost, messages) = (departure.lost_copies(), print::plural(count, "message", "messages"));
        let what = match lost {
            LostCopies { on_all_devices: true, .. } => format!("{count} {messages} may not have reached every member"),
            LostCopies { on_own_devices: true, .. } => format!("{count} {messages} may have reached nobody else"),
            LostCopies { in_mailbox: true, .. } => delivery::undelivered_text(count) + " or in the mailbox",
            _ => format!("{count} {messages} may be only on this device"),
        };
        note!(
            "Warning: in {}, {what} {}, and {}",
            print::sanitize_line(pool),
            delivery::ALSO_COUNTED,
            departure.consequence()
        );
    }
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
    let (lost, is_open) = (departure.lost_copies(), open == Some(&pool.pool_id));
    if is_open && !lost.on_own_devices {
        return Ok(delivery::undelivered_after_wait(home).await);
    }
    // The devices that carry our entries may have left while the pool was closed.
    let admitted = if lost.on_own_devices { Box::pin(fetch_admitted_devices(home, id)).await } else { None };
    if count_in_store(home, id, LostCopies { in_mailbox: true, ..lost }, admitted.as_deref()).await? == 0 {
        return Ok(0);
    }

    if is_open {
        delivery::wait_for_confirmations(home).await;
    }
    // What the mailbox held may have expired or been deleted since, so only a new exchange counts.
    let has_mailbox = Box::pin(fetch_ledger(home, pool, id)).await.is_some_and(|it| it.mailbox_since().is_some());
    let is_confirmed =
        has_mailbox && (is_open || (open.is_none() && Box::pin(visit_mailbox(home, pool, id, async {})).await.is_ok()));
    count_in_store(home, id, LostCopies { in_mailbox: lost.in_mailbox || !is_confirmed, ..lost }, admitted.as_deref())
        .await
}

async fn count_in_store(
    home: &HomeFolder,
    id: PoolId,
    lost: LostCopies,
    admitted: Option<&[DeviceId]>,
) -> Result<usize, ApiError> {
    let snapshot = Snapshot::take(home, Some(id)).await?;
    let pool = snapshot.load(id)?;
    Ok(pool.into_undelivered_count(lost, admitted))
}

/// Asks the cluster, since the ledger does not know of an operator's deletions and suspensions.
async fn fetch_admitted_devices(home: &HomeFolder, id: PoolId) -> Option<Vec<DeviceId>> {
    let devices = cluster_of(home).ok()?.members(&id.0).await.ok()?.into_iter().flat_map(|member| member.devices);
    let admitted = devices.filter(|it| it.revoked_at_us == 0 && it.suspended_until_us == 0);
    Some(admitted.filter_map(|it| DeviceId::try_from(&it.device_id[..]).ok()).collect())
}

async fn fetch_ledger(home: &HomeFolder, pool: &KnownPool, id: PoolId) -> Option<Ledger> {
    let cluster = cluster_of(home).ok()?;
    ensure_trusted(&cluster, pool, false).await.ok()?;
    cluster.ledger(id).await.ok()
}

/// Opens a pool for one exchange with its mailbox, and until `finish` is done.
async fn visit_mailbox(
    home: &HomeFolder,
    pool: &KnownPool,
    id: PoolId,
    finish: impl Future<Output = ()>,
) -> Result<(), ApiError> {
    let (cluster, ice_servers) = (cluster_of(home)?, doctor::ice_servers_from_env()?);
    let pool_name = pool.name.clone();
    let unread = mailbox::unread(&cluster).await.unwrap_or_default().into_iter().find(|it| it.pool_id == pool.pool_id);
    let options = DaemonOptions { home: home.clone(), cluster, pool: id, pool_name, weak: None, ice_servers };
    let daemon = Daemon::start_for(Purpose::Delivery, options).await?;
    delivery::wait_for_mailbox(home).await;
    // `pool ls` counts only what is still in the mailbox.
    if let Some(count @ 1..) = unread.map(|it| it.messages as usize + it.whispers as usize) {
        let (name, messages) = (print::sanitize_line(&pool.name), print::plural(count, "message", "messages"));
        note!("{name} has {count} unread {messages}: rockpool history --pool {:.12}", pool.pool_id);
    }
    finish.await;
    daemon.stop().await
}
