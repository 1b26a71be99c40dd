//! Removes entries that turn out to have been written after their device's revocation or their author's removal.

use super::MessageLog;
use crate::entry::{Body, EntryId, OrderKey};
use crate::roster::Directory;

impl MessageLog {
    /// Removes entries that were accepted before this device learned that they are invalid: those written after their
    /// device was revoked or their author left, or not vouched for by the owner. Other devices refused them, and all
    /// must show the same log. Returns the removed ids.
    pub(crate) fn drop_late_entries(&mut self, directory: &Directory) -> Vec<EntryId> {
        let mut removed = Vec::new();
        let others = self.chains.keys().copied().filter(|device| *device != self.me);
        let silent = others.filter_map(|device| Some((device, directory.invalid_since_ms(device)?)));
        for (device, since_ms) in silent.collect::<Vec<_>>() {
            let last = self.last_entry_before_revocation(directory, device);
            let going =
                self.chains.get_mut(&device).map(|chain| chain.truncate_after(since_ms, last)).unwrap_or_default();
            for (counter, known) in &going {
                let id = EntryId { device, counter: *counter };
                if known.kind.is_control_entry() {
                    self.undo(id);
                }
                self.order.remove(&OrderKey { time: known.place, id });
                self.offers.remove(&id);
                self.missing_bodies.remove(&id);
                self.conversation.forget(id);
                removed.extend((!known.kind.is_board()).then_some(id));
            }
            if let (Some((first, _)), Some((last, _))) = (going.first(), going.last()) {
                self.disk.remove_entries(device, *first, *last);
                self.reindex_strokes(directory, device);
            }
        }
        removed
    }

    /// Reverts the effect of a control entry, unless an earlier entry of its device has the same effect. Bodies that it
    /// deleted are requested from other devices.
    fn undo(&mut self, id: EntryId) {
        self.removal_claims.remove(&id);
        let Some(act) = self.disk.read_entry(id).map(|entry| entry.body.clone()) else { return };
        let chain = self.chains.get(&id.device);
        let mut earlier = chain.into_iter().flat_map(|chain| {
            let counters = chain.deleted_up_to() + 1..=chain.last_counter();
            counters.filter(|counter| chain.summary_at(*counter).is_some_and(|known| known.kind.is_control_entry()))
        });
        let is_it = |counter| self.disk.read_entry(EntryId { counter, ..id }).is_some_and(|entry| entry.body == act);
        if earlier.any(is_it) {
            return;
        }
        match act {
            Body::Retract(target) => {
                self.strokes.mark_entry_changed(target);
                if let Some(devices) = self.retractions.get_mut(&target) {
                    devices.remove(&id.device);
                }
                let known = self.chains.get(&target.device).and_then(|chain| chain.summary_at(target.counter));
                if known.is_some_and(|known| !known.has_body) {
                    self.missing_bodies.insert(target);
                }
            }
            Body::FileWithdraw { counter } => {
                self.withdrawn.remove(&EntryId { counter, ..id });
            }
            Body::Vouch(devices) => {
                for last in devices {
                    if let Some(by) = self.vouched.get_mut(&last.device) {
                        by.remove(&id.device);
                    }
                }
            }
            _ => {}
        }
    }
}
