//! The device's durable storage: one redb file in the home folder.
//!
//! | table | key | value |
//! |---|---|---|
//! | `entries`, `bodies`, `forks` | pool, the core's key | the core's [`Record`]s, opaque here: the message log |
//! | `members` | pool, account | an encoded `Member`, so that old entries verify while the cluster is unreachable |
//! | `offers` | pool, counter of our own entry | [`OfferRecord`]: the file locations of this device's offer |
//! | `downloads` | pool, manifest root | [`DownloadRecord`]: destination and progress |
//! | `displaced` | pool, sequence number, manifest root | a finished [`DownloadRecord`] that one of another folder has replaced |
//! | `parts` | the key and table of one of those three, number | the rest of a large record |
//! | `leftovers` | pool, sender, path | [`RootRecord`]: a downloaded file that later versions lack |
//! | `roots` | path | [`RootRecord`]: a file's cached hash and metadata |
//! | `facts` | name | single values, such as the format version and each pool's name |
//!
//! redb commits with one fsync, and the file's checksums are verified before it is opened (`check`). The core's records go
//! through [`Writer`], a thread that group-commits everything queued, so that a burst of messages costs one fsync. The
//! core reads them through a [`PoolView`].

mod check;
mod compat;
mod download_codec;
mod error;
mod large_records;
mod leftovers;
mod overlay;
mod pools;
mod record;
mod revoked;
mod scrub;
mod view;
mod writer;

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use prost::Message as _;
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};
use rockpool_peer_core::downloads::DownloadRecord as ManagedRecord;
use rockpool_peer_core::{Record, Root, Table as CoreTable};
use rockpool_proto::meta::v1 as meta;
use rockpool_proto::{AccountId, PoolId};

use self::error::Result;
use self::large_records::{PARTS_MARK, remove_parts, with_parts};
use crate::files::{FileStamp, RootCache};
use crate::private_file;

#[doc(hidden)]
pub use crate::aliases::store::*;
pub(crate) use check::LastCheck;
#[cfg(test)]
pub(crate) use compat::tests::{OLD_POOL, write_store};
pub(crate) use compat::{Summary, read_store_summary};
pub(crate) use download_codec::{decode_locations, encode_locations};
pub use error::StoreError;
pub(crate) use leftovers::Leftovers;
pub(crate) use pools::Row;
pub use record::{DownloadRecord, DownloadState, OfferRecord, RootRecord, SourceRecord};
pub use view::PoolView;
pub use writer::{WriteOutcome, Writer};

type Table = TableDefinition<'static, &'static [u8], &'static [u8]>;
const MEMBERS_TABLE: Table = TableDefinition::new("members");
const OFFERS_TABLE: Table = TableDefinition::new("offers");
const DOWNLOADS_TABLE: Table = TableDefinition::new("downloads");
const DISPLACED_TABLE: Table = TableDefinition::new("displaced");
const PARTS_TABLE: Table = TableDefinition::new("parts");
const LEFTOVERS_TABLE: Table = TableDefinition::new("leftovers");
const ROOT_HASH_CACHE_TABLE: Table = TableDefinition::new("roots");
const METADATA_TABLE: Table = TableDefinition::new("facts");

const FORMAT_KEY: &[u8] = b"format";
const FORMAT_VERSION: &[u8] = b"2";

/// The local store. Cheap to clone; all calls block.
#[derive(Clone)]
pub struct Store {
    database: Arc<Database>,
    path: Arc<Path>,
}

impl Store {
    /// Opens or creates the store with mode 0600. Migrates an earlier format, and rejects a later one. A damaged
    /// file is refused and left unchanged.
    pub fn open(path: &Path) -> Result<Store> {
        compat::check_format(path)?;
        Store::open_checked(path)
    }

    /// Like [`Store::open`], after [`read_store_summary`] has checked the file, which takes time in proportion to its size.
    pub(crate) fn open_checked(path: &Path) -> Result<Store> {
        let file = private_file::open(path)?;
        rockpool_os::private::restrict(&file)?;
        if file.metadata()?.len() == 0 {
            rockpool_os::folder::sync_path(&path.with_file_name("."))?;
        }
        Store::initialize(check::builder().create_with_backend(redb::backends::FileBackend::new(file)?)?, path)
    }

    /// Creates the tables, and migrates an earlier format.
    fn initialize(database: Database, path: &Path) -> Result<Store> {
        let store = Store { database: Arc::new(database), path: path.into() };
        let transaction = store.database.begin_write()?;
        {
            for table in CoreTable::ALL.map(core_table).into_iter().chain([
                MEMBERS_TABLE,
                OFFERS_TABLE,
                DOWNLOADS_TABLE,
                DISPLACED_TABLE,
                LEFTOVERS_TABLE,
                PARTS_TABLE,
                ROOT_HASH_CACHE_TABLE,
            ]) {
                transaction.open_table(table)?;
            }
            let mut facts = transaction.open_table(METADATA_TABLE)?;
            let format = facts.get(FORMAT_KEY)?.map(|format| format.value().to_vec());
            match format.as_deref() {
                Some(FORMAT_VERSION | compat::MIGRATED_FORMAT) => {}
                Some(compat::FORMAT_1) => {
                    compat::migrate_downloads(&transaction)?;
                    facts.insert(compat::MIGRATED_POOLS_KEY, compat::encode_pool_ids(&transaction)?.as_slice())?;
                    facts.insert(FORMAT_KEY, compat::MIGRATED_FORMAT)?;
                }
                Some(_) => return Err(StoreError::OtherFormat),
                None => drop(facts.insert(FORMAT_KEY, FORMAT_VERSION)?),
            }
        }
        store.commit(transaction)?;
        Ok(store)
    }

    /// Commits a transaction. After a failure redb refuses all further use, and the file's cached pages are dropped:
    /// the kernel keeps those that it could not write, and the next start would take them for stored.
    fn commit(&self, transaction: WriteTransaction) -> Result<()> {
        Ok(transaction.commit().inspect_err(|_| {
            if let Ok(file) = File::open(&self.path) {
                rockpool_os::file::drop_cached_pages(&file, 0, None);
            }
        })?)
    }

    /// Writes the core's records atomically and durably.
    pub fn put_records<'a>(&self, pool: PoolId, records: impl IntoIterator<Item = &'a Record>) -> Result<()> {
        let transaction = self.database.begin_write()?;
        let mut has_erased = false;
        {
            let mut tables = CoreTable::ALL.map(|table| (table, None));
            for record in records {
                let table = tables.iter_mut().find(|(table, _)| *table == record.table);
                let (table, opened) = table.expect("every core table is listed");
                let opened = match opened {
                    Some(opened) => opened,
                    None => opened.insert(transaction.open_table(core_table(*table))?),
                };
                let key = pool_key(pool, &record.key);
                match &record.value {
                    Some(value) => drop(opened.insert(key.as_slice(), value.as_ref())?),
                    None => has_erased |= opened.remove(key.as_slice())?.is_some() && *table == CoreTable::Bodies,
                }
            }
        }
        if has_erased {
            transaction.open_table(METADATA_TABLE)?.insert(scrub::NEEDS_SCRUB_KEY, [].as_slice())?;
        }
        self.commit(transaction)
    }

    /// Returns a pool's members as last seen.
    pub fn members(&self, pool: PoolId) -> Result<Vec<meta::Member>> {
        let members = self.scan_prefix(MEMBERS_TABLE, pool.as_bytes())?;
        members.into_iter().map(|(_, bytes)| decode(&bytes, "member")).collect()
    }

    /// Stores members. Former members are retained, so that their messages stay verifiable.
    pub fn put_members<'a>(
        &self,
        pool: PoolId,
        members: impl IntoIterator<Item = (AccountId, &'a meta::Member)>,
    ) -> Result<()> {
        let members = members
            .into_iter()
            .map(|(account, member)| (pool_key(pool, account.as_bytes()), Some(member.encode_to_vec())));
        self.write_rows(MEMBERS_TABLE, members)
    }

    /// Returns this device's open offers in a pool, with the counters of their log entries.
    pub fn offers(&self, pool: PoolId) -> Result<Vec<(u64, OfferRecord)>> {
        let offers = self.scan_prefix(OFFERS_TABLE, pool.as_bytes())?;
        offers
            .into_iter()
            .map(|(key, bytes)| {
                let counter = key[PoolId::LENGTH..].try_into().map_err(|_| StoreError::Damaged("offer"))?;
                Ok((u64::from_be_bytes(counter), decode(&bytes, "offer")?))
            })
            .collect()
    }

    #[cfg(test)]
    pub(crate) fn offer(&self, pool: PoolId, counter: u64) -> Result<Option<OfferRecord>> {
        self.read_row(OFFERS_TABLE, &pool_key(pool, &counter.to_be_bytes()))?.map(|it| decode(&it, "offer")).transpose()
    }

    /// Stores the record of one of this device's offers; `None` deletes it.
    pub fn put_offer(&self, pool: PoolId, counter: u64, offer: Option<&OfferRecord>) -> Result<()> {
        self.write_rows(OFFERS_TABLE, [(pool_key(pool, &counter.to_be_bytes()), offer.map(OfferRecord::encode_to_vec))])
    }

    /// Moves the records of offers from their old counters to their new ones.
    pub(crate) fn move_offers(&self, pool: PoolId, moves: &[(u64, u64)]) -> Result<()> {
        let (offers, key) = (self.offers(pool)?, |counter: &u64| pool_key(pool, &counter.to_be_bytes()));
        let record = |old: &u64| offers.iter().find(|(counter, _)| counter == old).map(|(_, it)| it.encode_to_vec());
        let removed = moves.iter().map(|(old, _)| (key(old), None));
        self.write_rows(OFFERS_TABLE, removed.chain(moves.iter().map(|(old, new)| (key(new), record(old)))))
    }

    /// Returns all of a pool's downloads, including finished ones.
    pub fn downloads(&self, pool: PoolId) -> Result<Vec<DownloadRecord>> {
        let downloads = self.scan_prefix(DOWNLOADS_TABLE, pool.as_bytes())?;
        downloads.into_iter().map(|(_, bytes)| decode(&bytes, "download")).collect()
    }

    /// Returns all of a pool's downloads as the download manager's records.
    pub(crate) fn managed_downloads(&self, pool: PoolId) -> Result<Vec<(Root, ManagedRecord)>> {
        let downloads = self.scan_prefix(DOWNLOADS_TABLE, pool.as_bytes())?.into_iter().map(|(key, bytes)| {
            let root = Root::try_from(&key[PoolId::LENGTH..]).map_err(|_| StoreError::Damaged("download"))?;
            Ok((root, decode::<DownloadRecord>(&bytes, "download")?.into_managed(root)))
        });
        downloads.collect()
    }

    pub(crate) fn displaced_downloads(&self, pool: PoolId) -> Result<BTreeMap<(u64, Root), ManagedRecord>> {
        let downloads = self.scan_prefix(DISPLACED_TABLE, pool.as_bytes())?.into_iter().map(|(key, bytes)| {
            let (number, root) = key[PoolId::LENGTH..].split_first_chunk().ok_or(StoreError::Damaged("download"))?;
            let root = Root::try_from(root).map_err(|_| StoreError::Damaged("download"))?;
            Ok(((u64::from_be_bytes(*number), root), decode::<DownloadRecord>(&bytes, "download")?.into_managed(root)))
        });
        downloads.collect()
    }

    /// Returns up to `limit` download ids (manifest roots) in order, starting after `after`.
    pub fn download_roots(&self, pool: PoolId, after: Option<Root>, limit: usize) -> Result<Vec<Root>> {
        let table = self.database.begin_read()?.open_table(DOWNLOADS_TABLE)?;
        let from = pool_key(pool, &after.map(|root| [&root.0[..], &[0]].concat()).unwrap_or_default());
        let mut roots = Vec::new();
        for row in table.range(from.as_slice()..)?.take(limit) {
            roots.extend(row?.0.value().strip_prefix(pool.as_bytes()).and_then(|root| Root::try_from(root).ok()));
        }
        Ok(roots)
    }

    /// Returns the open and stopped downloads, with their manifest roots.
    pub fn unfinished(&self, pool: PoolId) -> Result<Vec<(Root, DownloadRecord)>> {
        let mut unfinished = Vec::new();
        for (key, bytes) in self.scan_prefix(DOWNLOADS_TABLE, pool.as_bytes())? {
            let record: DownloadRecord = decode(&bytes, "download")?;
            let root = key.get(pool.as_bytes().len()..).and_then(|root| Root::try_from(root).ok());
            if let Some(root) = root.filter(|_| matches!(record.state(), DownloadState::Open | DownloadState::Stopped))
            {
                unfinished.push((root, record));
            }
        }
        Ok(unfinished)
    }

    /// Reads the record of a download, if there is one.
    pub fn download(&self, pool: PoolId, manifest_root: Root) -> Result<Option<DownloadRecord>> {
        self.read_row(DOWNLOADS_TABLE, &pool_key(pool, &manifest_root.0))?.map(|it| decode(&it, "download")).transpose()
    }

    /// Stores a download's record; `None` deletes it.
    pub fn put_download(&self, pool: PoolId, manifest_root: Root, download: Option<&DownloadRecord>) -> Result<()> {
        self.write_rows(
            DOWNLOADS_TABLE,
            [(pool_key(pool, &manifest_root.0), download.map(DownloadRecord::encode_to_vec))],
        )
    }

    /// Caches the root hashes of files.
    pub fn put_roots<'a>(&self, roots: impl IntoIterator<Item = (&'a Path, RootRecord)>) -> Result<()> {
        let roots = roots
            .into_iter()
            .map(|(path, record)| (path.as_os_str().as_encoded_bytes().to_vec(), Some(record.encode_to_vec())));
        self.write_rows(ROOT_HASH_CACHE_TABLE, roots)
    }

    fn read_row(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let transaction = self.database.begin_read()?;
        transaction
            .open_table(table)?
            .get(key)?
            .map(|row| with_parts(&transaction, table, key, row.value()))
            .transpose()
    }

    fn scan_prefix(&self, table: Table, prefix: &[u8; 16]) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let transaction = self.database.begin_read()?;
        let mut found = Vec::new();
        for row in transaction.open_table(table)?.range(prefix.as_slice()..)? {
            let (key, value) = row?;
            if !key.value().starts_with(prefix) {
                break;
            }
            found.push((key.value().to_vec(), with_parts(&transaction, table, key.value(), value.value())?));
        }
        Ok(found)
    }

    /// Writes rows in one durable transaction; a `None` value deletes the row.
    fn write_rows(&self, table: Table, rows: impl IntoIterator<Item = (Vec<u8>, Option<Vec<u8>>)>) -> Result<()> {
        let transaction = self.database.begin_write()?;
        {
            let mut opened = transaction.open_table(table)?;
            for (key, value) in rows {
                let old = match value {
                    Some(value) => opened.insert(key.as_slice(), value.as_slice())?,
                    None => opened.remove(key.as_slice())?,
                };
                if old.is_some_and(|old| old.value().starts_with(&PARTS_MARK)) {
                    remove_parts(&transaction, table, &key, 0)?;
                }
            }
        }
        self.commit(transaction)
    }
}

impl RootCache for Store {
    fn root(&self, path: &Path, stamp: &FileStamp) -> Option<(Root, u64)> {
        let transaction = self.database.begin_read().ok()?;
        let table = transaction.open_table(ROOT_HASH_CACHE_TABLE).ok()?;
        let found = table.get(path.as_os_str().as_encoded_bytes()).ok()??;
        let record: RootRecord = decode(found.value(), "root").ok()?;
        let is_current =
            record.stamp() == *stamp && record.change_mark == crate::files::SourceFile::read_change_mark(path);
        let root = is_current.then(|| record.root()).flatten()?;
        Some((root, record.zero_bytes))
    }
}

fn core_table(table: CoreTable) -> Table {
    TableDefinition::new(table.name())
}

fn pool_key(pool: PoolId, rest: &[u8]) -> Vec<u8> {
    [pool.as_bytes(), rest].concat()
}

fn decode<M: prost::Message + Default>(bytes: &[u8], what: &'static str) -> Result<M> {
    M::decode(bytes).map_err(|_| StoreError::Damaged(what))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rockpool_peer_core::View as _;

    fn record(table: CoreTable, key: &[u8], value: Option<&'static [u8]>) -> Record {
        Record { table, key: key.to_vec(), value: value.map(bytes::Bytes::from_static) }
    }

    fn scan_all_rows(store: &Store, pool: PoolId, table: CoreTable, from: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut found = Vec::new();
        PoolView::new(store.clone(), pool, |error| panic!("{error}")).scan(table, from, &mut |key, value| {
            found.push((key.to_vec(), value.to_vec()));
            true
        });
        found
    }

    #[cfg(unix)]
    #[test]
    fn store_file_is_owner_only() {
        use std::fs::Permissions;
        use std::os::unix::fs::PermissionsExt;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("store.redb");
        let mode = || std::fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        drop(Store::open(&path).unwrap());
        assert_eq!(mode(), 0o600);
        std::fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        drop(Store::open(&path).unwrap());
        assert_eq!(mode(), 0o600);
    }

    #[test]
    fn records_are_isolated_by_pool_and_survive_reopening() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("store.redb");
        let (one, other) = (PoolId([1; 16]), PoolId([2; 16]));
        let (first, second) = (b"a".as_slice(), b"b".as_slice());
        {
            let store = Store::open(&path).unwrap();
            store.put_records(one, &[record(CoreTable::Entries, second, Some(b"2"))]).unwrap();
            store.put_records(one, &[record(CoreTable::Entries, first, Some(b"1"))]).unwrap();
            store.put_records(one, &[record(CoreTable::Bodies, first, Some(b"words"))]).unwrap();
            store.put_records(other, &[record(CoreTable::Entries, first, Some(b"other"))]).unwrap();
        }
        let store = Store::open(&path).unwrap();
        let (one_of_two, two_of_two) = ((first.to_vec(), b"1".to_vec()), (second.to_vec(), b"2".to_vec()));
        assert_eq!(scan_all_rows(&store, one, CoreTable::Entries, &[]), [one_of_two, two_of_two.clone()]);
        assert_eq!(scan_all_rows(&store, one, CoreTable::Entries, second), [two_of_two]);
        assert_eq!(scan_all_rows(&store, other, CoreTable::Entries, &[]), [(first.to_vec(), b"other".to_vec())]);
        assert!(scan_all_rows(&store, PoolId([3; 16]), CoreTable::Entries, &[]).is_empty());
        store.put_records(one, &[record(CoreTable::Bodies, first, None)]).unwrap();
        assert!(scan_all_rows(&store, one, CoreTable::Bodies, &[]).is_empty());
    }

    #[test]
    fn offer_and_download_records_can_be_stored_and_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(&folder.path().join("store.redb")).unwrap();
        let (pool, root) = (PoolId([1; 16]), Root([9; 32]));
        let offer = OfferRecord { manifest: vec![1], sources: vec![SourceRecord::default()], withdrawn: false };
        store.put_offer(pool, 7, Some(&offer)).unwrap();
        assert_eq!(store.offers(pool).unwrap(), [(7, offer)]);
        store.put_offer(pool, 7, None).unwrap();
        assert!(store.offers(pool).unwrap().is_empty());
        let download = DownloadRecord { to: b"/tmp".to_vec(), ..Default::default() };
        store.put_download(pool, root, Some(&download)).unwrap();
        assert_eq!(store.download(pool, root).unwrap(), Some(download));
        store.put_download(pool, root, None).unwrap();
        assert!(store.downloads(pool).unwrap().is_empty());
    }

    #[test]
    fn cached_root_is_valid_only_while_metadata_matches() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(&folder.path().join("store.redb")).unwrap();
        let stamp = FileStamp { size_bytes: 5, mtime_ns: -3, inode: 1, device: 2 };
        let record = RootRecord::new(&stamp, Root([3; 32])).with_zeros(5);
        store.put_roots([(Path::new("/a"), record)]).unwrap();
        assert_eq!(store.root(Path::new("/a"), &stamp), Some((Root([3; 32]), 5)));
        assert_eq!(store.root(Path::new("/a"), &FileStamp { mtime_ns: -2, ..stamp }), None);
        assert_eq!(store.root(Path::new("/b"), &stamp), None);
    }
}
