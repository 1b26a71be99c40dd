//! The `whisper`, `reply`, `edit` and `react` commands.

use std::path::PathBuf;

use clap::Subcommand;

use super::daemon_commands::{absolute_path, message_text, unexpected_reply_error};
use super::local_client::LocalClient;
use super::progress::Progress;
use super::{Context, delivery, paths, print};
use crate::api::{ApiError, CaptionedOffer, ErrorCode, Preview, Reply, Request};

#[derive(Subcommand, Debug)]
pub(super) enum ConversationCommand {
    /// Send a private message or files to one person or device
    ///
    /// It can be read by the person's devices, online or not, and by your own, also by those that are added later.
    /// Replies, edits and reactions to a whisper are private too.
    #[command(after_help = WHISPER_HELP)]
    Whisper {
        /// A login name, or NAME/DEVICE for one device
        who: String,
        /// The message; "-" reads it from standard input
        #[arg(required_unless_present = "file", conflicts_with = "file")]
        text: Vec<String>,
        /// Offer these files and folders instead; "-" offers a copy of standard input
        #[arg(long, short, num_args = 1.., value_name = "PATH", value_parser = paths::value_parser())]
        file: Vec<PathBuf>,
        /// Text to show with the files
        #[arg(long, value_name = "TEXT", requires = "file", conflicts_with = "text")]
        caption: Option<String>,
        /// End your earlier offer of the same paths to the same readers, even if it waits in the mailbox
        #[arg(long, requires = "file", conflicts_with = "text")]
        replace: bool,
        /// The file name for standard input [default: stdin]
        #[arg(long, requires = "file", conflicts_with = "text")]
        name: Option<String>,
    },
    /// Reply to a message; a reply to a whisper is whispered
    #[command(after_help = "Example:\n  rockpool reply 3f9:12 good idea, @bob should come too")]
    Reply {
        /// The message's id, shown after its time (such as 3f9:12)
        message: String,
        /// The reply; "-" reads it from standard input
        #[arg(required = true)]
        text: Vec<String>,
    },
    /// Edit one of your messages
    #[command(after_help = EDIT_HELP)]
    Edit {
        /// The message's id, shown after its time (such as 3f9:12)
        message: String,
        /// The new text; "-" reads it from standard input
        #[arg(required = true)]
        text: Vec<String>,
    },
    /// React to a message with an emoji or a short word
    #[command(after_help = "Examples:\n  rockpool react 3f9:12 👍\n  rockpool react 3f9:12 👍 --remove")]
    React {
        /// The message's id, shown after its time (such as 3f9:12)
        message: String,
        /// An emoji or a short word
        #[arg(allow_negative_numbers = true)]
        sign: String,
        /// Remove your reaction
        #[arg(long)]
        remove: bool,
    },
}

const WHISPER_HELP: &str = "\
Examples:
  rockpool whisper bob see you at six       all of bob's devices in this pool, and yours
  rockpool whisper bob/phone - < note.txt   one device; keeps the text out of the process list
  rockpool whisper bob --file ./photos      bob fetches them from this device with: rockpool get

Other members store and forward it, encrypted. They see that you whispered and when, but not what or to whom.";

const EDIT_HELP: &str = "\
Example:
  rockpool edit 3f9:12 see you at seven

The message is marked as edited, and its mentions do not change. It can be edited 32 times. Earlier versions stay on every \
device until the message is retracted or expires. An announcement keeps its first text: retract it and announce again.";

impl ConversationCommand {
    pub(super) fn into_request(self) -> Result<Request, ApiError> {
        Ok(match self {
            Self::Whisper { name: Some(_), .. } => {
                return Err(ApiError::new(ErrorCode::Invalid, "--name is for standard input: --file - --name NAME"));
            }
            Self::Whisper { who, text, file, .. } if file.is_empty() => {
                Request::Whisper { to: who, text: message_text(&text)? }
            }
            Self::Whisper { who, file, caption, replace, .. } => {
                let paths = file.iter().map(|path| absolute_path(path)).collect::<Result<_, _>>()?;
                match caption.or(replace.then(String::new)).map(|caption| Preview { caption, ..Preview::default() }) {
                    Some(preview) => {
                        let mut offer = CaptionedOffer::new(paths, Some(who), preview);
                        offer.replace = replace;
                        Request::SendCaptioned(offer)
                    }
                    None => Request::WhisperFiles { to: who, paths },
                }
            }
            Self::Reply { message, text } => Request::Reply { message, text: message_text(&text)? },
            Self::Edit { message, text } => Request::Edit { message, text: message_text(&text)? },
            Self::React { message, sign, remove } => Request::React { message, sign, remove },
        })
    }
}

pub(super) async fn run(context: &Context, mut command: ConversationCommand) -> Result<(), ApiError> {
    if matches!(command, ConversationCommand::Whisper { replace: true, .. }) {
        super::send::check_can_replace(context)?;
    }
    let mut spool = None;
    if let ConversationCommand::Whisper { file, name, .. } = &mut command
        && *file == [PathBuf::from("-")]
    {
        let copy = super::pipes::spool_stdin(
            context,
            &mut LocalClient::connect(&context.home).await?,
            name.take().unwrap_or("stdin".into()),
        )
        .await?;
        (spool, *file) = (Some(copy.0), copy.1);
    }
    let request = command.into_request()?;
    let is_reaction = matches!(request, Request::React { .. });
    let mut bar = Progress::new(context.json);
    let reply =
        LocalClient::connect(&context.home).await?.request_and_wait(request, |event| bar.show_event(&event)).await;
    bar.clear();
    match reply? {
        Reply::Message(message) => {
            context.print(&message, print::print_own_message);
            if !is_reaction {
                delivery::note_if_alone(context).await;
            }
        }
        Reply::Offered(offer) => {
            spool.into_iter().for_each(crate::files::Spool::keep);
            context.print(&offer, |offer| say!("{}", print::format_offer(offer)));
        }
        other => return Err(unexpected_reply_error(&other)),
    }
    Ok(())
}
