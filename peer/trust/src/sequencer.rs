//! The cluster's part: giving commits their order, and what devices ask it for that.

use std::fmt;

use bytes::Bytes;
use rockpool_proto::meta::v1 as meta;
use rockpool_proto::{Epoch, PoolId};

use crate::act::Act;
use crate::breach::Breach;
use crate::commit::Commit;
use crate::convert::{array, bytes};
use crate::identity::{DeviceKeys, SigningContext};
use crate::ledger::{Change, Ledger};

/// How far a commit's time may be from the clock of the node that orders it.
const TIME_DIFFERS_MS_MAX: u64 = 120_000;

/// Signs receipts. All nodes of a cluster have the same one.
#[derive(Debug)]
pub struct Sequencer(DeviceKeys);

impl Sequencer {
    /// From 32 secret random bytes.
    pub fn new(secret: &[u8; 32]) -> Sequencer {
        Sequencer(DeviceKeys::from_secret(secret))
    }

    /// What a founder writes into the first commit.
    pub fn key(&self) -> [u8; 32] {
        *self.0.public().as_bytes()
    }

    /// Appends a commit, and returns it with its receipt. Nobody may see that before it is durable: a second receipt for the
    /// epoch would prove a fork. `group_info` comes with a commit that rekeys.
    pub fn order(
        &self,
        ledger: &mut Ledger,
        commit: &Commit,
        group_info: &[u8],
        now_ms: u64,
    ) -> Result<(Commit, Vec<Change>), Breach> {
        if commit.at_ms.saturating_add(TIME_DIFFERS_MS_MAX) < now_ms
            || commit.at_ms > ledger.at_ms().max(now_ms.saturating_add(TIME_DIFFERS_MS_MAX))
        {
            return Err(Breach::WrongTime);
        }
        if matches!(&commit.act, Act::Rekey(rekey) if blake3::hash(group_info) != rekey.group_info_hash) {
            return Err(Breach::Malformed);
        }
        let mut commit = commit.clone();
        let receipt =
            self.0.sign(SigningContext::Receipt, &[&commit.pool.0, &commit.epoch.0.to_be_bytes(), &commit.hash]);
        commit.wire.receipt = bytes(&receipt);
        let changes = ledger.append(&commit)?;
        Ok((commit, changes))
    }
}

/// A device asks for the commits that it lacks, and may hand in the next one.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct LedgerRequest {
    /// The last commit that it has.
    pub after: Epoch,
    /// Taken if its epoch is the next one.
    pub commit: Option<Commit>,
    /// Of the epoch that this commit begins, if it rekeys.
    pub group_info: Bytes,
    /// The device is about to enter the MLS group.
    pub wants_group_info: bool,
}

impl LedgerRequest {
    /// For the wire.
    pub fn to_wire(&self, pool: PoolId) -> meta::LedgerRequest {
        meta::LedgerRequest {
            pool_id: bytes(&pool.0),
            after_epoch: self.after.0,
            commit: self.commit.as_ref().map(Commit::to_wire),
            group_info: self.group_info.clone(),
            wants_group_info: self.wants_group_info,
        }
    }

    /// Reads one, with the pool that it is about.
    pub fn from_wire(request: meta::LedgerRequest) -> Result<(PoolId, LedgerRequest), Breach> {
        let meta::LedgerRequest { pool_id, after_epoch, commit, group_info, wants_group_info } = request;
        let commit = commit.map(Commit::from_wire).transpose()?;
        Ok((
            PoolId(array(&pool_id)?),
            LedgerRequest { after: Epoch(after_epoch), commit, group_info, wants_group_info },
        ))
    }
}

impl fmt::Debug for LedgerRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "after #{}: {:?}", self.after, self.commit)
    }
}

/// The cluster's answer.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct LedgerReply {
    /// The first of the commits that the device lacks; its own among them, if that was taken.
    pub commits: Vec<Commit>,
    /// The last commit that there is.
    pub epoch: Epoch,
    /// The newest, if it was wanted.
    pub group_info: Bytes,
    /// The time to write into the next commit.
    pub now_ms: u64,
    /// See [`Sequencer::key`].
    pub sequencer_key: [u8; 32],
}

impl LedgerReply {
    /// For the wire.
    pub fn to_wire(&self) -> meta::LedgerReply {
        meta::LedgerReply {
            commits: self.commits.iter().map(Commit::to_wire).collect(),
            epoch: self.epoch.0,
            group_info: self.group_info.clone(),
            now_ms: self.now_ms,
            sequencer_key: bytes(&self.sequencer_key),
        }
    }

    /// Reads one; no signature is checked yet.
    pub fn from_wire(reply: meta::LedgerReply) -> Result<LedgerReply, Breach> {
        Ok(LedgerReply {
            commits: reply.commits.into_iter().map(Commit::from_wire).collect::<Result<_, _>>()?,
            epoch: Epoch(reply.epoch),
            group_info: reply.group_info,
            now_ms: reply.now_ms,
            sequencer_key: array(&reply.sequencer_key)?,
        })
    }
}

impl fmt::Debug for LedgerReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} commits, at #{}", self.commits.len(), self.epoch)
    }
}
