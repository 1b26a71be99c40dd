//! Finds the entry that a retraction, edit or reaction means.
//!
//! After a fork, one id names different entries on different devices (`branches`). So a reference into another chain also
//! has its target's hash. It applies only to that entry, or to its replacement.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_trust::EntryPin;

use super::MessageLog;
use crate::entry::{Body, EntryHash, EntryId, Kind, StoredEntry};
use crate::roster::Directory;

/// The references that have a hash.
#[derive(Debug, Default)]
pub(super) struct References {
    hashes: BTreeMap<EntryId, EntryHash>,
    by_hash: BTreeMap<EntryHash, BTreeSet<EntryId>>,
}

impl References {
    pub(super) fn insert(&mut self, entry: &StoredEntry) {
        if let Some(hash) = entry.target_hash {
            self.hashes.insert(entry.id, hash);
            self.by_hash.entry(hash).or_default().insert(entry.id);
        }
    }

    pub(super) fn to_hash(&self, hash: EntryHash) -> impl Iterator<Item = EntryId> {
        self.by_hash.get(&hash).into_iter().flatten().copied()
    }

    pub(super) fn forget(&mut self, id: EntryId) {
        let Some(hash) = self.hashes.remove(&id) else { return };
        if self.by_hash.get_mut(&hash).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
            self.by_hash.remove(&hash);
        }
    }
}

impl MessageLog {
    /// Returns the hash to write with a body of ours. References into our own chain are renumbered instead.
    pub(super) fn target_hash_for(&self, body: &Body) -> Option<EntryHash> {
        target_of(body).filter(|target| target.device != self.me).and_then(|target| self.hash_of(target))
    }

    /// Returns the present id of the entry that `entry` calls `target`; `None` if that is on a branch which we lack.
    pub(super) fn resolve(&self, entry: &StoredEntry, target: EntryId) -> Option<EntryId> {
        let Some(hash) = entry.target_hash else { return Some(target) };
        let current = self.current_id(EntryPin { device: target.device, counter: target.counter, hash: hash.0 });
        (current != target || self.hash_of(target).is_none_or(|here| here == hash)).then_some(current)
    }

    /// Returns the entry that `entry` validly retracts.
    pub(crate) fn retracted_by(&self, directory: &Directory, entry: &StoredEntry) -> Option<EntryId> {
        let Body::Retract(target) = entry.body else { return None };
        let target = self.resolve(entry, target).filter(|_| !self.is_late(entry.id))?;
        self.may_retract(directory, entry.id.device, target).then_some(target)
    }

    /// Attaches to an arriving entry the references that mean it, and detaches those that only have its id.
    pub(super) fn claim_references(&mut self, entry: &StoredEntry) {
        let hashes = || entry.replaces.iter().map(|it| it.hash).chain([entry.hash()]);
        let means_other =
            |by: &EntryId| self.references.hashes.get(by).is_some_and(|hash| !hashes().any(|it| it == *hash));
        if let Some(by) = self.retractions.get_mut(&entry.id) {
            by.retain(|by| !means_other(by));
        }
        let amendments = self.conversation.amendments.get(&entry.id).into_iter().flatten();
        for by in Vec::from_iter(amendments.map(|(by, _)| *by).filter(means_other)) {
            self.conversation.detach(by);
        }
        for by in Vec::from_iter(hashes().filter_map(|hash| self.references.by_hash.get(&hash)).flatten().copied()) {
            // An entry could claim to replace one of another chain, to take its reactions.
            let means_chain = |it: &StoredEntry| target_of(&it.body).is_some_and(|it| it.device == entry.id.device);
            match self.kind(by) {
                Some(kind @ (Kind::Edit | Kind::Reaction)) if self.entry(by).is_some_and(|it| means_chain(&it)) => {
                    self.conversation.attach(by, kind, entry.id)
                }
                Some(Kind::Retract) => _ = self.retractions.entry(entry.id).or_default().insert(by),
                _ => {}
            }
        }
    }
}

fn target_of(body: &Body) -> Option<EntryId> {
    match body {
        Body::Retract(target) => Some(*target),
        Body::Edit(edit) => Some(edit.target),
        Body::Reaction(reaction) => Some(reaction.target),
        _ => None,
    }
}
