//! The implementation for Unix. What POSIX lacks is in `kernel`.

pub(crate) mod cgroup;
mod errors;
pub mod file;
pub mod folder;
mod linux;
pub mod local_socket;
pub mod machine;
pub mod name;
pub mod network;
pub mod private;
pub mod process;
pub mod signal;
pub mod terminal;

use linux as kernel;
