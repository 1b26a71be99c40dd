//! The command reference under `docs/reference/`, and the check that keeps generated pages current.

use std::path::Path;

use clap::{Arg, ArgAction, Command};

use crate::text::{Block, split_default, split_into_blocks, with_full_stop, wrap};
use crate::{Manual, after_help, all_commands, description, visible_subcommands};

const LINE_WIDTH: usize = 128;

impl Manual {
    /// The whole reference as one page. `introduction` is Markdown and follows the title.
    pub fn markdown(&self, introduction: &str) -> String {
        let program = self.built_command();
        let mut page = format!("# `{}` reference\n\n{introduction}\n\n", program.get_name());
        page += &command_section(&program, true);
        let code = |entries: &[(&str, &str)]| -> Vec<_> {
            entries.iter().map(|(term, meaning)| (format!("`{term}`"), markdown_inline(meaning))).collect()
        };
        let statuses = self.exit_statuses.iter().map(|(status, text)| (status.to_string(), markdown_inline(text)));
        for (heading, column, rows) in [
            ("Environment", "Variable", code(self.environment)),
            ("Files", "File", code(self.files)),
            ("Exit status", "Status", statuses.collect()),
        ] {
            if !rows.is_empty() {
                page += &format!("## {heading}\n\n{}", render_table(column, rows));
            }
        }
        for command in all_commands(&program).into_iter().skip(1) {
            page += &format!("## {}\n\n{}", full_name(command), command_section(command, false));
        }
        format!("{}\n", page.trim_end())
    }
}

/// For tests: compares a generated page with the file, or rewrites the file if `UPDATE_GOLDENFILES=1`.
///
/// # Panics
///
/// If they differ, or the file cannot be written.
pub fn assert_current(path: &Path, generated: &str) {
    if std::env::var_os("UPDATE_GOLDENFILES").is_some_and(|value| value == "1") {
        std::fs::write(path, generated).unwrap_or_else(|error| panic!("cannot write {}: {error}", path.display()));
    }
    let stored = std::fs::read_to_string(path).unwrap_or_default();
    let equal_lines = stored.lines().zip(generated.lines()).take_while(|(a, b)| a == b).count();
    assert!(
        stored == generated,
        "{} is out of date from line {}. Run this test with UPDATE_GOLDENFILES=1.\n  stored: {}\n program: {}",
        path.display(),
        equal_lines + 1,
        stored.lines().nth(equal_lines).unwrap_or("(end)"),
        generated.lines().nth(equal_lines).unwrap_or("(end)"),
    );
}

/// Help text as Markdown: code spans stay, flags and URLs become code spans, and other markup characters are escaped.
pub fn markdown_inline(text: &str) -> String {
    let word = |word: &str| {
        let start = word.len() - word.trim_start_matches(['(', '"']).len();
        let core = word[start..].trim_end_matches(['.', ',', ';', ':', ')', '"']);
        if core.starts_with("--") || core.contains("://") || core == "-" {
            return format!("{}`{core}`{}", &word[..start], &word[start + core.len()..]);
        }
        word.replace('\\', "\\\\").replace('*', "\\*").replace('<', "\\<").replace('~', "\\~")
    };
    let parts = text.split('`').enumerate().map(|(index, part)| match index % 2 {
        0 => part.split(' ').map(word).collect::<Vec<_>>().join(" "),
        _ => format!("`{part}`"),
    });
    parts.collect()
}

fn full_name(command: &Command) -> &str {
    command.get_bin_name().unwrap_or(command.get_name())
}

fn command_section(command: &Command, is_program: bool) -> String {
    let usage = command.clone().render_usage().to_string();
    let usage: Vec<&str> = usage.trim_start_matches("Usage:").lines().map(str::trim).collect();
    let mut text = format!("{}```text\n{}\n```\n\n", render_prose(&description(command)), usage.join("\n"));

    // Options of every command are listed once, with the program.
    let is_common = |argument: &Arg| argument.is_global_set() || matches!(argument.get_action(), ArgAction::Help);
    let shown =
        command.get_arguments().filter(|argument| !argument.is_hide_set() && (is_program || !is_common(argument)));
    text += &render_table(
        "Argument",
        shown.map(|argument| (format!("`{}`", argument_syntax(argument)), argument_description(argument))).collect(),
    );

    let links = visible_subcommands(command).map(|inner| {
        let about = inner.get_about().map(ToString::to_string).unwrap_or_default();
        (format!("[`{}`](#{})", inner.get_name(), full_name(inner).replace(' ', "-")), markdown_inline(&about))
    });
    text + &render_table("Command", links.collect()) + &render_prose(&after_help(command))
}

fn argument_syntax(argument: &Arg) -> String {
    match (argument.get_short(), argument.get_long()) {
        (Some(short), Some(_)) => format!("-{short}, {argument}"),
        _ => argument.to_string(),
    }
}

fn argument_description(argument: &Arg) -> String {
    let help = match argument.get_action() {
        ArgAction::Help => "Print help: a summary with `-h`, all of it with `--help`".to_owned(),
        _ => argument.get_long_help().or(argument.get_help()).map(ToString::to_string).unwrap_or_default(),
    };
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
    // Settings name their variable in the text, because they are not read by clap.
    let (help, variable) = match help.strip_suffix(']').and_then(|rest| rest.rsplit_once(" [env: ")) {
        Some((help, variable)) => (help, Some(variable.to_owned())),
        None => (help.as_str(), argument.get_env().map(|name| name.to_string_lossy().into_owned())),
    };
    let (help, described_default) = split_default(help);
    let mut parts = vec![markdown_inline(help)];
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values();
        let values = values.iter().filter(|value| !value.is_hide_set()).map(|value| match value.get_help() {
            Some(help) => format!("`{}` ({})", value.get_name(), markdown_inline(&help.to_string())),
            None => format!("`{}`", value.get_name()),
        });
        let values: Vec<String> = values.collect();
        if !values.is_empty() {
            parts.push(format!("Values: {}", values.join(", ")));
        }
        parts.extend(argument.get_default_values().iter().map(|value| format!("Default: `{}`", value.display())));
    }
    parts.extend(described_default.map(|default| format!("Default: {}", markdown_inline(default))));
    parts.extend(variable.map(|variable| format!("Environment: `{variable}`")));
    parts.iter().map(|part| with_full_stop(part)).collect::<Vec<_>>().join(" ")
}

fn render_table(first_column: &str, rows: Vec<(String, String)>) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let cell = |text: &str| text.replace('|', "\\|");
    let rows: Vec<String> = rows.iter().map(|(term, text)| format!("| {} | {} |\n", cell(term), cell(text))).collect();
    format!("| {first_column} | Meaning |\n|---|---|\n{}\n", rows.concat())
}

fn render_prose(text: &str) -> String {
    let rendered = split_into_blocks(text).into_iter().map(|block| match block {
        Block::Paragraph(text) => {
            format!("{}\n\n", wrap(&markdown_inline(&with_full_stop(&text)), LINE_WIDTH).join("\n"))
        }
        Block::Example(lines) => format!("```text\n{}\n```\n\n", lines.join("\n")),
    });
    rendered.collect()
}
