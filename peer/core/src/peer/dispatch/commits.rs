//! Applies ledger commits, and passes their effects on.

use rockpool_proto::DeviceId;
use rockpool_proto::peer::v1 as wire;
use rockpool_trust::{Commit, LedgerChange};

use crate::api::event::{Event, Warning};
use crate::ledger::CommitEffects;
use crate::peer::Peer;

impl Peer {
    /// Applies commits from this device's local storage. Only these can start a ledger by upgrading a pool that had
    /// none, because the device has already checked the upgrade's signer.
    pub(in crate::peer) fn handle_stored_commits(&mut self, commits: &[Commit]) {
        let Some(first) = commits.first() else { return };
        self.with_ledger(|ledger, _, _| ledger.expect_upgrade(first));
        self.apply_commits(commits);
        for (device, news) in self.membership.authority_mut().take_early_updates() {
            if let Err(reason) = self.handle_ledger_update(device, news) {
                self.outbox.warn_refused(self.now.time, device, reason);
            }
        }
    }

    /// Applies commits from the cluster or from this device's local storage. Returns whether all were accepted.
    pub(super) fn apply_commits(&mut self, commits: &[Commit]) -> bool {
        let violation = self.with_ledger(|ledger, _, _| ledger.apply_commits(commits));
        self.apply_commit_effects();
        let Some(violation) = violation else { return true };
        self.with_ledger(|ledger, _, outbox| ledger.warn_of_invalid_commit(outbox, violation));
        false
    }

    pub(super) fn handle_ledger_update(&mut self, from: DeviceId, news: wire::LedgerNews) -> Result<(), String> {
        let result = self.membership.authority_mut().handle_update(&mut self.outbox, from, news, self.log.epoch_keys());
        self.apply_commit_effects();
        result.map_err(|violation| format!("a change of the ledger: {violation}"))
    }

    /// Passes the effects of new commits to the parts of the peer. Member changes come before new keys, since the
    /// entries that a key makes readable are checked against the member directory.
    pub(in crate::peer) fn apply_commit_effects(&mut self) {
        let CommitEffects { records, keys, changes, own, forked } =
            self.with_ledger(|ledger, _, _| ledger.take_effects());
        if !records.is_empty() || !keys.is_empty() {
            self.stored_messages.handle_ledger_change();
            self.mailbox.poll_now(self.now.time);
            self.parcels.poll_now(self.now.time);
        }
        if !records.is_empty() {
            records.into_iter().for_each(|record| self.log.put_record(record));
            if self.membership.update_directory(&self.log) {
                self.handle_member_change();
                for (from, payload) in self.with_ledger(|ledger, _, _| ledger.take_held_signals()) {
                    self.handle_cluster_signal(from, payload);
                }
            }
            self.membership.check_for_unadmitted(self.now.time);
        }
        if !keys.is_empty() {
            for id in self.log.add_keys(keys) {
                if let Some(entry) = self.log.entry(id) {
                    self.handle_readable_entry(&entry);
                }
            }
            self.with_transfers(|transfers, ctx| transfers.downloads.refresh_seeders(ctx));
        }
        for (change, is_news) in changes {
            if let LedgerChange::Retracted(pin) = change
                && let Some(id) = self.log.retract_by_vote(pin)
            {
                if is_news {
                    self.with_stored_messages(|stored, ctx| stored.complete_retraction(ctx.conversation, id));
                }
                self.end_offer(id);
                self.outbox.event(Event::Retracted(id));
            }
            if let LedgerChange::Announced(pin) = change
                && is_news
                && pin.device == self.local.id
            {
                self.outbox.event(Event::Delivery(vec![pin.into()]));
            }
            if is_news {
                self.outbox.event(Event::Ledger(change));
            }
        }
        for commit in &own {
            self.with_ledger(|ledger, ctx, outbox| ledger.handle_own_commit(ctx.now, outbox, commit));
        }
        if let Some(epoch) = forked {
            self.outbox.warn(Warning::LedgerForked(epoch));
        }
    }
}
