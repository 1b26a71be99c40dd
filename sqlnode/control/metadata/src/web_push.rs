//! Web Push without content (RFC 8030): the allowed push services, and the VAPID signature of a request (RFC 8292).
//!
//! An endpoint is a URL from a user, so the node calls only the origins on its list. An empty push needs no encryption.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use rockpool_proto::limits::PUSH_ENDPOINT_BYTES_MAX;
use tokio::sync::Semaphore;

/// The hosts of the push services of Chrome and Firefox.
const KNOWN_HOSTS: [&str; 2] = ["fcm.googleapis.com", "updates.push.services.mozilla.com"];
/// The domains under which Safari and Edge have theirs.
const KNOWN_DOMAINS: [&str; 2] = [".push.apple.com", ".notify.windows.com"];
/// How long a VAPID token is valid. RFC 8292 allows a day.
const TOKEN_LIFE_SECONDS: i64 = 12 * 60 * 60;

/// An HTTP client for push services.
#[tonic::async_trait]
pub trait PushTransport: Send + Sync {
    /// Posts an empty body, and returns the response's status. It must time out, and must not follow redirects.
    async fn post(&self, endpoint: &str, headers: &[(&'static str, String)]) -> Result<u16, String>;
}

/// A node's settings for Web Push.
#[derive(Clone)]
#[non_exhaustive]
pub struct PushSettings {
    pub transport: Arc<dyn PushTransport>,
    /// The origins to allow besides the known services, such as `https://push.example.org`.
    pub more_origins: Vec<String>,
    /// The `https:` URL at which a push service can reach the operator. Apple's requires one.
    pub contact: Option<String>,
}

impl PushSettings {
    /// Returns settings that allow the known services only.
    pub fn new(transport: Arc<dyn PushTransport>) -> PushSettings {
        PushSettings { transport, more_origins: Vec::new(), contact: None }
    }
}

/// A node's means to send pushes.
pub(crate) struct Pusher {
    pub(crate) settings: PushSettings,
    /// Limits the events whose pushes are in flight.
    pub(crate) events: Arc<Semaphore>,
}

/// Returns an endpoint's origin, if it is a known push service or one of `more_origins`.
pub(crate) fn allowed_origin<'a>(endpoint: &'a str, more_origins: &[String]) -> Option<&'a str> {
    if endpoint.len() > PUSH_ENDPOINT_BYTES_MAX || !endpoint.bytes().all(|byte| byte.is_ascii_graphic()) {
        return None;
    }
    let (scheme, rest) = endpoint.split_once("://")?;
    let (host, _path) = rest.split_once('/')?;
    let origin = &endpoint[..endpoint.len() - rest.len() + host.len()];
    // A plain host name leaves no room for credentials, a port or anything that a URL parser could read differently.
    let is_plain = host.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'));
    let is_known = KNOWN_HOSTS.contains(&host) || KNOWN_DOMAINS.iter().any(|domain| host.ends_with(domain));
    ((scheme == "https" && is_plain && is_known) || more_origins.iter().any(|allowed| allowed == origin))
        .then_some(origin)
}

/// The key by which push services recognize the cluster.
pub(crate) struct VapidKey(EcdsaKeyPair);

impl VapidKey {
    /// Generates a key, in PKCS #8.
    pub(crate) fn generate() -> Option<Vec<u8>> {
        let document = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new());
        document.ok().map(|document| document.as_ref().to_vec())
    }

    pub(crate) fn parse(pkcs8: &[u8]) -> Option<VapidKey> {
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, pkcs8, &SystemRandom::new()).ok().map(VapidKey)
    }

    pub(crate) fn public_key(&self) -> &[u8] {
        self.0.public_key().as_ref()
    }

    /// Returns the `Authorization` header for a push service.
    pub(crate) fn authorization(&self, origin: &str, contact: Option<&str>, now_us: i64) -> Option<String> {
        let mut claims = serde_json::json!({ "aud": origin, "exp": now_us / 1_000_000 + TOKEN_LIFE_SECONDS });
        if let Some(contact) = contact {
            claims["sub"] = contact.into();
        }
        let parts = [r#"{"typ":"JWT","alg":"ES256"}"#.to_owned(), claims.to_string()];
        let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
        let signature = URL_SAFE_NO_PAD.encode(self.0.sign(&SystemRandom::new(), signed.as_bytes()).ok()?);
        Some(format!("vapid t={signed}.{signature}, k={}", URL_SAFE_NO_PAD.encode(self.public_key())))
    }
}

#[cfg(test)]
mod tests {
    use ring::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};

    use super::*;

    #[test]
    fn only_listed_origins_are_allowed() {
        let more = ["https://push.example.org:8443".to_owned()];
        let known = KNOWN_HOSTS.map(String::from).into_iter().chain(KNOWN_DOMAINS.map(|domain| format!("a-1{domain}")));
        for origin in known.map(|host| format!("https://{host}")).chain(more.clone()) {
            assert_eq!(allowed_origin(&format!("{origin}/send/a:b?c=d"), &more), Some(&*origin));
            let host = origin.trim_start_matches("https://");
            for refused in [
                origin.clone(),
                format!("http://{host}/x"),
                format!("https://{host}.example.org/x"),
                format!("https://{host}@example.org/x"),
                format!("https://example.org#{host}/x"),
                format!("https://example.org\\{host}/x"),
                format!("https://example.org/{host}/x"),
                format!("https://{host}:1/x"),
                format!("{origin}/x\r\nheader: value"),
                format!("{origin}/{}", "x".repeat(PUSH_ENDPOINT_BYTES_MAX)),
            ] {
                assert_eq!(allowed_origin(&refused, &more), None, "{refused}");
            }
        }
    }

    #[test]
    fn token_names_the_service_and_verifies_with_the_public_key() {
        let key = VapidKey::parse(&VapidKey::generate().unwrap()).unwrap();
        let header =
            key.authorization("https://push.example.org", Some("https://chat.example.org/"), 7_000_000).unwrap();
        let (token, public_key) = header.strip_prefix("vapid t=").unwrap().split_once(", k=").unwrap();
        let (signed, signature) = token.rsplit_once('.').unwrap();
        let decode = |text: &str| URL_SAFE_NO_PAD.decode(text).unwrap();
        let verifier = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, decode(public_key));
        verifier.verify(signed.as_bytes(), &decode(signature)).unwrap();
        let claims: serde_json::Value = serde_json::from_slice(&decode(signed.split_once('.').unwrap().1)).unwrap();
        let expected =
            serde_json::json!({ "aud": "https://push.example.org", "exp": 43_207, "sub": "https://chat.example.org/" });
        assert_eq!(claims, expected);
    }
}
