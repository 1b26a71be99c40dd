//! TLS to the database, with the certificates that libpq accepts.
//!
//! The recipes in PostgreSQL's manual make certificates that the Web PKI refuses: of X.509 version 1, marked as a CA, or
//! with the host only in the common name. These are accepted from the operator's own `sslrootcert`, never from the
//! system's CAs.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use hyper_rustls::ConfigBuilderExt;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_postgres::config::SslMode;
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA};
use x509_parser::prelude::{GeneralName, ParsedExtension, X509Certificate, X509Version, parse_x509_certificate};
use zeroize::Zeroizing;

use super::config::TlsSettings;

const INTERMEDIATES_MAX: u32 = 6;

/// Rereads the files, so that they can be replaced while the node runs.
pub(super) fn client_config(settings: &TlsSettings, mode: SslMode) -> Result<ClientConfig, String> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?;
    let builder = match (&settings.roots, mode) {
        (_, SslMode::Disable) => {
            return Ok(builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth());
        }
        (roots @ Some(_), _) | (roots, SslMode::Prefer) => {
            builder.dangerous().with_custom_certificate_verifier(Arc::new(Verifier {
                roots: roots.as_deref().map(|path| read_pem("sslrootcert", path, "certificate")).transpose()?,
                ignores_name: settings.ignores_name,
                algorithms: provider.signature_verification_algorithms,
            }))
        }
        (None, _) => builder
            .try_with_platform_verifier()
            .map_err(|error| format!("this host trusts no CA ({error}); add sslrootcert=FILE to the URL"))?,
    };
    let mut config = match settings.certificate.as_ref().zip(settings.key.as_ref()) {
        Some((chain, key)) => builder.with_client_cert_resolver(Arc::new(read_identity(chain, key, &provider)?)),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    Ok(config)
}

/// Leaves the certificate unparsed, since it may be of version 1.
fn read_identity(chain: &Path, key: &Path, provider: &CryptoProvider) -> Result<SingleCertAndKey, String> {
    let private = read_pem::<PrivateKeyDer<'_>>("sslkey", key, "unencrypted key")?.remove(0);
    let signer = provider.key_provider.load_private_key(private);
    let signer = signer.map_err(|error| format!("sslkey {} can't be used: {error}", key.display()))?;
    Ok(CertifiedKey::new(read_pem("sslcert", chain, "certificate")?, signer).into())
}

/// Returns at least one item.
fn read_pem<T: PemObject>(parameter: &str, path: &Path, what: &str) -> Result<Vec<T>, String> {
    let unusable = |why: String| format!("{parameter} {} can't be used: {why}", path.display());
    let bytes = Zeroizing::new(std::fs::read(path).map_err(|error| unusable(error.to_string()))?);
    let text = rockpool_text::decode_lossy(&bytes);
    let pem = Zeroizing::new(rockpool_text::trimmed_lines(&text).collect::<Vec<_>>().join("\n"));
    let items: Vec<T> = T::pem_slice_iter(pem.as_bytes()).map_while(Result::ok).collect();
    if items.is_empty() { Err(unusable(format!("it holds no {what} in PEM"))) } else { Ok(items) }
}

#[derive(Debug)]
struct Verifier {
    /// `None` accepts any certificate. It is for `sslmode=prefer`, which would go on without TLS too.
    roots: Option<Vec<CertificateDer<'static>>>,
    ignores_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(roots) = &self.roots else { return Ok(ServerCertVerified::assertion()) };
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(roots.iter().cloned());
        let strictly = ParsedCertificate::try_from(leaf).and_then(|leaf| {
            verify_server_cert_signed_by_trust_anchor(&leaf, &store, intermediates, now, self.algorithms.all)?;
            if self.ignores_name { Ok(()) } else { verify_server_name(&leaf, name) }
        });
        if strictly.is_err() {
            let parsed = parse(leaf)?;
            check_usable(&parsed, now)?;
            if !roots.contains(leaf) {
                check_chain(&parsed, intermediates, roots, now)?;
            }
            if !self.ignores_name && !names_host(&parsed, &name.to_str()) {
                return Err(CertificateError::NotValidForName.into());
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let leaf = parse(leaf)?;
        let key = &leaf.public_key().subject_public_key.data;
        let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = schemes.flat_map(|(_, algorithms)| *algorithms);
        let is_valid = algorithms.any(|it| it.verify_signature(key, message, signed.signature()).is_ok());
        is_valid.then(HandshakeSignatureValid::assertion).ok_or(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &parse(leaf)?.public_key().raw.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, CertificateError> {
    parse_x509_certificate(der).map(|(_, parsed)| parsed).map_err(|_| CertificateError::BadEncoding)
}

/// Checks a certificate's dates, and refuses one with a restriction that this module does not enforce.
fn check_usable(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let (validity, now) = (certificate.validity(), i64::try_from(now.as_secs()).unwrap_or(i64::MAX));
    if now < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet);
    }
    if now > validity.not_after.timestamp() {
        return Err(CertificateError::Expired);
    }
    certificate.extensions().iter().try_for_each(|extension| match extension.parsed_extension() {
        ParsedExtension::ExtendedKeyUsage(usage) => {
            usage.server_auth.then_some(()).ok_or(CertificateError::InvalidPurpose)
        }
        ParsedExtension::BasicConstraints(_)
        | ParsedExtension::KeyUsage(_)
        | ParsedExtension::SubjectAlternativeName(_) => Ok(()),
        ParsedExtension::ParseError { .. } => Err(CertificateError::BadEncoding),
        other if extension.critical || matches!(other, ParsedExtension::NameConstraints(_)) => {
            Err(CertificateError::UnhandledCriticalExtension)
        }
        _ => Ok(()),
    })
}

fn check_chain(
    leaf: &X509Certificate<'_>,
    intermediates: &[CertificateDer<'_>],
    roots: &[CertificateDer<'_>],
    now: UnixTime,
) -> Result<(), CertificateError> {
    let usable = |der| parse(der).ok().filter(|parsed| check_usable(parsed, now).is_ok());
    let roots: Vec<_> = roots.iter().filter_map(usable).collect();
    let intermediates: Vec<_> = intermediates.iter().take(INTERMEDIATES_MAX as usize).filter_map(usable).collect();
    let mut subject = leaf;
    for below in 0..=INTERMEDIATES_MAX {
        let is_old_root = |it: &X509Certificate<'_>| it.version() == X509Version::V1 && it.subject() == it.issuer();
        if roots.iter().any(|root| (is_old_root(root) || may_issue(root, below)) && has_signed(root, subject)) {
            return Ok(());
        }
        let issuer = intermediates.iter().find(|issuer| may_issue(issuer, below) && has_signed(issuer, subject));
        subject = issuer.ok_or(CertificateError::UnknownIssuer)?;
    }
    Err(CertificateError::UnknownIssuer)
}

/// `below` is the number of CAs between this certificate and the server's.
fn may_issue(issuer: &X509Certificate<'_>, below: u32) -> bool {
    let constraints = issuer.basic_constraints().ok().flatten().map(|extension| extension.value);
    constraints.is_some_and(|it| it.ca && it.path_len_constraint.is_none_or(|most| below <= most))
        && issuer.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}

fn has_signed(issuer: &X509Certificate<'_>, subject: &X509Certificate<'_>) -> bool {
    subject.issuer() == issuer.subject()
        && ![OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA].contains(&subject.signature_algorithm.algorithm)
        && subject.verify_signature(Some(issuer.public_key())).is_ok()
}

/// As in libpq, the common name counts only without an alternative name of the host's kind.
fn names_host(certificate: &X509Certificate<'_>, host: &str) -> bool {
    let address = host.parse::<IpAddr>().ok().map(|address| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    });
    let matches = |pattern: &str| match (pattern.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => address.is_none() && domain.eq_ignore_ascii_case(rest),
        _ => pattern.eq_ignore_ascii_case(host),
    };
    let Ok(alternatives) = certificate.subject_alternative_name() else { return false };
    let mut uses_common_name = true;
    for name in alternatives.iter().flat_map(|extension| &extension.value.general_names) {
        match name {
            GeneralName::DNSName(pattern) if matches(pattern) => return true,
            GeneralName::IPAddress(octets) if address.as_deref() == Some(*octets) => return true,
            GeneralName::DNSName(_) => uses_common_name &= address.is_some(),
            GeneralName::IPAddress(_) => uses_common_name &= address.is_none(),
            _ => {}
        }
    }
    uses_common_name && certificate.subject().iter_common_name().next().is_some_and(|it| it.as_str().is_ok_and(matches))
}
