//! SCRAM password verifiers, stored in PostgreSQL's format: `SCRAM-SHA-256$4096:salt$StoredKey:ServerKey` (RFC 5802,
//! section 3; RFC 7677).

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

/// PBKDF2 iterations for new passwords, which is PostgreSQL's default.
const PBKDF2_ITERATIONS: u32 = 4_096;
/// Maximum PBKDF2 iterations that a stored verifier may demand of clients.
const ITERATIONS_MAX: u32 = 10_000_000;

/// A key, a hash or a proof of SCRAM-SHA-256.
pub type Key = [u8; 32];

/// A SCRAM verifier: enough to check a password, but not to log in with.
#[derive(Clone, PartialEq, Eq)]
pub struct Verifier {
    #[doc(hidden)]
    pub iterations: u32,
    #[doc(hidden)]
    pub salt: Vec<u8>,
    #[doc(hidden)]
    pub stored_key: Key,
    #[doc(hidden)]
    pub server_key: Key,
}

impl std::fmt::Debug for Verifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Verifier(..)")
    }
}

impl Verifier {
    /// Derives the verifier from a password and a salt.
    pub fn of_password(password: &str, salt: [u8; 16]) -> Verifier {
        // Apply SASLprep as clients do. If that fails, both sides use the password unchanged.
        let prepared = stringprep::saslprep(password).unwrap_or(password.into());
        let salted = salted_password(&prepared, &salt, PBKDF2_ITERATIONS);
        let client_key = hmac(&salted, b"Client Key");
        Verifier {
            iterations: PBKDF2_ITERATIONS,
            salt: salt.to_vec(),
            stored_key: Sha256::digest(client_key).into(),
            server_key: hmac(&salted, b"Server Key"),
        }
    }

    /// Parses a verifier from its stored text form.
    pub fn parse(text: &str) -> Option<Verifier> {
        let rest = text.strip_prefix("SCRAM-SHA-256$")?;
        let (head, keys) = rest.split_once('$')?;
        let (iterations, salt) = head.split_once(':')?;
        let (stored_key, server_key) = keys.split_once(':')?;
        let key = |text: &str| -> Option<Key> { BASE64.decode(text).ok()?.try_into().ok() };
        Some(Verifier {
            iterations: iterations.parse().ok().filter(|count| (1..=ITERATIONS_MAX).contains(count))?,
            salt: BASE64.decode(salt).ok()?,
            stored_key: key(stored_key)?,
            server_key: key(server_key)?,
        })
    }

    /// Checks a plaintext password against this verifier. It costs as much as deriving a verifier.
    pub fn accepts(&self, password: &str) -> bool {
        let prepared = stringprep::saslprep(password).unwrap_or(password.into());
        let salted = salted_password(&prepared, &self.salt, self.iterations);
        let stored_key: Key = Sha256::digest(hmac(&salted, b"Client Key")).into();
        bool::from(stored_key.ct_eq(&self.stored_key))
    }

    /// Returns the parameters that SCRAM reveals to any client that names the role.
    pub(super) fn params(&self) -> VerifierParams {
        VerifierParams { iterations: self.iterations, salt_bytes: self.salt.len() }
    }

    /// Creates a decoy verifier for a nonexistent role. It matches no password, is deterministic per name, and has
    /// parameters distributed like those of the real roles.
    #[doc(hidden)]
    pub fn decoy(name: &str, secret: &Key, param_counts: &ParamCounts) -> Verifier {
        let seed = hmac(secret, name.as_bytes());
        // Choose the decoy's iteration count and salt length by weighted rendezvous hashing. Each parameter set draws a
        // pseudorandom number for this name, lower if more roles use the set, and the lowest wins. A new set takes over
        // only its share of the names, and the other names keep theirs.
        let draw = |params: &VerifierParams, roles: u32| {
            let drawn = hmac(&seed, format!("{}:{}", params.iterations, params.salt_bytes).as_bytes());
            let drawn = u32::from_be_bytes([drawn[0], drawn[1], drawn[2], drawn[3]]);
            -((f64::from(drawn) + 0.5) / f64::from(u32::MAX)).ln() / f64::from(roles)
        };
        let drawn = param_counts.iter().map(|(params, roles)| (draw(params, *roles), *params));
        let chosen = drawn.min_by(|one, other| one.0.total_cmp(&other.0)).map(|(_, params)| params);
        let VerifierParams { iterations, salt_bytes } =
            chosen.unwrap_or(VerifierParams { iterations: PBKDF2_ITERATIONS, salt_bytes: 16 });
        let salt = (0u32..).flat_map(|block| hmac(&seed, &block.to_be_bytes()));
        Verifier {
            iterations,
            salt: salt.take(salt_bytes).collect(),
            stored_key: hmac(&seed, b"stored"),
            server_key: hmac(&seed, b"server"),
        }
    }
}

/// The verifier parameters that are visible before authentication: iteration count and salt length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VerifierParams {
    iterations: u32,
    salt_bytes: usize,
}

/// The number of roles that use each set of verifier parameters.
pub(crate) type ParamCounts = BTreeMap<VerifierParams, u32>;

impl std::fmt::Display for Verifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [salt, stored, server] = [&self.salt[..], &self.stored_key, &self.server_key].map(|it| BASE64.encode(it));
        write!(f, "SCRAM-SHA-256${}:{salt}${stored}:{server}", self.iterations)
    }
}

/// Computes HMAC-SHA-256.
pub fn hmac(key: &[u8], data: &[u8]) -> Key {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.update(data);
    mac.finalize().into_bytes().into()
}

/// Computes one block of PBKDF2 with HMAC-SHA-256.
fn salted_password(password: &str, salt: &[u8], iterations: u32) -> Key {
    let keyed = Hmac::<Sha256>::new_from_slice(password.as_bytes()).expect("HMAC takes keys of any length");
    let round = |data: &[&[u8]]| -> Key {
        let mut mac = keyed.clone();
        data.iter().for_each(|part| mac.update(part));
        mac.finalize().into_bytes().into()
    };
    let mut last = round(&[salt, &1u32.to_be_bytes()]);
    let mut result = last;
    for _ in 1..iterations {
        last = round(&[&last]);
        result.iter_mut().zip(last).for_each(|(sum, byte)| *sum ^= byte);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verifier_is_stored_and_read_back() {
        let verifier = Verifier::of_password("secret", [9; 16]);
        assert!(verifier.accepts("secret") && !verifier.accepts("Secret"));
        assert_eq!(Verifier::parse(&verifier.to_string()), Some(verifier));
        for text in ["", "SCRAM-SHA-256$", "SCRAM-SHA-256$0:AA==$AA==:AA==", "md5abc", "SCRAM-SHA-256$4096:$:"] {
            assert_eq!(Verifier::parse(text), None, "{text}");
        }
    }

    #[test]
    fn passwords_are_normalized_with_saslprep() {
        let salt = [9; 16];
        // Examples from RFC 4013, section 3: a soft hyphen is removed, and the Roman numeral nine becomes two letters.
        assert_eq!(Verifier::of_password("I\u{ad}X", salt), Verifier::of_password("IX", salt));
        assert_eq!(Verifier::of_password("\u{2168}", salt), Verifier::of_password("IX", salt));
        assert_ne!(Verifier::of_password("\u{7}", salt), Verifier::of_password("", salt));
    }

    #[test]
    fn decoy_verifiers_mimic_parameters_of_real_roles() {
        let own = Verifier::of_password("secret", [9; 16]).params();
        let foreign = VerifierParams { iterations: 10_000, salt_bytes: 8 };
        let params = |name: u32, param_counts: &ParamCounts| {
            let verifier = Verifier::decoy(&name.to_string(), &[7; 32], param_counts);
            assert_eq!(verifier, Verifier::decoy(&name.to_string(), &[7; 32], param_counts), "the same each time");
            verifier.params()
        };
        let (before, after) = (ParamCounts::from([(own, 3)]), ParamCounts::from([(own, 3), (foreign, 1)]));
        assert!((0..400).all(|name| params(name, &before) == own && params(name, &ParamCounts::new()) == own));
        let foreign = (0..400).filter(|name| params(*name, &after) == foreign).count();
        assert!((60..140).contains(&foreign), "a quarter: {foreign}");
    }
}
