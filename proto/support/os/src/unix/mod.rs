//! The implementation for Linux and macOS. What POSIX lacks is in `kernel`.

pub(crate) mod cgroup;
mod errors;
pub mod file;
pub mod folder;
#[cfg(target_os = "linux")]
mod linux;
pub mod local_socket;
pub mod machine;
#[cfg(target_os = "macos")]
mod macos;
pub mod name;
pub mod network;
pub mod private;
pub mod process;
pub mod signal;
pub mod terminal;

#[cfg(target_os = "linux")]
use linux as kernel;
#[cfg(target_os = "macos")]
use macos as kernel;
