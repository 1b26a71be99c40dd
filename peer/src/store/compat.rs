//! Store format compatibility: read-only format detection, and migration from format 1.
//!
//! | format | written by |
//! |---|---|
//! | 1 | the first release |
//! | 2 | later releases, for a new store |
//! | 3 | the migration from 1: like 2, with entries that only the core's `compat` reads. Releases that can't read them refuse it |
//!
//! Format-1 entries are signed, so they stay unchanged. The migration only changes download records and the `facts`
//! table, in one transaction: a crash or a full disk leaves format 1, and the cost doesn't depend on the number of
//! messages.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use prost::Message as _;
use redb::{ReadTransaction, ReadableDatabase, ReadableTable, TableError, WriteTransaction};
use rockpool_peer_core::{Manifest, Root, Table as CoreTable};
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1 as meta;

use super::{
    DOWNLOADS_TABLE, DownloadRecord, FORMAT_KEY, FORMAT_VERSION, MEMBERS_TABLE, METADATA_TABLE, Result, StoreError,
};
use super::{check, core_table, decode};

pub(super) const FORMAT_1: &[u8] = b"1";
pub(super) const MIGRATED_FORMAT: &[u8] = b"3";
/// The key in the `facts` table whose value is the concatenated ids of the pools that the store had when it was
/// migrated from format 1.
pub(super) const MIGRATED_POOLS_KEY: &[u8] = b"format 1 pools";

/// The pools and members found in an existing store.
#[derive(Debug, Default)]
pub(crate) struct Summary {
    /// The pools that the store had in format 1; `None` if it never had that format.
    pub(crate) format_1_pools: Option<BTreeSet<PoolId>>,
    /// The members of each pool, as last seen.
    pub(crate) members: BTreeMap<PoolId, Vec<meta::Member>>,
}

/// Reads a store's summary. Refuses a later format.
pub(crate) fn read_store_summary(path: &Path) -> Result<Summary> {
    let summary = with_read_only_store(path, |transaction| {
        let is_format_1 = is_format_1(transaction)?;
        let (members, mut summary) = (transaction.open_table(MEMBERS_TABLE)?, Summary::default());
        for row in members.iter()? {
            let (key, member) = row?;
            if let Some(pool) = key.value().first_chunk() {
                summary.members.entry(PoolId(*pool)).or_default().push(decode(member.value(), "member")?);
            }
        }
        summary.format_1_pools = match is_format_1 {
            true => Some(stored_pool_ids(&members, &transaction.open_table(core_table(CoreTable::Entries))?)?),
            false => {
                let facts = transaction.open_table(METADATA_TABLE)?;
                let list = facts.get(MIGRATED_POOLS_KEY)?;
                list.map(|list| list.value().as_chunks().0.iter().copied().map(PoolId).collect())
            }
        };
        Ok(summary)
    });
    Ok(summary?.unwrap_or_default())
}

/// Encodes the store's pool ids as the value for [`MIGRATED_POOLS_KEY`].
pub(super) fn encode_pool_ids(transaction: &WriteTransaction) -> Result<Vec<u8>> {
    let pools = stored_pool_ids(
        &transaction.open_table(MEMBERS_TABLE)?,
        &transaction.open_table(core_table(CoreTable::Entries))?,
    )?;
    Ok(pools.into_iter().flat_map(|pool| pool.0).collect())
}

/// Returns the pools that have members or entries, using one seek per pool.
pub(super) fn stored_pool_ids<T: ReadableTable<&'static [u8], &'static [u8]>>(
    members: &T,
    entries: &T,
) -> Result<BTreeSet<PoolId>> {
    let mut pools = BTreeSet::new();
    for table in [members, entries] {
        let mut from = Some(0u128);
        while let Some(start) = from.map(u128::to_be_bytes)
            && let Some(row) = table.range(start.as_slice()..)?.next()
            && let Some(pool) = row?.0.value().first_chunk().copied()
        {
            pools.insert(PoolId(pool));
            from = u128::from_be_bytes(pool).checked_add(1);
        }
    }
    Ok(pools)
}

/// Refuses a damaged store, or one of a later format, before it is opened for writing.
pub(super) fn check_format(path: &Path) -> Result<()> {
    with_read_only_store(path, is_format_1).map(drop)
}

fn is_format_1(transaction: &ReadTransaction) -> Result<bool> {
    match transaction.open_table(METADATA_TABLE)?.get(FORMAT_KEY)?.as_ref().map(|format| format.value()) {
        Some(FORMAT_1) => Ok(true),
        Some(FORMAT_VERSION | MIGRATED_FORMAT) | None => Ok(false),
        Some(_) => Err(StoreError::OtherFormat),
    }
}

/// Reads a store without changing its contents; `None` if nothing was ever written to it.
fn with_read_only_store<T>(path: &Path, look: impl FnOnce(&ReadTransaction) -> Result<T>) -> Result<Option<T>> {
    let Some(database) = check::open_unchanged(path)? else { return Ok(None) };
    let transaction = database.begin_read()?;
    if matches!(transaction.open_table(METADATA_TABLE), Err(TableError::TableDoesNotExist(_))) {
        return Ok(None);
    }
    look(&transaction).map(Some)
}

/// Fills in the download record fields that format 1 lacked.
pub(super) fn migrate_downloads(transaction: &WriteTransaction) -> Result<()> {
    let mut downloads = transaction.open_table(DOWNLOADS_TABLE)?;
    let now_ms = UNIX_EPOCH.elapsed().map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX));
    let keys = downloads.iter()?.map(|row| Ok(row?.0.value().to_vec())).collect::<Result<Vec<_>>>()?;
    for key in keys {
        let record = downloads.get(key.as_slice())?.map(|record| DownloadRecord::decode(record.value()));
        // Skip a damaged download record. It is reported when its pool is opened, and must not keep the other pools
        // from opening.
        let Some(Ok(mut record)) = record else { continue };
        // Downloads in store format 1 kept the leading dots of file names and the execute bits, and a download must
        // resume with its original options.
        (record.hidden, record.executable) = (true, true);
        record.began_ms = now_ms;
        let encoded = Bytes::copy_from_slice(&record.manifest);
        if let Ok(manifest) = Manifest::decode(Root::of(&encoded), encoded) {
            record.size_bytes = manifest.size_bytes();
            record.name = manifest.items().first().map(|item| item.path[0].shown()).unwrap_or_default();
        }
        downloads.insert(key.as_slice(), record.encode_to_vec().as_slice())?;
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::store::Store;
    use redb::Database;
    use rockpool_peer_core::{Item, ItemKind};

    pub(crate) const OLD_POOL: PoolId = PoolId([0x88; 16]);

    fn manifest() -> Manifest {
        let kind = ItemKind::File { size_bytes: 5, root: Root::of(b"hello"), zero_bytes: 0, mode: 0o644 };
        Manifest::new(vec![Item { path: vec![".profile".into()], kind }]).unwrap()
    }

    /// Writes a store with format 1's tables, one entry and one download.
    pub(crate) fn write_store(path: &Path, format: &[u8]) {
        let database = Database::create(path).unwrap();
        let transaction = database.begin_write().unwrap();
        let download = DownloadRecord { manifest: manifest().encoded().to_vec(), ..DownloadRecord::default() };
        for (table, key, value) in [
            (METADATA_TABLE, FORMAT_KEY.to_vec(), format.to_vec()),
            (core_table(CoreTable::Entries), [OLD_POOL.0, [1; 16]].concat(), b"signed".to_vec()),
            (DOWNLOADS_TABLE, [&OLD_POOL.0[..], &manifest().root().0].concat(), download.encode_to_vec()),
        ] {
            transaction.open_table(table).unwrap().insert(key.as_slice(), value.as_slice()).unwrap();
        }
        transaction.open_table(MEMBERS_TABLE).unwrap();
        transaction.commit().unwrap();
    }

    #[test]
    fn a_migrated_download_keeps_its_format_1_options() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("store.redb");
        write_store(&path, FORMAT_1);
        for _ in 0..2 {
            let download = Store::open(&path).unwrap().download(OLD_POOL, manifest().root()).unwrap().unwrap();
            assert!(download.hidden && download.executable);
            assert_eq!((download.name.as_str(), download.size_bytes), (".profile", 5));
        }
    }

    #[test]
    fn only_pools_from_before_the_migration_count_as_format_1() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("store.redb");
        write_store(&path, FORMAT_1);
        assert_eq!(read_store_summary(&path).unwrap().format_1_pools, Some([OLD_POOL].into()));
        let member = (rockpool_proto::AccountId([1; 16]), &meta::Member::default());
        Store::open(&path).unwrap().put_members(PoolId([2; 16]), [member]).unwrap();
        assert_eq!(read_store_summary(&path).unwrap().format_1_pools, Some([OLD_POOL].into()));
    }

    #[test]
    fn a_later_format_is_refused_and_not_a_byte_changes() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("store.redb");
        write_store(&path, b"4");
        let before = std::fs::read(&path).unwrap();
        assert!(matches!(Store::open(&path), Err(StoreError::OtherFormat)));
        assert!(matches!(read_store_summary(&path), Err(StoreError::OtherFormat)));
        assert!(std::fs::read(&path).unwrap() == before);
    }
}
