//! A whisper in its envelope, and the keys with which a reader lets a later device read it.
//!
//! One device's whispers to the same devices form a *thread*. Their content keys derive from one thread key, which each
//! of them carries, so years of whispers are handed over with a few keys.

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::internal::peer::v1 as wire;
use rockpool_proto::limits::WHISPER_BYTES_MIN;
use rockpool_proto::{DeviceId, PoolId};
use rockpool_seal::{ExchangeSecret, Key};

use super::envelope::{Envelope, Readers, TAG_BYTES, associated_data, readers_from_wire, readers_to_wire};
use super::{Body, EntryId, Kind, Recipient, Whisper};
use crate::common::rng::Rng;

/// The next size would not fit an entry.
const PADDED_BYTES_MAX: usize = 32 << 10;

/// Names a [`WhisperKey`] by its author and its check value.
pub(crate) type WhisperKeyId = (DeviceId, [u8; 32]);

/// The key of a thread, or of a single whisper of a release that had no threads.
#[derive(Clone, Debug)]
pub(crate) struct WhisperKey {
    pub(crate) author: DeviceId,
    pub(crate) key: Key,
    pub(crate) is_thread_key: bool,
}

impl WhisperKey {
    pub(crate) fn id(&self) -> WhisperKeyId {
        (self.author, self.key.check())
    }

    pub(crate) fn to_wire(&self) -> wire::WhisperKey {
        wire::WhisperKey {
            author_device_id: self.author.0.to_vec().into(),
            key: self.key.as_bytes().to_vec().into(),
            is_thread_key: self.is_thread_key,
        }
    }

    pub(crate) fn from_wire(key: &wire::WhisperKey) -> Option<WhisperKey> {
        Some(WhisperKey {
            author: key.author_device_id.as_ref().try_into().ok()?,
            key: Key::new(key.key.as_ref().try_into().ok()?),
            is_thread_key: key.is_thread_key,
        })
    }
}

pub(crate) struct OpenedWhisper {
    pub(crate) whisper: Whisper,
    pub(crate) key: WhisperKey,
    /// The devices that have slots; empty if the whisper does not say.
    pub(crate) readers: Vec<DeviceId>,
}

impl OpenedWhisper {
    pub(crate) fn new(author: DeviceId, envelope: &Envelope, content_key: Key) -> Option<OpenedWhisper> {
        let whisper: wire::Whisper = envelope.open(&content_key)?;
        let to = match whisper.to? {
            wire::whisper::To::AccountId(id) => Recipient::Person(id.as_ref().try_into().ok()?),
            wire::whisper::To::DeviceId(id) => Recipient::Device(id.as_ref().try_into().ok()?),
        };
        let said = Box::new(Body::decode(Kind::from_wire(whisper.kind), whisper.message));
        let thread_key = whisper.thread_key.as_ref().try_into().ok().map(Key::new);
        let thread_key = thread_key.filter(|key| envelope.key_in_thread(key).is_some());
        matches!(*said, Body::Text(_) | Body::FileOffer(_) | Body::Edit(_) | Body::Reaction(_)).then(|| OpenedWhisper {
            whisper: Whisper { to, said },
            key: WhisperKey { author, is_thread_key: thread_key.is_some(), key: thread_key.unwrap_or(content_key) },
            readers: readers_from_wire(&whisper.reader_device_ids),
        })
    }
}

impl Whisper {
    /// Encrypts the whisper for the entry `id`.
    pub(crate) fn encrypt(
        &self,
        pool: PoolId,
        id: EntryId,
        thread_key: &Key,
        readers: &Readers,
        rng: &mut Rng,
    ) -> Bytes {
        let mut whisper = wire::Whisper {
            thread_key: thread_key.as_bytes().to_vec().into(),
            reader_device_ids: readers_to_wire(readers),
            ..self.to_wire()
        };
        if whisper.encoded_len() >= PADDED_BYTES_MAX {
            whisper.reader_device_ids.clear();
        }
        Envelope::seal(&associated_data(pool, id), whisper.encode_to_vec(), WHISPER_BYTES_MIN, thread_key, readers, rng)
    }

    /// Encrypts the whisper as the releases without threads did.
    #[cfg(test)]
    pub(crate) fn encrypt_without_thread(&self, pool: PoolId, id: EntryId, readers: &Readers, rng: &mut Rng) -> Bytes {
        let (content, key) = (self.to_wire().encode_to_vec(), Key::new(rng.random_bytes()));
        Envelope::seal(&associated_data(pool, id), content, WHISPER_BYTES_MIN, &key, readers, rng)
    }

    /// Decrypts the envelope of the entry `id`, if it was encrypted for that entry and this device.
    pub fn open(pool: PoolId, id: EntryId, secret: &ExchangeSecret, envelope: &Bytes) -> Option<Whisper> {
        let envelope = Envelope::decode(pool, id, envelope)?;
        Some(OpenedWhisper::new(id.device, &envelope, envelope.key_in_slot(secret)?)?.whisper)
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

    fn to_wire(&self) -> wire::Whisper {
        let to = match self.to {
            Recipient::Person(account) => wire::whisper::To::AccountId(account.0.to_vec().into()),
            Recipient::Device(device) => wire::whisper::To::DeviceId(device.0.to_vec().into()),
        };
        let kind = self.said.kind().unwrap_or(Kind::Later).to_wire().into();
        wire::Whisper { to: Some(to), kind, message: self.said.encode().into(), ..wire::Whisper::default() }
    }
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
        let readers = (1..=devices).map(|number| (DeviceId([number; 16]), secret(number).public())).collect();
        let envelope =
            whisper.encrypt(POOL, ID, &Key::new([8; 32]), &readers, &mut Seed::new([9; 32]).derive_rng("test"));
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
        assert_eq!([size(Body::Text("a".repeat(800).into()), 8), size(Body::FileOffer(files), 3)], [smallest; 2]);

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
