//! Discovers commands, arguments and flags from `-h` output, and hidden ones by probing.
//!
//! ```text
//!   commands.txt   rockpool pool invite                 flags.txt   rockpool get --yes
//!                  rockpool pool invite (1 arguments)               rockpool get --to VALUE
//!                                                                   rockpool signup --device-type = mobile
//! ```

use super::{Kind, Surface};
use anyhow::{Context, Result};
use rockpool_e2e::process::binary;
use std::collections::BTreeSet;
use std::process::{Command, Stdio};

/// Aliases and hidden flags that some release accepts. Add new ones here, or they are not recorded.
const HIDDEN_COMMANDS: [&str; 1] = ["rockpool pool set"];
const HIDDEN_FLAGS: [&str; 3] =
    ["rockpool profile --display VALUE", "rockpool open --background", "rockpool-node start --token VALUE"];
/// The argument count recorded for a command that accepts any number of arguments.
const VARIADIC_ARGUMENT_COUNT: usize = 3;

/// Runs a command line, and returns whether it succeeded and its combined output.
fn run_command_line(line: &str) -> Result<(bool, String)> {
    let mut words = line.split(' ');
    let mut command = Command::new(binary(words.next().context("a program")?)?);
    // Uses invalid folders, so that a probe that parses as a real command cannot touch any data.
    command.env("ROCKPOOL_HOME", "/dev/null/home").env("ROCKPOOL_DATA", "/dev/null/data");
    let output = command.args(words).stdin(Stdio::null()).output()?;
    Ok((output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()))
}

/// Returns the short help of a command such as `rockpool pool invite`, or `None` if the command does not exist.
pub(super) fn short_help(command: &str) -> Result<Option<String>> {
    let (succeeded, text) = run_command_line(&format!("{command} -h"))?;
    // A parent command with positional arguments parses an unknown subcommand as an argument, and prints its own help.
    let is_parents = match command.rsplit_once(' ') {
        Some((parent, _)) if parent.contains(' ') => run_command_line(&format!("{parent} -h"))?.1 == text,
        _ => false,
    };
    Ok((succeeded && !is_parents).then_some(text))
}

pub(crate) fn accepts_command(command: &str) -> Result<bool> {
    Ok(short_help(command)?.is_some())
}

/// Checks whether a flag of `flags.txt` exists, by using it incorrectly and reading the parser's error.
pub(super) fn accepts_flag(item: &str) -> Result<bool> {
    Ok(if let Some((flag, value)) = item.split_once(" = ") {
        run_command_line(&format!("{flag} {value} -h"))?.0
    } else if let Some(flag) = item.strip_suffix(" VALUE") {
        run_command_line(flag)?.1.contains("a value is required for")
    } else if item.contains(" --") {
        run_command_line(&format!("{item}=probe"))?.1.contains("unexpected value 'probe'")
    } else {
        run_command_line(&format!("{item} -h"))?.0
    })
}

pub(super) fn observe_cli_surface(earlier: &Surface) -> Result<Surface> {
    let mut surface = Surface::default();
    let known = earlier.items(Kind::Commands).filter(|item| !item.contains(['(', '=']));
    let mut waiting: Vec<String> =
        ["rockpool", "rockpool-node"].into_iter().chain(HIDDEN_COMMANDS).chain(known).map(str::to_owned).collect();
    let mut visited = BTreeSet::new();
    while let Some(command) = waiting.pop() {
        if visited.insert(command.clone())
            && let Some(text) = short_help(&command)?
        {
            waiting.extend(add_help_to_surface(&command, &text, &mut surface));
        }
    }
    for item in earlier.items(Kind::Flags).chain(HIDDEN_FLAGS) {
        if !surface.covers(Kind::Flags, item) && accepts_flag(item)? {
            surface.insert(Kind::Flags, item.to_owned());
        }
    }
    Ok(surface)
}

/// Adds the arguments and flags in a command's help to `surface`, and returns its subcommands.
fn add_help_to_surface(command: &str, help: &str, surface: &mut Surface) -> Vec<String> {
    surface.insert(Kind::Commands, command.to_owned());
    let usage = help.lines().find_map(|line| line.strip_prefix("Usage: ")).unwrap_or_default();
    for count in argument_counts(usage) {
        surface.insert(Kind::Commands, format!("{command} ({count} arguments)"));
    }
    let mut subcommands = Vec::new();
    let mut position = 0;
    for (heading, entry) in split_help_entries(help) {
        let names = entry.split("  ").next().unwrap_or_default();
        if heading == "Arguments:" {
            position += 1;
            for value in possible_values(&entry) {
                surface.insert(Kind::Commands, format!("{command} argument {position} = {value}"));
            }
        } else if names.starts_with('-') {
            for flag in names.split([' ', ',', '[']).filter(|word| word.starts_with('-')) {
                let flag = format!("{command} {}", flag.trim_end_matches('.'));
                if names.contains('<') {
                    surface.insert(Kind::Flags, format!("{flag} VALUE"));
                    possible_values(&entry).for_each(|value| surface.insert(Kind::Flags, format!("{flag} = {value}")));
                }
                if !names.contains('<') || names.contains('[') {
                    surface.insert(Kind::Flags, flag);
                }
            }
        } else if heading == "Commands:" && names != "help" {
            subcommands.push(format!("{command} {names}"));
        }
    }
    subcommands
}

/// Splits a help text into entries with their headings, joining continuation lines.
fn split_help_entries(help: &str) -> Vec<(&str, String)> {
    let (mut entries, mut heading) = (Vec::<(&str, String)>::new(), "");
    for line in help.lines().filter(|line| !line.is_empty()) {
        match (line.len() - line.trim_start().len(), entries.last_mut()) {
            (0, _) => heading = line,
            (7.., Some((_, entry))) => *entry += &format!("  {}", line.trim()),
            _ if ["Commands:", "Arguments:"].contains(&heading) || heading.to_lowercase().ends_with("options:") => {
                entries.push((heading, line.trim().to_owned()));
            }
            _ => {}
        }
    }
    entries
}

fn possible_values(entry: &str) -> impl Iterator<Item = &str> {
    let list = entry.split_once("[possible").and_then(|(_, rest)| rest.split_once("values:")?.1.split_once(']'));
    list.into_iter().flat_map(|(values, _)| values.split(',')).map(str::trim)
}

/// Returns the range of positional argument counts that a usage line allows.
fn argument_counts(usage: &str) -> std::ops::RangeInclusive<usize> {
    let words: Vec<&str> = usage.split(' ').collect();
    let arguments = words.windows(2).filter(|pair| !pair[0].starts_with('-')).map(|pair| pair[1]);
    let arguments: Vec<&str> = arguments
        .filter(|word| word.starts_with(['<', '[']) && !["[OPTIONS]", "<COMMAND>", "[COMMAND]"].contains(word))
        .collect();
    let required = arguments.iter().filter(|word| word.starts_with('<')).count();
    let repeats = arguments.iter().any(|word| word.ends_with("..."));
    required..=if repeats { arguments.len().max(VARIADIC_ARGUMENT_COUNT) } else { arguments.len() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELP: &str = "\
Usage: tool get [OPTIONS] --to <DIR> <OFFER> [MORE]

Options:
      --to <DIR>       Where it lands [possible
                       values: here, there]
  -y, --yes            Do not ask
      --weak[=<BOOL>]  Spare this device
";

    fn surface_of_help(help: &str) -> Surface {
        let mut surface = Surface::default();
        add_help_to_surface("tool get", help, &mut surface);
        surface
    }

    #[test]
    fn a_flag_that_is_removed_or_starts_to_take_a_value_is_reported() {
        let after = |from, to| surface_of_help(&HELP.replace(from, to)).missing(&surface_of_help(HELP));
        assert_eq!(after("-y, --yes", "    --yes"), ["flags.txt: tool get -y"]);
        assert_eq!(after("--yes    ", "--yes <X>"), ["flags.txt: tool get --yes", "flags.txt: tool get -y"]);
        assert_eq!(after("--weak[=<BOOL>]", "--weak"), ["flags.txt: tool get --weak VALUE"]);
        assert_eq!(after("here, there", "here"), ["flags.txt: tool get --to = there"]);
        assert_eq!(after("[MORE]", "<MORE>"), ["commands.txt: tool get (1 arguments)"]);
    }

    #[test]
    fn probes_distinguish_known_from_unknown_flags_and_commands() -> Result<()> {
        for item in ["rockpool open --background", "rockpool get --to VALUE", "rockpool get -y"] {
            assert!(accepts_flag(item)?, "{item}");
        }
        for item in ["rockpool get --never", "rockpool get --never VALUE", "rockpool get --to", "rockpool get -Z"] {
            assert!(!accepts_flag(item)?, "{item}");
        }
        assert!(!accepts_flag("rockpool get --yes VALUE")? && !accepts_flag("rockpool signup --device-type = never")?);
        assert!(accepts_command("rockpool pool set")?);
        assert!(!accepts_command("rockpool never")? && !accepts_command("rockpool live never")?);
        Ok(())
    }
}
