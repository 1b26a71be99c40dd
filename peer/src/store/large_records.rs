//! Writes the records that list every file of an offer, without building a [`SourceRecord`] for all files at once.

use std::borrow::Borrow;

use prost::Message as _;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint, message};
use rockpool_peer_core::downloads::DownloadRecord as ManagedRecord;
use rockpool_peer_core::{Manifest, Root};
use rockpool_proto::PoolId;

use super::error::Result;
use super::record::{DownloadRecord, OfferRecord, SourceRecord};
use super::{DISPLACED_TABLE, DOWNLOADS_TABLE, OFFERS_TABLE, Store, pool_key};

/// The field number of [`OfferRecord::sources`].
const OFFER_SOURCES_TAG: u32 = 2;
/// The field number of [`DownloadRecord::sources`].
const DOWNLOAD_SOURCES_TAG: u32 = 7;

impl Store {
    /// Stores the record of an offer that is not withdrawn.
    pub(crate) fn put_open_offer(
        &self,
        pool: PoolId,
        counter: u64,
        manifest: &Manifest,
        sources: impl Iterator<Item = SourceRecord> + Clone,
    ) -> Result<()> {
        let encoded = encode_offer(manifest.encoded(), sources);
        self.write_rows(OFFERS_TABLE, [(pool_key(pool, &counter.to_be_bytes()), Some(encoded))])
    }

    pub(crate) fn put_displaced_download(
        &self,
        pool: PoolId,
        (number, root): (u64, Root),
        record: Option<ManagedRecord>,
    ) -> Result<()> {
        let key = pool_key(pool, &[&number.to_be_bytes()[..], &root.0].concat());
        self.write_rows(DISPLACED_TABLE, [(key, record.map(encode_download))])
    }

    pub(crate) fn put_managed_download(&self, pool: PoolId, root: Root, record: ManagedRecord) -> Result<()> {
        self.write_rows(DOWNLOADS_TABLE, [(pool_key(pool, &root.0), Some(encode_download(record)))])
    }
}

fn encode_offer(manifest: &[u8], sources: impl Iterator<Item = SourceRecord> + Clone) -> Vec<u8> {
    let mut encoded = OfferRecord { manifest: manifest.to_vec(), ..OfferRecord::default() }.encode_to_vec();
    append_sources(OFFER_SOURCES_TAG, sources, &mut encoded);
    encoded
}

/// Encodes a [`DownloadRecord`]. The locations are encoded already, and only get another field number.
pub(super) fn encode_download(mut record: ManagedRecord) -> Vec<u8> {
    let mut locations = std::mem::take(&mut record.placement.locations);
    let mut encoded = DownloadRecord::from_managed(record).encode_to_vec();
    encoded.reserve_exact(locations.len());
    while !locations.is_empty() {
        let length = decode_key(&mut locations).and_then(|_| decode_varint(&mut locations));
        let length = length.expect("only `encode_locations` produces locations");
        encode_key(DOWNLOAD_SOURCES_TAG, WireType::LengthDelimited, &mut encoded);
        encode_varint(length, &mut encoded);
        encoded.extend_from_slice(&locations.split_to(length as usize));
    }
    encoded
}

/// Appends a repeated field to an encoded message, with one allocation.
pub(super) fn append_sources<S: Borrow<SourceRecord>>(
    tag: u32,
    sources: impl Iterator<Item = S> + Clone,
    encoded: &mut Vec<u8>,
) {
    let lengths = sources.clone().map(|source| message::encoded_len(tag, Borrow::<SourceRecord>::borrow(&source)));
    encoded.reserve_exact(lengths.sum());
    for source in sources {
        message::encode(tag, Borrow::<SourceRecord>::borrow(&source), encoded);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offer_is_encoded_as_its_record_is() {
        let sources = vec![SourceRecord::default(), SourceRecord { path: vec![b'a'; 300], seen: None }];
        let record = OfferRecord { manifest: vec![1, 2], sources: sources.clone(), withdrawn: false };
        assert_eq!(encode_offer(&record.manifest, sources.into_iter()), record.encode_to_vec());
    }
}
