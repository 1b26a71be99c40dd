//! Log identity: a number in both the log store and the state store that detects a lost, swapped or restored Raft log.
//!
//! A replica that runs without its log has forgotten votes and entries that others rely on. The number is chosen at
//! random on the first start and incremented on each later one, first in the log and then in the state. A log with no
//! number, or one far from the state's, belongs to another state. A log with a slightly lower number is a copy from
//! before the last start.
//!
//! Builds for cluster version 1 cannot read a log with an identity, so none is assigned at that version.

use crate::codec::{LogMarker, StateMeta};
use crate::error::Fatal;
use crate::kv::{LogBatch, LogImage, LogStore, StateStore, StoreError, View, WriteBatch};
use crate::version::VERSION_2;
use rockpool_base::mix;
use rockpool_proto::{ClusterVersion, GroupId, LogIndex, Term};
use std::collections::BTreeMap;
use std::num::NonZeroU64;

/// Log identity numbers that differ by less than this belong to the same Raft log.
const IDENTITY_DISTANCE_MAX: u64 = 1 << 24;

/// Returns the cluster version of a group's stored state, if any. The driver uses it to choose the log format.
pub fn stored_version(store: &dyn StateStore, group: GroupId) -> Result<Option<ClusterVersion>, StoreError> {
    Ok(StateMeta::read(&*store.view()?, group)?.map(|meta| meta.version))
}

/// Returns the index and term of the last entry that a group's stored state has applied, if it has a state. A driver
/// need not load the log before that entry.
pub fn applied_position(view: &dyn View, group: GroupId) -> Result<Option<(LogIndex, Term)>, StoreError> {
    Ok(StateMeta::read(view, group)?.map(|meta| (meta.applied_index, meta.applied_term)))
}

/// Rejects a log other than the one that this state was last started with.
pub(crate) fn check(view: &dyn View, log: &LogImage) -> Result<(), Fatal> {
    let Some(noted) = LogMarker::Identity.read(view, log.group)? else { return Ok(()) };
    let what = match log.identity.map(NonZeroU64::get) {
        None => "it is gone, or was emptied",
        Some(found) if found.abs_diff(noted) >= IDENTITY_DISTANCE_MAX => {
            "it belongs to another node or another data folder"
        }
        Some(found) if found < noted => "it is a copy from before the node's last start",
        // The log's identity number may be higher than the state's. That results from a crash between writing the two,
        // or from an older state that the log will bring up to date.
        Some(_) => return Ok(()),
    };
    Err(Fatal::LogLost { group: log.group, what: what.to_owned() })
}

/// Writes the next log identity to both stores. `found` holds the identities that passed [`check`].
pub(super) fn renew_log_identity(
    found: BTreeMap<GroupId, Option<NonZeroU64>>,
    seed: u64,
    store: &dyn StateStore,
    log: &mut dyn LogStore,
) -> Result<(), Fatal> {
    let (mut batches, mut notes) = (Vec::new(), WriteBatch::new());
    for (group, identity) in found {
        let next = match identity {
            Some(identity) => identity.saturating_add(1),
            None if stored_version(store, group)?.is_some_and(|version| version < VERSION_2) => continue,
            None => NonZeroU64::MIN.saturating_add(mix(seed, group.0) / 2),
        };
        batches.push(LogBatch { identity: Some(next), ..LogBatch::new(group) });
        LogMarker::Identity.put(&mut notes, group, next.get());
    }
    if !batches.is_empty() {
        log.write(&batches)?;
        store.write(&notes)?;
        store.flush()?;
    }
    Ok(())
}
