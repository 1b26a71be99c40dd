//! `whisper`, `reply`, `edit` and `react`.

use std::path::PathBuf;

use clap::Subcommand;

use super::local::Local;
use super::progress::Progress;
use super::talk::{absolute, message_text, unexpected};
use super::{Context, paths, print};
use crate::api::{ApiError, Reply, Request};

#[derive(Subcommand, Debug)]
pub(super) enum ConversationCommand {
    /// Say something, or offer files, to one person or one device; nobody else can read it
    #[command(after_help = WHISPER_HELP)]
    Whisper {
        /// A login name, or NAME/DEVICE for one device
        who: String,
        /// The message; "-" reads it from standard input
        #[arg(required_unless_present = "file", conflicts_with = "file", trailing_var_arg = true)]
        text: Vec<String>,
        /// Offer these files and folders instead
        #[arg(long, short, num_args = 1.., value_name = "PATH", value_parser = paths::parser())]
        file: Vec<PathBuf>,
    },
    /// Answer a message; the answer to a whisper is whispered
    #[command(after_help = "Example:\n  rockpool reply 3f9:12 good idea, @bob should come too")]
    Reply {
        /// The id that stands behind the message's time
        message: String,
        /// The answer; "-" reads it from standard input
        #[arg(required = true, trailing_var_arg = true)]
        text: Vec<String>,
    },
    /// Change the words of one of your messages
    #[command(after_help = EDIT_HELP)]
    Edit {
        /// The id that stands behind the message's time
        message: String,
        /// The new words; "-" reads them from standard input
        #[arg(required = true, trailing_var_arg = true)]
        text: Vec<String>,
    },
    /// Put an emoji or a short word on a message
    #[command(after_help = "Examples:\n  rockpool react 3f9:12 👍\n  rockpool react 3f9:12 👍 --remove")]
    React {
        /// The id that stands behind the message's time
        message: String,
        /// An emoji or a short word
        #[arg(allow_negative_numbers = true)]
        sign: String,
        /// Take yours off again
        #[arg(long)]
        remove: bool,
    },
}

const WHISPER_HELP: &str = "\
Examples:
  rockpool whisper bob see you at six       all of bob's devices in this pool, and yours
  rockpool whisper bob/phone - < note.txt   one of them; other users of this host can see arguments, but not this
  rockpool whisper bob --file ./photos      bob fetches them from this device with: rockpool get

Others carry it for whoever is away. They see that you whispered and when, not what or to whom.";

const EDIT_HELP: &str = "\
Example:
  rockpool edit 3f9:12 see you at seven

It is shown as edited. The earlier words stay on everybody's disk; retract erases all versions.";

impl ConversationCommand {
    pub(super) fn request(self) -> Result<Request, ApiError> {
        Ok(match self {
            Self::Whisper { who, text, file } if file.is_empty() => {
                Request::Whisper { to: who, text: message_text(&text)? }
            }
            Self::Whisper { who, file, .. } => {
                let paths = file.iter().map(|path| absolute(path)).collect::<Result<_, _>>()?;
                Request::WhisperFiles { to: who, paths }
            }
            Self::Reply { message, text } => Request::Reply { message, text: message_text(&text)? },
            Self::Edit { message, text } => Request::Edit { message, text: message_text(&text)? },
            Self::React { message, sign, remove } => Request::React { message, sign, remove },
        })
    }
}

pub(super) async fn run(context: &Context, command: ConversationCommand) -> Result<(), ApiError> {
    let request = command.request()?;
    let mut bar = Progress::new(context.json);
    let reply = Local::connect(&context.home).await?.ask(request, |event| bar.show(&event)).await;
    bar.clear();
    match reply? {
        Reply::Message(message) => context.print(&message, |message| say!("{}", print::message(message))),
        Reply::Offered(offer) => context.print(&offer, |offer| say!("{}", print::offer(offer))),
        other => return Err(unexpected(&other)),
    }
    Ok(())
}
