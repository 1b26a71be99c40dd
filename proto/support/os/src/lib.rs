//! What the programs ask of the operating system.
//!
//! Both use the name lookups, which tolerate slow DNS, and the node uses the memory limit. The modules hold every call
//! of `rockpool` that differs between systems. They are named by purpose and decide nothing.

mod connect;
mod exposure;
mod held_files;
#[doc(hidden)]
pub mod memory;
mod proxy;
mod resolver;
#[cfg(test)]
mod tests;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

pub use connect::{Connector, connect};
pub use exposure::Exposure;
#[doc(hidden)]
pub use held_files::{rename, retry_while_held};
#[doc(hidden)]
pub use proxy::{ProxyConnector, connect_via_proxy};
pub use resolver::resolve;
#[cfg(unix)]
pub use unix::cgroup::memory_limit_bytes;
#[cfg(unix)]
pub use unix::{file, folder, local_socket, machine, name, network, private, process, signal, terminal};
#[cfg(windows)]
pub use windows::{file, folder, local_socket, machine, name, network, private, process, signal, terminal};
