//! The records that list every file of an offer.
//!
//! redb copies a value several times to write it, which for a large folder would double the memory in use. So such a row has
//! only a mark and the small fields. The manifest and the files' locations follow in the table `parts`, and are written
//! only where they have changed.

use bytes::{Buf as _, Bytes};
use prost::Message as _;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use redb::{ReadTransaction, ReadableTable as _, TableHandle as _, WriteTransaction};
use rockpool_peer_core::downloads::DownloadRecord as ManagedRecord;
use rockpool_peer_core::{Manifest, Root};
use rockpool_proto::PoolId;

use super::error::Result;
use super::record::{DownloadRecord, SourceRecord};
use super::{DISPLACED_TABLE, DOWNLOADS_TABLE, OFFERS_TABLE, PARTS_TABLE, Store, Table, pool_key};

/// The field numbers of the manifest and the sources.
const OFFER_TAGS: [u32; 2] = [1, 2];
const DOWNLOAD_TAGS: [u32; 2] = [4, 7];
/// The start of a row that has parts: field 100, set to 1.
pub(super) const PARTS_MARK: [u8; 3] = [0xa0, 0x06, 0x01];
/// About 15,000 files. Earlier releases read the records up to this size.
const INLINE_MANIFEST_BYTES_MAX: usize = 1 << 20;
/// With its key, a part fills a page of 64 KiB.
const PART_BYTES: usize = 65_000;

impl Store {
    /// Stores the record of an offer that is not withdrawn.
    pub(crate) fn put_open_offer(
        &self,
        pool: PoolId,
        counter: u64,
        manifest: &Manifest,
        sources: impl Iterator<Item = SourceRecord>,
    ) -> Result<()> {
        let (key, sources) = (pool_key(pool, &counter.to_be_bytes()), sources.map(|it| it.encode_to_vec().into()));
        self.put_large(OFFERS_TABLE, key, Vec::new(), OFFER_TAGS, manifest.encoded().clone(), sources)
    }

    pub(crate) fn put_displaced_download(
        &self,
        pool: PoolId,
        (number, root): (u64, Root),
        record: Option<ManagedRecord>,
    ) -> Result<()> {
        let key = pool_key(pool, &[&number.to_be_bytes()[..], &root.0].concat());
        match record {
            Some(record) => self.put_download_in(DISPLACED_TABLE, key, record),
            None => self.write_rows(DISPLACED_TABLE, [(key, None)]),
        }
    }

    pub(crate) fn put_managed_download(&self, pool: PoolId, root: Root, record: ManagedRecord) -> Result<()> {
        self.put_download_in(DOWNLOADS_TABLE, pool_key(pool, &root.0), record)
    }

    fn put_download_in(&self, table: Table, key: Vec<u8>, mut record: ManagedRecord) -> Result<()> {
        let manifest = record.manifest.take().map(|it| it.encoded().clone()).unwrap_or_default();
        let mut locations = std::mem::take(&mut record.placement.locations);
        // The locations are encoded already, and only get another field number.
        let sources = std::iter::from_fn(|| {
            let length = decode_key(&mut locations).and_then(|_| decode_varint(&mut locations)).ok()?;
            Some(locations.split_to(length as usize))
        });
        self.put_large(
            table,
            key,
            DownloadRecord::from_managed(record).encode_to_vec(),
            DOWNLOAD_TAGS,
            manifest,
            sources,
        )
    }

    fn put_large(
        &self,
        table: Table,
        key: Vec<u8>,
        mut row: Vec<u8>,
        [manifest_tag, source_tag]: [u32; 2],
        manifest: Bytes,
        sources: impl Iterator<Item = Bytes>,
    ) -> Result<()> {
        let is_inline = manifest.len() <= INLINE_MANIFEST_BYTES_MAX;
        let mut pieces =
            field(manifest_tag, manifest).into_iter().chain(sources.flat_map(|it| field(source_tag, it))).peekable();
        if is_inline {
            pieces.for_each(|piece| row.extend_from_slice(&piece));
            return self.write_rows(table, [(key, Some(row))]);
        }
        let (transaction, mut count) = (self.database.begin_write()?, 0);
        transaction.open_table(table)?.insert(&key[..], &[&PARTS_MARK, &row[..]].concat()[..])?;
        let mut parts = transaction.open_table(PARTS_TABLE)?;
        while pieces.peek().is_some() {
            let (part_key, mut part) = (part_key(table, &key, count), Vec::with_capacity(PART_BYTES));
            while part.len() < PART_BYTES
                && let Some(piece) = pieces.peek_mut()
            {
                let length = piece.len().min(PART_BYTES - part.len());
                part.extend_from_slice(&piece[..length]);
                piece.advance(length);
                pieces.next_if(Bytes::is_empty);
            }
            if parts.get(&part_key[..])?.is_none_or(|stored| stored.value() != part) {
                parts.insert(&part_key[..], &part[..])?;
            }
            count += 1;
        }
        drop(parts);
        remove_parts(&transaction, table, &key, count)?;
        self.commit(transaction)
    }
}

fn field(tag: u32, value: Bytes) -> [Bytes; 2] {
    let mut head = Vec::new();
    encode_key(tag, WireType::LengthDelimited, &mut head);
    encode_varint(value.len() as u64, &mut head);
    [head.into(), value]
}

fn part_key(table: Table, key: &[u8], number: u32) -> Vec<u8> {
    [key, table.name().as_bytes(), &number.to_be_bytes()].concat()
}

pub(super) fn remove_parts(transaction: &WriteTransaction, table: Table, key: &[u8], first: u32) -> Result<()> {
    let [first, end] = [first, u32::MAX].map(|number| part_key(table, key, number));
    Ok(transaction.open_table(PARTS_TABLE)?.retain_in(&first[..]..&end[..], |_, _| false)?)
}

/// Returns a row's value, followed by its parts.
pub(super) fn with_parts(transaction: &ReadTransaction, table: Table, key: &[u8], row: &[u8]) -> Result<Vec<u8>> {
    let mut whole = row.to_vec();
    if row.starts_with(&PARTS_MARK) {
        let [first, end] = [0, u32::MAX].map(|number| part_key(table, key, number));
        for part in transaction.open_table(PARTS_TABLE)?.range(&first[..]..&end[..])? {
            whole.extend_from_slice(part?.1.value());
        }
    }
    Ok(whole)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::OfferRecord;

    #[test]
    fn record_reads_back_as_it_grows_and_shrinks_and_leaves_no_parts() {
        let (folder, pool) = (tempfile::tempdir().unwrap(), PoolId([1; 16]));
        let store = Store::open(&folder.path().join("store.redb")).unwrap();
        for (bytes, count, parts) in [(9, 2, 0), (1_100_000, 1_000, 22), (1_100_000, 0, 17), (9, 2, 0)] {
            let sources = vec![SourceRecord { path: vec![b'a'; 300], seen: None }; count];
            let record = OfferRecord { manifest: vec![count as u8; bytes], sources, withdrawn: false };
            let (key, sources) = (pool_key(pool, &[0; 8]), record.sources.iter().map(|it| it.encode_to_vec().into()));
            store
                .put_large(OFFERS_TABLE, key, Vec::new(), OFFER_TAGS, record.manifest.clone().into(), sources)
                .unwrap();
            assert!(
                store.offer(pool, 0).unwrap().as_ref() == Some(&record) && store.offers(pool).unwrap() == [(0, record)]
            );
            assert_eq!(store.scan_prefix(PARTS_TABLE, &pool.0).unwrap().len(), parts);
        }
    }
}
