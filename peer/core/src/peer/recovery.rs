//! What a device needs of the ledger after its cluster was restored from a backup: the commits to return, and the way
//! out of a fork. See `docs/decisions/0034-after-restore.md`.

use rockpool_proto::Epoch;
use rockpool_trust::{Commit, Head};

use super::Peer;

impl Peer {
    /// Returns the ledger's commits that follow an epoch, in order.
    pub fn commits_after(&self, epoch: Epoch) -> Vec<Commit> {
        let Ok(state) = self.membership.authority().require() else { return Vec::new() };
        (epoch.0 + 1..).map_while(|epoch| state.group().commit(Epoch(epoch))).collect()
    }

    /// Returns whether the ledger has forked, so that nothing can be written.
    pub fn is_ledger_forked(&self) -> bool {
        self.membership.authority().is_forked()
    }

    /// Returns whether the cluster's last reply lacked a commit that it has signed.
    pub fn is_commit_withheld(&self) -> bool {
        self.membership.authority().require().is_ok_and(|state| state.is_commit_withheld())
    }

    /// Returns whether the pool encrypts its messages, and this device has none of its keys yet.
    pub fn lacks_pool_key(&self) -> bool {
        self.ledger().is_some() && self.log.epoch_keys().is_empty()
    }

    /// Compares a head from the cluster with the ledger, and stops writing if it proves a fork. Drain the outputs
    /// afterwards.
    pub fn check_cluster_head(&mut self, head: Head) {
        // A head without the cluster's receipt proves nothing.
        self.with_ledger(|state, _, _| state.group_mut().check_for_fork(head).ok());
        self.apply_commit_effects();
        self.advance();
    }

    /// Leaves a fork by following `chosen`, a verified copy of the whole ledger. This undoes signed changes, so only the
    /// user may decide it. Call it before the first input, which must be [`Input::Commits`](crate::Input::Commits)
    /// with the same commits.
    pub fn follow_branch(&mut self, chosen: &[Commit]) {
        let pool = self.local.pool;
        if let Some(first) = self.with_ledger(|state, _, _| state.group_mut().abandon_other_branches(pool, chosen)) {
            self.log.retire_keys_from(first);
        }
    }
}
