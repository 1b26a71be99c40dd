//! Brings a pool's tables up to date with ledger commits that a device has returned after a restore.
//!
//! Only what those commits changed is applied, so a member whom the cluster alone removed earlier stays out.

use rockpool_proto::limits::GUEST_STAY_SECONDS;
use rockpool_proto::{AccountId, Epoch, PoolId};
use rockpool_trust::{Action, Commit, Ledger, LedgerChange, Person};
use rockpool_types::Value;

use super::model::{DeviceKind, History, PoolSettings};
use super::restrictions::Subject;
use super::returned_accounts::{self, Effects};
use super::{accounts, invites, ledgers, membership, pools, restore, stored_messages, validate};
use crate::database::{DbError, Tx, count, time, uuid};

/// Commits that were verified and appended to a ledger.
pub(crate) struct Appended<'a> {
    pub(crate) before: &'a Ledger,
    pub(crate) after: &'a Ledger,
    pub(crate) commits: &'a [Commit],
    pub(crate) changes: &'a [(Epoch, LedgerChange)],
}

fn to_us(ms: u64) -> i64 {
    i64::try_from(ms.saturating_mul(1_000)).unwrap_or(i64::MAX)
}

pub(crate) fn pool_exists(tx: &mut Tx<'_>, pool: PoolId) -> Result<bool, DbError> {
    Ok(tx.query_opt("SELECT name FROM meta.pools WHERE pool_id = $1", &[uuid(&pool.0)])?.is_some())
}

/// Stores commits that continue the cluster's ledger, and applies them to the tables.
pub(crate) fn apply(
    tx: &mut Tx<'_>,
    pool: PoolId,
    appended: &Appended<'_>,
    effects: &mut Effects,
) -> Result<(), DbError> {
    let Appended { before, after, commits, changes } = *appended;
    let Some(first) = commits.first() else { return Ok(()) };
    let is_new = |account: &AccountId, person: &Person| {
        before
            .people()
            .get(account)
            .is_none_or(|old| old.joined != person.joined || old.login_name != person.login_name)
    };
    let joined: Vec<_> = after.people().iter().filter(|(account, person)| is_new(account, person)).collect();
    for (account, person) in &joined {
        let guest_until_us = to_us(person.joined.ms.saturating_add(GUEST_STAY_SECONDS * 1_000));
        returned_accounts::ensure_account(tx, **account, person.login_name.as_deref(), guest_until_us)?;
    }
    if first.epoch() == Epoch(1) {
        create_pool(tx, pool, after, first)?;
    }
    for commit in commits {
        store_commit(tx, pool, commit)?;
    }
    changes.iter().try_for_each(|(epoch, change)| stored_messages::follow_ledger(tx, pool, *epoch, *change))?;
    for (account, person) in &joined {
        admit(tx, pool, **account, person)?;
    }
    for (account, person) in after.people() {
        if is_new(account, person) || before.people().get(account).is_some_and(|old| old.role != person.role) {
            membership::set_role(tx, pool, *account, person.role.into())?;
        }
    }
    if before.rules() != after.rules() {
        let history = if after.rules().shares_history { History::All } else { History::SinceJoining };
        let to =
            PoolSettings { invites_from: after.rules().invites_from.into(), history, ..pools::settings(tx, pool)? };
        pools::change_settings(tx, pool, to)?;
        invites::revoke_unauthorized(tx, pool)?;
    }
    super::mailbox::prune(tx, pool, after)?;
    accounts::touch_pool(tx, pool)?;
    effects.changed_pools.push(pool);
    revoke_devices(tx, commits, effects)?;

    // Removals come last, because removing the last member deletes the pool.
    for (account, _) in membership::roles(tx, pool)? {
        let left_at_us = match after.people().get(&account) {
            Some(person @ Person { left: Some(left), .. }) if left.epoch >= first.epoch() => {
                discard_late_mail(tx, pool, person, left.ms)?;
                Some(to_us(left.ms))
            }
            // A first commit lists all members, and replaces what the tables said while the pool had no ledger.
            None if first.epoch() == Epoch(1) => None,
            // A returned commit may have admitted an account that was deleted since.
            _ if accounts::is_closed(tx, account)? => None,
            _ => continue,
        };
        effects.left.extend(membership::end(tx, pool, account, left_at_us)?);
    }
    Ok(())
}

/// Applies the removals and revocations of a branch that conflicts with the cluster's ledger. The cluster once ordered
/// them, and devices follow the cluster in both, so nobody gets back in through a fork.
pub(crate) fn apply_lost_branch(
    tx: &mut Tx<'_>,
    pool: PoolId,
    branch: &Appended<'_>,
    effects: &mut Effects,
) -> Result<(), DbError> {
    revoke_devices(tx, branch.commits, effects)?;
    for (account, person) in branch.after.people() {
        let Some(left) = person.left.filter(|left| left.epoch > branch.before.epoch()) else { continue };
        // Somebody who has been invited again since stays, however often the branch is returned.
        let sql = "SELECT role FROM meta.members WHERE pool_id = $1 AND account_id = $2 AND joined_at <= $3";
        if tx.query_opt(sql, &[uuid(&pool.0), uuid(&account.0), time(to_us(branch.after.at_ms() + 1))])?.is_some() {
            discard_late_mail(tx, pool, person, left.ms)?;
            effects.left.extend(membership::end(tx, pool, *account, Some(to_us(left.ms)))?);
            effects.changed_pools.push(pool);
        }
    }
    Ok(())
}

fn discard_late_mail(tx: &mut Tx<'_>, pool: PoolId, person: &Person, left_ms: u64) -> Result<(), DbError> {
    person
        .devices
        .iter()
        .try_for_each(|key| super::restore::discard_late(tx, Some(pool), key.device_id(), to_us(left_ms)))
}

/// Creates the row of a pool that is newer than the backup, and makes the pool wait for its other devices.
fn create_pool(tx: &mut Tx<'_>, pool: PoolId, ledger: &Ledger, first: &Commit) -> Result<(), DbError> {
    let name = validate::display_name("pool's name", ledger.name()).unwrap_or_else(|_| hex::encode(&pool.0[..6]));
    // The change number starts above all that devices have seen, like those that the restore has advanced.
    let change_number = count(tx.now_us().unsigned_abs() / 1_000);
    tx.execute(
        "INSERT INTO meta.pools (pool_id, name, created_by, created_at, change_number) VALUES ($1, $2, $3, $4, $5) \
         ON CONFLICT (pool_id) DO UPDATE SET name = excluded.name",
        &[uuid(&pool.0), Value::text(name), uuid(&first.account().0), time(to_us(first.at_ms())), change_number],
    )?;
    restore::suspend_if_listed(tx, Subject::Pool(pool), |name| ledger.has_had_name(name))?;
    restore::begin_wait(tx, pool)
}

/// Stores a commit, with its author's device and its effect on the invites.
fn store_commit(tx: &mut Tx<'_>, pool: PoolId, commit: &Commit) -> Result<(), DbError> {
    // The `GroupInfo` of a returned key rotation is lost. The next device to join starts a new MLS group instead.
    ledgers::append(tx, pool, commit, &[])?;
    let (account, key) = (commit.account(), commit.device().as_bytes());
    returned_accounts::ensure_device(tx, account, key, DeviceKind::Unspecified, to_us(commit.at_ms()))?;
    match commit.act() {
        Action::EndInvite(id) if invites::made_by(tx, pool, &id.0)?.is_some() => invites::end(tx, &id.0),
        Action::Join { invite, .. } if pools::role_of(tx, pool, account)?.is_none() => {
            let sql = "UPDATE meta.invites SET uses_left = uses_left - 1 \
                       WHERE invite_id = $1 AND pool_id = $2 AND uses_left > 0";
            tx.execute(sql, &[uuid(&invite.0), uuid(&pool.0)]).map(drop)
        }
        Action::Upgrade(_) => invites::open(tx, pool)?.iter().try_for_each(|invite| invites::end(tx, &invite.id)),
        _ => Ok(()),
    }
}

/// Adds a member with the times that the ledger has.
fn admit(tx: &mut Tx<'_>, pool: PoolId, account: AccountId, person: &Person) -> Result<(), DbError> {
    let [pool_key, account_key] = [uuid(&pool.0), uuid(&account.0)];
    if pools::role_of(tx, pool, account)?.is_none() {
        let sql = "DELETE FROM meta.former_members WHERE pool_id = $1 AND account_id = $2";
        tx.execute(sql, &[pool_key.clone(), account_key.clone()])?;
        let since_change = accounts::touch_pool(tx, pool)?;
        membership::insert(tx, pool, account, person.role.into(), since_change)?;
    }
    let reads_from = if person.reads_from.ms == 0 { Value::Null } else { time(to_us(person.reads_from.ms)) };
    let sql = "UPDATE meta.members SET joined_at = $3, reads_from = $4 WHERE pool_id = $1 AND account_id = $2";
    tx.execute(sql, &[pool_key, account_key, time(to_us(person.joined.ms)), reads_from]).map(drop)
}

fn revoke_devices(tx: &mut Tx<'_>, commits: &[Commit], effects: &mut Effects) -> Result<(), DbError> {
    for commit in commits {
        if let Action::Revoke(device) = commit.act() {
            returned_accounts::revoke_own_device(tx, commit.account(), (*device, to_us(commit.at_ms())), effects)?;
        }
    }
    Ok(())
}
