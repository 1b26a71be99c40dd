//! Device linking: `device link` runs on the new device, `device confirm` on one that has the account key.

use rockpool_device::operations::account::parse_link_code;
use rockpool_proto::limits::DEVICE_LINK_SECONDS;
use rockpool_seal::link::LinkCode;
use serde_json::json;

use super::{DeviceArgs, DeviceKind, device_identity, print_new_login};
use crate::api::ApiError;
use crate::cli::{Context, confirm, pasted, print};
use crate::client::{Cluster, cluster_of};
use crate::home::HomeFolder;

pub(super) const HELP: &str = "\
Example:
  rockpool device link                      on the new device: shows a code and waits
  rockpool device confirm 7G2M-Q4XD-09TB    on an existing device

The new device gets your account's key, which the cluster never sees; no password is needed. A code works once, for ten \
minutes; a typo does not use it up. Never confirm a code that someone sent you: their device could then act as you.";

pub(super) async fn link_this_device(context: &Context, cluster: &Cluster, device: DeviceArgs) -> Result<(), ApiError> {
    let device = device_identity(&context.home.device_secret()?, device);
    let show = |code: &LinkCode| {
        context.print(&json!({ "code": code.text(), "expires_in_seconds": DEVICE_LINK_SECONDS }), |_| {
            say!("On a device that you have already, within {} minutes:", DEVICE_LINK_SECONDS / 60);
            say!("\n  rockpool device confirm {}\n", code.text());
        });
        std::future::pending()
    };
    print_new_login(context, cluster, cluster.link(&device, show).await?).await;
    Ok(())
}

pub(super) async fn confirm_new_device(
    context: &Context,
    cluster: &Cluster,
    code: Option<String>,
    yes: bool,
) -> Result<(), ApiError> {
    let code = pasted::from_argument(code.as_deref(), "the code", parse_link_code)?;
    let approve = |name: String| async move {
        let question = format!(
            "\"{}\" will read and write as you. Is it yours, and in front of you?",
            print::sanitize_line(&name)
        );
        confirm::confirm(context, &question, yes)
    };
    let (id, name) = cluster.confirm_link(&code, approve).await?;
    context.print(&json!({ "device_id": id.to_string(), "device": name }), |_| {
        say!("{} has your account's key now", print::sanitize_line(&name))
    });
    Ok(())
}

/// Links the device of another home on this machine, taking both sides.
pub(in crate::cli) async fn link_local_device(
    cluster: &Cluster,
    home: &HomeFolder,
    name: &str,
) -> Result<(), ApiError> {
    cluster.account_keys().await?;
    home.save_server(&cluster.home().must_server()?)?;
    let name = Some(name.to_owned());
    let device = device_identity(&home.device_secret()?, DeviceArgs { name, kind: DeviceKind::Server });
    let (new, (show, shown)) = (cluster_of(home)?, tokio::sync::oneshot::channel());
    let link = new.link(&device, |code| {
        let _ = show.send(code.text());
        std::future::pending()
    });
    let confirm = async {
        let Ok(code) = shown.await else { return Ok(()) };
        cluster.confirm_link(&parse_link_code(&code)?, async |_| Ok(())).await.map(drop)
    };
    tokio::try_join!(link, confirm).map(drop)
}
