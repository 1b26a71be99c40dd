//! Separates a message's words from its command's options, by one rule for the command line and the chat.
//!
//! The rule applies to every positional argument named `text`. An option of the command is obeyed before or after the
//! text, and refused within it. Any other word is text, as is everything after a leading `--`. Only a first word that
//! looks like a long option is refused too, since it is more likely a typo.

use std::ffi::OsString;

use clap::{Arg, Command};

/// Returns the option of `command` that a word names. A word processor may have turned its `--` into a dash.
pub(super) fn find_option<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let word = with_hyphens(word);
    if let Some(long) = word.strip_prefix("--") {
        let name = long.split('=').next()?;
        return command.get_arguments().find(|option| option.get_long() == Some(name));
    }
    // Short options may be combined, as in `-vv`.
    let mut last = None;
    for letter in word.strip_prefix('-')?.chars() {
        last = Some(command.get_arguments().find(|option| option.get_short() == Some(letter))?);
    }
    last
}

/// Restores the two hyphens of a long option that begins with an en or em dash.
pub(super) fn with_hyphens(word: &str) -> String {
    word.strip_prefix(['–', '—']).map_or_else(|| word.to_owned(), |name| format!("--{name}"))
}

/// Returns the most values that follow an option as words of their own.
pub(super) fn value_count(option: &Arg, word: &str) -> usize {
    if word.contains('=') { 0 } else { option.get_num_args().map_or(0, |range| range.max_values()) }
}

/// Returns how many of `words`, which begin with a message's first, are its text. The others are options.
pub(super) fn text_length(command: &Command, words: &[&str]) -> Result<usize, String> {
    let as_text = "To send it as text, put -- before the message";
    let is_like_option = |word: &str| {
        word.strip_prefix("--").is_some_and(|name| name.starts_with(char::is_alphabetic))
            && !word.contains(char::is_whitespace)
    };
    if let Some(first) = words.first().filter(|word| is_like_option(word)) {
        return Err(format!("{} has no option {first}, so nothing was sent. {as_text}", command.get_name()));
    }
    let length = words.iter().position(|word| find_option(command, word).is_some()).unwrap_or(words.len());
    let mut values = 0;
    for word in &words[length..] {
        values = match find_option(command, word) {
            Some(option) => value_count(option, word),
            None if values > 0 => values - 1,
            None => {
                let option = words[length];
                return Err(format!(
                    "{option} is an option, but stands within the message, so nothing was sent. Move it to the front. {as_text}"
                ));
            }
        };
    }
    Ok(length)
}

/// Rewrites a command line so that its options come first, and its text after `--`.
pub(super) fn separate_text(mut cli: Command, mut arguments: Vec<OsString>) -> Result<Vec<OsString>, String> {
    cli.build();
    let lossy = Vec::from_iter(arguments.iter().map(|word| word.to_string_lossy().into_owned()));
    let words = Vec::from_iter(lossy.iter().map(String::as_str));
    let (mut command, mut position, mut values) = (&cli, 0, 0);
    for (at, word) in words.iter().enumerate().skip(1) {
        let is_text = command.get_positionals().nth(position).is_some_and(|next| next.get_id() == "text");
        match (find_option(command, word), command.find_subcommand(word)) {
            _ if *word == "--" => break,
            (Some(option), _) => {
                values = value_count(option, word);
                if word.starts_with(['–', '—']) {
                    arguments[at] = with_hyphens(word).into();
                }
            }
            _ if values > 0 => values -= 1,
            (_, Some(inner)) => (command, position) = (inner, 0),
            _ if is_text => {
                let end = at + text_length(command, &words[at..])?;
                for at in (end..words.len())
                    .filter(|at| words[*at].starts_with(['–', '—']) && find_option(command, words[*at]).is_some())
                {
                    arguments[at] = with_hyphens(words[at]).into();
                }
                let text = Vec::from_iter(arguments.drain(at..end));
                arguments.extend(["--".into()].into_iter().chain(text));
                break;
            }
            _ => position += 1,
        }
    }
    Ok(arguments)
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser};

    use super::*;
    use crate::cli::Cli;

    fn parse(line: &str) -> Result<String, String> {
        let arguments =
            separate_text(Cli::command(), ["rockpool"].into_iter().chain(line.split(' ')).map(Into::into).collect())?;
        Cli::try_parse_from(arguments).map(|cli| format!("{cli:?}")).map_err(|error| error.to_string())
    }

    #[test]
    fn option_after_the_text_is_obeyed() {
        for (typed, meant) in [
            ("announce We meet Monday --propose", "announce --propose -- We meet Monday"),
            ("announce We meet —propose", "announce –propose -- We meet"),
            ("say @cy hi --leave-copy --json", "--json say --leave-copy -- @cy hi"),
            ("edit 3f9:1 new text --home /h -vv", "--home=/h -v -v edit 3f9:1 -- new text"),
            ("say - --json", "--json say -"),
        ] {
            assert_eq!(parse(typed).unwrap(), parse(meant).unwrap());
        }
    }

    #[test]
    fn every_command_takes_the_same_words_as_text() {
        for command in ["say", "announce", "whisper bob", "reply 3f9:1", "edit 3f9:1"] {
            for (typed, text) in [
                ("-5 degrees", r#"["-5", "degrees"]"#),
                ("use --force -- ok", r#"["use", "--force", "--", "ok"]"#),
                ("-- a --json b", r#"["a", "--json", "b"]"#),
            ] {
                assert!(parse(&format!("{command} {typed}")).unwrap().contains(text), "{command} {typed}");
            }
            assert!(parse(&format!("{command} try --json now")).unwrap_err().contains("within the message"));
            assert!(parse(&format!("{command} --jsn hello")).unwrap_err().contains("no option --jsn"));
        }
        assert!(parse("whisper bob here it is --file a.txt").unwrap_err().contains("cannot be used with"));
    }
}
