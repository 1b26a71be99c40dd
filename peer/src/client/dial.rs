//! Opens a TLS connection to a node under the cluster's CA: directly, or else through a reverse proxy's WebSocket.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::client::danger::ServerCertVerifier;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::authority::{CLUSTER_TLS_NAME, PinnedAuthority};
use super::tunnel;

/// The addresses at which the last connection needed a tunnel.
static TUNNELLED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

pub(super) trait Io: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Io for T {}

/// A verified connection, and the verifier that has seen its certificates.
pub(super) type Dialled = (TlsStream<Box<dyn Io>>, Arc<PinnedAuthority>);

#[derive(Debug, thiserror::Error)]
pub(super) enum DialError {
    #[error(
        "its certificate is not from the authority that this device trusts; ask the operator for the cluster's address, \
         and run: rockpool server add ADDRESS"
    )]
    OtherAuthority,
    #[error("the web server there answers {0}: the node behind it is down, or it passes on no WebSockets")]
    Http(hyper::StatusCode),
    #[error("no answer in time")]
    Late,
    #[error("{0}")]
    Io(String),
}

impl From<io::Error> for DialError {
    fn from(error: io::Error) -> Self {
        DialError::Io(error.to_string())
    }
}

/// Connects to `HOST:PORT`. TCP gets `timeout`, and each handshake twice that.
pub(super) async fn dial(
    address: &str,
    pinned: impl Fn() -> PinnedAuthority,
    timeout: Duration,
) -> Result<Dialled, DialError> {
    let mut direct_error = None;
    if !TUNNELLED.lock().remove(address) {
        let socket = rockpool_os::connect_via_proxy(address, timeout).await?;
        match within(timeout * 2, handshake(Box::new(socket), pinned())).await {
            // On port 443 a firewall may have dropped the unusual name. Elsewhere the node is frozen.
            Err(error) if !matches!(error, DialError::Late) || address.ends_with(":443") => direct_error = Some(error),
            outcome => return outcome,
        }
    }
    let socket = rockpool_os::connect_via_proxy(address, timeout).await?;
    let stream = within(timeout * 2, tunnel::open(socket, address)).await.map_err(|error| match error {
        DialError::Http(_) => error,
        _ => direct_error.unwrap_or(error),
    })?;
    let dialled = within(timeout * 2, handshake(stream, pinned())).await?;
    TUNNELLED.lock().insert(address.to_owned());
    Ok(dialled)
}

async fn within<T>(timeout: Duration, step: impl Future<Output = Result<T, DialError>>) -> Result<T, DialError> {
    tokio::time::timeout(timeout, Box::pin(step)).await.unwrap_or(Err(DialError::Late))
}

async fn handshake(stream: Box<dyn Io>, verifier: PinnedAuthority) -> Result<Dialled, DialError> {
    let (verifier, name) = (Arc::new(verifier), ServerName::try_from(CLUSTER_TLS_NAME).expect("a constant DNS name"));
    match connector(verifier.clone(), b"h2").connect(name, stream).await {
        Ok(stream) => Ok((stream, verifier)),
        Err(_) if verifier.is_mismatch() => Err(DialError::OtherAuthority),
        Err(error) => Err(error.into()),
    }
}

pub(super) fn connector(verifier: Arc<dyn ServerCertVerifier>, protocol: &[u8]) -> TlsConnector {
    let mut config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring supports the default protocol versions")
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.to_vec()];
    TlsConnector::from(Arc::new(config))
}

/// Returns the host of `HOST:PORT`.
pub(super) fn server_name(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    ServerName::try_from(host.to_owned()).map_err(io::Error::other)
}
