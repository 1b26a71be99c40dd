//! How this program reaches the cluster. The calls themselves are every device's: `rockpool_device::client`.
//!
//! ```text
//!   authority   server add: fetches the certificate authority whose fingerprint the address names
//!   grpc        HTTP/2 over TLS, trusting that authority alone
//! ```

mod authority;
mod grpc;

pub use authority::{add_server, fetch_authority};
pub use grpc::cluster_of;
pub use rockpool_device::client::{
    Cluster, ClusterEvent, DeviceIdentity, Invite, ServerAddress, Signalling, SignallingHandle,
};

/// What this device is called, unless somebody names it.
pub(crate) fn host_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if name.is_empty() { "device".into() } else { name }
}
