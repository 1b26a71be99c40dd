//! Converts between the download manager's record and the stored [`DownloadRecord`].

use std::borrow::Borrow;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::message;
use rockpool_peer_core::downloads::{
    Destination, DownloadRecord as ManagedRecord, Options, Placement, RecordState, Replace,
};
use rockpool_peer_core::{DownloadJournal, EntryId, Manifest, Root};
use rockpool_proto::DeviceId;

use super::record::{DownloadRecord, DownloadState, SourceRecord};

/// The values of [`DownloadRecord::replace`], by their stored numbers.
const REPLACE_VALUES: [Replace; 3] = [Replace::UnfinishedVersions, Replace::Versions, Replace::SameName];

/// The decoded form of [`Placement::locations`], which records where a finished download's files are.
#[derive(Clone, PartialEq, prost::Message)]
struct Locations {
    #[prost(message, repeated, tag = "1")]
    sources: Vec<SourceRecord>,
}

pub(crate) fn encode_locations(sources: impl Iterator<Item = impl Borrow<SourceRecord>> + Clone) -> Bytes {
    let mut encoded =
        Vec::with_capacity(sources.clone().map(|it| message::encoded_len::<SourceRecord>(1, it.borrow())).sum());
    sources.for_each(|it| message::encode::<SourceRecord>(1, it.borrow(), &mut encoded));
    encoded.into()
}

/// Returns a finished download's files in manifest order.
pub(crate) fn decode_locations(placement: &Placement) -> Vec<SourceRecord> {
    Locations::decode(&placement.locations[..]).expect("only `encode_locations` produces locations").sources
}

impl DownloadRecord {
    /// Converts the record of the download `root`. A damaged manifest or journal counts as absent.
    pub(super) fn into_managed(self, root: Root) -> ManagedRecord {
        let state = match self.state() {
            DownloadState::Open => RecordState::Open,
            DownloadState::Finished => RecordState::Finished,
            DownloadState::Stopped => RecordState::Stopped,
            DownloadState::Gone => RecordState::Gone,
        };
        let destination = Destination { folder: self.to_path(), hidden: self.hidden, executable: self.executable };
        let placement = Placement {
            subfolder: self.destination().folder,
            created_folders: self.folders_made,
            preexisting: self.looked.then_some(self.found),
            locations: encode_locations(self.sources.iter()),
        };
        let device = DeviceId::try_from(self.offer_device.as_slice()).ok();
        ManagedRecord {
            offer: device.map(|device| EntryId { device, counter: self.offer_counter }),
            name: self.name,
            size_bytes: self.size_bytes,
            began_ms: self.began_ms,
            whispered: self.whispered,
            destination,
            state,
            failure: Some(self.failure).filter(|failure| !failure.is_empty()),
            bytes_per_second: self.bytes_per_second,
            manifest: Manifest::decode(root, self.manifest.into()).ok().map(Arc::new),
            journal: DownloadJournal::decode(self.journal.into()).ok().filter(|it| it.manifest_root == root),
            placement,
            options: Options::new(self.only, REPLACE_VALUES.get(self.replace as usize).copied().unwrap_or_default()),
        }
    }

    pub(crate) fn from_managed(record: ManagedRecord) -> DownloadRecord {
        let state = match record.state {
            RecordState::Open => DownloadState::Open,
            RecordState::Finished => DownloadState::Finished,
            RecordState::Stopped => DownloadState::Stopped,
            RecordState::Gone => DownloadState::Gone,
        };
        let sources = decode_locations(&record.placement);
        let Placement { subfolder, created_folders, preexisting, .. } = record.placement;
        DownloadRecord {
            offer_device: record.offer.map(|offer| offer.device.as_bytes().to_vec()).unwrap_or_default(),
            offer_counter: record.offer.map_or(0, |offer| offer.counter),
            whispered: record.whispered,
            to: record.destination.folder.into_os_string().into_encoded_bytes(),
            manifest: record.manifest.map(|manifest| manifest.encoded().to_vec()).unwrap_or_default(),
            journal: record.journal.map(|journal| journal.encode()).unwrap_or_default(),
            state: state.into(),
            sources,
            folders_made: created_folders,
            folder: subfolder.unwrap_or_default().into_encoded_bytes(),
            hidden: record.destination.hidden,
            executable: record.destination.executable,
            name: record.name,
            size_bytes: record.size_bytes,
            began_ms: record.began_ms,
            bytes_per_second: record.bytes_per_second,
            failure: record.failure.unwrap_or_default(),
            looked: preexisting.is_some(),
            found: preexisting.unwrap_or_default(),
            replace: REPLACE_VALUES.iter().position(|it| *it == record.options.replace).unwrap_or_default() as u32,
            only: record.options.only,
        }
    }
}

#[cfg(test)]
mod tests {
    use rockpool_peer_core::{Item, ItemKind};

    use super::*;

    #[test]
    fn stored_records_survive_conversion_unchanged() {
        let manifest = Manifest::new(vec![Item { path: vec!["a".into()], kind: ItemKind::Folder { mode: 0o755 } }]);
        let (manifest, states) = (manifest.unwrap(), 0..=DownloadState::Gone as i32);
        let full = states.map(|state| DownloadRecord {
            offer_device: vec![7; 16],
            offer_counter: 2,
            whispered: true,
            to: b"/caf\xe9".to_vec(),
            manifest: manifest.encoded().to_vec(),
            journal: DownloadJournal::new(manifest.root()).encode(),
            state,
            sources: vec![SourceRecord { path: b"/caf\xe9/a".to_vec(), seen: None }],
            folders_made: vec![0],
            folder: b"2 items".to_vec(),
            hidden: true,
            executable: false,
            name: "a".into(),
            size_bytes: 3,
            began_ms: 4,
            bytes_per_second: 5,
            failure: "the disk is full".into(),
            looked: true,
            found: vec![1, 6],
            only: vec!["*.jpg".into()],
            replace: 2,
        });
        for stored in full.chain([DownloadRecord::default()]) {
            let (folder, pool) = (tempfile::tempdir().unwrap(), rockpool_proto::PoolId([1; 16]));
            let store = crate::store::Store::open(&folder.path().join("store.redb")).unwrap();
            store.put_managed_download(pool, manifest.root(), stored.clone().into_managed(manifest.root())).unwrap();
            assert_eq!(store.download(pool, manifest.root()).unwrap(), Some(stored));
        }
    }
}
