//! Commands for messages stored in the cluster on request: `save`, `saved`, `announce`, `announcements` and `notices`.

use clap::Subcommand;
use serde_json::json;

use super::daemon_commands::{message_text, unexpected_reply_error};
use super::local_client::LocalClient;
use super::{Context, print, saved};
use crate::api::{ApiError, Event, KeptRequest, KeptView, Reply, Request};

#[derive(Subcommand, Debug)]
pub(super) enum StoredCommand {
    /// Save a message in the cluster, encrypted so that only your devices can read it
    #[command(
        after_help = "Example:\n  rockpool save 3f9:12\n\nThe copy has the message's current text, and outlives the pool and its retention period. It is removed when you delete it or the message is retracted. You can save 1,000 messages, 4 MiB in all."
    )]
    Save {
        /// The message's id, as history shows it
        message: String,
    },
    /// List your saved messages from all pools; no pool has to be open
    #[command(after_help = "Examples:\n  rockpool saved\n  rockpool saved --delete 3f9:12")]
    Saved {
        /// Delete your copy of this message
        #[arg(long, value_name = "ID")]
        delete: Option<String>,
    },
    /// Send a pinned message that offline members see when they return
    #[command(
        after_help = "Examples:\n  rockpool announce We meet on Friday\n  rockpool announce --propose We meet on Friday   if your role may not announce\n\nThe cluster stores a copy that only members can read. The newest 64 stay pinned; `rockpool retract` removes one."
    )]
    Announce {
        /// Send it now, and let the members vote on pinning it
        #[arg(long)]
        propose: bool,
        /// The message; "-" reads it from standard input
        #[arg(required = true, num_args = 1..)]
        text: Vec<String>,
    },
    /// List the open pool's announcements
    Announcements,
    /// List recent messages that mention you in the open pool
    ///
    /// Mentions from while you were offline are delivered if you return within 30 days, without the text unless the sender
    /// used `say --leave-copy`.
    #[command(
        after_help = "Examples:\n  rockpool notices\n  rockpool notices --mute\n\nYour other devices learn of --mute and --unmute when they next connect."
    )]
    Notices {
        /// Turn off your account's notices for this pool
        #[arg(long)]
        mute: bool,
        /// Turn them back on
        #[arg(long, conflicts_with = "mute")]
        unmute: bool,
    },
}

pub(super) async fn run(context: &Context, command: StoredCommand) -> Result<(), ApiError> {
    let request = match command {
        StoredCommand::Saved { delete: None } => return saved::list(context).await,
        StoredCommand::Saved { delete: Some(id) } => return saved::delete(context, &id).await,
        StoredCommand::Save { message } => KeptRequest::Save { message },
        StoredCommand::Announce { propose, text } => KeptRequest::Announce { text: message_text(&text)?, propose },
        StoredCommand::Announcements => KeptRequest::Announcements,
        StoredCommand::Notices { mute: false, unmute: false } => KeptRequest::Notices,
        StoredCommand::Notices { mute, .. } => KeptRequest::Mute { muted: mute },
    };
    let mut listed = Vec::new();
    let mut local = LocalClient::connect(&context.home).await?;
    match (local.request_and_wait(Request::Kept(request.clone()), |event| listed.push(event)).await?, request) {
        (Reply::Kept(KeptView::Listed { .. }), KeptRequest::Announcements) => {
            context.print(&listed, |_| print_events_or_placeholder(&listed, "Nothing is pinned"));
        }
        (Reply::Kept(view @ KeptView::Listed { muted }), _) => {
            context.print(&json!({ "notices": listed, "muted": muted }), |_| {
                print_events_or_placeholder(&listed, "No mentions");
                say!("{}", print::format_stored_reply(&view));
            });
        }
        (Reply::Done, KeptRequest::Mute { muted }) => {
            context.print(&KeptView::Listed { muted }, |view| say!("{}", print::format_stored_reply(view)));
        }
        (Reply::Kept(view), _) => context.print(&view, |view| say!("{}", print::format_stored_reply(view))),
        (other, _) => return Err(unexpected_reply_error(&other)),
    }
    Ok(())
}

fn print_events_or_placeholder(listed: &[Event], none: &str) {
    listed.iter().filter_map(print::format_event).for_each(|line| say!("{line}"));
    if listed.is_empty() {
        say!("{none}");
    }
}
