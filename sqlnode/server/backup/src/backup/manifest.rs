//! The backup manifest, a TOML file. In every format version its first line is the checksum of the rest, so that
//! corruption can be distinguished from a newer format.

use blake3::Hash;
use rockpool_cluster::identity::ClusterId;
use rockpool_proto::{ClusterVersion, NodeId};
use rockpool_runtime::{Timestamp, VersionRange};
use toml::{Table, Value};

use super::error::{BAD_CHECKSUM_MESSAGE, TOO_NEW_MESSAGE};

/// Manifest format version. Raise it for any change that older readers must not ignore; they ignore unknown keys.
const FORMAT_VERSION: u64 = 1;

/// Returns the manifest's `kind`. A reader refuses a kind that it does not know, and so never mistakes an encrypted or
/// partial backup for a plain and whole one.
fn kind_name(is_encrypted: bool, losses: &[String]) -> String {
    format!("{}{}", if losses.is_empty() { "full" } else { "partial" }, if is_encrypted { "+age" } else { "" })
}

/// Identifies the cluster and the snapshot that a backup holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    pub cluster: ClusterId,
    /// The cluster version, which determines the format of the keys and values.
    pub(crate) cluster_version: ClusterVersion,
    pub(crate) highest_node: NodeId,
    pub timestamp: Timestamp,
    pub taken_at_us: i64,
    /// Hash of all records, independent of how they are split into files.
    pub fingerprint: Hash,
}

/// A manifest's entry for one file of the backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FileEntry {
    pub(super) name: String,
    pub(super) bytes: u32,
    pub(super) checksum: Hash,
}

/// A backup's summary and its list of files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    pub summary: Summary,
    pub is_encrypted: bool,
    /// Descriptions of what the backup lacks because it could not be read.
    pub losses: Vec<String>,
    pub(super) keys: Option<FileEntry>,
    /// The data files, in record order.
    pub(super) data: Vec<FileEntry>,
}

fn checksum_line(rest: &[u8]) -> String {
    format!("checksum = \"{}\"\n", blake3::hash(rest))
}

impl Manifest {
    /// Returns the total size of the data files in bytes.
    pub fn total_record_bytes(&self) -> u64 {
        self.data.iter().map(|file| u64::from(file.bytes)).sum()
    }

    /// Returns whether the backup includes the CA and root's password.
    pub fn has_keys(&self) -> bool {
        self.keys.is_some()
    }

    /// Returns every file but the manifest itself.
    pub(super) fn files(&self) -> impl Iterator<Item = &FileEntry> {
        self.keys.iter().chain(&self.data)
    }

    pub(super) fn encode(&self) -> String {
        let Summary { cluster, cluster_version, highest_node, timestamp, taken_at_us, fingerprint } = self.summary;
        let kind = kind_name(self.is_encrypted, &self.losses);
        // The timestamp is quoted because it may exceed the range of TOML integers.
        let mut text = format!(
            "format = {FORMAT_VERSION}\nkind = \"{kind}\"\ncluster = \"{cluster}\"\ncluster_version = {}\nhighest_node = {}\n\
             timestamp = \"{}\"\ntaken_at_us = {taken_at_us}\nfingerprint = \"{fingerprint}\"\n",
            cluster_version.0, highest_node.0, timestamp.0
        );
        if !self.losses.is_empty() {
            text += &format!("losses = {}\n", Value::from(self.losses.clone()));
        }
        for (heading, files) in [("[keys]", self.keys.as_slice()), ("[[data]]", &self.data)] {
            for FileEntry { name, bytes, checksum } in files {
                text += &format!("\n{heading}\nname = \"{name}\"\nbytes = {bytes}\nchecksum = \"{checksum}\"\n");
            }
        }
        checksum_line(text.as_bytes()) + &text
    }

    /// Parses a manifest. The error gives the reason and what to do about it.
    pub(super) fn decode(bytes: &[u8]) -> Result<Manifest, &'static str> {
        const MALFORMED_MESSAGE: &str = "this is no manifest that rockpool-node has written; use another backup";
        let (_, rest) = bytes
            .split_at_checked(checksum_line(&[]).len())
            .filter(|(first, rest)| *first == checksum_line(rest).as_bytes())
            .ok_or(BAD_CHECKSUM_MESSAGE)?;
        let table = str::from_utf8(rest).ok().and_then(|text| text.parse::<Table>().ok()).ok_or(MALFORMED_MESSAGE)?;
        let table = Value::Table(table);
        let losses = table.get("losses").and_then(Value::as_array).into_iter().flatten();
        let losses: Vec<_> = losses.filter_map(Value::as_str).map(|loss| loss.replace(char::is_control, " ")).collect();
        let is_kind = |is_encrypted: &bool| string_field(&table, "kind") == Some(&kind_name(*is_encrypted, &losses));
        let (Some(FORMAT_VERSION), Some(is_encrypted)) =
            (integer_field(&table, "format"), [false, true].into_iter().find(is_kind))
        else {
            return Err(TOO_NEW_MESSAGE);
        };
        let manifest = manifest_from_toml(&table, is_encrypted, losses).ok_or(MALFORMED_MESSAGE)?;
        if manifest.summary.cluster_version > VersionRange::KNOWN.newest {
            return Err(TOO_NEW_MESSAGE);
        }
        Ok(manifest)
    }
}

fn manifest_from_toml(table: &Value, is_encrypted: bool, losses: Vec<String>) -> Option<Manifest> {
    let summary = Summary {
        cluster: ClusterId(hex::decode(string_field(table, "cluster")?).ok()?.try_into().ok()?),
        cluster_version: ClusterVersion(integer_field(table, "cluster_version")?),
        highest_node: NodeId(integer_field::<u32>(table, "highest_node")?.into()),
        timestamp: Timestamp(string_field(table, "timestamp")?.parse().ok()?),
        taken_at_us: integer_field(table, "taken_at_us")?,
        fingerprint: string_field(table, "fingerprint")?.parse().ok()?,
    };
    let keys = match table.get("keys") {
        Some(keys) => Some(file_entry_from_toml(keys)?),
        None => None,
    };
    let data = table.get("data")?.as_array()?.iter().map(file_entry_from_toml).collect::<Option<_>>()?;
    Some(Manifest { summary, is_encrypted, losses, keys, data })
}

fn file_entry_from_toml(table: &Value) -> Option<FileEntry> {
    // Restrict file names so that none can escape the backup folder.
    let plain = |name: &&str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    Some(FileEntry {
        name: string_field(table, "name").filter(plain)?.to_owned(),
        bytes: integer_field(table, "bytes")?,
        checksum: string_field(table, "checksum")?.parse().ok()?,
    })
}

fn string_field<'a>(table: &'a Value, key: &str) -> Option<&'a str> {
    table.get(key)?.as_str()
}

fn integer_field<T: TryFrom<i64>>(table: &Value, key: &str) -> Option<T> {
    table.get(key)?.as_integer()?.try_into().ok()
}
