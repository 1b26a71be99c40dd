//! The `lan` command.

use clap::Args;
use serde_json::json;

use super::Context;
use crate::api::ApiError;
use crate::local_client::request_daemon_reload;

#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  rockpool lan\n  rockpool lan off")]
pub(super) struct LanArgs {
    /// Whether to look for devices on the LAN; without it, the setting is shown
    #[arg(value_name = "on|off", value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
    discovery: Option<bool>,
}

pub(super) async fn run(context: &Context, args: LanArgs) -> Result<(), ApiError> {
    if let Some(discovery) = args.discovery {
        context.home.save_lan_discovery(discovery)?;
        request_daemon_reload(&context.home).await;
    }
    let discovery = context.home.lan_discovery()?;
    context.print(&json!({ "discovery": discovery }), |_| match discovery {
        true => say!("on: while the cluster is unreachable, this device looks for the pool's devices on the LAN"),
        false => say!("off: this device does not look for others on the LAN"),
    });
    Ok(())
}
