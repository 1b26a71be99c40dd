//! Checks the cluster's CA, the node's certificate and the one for browsers.

use std::path::Path;

use rockpool_cluster::config::Config;
use rockpool_cluster::identity::NodeTls;
use rockpool_cluster::listen::web::acme_certificate_file;
use rockpool_database::address::host_of;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName};

use super::finding::{Finding, Level};

const CHECK: &str = "certificates";
const DAY_SECONDS: i64 = 86_400;

pub fn check_certificates(config: &Config, tls: &NodeTls, own_address: &str, now_s: i64) -> Vec<Finding> {
    let host = host_of(own_address);
    let is_named = names(&tls.certificate, &host);
    let detail = format!("the node's certificate {} {host}", if is_named { "names" } else { "does not name" });
    let advice = "Restart the node to issue a new one. Until then, SQL clients can't use sslmode=verify-full";
    let mut findings = vec![
        Finding::new(CHECK, Level::of(false, !is_named), detail, advice),
        judge_authority(&tls.authority, tls.is_rotating(), now_s),
    ];

    let web_host = config.web.url.as_ref().map(|url| url.host.as_str());
    let from_acme = || Some(acme_certificate_file(&config.data, config.web.acme.as_deref()?, web_host?));
    let web_file = config.web.cert.clone().or_else(from_acme);
    findings.extend(web_file.map(|file| judge_web_certificate(&file, web_host, now_s)));
    findings
}

fn judge_authority(certificate: &[u8], is_rotating: bool, now_s: i64) -> Finding {
    if is_rotating {
        let detail = "the cluster's CA is being rotated, and the old one is still trusted".to_owned();
        return Finding::new(CHECK, Level::Warning, detail, "Finish it: `rockpool-node ca status` names the next step");
    }
    let until = x509_parser::parse_x509_certificate(certificate).map(|(_, parsed)| parsed.validity().not_after);
    let left_s = until.as_ref().map_or(0, |until| until.timestamp() - now_s);
    let detail = until
        .map_or("the cluster's CA is damaged".to_owned(), |until| format!("the cluster's CA is valid until {until}"));
    Finding::new(
        CHECK,
        Level::of(left_s <= 0, left_s < 90 * DAY_SECONDS),
        detail,
        "Replace it with `rockpool-node ca rotate`",
    )
}

fn names(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let parsed = rustls::server::ParsedCertificate::try_from(certificate).ok().zip(ServerName::try_from(host).ok());
    parsed.is_some_and(|(certificate, name)| rustls::client::verify_server_name(&certificate, &name).is_ok())
}

fn judge_web_certificate(file: &Path, host: Option<&str>, now_s: i64) -> Finding {
    let advice = "Renew it. With `acme`, the node's log says why that fails";
    let problem = |what: String| Finding::new(CHECK, Level::Problem, format!("the web certificate {what}"), advice);
    let pem = rockpool_text::read_file(file).map(|bytes| rockpool_cluster::identity::normalize_pem(&bytes));
    let certificate =
        match pem.map_err(rustls_pki_types::pem::Error::Io).and_then(|pem| CertificateDer::from_pem_slice(&pem)) {
            Ok(certificate) => certificate,
            Err(error) => return problem(format!("can't be read from {}: {error}", file.display())),
        };
    let Ok((_, parsed)) = x509_parser::parse_x509_certificate(&certificate) else {
        return problem(format!("in {} is damaged", file.display()));
    };
    if let Some(host) = host.filter(|host| !names(&certificate, host)) {
        return problem(format!("does not name {host}"));
    }
    let validity = parsed.validity();
    let (from_s, until_s) = (validity.not_before.timestamp(), validity.not_after.timestamp());
    // Certificates are renewed with a third of their lifetime left, and some live only for days.
    let is_late = until_s - now_s < ((until_s - from_s) / 4).min(21 * DAY_SECONDS);
    let detail = format!("the web certificate is valid from {} until {}", validity.not_before, validity.not_after);
    Finding::new(CHECK, Level::of(!(from_s..until_s).contains(&now_s), is_late), detail, advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authority_is_reported_before_it_expires_and_during_a_rotation() {
        let authority = rockpool_cluster::identity::Authority::generate("x").unwrap();
        let end_s = rockpool_cluster::identity::expiry_of(authority.certificate());
        let level =
            |is_rotating, days| judge_authority(authority.certificate(), is_rotating, end_s - days * DAY_SECONDS).level;
        assert_eq!([100, 80, 0].map(|days| level(false, days)), [Level::Ok, Level::Warning, Level::Problem]);
        assert_eq!(level(true, 100), Level::Warning);
    }

    #[test]
    fn web_certificate_must_be_readable_current_and_for_the_right_name() {
        let mut params = rcgen::CertificateParams::new(["pools.example.org".to_owned()]).unwrap();
        (params.not_before, params.not_after) = (rcgen::date_time_ymd(1970, 1, 1), rcgen::date_time_ymd(1970, 4, 1));
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("web.pem");
        let level = |host, day| judge_web_certificate(&file, Some(host), day * DAY_SECONDS).level;
        assert_eq!(level("pools.example.org", 1), Level::Problem);
        std::fs::write(&file, params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem()).unwrap();
        let levels = [60, 80, 91].map(|day| level("pools.example.org", day));
        assert_eq!(levels, [Level::Ok, Level::Warning, Level::Problem]);
        assert_eq!(level("other.example.org", 1), Level::Problem);
    }
}
