//! Entry bodies and their encoding.
//!
//! A body that exceeds one of this version's limits comes from a device with other limits. Like an unknown kind, it is
//! stored and forwarded but not shown. So limits can be raised without cutting off older devices.

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::peer::v1 as wire;
use rockpool_proto::{AccountId, DeviceId, limits};

use super::{Edit, EntryHash, EntryId, OfferPreview, Reaction, Snapshot, Span, Stroke};
use crate::common::content::Root;

/// The kind of an entry's body. It is part of the signed header, so it is known after the body is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A chat message.
    Text,
    /// An encrypted message for one account or device. Only the recipients learn its inner kind.
    Whisper,
    /// Replacement text for a message.
    Edit,
    /// A reaction to a message.
    Reaction,
    /// An offer of files.
    FileOffer,
    /// The withdrawal of a file offer.
    FileWithdraw,
    /// The retraction of another entry.
    Retract,
    /// An owner's statement of the last genuine entries of their revoked devices.
    Vouch,
    /// The removal of a member from the pool.
    RemoveMember,
    /// A line on the board.
    Stroke,
    /// The erasure of strokes from the board.
    Erasure,
    /// Many of the author's strokes, compacted into one body.
    Snapshot,
    /// An owner turns moderation on or off. The value is part of the kind, so members who may not read the body know it.
    Moderation(bool),
    /// A kind that only later versions know.
    Later,
}

impl Kind {
    pub(crate) fn from_wire(kind: i32) -> Kind {
        match wire::EntryKind::try_from(kind) {
            Ok(wire::EntryKind::Text) => Kind::Text,
            Ok(wire::EntryKind::Whisper) => Kind::Whisper,
            Ok(wire::EntryKind::Edit) => Kind::Edit,
            Ok(wire::EntryKind::Reaction) => Kind::Reaction,
            Ok(wire::EntryKind::FileOffer) => Kind::FileOffer,
            Ok(wire::EntryKind::FileWithdraw) => Kind::FileWithdraw,
            Ok(wire::EntryKind::Retract) => Kind::Retract,
            Ok(wire::EntryKind::Vouch) => Kind::Vouch,
            Ok(wire::EntryKind::RemoveMember) => Kind::RemoveMember,
            Ok(wire::EntryKind::Stroke) => Kind::Stroke,
            Ok(wire::EntryKind::Erasure) => Kind::Erasure,
            Ok(wire::EntryKind::Snapshot) => Kind::Snapshot,
            Ok(wire::EntryKind::ModerationOn) => Kind::Moderation(true),
            Ok(wire::EntryKind::ModerationOff) => Kind::Moderation(false),
            Ok(wire::EntryKind::Unspecified) | Err(_) => Kind::Later,
        }
    }

    pub(crate) fn to_wire(self) -> wire::EntryKind {
        match self {
            Kind::Text => wire::EntryKind::Text,
            Kind::Whisper => wire::EntryKind::Whisper,
            Kind::Edit => wire::EntryKind::Edit,
            Kind::Reaction => wire::EntryKind::Reaction,
            Kind::FileOffer => wire::EntryKind::FileOffer,
            Kind::FileWithdraw => wire::EntryKind::FileWithdraw,
            Kind::Retract => wire::EntryKind::Retract,
            Kind::Vouch => wire::EntryKind::Vouch,
            Kind::RemoveMember => wire::EntryKind::RemoveMember,
            Kind::Stroke => wire::EntryKind::Stroke,
            Kind::Erasure => wire::EntryKind::Erasure,
            Kind::Snapshot => wire::EntryKind::Snapshot,
            Kind::Moderation(true) => wire::EntryKind::ModerationOn,
            Kind::Moderation(false) => wire::EntryKind::ModerationOff,
            Kind::Later => wire::EntryKind::Unspecified,
        }
    }

    /// Returns whether the body is user content, which is stored in a separate table and deleted by retention.
    pub fn is_user_content(self) -> bool {
        matches!(self, Kind::Text | Kind::Whisper | Kind::Edit | Kind::Reaction) || self.is_board()
    }

    /// Returns whether the entry belongs to the whiteboard.
    pub fn is_board(self) -> bool {
        matches!(self, Kind::Stroke | Kind::Erasure | Kind::Snapshot)
    }

    /// Returns whether this is a control entry, which only changes the effect of other entries. Its body is never
    /// deleted, or devices that sync later would miss the effect.
    pub fn is_control_entry(self) -> bool {
        matches!(self, Kind::FileWithdraw | Kind::Retract | Kind::Vouch | Kind::RemoveMember)
    }
}

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// A chat message.
    Text(Text),
    /// An encrypted whisper, as it is signed, stored and forwarded.
    Envelope(Bytes),
    /// A whisper in plaintext: before encryption, or decrypted for an event. Never encoded.
    Whisper(Whisper),
    /// Replacement text for a message.
    Edit(Edit),
    /// A reaction to a message.
    Reaction(Reaction),
    /// Files that the author offers for download.
    FileOffer(FileOffer),
    /// Withdraws one of the author's file offers.
    FileWithdraw {
        /// The counter of the file offer's entry.
        counter: u64,
    },
    /// Retracts the given entry.
    Retract(EntryId),
    /// States the last genuine entry of each of the account's revoked devices.
    Vouch(Vec<LastEntry>),
    /// Ends a membership.
    RemoveMember(Removal),
    /// A line on the board.
    Stroke(Stroke),
    /// Erases strokes from the board. The spans move into the header when the entry is written.
    Erasure(Vec<Span>),
    /// A compacted copy of earlier whiteboard strokes, which replaces their original bodies.
    Snapshot(Snapshot),
    /// Allows or forbids that owners and admins retract messages of lower roles.
    Moderation(bool),
    /// A body whose kind or audience only later versions know. It is stored and forwarded, but not shown.
    Later,
    /// A body of a known kind that violates the named limit. It is stored and forwarded, but not shown.
    Unfit(&'static str),
    /// The body was deleted, for example by a retraction.
    Dropped,
    /// A body that is still encrypted. It is stored and forwarded, and shown once the key of its epoch arrives.
    Sealed,
}

impl Body {
    /// Returns the kind of an entry with this body, or `None` if the body does not determine it.
    pub(super) fn kind(&self) -> Option<Kind> {
        match self {
            Body::Text(_) => Some(Kind::Text),
            Body::Envelope(_) | Body::Whisper(_) => Some(Kind::Whisper),
            Body::Edit(_) => Some(Kind::Edit),
            Body::Reaction(_) => Some(Kind::Reaction),
            Body::FileOffer(_) => Some(Kind::FileOffer),
            Body::FileWithdraw { .. } => Some(Kind::FileWithdraw),
            Body::Retract(_) => Some(Kind::Retract),
            Body::Vouch(_) => Some(Kind::Vouch),
            Body::RemoveMember(_) => Some(Kind::RemoveMember),
            Body::Stroke(_) => Some(Kind::Stroke),
            Body::Erasure(_) => Some(Kind::Erasure),
            Body::Snapshot(_) => Some(Kind::Snapshot),
            Body::Moderation(on) => Some(Kind::Moderation(*on)),
            Body::Later | Body::Unfit(_) | Body::Dropped | Body::Sealed => None,
        }
    }

    /// Encodes the body, without salt.
    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            Body::Text(text) => text.to_wire().encode_to_vec(),
            Body::Envelope(sealed) => sealed.to_vec(),
            Body::Whisper(_) | Body::Erasure(_) | Body::Moderation(_) => Vec::new(),
            Body::Stroke(stroke) => stroke.encode(),
            Body::Snapshot(snapshot) => snapshot.encode(),
            Body::Edit(edit) => edit.encode(),
            Body::Reaction(reaction) => reaction.encode(),
            Body::FileOffer(offer) => offer.to_wire().encode_to_vec(),
            Body::FileWithdraw { counter } => wire::FileWithdraw { counter: *counter }.encode_to_vec(),
            Body::Retract(id) => wire::Retract { device_id: id_bytes(id.device), counter: id.counter }.encode_to_vec(),
            Body::Vouch(devices) => {
                wire::Vouch { devices: devices.iter().copied().map(LastEntry::to_wire).collect() }.encode_to_vec()
            }
            Body::RemoveMember(Removal { account, since_change }) => {
                let account_id = Bytes::copy_from_slice(account.as_bytes());
                wire::RemoveMember { account_id, since_change: *since_change }.encode_to_vec()
            }
            Body::Later | Body::Unfit(_) | Body::Dropped | Body::Sealed => Vec::new(),
        }
    }

    /// Decodes a body of the given kind, without salt.
    pub(crate) fn decode(kind: Kind, message: Bytes) -> Body {
        const MALFORMED_REASON: &str = "it doesn't decode";
        let read = match kind {
            Kind::Text => {
                wire::Text::decode(message).map_err(|_| MALFORMED_REASON).and_then(Text::from_wire).map(Body::Text)
            }
            Kind::Whisper => Ok(Body::Envelope(message)),
            Kind::Edit => Edit::decode(message).map(Body::Edit),
            Kind::Reaction => Reaction::decode(message).map(Body::Reaction),
            Kind::FileOffer => {
                let offer = wire::FileOffer::decode(message).map_err(|_| MALFORMED_REASON);
                offer.and_then(FileOffer::from_wire).map(Body::FileOffer)
            }
            Kind::FileWithdraw => {
                let withdraw = wire::FileWithdraw::decode(message).map_err(|_| MALFORMED_REASON);
                withdraw.map(|withdraw| Body::FileWithdraw { counter: withdraw.counter })
            }
            Kind::Retract => {
                let retract = wire::Retract::decode(message).map_err(|_| MALFORMED_REASON);
                retract.and_then(|retract| parse_entry_id(&retract.device_id, retract.counter)).map(Body::Retract)
            }
            Kind::Vouch => {
                let vouch = wire::Vouch::decode(message).map_err(|_| MALFORMED_REASON);
                let devices = vouch.and_then(|vouch| vouch.devices.iter().map(LastEntry::from_wire).collect());
                devices.map(Body::Vouch)
            }
            Kind::RemoveMember => {
                let removal = wire::RemoveMember::decode(message).map_err(|_| MALFORMED_REASON);
                removal.and_then(Removal::from_wire).map(Body::RemoveMember)
            }
            Kind::Stroke => Stroke::decode(message).map(Body::Stroke),
            Kind::Erasure => Ok(Body::Erasure(Vec::new())),
            Kind::Snapshot => Snapshot::decode(message).map(Body::Snapshot),
            Kind::Moderation(on) => Ok(Body::Moderation(on)),
            Kind::Later => Ok(Body::Later),
        };
        read.unwrap_or_else(Body::Unfit)
    }
}

/// The recipient of a whisper. The author's own devices can read it too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipient {
    /// Every device that this account has in the pool, now or later.
    Person(AccountId),
    /// The whisper is addressed to this one device.
    Device(DeviceId),
}

/// A decrypted whisper.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Whisper {
    pub to: Recipient,
    /// The whisper's content: a text, a file offer, an edit or a reaction.
    pub said: Box<Body>,
}

/// The last entry of a revoked device that its owner acknowledges as genuine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastEntry {
    /// The device that wrote the entry.
    pub device: DeviceId,
    /// The counter of the last genuine entry; 0 if the device has none.
    pub counter: u64,
    /// The hash of the last genuine entry; `None` if the device has none.
    pub hash: Option<EntryHash>,
}

impl LastEntry {
    fn to_wire(self) -> wire::LastEntry {
        wire::LastEntry {
            device_id: id_bytes(self.device),
            counter: self.counter,
            hash: self.hash.map(|hash| Bytes::copy_from_slice(&hash.0)).unwrap_or_default(),
        }
    }

    fn from_wire(last: &wire::LastEntry) -> Result<LastEntry, &'static str> {
        let EntryId { device, counter } = parse_entry_id(&last.device_id, last.counter)?;
        let hash = match (counter, last.hash.len()) {
            (0, 0) => None,
            (1.., 32) => Some(EntryHash(last.hash.as_ref().try_into().expect("the length was checked by the match"))),
            _ => return Err("the hash of the entry that it vouches for"),
        };
        Ok(LastEntry { device, counter, hash })
    }
}

/// The removal of a member by a member with a higher role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Removal {
    /// The account that loses its membership.
    pub account: AccountId,
    /// Identifies the membership to end, by the sequence number that the cluster gave to the pool change that started
    /// it.
    pub since_change: u64,
}

impl Removal {
    fn from_wire(removal: wire::RemoveMember) -> Result<Removal, &'static str> {
        let account = AccountId::try_from(removal.account_id.as_ref()).map_err(|_| "whom it removes")?;
        Ok(Removal { account, since_change: removal.since_change })
    }
}

/// A chat message.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Text {
    /// The message as its author wrote it.
    pub text: String,
    /// The message that this one replies to.
    pub reply_to: Option<EntryId>,
    /// The accounts that are mentioned, and should be notified.
    pub tagged: Vec<AccountId>,
}

impl From<String> for Text {
    fn from(text: String) -> Text {
        Text { text, ..Text::default() }
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Text {
        text.to_owned().into()
    }
}

impl Text {
    fn to_wire(&self) -> wire::Text {
        wire::Text {
            text: self.text.clone(),
            reply_to: self.reply_to.map(|id| wire::EntryRef { device_id: id_bytes(id.device), counter: id.counter }),
            tagged_account_ids: self.tagged.iter().map(|id| Bytes::copy_from_slice(id.as_bytes())).collect(),
        }
    }

    fn from_wire(text: wire::Text) -> Result<Text, &'static str> {
        if text.text.chars().count() > limits::MESSAGE_TEXT_CHARS_MAX {
            return Err("its text is too long");
        }
        if text.tagged_account_ids.len() > limits::MESSAGE_TAGS_MAX {
            return Err("it tags too many people");
        }
        let tagged = text.tagged_account_ids.iter().map(|id| AccountId::try_from(id.as_ref()));
        Ok(Text {
            text: text.text,
            reply_to: text.reply_to.map(|id| parse_entry_id(&id.device_id, id.counter)).transpose()?,
            tagged: tagged.collect::<Result<_, _>>().map_err(|_| "whom it tags")?,
        })
    }
}

/// A file offer. The entry's signature covers the manifest through its root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileOffer {
    /// BLAKE3 of the encoded manifest.
    pub manifest_root: Root,
    /// The length of the encoded manifest.
    pub manifest_bytes: u64,
    /// The name of the file or folder, or of the first of several. Comes from another device: sanitize before showing.
    pub name: String,
    /// The total size of all files.
    pub size_bytes: u64,
    pub file_count: u32,
    /// The caption and thumbnails. The offers that the log keeps in memory lack them: see `MessageLog::offer_preview`.
    pub preview: Option<Box<OfferPreview>>,
}

impl FileOffer {
    fn to_wire(&self) -> wire::FileOffer {
        wire::FileOffer {
            manifest_root: Bytes::copy_from_slice(&self.manifest_root.0),
            manifest_bytes: self.manifest_bytes,
            name: self.name.clone(),
            size_bytes: self.size_bytes,
            file_count: self.file_count,
            preview: self.preview.as_deref().map(OfferPreview::to_wire),
        }
    }

    fn from_wire(offer: wire::FileOffer) -> Result<FileOffer, &'static str> {
        if offer.manifest_bytes > limits::MANIFEST_BYTES_MAX as u64 {
            return Err("its manifest is too long");
        }
        if offer.name.chars().count() > limits::FILE_OFFER_NAME_CHARS_MAX {
            return Err("its name is too long");
        }
        Ok(FileOffer {
            manifest_root: Root::try_from(offer.manifest_root.as_ref()).map_err(|_| "its manifest's root")?,
            manifest_bytes: offer.manifest_bytes,
            name: offer.name,
            size_bytes: offer.size_bytes,
            file_count: offer.file_count,
            preview: offer.preview.map(|preview| Box::new(OfferPreview::from_wire(preview))),
        })
    }
}

fn id_bytes(device: DeviceId) -> Bytes {
    Bytes::copy_from_slice(device.as_bytes())
}

fn parse_entry_id(device: &[u8], counter: u64) -> Result<EntryId, &'static str> {
    let device = DeviceId::try_from(device).map_err(|_| "the device of the entry that it names")?;
    Ok(EntryId { device, counter })
}
