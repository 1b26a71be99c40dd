//! Facts about this machine and its user.

use std::path::PathBuf;

use known_folders::{KnownFolder, get_known_folder_path};
use winapi_util::sysinfo::{ComputerNameKind, get_computer_name};

/// The environment variable that names the user's own folder.
pub const USER_FOLDER_VARIABLE: &str = "USERPROFILE";

/// Returns the machine's name, which may be empty.
pub fn host_name() -> String {
    get_computer_name(ComputerNameKind::PhysicalDnsHostname).unwrap_or_default().to_string_lossy().into_owned()
}

/// Returns the user's download folder.
pub fn downloads_folder() -> Option<PathBuf> {
    get_known_folder_path(KnownFolder::Downloads)
}

/// Returns the available memory.
pub fn available_memory_bytes() -> Option<u64> {
    Some(winsafe::GlobalMemoryStatusEx().ok()?.ullAvailPhys)
}

/// Returns `None`, since no node runs on this system.
pub(crate) fn total_memory_bytes() -> Option<u64> {
    None
}
