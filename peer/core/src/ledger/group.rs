//! This device's copy of the pool's ledger, and its MLS group state.
//!
//! The ledger defines who holds the key. An MLS commit that leads to other leaves, or to a key other than the one its
//! author signed, is not applied: this device rejoins, or starts a new group. So no member can lock the others out or
//! hide a leaf.
//!
//! | record in `Table::Ledger` | value |
//! |---|---|
//! | `a`, hash | 1: the commit is of a branch that the user has abandoned |
//! | `c`, epoch | a commit |
//! | `f` | a head that contradicts the stored commits |
//! | `k`, epoch | a key, written by the message log |
//! | `m` | the MLS state |

mod branch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::limits::KEY_HOLDERS_MAX;
use rockpool_proto::peer::v1 as wire;
use rockpool_proto::{DeviceId, Epoch, PoolId};
use rockpool_seal::{ExchangeSecret, GroupError, Key, Leaf};
use rockpool_trust::identity::device_id_of;
use rockpool_trust::{AccountKeys, Action, Commit, DeviceKeys, Head, Ledger, LedgerChange, Rekey, RuleViolation};

use crate::common::record::{Record, Table, View};

const ABANDONED: &[u8] = b"a";
const COMMIT: &[u8] = b"c";
const FORK: &[u8] = b"f";
/// The name of the record that holds the MLS state, and with it a copy of the device's signing key.
pub const MLS: &[u8] = b"m";
/// The number of recent commits cached in memory, since they may not be on disk yet.
const RECENT_MAX: usize = 256;

/// The secrets that a device needs, besides its signing key, in a pool with a ledger.
#[derive(Debug)]
pub struct Secrets {
    /// The account's keys, which certify the device as belonging to the account.
    pub account: AccountKeys,
    /// Decrypts data that is encrypted to this device alone.
    pub exchange: ExchangeSecret,
}

/// The effects of the commits applied since the peer last polled.
#[derive(Debug, Default)]
pub(crate) struct CommitEffects {
    pub(crate) records: Vec<Record>,
    pub(crate) keys: Vec<(Epoch, Key)>,
    /// Ledger changes, each with whether this device was already in the pool.
    pub(crate) changes: Vec<(LedgerChange, bool)>,
    /// The commits that this device wrote.
    pub(crate) own: Vec<Commit>,
    pub(crate) forked: Option<Epoch>,
}

#[derive(Debug)]
pub(crate) struct Group {
    me: DeviceId,
    ledger: Ledger,
    view: Arc<dyn View>,
    recent: BTreeMap<Epoch, Commit>,
    leaf: Leaf,
    /// The MLS state for the ledger's newest key, if this device has it.
    mls: Option<rockpool_seal::Group>,
    mls_changed: bool,
    /// The MLS group state that replaces `mls` if our last rekey commit is accepted.
    proposed: Option<rockpool_seal::Group>,
    fork: Option<Head>,
    /// The hashes of commits that no longer count as proof of a fork.
    abandoned: BTreeSet<[u8; 32]>,
    taken: CommitEffects,
}

impl Group {
    /// Loads the stored ledger and MLS state. Commits after a corrupt one are fetched again.
    pub(crate) fn open(pool: PoolId, keys: &DeviceKeys, seed: &[u8; 32], view: Arc<dyn View>) -> Group {
        let (mut ledger, leaf) = (Ledger::new(pool), Leaf::new(pool.0, keys.secret(), seed));
        let (mut mls, mut fork, mut abandoned) = (None, None, BTreeSet::new());
        view.scan(Table::Ledger, &[], &mut |name, value| {
            match name {
                MLS => mls = leaf.load(value).ok(),
                FORK => fork = wire::LedgerHead::decode(value).ok().and_then(|head| Head::from_wire(&head).ok()),
                _ if name.starts_with(ABANDONED) => abandoned.extend(name.last_chunk::<32>()),
                _ if name.starts_with(COMMIT) => drop(Commit::decode(value).and_then(|commit| ledger.restore(&commit))),
                _ => {}
            }
            true
        });
        let mls = mls.filter(|mls| newest_key(&ledger, mls).is_some());
        let taken = CommitEffects { forked: fork.map(|head| head.epoch), ..CommitEffects::default() };
        Group {
            me: keys.device_id(),
            ledger,
            view,
            recent: BTreeMap::new(),
            leaf,
            mls,
            mls_changed: false,
            proposed: None,
            fork,
            abandoned,
            taken,
        }
    }

    pub(crate) fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Returns the head that contradicts the stored commits, if the ledger has forked.
    pub(super) fn fork(&self) -> Option<Head> {
        self.fork
    }

    /// Adds a key from another device, which the caller has checked against the ledger, to the pending effects.
    pub(crate) fn add_key(&mut self, epoch: Epoch, key: Key) {
        self.taken.keys.push((epoch, key));
    }

    pub(crate) fn has_leaf(&self) -> bool {
        self.mls.is_some()
    }

    /// Returns whether this device, if it stopped now, might be unable to derive later keys. A proposed state is not stored.
    pub(crate) fn may_miss_next_key(&self) -> bool {
        self.mls.is_none() || self.proposed.is_some()
    }

    pub(crate) fn is_forked(&self) -> bool {
        self.fork.is_some()
    }

    /// Allows `commit` to be the ledger's first commit, if it upgrades a pool that had no ledger.
    pub(crate) fn expect_upgrade(&mut self, commit: &Commit) {
        self.ledger.expect_upgrade(commit);
    }

    /// Validates and applies a commit from any source. A known commit has no effect.
    pub(crate) fn take(&mut self, commit: &Commit) -> Result<(), RuleViolation> {
        let epoch = commit.epoch();
        if epoch <= self.ledger.epoch() {
            return self.check_for_fork(commit.head().ok_or(RuleViolation::Forged)?);
        }
        let was_here = self.ledger.owner_of(self.me).is_some();
        self.taken.changes.extend(self.ledger.append(commit)?.into_iter().map(|change| (change, was_here)));
        self.persist(commit_name(epoch), Some(commit.encode().into()));
        self.recent.insert(epoch, commit.clone());
        if self.recent.len() > RECENT_MAX {
            self.recent.pop_first();
        }
        let is_own = commit.device().device_id() == self.me;
        if is_own {
            self.taken.own.push(commit.clone());
        }
        if let Action::Rekey(rekey) = commit.act() {
            let (before, proposed) = (self.mls.take(), self.proposed.take());
            let followed = || before?.follow(rekey.mls_commit.as_ref()?).ok();
            let next = if is_own { proposed } else { followed() };
            if let Some(key) = next.as_ref().and_then(|next| newest_key(&self.ledger, next)) {
                self.taken.keys.push((epoch, key));
                self.mls = next;
            }
            self.mls_changed = true;
        }
        Ok(())
    }

    /// Detects a fork by comparing a head that the cluster signed for another device with our own at that epoch.
    pub(crate) fn check_for_fork(&mut self, head: Head) -> Result<(), RuleViolation> {
        if !self.ledger.is_genuine(&head) {
            return Err(RuleViolation::Forged);
        }
        let conflicts = self.ledger.head(head.epoch).is_some_and(|ours| ours.hash != head.hash);
        if conflicts && self.fork.is_none() && !self.abandoned.contains(&head.hash) {
            (self.fork, self.taken.forked) = (Some(head), Some(head.epoch));
            self.persist(FORK.to_vec(), Some(head.to_wire().encode_to_vec().into()));
        }
        Ok(())
    }

    fn persist(&mut self, key: Vec<u8>, value: Option<Bytes>) {
        self.taken.records.push(Record { table: Table::Ledger, key, value });
    }

    pub(crate) fn take_effects(&mut self) -> CommitEffects {
        if std::mem::take(&mut self.mls_changed) {
            let state = self.mls.as_mut().and_then(|mls| self.leaf.save(mls).ok());
            self.persist(MLS.to_vec(), state.map(|state| Bytes::copy_from_slice(&state)));
        }
        std::mem::take(&mut self.taken)
    }

    pub(crate) fn commit(&self, epoch: Epoch) -> Option<Commit> {
        let mut found = self.recent.get(&epoch).cloned();
        if found.is_none() && epoch <= self.ledger.epoch() {
            self.view.scan(Table::Ledger, &commit_name(epoch), &mut |_, value| {
                found = Commit::decode(value).ok().filter(|commit| commit.epoch() == epoch);
                false
            });
        }
        found
    }

    /// Builds the ledger action by which this device creates a new pool key, with the matching MLS `GroupInfo`. If this
    /// device is already in the MLS group, the key holders for which `out` holds are removed. A joining device cannot
    /// remove any.
    pub(crate) fn rekey(&mut self, info: &[u8], out: &dyn Fn(DeviceId) -> bool) -> Result<(Action, Bytes), GroupError> {
        let holders = self.ledger.holders();
        let drops = |device: &DeviceId| self.mls.is_some() && *device != self.me && out(*device);
        let dropped: Vec<DeviceId> = holders.iter().copied().filter(drops).collect();
        let staying: BTreeSet<DeviceId> = holders.iter().copied().filter(|it| !drops(it)).chain([self.me]).collect();
        let next = match &self.mls {
            Some(mls) => mls.refresh(&|key| dropped.contains(&device_id_of(key))).ok(),
            None if self.ledger.is_group_info(info) && staying.len() <= KEY_HOLDERS_MAX => self.leaf.enter(info).ok(),
            None => None,
        };
        let (next, mls_commit) = match next.filter(|(next, _)| has_leaves(next, &staying)) {
            Some((next, commit)) => (next, Some(commit.into())),
            None => (self.leaf.begin()?, None),
        };
        let info = next.info()?;
        let rekey =
            Rekey { mls_commit, dropped, group_info_hash: blake3::hash(&info).into(), key_check: next.key()?.check() };
        self.proposed = Some(next);
        Ok((Action::Rekey(rekey), info.into()))
    }
}

fn commit_name(epoch: Epoch) -> Vec<u8> {
    [COMMIT, &epoch.0.to_be_bytes()].concat()
}

fn has_leaves(mls: &rockpool_seal::Group, devices: &BTreeSet<DeviceId>) -> bool {
    let mut leaves: Vec<DeviceId> = mls.leaves().iter().map(device_id_of).collect();
    leaves.sort_unstable();
    leaves.iter().eq(devices)
}

/// Returns the MLS epoch's key, if the key and the group's leaves match the ledger's newest key and holders.
fn newest_key(ledger: &Ledger, mls: &rockpool_seal::Group) -> Option<Key> {
    let (key, (_, check)) = (mls.key().ok()?, ledger.key_checks().last_key_value()?);
    (key.check() == *check && has_leaves(mls, ledger.holders())).then_some(key)
}
