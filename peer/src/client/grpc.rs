//! gRPC over TLS.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::StreamExt as _;
use rockpool_device::client::{Channel, Cluster, Incoming, REPLY_BYTES_MAX, Transport};
use rockpool_proto::meta::v1::ToCluster;
use rockpool_proto::meta::v1::signalling_client::SignallingClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{ClientTlsConfig, Endpoint};
use tonic::{Request, Status};
use tower::ServiceExt as _;

use super::authority::{CLUSTER_TLS_NAME, PinnedAuthority};
use crate::api::ApiError;
use crate::home::{Home, Server};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a client for the cluster configured in `home`. It connects lazily.
pub fn cluster_of(home: &Home) -> Result<Cluster, ApiError> {
    Cluster::new(home, Grpc { home: home.clone(), server: home.must_server()?, new_authority: AtomicBool::default() })
}

struct Grpc {
    home: Home,
    /// The cluster's entry at the start. The home's may pin a later CA.
    server: Server,
    new_authority: AtomicBool,
}

#[async_trait::async_trait]
impl Transport for Grpc {
    async fn connect(&self, address: &str) -> Result<Channel, String> {
        let stored = self.home.stored_entry_of(&self.server);
        let verifier = Arc::new(PinnedAuthority::of(stored.as_ref().unwrap_or(&self.server)));
        let tls = ClientTlsConfig::new().domain_name(CLUSTER_TLS_NAME);
        let endpoint = Endpoint::from_shared(format!("https://{address}"))
            .and_then(|endpoint| endpoint.tls_config_with_verifier(tls, verifier.clone()))
            .map_err(|error| error.to_string())?
            .http2_keep_alive_interval(Duration::from_secs(5))
            .keep_alive_timeout(Duration::from_secs(5));
        // The first lookup of a name may take longer than the timeout below, and later ones don't.
        rockpool_os::resolve(address).await.map_err(|error| error.to_string())?;
        let connect = endpoint.connect_with_connector(rockpool_os::Connector(CONNECT_TIMEOUT));
        match tokio::time::timeout(CONNECT_TIMEOUT * 2, connect).await {
            Ok(Ok(channel)) => {
                self.new_authority.store(verifier.is_replaced(), Ordering::Relaxed);
                Ok(Channel::new(channel.map_err(|error| Status::from_error(Box::new(error)))))
            }
            Ok(Err(_)) if verifier.is_mismatch() => {
                Err("its certificate is not from the authority that this device trusts; \
                ask the operator for the cluster's address, and run: rockpool server add ADDRESS"
                    .into())
            }
            Ok(Err(error)) => Err(root_cause(&error)),
            Err(_) => Err("no answer in time".into()),
        }
    }

    fn has_seen_new_authority(&self) -> bool {
        self.new_authority.load(Ordering::Relaxed)
    }

    fn can_choose_node(&self) -> bool {
        true
    }

    async fn attach(&self, channel: Channel, outgoing: Request<mpsc::Receiver<ToCluster>>) -> Result<Incoming, Status> {
        let mut client = SignallingClient::new(channel).max_decoding_message_size(REPLY_BYTES_MAX);
        Ok(client.attach(outgoing.map(ReceiverStream::new)).await?.into_inner().boxed())
    }
}

fn root_cause(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    cause.to_string()
}
