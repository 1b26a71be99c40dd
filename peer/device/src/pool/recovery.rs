//! An open pool's part in recovery after a restore of the cluster: it copies its commits to the home, from where the
//! cluster client returns them, and tracks whether the pool waits or has forked.

use rockpool_peer_core::Input;
use rockpool_peer_core::names::sanitize_for_display;
use rockpool_proto::meta::v1::RecoveryWait;

use super::open::OpenPool;
use super::recovery_watch::CheckResult;
use crate::api::{ApiError, ErrorCode, PoolProblem, ProblemKind, Remedy, WarningView};
use crate::client::UNKNOWN_DEVICE_CAUSE;
use crate::home::resync::PoolFork;

/// The ledger length up to which each new commit is copied at once. The copy is rewritten whole, so a longer ledger's
/// waits for the next tick.
const COPIED_AT_ONCE_MAX: u64 = 1_024;
/// How long deletions stay reversible after a wait. The news of its end can overtake the revocation that ended it.
const SETTLING_TICKS: u8 = 6;

impl OpenPool {
    /// Runs after each input.
    pub(super) fn copy_commits_of_short_ledger(&mut self) {
        if self.recovery.copied.0 < COPIED_AT_ONCE_MAX {
            self.copy_commits();
        }
    }

    pub(super) fn copy_commits(&mut self) {
        self.recovery.copy_commits(&self.home, self.pool, &self.machine.peer);
    }

    /// Runs every ten seconds.
    pub(super) fn handle_recovery_tick(&mut self) {
        self.copy_commits();
        if let Some(ticks) = &mut self.recovery.ticks_since_resolved {
            *ticks += 1;
            // The first tick is immediate. By the second, the store has the chosen branch.
            if *ticks == 2 {
                self.recovery.ticks_since_resolved = None;
                if self.home.fork(self.pool) == Some(PoolFork::Resolved) {
                    self.save_fork(None);
                }
            }
        }
        self.recovery.settling_ticks = self.recovery.settling_ticks.saturating_sub(1);
        self.update_cluster_trust();
        self.recheck_wait();
    }

    /// Asks a cluster that was ever restored whether the pool waits, unless a check is under way.
    pub(super) fn start_recovery_check(&mut self) {
        self.recovery.needs_check = true;
        if self.machine.peer.is_attached() && !self.recovery.is_checking {
            (self.recovery.is_checking, self.recovery.needs_check) = (true, false);
            let (check, sender) = (self.uplink.port.recovery_wait(), self.recovery.sender.clone());
            n0_future::task::spawn(async move { sender.send(check.await).await.ok() });
        }
    }

    pub(super) fn handle_recovery_check(&mut self, result: CheckResult) {
        self.recovery.is_checking = false;
        match result {
            Ok(wait) => self.recovery.wait = wait,
            Err(_) => self.recovery.needs_check = true,
        }
        self.update_cluster_trust();
        self.check_for_divergence();
        if self.machine.peer.set_restore_id(self.home.resync_state().restore_id.as_bytes()) {
            self.input(Input::Timeout);
        }
    }

    fn update_cluster_trust(&mut self) {
        let watch = &mut self.recovery;
        if watch.wait.is_some() {
            watch.settling_ticks = SETTLING_TICKS;
        }
        if self
            .machine
            .peer
            .set_cluster_may_be_behind(watch.needs_check || watch.is_checking || watch.settling_ticks > 0)
        {
            self.input(Input::Timeout);
        }
    }

    /// Handles a lost stream, or a failed attempt to open one.
    pub(super) fn handle_cluster_lost(&mut self, why: &str) {
        self.recovery.why_cluster_lost = Some(why.to_owned());
        self.copy_commits();
        self.check_for_divergence();
    }

    /// Passes on a fork that the cluster client has found.
    fn check_for_divergence(&mut self) {
        if !self.machine.peer.is_ledger_forked()
            && let Some(head) = self.home.fork(self.pool).and_then(|fork| fork.cluster_head())
        {
            self.machine.peer.check_cluster_head(head);
            self.input(Input::Timeout);
        }
    }

    /// Handles the state machine's warning of a fork. A warning from before `Peer::follow_branch` is obsolete.
    pub(super) fn handle_fork_warning(&mut self) {
        if !self.machine.peer.is_ledger_forked() {
            return;
        }
        self.recovery.ticks_since_resolved = None;
        if !matches!(self.home.fork(self.pool), Some(PoolFork::Diverged { .. })) {
            self.save_fork(Some(PoolFork::Proved));
        }
        self.clients.warn_or_buffer(self.fork_warning());
    }

    fn save_fork(&self, fork: Option<PoolFork>) {
        if let Err(error) = self.home.save_fork(self.pool, fork) {
            tracing::warn!(%error, "could not store the state of the pool's fork");
        }
    }

    /// Closes the pool if the user has chosen another branch of its ledger since it was opened. Returns whether it did.
    pub(super) fn close_if_branch_changed(&mut self) -> bool {
        let has_changed =
            self.recovery.ticks_since_resolved.is_none() && self.home.fork(self.pool) == Some(PoolFork::Resolved);
        if has_changed {
            let text = "the pool follows the cluster's list of members now";
            let error = ApiError::new(ErrorCode::Unavailable, text).with_remedy(Remedy::OpenPool, ". Open it again");
            self.begin_close("asked", text, Err(error));
        }
        has_changed
    }

    /// Checks the pool's wait again, if it has one.
    pub(super) fn recheck_wait(&mut self) {
        if self.recovery.needs_check || self.recovery.wait.is_some() {
            self.start_recovery_check();
        }
    }

    fn fork_warning(&self) -> WarningView {
        let cause = "the cluster has signed two different changes of who belongs to this pool, so nothing is said or \
                     passed on here. Either it was restored from a backup, or it lies";
        let advice = format!(
            ". Ask its operator. After a restore, run: rockpool pool resume {:.12}. Otherwise make a new pool",
            self.pool.to_string()
        );
        WarningView::new(cause.into(), Remedy::ResumePool, &advice)
    }

    fn wait_warning(&self, wait: &RecoveryWait) -> WarningView {
        let cause = format!(
            "the cluster was restored from a backup. Members, invites and keys cannot change for up to {} h, until \
             these devices have connected: {}{}",
            wait.seconds_left.div_ceil(3_600),
            sanitize_for_display(&wait.devices.join(", ")),
            if wait.and_more { " and others" } else { "" },
        );
        let advice =
            format!(". If they will not return, an owner runs: rockpool pool resume {:.12}", self.pool.to_string());
        WarningView::new(cause, Remedy::ResumePool, &advice)
    }

    /// Returns the gravest condition that limits the pool.
    pub(super) fn problem(&self) -> Option<PoolProblem> {
        let peer = &self.machine.peer;
        let unreachable = self.unreachable_devices();
        let (kind, reason) = if peer.is_ledger_forked() {
            (ProblemKind::Forked, self.fork_warning())
        } else if let Some(wait) = &self.recovery.wait {
            (ProblemKind::Recovering, self.wait_warning(wait))
        } else if !peer.is_attached() && self.home.is_unknown_to_cluster() {
            (
                ProblemKind::UnknownDevice,
                WarningView::new(UNKNOWN_DEVICE_CAUSE.into(), Remedy::LogIn, ". Or log in again"),
            )
        } else if peer.is_commit_withheld() {
            let text = "the cluster holds back a change of this pool's members that it has signed itself, so members, \
                        invites and keys cannot change. Ask its operator";
            (ProblemKind::Withheld, text.to_owned().into())
        } else if peer.lacks_pool_key() && !peer.is_attached() && self.recovery.why_cluster_lost.is_some() {
            let text = "this device has no key of the pool yet. It gets one when the cluster is reachable";
            (ProblemKind::NoKey, text.to_owned().into())
        } else if let Some(why) = self.recovery.why_cluster_lost.clone().filter(|_| !peer.is_attached()) {
            (ProblemKind::Unreachable, why.into())
        } else {
            (ProblemKind::Unreachable, super::reachability::warning(&unreachable)?)
        };
        Some(PoolProblem { kind, can_write: !peer.is_ledger_forked() && !peer.lacks_pool_key(), reason, unreachable })
    }
}
