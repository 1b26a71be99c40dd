//! `completions`, `man` and `example-config`, and the parts of the manual that belong to no single command.

use std::path::PathBuf;

use clap::{Arg, ArgMatches, Command, value_parser};
use rockpool_cli::{Manual, Shell};
use rockpool_cluster::error::StartError;

use super::print_stdout;

const COMPLETIONS_EXAMPLES: &str = "\
Examples:
  rockpool-node completions bash > ~/.local/share/bash-completion/completions/rockpool-node
  rockpool-node completions zsh > ~/.zfunc/_rockpool-node      with ~/.zfunc in $fpath
  rockpool-node completions fish > ~/.config/fish/completions/rockpool-node.fish";

const CONFIG_EXAMPLE: &str = "\
Example:
  rockpool-node example-config > rockpool.toml
  rockpool-node start --config rockpool.toml";

const ENVIRONMENT_VARIABLES: &[(&str, &str)] = &[
    ("ROCKPOOL_DATA", "The data folder, unless --data is given"),
    ("ROCKPOOL_CONFIG", "The configuration file of `start`, unless --config is given"),
    ("ROCKPOOL_TOKEN", "A join token for `start`, instead of --token-file"),
    ("ROCKPOOL_TURN_SECRET", "The TURN servers' shared secret, instead of --turn-secret-file"),
    ("ROCKPOOL_*", "Any other setting of `start`: its name in capitals, such as `ROCKPOOL_PG_CONNECTIONS_MAX`"),
    ("NO_COLOR", "If set and not empty, the log uses no colours"),
];

const DOCUMENTED_FILES: &[(&str, &str)] = &[
    ("./rockpool-data/", "The default data folder. It holds the cluster's keys, so keep it private"),
    ("rockpool.toml", "In the data folder: the settings of `start`, unless --config names another file"),
];

const EXIT_STATUSES: &[(u8, &str)] = &[
    (0, "Success"),
    (1, "A failure of the disk, the certificates or the store"),
    (2, "Invalid command or settings"),
    (3, "Refused: the data folder is locked, damaged or incompatible, or the cluster rejects the request"),
    (4, "Temporary failure: a port is in use, or no node answers. It may work later"),
    (5, "A backup is written or intact, but lacks data that could not be read"),
];

pub(super) fn commands() -> [Command; 3] {
    let shell = Arg::new("shell").value_name("SHELL").required(true).value_parser(value_parser!(Shell));
    let folder = Arg::new("dir").value_name("DIR").required(true).value_parser(value_parser!(PathBuf));
    [
        Command::new("example-config")
            .about("Print a configuration file with every setting explained and commented out")
            .after_help(CONFIG_EXAMPLE),
        Command::new("completions")
            .about("Print a shell completion script")
            .after_help(COMPLETIONS_EXAMPLES)
            .arg(shell.help("The shell")),
        Command::new("man")
            .about("Write the man pages into a folder")
            .hide(true)
            .arg(folder.help("The folder; it is created if needed")),
    ]
}

pub(super) fn print_completions(program: &Command, matches: &ArgMatches) -> Result<(), StartError> {
    print_stdout(&rockpool_cli::completions(program, *matches.get_one("shell").expect("clap requires it")))
}

pub(super) fn man(program: Command, matches: &ArgMatches) -> Result<(), StartError> {
    let folder: &PathBuf = matches.get_one("dir").expect("clap requires it");
    let written = build_manual(program).write_man_pages(folder);
    written.map_err(|source| StartError::Io { action: "write man pages to", path: folder.clone(), source })
}

fn build_manual(command: Command) -> Manual {
    Manual { command, environment: ENVIRONMENT_VARIABLES, files: DOCUMENTED_FILES, exit_statuses: EXIT_STATUSES }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const INTRODUCTION: &str = "\
<!-- Generated from the help texts. To update: UPDATE_GOLDENFILES=1 cargo test -p rockpool-sqlnode --lib reference_is_current -->

Every command of the node program. `rockpool-node COMMAND --help` and `man rockpool-node-COMMAND` show the same text.
[Settings](settings.md) describes the configuration file.";

    #[test]
    fn the_command_reference_is_current() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/node-cli.md");
        rockpool_cli::assert_current(&path, &build_manual(crate::cli::command()).markdown(INTRODUCTION));
    }
}
