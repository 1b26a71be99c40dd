//! One link of a ledger's chain, with the bytes that were signed.

use std::fmt;

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::limits::COMMIT_BYTES_MAX;
use rockpool_proto::peer::v1 as wire;
use rockpool_proto::{AccountId, Epoch, PoolId};

use crate::account::{AccountKeys, is_signed};
use crate::act::Act;
use crate::breach::Breach;
use crate::convert::{act_from_wire, act_to_wire, array, bytes};
use crate::identity::{DeviceKeys, DevicePublicKey, SIGNATURE_BYTES, SigningContext};

/// Who writes a commit.
#[derive(Clone, Copy, Debug)]
pub struct Author<'a> {
    /// Signs every commit.
    pub device: &'a DeviceKeys,
    /// Signs the device's first one, too.
    pub account: &'a AccountKeys,
}

/// An act at its place in a pool's ledger. Whether it may stand there, the [`Ledger`](crate::Ledger) says.
#[derive(Clone, PartialEq, Eq)]
pub struct Commit {
    pub(crate) pool: PoolId,
    pub(crate) epoch: Epoch,
    pub(crate) previous: [u8; 32],
    pub(crate) at_ms: u64,
    pub(crate) account: AccountId,
    pub(crate) device: DevicePublicKey,
    pub(crate) act: Act,
    pub(crate) hash: [u8; 32],
    pub(crate) wire: wire::Commit,
}

impl Commit {
    /// Signs an act that is to follow a commit; with the account's key as well where it `introduces` the device.
    pub(crate) fn write(
        pool: PoolId,
        after: (Epoch, [u8; 32]),
        at_ms: u64,
        author: Author<'_>,
        introduces: bool,
        act: Act,
    ) -> Result<Commit, Breach> {
        let content = wire::CommitContent {
            pool_id: bytes(&pool.0),
            epoch: after.0.next().0,
            previous_hash: bytes(&after.1),
            at_ms,
            account_id: bytes(&author.account.id().0),
            device_key: bytes(author.device.public().as_bytes()),
            act: Some(act_to_wire(act)),
        };
        let content = Bytes::from(content.encode_to_vec());
        let hash = hash_of(&content);
        let introduction = introduces.then(|| bytes(&author.account.sign(SigningContext::Introduction, &[&hash])));
        let signature = bytes(&author.device.sign(SigningContext::Commit, &[&hash]));
        Commit::from_wire(wire::Commit {
            content,
            signature,
            introduction: introduction.unwrap_or_default(),
            receipt: Bytes::new(),
        })
    }

    /// Reads one; no signature is checked yet.
    pub fn from_wire(wire: wire::Commit) -> Result<Commit, Breach> {
        let signatures = [&wire.signature, &wire.introduction, &wire.receipt];
        if wire.content.len() > COMMIT_BYTES_MAX || signatures.iter().any(|it| it.len() > SIGNATURE_BYTES) {
            return Err(Breach::Malformed);
        }
        let content = wire::CommitContent::decode(wire.content.clone()).map_err(|_| Breach::Malformed)?;
        Ok(Commit {
            pool: PoolId(array(&content.pool_id)?),
            epoch: Epoch(content.epoch),
            previous: array(&content.previous_hash)?,
            at_ms: content.at_ms,
            account: AccountId(array(&content.account_id)?),
            device: DevicePublicKey::from_bytes(&content.device_key).map_err(|_| Breach::Malformed)?,
            act: act_from_wire(content.act.ok_or(Breach::Malformed)?)?,
            hash: hash_of(&wire.content),
            wire,
        })
    }

    /// For the wire; shares the bytes.
    pub fn to_wire(&self) -> wire::Commit {
        self.wire.clone()
    }

    /// Reads what [`Commit::encode`] wrote.
    pub fn decode(bytes: &[u8]) -> Result<Commit, Breach> {
        Commit::from_wire(wire::Commit::decode(bytes).map_err(|_| Breach::Malformed)?)
    }

    /// For a store.
    pub fn encode(&self) -> Vec<u8> {
        self.wire.encode_to_vec()
    }

    /// Bytes that it takes in a frame, at most.
    pub fn wire_bytes(&self) -> usize {
        self.wire.content.len() + 3 * SIGNATURE_BYTES + 16
    }

    /// Its place in the ledger.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The account in whose name it was written.
    pub fn account(&self) -> AccountId {
        self.account
    }

    /// The device that wrote it.
    pub fn device(&self) -> &DevicePublicKey {
        &self.device
    }

    /// What it does.
    pub fn act(&self) -> &Act {
        &self.act
    }

    /// Names it, with its receipt or without.
    pub fn hash(&self) -> [u8; 32] {
        self.hash
    }

    /// The cluster's word on it, once that has ordered it.
    pub fn head(&self) -> Option<Head> {
        Some(Head { epoch: self.epoch, hash: self.hash, receipt: array(&self.wire.receipt).ok()? })
    }
}

impl fmt::Debug for Commit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{} by {}: {:?}", self.epoch, self.device.device_id(), self.act)
    }
}

fn hash_of(content: &[u8]) -> [u8; 32] {
    blake3::derive_key("rockpool 2026 commit hash v1", content)
}

/// The cluster's signed word that a commit has an epoch. The hash covers all commits before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// The commit's place.
    pub epoch: Epoch,
    /// The commit's hash.
    pub hash: [u8; 32],
    receipt: [u8; SIGNATURE_BYTES],
}

impl Head {
    pub(crate) fn is_signed(&self, pool: PoolId, sequencer_key: &[u8; 32]) -> bool {
        is_signed(
            sequencer_key,
            SigningContext::Receipt,
            &[&pool.0, &self.epoch.0.to_be_bytes(), &self.hash],
            &self.receipt,
        )
    }

    /// Reads one; its signature is not checked yet.
    pub fn from_wire(head: &wire::LedgerHead) -> Result<Head, Breach> {
        Ok(Head { epoch: Epoch(head.epoch), hash: array(&head.hash)?, receipt: array(&head.receipt)? })
    }

    /// For the wire.
    pub fn to_wire(&self) -> wire::LedgerHead {
        wire::LedgerHead { epoch: self.epoch.0, hash: bytes(&self.hash), receipt: bytes(&self.receipt) }
    }
}
