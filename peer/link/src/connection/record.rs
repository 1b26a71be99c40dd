//! DTLS 1.2 records after the handshake (RFC 6347, section 4.1), protected with AES-128-GCM (RFC 5288).
//!
//! Records are encrypted and decrypted in the driver's buffers, without allocating or copying.
//!
//! ```text
//!   type 1 | version 2 | epoch 2 | sequence number 6 | length 2 | explicit nonce 8 | ciphertext | tag 16
//! ```

use ring::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

use super::keys::TrafficKey;

pub(super) const ALERT: u8 = 21;
pub(super) const APPLICATION_DATA: u8 = 23;

const VERSION: [u8; 2] = [0xfe, 0xfd];
const HEADER_BYTES: usize = 13;
const TAG_BYTES: usize = 16;
/// The offset of the plaintext in a record.
pub(super) const PAYLOAD_OFFSET: usize = HEADER_BYTES + 8;
pub(super) const OVERHEAD_BYTES: usize = PAYLOAD_OFFSET + TAG_BYTES;

/// Record numbers hold the epoch above a sequence number of 48 bits. There is no renegotiation, so the epoch stays 1.
const EPOCH_1: u64 = 1 << 48;
const EPOCH_2: u64 = 2 << 48;
/// Lower sequence numbers belong to the DTLS library, which sends `Finished` at most 15 times. They must stay within
/// the peer's replay window, which may be as short as 64. The library's explicit nonces are random, and ours count.
const FIRST_SEQUENCE_NUMBER: u64 = 24;
/// The bytes after which a key is replaced. RFC 9325, section 4.4, allows AES-GCM 2^24.5 records of 16 KiB, or 388 GB.
pub(crate) const KEY_BYTES_MAX: u64 = 300_000_000_000;
/// The length of the replay window, in units of 64 records. It tolerates 90 ms of reordering at 1 Gbit/s.
const REPLAY_WORDS: usize = 128;

/// Splits the first record off a datagram. Returns `None` if it is truncated.
pub(super) fn split_record(datagram: &mut [u8]) -> Option<(&mut [u8], &mut [u8])> {
    let header = datagram.first_chunk::<HEADER_BYTES>()?;
    let length = usize::from(u16::from_be_bytes([header[11], header[12]]));
    datagram.split_at_mut_checked(HEADER_BYTES + length)
}

struct Cipher {
    key: LessSafeKey,
    salt: [u8; 4],
    /// The bytes of all records under this key. Their headers make up for the tag's block and a partial one.
    used_bytes: u64,
}

impl Cipher {
    fn new(key: &TrafficKey) -> Cipher {
        let unbound = UnboundKey::new(&AES_128_GCM, &*key.key).expect("an AES-128 key has 16 bytes");
        Cipher { key: LessSafeKey::new(unbound), salt: key.salt, used_bytes: 0 }
    }

    /// Returns the nonce and the authenticated data for a record's header and explicit nonce.
    fn inputs(&self, head: &[u8; PAYLOAD_OFFSET], payload_bytes: u16) -> (Nonce, Aad<[u8; 13]>) {
        let (mut nonce, mut aad) = ([0; 12], [0; 13]);
        nonce[..4].copy_from_slice(&self.salt);
        nonce[4..].copy_from_slice(&head[HEADER_BYTES..]);
        aad[..8].copy_from_slice(&head[3..11]);
        aad[8..11].copy_from_slice(&head[..3]);
        aad[11..].copy_from_slice(&payload_bytes.to_be_bytes());
        (Nonce::assume_unique_for_key(nonce), Aad::from(aad))
    }
}

/// The record protection of an established connection.
pub(super) struct Records {
    write: Cipher,
    read: Cipher,
    next_number: u64,
    replay: ReplayWindow,
}

impl Records {
    pub(super) fn new(write: &TrafficKey, read: &TrafficKey) -> Records {
        Records {
            write: Cipher::new(write),
            read: Cipher::new(read),
            next_number: EPOCH_1 + FIRST_SEQUENCE_NUMBER,
            replay: ReplayWindow { newest_word: EPOCH_1 / 64, seen: [0; REPLAY_WORDS] },
        }
    }

    /// Turns the plaintext at [`PAYLOAD_OFFSET`] of `buffer` into a record, and returns the record's length. Returns
    /// `None` if the record does not fit or the sequence numbers are used up.
    pub(super) fn seal(&mut self, content_type: u8, buffer: &mut [u8], payload_bytes: usize) -> Option<usize> {
        let (head, rest) = buffer.get_mut(..OVERHEAD_BYTES + payload_bytes)?.split_first_chunk_mut()?;
        let (payload, tag) = rest.split_at_mut(payload_bytes);
        let length = u16::try_from(OVERHEAD_BYTES - HEADER_BYTES + payload_bytes).ok()?;
        let number = (self.next_number < EPOCH_2).then_some(self.next_number)?.to_be_bytes();
        self.next_number += 1;
        self.write.used_bytes += (OVERHEAD_BYTES + payload_bytes) as u64;
        let head: &mut [u8; PAYLOAD_OFFSET] = head;
        head[0] = content_type;
        head[1..3].copy_from_slice(&VERSION);
        head[3..11].copy_from_slice(&number);
        head[11..13].copy_from_slice(&length.to_be_bytes());
        head[13..].copy_from_slice(&number);
        let (nonce, aad) = self.write.inputs(head, u16::try_from(payload_bytes).ok()?);
        tag.copy_from_slice(self.write.key.seal_in_place_separate_tag(nonce, aad, payload).ok()?.as_ref());
        Some(OVERHEAD_BYTES + payload_bytes)
    }

    /// Decrypts a record in place. Returns `None` if it is forged, replayed or of another epoch.
    pub(super) fn open<'a>(&mut self, record: &'a mut [u8]) -> Option<&'a [u8]> {
        let (head, sealed) = record.split_first_chunk_mut::<PAYLOAD_OFFSET>()?;
        let number = u64::from_be_bytes(*head[3..].first_chunk()?);
        if !(EPOCH_1..EPOCH_2).contains(&number) || !self.replay.is_new(number) {
            return None;
        }
        let (nonce, aad) = self.read.inputs(head, u16::try_from(sealed.len().checked_sub(TAG_BYTES)?).ok()?);
        let payload = self.read.key.open_in_place(nonce, aad, sealed).ok()?;
        self.replay.insert(number);
        self.read.used_bytes += (OVERHEAD_BYTES + payload.len()) as u64;
        Some(payload)
    }

    /// Returns the bytes under the busier key. The peer's counts too, since browsers do not count for themselves.
    pub(super) fn used_key_bytes(&self) -> u64 {
        self.write.used_bytes.max(self.read.used_bytes)
    }
}

/// The record numbers seen recently, as a ring of bitmap words (RFC 6479).
struct ReplayWindow {
    newest_word: u64,
    seen: [u64; REPLAY_WORDS],
}

impl ReplayWindow {
    fn slot(word: u64) -> usize {
        (word % REPLAY_WORDS as u64) as usize
    }

    fn is_new(&self, number: u64) -> bool {
        let word = number / 64;
        word > self.newest_word
            || (self.newest_word - word < REPLAY_WORDS as u64
                && self.seen[Self::slot(word)] & (1 << (number % 64)) == 0)
    }

    fn insert(&mut self, number: u64) {
        let word = number / 64;
        for passed in (self.newest_word + 1..=word).take(REPLAY_WORDS) {
            self.seen[Self::slot(passed)] = 0;
        }
        self.newest_word = self.newest_word.max(word);
        self.seen[Self::slot(word)] |= 1 << (number % 64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair() -> (Records, Records) {
        let [one, other] = [1, 2].map(|byte| TrafficKey { key: [byte; 16].into(), salt: [byte; 4] });
        (Records::new(&one, &other), Records::new(&other, &one))
    }

    fn seal(records: &mut Records) -> Vec<u8> {
        let mut record = vec![7; OVERHEAD_BYTES + 5];
        assert_eq!(records.seal(APPLICATION_DATA, &mut record, 5), Some(record.len()));
        record
    }

    #[test]
    fn changed_truncated_and_reflected_records_are_rejected() {
        let (mut sender, mut receiver) = pair();
        let record = seal(&mut sender);
        for index in 0..record.len() {
            let mut changed = record.clone();
            changed[index] ^= 1;
            assert!(split_record(&mut changed).and_then(|(first, _)| receiver.open(first)).is_none(), "{index}");
            assert!(receiver.open(&mut record[..index].to_vec()).is_none(), "{index}");
        }
        assert!(sender.open(&mut record.clone()).is_none());
        assert_eq!(receiver.open(&mut record.clone()), Some(&[7; 5][..]), "failures do not use up the number");
    }

    #[test]
    fn a_late_record_is_accepted_once_and_only_within_the_window() {
        let (mut sender, mut receiver) = pair();
        let records: Vec<_> = (0..20_000).map(|_| seal(&mut sender)).collect();
        let mut opens = |index: usize| receiver.open(&mut records[index].clone()).is_some();
        assert!(opens(8_000) && opens(0) && opens(1));
        assert!(!opens(8_000) && !opens(0));
        assert!(opens(19_999));
        assert!(!opens(2) && !opens(8_000));
        assert!(opens(8_000 + 64 * REPLAY_WORDS), "a reused slot is cleared");
    }

    #[test]
    fn no_nonce_is_used_twice() {
        let (mut sender, _) = pair();
        sender.next_number = EPOCH_2 - 2;
        assert_ne!(seal(&mut sender)[HEADER_BYTES..PAYLOAD_OFFSET], seal(&mut sender)[HEADER_BYTES..PAYLOAD_OFFSET]);
        assert_eq!(sender.seal(APPLICATION_DATA, &mut [0; 64], 5), None);
    }
}
