//! Join tokens: `rockpool-join:` followed by 72 bytes in base64url, which are the CA's fingerprint, an id and a secret.
//!
//! The fingerprint authenticates the cluster to the joining node, and the single-use secret authenticates the node to
//! the cluster. The cluster stores only a hash of the secret.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64URL;
use rockpool_text::Pasted;

use super::Fingerprint;

const PREFIX: &str = "rockpool-join:";
const ENCODED_CHARS: usize = 96;
const HASH_CONTEXT: &str = "rockpool 2026 join token secret v1";

/// A single-use credential that lets one node join a cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// Fingerprint of the CA of the cluster to join.
    pub fingerprint: Fingerprint,
    /// The id under which the cluster stores the token.
    pub id: [u8; 8],
    /// The secret, known only to the token's holder.
    pub secret: [u8; 32],
}

/// Error for text that is not a valid join token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a token begins with {PREFIX} and is printed by `rockpool-node token` on a member; copy it whole")]
pub struct TokenError;

impl JoinToken {
    /// Returns the hash of a token's secret, which is all that the cluster stores.
    pub fn hash(secret: &[u8]) -> [u8; 32] {
        blake3::derive_key(HASH_CONTEXT, secret)
    }
}

impl FromStr for JoinToken {
    type Err = TokenError;

    /// Finds the token in pasted text. A token has no checksum, so all readings of the text must agree.
    fn from_str(text: &str) -> Result<Self, TokenError> {
        let pasted = Pasted::new(text);
        let readings = pasted.after(PREFIX).flat_map(|at| pasted.base64url(at, ENCODED_CHARS));
        let mut readings = readings.filter(|(_, end)| pasted.is_word_boundary(*end)).map(|(encoded, _)| encoded);
        let encoded = readings.next().filter(|first| readings.all(|other| other == *first)).ok_or(TokenError)?;
        let bytes = BASE64URL.decode(encoded.as_bytes()).map_err(|_| TokenError)?;
        let bytes: [u8; 72] = bytes.try_into().map_err(|_| TokenError)?;
        let (fingerprint, rest) = bytes.split_first_chunk::<32>().ok_or(TokenError)?;
        let (id, secret) = rest.split_first_chunk::<8>().ok_or(TokenError)?;
        let secret = secret.try_into().map_err(|_| TokenError)?;
        Ok(JoinToken { fingerprint: Fingerprint(*fingerprint), id: *id, secret })
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = [&self.fingerprint.0[..], &self.id, &self.secret].concat();
        write!(f, "{PREFIX}{}", BASE64URL.encode(bytes))
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken({})", hex::encode(self.id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_round_trips_and_malformed_text_is_rejected() {
        let token = JoinToken { fingerprint: Fingerprint([1; 32]), id: [2; 8], secret: [3; 32] };
        let text = token.to_string();
        assert_eq!(format!(" {text}\n").parse(), Ok(token.clone()));
        assert_eq!(format!("Use “{}\r\n> {}”.", &text[..72], &text[72..]).parse(), Ok(token.clone()));
        let two = format!("{text}\n{}", JoinToken { id: [4; 8], ..token.clone() });
        for wrong in [two.as_str(), "", "rockpool-join:", &text[1..], &text[..text.len() - 1], "rockpool-join:!!!"] {
            assert_eq!(wrong.parse::<JoinToken>(), Err(TokenError), "{wrong}");
        }
        assert!(!format!("{token:?}").contains("03"));
    }
}
