//! Stores download records in a tab's database.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use rockpool_peer_core::downloads::{Destination, DownloadRecord, Options, Placement, RecordState, Replace};
use rockpool_peer_core::names::sanitize_file_name;
use rockpool_peer_core::{DownloadJournal, EntryId, Manifest, Root};
use rockpool_proto::DeviceId;

use super::contents::PackContents;
use crate::records::{Records, Row, key};

const DOWNLOADS: &str = "downloads";
/// The table of manifests, separate from download records because they are large and written once.
const MANIFESTS: &str = "manifests";

/// Encodes download records as rows, and tracks which manifests are already stored.
pub(super) struct RecordRows {
    stored_manifests: BTreeSet<Root>,
    /// Each pack's contents, which are stored in its download's row.
    contents: BTreeMap<Root, PackContents>,
}

impl RecordRows {
    /// Reads a pool's download records.
    pub(super) fn load(records: &Records) -> (RecordRows, Vec<(Root, DownloadRecord)>) {
        let mut contents = BTreeMap::new();
        let downloads = records.decode_all_in_table::<StoredRecord>(DOWNLOADS).into_iter().filter_map(|mut stored| {
            let root = Root::try_from(&stored.root[..]).ok()?;
            contents.insert(root, stored.contents.take().unwrap_or_default());
            let manifest = records.get(MANIFESTS, &root.0).and_then(|encoded| Manifest::decode(root, encoded).ok());
            Some((root, stored.into_record(manifest.map(Arc::new))))
        });
        let downloads: Vec<_> = downloads.collect();
        let stored_manifests =
            downloads.iter().filter(|(_, it)| it.manifest.is_some()).map(|(root, _)| *root).collect();
        (RecordRows { stored_manifests, contents }, downloads)
    }

    pub(super) fn contents(&self, root: Root) -> PackContents {
        self.contents.get(&root).cloned().unwrap_or_default()
    }

    /// Sets a pack's contents, to be stored with its download's next record.
    pub(super) fn set_contents(&mut self, root: Root, contents: PackContents) {
        self.contents.insert(root, contents);
    }

    /// Returns the rows that store a download's record, or the rows that delete the stored record if `record` is
    /// `None`.
    pub(super) fn rows(&mut self, root: Root, record: Option<&DownloadRecord>) -> Vec<Row> {
        let stored = record.map(|record| StoredRecord::new(root, record, self.contents(root)).encode_to_vec().into());
        let mut rows = vec![(key(DOWNLOADS, &root.0), stored)];
        match record.and_then(|record| record.manifest.as_ref()) {
            Some(manifest) if self.stored_manifests.insert(root) => {
                rows.push((key(MANIFESTS, &root.0), Some(manifest.encoded().clone())))
            }
            // A stored manifest stays until its download is deleted, since it is needed to find the download's pack
            // file.
            _ if record.is_some() => {}
            _ => {
                self.stored_manifests.remove(&root);
                self.contents.remove(&root);
                rows.push((key(MANIFESTS, &root.0), None));
            }
        }
        rows
    }
}

/// The stored form of a [`DownloadRecord`]. Tags 4 and 8 are retired.
#[derive(Clone, PartialEq, prost::Message)]
struct StoredRecord {
    #[prost(bytes = "vec", tag = "1")]
    root: Vec<u8>,
    /// The offer's name, sanitized for display.
    #[prost(string, tag = "2")]
    name: String,
    /// The destination folder that the page requested.
    #[prost(string, tag = "3")]
    to: String,
    #[prost(bytes = "bytes", tag = "5")]
    journal: Bytes,
    #[prost(enumeration = "StoredState", tag = "6")]
    state: i32,
    #[prost(string, optional, tag = "7")]
    failure: Option<String>,
    #[prost(uint64, tag = "9")]
    total_bytes: u64,
    #[prost(uint64, tag = "10")]
    began_ms: u64,
    #[prost(uint64, tag = "11")]
    bytes_per_second: u64,
    #[prost(bool, tag = "12")]
    whispered: bool,
    #[prost(bool, tag = "13")]
    hidden: bool,
    #[prost(bool, tag = "14")]
    executable: bool,
    /// Distinguishes [`RecordState::Gone`] from the other stopped downloads.
    #[prost(bool, tag = "15")]
    gone: bool,
    /// The offer's log entry. Empty in the records of earlier releases, which therefore follow no new version.
    #[prost(bytes = "vec", tag = "16")]
    offer_device: Vec<u8>,
    #[prost(uint64, tag = "17")]
    offer_counter: u64,
    #[prost(string, repeated, tag = "18")]
    only: Vec<String>,
    #[prost(enumeration = "StoredReplace", tag = "19")]
    replace: i32,
    #[prost(message, optional, tag = "20")]
    contents: Option<PackContents>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
enum StoredReplace {
    UnfinishedVersions = 0,
    Versions = 1,
    SameName = 2,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
enum StoredState {
    Open = 0,
    Stopped = 1,
    Finished = 2,
}

impl StoredRecord {
    fn new(root: Root, record: &DownloadRecord, contents: PackContents) -> StoredRecord {
        let replace = match record.options.replace {
            Replace::SameName => StoredReplace::SameName,
            Replace::Versions => StoredReplace::Versions,
            _ => StoredReplace::UnfinishedVersions,
        };
        let state = match record.state {
            RecordState::Open => StoredState::Open,
            RecordState::Stopped | RecordState::Gone => StoredState::Stopped,
            RecordState::Finished => StoredState::Finished,
        };
        StoredRecord {
            root: root.0.into(),
            name: sanitize_file_name(record.name.as_bytes()),
            to: record.destination.folder.to_string_lossy().into_owned(),
            journal: record.journal.as_ref().map(|journal| journal.encode().into()).unwrap_or_default(),
            state: state.into(),
            failure: record.failure.clone(),
            total_bytes: record.total_bytes(),
            began_ms: record.began_ms,
            bytes_per_second: record.bytes_per_second,
            whispered: record.whispered,
            hidden: record.destination.hidden,
            executable: record.destination.executable,
            gone: record.state == RecordState::Gone,
            offer_device: record.offer.map(|offer| offer.device.0.into()).unwrap_or_default(),
            offer_counter: record.offer.map_or(0, |offer| offer.counter),
            only: record.options.only.clone(),
            replace: replace.into(),
            contents: Some(contents),
        }
    }

    fn into_record(self, manifest: Option<Arc<Manifest>>) -> DownloadRecord {
        let state = match self.state() {
            StoredState::Open => RecordState::Open,
            StoredState::Stopped if self.gone => RecordState::Gone,
            StoredState::Stopped => RecordState::Stopped,
            StoredState::Finished => RecordState::Finished,
        };
        let replace = match self.replace() {
            StoredReplace::UnfinishedVersions => Replace::UnfinishedVersions,
            StoredReplace::Versions => Replace::Versions,
            StoredReplace::SameName => Replace::SameName,
        };
        let author = DeviceId::try_from(&self.offer_device[..]).ok();
        DownloadRecord {
            offer: author.map(|device| EntryId { device, counter: self.offer_counter }),
            name: unescape(&self.name),
            size_bytes: self.total_bytes,
            began_ms: self.began_ms,
            whispered: self.whispered,
            destination: Destination { folder: self.to.into(), hidden: self.hidden, executable: self.executable },
            state,
            failure: self.failure,
            bytes_per_second: self.bytes_per_second,
            manifest,
            journal: DownloadJournal::decode(self.journal).ok(),
            // No file existed before the download, since its pack file holds only downloaded data.
            placement: Placement { preexisting: Some(Vec::new()), ..Placement::default() },
            options: Options::new(self.only, replace),
        }
    }
}

/// Reverses the `\\` and `\u{…}` escapes of [`sanitize_file_name`], so that a name is not escaped twice when shown.
fn unescape(mut sanitized: &str) -> String {
    let mut name = String::with_capacity(sanitized.len());
    while let Some((before, escape)) = sanitized.split_once('\\') {
        let character = escape.strip_prefix("u{").and_then(|rest| {
            let (hex, rest) = rest.split_once('}')?;
            Some((char::from_u32(u32::from_str_radix(hex, 16).ok()?)?, rest))
        });
        let (character, rest) = character.unwrap_or(('\\', escape.strip_prefix('\\').unwrap_or(escape)));
        name.push_str(before);
        name.push(character);
        sanitized = rest;
    }
    name + sanitized
}
