//! An account's data as JSON, without secrets.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rockpool_proto::meta::v1::{Account, AccountKind, Device};
use serde_json::{Value, json};

use super::account::device_type;
use super::{pictures, pools};
use crate::api::ApiError;
use crate::client::Cluster;

/// Returns the account's profile, picture, devices, pools and logins, and this device's contacts.
pub async fn account_data(cluster: &Cluster) -> Result<Value, ApiError> {
    let own = cluster.home().must_session()?.device_id;
    let mut value = account_json(&cluster.profile().await?);
    let picture = pictures::get(cluster, None, None).await?;
    let (devices, logins) = (cluster.devices().await?, cluster.logins().await?);
    let pools = pools::with_current_names(cluster, &cluster.pools().await?).await;
    value["picture_jpeg_base64"] = json!(picture.map(|jpeg| STANDARD.encode(jpeg)));
    value["devices"] = devices.iter().map(|device| device_json(device, &own)).collect();
    value["pools"] = json!(pools);
    value["logins"] = logins
        .iter()
        .map(|it| json!({ "device_id": hex::encode(&it.device_id), "at_us": it.at_us, "network": it.network }))
        .collect();
    value["contacts"] = json!(cluster.home().contacts()?);
    Ok(value)
}

pub fn account_json(account: &Account) -> Value {
    json!({
        "account_id": hex::encode(&account.account_id),
        "login_name": account.login_name,
        "display_name": account.display_name,
        "guest": account.kind() == AccountKind::Guest,
        "expires_at_us": account.expires_at_us,
    })
}

/// `own` is this device's id, in hex.
pub fn device_json(device: &Device, own: &str) -> Value {
    let id = hex::encode(&device.device_id);
    json!({
        "this_device": id == own,
        "device_id": id,
        "device": device.name,
        "type": device_type(device),
        "created_at_us": device.created_at_us,
        "last_seen_us": device.last_seen_us,
        "revoked": device.revoked_at_us != 0,
    })
}
