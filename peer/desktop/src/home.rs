//! The device's home folder, found as `rockpool` finds it, and the app's own folder inside.

use std::fs::{self, DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use crate::error::{Error, Result};

/// Above this length the daemon's socket is in the temporary folder (docs/reference/local-api.md).
const SOCKET_PATH_BYTES_MAX: usize = 100;

#[derive(Clone, Debug)]
pub(crate) struct Home {
    root: PathBuf,
}

impl Home {
    /// Opens `explicit`, else `$ROCKPOOL_HOME`, else `~/.rockpool`, and creates it if needed.
    pub(crate) fn open(explicit: Option<&Path>) -> Result<Home> {
        let user = path_from_env("HOME");
        let expand = |path: &Path| match (path.strip_prefix("~"), &user) {
            (Ok(rest), Some(user)) => user.join(rest),
            _ => path.to_owned(),
        };
        let root = explicit.map(expand).or_else(|| path_from_env("ROCKPOOL_HOME")).or_else(default_root);
        let root = root.ok_or_else(|| Error::invalid("neither $ROCKPOOL_HOME nor $HOME is set. Give --home"))?;
        let folder = Home { root: root.clone() }.app_folder();
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&folder);
        created.map_err(|error| Error::disk("create", &folder, &error))?;
        Ok(Home { root: root.canonicalize().map_err(|error| Error::disk("open", &root, &error))? })
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    pub(crate) fn app_folder(&self) -> PathBuf {
        self.root.join("desktop")
    }

    /// Returns whether this is `~/.rockpool`.
    pub(crate) fn is_default(&self) -> bool {
        default_root().and_then(|root| root.canonicalize().ok()).is_some_and(|root| root == self.root)
    }

    /// Returns 32 hex digits that identify this home.
    pub(crate) fn hash(&self) -> String {
        blake3::hash(self.root.as_os_str().as_encoded_bytes()).to_hex()[..32].to_owned()
    }

    pub(crate) fn daemon_socket(&self) -> PathBuf {
        let path = self.root.join("daemon.sock");
        match path.as_os_str().len() <= SOCKET_PATH_BYTES_MAX {
            true => path,
            false => std::env::temp_dir().join(format!("rockpool-{}.sock", self.hash())),
        }
    }
}

pub(crate) fn path_from_env(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn default_root() -> Option<PathBuf> {
    path_from_env("HOME").map(|user| user.join(".rockpool"))
}

/// Replaces a file atomically.
pub(crate) fn replace_file(path: &Path, bytes: &[u8]) -> Result<()> {
    let temporary = path.with_extension("new");
    File::create(&temporary)
        .and_then(|mut file| file.write_all(bytes).and_then(|()| file.sync_all()))
        .and_then(|()| fs::rename(&temporary, path))
        .map_err(|error| Error::disk("write", path, &error))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_new_home_is_private() {
        let folder = tempfile::tempdir().unwrap();
        let home = Home::open(Some(&folder.path().join("home"))).unwrap();
        for path in [home.root().to_owned(), home.app_folder()] {
            assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o700);
        }
    }

    #[test]
    fn a_file_in_place_of_the_home_is_named_in_the_error() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let error = Home::open(Some(file.path())).unwrap_err();
        assert!(error.message.contains(file.path().to_str().unwrap()), "{error:?}");
    }
}
