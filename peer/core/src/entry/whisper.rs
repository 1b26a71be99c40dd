//! Whisper encryption: an envelope that every device stores and forwards, but only the recipients can decrypt.
//!
//! ```text
//!   one-time public key | check of the content key | slots: tag, wrapped content key | encrypted and padded content
//! ```
//!
//! The envelope does not name its recipients. A device finds its slot by a tag that only it and the author can compute,
//! so a whisper for others costs it one key exchange. Dummy slots hide the number of recipients. Tags, wrapped keys and
//! content are bound to pool, author and counter, so an envelope copied into another entry cannot be decrypted.

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::PoolId;
use rockpool_proto::limits::{WHISPER_BYTES_MIN, WHISPER_SLOTS_MIN};
use rockpool_proto::peer::v1 as wire;
use rockpool_seal::{ExchangeSecret, Key};

use super::{Body, EntryId, Kind, Recipient, Whisper};
use crate::common::rng::Rng;

/// The byte that marks the end of a whisper's plaintext. Zero padding follows.
const PADDING_MARK: u8 = 0x80;
/// The length of the tag at the start of each slot.
const TAG_BYTES: usize = 8;

impl Whisper {
    /// Encrypts the whisper, for the entry `id`, to the owners of the exchange keys in `readers`.
    pub(crate) fn encrypt_for_readers(&self, pool: PoolId, id: EntryId, readers: &[[u8; 32]], rng: &mut Rng) -> Bytes {
        let context = associated_data(pool, id);
        let (key, once) = (Key::new(rng.random_bytes()), ExchangeSecret::new(rng.random_bytes()));
        let mut readers = readers.to_vec();
        let count = readers.len().max(WHISPER_SLOTS_MIN).next_power_of_two();
        readers.resize_with(count, || ExchangeSecret::new(rng.random_bytes()).public());
        let slot = |reader| {
            let wrapped = key.wrap(reader, &context, &rng.random_bytes())?;
            Some(Bytes::from([&once.shared_tag(reader, &context)[..], &wrapped].concat()))
        };
        let mut slots: Vec<Bytes> = readers.iter().filter_map(slot).collect();
        slots.sort();

        let mut content = self.encode();
        content.push(PADDING_MARK);
        content.resize(content.len().max(WHISPER_BYTES_MIN).next_power_of_two(), 0);
        let envelope = wire::Envelope {
            public_key: once.public().to_vec().into(),
            key_check: key.check().to_vec().into(),
            slots,
            sealed: key.seal(rng.random_bytes(), &context, &content).into(),
        };
        envelope.encode_to_vec().into()
    }

    /// Decrypts the envelope of the entry `id`, if it was encrypted for that entry and this device.
    pub fn open(pool: PoolId, id: EntryId, secret: &ExchangeSecret, envelope: &Bytes) -> Option<Whisper> {
        let context = associated_data(pool, id);
        let envelope = wire::Envelope::decode(envelope.clone()).ok()?;
        let tag = secret.shared_tag(envelope.public_key.as_ref().try_into().ok()?, &context);
        let wrapped = envelope.slots.iter().find_map(|slot| slot.strip_prefix(&tag))?;
        // Key commitment: without this check an author could make two devices decrypt different messages.
        let key = secret.unwrap_key(&context, wrapped.try_into().ok()?);
        let key = key.filter(|key| envelope.key_check == key.check()[..])?;
        let content = key.open(&context, &envelope.sealed)?;
        let end = content.iter().rposition(|byte| *byte != 0).filter(|end| content[*end] == PADDING_MARK)?;
        Whisper::decode(&content[..end])
    }

    /// Returns an envelope's public key and the tags of its slots. They reveal the number of slots, as its size does.
    pub(crate) fn recipient_tags(envelope: &Bytes) -> Bytes {
        let envelope = wire::Envelope::decode(envelope.clone()).unwrap_or_default();
        let tags = envelope.slots.iter().filter_map(|slot| slot.get(..TAG_BYTES));
        [&envelope.public_key[..]].into_iter().chain(tags).flatten().copied().collect()
    }

    /// Returns whether the whisper in entry `id` is for this device, by the tags that the mailbox holds beside it.
    pub fn is_addressed_to(pool: PoolId, id: EntryId, secret: &ExchangeSecret, tags: &[u8]) -> bool {
        tags.split_first_chunk().is_some_and(|(public_key, tags)| {
            let own = secret.shared_tag(public_key, &associated_data(pool, id));
            tags.chunks(TAG_BYTES).any(|tag| tag == own)
        })
    }

    fn encode(&self) -> Vec<u8> {
        let to = match self.to {
            Recipient::Person(account) => wire::whisper::To::AccountId(account.0.to_vec().into()),
            Recipient::Device(device) => wire::whisper::To::DeviceId(device.0.to_vec().into()),
        };
        let kind = self.said.kind().unwrap_or(Kind::Later).to_wire().into();
        wire::Whisper { to: Some(to), kind, message: self.said.encode().into() }.encode_to_vec()
    }

    fn decode(content: &[u8]) -> Option<Whisper> {
        let whisper = wire::Whisper::decode(content).ok()?;
        let to = match whisper.to? {
            wire::whisper::To::AccountId(id) => Recipient::Person(id.as_ref().try_into().ok()?),
            wire::whisper::To::DeviceId(id) => Recipient::Device(id.as_ref().try_into().ok()?),
        };
        let said = Box::new(Body::decode(Kind::from_wire(whisper.kind), whisper.message));
        let is_fit = matches!(*said, Body::Text(_) | Body::FileOffer(_) | Body::Edit(_) | Body::Reaction(_));
        is_fit.then_some(Whisper { to, said })
    }
}

fn associated_data(pool: PoolId, id: EntryId) -> Vec<u8> {
    [b"rockpool 2026 whisper v1".as_slice(), &pool.0, &id.device.0, &id.counter.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::content::Root;
    use crate::common::rng::Seed;
    use crate::entry::{FileOffer, OfferPreview, Text};
    use rockpool_proto::{AccountId, DeviceId, limits};

    const POOL: PoolId = PoolId([1; 16]);
    const ID: EntryId = EntryId { device: DeviceId([2; 16]), counter: 7 };

    fn secret(number: u8) -> ExchangeSecret {
        ExchangeSecret::new([number; 32])
    }

    fn encrypted_whisper(said: Body, devices: u8) -> (Whisper, Bytes) {
        let whisper = Whisper { to: Recipient::Person(AccountId([3; 16])), said: Box::new(said) };
        let readers: Vec<_> = (1..=devices).map(|number| secret(number).public()).collect();
        let envelope = whisper.encrypt_for_readers(POOL, ID, &readers, &mut Seed::new([9; 32]).derive_rng("test"));
        (whisper, envelope)
    }

    #[test]
    fn whisper_decrypts_only_for_recipients_and_original_entry() {
        let (whisper, envelope) = encrypted_whisper(Body::Text("hush".into()), 2);
        let open = |pool, id, reader| Whisper::open(pool, id, &secret(reader), &envelope);
        assert_eq!([1, 2, 3].map(|reader| open(POOL, ID, reader)), [Some(whisper.clone()), Some(whisper), None]);
        assert_eq!(open(PoolId([4; 16]), ID, 1), None);
        assert_eq!(open(POOL, EntryId { counter: 8, ..ID }, 1), None);
        assert_eq!(open(POOL, EntryId { device: DeviceId([4; 16]), ..ID }, 1), None);
        for at in [5, 40, envelope.len() - 500, envelope.len() - 1] {
            let mut altered = envelope.to_vec();
            altered[at] ^= 1;
            assert_eq!(Whisper::open(POOL, ID, &secret(1), &altered.into()), None, "byte {at}");
            assert_eq!(Whisper::open(POOL, ID, &secret(1), &envelope.slice(..at)), None);
        }
    }

    #[test]
    fn whisper_size_hides_kind_and_recipient_count() {
        let (manifest_root, name) = (Root([5; 32]), "n".repeat(255));
        let files =
            FileOffer { manifest_root, manifest_bytes: 9, name, size_bytes: 1 << 40, file_count: 3, preview: None };
        let size = |said, devices| encrypted_whisper(said, devices).1.len();
        let smallest = size(Body::Text("a".into()), 1);
        assert_eq!([size(Body::Text("a".repeat(900).into()), 8), size(Body::FileOffer(files), 3)], [smallest; 2]);

        let tagged = vec![AccountId([1; 16]); limits::MESSAGE_TAGS_MAX];
        let longest = Text { tagged, ..Text::from("🐚".repeat(limits::MESSAGE_TEXT_CHARS_MAX)) };
        let largest = size(Body::Text(longest), 2 * limits::DEVICES_PER_ACCOUNT_MAX as u8);
        assert!(largest + 1024 < limits::ENTRY_BODY_BYTES_MAX);
    }

    #[test]
    fn largest_offer_with_a_preview_fits_in_a_whisper() {
        let jpeg =
            [0xff, 0xd8, 0xff].into_iter().cycle().take(limits::THUMBNAIL_BYTES_MAX / limits::THUMBNAILS_MAX - 1);
        let thumbnails = vec![("a".to_owned(), jpeg.collect()); limits::THUMBNAILS_MAX];
        let preview = OfferPreview::new("🐚".repeat(limits::CAPTION_CHARS_MAX), thumbnails).unwrap();
        let offer = FileOffer {
            manifest_root: Root([5; 32]),
            manifest_bytes: limits::MANIFEST_BYTES_MAX as u64,
            name: "🐚".repeat(limits::FILE_OFFER_NAME_CHARS_MAX),
            size_bytes: u64::MAX,
            file_count: u32::MAX,
            preview: Some(Box::new(preview)),
        };
        let (whisper, envelope) = encrypted_whisper(Body::FileOffer(offer), 2 * limits::DEVICES_PER_ACCOUNT_MAX as u8);
        assert!(envelope.len() + 1024 < limits::ENTRY_BODY_BYTES_MAX);
        assert_eq!(Whisper::open(POOL, ID, &secret(1), &envelope), Some(whisper));
    }
}
