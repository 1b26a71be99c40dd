//! The records of parcels. The rules are in [`rockpool_trust::mailbox::parcels`], and the parts are outside the database.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::internal::meta::v1::{Parcel, ParcelsReply, ParcelsRequest};
use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_trust::Ledger;
use rockpool_trust::mailbox::MailboxError;
use rockpool_trust::mailbox::parcels::{self as rules, ParcelRules, Parcels};
use rockpool_types::Value;

use super::mailbox::{retention_ms, to_db_error};
use super::mailbox_usage::SumQueries;
use crate::database::{DbError, Row, Tx, count, uuid};

pub(super) const TABLES: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS meta.parcels (
        pool_id uuid NOT NULL REFERENCES meta.pools (pool_id) ON DELETE CASCADE,
        parcel_id bytea NOT NULL,
        uploader_id uuid,
        bytes bigint NOT NULL,
        record bytea NOT NULL,
        PRIMARY KEY (pool_id, parcel_id)
    )",
    "CREATE INDEX IF NOT EXISTS parcels_by_uploader ON meta.parcels (uploader_id)",
];

pub(super) const NEXT_POOL: &str = "SELECT pool_id FROM meta.parcels WHERE pool_id > $1 ORDER BY pool_id LIMIT 1";
pub(crate) const SUM_QUERIES: SumQueries = SumQueries {
    next_pools: "SELECT pool_id FROM meta.parcels WHERE pool_id > $1 ORDER BY pool_id LIMIT 1000",
    bytes_in_range: "SELECT bytes FROM meta.parcels WHERE pool_id > $1 AND pool_id <= $2",
};

/// What a change of the records means for the store of parts.
#[derive(Default)]
pub(crate) struct StoreChange {
    pub(crate) added_bytes: u64,
    /// The uploads whose parts are no longer needed.
    pub(crate) dropped: Vec<String>,
}

/// Returns the name under which a parcel's parts are stored. With the size in it, a smaller upload inherits none.
pub(crate) fn upload_name(pool: PoolId, parcel: &Parcel) -> Option<String> {
    let content = parcel.content.as_ref()?;
    Some(format!("{pool}-{}-{}-{}", hex::encode(&parcel.id), hex::encode(&content.upload_id), content.bytes))
}

fn decode(row: &Row) -> Result<Parcel, DbError> {
    Parcel::decode(row.bytes(0)?).map_err(|_| to_db_error(MailboxError::Unreadable))
}

pub(crate) fn find(tx: &mut Tx<'_>, pool: PoolId, id: &[u8]) -> Result<Option<Parcel>, DbError> {
    let sql = "SELECT record FROM meta.parcels WHERE pool_id = $1 AND parcel_id = $2";
    tx.query_opt(sql, &[uuid(&pool.0), Value::bytes(id)])?.as_ref().map(decode).transpose()
}

/// Returns the bytes that an account's devices have uploaded, in all pools.
pub(crate) fn bytes_of(tx: &mut Tx<'_>, account: AccountId) -> Result<u64, DbError> {
    let mut held = 0;
    for device in tx.query("SELECT device_id FROM meta.devices WHERE account_id = $1", &[uuid(&account.0)])? {
        for row in tx.query("SELECT bytes FROM meta.parcels WHERE uploader_id = $1", &[uuid(&device.uuid(0)?)])? {
            held += row.count(0)?;
        }
    }
    Ok(held)
}

/// Returns the rules at this moment, without room for an upload.
pub(crate) fn rules<'a>(tx: &mut Tx<'_>, pool: PoolId, ledger: &'a Ledger) -> Result<ParcelRules<'a>, DbError> {
    let [now_ms, arrival_ms] = [tx.trusted_us(), tx.now_us()].map(|us| u64::try_from(us / 1_000).unwrap_or_default());
    let (arrival_ms, keep_ms) = (arrival_ms.max(now_ms), retention_ms(tx, pool)?);
    Ok(ParcelRules { ledger, now_ms, arrival_ms, keep_ms, account_room: 0, cluster_room: 0 })
}

pub(crate) fn exchange(
    tx: &mut Tx<'_>,
    pool: PoolId,
    rules: &ParcelRules<'_>,
    caller: DeviceId,
    request: &ParcelsRequest,
) -> Result<(ParcelsReply, StoreChange), DbError> {
    let (reply, change) = update(tx, pool, |parcels| rules.exchange(parcels, caller, request))?;
    Ok((reply.map_err(|why| to_db_error(MailboxError::Invalid(why)))?, change))
}

pub(super) fn prune(tx: &mut Tx<'_>, pool: PoolId, ledger: &Ledger) -> Result<(), DbError> {
    let rules = rules(tx, pool, ledger)?;
    update(tx, pool, |parcels| rules.prune(parcels)).map(drop)
}

pub(super) fn erase(
    tx: &mut Tx<'_>,
    pool: PoolId,
    author: DeviceId,
    counters: &RangeInclusive<u64>,
) -> Result<(), DbError> {
    update(tx, pool, |parcels| rules::erase(parcels, author, counters)).map(drop)
}

/// Returns the next pool that has parcels, with the names of its uploads that should have parts.
pub(crate) fn uploads_after(tx: &mut Tx<'_>, after: PoolId) -> Result<Option<(PoolId, Vec<String>)>, DbError> {
    let Some(row) = tx.query_opt(NEXT_POOL, &[uuid(&after.0)])? else { return Ok(None) };
    let pool = PoolId(row.uuid(0)?);
    let stored = load(tx, pool)?.into_values().filter(|it| it.content.as_ref().is_some_and(|it| it.stored_parts > 0));
    Ok(Some((pool, stored.filter_map(|it| upload_name(pool, &it)).collect())))
}

/// Forgets uploads, so that their holders send them again.
pub(crate) fn discard(tx: &mut Tx<'_>, pool: PoolId, names: &BTreeSet<String>) -> Result<(), DbError> {
    let is_named = |parcel: &&mut Parcel| upload_name(pool, parcel).is_some_and(|name| names.contains(&name));
    update(tx, pool, |parcels| parcels.values_mut().filter(is_named).for_each(|it| it.content = None)).map(drop)
}

fn load(tx: &mut Tx<'_>, pool: PoolId) -> Result<Parcels, DbError> {
    let found = tx.query("SELECT record FROM meta.parcels WHERE pool_id = $1", &[uuid(&pool.0)])?;
    found.iter().map(|row| decode(row).map(|it| (it.id.clone(), it))).collect()
}

/// Applies a change to a pool's records, and writes those that differ.
fn update<T>(
    tx: &mut Tx<'_>,
    pool: PoolId,
    change: impl FnOnce(&mut Parcels) -> T,
) -> Result<(T, StoreChange), DbError> {
    let before = load(tx, pool)?;
    let mut after = before.clone();
    let (outcome, mut store) = (change(&mut after), StoreChange::default());
    let upload_in = |parcels: &Parcels, id: &Bytes| upload_name(pool, parcels.get(id)?);
    for id in before.keys() {
        let dropped = upload_in(&before, id).filter(|upload| upload_in(&after, id).as_ref() != Some(upload));
        store.dropped.extend(dropped);
        if !after.contains_key(id) {
            let sql = "DELETE FROM meta.parcels WHERE pool_id = $1 AND parcel_id = $2";
            tx.execute(sql, &[uuid(&pool.0), Value::bytes(&id[..])])?;
        }
    }
    for (id, parcel) in after.iter().filter(|(id, parcel)| before.get(*id) != Some(parcel)) {
        let content = parcel.content.clone().unwrap_or_default();
        store.added_bytes += if upload_in(&before, id) == upload_in(&after, id) { 0 } else { content.bytes };
        let uploader =
            DeviceId::try_from(&content.uploader_device_id[..]).map_or(Value::Null, |device| uuid(&device.0));
        tx.execute(
            "INSERT INTO meta.parcels (pool_id, parcel_id, uploader_id, bytes, record) VALUES ($1, $2, $3, $4, $5) \
             ON CONFLICT (pool_id, parcel_id) \
             DO UPDATE SET uploader_id = excluded.uploader_id, bytes = excluded.bytes, record = excluded.record",
            &[
                uuid(&pool.0),
                Value::bytes(&id[..]),
                uploader,
                count(content.bytes),
                Value::bytes(&parcel.encode_to_vec()[..]),
            ],
        )?;
    }
    Ok((outcome, store))
}
