//! Shell completions, man pages and the Markdown reference of a program, all generated from its [`clap::Command`].
//!
//! In help texts, paragraphs are separated by an empty line, and indented lines are examples that keep their layout.

mod man;
mod markdown;
mod text;

use clap::Command;
pub use clap_complete::Shell;
pub use markdown::{assert_current, markdown_inline};
pub use text::{split_default, wrap};

/// A program's command line, and what its manual says that clap does not know.
#[derive(Clone, Debug)]
pub struct Manual {
    /// The top-level command.
    pub command: Command,
    /// Environment variables that belong to no single flag, and their meanings.
    pub environment: &'static [(&'static str, &'static str)],
    /// Files, and what they hold.
    pub files: &'static [(&'static str, &'static str)],
    /// Exit statuses and their meanings.
    pub exit_statuses: &'static [(u8, &'static str)],
}

impl Manual {
    /// The command with global options and full names filled in, and without clap's `help` subcommands.
    fn built_command(&self) -> Command {
        let mut command = self.command.clone().disable_help_subcommand(true);
        command.build();
        command
    }
}

/// What `--version` prints after the program's name.
///
/// ```
/// assert!(rockpool_cli::version("abc1234").ends_with(" (abc1234)"));
/// ```
pub fn version(commit: &str) -> String {
    format!("{} ({commit})", env!("CARGO_PKG_VERSION"))
}

/// The completion script for `shell`.
pub fn completions(command: &Command, shell: Shell) -> String {
    // With a hyphen in the program's name, clap_complete's Bash script completes nothing after a subcommand. So it is generated
    // for another name, and then registered for the real one.
    let name = command.get_name();
    let script_name = if shell == Shell::Bash { name.replace('-', "_") } else { name.to_owned() };
    // clap_complete panics on a write error, so it gets a buffer and the caller prints.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut without_hidden(command), &script_name, &mut script);
    String::from_utf8_lossy(&script).replace(&format!(" -o default {script_name}\n"), &format!(" -o default {name}\n"))
}

/// A copy for clap_complete, which would offer hidden subcommands and options too.
fn without_hidden(command: &Command) -> Command {
    let arguments = command.get_arguments().filter(|argument| !argument.is_hide_set());
    let mut copy = Command::new(command.get_name().to_owned())
        .visible_aliases(command.get_visible_aliases().map(str::to_owned))
        .args(arguments.cloned())
        .subcommands(visible_subcommands(command).map(without_hidden));
    if let Some(about) = command.get_about() {
        copy = copy.about(about.clone());
    }
    if let Some(version) = command.get_version() {
        copy = copy.version(version.to_owned());
    }
    copy
}

fn visible_subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|inner| !inner.is_hide_set())
}

/// A command and all visible commands below it, parents first.
fn all_commands(command: &Command) -> Vec<&Command> {
    std::iter::once(command).chain(visible_subcommands(command).flat_map(all_commands)).collect()
}

/// The paragraphs of a command's help that follow its options.
fn after_help(command: &Command) -> String {
    command.get_after_long_help().or(command.get_after_help()).map(ToString::to_string).unwrap_or_default()
}

fn description(command: &Command) -> String {
    command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use clap::{Arg, ArgAction, ValueEnum};

    use super::*;

    fn manual() -> Manual {
        let add = Command::new("add")
            .about("Add a thing")
            .after_help("Example:\n  .tool add 'a\\b'\n\nIt reads *.toml in <DIR>, or --from.")
            .arg(Arg::new("kind").long("kind").value_parser(["a", "b"]).default_value("a").help("This | that"))
            .arg(Arg::new("size").long("size").env("TOOL_SIZE").help("The size [default: half]"))
            .arg(Arg::new("internal").long("internal").action(ArgAction::SetTrue).hide(true));
        let command = Command::new("tool")
            .about("Do things")
            .version("1")
            .subcommand(Command::new("thing").about("Manage things").subcommand(add))
            .subcommand(Command::new("secret").hide(true));
        Manual { command, environment: &[("TOOL_LOG", "Log filter")], files: &[], exit_statuses: &[(3, "Not found")] }
    }

    #[test]
    fn completions_offer_only_what_help_shows() {
        for shell in Shell::value_variants() {
            let script = completions(&manual().command, *shell);
            assert!(script.contains("kind") && !script.contains("secret") && !script.contains("internal"), "{script}");
        }
    }

    #[test]
    fn each_visible_command_has_a_man_page() {
        let pages = manual().man_pages();
        let names: Vec<&str> = pages.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["tool.1", "tool-thing.1", "tool-thing-add.1"]);
        assert!(pages[0].1.contains(".SH \"EXIT STATUS\"\n.TP\n\\fB3\\fR\nNot found"), "{}", pages[0].1);
        let add = &pages[2].1;
        assert!(add.contains(".SH NAME\ntool\\-thing\\-add \\- Add a thing\n"), "{add}");
        assert!(add.contains(".nf\n\\&.tool add "), "an example is not filled, nor read as a request: {add}");
    }

    #[test]
    fn the_reference_has_values_defaults_and_variables() {
        let page = manual().markdown("Introduction.");
        for expected in [
            "## tool thing add\n",
            "| `--kind <kind>` | This \\| that. Values: `a`, `b`. Default: `a`. |",
            "| `--size <size>` | The size. Default: half. Environment: `TOOL_SIZE`. |",
            "```text\n.tool add 'a\\b'\n```",
            "It reads \\*.toml in \\<DIR>, or `--from`.",
            "| 3 | Not found |",
        ] {
            assert!(page.contains(expected), "{expected} is missing from:\n{page}");
        }
        assert!(!page.contains("secret") && !page.contains("internal"), "{page}");
    }
}
