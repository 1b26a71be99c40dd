//! Writes, reads and verifies a full backup. Each file is written once. The manifest is written last, and a folder
//! without one is not a backup.

use rockpool_cluster::error::StartError;
use rockpool_os::memory::budgeted;
use tokio::task::block_in_place;
use zeroize::Zeroizing;

use super::encryption::{Identities, Recipients};
use super::error::{BAD_CHECKSUM_MESSAGE, MALFORMED_FILE_MESSAGE, backup_error};
use super::keys::BackupKeys;
use super::manifest::{FileEntry, Manifest, Summary};
use super::storage::Storage;
use super::{DATA_FILE_BYTES, FILE_BYTES_MAX, Progress, records};

pub(super) const MANIFEST_FILE: &str = "manifest.toml";
const KEYS_FILE: &str = "keys";
const DATA_FILE_PREFIX: &str = "data-";

/// Returns true if a full backup may have a file of this name.
pub(super) fn is_backup_file(name: &str) -> bool {
    let is_number = |text: &str| text.len() == 6 && text.bytes().all(|byte| byte.is_ascii_digit());
    [MANIFEST_FILE, KEYS_FILE].contains(&name)
        || name.strip_suffix(super::storage::TEMPORARY_SUFFIX) == Some(MANIFEST_FILE)
        || name.strip_prefix(DATA_FILE_PREFIX).is_some_and(is_number)
}

/// Where a full backup goes, and what it includes.
pub struct BackupTarget {
    pub storage: Storage,
    pub recipients: Recipients,
    pub keys: Option<BackupKeys>,
}

/// Writer of a full backup. If it is dropped before it has finished, it deletes what it wrote to a folder.
pub(super) struct BackupWriter<'a> {
    target: &'a BackupTarget,
    unfinished: Vec<String>,
    data: Vec<FileEntry>,
    /// Records not yet written to a file.
    pending: Vec<u8>,
    fingerprint: blake3::Hasher,
}

impl<'a> BackupWriter<'a> {
    /// Starts a backup in a place that is empty or does not exist.
    pub(super) async fn create(target: &'a BackupTarget) -> Result<BackupWriter<'a>, StartError> {
        let listing = target.storage.list().await?;
        if !listing.files.is_empty() || !listing.folders.is_empty() {
            return Err(backup_error(
                &target.storage.path(),
                "it is not empty, and a backup overwrites nothing; name a new folder with --to",
            ));
        }
        let (unfinished, data, pending, fingerprint) = Default::default();
        Ok(BackupWriter { target, unfinished, data, pending, fingerprint })
    }

    /// Appends complete records, and returns the total bytes added so far.
    pub(super) async fn append_records(&mut self, records: &[u8]) -> Result<u64, StartError> {
        if self.pending.len() >= budgeted(DATA_FILE_BYTES) {
            self.flush_data_file().await?;
        }
        self.pending.extend_from_slice(records);
        Ok(self.fingerprint.update(records).count())
    }

    /// Returns the hash of the records added so far.
    pub(super) fn fingerprint(&self) -> blake3::Hash {
        self.fingerprint.finalize()
    }

    /// Checks the records against the summary's hash, then writes the manifest. `losses` describes what is missing.
    pub(super) async fn finish(&mut self, summary: Summary, losses: Vec<String>) -> Result<Manifest, StartError> {
        if self.fingerprint() != summary.fingerprint {
            return Err(backup_error(
                &self.target.storage.path(),
                "the received data does not match the node's fingerprint; check both hosts' memory",
            ));
        }
        self.flush_data_file().await?;
        let keys = match &self.target.keys {
            Some(keys) => Some(self.encrypt_and_write(KEYS_FILE, std::mem::take(&mut keys.encode())).await?),
            None => None,
        };
        let (data, is_encrypted) = (std::mem::take(&mut self.data), self.target.recipients.encrypts());
        let manifest = Manifest { summary, is_encrypted, losses, keys, data };
        // A partly written manifest would make an unfinished backup look damaged.
        self.target.storage.create_atomically(MANIFEST_FILE, manifest.encode().into_bytes()).await?;
        self.unfinished.clear();
        Ok(manifest)
    }

    /// Deletes the files of a backup that did not finish, as far as the storage still works.
    pub(super) async fn discard_unfinished(mut self) {
        while let Some(name) = self.unfinished.last()
            && self.target.storage.delete(name).await.is_ok()
        {
            self.unfinished.pop();
        }
    }

    async fn flush_data_file(&mut self) -> Result<(), StartError> {
        let (name, records) =
            (format!("{DATA_FILE_PREFIX}{:06}", self.data.len() + 1), std::mem::take(&mut self.pending));
        let file = self.encrypt_and_write(&name, records).await?;
        self.data.push(file);
        Ok(())
    }

    async fn encrypt_and_write(&mut self, name: &str, content: Vec<u8>) -> Result<FileEntry, StartError> {
        let content = block_in_place(|| self.target.recipients.encrypt(content))?;
        self.write_file(name, content).await
    }

    async fn write_file(&mut self, name: &str, content: Vec<u8>) -> Result<FileEntry, StartError> {
        let storage = &self.target.storage;
        let bytes = u32::try_from(content.len()).ok().filter(|bytes| u64::from(*bytes) <= FILE_BYTES_MAX);
        let bytes = bytes.ok_or_else(|| {
            backup_error(&storage.path_of(name), "the file would be larger than a backup's format allows")
        })?;
        let checksum = blake3::hash(&content);
        storage.create(name, content).await?;
        self.unfinished.push(name.to_owned());
        Ok(FileEntry { name: name.to_owned(), bytes, checksum })
    }
}

impl Drop for BackupWriter<'_> {
    fn drop(&mut self) {
        let Storage::Folder(folder) = &self.target.storage else { return };
        for name in self.unfinished.iter().rev() {
            // Ignore errors: leftover files without a manifest are not a backup, and the original failure is the one to
            // report.
            let _ = std::fs::remove_file(folder.join(name));
        }
    }
}

pub async fn read_manifest(storage: &Storage) -> Result<Manifest, StartError> {
    let content = storage.read(MANIFEST_FILE).await?;
    Manifest::decode(&content).map_err(|reason| backup_error(&storage.path_of(MANIFEST_FILE), reason))
}

/// A full backup. Each file's checksum is checked whenever it is read.
pub struct Archive<'a> {
    storage: Storage,
    identities: &'a Identities,
    pub manifest: Manifest,
}

impl<'a> Archive<'a> {
    /// Opens a backup and verifies all of it: checksums, record format and order, the fingerprint, and the keys. Of an
    /// encrypted backup it verifies only the checksums if there are no `identities`.
    pub async fn open_and_verify(
        storage: Storage,
        identities: &'a Identities,
        progress: Progress<'_>,
    ) -> Result<Archive<'a>, StartError> {
        let archive = Archive { manifest: read_manifest(&storage).await?, storage, identities };
        if archive.manifest.is_encrypted && identities.is_empty() {
            let mut bytes = 0;
            for file in archive.manifest.files() {
                bytes += archive.read_stored_file(file).await?.len() as u64;
                progress("verified", bytes);
            }
            return Ok(archive);
        }
        archive.read_keys().await?;
        let (mut fingerprint, mut last_key) = (blake3::Hasher::new(), None::<Vec<u8>>);
        for file in &archive.manifest.data {
            let content = archive.read_file(file).await?;
            let (mut rest, mut last) = (&content[..], last_key.as_deref());
            while !rest.is_empty() {
                let record = records::take_record(&mut rest).filter(|(key, _)| last < Some(*key));
                last = Some(record.ok_or_else(|| archive.malformed_error(&file.name))?.0);
            }
            last_key = last.map(<[u8]>::to_vec);
            progress("verified", fingerprint.update(&content).count());
        }
        if fingerprint.finalize() != archive.manifest.summary.fingerprint {
            return Err(archive.malformed_error(MANIFEST_FILE));
        }
        Ok(archive)
    }

    pub(super) async fn read_keys(&self) -> Result<Option<BackupKeys>, StartError> {
        let Some(file) = &self.manifest.keys else { return Ok(None) };
        BackupKeys::decode(&Zeroizing::new(self.read_file(file).await?))
            .map(Some)
            .ok_or_else(|| self.malformed_error(&file.name))
    }

    /// Reads, checks and decrypts a file.
    pub(super) async fn read_file(&self, file: &FileEntry) -> Result<Vec<u8>, StartError> {
        let content = self.read_stored_file(file).await?;
        if !self.manifest.is_encrypted {
            return Ok(content);
        }
        self.identities.decrypt(&self.storage.path_of(&file.name), &content)
    }

    async fn read_stored_file(&self, file: &FileEntry) -> Result<Vec<u8>, StartError> {
        let content = self.storage.read(&file.name).await?;
        if u32::try_from(content.len()) != Ok(file.bytes) || blake3::hash(&content) != file.checksum {
            return Err(backup_error(&self.storage.path_of(&file.name), BAD_CHECKSUM_MESSAGE));
        }
        Ok(content)
    }

    fn malformed_error(&self, name: &str) -> StartError {
        backup_error(&self.storage.path_of(name), MALFORMED_FILE_MESSAGE)
    }
}
