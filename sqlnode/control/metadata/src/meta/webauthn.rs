//! WebAuthn relying party checks for passkeys (Web Authentication, level 2, sections 7.1 and 7.2), without database
//! access.
//!
//! Attestation statements are ignored, so any authenticator is accepted. User verification is required, since the
//! passkey replaces the password.

use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ciborium::Value as Cbor;
use ring::signature::{ECDSA_P256_SHA256_ASN1, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents, UnparsedPublicKey};
use sha2::{Digest, Sha256};

/// The COSE algorithm id of Ed25519.
pub(crate) const COSE_ALG_EDDSA: i32 = -8;
/// The COSE algorithm id of ECDSA over P-256 with SHA-256.
pub(crate) const COSE_ALG_ES256: i32 = -7;
/// The COSE algorithm id of RSASSA-PKCS1-v1_5 with SHA-256, which Windows Hello uses.
pub(crate) const COSE_ALG_RS256: i32 = -257;

/// The sizes of an RSA modulus that are accepted: 2048 to 8192 bits.
const RSA_MODULUS_BYTES: std::ops::RangeInclusive<usize> = 256..=1024;
const USER_PRESENT_AND_VERIFIED: u8 = 0b101;
const FLAG_ATTESTED_CREDENTIAL: u8 = 0x40;
const AAGUID_BYTES: usize = 16;
/// The credential id lengths that the WebAuthn standard allows.
const CREDENTIAL_ID_BYTES: std::ops::RangeInclusive<usize> = 16..=1023;
const CBOR_DEPTH_MAX: usize = 8;

/// The reason for rejecting a passkey.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PasskeyError {
    #[error("its response is malformed")]
    Malformed,
    #[error("it answers another question than was asked")]
    Challenge,
    #[error("it was used on another site")]
    Site,
    #[error("it has not verified its user by a PIN or the like")]
    Unverified,
    #[error("its key is no valid ES256, EdDSA or RS256 key (of 2048 to 8192 bits)")]
    Key,
    #[error("it is not known here, or its signature is wrong")]
    Signature,
    #[error("its signature counter has not increased, so it may be cloned")]
    Cloned,
}

/// The WebAuthn relying party: the web origin on which passkeys are used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelyingParty {
    origin: String,
    /// The relying party id, which is the origin's host.
    pub(crate) id: String,
}

impl FromStr for RelyingParty {
    type Err = &'static str;

    fn from_str(origin: &str) -> Result<Self, Self::Err> {
        const FORM: &str = "write https://HOST or https://HOST:PORT, with a name for HOST; http:// only for localhost";
        let origin = origin.to_ascii_lowercase();
        let (scheme, rest) = origin.split_once("://").ok_or(FORM)?;
        let usual_port = if scheme == "https" { "443" } else { "80" };
        let (host, port) = rest.split_once(':').unwrap_or((rest, usual_port));
        let is_name = host.bytes().all(|it| it.is_ascii_alphanumeric() || b".-".contains(&it))
            && host.bytes().any(|it| it.is_ascii_alphabetic());
        if !is_name || port.parse::<u16>().is_err() || !matches!((scheme, host), ("https", _) | ("http", "localhost")) {
            return Err(FORM);
        }
        // Omit the default port, as browsers do when they serialize an origin.
        let origin = format!("{scheme}://{}", if port == usual_port { host } else { rest });
        Ok(RelyingParty { origin, id: host.to_owned() })
    }
}

/// The stored public part of a passkey.
pub(crate) struct Credential {
    pub(crate) algorithm: i32,
    /// The public key: 32 bytes for EdDSA, an uncompressed point for ES256, or for RS256 the exponent (4 bytes,
    /// big-endian) followed by the modulus.
    pub(crate) public_key: Vec<u8>,
    /// The signature counter. It stays 0 for authenticators that do not count.
    pub(crate) counter: u64,
}

/// The response from `navigator.credentials.get`.
pub(crate) struct Assertion<'a> {
    pub(crate) client_data: &'a [u8],
    pub(crate) authenticator_data: &'a [u8],
    pub(crate) signature: &'a [u8],
}

impl RelyingParty {
    /// Verifies a response from `navigator.credentials.create`, and returns the new credential with its id.
    pub(crate) fn verify_registration(
        &self,
        challenge: &[u8],
        client_data: &[u8],
        attestation: &[u8],
    ) -> Result<(Vec<u8>, Credential), PasskeyError> {
        self.check_client_data("webauthn.create", challenge, client_data)?;
        let attestation = parse_cbor(attestation)?;
        let data = cbor_map_field(&attestation, "authData").and_then(Cbor::as_bytes).ok_or(PasskeyError::Malformed)?;
        let (flags, counter, rest) = self.check_authenticator_data(data)?;
        let (length, rest) =
            rest.get(AAGUID_BYTES..).and_then(<[u8]>::split_first_chunk).ok_or(PasskeyError::Malformed)?;
        let (id, key) = rest.split_at_checked(u16::from_be_bytes(*length).into()).ok_or(PasskeyError::Malformed)?;
        require(
            flags & FLAG_ATTESTED_CREDENTIAL != 0 && CREDENTIAL_ID_BYTES.contains(&id.len()),
            PasskeyError::Malformed,
        )?;
        let (algorithm, public_key) = parse_cose_key(&parse_cbor(key)?).ok_or(PasskeyError::Key)?;
        Ok((id.to_vec(), Credential { algorithm, public_key, counter }))
    }

    /// Verifies that the credential signed this challenge for this origin, and returns its new signature counter.
    pub(crate) fn verify_assertion(
        &self,
        challenge: &[u8],
        credential: &Credential,
        assertion: &Assertion<'_>,
    ) -> Result<u64, PasskeyError> {
        let signed = [assertion.authenticator_data, &Sha256::digest(assertion.client_data)[..]].concat();
        let (key, signature) = (&credential.public_key[..], assertion.signature);
        let is_signed = match credential.algorithm {
            COSE_ALG_ES256 => UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, key).verify(&signed, signature).is_ok(),
            COSE_ALG_RS256 => key.split_at_checked(4).is_some_and(|(e, n)| {
                let key = RsaPublicKeyComponents { n, e: without_leading_zeros(e) };
                key.verify(&RSA_PKCS1_2048_8192_SHA256, &signed, signature).is_ok()
            }),
            _ => parse_ed25519_key(key)
                .zip(signature.try_into().ok())
                .is_some_and(|(key, it)| key.verify_strict(&signed, &it).is_ok()),
        };
        require(is_signed, PasskeyError::Signature)?;
        self.check_client_data("webauthn.get", challenge, assertion.client_data)?;
        let (_, counter, _) = self.check_authenticator_data(assertion.authenticator_data)?;
        require(counter > credential.counter || credential.counter == 0, PasskeyError::Cloned).map(|()| counter)
    }

    fn check_client_data(&self, ceremony: &str, challenge: &[u8], json: &[u8]) -> Result<(), PasskeyError> {
        let data: serde_json::Value = serde_json::from_slice(json).map_err(|_| PasskeyError::Malformed)?;
        require(
            data["type"] == ceremony && data["challenge"] == URL_SAFE_NO_PAD.encode(challenge),
            PasskeyError::Challenge,
        )?;
        require(data["origin"] == self.origin && data["crossOrigin"] != true, PasskeyError::Site)
    }

    /// Checks the authenticator data, and returns its flags, its counter and the remaining bytes.
    fn check_authenticator_data<'a>(&self, data: &'a [u8]) -> Result<(u8, u64, &'a [u8]), PasskeyError> {
        let (site, rest) = data.split_at_checked(32).ok_or(PasskeyError::Malformed)?;
        let (&[flags, counter @ ..], rest) = rest.split_first_chunk::<5>().ok_or(PasskeyError::Malformed)?;
        require(*site == Sha256::digest(&self.id)[..], PasskeyError::Site)?;
        require(flags & USER_PRESENT_AND_VERIFIED == USER_PRESENT_AND_VERIFIED, PasskeyError::Unverified)?;
        Ok((flags, u32::from_be_bytes(counter).into(), rest))
    }
}

fn require(holds: bool, otherwise: PasskeyError) -> Result<(), PasskeyError> {
    holds.then_some(()).ok_or(otherwise)
}

fn parse_cbor(bytes: &[u8]) -> Result<Cbor, PasskeyError> {
    ciborium::de::from_reader_with_recursion_limit(bytes, CBOR_DEPTH_MAX).map_err(|_| PasskeyError::Malformed)
}

fn cbor_map_field(map: &Cbor, label: impl Into<Cbor>) -> Option<&Cbor> {
    let label = label.into();
    map.as_map()?.iter().find(|(key, _)| *key == label).map(|(_, value)| value)
}

fn parse_ed25519_key(key: &[u8]) -> Option<ed25519_dalek::VerifyingKey> {
    ed25519_dalek::VerifyingKey::try_from(key).ok().filter(|key| !key.is_weak())
}

/// Parses a COSE public key. The labels and values are from RFC 9053, section 7, and RFC 8230, section 4.
fn parse_cose_key(key: &Cbor) -> Option<(i32, Vec<u8>)> {
    let number = |label: i32| i32::try_from(cbor_map_field(key, label)?.as_integer()?).ok();
    let coordinate = |label: i32| cbor_map_field(key, label)?.as_bytes().filter(|bytes| bytes.len() == 32);
    let integer = |label: i32| cbor_map_field(key, label)?.as_bytes().map(|bytes| without_leading_zeros(bytes));
    match (number(1)?, number(3)?, number(-1)) {
        (3, COSE_ALG_RS256, _) => Some((COSE_ALG_RS256, encode_rsa_key(integer(-1)?, integer(-2)?)?)),
        (2, COSE_ALG_ES256, Some(1)) => Some((COSE_ALG_ES256, [&[4][..], coordinate(-2)?, coordinate(-3)?].concat())),
        (1, COSE_ALG_EDDSA, Some(6)) => Some((COSE_ALG_EDDSA, parse_ed25519_key(coordinate(-2)?)?.to_bytes().into())),
        _ => None,
    }
}

/// Validates an RSA public key, and returns the form in which it is stored.
fn encode_rsa_key(modulus: &[u8], exponent: &[u8]) -> Option<Vec<u8>> {
    let mut padded = [0; 4];
    padded.get_mut(4_usize.checked_sub(exponent.len())?..)?.copy_from_slice(exponent);
    let is_odd = |integer: &[u8]| integer.last().is_some_and(|byte| byte & 1 == 1);
    let is_valid = RSA_MODULUS_BYTES.contains(&modulus.len())
        && is_odd(modulus)
        && is_odd(exponent)
        && u32::from_be_bytes(padded) >= 3;
    is_valid.then(|| [&padded[..], modulus].concat())
}

fn without_leading_zeros(integer: &[u8]) -> &[u8] {
    &integer[integer.iter().take_while(|byte| **byte == 0).count()..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weak_rsa_keys_are_refused() {
        assert_eq!(encode_rsa_key(&[0xff; 256], &[1, 0, 1]).unwrap()[..5], [0, 1, 0, 1, 0xff]);
        for (modulus, exponent) in [(128, &[1, 0, 1][..]), (1025, &[3]), (256, &[1]), (256, &[4]), (256, &[1; 5])] {
            assert_eq!(encode_rsa_key(&vec![0xff; modulus], exponent), None, "{modulus} {exponent:?}");
        }
    }

    #[test]
    fn origins_are_normalized_like_browsers_do() {
        let party: RelyingParty = "https://Pools.example.org:443".parse().unwrap();
        assert_eq!((&*party.origin, &*party.id), ("https://pools.example.org", "pools.example.org"));
        assert_eq!("http://localhost:8080".parse::<RelyingParty>().unwrap().origin, "http://localhost:8080");
        for wrong in ["example.org", "http://example.org", "https://10.0.0.1", "https://example.org/page", "https://"] {
            assert!(wrong.parse::<RelyingParty>().is_err(), "{wrong}");
        }
    }
}
