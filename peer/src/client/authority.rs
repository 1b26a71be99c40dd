//! CA certificate pinning: turns `rockpool://HOST:PORT/#FINGERPRINT` into a trusted certificate authority.
//!
//! Node certificates are issued by a private CA that the cluster's first node created. The fingerprint in the address
//! (SHA-256 of the CA certificate) is obtained out of band and is the root of trust: a node sends its CA certificate in
//! the handshake, and only one with that hash is accepted. After a rotation the chain also holds the earlier CAs, each
//! with a cross-certificate for its successor.

use super::dial::{DialError, dial};
use crate::api::{ApiError, ErrorCode, Remedy};
use crate::home::{Home, Server};
use rockpool_device::client::ServerAddress;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use sha2::{Digest, Sha256};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The name that every node's certificate carries, whatever its addresses.
pub(crate) const CLUSTER_TLS_NAME: &str = "rockpool.internal";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How many certificates of a node's chain are tried as its CA.
const CHAIN_CERTIFICATES_MAX: usize = 16;

/// Verifies a cluster's CA certificate and saves the cluster as this home's server. The login is kept if the node is also
/// valid under a CA that the configured cluster has had.
pub async fn add_server(home: &Home, address: &ServerAddress) -> Result<(), ApiError> {
    let (server, valid_under) = verify_node(address).await?;
    let known = home.server()?;
    if known.as_ref().is_some_and(|known| home.fingerprints_of(known).iter().any(|it| valid_under.contains(it))) {
        return home.save_same_cluster(&server);
    }
    if known.is_some()
        && let Some(session) = home.session()?
    {
        let cause = format!("{} is logged in on another cluster here", session.login_name);
        let advice = ". Log out first, or give this cluster another --home";
        return Err(ApiError::new(ErrorCode::Denied, cause).with_remedy(Remedy::LogOut, advice));
    }
    home.save_server(&server)
}

/// Connects once, checks the node against the fingerprint, and returns the authority's certificate as PEM.
pub async fn fetch_authority(server: &ServerAddress) -> Result<String, ApiError> {
    Ok(verify_node(server).await?.0.authority_pem)
}

/// Returns the cluster's entry, and the fingerprints of all CAs in the node's chain under which it is valid. They come
/// from one handshake, since an impostor could pass a second one on to the real cluster.
async fn verify_node(server: &ServerAddress) -> Result<(Server, Vec<String>), ApiError> {
    let dialled = dial(&server.address, || PinnedAuthority::new(&server.fingerprint), CONNECT_TIMEOUT).await;
    let (mut stream, verifier) = dialled.map_err(|error| match error {
        DialError::OtherAuthority => ApiError::new(
            ErrorCode::Denied,
            format!(
                "the node at {} does not have the fingerprint in the address: it belongs to another cluster, or the \
                 connection is being intercepted. Ask the operator for the address again",
                server.address
            ),
        ),
        _ => ApiError::new(ErrorCode::Unavailable, format!("no cluster answers at {}: {error}", server.address)),
    })?;
    let _ = tokio::io::AsyncWriteExt::shutdown(&mut stream).await;
    let chain = stream.get_ref().1.peer_certificates().and_then(<[_]>::split_first);
    let (leaf, rest) = chain.expect("a handshake succeeds only with a certificate");
    let authority = verifier.find_authority(rest).expect("the handshake succeeds only after the authority was found");
    let name = ServerName::try_from(CLUSTER_TLS_NAME).expect("a constant DNS name");
    let is_valid = |root: &&CertificateDer<'_>| verifier.verify_under(root, leaf, rest, &name, UnixTime::now()).is_ok();
    let valid_under =
        rest.iter().take(CHAIN_CERTIFICATES_MAX).filter(is_valid).map(|root| fingerprint_of(root)).collect();
    Ok((Server::pinning(server.address.clone(), authority), valid_under))
}

fn fingerprint_of(certificate: &[u8]) -> String {
    hex::encode(Sha256::digest(certificate))
}

/// Trusts exactly one certificate authority: a stored one, or the one with its hash in the chain that the server sends.
#[derive(Debug)]
pub(super) struct PinnedAuthority {
    fingerprint: String,
    stored: Option<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
    mismatch: OnceLock<()>,
    replaced: OnceLock<()>,
}

impl PinnedAuthority {
    fn new(fingerprint: &str) -> Self {
        Self {
            fingerprint: fingerprint.to_string(),
            stored: None,
            provider: Arc::new(rustls::crypto::ring::default_provider()),
            mismatch: OnceLock::new(),
            replaced: OnceLock::new(),
        }
    }

    pub(super) fn of(server: &Server) -> Self {
        let stored = CertificateDer::from_pem_slice(server.authority_pem.as_bytes()).ok();
        Self { stored, ..Self::new(&server.fingerprint) }
    }

    /// Returns whether a node was refused because its chain does not hold this CA.
    pub(super) fn is_mismatch(&self) -> bool {
        self.mismatch.get().is_some()
    }

    /// Returns whether a node was accepted through a cross-certificate.
    pub(super) fn is_replaced(&self) -> bool {
        self.replaced.get().is_some()
    }

    fn find_authority<'a>(&'a self, chain: &'a [CertificateDer<'a>]) -> Option<&'a CertificateDer<'a>> {
        self.stored.as_ref().or_else(|| chain.iter().find(|it| fingerprint_of(it) == self.fingerprint))
    }

    fn verify_under(
        &self,
        authority: &CertificateDer<'_>,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone())?;
        let webpki = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), self.provider.clone())
            .build()
            .map_err(|error| Error::General(error.to_string()))?;
        webpki.verify_server_cert(leaf, intermediates, name, &[], now)
    }
}

impl ServerCertVerifier for PinnedAuthority {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = match self.find_authority(intermediates) {
            Some(authority) => self.verify_under(authority, end_entity, intermediates, server_name, now),
            None => Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)),
        };
        if verified.is_err() && intermediates.iter().all(|it| fingerprint_of(it) != self.fingerprint) {
            let _ = self.mismatch.set(());
        } else if intermediates.first().is_some_and(|issuer| fingerprint_of(issuer) != self.fingerprint) {
            let _ = self.replaced.set(());
        }
        verified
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
