//! What users need to reach this node and each other.

use rockpool_cluster::cluster::MemberTable;
use rockpool_cluster::identity::Fingerprint;
use rockpool_metadata::ice::is_relay;
use serde_json::{Value, json};

pub struct UserAccess {
    pub web_url: Option<String>,
    /// The URLs of the STUN and TURN servers that this node announces to devices.
    pub ice_servers: Vec<String>,
}

impl UserAccess {
    /// The address is built on each call, because a CA rotation changes its fingerprint.
    pub(super) fn to_json(&self, members: &MemberTable) -> Value {
        let fingerprint = Fingerprint::of(&members.tls().authority);
        json!({
            "address": format!("rockpool://{}/#{fingerprint}", members.own().grpc),
            "web_url": self.web_url,
            "stun": self.ice_servers.iter().any(|url| !is_relay(url)),
            "turn": self.ice_servers.iter().any(|url| is_relay(url)),
        })
    }
}
