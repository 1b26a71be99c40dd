//! The command line: subcommands and exit codes.
//!
//! | exit code | meaning |
//! |---|---|
//! | 0 | success |
//! | 1 | failure of the disk, certificates or store |
//! | 2 | invalid command or settings |
//! | 3 | refused by the data folder or the cluster |
//! | 4 | temporary failure: a port is in use, or no node answers |
//! | 5 | a backup is written or intact, but lacks data that could not be read |

mod address;
mod administration;
mod audit;
mod backup;
mod ca;
mod changes;
mod doctor;
mod example_config;
mod folder;
mod folder_watch;
mod hosting;
mod join_folder;
mod manual;
mod migrate;
mod ready;
mod recover;
mod remove;
mod scrub;
mod setup;
mod start;
mod status;
mod token;
mod upgrade;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use rockpool_cluster::config::{NodeSetting, data_folder_in};
use rockpool_cluster::error::StartError;

const ABOUT: &str =
    "Run one node of a Rockpool cluster: a replicated SQL database through which devices find each other";

const AFTER_HELP: &str = "\
First steps:
  sudo rockpool-node setup                                  a server that phones can join
  rockpool-node start                                       a cluster of one node, in ./rockpool-data
  rockpool-node token --data ./rockpool-data                print a join token for one more node
  rockpool-node start --data ./two --grpc 127.0.0.1:7401 --pg 127.0.0.1:7433 --http 127.0.0.1:7481 \\
      --join 127.0.0.1:7400 --token-file -                  the second node; paste the token
  rockpool-node status --data ./rockpool-data               show members, leader and lag";

const START_AFTER_HELP: &str = "\
Settings come from a TOML file (--config, or rockpool.toml in the data folder), from the environment and from flags; \
later ones win. The node remembers flags and variables for later starts, until you change the setting in the file or pass \
--forget. A key in the file is the flag's name with underscores (see `rockpool-node example-config`):

  grpc = \"10.0.0.5:7400\"
  advertise = \"node1.example.org\"
  pg_connections_max = 200

With an empty data folder it creates a new cluster, or joins one with --join and --token-file. Later starts continue with \
the folder's data. It prints the address for devices (rockpool://...) and a psql command.

Keep secrets out of flags, because every process on a host can read those: ROCKPOOL_TOKEN holds a token without a file, \
ROCKPOOL_TURN_SECRET the secret of the TURN servers, ROCKPOOL_STORE_PASSWORD the password of the database.

SIGTERM, SIGINT and SIGHUP stop the node within ten seconds: leadership is handed over, open requests finish. A second signal \
stops it at once.";

/// Runs the program.
pub fn run() -> ExitCode {
    run_with_commit("unknown")
}

/// Like [`run`], with the commit that `--version` names. The binary passes it in, so that a new commit does not recompile this
/// library.
pub fn run_with_commit(commit: &str) -> ExitCode {
    let matches = match command().version(rockpool_cli::version(commit)).try_get_matches() {
        Ok(matches) => matches,
        Err(error) => {
            // Help and version go to stdout and are not failures. A failure to print cannot be reported.
            let _ = error.print();
            return ExitCode::from(if error.use_stderr() { 2 } else { 0 });
        }
    };
    let result = match matches.subcommand() {
        Some(("start", matches)) => start::run(matches),
        Some(("setup", matches)) => setup::run(matches),
        Some(("policy", matches)) => hosting::policy(matches),
        Some(("invite", matches)) => hosting::invite(matches),
        Some(("console", matches)) => hosting::console(matches),
        Some(("accounts", matches)) => administration::run(administration::Kind::Account, matches),
        Some(("pools", matches)) => administration::run(administration::Kind::Pool, matches),
        Some(("scrub", matches)) => scrub::run(matches),
        Some(("token", matches)) => token::run(matches),
        Some(("remove", matches)) => remove::run(matches),
        Some(("upgrade", matches)) => upgrade::run(matches),
        Some(("backup", matches)) => match backup::run(matches) {
            Ok(code) => return code,
            Err(error) => Err(error),
        },
        Some(("restore", matches)) => backup::restore(matches),
        Some(("migrate", matches)) => migrate::run(matches),
        Some(("mark-restored", matches)) => migrate::mark_restored(matches),
        Some(("recover-root", matches)) => recover::recover_root(matches),
        Some(("confirm-clock", matches)) => recover::confirm_clock(matches),
        Some(("status", matches)) => status::run(matches),
        Some(("doctor", matches)) => doctor::run(matches),
        Some(("ready", matches)) => ready::run(matches),
        Some(("address", matches)) => address::run(matches),
        Some(("ca", matches)) => ca::run(matches),
        Some(("audit", matches)) => audit::run(matches),
        Some(("changes", matches)) => changes::run(matches),
        Some(("example-config", _)) => print_stdout(&example_config::example_config_text()),
        Some(("completions", matches)) => manual::print_completions(&command(), matches),
        Some(("man", matches)) => manual::man(command(), matches),
        _ => unreachable!("clap refuses what isn't listed in command()"),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // If stderr is closed, the exit code still reports the failure.
            let _ = writeln!(std::io::stderr(), "rockpool-node: {error}");
            ExitCode::from(error.exit_code())
        }
    }
}

fn command() -> Command {
    let data = || {
        Arg::new("data")
            .long("data")
            .value_name("DIR")
            .value_parser(value_parser!(PathBuf))
            .env("ROCKPOOL_DATA")
            .default_value("rockpool-data")
            .help("The data folder of a node on this machine")
    };
    let mut start = Command::new("start").about("Run a node in the foreground").after_help(START_AFTER_HELP);
    for setting in NodeSetting::all().iter().filter(|setting| setting.has_flag()) {
        let flag = setting.key.replace('_', "-");
        let help = format!("{} [env: {}]", setting.help, setting.variable());
        start = start.arg(Arg::new(setting.key).long(flag).value_name(setting.value_name).help(help));
    }
    let config = Arg::new("config").long("config").value_name("FILE").value_parser(value_parser!(PathBuf));
    start = start.arg(
        config
            .env("ROCKPOOL_CONFIG")
            .help("TOML file with settings; without it, rockpool.toml in --data is read if it is there"),
    );

    start =
        start.arg(Arg::new("forget").long("forget").value_name("NAME").action(ArgAction::Append).help(
            "Drop a setting that is remembered from an earlier start, such as sign-ups, config or all. Repeatable",
        ));

    Command::new("rockpool-node")
        .about(ABOUT)
        .version(env!("CARGO_PKG_VERSION"))
        .after_help(AFTER_HELP)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(setup::command())
        .subcommand(start.args(join_folder::args()))
        .subcommands(hosting::commands(data()))
        .subcommand(
            Command::new("token").about("Print a single-use token that lets one more node join").arg(data()).arg(
                Arg::new("ttl")
                    .long("ttl")
                    .value_name("DURATION")
                    .help("How long it is valid, such as 30min or 2h; at most seven days [default: 1h]"),
            ),
        )
        .subcommand(
            Command::new("scrub")
                .about("Check every node's data against the other replicas, and repair damage")
                .after_help(scrub::AFTER_HELP)
                .arg(data()),
        )
        .subcommand(
            Command::new("remove")
                .about("Remove a node from the cluster permanently, such as after a disk failure")
                .arg(Arg::new("node").value_name("NODE").required(true).help("Its id from `status`, such as n2"))
                .arg(data()),
        )
        .subcommand(
            Command::new("upgrade")
                .about("Finish a rolling upgrade: raise the cluster version to what all nodes support")
                .arg(data())
                .arg(
                    Arg::new("check")
                        .long("check")
                        .action(ArgAction::SetTrue)
                        .help("Only report whether all nodes are ready, and which are not"),
                ),
        )
        .subcommand(
            Command::new("status")
                .about("Show members, leader, terms, applied indexes, lag and disk use")
                .after_help("Exits with 4 if no node answers or the cluster has no leader or no usable database.")
                .arg(data())
                .arg(Arg::new("json").long("json").action(ArgAction::SetTrue).help("Print JSON instead of a table")),
        )
        .subcommands([doctor::command(data()), ready::command(data()), address::command(data())])
        .subcommands(backup::commands(data()))
        .subcommands(migrate::commands(data()))
        .subcommands(recover::commands(data()))
        .subcommands(administration::commands(data()))
        .subcommands([audit::command(data()), changes::command(data()), ca::command(data())])
        .subcommands(manual::commands())
        .mut_subcommands(with_config_argument)
}

/// Lets an operator's command find the data folder in the node's configuration file.
fn with_config_argument(command: Command) -> Command {
    let command = command.mut_subcommands(with_config_argument);
    let has_config = command.get_arguments().any(|argument| argument.get_long() == Some("config"));
    let data = command.get_arguments().find(|argument| argument.get_id() == "data");
    let Some(is_global) = data.filter(|_| !has_config).map(Arg::is_global_set) else {
        return command;
    };
    let folder_in = |file: &str| match data_folder_in(file.as_ref()) {
        Ok(folder) => folder.ok_or_else(|| "the file has no setting `data`; use --data".to_owned()),
        Err(error) => Err(error.to_string()),
    };
    let config = Arg::new("config-data").long("config").value_name("FILE").value_parser(folder_in).global(is_global);
    command.arg(
        config.conflicts_with("data").help("The node's configuration file, whose `data` is used in place of --data"),
    )
}

/// Writes to stdout. A broken pipe, as after `| head`, is not an error.
fn print_stdout(text: &str) -> Result<(), StartError> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(source) if source.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(StartError::Io { action: "write", path: PathBuf::from("standard output"), source })
        }
        _ => Ok(()),
    }
}

fn data_folder(matches: &ArgMatches) -> PathBuf {
    let configured = matches.try_get_one::<PathBuf>("config-data").ok().flatten();
    configured.or_else(|| matches.get_one("data")).cloned().unwrap_or_else(|| PathBuf::from("rockpool-data"))
}

/// Runs a future to completion on a new tokio runtime.
fn block_on<T>(work: impl Future<Output = Result<T, StartError>>) -> Result<T, StartError> {
    // Every SQL statement that sleeps, waits or computes occupies a thread, and the connection limit bounds those. With
    // too few threads, such statements would stall the whole node.
    let runtime = tokio::runtime::Builder::new_multi_thread().max_blocking_threads(1 << 20).enable_all().build();
    let runtime = runtime.map_err(|error| StartError::Store(format!("the async runtime can't be started: {error}")))?;
    let result = runtime.block_on(work);
    // Do not wait for leftover tasks: they have had their grace period.
    runtime.shutdown_background();
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_and_argument_has_help_text() {
        let mut command = command();
        command.build();
        let help = command.render_help().to_string();
        assert!(help.starts_with("Run one node of a Rockpool cluster"), "{help}");
        for inner in command.get_subcommands_mut() {
            let about = inner.get_about().map(ToString::to_string).unwrap_or_default();
            assert!(about.starts_with(|c: char| c.is_ascii_uppercase()) && !about.ends_with('.'), "{about:?}");
            let help = inner.render_long_help().to_string();
            assert!(help.split_whitespace().collect::<Vec<_>>().join(" ").starts_with(&about), "{help}");
            let silent = inner.get_arguments().find(|argument| argument.get_help().is_none());
            assert!(silent.is_none(), "{}: {silent:?}", inner.get_name());
        }
    }

    #[test]
    fn the_commands_are_consistent_and_help_names_every_setting() {
        let mut command = command();
        command.clone().debug_assert();
        let help = command.find_subcommand_mut("start").unwrap().render_long_help().to_string();
        for setting in NodeSetting::all() {
            assert!(!setting.has_flag() || help.contains(&format!("{} <", setting.flag())), "{}", setting.key);
            assert!(help.contains(&setting.variable()), "{}", setting.key);
        }
    }

    #[test]
    fn the_join_token_is_the_only_secret_with_a_flag() {
        let parse = |flag| command().try_get_matches_from(["rockpool-node", "start", flag, "swordfish"]);
        let error = parse("--turn-secret").unwrap_err().to_string();
        assert!(error.contains("--turn-secret-file") && !error.contains("swordfish"), "{error}");
        let matches = parse("--token").unwrap();
        assert_eq!(matches.subcommand_matches("start").unwrap().get_one::<String>("token").unwrap(), "swordfish");
    }
}
