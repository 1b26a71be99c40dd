//! Takes back our own entries from the mailbox, after a rollback of our store. It may have their only copies.
//!
//! The cluster returns what follows our reported head. We report the start of its range, and then each entry that we have,
//! until our chain ends or differs. The log adopts a different branch as it does a neighbour's.

use std::sync::Arc;

use super::context::MailboxContext;
use crate::entry::{EntryId, StoredEntry};
use crate::log::InsertOutcome;

#[derive(Debug, Default)]
pub(super) struct OwnChainRecovery {
    /// The counter after which we ask for entries; `None` while the held range is part of our chain.
    agreed: Option<u64>,
    /// The first entry of another branch, until the log adopts it.
    fork: Option<StoredEntry>,
    /// The length of our chain when a reply last brought nothing that continues it.
    stuck_at: Option<u64>,
}

impl OwnChainRecovery {
    /// Returns whether more entries of ours are on their way, so that new ones must wait.
    pub(super) fn is_running(&self) -> bool {
        self.agreed.is_some() && self.stuck_at.is_none()
    }

    pub(super) fn is_stuck(&self, own_counter: u64) -> bool {
        self.stuck_at == Some(own_counter)
    }

    pub(super) fn has_fork(&self) -> bool {
        self.fork.is_some()
    }

    pub(super) fn take_fork(&mut self) -> Option<StoredEntry> {
        self.fork.take()
    }

    pub(super) fn reported_head(&self, own_counter: u64) -> u64 {
        self.agreed.map_or(own_counter, |agreed| agreed.min(own_counter))
    }

    /// Asks again with the next poll, since a missing key may have come.
    pub(super) fn retry(&mut self) {
        self.stuck_at = self.stuck_at.and(Some(u64::MAX));
    }

    pub(super) fn handle_rewind(&mut self, first: u64) {
        self.agreed = self.agreed.map(|agreed| agreed.min(first - 1));
        self.retry();
    }

    /// Adds the entries that continue our chain to the log, and returns them.
    pub(super) fn handle_entries(
        &mut self,
        ctx: &mut MailboxContext<'_>,
        entries: Vec<StoredEntry>,
    ) -> Vec<Arc<StoredEntry>> {
        let (me, directory, before) = (ctx.local.id, ctx.membership.directory(), self.agreed);
        let mut inserted = Vec::new();
        for entry in entries {
            let (counter, length) = (entry.id.counter, ctx.log.chain_length(me));
            let last = ctx.log.hash_of(EntryId { device: me, counter: length });
            if !ctx.log.contains(&entry) {
                if ctx.log.is_abandoned(&entry) {
                    break;
                }
                if ctx.log.begins_own_branch(&entry) {
                    let is_signed = directory.device(me).is_some_and(|it| entry.verify(&it.key).is_ok());
                    self.fork = is_signed.then_some(entry);
                    break;
                }
                if counter != length + 1 || last.is_some_and(|last| entry.header.previous != Some(last)) {
                    break;
                }
                let InsertOutcome::Entries(entries) = ctx.log.insert(directory, entry, ctx.now.wall_ms) else { break };
                inserted.extend(entries);
            }
            self.agreed = self.agreed.max(Some(counter));
        }
        let is_stuck = before.is_some() && self.agreed == before && self.fork.is_none();
        self.stuck_at = is_stuck.then(|| ctx.own_counter());
        inserted
    }

    /// Continues the recovery while the mailbox holds entries, from `first` on, of which the last is not in our chain.
    pub(super) fn handle_range(&mut self, first: Option<u64>) {
        match first {
            Some(first) => self.agreed = self.agreed.max(Some(first.saturating_sub(1))),
            None => *self = OwnChainRecovery::default(),
        }
    }
}
