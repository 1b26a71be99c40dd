//! The leader's part in staged transactions: proposes their blocks, validates and publishes them, drives the merge, and
//! aborts those whose node has gone silent.
//!
//! Everything that a new leader needs is in the replicated metadata, so it continues where the last one stopped.

use super::Context;
use super::group::Group;
use super::leader::{propose_error_answer, propose_if_supported};
use super::leader_state::{RequestKind, RequestOrigin};
use crate::codec::{Command, ForwardedRequest, LeaderAnswer, PublishCommand, PublishRequest, StageRequest};
use crate::locks::{Forbidden, LockOwnerId};
use crate::rare_branches::RareBranch;
use crate::txn::{ValidationResult, fit_in_publish, validate_publish};
use std::collections::BTreeSet;

/// A staged transaction is aborted once it has sent no request for this many commit deadlines.
const IDLE_DEADLINES_MAX: u64 = 6;

impl Group {
    pub(super) fn serve_stage(&mut self, origin: RequestOrigin, stage: StageRequest) -> Option<LeaderAnswer> {
        let (Some(leader), Some(meta)) = (&mut self.leader, &self.meta) else { return Some(LeaderAnswer::Again) };
        leader.staged_idle_ticks.remove(&stage.txn);
        if stage.blocks.is_empty() && meta.staged.iter().any(|staged| staged.txn == stage.txn) {
            return Some(LeaderAnswer::Done);
        }
        let proposed = propose_if_supported(&mut self.replica, meta.version, Command::Stage(stage));
        self.wait_until_applied(origin, proposed)
    }

    pub(super) fn serve_publish(
        &mut self,
        context: &Context<'_>,
        origin: RequestOrigin,
        publish: PublishRequest,
    ) -> Option<LeaderAnswer> {
        let (Some(leader), Some(meta)) = (&mut self.leader, &self.meta) else { return Some(LeaderAnswer::Again) };
        let (txn, read_timestamp) = (publish.commit.txn, publish.commit.read_timestamp);
        if leader.add_waiter_if_proposed(&txn, origin, RequestKind::Commit) {
            return None;
        }
        leader.staged_idle_ticks.remove(&txn);
        let staged = meta.staged.iter().find(|staged| staged.txn == txn && staged.published.is_none());
        let is_complete = staged.is_some_and(|staged| staged.blocks == publish.blocks);
        // The abort finds the outcome if the transaction has already ended.
        if !is_complete || !leader.locks.admits(leader.term(), origin.node, origin.boot, &publish.commit) {
            return self.propose_abort(origin, txn, read_timestamp, RequestKind::Commit);
        }
        let (mut contended, mut referenced) = (BTreeSet::new(), BTreeSet::new());
        match validate_publish(&self.window, &publish, &mut contended) {
            ValidationResult::Admitted => {}
            ValidationResult::Conflict(key) => return Some(LeaderAnswer::Conflict(key)),
            ValidationResult::TooOld => return Some(LeaderAnswer::TooOld),
            ValidationResult::Wait => {
                return (!leader.queue_blocked(origin, ForwardedRequest::Publish(publish))).then(|| origin.rejection());
            }
        }
        let (node, boot) = (origin.node, origin.boot);
        let owner = publish.commit.ticket.map(|ticket| LockOwnerId { node, boot, number: ticket.owner });
        if leader.locks.blocks_spans(owner, &publish.write_spans) {
            return self.propose_abort(origin, txn, read_timestamp, RequestKind::Commit);
        }
        for (key, forbidden) in leader.locks.restricted_keys(owner, &publish.write_spans) {
            match forbidden {
                Forbidden::AnyWrite => contended.insert(key),
                Forbidden::Deletion => referenced.insert(key),
            };
        }
        if !fit_in_publish(contended.iter().chain(&referenced).copied()) {
            return Some(LeaderAnswer::TooOld);
        }
        let wall_ms = self.clocks.timestamp_ms(context.now);
        let Some(timestamp) = leader.timestamp(meta.last_commit, read_timestamp, wall_ms) else {
            return self.propose_abort(origin, txn, read_timestamp, RequestKind::Commit);
        };
        let command = Command::Publish(PublishCommand {
            txn,
            timestamp,
            read_timestamp,
            blocks: publish.blocks,
            write_spans: publish.write_spans.clone(),
            contended_keys: contended.into_iter().cloned().collect(),
            referenced_keys: referenced.into_iter().cloned().collect(),
        });
        if let Err(why) = propose_if_supported(&mut self.replica, meta.version, command) {
            return Some(propose_error_answer(origin, why));
        }
        self.window.publishing.push(timestamp, publish.write_spans);
        if let Some(owner) = owner {
            leader.locks.committed(owner, timestamp);
        }
        leader.proposed(txn, Some(timestamp), origin, RequestKind::Commit);
        None
    }

    /// Proposes the next merge step of a published transaction. One step is in flight at a time, so that other commits
    /// wait for at most one.
    pub(super) fn propose_merge_step(&mut self) {
        let (Some(leader), Some(meta)) = (&mut self.leader, &self.meta) else { return };
        if !leader.merging && leader.is_serving() && meta.staged.iter().any(|staged| staged.published.is_some()) {
            leader.merging = propose_if_supported(&mut self.replica, meta.version, Command::Merge).is_ok();
        }
    }

    /// Aborts the staged transactions that have been silent for too long. It counts ticks rather than time, because a
    /// paused leader could not have received any request.
    pub(super) fn expire_staged_transactions(&mut self, context: &Context<'_>) {
        let (Some(leader), Some(meta)) = (&mut self.leader, &self.meta) else { return };
        let timing = &context.config.timing;
        let before = std::mem::take(&mut leader.staged_idle_ticks);
        for staged in meta.staged.iter().filter(|staged| staged.published.is_none()) {
            let ticks = before.get(&staged.txn).map_or(0, |ticks| ticks + 1);
            let abort = Command::Resolve { txn: staged.txn, read_timestamp: staged.read_timestamp };
            if ticks * timing.tick_us > timing.commit_deadline_us.saturating_mul(IDLE_DEADLINES_MAX)
                && propose_if_supported(&mut self.replica, meta.version, abort).is_ok()
            {
                RareBranch::StagedExpired.reached();
            } else {
                leader.staged_idle_ticks.insert(staged.txn, ticks);
            }
        }
    }
}
