//! The `pool settings` command. Owners set these; all except retention are recorded in the ledger.

use clap::{Args, ValueEnum};
use rockpool_device::operations::relay::{self, AllSettings};
use rockpool_device::operations::settings::{AllowedRoles, HistoryAccess, Settings, SettingsChange};
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::History;
use serde_json::json;

use super::confirm::{confirm, is_typed};
use super::durations::RetentionPeriod;
use super::known_pools::{find_pool, id_bytes};
use super::{Context, print};
use crate::api::ApiError;
use crate::client::Cluster;

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  rockpool pool settings reef\n  rockpool pool settings reef --inviters admins --guests yes\n  rockpool pool settings reef --history since-joining --keep 30d\n  rockpool pool settings reef --mailbox on"
)]
pub(super) struct SettingsArgs {
    /// The pool's name, id or unique id prefix
    pool: String,
    /// Who may create invites; existing invites from anyone else are revoked
    #[arg(long, value_enum)]
    inviters: Option<AllowedRoles>,
    /// Who may announce without a vote
    #[arg(long, value_enum)]
    announcers: Option<AllowedRoles>,
    /// Whether invites admit temporary guests without an account
    #[arg(long, value_name = "yes|no", value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
    guests: Option<bool>,
    /// What new members may read; "all" also applies to existing members
    #[arg(long, value_enum)]
    history: Option<HistoryAccess>,
    /// The age at which every device deletes a message: 12h, 30d, or "forever". Messages from before a limit was first set
    /// stay
    #[arg(long, value_name = "AGE")]
    keep: Option<RetentionPeriod>,
    /// Whether the cluster holds messages, encrypted, for devices that are offline; "off" deletes what it holds
    #[arg(long, value_name = "on|off", value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
    mailbox: Option<bool>,
    /// Whether the mailbox also holds the files of offers up to 100 MiB; "on" switches the mailbox on too
    #[arg(long, value_name = "on|off", value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
    mailbox_files: Option<bool>,
    /// Whether links may use relay servers; with "off", devices that have no direct path get no link
    #[arg(long, value_name = "on|off", value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
    relay: Option<bool>,
    /// Do not ask for confirmation when a change deletes messages or files
    #[arg(long, short)]
    yes: bool,
}

/// Describes how much history new members can read.
pub(super) fn describe_history_access(history: History) -> &'static str {
    match history {
        History::SinceJoining => "New members can read only messages sent after they join.",
        History::All | History::Unspecified => "New members can read the whole stored history.",
    }
}

/// Returns an enum value's command-line spelling.
fn cli_value_name(value: impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

pub(super) fn print_settings(AllSettings { basic: settings, relay, mailbox_files }: &AllSettings) {
    say!("invite    {}", cli_value_name(settings.inviters));
    say!("announce  {}", cli_value_name(settings.announcers));
    say!("guests    {}", if settings.guests { "yes" } else { "no" });
    say!("history   {}. {}", cli_value_name(settings.history), describe_history_access(settings.history.into()));
    say!("kept      {}", RetentionPeriod(settings.keep_seconds));
    say!("mailbox   {}", super::mailbox::describe(settings.mailbox));
    say!("files     {}", super::mailbox::describe_files(*mailbox_files));
    match relay {
        true => say!("relay     on. Devices without a direct path may link through a relay server, encrypted."),
        false => say!("relay     off. No link goes through a server."),
    }
}

pub(super) async fn run(context: &Context, cluster: &Cluster, args: SettingsArgs) -> Result<(), ApiError> {
    let SettingsArgs { pool, inviters, announcers, guests, history, keep, mailbox, mailbox_files, relay, yes } = args;
    super::mailbox::check_flags(mailbox, mailbox_files)?;
    let known = find_pool(cluster, &pool).await?;
    let id = PoolId(id_bytes(&known)?);
    if let Some(keep @ RetentionPeriod(Some(seconds))) = keep
        && Settings::of(cluster, id).await?.keep_seconds.is_some_and(|before| seconds < before)
    {
        let name = print::sanitize_line(&known.name);
        confirm(
            context,
            &format!("Keep the messages of {name} only {keep}, and erase older ones on every device?"),
            yes,
        )?;
    }
    // Scripts that were written for earlier releases pass no --yes.
    if mailbox == Some(false) && Settings::of(cluster, id).await?.mailbox {
        note!(
            "Switching the mailbox off deletes the messages that wait in it, and any files. They then arrive only from a device that has them."
        );
        confirm(context, "Switch it off?", yes || context.json || !is_typed())?;
    }
    if mailbox_files == Some(false) && mailbox != Some(false) && AllSettings::of(cluster, id).await?.mailbox_files {
        confirm(
            context,
            "Delete the files that wait in the mailbox? They then arrive only from a device that has them.",
            yes,
        )?;
    }
    SettingsChange { inviters, announcers, guests, history, keep_seconds: keep.map(|keep| keep.0) }
        .make(cluster, id)
        .await?;
    if let Some(on) = mailbox {
        rockpool_device::operations::mailbox::switch(cluster, id, on).await?;
    }
    if let Some(on) = mailbox_files {
        rockpool_device::operations::mailbox::switch_files(cluster, id, on).await?;
    }
    if let Some(allowed) = relay {
        relay::switch(cluster, id, allowed).await?;
    }
    let settings = AllSettings::of(cluster, id).await?;
    context.print(&json!(settings), |_| print_settings(&settings));
    Ok(())
}
