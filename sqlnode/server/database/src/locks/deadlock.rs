//! Deadlock detection for advisory locks, by searching the wait-for graph for a cycle.

use std::collections::{BTreeMap, BTreeSet};

use super::table::{LockHolder, QueuedClaim};

/// Returns whether a session is part of a wait cycle. `claims` holds all lock requests, in queue order for each lock
/// key.
pub(super) fn is_deadlocked(claims: &[QueuedClaim], me: LockHolder) -> bool {
    let mut waits: BTreeMap<LockHolder, BTreeSet<LockHolder>> = BTreeMap::new();
    for waiting in claims.iter().filter(|claim| !claim.granted) {
        let queue = claims.iter().filter(|other| other.key == waiting.key);
        let holds = queue.clone().any(|other| other.holder == waiting.holder && other.granted);
        let blockers = queue
            .filter(|other| other.conflicts_with(waiting.holder, waiting.mode))
            .filter(|other| other.granted || (!holds && other.ticket < waiting.ticket));
        waits.entry(waiting.holder).or_default().extend(blockers.map(|other| other.holder));
    }
    let mut open: Vec<LockHolder> = waits.get(&me).into_iter().flatten().copied().collect();
    let mut seen = BTreeSet::new();
    while let Some(holder) = open.pop() {
        if holder == me {
            return true;
        }
        if seen.insert(holder) {
            open.extend(waits.get(&holder).into_iter().flatten());
        }
    }
    false
}
