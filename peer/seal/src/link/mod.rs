//! Device linking: two devices that share only a short code agree on a key, through a relay that they do not trust.
//!
//! ```text
//!   newcomer (shows the code)                  sponsor (the user types the code here)
//!   CPace share Ya                 ------>
//!                                  <------     CPace share Yb
//!   encrypted id and name          ------>
//!                                  <------     encrypted account secret
//! ```
//!
//! The messages allow no offline guessing. A man in the middle has to commit to one code with the share that it sends, and is
//! right once in 2^30. Every step consumes its state, so there is no second guess. The last two messages confirm the key.

mod compat;
mod cpace;

use zeroize::Zeroizing;

#[doc(hidden)]
pub use crate::aliases::link::*;
use crate::base32;
use crate::key::{Key, NONCE_BYTES};
use cpace::{Message, Role};

/// The number of leading digits of a code that select the mailbox. The other digits are secret.
const MAILBOX_DIGITS: usize = 5;
/// CPace's channel identifier: the roles of initiator and responder, each after its length.
const CPACE_CHANNEL_ID: &[u8] = b"\x11rockpool newcomer\x10rockpool sponsor";
/// The nonce of the new device's introduction. The link's key encrypts two messages, each with its own nonce, which is
/// also its associated data.
const INTRODUCTION_NONCE: [u8; NONCE_BYTES] = [1; NONCE_BYTES];
const GRANT_NONCE: [u8; NONCE_BYTES] = [2; NONCE_BYTES];
/// The nonce of an introduction that asks for settings. Earlier releases accept any nonce, but no further field.
const SETTINGS_NONCE: [u8; NONCE_BYTES] = [3; NONCE_BYTES];

/// The key exchange protocol for linking a device. Each protocol has its own mailbox for a link code, which is how two
/// devices find a protocol that both support.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// CPace, as in draft-irtf-cfrg-cpace-21.
    Cpace,
    /// The exchange of earlier releases, used only when the other device does not support CPace.
    Legacy,
}

/// The code that the user copies from one screen to the other, such as `7G2M-Q4XD-09TB`.
pub struct LinkCode(Zeroizing<[u8; 11]>);

impl LinkCode {
    /// Makes a code from secret random bytes.
    pub fn new(random: [u8; 11]) -> LinkCode {
        LinkCode(Zeroizing::new(base32::digits_from_random_bytes(random)))
    }

    /// Parses a typed code. Returns `None` if the check character reveals a typo.
    pub fn parse(text: &str) -> Option<LinkCode> {
        base32::parse_and_verify(text).map(LinkCode::new)
    }

    /// Formats the code for display.
    pub fn text(&self) -> String {
        base32::format_with_check_digit(&*self.0)
    }

    /// Returns the address of the cluster's mailbox for this code. It reveals nothing about the secret digits.
    pub fn mailbox(&self, protocol: Protocol) -> [u8; 32] {
        let context = match protocol {
            Protocol::Cpace => "rockpool 2026 link slot v2",
            Protocol::Legacy => "rockpool 2026 link slot v1",
        };
        blake3::derive_key(context, &self.0[..MAILBOX_DIGITS])
    }
}

/// The other device has a different code, or a message was tampered with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the two devices don't have the same code, or a message between them was tampered with")]
pub struct LinkBroken;

enum Exchange {
    Cpace(cpace::Party),
    Legacy(compat::Party),
}

impl Exchange {
    fn new(protocol: Protocol, code: &LinkCode, random: [u8; 64]) -> Exchange {
        match protocol {
            Protocol::Cpace => {
                let scalar = Zeroizing::new(std::array::from_fn(|index| random[index]));
                Exchange::Cpace(cpace::Party::new(&*code.0, CPACE_CHANNEL_ID, &code.mailbox(protocol), &scalar))
            }
            Protocol::Legacy => Exchange::Legacy(compat::Party::new(code, random)),
        }
    }
}

fn cpace_key(party: cpace::Party, role: Role, share: &[u8]) -> Option<Key> {
    let session_key = party.derive_session_key(role, b"", Message { share, data: b"" })?;
    Some(Key::new(blake3::derive_key("rockpool 2026 link key v2", &*session_key)))
}

/// The new device, while it waits for the public key share of the sponsor, the device that is already logged in.
pub struct Newcomer(Exchange);

impl Newcomer {
    /// Starts the exchange from secret random bytes, and returns the first message.
    pub fn new(protocol: Protocol, code: &LinkCode, random: [u8; 64]) -> (Newcomer, [u8; 32]) {
        let exchange = Exchange::new(protocol, code, random);
        let message = match &exchange {
            Exchange::Cpace(party) => party.public_share(),
            Exchange::Legacy(party) => party.commitment(),
        };
        (Newcomer(exchange), message)
    }

    /// Derives the session key from the existing device's public share, and returns the third message, which holds the
    /// new device's encrypted introduction.
    pub fn reveal(self, answer: &[u8], introduction: &[u8]) -> Result<(IntroducedNewcomer, Vec<u8>), LinkBroken> {
        self.introduce(INTRODUCTION_NONCE, answer, introduction)
    }

    /// Like [`Newcomer::reveal`], and says that settings may follow the secret.
    #[doc(hidden)]
    pub fn reveal_taking_settings(
        self,
        answer: &[u8],
        introduction: &[u8],
    ) -> Result<(IntroducedNewcomer, Vec<u8>), LinkBroken> {
        self.introduce(SETTINGS_NONCE, answer, introduction)
    }

    fn introduce(
        self,
        nonce: [u8; NONCE_BYTES],
        answer: &[u8],
        introduction: &[u8],
    ) -> Result<(IntroducedNewcomer, Vec<u8>), LinkBroken> {
        let (key, mut message) = match self.0 {
            Exchange::Cpace(party) => (cpace_key(party, Role::Initiator, answer), Vec::new()),
            Exchange::Legacy(party) => (party.derive_new_device_key(answer), party.share.to_vec()),
        };
        let key = key.ok_or(LinkBroken)?;
        message.extend(key.seal(nonce, &INTRODUCTION_NONCE, introduction));
        Ok((IntroducedNewcomer(key), message))
    }
}

/// The new device, while it waits for the account secret.
pub struct IntroducedNewcomer(Key);

impl IntroducedNewcomer {
    /// Decrypts the last message. Success proves that the sponsor knows the code.
    pub fn accept(self, grant: &[u8]) -> Result<Zeroizing<Vec<u8>>, LinkBroken> {
        self.0.open(&GRANT_NONCE, grant).map(Zeroizing::new).ok_or(LinkBroken)
    }
}

/// The device that is already logged in, while it waits for the new device's introduction.
pub struct Sponsor(Exchange);

impl Sponsor {
    /// Starts the exchange from secret random bytes, and returns the second message.
    pub fn new(protocol: Protocol, code: &LinkCode, random: [u8; 64]) -> (Sponsor, [u8; 32]) {
        let exchange = Exchange::new(protocol, code, random);
        let message = match &exchange {
            Exchange::Cpace(party) => party.public_share(),
            Exchange::Legacy(party) => party.share,
        };
        (Sponsor(exchange), message)
    }

    /// Decrypts the new device's introduction, given its two messages. Success proves that the new device knows the
    /// link code.
    pub fn check(self, first: &[u8], third: &[u8]) -> Result<(ConfirmedSponsor, Vec<u8>), LinkBroken> {
        let derived = match self.0 {
            Exchange::Cpace(party) => cpace_key(party, Role::Responder, first).map(|key| (key, third)),
            Exchange::Legacy(party) => party.derive_sponsor_key(first, third),
        };
        let (key, encrypted) = derived.ok_or(LinkBroken)?;
        let introduction = key.open(&INTRODUCTION_NONCE, encrypted).ok_or(LinkBroken)?;
        Ok((ConfirmedSponsor { key, may_add_settings: encrypted.starts_with(&SETTINGS_NONCE) }, introduction))
    }
}

/// The device that is already logged in, after the new device has proved that it knows the link code.
pub struct ConfirmedSponsor {
    key: Key,
    may_add_settings: bool,
}

impl ConfirmedSponsor {
    #[doc(hidden)]
    pub fn may_add_settings(&self) -> bool {
        self.may_add_settings
    }

    /// Returns the last message: `secret`, encrypted for the new device.
    pub fn grant(self, secret: &[u8]) -> Vec<u8> {
        self.key.seal(GRANT_NONCE, &GRANT_NONCE, secret)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROTOCOLS: [Protocol; 2] = [Protocol::Cpace, Protocol::Legacy];

    fn code(last: u8) -> LinkCode {
        LinkCode::new([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, last])
    }

    /// Runs a whole link, whose four messages pass through `relay`.
    fn run_link_exchange(
        protocol: Protocol,
        mut relay: impl FnMut(usize, Vec<u8>) -> Vec<u8>,
    ) -> Result<Vec<u8>, LinkBroken> {
        let (newcomer, first) = Newcomer::new(protocol, &code(0), [1; 64]);
        let first = relay(0, first.into());
        let (sponsor, answer) = Sponsor::new(protocol, &LinkCode::parse(&code(0).text()).unwrap(), [2; 64]);
        let (newcomer, third) = newcomer.reveal(&relay(1, answer.into()), b"phone")?;
        let (sponsor, introduction) = sponsor.check(&first, &relay(2, third))?;
        assert_eq!(introduction, b"phone");
        assert!(!sponsor.may_add_settings());
        Ok(newcomer.accept(&relay(3, sponsor.grant(b"secret")))?.to_vec())
    }

    #[test]
    fn secret_arrives_unless_a_message_is_changed_truncated_or_reflected() {
        for protocol in PROTOCOLS {
            let mut seen = Vec::new();
            let secret = run_link_exchange(protocol, |_, message| {
                seen.push(message.clone());
                message
            });
            assert_eq!(secret.unwrap(), b"secret");
            assert!(!seen.concat().windows(6).any(|bytes| bytes == b"secret"));
            let with = |step, forged: &[u8]| {
                run_link_exchange(protocol, |now, real| if now == step { forged.into() } else { real })
            };
            for (step, message) in seen.iter().enumerate() {
                for at in 0..message.len() {
                    let mut changed = message.clone();
                    changed[at] ^= 2;
                    assert_eq!(with(step, &changed), Err(LinkBroken));
                    assert_eq!(with(step, &message[..at]), Err(LinkBroken));
                }
            }
            let introduction = &seen[2][if protocol == Protocol::Legacy { 32 } else { 0 }..];
            assert_eq!(with(3, introduction), Err(LinkBroken));
        }
    }

    #[test]
    fn man_in_the_middle_succeeds_only_with_the_exact_code() {
        for (protocol, guess) in PROTOCOLS.into_iter().flat_map(|it| (0..32).map(move |guess| (it, guess))) {
            assert_eq!(code(guess).mailbox(protocol), code(7).mailbox(protocol), "the mailbox reveals no secret digit");
            let (attacker, first) = Newcomer::new(protocol, &code(guess), [3; 64]);
            let (sponsor, answer) = Sponsor::new(protocol, &code(7), [2; 64]);
            let (_, third) = attacker.reveal(&answer, b"attacker").unwrap();
            assert_eq!(sponsor.check(&first, &third).is_ok(), guess == 7);

            let (newcomer, first) = Newcomer::new(protocol, &code(7), [1; 64]);
            let (attacker, answer) = Sponsor::new(protocol, &code(guess), [4; 64]);
            let (newcomer, third) = newcomer.reveal(&answer, b"phone").unwrap();
            let key = match attacker.0 {
                Exchange::Cpace(party) => cpace_key(party, Role::Responder, &first).unwrap(),
                Exchange::Legacy(party) => party.derive_sponsor_key(&first, &third).unwrap().0,
            };
            assert_eq!(
                newcomer
                    .accept(&ConfirmedSponsor { key, may_add_settings: false }.grant(b"the attacker's key"))
                    .is_ok(),
                guess == 7
            );
        }
    }

    #[test]
    fn newcomer_rejects_the_identity_as_a_share() {
        for protocol in PROTOCOLS {
            assert!(Newcomer::new(protocol, &code(0), [1; 64]).0.reveal(&[0; 32], b"phone").is_err());
        }
    }

    #[test]
    fn each_protocol_has_its_own_mailbox() {
        assert_ne!(code(0).mailbox(Protocol::Cpace), code(0).mailbox(Protocol::Legacy));
    }
}
