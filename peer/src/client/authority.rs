//! CA certificate pinning: turns `rockpool://HOST:PORT/#FINGERPRINT` into a trusted certificate authority.
//!
//! Node certificates are issued by a private CA that the cluster's first node created. The fingerprint in the address
//! (SHA-256 of the CA certificate) is obtained out of band and is the root of trust: a node sends its CA certificate in
//! the handshake, and only one with that hash is accepted.

use crate::api::{ApiError, ErrorCode, Remedy};
use crate::home::{Home, Server};
use base64::Engine as _;
use rockpool_device::client::ServerAddress;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use sha2::{Digest, Sha256};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio_rustls::TlsConnector;

/// The name that every node's certificate carries, whatever its addresses.
pub(crate) const CLUSTER_TLS_NAME: &str = "rockpool.internal";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Verifies a cluster's CA certificate and saves the cluster as this home's server.
pub async fn add_server(home: &Home, address: &ServerAddress) -> Result<(), ApiError> {
    let authority_pem = fetch_authority(address).await?;
    if let Some(known) = home.server()?
        && known.fingerprint != address.fingerprint
        && let Some(session) = home.session()?
    {
        let cause = format!("{} is logged in on another cluster here", session.login_name);
        let advice = ". Log out first, or give this cluster another --home";
        return Err(ApiError::new(ErrorCode::Denied, cause).with_remedy(Remedy::LogOut, advice));
    }
    home.save_server(&Server {
        addresses: vec![address.address.clone()],
        fingerprint: address.fingerprint.clone(),
        authority_pem,
        cluster_id: String::new(),
    })
}

/// Connects once, checks the node against the fingerprint, and returns the authority's certificate as PEM.
pub async fn fetch_authority(server: &ServerAddress) -> Result<String, ApiError> {
    let unreachable = |what: String| {
        ApiError::new(ErrorCode::Unavailable, format!("no cluster answers at {}: {what}", server.address))
    };
    let verifier = Arc::new(PinnedAuthority::new(&server.fingerprint));
    let config = ClientConfig::builder_with_provider(verifier.provider.clone())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default protocol versions")
        .dangerous()
        .with_custom_certificate_verifier(verifier.clone())
        .with_no_client_auth();
    let stream = rockpool_os::connect(&server.address, CONNECT_TIMEOUT).await;
    let stream = stream.map_err(|error| unreachable(error.to_string()))?;
    let handshake = async {
        let name = ServerName::try_from(CLUSTER_TLS_NAME).expect("a constant DNS name");
        TlsConnector::from(Arc::new(config)).connect(name, stream).await.map_err(|error| {
            if verifier.mismatch.get().is_some() {
                ApiError::new(
                    ErrorCode::Denied,
                    format!(
                        "the node at {} does not have the fingerprint in the address: it belongs to another cluster, or \
                         the connection is being intercepted. Ask the operator for the address again",
                        server.address
                    ),
                )
            } else {
                unreachable(error.to_string())
            }
        })
    };
    let mut stream = tokio::time::timeout(CONNECT_TIMEOUT, handshake)
        .await
        .map_err(|_| unreachable("no answer in time".into()))??;
    let _ = tokio::io::AsyncWriteExt::shutdown(&mut stream).await;
    let der = verifier.authority.get().expect("the handshake succeeds only after the authority was found");
    Ok(der_to_pem(der))
}

fn der_to_pem(der: &CertificateDer<'_>) -> String {
    let text = base64::engine::general_purpose::STANDARD.encode(der);
    let mut lines = String::from("-----BEGIN CERTIFICATE-----\n");
    for start in (0..text.len()).step_by(64) {
        lines.push_str(&text[start..text.len().min(start + 64)]);
        lines.push('\n');
    }
    lines.push_str("-----END CERTIFICATE-----\n");
    lines
}

/// Trusts exactly one certificate authority, recognised by its hash in the chain that the server sends.
#[derive(Debug)]
struct PinnedAuthority {
    fingerprint: String,
    provider: Arc<CryptoProvider>,
    authority: OnceLock<CertificateDer<'static>>,
    mismatch: OnceLock<()>,
}

impl PinnedAuthority {
    fn new(fingerprint: &str) -> Self {
        Self {
            fingerprint: fingerprint.to_string(),
            provider: Arc::new(rustls::crypto::ring::default_provider()),
            authority: OnceLock::new(),
            mismatch: OnceLock::new(),
        }
    }
}

impl ServerCertVerifier for PinnedAuthority {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let pinned =
            intermediates.iter().find(|certificate| hex::encode(Sha256::digest(certificate)) == self.fingerprint);
        let Some(authority) = pinned else {
            let _ = self.mismatch.set(());
            return Err(Error::InvalidCertificate(CertificateError::UnknownIssuer));
        };
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone().into_owned())?;
        let webpki = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), self.provider.clone())
            .build()
            .map_err(|error| Error::General(error.to_string()))?;
        let verified = webpki.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)?;
        let _ = self.authority.set(authority.clone().into_owned());
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
