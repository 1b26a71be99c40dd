//! The `profile` and `account export` commands: the display name, and all account data that the cluster holds.

use clap::Args;
use rockpool_device::operations::export;

use super::{Context, account, print};
use crate::api::ApiError;
use crate::client::cluster_of;

#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  rockpool profile\n  rockpool profile --name \"Ann Lee\"")]
pub(super) struct ProfileArgs {
    /// Your new display name, in all your pools
    #[arg(long, alias = "display")]
    name: Option<String>,
}

pub(super) async fn run(context: &Context, args: ProfileArgs) -> Result<(), ApiError> {
    let cluster = cluster_of(&context.home)?;
    let account = match args.name {
        Some(name) => cluster.rename_account(&name).await?,
        None => cluster.profile().await?,
    };
    context.print(&export::account_json(&account), |_| {
        say!("{}", print::format_person_name(&account.display_name, &account.login_name));
        account::guests::print_guest_expiry(&account);
    });
    Ok(())
}

/// Exports the account's data. Prints JSON even without `--json`, since the output is meant for a file.
pub(super) async fn export_account_data(context: &Context) -> Result<(), ApiError> {
    let data = export::account_data(&cluster_of(&context.home)?).await?;
    say!("{}", print::to_escaped_json(&data));
    Ok(())
}
