//! TURN credentials that every node can issue and check without storing them.
//!
//! The user name is an encrypted [`Claim`], because it travels in the clear over UDP. It needs no expiry: it is worth
//! nothing once its login session has ended.

use std::net::SocketAddr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rockpool_proto::PoolId;

/// Whom a credential was issued to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// The id of the device's login session.
    pub session: [u8; 16],
    /// `None` for a connection check, which may allocate but not send.
    pub pool: Option<PoolId>,
}

/// The keys that follow from the cluster's relay secret.
#[derive(Clone)]
pub struct Keys {
    users: LessSafeKey,
    passwords: [u8; 32],
    nonces: [u8; 32],
}

impl Keys {
    pub fn new(secret: &[u8; 32]) -> Self {
        let users = UnboundKey::new(&CHACHA20_POLY1305, &blake3::derive_key("rockpool 2026 relay user v1", secret));
        Self {
            users: LessSafeKey::new(users.expect("the key has 32 bytes")),
            passwords: blake3::derive_key("rockpool 2026 relay password v1", secret),
            nonces: blake3::derive_key("rockpool 2026 relay nonce v1", secret),
        }
    }

    /// Returns a user name and its password. `random` must be fresh.
    pub fn issue(&self, claim: Claim, random: [u8; NONCE_LEN]) -> (String, String) {
        let mut sealed =
            Vec::from_iter(claim.session.into_iter().chain(claim.pool.into_iter().flat_map(|pool| pool.0)));
        let nonce = Nonce::assume_unique_for_key(random);
        self.users.seal_in_place_append_tag(nonce, Aad::empty(), &mut sealed).expect("a claim is short");
        let user = URL_SAFE_NO_PAD.encode([&random[..], &sealed].concat());
        let password = self.password(&user);
        (user, password)
    }

    pub(crate) fn open(&self, user: &str) -> Option<Claim> {
        let mut bytes = URL_SAFE_NO_PAD.decode(user).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk_mut()?;
        let plain = self.users.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), sealed).ok()?;
        let (session, pool) = plain.split_first_chunk()?;
        Some(Claim { session: *session, pool: pool.try_into().ok().map(PoolId) })
    }

    pub(crate) fn password(&self, user: &str) -> String {
        URL_SAFE_NO_PAD.encode(&blake3::keyed_hash(&self.passwords, user.as_bytes()).as_bytes()[..18])
    }

    /// Returns the nonce that proves that a client receives at its address. It never goes stale, because devices of
    /// earlier releases lose their channel when it does.
    pub fn nonce(&self, client: SocketAddr) -> String {
        URL_SAFE_NO_PAD.encode(&blake3::keyed_hash(&self.nonces, client.to_string().as_bytes()).as_bytes()[..12])
    }
}
