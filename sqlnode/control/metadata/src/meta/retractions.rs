//! Deletes the stored copies of a retracted message, and keeps a tombstone so that a late copy is refused.
//!
//! A device that was rolled back gives one id to two entries, so copies and tombstones also have their entry's hash. Those
//! of earlier releases lack it. The hashes have tables of their own, which earlier nodes empty by their foreign keys.

use rockpool_proto::AccountId;
use rockpool_trust::header_hash;
use rockpool_types::Value;

use super::stored_messages::{self, MessageId, of_message};
use super::{held_retractions, mailbox};
use crate::database::{DbError, Refusal, RefusalKind, Tx, time, uuid};

pub(super) const TABLES: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS meta.saved_hashes (
        account_id uuid NOT NULL,
        pool_id uuid NOT NULL,
        device_id uuid NOT NULL,
        counter bigint NOT NULL,
        hash bytea NOT NULL,
        PRIMARY KEY (account_id, pool_id, device_id, counter),
        FOREIGN KEY (account_id, pool_id, device_id, counter) REFERENCES meta.saved ON DELETE CASCADE
    )",
    // A tombstone without rows here covers every entry with its id.
    "CREATE TABLE IF NOT EXISTS meta.retraction_hashes (
        pool_id uuid NOT NULL,
        device_id uuid NOT NULL,
        counter bigint NOT NULL,
        hash bytea NOT NULL,
        PRIMARY KEY (pool_id, device_id, counter, hash),
        FOREIGN KEY (pool_id, device_id, counter) REFERENCES meta.retractions ON DELETE CASCADE
    )",
];

pub(crate) type EntryHash = [u8; 32];

/// The entry whose copies are to be deleted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retraction {
    pub(crate) id: MessageId,
    /// `None` means every entry with this id.
    pub(crate) hash: Option<EntryHash>,
    /// Whether the id has since been given to another entry, which a copy without a hash is more likely to be of.
    pub(crate) is_replaced: bool,
}

impl Retraction {
    /// Returns whether this means a copy that has its id, and this hash.
    pub(super) fn covers(&self, copy: Option<EntryHash>) -> bool {
        self.hash.zip(copy).map_or(!self.is_replaced, |(retracted, copy)| retracted == copy)
    }
}

/// Deletes all copies, saved, deposited or in the mailbox, with their notices and read marks, and records a tombstone.
pub(super) fn apply(tx: &mut Tx<'_>, retraction: Retraction) -> Result<(), DbError> {
    delete_copies(tx, retraction)?;
    let Retraction { id, hash, .. } = retraction;
    let covered = tombstone(tx, id)?;
    let sql = "INSERT INTO meta.retractions (pool_id, device_id, counter, retracted_at) VALUES ($1, $2, $3, $4) \
               ON CONFLICT DO NOTHING";
    tx.execute(sql, &id.to_params_with([time(tx.now_us())]))?;
    match hash {
        None => tx.execute(of_message!("DELETE FROM meta.retraction_hashes WHERE"), &id.to_params_with([])).map(drop),
        Some(_) if covered.is_some_and(|hashes| hashes.is_empty()) => Ok(()),
        Some(hash) => {
            let sql = "INSERT INTO meta.retraction_hashes (pool_id, device_id, counter, hash) VALUES ($1, $2, $3, $4) \
                       ON CONFLICT DO NOTHING";
            tx.execute(sql, &id.to_params_with([Value::bytes(hash)])).map(drop)
        }
    }
}

/// Applies the retractions of all entries of one message if one of them has a tombstone, and returns whether it has.
pub(crate) fn complete(tx: &mut Tx<'_>, entries: &[Retraction]) -> Result<bool, DbError> {
    for entry in entries {
        if tombstone(tx, entry.id)?.zip(entry.hash).is_some_and(|(hashes, hash)| hashes.contains(&hash)) {
            return entries.iter().try_for_each(|it| apply(tx, *it)).map(|()| true);
        }
    }
    Ok(false)
}

pub(super) fn delete_copies(tx: &mut Tx<'_>, retraction: Retraction) -> Result<(), DbError> {
    let id = retraction.id;
    for row in tx.query(of_message!("SELECT account_id FROM meta.saved WHERE"), &id.to_params_with([]))? {
        delete_saved_copy(tx, AccountId(row.uuid(0)?), retraction)?;
    }
    if let Some(stored) = stored_messages::deposited(tx, id)?
        && retraction.covers(Some(deposit_hash(&stored)?))
    {
        tx.execute(of_message!("DELETE FROM meta.deposits WHERE"), &id.to_params_with([]))?;
    }
    mailbox::retract(tx, retraction)
}

/// Deletes one account's saved copy.
pub(crate) fn delete_saved_copy(tx: &mut Tx<'_>, account: AccountId, retraction: Retraction) -> Result<(), DbError> {
    match retraction.covers(saved_hash(tx, account, retraction.id)?) {
        true => stored_messages::delete_saved(tx, account, retraction.id),
        false => Ok(()),
    }
}

pub(super) fn saved_hash(tx: &mut Tx<'_>, account: AccountId, id: MessageId) -> Result<Option<EntryHash>, DbError> {
    let sql = of_message!("SELECT hash FROM meta.saved_hashes WHERE account_id = $4 AND");
    tx.query_opt(sql, &id.to_params_with([uuid(&account.0)]))?.map(|row| row.array(0)).transpose()
}

pub(super) fn deposit_hash(stored: &[u8]) -> Result<EntryHash, DbError> {
    Ok(header_hash(&stored_messages::decode_deposit(stored)?.header))
}

/// Returns the hashes to which an id's tombstone is limited, if it has a tombstone.
fn tombstone(tx: &mut Tx<'_>, id: MessageId) -> Result<Option<Vec<EntryHash>>, DbError> {
    let key = id.to_params_with([]);
    if tx.query_opt(of_message!("SELECT counter FROM meta.retractions WHERE"), &key)?.is_none() {
        return Ok(None);
    }
    let rows = tx.query(of_message!("SELECT hash FROM meta.retraction_hashes WHERE"), &key)?;
    rows.iter().map(|row| row.array(0)).collect::<Result<_, _>>().map(Some)
}

/// Returns whether an entry was retracted or, without its hash, may have been.
pub(super) fn is_retracted(tx: &mut Tx<'_>, id: MessageId, hash: Option<EntryHash>) -> Result<bool, DbError> {
    let is_covered = |hashes: Vec<EntryHash>| hashes.is_empty() || hash.is_none_or(|hash| hashes.contains(&hash));
    Ok(tombstone(tx, id)?.is_some_and(is_covered) || held_retractions::is_held(tx, id, hash)?)
}

pub(super) fn must_not_be_retracted(tx: &mut Tx<'_>, id: MessageId, hash: Option<EntryHash>) -> Result<(), DbError> {
    match is_retracted(tx, id, hash)? {
        true => {
            Err(Refusal::new(RefusalKind::NotFound, "This message was taken back, so no copy of it is kept.").into())
        }
        false => Ok(()),
    }
}
