//! Asks before a withdrawal or retraction that does more than the user may expect. A script is only told.

use super::confirm::{confirm, is_typed};
use super::daemon_commands::unexpected_reply_error;
use super::local_client::LocalClient;
use super::stored_pools::MessageSource;
use super::uploads::confirm_cutting_off;
use super::{Context, history, print};
use crate::api::queries::{Answer, Query, TimelineItem, TimelineStart};
use crate::api::{ApiError, OfferView, PastOffer, Reply, Request};
use crate::home::HomeFolder;

pub(super) async fn confirm_withdrawal(context: &Context, text: &str, yes: bool) -> Result<(), ApiError> {
    if yes || context.json {
        return Ok(());
    }
    let mut found = find_open_offers(&context.home, text).await?;
    confirm_cutting_off(context, Some(found.first().map_or(text, |it| &it.id)), false).await?;
    let mut local = LocalClient::connect(&context.home).await?;
    let me = match local.request_and_wait(Request::Status, drop).await? {
        Reply::Status(status) => status.me.author,
        other => return Err(unexpected_reply_error(&other)),
    };
    // A mark may follow the author's name. The daemon refuses an offer that only seems to be the user's.
    found.retain(|it| it.from.author.starts_with(&me));
    let copy = endangered_copy(&mut local, &context.home, &found).await.map(str::to_owned);
    let effects = Vec::from_iter([other_readers(&found), erased_caption(&found), copy].into_iter().flatten());
    for effect in &effects {
        note!("Warning: withdrawing {effect}");
    }
    confirm(context, "Withdraw it?", effects.is_empty() || !is_typed())
}

pub(super) async fn confirm_retraction(context: &Context, message: &str, yes: bool) -> Result<(), ApiError> {
    if yes || context.json {
        return Ok(());
    }
    let Some(past) = offer_in(&context.home, message).await else { return Ok(()) };
    let mut local = LocalClient::connect(&context.home).await?;
    // Nobody knows here what the other versions held, so even intact originals are no reason not to ask.
    let effect = endangered_copy(&mut local, &context.home, &[past.offer]).await.filter(|_| past.open).unwrap_or(
        "deletes any copies in mirrors and the mailbox, of all versions if the offer is followed. A file that you no longer have may be lost",
    );
    note!("Warning: retracting {effect}");
    confirm(context, "Retract it?", !is_typed())
}

async fn offer_in(home: &HomeFolder, message: &str) -> Option<PastOffer> {
    let mut source = MessageSource::Open(LocalClient::connect(home).await.ok()?);
    let query = Query::Timeline { start: TimelineStart::At(message.into()), limit: 1, only_offers: false };
    let Answer::Timeline(mut items) = source.query(&query).await.ok()? else { return None };
    let TimelineItem::Offer(item) = items.pop()? else { return None };
    // The timeline skips an entry that it does not show.
    let ((prefix, counter), id) = (message.split_once([':', '.'])?, &item.offer.marks.message);
    let is_meant = id.starts_with(&prefix.to_ascii_lowercase()) && id.rsplit([':', '.']).next() == Some(counter);
    is_meant.then_some(item)
}

fn other_readers(offers: &[OfferView]) -> Option<String> {
    let describe = |it: &OfferView| {
        format!("{} to {}", it.marks.short_id, print::sanitize_line(it.whispered_to.as_deref().unwrap_or("the pool")))
    };
    let (first, all) = (offers.first()?, Vec::from_iter(offers.iter().map(describe)).join(", "));
    let differs = offers.iter().any(|it| it.id == first.id && it.whispered_to != first.whispered_to);
    differs.then(|| format!("ends every offer of these files: {all}. To end only one, use `rockpool retract`"))
}

fn erased_caption(offers: &[OfferView]) -> Option<String> {
    let mut captioned = offers.iter().filter(|it| !it.marks.caption.is_empty());
    let offer = captioned.find(|it| !it.from.this_device || it.whispered_to.is_some())?;
    let why = if offer.from.this_device { "it is a whisper" } else { "another device has sent it" };
    Some(format!("also erases its caption, since {why}"))
}

/// Other holders do not count, since a mirror's or a tab's copy goes with the offer.
async fn endangered_copy(local: &mut LocalClient, home: &HomeFolder, offers: &[OfferView]) -> Option<&'static str> {
    let (offer, home) = (offers.first()?, rockpool_os::name::canonicalize(home.root()).ok()?);
    let is_in_home = match local.request_and_wait(Request::Held { offer: offer.id.clone() }, drop).await {
        Ok(Reply::Held(files)) => Some(files.first()?.place.starts_with(home)),
        _ => None,
    };
    match (is_in_home, offer.from.this_device) {
        (Some(false), _) => None,
        (_, false) => Some("may delete the last copy, unless the device that sent it has the originals"),
        (Some(true), true) => Some("deletes the copy that came from a pipe or the page, which may be the last"),
        (None, true) => (offer.seeders > 0 || offers.iter().any(|it| it.marks.mailbox_files.is_some()))
            .then_some("may delete the last copy, since the originals are gone or changed"),
    }
}

async fn find_open_offers(home: &HomeFolder, text: &str) -> Result<Vec<OfferView>, ApiError> {
    let mut source = MessageSource::Open(LocalClient::connect(home).await?);
    // Most withdrawals are of recent offers, and a script may make many.
    for limit in [1, usize::MAX].into_iter().skip(usize::from(is_typed())) {
        let offers = history::read_offers(&mut source, limit).await.unwrap_or_default();
        let open = offers.into_iter().filter(|it| it.open).map(|it| it.offer);
        let meant = match text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            true => Vec::from_iter(open.filter(|it| it.id.starts_with(&text.to_ascii_lowercase()))),
            false => rockpool_text::best_matches(text.trim_end_matches('/'), open, |it| &it.name),
        };
        if !meant.is_empty() {
            return Ok(meant);
        }
    }
    Ok(Vec::new())
}
