//! Leaving a ledger fork: the device abandons the branch that the cluster does not continue.

use bytes::Bytes;
use rockpool_proto::{Epoch, PoolId};
use rockpool_trust::{Commit, Ledger};

use super::{ABANDONED, FORK, Group, commit_name};

impl Group {
    /// Drops the proof of a fork, and the commits that conflict with `chosen`, a verified copy of the whole ledger.
    /// Returns the first epoch whose commit was dropped.
    pub(crate) fn abandon_other_branches(&mut self, pool: PoolId, chosen: &[Commit]) -> Option<Epoch> {
        if let Some(proof) = self.fork.take() {
            self.taken.forked = None;
            self.persist(FORK.to_vec(), None);
            if chosen.iter().all(|commit| commit.hash() != proof.hash) {
                self.record_abandoned(proof.hash);
            }
        }
        let conflicts = |commit: &Commit| self.ledger.head(commit.epoch()).is_some() && !self.ledger.contains(commit);
        let (common, rest) = chosen.split_at(chosen.iter().position(conflicts)?);
        let (first, mut ledger) = (rest.first()?.epoch(), Ledger::new(pool));
        common.iter().try_for_each(|commit| ledger.restore(commit).map(drop)).ok()?;
        let dropped = std::mem::replace(&mut self.ledger, ledger);
        for head in (first.0..).map_while(|epoch| dropped.head(Epoch(epoch))) {
            self.record_abandoned(head.hash);
            self.persist(commit_name(head.epoch), None);
        }
        self.recent.retain(|epoch, _| *epoch < first);
        (self.mls, self.proposed, self.mls_changed) = (None, None, true);
        Some(first)
    }

    fn record_abandoned(&mut self, hash: [u8; 32]) {
        self.abandoned.insert(hash);
        self.persist([ABANDONED, &hash].concat(), Some(Bytes::from_static(&[1])));
    }
}
