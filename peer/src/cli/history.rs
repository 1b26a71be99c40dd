//! The `history` command: the newest messages, those from a date on, or those around one.

use clap::Args;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use super::daemon_commands::unexpected_reply_error;
use super::stored_pools::MessageSource;
use super::{Context, offer_history, print};
use crate::api::queries::{Answer, Query, TimelineItem, TimelineStart};
use crate::api::{ApiError, MessageView, PastOffer, Reply, Request};
use crate::local_client::unless_earlier_version;

#[derive(Args, Debug)]
pub(super) struct HistoryArgs {
    /// Show this many messages
    #[arg(short = 'n', long, default_value_t = 50)]
    limit: usize,
    /// Begin at this day or local time, such as 2026-03-01 or "2026-03-01 18:00" [default: end with the newest]
    #[arg(long, value_name = "DATE", value_parser = parse_date, conflicts_with = "saved")]
    since: Option<u64>,
    /// Show the messages around this one, such as a result of `rockpool search`
    #[arg(long, value_name = "ID", conflicts_with_all = ["saved", "since"])]
    around: Option<String>,
    /// Include your saved messages that this device lacks; needs the cluster
    #[arg(long)]
    saved: bool,
    /// Include file offers with --json too; the text always has them
    #[arg(long)]
    offers: bool,
    /// Read this pool from the disk, by its name or id; needs no cluster, login or membership [default: the open pool]
    #[arg(long, value_name = "NAME", conflicts_with = "saved")]
    pool: Option<String>,
}

/// Returns milliseconds since 1970.
fn parse_date(text: &str) -> Result<u64, String> {
    let text = Vec::from_iter(rockpool_text::trim(text).split_whitespace()).join(" ");
    let local = || Ok(text.parse::<DateTime>()?.to_zoned(TimeZone::system())?.timestamp());
    let time: Result<jiff::Timestamp, jiff::Error> = text.parse().or_else(|_| local());
    let time = time.map_err(|_| "write a day that exists as YEAR-MONTH-DAY, such as 2026-03-01, and perhaps a time")?;
    Ok(time.as_millisecond().max(0).unsigned_abs())
}

pub(super) async fn run(context: &Context, args: HistoryArgs) -> Result<(), ApiError> {
    let mut source = MessageSource::open(&context.home, args.pool.as_deref()).await?;
    let has_offers = args.offers || !context.json;
    let mut read = async |start, limit| read_timeline(&mut source, start, limit, has_offers).await;
    let items = match (args.since, args.around.clone()) {
        (Some(ms), _) => read(TimelineStart::SinceMs(ms), args.limit).await?,
        (_, Some(id)) => {
            let mut items = read(TimelineStart::Before(id.clone()), args.limit / 2).await?;
            items.extend(read(TimelineStart::At(id), args.limit - items.len()).await?);
            items
        }
        _ => read_newest(context, &mut source, &args).await?,
    };
    // Release the home before printing, which may wait for a pager.
    drop(source);
    context.print(&items, |items| {
        items.iter().for_each(|item| say!("{}", offer_history::format(item, print::message_in_history)));
    });
    Ok(())
}

/// Reads pages in the direction that `start` has. Returns the items oldest first.
async fn read_timeline(
    source: &mut MessageSource,
    mut start: TimelineStart,
    limit: usize,
    has_offers: bool,
) -> Result<Vec<TimelineItem>, ApiError> {
    let (is_backwards, mut items) = (matches!(start, TimelineStart::Before(_)), Vec::new());
    while items.len() < limit {
        let query = Query::Timeline { start, limit: limit - items.len(), only_offers: false };
        let Answer::Timeline(mut page) = source.query(&query).await? else { break };
        let Some((first, last)) = page.first().zip(page.last()) else { break };
        start = if is_backwards {
            TimelineStart::Before(first.id().into())
        } else {
            TimelineStart::After(last.id().into())
        };
        page.retain(|item| has_offers || matches!(item, TimelineItem::Message(_)));
        let at = if is_backwards { 0 } else { items.len() };
        items.splice(at..at, page);
    }
    Ok(items)
}

/// Uses the requests that the daemon of an earlier release knows too.
async fn read_newest(
    context: &Context,
    source: &mut MessageSource,
    args: &HistoryArgs,
) -> Result<Vec<TimelineItem>, ApiError> {
    let mut messages: Vec<MessageView> = Vec::new();
    // Page backwards until there are enough messages or a page is empty.
    while messages.len() < args.limit {
        let limit = args.limit - messages.len();
        let before = messages.first().map(|message| message.id.clone());
        match source.history(limit, before).await? {
            Reply::History(older) if older.is_empty() => break,
            Reply::History(older) => drop(messages.splice(0..0, older)),
            other => return Err(unexpected_reply_error(&other)),
        }
    }
    if let MessageSource::Open(local) = source
        && args.saved
        && let Reply::Status(open) = local.request_and_wait(Request::Status, drop).await?
    {
        super::saved::merge_into_history(context, &open, &mut messages).await?;
        messages.drain(..messages.len().saturating_sub(args.limit));
    }
    let offers = if args.offers || !context.json { read_offers(source, args.limit).await? } else { Vec::new() };
    Ok(offer_history::merge(messages, offers, args.limit))
}

/// Returns at least the newest `limit` offers, oldest first.
pub(super) async fn read_offers(source: &mut MessageSource, limit: usize) -> Result<Vec<PastOffer>, ApiError> {
    let mut offers = source.past_offers(&[], None).await?;
    // One reply holds only the newest few hundred.
    while let Some(oldest) = offers.first().filter(|_| offers.len() < limit)
        && let start = TimelineStart::Before(oldest.offer.marks.message.clone())
        && let query = (Query::Timeline { start, limit: limit - offers.len(), only_offers: true })
        && let Some(Answer::Timeline(older)) = unless_earlier_version(source.query(&query).await)?
        && !older.is_empty()
    {
        offers.splice(
            0..0,
            older.into_iter().filter_map(|it| if let TimelineItem::Offer(it) = it { Some(it) } else { None }),
        );
    }
    Ok(offers)
}
