//! The engine's API for a full or damaged disk.

use super::{Classifier, Engine, SharedState};
use crate::clock;
use crate::commit_history::CommitHistory;
use crate::error::EngineError;
use crate::reserve::DiskSpace;
use rockpool_engine::{Input, Reply, Timestamp};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Weak;
use std::time::Duration;

/// The interval for advancing the safe point and collecting garbage while space is needed.
const RECLAIM_PERIOD: Duration = Duration::from_secs(1);
/// How long overwritten versions remain readable while space is needed.
const RECLAIM_KEEP_US: u64 = 5_000_000;
/// The periods that a full leader has to hand over, before it shortens the history of nodes that may have room.
const HAND_OVER_PERIODS: u32 = 10;

/// How a full disk treats a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteClass {
    /// It is admitted if it only deletes, or writes schema keys.
    Ordinary,
    /// It may use the released reserve.
    Essential,
    /// It adds data, even if under schema keys.
    Growing,
}

impl Engine {
    pub fn disk_space(&self) -> DiskSpace {
        *self.shared.space.status.lock()
    }

    /// Returns an [`EngineError::Disk`] while this node refuses new data, because its disk is full or rejects writes.
    pub fn write_refusal(&self) -> Option<EngineError> {
        self.outage().or_else(|| self.disk_space().full.then(|| self.shared.space.full_error()))
    }

    /// Names the keys that describe other data, such as a catalog. On a full disk a commit may write to them, since that
    /// is how data is dropped. It may only delete other keys.
    pub fn set_schema_keys(&self, keys: Range<Vec<u8>>) {
        *self.shared.schema_keys.lock() = keys;
    }

    /// Returns an [`EngineError::Damaged`] if the engine has stopped on damage that a restart will not repair.
    pub fn damage(&self) -> Option<EngineError> {
        let shared = &self.shared;
        let has_others = self.status().group(shared.group).is_some_and(|group| group.voters.len() > 1);
        // After a restart, the scrub rebuilds a newly damaged table file from the other replicas.
        let is_new = !shared.was_damaged && shared.store.lock().as_ref().is_some_and(|store| store.is_damaged());
        shared.failure.damage().filter(|_| !(has_others && is_new))
    }

    /// Fails unless this node's disk accepts writes and has room for these.
    pub(super) fn admit_writes(
        &self,
        writes: &BTreeMap<Vec<u8>, Option<Vec<u8>>>,
        classify: &Classifier<'_>,
    ) -> Result<(), EngineError> {
        if let Some(cause) = self.outage() {
            return Err(cause);
        }
        let bytes =
            writes.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len)).sum::<usize>() as u64;
        let frees_space = || {
            let schema = self.shared.schema_keys.lock();
            writes.iter().all(|(key, value)| value.is_none() || schema.contains(key))
                && classify(writes) != WriteClass::Growing
        };
        let space = &self.shared.space;
        let is_admitted = space.policy.lock().admit(clock::now().time, bytes, frees_space);
        if is_admitted || (classify(writes) == WriteClass::Essential && space.policy.lock().admit_from_reserve(bytes)) {
            return Ok(());
        }
        let is_full = space.policy.lock().is_full();
        Err(if is_full && !frees_space() { space.full_error() } else { space.too_large_error(bytes) })
    }

    /// Fails unless this node's disk has room for a staged transaction that writes `bytes`.
    pub(super) fn admit_staged_writes(&self, bytes: u64) -> Result<(), EngineError> {
        if let Some(cause) = self.outage() {
            return Err(cause);
        }
        // The bytes are stored as blocks, and again as versions before a compaction drops the blocks.
        let space = &self.shared.space;
        if space.policy.lock().admit_large(bytes.saturating_mul(2)) {
            Ok(())
        } else {
            Err(space.too_large_error(bytes))
        }
    }

    /// Frees the space of deleted data within seconds whenever the disk is full. Runs until the engine is dropped.
    pub(super) async fn reclaim_space(shared: Weak<SharedState>) {
        let (mut history, mut requested) = (CommitHistory::default(), Timestamp::ZERO);
        let (mut wanted, mut periods_full) = (Timestamp::ZERO, 0_u32);
        loop {
            tokio::time::sleep(RECLAIM_PERIOD).await;
            let Some(engine) = shared.upgrade().map(|shared| Engine { shared }) else { return };
            let (group, status, now) = (engine.shared.group, engine.status(), clock::now().time);
            history.record(now, status.group(group).map_or(Timestamp::ZERO, |replica| replica.last_commit));
            periods_full = if engine.disk_space().full { periods_full.saturating_add(1) } else { 0 };
            let is_alone = status.group(group).is_some_and(|replica| replica.voters.len() == 1);
            let stays_leader = status.leads(group) && (is_alone || periods_full > HAND_OVER_PERIODS);
            let is_early = engine.shared.space.policy.lock().reclaims_early(now, stays_leader);
            wanted = history.safe_point(now, RECLAIM_KEEP_US).filter(|_| is_early).unwrap_or(wanted);
            // What a backup still needs is collected once it has been written, however late that is.
            let safe_point = engine.shared.capture.limit_safe_point(wanted);
            if safe_point > requested
                && engine.request(|request| Input::Collect { request, group, safe_point }).await == Ok(Reply::Done)
            {
                requested = safe_point;
            }
            if is_early || engine.disk_space().full {
                engine.shared.scrubber.request_collection();
            }
        }
    }
}
