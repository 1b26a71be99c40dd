//! References from an entry to the entries of an abandoned branch that it replaces.

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::peer::v1 as wire;

use super::body::Kind;
use super::id::EntryHash;

/// An entry that its author has abandoned and written again under a higher counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Replaced {
    /// The counter at which the abandoned branch begins.
    pub(crate) first: u64,
    pub(crate) counter: u64,
    pub(crate) hash: EntryHash,
}

impl Replaced {
    pub(super) fn to_wire(self) -> wire::ReplacedEntry {
        let hash = Bytes::copy_from_slice(&self.hash.0);
        wire::ReplacedEntry { first_counter: self.first, counter: self.counter, hash }
    }

    /// Decodes a reference in the header of the entry with counter `by`. An invalid one is skipped rather than refused,
    /// because earlier versions accept its entry and all devices must store the same chains.
    pub(super) fn from_wire(replaced: &wire::ReplacedEntry, by: u64) -> Option<Replaced> {
        let (first, counter) = (replaced.first_counter, replaced.counter);
        let hash = EntryHash(replaced.hash.as_ref().try_into().ok()?);
        (0 < first && first <= counter && counter < by).then_some(Replaced { first, counter, hash })
    }
}

/// How a new entry relates to earlier entries, besides following the previous one.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    pub(crate) follows_format_1: bool,
    pub(crate) replaces: Vec<Replaced>,
    /// The hash of the entry that it retracts, edits or reacts to.
    pub(crate) target_hash: Option<EntryHash>,
    /// The envelope with which it hands over keys, in place of a body.
    pub(crate) handover: Option<bytes::Bytes>,
    pub(crate) ending: Option<super::Ending>,
}

/// The field that follows a retraction, edit or reaction in the same bytes. Earlier releases skip it.
#[derive(prost::Message)]
pub(super) struct TargetField {
    #[prost(bytes = "vec", tag = "15")]
    hash: Vec<u8>,
}

impl TargetField {
    pub(super) fn write(hash: Option<EntryHash>) -> Vec<u8> {
        TargetField { hash: hash.map(|hash| hash.0.to_vec()).unwrap_or_default() }.encode_to_vec()
    }

    pub(super) fn read(kind: Kind, message: &[u8]) -> Option<EntryHash> {
        let field =
            matches!(kind, Kind::Retract | Kind::Edit | Kind::Reaction).then(|| TargetField::decode(message))?;
        field.ok()?.hash.try_into().ok().map(EntryHash)
    }
}
