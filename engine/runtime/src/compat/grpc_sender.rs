//! Sends messages to older builds that support only gRPC, with one stream per traffic class.

use crate::send_queue::SendQueue;
use crate::tls::TlsOptions;
use rockpool_engine::{NodeId, TrafficClass};
use rockpool_proto::engine::v1 as wire;
use rockpool_proto::engine::v1::transport_client::TransportClient;
use rockpool_proto::limits::{NODE_FRAME_GATHER_BYTES_MAX, NODE_FRAME_MESSAGES_MAX, NODE_MESSAGE_BYTES_MAX};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

/// The ALPN name of HTTP/2, which an older build selects in the TLS handshake.
pub(crate) const GRPC_PROTOCOL: &[u8] = b"h2";
/// The idle time before an HTTP/2 keepalive ping.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// The time to wait for a keepalive response before closing the connection.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// The gRPC client for one other node.
pub(crate) struct GrpcSender {
    from: NodeId,
    to: NodeId,
    endpoint: Endpoint,
    streaming: AtomicBool,
}

impl GrpcSender {
    /// Creates a sender to the node at a `host:port` address, without connecting.
    pub(crate) fn new(
        from: NodeId,
        to: NodeId,
        address: &str,
        tls: &TlsOptions,
    ) -> Result<Self, tonic::transport::Error> {
        let config = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(&tls.authority_pem))
            .identity(Identity::from_pem(&tls.certificate_pem, &tls.key_pem))
            .domain_name(&tls.server_name);
        let endpoint = Endpoint::from_shared(format!("https://{address}"))?
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .tls_config(config)?;
        Ok(GrpcSender { from, to, endpoint, streaming: AtomicBool::new(false) })
    }

    /// Returns true while gRPC streams to the node are open.
    pub(crate) fn is_streaming(&self) -> bool {
        self.streaming.load(Ordering::Relaxed)
    }

    /// Streams the messages in `queues`, which are indexed by traffic class, until a stream fails. Returns the error.
    pub(crate) async fn run(&self, queues: &[SendQueue], connect_timeout: Duration) -> String {
        let carry = |class: TrafficClass| async move {
            let queue = &queues[class as usize];
            queue.wait_nonempty().await;
            match tokio::time::timeout(connect_timeout, self.connect(connect_timeout)).await {
                Ok(Ok(client)) => {
                    self.streaming.store(true, Ordering::Relaxed);
                    self.deliver(class, queue, client).await.message().to_owned()
                }
                Ok(Err(error)) => error,
                Err(_) => "no answer to the handshake".to_owned(),
            }
        };
        let error = tokio::select! {
            error = carry(TrafficClass::Urgent) => error,
            error = carry(TrafficClass::Log) => error,
            error = carry(TrafficClass::Bulk) => error,
        };
        self.streaming.store(false, Ordering::Relaxed);
        error
    }

    async fn connect(&self, timeout: Duration) -> Result<TransportClient<Channel>, String> {
        let channel = self.endpoint.connect_with_connector(rockpool_os::Connector(timeout)).await;
        let channel = channel.map_err(|error| format_error_chain(&error))?;
        Ok(TransportClient::new(channel).max_encoding_message_size(NODE_MESSAGE_BYTES_MAX))
    }

    /// Sends one class's messages until the stream fails.
    async fn deliver(
        &self,
        class: TrafficClass,
        queue: &SendQueue,
        mut client: TransportClient<Channel>,
    ) -> tonic::Status {
        let (frames, receiver) = tokio::sync::mpsc::channel(1);
        let feed = async {
            let mut hello = Some(wire::Hello {
                from: self.from.0,
                to: self.to.0,
                class: match class {
                    TrafficClass::Urgent => wire::Class::Urgent,
                    TrafficClass::Log => wire::Class::Log,
                    TrafficClass::Bulk => wire::Class::Bulk,
                } as i32,
            });
            // Build a frame only when the connection can take it, so that it includes everything queued by then.
            while let Ok(permit) = frames.reserve().await {
                let messages = queue.next_batch(NODE_FRAME_MESSAGES_MAX, NODE_FRAME_GATHER_BYTES_MAX).await;
                permit.send(wire::Frame { hello: hello.take(), messages });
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
}

/// Formats an error with its chain of causes, since tonic's own message is only "transport error".
fn format_error_chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
