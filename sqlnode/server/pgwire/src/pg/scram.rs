//! The server side of SCRAM-SHA-256 (RFC 5802, RFC 7677), as a two-message state machine that checks against a role's
//! [`Verifier`].
//!
//! A nonexistent role is answered like a real one, with a salt derived from its name, and refused at the end, which
//! prevents role enumeration.
//!
//! Over TLS the exchange may use channel binding (`SCRAM-SHA-256-PLUS`, RFC 5929 `tls-server-end-point`): the client
//! includes the hash of the certificate that it saw, which defeats a man in the middle.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use rockpool_database::roles::{Key, Verifier, hmac};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

/// Maximum length of a client's nonce.
const NONCE_BYTES_MAX: usize = 256;

/// The reason that a SCRAM exchange failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScramError {
    /// A message is not valid SCRAM.
    Malformed,
    /// The client's proof does not match the password.
    Refused,
}

/// The channel binding of a SCRAM exchange.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ChannelBinding<'a> {
    /// Channel binding is unavailable, because there is no TLS.
    None,
    /// Channel binding was offered, but the client chose the mechanism without it.
    Declined,
    /// The exchange is bound to the certificate with this hash.
    Bound(&'a [u8]),
}

/// The GS2 flag with which a client requests channel binding.
const CHANNEL_BINDING_GS2_FLAG: &str = "p=tls-server-end-point";

/// A SCRAM exchange that is waiting for the client's final message.
#[derive(Clone, Debug)]
pub(crate) struct ScramExchange {
    verifier: Verifier,
    /// The start of SCRAM's AuthMessage: `client-first-message-bare,server-first-message,`.
    transcript: String,
    nonce: String,
    /// The expected `c=` attribute: the client's GS2 header and binding data, in base64.
    binding: String,
}

impl ScramExchange {
    /// Processes the client's first message, and returns the exchange with the server's first message.
    pub(crate) fn begin(
        message: &[u8],
        verifier: Verifier,
        server_nonce: [u8; 18],
        binding: ChannelBinding<'_>,
    ) -> Result<(ScramExchange, String), ScramError> {
        let message = std::str::from_utf8(message).map_err(|_| ScramError::Malformed)?;
        // gs2-header: "n,,", "y,," or "p=tls-server-end-point,,", possibly with an authorization identity, which
        // PostgreSQL ignores too.
        let mut parts = message.splitn(3, ',');
        let flag = parts.next().ok_or(ScramError::Malformed)?;
        let bound: &[u8] = match (binding, flag) {
            (ChannelBinding::Bound(certificate), CHANNEL_BINDING_GS2_FLAG) => certificate,
            (ChannelBinding::None | ChannelBinding::Declined, "n") | (ChannelBinding::None, "y") => &[],
            // Reject any other GS2 flag. That includes `y` when channel binding was offered: the client believes that
            // the server lacks it, which indicates a downgrade attack.
            _ => return Err(ScramError::Malformed),
        };
        let identity = parts.next().filter(|it| it.is_empty() || it.starts_with("a=")).ok_or(ScramError::Malformed)?;
        let bare = parts.next().ok_or(ScramError::Malformed)?;
        let mut attributes = bare.split(',');
        attributes.next().filter(|user| user.starts_with("n=")).ok_or(ScramError::Malformed)?;
        let client_nonce = attributes.next().and_then(|it| it.strip_prefix("r=")).ok_or(ScramError::Malformed)?;
        if client_nonce.is_empty() || client_nonce.len() > NONCE_BYTES_MAX {
            return Err(ScramError::Malformed);
        }
        let nonce = format!("{client_nonce}{}", BASE64.encode(server_nonce));
        let answer = format!("r={nonce},s={},i={}", BASE64.encode(&verifier.salt), verifier.iterations);
        let exchange = ScramExchange {
            verifier,
            transcript: format!("{bare},{answer},"),
            nonce,
            binding: BASE64.encode([format!("{flag},{identity},").as_bytes(), bound].concat()),
        };
        Ok((exchange, answer))
    }

    /// Verifies the client's final message. Returns the server's final message, which proves that the server knows the
    /// verifier.
    pub(crate) fn finish(self, message: &[u8]) -> Result<String, ScramError> {
        let message = std::str::from_utf8(message).map_err(|_| ScramError::Malformed)?;
        let (without_proof, proof) = message.rsplit_once(",p=").ok_or(ScramError::Malformed)?;
        let mut attributes = without_proof.split(',');
        let binding = attributes.next().and_then(|it| it.strip_prefix("c="));
        let nonce = attributes.next().and_then(|it| it.strip_prefix("r="));
        if binding != Some(&self.binding) || nonce != Some(&self.nonce) {
            return Err(ScramError::Malformed);
        }
        let proof: Key = BASE64.decode(proof).ok().and_then(|it| it.try_into().ok()).ok_or(ScramError::Malformed)?;
        let transcript = format!("{}{without_proof}", self.transcript);
        let signature = hmac(&self.verifier.stored_key, transcript.as_bytes());
        let client_key: Vec<u8> = proof.iter().zip(signature).map(|(left, right)| left ^ right).collect();
        let offered: Key = Sha256::digest(&client_key).into();
        if !bool::from(offered.ct_eq(&self.verifier.stored_key)) {
            return Err(ScramError::Refused);
        }
        Ok(format!("v={}", BASE64.encode(hmac(&self.verifier.server_key, transcript.as_bytes()))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uses the example from RFC 7677, section 3.
    #[test]
    fn accepts_rfc_7677_example_exchange() {
        let salt = BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap().try_into().unwrap();
        let verifier = Verifier::of_password("pencil", salt);
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let bare = "n=user,r=rOprNGfwEbeRWgbNEkqO";
        let first = format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let exchange = ScramExchange {
            verifier,
            transcript: format!("{bare},{first},"),
            nonce: nonce.to_owned(),
            binding: "biws".to_owned(),
        };
        let last = format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        assert_eq!(exchange.finish(last.as_bytes()).unwrap(), "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    }

    #[test]
    fn a_wrong_proof_and_a_wrong_nonce_are_refused() {
        let begin = || {
            let verifier = Verifier::of_password("secret", [9; 16]);
            ScramExchange::begin(b"n,,n=,r=abc", verifier, [1; 18], ChannelBinding::None).unwrap()
        };
        let (exchange, _) = begin();
        let proof = BASE64.encode([0u8; 32]);
        let message = format!("c=biws,r={},p={proof}", exchange.nonce);
        assert_eq!(exchange.finish(message.as_bytes()), Err(ScramError::Refused));
        let (exchange, _) = begin();
        assert_eq!(exchange.finish(format!("c=biws,r=abc,p={proof}").as_bytes()), Err(ScramError::Malformed));
        for message in [&b""[..], b"p=tls-server-end-point,,n=,r=x", b"n,,n=,r=", b"n,,r=x", b"\xff\xfe"] {
            let verifier = Verifier::decoy("x", &[0; 32], &Default::default());
            assert_eq!(
                ScramExchange::begin(message, verifier, [1; 18], ChannelBinding::None).unwrap_err(),
                ScramError::Malformed
            );
        }
    }

    #[test]
    fn an_exchange_is_bound_to_the_certificate_that_the_client_saw() {
        let finish = |header: &str, seen: &[u8], binding: ChannelBinding<'_>| {
            let verifier = Verifier::of_password("secret", [9; 16]);
            let first = format!("{header},n=,r=abc");
            let (exchange, _) = ScramExchange::begin(first.as_bytes(), verifier, [1; 18], binding)?;
            let repeated = BASE64.encode([format!("{header},").as_bytes(), seen].concat());
            let proof = BASE64.encode([0u8; 32]);
            exchange.clone().finish(format!("c={repeated},r={},p={proof}", exchange.nonce).as_bytes())
        };
        // `Refused` means that the exchange got as far as rejecting the all-zero proof, so the earlier channel binding
        // check passed.
        let bound = ChannelBinding::Bound(b"hash");
        assert_eq!(finish("p=tls-server-end-point,", b"hash", bound), Err(ScramError::Refused));
        assert_eq!(finish("p=tls-server-end-point,", b"other", bound), Err(ScramError::Malformed));
        assert_eq!(finish("n,", b"", bound), Err(ScramError::Malformed));
        assert_eq!(finish("p=tls-unique,", b"hash", bound), Err(ScramError::Malformed));
        assert_eq!(finish("n,", b"", ChannelBinding::Declined), Err(ScramError::Refused));
        assert_eq!(finish("y,", b"", ChannelBinding::Declined), Err(ScramError::Malformed));
        assert_eq!(finish("y,", b"", ChannelBinding::None), Err(ScramError::Refused));
    }
}
