//! TLS under the cluster's CA for the gRPC and HTTP listeners, following rotations.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use rockpool_database::log_target;
use rustls::pki_types::CertificateDer;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use crate::error::StartError;
use crate::identity::NodeTls;

/// The gRPC listener's TLS acceptor. Each change builds a new one, so that no earlier session can be resumed.
pub(super) struct GrpcAcceptor(Mutex<(TlsAcceptor, watch::Receiver<NodeTls>)>);

impl GrpcAcceptor {
    pub(super) fn new(first: &NodeTls, changes: watch::Receiver<NodeTls>) -> Result<GrpcAcceptor, StartError> {
        Ok(GrpcAcceptor(Mutex::new((Arc::new(first.grpc_server_config()?).into(), changes))))
    }

    pub(super) fn current(&self) -> TlsAcceptor {
        let (acceptor, changes) = &mut *self.0.lock();
        if changes.has_changed().unwrap_or(false) {
            match changes.borrow_and_update().grpc_server_config() {
                Ok(config) => *acceptor = Arc::new(config).into(),
                Err(error) => {
                    tracing::error!(target: log_target!(), %error, "the node's new certificate can't be used")
                }
            }
        }
        acceptor.clone()
    }
}

/// Waits until the chain that a client presented is no longer trusted. Never returns for a client without one.
pub(super) async fn wait_until_untrusted(
    mut tls: watch::Receiver<NodeTls>,
    presented: Option<Arc<Vec<CertificateDer<'static>>>>,
) {
    if let Some(chain) = presented
        && tls.wait_for(|tls| !tls.trusts(&chain)).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

struct CurrentCertificate(watch::Receiver<NodeTls>);

impl fmt::Debug for CurrentCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CurrentCertificate")
    }
}

impl ResolvesServerCert for CurrentCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.borrow().public_key_and_chain().ok().map(Arc::new)
    }
}

/// Returns an acceptor for the HTTP listener that presents the certificate current at each handshake.
pub fn http_acceptor(tls: watch::Receiver<NodeTls>) -> Result<TlsAcceptor, StartError> {
    let mut config = tls.borrow().server_config()?;
    config.cert_resolver = Arc::new(CurrentCertificate(tls));
    Ok(Arc::new(config).into())
}
