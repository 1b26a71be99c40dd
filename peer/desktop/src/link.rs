//! Parsing of the links that the app is started with. Any website can send one, so only checked parts reach the page.
//!
//! ```text
//!   rockpool://HOST:PORT/#FINGERPRINT                 a cluster's address
//!   rockpool://HOST:PORT/#FINGERPRINT/invite/CODE     an invite
//!   https://NODE/#/invite/CODE                        an invite for browsers
//! ```

use serde::{Deserialize, Serialize};
use url::{Host, Url};

use crate::error::{Error, Result};

const LINK_BYTES_MAX: usize = 2048;
const FINGERPRINT_DIGITS: usize = 64;

/// A parsed link. It has a `cluster` or a `site`, and with a `site` also a `code`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Link {
    /// The host to name when asking the user. A web host with non-ASCII letters is in Punycode.
    pub host: String,
    /// The cluster's `rockpool://` address.
    pub cluster: Option<String>,
    /// The origin of the node that serves the web app.
    pub site: Option<String>,
    /// The invite's code, which is a secret.
    pub code: Option<String>,
}

impl Link {
    /// Parses a link. The error does not repeat it, since it may be a secret.
    pub(crate) fn parse(text: &str) -> Result<Link> {
        parse_parts(text).ok_or_else(|| {
            Error::invalid(
                "that is neither an invite nor a cluster's address: those begin with rockpool:// or https://. \
                 Was it copied whole?",
            )
        })
    }
}

fn parse_parts(text: &str) -> Option<Link> {
    // Mail wraps a link, encloses it in brackets or quotes, ends the sentence after it, and may encode the "#".
    let is_invisible = |c: char| c.is_whitespace() || matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{feff}');
    let text = Some(text).filter(|text| text.len() <= LINK_BYTES_MAX)?.replace(is_invisible, "").replace("%23", "#");
    let url = Url::parse(text.trim_matches(|c| "<>()\"'“”‘’«».,;!".contains(c))).ok()?;
    let host = url.host_str().filter(|_| url.username().is_empty() && url.password().is_none())?.to_owned();
    let fragment = url.fragment()?.trim_end_matches('/');
    let (fingerprint, code) = fragment.split_once("/invite/").map_or((fragment, None), |(a, b)| (a, Some(b)));
    let is_code = |code: &str| code.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if !code.is_none_or(is_code) {
        return None;
    }
    let is_loopback = match url.host()? {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    };
    let (cluster, site) = match url.scheme() {
        "rockpool" => {
            let is_hex = fingerprint.len() == FINGERPRINT_DIGITS && fingerprint.bytes().all(|b| b.is_ascii_hexdigit());
            let is_plain = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._[]:".contains(&byte));
            let address = || format!("rockpool://{}/#{}", url.authority(), fingerprint.to_ascii_lowercase());
            (Some((is_hex && is_plain).then(address)?), None)
        }
        // The site is trusted to name the cluster's CA, so plain HTTP will not do across a network.
        scheme if (scheme == "https" || scheme == "http" && is_loopback) && fingerprint.is_empty() => {
            (None, Some(code.map(|_| url.origin().ascii_serialization())?))
        }
        _ => return None,
    };
    Some(Link { host, cluster, site, code: code.map(str::to_owned) })
}

/// Returns the `rockpool://` address in a node's `/cluster.json`.
pub(crate) fn parse_cluster_json(body: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Cluster {
        address: String,
        fingerprint: String,
    }
    let Cluster { address, fingerprint } = serde_json::from_slice(body).ok()?;
    parse_parts(&format!("rockpool://{address}/#{fingerprint}"))?.cluster
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address() -> String {
        format!("rockpool://node.example:7400/#{}", "ab".repeat(32))
    }

    #[test]
    fn reads_an_invite_as_mail_and_browsers_deliver_it() {
        let link = format!("{}/invite/Co-de_1", address());
        let expected =
            Link { host: "node.example".into(), cluster: Some(address()), site: None, code: Some("Co-de_1".into()) };
        for text in [
            link.clone(),
            format!("\u{feff} <{link}>.\r\n"),
            format!("“{link}”"),
            format!("{link}/"),
            link.replace('#', "%23"),
            link.replace("rockpool", "Rockpool").replace("ab", "AB"),
            link.replace("/invite", "\r\n  /invite"),
        ] {
            assert_eq!(Link::parse(&text).as_ref(), Ok(&expected), "{text}");
        }
    }

    #[test]
    fn reads_addresses_and_web_invites() {
        assert_eq!(Link::parse(&address()).map(|link| (link.cluster, link.code)), Ok((Some(address()), None)));
        let ipv6 = address().replace("node.example", "[::1]");
        assert_eq!(Link::parse(&ipv6).unwrap().cluster, Some(ipv6));
        for (text, site) in [
            ("https://chat.example/#/invite/c", "https://chat.example"),
            ("https://chat.example:8443/?account#/invite/c", "https://chat.example:8443"),
            ("https://bücher.example/#/invite/c", "https://xn--bcher-kva.example"),
            ("http://127.0.0.1:7470/#/invite/c", "http://127.0.0.1:7470"),
        ] {
            let link = Link::parse(text).unwrap();
            assert_eq!((link.site.as_deref(), link.code.as_deref()), (Some(site), Some("c")));
        }
    }

    #[test]
    fn refuses_other_links_without_repeating_them() {
        for text in [
            "",
            "secret",
            "https://chat.example/",
            "https://chat.example/#",
            "https://chat.example/#/invite/",
            "http://chat.example/#/invite/secret",
            "https://good.example@chat.example/#/invite/secret",
            "https://chat.example/#/invite/secret\");x(\"y",
            "file:///a#/invite/secret",
            "rockpool://node.example/#ab/invite/secret",
            &address().replace("node.example", ""),
            &address().replace("node", "nöde"),
            &format!("{}/invite/{}", address(), "secret".repeat(400)),
        ] {
            assert!(!Link::parse(text).expect_err(text).message.contains("secret"));
        }
    }

    #[test]
    fn checks_what_a_site_says_about_its_cluster() {
        let json = |address: &str| format!(r#"{{"address":"{address}","fingerprint":"{}"}}"#, "ab".repeat(32));
        assert_eq!(parse_cluster_json(json("node.example:7400").as_bytes()), Some(address()));
        assert_eq!(parse_cluster_json(json("a@b").as_bytes()), None);
        assert_eq!(parse_cluster_json(b"<html>"), None);
    }
}
