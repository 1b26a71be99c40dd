//! The STUN and TURN servers that devices use for NAT traversal, and time-limited TURN credentials.
//!
//! The nodes and the TURN servers share a secret. A device's user name contains its expiry time, and its password is an
//! HMAC of that name under the secret, which the TURN server recomputes. So nothing is stored, and a leaked credential
//! soon expires. This is the TURN REST API scheme (coturn: `use-auth-secret`).

use std::fmt;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::hmac::{HMAC_SHA1_FOR_LEGACY_USE_ONLY, Key, sign};
use rockpool_proto::DeviceId;
use rockpool_proto::limits::ICE_SERVER_TEXT_BYTES_MAX;
use zeroize::Zeroizing;

#[doc(hidden)]
pub use crate::aliases::ice::*;

/// Lifetime of a TURN credential. Existing relay allocations outlive it.
pub const CREDENTIAL_TTL: Duration = Duration::from_secs(24 * 60 * 60);
/// Key derivation context for a device's TURN user name, which is derived from the secret and the device's id.
const TURN_USER_KDF_CONTEXT: &str = "rockpool 2026 turn user v1";

/// The secret that the nodes share with the TURN servers.
#[derive(Clone)]
pub struct TurnSecret(Zeroizing<String>);

impl TurnSecret {
    /// Parses a secret from a setting or a file, trimming surrounding space and invisible marks.
    pub fn new(text: &str) -> Result<Self, String> {
        let text = rockpool_text::trim(text);
        if text.is_empty() || text.len() > ICE_SERVER_TEXT_BYTES_MAX {
            return Err(format!("a secret of 1 to {ICE_SERVER_TEXT_BYTES_MAX} bytes is expected"));
        }
        Ok(Self(Zeroizing::new(text.to_owned())))
    }
}

impl fmt::Debug for TurnSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TurnSecret(..)")
    }
}

/// A group of STUN or TURN servers with their credentials, as sent to a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IceServer {
    /// The servers' URLs (RFC 7064, 7065).
    pub urls: Vec<String>,
    /// The user name; empty for STUN.
    pub user: String,
    /// The password; empty for STUN.
    pub credential: String,
    /// Expiry of the user name and password, in microseconds since 1970.
    pub expires_us: Option<i64>,
}

/// The STUN and TURN servers that a node announces to devices.
#[derive(Clone, Debug, Default)]
pub struct IceServers {
    stun: Vec<String>,
    turn: Vec<String>,
    secret: Option<TurnSecret>,
    credential_for: Duration,
}

impl IceServers {
    /// Creates the server list from URLs. Without a secret, TURN servers are not announced.
    pub fn new(urls: &[String], secret: Option<TurnSecret>, credential_for: Duration) -> Self {
        let (turn, stun) = urls.iter().cloned().partition(|url| is_relay(url));
        Self { stun, turn, secret, credential_for }
    }

    /// Returns the servers for a device, with its own TURN credentials.
    pub fn for_device(&self, now_us: i64, device: DeviceId) -> Vec<IceServer> {
        let mut servers = Vec::new();
        if !self.stun.is_empty() {
            let (user, credential) = Default::default();
            servers.push(IceServer { urls: self.stun.clone(), user, credential, expires_us: None });
        }
        if let Some(TurnSecret(secret)) = self.secret.as_ref().filter(|_| !self.turn.is_empty()) {
            let lifetime_us = i64::try_from(self.credential_for.as_micros()).unwrap_or(i64::MAX);
            let expires_s = now_us.saturating_add(lifetime_us) / 1_000_000;
            // The TURN user name is stable per device, so that a TURN server can apply quotas. It reveals nothing to
            // the server's operator.
            let name = blake3::derive_key(TURN_USER_KDF_CONTEXT, &[secret.as_bytes(), device.as_bytes()].concat());
            let user = format!("{expires_s}:{}", hex::encode(&name[..8]));
            let credential = turn_credential(secret, &user);
            let expires_us = Some(expires_s.saturating_mul(1_000_000));
            servers.push(IceServer { urls: self.turn.clone(), user, credential, expires_us });
        }
        servers
    }

    /// Returns the interval at which a device needs fresh credentials, or `None` if nothing expires.
    pub fn renew_after(&self) -> Option<Duration> {
        let ends = self.secret.is_some() && !self.turn.is_empty();
        ends.then(|| self.credential_for / 2)
    }
}

/// Returns whether a URL is that of a TURN server, which needs a credential.
pub fn is_relay(url: &str) -> bool {
    url.starts_with("turn")
}

fn turn_credential(secret: &str, user: &str) -> String {
    // The TURN REST scheme requires SHA-1, which is still secure in an HMAC.
    let key = Key::new(HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
    STANDARD.encode(sign(&key, user.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turn_credential_matches_reference_hmac() {
        // Expected value from: printf 1400000000:ann | openssl dgst -sha1 -hmac north -binary | base64
        assert_eq!(turn_credential("north", "1400000000:ann"), "v8MuFF3IRhle2DfZZlF/KSsKgzE=");
    }

    #[test]
    fn each_device_gets_its_own_expiring_turn_user() {
        let urls = ["stun:a:3478", "turn:b:3478", "turns:b:5349?transport=tcp"].map(str::to_owned);
        let secret = TurnSecret::new(" north\n").unwrap();
        let servers = IceServers::new(&urls, Some(secret), Duration::from_secs(100));
        let told = |second: i64, device| servers.for_device(second * 1_000_000, DeviceId([device; 16]));
        let (stun, turn) = (&told(1_000, 1)[0], &told(1_000, 1)[1]);
        assert_eq!((&stun.urls[..], &*stun.user, stun.expires_us), (&urls[..1], "", None));
        assert_eq!((&turn.urls[..], turn.expires_us), (&urls[1..], Some(1_100_000_000)));
        assert!(turn.user.starts_with("1100:") && turn.credential == turn_credential("north", &turn.user));
        let name = |servers: Vec<IceServer>| servers[1].user.split_once(':').unwrap().1.to_owned();
        assert_eq!(name(told(1_000, 1)), name(told(2_000, 1)));
        assert_ne!(name(told(1_000, 1)), name(told(1_000, 2)));

        let without = IceServers::new(&urls, None, Duration::from_secs(100));
        assert_eq!((without.for_device(0, DeviceId([1; 16])).len(), without.renew_after()), (1, None));
        assert!(!format!("{servers:?}").contains("north"));
    }
}
