//! The cluster's certificate authority (CA) and the node certificates that it issues.
//!
//! The first node creates the CA. Every joining node receives its key, over a connection authenticated by the
//! fingerprint in the join token, so that any node can admit the next. The CA issues certificates only to nodes, so
//! presenting one proves that the peer is a node of this cluster, and which.
//!
//! Rockpool's clients verify the name [`INTERNAL_NAME`], so that a node can be reached at any address. The
//! certificate's other host names are for `psql` with `sslmode=verify-full`.

use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use rockpool_proto::NodeId;
use rustls::pki_types::{CertificateDer, CertificateSigningRequestDer, PrivateKeyDer, PrivatePkcs8KeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use super::folder::write_atomically;
use super::pem::{CERTIFICATE, PRIVATE_KEY, damaged_file, der_to_pem, read_blocks};
use crate::error::StartError;

/// The DNS name in every node's certificate.
pub const INTERNAL_NAME: &str = "rockpool.internal";
/// Prefix of the common name in a node's certificate. The node id follows it.
const NODE_SUBJECT_PREFIX: &str = "rockpool node ";

/// SHA-256 of the CA's certificate (DER), as included in cluster addresses and join tokens.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint(pub [u8; 32]);

impl Fingerprint {
    pub fn of(certificate: &[u8]) -> Self {
        Fingerprint(Sha256::digest(certificate).into())
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fingerprint({self})")
    }
}

impl FromStr for Fingerprint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let pasted = rockpool_text::Pasted::new(text);
        let bytes = pasted.long_words(1).find_map(|at| pasted.hex(at));
        bytes.map(Fingerprint).ok_or_else(|| "a fingerprint is 64 hexadecimal digits".to_owned())
    }
}

/// The cluster's certificate authority: its certificate and signing key.
#[derive(Clone)]
pub struct Authority {
    certificate: CertificateDer<'static>,
    key: Zeroizing<Vec<u8>>,
}

/// A node's private key and its certificate signing request.
pub struct NodeKey {
    key: Zeroizing<Vec<u8>>,
    /// The certificate signing request (PKCS #10, DER).
    pub request: Vec<u8>,
}

/// A node's TLS credentials: its certificate and key, and the CA certificate that it verifies peers against.
#[derive(Clone)]
pub struct NodeTls {
    /// The CA's certificate.
    pub authority: CertificateDer<'static>,
    pub certificate: CertificateDer<'static>,
    key: Arc<Zeroizing<Vec<u8>>>,
    /// During a rotation, the CA that is not retired yet.
    pub(super) previous_authority: Option<CertificateDer<'static>>,
    /// That CA's certificate for the same key, which SQL and HTTP clients are shown. OpenSSL would refuse a
    /// cross-certificate, because a CA's path length is 0.
    pub(super) previous_certificate: Option<CertificateDer<'static>>,
    /// The replaced CAs with their cross-certificates, through which a client that pins one of them verifies this node.
    pub(super) chain: Vec<CertificateDer<'static>>,
}

fn tls_error(error: impl fmt::Display) -> StartError {
    StartError::Tls(error.to_string())
}

fn key_pair_from_pkcs8(pkcs8: &[u8]) -> Result<KeyPair, StartError> {
    KeyPair::try_from(pkcs8).map_err(tls_error)
}

fn named(name: &str) -> DistinguishedName {
    let mut subject = DistinguishedName::new();
    subject.push(DnType::OrganizationName, "Rockpool");
    subject.push(DnType::CommonName, name);
    subject
}

fn authority_params(cluster: &str, constraints: BasicConstraints) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = named(&format!("rockpool cluster {cluster}"));
    params.is_ca = IsCa::Ca(constraints);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// Returns when a certificate expires, in seconds since 1970, or 0 if it is damaged.
pub fn expiry_of(certificate: &[u8]) -> i64 {
    x509_parser::parse_x509_certificate(certificate).map_or(0, |(_, parsed)| parsed.validity().not_after.timestamp())
}

impl Authority {
    /// Generates a new self-signed CA for a cluster.
    pub fn generate(cluster: &str) -> Result<Authority, StartError> {
        let key = KeyPair::generate().map_err(tls_error)?;
        let params = authority_params(cluster, BasicConstraints::Constrained(0));
        let certificate = params.self_signed(&key).map_err(tls_error)?;
        Ok(Authority { certificate: certificate.der().clone(), key: Zeroizing::new(key.serialize_der()) })
    }

    /// Generates a CA that replaces this one, and a cross-certificate: the new CA's name and key, signed by this one.
    #[doc(hidden)]
    pub fn generate_successor(&self, name: &str) -> Result<(Authority, CertificateDer<'static>), StartError> {
        let successor = Authority::generate(name)?;
        // The cross-certificates of later rotations follow this one in a path.
        let mut params = authority_params(name, BasicConstraints::Unconstrained);
        params.use_authority_key_identifier_extension = true;
        let cross = params.signed_by(&key_pair_from_pkcs8(&successor.key)?, &self.issuer()?).map_err(tls_error)?;
        Ok((successor, cross.der().clone()))
    }

    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, StartError> {
        Issuer::from_ca_cert_der(&self.certificate, key_pair_from_pkcs8(&self.key)?).map_err(tls_error)
    }

    /// Builds a CA from a certificate and key, and rejects a key that does not match the certificate.
    pub fn from_parts(certificate: Vec<u8>, key: Vec<u8>) -> Result<Authority, StartError> {
        let authority = Authority { certificate: certificate.into(), key: Zeroizing::new(key) };
        let (_, parsed) = x509_parser::parse_x509_certificate(&authority.certificate).map_err(tls_error)?;
        let public = key_pair_from_pkcs8(&authority.key)?;
        if parsed.public_key().subject_public_key.data != public.public_key_raw() {
            return Err(StartError::Tls("the CA's key does not match its certificate".to_owned()));
        }
        Ok(authority)
    }

    /// Returns the CA's fingerprint, as included in cluster addresses and join tokens.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.certificate)
    }

    pub fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// Returns the CA's private key in PKCS #8, to be sent to a joining node.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Derives a secret from the CA key, known only to nodes, that salts the decoy verifiers of nonexistent roles.
    pub fn decoy_secret(&self) -> [u8; 32] {
        blake3::derive_key("rockpool 2026 salts of roles that are not there v1", &self.key)
    }

    /// Issues a node certificate for a signing request. Names and key usages are set here, never taken from the
    /// request.
    pub fn issue(&self, request: &[u8], node_id: NodeId, host: &str) -> Result<CertificateDer<'static>, StartError> {
        let request = CertificateSigningRequestParams::from_der(&CertificateSigningRequestDer::from(request))
            .map_err(tls_error)?;
        let mut names = vec![INTERNAL_NAME, "localhost", "127.0.0.1", "::1"];
        if !names.contains(&host) {
            names.push(host);
        }
        let names: Vec<String> = names.into_iter().map(str::to_owned).collect();
        let mut params = CertificateParams::new(names).map_err(tls_error)?;
        params.distinguished_name = named(&format!("{NODE_SUBJECT_PREFIX}{}", node_id.0));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&request.public_key, &self.issuer()?).map_err(tls_error)?;
        Ok(certificate.der().clone())
    }

    /// Writes the CA's certificate and key into the data folder.
    pub fn write(&self, folder: &Path) -> Result<(), StartError> {
        write_atomically(&folder.join("tls/ca.key"), der_to_pem(PRIVATE_KEY, &self.key).as_bytes(), 0o600)?;
        write_atomically(&folder.join("ca.crt"), der_to_pem(CERTIFICATE, &self.certificate).as_bytes(), 0o644)
    }

    /// Reads the current CA's certificate and key from the data folder.
    pub fn read(folder: &Path) -> Result<Authority, StartError> {
        let (certificate, _) = read_blocks(&folder.join("ca.crt"), CERTIFICATE)?;
        let path = folder.join("tls/ca.key");
        let (first, others) = read_blocks(&path, PRIVATE_KEY)?;
        let mut keys = std::iter::once(first).chain(others);
        keys.find_map(|key| Authority::from_parts(certificate.clone(), key).ok()).ok_or_else(|| damaged_file(&path))
    }
}

impl NodeKey {
    /// Generates a private key and a certificate signing request.
    pub fn generate() -> Result<NodeKey, StartError> {
        let key = KeyPair::generate().map_err(tls_error)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = named("rockpool node");
        let request = params.serialize_request(&key).map_err(tls_error)?;
        Ok(NodeKey { key: Zeroizing::new(key.serialize_der()), request: request.der().to_vec() })
    }

    /// Combines this key with its issued certificate.
    pub fn with_certificate(self, authority: &Authority, certificate: CertificateDer<'static>) -> NodeTls {
        NodeTls {
            authority: authority.certificate.clone(),
            certificate,
            key: Arc::new(self.key),
            previous_authority: None,
            previous_certificate: None,
            chain: Vec::new(),
        }
    }
}

impl NodeTls {
    /// Writes the node's certificate chain and key into the data folder.
    pub fn write(&self, folder: &Path) -> Result<(), StartError> {
        write_atomically(&folder.join("tls/node.key"), self.key_pem().as_bytes(), 0o600)?;
        write_atomically(&folder.join("tls/node.pem"), self.chain_pem().as_bytes(), 0o644)
    }

    /// Reads the node's TLS credentials from the data folder.
    pub fn read(folder: &Path) -> Result<NodeTls, StartError> {
        let (authority, others) = read_blocks(&folder.join("ca.crt"), CERTIFICATE)?;
        let (certificate, chain) = read_blocks(&folder.join("tls/node.pem"), CERTIFICATE)?;
        Ok(NodeTls {
            authority: authority.into(),
            certificate: certificate.into(),
            key: Arc::new(Zeroizing::new(read_blocks(&folder.join("tls/node.key"), PRIVATE_KEY)?.0)),
            previous_authority: others.into_iter().next().map(Into::into),
            previous_certificate: None,
            chain: chain.into_iter().skip(1).map(Into::into).collect(),
        })
    }

    /// Returns whether the certificate fits the key and the CA. Files read during a rotation, or after a crash, may not.
    #[doc(hidden)]
    pub fn is_consistent(&self) -> bool {
        let alone = NodeTls { previous_authority: None, ..self.clone() };
        alone.trusts(std::slice::from_ref(&self.certificate)) && self.certified_key(self.full_chain()).is_ok()
    }

    pub(super) fn full_chain(&self) -> Vec<CertificateDer<'static>> {
        [&self.certificate, &self.authority].into_iter().chain(&self.chain).cloned().collect()
    }

    /// Returns the node's certificate followed by the CA's and those of replaced CAs, in PEM. A client that knows only a
    /// fingerprint finds the CA in this chain.
    pub fn chain_pem(&self) -> String {
        self.full_chain().iter().map(|certificate| Self::pem_of(certificate)).collect()
    }

    fn trusted(&self) -> impl Iterator<Item = &CertificateDer<'static>> {
        std::iter::once(&self.authority).chain(&self.previous_authority)
    }

    /// Returns the certificates of all trusted CAs in PEM.
    #[doc(hidden)]
    pub fn trusted_pem(&self) -> String {
        self.trusted().map(|certificate| Self::pem_of(certificate)).collect()
    }

    /// Returns whether an old CA is still trusted.
    #[doc(hidden)]
    pub fn is_rotating(&self) -> bool {
        self.previous_authority.is_some()
    }

    /// Returns the fingerprints of the CAs that the current one replaced, newest first.
    pub(crate) fn earlier_fingerprints(&self) -> impl Iterator<Item = Fingerprint> {
        let earlier = self.chain.iter().skip(1).step_by(2).filter(|certificate| **certificate != self.authority);
        earlier.map(|certificate| Fingerprint::of(certificate))
    }

    /// Returns whether another node's chain leads to a trusted CA.
    pub(crate) fn trusts(&self, chain: &[CertificateDer<'_>]) -> bool {
        let (Some((leaf, rest)), Ok(verifier)) = (chain.split_first(), self.client_verifier()) else { return false };
        verifier.verify_client_cert(leaf, rest, UnixTime::now()).is_ok()
    }

    fn client_verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, StartError> {
        let mut roots = rustls::RootCertStore::empty();
        self.trusted().try_for_each(|authority| roots.add(authority.clone())).map_err(tls_error)?;
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
        verifier.allow_unauthenticated().build().map_err(tls_error)
    }

    fn private_key(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(self.key.to_vec()))
    }

    fn certified_key(&self, chain: Vec<CertificateDer<'static>>) -> Result<CertifiedKey, StartError> {
        CertifiedKey::from_der(chain, self.private_key(), &rustls::crypto::ring::default_provider()).map_err(tls_error)
    }

    /// Returns the certificate and the CA that SQL and HTTP clients are shown.
    fn public_chain(&self) -> [CertificateDer<'static>; 2] {
        let previous = self.previous_certificate.clone().zip(self.previous_authority.clone());
        previous.unwrap_or_else(|| (self.certificate.clone(), self.authority.clone())).into()
    }

    /// Returns the chain for SQL and HTTP clients, with its key.
    pub(crate) fn public_key_and_chain(&self) -> Result<CertifiedKey, StartError> {
        self.certified_key(self.public_chain().into())
    }

    /// Returns the CA's certificate in PEM.
    pub fn authority_pem(&self) -> String {
        Self::pem_of(&self.authority)
    }

    /// Encodes a DER certificate as PEM.
    pub fn pem_of(certificate: &[u8]) -> String {
        der_to_pem(CERTIFICATE, certificate)
    }

    /// Returns the node's private key in PEM.
    pub fn key_pem(&self) -> Zeroizing<String> {
        Zeroizing::new(der_to_pem(PRIVATE_KEY, &self.key))
    }

    /// Returns a TLS server configuration without client authentication, for PostgreSQL clients.
    pub fn server_config(&self) -> Result<rustls::ServerConfig, StartError> {
        let (chain, key) = (self.public_chain().into(), self.private_key());
        rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
            .map_err(tls_error)
    }

    /// Returns the TLS server configuration for devices and nodes. Client certificates are optional, but must be issued
    /// by the cluster's CA.
    pub fn grpc_server_config(&self) -> Result<rustls::ServerConfig, StartError> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let (verifier, chain, key) = (self.client_verifier()?, self.full_chain(), self.private_key());
        let mut config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_client_cert_verifier(verifier).with_single_cert(chain, key))
            .map_err(tls_error)?;
        config.alpn_protocols = vec![rockpool_runtime::LINK_PROTOCOL.to_vec(), b"h2".to_vec()];
        Ok(config)
    }

    /// Returns the certificate hash for the channel binding `tls-server-end-point` (RFC 5929), which uses the hash
    /// function of the certificate's signature.
    pub fn certificate_hash(&self) -> [u8; 32] {
        // The CA always signs with ECDSA and SHA-256, the default of `KeyPair::generate`.
        Sha256::digest(&self.public_chain()[0]).into()
    }

    /// Extracts the node id from an already verified node certificate.
    pub fn node_of(certificate: &[u8]) -> Option<NodeId> {
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
        let name = parsed.subject().iter_common_name().next()?.as_str().ok()?;
        name.strip_prefix(NODE_SUBJECT_PREFIX)?.parse().ok().filter(|id| *id > 0).map(NodeId)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn issue_node_tls(authority: &Authority, id: u64) -> NodeTls {
        let key = NodeKey::generate().unwrap();
        let certificate = authority.issue(&key.request, NodeId(id), "node.example").unwrap();
        key.with_certificate(authority, certificate)
    }

    #[test]
    fn certificate_contains_node_id_and_host_names() {
        let authority = Authority::generate("x").unwrap();
        let tls = issue_node_tls(&authority, 42);
        assert_eq!(NodeTls::node_of(&tls.certificate), Some(NodeId(42)));
        assert_eq!(NodeTls::node_of(authority.certificate()), None);
        assert_eq!(NodeTls::node_of(b"rubbish"), None);
        let roots = {
            let mut roots = rustls::RootCertStore::empty();
            roots.add(authority.certificate().clone()).unwrap();
            Arc::new(roots)
        };
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let verifier = rustls::client::WebPkiServerVerifier::builder_with_provider(roots, provider).build().unwrap();
        use rustls::client::danger::ServerCertVerifier;
        let now = rustls::pki_types::UnixTime::now();
        for name in [INTERNAL_NAME, "localhost", "127.0.0.1", "::1", "node.example"] {
            let name = rustls::pki_types::ServerName::try_from(name).unwrap();
            verifier.verify_server_cert(&tls.certificate, &[], &name, &[], now).unwrap();
        }
        let stranger = rustls::pki_types::ServerName::try_from("elsewhere.example").unwrap();
        assert!(verifier.verify_server_cert(&tls.certificate, &[], &stranger, &[], now).is_err());
    }

    #[test]
    fn credentials_round_trip_and_mismatched_key_is_rejected() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("tls")).unwrap();
        let authority = Authority::generate("x").unwrap();
        let tls = issue_node_tls(&authority, 1);
        authority.write(folder.path()).unwrap();
        tls.write(folder.path()).unwrap();
        let read = Authority::read(folder.path()).unwrap();
        assert_eq!(read.fingerprint(), authority.fingerprint());
        let read = NodeTls::read(folder.path()).unwrap();
        assert_eq!((&read.certificate, &read.authority), (&tls.certificate, authority.certificate()));
        read.server_config().unwrap();
        let other = Authority::generate("y").unwrap();
        assert!(Authority::from_parts(authority.certificate().to_vec(), other.key().to_vec()).is_err());
        assert!(Authority::from_parts(vec![1, 2, 3], vec![4]).is_err());
    }

    #[test]
    fn fingerprint_round_trips_through_text() {
        let fingerprint = Fingerprint::of(b"x");
        assert_eq!(fingerprint.to_string().parse(), Ok(fingerprint));
        assert!("abc".parse::<Fingerprint>().is_err());
    }
}
