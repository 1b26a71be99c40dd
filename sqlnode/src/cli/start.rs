//! `rockpool-node start`: runs a node in the foreground until a signal stops it.

use std::io::{IsTerminal, Write};
use std::path::PathBuf;

use clap::ArgMatches;
use clap::parser::ValueSource;
use rockpool_cluster::config::{NodeConfig, NodeSetting, Sources, StartConfig, log_filter};
use rockpool_cluster::error::StartError;
use rockpool_proto::operations::v1::OverviewReply;
use tokio::signal::unix::{SignalKind, signal};

use super::join_folder::JoinFolders;
use super::{block_on, print_stdout};
use crate::node::{Node, reachable_address};

const TOKEN_WARNING: &str = "other users of this machine can read the value of --token in the process list; use \
     --token-file or ROCKPOOL_TOKEN instead";

pub(super) fn run(matches: &ArgMatches) -> Result<(), StartError> {
    let (start, flags) = load_config_and_flags(matches)?;
    let config = &start.config;
    let filter = log_filter(&config.log).unwrap_or_default();
    // Honour the `NO_COLOR` convention (https://no-color.org).
    let plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    let colours = std::io::stderr().is_terminal() && !plain;
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(colours).with_writer(std::io::stderr);
    // If the terminal is closed, drop log lines without reporting the failure, and keep running.
    log.log_internal_errors(false).init();
    if matches.contains_id("token") {
        // Print the warning directly, because a log filter could hide it.
        let _ = writeln!(std::io::stderr(), "rockpool-node: warning: {TOKEN_WARNING}");
    }
    for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        if let Some(meant) = NodeSetting::misspelt_as(&name).map(NodeSetting::variable) {
            let _ = writeln!(std::io::stderr(), "rockpool-node: warning: {name} is ignored; did you mean {meant}?");
        }
    }
    for notice in &start.notices {
        let _ = writeln!(std::io::stderr(), "rockpool-node: {notice}");
    }
    raise_open_files_limit(config.pg_connections_max);
    // Install a process-wide crypto provider for TLS libraries that ask for the default one.
    let _ = rustls::crypto::ring::default_provider().install_default();
    block_on(serve(start, flags, JoinFolders::from_matches(matches)))
}

/// Command-line flags as pairs of setting name and value.
type Flags = Vec<(&'static str, String)>;

/// Loads the settings, and returns the flags whose addresses belong in `rockpool.toml`, which is unused with `--config`.
fn load_config_and_flags(matches: &ArgMatches) -> Result<(StartConfig, Flags), StartError> {
    let flags: Flags = NodeSetting::all()
        .iter()
        .filter(|setting| setting.has_flag() && matches.value_source(setting.key) == Some(ValueSource::CommandLine))
        .filter_map(|setting| Some((setting.key, matches.get_one::<String>(setting.key)?.clone())))
        .collect();
    let environment = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let named = matches.get_one::<PathBuf>("config");
    let forget: Vec<String> = matches.get_many("forget").into_iter().flatten().cloned().collect();
    let file = named.map(PathBuf::as_path);
    let start = StartConfig::load(&Sources { flags: &flags, environment: &environment, file, forget: &forget })?;
    Ok((start, if named.is_some() { Vec::new() } else { flags }))
}

async fn serve(start: StartConfig, flags: Flags, join: JoinFolders) -> Result<(), StartError> {
    let config = &start.config;
    let broken = |error: std::io::Error| StartError::Store(format!("signal handlers can't be installed: {error}"));
    let mut terminate = signal(SignalKind::terminate()).map_err(broken)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(broken)?;
    // Treat SIGHUP (a closed terminal) as a graceful shutdown rather than an abrupt exit.
    let mut hang_up = signal(SignalKind::hangup()).map_err(broken)?;
    let mut signalled = async || {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            _ = hang_up.recv() => {}
        }
    };
    let starting = async {
        let released = join.add_join_settings(config.released.clone()).await?;
        Node::start_with(NodeConfig { released, ..config.clone() }).await
    };
    let node = tokio::select! {
        started = starting => started?,
        () = signalled() => return Ok(()),
    };
    if let Err(error) = super::folder_watch::start(node.folder().store_path()) {
        tracing::warn!(%error, "the data folder can't be watched; don't move it while the node runs");
    }
    if let Err(error) = start.save().and_then(|()| config.remember_addresses(&flags)) {
        tracing::warn!(%error, "this node's settings could not be saved; pass the same flags at each start");
    }
    tokio::select! {
        ready = node.ready() => match ready {
            Ok(()) => {
                let overview = node.hosting.describe().await;
                // Keep serving even if stdout is closed.
                let _ = print_stdout(&banner(&node, config, &overview));
                if let Some(advice) = advice(&overview) {
                    let _ = writeln!(std::io::stderr(), "rockpool-node: {advice}");
                }
            }
            Err(error) => {
                let failed = StartError::Failed(error);
                node.stop().await;
                return Err(failed);
            }
        },
        () = signalled() => {
            stop(node, signalled).await;
            return Ok(());
        }
    }
    let failure = tokio::select! {
        error = node.failed() => Some(StartError::Failed(error)),
        () = signalled() => None,
    };
    stop(node, signalled).await;
    failure.map_or(Ok(()), Err)
}

async fn stop(node: Node, mut signalled: impl AsyncFnMut()) {
    tracing::info!("stopping; a second signal stops at once");
    tokio::select! {
        () = node.stop() => tracing::info!("stopped"),
        () = signalled() => tracing::warn!("stopped at once"),
    }
}

/// Raises the limit on open files to the system's hard limit. The store alone uses half of the usual soft limit of
/// 1,024.
fn raise_open_files_limit(pg_connections_max: usize) {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.unwrap_or(OPEN_FILES_MAX).min(OPEN_FILES_MAX);
    if limit.current.is_some_and(|current| current < wanted) {
        let raised = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum: limit.maximum });
        if let Err(error) = raised {
            tracing::debug!(%error, "the limit of open files could not be raised");
        }
    }
    let allowed = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let needed = STORE_OPEN_FILES + pg_connections_max as u64;
    if allowed < needed {
        tracing::warn!(
            "only {allowed} files and connections may be open at once, and the node may need {needed}: raise the limit \
             (LimitNOFILE in systemd, `ulimit -Hn` in a shell)"
        );
    }
}

/// The highest limit on open files that the node requests.
const OPEN_FILES_MAX: u64 = 1 << 20;
/// File descriptors needed by the store and the listeners other than PostgreSQL's.
const STORE_OPEN_FILES: u64 = 1_024;

/// Quotes text as one shell word, if it needs quoting.
pub(super) fn shell_quote(text: &str) -> String {
    let plain = |letter: char| letter.is_alphanumeric() || "_-./:@%+=,".contains(letter);
    if !text.is_empty() && text.chars().all(plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// Quotes a value for a libpq connection string, if it needs quoting.
pub(super) fn conninfo_quote(text: &str) -> String {
    let plain = !text.contains([' ', '\'', '\\', '\t']);
    if plain { text.to_owned() } else { format!("'{}'", text.replace('\\', r"\\").replace('\'', r"\'")) }
}

/// Returns what an operator should know about who can use the node.
fn advice(overview: &OverviewReply) -> Option<&'static str> {
    match (overview.is_public, overview.sign_ups.as_str(), overview.has_accounts) {
        (true, "open", _) => Some(
            "warning: anybody who can reach this node can create an account. To change that: rockpool-node policy sign_ups=invited",
        ),
        (_, "invited", false) => Some("there is no account yet. `rockpool-node invite` prints an invite for the first"),
        (false, _, false) => {
            Some("only this machine can reach the node. For phones and other machines: rockpool-node setup")
        }
        _ => None,
    }
}

/// Formats the startup banner: addresses and commands that the operator can paste.
fn banner(node: &Node, config: &NodeConfig, overview: &OverviewReply) -> String {
    let mut addresses = node.addresses().clone();
    addresses.pg = reachable_address(&addresses.pg, config.pg.ip());
    addresses.http = reachable_address(&addresses.http, config.http.ip());
    let (host, port) = addresses.pg.rsplit_once(':').unwrap_or((&addresses.pg, "7432"));
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let folder = std::path::absolute(node.folder().path()).unwrap_or_else(|_| node.folder().path().to_owned());
    let in_folder = |name: &str| folder.join(name).display().to_string();
    let root = conninfo_quote(&in_folder("ca.crt"));
    let connection =
        format!("host={host} port={port} user=root dbname=rockpool sslmode=verify-full sslrootcert={root}");
    let in_quotes = !connection.contains(['"', '$', '`', '\\']);
    let connection = if in_quotes { format!("\"{connection}\"") } else { shell_quote(&connection) };
    let console = format!("{} (`rockpool-node console` prints a link that logs in)", node.hosting.reach.console_url);
    let data = match &config.store.url {
        Some(url) => format!("data in       {url}"),
        None => format!("for SQL       PGPASSFILE={} psql {connection}", shell_quote(&in_folder("pgpass"))),
    };
    let folder = shell_quote(&folder.display().to_string());
    let browsers = match node.web_url() {
        Some(url) => format!("  for browsers  {url}\n"),
        None => {
            "  web app       off (the default if --grpc is changed or port 7470 is taken); --web HOST:PORT serves it\n"
                .into()
        }
    };
    format!(
        "node {} of cluster {} is ready\n\
         \n  for people    {}\n{browsers}  {data}\n\
         \x20 for watchers  http://{}/metrics\n  console       {console}\n  more nodes    rockpool-node token --data {folder}\n\n",
        node.identity().node_id,
        node.identity().cluster_id,
        overview.device_address,
        addresses.http,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_on_loopback_is_not_shown_at_the_advertised_host() {
        assert_eq!(reachable_address("node1.example.org:7432", [127, 0, 0, 1].into()), "127.0.0.1:7432");
        assert_eq!(reachable_address("node1.example.org:7432", [0, 0, 0, 0].into()), "node1.example.org:7432");
        assert_eq!(reachable_address("localhost:7432", [127, 0, 0, 1].into()), "localhost:7432");
    }

    #[test]
    fn banner_quotes_paths_with_special_characters() {
        assert_eq!(shell_quote("/var/lib/rockpool"), "/var/lib/rockpool");
        assert_eq!(shell_quote("/with space/it's"), r"'/with space/it'\''s'");
        assert_eq!(conninfo_quote("/var/lib/ca.crt"), "/var/lib/ca.crt");
        assert_eq!(conninfo_quote(r"/a b/it's\ca"), r"'/a b/it\'s\\ca'");
    }
}
