//! Commands that the open pool's daemon executes, such as `say`, `status` and `close`.

use super::local_client::LocalClient;
use super::{Context, delivery, print, uploads, warnings};
use crate::api::{
    ApiError, ErrorCode, KeptRequest, KeptView, LINE_BYTES_MAX, MessageView, Reply, Request, StatusView, UploadView,
};
use clap::Args;
use rockpool_device::api::queries::{Answer, Query};
use rockpool_device::home::StoredWarning;
use rockpool_proto::limits::MESSAGE_TEXT_CHARS_MAX;
use std::io::{IsTerminal, Read};
use std::path::{Path, PathBuf};

/// Maximum message bytes read from standard input. Far above the message limit, so that the error can state the actual
/// length.
const STDIN_MESSAGE_BYTES_MAX: usize = LINE_BYTES_MAX / 2;
/// The difference from the cluster's clock that `status` mentions.
const CLOCK_LEAD_MS_MIN: u64 = 120_000;

#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  rockpool say hello, everybody\n  git log -3 | rockpool say -")]
pub(super) struct SayArgs {
    /// Store the text in the cluster, encrypted for the pool, for mentioned members who are offline
    #[arg(long)]
    leave_copy: bool,
    /// The message; "-" reads it from standard input
    #[arg(required = true, num_args = 1..)]
    text: Vec<String>,
}

#[derive(Args, Debug)]
pub(super) struct RetractArgs {
    /// The message's id, shown after its time (such as 3f9:12)
    message: String,
    /// Do not ask before retracting files
    #[arg(long, short)]
    yes: bool,
}

#[derive(Args, Debug)]
pub(super) struct CancelArgs {
    /// The offer's id or unique id prefix
    offer: String,
    /// Delete incomplete files, even if the download is not running
    #[arg(long)]
    discard: bool,
}

#[derive(Args, Debug)]
pub(super) struct WithdrawArgs {
    /// The offer's id or unique id prefix
    offer: String,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

#[derive(Args, Debug)]
pub(super) struct CloseArgs {
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(super) yes: bool,
}

pub(super) async fn print_status(context: &Context) -> Result<(), ApiError> {
    #[derive(serde::Serialize)]
    struct StatusWithWarnings {
        #[serde(flatten)]
        status: StatusView,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        warnings: Vec<StoredWarning>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        uploads: Vec<UploadView>,
        undelivered: usize,
        #[serde(skip_serializing_if = "Option::is_none")]
        clock_lead_ms: Option<i64>,
    }
    let mut local = LocalClient::connect(&context.home).await?;
    match local.request_and_wait(Request::Status, drop).await? {
        Reply::Status(status) => {
            let uploads = uploads::noteworthy(&context.home).await;
            let (warnings, undelivered) = (warnings::take(&context.home), delivery::undelivered(&context.home).await);
            let clock_lead_ms = match local.query(&Query::ClockLeadMs).await {
                Ok(Answer::ClockLeadMs(ms)) => ms.filter(|ms| ms.unsigned_abs() >= CLOCK_LEAD_MS_MIN),
                _ => None,
            };
            context.print(&StatusWithWarnings { status, warnings, uploads, undelivered, clock_lead_ms }, |it| {
                print::print_pool_status(&it.status);
                if let Some(ms) = clock_lead_ms {
                    let span = rockpool_device::pool::approximate_duration(ms.unsigned_abs());
                    say!(
                        "clock     {span} {} the cluster's: set the one that is wrong",
                        if ms > 0 { "ahead of" } else { "behind" }
                    );
                }
                if undelivered > 0 {
                    say!("unsent    {}", delivery::undelivered_text(undelivered));
                }
                it.uploads.iter().flat_map(uploads::status_lines).for_each(|line| say!("{line}"));
                it.warnings.iter().for_each(|warning| say!("{}", warnings::format(warning)));
            })
        }
        other => return Err(unexpected_reply_error(&other)),
    }
    Ok(())
}

pub(super) async fn send_message(context: &Context, args: SayArgs) -> Result<(), ApiError> {
    let text = message_text(&args.text)?;
    match LocalClient::connect(&context.home).await?.request_and_wait(Request::Say { text }, drop).await? {
        Reply::Message(message) if args.leave_copy => store_copy_in_cluster(context, &message).await?,
        Reply::Message(message) => context.print(&message, print::print_own_message),
        other => return Err(unexpected_reply_error(&other)),
    }
    if !args.leave_copy {
        delivery::note_if_alone(context).await;
    }
    Ok(())
}

async fn store_copy_in_cluster(context: &Context, message: &MessageView) -> Result<(), ApiError> {
    #[derive(serde::Serialize)]
    struct MessageWithCopy<'a> {
        #[serde(flatten)]
        message: &'a MessageView,
        #[serde(flatten)]
        left: &'a KeptView,
    }
    let request = Request::Kept(KeptRequest::Enclose { message: message.id.clone() });
    let reply = LocalClient::connect(&context.home).await?.request_and_wait(request, drop).await;
    match &reply.map_err(|error| {
        ApiError::new(error.code, format!("the message was sent, but storing a copy failed: {error}"))
    })? {
        Reply::Kept(left) => context.print(&MessageWithCopy { message, left }, |_| {
            print::print_own_message(message);
            say!("{}", print::format_stored_reply(left));
        }),
        other => return Err(unexpected_reply_error(other)),
    }
    Ok(())
}

/// Joins the arguments into the message text, or reads standard input for "-".
pub(super) fn message_text(words: &[String]) -> Result<String, ApiError> {
    match words {
        [dash] if dash == "-" && std::io::stdin().is_terminal() => {
            Err(ApiError::new(ErrorCode::Invalid, "\"-\" reads a file or a pipe. Here, type the message instead"))
        }
        [dash] if dash == "-" => read_message(std::io::stdin()),
        words => Ok(words.join(" ")),
    }
}

/// Reads message text. Input far over the limit is rejected without being read to the end.
fn read_message(from: impl Read) -> Result<String, ApiError> {
    let invalid = |text: String| ApiError::new(ErrorCode::Invalid, text);
    let mut bytes = Vec::new();
    from.take(STDIN_MESSAGE_BYTES_MAX as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| invalid(format!("cannot read the message: {error}")))?;
    if bytes.len() > STDIN_MESSAGE_BYTES_MAX {
        return Err(invalid(format!("a message has 1 to {MESSAGE_TEXT_CHARS_MAX} characters; this is far more")));
    }
    let text = "the message is not valid UTF-8 or UTF-16; files are offered with: rockpool send";
    rockpool_text::decode(&bytes).map(|text| text.to_string()).ok_or_else(|| invalid(text.into()))
}

pub(super) async fn retract_message(context: &Context, args: RetractArgs) -> Result<(), ApiError> {
    super::withdrawal::confirm_retraction(context, &args.message, args.yes).await?;
    request_and_print_done(context, Request::Retract { message: args.message }, "Retracted").await?;
    if !context.json {
        delivery::warn_of_unmailed_retractions(&context.home).await;
    }
    delivery::note_if_alone(context).await;
    Ok(())
}

pub(super) async fn withdraw_offer(context: &Context, args: WithdrawArgs) -> Result<(), ApiError> {
    super::withdrawal::confirm_withdrawal(context, &args.offer, args.yes).await?;
    request_and_print_done(context, Request::Withdraw { offer: args.offer }, "Withdrawn").await?;
    delivery::note_if_alone(context).await;
    if !context.json {
        delivery::warn_of_unmailed_retractions(&context.home).await;
        note!("A device that has the files, such as a mirror, serves them until the withdrawal reaches it.");
    }
    Ok(())
}

pub(super) async fn cancel_download(context: &Context, args: CancelArgs) -> Result<(), ApiError> {
    let text = match args.discard {
        true => "Stopped; incomplete files were deleted",
        false => "Stopped; what has arrived is kept",
    };
    request_and_print_done(context, Request::Cancel { offer: args.offer, discard: args.discard }, text).await
}

pub(super) async fn close_pool(context: &Context, args: CloseArgs) -> Result<(), ApiError> {
    uploads::confirm_cutting_off(context, None, args.yes).await?;
    let undelivered = delivery::confirm_leaving(context, args.yes).await?;
    match LocalClient::connect(&context.home).await?.request_and_wait(Request::Close, drop).await? {
        // Wait for the lock's release, so that an immediately following `open` succeeds.
        Reply::Done => super::open::wait_until_closed(&context.home).await,
        other => return Err(unexpected_reply_error(&other)),
    }
    let mut done = serde_json::json!({ "done": true });
    if undelivered > 0 {
        done["undelivered"] = undelivered.into();
    }
    context.print(&done, |_| say!("Closed"));
    Ok(())
}

async fn request_and_print_done(context: &Context, request: Request, text: &str) -> Result<(), ApiError> {
    match LocalClient::connect(&context.home).await?.request_and_wait(request, drop).await? {
        Reply::Done => context.print(&serde_json::json!({ "done": true }), |_| say!("{text}")),
        other => return Err(unexpected_reply_error(&other)),
    }
    Ok(())
}

pub(super) fn absolute_path(path: &Path) -> Result<PathBuf, ApiError> {
    let refused = |why: &str| ApiError::new(ErrorCode::Invalid, format!("{}: {why}", path.to_string_lossy()));
    let absolute = std::path::absolute(path).map_err(|error| refused(&error.to_string()))?;
    // Paths travel as JSON strings in requests and offers.
    if absolute.to_str().is_none() {
        return Err(refused("a path whose names are not UTF-8 cannot be used; rename it, or use another path"));
    }
    Ok(absolute)
}

pub(super) fn unexpected_reply_error(reply: &Reply) -> ApiError {
    tracing::debug!(?reply, "unexpected reply type");
    ApiError::new(ErrorCode::Internal, "the open pool's process sent an unexpected reply. Is it a different version?")
}
