//! The `block`, `mute` and `moderation` commands.

use clap::{Args, Subcommand, ValueEnum};

use super::daemon_commands::unexpected_reply_error;
use super::local_client::LocalClient;
use super::{Context, print};
use crate::api::{ApiError, ModerationRequest, ModerationView, Reply, Request};

#[derive(Subcommand, Debug)]
pub(super) enum ModerationCommand {
    /// Hide a person's messages, whispers, files and reactions on all your devices
    ///
    /// It applies to all your pools, and the person is not told. They still see what you write to a pool. Without a name,
    /// it lists who is blocked.
    #[command(after_help = "Examples:\n  rockpool block bob\n  rockpool block bob --undo")]
    Block(PersonArgs),
    /// Get no notifications for a person's messages on any of your devices
    ///
    /// It applies to all your pools. Without a name, it lists who is muted.
    #[command(after_help = "Examples:\n  rockpool mute bob\n  rockpool mute bob --undo")]
    Mute(PersonArgs),
    /// Show or set whether owners and admins can delete messages without a vote
    ///
    /// While it is on, `rockpool retract` deletes messages and offers of members with a lower role. Only an owner can set it.
    #[command(after_help = "Example:\n  rockpool moderation on")]
    Moderation {
        /// The new setting of the open pool
        state: Option<Switch>,
    },
}

#[derive(Args, Debug)]
pub(super) struct PersonArgs {
    /// A login name
    person: Option<String>,
    /// Take the person off the list
    #[arg(long, requires = "person")]
    undo: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Switch {
    On,
    Off,
}

pub(super) async fn run(context: &Context, command: ModerationCommand) -> Result<(), ApiError> {
    let (change, format): (_, fn(&ModerationView) -> String) = match command {
        ModerationCommand::Block(PersonArgs { person, undo }) => {
            (person.map(|person| ModerationRequest::Block { person, on: !undo }), |it| {
                format_people("blocked", &it.blocked)
            })
        }
        ModerationCommand::Mute(PersonArgs { person, undo }) => {
            (person.map(|person| ModerationRequest::Mute { person, on: !undo }), |it| format_people("muted", &it.muted))
        }
        ModerationCommand::Moderation { state } => {
            (state.map(|state| ModerationRequest::AdminsDelete { on: state == Switch::On }), format_switch)
        }
    };
    let request = Request::Moderation(change.unwrap_or(ModerationRequest::Show));
    match LocalClient::connect(&context.home).await?.request_and_wait(request, drop).await? {
        Reply::Moderation(view) => context.print(&view, |view| say!("{}", format(view))),
        other => return Err(unexpected_reply_error(&other)),
    }
    Ok(())
}

fn format_people(state: &str, people: &[String]) -> String {
    match people {
        [] => format!("Nobody is {state}"),
        _ => format!("You have {state}: {}", print::sanitize_line(&people.join(", "))),
    }
}

fn format_switch(view: &ModerationView) -> String {
    match view.admins_delete {
        true => "Moderation is on: owners and admins can delete messages of lower roles".into(),
        false => "Moderation is off: deleting somebody else's message takes a vote".into(),
    }
}
