//! Facts about this machine and its user.

use std::path::{Path, PathBuf};

pub use super::kernel::available_memory_bytes;
pub(crate) use super::kernel::total_memory_bytes;

/// The environment variable that names the user's own folder.
pub const USER_FOLDER_VARIABLE: &str = "HOME";

/// Returns the machine's name, which may be empty.
pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Returns the user's download folder.
pub fn downloads_folder() -> Option<PathBuf> {
    let folder = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let user = folder(USER_FOLDER_VARIABLE)?;
    let config = folder("XDG_CONFIG_HOME").unwrap_or_else(|| user.join(".config"));
    Some(parse_downloads_folder(&std::fs::read_to_string(config.join("user-dirs.dirs")).unwrap_or_default(), &user))
}

/// Parses the download folder from `user-dirs.dirs`, where the home directory itself means "unset".
fn parse_downloads_folder(user_dirs: &str, user: &Path) -> PathBuf {
    let named =
        user_dirs.lines().rev().find_map(|line| line.trim().strip_prefix("XDG_DOWNLOAD_DIR=\"")?.strip_suffix('"'));
    let named = named.map(|path| user.join(Path::new(path).strip_prefix("$HOME").unwrap_or(Path::new(path))));
    named.filter(|path| path != user).unwrap_or_else(|| user.join("Downloads"))
}
