//! The settings of an external store.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use tokio_postgres::config::{Host, SslMode};
use zeroize::Zeroizing;

use crate::address::is_loopback;

const URL_EXPECTED: &str = "postgres://USER@HOST:PORT/DATABASE is expected, or `embedded`";
const PASSWORD_REFUSED: &str = "the URL must not hold a password, because it is shown and remembered; use \
                                --store-password-file or ROCKPOOL_STORE_PASSWORD";
const DEFAULT_PORT: u16 = 5432;
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const UNKNOWN_PARAMETER: &str = "the URL's parameters may be host, port, user, dbname, options, application_name, \
    connect_timeout, target_session_attrs, channel_binding, sslmode, sslrootcert, sslcert, sslkey and sslnegotiation";
/// The parameters that `tokio_postgres` reads as libpq does.
const PASSED_PARAMETERS: [&str; 7] =
    ["user", "dbname", "options", "application_name", "connect_timeout", "channel_binding", "sslnegotiation"];
/// Parameters for what the node decides itself. None of them asks for protection.
const IGNORED_PARAMETERS: [&str; 11] = [
    "client_encoding",
    "fallback_application_name",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "load_balance_hosts",
    "sslcompression",
    "sslsni",
    "tcp_user_timeout",
    "krbsrvname",
];

/// Where a node stores the metadata.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StoreConfig {
    /// The external database, or `None` for the embedded engine.
    pub url: Option<StoreUrl>,
    #[doc(hidden)]
    pub password: Option<StorePassword>,
    pub durability: Durability,
    /// The size of this node's connection pool.
    pub connections_max: usize,
}

impl Default for StoreConfig {
    fn default() -> Self {
        StoreConfig { url: None, password: None, durability: Durability::Replicated, connections_max: 16 }
    }
}

/// What a node demands of the database's configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Durability {
    /// A commit is on the disks of the primary and of a synchronous standby.
    Replicated,
    /// A commit is on the primary's disk.
    Local,
    Unchecked,
}

#[derive(Clone)]
pub enum StorePassword {
    Given(Zeroizing<String>),
    /// The file is read for each new connection, so the password can change while the node runs.
    File(PathBuf),
}

impl fmt::Debug for StorePassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StorePassword(..)")
    }
}

impl StorePassword {
    pub(super) fn read(&self) -> Result<Zeroizing<String>, String> {
        let path = match self {
            StorePassword::Given(password) => return Ok(password.clone()),
            StorePassword::File(path) => path,
        };
        let unreadable = |why: String| format!("the password can't be read from {}: {why}", path.display());
        let bytes = rockpool_text::read_file(path).map_err(|error| unreadable(error.to_string()))?;
        let text = rockpool_text::decode(&bytes).ok_or_else(|| unreadable("save it as UTF-8".to_owned()))?;
        Ok(Zeroizing::new(rockpool_text::trim(&text).to_owned()))
    }
}

/// The URL of a PostgreSQL database, with one or more servers. It holds no password.
#[derive(Clone, Debug)]
pub struct StoreUrl {
    text: String,
    pub(super) servers: Vec<Server>,
    /// The user, the database and the session's options.
    pub(super) login: Box<tokio_postgres::Config>,
    pub(super) tls: TlsSettings,
}

impl StoreUrl {
    /// Returns the deadline for each step of connecting to one server: TCP, login and the first checks.
    pub(super) fn connect_timeout(&self) -> Duration {
        self.login.get_connect_timeout().copied().unwrap_or(DEFAULT_CONNECT_TIMEOUT)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct TlsSettings {
    mode: Option<SslMode>,
    names_system_roots: bool,
    /// With `roots`, the server's certificate need not name the host.
    pub(super) ignores_name: bool,
    /// The certificates to trust in place of the system's CAs.
    pub(super) roots: Option<PathBuf>,
    pub(super) certificate: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
}

impl TlsSettings {
    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let path = || match value.starts_with('/') {
            true => Ok(Some(PathBuf::from(value))),
            false => Err(format!("{name} is an absolute path")),
        };
        match (name, value) {
            ("sslmode", "disable") => self.mode = Some(SslMode::Disable),
            ("sslmode", "allow" | "prefer") => (self.mode, self.ignores_name) = (Some(SslMode::Prefer), true),
            // libpq verifies less under `require`, but existing nodes rely on the full check.
            ("sslmode", "require" | "verify-ca" | "verify-full") => {
                (self.mode, self.ignores_name) = (Some(SslMode::Require), value == "verify-ca");
            }
            ("sslmode", _) => return Err("sslmode is verify-full, verify-ca, require, prefer or disable".to_owned()),
            ("sslrootcert", "system") => (self.roots, self.names_system_roots) = (None, true),
            ("sslrootcert", _) => self.roots = path()?,
            ("sslcert", _) => self.certificate = path()?,
            ("sslkey", _) => self.key = path()?,
            _ => return Err(UNKNOWN_PARAMETER.to_owned()),
        }
        self.mode.get_or_insert(SslMode::Require);
        Ok(())
    }

    fn mode_for(&self, host: &str) -> SslMode {
        match self.mode {
            _ if host.starts_with('/') => SslMode::Disable,
            None if is_loopback(host) => SslMode::Disable,
            Some(SslMode::Prefer) if self.names_system_roots => SslMode::Require,
            mode => mode.unwrap_or(SslMode::Require),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Server {
    /// A name, an IP address, or the folder of a Unix socket.
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) tls: SslMode,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Server { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for StoreUrl {
    type Err = String;

    /// An error never quotes the text, which may hold a password.
    fn from_str(text: &str) -> Result<StoreUrl, String> {
        let text = rockpool_text::trim(text);
        if !text.starts_with("postgres://") && !text.starts_with("postgresql://") {
            return Err(URL_EXPECTED.to_owned());
        }
        let (base, query) = text.split_once('?').unwrap_or((text, ""));
        let (mut tls, mut passed, mut hosts, mut ports) = (TlsSettings::default(), Vec::new(), None, None);
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            match (name, &*percent_decode_str(value).decode_utf8_lossy()) {
                ("password" | "sslpassword" | "passfile", _) => return Err(PASSWORD_REFUSED.to_owned()),
                ("host", list) => hosts = Some(list.split(',').map(str::to_owned).collect::<Vec<_>>()),
                ("port", list) => ports = Some(list.split(',').map(str::parse).collect::<Result<Vec<u16>, _>>()),
                ("target_session_attrs", "any" | "read-write" | "primary") | ("gssencmode", "disable" | "prefer") => {}
                ("target_session_attrs", _) => {
                    return Err("a node writes, so target_session_attrs is read-write".to_owned());
                }
                _ if IGNORED_PARAMETERS.contains(&name) => {}
                _ if PASSED_PARAMETERS.contains(&name) => {
                    // The parser would take all before an `@` for the user.
                    let parameter = parameter.replace('@', "%40");
                    let alone = format!("postgres://?{parameter}").parse::<tokio_postgres::Config>();
                    passed.push(alone.map(|_| parameter).map_err(|_| format!("the value of {name} is not valid"))?);
                }
                (_, value) => tls.set(name, value)?,
            }
        }
        let login: tokio_postgres::Config = format!("{base}?{}", passed.join("&")).parse().map_err(|_| URL_EXPECTED)?;
        if login.get_password().is_some() {
            return Err(PASSWORD_REFUSED.to_owned());
        }
        if tls.certificate.is_some() != tls.key.is_some() {
            return Err("sslcert and sslkey must be given together".to_owned());
        }
        if login.get_channel_binding() == tokio_postgres::config::ChannelBinding::Require {
            tls.mode.get_or_insert(SslMode::Require);
        }
        let hosts = hosts.unwrap_or_else(|| login.get_hosts().iter().map(host_text).collect());
        let ports = ports.unwrap_or_else(|| Ok(login.get_ports().to_vec())).map_err(|_| URL_EXPECTED)?;
        // Without a database, the server takes the one that has the user's name.
        if hosts.is_empty() || hosts.iter().any(String::is_empty) || login.get_dbname().or(login.get_user()).is_none() {
            return Err(URL_EXPECTED.to_owned());
        }
        let server = |(at, host): (usize, String)| Server {
            port: ports.get(at).or(ports.first()).copied().unwrap_or(DEFAULT_PORT),
            tls: tls.mode_for(&host),
            host,
        };
        let servers = hosts.into_iter().enumerate().map(server).collect();
        Ok(StoreUrl { text: text.to_owned(), servers, login: Box::new(login), tls })
    }
}

fn host_text(host: &Host) -> String {
    match host {
        Host::Tcp(name) => name.clone(),
        Host::Unix(folder) => folder.display().to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn servers(url: &str) -> Vec<String> {
        let describe =
            |server: &Server| format!("{server} {}", if server.tls == SslMode::Require { "tls" } else { "plain" });
        url.parse::<StoreUrl>().unwrap().servers.iter().map(describe).collect()
    }

    #[test]
    fn tls_is_the_default_except_on_this_machine() {
        assert_eq!(servers(" postgres://a.example,[::1]:7/db\r\n"), ["a.example:5432 tls", "[::1]:7 plain"]);
        assert_eq!(servers("postgresql://u@a.example/db?sslmode=disable"), ["a.example:5432 plain"]);
        assert_eq!(servers("postgres://localhost/db?sslmode=require"), ["localhost:5432 tls"]);
        assert_eq!(servers("postgres://localhost/db?sslrootcert=/etc/a@b.crt"), ["localhost:5432 tls"]);
        assert_eq!(servers("postgres://%2Frun%2Fpostgresql/db?sslmode=verify-full"), ["/run/postgresql:5432 plain"]);
        let url: StoreUrl = "postgres://u%40x@h/d%20b?options=--cluster%3Done".parse().unwrap();
        assert_eq!((url.login.get_user(), url.login.get_dbname()), (Some("u@x"), Some("d b")));
        assert_eq!(url.login.get_options(), Some("--cluster=one"));
        assert_eq!(servers("postgres:///db?host=/run,h&port=7&user=u@x&keepalives=1"), ["/run:7 plain", "h:7 tls"]);
    }

    #[test]
    fn invalid_urls_are_refused_without_being_quoted() {
        for (url, advice) in [
            ("postgres://u:swordfish@h/db", "--store-password-file"),
            ("postgres://u@h/db?password=swordfish", "--store-password-file"),
            ("postgres://u:x?swordfish@h/db", "parameters"),
            ("host=h password=swordfish", "postgres://"),
            ("mysql://h/db", "postgres://"),
            ("postgres://h", "DATABASE"),
            ("postgres:///db", "HOST"),
            ("postgres://a,,b/db", "HOST"),
            ("postgres://h:port/db", "PORT"),
            ("postgres://h/db?sslmode=swordfish", "verify-full"),
            ("postgres://h/db?connect_timeout=swordfish", "connect_timeout"),
            ("postgres://h/db?target_session_attrs=standby", "read-write"),
            ("postgres://h/db?sslcrl=/crl", "parameters"),
            ("postgres://h/db?sslcert=/crt", "sslkey"),
            ("postgres://h/db?sslrootcert=ca.crt", "absolute"),
        ] {
            let error = url.parse::<StoreUrl>().unwrap_err();
            assert!(error.contains(advice) && !error.contains("swordfish"), "{url}: {error}");
        }
    }

    #[test]
    fn password_file_reads_the_same_in_any_encoding() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let utf16: Vec<u8> = "\u{feff}sword fish\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [&b"sword fish"[..], &b"\xef\xbb\xbf sword fish\r\n"[..], &utf16[..]] {
            std::fs::write(file.path(), bytes).unwrap();
            assert_eq!(StorePassword::File(file.path().to_owned()).read().unwrap().as_str(), "sword fish");
        }
    }
}
