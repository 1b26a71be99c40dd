//! Driver for the state machine that maintains this node's coordinator leases: feeds it events and timeouts, and
//! executes its outputs.

use std::future::pending;

use rockpool_base::Now;
use rockpool_directory::ownership::{Input, LEASE_DURATION, LeaseManager, Output};
use rockpool_proto::{LeaseEpoch, PoolId};
use tokio::time::{sleep_until, timeout};

use super::Coordinators;
use super::host::HostMessage;
use super::streams::Command;
use crate::database::DbError;
use crate::log_targets;
use crate::meta::{leases, pool_changes};

/// Spawns the timer task for lease maintenance, which ends when the coordinators stop.
pub(super) fn spawn_lease_timer(coordinators: &Coordinators) {
    let coordinators = coordinators.clone();
    tokio::spawn(async move {
        tokio::select! {
            () = run_lease_timer(&coordinators) => {}
            () = coordinators.stopping().cancelled() => {}
        }
    });
}

async fn run_lease_timer(coordinators: &Coordinators) {
    loop {
        let due = coordinators.shared.lease_manager.lock().poll_timeout().map(|due| coordinators.to_instant(due));
        let timer = async {
            match due {
                Some(due) => sleep_until(due).await,
                None => pending().await,
            }
        };
        tokio::select! {
            () = timer => coordinators.drive_leases(Input::Timeout),
            () = coordinators.shared.lease_changed.notified() => {}
        }
    }
}

impl Coordinators {
    /// Passes an input to the lease state machine and executes its outputs.
    pub(super) fn drive_leases(&self, input: Input) {
        self.run_lease_manager(|manager, now| manager.handle_input(now, input));
    }

    fn run_lease_manager(&self, act: impl FnOnce(&mut LeaseManager, Now)) {
        let now = self.now();
        let mut lease_manager = self.shared.lease_manager.lock();
        act(&mut lease_manager, now);
        while let Some(output) = lease_manager.poll_output() {
            self.execute_lease_output(output);
        }
        drop(lease_manager);
        self.shared.lease_changed.notify_one();
    }

    /// Starts executing an output of the lease state machine. Its mutex is held, so this must not block.
    fn execute_lease_output(&self, output: Output) {
        let (coordinators, me) = (self.clone(), self.shared.me);
        match output {
            Output::Beat => drop(tokio::spawn(coordinators.beat())),
            Output::Refresh { pool } => {
                drop(tokio::spawn(async move { coordinators.refresh_local_coordinator(pool).await }))
            }
            Output::Close { pool, lease_epoch } => self.stop_coordinator(pool, lease_epoch),
            Output::Release { pool, lease_epoch } => drop(tokio::spawn(async move {
                let released =
                    coordinators.database().transaction(|tx| leases::release(tx, me, pool, lease_epoch)).await;
                if let Err(error) = released {
                    tracing::debug!(
                        target: log_targets::LEASES, %pool, %error,
                        "a coordinator's lease could not be released; it will expire"
                    );
                }
            })),
        }
    }

    async fn beat(self) {
        let marks = match timeout(LEASE_DURATION, self.renew_leases()).await {
            Ok(Ok(marks)) => marks,
            Ok(Err(error)) => {
                tracing::warn!(target: log_targets::LEASES, %error, "the heartbeat of this node's coordinators failed");
                return self.drive_leases(Input::Beaten(None));
            }
            Err(_) => {
                tracing::warn!(target: log_targets::LEASES, "the heartbeat of this node's coordinators timed out");
                self.shared.streams.send_to_all(&Command::Isolated(self.shared.me.node));
                return self.drive_leases(Input::Beaten(None));
            }
        };
        // This may conflict with a pool that keeps changing, so the next heartbeat does not wait for it.
        let node = self.shared.me.node;
        if !marks.is_empty()
            && let Err(error) = self.database().transaction(|tx| pool_changes::clear(tx, node, &marks)).await
        {
            tracing::debug!(target: log_targets::LEASES, %error, "changed pools stay marked, and are read again");
        }
    }

    /// Advances the heartbeat if needed, and passes the leases to the state machine. Returns the marks that were read.
    async fn renew_leases(&self) -> Result<Vec<pool_changes::Mark>, DbError> {
        let (database, me) = (self.database(), self.shared.me);
        let is_due = self.shared.lease_manager.lock().take_due_write(self.now().time);
        let must_write = is_due || !database.has_cluster_version(leases::CHALLENGES_FROM);
        let beat = if must_write { leases::heartbeat } else { leases::answer_challenge };
        database.transaction(|tx| beat(tx, me)).await?;
        if !database.has_cluster_version(pool_changes::COMPLETE_FROM) {
            let held = database.transaction(|tx| leases::held_leases(tx, me)).await?;
            self.drive_leases(Input::Beaten(Some(held)));
            return Ok(Vec::new());
        }
        let unmarked = self.shared.lease_manager.lock().next_pools_to_read();
        let changes = database.transaction(|tx| pool_changes::read(tx, me, &unmarked)).await?;
        self.run_lease_manager(|manager, now| manager.handle_partial_reply(now, &changes.leases));
        Ok(changes.marks)
    }

    /// Stops a coordinator whose lease this node has lost.
    fn stop_coordinator(&self, pool: PoolId, lease_epoch: LeaseEpoch) {
        let Some(coordinator) = self.remove_hosted_coordinator(pool, lease_epoch) else { return };
        tracing::info!(
            target: log_targets::LEASES, %pool, %lease_epoch,
            "this node has lost, or may have lost, the pool's coordinator lease"
        );
        tokio::spawn(async move { coordinator.mailbox.send(HostMessage::Close).await.ok() });
    }

    /// Unregisters a coordinator whose task has ended.
    pub(super) fn unregister_coordinator(&self, pool: PoolId, lease_epoch: LeaseEpoch, vacated: bool) {
        self.remove_hosted_coordinator(pool, lease_epoch);
        self.drive_leases(Input::Over { pool, lease_epoch, vacated });
    }
}
