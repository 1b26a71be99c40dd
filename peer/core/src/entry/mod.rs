//! A message log entry: a signed element of one device's hash chain.
//!
//! ```text
//!   header (exact bytes, protobuf EntryHeader)                        signature                     body
//!   pool, device, counter, previous hash, clock, kind, body hash   |  Ed25519(device key, header)  |  salt, message
//!                          ^ hash(header of counter-1)  ^ hash(body)
//! ```
//!
//! The chain links only the headers, so it still verifies after the body of a retracted entry is deleted. The salt,
//! which only the author can compute, prevents guessing a deleted body from its hash.
//!
//! The original bytes are signed, hashed, stored and relayed. They are never re-encoded, so fields and kinds from later
//! versions pass unchanged through a device that does not know them.

mod amendment;
mod body;
pub(crate) mod clock;
mod ending;
pub(crate) mod envelope;
mod error;
pub(crate) mod handover;
mod id;
mod preview;
mod replaced;
mod stroke;
pub(crate) mod whisper;

use std::fmt;

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::peer::v1 as wire;
use rockpool_proto::{AccountId, DeviceId, PoolId, limits};
use rockpool_seal::Key;
use rockpool_trust::{EntryPin, has_ledger};

pub use self::amendment::{Edit, Reaction};

pub use self::body::{Body, FileOffer, Kind, LastEntry, Recipient, Removal, Text, Whisper};
pub use self::clock::HybridTime;
use self::clock::{SignedTimes, display_time_ms, sort_time};
pub(crate) use self::ending::Ending;
#[doc(hidden)]
pub use self::ending::WithdrawalCause;
pub use self::error::EntryError;
pub use self::id::{EntryHash, EntryId};
pub use self::preview::{OfferPreview, PreviewError};
use self::replaced::TargetField;
pub(crate) use self::replaced::{Lineage, Replaced};
pub use self::stroke::{EntryRange, Snapshot, Span, Stroke};
use crate::compat::format_1;
use rockpool_trust::identity::{DeviceKeys, DevicePublicKey, SIGNATURE_BYTES, SigningContext};

#[doc(hidden)]
pub use crate::aliases::entry::*;

/// The sort key that gives entries the same order on every device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OrderKey {
    /// The entry's sort time: its timestamp, limited to what is plausible.
    pub time: HybridTime,
    /// The author and counter, which break ties identically on every device.
    pub id: EntryId,
}

/// The addressees of an entry; empty means the whole pool. Every device stores and forwards the header regardless.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Audience {
    /// Accounts whose devices are all addressed.
    pub accounts: Vec<AccountId>,
    /// Devices that are addressed by id.
    pub devices: Vec<DeviceId>,
}

impl Audience {
    /// Returns whether the entry is addressed to the whole pool.
    pub fn is_pool(&self) -> bool {
        self.accounts.is_empty() && self.devices.is_empty()
    }

    fn to_wire(&self) -> Option<wire::Audience> {
        (!self.is_pool()).then(|| wire::Audience {
            account_ids: self.accounts.iter().map(|id| Bytes::copy_from_slice(id.as_bytes())).collect(),
            device_ids: self.devices.iter().map(|id| Bytes::copy_from_slice(id.as_bytes())).collect(),
        })
    }

    fn from_wire(audience: Option<wire::Audience>) -> Result<Audience, EntryError> {
        let wire::Audience { account_ids, device_ids } = audience.unwrap_or_default();
        let malformed = |_| EntryError::Malformed("its audience");
        Ok(Audience {
            accounts: account_ids
                .iter()
                .map(|id| AccountId::try_from(id.as_ref()))
                .collect::<Result<_, _>>()
                .map_err(malformed)?,
            devices: device_ids
                .iter()
                .map(|id| DeviceId::try_from(id.as_ref()))
                .collect::<Result<_, _>>()
                .map_err(malformed)?,
        })
    }
}

/// The signed fields of an entry, other than its id and its body's hash.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Header {
    /// The hash of the author's previous entry; `None` for the first.
    pub previous: Option<EntryHash>,
    /// The hybrid timestamp that orders the entry.
    pub time: HybridTime,
    /// The author's wall clock, for display and for judging how plausible `time` is.
    pub wall_ms: u64,
    /// The newest sort time that the author had seen in other devices' entries.
    pub heard: HybridTime,
    /// A checkpoint: the author's entries before this counter are deleted. 0 and 1 mean that none are.
    pub first_kept: u64,
    pub audience: Audience,
    /// The epoch whose key encrypts the body (control entries are not encrypted); 0 in a pool without a ledger.
    pub group_epoch: u64,
    /// For an erasure, the whiteboard strokes that it erases; for a snapshot, the strokes that it holds.
    pub spans: Vec<Span>,
}

/// Exclusive upper bound on counters. A checkpoint lets a chain resume at any counter, and arithmetic on counters must
/// not overflow.
const COUNTER_END: u64 = 1 << 62;
/// Bytes of salt in front of each body.
const SALT_BYTES: usize = 16;

/// An entry's encoding format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// The body is inside the signed bytes: see `compat`.
    One,
    /// The first format-2 entry of a chain that began in format 1. It carries a checkpoint, which makes the chain start
    /// here only on devices that are not sent the format-1 entries.
    FirstOfTwo,
    /// The entry has a signed header and a separate body.
    Two,
}

/// A decoded entry with its original bytes. [`StoredEntry::verify`] checks its signature.
#[derive(Clone, PartialEq, Eq)]
pub struct StoredEntry {
    pub id: EntryId,
    /// The fields that the author signed, besides the entry's id and its body's hash.
    pub header: Header,
    /// The kind of body, known even after the body is deleted.
    pub kind: Kind,
    /// The decoded content.
    pub body: Body,
    pub(crate) format: Format,
    /// The entries of an abandoned branch that this entry stands in for.
    pub(crate) replaces: Vec<Replaced>,
    /// The hash of the entry that the body refers to, if the body is readable and has it.
    pub(crate) target_hash: Option<EntryHash>,
    /// The envelope, if the entry is a handover. It is empty while the body is missing or encrypted.
    pub(crate) handover: Option<Bytes>,
    hash: EntryHash,
    header_bytes: Bytes,
    signature: [u8; SIGNATURE_BYTES],
    /// The body's original bytes; empty once the body is deleted.
    body_bytes: Bytes,
}

impl fmt::Debug for StoredEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{:?} {:?}", self.id, self.header.time, self.body)
    }
}

impl StoredEntry {
    /// Creates and signs a new entry.
    pub fn write(keys: &DeviceKeys, pool: PoolId, counter: u64, header: Header, body: Body) -> StoredEntry {
        StoredEntry::write_sealed(keys, pool, counter, header, body, None, Lineage::default())
    }

    /// Creates and signs an entry whose body is encrypted with the key of the header's epoch. Control entries stay in
    /// plaintext, because they also apply on devices that lack the key.
    pub(crate) fn write_sealed(
        keys: &DeviceKeys,
        pool: PoolId,
        counter: u64,
        mut header: Header,
        mut body: Body,
        key: Option<&Key>,
        Lineage { follows_format_1, replaces, target_hash, handover, ending }: Lineage,
    ) -> StoredEntry {
        let format = if follows_format_1 { Format::FirstOfTwo } else { Format::Two };
        if follows_format_1 {
            header.first_kept = counter;
        }
        let id = EntryId { device: keys.device_id(), counter };
        let kind = body.kind().unwrap_or(Kind::Later);
        match &mut body {
            Body::Erasure(spans) => header.spans.append(spans),
            Body::Snapshot(snapshot) => header.spans.extend(snapshot.declared_span(id.device)),
            _ => {}
        }
        let salt = salt(keys, pool, counter, header.time);
        let trailer = ending.map_or_else(|| TargetField::write(target_hash), Ending::write);
        let message = [handover.as_deref().unwrap_or(&body.encode()), &trailer].concat();
        let body_bytes = match key.filter(|_| !kind.is_control_entry()) {
            Some(key) => {
                // A store restored from a backup may reuse a counter and a time, so the nonce also depends on the
                // message.
                let nonce = keys.derive("rockpool 2026 entry nonce v1", &[&salt, &message]);
                key.seal(
                    *nonce.first_chunk().expect("a 32-byte array has at least 16 bytes"),
                    &seal_context(id),
                    &message,
                )
            }
            None => [&salt[..], &message].concat(),
        };
        let header_bytes = wire::EntryHeader {
            pool_id: Bytes::copy_from_slice(pool.as_bytes()),
            device_id: Bytes::copy_from_slice(id.device.as_bytes()),
            counter,
            previous_hash: header.previous.map(|hash| Bytes::copy_from_slice(&hash.0)).unwrap_or_default(),
            clock_ms: header.time.ms,
            clock_counter: header.time.counter,
            wall_ms: header.wall_ms,
            kind: if handover.is_some() { handover::ENTRY_KIND } else { kind.to_wire().into() },
            body_hash: Bytes::copy_from_slice(&body_hash(&body_bytes)),
            first_kept: header.first_kept,
            audience: header.audience.to_wire(),
            group_epoch: header.group_epoch,
            heard_ms: header.heard.ms,
            heard_counter: header.heard.counter,
            spans: header.spans.iter().copied().map(Span::to_wire).collect(),
            follows_format_1,
            replaces: replaces.iter().copied().map(Replaced::to_wire).collect(),
            sealed: key.is_some() && !has_ledger(pool),
        };
        let header_bytes = Bytes::from(header_bytes.encode_to_vec());
        let signature = keys.sign(SigningContext::LogEntry, &[&header_bytes]);
        let hash = hash_of(&header_bytes);
        let body_bytes = body_bytes.into();
        StoredEntry {
            id,
            header,
            kind,
            body,
            format,
            replaces,
            target_hash,
            handover,
            hash,
            header_bytes,
            signature,
            body_bytes,
        }
    }

    /// Decodes an entry of `pool`, without checking its signature.
    pub fn from_wire(pool: PoolId, entry: wire::Entry) -> Result<StoredEntry, EntryError> {
        let may_be_format_1 = entry.body.is_empty() && entry.header.len() <= format_1::ENTRY_BYTES_MAX;
        let header = may_be_format_1.then(|| wire::EntryHeader::decode(entry.header.clone()).ok()).flatten();
        let format_1_body = header
            .as_ref()
            .filter(|header| header.body_hash.is_empty())
            .and_then(|_| format_1::entry_body(&entry.header));
        let header_max =
            if format_1_body.is_some() { format_1::ENTRY_BYTES_MAX } else { limits::ENTRY_HEADER_BYTES_MAX };
        for (bytes, max) in [(&entry.header, header_max), (&entry.body, limits::ENTRY_BODY_BYTES_MAX)] {
            if bytes.len() > max {
                return Err(EntryError::TooLong(bytes.len()));
            }
        }
        let signature =
            entry.signature.as_ref().try_into().map_err(|_| EntryError::Malformed("a signature has 64 bytes"))?;
        let header = header
            .map_or_else(|| wire::EntryHeader::decode(entry.header.clone()), Ok)
            .map_err(|_| EntryError::Malformed("its header doesn't decode"))?;
        if header.pool_id != pool.as_bytes()[..] {
            return Err(EntryError::OtherPool);
        }
        let device = DeviceId::try_from(header.device_id.as_ref()).map_err(|_| EntryError::Malformed("its device"))?;
        let previous = match (header.counter, header.previous_hash.len()) {
            (0, _) => return Err(EntryError::Malformed("counters begin with 1")),
            (COUNTER_END.., _) => return Err(EntryError::Malformed("a counter that no device reaches")),
            (1, 0) => None,
            (1, _) => return Err(EntryError::Malformed("a first entry has none before it")),
            (_, 32) => {
                Some(EntryHash(header.previous_hash.as_ref().try_into().expect("the length was checked by the match")))
            }
            _ => return Err(EntryError::Malformed("the hash of the entry before")),
        };
        if header.first_kept > header.counter {
            return Err(EntryError::Malformed("a checkpoint in the future"));
        }
        let format = match (&format_1_body, header.follows_format_1) {
            (Some(_), _) => Format::One,
            (None, true) => Format::FirstOfTwo,
            (None, false) => Format::Two,
        };
        let kind = Kind::from_wire(format_1_body.as_ref().map_or(header.kind, |(kind, _)| (*kind).into()));
        let is_sealed = (has_ledger(pool) || header.sealed) && header.group_epoch > 0 && !kind.is_control_entry();
        let audience = Audience::from_wire(header.audience)?;
        let body = match entry.body.len() {
            0 => format_1_body.map_or(Body::Dropped, |(_, message)| Body::decode(kind, message)),
            _ if body_hash(&entry.body) != header.body_hash[..] => return Err(EntryError::WrongBody),
            1..SALT_BYTES => Body::Unfit("it has no salt"),
            // Only later versions address an entry to a subset of the pool, encrypted so that the others cannot read
            // it.
            _ if !audience.is_pool() => Body::Later,
            _ if is_sealed => Body::Sealed,
            _ => Body::decode(kind, entry.body.slice(SALT_BYTES..)),
        };
        let replaces = header.replaces.iter().take(limits::ENTRIES_REPLACED_MAX);
        let replaces = replaces.filter_map(|replaced| Replaced::from_wire(replaced, header.counter)).collect();
        Ok(StoredEntry {
            id: EntryId { device, counter: header.counter },
            header: Header {
                previous,
                time: HybridTime { ms: header.clock_ms, counter: header.clock_counter },
                wall_ms: header.wall_ms,
                heard: HybridTime { ms: header.heard_ms, counter: header.heard_counter },
                first_kept: header.first_kept,
                audience,
                spans: header.spans.iter().take(limits::ERASURE_SPANS_MAX).filter_map(Span::from_wire).collect(),
                group_epoch: header.group_epoch,
            },
            kind,
            body,
            format,
            replaces,
            target_hash: entry.body.get(SALT_BYTES..).filter(|_| !is_sealed).and_then(|it| TargetField::read(kind, it)),
            handover: (header.kind == handover::ENTRY_KIND).then(Bytes::new),
            hash: hash_of(&entry.header),
            header_bytes: entry.header,
            signature,
            body_bytes: entry.body,
        })
    }

    /// Returns a stand-in for indexing. It has no bytes, so it must be neither stored nor sent.
    pub(crate) fn outline(id: EntryId, header: Header, kind: Kind, hash: EntryHash) -> StoredEntry {
        StoredEntry {
            id,
            header,
            kind,
            body: Body::Dropped,
            format: Format::Two,
            replaces: Vec::new(),
            target_hash: None,
            handover: None,
            hash,
            header_bytes: Bytes::new(),
            signature: [0; SIGNATURE_BYTES],
            body_bytes: Bytes::new(),
        }
    }

    /// Decrypts the body with the key of its epoch. The original bytes stay unchanged.
    pub(crate) fn unseal(&mut self, key: &Key) {
        let message = key.open(&seal_context(self.id), &self.body_bytes);
        self.target_hash = message.as_ref().and_then(|message| TargetField::read(self.kind, message));
        self.handover = self.handover.take().map(|_| message.clone().unwrap_or_default().into());
        self.body = match message {
            Some(message) => Body::decode(self.kind, message.into()),
            None => Body::Unfit("the key of its epoch doesn't open it"),
        };
    }

    /// Returns the reference (id and hash) by which the ledger names this entry.
    pub fn pin(&self) -> EntryPin {
        EntryPin { device: self.id.device, counter: self.id.counter, hash: self.hash.0 }
    }

    /// Returns whether the entry is one that its author wrote again after a rollback.
    #[doc(hidden)]
    pub fn is_replacement(&self) -> bool {
        !self.replaces.is_empty()
    }

    /// Returns what a withdrawal says of its cause.
    pub(crate) fn ending(&self) -> Option<Ending> {
        Ending::read(self.kind, self.body_bytes.get(SALT_BYTES..)?)
    }

    /// Converts to the wire type without copying header or body.
    pub fn to_wire(&self) -> wire::Entry {
        wire::Entry {
            header: self.header_bytes.clone(),
            signature: Bytes::copy_from_slice(&self.signature),
            body: self.body_bytes.clone(),
        }
    }

    /// Returns the entry's approximate size in a frame.
    pub fn wire_bytes(&self) -> usize {
        self.header_bytes.len() + SIGNATURE_BYTES + self.body_bytes.len() + 16
    }

    /// Verifies the author's signature.
    pub fn verify(&self, key: &DevicePublicKey) -> Result<(), EntryError> {
        if key.device_id() != self.id.device {
            return Err(EntryError::BadSignature);
        }
        let signed = key.verify(SigningContext::LogEntry, &[&self.header_bytes], &self.signature);
        signed.map_err(|_| EntryError::BadSignature)
    }

    /// Returns the header's hash, which the next entry of the chain refers to.
    pub fn hash(&self) -> EntryHash {
        self.hash
    }

    /// Returns whether the body has been deleted.
    pub fn is_dropped(&self) -> bool {
        if self.format == Format::One { self.body == Body::Dropped } else { self.body_bytes.is_empty() }
    }

    /// Returns a copy without the body. The signed bytes of a format-1 entry still contain it.
    #[must_use]
    pub fn without_body(&self) -> StoredEntry {
        let handover = self.handover.as_ref().map(|_| Bytes::new());
        StoredEntry { body: Body::Dropped, body_bytes: Bytes::new(), target_hash: None, handover, ..self.clone() }
    }

    /// Returns whether the body is, or may be, user content. Of file offers, only those without a preview are not.
    pub(crate) fn may_hold_user_content(&self) -> bool {
        match &self.body {
            Body::FileOffer(offer) => offer.preview.is_some(),
            _ => self.kind.is_user_content() || self.kind == Kind::FileOffer,
        }
    }

    /// Returns the time to display as of `now_ms`: the author's wall clock, if plausible. The sort time may be ahead of
    /// every correct clock, because one fast clock advances all others; the displayed time never is.
    pub fn shown_ms(&self, now_ms: u64) -> u64 {
        display_time_ms(self.header.time, self.header.wall_ms, now_ms)
    }

    /// Returns the entry's sort time as of `now_ms`, and when that may change.
    pub(crate) fn sort_time(&self, now_ms: u64) -> (HybridTime, Option<u64>) {
        let Header { time, wall_ms, heard, .. } = self.header;
        sort_time(SignedTimes { time, wall_ms, heard }, now_ms)
    }
}

/// Derives the salt that precedes a body, so that a deleted body cannot be guessed from its hash. It looks random to
/// everyone but the author.
fn salt(keys: &DeviceKeys, pool: PoolId, counter: u64, time: HybridTime) -> [u8; SALT_BYTES] {
    let parts: [&[u8]; 4] = [&pool.0, &counter.to_be_bytes(), &time.ms.to_be_bytes(), &time.counter.to_be_bytes()];
    *keys.derive("rockpool 2026 entry salt v1", &parts).first_chunk().expect("a 32-byte array has at least 16 bytes")
}

/// Returns the associated data that binds a ciphertext to its entry, so that no device can pass off another's
/// ciphertext as its own.
fn seal_context(id: EntryId) -> Vec<u8> {
    [&id.device.0[..], &id.counter.to_be_bytes()].concat()
}

fn hash_of(header: &[u8]) -> EntryHash {
    EntryHash(rockpool_trust::header_hash(header))
}

fn body_hash(body: &[u8]) -> [u8; 32] {
    blake3::derive_key("rockpool 2026 entry body v1", body)
}
