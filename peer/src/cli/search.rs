//! The `search` and `export` commands. Both read only this device's history and send nothing to others.

use std::io::{BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};

use clap::Args;

use super::daemon_commands::unexpected_reply_error;
use super::history::read_offers;
use super::stored_pools::MessageSource;
use super::{Context, paths, print};
use crate::api::queries::TimelineItem;
use crate::api::{ApiError, ErrorCode, MessageView, Reply, Search};

#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  rockpool search ferry \"low tide\"\n  rockpool search --from bob --mentions")]
pub(super) struct SearchArgs {
    /// Words that must all occur; case and accents are ignored
    #[arg(required_unless_present_any = ["from", "mentions"])]
    words: Vec<String>,
    /// Only messages from this person
    #[arg(long, value_name = "LOGIN")]
    from: Option<String>,
    /// Only messages that mention you
    #[arg(long)]
    mentions: bool,
    /// Include file offers with --json too; the text always has those whose names match
    #[arg(long)]
    offers: bool,
    /// Show at most this many of the newest matches
    #[arg(short = 'n', long, default_value_t = 50)]
    limit: usize,
    /// Read this pool from the disk, by its name or id; needs no cluster, login or membership [default: the open pool]
    #[arg(long, value_name = "NAME")]
    pool: Option<String>,
}

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  rockpool export reef.txt\n  rockpool export --json | jq -r .text   one message per line\n\nThe copy is not encrypted, and messages that are retracted later stay in it."
)]
pub(super) struct ExportArgs {
    /// A new file, created readable only by you [default: standard output]
    #[arg(value_parser = paths::value_parser())]
    file: Option<PathBuf>,
    /// Include whispers
    #[arg(long)]
    whispers: bool,
    /// Include file offers with --json too; the text always has their names and captions
    #[arg(long)]
    offers: bool,
    /// Read this pool from the disk, by its name or id; needs no cluster, login or membership [default: the open pool]
    #[arg(long, value_name = "NAME")]
    pool: Option<String>,
}

/// Returns the newest `limit` matching messages, oldest first.
async fn find_messages(
    source: &mut MessageSource,
    mut search: Search,
    limit: usize,
) -> Result<Vec<MessageView>, ApiError> {
    let mut found = Vec::new();
    while found.len() < limit {
        match source.search(&search).await? {
            Reply::Found { before: None, .. } => break,
            Reply::Found { messages, before } => {
                found.extend(messages);
                search.before = before;
            }
            other => return Err(unexpected_reply_error(&other)),
        }
    }
    found.truncate(limit);
    found.reverse();
    Ok(found)
}

pub(super) async fn search(context: &Context, args: SearchArgs) -> Result<(), ApiError> {
    let SearchArgs { words, from, mentions, offers, limit, pool } = args;
    let mut source = MessageSource::open(&context.home, pool.as_deref()).await?;
    let mut offers = match offers || !context.json {
        true if words.is_empty() && from.is_none() => read_offers(&mut source, usize::MAX).await?,
        true => source.past_offers(&words, from.as_deref()).await?,
        false => Vec::new(),
    };
    offers.retain(|past| !mentions || past.offer.marks.mentions_me);
    let found = find_messages(&mut source, Search { words, from, mentions, before: None }, limit).await?;
    drop(source);
    context.print(&super::offer_history::merge(found, offers, limit), |found| match found.as_slice() {
        [] => note!("No message on this device matches"),
        found => found.iter().for_each(|line| say!("{}", super::offer_history::format(line, print::format_message))),
    });
    Ok(())
}

pub(super) async fn export_history(context: &Context, args: ExportArgs) -> Result<(), ApiError> {
    let mut source = MessageSource::open(&context.home, args.pool.as_deref()).await?;
    let messages = find_messages(&mut source, Search::default(), usize::MAX).await?;
    let offers = if args.offers || !context.json { read_offers(&mut source, usize::MAX).await? } else { Vec::new() };
    drop(source);
    if messages.iter().any(|it| it.gap_before) {
        note!("Warning: the export is incomplete, since some messages have not arrived on this device yet");
    }
    let mut messages = super::offer_history::merge(messages, offers, usize::MAX);
    messages.retain(|item| match item {
        TimelineItem::Message(message) => args.whispers || message.marks.whispered_to.is_none(),
        TimelineItem::Offer(past) => args.whispers || past.offer.whispered_to.is_none(),
    });
    let lines = messages.iter().map(|item| match item {
        _ if context.json => print::to_escaped_json(item),
        TimelineItem::Message(message) => print::message_with_date(message),
        TimelineItem::Offer(past) => super::offer_history::format_offer(past, print::format_utc_time(past.at_ms)),
    });
    let Some(file) = args.file.filter(|file| file.as_os_str() != "-") else {
        lines.for_each(|line| say!("{}", if context.json { line } else { super::line_wrap::wrap_to_terminal(line) }));
        return Ok(());
    };
    let (count, shown) = (messages.len(), print::format_path(&file));
    write_new_private_file(context, &file, lines)?;
    context.print(&serde_json::json!({ "messages": count, "file": file.to_string_lossy() }), |_| {
        say!("{count} {} in {shown}", print::plural(count, "message is", "messages are"));
    });
    Ok(())
}

/// Writes a file that doesn't exist yet, and that only its owner can read.
pub(super) fn write_new_private_file(
    context: &Context,
    file: &Path,
    lines: impl Iterator<Item = String>,
) -> Result<(), ApiError> {
    let shown = print::format_path(file);
    super::following::end_following(context, [file])?;
    write_lines(file, lines).map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => ApiError::new(ErrorCode::Invalid, format!("{shown} exists: name a new file")),
        _ => ApiError::new(ErrorCode::Disk, format!("cannot write {shown}: {error}")),
    })
}

fn write_lines(path: &Path, mut lines: impl Iterator<Item = String>) -> std::io::Result<()> {
    let mut file = BufWriter::new(rockpool_os::private::create_new(path)?);
    let written = lines.try_for_each(|line| writeln!(file, "{line}")).and_then(|()| file.into_inner()?.sync_all());
    // Remove a partial file, which could be mistaken for a complete export.
    written.inspect_err(|_| drop(std::fs::remove_file(path)))
}
