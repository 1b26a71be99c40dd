//! gRPC over TLS.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::StreamExt as _;
use hyper_util::rt::TokioIo;
use rockpool_device::client::{Channel, Cluster, Incoming, IncomingPipe, REPLY_BYTES_MAX, Transport};
use rockpool_proto::internal::meta::v1::PipeMessage;
use rockpool_proto::internal::meta::v1::relay_client::RelayClient;
use rockpool_proto::meta::v1::ToCluster;
use rockpool_proto::meta::v1::signalling_client::SignallingClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Request, Status};
use tower::ServiceExt as _;

use super::authority::PinnedAuthority;
use super::dial::{DialError, dial};
use crate::api::ApiError;
use crate::home::{Home, Server};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a client for the cluster configured in `home`. It connects lazily.
pub fn cluster_of(home: &Home) -> Result<Cluster, ApiError> {
    Cluster::new(home, Grpc { home: home.clone(), server: home.must_server()?, new_authority: Arc::default() })
}

struct Grpc {
    home: Home,
    /// The cluster's entry at the start. The home's may pin a later CA.
    server: Server,
    new_authority: Arc<AtomicBool>,
}

#[async_trait::async_trait]
impl Transport for Grpc {
    async fn connect(&self, address: &str) -> Result<Channel, String> {
        let server = Arc::new(self.home.stored_entry_of(&self.server).unwrap_or_else(|| self.server.clone()));
        let (target, new_authority) = (address.to_owned(), Arc::clone(&self.new_authority));
        let connector = tower::service_fn(move |_| {
            let (target, server, new_authority) = (target.clone(), Arc::clone(&server), Arc::clone(&new_authority));
            async move {
                let (stream, verifier) = dial(&target, || PinnedAuthority::of(&server), CONNECT_TIMEOUT).await?;
                new_authority.store(verifier.is_replaced(), Ordering::Relaxed);
                Ok::<_, DialError>(TokioIo::new(stream))
            }
        });
        // The connector adds TLS, so tonic must not.
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|error| error.to_string())?
            .http2_keep_alive_interval(Duration::from_secs(5))
            .keep_alive_timeout(Duration::from_secs(5));
        let channel = endpoint.connect_with_connector(connector).await.map_err(|error| root_cause(&error))?;
        Ok(Channel::new(channel.map_err(|error| Status::from_error(Box::new(error)))))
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

    async fn pipe(
        &self,
        channel: Channel,
        outgoing: Request<mpsc::Receiver<PipeMessage>>,
    ) -> Result<IncomingPipe, Status> {
        Ok(RelayClient::new(channel).pipe(outgoing.map(ReceiverStream::new)).await?.into_inner().boxed())
    }
}

fn root_cause(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    cause.to_string()
}
