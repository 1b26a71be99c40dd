//! Ledger commits: the signed elements of a pool's hash chain, and their receipts.

use std::fmt;

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::limits::COMMIT_BYTES_MAX;
use rockpool_proto::peer::v1 as wire;
use rockpool_proto::{AccountId, Epoch, PoolId};

use crate::account::{AccountKeys, is_signature_valid};
use crate::action::Action;
use crate::convert::{action_from_wire, action_to_wire, copy_to_bytes, to_fixed_array};
use crate::identity::{DeviceKeys, DevicePublicKey, SIGNATURE_BYTES, SigningContext};
use crate::violation::RuleViolation;

/// The keys that sign a commit.
#[derive(Clone, Copy, Debug)]
pub struct Author<'a> {
    /// The device key, which signs every commit.
    pub device: &'a DeviceKeys,
    /// The account key, which also signs a device's first commit.
    pub account: &'a AccountKeys,
}

/// A signed action at one epoch of a pool's ledger. The [`Ledger`](crate::Ledger) decides whether it is valid.
#[derive(Clone, PartialEq, Eq)]
pub struct Commit {
    pub(crate) pool: PoolId,
    pub(crate) epoch: Epoch,
    pub(crate) previous: [u8; 32],
    pub(crate) at_ms: u64,
    pub(crate) account: AccountId,
    pub(crate) device: DevicePublicKey,
    pub(crate) act: Action,
    pub(crate) hash: [u8; 32],
    pub(crate) wire: wire::Commit,
}

impl Commit {
    /// Signs an action as the commit following `after`. If this is the device's first commit (`introduces`), the
    /// account key signs too.
    pub(crate) fn sign_action(
        pool: PoolId,
        after: (Epoch, [u8; 32]),
        at_ms: u64,
        author: Author<'_>,
        introduces: bool,
        act: Action,
    ) -> Result<Commit, RuleViolation> {
        let content = wire::CommitContent {
            pool_id: copy_to_bytes(&pool.0),
            epoch: after.0.next().0,
            previous_hash: copy_to_bytes(&after.1),
            at_ms,
            account_id: copy_to_bytes(&author.account.id().0),
            device_key: copy_to_bytes(author.device.public().as_bytes()),
            act: Some(action_to_wire(act)),
        };
        Commit::sign_content(content.encode_to_vec().into(), author, introduces)
    }

    /// Appends encoded fields to a drafted commit's content, and signs it again.
    pub(crate) fn extended(&self, author: Author<'_>, fields: &[u8]) -> Result<Commit, RuleViolation> {
        let content = [&self.wire.content[..], fields].concat();
        Commit::sign_content(content.into(), author, !self.wire.introduction.is_empty())
    }

    fn sign_content(content: Bytes, author: Author<'_>, introduces: bool) -> Result<Commit, RuleViolation> {
        let hash = commit_hash(&content);
        let introduction =
            introduces.then(|| copy_to_bytes(&author.account.sign(SigningContext::Introduction, &[&hash])));
        let signature = copy_to_bytes(&author.device.sign(SigningContext::Commit, &[&hash]));
        Commit::from_wire(wire::Commit {
            content,
            signature,
            introduction: introduction.unwrap_or_default(),
            receipt: Bytes::new(),
        })
    }

    /// Parses a commit without verifying its signatures.
    pub fn from_wire(wire: wire::Commit) -> Result<Commit, RuleViolation> {
        let signatures = [&wire.signature, &wire.introduction, &wire.receipt];
        if wire.content.len() > COMMIT_BYTES_MAX || signatures.iter().any(|it| it.len() > SIGNATURE_BYTES) {
            return Err(RuleViolation::Malformed);
        }
        let content = wire::CommitContent::decode(wire.content.clone()).map_err(|_| RuleViolation::Malformed)?;
        Ok(Commit {
            pool: PoolId(to_fixed_array(&content.pool_id)?),
            epoch: Epoch(content.epoch),
            previous: to_fixed_array(&content.previous_hash)?,
            at_ms: content.at_ms,
            account: AccountId(to_fixed_array(&content.account_id)?),
            device: DevicePublicKey::from_bytes(&content.device_key).map_err(|_| RuleViolation::Malformed)?,
            act: action_from_wire(content.act.ok_or(RuleViolation::Malformed)?)?,
            hash: commit_hash(&wire.content),
            wire,
        })
    }

    /// Returns the wire form, sharing the bytes.
    pub fn to_wire(&self) -> wire::Commit {
        self.wire.clone()
    }

    /// Parses the output of [`Commit::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Commit, RuleViolation> {
        Commit::from_wire(wire::Commit::decode(bytes).map_err(|_| RuleViolation::Malformed)?)
    }

    /// Serializes the commit for storage.
    pub fn encode(&self) -> Vec<u8> {
        self.wire.encode_to_vec()
    }

    /// Returns an upper bound on the commit's size in a frame.
    pub fn wire_bytes(&self) -> usize {
        self.wire.content.len() + 3 * SIGNATURE_BYTES + 16
    }

    /// Returns the commit's position in the ledger.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the author's account.
    pub fn account(&self) -> AccountId {
        self.account
    }

    pub fn device(&self) -> &DevicePublicKey {
        &self.device
    }

    pub fn act(&self) -> &Action {
        &self.act
    }

    /// Returns the hash that identifies the commit. It does not cover the receipt.
    pub fn hash(&self) -> [u8; 32] {
        self.hash
    }

    /// Returns the commit's epoch, hash and receipt, once the cluster has ordered it.
    pub fn head(&self) -> Option<Head> {
        Some(Head { epoch: self.epoch, hash: self.hash, receipt: to_fixed_array(&self.wire.receipt).ok()? })
    }
}

impl fmt::Debug for Commit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{} by {}: {:?}", self.epoch, self.device.device_id(), self.act)
    }
}

fn commit_hash(content: &[u8]) -> [u8; 32] {
    blake3::derive_key("rockpool 2026 commit hash v1", content)
}

/// The cluster's signed statement that a commit has a given epoch (position in the ledger). The commit's hash covers
/// all earlier commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// The commit's position in the ledger.
    pub epoch: Epoch,
    pub hash: [u8; 32],
    receipt: [u8; SIGNATURE_BYTES],
}

impl Head {
    pub(crate) fn is_signed_by_sequencer(&self, pool: PoolId, sequencer_key: &[u8; 32]) -> bool {
        is_signature_valid(
            sequencer_key,
            SigningContext::Receipt,
            &[&pool.0, &self.epoch.0.to_be_bytes(), &self.hash],
            &self.receipt,
        )
    }

    /// Parses a head without verifying its receipt.
    pub fn from_wire(head: &wire::LedgerHead) -> Result<Head, RuleViolation> {
        Ok(Head {
            epoch: Epoch(head.epoch),
            hash: to_fixed_array(&head.hash)?,
            receipt: to_fixed_array(&head.receipt)?,
        })
    }

    pub fn to_wire(&self) -> wire::LedgerHead {
        wire::LedgerHead { epoch: self.epoch.0, hash: copy_to_bytes(&self.hash), receipt: copy_to_bytes(&self.receipt) }
    }
}
