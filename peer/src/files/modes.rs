//! Permission bits of downloaded files (the sender's, masked by the local umask), and their modification times.

use std::io;
use std::os::fd::AsFd;
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use rockpool_peer_core::manifest::MODE_MAX;
use rustix::fs::Mode;

/// Returns the mode for a downloaded file. The mode always lets the owner read the file, which could otherwise be
/// neither used nor seeded.
pub(super) fn downloaded_file_mode(mode: u32) -> u32 {
    let mode = mode & MODE_MAX & !umask();
    if mode & 0o400 == 0 { mode | 0o600 } else { mode }
}

/// Returns the mode for a downloaded folder. The owner can always list and enter it.
pub(super) fn downloaded_folder_mode(mode: u32) -> u32 {
    let mode = mode & MODE_MAX & !umask();
    if mode & 0o500 == 0o500 { mode } else { mode | 0o700 }
}

/// Sets the mode of an open file or folder.
pub(super) fn set_mode(file: impl AsFd, mode: u32) -> io::Result<()> {
    match rustix::fs::fchmod(file, Mode::from_raw_mode(mode)) {
        // The file system does not support modes.
        Err(rustix::io::Errno::PERM | rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => Ok(()),
        other => other.map_err(io::Error::from),
    }
}

/// Sets a file's modification time, unless that is 0. A time in the future is not set, since build and backup tools
/// would take the file for new on every run. A failure is ignored: some file systems store no times.
pub(super) fn set_modified(file: &std::fs::File, modified_ns: i64) {
    let (epoch, distance) = (SystemTime::UNIX_EPOCH, Duration::from_nanos(modified_ns.unsigned_abs()));
    let time = if modified_ns < 0 { epoch.checked_sub(distance) } else { epoch.checked_add(distance) };
    if let Some(time) = time.filter(|time| modified_ns != 0 && *time <= SystemTime::now()) {
        let _ = file.set_modified(time);
    }
}

/// Returns the process's umask. Prefers `/proc`, since setting the umask to read it would race with other threads
/// creating files.
fn umask() -> u32 {
    static UMASK: OnceLock<u32> = OnceLock::new();
    *UMASK.get_or_init(|| {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let told = status.lines().find_map(|line| line.strip_prefix("Umask:"));
        told.and_then(|octal| u32::from_str_radix(octal.trim(), 8).ok()).unwrap_or_else(|| {
            let mask = rustix::process::umask(Mode::RWXG | Mode::RWXO);
            rustix::process::umask(mask);
            mask.as_raw_mode()
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_apply_the_umask_and_keep_owner_access() {
        let mask = umask();
        assert_eq!(downloaded_file_mode(0o775), 0o775 & !mask);
        assert_eq!(downloaded_file_mode(0o400), 0o400);
        assert_eq!(downloaded_file_mode(0), 0o600);
        assert_eq!(downloaded_file_mode(0o4755), 0o755 & !mask);
        assert_eq!(downloaded_folder_mode(0o500), 0o500);
        assert_eq!(downloaded_folder_mode(0), 0o700);
    }
}
