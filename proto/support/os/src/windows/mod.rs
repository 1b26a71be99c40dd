//! The implementation for Windows 10 and later. The contracts are stated in `unix`; comments here say what differs.

mod acl;
pub mod file;
pub mod folder;
pub mod local_socket;
pub mod machine;
pub mod name;
pub mod network;
pub mod private;
pub mod process;
pub mod signal;
pub mod terminal;
mod win32;
