//! Linking: two devices that share nothing but a short code agree on a key, through somebody whom they don't trust.
//!
//! ```text
//!   newcomer (shows the code)                      sponsor (is told the code)
//!   commitment: hash of x·G            ------>
//!                                      <------     answer: y·G
//!   reveal: x·G, sealed introduction   ------>
//!                                      <------     grant: sealed gift
//! ```
//!
//! G is the code, hashed onto ristretto255, as in CPace. So nothing that travels lets a guess be tried at leisure: who sits in
//! the middle has to settle on one code with the share that they send, and is right once in 2^30. Every step consumes
//! its side, so there is no second guess.

use curve25519_dalek::ristretto::{CompressedRistretto, RistrettoPoint};
use curve25519_dalek::scalar::Scalar;
use curve25519_dalek::traits::IsIdentity;
use zeroize::Zeroizing;

use crate::key::{Key, NONCE_BYTES};
use crate::letters;

/// Digits at the beginning of a code by which the two find each other. The others are secret.
const SLOT_DIGITS: usize = 5;
/// A link's key seals two messages, each with a nonce and a context of its own.
const INTRODUCTION: [u8; NONCE_BYTES] = [1; NONCE_BYTES];
const GIFT: [u8; NONCE_BYTES] = [2; NONCE_BYTES];

/// What a person carries from one screen to the other: `7G2M-Q4XD-09TB`.
pub struct LinkCode(Zeroizing<[u8; 11]>);

impl LinkCode {
    /// From secret random bytes.
    pub fn new(chance: [u8; 11]) -> LinkCode {
        LinkCode(Zeroizing::new(letters::digits(chance)))
    }

    /// What somebody typed; `None` after a slip.
    pub fn parse(text: &str) -> Option<LinkCode> {
        letters::read(text).map(LinkCode::new)
    }

    /// What is shown.
    pub fn text(&self) -> String {
        letters::write(&*self.0)
    }

    /// Names the mailbox, and says nothing of the secret digits.
    pub fn slot(&self) -> [u8; 32] {
        blake3::derive_key("rockpool 2026 link slot v1", &self.0[..SLOT_DIGITS])
    }
}

/// The other side has another code, or somebody between the two has meddled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the two devices don't have the same code, or somebody between them has meddled")]
pub struct LinkBroken;

/// One side's part of the exchange.
struct Share {
    secret: Zeroizing<[u8; 64]>,
    public: [u8; 32],
}

impl Share {
    fn new(code: &LinkCode, chance: [u8; 64]) -> Share {
        let mut wide = Zeroizing::new([0; 64]);
        let mut hasher = blake3::Hasher::new_derive_key("rockpool 2026 link generator v1");
        hasher.update(&*code.0).finalize_xof().fill(&mut *wide);
        let public = RistrettoPoint::from_uniform_bytes(&wide) * Scalar::from_bytes_mod_order_wide(&chance);
        Share { secret: Zeroizing::new(chance), public: public.compress().0 }
    }

    /// `both` are the newcomer's share and the sponsor's.
    fn agree(&self, other: &[u8], both: [&[u8]; 2]) -> Result<Key, LinkBroken> {
        let other = CompressedRistretto::from_slice(other).ok().and_then(|point| point.decompress());
        // With the identity, the key would be the same whatever the code.
        let other = other.filter(|point| !point.is_identity()).ok_or(LinkBroken)?;
        let shared = (other * Scalar::from_bytes_mod_order_wide(&self.secret)).compress();
        Ok(key_of(&shared.0, both))
    }
}

fn key_of(shared: &[u8; 32], [newcomer, sponsor]: [&[u8]; 2]) -> Key {
    Key::new(blake3::derive_key("rockpool 2026 link key v1", &Zeroizing::new([shared, newcomer, sponsor].concat())))
}

fn commitment_to(share: &[u8]) -> [u8; 32] {
    blake3::derive_key("rockpool 2026 link commitment v1", share)
}

/// The new device, until it is answered.
pub struct Newcomer(Share);

impl Newcomer {
    /// From secret random bytes; also gives the commitment.
    pub fn begin(code: &LinkCode, chance: [u8; 64]) -> (Newcomer, [u8; 32]) {
        let share = Share::new(code, chance);
        let commitment = commitment_to(&share.public);
        (Newcomer(share), commitment)
    }

    /// Takes the answer, and says who it is to whoever has the code.
    pub fn reveal(self, answer: &[u8], introduction: &[u8]) -> Result<(Revealed, Vec<u8>), LinkBroken> {
        let key = self.0.agree(answer, [&self.0.public, answer])?;
        let reveal = [&self.0.public[..], &key.seal(INTRODUCTION, &INTRODUCTION, introduction)].concat();
        Ok((Revealed(key), reveal))
    }
}

/// The new device, until it is granted.
pub struct Revealed(Key);

impl Revealed {
    /// The gift, if it is from somebody who has the code.
    pub fn accept(self, grant: &[u8]) -> Result<Zeroizing<Vec<u8>>, LinkBroken> {
        self.0.open(&GIFT, grant).map(Zeroizing::new).ok_or(LinkBroken)
    }
}

/// The old device, until the new one has revealed itself.
pub struct Sponsor {
    share: Share,
}

impl Sponsor {
    /// From secret random bytes; also gives the answer.
    pub fn answer(code: &LinkCode, chance: [u8; 64]) -> (Sponsor, [u8; 32]) {
        let share = Share::new(code, chance);
        let answer = share.public;
        (Sponsor { share }, answer)
    }

    /// The introduction, if it is from who made the commitment, and they have the code.
    pub fn check(self, commitment: &[u8], reveal: &[u8]) -> Result<(Convinced, Vec<u8>), LinkBroken> {
        let (share, sealed) = reveal.split_at_checked(32).ok_or(LinkBroken)?;
        if commitment_to(share) != commitment {
            return Err(LinkBroken);
        }
        let key = self.share.agree(share, [share, &self.share.public])?;
        let introduction = key.open(&INTRODUCTION, sealed).ok_or(LinkBroken)?;
        Ok((Convinced(key), introduction))
    }
}

/// The old device, which knows whom it talks to.
pub struct Convinced(Key);

impl Convinced {
    /// Seals the gift for the new device.
    pub fn grant(self, gift: &[u8]) -> Vec<u8> {
        self.0.seal(GIFT, &GIFT, gift)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(last: u8) -> LinkCode {
        LinkCode::new([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, last])
    }

    /// A whole link, whose four messages pass through `carry`.
    fn link(mut carry: impl FnMut(usize, Vec<u8>) -> Vec<u8>) -> Result<Vec<u8>, LinkBroken> {
        let (newcomer, commitment) = Newcomer::begin(&code(0), [1; 64]);
        let commitment = carry(0, commitment.into());
        let (sponsor, answer) = Sponsor::answer(&LinkCode::parse(&code(0).text()).unwrap(), [2; 64]);
        let (revealed, reveal) = newcomer.reveal(&carry(1, answer.into()), b"phone")?;
        let (convinced, introduction) = sponsor.check(&commitment, &carry(2, reveal))?;
        assert_eq!(introduction, b"phone");
        Ok(revealed.accept(&carry(3, convinced.grant(b"secret")))?.to_vec())
    }

    #[test]
    fn the_gift_arrives_unless_any_byte_is_changed_or_missing() {
        let mut seen = Vec::new();
        let gift = link(|_, message| {
            seen.push(message.clone());
            message
        });
        assert_eq!(gift.unwrap(), b"secret");
        assert!(!seen.concat().windows(6).any(|bytes| bytes == b"secret"));
        for (step, message) in seen.iter().enumerate() {
            for at in 0..message.len() {
                let mut changed = message.clone();
                changed[at] ^= 2;
                for forged in [&changed[..], &message[..at]] {
                    assert_eq!(link(|now, real| if now == step { forged.into() } else { real }), Err(LinkBroken));
                }
            }
        }
        let reflected = link(|step, real| if step == 3 { seen[2][32..].into() } else { real });
        assert_eq!(reflected, Err(LinkBroken), "its own introduction is no gift");
    }

    #[test]
    fn a_man_in_the_middle_fools_either_side_only_with_the_very_code() {
        for guess in 0..32 {
            assert_eq!(code(guess).slot(), code(7).slot(), "the slot is no help");
            let (false_newcomer, commitment) = Newcomer::begin(&code(guess), [3; 64]);
            let (sponsor, answer) = Sponsor::answer(&code(7), [2; 64]);
            let (_, reveal) = false_newcomer.reveal(&answer, b"thief").unwrap();
            assert_eq!(sponsor.check(&commitment, &reveal).is_ok(), guess == 7);

            let (newcomer, _) = Newcomer::begin(&code(7), [1; 64]);
            let false_sponsor = Share::new(&code(guess), [4; 64]);
            let (revealed, reveal) = newcomer.reveal(&false_sponsor.public, b"phone").unwrap();
            let key = false_sponsor.agree(&reveal[..32], [&reveal[..32], &false_sponsor.public]).unwrap();
            assert_eq!(revealed.accept(&Convinced(key).grant(b"a key that he knows")).is_ok(), guess == 7);
        }
    }

    #[test]
    fn the_share_that_fits_every_code_is_refused() {
        let identity = [0; 32];
        assert!(Newcomer::begin(&code(0), [1; 64]).0.reveal(&identity, b"phone").is_err());
        let (sponsor, answer) = Sponsor::answer(&code(0), [2; 64]);
        let sealed = key_of(&identity, [&identity, &answer]).seal(INTRODUCTION, &INTRODUCTION, b"thief");
        assert!(sponsor.check(&commitment_to(&identity), &[&identity[..], &sealed].concat()).is_err());
    }
}
