//! Settings of the listener for browsers, and validation of their combinations.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;

use rockpool_database::address::{is_loopback, parse_host, split_port};

use super::AccessConfig;

/// The default listen address for browsers.
pub const DEFAULT_WEB_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7470);

/// Whether and where browsers are served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WebAddress {
    /// Listen at [`DEFAULT_WEB_ADDRESS`] if it is free and gRPC has its default address. The second condition ensures
    /// that at most one node per host takes it.
    #[default]
    Usual,
    /// Do not serve browsers.
    Off,
    /// Listen at this address, or fail to start.
    At(SocketAddr),
}

/// The values of `--web`, `--web-*`, `--acme` and `--acme-*`.
#[derive(Clone, Debug, Default)]
pub struct WebConfig {
    pub address: WebAddress,
    /// The public URL that users enter. Derived from the listen address if absent.
    pub url: Option<WebUrl>,
    /// The operator's own certificate, with its chain.
    pub cert: Option<PathBuf>,
    /// The private key for `cert`.
    pub key: Option<PathBuf>,
    /// The directory URL of an ACME certificate authority.
    pub acme: Option<String>,
    /// The root certificate to trust for the ACME directory. Defaults to the system's roots.
    pub acme_ca: Option<PathBuf>,
    /// The contact address for the ACME account.
    pub acme_email: Option<String>,
    /// Whether the operator agrees to the ACME provider's terms.
    pub acme_agree_terms: bool,
}

impl WebConfig {
    /// Rejects invalid combinations of the web settings.
    pub(super) fn validate(&self, access: &AccessConfig) -> Result<(), &'static str> {
        let has_tls = self.cert.is_some() || self.key.is_some() || self.acme.is_some() || access.lan_ca;
        let address = match self.address {
            WebAddress::At(address) => address,
            WebAddress::Usual if has_tls || self.url.is_some() => {
                return Err("--web-url, --web-cert and --acme need --web ADDR: where browsers connect, as 0.0.0.0:443");
            }
            WebAddress::Usual | WebAddress::Off => return Ok(()),
        };
        let is_proxied = !access.trusted_proxies.is_empty() && self.url.is_some();
        let mistakes = [
            (self.cert.is_some() != self.key.is_some(), "--web-cert and --web-key need each other"),
            (
                self.cert.is_some() && self.acme.is_some(),
                "--web-cert and --acme are two ways to a certificate: choose one (the other may be in rockpool.toml)",
            ),
            (
                !has_tls && !is_proxied && !address.ip().is_loopback(),
                "beyond loopback, browsers run the app only over HTTPS, so --web needs a certificate: your own with \
                 --web-cert FILE --web-key FILE, or a free one with --web-url https://NAME --acme letsencrypt. Behind a \
                 proxy that has one, use --web-url https://NAME --trusted-proxies ITS_ADDRESS. `rockpool-node setup` \
                 does all this",
            ),
            (
                has_tls && self.url.as_ref().is_some_and(|url| !url.secure),
                "with a certificate, --web-url begins with https://",
            ),
            (
                access.lan_ca && (self.cert.is_some() || self.acme.is_some()),
                "--lan-ca takes the place of --web-cert and --acme: choose one (the other may be in rockpool.toml)",
            ),
            (access.lan_ca && self.url.is_none(), "--lan-ca needs --web-url https://HOST: what the certificate is for"),
            (
                self.acme.is_some() && self.url.is_none(),
                "--acme needs --web-url https://HOST: a public name or address whose port 443 leads to --web of this node",
            ),
            (
                self.acme.is_some() && !self.acme_agree_terms,
                "--acme makes an account at the authority, under its terms (Let's Encrypt's are at \
                 https://letsencrypt.org/repository/): read them, and add --acme-agree-terms yes",
            ),
        ];
        mistakes.into_iter().find(|(made, _)| *made).map_or(Ok(()), |(_, sentence)| Err(sentence))
    }
}

/// Resolves the value of `--acme` to an ACME directory URL.
pub(super) fn acme_directory_url(value: &str) -> Result<String, &'static str> {
    match value {
        "letsencrypt" => Ok(instant_acme::LetsEncrypt::Production.url().to_owned()),
        "letsencrypt-staging" => Ok(instant_acme::LetsEncrypt::Staging.url().to_owned()),
        url if url.starts_with("https://") && url.parse::<hyper::Uri>().is_ok() => Ok(url.to_owned()),
        _ => Err("letsencrypt, letsencrypt-staging or the https:// address of an ACME directory is expected"),
    }
}

/// The origin of the web app. It is formatted with a trailing `/`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebUrl {
    /// Whether the scheme is `https`.
    pub secure: bool,
    /// The host, in lower case and without IPv6 brackets.
    pub host: String,
    /// The port. It is set even when it is the scheme's default, which is omitted when formatting.
    pub port: u16,
}

impl WebUrl {
    /// Returns `HOST:PORT`.
    #[doc(hidden)]
    pub fn address(&self) -> String {
        join_port(&self.host, self.port)
    }

    /// Builds a URL from `HOST` or `HOST:PORT`. Without TLS the host must be loopback.
    pub(crate) fn from_authority(secure: bool, authority: &str) -> Option<WebUrl> {
        let (name, port) = split_port(authority)?;
        let host = parse_host(name).ok()?.to_ascii_lowercase();
        (secure || is_loopback(&host)).then_some(WebUrl { secure, host, port: port.unwrap_or(default_port(secure)) })
    }
}

/// Formats `HOST:PORT`, with an IPv6 address in brackets.
pub fn join_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn default_port(secure: bool) -> u16 {
    if secure { 443 } else { 80 }
}

impl FromStr for WebUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<WebUrl, Self::Err> {
        let url = match text.strip_suffix('/').unwrap_or(text).split_once("://") {
            Some(("https", authority)) => WebUrl::from_authority(true, authority),
            Some(("http", authority)) => WebUrl::from_authority(false, authority),
            _ => None,
        };
        url.ok_or("https://HOST or https://HOST:PORT is expected, without a path; http:// only on loopback")
    }
}

impl fmt::Display for WebUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let WebUrl { secure, host, port } = self;
        let scheme = if *secure { "https" } else { "http" };
        if host.contains(':') { write!(f, "{scheme}://[{host}]") } else { write!(f, "{scheme}://{host}") }?;
        if *port == default_port(*secure) { write!(f, "/") } else { write!(f, ":{port}/") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn web_url_is_normalized_like_a_browser_origin() {
        let written = |text: &str| text.parse::<WebUrl>().ok().map(|url| url.to_string());
        assert_eq!(written("https://Pools.Example:443").unwrap(), "https://pools.example/");
        assert_eq!(written("http://[::1]:443/").unwrap(), "http://[::1]:443/");
        for wrong in ["a.example", "http://a.example", "https://a/app", "https://a@b", "https://a:b", "https://[::1"] {
            assert_eq!(written(wrong), None, "{wrong}");
        }
    }
}
