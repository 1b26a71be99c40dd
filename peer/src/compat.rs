//! Compatibility with home folders and invites from other releases.
//!
//! The first command that runs in a home without a `format` file records which pools its store knows, before the
//! cluster can add to any list. The store itself is migrated when a pool is opened (`store::compat`). Every step is
//! idempotent, and the `format` file is written last.

use std::io::ErrorKind;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rockpool_device::client::Invite;
use rockpool_device::home::UnsignedPool;
use rockpool_proto::PoolId;
use rockpool_text::{Pasted, trim};
use rockpool_trust::has_ledger;

use crate::api::{ApiError, ErrorCode};
use crate::home::{DaemonLock, HomeFolder};
use crate::private_file;
use crate::store::{self, StoreError};

const FORMAT_FILE: &str = "format";
const HOME_FORMAT_VERSION: &str = "2";

const TICKET_PREFIX: &str = "rockpool-invite:";
const TICKET_CHARS: usize = 43;

/// An invite in the format of any release.
pub(crate) enum AnyInvite {
    Link(Invite),
    /// The first release's format: only the cluster's ticket, for a pool without a ledger.
    Ticket([u8; 32]),
}

impl AnyInvite {
    pub(crate) fn parse(text: &str) -> Result<AnyInvite, ApiError> {
        let decode = |code: &str| <[u8; 32]>::try_from(URL_SAFE_NO_PAD.decode(code).ok()?).ok();
        // A ticket has no checksum, so among other words it needs its prefix.
        let find_ticket = || {
            let pasted = Pasted::new(text);
            let mut readings = pasted.after(TICKET_PREFIX).flat_map(|at| pasted.base64url(at, TICKET_CHARS));
            let prefixed = readings.find(|(_, end)| pasted.is_word_boundary(*end));
            prefixed.map_or_else(|| decode(trim(text)), |(code, _)| decode(&code))
        };
        Invite::parse(text).map(AnyInvite::Link).or_else(|error| find_ticket().map(AnyInvite::Ticket).ok_or(error))
    }

    /// Returns whether an argument looks like an invite rather than a file name.
    pub(crate) fn looks_like_invite(text: &str) -> bool {
        text.contains("://") || text.starts_with(TICKET_PREFIX) || AnyInvite::parse(text).is_ok()
    }
}

/// Runs before every command: rejects a home from a later release, and migrates one from an earlier release.
pub(crate) fn check_and_migrate_home(home: &HomeFolder) -> Result<(), ApiError> {
    if is_current_format(home)? || !home.store_path().is_file() {
        return Ok(());
    }
    // The store cannot be read while an older release has a pool open. A later command will migrate it.
    let Ok(lock) = home.lock_daemon() else { return Ok(()) };
    match store::read_store_summary(&home.store_path()) {
        Ok(summary) => record_ledgerless_pools(home, &summary, &lock),
        Err(error @ StoreError::OtherFormat) => Err(ApiError::new(ErrorCode::Disk, error.to_string())),
        // Ignore a damaged store here: opening a pool reports it, and other commands do not need the store.
        Err(error) => {
            tracing::debug!(%error, "the store's pools are not recorded");
            Ok(())
        }
    }
}

/// Records which of the store's pools have no ledger. Call it before the store is opened, because opening migrates the
/// store.
pub(crate) fn record_ledgerless_pools(
    home: &HomeFolder,
    summary: &store::Summary,
    _lock: &DaemonLock,
) -> Result<(), ApiError> {
    let is_first_time = !is_current_format(home)?;
    let mut old = summary.format_1_pools.clone().unwrap_or_default();
    if is_first_time && summary.format_1_pools.is_some() && !home.has_account_key_file()? {
        home.mark_format_1_account()?;
        // Include pools that were joined but never opened.
        let listed = home.known_pools().unwrap_or_default().into_iter();
        old.extend(listed.filter_map(|known| PoolId::try_from(&hex::decode(known.pool_id).ok()?[..]).ok()));
    }
    let later = summary.members.keys().filter(|pool| is_first_time && !has_ledger(**pool));
    let pools = old.iter().chain(later).map(|pool| {
        let members = summary.members.get(pool).map_or(&[][..], Vec::as_slice);
        (*pool, UnsignedPool::of(members, old.contains(pool)))
    });
    home.add_unsigned_pools(pools)?;
    if is_first_time && let Err(error) = home.replace_file(FORMAT_FILE, format!("{HOME_FORMAT_VERSION}\n").as_bytes()) {
        // Failing to write the `format` file is harmless: the next command repeats the migration.
        tracing::debug!(%error, "the home's format is not recorded");
    }
    Ok(())
}

/// Returns whether the home has been migrated to the current format. Fails on a later format.
pub(crate) fn is_current_format(home: &HomeFolder) -> Result<bool, ApiError> {
    let path = home.root().join(FORMAT_FILE);
    match private_file::read(&path) {
        Ok(format) if format.trim_ascii() == HOME_FORMAT_VERSION.as_bytes() => Ok(true),
        Ok(format)
            if !std::str::from_utf8(&format).is_ok_and(|text| text.trim().parse::<u32>().is_ok_and(|it| it > 2)) =>
        {
            Err(ApiError::new(
                ErrorCode::Disk,
                format!("{} is damaged. Move it away: it is written again", path.display()),
            ))
        }
        Ok(_) => {
            let text = format!("{} was written by a later version of rockpool: use that one", home.root().display());
            Err(ApiError::new(ErrorCode::Disk, text))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(ApiError::new(ErrorCode::Disk, format!("cannot read {}: {error}", path.display()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::home::KnownPool;
    use crate::store::{OLD_POOL, write_store};

    fn known_pool(pool: PoolId) -> KnownPool {
        KnownPool { pool_id: pool.to_string(), name: "reef".into(), role: "member".into(), members: 2 }
    }

    #[test]
    fn pools_listed_after_migration_are_not_format_1() {
        let folder = tempfile::tempdir().unwrap();
        let home = HomeFolder::open(Some(&folder.path().join("home"))).unwrap();
        let (never_opened, made_up) = (PoolId([1; 16]), PoolId([2; 16]));
        write_store(&home.store_path(), b"1");
        home.save_known_pools(&[known_pool(never_opened)]).unwrap();
        check_and_migrate_home(&home).unwrap();
        home.save_known_pools(&[known_pool(made_up)]).unwrap();
        check_and_migrate_home(&home).unwrap();
        record_ledgerless_pools(
            &home,
            &store::read_store_summary(&home.store_path()).unwrap(),
            &home.lock_daemon().unwrap(),
        )
        .unwrap();
        let is_old = |pool| home.unsigned_pool(pool).unwrap().is_some_and(|known| known.is_format_1);
        assert_eq!([OLD_POOL, never_opened, made_up].map(is_old), [true, true, false]);
        assert!(has_ledger(OLD_POOL) && !home.has_ledger(OLD_POOL).unwrap(), "its id only looks like a ledger's");
    }

    #[test]
    fn a_home_of_a_later_release_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let home = HomeFolder::open(Some(&folder.path().join("home"))).unwrap();
        home.replace_file(FORMAT_FILE, b"3\n").unwrap();
        assert!(check_and_migrate_home(&home).unwrap_err().message.contains("later version"));
        assert_eq!(std::fs::read_dir(home.root()).unwrap().count(), 1);
    }
}
