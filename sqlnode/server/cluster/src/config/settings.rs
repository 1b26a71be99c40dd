//! The table of settings, from which flags, environment variables, file keys and `--help` are derived.

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

use rockpool_database::address::{host_and_port, parse_host};
use rockpool_database::memory::{parse_bytes, parse_size};
use rockpool_metadata::ice::TurnSecret;
use rockpool_metadata::meta::model::SignUpRule;
use rockpool_proto::limits::ICE_SERVER_URLS_MAX;
use rockpool_session::duration;

use super::web::{WebAddress, WebUrl, acme_directory_url};
use super::{Config, NodeSetting, PlaintextPolicy, TokenSource, store};
use crate::identity::TokenError;

/// The definition of one setting: name, help text and parser.
#[derive(Debug)]
pub struct Setting {
    /// The setting's key in the configuration file. Its flag and environment variable derive from the key.
    pub key: &'static str,
    /// The placeholder for the value in `--help`.
    pub value_name: &'static str,
    /// One line of `--help`, with the default.
    pub help: &'static str,
    /// Whether the value must be hidden from error messages and the process list. See [`Setting::has_flag`].
    pub secret: bool,
    /// Parses a value and stores it in the configuration. The error describes the expected value.
    pub set: fn(&mut Config, &str) -> Result<(), String>,
}

impl Setting {
    /// Looks up a setting by its key.
    pub fn named(key: &str) -> Option<&'static Setting> {
        SETTINGS.iter().find(|setting| setting.key == key)
    }

    /// Returns whether the setting has a command-line flag. Of the secrets only `token` does, because the first release
    /// had that flag.
    pub fn has_flag(&self) -> bool {
        has_flag(self.key, self.secret)
    }

    /// Returns the setting's flag name, such as `--statement-timeout`.
    pub fn flag(&self) -> String {
        flag_name(self.key)
    }

    /// Returns the setting's environment variable, such as `ROCKPOOL_STATEMENT_TIMEOUT`.
    pub fn variable(&self) -> String {
        variable_name(self.key)
    }
}

pub(super) fn has_flag(key: &str, is_secret: bool) -> bool {
    !is_secret || key == "token"
}

pub(super) fn flag_name(key: &str) -> String {
    format!("--{}", key.replace('_', "-"))
}

pub(super) fn variable_name(key: &str) -> String {
    format!("ROCKPOOL_{}", key.to_ascii_uppercase())
}

/// The settings that [`Config`] holds.
pub const SETTINGS: &[Setting] = &[
    Setting {
        key: "data",
        value_name: "DIR",
        help: "The node's data folder; created at the first start [default: ./rockpool-data]",
        secret: false,
        set: |config, value| {
            config.data = PathBuf::from(non_empty(value)?);
            Ok(())
        },
    },
    Setting {
        key: "grpc",
        value_name: "ADDR",
        help: "Listen address for devices and other nodes [default: 127.0.0.1:7400]",
        secret: false,
        set: |config, value| {
            config.grpc = parse_socket_address(value)?;
            Ok(())
        },
    },
    Setting {
        key: "pg",
        value_name: "ADDR",
        help: "Listen address for PostgreSQL clients [default: 127.0.0.1:7432]",
        secret: false,
        set: |config, value| {
            config.pg = parse_socket_address(value)?;
            Ok(())
        },
    },
    Setting {
        key: "http",
        value_name: "ADDR",
        help: "Listen address for the console, /health, /ready and /metrics [default: 127.0.0.1:7480]",
        secret: false,
        set: |config, value| {
            config.http = parse_socket_address(value)?;
            Ok(())
        },
    },
    Setting {
        key: "advertise",
        value_name: "HOST",
        help: "Host name or address at which others reach this node [default: the address of --grpc]",
        secret: false,
        set: |config, value| {
            config.advertise = Some(parse_host(value)?);
            Ok(())
        },
    },
    Setting {
        key: "web",
        value_name: "ADDR|off",
        help: "Listen address for browsers and the web app; other than loopback, it needs a certificate or --trusted-proxies \
               [default: 127.0.0.1:7470, or off if --grpc is changed]",
        secret: false,
        set: |config, value| {
            config.web.address =
                if value == "off" { WebAddress::Off } else { WebAddress::At(parse_socket_address(value)?) };
            Ok(())
        },
    },
    Setting {
        key: "web_url",
        value_name: "URL",
        help: "The public URL of --web, such as https://chat.example.org [default: from --web and --advertise]",
        secret: false,
        set: |config, value| {
            config.web.url = Some(value.parse()?);
            Ok(())
        },
    },
    Setting {
        key: "web_cert",
        value_name: "FILE",
        help: "Certificate for --web with its chain, in PEM; a new one is picked up within seconds",
        secret: false,
        set: |config, value| {
            config.web.cert = Some(PathBuf::from(non_empty(value)?));
            Ok(())
        },
    },
    Setting {
        key: "web_key",
        value_name: "FILE",
        help: "The key of --web-cert, in PEM, without a passphrase",
        secret: false,
        set: |config, value| {
            config.web.key = Some(PathBuf::from(non_empty(value)?));
            Ok(())
        },
    },
    Setting {
        key: "acme",
        value_name: "AUTHORITY",
        help: "Get and renew a certificate for --web-url, whose port 443 must reach --web. One of letsencrypt, \
               letsencrypt-staging, or the URL of an ACME directory",
        secret: false,
        set: |config, value| {
            config.web.acme = Some(acme_directory_url(value)?);
            Ok(())
        },
    },
    Setting {
        key: "acme_agree_terms",
        value_name: "YES|NO",
        help: "Whether you agree to the ACME provider's terms; --acme requires it [default: no]",
        secret: false,
        set: |config, value| {
            config.web.acme_agree_terms = yes_or_no(value)?;
            Ok(())
        },
    },
    Setting {
        key: "acme_email",
        value_name: "ADDRESS",
        help: "Contact address for the ACME provider, sent when the account is created [default: none]",
        secret: false,
        set: |config, value| {
            config.web.acme_email = Some(non_empty(value)?.to_owned());
            Ok(())
        },
    },
    Setting {
        key: "acme_ca",
        value_name: "FILE",
        help: "Root certificate to trust for a private ACME directory, in PEM [default: the system's roots]",
        secret: false,
        set: |config, value| {
            config.web.acme_ca = Some(PathBuf::from(non_empty(value)?));
            Ok(())
        },
    },
    Setting {
        key: "join",
        value_name: "ADDR",
        help: "gRPC address of any member of the cluster to join; needs a token. Without it, the first start creates a cluster",
        secret: false,
        set: |config, value| {
            config.join = Some(host_and_port(value)?);
            Ok(())
        },
    },
    Setting {
        key: "token",
        value_name: "T",
        help: "A join token from `rockpool-node token`. Other users can read a flag: prefer --token-file or the variable",
        secret: true,
        set: |config, value| {
            let token = value.parse().map_err(|error: TokenError| error.to_string())?;
            config.token = Some(TokenSource::Given(token));
            Ok(())
        },
    },
    Setting {
        key: "token_file",
        value_name: "FILE",
        help: "File with a single-use join token from `rockpool-node token`; - reads standard input",
        secret: false,
        set: |config, value| {
            config.token = Some(TokenSource::File(PathBuf::from(non_empty(value)?)));
            Ok(())
        },
    },
    store::URL,
    store::PASSWORD_FILE,
    store::PASSWORD,
    store::DURABILITY,
    store::CONNECTIONS_MAX,
    store::CA_FROM,
    Setting {
        key: "log",
        value_name: "FILTER",
        help: "Log level on standard error: error, warn, info, debug, trace or off, also per module as MODULE=LEVEL [default: info]",
        secret: false,
        set: |config, value| {
            log_filter(value)?;
            config.log = value.to_owned();
            Ok(())
        },
    },
    Setting {
        key: "otlp",
        value_name: "URL",
        help: "Send traces to this OpenTelemetry collector by OTLP over gRPC, such as http://127.0.0.1:4317 [default: none]",
        secret: false,
        set: |config, value| {
            let address = value.strip_prefix("http://").and_then(|rest| host_and_port(rest.trim_end_matches('/')).ok());
            let address = address.ok_or("http://HOST:PORT is expected; for TLS, run a collector on this host")?;
            config.otlp = Some(format!("http://{address}"));
            Ok(())
        },
    },
    Setting {
        key: "otlp_sample",
        value_name: "PERCENT",
        help: "Share of SQL statements and device requests that are traced, such as 100% or 0.1% [default: 1%]",
        secret: false,
        set: |config, value| {
            let percent = value.strip_suffix('%').and_then(|number| number.parse::<f64>().ok());
            let percent = percent.filter(|percent| (0.0..=100.0).contains(percent));
            config.otlp_sample = percent.ok_or("0% to 100% is expected, with the sign")? / 100.0;
            Ok(())
        },
    },
    Setting {
        key: "pg_plaintext_loopback",
        value_name: "YES|NO",
        help: "Whether PostgreSQL clients on loopback addresses may connect without TLS [default: no]",
        secret: false,
        set: |config, value| {
            config.pg_plaintext_loopback =
                if yes_or_no(value)? { PlaintextPolicy::Loopback } else { PlaintextPolicy::Refused };
            Ok(())
        },
    },
    Setting {
        key: "pg_connections_max",
        value_name: "COUNT",
        help: "Maximum number of PostgreSQL connections; superusers may open three more [default: 512]",
        secret: false,
        set: |config, value| {
            config.pg_connections_max = parse_count_in_range(value, 1, 100_000)?;
            Ok(())
        },
    },
    Setting {
        key: "sql_memory",
        value_name: "SIZE",
        help: "Memory limit for all SQL sessions together, such as 512MB or 2GB; beyond it, statements fail with \
               SQLSTATE 53200 [default: a quarter of the memory]",
        secret: false,
        set: |config, value| {
            config.sql_memory = Some(parse_size(value)?);
            Ok(())
        },
    },
    Setting {
        key: "large_transaction_memory",
        value_name: "SIZE",
        help: "Memory for one transaction's writes, up to 32MB; the rest goes to temporary files [default: 16MB]",
        secret: false,
        set: |config, value| {
            let bytes = parse_bytes(value).filter(|bytes| (1 << 10..=32 << 20).contains(bytes));
            config.staging.buffer_bytes = bytes.ok_or("a size from 1kB to 32MB is expected")?;
            Ok(())
        },
    },
    Setting {
        key: "large_transaction_disk",
        value_name: "SIZE",
        help: "Disk space for the temporary files of large transactions, and as much again for their staged writes; beyond \
               it, they fail with SQLSTATE 54000 [default: 32GB]",
        secret: false,
        set: |config, value| {
            config.staging.disk_bytes_max = parse_bytes(value).ok_or("a size such as 100GB is expected")? as u64;
            Ok(())
        },
    },
    Setting {
        key: "leases",
        value_name: "on|off",
        help: "Whether reads may use leader leases, which rely on clocks. Turn it off on a virtual machine whose clock \
               stops while it is paused or migrated [default: on]",
        secret: false,
        set: |config, value| {
            config.leases = on_or_off(value)?;
            Ok(())
        },
    },
    Setting {
        key: "statement_timeout",
        value_name: "DURATION",
        help: "Time limit for a SQL statement, such as 500ms, 30s or 5min; 0 for none. Sessions may SET their own [default: 0]",
        secret: false,
        set: |config, value| {
            config.statement_timeout = duration(value)?;
            Ok(())
        },
    },
    Setting {
        key: "idle_in_transaction_timeout",
        value_name: "DURATION",
        help: "How long an open transaction may be idle before it is ended; 0 for no limit [default: 10min]",
        secret: false,
        set: |config, value| {
            config.idle_in_transaction_timeout = duration(value)?;
            Ok(())
        },
    },
    Setting {
        key: "keep_versions",
        value_name: "DURATION",
        help: "How long old row versions are kept, which is how long a transaction may last: 5s to 6h, the same on all nodes \
               [default: 10min]",
        secret: false,
        set: |config, value| {
            let is_in_range = |time: &Duration| (5..=6 * 3_600).contains(&time.as_secs());
            config.keep_versions = Some(duration(value)?).filter(is_in_range).ok_or("5s to 6h is expected")?;
            Ok(())
        },
    },
    Setting {
        key: "guest_stay",
        value_name: "DURATION",
        help: "How long a guest's account lasts, such as 30min, 12h or 7d [default: 1d]",
        secret: false,
        set: |config, value| {
            config.guest_stay = Some(duration(value)?).filter(|stay| !stay.is_zero()).ok_or("it must be above 0")?;
            Ok(())
        },
    },
    Setting {
        key: "passkey_origin",
        value_name: "URL",
        help: "Web origin for passkeys, as https://HOST; the same on all nodes [default: passkeys are off]",
        secret: false,
        set: |config, value| {
            config.passkey_origin = Some(value.parse()?);
            Ok(())
        },
    },
    Setting {
        key: "mailbox_disk",
        value_name: "SIZE",
        help: "Space for the messages in all pools' mailboxes together; beyond it, new ones stay on their devices; the same \
               on all nodes [default: 4GB]",
        secret: false,
        set: |config, value| {
            config.mailbox_disk = parse_bytes(value).ok_or("a size such as 10GB is expected")? as u64;
            Ok(())
        },
    },
    Setting {
        key: "push_services",
        value_name: "URLS",
        help: "Web Push services to call besides those of Chrome, Edge, Firefox and Safari, as https://HOST, separated by \
               commas; the same on all nodes [default: none]",
        secret: false,
        set: |config, value| {
            let urls = value.split(',').map(str::trim).filter(|url| !url.is_empty());
            config.push_services = urls.map(str::parse::<WebUrl>).collect::<Result<_, _>>()?;
            Ok(())
        },
    },
    Setting {
        key: "sign_ups",
        value_name: "WHO",
        help: "Who may create an account at this node: open (anyone), invited (with a pool invite) or closed (no one) [default: open]",
        secret: false,
        set: |config, value| {
            config.sign_ups = match value {
                "open" => SignUpRule::Open,
                "invited" => SignUpRule::Invited,
                "closed" => SignUpRule::Closed,
                _ => return Err("open, invited or closed is expected".to_owned()),
            };
            Ok(())
        },
    },
    Setting {
        key: "sign_ups_per_hour",
        value_name: "COUNT",
        help: "Accounts that one IP address may create at this node per hour; also the burst size [default: 30]",
        secret: false,
        set: |config, value| {
            config.sign_ups_per_hour = parse_count_in_range(value, 1, 1_000_000)? as u32;
            Ok(())
        },
    },
    Setting {
        key: "stun",
        value_name: "ADDR",
        help: "Serve STUN on this UDP address and announce it to devices, which gets them through most NATs [default: none]",
        secret: false,
        set: |config, value| {
            config.stun = Some(parse_socket_address(value)?);
            Ok(())
        },
    },
    Setting {
        key: "ice_servers",
        value_name: "URLS",
        help: "STUN and TURN servers that devices use to reach each other, as \"stun:HOST:PORT turn:HOST:PORT\" [default: none]",
        secret: false,
        set: |config, value| {
            let urls = value.split([' ', ',']).filter(|url| !url.is_empty());
            config.ice_servers = urls.map(parse_ice_url).collect::<Result<_, _>>()?;
            if config.ice_servers.len() > ICE_SERVER_URLS_MAX {
                return Err(format!("at most {ICE_SERVER_URLS_MAX} are expected"));
            }
            Ok(())
        },
    },
    Setting {
        key: "turn_secret_file",
        value_name: "FILE",
        help: "File with the secret that the TURN servers share with the cluster (coturn: static-auth-secret)",
        secret: false,
        set: |config, value| {
            let bytes = rockpool_text::read_file(std::path::Path::new(value))
                .map_err(|error| format!("it can't be read ({error})"))?;
            let text = rockpool_text::decode(&bytes).ok_or("it is not UTF-8 or UTF-16; save it as UTF-8")?;
            config.turn_secret = Some(TurnSecret::new(&text)?);
            Ok(())
        },
    },
    Setting {
        key: "turn_secret",
        value_name: "SECRET",
        help: "The TURN servers' shared secret itself, instead of --turn-secret-file",
        secret: true,
        set: |config, value| {
            config.turn_secret = Some(TurnSecret::new(value)?);
            Ok(())
        },
    },
];

/// Parses a log filter. A misspelt level is rejected, because treating it as a module name would silence all logging.
/// The SQL parser's log is off unless the filter names it, because it prints whole statements, including passwords.
pub fn log_filter(text: &str) -> Result<tracing_subscriber::EnvFilter, String> {
    const LOG_LEVELS: [&str; 6] = ["error", "warn", "info", "debug", "trace", "off"];
    let is_level = |word: &str| LOG_LEVELS.iter().any(|level| level.eq_ignore_ascii_case(word));
    let parts: Vec<&str> = text.split(',').map(str::trim).collect();
    for part in &parts {
        let level = part.rsplit_once('=').map_or(*part, |(_, level)| level.trim());
        if !is_level(level) {
            return Err(format!(
                "`{level}` is not a log level; use {}, for all or per module, as in info,rockpool_sqlnode::pg=debug",
                LOG_LEVELS.join(", ")
            ));
        }
    }
    let filter = parts.join(",").parse::<tracing_subscriber::EnvFilter>().map_err(|error| error.to_string())?;
    if text.contains(SQL_PARSER_LOG_TARGET) {
        return Ok(filter);
    }
    let quiet = format!("{SQL_PARSER_LOG_TARGET}=off").parse().map_err(|_| "the filter can't be made".to_owned())?;
    Ok(filter.add_directive(quiet))
}

const SQL_PARSER_LOG_TARGET: &str = "sqlparser";

pub(super) fn non_empty(value: &str) -> Result<&str, String> {
    if value.is_empty() { Err("it must not be empty".to_owned()) } else { Ok(value) }
}

pub(super) fn on_or_off(value: &str) -> Result<bool, String> {
    match value {
        "on" | "true" => Ok(true),
        "off" | "false" => Ok(false),
        _ => Err("on or off is expected".to_owned()),
    }
}

pub(super) fn yes_or_no(value: &str) -> Result<bool, String> {
    match value {
        "yes" | "true" => Ok(true),
        "no" | "false" => Ok(false),
        _ => Err("yes or no is expected".to_owned()),
    }
}

pub(super) fn parse_socket_address(value: &str) -> Result<SocketAddr, String> {
    if let Ok(address) = value.parse() {
        return Ok(address);
    }
    let named = host_and_port(value)?;
    let mut addresses = named.to_socket_addrs().map_err(|error| format!("the name can't be resolved ({error})"))?;
    addresses.next().ok_or_else(|| "the name has no address".to_owned())
}

/// Validates the URL of a STUN or TURN server (RFC 7064, 7065).
fn parse_ice_url(url: &str) -> Result<String, String> {
    let expected = || "stun:HOST:PORT or turn:HOST:PORT?transport=udp is expected, separated by spaces".to_owned();
    let (scheme, rest) = url.split_once(':').ok_or_else(expected)?;
    let (address, query) = rest.split_once('?').map_or((rest, None), |(address, query)| (address, Some(query)));
    let query_fits = match (scheme, query) {
        ("stun" | "stuns" | "turn" | "turns", None) => true,
        ("turn" | "turns", Some(query)) => matches!(query, "transport=udp" | "transport=tcp"),
        _ => false,
    };
    let bracketed = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let address_fits = match bracketed {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None if address.contains(':') => {
            (address.starts_with('[') || address.matches(':').count() == 1) && host_and_port(address).is_ok()
        }
        None => parse_host(address).is_ok(),
    };
    if query_fits && address_fits { Ok(url.to_owned()) } else { Err(expected()) }
}

pub(super) fn parse_count_in_range(value: &str, least: usize, most: usize) -> Result<usize, String> {
    let parsed = value.parse().ok().filter(|count| (least..=most).contains(count));
    parsed.ok_or_else(|| format!("a whole number from {least} to {most} is expected"))
}

/// Returns the setting whose name is closest to a misspelt key, if any is close.
pub(super) fn closest_setting(key: &str) -> Option<&'static str> {
    let scored = NodeSetting::all().iter().map(|setting| (edit_distance(key, setting.key), setting.key));
    scored.filter(|(distance, name)| *distance * 2 <= name.len().max(2)).min().map(|(_, name)| name)
}

/// Computes the Levenshtein distance between two short keys.
pub(super) fn edit_distance(left: &str, right: &str) -> usize {
    let right: Vec<char> = right.chars().collect();
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (i, a) in left.chars().take(64).enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, b) in right.iter().enumerate() {
            let substituted = diagonal + usize::from(a != *b);
            diagonal = row[j + 1];
            row[j + 1] = substituted.min(row[j] + 1).min(row[j + 1] + 1);
        }
    }
    row[right.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_log_level_is_rejected() {
        for right in ["info", "WARN", "off", "info,rockpool_sqlnode::pg=debug", "warn, rockpool_runtime=trace"] {
            assert!(log_filter(right).is_ok(), "{right}");
        }
        for wrong in ["inof", "5", "", "rockpool_sqlnode=verbose", "info,rockpool_sqlnode"] {
            assert!(log_filter(wrong).unwrap_err().contains("is not a log level"), "{wrong}");
        }
    }

    #[test]
    fn every_setting_has_unique_key_and_help() {
        for (index, setting) in SETTINGS.iter().enumerate() {
            assert!(SETTINGS[..index].iter().all(|other| other.key != setting.key), "{}", setting.key);
            assert!(setting.help.len() > 20, "{}", setting.key);
        }
    }
}
