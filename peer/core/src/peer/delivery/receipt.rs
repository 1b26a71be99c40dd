//! The content of a delivery receipt, and its signed and encrypted form.

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::internal::peer::v1 as wire;
use rockpool_proto::limits::RECEIPT_RANGES_MAX;
use rockpool_proto::{DeviceId, PoolId};
use rockpool_seal::Key;
use rockpool_trust::identity::SigningContext;

use super::ranges::Ranges;
use crate::common::local_device::LocalDevice;
use crate::common::rng::Rng;
use crate::entry::{EntryHash, EntryId};
use crate::log::MessageLog;
use crate::network::frame::Frame;
use crate::peer::membership::Membership;
use crate::peer::sender::Sender;

/// The largest encoded receipt: two lists of ranges, and room for the other fields.
pub(super) const RECEIPT_BYTES_MAX: usize = 2 * RECEIPT_RANGES_MAX * 16 + 1_024;
const RECEIPTS_PER_FRAME_MAX: usize = 16;

/// What one device has of one author's chain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Receipt {
    /// An entry at or after all counters below. Its hash identifies their branch, since a chain can be rewritten.
    pub(super) head: Option<(u64, EntryHash)>,
    pub(super) stored: Ranges,
    pub(super) read: Ranges,
    /// The first whisper with a slot for the device. Earlier ones may predate the author's knowledge of the device.
    pub(super) first_whisper: Option<u64>,
    /// The last handover that the device decrypted, which may have let it read earlier whispers; 0 if there is none.
    /// It is `None` from earlier releases, which also list the offers that they cannot read.
    pub(super) last_handover: Option<u64>,
}

impl Receipt {
    pub(super) fn head_counter(&self) -> u64 {
        self.head.map_or(0, |(counter, _)| counter)
    }

    /// Returns whether the receipt is about the branch of `author`'s chain that is in the log.
    pub(super) fn matches(&self, log: &MessageLog, author: DeviceId) -> bool {
        self.head.is_some_and(|(counter, hash)| log.hash_of(EntryId { device: author, counter }) == Some(hash))
    }

    pub(super) fn move_head_to_end(&mut self, log: &MessageLog, author: DeviceId) {
        let counter = log.chain_length(author);
        self.head = log.hash_of(EntryId { device: author, counter }).map(|hash| (counter, hash));
    }

    pub(super) fn to_wire(&self) -> wire::ReceiptContent {
        wire::ReceiptContent {
            head_counter: self.head_counter(),
            head_hash: self.head.map(|(_, hash)| Bytes::copy_from_slice(&hash.0)).unwrap_or_default(),
            stored: self.stored.encode(),
            read: self.read.encode(),
            first_whisper: Some(self.first_whisper.unwrap_or(0)),
            last_handover: self.last_handover,
        }
    }

    /// Converts from the wire type, dropping whatever lies beyond the head.
    pub(super) fn from_wire(content: &wire::ReceiptContent) -> Option<Receipt> {
        let head = content.head_counter;
        Some(Receipt {
            head: Some((head, EntryHash(content.head_hash.as_ref().try_into().ok()?))),
            stored: Ranges::decode(&content.stored)?.up_to(head),
            read: Ranges::decode(&content.read)?.up_to(head),
            first_whisper: content.first_whisper.filter(|first| (1..=head).contains(first)),
            last_handover: content.last_handover.filter(|last| *last <= head),
        })
    }

    /// Encrypts the receipt for `author` and signs it. Returns `None` while the author's exchange key is unknown.
    pub(super) fn seal(
        &self,
        local: &LocalDevice,
        membership: &Membership,
        author: DeviceId,
        rng: &mut Rng,
    ) -> Option<wire::DeliveryReceipt> {
        let (mut content, mut wrapped_key) = (self.to_wire().encode_to_vec(), Vec::new());
        if membership.authority().ledger().is_some() {
            let (key, context) = (Key::new(rng.random_bytes()), associated_data(local.pool, local.id, author));
            let exchange_key = membership.directory().device(author)?.exchange_key?.key;
            wrapped_key = key.wrap(&exchange_key, &context, &rng.random_bytes())?.to_vec();
            content = key.seal(rng.random_bytes(), &context, &content);
        }
        let mut sealed = wire::DeliveryReceipt {
            reader_device_id: local.id.0.to_vec().into(),
            author_device_id: author.0.to_vec().into(),
            wrapped_key: wrapped_key.into(),
            content: content.into(),
            signature: Bytes::new(),
        };
        let signature = local.keys.sign(SigningContext::DeliveryReceipt, &[&signed_bytes(local.pool, &sealed)]);
        sealed.signature = signature.to_vec().into();
        Some(sealed)
    }

    /// Verifies and decrypts `reader`'s receipt for this device.
    pub(super) fn open(
        local: &LocalDevice,
        membership: &Membership,
        reader: DeviceId,
        sealed: &wire::DeliveryReceipt,
    ) -> Option<Receipt> {
        let signer = &membership.directory().device(reader)?.key;
        signer.verify(SigningContext::DeliveryReceipt, &[&signed_bytes(local.pool, sealed)], &sealed.signature).ok()?;
        let mut content = sealed.content.clone();
        if !sealed.wrapped_key.is_empty() {
            let (secret, context) =
                (membership.authority().exchange_secret()?, associated_data(local.pool, reader, local.id));
            let key = secret.unwrap_key(&context, sealed.wrapped_key.as_ref().try_into().ok()?)?;
            content = key.open(&context, &content)?.into();
        }
        Receipt::from_wire(&wire::ReceiptContent::decode(content).ok()?)
    }
}

/// Returns a sealed receipt's author and reader.
pub(super) fn parties(sealed: &wire::DeliveryReceipt) -> Option<(DeviceId, DeviceId)> {
    Some((sealed.author_device_id.as_ref().try_into().ok()?, sealed.reader_device_id.as_ref().try_into().ok()?))
}

/// Sends receipts over the link to a device, if it understands them.
pub(super) fn send_receipts(sender: &mut Sender<'_>, to: DeviceId, receipts: &[wire::DeliveryReceipt]) {
    if sender.links.receipt_neighbours().any(|device| device == to) {
        receipts.chunks(RECEIPTS_PER_FRAME_MAX).for_each(|part| sender.send(to, Frame::Receipts(part.to_vec())));
    }
}

fn associated_data(pool: PoolId, reader: DeviceId, author: DeviceId) -> Vec<u8> {
    [b"rockpool 2026 delivery receipt v1".as_slice(), &pool.0, &reader.0, &author.0].concat()
}

fn signed_bytes(pool: PoolId, sealed: &wire::DeliveryReceipt) -> Vec<u8> {
    let key_length = (sealed.wrapped_key.len() as u64).to_be_bytes();
    [&pool.0[..], &sealed.author_device_id, &key_length, &sealed.wrapped_key, &sealed.content].concat()
}
