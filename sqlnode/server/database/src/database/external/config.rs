//! The settings of an external store.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use tokio_postgres::config::Host;
use zeroize::Zeroizing;

use crate::address::is_loopback;

const URL_EXPECTED: &str = "postgres://USER@HOST:PORT/DATABASE is expected, or `embedded`";
const PASSWORD_REFUSED: &str = "the URL must not hold a password, because it is shown and remembered; use \
                                --store-password-file or ROCKPOOL_STORE_PASSWORD";
const DEFAULT_PORT: u16 = 5432;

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
    pub(super) user: Option<String>,
    pub(super) database: String,
    pub(super) options: Option<String>,
    /// The CAs to trust in place of the system's.
    pub(super) root_certificate: Option<PathBuf>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Server {
    /// A name, an IP address, or the folder of a Unix socket.
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) uses_tls: bool,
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
        let (mut tls, mut root_certificate, mut options) = (None, None, "");
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            match parameter.split_once('=').unwrap_or((parameter, "")) {
                ("sslmode", "disable") => tls = Some(false),
                ("sslmode", "require" | "verify-ca" | "verify-full") => tls = Some(true),
                ("sslmode", _) => return Err("sslmode is verify-full or disable".to_owned()),
                ("sslrootcert", "system") => tls = tls.or(Some(true)),
                ("sslrootcert", path) if path.starts_with('/') => {
                    (tls, root_certificate) = (tls.or(Some(true)), Some(PathBuf::from(path)));
                }
                ("sslrootcert", _) => return Err("sslrootcert is an absolute path, or `system`".to_owned()),
                ("options", _) => options = parameter,
                ("password", _) => return Err(PASSWORD_REFUSED.to_owned()),
                _ => return Err("the URL's parameters may be sslmode, sslrootcert and options".to_owned()),
            }
        }
        let parsed =
            format!("{base}?{options}").parse::<tokio_postgres::Config>().map_err(|_| URL_EXPECTED.to_owned())?;
        if parsed.get_password().is_some() {
            return Err(PASSWORD_REFUSED.to_owned());
        }
        let mut servers = Vec::new();
        for (at, host) in parsed.get_hosts().iter().enumerate() {
            let port = parsed.get_ports().get(at).copied().unwrap_or(DEFAULT_PORT);
            servers.push(match host {
                Host::Tcp(host) if host.is_empty() => return Err(URL_EXPECTED.to_owned()),
                Host::Tcp(host) => Server { host: host.clone(), port, uses_tls: tls.unwrap_or(!is_loopback(host)) },
                Host::Unix(folder) => Server { host: folder.display().to_string(), port, uses_tls: false },
            });
        }
        let database = parsed.get_dbname().filter(|_| !servers.is_empty()).ok_or_else(|| URL_EXPECTED.to_owned())?;
        Ok(StoreUrl {
            text: text.to_owned(),
            servers,
            user: parsed.get_user().map(str::to_owned),
            database: database.to_owned(),
            options: parsed.get_options().map(str::to_owned),
            root_certificate,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn servers(url: &str) -> Vec<String> {
        let describe = |server: &Server| format!("{server} {}", if server.uses_tls { "tls" } else { "plain" });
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
        assert_eq!((url.user.as_deref(), url.database.as_str()), (Some("u@x"), "d b"));
        assert_eq!(url.options.as_deref(), Some("--cluster=one"));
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
            ("postgres://h/db?sslmode=prefer", "verify-full"),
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
