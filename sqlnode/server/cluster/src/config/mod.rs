//! Node configuration: sources, precedence and validation.
//!
//! One table ([`NodeSetting::all`]) holds every setting with its name, help and parser. The flag
//! `--pg-connections-max`, the variable `ROCKPOOL_PG_CONNECTIONS_MAX` and the line `pg_connections_max = 64` all derive
//! from one row. Secrets have no flag, because every process on a host can read the arguments of all others. `--token`
//! is the exception, and prints a warning.
//!
//! ```text
//!   defaults  <  file (--config, or rockpool.toml in the data folder)  <  environment  <  flags
//! ```
//!
//! `rockpool-node start` also remembers flags and variables for the next start (`remembered.rs`).
//!
//! Invalid settings are rejected before anything is opened, with their location: `node.toml, line 3: ...`.

mod access;
mod file;
mod node;
mod remembered;
mod settings;
mod store;
mod token;
mod web;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use access::AccessConfig;
pub use file::{data_folder_in, read_text_file};
pub use node::{NodeConfig, NodeSetting};
pub use remembered::{Sources, StartConfig};
pub use settings::log_filter;
pub use settings::{SETTINGS, Setting};
pub use token::TokenSource;
pub use web::{DEFAULT_WEB_ADDRESS, WebAddress, WebConfig, WebUrl, join_port};

use rockpool_database::database::StoreConfig;
use rockpool_metadata::ice::{TurnSecret, is_relay};
use rockpool_metadata::meta::model::SignUpRule;
use rockpool_metadata::meta::webauthn::RelyingParty;

use crate::error::{ConfigError, Origin, StartError};
use crate::identity::write_atomically;

/// Validated settings of `rockpool-node start`.
#[derive(Clone, Debug)]
pub struct Config {
    /// The data folder, which holds all of the node's persistent state.
    pub data: PathBuf,
    /// Listen address for gRPC from devices and other nodes.
    pub grpc: SocketAddr,
    /// Listen address for the PostgreSQL protocol.
    pub pg: SocketAddr,
    /// Listen address for the console, `/health`, `/ready` and `/metrics`.
    pub http: SocketAddr,
    /// The host name or address at which others reach this node. Defaults to the IP address of `grpc`.
    pub advertise: Option<String>,
    /// Settings of the listener for browsers.
    pub web: WebConfig,
    /// The gRPC address of a member of the cluster to join.
    pub join: Option<String>,
    /// The source of the join token.
    pub token: Option<TokenSource>,
    /// Where the metadata is stored.
    pub store: StoreConfig,
    /// A folder with a member's keys, with which a stateless node joins without a token.
    pub ca_from: Option<PathBuf>,
    /// The log filter, in `tracing` syntax.
    pub log: String,
    /// URL of the OpenTelemetry collector that receives traces, if any.
    pub otlp: Option<String>,
    /// Fraction of statements and calls that are traced, from 0 to 1.
    pub otlp_sample: f64,
    /// Whether PostgreSQL clients on loopback may connect without TLS.
    pub pg_plaintext_loopback: PlaintextPolicy,
    /// Maximum number of concurrent PostgreSQL connections.
    pub pg_connections_max: usize,
    /// Memory limit for all SQL sessions together, in bytes. Defaults to a quarter of the available memory.
    pub sql_memory: Option<usize>,
    /// Default timeout for a SQL statement, which a session may override. Zero means no limit.
    pub statement_timeout: Duration,
    /// The memory and disk space for large transactions.
    pub staging: rockpool_runtime::StagingLimits,
    /// Whether reads may rely on leader leases.
    pub leases: bool,
    /// How long an open transaction may be idle. Zero means no limit.
    pub idle_in_transaction_timeout: Duration,
    /// How long old row versions are kept, which bounds the duration of a transaction.
    pub keep_versions: Duration,
    /// Lifetime of a guest account.
    pub guest_stay: Duration,
    /// The web origin for passkeys. `None` disables passkeys.
    pub passkey_origin: Option<RelyingParty>,
    /// The limit on the bytes in all mailboxes of the cluster.
    pub mailbox_disk: u64,
    /// The Web Push services that may be called besides the known ones.
    pub push_services: Vec<WebUrl>,
    /// The policy for creating accounts at this node.
    pub sign_ups: SignUpRule,
    /// Rate limit on accounts created per IP address: both the hourly rate and the burst size.
    pub sign_ups_per_hour: u32,
    /// Listen address of the built-in STUN server, if enabled.
    pub stun: Option<SocketAddr>,
    /// URLs of the STUN and TURN servers announced to devices.
    pub ice_servers: Vec<String>,
    /// The secret that the TURN servers share with the cluster.
    pub turn_secret: Option<TurnSecret>,
}

/// A listener's policy for connections without TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlaintextPolicy {
    /// Connections without TLS are refused.
    Refused,
    /// Connections without TLS are accepted from loopback addresses only.
    Loopback,
}

impl Default for Config {
    fn default() -> Self {
        let local = |port| SocketAddr::from(([127, 0, 0, 1], port));
        Config {
            data: PathBuf::from("rockpool-data"),
            grpc: local(7400),
            pg: local(7432),
            http: local(7480),
            advertise: None,
            web: WebConfig::default(),
            join: None,
            token: None,
            store: StoreConfig::default(),
            ca_from: None,
            log: "info".to_owned(),
            otlp: None,
            otlp_sample: 0.01,
            pg_plaintext_loopback: PlaintextPolicy::Refused,
            pg_connections_max: 512,
            sql_memory: None,
            statement_timeout: Duration::ZERO,
            staging: {
                let full = rockpool_runtime::StagingLimits::default();
                rockpool_runtime::StagingLimits::new(
                    rockpool_os::memory::budgeted(full.buffer_bytes),
                    full.disk_bytes_max,
                )
            },
            leases: true,
            idle_in_transaction_timeout: Duration::from_secs(600),
            keep_versions: Duration::from_secs(600),
            guest_stay: Duration::from_secs(rockpool_proto::limits::GUEST_STAY_SECONDS),
            passkey_origin: None,
            mailbox_disk: rockpool_proto::limits::MAILBOXES_BYTES_DEFAULT,
            push_services: Vec::new(),
            sign_ups: SignUpRule::default(),
            sign_ups_per_hour: rockpool_proto::limits::SIGN_UPS_PER_HOUR_MAX,
            stun: None,
            ice_servers: Vec::new(),
            turn_secret: None,
        }
    }
}

impl Config {
    /// Loads the settings from the file, then `environment`, then `flags`; later ones win. Without `file`, it reads
    /// `rockpool.toml` in the data folder if that exists.
    pub fn gather(
        flags: &[(&'static str, String)],
        environment: impl Fn(&str) -> Option<String>,
        file: Option<&Path>,
    ) -> Result<Config, ConfigError> {
        NodeConfig::gather(flags, environment, file).map(|config| config.released)
    }

    /// Returns the path of the default configuration file, in the data folder.
    fn default_file(&self) -> PathBuf {
        self.data.join("rockpool.toml")
    }

    /// Saves the address flags to `rockpool.toml` in the data folder, unless that exists, so that even an earlier
    /// release, after a rollback, uses the same addresses.
    pub fn remember_addresses(&self, flags: &[(&'static str, String)]) -> Result<(), StartError> {
        let path = self.default_file();
        match file::address_settings_text(flags) {
            Some(text) if !path.exists() => write_atomically(&path, text.as_bytes(), 0o644),
            _ => Ok(()),
        }
    }

    /// Returns the host that is advertised to devices and other nodes.
    pub fn advertised_host(&self) -> String {
        self.advertise.clone().unwrap_or_else(|| self.grpc.ip().to_string())
    }
}

impl NodeConfig {
    /// Like [`Config::gather`].
    pub fn gather(
        flags: &[(&'static str, String)],
        environment: impl Fn(&str) -> Option<String>,
        file: Option<&Path>,
    ) -> Result<NodeConfig, ConfigError> {
        // Locate the default configuration file from flags and environment alone, since they determine the data folder.
        // Don't validate the settings until the file has been applied.
        let default_file = NodeConfig::default().with_overrides(flags, &environment)?.default_file();
        let file = file.or(Some(&*default_file).filter(|default_file| default_file.is_file()));
        let written = file.map(file::read).transpose()?.unwrap_or_default();
        let config = NodeConfig::default().with_file(&written)?.with_overrides(flags, &environment)?;
        config.validate()?;
        Ok(config)
    }

    fn with_file<'a>(
        mut self,
        lines: impl IntoIterator<Item = &'a file::FileSetting>,
    ) -> Result<NodeConfig, ConfigError> {
        for line in lines {
            self.apply_setting(line.setting, &line.value, line.origin.clone())?;
        }
        Ok(self)
    }

    /// Overrides these settings with `environment` and then `flags`.
    fn with_overrides(
        mut self,
        flags: &[(&'static str, String)],
        environment: &impl Fn(&str) -> Option<String>,
    ) -> Result<NodeConfig, ConfigError> {
        for setting in NodeSetting::all() {
            if let Some(value) = environment(&setting.variable()) {
                self.apply_setting(setting, &value, Origin::Environment(setting.variable()))?;
            }
        }
        for (key, value) in flags {
            let setting = NodeSetting::named(key).expect("flags are made from the table of settings");
            self.apply_setting(setting, value, Origin::Flag(setting.flag()))?;
        }
        Ok(self)
    }

    fn apply_setting(&mut self, setting: &'static NodeSetting, value: &str, origin: Origin) -> Result<(), ConfigError> {
        setting.set(self, value).map_err(|reason| ConfigError::BadValue {
            origin,
            key: setting.key,
            // A refused URL of a database may hold its password.
            value: if setting.secret || setting.key == "store" { "(hidden)".to_owned() } else { value.to_owned() },
            reason,
        })
    }

    /// Rejects invalid combinations of settings.
    fn validate(&self) -> Result<(), ConfigError> {
        let refuse = |text: &str| Err(ConfigError::Combination(text.to_owned()));
        match (&self.join, &self.token) {
            (Some(_), None) => {
                return refuse(
                    "--join needs --token-file FILE, or ROCKPOOL_TOKEN in the environment: ask a running node for a token with \
                     `rockpool-node token --data ITS_FOLDER`",
                );
            }
            // A stateless node finds the members in its database.
            (None, Some(_)) if self.store.url.is_none() => {
                return refuse("a token needs --join HOST:PORT, the gRPC address of a member");
            }
            _ => {}
        }
        if self.ca_from.is_some() && (self.store.url.is_none() || self.token.is_some()) {
            return refuse("--ca-from takes the place of a token, for a node with --store postgres://...");
        }
        if self.stun.is_some() && self.ice_servers.len() >= rockpool_proto::limits::ICE_SERVER_URLS_MAX {
            return refuse("--stun counts as one of --ice-servers, which exceeds the limit: list one server fewer");
        }
        if self.turn_secret.is_none() && self.ice_servers.iter().any(|url| is_relay(url)) {
            return refuse(
                "a TURN server in --ice-servers needs --turn-secret-file FILE: the secret that it shares with the cluster",
            );
        }
        if self.advertise.is_none() && self.grpc.ip().is_unspecified() {
            return refuse(
                "listening on every address needs --advertise HOST: the name or address under which others reach this node",
            );
        }
        self.web.validate(&self.access).or_else(refuse)?;
        let mut listeners = vec![("grpc", self.grpc), ("pg", self.pg), ("http", self.http)];
        if let WebAddress::At(address) = self.web.address {
            listeners.push(("web", address));
        }
        for (index, (name, address)) in listeners.iter().enumerate() {
            if let Some((other, _)) =
                listeners[..index].iter().find(|(_, other)| other == address && address.port() != 0)
            {
                return refuse(&format!("--{other} and --{name} can't share {address}: give each a port of its own"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load_config(text: &str, flags: &[(&'static str, &str)], variables: &[(&str, &str)]) -> Result<Config, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("node.toml");
        std::fs::write(&path, text).unwrap();
        let flags: Vec<(&'static str, String)> = flags.iter().map(|(key, value)| (*key, (*value).to_owned())).collect();
        let environment =
            |name: &str| variables.iter().find(|(variable, _)| *variable == name).map(|(_, value)| (*value).to_owned());
        let prefix = format!("{}/", folder.path().display());
        Config::gather(&flags, environment, Some(&path)).map_err(|error| error.to_string().replace(&prefix, ""))
    }

    #[test]
    fn flags_win_over_environment_over_file_over_defaults() {
        let text = "grpc = \"127.0.0.1:1\"\npg = \"127.0.0.1:2\"\nhttp = \"127.0.0.1:3\"\n";
        let variables = [("ROCKPOOL_PG", "127.0.0.1:20"), ("ROCKPOOL_HTTP", "127.0.0.1:30")];
        let config = load_config(text, &[("http", "127.0.0.1:300")], &variables).unwrap();
        assert_eq!((config.grpc.port(), config.pg.port(), config.http.port()), (1, 20, 300));
        assert_eq!(config.data, PathBuf::from("rockpool-data"));
    }

    #[test]
    fn saved_addresses_are_defaults_for_later_starts() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().to_str().unwrap();
        let start = |flags: &[(&'static str, &str)]| {
            let mut all = vec![("data", data.to_owned())];
            all.extend(flags.iter().map(|(key, value)| (*key, (*value).to_owned())));
            let config = Config::gather(&all, |_| None, None).unwrap();
            config.remember_addresses(&all).unwrap();
            (config.grpc.port(), config.pg.port(), config.advertise)
        };
        let host = Some("fd00::1:0".to_owned());
        let first = [("grpc", "0.0.0.0:7500"), ("pg", "127.0.0.1:0"), ("advertise", "fd00::1:0")];
        assert_eq!(start(&first), (7500, 0, host.clone()));
        assert_eq!(start(&[]), (7500, 7432, host.clone()), "port 0 is no address to come back to");
        assert_eq!(start(&[("grpc", "0.0.0.0:7600")]), (7600, 7432, host.clone()));
        assert_eq!(start(&[("pg", "127.0.0.1:7400")]), (7500, 7400, host), "the file has moved the other one away");
    }

    #[test]
    fn an_unknown_key_is_refused_with_its_line_and_the_nearest_name() {
        let error = load_config("# a comment\n\ngprc = \"127.0.0.1:1\"\n", &[], &[]).unwrap_err();
        assert_eq!(error, "node.toml, line 3: `gprc` is not a setting; did you mean `grpc`?");
        let error = load_config("[pg]\nport = 1\n", &[], &[]).unwrap_err();
        assert!(error.starts_with("node.toml, line 1: `(a table)` can't be the value of `pg`"), "{error}");
    }

    #[test]
    fn invalid_value_error_names_its_source() {
        let error = load_config("pg_connections_max = 10\npg = \"nowhere\"\n", &[], &[]).unwrap_err();
        assert!(error.starts_with("node.toml, line 2: `nowhere` can't be the value of `pg`:"), "{error}");
        let error = load_config("", &[], &[("ROCKPOOL_PG_CONNECTIONS_MAX", "many")]).unwrap_err();
        assert!(error.starts_with("environment variable ROCKPOOL_PG_CONNECTIONS_MAX: `many`"), "{error}");
        let error = load_config("", &[("grpc", "127.0.0.1:99999")], &[]).unwrap_err();
        assert!(error.starts_with("--grpc: `127.0.0.1:99999`"), "{error}");
        let error = load_config("grpc = = 3\n", &[], &[]).unwrap_err();
        assert!(error.starts_with("node.toml, line 1: "), "{error}");
    }

    #[test]
    fn token_is_hidden_in_error_messages() {
        let error = load_config("", &[("join", "127.0.0.1:1")], &[("ROCKPOOL_TOKEN", "swordfish")]).unwrap_err();
        assert!(error.contains("(hidden)") && !error.contains("swordfish"), "{error}");
    }

    #[test]
    fn store_password_is_hidden_wherever_it_is_given() {
        let error = load_config("store = 'postgres://ann:swordfish@db/rockpool'", &[], &[]).unwrap_err();
        assert!(error.contains("--store-password-file") && !error.contains("swordfish"), "{error}");
        let password = [("ROCKPOOL_STORE_PASSWORD", "swordfish")];
        let config = load_config("store = 'postgres://ann@db/rockpool'", &[], &password).unwrap();
        assert!(config.store.url.is_some() && !format!("{config:?}").contains("swordfish"));
        assert!(load_config("ca_from = '/keys'", &[], &[]).unwrap_err().contains("--store"));
    }

    #[test]
    fn ice_servers_are_validated_and_turn_secret_is_hidden() {
        let good = "ice_servers = \"stun:stun.example.org turn:[2001:db8::1]:3478?transport=udp, turns:10.0.0.9:5349\"";
        assert!(load_config(good, &[], &[]).unwrap_err().contains("--turn-secret-file"));
        let config = load_config(good, &[], &[("ROCKPOOL_TURN_SECRET", "swordfish")]).unwrap();
        assert_eq!(config.ice_servers.len(), 3);
        assert!(!format!("{config:?}").contains("swordfish"));
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("turn");
        std::fs::write(&file, "swordfish\n").unwrap();
        load_config(good, &[("turn_secret_file", file.to_str().unwrap())], &[]).unwrap();
        for bad in [
            "http://a",
            "stun:",
            "stun://a",
            "stun:a:b",
            "stun:a?transport=udp",
            "turn:a?transport=sctp",
            "turn:::1",
            "a:3478",
        ] {
            let refused = load_config("", &[("ice_servers", bad)], &[]).unwrap_err();
            assert!(refused.contains("stun:HOST:PORT"), "{bad}: {refused}");
        }
        let many = "stun:a ".repeat(9);
        assert!(load_config("", &[("ice_servers", &many)], &[]).unwrap_err().contains("at most 8"));
        assert!(load_config("", &[("turn_secret_file", "/nowhere")], &[]).unwrap_err().contains("can't be read"));
    }

    #[test]
    fn web_setting_errors_name_the_fix() {
        let mut flags = Vec::new();
        for (flag, next) in [
            (("web", "0.0.0.0:443"), "--acme letsencrypt"),
            (("acme", "letsencrypt"), "needs --web-url"),
            (("web_url", "https://pools.example.org"), "--acme-agree-terms yes"),
            (("acme_agree_terms", "yes"), "accepted"),
            (("web_cert", "a.pem"), "need each other"),
            (("web_key", "a.key"), "choose one"),
            (("web", "off"), "accepted"),
        ] {
            flags.push(flag);
            let said = load_config("", &flags, &[]).err().unwrap_or("accepted".to_owned());
            assert!(said.contains(next), "{flag:?}: {said}");
        }
    }

    #[test]
    fn settings_that_need_each_other_are_checked() {
        assert!(load_config("join = \"127.0.0.1:1\"\n", &[], &[]).unwrap_err().contains("--join needs --token-file"));
        assert!(load_config("grpc = \"0.0.0.0:7400\"\n", &[], &[]).unwrap_err().contains("--advertise"));
        assert!(load_config("pg = \"127.0.0.1:7400\"\n", &[], &[]).unwrap_err().contains("can't share 127.0.0.1:7400"));
    }
}
