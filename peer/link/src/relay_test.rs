//! Tests a TURN server by allocating a relay through a real link.

use std::time::Duration;

use crate::driver::{LinkEvent, turn_stream};
use crate::link::Link;
use crate::servers::{Endpoint, IceServer, IceTransport};
use crate::settings::LinkConfig;

const RELAY_ALLOCATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Allocates and releases a relay at one endpoint of `server`. The error describes why allocation failed.
pub async fn try_relay(server: &IceServer, endpoint: &Endpoint) -> Result<(), String> {
    if endpoint.carrier != IceTransport::Udp {
        // Connect to a TCP or TLS server directly first, since a WebRTC link would not report the connection error.
        let connected = tokio::time::timeout(RELAY_ALLOCATION_TIMEOUT, turn_stream::connect(endpoint, None)).await;
        connected.map_err(|_| "no answer")?.map_err(|error| error.to_string())?;
    }
    let config = LinkConfig { ice_servers: vec![server.with_only_endpoint(endpoint)], ..LinkConfig::default() };
    let (link, mut events) = Link::new(&config).await.map_err(|error| error.to_string())?;
    link.create_offer().await.map_err(|error| error.to_string())?;
    let gathering = async {
        while let Some(LinkEvent::Candidate(Some(found))) = events.recv().await {
            if found.candidate.contains(" typ relay") {
                return Ok(());
            }
        }
        Err(link.relay_failure().unwrap_or_else(|| "out of reach".into()))
    };
    let outcome = tokio::time::timeout(RELAY_ALLOCATION_TIMEOUT, gathering).await;
    drop(events);
    link.close().await;
    outcome.map_err(|_| "no answer")?
}
