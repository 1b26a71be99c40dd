//! Constants and errors of the Win32 API.

use std::io;

pub(super) const FILE_READ_DATA: u32 = 0x1;
pub(super) const FILE_WRITE_DATA: u32 = 0x2;
pub(super) const FILE_APPEND_DATA: u32 = 0x4;
pub(super) const FILE_DELETE_CHILD: u32 = 0x40;
pub(super) const FILE_READ_ATTRIBUTES: u32 = 0x80;
pub(super) const DELETE: u32 = 0x1_0000;
pub(super) const WRITE_DAC: u32 = 0x4_0000;
pub(super) const WRITE_OWNER: u32 = 0x8_0000;
pub(super) const GENERIC_ALL: u32 = 0x1000_0000;
pub(super) const GENERIC_WRITE: u32 = 0x4000_0000;
pub(super) const GENERIC_READ: u32 = 0x8000_0000;

pub(super) const FILE_SHARE_DELETE: u32 = 0x4;
/// Opens a symbolic link itself.
pub(super) const FILE_FLAG_OPEN_REPARSE_POINT: u32 = 0x20_0000;
/// Needed to open a folder.
pub(super) const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x200_0000;

const ERROR_INVALID_FUNCTION: i32 = 1;
const ERROR_NOT_SUPPORTED: i32 = 50;
const ERROR_INVALID_PARAMETER: i32 = 87;
pub(super) const ERROR_STOPPED_ON_SYMLINK: i32 = 681;

/// Returns whether the file system lacks a call.
pub(super) fn is_unsupported(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(ERROR_INVALID_FUNCTION | ERROR_NOT_SUPPORTED | ERROR_INVALID_PARAMETER))
}

pub(super) fn io_error(error: winsafe::co::ERROR) -> io::Error {
    io::Error::from_raw_os_error(error.raw() as i32)
}
