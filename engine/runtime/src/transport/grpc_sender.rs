//! Sending to a node of a build that knows no links: a gRPC stream for each class. Goes when cluster version 1 does.

use super::{Peer, TlsOptions, Transport};
use rockpool_engine::Class;
use rockpool_proto::engine::v1 as wire;
use rockpool_proto::engine::v1::transport_client::TransportClient;
use rockpool_proto::limits::NODE_MESSAGE_BYTES_MAX;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

/// A connection that is silent this long is asked whether it still lives,
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// and given up when it does not answer in this time.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// Settings of the connections to an address, "host:port".
pub(super) fn endpoint(address: &str, tls: &TlsOptions) -> Result<Endpoint, tonic::transport::Error> {
    let config = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(&tls.authority_pem))
        .identity(Identity::from_pem(&tls.certificate_pem, &tls.key_pem))
        .domain_name(&tls.server_name);
    let endpoint = Endpoint::from_shared(format!("https://{address}"))?
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true);
    endpoint.tls_config(config)
}

/// Carries messages to one node until a stream breaks; why it did.
pub(super) async fn run(transport: &Transport, peer: &Peer, connect_timeout: Duration) -> String {
    let carry = |class: Class| async move {
        peer.queues[class as usize].filled().await;
        match tokio::time::timeout(connect_timeout, connect(peer)).await {
            Ok(Ok(client)) => {
                peer.streaming.store(true, Ordering::Relaxed);
                deliver(transport, peer, class, client).await.message().to_owned()
            }
            Ok(Err(error)) => error,
            Err(_) => "no answer to the handshake".to_owned(),
        }
    };
    let error = tokio::select! {
        error = carry(Class::Urgent) => error,
        error = carry(Class::Log) => error,
        error = carry(Class::Bulk) => error,
    };
    peer.streaming.store(false, Ordering::Relaxed);
    error
}

async fn connect(peer: &Peer) -> Result<TransportClient<tonic::transport::Channel>, String> {
    let channel = peer.endpoint.connect().await.map_err(|error| with_causes(&error))?;
    Ok(TransportClient::new(channel).max_encoding_message_size(NODE_MESSAGE_BYTES_MAX))
}

/// An error with what caused it: tonic's own says "transport error" and no more.
fn with_causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

/// Sends until the stream ends, which it does only by failing.
async fn deliver(
    transport: &Transport,
    peer: &Peer,
    class: Class,
    mut client: TransportClient<tonic::transport::Channel>,
) -> tonic::Status {
    let (frames, receiver) = tokio::sync::mpsc::channel(1);
    let feed = async {
        let mut hello = Some(wire::Hello {
            from: transport.node.0,
            to: peer.node.0,
            class: match class {
                Class::Urgent => wire::Class::Urgent,
                Class::Log => wire::Class::Log,
                Class::Bulk => wire::Class::Bulk,
            } as i32,
        });
        // Frames are made when the connection can take one, so that each holds all that waits by then.
        while let Ok(place) = frames.reserve().await {
            let messages = peer.queues[class as usize].next_frame().await;
            place.send(wire::Frame { hello: hello.take(), messages });
        }
        std::future::pending().await
    };
    let call = client.deliver(tokio_stream::wrappers::ReceiverStream::new(receiver));
    tokio::select! {
        answer = call => match answer {
            Ok(_) => tonic::Status::aborted("the other side ended the stream"),
            Err(status) => status,
        },
        never = feed => never,
    }
}
