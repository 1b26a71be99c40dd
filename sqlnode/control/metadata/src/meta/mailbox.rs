//! The tables of pools' mailboxes. The rules and the format of their records are in [`rockpool_trust::mailbox`].

use prost::Message as _;
use rockpool_proto::limits::MAILBOX_LIFE_MS;
use rockpool_proto::peer::v1::{EntryHeader, EntryKind};
use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_trust::Ledger;
use rockpool_trust::header_hash;
use rockpool_trust::mailbox::{MailboxError, MailboxStore, PoolMailbox};
use rockpool_types::Value;

use super::ledgers::LedgerCache;
use super::retractions::{self, EntryHash, Retraction};
use super::stored_messages::{self, MessageId};
use crate::database::{Backend, DbError, Refusal, RefusalKind, Tx, count, time, uuid};

pub(super) const TABLES: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS meta.mailbox_devices (
        pool_id uuid NOT NULL REFERENCES meta.pools (pool_id) ON DELETE CASCADE,
        device_id uuid NOT NULL,
        record bytea NOT NULL,
        PRIMARY KEY (pool_id, device_id)
    )",
    "CREATE INDEX IF NOT EXISTS mailbox_devices_by_device ON meta.mailbox_devices (device_id)",
    "CREATE TABLE IF NOT EXISTS meta.mailbox_entries (
        pool_id uuid NOT NULL REFERENCES meta.pools (pool_id) ON DELETE CASCADE,
        device_id uuid NOT NULL,
        counter bigint NOT NULL,
        record bytea NOT NULL,
        PRIMARY KEY (pool_id, device_id, counter)
    )",
];

/// One pool's rows.
pub(crate) struct MailboxRows<'a, 'tx> {
    tx: &'a mut Tx<'tx>,
    pool: PoolId,
}

impl MailboxRows<'_, '_> {
    /// Returns SQL parameters: the pool and a device as `$1` and `$2`, followed by `more`.
    fn params<const N: usize>(&self, device: DeviceId, more: [Value; N]) -> Vec<Value> {
        [uuid(&self.pool.0), uuid(&device.0)].into_iter().chain(more).collect()
    }
}

impl MailboxStore for MailboxRows<'_, '_> {
    type Error = DbError;

    fn devices(&mut self) -> Result<Vec<(DeviceId, Vec<u8>)>, DbError> {
        let sql = "SELECT device_id, record FROM meta.mailbox_devices WHERE pool_id = $1";
        let rows = self.tx.query(sql, &[uuid(&self.pool.0)])?;
        rows.iter().map(|row| Ok((DeviceId(row.uuid(0)?), row.bytes(1)?.to_vec()))).collect()
    }

    fn put_device(&mut self, device: DeviceId, record: Option<&[u8]>) -> Result<(), DbError> {
        let (sql, params) = match record {
            Some(record) => (
                "INSERT INTO meta.mailbox_devices (pool_id, device_id, record) VALUES ($1, $2, $3) \
                 ON CONFLICT (pool_id, device_id) DO UPDATE SET record = excluded.record",
                self.params(device, [Value::bytes(record)]),
            ),
            None => ("DELETE FROM meta.mailbox_devices WHERE pool_id = $1 AND device_id = $2", self.params(device, [])),
        };
        self.tx.execute(sql, &params).map(drop)
    }

    fn entries(&mut self, author: DeviceId, first: u64, last: u64) -> Result<Vec<Vec<u8>>, DbError> {
        let sql = "SELECT record FROM meta.mailbox_entries \
                   WHERE pool_id = $1 AND device_id = $2 AND counter >= $3 AND counter <= $4 ORDER BY counter";
        let params = self.params(author, [count(first), count(last)]);
        self.tx.query(sql, &params)?.iter().map(|row| Ok(row.bytes(0)?.to_vec())).collect()
    }

    fn put_entry(&mut self, author: DeviceId, counter: u64, record: &[u8]) -> Result<(), DbError> {
        let sql = "INSERT INTO meta.mailbox_entries (pool_id, device_id, counter, record) VALUES ($1, $2, $3, $4) \
                   ON CONFLICT (pool_id, device_id, counter) DO UPDATE SET record = excluded.record";
        let params = self.params(author, [count(counter), Value::bytes(record)]);
        self.tx.execute(sql, &params).map(drop)
    }

    fn delete_entries(&mut self, author: DeviceId, first: u64, last: u64) -> Result<(), DbError> {
        let sql = "DELETE FROM meta.mailbox_entries \
                   WHERE pool_id = $1 AND device_id = $2 AND counter >= $3 AND counter <= $4";
        let params = self.params(author, [count(first), count(last)]);
        self.tx.execute(sql, &params).map(drop)
    }

    fn is_retracted(&mut self, author: DeviceId, counter: u64) -> Result<bool, DbError> {
        retractions::is_retracted(self.tx, MessageId { pool: self.pool, device: author, counter }, None)
    }

    fn is_entry_retracted(&mut self, author: DeviceId, counter: u64, hash: EntryHash) -> Result<bool, DbError> {
        retractions::is_retracted(self.tx, MessageId { pool: self.pool, device: author, counter }, Some(hash))
    }

    fn delete_entry_notice(&mut self, author: DeviceId, counter: u64, hash: Option<EntryHash>) -> Result<(), DbError> {
        super::parcels::erase(self.tx, self.pool, author, &(counter..=counter))?;
        // An announcement is pinned by the ledger, so only a vote deletes it.
        let sql = "SELECT entry FROM meta.deposits \
                   WHERE pool_id = $1 AND device_id = $2 AND counter = $3 AND left_by IS NOT NULL";
        let params = self.params(author, [count(counter)]);
        let Some(row) = self.tx.query_opt(sql, &params)? else { return Ok(()) };
        let header = stored_messages::decode_deposit(row.bytes(0)?)?.header;
        let is_public = |header: EntryHeader| matches!(header.kind(), EntryKind::Text | EntryKind::FileOffer);
        if hash.is_none_or(|hash| hash == header_hash(&header)) && EntryHeader::decode(header).is_ok_and(is_public) {
            self.tx
                .execute("DELETE FROM meta.deposits WHERE pool_id = $1 AND device_id = $2 AND counter = $3", &params)?;
        }
        Ok(())
    }

    fn put_usage(&mut self, author: DeviceId, bytes: u64) -> Result<(), DbError> {
        super::mailbox_usage::set(self.tx, self.pool, author, bytes)
    }
}

/// Runs one operation on a pool's mailbox.
pub(crate) fn with_mailbox<'tx, T>(
    tx: &mut Tx<'tx>,
    pool: PoolId,
    ledger: &Ledger,
    operation: impl FnOnce(PoolMailbox<'_, MailboxRows<'_, 'tx>>) -> Result<T, MailboxError<DbError>>,
) -> Result<T, DbError> {
    let keep_ms = retention_ms(tx, pool)?;
    let now_ms = u64::try_from(tx.trusted_us() / 1_000).unwrap_or_default();
    let arrival_ms = u64::try_from(tx.now_us() / 1_000).unwrap_or_default();
    let kept = authors_in_doubt(tx, pool, ledger)?;
    let mut rows = MailboxRows { tx, pool };
    PoolMailbox::open(&mut rows, ledger, now_ms, keep_ms)
        .and_then(|mailbox| operation(mailbox.arriving_at(arrival_ms).keeping_fetched(kept)))
        .map_err(to_db_error)
}

/// Returns the devices whose revocation a restore has undone or may have. Their mail proves to readers what came in time.
fn authors_in_doubt(tx: &mut Tx<'_>, pool: PoolId, ledger: &Ledger) -> Result<Vec<DeviceId>, DbError> {
    let restore = super::restore::latest(tx)?.filter(|it| tx.now_us().abs_diff(it.at_us) / 1_000 < MAILBOX_LIFE_MS);
    let Some(restore) = restore else { return Ok(Vec::new()) };
    if super::recovery_wait::is_on(tx, pool)? {
        return Ok(ledger.people().values().flat_map(|person| &person.devices).map(|key| key.device_id()).collect());
    }
    let sql = "SELECT d.device_id FROM meta.mailbox_devices m JOIN meta.devices d ON d.device_id = m.device_id \
               WHERE m.pool_id = $1 AND d.revoked_at <= $2";
    tx.query(sql, &[uuid(&pool.0), time(restore.at_us)])?.iter().map(|row| row.uuid(0).map(DeviceId)).collect()
}

pub(super) fn retention_ms(tx: &mut Tx<'_>, pool: PoolId) -> Result<Option<u64>, DbError> {
    let sql = "SELECT keep_seconds FROM meta.pools WHERE pool_id = $1 AND keep_seconds IS NOT NULL";
    tx.query_opt(sql, &[uuid(&pool.0)])?.map(|row| Ok(row.count(0)?.saturating_mul(1_000))).transpose()
}

/// Refuses entries that would far outstay their life if the doubted clock proved wrong. Their devices keep them.
pub(crate) fn must_be_able_to_date(tx: &Tx<'_>) -> Result<(), DbError> {
    if tx.now_us().abs_diff(tx.expiry_us()) / 1_000 > MAILBOX_LIFE_MS / 2 {
        let text = "The mailbox takes no messages until this node's clock is confirmed. Tell the cluster's operator.";
        return Err(Refusal::new(RefusalKind::Unavailable, text).into());
    }
    Ok(())
}

pub(super) fn to_db_error(error: MailboxError<DbError>) -> DbError {
    match error {
        MailboxError::Invalid(why) => {
            Refusal::new(RefusalKind::Invalid, format!("The mailbox refuses the request: {why}.")).into()
        }
        MailboxError::Unreadable => DbError::Fatal("a mailbox record is missing or of an unknown format".into()),
        MailboxError::Store(error) => error,
    }
}

/// Returns whether the cluster stores anything for a pool's mailbox.
pub(crate) fn has_records(tx: &mut Tx<'_>, pool: PoolId) -> Result<bool, DbError> {
    let sql = "SELECT device_id FROM meta.mailbox_devices WHERE pool_id = $1 LIMIT 1";
    Ok(tx.query_opt(sql, &[uuid(&pool.0)])?.is_some())
}

/// Deletes what a pool's mailbox may no longer hold, after a change of its ledger or its retention.
pub(crate) fn prune(tx: &mut Tx<'_>, pool: PoolId, ledger: &Ledger) -> Result<(), DbError> {
    super::parcels::prune(tx, pool, ledger)?;
    if has_records(tx, pool)? { with_mailbox(tx, pool, ledger, |mailbox| mailbox.prune()) } else { Ok(()) }
}

/// Deletes the encrypted body of a retracted entry.
pub(super) fn retract(tx: &mut Tx<'_>, Retraction { id, hash, .. }: Retraction) -> Result<(), DbError> {
    super::parcels::erase(tx, id.pool, id.device, &(id.counter..=id.counter))?;
    let mut rows = MailboxRows { tx, pool: id.pool };
    rockpool_trust::mailbox::retract_entry(&mut rows, id.device, id.counter, hash).map_err(to_db_error)
}

/// Deletes what a device stored after its departure from one pool or from all, which a restore had undone.
pub(super) fn discard_late(
    tx: &mut Tx<'_>,
    only: Option<PoolId>,
    device: DeviceId,
    departed_us: i64,
) -> Result<(), DbError> {
    let departed_ms = departed_us.unsigned_abs() / 1_000;
    for row in tx.query("SELECT pool_id FROM meta.mailbox_devices WHERE device_id = $1", &[uuid(&device.0)])? {
        let pool = PoolId(row.uuid(0)?);
        if only.is_none_or(|only| only == pool) {
            rockpool_trust::mailbox::discard_late(&mut MailboxRows { tx, pool }, device, departed_ms)
                .map_err(to_db_error)?;
        }
    }
    Ok(())
}

/// Deletes the entries, keys and positions of a closed account's devices, in every pool.
pub(crate) fn forget_account(tx: &mut Tx<'_>, account: AccountId) -> Result<(), DbError> {
    for device in tx.query("SELECT device_id FROM meta.devices WHERE account_id = $1", &[uuid(&account.0)])? {
        let device = DeviceId(device.uuid(0)?);
        for pool in tx.query("SELECT pool_id FROM meta.mailbox_devices WHERE device_id = $1", &[uuid(&device.0)])? {
            let pool = PoolId(pool.uuid(0)?);
            super::parcels::erase(tx, pool, device, &(0..=u64::MAX))?;
            let mut rows = MailboxRows { tx, pool };
            rows.delete_entries(device, 0, u64::MAX)?;
            rows.put_device(device, None)?;
            rows.put_usage(device, 0)?;
        }
    }
    Ok(())
}

/// Prunes every mailbox, each in a transaction of its own. A failure in one does not keep the others from expiring.
pub(super) async fn sweep(database: &dyn Backend) -> Result<(), DbError> {
    let entries = "SELECT pool_id FROM meta.mailbox_devices WHERE pool_id > $1 ORDER BY pool_id LIMIT 1";
    let (ledgers, mut after, mut outcome) = (LedgerCache::default(), PoolId([0; 16]), Ok(()));
    loop {
        let next = database.transaction(|tx| {
            let mut next = |sql| tx.query_opt(sql, &[uuid(&after.0)])?.map(|row| row.uuid(0)).transpose();
            Ok(next(entries)?.into_iter().chain(next(super::parcels::NEXT_POOL)?).min())
        });
        let Some(pool) = next.await?.map(PoolId) else { return outcome };
        let pruned = database.transaction(|tx| {
            if tx.holds_deletions() {
                return Ok(());
            }
            let ledger = ledgers.of(tx, pool)?;
            prune(tx, pool, &ledger)
        });
        outcome = outcome.and(pruned.await);
        after = pool;
    }
}
