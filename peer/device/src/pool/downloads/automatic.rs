//! Starts the downloads of accepted offers and of new versions.

use std::path::Path;

use rockpool_peer_core::downloads::{DownloadRecord, Offer, Request};
use rockpool_peer_core::{DownloadFailure, EntryId, FileOffer, Root};

use super::Downloads;
use crate::pool::accepting::{self, Decision};
use crate::pool::{Caller, OpenPool, offer_versions, transfers};

impl Downloads {
    /// Starts the downloads that need no request: new versions of interrupted ones, and offers of accepted devices.
    /// Those whose folder does not exist, as on an unmounted disk, wait for a later call.
    pub fn start_automatic(&mut self, open: &mut OpenPool, folder_exists: impl Fn(&Path) -> bool) {
        for root in Vec::from_iter(self.manager.interrupted()) {
            let Some(record) = self.manager.record(root) else { continue };
            let is_new = |(_, new): (EntryId, &FileOffer)| self.manager.record(new.manifest_root).is_none();
            if self.current_version(open, root, record).is_some_and(is_new) && folder_exists(&record.destination.folder)
            {
                self.following.entry(root).or_default();
            }
        }
        self.follow_new_versions(open);
        self.start_accepted(open, folder_exists);
    }

    fn start_accepted(&mut self, open: &mut OpenPool, folder_exists: impl Fn(&Path) -> bool) {
        let was_stuck = std::mem::take(&mut self.is_accepting_stuck);
        let dismissed = std::mem::take(&mut self.dismissed);
        self.requested.retain(|(id, _)| !open.peer().log().is_withdrawn(open.peer().directory(), *id));
        if self.retry_at <= open.machine.time() {
            self.retry_at = open.machine.time().after(accepting::RETRY_INTERVAL);
            self.requested.retain(|(_, root)| {
                self.manager.record(*root).is_none_or(|it| it.failure.is_none() && !open.is_mirrored(it))
            });
        }
        for (device, mut rule) in open.accept_rules() {
            let mut pending = accepting::pending_offers(open.peer(), device, &rule);
            let is_settled = |&mut (id, root): &mut (EntryId, Root)| {
                dismissed.contains(&root)
                    || (self.requested.contains(&(id, root)) && accepting::has_arrived(open, &self.manager, root))
            };
            let mut handled = Vec::from_iter(pending.extract_if(.., is_settled).map(|(id, _)| id));
            pending.retain(|it| !self.requested.contains(it) && folder_exists(&rule.to));
            for (id, root) in pending {
                match accepting::decide(open, &self.manager, &rule, id) {
                    Decision::Fetch(request) => {
                        self.requested.insert((id, root));
                        self.request(open, Ok(request), Caller::nobody());
                        continue;
                    }
                    Decision::Skip(reason) => reason.into_iter().for_each(|text| open.warn(text)),
                    Decision::Wait => continue,
                    Decision::Busy => break,
                    Decision::Stuck => {
                        self.is_accepting_stuck = true;
                        break;
                    }
                }
                handled.push(id);
            }
            if !handled.is_empty() {
                accepting::mark_handled(open.peer(), device, &mut rule, &handled);
                open.update_accept_rule(rule);
            }
        }
        if self.is_accepting_stuck && !was_stuck {
            open.warn("accepted offers cannot start: too many downloads wait for their files. Delete some".to_owned());
        }
    }

    pub(super) fn current_version<'a>(
        &self,
        open: &'a OpenPool,
        root: Root,
        record: &DownloadRecord,
    ) -> Option<(EntryId, &'a FileOffer)> {
        // The mirror fetches a new version into a folder of its own.
        (self.follows_versions && record.is_unfinished() && !open.is_mirrored(record))
            .then(|| offer_versions::current_version(open.peer(), root, record))?
    }

    /// Requests the new versions of the superseded downloads that have become idle. Returns whether there were any.
    pub(super) fn follow_new_versions(&mut self, open: &OpenPool) -> bool {
        let due = Vec::from_iter(self.following.extract_if(.., |root, _| self.manager.is_idle(*root)));
        let is_any_due = !due.is_empty();
        for (root, callers) in due {
            let request = self.manager.record(root).and_then(|record| {
                let (id, offer) = self.current_version(open, root, record)?;
                let (destination, options) = (record.destination.clone(), record.options.clone());
                Some(Request::GetWith { offer: Offer::new(open.peer(), id, offer), destination, options })
            });
            let request = request.ok_or_else(|| transfers::failure_error(&DownloadFailure::Withdrawn));
            let nobody = callers.is_empty().then(Caller::nobody);
            callers.into_iter().chain(nobody).for_each(|caller| self.request(open, request.clone(), caller));
        }
        is_any_due
    }
}
