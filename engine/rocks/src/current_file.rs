//! Checks and repairs `CURRENT`, the file that names a RocksDB database's manifest.
//!
//! RocksDB takes a folder without that file for a new database. It writes an empty manifest, and then deletes the table
//! files that this manifest does not list. So no folder is opened before it has passed this check.

use crate::error::{corrupt, io_error};
use crate::segments::sync_folder;
use rockpool_engine::kv::StoreError;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

const CURRENT_FILE: &str = "CURRENT";
const MANIFEST_PREFIX: &str = "MANIFEST-";

/// The RocksDB files in a folder.
pub(crate) struct DatabaseFiles {
    /// The content of `CURRENT`, if that exists.
    current: Option<Vec<u8>>,
    manifests: Vec<String>,
    /// True if there are table files or write-ahead logs.
    has_data: bool,
}

impl DatabaseFiles {
    pub(crate) fn list(folder: &Path) -> Result<DatabaseFiles, StoreError> {
        let list = || -> io::Result<DatabaseFiles> {
            let mut files = DatabaseFiles { current: None, manifests: Vec::new(), has_data: false };
            let entries = match fs::read_dir(folder) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(files),
                entries => entries?,
            };
            for entry in entries {
                let name = entry?.file_name().to_string_lossy().into_owned();
                files.has_data |= name.ends_with(".sst") || name.ends_with(".log");
                if name == CURRENT_FILE {
                    files.current = Some(fs::read(folder.join(name))?);
                } else if is_manifest_name(&name) {
                    files.manifests.push(name);
                }
            }
            Ok(files)
        };
        list().map_err(|error| io_error(folder, &error))
    }

    pub(crate) fn has_data(&self) -> bool {
        self.has_data
    }

    pub(crate) fn has_manifest(&self) -> bool {
        !self.manifests.is_empty()
    }

    /// Returns true if no database was created here, or its creation did not finish.
    fn is_unused(&self) -> bool {
        self.current.is_none() && !self.has_data
    }

    /// Returns the manifest that `CURRENT` names, unless that file is missing or malformed.
    fn named_manifest(&self) -> Option<&str> {
        str::from_utf8(self.current.as_ref()?).ok()?.strip_suffix('\n').filter(|name| is_manifest_name(name))
    }
}

fn is_manifest_name(name: &str) -> bool {
    name.strip_prefix(MANIFEST_PREFIX).is_some_and(|number| number.parse::<u64>().is_ok())
}

/// Returns whether `folder` holds a database. Fails if it holds one whose manifest can't be found.
pub(crate) fn database_exists(folder: &Path) -> Result<bool, StoreError> {
    let files = DatabaseFiles::list(folder)?;
    if files.is_unused() {
        return Ok(false);
    }
    let path = folder.join(CURRENT_FILE);
    let path = path.display();
    Err(corrupt(match (files.named_manifest(), files.manifests.iter().max()) {
        (Some(named), _) if files.manifests.iter().any(|name| name == named) => return Ok(true),
        (Some(named), None) => format!("{}: the file is missing", folder.join(named).display()),
        (Some(named), Some(_)) => {
            format!(
                "{path} names {named}, which is missing. If that name is wrong, delete {CURRENT_FILE} and start again"
            )
        }
        (None, Some(newest)) => {
            format!("{path} is missing or damaged. To write it again, run `echo {newest} > {path}`")
        }
        (None, None) => format!("{path} is missing or damaged, and there is no manifest"),
    }))
}

/// Writes a missing or malformed `CURRENT` again, if the folder has only one manifest. Returns true if it did.
pub(crate) fn repair_current_file(folder: &Path) -> Result<bool, StoreError> {
    let files = DatabaseFiles::list(folder)?;
    match &files.manifests[..] {
        [manifest] if !files.is_unused() && files.named_manifest().is_none() => {
            let path = folder.join(CURRENT_FILE);
            let written = replace_file(&path, &format!("{manifest}\n")).and_then(|()| sync_folder(folder));
            written.map(|()| true).map_err(|error| io_error(&path, &error))
        }
        _ => Ok(false),
    }
}

/// Replaces a small file atomically. The replacement is durable only after a sync of its folder.
pub(crate) fn replace_file(path: &Path, text: &str) -> io::Result<()> {
    let draft = path.with_extension("new");
    let mut file = File::create(&draft)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(draft, path)
}
