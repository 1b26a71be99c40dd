//! TURN over TCP and TLS (RFC 8656): connection setup and message framing, for networks that block UDP.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::mpsc;
use tokio_rustls::TlsConnector;

use crate::servers::{Endpoint, IceTransport};

const STUN_HEADER_BYTES: usize = 20;
/// The capacity of a stream's queues. Further outgoing messages are dropped, as by a router.
const MESSAGES_QUEUED_MAX: usize = 1024;
/// The maximum number of messages per write.
const WRITE_MESSAGES_MAX: usize = 32;
/// How long a stream that is no longer needed may take to write its last messages.
const LINGER: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// A TLS connector that trusts the CAs in `$SSL_CERT_FILE`, or else the system's. Without any, all servers are
/// rejected.
static TLS_CONNECTOR: LazyLock<TlsConnector> = LazyLock::new(|| {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rockpool_os::network::trusted_certificates());
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring supports the default protocol versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    TlsConnector::from(Arc::new(config))
});

/// A TCP or TLS stream.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Connects to a TURN server over TCP or TLS, or to the address `at` that it has redirected to. A proxy gets the name,
/// which this host may be unable to resolve.
pub(crate) async fn connect(server: &Endpoint, at: Option<SocketAddr>) -> io::Result<Box<dyn Stream>> {
    let address = at.map_or_else(|| server.to_string(), |at| at.to_string());
    let stream = rockpool_os::connect_via_proxy(&address, CONNECT_TIMEOUT).await?;
    stream.set_nodelay(true)?;
    if server.carrier != IceTransport::Tls {
        return Ok(Box::new(stream));
    }
    let name = ServerName::try_from(server.host.clone()).map_err(io::Error::other)?;
    Ok(Box::new(tokio::time::timeout(CONNECT_TIMEOUT, TLS_CONNECTOR.connect(name, stream)).await??))
}

/// A stream to a TURN server, served by a task that ends soon after this is dropped.
pub(super) struct TurnStream {
    outgoing: mpsc::Sender<Vec<u8>>,
    /// The server's messages. Closes when the stream fails.
    pub(super) incoming: mpsc::Receiver<Vec<u8>>,
}

impl TurnStream {
    /// Starts to connect. Messages can be sent at once.
    pub(super) fn open(server: Endpoint, at: Option<SocketAddr>) -> TurnStream {
        let (outgoing, to_write) = mpsc::channel(MESSAGES_QUEUED_MAX);
        let (received, incoming) = mpsc::channel(MESSAGES_QUEUED_MAX);
        tokio::spawn(async move {
            let abandoned = async {
                received.closed().await;
                tokio::time::sleep(LINGER).await;
            };
            tokio::select! {
                () = abandoned => {}
                outcome = forward(&server, at, to_write, &received) => if let Err(error) = outcome {
                    tracing::info!(%error, server = server.url(), "the stream to a relay ended");
                },
            }
        });
        TurnStream { outgoing, incoming }
    }

    pub(super) fn send(&self, message: &[u8]) {
        let _ = self.outgoing.try_send(message.to_vec());
    }
}

async fn forward(
    server: &Endpoint,
    at: Option<SocketAddr>,
    mut to_write: mpsc::Receiver<Vec<u8>>,
    received: &mpsc::Sender<Vec<u8>>,
) -> io::Result<()> {
    let (reader, mut writer) = tokio::io::split(connect(server, at).await?);
    let writing = async {
        let (mut batch, mut bytes) = (Vec::new(), Vec::new());
        while to_write.recv_many(&mut batch, WRITE_MESSAGES_MAX).await > 0 {
            bytes.clear();
            for message in batch.drain(..) {
                bytes.extend(message);
                bytes.resize(bytes.len().next_multiple_of(4), 0);
            }
            writer.write_all(&bytes).await?;
            writer.flush().await?;
        }
        Ok(())
    };
    let reading = async {
        let mut reader = BufReader::with_capacity(64 * 1024, reader);
        loop {
            let mut message = Vec::new();
            read_message(&mut reader, &mut message).await?;
            let _ = received.send(message).await;
        }
    };
    tokio::select! {
        ended = writing => ended,
        ended = reading => ended,
    }
}

/// Reads one STUN or ChannelData message, including its padding, replacing the contents of `message`.
async fn read_message(from: &mut (impl AsyncRead + Unpin), message: &mut Vec<u8>) -> io::Result<()> {
    message.resize(4, 0);
    from.read_exact(message).await?;
    let header_bytes = match message[0] >> 6 {
        0 => STUN_HEADER_BYTES,
        1 => 4,
        _ => return Err(io::Error::other("the server does not speak TURN")),
    };
    let length = usize::from(u16::from_be_bytes([message[2], message[3]]));
    message.resize(header_bytes + length.next_multiple_of(4), 0);
    from.read_exact(&mut message[4..]).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn splits_a_turn_stream_into_messages() {
        let data = b"\x40\x00\x00\x05hello\0\0\0";
        let stun = rockpool_proto::stun::request([7; 12], rockpool_proto::stun::AnswerFrom::OtherPort);
        let all = [&data[..], &stun, b"\xff\xff\0\0"].concat();
        let (mut stream, mut message) = (&all[..], Vec::new());
        for wanted in [&data[..], &stun] {
            read_message(&mut stream, &mut message).await.unwrap();
            assert_eq!(message, wanted);
        }
        assert!(read_message(&mut stream, &mut message).await.is_err());
        assert!(read_message(&mut &data[..7], &mut message).await.is_err());
    }
}
