//! The `receipts` and `privacy` commands, and the warnings about undelivered messages.

use std::io::IsTerminal;
use std::time::Duration;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use tokio::time::{Instant, sleep};

use super::confirm::{confirm, is_typed};
use super::daemon_commands::unexpected_reply_error;
use super::local_client::LocalClient;
use super::signals::Signals;
use super::{Context, print};
use crate::api::queries::{Answer, MailboxUploads, Query, TimelineItem, TimelineStart};
use crate::api::{ApiError, DeliveryState, DeliveryView, MessageView, Reply, Request};
use crate::home::HomeFolder;

/// How long to wait for a linked device's receipt before calling a message undelivered.
const RECEIPT_WAIT: Duration = Duration::from_millis(1_500);
/// How long to wait for files that make no progress into the mailbox.
const UPLOAD_STALL_WAIT: Duration = Duration::from_secs(20);
/// How long to wait for the mailbox to take a message.
const MAILBOX_WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The messages per request when `receipts` looks for its message's mark.
const HISTORY_PAGE_MESSAGES: usize = 200;
pub(super) const ALSO_COUNTED: &str = "(edits, retractions and withdrawals count too)";

#[derive(Args, Debug)]
pub(super) struct ReceiptsArgs {
    /// The message's id, shown after its time (such as 3f9:12)
    message: String,
}

#[derive(Args, Debug)]
#[command(after_help = "Example:\n  rockpool privacy --read-marks off --typing off")]
pub(super) struct PrivacyArgs {
    /// Tell authors that you have read their messages
    #[arg(long, value_name = "SWITCH", ignore_case = true, value_parser = switch_parser())]
    read_marks: Option<bool>,
    /// Show others that you are typing
    #[arg(long, value_name = "SWITCH", ignore_case = true, value_parser = switch_parser())]
    typing: Option<bool>,
}

fn switch_parser() -> impl TypedValueParser<Value = bool> {
    PossibleValuesParser::new(["on", "off"]).map(|word| word.eq_ignore_ascii_case("on"))
}

pub(super) async fn privacy(context: &Context, args: &PrivacyArgs) -> Result<(), ApiError> {
    // An open pool knows the cluster's time. One of an earlier release may not know the request.
    let (read_marks, typing) = (args.read_marks, args.typing);
    let reply = match LocalClient::try_connect(&context.home).await {
        Ok(Some(mut local)) => Some(local.request_and_wait(Request::Privacy { read_marks, typing }, drop).await),
        _ => None,
    };
    let settings = match reply {
        Some(Ok(Reply::Privacy(settings))) => settings,
        Some(Err(error)) if error.code == crate::api::ErrorCode::Disk => return Err(error),
        _ => context.home.change_privacy(read_marks, typing)?,
    };
    context.print(&settings, |settings| {
        let word = |is_on| if is_on { "on" } else { "off" };
        say!("read marks  {}\ntyping      {}", word(settings.read_marks), word(settings.typing));
    });
    // An open pool passes the change on to the account's other devices.
    crate::local_client::request_daemon_reload(&context.home).await;
    Ok(())
}

pub(super) async fn receipts(context: &Context, ReceiptsArgs { message }: ReceiptsArgs) -> Result<(), ApiError> {
    let mut local = LocalClient::connect(&context.home).await?;
    let reply = local.request_and_wait(Request::Receipts { message: message.clone() }, drop).await?;
    let Reply::Receipts(receipts) = reply else { return Err(unexpected_reply_error(&reply)) };
    // Without a receipt, only the mark tells whether the message has left this device.
    let is_unconfirmed = receipts.iter().all(|receipt| receipt.state == DeliveryState::Local);
    let mark = if is_unconfirmed && !context.json { find_mark(&mut local, &message).await } else { None };
    context.print(&receipts, |receipts| {
        if receipts.is_empty() {
            say!("There is no other device to deliver it to");
        }
        for receipt in receipts {
            let state = match receipt.state {
                DeliveryState::Local => "not yet",
                DeliveryState::Delivered => "delivered",
                DeliveryState::Read => "read",
                _ => "passed on",
            };
            say!("{state:<9}  {}, {}", print::sanitize_line(&receipt.author), print::sanitize_line(&receipt.device));
        }
        if let Some(text) = mark.as_ref().and_then(explain_unconfirmed) {
            say!("{text}");
        }
    });
    Ok(())
}

/// Returns the mark of this device's message with a full or short id.
async fn find_mark(local: &mut LocalClient, id: &str) -> Option<DeliveryView> {
    let query = Query::Timeline { start: TimelineStart::At(id.into()), limit: 1, only_offers: false };
    if let Ok(Answer::Timeline(mut items)) = local.query(&query).await {
        return match items.pop()? {
            TimelineItem::Offer(past) => past.offer.marks.delivery,
            TimelineItem::Message(message) => message.marks.delivery,
        };
    }
    // The daemon of an earlier release has only the history.
    let counter = format!(":{}", id.rsplit_once([':', '.'])?.1);
    let is_it = |message: &&MessageView| message.from.this_device && message.id.ends_with(&counter);
    let mut before = None;
    loop {
        let request = Request::History { limit: HISTORY_PAGE_MESSAGES, before };
        let Ok(Reply::History(page)) = local.request_and_wait(request, drop).await else { return None };
        if let Some(message) = page.iter().find(is_it) {
            return message.marks.delivery.clone();
        }
        before = Some(page.first()?.id.clone());
    }
}

/// Says where a message is that no device has confirmed, if it has left this device.
fn explain_unconfirmed(mark: &DeliveryView) -> Option<String> {
    let place = match mark.state {
        DeliveryState::Sent if mark.in_mailbox => "It is in the pool's mailbox",
        DeliveryState::Sent => "It was passed on: a device fetched it from the mailbox, or it is an announcement",
        _ => return None,
    };
    Some(format!(
        "{place}. A device confirms it only when it is online with this one, or with a third that meets both."
    ))
}

/// Returns the sentence that says how many messages no other device has.
pub(super) fn undelivered_text(count: usize) -> String {
    format!("{count} {} only on this device", print::plural(count, "message is", "messages are"))
}

/// Counts the undelivered messages. A daemon that cannot tell, such as an earlier release's, has none.
pub(super) async fn undelivered(home: &HomeFolder) -> usize {
    match ask(home, Request::Undelivered).await {
        Some(Reply::Undelivered(count)) => count,
        _ => 0,
    }
}

pub(super) async fn ask(home: &HomeFolder, request: Request) -> Option<Reply> {
    LocalClient::try_connect(home).await.ok()??.request_and_wait(request, drop).await.ok()
}

async fn has_links(home: &HomeFolder) -> bool {
    matches!(ask(home, Request::Status).await, Some(Reply::Status(status)) if !status.linked.is_empty())
}

async fn is_mailbox_busy(home: &HomeFolder) -> bool {
    matches!(ask(home, Request::MailboxBusy).await, Some(Reply::MailboxBusy(true)))
}

/// Counts the undelivered messages, after giving linked devices and the mailbox a moment to confirm them.
pub(super) async fn undelivered_after_wait(home: &HomeFolder) -> usize {
    let began = Instant::now();
    loop {
        // The count comes last, so that it includes an exchange that has just ended.
        let may_fall = (began.elapsed() < MAILBOX_WAIT && is_mailbox_busy(home).await)
            || (began.elapsed() < RECEIPT_WAIT && has_links(home).await);
        let count = undelivered(home).await;
        if count == 0 || !may_fall {
            return count;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Gives the mailbox and the linked devices time to confirm what they can, and the open pool time to store that.
pub(super) async fn wait_for_confirmations(home: &HomeFolder) {
    let began = Instant::now();
    while began.elapsed() < MAILBOX_WAIT && is_mailbox_busy(home).await {
        sleep(POLL_INTERVAL).await;
    }
    sleep(RECEIPT_WAIT).await;
}

/// Gives a pool that has just opened time to reach the cluster and hand everything to its mailbox.
pub(super) async fn wait_for_mailbox(home: &HomeFolder) {
    let began = Instant::now();
    while began.elapsed() < 2 * MAILBOX_WAIT {
        let is_connected = matches!(ask(home, Request::Status).await, Some(Reply::Status(it)) if it.cluster_connected);
        if is_connected && !is_mailbox_busy(home).await && undelivered(home).await == 0 {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn mailbox_uploads(home: &HomeFolder) -> MailboxUploads {
    let answer = async { LocalClient::try_connect(home).await.ok()??.query(&Query::MailboxUploads).await.ok() };
    if let Some(Answer::MailboxUploads(uploads)) = answer.await { uploads } else { MailboxUploads::default() }
}

/// Waits while this device's files make progress into the mailbox.
pub(super) async fn finish_uploads(context: &Context) {
    let (mut last, mut moved_at) = (mailbox_uploads(&context.home).await, Instant::now());
    if last.uploading > 0 && !context.json {
        note!("Leaving files in the mailbox first.");
    }
    let is_connected =
        async || matches!(ask(&context.home, Request::Status).await, Some(Reply::Status(it)) if it.cluster_connected);
    // What others have asked for shows only as a busy mailbox.
    while (last.uploading > 0 || is_mailbox_busy(&context.home).await)
        && (moved_at.elapsed() < MAILBOX_WAIT
            || (last.uploading > 0 && moved_at.elapsed() < UPLOAD_STALL_WAIT && is_connected().await))
    {
        sleep(POLL_INTERVAL).await;
        if std::mem::replace(&mut last, mailbox_uploads(&context.home).await) != last {
            moved_at = Instant::now();
        }
    }
}

/// Gives the mailbox a moment to take this device's retractions, and returns whether it had to warn.
pub(super) async fn warn_of_unmailed_retractions(home: &HomeFolder) -> bool {
    let began = Instant::now();
    while mailbox_uploads(home).await.retractions > 0 {
        if began.elapsed() > if is_mailbox_busy(home).await { MAILBOX_WAIT } else { RECEIPT_WAIT } {
            note!(
                "Warning: the mailbox may still deliver what you took back. Only this device can tell it, while the pool is open"
            );
            return true;
        }
        sleep(POLL_INTERVAL).await;
    }
    false
}

/// Returns whether that includes a retraction.
pub(super) async fn warn_of_what_the_mailbox_lacks(home: &HomeFolder) -> bool {
    let lacks_retraction = warn_of_unmailed_retractions(home).await;
    let state = match mailbox_uploads(home).await {
        MailboxUploads { problem: Some(problem), .. } => problem.to_string(),
        MailboxUploads { uploading: 1.., .. } => "not in the mailbox yet".into(),
        _ => return lacks_retraction,
    };
    note!("Warning: some files that you sent are {state}. See: rockpool offers");
    lacks_retraction
}

/// Says so if a message that was just written has no linked device or mailbox to go to.
pub(super) async fn note_if_alone(context: &Context) {
    if !context.json && !has_links(&context.home).await && undelivered_after_wait(&context.home).await > 0 {
        note!("No other device has this yet. It is delivered when one is online while this pool is open here.");
    }
}

/// Asks before closing a pool with undelivered messages, and returns their number. A script is only told.
pub(super) async fn confirm_leaving(context: &Context, yes: bool) -> Result<usize, ApiError> {
    if !yes {
        finish_uploads(context).await;
    }
    let count = undelivered_after_wait(&context.home).await;
    if warn_of_what_the_mailbox_lacks(&context.home).await && count == 0 {
        confirm(context, "Close the pool anyway?", yes || context.json || !is_typed())?;
    }
    if count > 0 && !context.json {
        match !yes && std::io::stdin().is_terminal() {
            true => confirm(context, &format!("{}. Close the pool anyway?", leaving_text(count)), false)?,
            false => note!("Warning: {}", leaving_text(count)),
        }
    }
    Ok(count)
}

/// Warns of undelivered messages when the pool closes without a chance to ask.
pub(super) async fn warn_of_leaving(context: &Context) {
    match undelivered_after_wait(&context.home).await {
        0 => {}
        count => note!("Warning: {}", leaving_text(count)),
    }
    warn_of_what_the_mailbox_lacks(&context.home).await;
}

/// Keeps the pool open after the user has left the chat, until its messages are delivered or a signal arrives.
pub(super) async fn wait_for_delivery(context: &Context, signals: &mut Signals) {
    tokio::select! {
        () = finish_uploads(context) => {}
        () = signals.next() => {}
    }
    warn_of_what_the_mailbox_lacks(&context.home).await;
    let count = undelivered_after_wait(&context.home).await;
    if count == 0 {
        return;
    }
    note!("{}. The pool stays open until another device is online; Ctrl-C closes it now.", undelivered_text(count));
    let delivered = async {
        while undelivered(&context.home).await > 0 {
            sleep(RECEIPT_WAIT).await;
        }
    };
    tokio::select! {
        () = delivered => {}
        () = signals.next() => {}
    }
}

fn leaving_text(count: usize) -> String {
    format!("{} {ALSO_COUNTED}, and cannot be delivered until you open this pool again", undelivered_text(count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receipts_mention_the_mailbox_once_a_message_has_left() {
        let explain = |state: &str, in_mailbox: bool| {
            let mark = serde_json::json!({
                "state": state, "in_mailbox": in_mailbox, "delivered": 0, "read": 0, "delivered_to": [], "read_by": [],
            });
            explain_unconfirmed(&serde_json::from_value(mark).unwrap())
        };
        assert_eq!(explain("local", false), None);
        assert!(explain("sent", true).unwrap().starts_with("It is in the pool's mailbox"));
        assert!(explain("sent", false).unwrap().contains("fetched it from the mailbox"));
    }
}
