//! Slash commands in the chat: every CLI command is available as `/name`, through the same parser.
//!
//! Commands need no code here. Two argument names are special: `pool` defaults to the open pool, and `text` takes the
//! rest of the line verbatim, including quotes, up to any options that end it. Commands run in this process, so
//! nothing typed in the chat appears in a process's arguments.

use std::time::Duration;

use clap::{CommandFactory, Parser};
use tokio::time::timeout;

use super::signals::Signals;
use super::text_arguments::{find_option, text_length, value_count, with_hyphens};
use super::{Cli, Command, Context};
use crate::api::{ApiError, ErrorCode, Request};
use crate::home::KnownPool;

/// How long to wait for a signal that ended a command to reach the chat's listener too.
const SIGNAL_DELIVERY_GRACE: Duration = Duration::from_millis(10);
/// How long a command that handles signals itself gets to clean up.
const COMMAND_CLEANUP_TIMEOUT: Duration = Duration::from_millis(500);

/// The names of all commands, for `/help`.
pub(super) fn command_names() -> String {
    let cli = Cli::command();
    let shown = cli.get_subcommands().filter(|command| !command.is_hide_set());
    shown.map(|command| format!("/{}", command.get_name())).collect::<Vec<_>>().join(" ")
}

/// Returns whether a word, without its slash, names a command.
pub(super) fn is_command(name: &str) -> bool {
    let is_chat_only = super::chat_input::CHAT_ONLY_COMMANDS.split(' ').any(|command| command[1..] == *name);
    is_chat_only || Cli::command().find_subcommand(name).is_some()
}

/// Returns whether keys that are typed while a command runs must be dropped: they may be a secret, or meant for another pool.
pub(super) fn drops_keys(line: &str) -> bool {
    line.split_whitespace().next() == Some("open") || takes_secret(line)
}

/// Returns whether a command may ask for a secret. Each such command has an option to read it from a file instead.
fn takes_secret(line: &str) -> bool {
    let cli = Cli::command();
    let command = line.split_whitespace().fold(&cli, |command, word| command.find_subcommand(word).unwrap_or(command));
    let mut options = command.get_arguments().filter_map(clap::Arg::get_long);
    let words = Vec::from_iter(line.split([' ', '=']).filter(|word| !word.is_empty()));
    let names_file = |long| words.windows(2).any(|pair| pair[0].strip_prefix("--") == Some(long) && pair[1] != "-");
    options.any(|long| {
        long.ends_with("-file") && (long.starts_with("pass") || long.starts_with("secret")) && !names_file(long)
    })
}

/// Runs a slash command (without its slash) that is not a plain daemon [`as_daemon_request`].
pub(super) async fn run(context: &Context, pool: &str, line: &str, signals: &mut Signals) -> Result<Outcome, ApiError> {
    let cli = match parse(line, pool) {
        Ok(cli) => cli,
        Err(usage) => {
            say!("{}", usage.trim_end());
            return Ok(Outcome::Done);
        }
    };
    let invalid = |text| Err(ApiError::new(ErrorCode::Invalid, text));
    match cli.command {
        _ if cli.common.home.is_some() => invalid("--home cannot be used in the chat, only on the command line"),
        Command::Open(args) => super::open::choose_next_pool(context, args, pool).await.map(Outcome::Open),
        Command::Close(args) => {
            super::uploads::confirm_cutting_off(context, None, args.yes).await?;
            super::delivery::confirm_leaving(context, args.yes).await.map(|_| Outcome::Ask(Request::Close))
        }
        _ => {
            let common = super::Common { home: Some(context.home.root().to_owned()), ..cli.common };
            let mut command = Box::pin(super::run(Cli { common, command: cli.command }));
            let (done, interrupted) = tokio::select! {
                done = &mut command => (done, timeout(SIGNAL_DELIVERY_GRACE, signals.next_is_interrupt()).await.ok()),
                interrupted = signals.next_is_interrupt() => (timeout(COMMAND_CLEANUP_TIMEOUT, command).await.unwrap_or(Ok(())), Some(interrupted)),
            };
            // Ctrl-C ends the command; the other signals end the chat.
            if interrupted == Some(false) { Ok(Outcome::Quit) } else { done.map(|()| Outcome::Done) }
        }
    }
}

/// Returns the daemon request for a command that only sends one request, whose result arrives as an event.
pub(super) fn as_daemon_request(line: &str, pool: &str) -> Option<Request> {
    match parse(line, pool).ok()? {
        Cli { common, command: Command::Conversation(command) } if !common.json && common.home.is_none() => {
            command.into_request().ok()
        }
        _ => None,
    }
}

/// Returns the subcommands and options that may follow `words`.
pub(super) fn completions_after(words: &[String]) -> Vec<String> {
    let mut cli = Cli::command();
    cli.build();
    let command = words.iter().fold(&cli, |command, word| command.find_subcommand(word).unwrap_or(command));
    let options = command.get_arguments().filter(|option| !option.is_hide_set()).filter_map(clap::Arg::get_long);
    let inner = command.get_subcommands().filter(|inner| !inner.is_hide_set()).map(|inner| inner.get_name().to_owned());
    inner.chain(options.map(|long| format!("--{long}"))).collect()
}

/// What the chat does after a command.
pub(super) enum Outcome {
    Done,
    Ask(Request),
    Open(KnownPool),
    Quit,
}

/// Parses a slash command. The error is text for the user: a usage error or the requested help.
fn parse(line: &str, pool: &str) -> Result<Cli, String> {
    let name = line.split_whitespace().next().unwrap_or_default();
    if !name.starts_with('-') && !is_command(name) {
        let hint = similar_command(name).map(|it| format!(" Did you mean '{it}'?")).unwrap_or_default();
        return Err(format!(
            "There is no command /{name}; /help lists them.{hint} To send this as text, begin it with //"
        ));
    }
    let read = |pool| {
        let arguments = to_cli_arguments(line, pool)?;
        Cli::try_parse_from(arguments).map_err(|error| error.to_string().replace("rockpool ", "/"))
    };
    read(Some(pool)).or_else(|usage: String| read(None).map_err(|_| usage))
}

/// Returns the command that clap suggests for a mistyped name.
fn similar_command(name: &str) -> Option<String> {
    match Cli::try_parse_from(["rockpool", name]).err()?.get(clap::error::ContextKind::SuggestedSubcommand)? {
        // The closest one comes last.
        clap::error::ContextValue::Strings(names) => names.last().cloned(),
        _ => None,
    }
}

/// Converts a slash command to CLI arguments.
fn to_cli_arguments(mut line: &str, pool: Option<&str>) -> Result<Vec<String>, String> {
    let unclosed = "A quote is not closed";
    let mut cli = Cli::command();
    cli.build();
    let (mut command, mut arguments) = (&cli, vec![cli.get_name().to_owned()]);
    // Count the positional arguments seen, and the values that the last option still expects.
    let (mut position, mut values) = (0, 0);
    loop {
        line = line.trim_start();
        let next = command.get_positionals().nth(position).filter(|_| values == 0).map(|next| next.get_id().as_str());
        if let (Some("pool"), Some(pool)) = (next, pool) {
            arguments.push(pool.to_owned());
            position += 1;
            continue;
        }
        let Some(first) = line.split_whitespace().next() else { return Ok(arguments) };
        let option = find_option(command, first);
        if next == Some("text") && option.is_none() {
            let (text, options) = split_text(command, line)?;
            let restored =
                |word: String| if find_option(command, &word).is_some() { with_hyphens(&word) } else { word };
            arguments.extend(split_words(options).ok_or(unclosed)?.into_iter().map(restored));
            arguments.extend(["--".to_owned(), text.to_owned()]);
            return Ok(arguments);
        }
        let word = take_word(&mut line).ok_or(unclosed)?;
        let word = if option.is_some() { with_hyphens(&word) } else { word };
        match (option, command.find_subcommand(&word)) {
            (Some(option), _) => values = value_count(option, &word),
            _ if values > 0 => values -= 1,
            (_, Some(inner)) => (command, position) = (inner, 0),
            _ => position += 1,
        }
        arguments.push(word);
    }
}

/// Splits the rest of a line into a message's text and the options after it.
fn split_text<'a>(command: &clap::Command, line: &'a str) -> Result<(&'a str, &'a str), String> {
    let words = Vec::from_iter(line.split_whitespace());
    if words.first() == Some(&"--") {
        return Ok((line["--".len()..].trim_start(), ""));
    }
    let mut options = line;
    for word in &words[..text_length(command, &words)?] {
        options = &options.trim_start()[word.len()..];
    }
    Ok((&line[..line.len() - options.len()], options))
}

/// Splits a line into words, honouring quotes and escaped spaces. Returns `None` on an unclosed quote.
pub(super) fn split_words(line: &str) -> Option<Vec<String>> {
    let mut line = line.trim_start();
    std::iter::from_fn(|| (!line.is_empty()).then(|| take_word(&mut line))).collect()
}

fn take_word(line: &mut &str) -> Option<String> {
    let (mut characters, mut word, mut quote) = (line.chars(), String::new(), None);
    while let Some(character) = characters.next() {
        match (quote, character) {
            // Terminals escape these in the name of a dropped file. On Windows a backslash separates folders.
            (None, '\\')
                if !std::path::is_separator('\\')
                    && characters.as_str().starts_with([' ', '\'', '"', '(', ')', '&']) =>
            {
                word.extend(characters.next())
            }
            (Some(open), _) if open == character => quote = None,
            (None, '"' | '\'') => quote = Some(character),
            (None, _) if character.is_whitespace() => break,
            _ => word.push(character),
        }
    }
    *line = characters.as_str().trim_start();
    quote.is_none().then_some(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_takes_the_rest_of_the_line_and_pool_defaults_to_the_open_one() {
        let same = |line, arguments: &[&str]| {
            let typed = Cli::try_parse_from([&["rockpool"], arguments].concat()).unwrap();
            assert_eq!(format!("{:?}", parse(line, "aa11").unwrap()), format!("{typed:?}"));
        };
        same("whisper 'bob/old phone' it's  \"so\" --json", &["--json", "whisper", "bob/old phone", "it's  \"so\""]);
        same("announce We  meet --propose", &["announce", "--propose", "We  meet"]);
        same("say -- try --json now", &["say", "--", "try --json now"]);
        assert!(parse("say try --json now", "aa11").unwrap_err().contains("within the message"));
        assert!(parse("nonsense here", "aa11").unwrap_err().contains("//"));
        same("reply 3f9:1 -1 from me", &["reply", "3f9:1", "--", "-1 from me"]);
        same("whisper bob --file '/a b' /c", &["whisper", "bob", "--file", "/a b", "/c"]);
        assert!(
            std::path::is_separator('\\')
                || split_words(r"my\ pic\ \(1\).jpg a\*").unwrap() == ["my pic (1).jpg", r"a\*"]
        );
        same("pool role bob admin", &["pool", "role", "aa11", "bob", "admin"]);
        same("pool invite --uses 2", &["pool", "invite", "aa11", "--uses", "2"]);
        same("pool invites other", &["pool", "invites", "other"]);
        assert!(parse("search 'open", "aa11").unwrap_err().contains("quote"));
    }

    #[test]
    fn commands_that_ask_for_a_secret_are_known() {
        for line in ["password", "login a", "recover", "backup f", "restore f", "account delete", "device revoke a"] {
            assert!(takes_secret(line), "{line}");
        }
        assert!(!takes_secret("device ls") && !takes_secret("search password"));
        assert!(!takes_secret("backup f --passphrase-file p") && takes_secret("backup f --passphrase-file -"));
    }

    #[test]
    fn every_command_has_its_help_in_the_chat() {
        for name in command_names().split(' ') {
            let help = parse(&format!("{} --help", &name[1..]), "aa11").unwrap_err();
            assert!(help.contains(&format!("Usage: {name}")), "{help}");
        }
    }
}
