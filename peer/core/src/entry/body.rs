//! What entries say, and how that is encoded.
//!
//! A body that breaks a limit of this version comes from a device with other limits: it is kept and passed on like a kind
//! that nobody here knows, and not shown. So limits can be raised without cutting off older devices.

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::peer::v1 as wire;
use rockpool_proto::{AccountId, DeviceId, limits};

use super::{Edit, EntryHash, EntryId, Reaction, Snapshot, Span, Stroke};
use crate::content::Root;

/// Which body an entry has. Signed with the header, so it is known when the body is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A chat message.
    Text,
    /// Something for one person or device; only they know what.
    Whisper,
    /// New words for a message.
    Edit,
    /// A sign on a message.
    Reaction,
    /// An offer of files.
    FileOffer,
    /// The end of one.
    FileWithdraw,
    /// Another entry is taken back.
    Retract,
    /// The last entries of revoked devices that are their owner's.
    Vouch,
    /// Somebody is put out of the pool.
    RemoveMember,
    /// A line on the board.
    Stroke,
    /// Strokes are taken off it.
    Erasure,
    /// Many strokes of its author's device in one body.
    Snapshot,
    /// Of a later version.
    Later,
}

impl Kind {
    pub(super) fn from_wire(kind: i32) -> Kind {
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
            Ok(wire::EntryKind::Unspecified) | Err(_) => Kind::Later,
        }
    }

    pub(super) fn to_wire(self) -> wire::EntryKind {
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
            Kind::Later => wire::EntryKind::Unspecified,
        }
    }

    /// Whether its body is what people say: it lies apart on disk, and retention erases it.
    pub fn is_words(self) -> bool {
        matches!(self, Kind::Text | Kind::Whisper | Kind::Edit | Kind::Reaction) || self.is_board()
    }

    /// Whether it is about the board.
    pub fn is_board(self) -> bool {
        matches!(self, Kind::Stroke | Kind::Erasure | Kind::Snapshot)
    }

    /// Whether the entry is only there to change what others mean. Such a body is never dropped: what it did would come
    /// undone for who hears of it later.
    pub fn is_act(self) -> bool {
        matches!(self, Kind::FileWithdraw | Kind::Retract | Kind::Vouch | Kind::RemoveMember)
    }
}

/// What an entry says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// A chat message.
    Text(Text),
    /// A whisper as it is signed, stored and passed on.
    Envelope(Bytes),
    /// A whisper before it is sealed, or opened for an event. Never encoded.
    Whisper(Whisper),
    /// New words for a message.
    Edit(Edit),
    /// A sign on a message.
    Reaction(Reaction),
    /// Files that its author has and would send.
    FileOffer(FileOffer),
    /// The author's file offer with this counter holds no longer.
    FileWithdraw {
        /// Of the file offer.
        counter: u64,
    },
    /// This entry is taken back.
    Retract(EntryId),
    /// Revoked devices of the author's account are the owner's up to these entries.
    Vouch(Vec<LastEntry>),
    /// This membership has ended.
    RemoveMember(Removal),
    /// A line on the board.
    Stroke(Stroke),
    /// Strokes are taken off it. The spans move into the header when it is written.
    Erasure(Vec<Span>),
    /// Strokes that lie here from now on.
    Snapshot(Snapshot),
    /// Kept and passed on, not shown: of a kind, or for an audience, that only later versions know.
    Later,
    /// The same, of a known kind that breaks this limit.
    Unfit(&'static str),
    /// Dropped, because the entry was taken back.
    Dropped,
    /// Kept and passed on; shown once the key of its epoch is here.
    Sealed,
}

impl Body {
    /// Of an entry with this body; `None` where the body doesn't say.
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
            Body::Later | Body::Unfit(_) | Body::Dropped | Body::Sealed => None,
        }
    }

    /// The message of its kind, without salt.
    pub(super) fn encode(&self) -> Vec<u8> {
        match self {
            Body::Text(text) => text.to_wire().encode_to_vec(),
            Body::Envelope(sealed) => sealed.to_vec(),
            Body::Whisper(_) | Body::Erasure(_) => Vec::new(),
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

    /// Reads the message of a kind, without salt.
    pub(super) fn decode(kind: Kind, message: Bytes) -> Body {
        const MALFORMED: &str = "it doesn't decode";
        let read = match kind {
            Kind::Text => wire::Text::decode(message).map_err(|_| MALFORMED).and_then(Text::from_wire).map(Body::Text),
            Kind::Whisper => Ok(Body::Envelope(message)),
            Kind::Edit => Edit::decode(message).map(Body::Edit),
            Kind::Reaction => Reaction::decode(message).map(Body::Reaction),
            Kind::FileOffer => {
                let offer = wire::FileOffer::decode(message).map_err(|_| MALFORMED);
                offer.and_then(FileOffer::from_wire).map(Body::FileOffer)
            }
            Kind::FileWithdraw => {
                let withdraw = wire::FileWithdraw::decode(message).map_err(|_| MALFORMED);
                withdraw.map(|withdraw| Body::FileWithdraw { counter: withdraw.counter })
            }
            Kind::Retract => {
                let retract = wire::Retract::decode(message).map_err(|_| MALFORMED);
                retract.and_then(|retract| entry_id(&retract.device_id, retract.counter)).map(Body::Retract)
            }
            Kind::Vouch => {
                let vouch = wire::Vouch::decode(message).map_err(|_| MALFORMED);
                let devices = vouch.and_then(|vouch| vouch.devices.iter().map(LastEntry::from_wire).collect());
                devices.map(Body::Vouch)
            }
            Kind::RemoveMember => {
                let removal = wire::RemoveMember::decode(message).map_err(|_| MALFORMED);
                removal.and_then(Removal::from_wire).map(Body::RemoveMember)
            }
            Kind::Stroke => Stroke::decode(message).map(Body::Stroke),
            Kind::Erasure => Ok(Body::Erasure(Vec::new())),
            Kind::Snapshot => Snapshot::decode(message).map(Body::Snapshot),
            Kind::Later => Ok(Body::Later),
        };
        read.unwrap_or_else(Body::Unfit)
    }
}

/// Whom a whisper is for, besides its author's own devices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipient {
    /// Each device that this person has in the pool when it is written.
    Person(AccountId),
    /// This device alone.
    Device(DeviceId),
}

/// A whisper as its author and its recipient see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Whisper {
    /// Whom it is for.
    pub to: Recipient,
    /// A text, a file offer, an edit or a reaction.
    pub said: Box<Body>,
}

/// The last entry of a device that is its owner's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastEntry {
    /// The device that wrote the entry.
    pub device: DeviceId,
    /// Of the entry; 0 if there is none.
    pub counter: u64,
    /// The same; `None` if there is none.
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
        let EntryId { device, counter } = entry_id(&last.device_id, last.counter)?;
        let hash = match (counter, last.hash.len()) {
            (0, 0) => None,
            (1.., 32) => Some(EntryHash(last.hash.as_ref().try_into().expect("its length was matched"))),
            _ => return Err("the hash of the entry that it vouches for"),
        };
        Ok(LastEntry { device, counter, hash })
    }
}

/// The end of a membership, by the word of somebody whose role is above.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Removal {
    /// The account that loses its membership.
    pub account: AccountId,
    /// Which: the cluster's number for its beginning.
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
    /// The message that it answers.
    pub reply_to: Option<EntryId>,
    /// People who should be told of it.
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
            reply_to: text.reply_to.map(|id| entry_id(&id.device_id, id.counter)).transpose()?,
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
    /// The file, or the folder, or the first of several. Comes from another device: sanitize before showing.
    pub name: String,
    /// The total size of all files.
    pub size_bytes: u64,
    /// Number of files.
    pub file_count: u32,
}

impl FileOffer {
    fn to_wire(&self) -> wire::FileOffer {
        wire::FileOffer {
            manifest_root: Bytes::copy_from_slice(&self.manifest_root.0),
            manifest_bytes: self.manifest_bytes,
            name: self.name.clone(),
            size_bytes: self.size_bytes,
            file_count: self.file_count,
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
        })
    }
}

fn id_bytes(device: DeviceId) -> Bytes {
    Bytes::copy_from_slice(device.as_bytes())
}

fn entry_id(device: &[u8], counter: u64) -> Result<EntryId, &'static str> {
    let device = DeviceId::try_from(device).map_err(|_| "the device of the entry that it names")?;
    Ok(EntryId { device, counter })
}
