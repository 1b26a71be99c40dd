//! `rockpool-node migrate` and `rockpool-node mark-restored`: commands for a stopped node and an external database.

use std::io::Write;
use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, value_parser};
use rockpool_cluster::config::{SETTINGS, Sources, StartConfig};
use rockpool_cluster::error::StartError;

use super::start::shell_quote;
use super::{block_on, print_stdout};
use crate::node::StoppedNode;

const MIGRATE_AFTER_HELP: &str = "\
Examples:
  rockpool-node migrate --data /var/lib/rockpool --to postgres://rockpool@db.example.org/rockpool --store-password-file FILE
  rockpool-node migrate --data /var/lib/rockpool --to embedded

Remove all other nodes from the cluster first, and stop this one. Afterwards start it, and let the others join with empty \
folders. The source keeps its data, and an interrupted migration can be run again. See docs/operating/external-store.md.";

const MARK_RESTORED_AFTER_HELP: &str = "\
Stop all nodes, restore the database, run this once, and start the nodes. Devices then return what the database has lost, as \
after `rockpool-node restore`. See docs/operating/external-store.md.";

/// The settings of `start` that these commands take as flags.
const STORE_SETTINGS: [&str; 2] = ["store_password_file", "store_durability"];

type Flags = Vec<(&'static str, String)>;

pub(super) fn commands(data: Arg) -> [Command; 2] {
    let config = Arg::new("config").long("config").value_name("FILE").value_parser(value_parser!(PathBuf));
    let mut shared = vec![data, config.help("The node's configuration file, if it has one")];
    for setting in SETTINGS.iter().filter(|setting| STORE_SETTINGS.contains(&setting.key)) {
        shared.push(
            Arg::new(setting.key).long(setting.key.replace('_', "-")).value_name(setting.value_name).help(setting.help),
        );
    }
    let to = Arg::new("to").long("to").value_name("URL|embedded").required(true);
    [
        Command::new("migrate")
            .about("Move the cluster's metadata to an existing PostgreSQL database, or back")
            .after_help(MIGRATE_AFTER_HELP)
            .arg(to.help("The new value of the node's --store"))
            .args(shared.clone()),
        Command::new("mark-restored")
            .about("Tell a cluster of stateless nodes that its database was restored from a backup")
            .after_help(MARK_RESTORED_AFTER_HELP)
            .args(shared),
    ]
}

pub(super) fn run(matches: &ArgMatches) -> Result<(), StartError> {
    let to = matches.get_one::<String>("to").cloned().unwrap_or_default();
    let (before, after) = (load_config(matches, None)?, load_config(matches, Some(to))?);
    let to_embedded = after.config.store.url.is_none();
    let with_database = if to_embedded { &before.config } else { &after.config };
    let progress = |table: &str, rows: u64| {
        if rows > 0 {
            let _ = writeln!(std::io::stderr(), "{table}: {rows} copied");
        }
    };
    let left_behind =
        block_on(async { StoppedNode::open(with_database, to_embedded).await?.migrate(&progress).await })?;
    after.save()?;
    for note in &left_behind.notes {
        let _ = writeln!(std::io::stderr(), "{note}");
    }
    if !left_behind.tables.is_empty() {
        let _ = writeln!(
            std::io::stderr(),
            "These are not metadata, and stay in the source: {}",
            left_behind.tables.join(", ")
        );
    }
    let store = after.config.store.url.as_ref().map_or_else(|| "the node's folder".to_owned(), ToString::to_string);
    let data = shell_quote(&after.config.data.display().to_string());
    print_stdout(&format!("The metadata is now in {store}. Start the node: rockpool-node start --data {data}\n"))
}

pub(super) fn mark_restored(matches: &ArgMatches) -> Result<(), StartError> {
    let config = load_config(matches, None)?.config;
    block_on(async { StoppedNode::open(&config, true).await?.mark_restored().await })?;
    print_stdout("The database is marked as restored. Start the nodes.\n")
}

/// Loads the node's settings as a start would, with `store` as one more flag.
fn load_config(matches: &ArgMatches, store: Option<String>) -> Result<StartConfig, StartError> {
    let is_given = matches.value_source("data") == Some(ValueSource::CommandLine);
    let data = matches.get_one::<PathBuf>("data").filter(|_| is_given);
    let mut flags: Flags = data.map(|folder| ("data", folder.display().to_string())).into_iter().collect();
    flags.extend(STORE_SETTINGS.into_iter().filter_map(|key| Some((key, matches.get_one::<String>(key)?.clone()))));
    flags.extend(store.map(|store| ("store", store)));
    let environment = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let file = matches.get_one::<PathBuf>("config").map(PathBuf::as_path);
    StartConfig::load(&Sources { flags: &flags, environment: &environment, file, forget: &[] })
}
