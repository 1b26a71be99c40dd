//! STUN and TURN servers: what finds a way to a device behind a router, or relays where there is none.

use rockpool_proto::limits::{ICE_SERVER_TEXT_BYTES_MAX, ICE_SERVER_URLS_MAX, ICE_SERVERS_MAX};
use rockpool_proto::meta::v1 as meta;
use rtc::ice::url::{ProtoType, SchemeType};
use serde::Deserialize;
use webrtc::peer_connection::RTCIceServer;

/// One server, known to be usable. Its credential is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct IceServer {
    urls: Vec<String>,
    user: String,
    credential: String,
}

/// Why a server can't be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IceServerError {
    /// No address, too many, or a text that is too long.
    #[error(
        "a server has 1 to {ICE_SERVER_URLS_MAX} addresses, and each text at most {ICE_SERVER_TEXT_BYTES_MAX} bytes"
    )]
    Size,
    /// What the WebRTC library says.
    #[error("{0:?}: {1}")]
    Unusable(Vec<String>, String),
    /// Neither addresses nor JSON.
    #[error(
        "not understood at line {line}, column {column}: give addresses, or the JSON that browsers take as iceServers"
    )]
    Malformed {
        /// Where; what stands there may be secret.
        line: usize,
        /// Where in the line.
        column: usize,
    },
    /// More than are tried.
    #[error("at most {ICE_SERVERS_MAX} servers are used")]
    TooMany,
}

impl std::fmt::Debug for IceServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "IceServer({})", self.urls.join(" "))
    }
}

impl IceServer {
    /// Checks what a server needs: one that the library refuses would keep every connection from being made. STUN needs
    /// neither user nor credential.
    pub fn new(urls: Vec<String>, user: String, credential: String) -> Result<IceServer, IceServerError> {
        let long = |text: &String| text.len() > ICE_SERVER_TEXT_BYTES_MAX;
        if !(1..=ICE_SERVER_URLS_MAX).contains(&urls.len()) || urls.iter().chain([&user, &credential]).any(long) {
            return Err(IceServerError::Size);
        }
        let server = IceServer { urls, user, credential };
        match server.to_library().urls() {
            Ok(_) => Ok(server),
            Err(error) => Err(IceServerError::Unusable(server.urls, error.to_string())),
        }
    }

    /// From the cluster. What can't be used is left out.
    pub fn from_wire(servers: Vec<meta::IceServer>) -> Vec<IceServer> {
        let usable = servers.into_iter().take(ICE_SERVERS_MAX).filter_map(|server| {
            let made = IceServer::new(server.urls, server.user, server.credential);
            made.inspect_err(|error| tracing::warn!(%error, "a server for connections that the cluster names")).ok()
        });
        usable.collect()
    }

    /// As a person writes them: addresses with spaces between them, or the JSON that browsers take as `iceServers`, which
    /// has room for user and credential.
    pub fn parse(text: &str) -> Result<Vec<IceServer>, IceServerError> {
        let written = match text.trim_start().chars().next() {
            Some('[') => serde_json::from_str(text),
            Some('{') => serde_json::from_str(text).map(|one| vec![one]),
            _ => Ok(text.split_whitespace().map(Written::stun).collect()),
        };
        // The parser's own words may quote a credential.
        let malformed =
            |error: serde_json::Error| IceServerError::Malformed { line: error.line(), column: error.column() };
        let servers = written.map_err(malformed)?.into_iter().map(Written::check).collect::<Result<Vec<_>, _>>()?;
        if servers.len() > ICE_SERVERS_MAX {
            return Err(IceServerError::TooMany);
        }
        Ok(servers)
    }

    /// Where and how it is reached. DTLS to a server is not spoken, and left out.
    pub fn endpoints(&self) -> Vec<Endpoint> {
        let endpoints = self.to_library().urls().unwrap_or_default().into_iter().filter_map(|url| {
            let carrier = match (url.is_secure(), url.proto == ProtoType::Tcp) {
                (false, false) => Carrier::Udp,
                (false, true) => Carrier::Tcp,
                (true, true) => Carrier::Tls,
                (true, false) => return None,
            };
            let relays = matches!(url.scheme, SchemeType::Turn | SchemeType::Turns);
            Some(Endpoint { host: url.host, port: url.port, carrier, relays })
        });
        endpoints.collect()
    }

    /// The same server at one of its endpoints.
    pub(super) fn only(&self, endpoint: &Endpoint) -> IceServer {
        IceServer { urls: vec![endpoint.url()], ..self.clone() }
    }

    pub(super) fn to_library(&self) -> RTCIceServer {
        RTCIceServer { urls: self.urls.clone(), username: self.user.clone(), credential: self.credential.clone() }
    }
}

/// What carries packets to a server, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Carrier {
    /// Datagrams.
    Udp,
    /// A stream.
    Tcp,
    /// A stream that firewalls take for the web's.
    Tls,
}

impl Carrier {
    /// As people write it.
    pub fn name(self) -> &'static str {
        match self {
            Carrier::Udp => "UDP",
            Carrier::Tcp => "TCP",
            Carrier::Tls => "TLS",
        }
    }
}

/// One address of a server. Prints as `host:port`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    /// A name or an address, without brackets.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// How it is reached.
    pub carrier: Carrier,
    /// Whether it speaks TURN, and not only STUN.
    pub relays: bool,
}

impl Endpoint {
    /// As the address of a TURN server (RFC 7065).
    pub(super) fn url(&self) -> String {
        match self.carrier {
            Carrier::Udp => format!("turn:{self}?transport=udp"),
            Carrier::Tcp => format!("turn:{self}?transport=tcp"),
            Carrier::Tls => format!("turns:{self}?transport=tcp"),
        }
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Endpoint { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// `RTCIceServer` of the W3C's WebRTC.
#[derive(Deserialize)]
struct Written {
    urls: OneOrMany,
    #[serde(default)]
    username: String,
    #[serde(default)]
    credential: String,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum OneOrMany {
    One(String),
    Many(Vec<String>),
}

impl Written {
    fn stun(url: &str) -> Written {
        Written { urls: OneOrMany::One(url.into()), username: String::new(), credential: String::new() }
    }

    fn check(self) -> Result<IceServer, IceServerError> {
        let urls = match self.urls {
            OneOrMany::One(url) => vec![url],
            OneOrMany::Many(urls) => urls,
        };
        IceServer::new(urls, self.username, self.credential)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_are_written_as_addresses_or_as_browsers_take_them() {
        let stun = IceServer::parse(" stun:one.example:3478\n stun:two.example ").unwrap();
        assert_eq!(format!("{stun:?}"), "[IceServer(stun:one.example:3478), IceServer(stun:two.example)]");
        assert_eq!(IceServer::parse("  "), Ok(vec![]));
        let turn = r#"{"urls": "turn:relay.example:3478?transport=udp", "username": "ann", "credential": "s3cret"}"#;
        let both = format!(r#"[{turn}, {{"urls": ["stun:one.example", "stun:two.example"]}}]"#);
        let (one, many) = (IceServer::parse(turn).unwrap(), IceServer::parse(&both).unwrap());
        assert_eq!((one.len(), many.len(), &one[0]), (1, 2, &many[0]));
        assert_eq!((&*one[0].user, &*one[0].credential), ("ann", "s3cret"));
    }

    #[test]
    fn credentials_are_never_shown() {
        let turn = |credential: &str, url: &str| {
            format!(r#"[{{"urls": "{url}", "username": "ann", "credential": {credential}}}]"#)
        };
        let good = IceServer::parse(&turn(r#""s3cret""#, "turn:relay.example")).unwrap();
        assert!(!format!("{good:?}").contains("s3cret"));
        for wrong in [turn(r#""s3cret""#, "nonsense"), turn(r#"["s3cret"]"#, "turn:relay.example")] {
            let error = IceServer::parse(&wrong).unwrap_err();
            assert!(!format!("{error} {error:?}").contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn what_the_library_would_refuse_is_left_out() {
        let server = |url: &str, user: &str| meta::IceServer {
            urls: vec![url.into()],
            user: user.into(),
            credential: user.into(),
            expires_at_us: 0,
        };
        let told = vec![server("turn:relay.example", ""), server("http://x", ""), server("turn:relay.example", "ann")];
        let long = server(&format!("stun:{}", "x".repeat(ICE_SERVER_TEXT_BYTES_MAX)), "");
        assert_eq!(IceServer::from_wire(told).len(), 1);
        assert_eq!(IceServer::from_wire(vec![long, meta::IceServer::default()]), vec![]);
        assert_eq!(IceServer::from_wire(vec![server("stun:one.example", ""); 100]).len(), ICE_SERVERS_MAX);
        assert_eq!(IceServer::parse(&"stun:one.example ".repeat(100)), Err(IceServerError::TooMany));
    }
}
