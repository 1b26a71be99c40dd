//! The `uploads` command, and the question before an action that would cut off a device that is fetching.

use std::io::IsTerminal;
use std::time::Duration;

use rockpool_device::api::queries::{Answer, Query};
use tokio::sync::watch;

use super::confirm::confirm;
use super::daemon_commands::unexpected_reply_error;
use super::local_client::LocalClient;
use super::signals::Signals;
use super::{Context, delivery, print};
use crate::api::{ApiError, ReceiverState, ReceiverView, Reply, Request, UploadView};
use crate::home::HomeFolder;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) async fn list(context: &Context) -> Result<(), ApiError> {
    context.print(&fetch(&context.home).await?, |uploads| {
        if uploads.is_empty() {
            note!("This device offers nothing, and has served nobody");
        }
        for UploadView { offer, name, bytes, paused, followed, receivers, .. } in uploads {
            say!("{offer:.12}  {}  {}", print::sanitize_line(name), print::format_bytes(*bytes));
            paused.iter().for_each(|why| say!("  paused: {}", print::sanitize_line(why)));
            if *followed {
                say!("  followed: changes to its files are shared");
            }
            receivers.iter().for_each(|receiver| say!("  {}", describe(receiver)));
            if receivers.is_empty() {
                say!("  no other device is known to have it yet");
            }
        }
    });
    Ok(())
}

async fn fetch(home: &HomeFolder) -> Result<Vec<UploadView>, ApiError> {
    match LocalClient::connect(home).await?.request_and_wait(Request::Uploads, drop).await? {
        Reply::Uploads(uploads) => Ok(uploads),
        other => Err(unexpected_reply_error(&other)),
    }
}

/// Returns the uploads that are paused or being fetched, with only the receivers that are fetching. A daemon that
/// cannot tell, such as an earlier release's, has none.
pub(super) async fn noteworthy(home: &HomeFolder) -> Vec<UploadView> {
    let mut uploads = fetch(home).await.unwrap_or_default();
    uploads.iter_mut().for_each(|upload| upload.receivers.retain(|it| it.state == ReceiverState::Fetching));
    uploads.retain(|upload| upload.paused.is_some() || !upload.receivers.is_empty());
    uploads
}

/// Follows the uploads that are being fetched, for as long as the daemon can tell.
pub(super) fn watch_active(home: HomeFolder, interval: Duration) -> watch::Receiver<Vec<UploadView>> {
    let (sender, active) = watch::channel(Vec::new());
    tokio::spawn(async move {
        let Ok(mut local) = LocalClient::connect(&home).await else { return };
        while !sender.is_closed()
            && let Ok(Answer::ActiveUploads(now)) = local.query(&Query::ActiveUploads).await
        {
            sender.send_if_modified(|shown| std::mem::replace(shown, now).len() + shown.len() > 0);
            tokio::time::sleep(interval).await;
        }
    });
    active
}

pub(super) fn status_lines(upload: &UploadView) -> Vec<String> {
    let name = print::sanitize_line(&upload.name);
    let paused = upload.paused.iter().map(|why| format!("paused    {name}: {}", print::sanitize_line(why)));
    paused.chain(upload.receivers.iter().map(|it| format!("upload    {name}: {}", describe(it)))).collect()
}

fn describe(receiver: &ReceiverView) -> String {
    let (device, sent) = (print::format_device(&receiver.device), print::format_bytes(receiver.sent_bytes));
    match receiver.state {
        ReceiverState::Done if receiver.partial => format!("{device} has the files that it picked, not all"),
        ReceiverState::Fetching if receiver.relay => format!("{device} is relaying it to others, {sent} sent"),
        ReceiverState::Interrupted if receiver.relay => format!("{device} relayed it to others, {sent} sent"),
        ReceiverState::Done => format!("{device} is done"),
        ReceiverState::Fetching => format!("{device} is fetching, {sent} sent"),
        _ => format!("{device} has stopped, {sent} sent"),
    }
}

/// Returns a sentence that says who is fetching the offer with this id prefix, or any offer.
async fn who_is_fetching(home: &HomeFolder, offer: Option<&str>) -> Option<String> {
    let (uploads, prefix) = (noteworthy(home).await, offer.unwrap_or_default().to_ascii_lowercase());
    let meant = uploads.iter().filter(|upload| upload.offer.starts_with(&prefix));
    let mut fetching = meant.flat_map(|upload| upload.receivers.iter().map(move |it| (upload, it)));
    let (upload, receiver) = fetching.next()?;
    let (device, name) = (print::format_device(&receiver.device), print::sanitize_line(&upload.name));
    let verb = if receiver.relay { "relaying" } else { "fetching" };
    Some(match fetching.count() {
        0 => format!("{device} is {verb} {name}"),
        more => format!("{device} is {verb} {name}, with {more} more in progress"),
    })
}

/// Asks before cutting off a device that is fetching. A script is only told, so that it never waits for an answer.
pub(super) async fn confirm_cutting_off(context: &Context, offer: Option<&str>, yes: bool) -> Result<(), ApiError> {
    if yes || context.json {
        return Ok(());
    }
    match who_is_fetching(&context.home, offer).await {
        Some(who) if std::io::stdin().is_terminal() => {
            return confirm(context, &format!("{who}. Cut that off?"), false);
        }
        Some(who) => note!("Warning: {who}, and is cut off"),
        None => {}
    }
    Ok(())
}

/// Asks before opening the pool with this id closes another from which somebody is fetching, or which has undelivered
/// messages.
pub(super) async fn confirm_switching_to(context: &Context, pool_id: &str) -> Result<(), ApiError> {
    let Ok(Some(mut local)) = LocalClient::try_connect(&context.home).await else { return Ok(()) };
    match local.request_and_wait(Request::Status, drop).await {
        Ok(Reply::Status(status)) if status.pool_id != pool_id => {
            confirm_cutting_off(context, None, false).await?;
            match context.json {
                true => delivery::warn_of_leaving(context).await,
                false => _ = delivery::confirm_leaving(context, false).await?,
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Keeps the pool open after the user has left the chat, until nobody is fetching and all messages are delivered, or a
/// signal arrives. `during_chat` has listened since the chat began: if it was ended by a signal other than Ctrl-C,
/// nothing is waited for.
pub(super) async fn wait_for_receivers(context: &Context, mut during_chat: Signals) {
    if context.json || !std::io::stdin().is_terminal() || !std::io::stdout().is_terminal() {
        return delivery::warn_of_leaving(context).await;
    }
    while let Some(is_interrupt) = futures::FutureExt::now_or_never(during_chat.next_is_interrupt()) {
        if !is_interrupt {
            return delivery::warn_of_leaving(context).await;
        }
    }
    let Some(who) = who_is_fetching(&context.home, None).await else {
        return delivery::wait_for_delivery(context, &mut during_chat).await;
    };
    note!("{who}. The pool closes when that is done; Ctrl-C cuts it off now.");
    let done = async {
        while who_is_fetching(&context.home, None).await.is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        () = done => {}
        () = during_chat.next() => {}
    }
    delivery::warn_of_leaving(context).await;
}
