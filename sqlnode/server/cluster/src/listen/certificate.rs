//! The web listener's TLS certificate, which can be replaced at runtime without affecting open connections.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use rockpool_database::log_target;
use rustls::crypto::ring::default_provider;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;
use zeroize::Zeroizing;

use crate::error::{ConfigError, StartError};

/// The ALPN protocol that an ACME CA uses to validate a domain name (RFC 8737).
pub(super) const ACME_ALPN_PROTOCOL: &[u8] = b"acme-tls/1";
/// Interval at which the operator's certificate files are reloaded.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// A certificate's validity period, in seconds since 1970.
#[derive(Clone, Copy, Debug)]
pub(super) struct Validity {
    pub(super) from_s: i64,
    pub(super) until_s: i64,
}

/// Holds the certificate that a listener currently presents. Handshakes fail while there is none.
#[derive(Debug, Default)]
pub(super) struct CertificateResolver {
    current: Mutex<Option<Arc<CertifiedKey>>>,
    /// The ACME challenge certificate. It is presented instead of the regular one to clients that request
    /// [`ACME_ALPN_PROTOCOL`].
    pub(super) challenge: Mutex<Option<Arc<CertifiedKey>>>,
    /// Expiry of the current certificate, in seconds since 1970.
    pub(super) expiry: Gauge,
    /// Why the latest attempt to get a certificate failed.
    pub(super) problem: Mutex<Option<String>>,
}

impl CertificateResolver {
    /// Installs a certificate for new handshakes, if the key matches it.
    pub(super) fn install(&self, chain_pem: &[u8], key_pem: &[u8]) -> Result<Validity, String> {
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain_pem).collect();
        let chain = chain.map_err(|_| "the certificate's PEM is damaged")?;
        let first = chain.first().ok_or("there is no certificate in PEM (BEGIN CERTIFICATE)")?;
        let (_, parsed) = x509_parser::parse_x509_certificate(first).map_err(|_| "the certificate is damaged")?;
        let (from, until) = (parsed.validity().not_before, parsed.validity().not_after);
        let key = PrivateKeyDer::from_pem_slice(key_pem).map_err(|_| "there is no key in PEM without a passphrase")?;
        let new = CertifiedKey::from_der(chain, key, &default_provider()).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => "the key is not that of the first certificate".to_owned(),
            other => other.to_string(),
        })?;
        let mut current = self.current.lock();
        if current.as_ref().is_none_or(|old| old.cert != new.cert) {
            tracing::info!(target: log_target!(), %until, "a new web certificate is in use");
            self.expiry.set(until.timestamp());
            *current = Some(Arc::new(new));
        }
        Ok(Validity { from_s: from.timestamp(), until_s: until.timestamp() })
    }

    /// Returns the current certificate without its chain.
    pub(super) fn leaf(&self) -> Option<CertificateDer<'static>> {
        self.current.lock().as_ref()?.cert.first().cloned()
    }

    /// Returns a TLS acceptor that offers `protocols` by ALPN and presents the certificate current at each handshake.
    pub(super) fn acceptor(self: &Arc<Self>, protocols: &[&[u8]]) -> Result<TlsAcceptor, StartError> {
        let mut config = rustls::ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| StartError::Tls(error.to_string()))?
            .with_no_client_auth()
            .with_cert_resolver(Arc::clone(self) as _);
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        Ok(TlsAcceptor::from(Arc::new(config)))
    }
}

impl ResolvesServerCert for CertificateResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let challenged = hello.alpn().is_some_and(|protocols| protocols.eq([ACME_ALPN_PROTOCOL]));
        if challenged { self.challenge.lock().clone() } else { self.current.lock().clone() }
    }
}

/// The operator's own certificate files, which an external program renews.
pub(super) struct CertificateFiles {
    chain: PathBuf,
    key: PathBuf,
    certificate: Arc<CertificateResolver>,
}

impl CertificateFiles {
    /// Loads the certificate and key files into `certificate`.
    pub(super) async fn open(
        chain: &Path,
        key: &Path,
        certificate: Arc<CertificateResolver>,
    ) -> Result<Self, ConfigError> {
        let files = CertificateFiles { chain: chain.to_owned(), key: key.to_owned(), certificate };
        files.load().await.map_err(ConfigError::Combination)?;
        Ok(files)
    }

    /// Reloads the certificate and key files periodically, forever. While they are invalid, as when only one has been
    /// rewritten, the last valid pair stays in use.
    pub(super) async fn reload_forever(self) {
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            let error = self.load().await.err();
            let mut last_error = self.certificate.problem.lock();
            if let Some(new) = error.as_ref().filter(|_| error != *last_error) {
                tracing::warn!(target: log_target!(), "{new}; the certificate from before stays in use");
            }
            *last_error = error;
        }
    }

    async fn load(&self) -> Result<Validity, String> {
        let (chain, key) = (read_secret_file(&self.chain).await?, read_secret_file(&self.key).await?);
        let current = self.certificate.install(&chain, &key);
        current.map_err(|why| format!("{} can't be used with {}: {why}", self.chain.display(), self.key.display()))
    }
}

async fn read_secret_file(path: &Path) -> Result<Zeroizing<Vec<u8>>, String> {
    let bytes = tokio::fs::read(path).await.map_err(|error| format!("can't read {}: {error}", path.display()))?;
    Ok(crate::identity::normalize_pem(&Zeroizing::new(bytes)))
}
