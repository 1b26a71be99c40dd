//! A CA for a node that no public authority can reach.
//!
//! People add it to their phones, so its name constraints limit it to this node's host: whoever steals its key cannot
//! pose as any other site. It is separate from the cluster's CA, which has no such limit.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, NameConstraints, date_time_ymd,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use zeroize::Zeroizing;

use crate::error::StartError;
use crate::identity::{read_small_file, write_atomically};
use crate::listen::certificate::CertificateResolver;

const DAY: Duration = Duration::from_secs(86_400);
/// A certificate is valid for this many days each way, which tolerates a wrong clock. Apple accepts 825 in all.
const VALID_DAYS: u32 = 180;
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct LanAuthority {
    host: String,
    pub(super) certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

/// Returns the file with the certificate and the key of the CA for `host`.
pub fn lan_authority_file(data: &Path, host: &str) -> PathBuf {
    data.join(format!("tls/lan-ca-{host}.pem"))
}

/// Returns those files by host. One that the node can't read is not in use, and is left out.
pub fn read_lan_authorities(data: &Path) -> Result<BTreeMap<String, Zeroizing<Vec<u8>>>, StartError> {
    let folder = data.join("tls");
    let entries = std::fs::read_dir(&folder).map_err(StartError::io("read", &folder))?;
    Ok(BTreeMap::from_iter(entries.flatten().filter_map(|entry| {
        let host = entry.file_name().to_str()?.strip_prefix("lan-ca-")?.strip_suffix(".pem")?.to_owned();
        Some((host, Zeroizing::new(read_small_file(&entry.path()).ok()??.into_bytes())))
    })))
}

impl LanAuthority {
    /// Loads the CA for `host`, or creates it.
    pub(super) fn open(data: &Path, host: &str) -> Result<LanAuthority, StartError> {
        let path = lan_authority_file(data, host);
        let pem = match read_small_file(&path)? {
            Some(pem) => Zeroizing::new(pem),
            None => {
                let pem = create(host).map_err(|error| StartError::Tls(error.to_string()))?;
                write_atomically(&path, pem.as_bytes(), 0o600).map(|()| pem)?
            }
        };
        let reason = |error| format!("{error}; delete the file to make a new CA, which each browser must then trust");
        Self::parse(host, &pem).map_err(|error| StartError::Damaged { path, reason: reason(error) })
    }

    fn parse(host: &str, pem: &str) -> Result<LanAuthority, Box<dyn Error>> {
        let certificate = CertificateDer::from_pem_slice(pem.as_bytes())?;
        let issuer = Issuer::from_ca_cert_der(&certificate, KeyPair::from_pem(pem)?)?;
        Ok(LanAuthority { host: host.to_owned(), certificate, issuer })
    }

    fn issue(&self, host: &str, now: SystemTime) -> Result<Zeroizing<String>, rcgen::Error> {
        let (key, mut params) = (KeyPair::generate()?, CertificateParams::new([host.to_owned()])?);
        params.distinguished_name.push(DnType::CommonName, "Rockpool node");
        (params.not_before, params.not_after) = ((now - DAY * VALID_DAYS).into(), (now + DAY * VALID_DAYS).into());
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        Ok(Zeroizing::new(key.serialize_pem() + &params.signed_by(&key, &self.issuer)?.pem()))
    }

    /// Issues a new certificate whenever the clock has moved a month from the last, forever.
    pub(super) async fn renew_forever(self, resolver: Arc<CertificateResolver>) {
        loop {
            let now = SystemTime::now();
            let pem = self.issue(&self.host, now).map_err(|error| error.to_string());
            *resolver.problem.lock() = pem.and_then(|pem| resolver.install(pem.as_bytes(), pem.as_bytes())).err();
            while now.elapsed().unwrap_or_else(|earlier| earlier.duration()) < DAY * 30 {
                tokio::time::sleep(CLOCK_CHECK_INTERVAL).await;
            }
        }
    }
}

fn create(host: &str) -> Result<Zeroizing<String>, rcgen::Error> {
    let (key, mut params) = (KeyPair::generate()?, CertificateParams::default());
    params.distinguished_name.push(DnType::CommonName, format!("Rockpool at {host:.50}"));
    // Fixed dates, since a small machine may not know the time at its first start.
    (params.not_before, params.not_after) = (date_time_ymd(2025, 1, 1), date_time_ymd(2075, 1, 1));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    // A kind of name without any constraint is unlimited, so the other kind gets one that no site has.
    let (name, ip) = host.parse().map_or((host, IpAddr::from([0; 4])), |ip| ("invalid", ip));
    let address = CidrSubnet::from_addr_prefix(ip, if ip.is_ipv4() { 32 } else { 128 });
    let permitted_subtrees = vec![GeneralSubtree::DnsName(name.to_owned()), GeneralSubtree::IpAddress(address)];
    params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    Ok(Zeroizing::new(key.serialize_pem() + &params.self_signed(&key)?.pem()))
}

#[cfg(test)]
mod tests {
    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier as _;
    use rustls_pki_types::UnixTime;

    use super::*;

    #[test]
    fn authority_is_valid_for_its_own_host_alone() {
        let hosts = ["192.168.1.5", "192.168.1.1", "fd00::5", "pi.local", "bank.example"];
        for own in hosts {
            let authority = LanAuthority::parse(own, &create(own).unwrap()).unwrap();
            let mut roots = rustls::RootCertStore::empty();
            roots.add(authority.certificate.clone()).unwrap();
            let provider = rustls::crypto::ring::default_provider();
            let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider.into()).build().unwrap();
            for host in hosts {
                let leaf = CertificateDer::from_pem_slice(authority.issue(host, SystemTime::now()).unwrap().as_bytes());
                let verified =
                    verifier.verify_server_cert(&leaf.unwrap(), &[], &host.try_into().unwrap(), &[], UnixTime::now());
                assert_eq!(verified.is_ok(), host == own, "{host} under the CA for {own}");
            }
        }
    }
}
