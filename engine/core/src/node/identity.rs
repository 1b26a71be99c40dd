//! The number by which a state knows its log.
//!
//! A replica that goes on without its log has forgotten votes and entries that others count on. So both stores hold a number,
//! drawn at the first start and raised by one at each later one: first in the log, then in the state. A log with no number or
//! a distant one is not this state's; one with a slightly lower number is a copy from before the last start.
//!
//! Builds of cluster version 1 can't read a log that has one, so a state of that version is given none.

use crate::codec::{LogNote, StateMeta};
use crate::error::Fatal;
use crate::kv::{LogBatch, LogImage, LogStore, StateStore, StoreError, View, WriteBatch};
use crate::version::VERSION_2;
use rockpool_base::mix;
use rockpool_proto::{ClusterVersion, GroupId};
use std::collections::BTreeMap;
use std::num::NonZeroU64;

/// Numbers that are fewer starts apart than this are the same log's.
const STARTS_APART_MAX: u64 = 1 << 24;

/// The cluster version of a group's state, if there is one: what a driver chooses the format of the log by.
pub fn stored_version(store: &dyn StateStore, group: GroupId) -> Result<Option<ClusterVersion>, StoreError> {
    Ok(StateMeta::read(&*store.view()?, group)?.map(|meta| meta.version))
}

/// Refuses a log that is not the one that the state was last started with.
pub(super) fn check(view: &dyn View, log: &LogImage) -> Result<(), Fatal> {
    let Some(noted) = LogNote::Identity.read(view, log.group)? else { return Ok(()) };
    let what = match log.identity.map(NonZeroU64::get) {
        None => "it is gone, or was emptied",
        Some(found) if found.abs_diff(noted) >= STARTS_APART_MAX => "it belongs to another node or another data folder",
        Some(found) if found < noted => "it is a copy from before the node's last start",
        // Higher after a crash between the two writes, or beside an earlier state, which the log brings up to date.
        Some(_) => return Ok(()),
    };
    Err(Fatal::LogLost { group: log.group, what: what.to_owned() })
}

/// Gives both stores the next number, for groups whose logs had these and passed the [`check`].
pub(super) fn renew(
    found: BTreeMap<GroupId, Option<NonZeroU64>>,
    chance: u64,
    store: &dyn StateStore,
    log: &mut dyn LogStore,
) -> Result<(), Fatal> {
    let (mut batches, mut notes) = (Vec::new(), WriteBatch::new());
    for (group, identity) in found {
        let next = match identity {
            Some(identity) => identity.saturating_add(1),
            None if stored_version(store, group)?.is_some_and(|version| version < VERSION_2) => continue,
            None => NonZeroU64::MIN.saturating_add(mix(chance, group.0) / 2),
        };
        batches.push(LogBatch { identity: Some(next), ..LogBatch::new(group) });
        LogNote::Identity.put(&mut notes, group, next.get());
    }
    if !batches.is_empty() {
        log.write(&batches)?;
        store.write(&notes)?;
        store.flush()?;
    }
    Ok(())
}
