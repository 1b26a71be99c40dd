//! Diagnostics for `rockpool doctor`: checks this device and its network against the requirements, and suggests fixes.
//!
//! ```text
//!   machine      CPU, memory, disk, sockets        nat       NAT type
//!   connection   bandwidth and clock offset        verdict   the requirements and their messages
//! ```
//!
//! `verdict` evaluates without I/O; the other modules only measure. Only the cluster, the ICE servers and the open
//! pool are contacted, and nothing is stored.

mod connection;
mod machine;
mod nat;
mod verdict;

use futures::future::join_all;
use rockpool_link::LanScope;

pub use rockpool_device::server::diagnostics::{Check, Nat, Report, Verdict};

use crate::api::{ApiError, Reply, Request, StatusView};
use crate::client::cluster_of;
use crate::home::HomeFolder;
use crate::link::{IceServer, IceTransport, try_relay};
use crate::local_client::LocalClient;
use connection::Direction;
use verdict::Measurements;

/// Runs all checks, which takes a few seconds. Non-empty `servers` override the cluster's ICE servers.
pub async fn examine(home: &HomeFolder, mut servers: Vec<IceServer>) -> Report {
    let mut found = Measurements { machine: machine::measure(home.root()), ..Measurements::default() };
    found.cluster_error = measure_cluster(home, &mut found, &mut servers).await.err().map(|error| error.message);

    let endpoints = || servers.iter().flat_map(|server| server.endpoints().into_iter().map(move |at| (server, at)));
    let stun: Vec<_> = endpoints().map(|(_, at)| at).filter(|at| at.carrier == IceTransport::Udp).collect();
    let relays = endpoints().filter(|(_, at)| at.relays);
    let relays = join_all(relays.map(|(server, at)| async move { (at.carrier, try_relay(server, &at).await) }));
    ([found.ipv4, found.ipv6], found.relays) = tokio::join!(nat::classify_nat(&stun), relays);
    if let Some(status) = open_pool_status(home).await {
        found.unreachable = status.unreachable().to_vec();
        found.pool_failure = status.cluster_failure().map(|why| why.replace(char::is_control, " "));
    }
    verdict::evaluate(&found)
}

async fn open_pool_status(home: &HomeFolder) -> Option<StatusView> {
    let reply = LocalClient::try_connect(home).await.ok()??.request_and_wait(Request::Status, drop).await;
    if let Ok(Reply::Status(status)) = reply { Some(status) } else { None }
}

/// Runs the cluster measurements sequentially, so that they do not interfere with each other.
async fn measure_cluster(
    home: &HomeFolder,
    found: &mut Measurements,
    servers: &mut Vec<IceServer>,
) -> Result<(), ApiError> {
    let cluster = cluster_of(home)?;
    let (round_trip, ahead_s) = connection::measure_rtt_and_clock_skew(&cluster).await?;
    (found.round_trip, found.clock_ahead_s) = (round_trip, Some(ahead_s));
    if servers.is_empty() {
        *servers = IceServer::from_wire(cluster.ice_servers().await?);
    }
    (found.has_pipes, found.relay_shortage) = cluster.check_relay().await.unwrap_or_default();
    found.is_cluster_remote = LanScope::for_cluster(&home.must_server()?.addresses) != LanScope::Loopback;
    found.upload_mbit_per_s = Some(connection::mbit_per_s(&cluster, Direction::Up).await?);
    found.download_mbit_per_s = Some(connection::mbit_per_s(&cluster, Direction::Down).await?);
    Ok(())
}
