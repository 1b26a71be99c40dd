//! Incremental backups: the changes committed between two timestamps, in one or more files of a `log` folder.
//!
//! ```text
//!   name     AFTER-UNTIL-ROUND-PART, with -last on the last part
//!   file     checksum (32) | format (1) | 1 if encrypted (1) | in format 2: length (4), timeline as JSON | body
//!   body     cluster version (8) | highest node (8) | changes, in key order and for one key from the newest
//!   change   timestamp (8) | key length (4) | key | value length (4), or 0xFFFFFFFF for a deletion | value
//! ```
//!
//! The checksum also covers the cluster's id and the file's name, so a renamed or foreign file is detected.

use bytes::{Buf, BufMut};
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::ClusterId;
use rockpool_database::clock::Timeline;
use rockpool_os::memory::budgeted;
use rockpool_proto::{ClusterVersion, NodeId};
use rockpool_runtime::{Change, Timestamp, VERSION_8, VersionRange};
use tokio::task::block_in_place;

use super::encryption::{Identities, Recipients};
use super::error::{BAD_CHECKSUM_MESSAGE, MALFORMED_FILE_MESSAGE, TOO_NEW_MESSAGE, backup_error};
use super::storage::Storage;
use super::{DATA_FILE_BYTES, records};

pub(super) const LOG_FOLDER: &str = "log";
const FORMAT_VERSION: u8 = 1;
/// The format from cluster version 8.
const FORMAT_WITH_TIMELINE: u8 = 2;
const DELETION_LENGTH: [u8; 4] = [0xff; 4];

/// Identifies an incremental backup, which has every change with `after < timestamp <= until`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct IncrementId {
    pub(super) after: Timestamp,
    pub(super) until: Timestamp,
    /// The schedule's attempt that wrote it.
    pub(super) round: u64,
}

impl IncrementId {
    /// Returns the name of a file. Parts are numbered from 1.
    pub(super) fn file_name(self, part: u64, is_last: bool) -> String {
        let suffix = if is_last { "-last" } else { "" };
        format!("{:020}-{:020}-{:010}-{part:06}{suffix}", self.after.0, self.until.0, self.round)
    }

    /// The inverse of [`IncrementId::file_name`].
    pub(super) fn parse_file_name(name: &str) -> Option<(IncrementId, u64, bool)> {
        let mut numbers = name.split('-').map(|number| number.parse().ok());
        let mut next = || numbers.next().flatten();
        let id = IncrementId { after: Timestamp(next()?), until: Timestamp(next()?), round: next()? };
        let (part, is_last) = (next()?, name.ends_with("-last"));
        (id.file_name(part, is_last) == name).then_some((id, part, is_last))
    }
}

/// The facts about the cluster that a restore needs besides its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ClusterFacts {
    pub(super) version: ClusterVersion,
    pub(super) highest_node: NodeId,
}

fn checksum(cluster: ClusterId, name: &str, content: &[u8]) -> blake3::Hash {
    blake3::Hasher::new().update(&cluster.0).update(name.as_bytes()).update(content).finalize()
}

pub(super) fn append_change(changes: &mut Vec<u8>, change: &Change) {
    changes.put_u64(change.timestamp.0);
    records::append_field(changes, &change.key);
    match &change.value {
        Some(value) => records::append_field(changes, value),
        None => changes.extend_from_slice(&DELETION_LENGTH),
    }
}

/// A key's timestamp and new value, or `None` for a deletion.
pub(super) type StoredChange<'a> = (&'a [u8], Timestamp, Option<&'a [u8]>);

fn take_change<'a>(changes: &mut &'a [u8]) -> Option<StoredChange<'a>> {
    let timestamp = Timestamp(changes.try_get_u64().ok()?);
    let key = records::take_field(changes)?;
    if let Some(rest) = changes.strip_prefix(&DELETION_LENGTH) {
        *changes = rest;
        return Some((key, timestamp, None));
    }
    Some((key, timestamp, Some(records::take_field(changes)?)))
}

/// Writer of one incremental backup.
pub(super) struct IncrementWriter<'a> {
    pub(super) log: Storage,
    pub(super) recipients: &'a Recipients,
    pub(super) cluster: ClusterId,
    pub(super) facts: ClusterFacts,
    pub(super) timeline: Timeline,
    pub(super) id: IncrementId,
    pub(super) parts_written: u64,
    /// Changes not yet written to a file.
    pub(super) pending: Vec<u8>,
}

impl IncrementWriter<'_> {
    /// Appends complete changes.
    pub(super) async fn append_changes(&mut self, changes: &[u8]) -> Result<(), StartError> {
        if self.pending.len() >= budgeted(DATA_FILE_BYTES) {
            self.write_part(false).await?;
        }
        self.pending.extend_from_slice(changes);
        Ok(())
    }

    pub(super) async fn finish(&mut self) -> Result<(), StartError> {
        self.write_part(true).await
    }

    /// Deletes the parts of a backup that failed, as far as the storage still works.
    pub(super) async fn discard(self) {
        for part in 1..=self.parts_written {
            if self.log.delete(&self.id.file_name(part, false)).await.is_err() {
                return;
            }
        }
    }

    async fn write_part(&mut self, is_last: bool) -> Result<(), StartError> {
        let name = self.id.file_name(self.parts_written + 1, is_last);
        let facts = [self.facts.version.0, self.facts.highest_node.0].map(u64::to_be_bytes);
        let body = [facts.as_flattened(), &std::mem::take(&mut self.pending)].concat();
        let body = block_in_place(|| self.recipients.encrypt(body))?;
        let mut file = vec![0; blake3::OUT_LEN];
        if self.facts.version < VERSION_8 {
            file.extend([FORMAT_VERSION, self.recipients.encrypts().into()]);
        } else {
            file.extend([FORMAT_WITH_TIMELINE, self.recipients.encrypts().into()]);
            records::append_field(&mut file, serde_json::json!(self.timeline).to_string().as_bytes());
        }
        file.extend(body);
        let (sum, content) = file.split_at_mut(blake3::OUT_LEN);
        sum.copy_from_slice(checksum(self.cluster, &name, content).as_bytes());
        self.log.create_atomically(&name, file).await?;
        self.parts_written += 1;
        Ok(())
    }
}

/// One file of an incremental backup, whose checksum is right.
pub(super) struct IncrementFile {
    path: std::path::PathBuf,
    pub(super) is_encrypted: bool,
    pub(super) timeline: Option<Timeline>,
    pub(super) body: Vec<u8>,
}

impl IncrementFile {
    pub(super) async fn read(log: &Storage, cluster: ClusterId, name: &str) -> Result<IncrementFile, StartError> {
        let (path, file) = (log.path_of(name), log.read(name).await?);
        let checked = file.split_first_chunk().filter(|(sum, content)| checksum(cluster, name, content) == **sum);
        match checked.ok_or_else(|| backup_error(&path, BAD_CHECKSUM_MESSAGE))? {
            (_, [FORMAT_VERSION, encrypted @ (0 | 1), body @ ..]) => {
                Ok(IncrementFile { is_encrypted: *encrypted == 1, timeline: None, body: body.to_vec(), path })
            }
            (_, [FORMAT_WITH_TIMELINE, encrypted @ (0 | 1), rest @ ..]) => {
                let mut body = rest;
                let timeline = records::take_field(&mut body).and_then(|json| serde_json::from_slice(json).ok());
                let timeline = Some(timeline.ok_or_else(|| backup_error(&path, MALFORMED_FILE_MESSAGE))?);
                Ok(IncrementFile { is_encrypted: *encrypted == 1, timeline, body: body.to_vec(), path })
            }
            _ => Err(backup_error(&path, TOO_NEW_MESSAGE)),
        }
    }

    /// Decrypts and decodes the file.
    pub(super) fn decode(
        &mut self,
        identities: &Identities,
    ) -> Result<(ClusterFacts, Vec<StoredChange<'_>>), StartError> {
        if self.is_encrypted {
            self.body = identities.decrypt(&self.path, &self.body)?;
            self.is_encrypted = false;
        }
        let malformed = || backup_error(&self.path, MALFORMED_FILE_MESSAGE);
        let mut rest = &self.body[..];
        let version = ClusterVersion(rest.try_get_u64().map_err(|_| malformed())?);
        let highest_node = rest.try_get_u64().ok().filter(|node| u32::try_from(*node).is_ok()).ok_or_else(malformed)?;
        if version > VersionRange::KNOWN.newest {
            return Err(backup_error(&self.path, TOO_NEW_MESSAGE));
        }
        let mut changes = Vec::new();
        while !rest.is_empty() {
            changes.push(take_change(&mut rest).ok_or_else(malformed)?);
        }
        Ok((ClusterFacts { version, highest_node: NodeId(highest_node) }, changes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: IncrementId = IncrementId { after: Timestamp(1), until: Timestamp(9), round: 3 };
    const CLUSTER: ClusterId = ClusterId([7; 16]);
    /// Two changes in format 1, which every release must read: `a` is set to `xy` at 5, and `b` is deleted at 6.
    const CHANGES: &[u8] = b"\0\0\0\0\0\0\0\x05\0\0\0\x01a\0\0\0\x02xy\0\0\0\0\0\0\0\x06\0\0\0\x01b\xff\xff\xff\xff";

    #[tokio::test(flavor = "multi_thread")]
    async fn file_has_format_1_and_is_bound_to_its_name_and_cluster() {
        let folder = tempfile::tempdir().unwrap();
        let log = Storage::Folder(folder.path().to_owned());
        let (recipients, facts) =
            (&Recipients::default(), ClusterFacts { version: ClusterVersion(3), highest_node: NodeId(2) });
        let pending = CHANGES.to_vec();
        let mut writer = IncrementWriter {
            log: log.clone(),
            recipients,
            cluster: CLUSTER,
            facts,
            timeline: Timeline::default(),
            id: ID,
            parts_written: 0,
            pending,
        };
        writer.finish().await.unwrap();

        let name = "00000000000000000001-00000000000000000009-0000000003-000001-last";
        assert_eq!(IncrementId::parse_file_name(name), Some((ID, 1, true)));
        let content = [b"\x01\0\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x02", CHANGES].concat();
        let sum = blake3::hash(&[&[7; 16], name.as_bytes(), &content].concat());
        assert_eq!(log.read(name).await.unwrap(), [&sum.as_bytes()[..], &content].concat());
        let mut file = IncrementFile::read(&log, CLUSTER, name).await.unwrap();
        let expected: Vec<StoredChange<'_>> = vec![(b"a", Timestamp(5), Some(b"xy")), (b"b", Timestamp(6), None)];
        assert_eq!(file.decode(&Identities::default()).unwrap(), (facts, expected));
        while file.body.pop().is_some() {
            let is_whole = [16, 16 + 19].contains(&file.body.len());
            assert_eq!(file.decode(&Identities::default()).is_ok(), is_whole);
        }

        assert!(IncrementFile::read(&log, ClusterId([8; 16]), name).await.is_err());
        let renamed = IncrementId { until: Timestamp(10), ..ID }.file_name(1, true);
        std::fs::rename(log.path_of(name), log.path_of(&renamed)).unwrap();
        assert!(IncrementFile::read(&log, CLUSTER, &renamed).await.is_err());
    }
}
