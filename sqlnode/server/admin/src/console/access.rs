//! Host and origin checks for console requests.
//!
//! Without TLS, requests must come from this machine and use a loopback host name. So no password crosses a network in
//! the clear, and DNS rebinding gains nothing. With TLS, the browser checks the name against the certificate.
//! Cross-origin requests are always refused.

use std::net::IpAddr;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, header};
use rockpool_database::address::is_loopback;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Access {
    Granted,
    /// The request must be repeated over HTTPS, at this URL.
    NeedsTls(String),
    /// The request is cross-origin, or has no valid `Host` header.
    Foreign,
}

pub(super) fn check_access(from: IpAddr, secure: bool, headers: &HeaderMap) -> Access {
    let host = headers.get(header::HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let Some(host) = host.filter(|host| !host.as_str().contains('@')) else { return Access::Foreign };
    let is_local = from.to_canonical().is_loopback() && is_loopback(host.host().trim_matches(['[', ']']));
    if !secure && !is_local {
        return Access::NeedsTls(format!("https://{host}/"));
    }
    let own = format!("{}://{host}", if secure { "https" } else { "http" });
    if headers.get_all(header::ORIGIN).iter().all(|origin| *origin == own) { Access::Granted } else { Access::Foreign }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_loopback_only_and_cross_origin_is_refused() {
        let tls = |host| Access::NeedsTls(format!("https://{host}/"));
        for (from, secure, host, origin, expected) in [
            ("127.0.0.1", false, "localhost:1", Some("http://localhost:1"), Access::Granted),
            ("::ffff:127.0.0.1", false, "[::1]:1", None, Access::Granted),
            ("192.0.2.1", true, "n.example:1", Some("https://n.example:1"), Access::Granted),
            ("192.0.2.1", false, "localhost:1", None, tls("localhost:1")),
            ("127.0.0.1", false, "localhost.example:1", None, tls("localhost.example:1")),
            ("127.0.0.1", false, "localhost:1", Some("http://localhost:2"), Access::Foreign),
            ("127.0.0.1", false, "localhost:1", Some("null"), Access::Foreign),
            ("192.0.2.1", true, "n.example:1", Some("http://n.example:1"), Access::Foreign),
            ("127.0.0.1", false, "x@localhost", None, Access::Foreign),
            ("127.0.0.1", false, "", None, Access::Foreign),
        ] {
            let mut headers = HeaderMap::from_iter([(header::HOST, host.parse().unwrap())]);
            headers.extend(origin.map(|origin| (header::ORIGIN, origin.parse().unwrap())));
            assert_eq!(check_access(from.parse().unwrap(), secure, &headers), expected, "{from} {host} {origin:?}");
        }
    }
}
