//! The console's requests about how users reach this node, and who may sign up.

use std::collections::BTreeMap;

use rockpool_metadata::ice::is_relay;
use rockpool_proto::operations::v1::PolicyChange;
use serde_json::{Value, json};
use tonic::Status;

use crate::hosting::{HostingService, qr_modules};

const INVITE_SECONDS: u64 = 7 * 86_400;

pub(super) async fn describe(hosting: &HostingService) -> Value {
    let overview = hosting.describe().await;
    let certificate = overview
        .certificate
        .map(|it| json!({ "source": it.source, "expires_at_s": it.expires_at_s, "problem": it.problem }));
    json!({
        "address": overview.device_address,
        "web_url": hosting.reach.web_url,
        "stun": overview.ice_servers.iter().any(|url| !is_relay(url)),
        "turn": overview.ice_servers.iter().any(|url| is_relay(url)),
        "relays": overview.relays,
        "is_relay_used_up": overview.is_relay_used_up,
        "certificate": certificate,
        "sign_ups": overview.sign_ups,
        "is_public": overview.is_public,
    })
}

/// Sets entries by name, with `None` for the default, and returns the whole policy.
pub(super) async fn change_policy(
    hosting: &HostingService,
    changes: BTreeMap<String, Option<String>>,
) -> Result<Value, Status> {
    let changes = Vec::from_iter(changes.into_iter().map(|(name, value)| PolicyChange { name, value }));
    let values = hosting.apply_policy(&changes).await?.into_iter();
    Ok(values
        .map(|it| json!({ "name": it.name, "value": it.value, "is_default": it.is_default, "meaning": it.meaning }))
        .collect())
}

pub(super) async fn create_invite(hosting: &HostingService) -> Result<Value, Status> {
    let invite = hosting.create_invite(1, INVITE_SECONDS).await?;
    Ok(json!({ "link": invite.link, "expires_at_us": invite.expires_at_us, "qr": qr_modules(&invite.link) }))
}
