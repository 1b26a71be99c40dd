//! What a withdrawal says of its cause. A withdrawal is never erased, so this outlasts the offers that it connects.

use prost::Message as _;

use super::body::Kind;
use super::id::EntryHash;

/// Why an offer is withdrawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum WithdrawalCause {
    /// The user has taken the files back.
    Final = 1,
    /// Another offer stands in for it, and does not depend on it.
    Resent = 2,
    /// Following has made a new version, under the consent that was given for this one.
    Followed = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ending {
    pub(crate) cause: WithdrawalCause,
    /// The counter and hash of the new version.
    pub(crate) next: Option<(u64, EntryHash)>,
}

/// The fields that follow a withdrawal in the same bytes. Earlier releases skip them.
#[derive(prost::Message)]
struct EndingFields {
    #[prost(uint32, tag = "12")]
    cause: u32,
    #[prost(uint64, tag = "13")]
    next_counter: u64,
    #[prost(bytes = "vec", tag = "14")]
    next_hash: Vec<u8>,
}

impl Ending {
    pub(super) fn write(self) -> Vec<u8> {
        let (next_counter, next_hash) = self.next.map(|(counter, hash)| (counter, hash.0.to_vec())).unwrap_or_default();
        EndingFields { cause: self.cause as u32, next_counter, next_hash }.encode_to_vec()
    }

    pub(super) fn read(kind: Kind, message: &[u8]) -> Option<Ending> {
        let fields = (kind == Kind::FileWithdraw).then(|| EndingFields::decode(message))?.ok()?;
        let causes = [WithdrawalCause::Final, WithdrawalCause::Resent, WithdrawalCause::Followed];
        let cause = causes.into_iter().find(|it| *it as u32 == fields.cause)?;
        let next = fields.next_hash.try_into().ok().map(|hash| (fields.next_counter, EntryHash(hash)));
        Some(Ending { cause, next })
    }
}
