//! Classifies the errors of system calls.

use rustix::io::Errno;

/// Returns whether the kernel or the file system lacks a call, or one of its flags.
pub(super) fn is_unsupported(error: Errno) -> bool {
    [Errno::OPNOTSUPP, Errno::NOTSUP, Errno::NOSYS, Errno::INVAL].contains(&error)
}
