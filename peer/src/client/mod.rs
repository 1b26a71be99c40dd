//! The native transport to the cluster. The RPCs themselves are shared by all devices, in `rockpool_device::client`.
//!
//! ```text
//!   authority   server add: fetches the CA certificate whose fingerprint is in the address
//!   site        finds that fingerprint for an https:// address
//!   dial        TLS that trusts only that CA, directly or through a `tunnel`
//!   grpc        HTTP/2 over that
//! ```

mod authority;
mod dial;
mod grpc;
mod site;
mod tunnel;

pub use authority::{add_server, fetch_authority};
pub use grpc::cluster_of;
pub use rockpool_device::client::{
    Cluster, ClusterEvent, DeviceIdentity, Invite, ServerAddress, Signalling, SignallingHandle,
};
pub(crate) use site::GivenAddress;

/// Returns the host name, which is the default device name.
pub(crate) fn host_name() -> String {
    let name = rockpool_os::machine::host_name();
    if name.is_empty() { "device".into() } else { name }
}
