//! What an open pool tracks for recovery after a restore of the cluster, and the copy of its commits in the home.

use rockpool_peer_core::Peer;
use rockpool_proto::meta::v1::RecoveryWait;
use rockpool_proto::{Epoch, PoolId};
use rockpool_trust::Commit;
use tokio::sync::mpsc;

use crate::api::ApiError;
use crate::home::Home;
use crate::home::resync::PoolFork;

/// The result of asking the cluster for a pool's wait. `Err` means that it did not answer.
pub(super) type CheckResult = Result<Option<RecoveryWait>, ApiError>;

pub(super) struct RecoveryWatch {
    /// The ledger epoch up to which the home has the commits.
    pub(super) copied: Epoch,
    /// Whether this run has followed a branch that the user chose, and how many ticks ago.
    pub(super) ticks_since_resolved: Option<u32>,
    pub(super) wait: Option<RecoveryWait>,
    pub(super) needs_check: bool,
    /// The ticks until the cluster's list of members counts as complete again.
    pub(super) settling_ticks: u8,
    pub(super) is_checking: bool,
    pub(super) why_cluster_lost: Option<String>,
    pub(super) sender: mpsc::Sender<CheckResult>,
    pub(super) results: mpsc::Receiver<CheckResult>,
}

impl RecoveryWatch {
    /// Prepares a peer that has had no input yet: follows the branch that the user chose, if any, and copies the
    /// commits that only the store has. `commits` are the home's.
    pub(super) fn open(home: &Home, pool: PoolId, peer: &mut Peer, commits: &[Commit]) -> RecoveryWatch {
        let is_resolved = home.fork(pool) == Some(PoolFork::Resolved);
        if is_resolved {
            peer.follow_branch(commits);
        }
        let (sender, results) = mpsc::channel(1);
        let mut watch = RecoveryWatch {
            copied: Epoch(commits.len() as u64),
            ticks_since_resolved: is_resolved.then_some(0),
            wait: None,
            needs_check: false,
            settling_ticks: 0,
            is_checking: false,
            why_cluster_lost: None,
            sender,
            results,
        };
        watch.copy_commits(home, pool, peer);
        watch
    }

    /// Appends the ledger's new commits to the home's copy, unless that is of another branch.
    pub(super) fn copy_commits(&mut self, home: &Home, pool: PoolId, peer: &Peer) {
        let Some(ledger) = peer.ledger().filter(|ledger| ledger.epoch() > self.copied) else { return };
        self.copied = ledger.epoch();
        let copied = home.commits(pool).and_then(|mut commits| {
            if commits.last().is_some_and(|last| !ledger.contains(last) || last.epoch() == ledger.epoch()) {
                return Ok(());
            }
            commits.extend(peer.commits_after(Epoch(commits.len() as u64)));
            home.save_commits(pool, &commits)
        });
        if let Err(error) = copied {
            tracing::warn!(%error, "could not copy the pool's commits to the home folder");
        }
    }
}
