//! Permission bits of downloaded files (the sender's, masked by the local umask), and their modification times.

use std::time::{Duration, SystemTime};

use rockpool_os::file::umask;
use rockpool_peer_core::manifest::MODE_MAX;

/// Returns the mode for a downloaded file. The mode always lets the owner read the file, which could otherwise be
/// neither used nor seeded.
pub(super) fn downloaded_file_mode(mode: u32) -> u32 {
    let mode = mode & MODE_MAX & !umask();
    if mode & 0o400 == 0 { mode | 0o600 } else { mode }
}

/// Returns the mode for a downloaded folder. The owner can always change it, or no later version could go there.
pub(super) fn downloaded_folder_mode(mode: u32) -> u32 {
    (mode & MODE_MAX & !umask()) | 0o700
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
        assert_eq!(downloaded_folder_mode(0o500), 0o700);
        assert_eq!(downloaded_folder_mode(0), 0o700);
    }
}
