//! Carries out what the mirror decides.

use std::collections::BTreeSet;

use rockpool_peer_core::downloads::{DownloadRecord, Request};
use rockpool_peer_core::{Command, Root, Time, TransferCommand};

use super::Downloads;
use crate::pool::mirror::{Mirror, must_wait_to_drop};
use crate::pool::{Caller, OpenPool, accepting};

impl Downloads {
    /// Starts and evicts the downloads of the pool's mirror. Call it when offers change, and every few seconds.
    pub fn update_mirror(&mut self, open: &mut OpenPool) {
        if open.only_delivers() {
            return;
        }
        let awaited = accepting::unlisted_offers(open, &self.manager);
        let Some(mirror) = &mut open.mirror else { return };
        let (mut drops_last_copy, reported) = (false, mirror.outgrown.clone());
        let requests = mirror.update(open.machine.time(), &open.machine.peer, &self.manager, &awaited);
        for root in Vec::from_iter(mirror.outgrown.difference(&reported).map(Root::to_string)) {
            open.warn(format!(
                "the offer {root:.12} has outgrown the mirror, which keeps no later version of it. Raise --disk"
            ));
        }
        for request in requests {
            if let Request::Get { offer, .. } = &request
                && let Some(manifest) = open.mirror.as_ref().and_then(|it| it.manifests.get(&offer.root)).cloned()
            {
                open.submit(Command::Transfer(TransferCommand::ProvideManifest(manifest)), Caller::nobody());
            }
            if let Request::Retire(root) = request {
                let (peer, is_whole) = (open.peer(), open.peer().serves_download(root));
                let has_files = is_whole || open.mirror.as_ref().is_some_and(|it| it.on_disk.contains(&root));
                drops_last_copy |= has_files
                    && peer.open_offers_of(root).next().is_some()
                    && peer.seeders_in_reach(root) <= usize::from(is_whole);
            }
            self.request(open, Ok(request), Caller::nobody());
        }
        if drops_last_copy {
            let text = "the mirror is full, and files that no other reachable device has go to the trash, as far as \
                they fit there. See: rockpool trash";
            open.warn(text.to_owned());
        }
    }

    /// Pauses the mirror's download if it has no source, so that the user can pick files from what it has.
    pub(super) fn pause_stalled_mirror(&mut self, open: &OpenPool, root: Root) {
        let is_mirrored = self.manager.record(root).is_some_and(|it| open.is_mirrored(it));
        if is_mirrored && self.manager.running().any(|it| it == root) && open.peer().seeders_in_reach(root) == 0 {
            self.cancel(open, root.to_string(), false, Caller::nobody());
        }
    }

    /// Returns the user's downloads that a mirror serves in place of its own.
    #[doc(hidden)]
    pub fn standing_in_for_mirror(&self, open: &OpenPool) -> BTreeSet<Root> {
        let is_on = open.mirror.as_ref().is_some_and(|it| it.limit.is_some());
        let roots = self.manager.records().take_while(|_| is_on).map(|(root, _)| root);
        let served = roots
            .filter(|root| open.peer().serves_download(*root) && open.peer().open_offers_of(*root).next().is_some());
        served.filter(|root| accepting::has_arrived(open, &self.manager, *root)).collect()
    }

    /// Has the mirror repair its changed copy, or fetch one in place of the user's. Own offers are checked separately.
    #[doc(hidden)]
    pub fn on_copy_changed(&mut self, open: &mut OpenPool, root: Root, mut own_roots: impl Iterator<Item = Root>) {
        if self.manager.is_idle(root) && own_roots.all(|own| own != root) {
            let command = match self.manager.record(root).is_some_and(|it| open.is_mirrored(it)) {
                true => Command::Transfer(TransferCommand::MarkIncomplete(root)),
                false => Command::Unseed(root),
            };
            open.submit(command, Caller::nobody());
            self.repair_mirror(open);
        }
    }

    /// Has the mirror fetch at once what it no longer serves whole.
    #[doc(hidden)]
    pub fn repair_mirror(&mut self, open: &mut OpenPool) {
        open.mirror.iter_mut().for_each(|mirror| mirror.retry_at = Time::default());
        self.update_mirror(open);
    }

    /// Returns whether the mirror's subfolder for an offer belongs to a download, or may be in use by one.
    pub fn uses_mirror_folder(&self, open: &OpenPool, root: Root) -> bool {
        // The user's own download takes the record over. The copy stays, since the user may change theirs.
        let record = self.manager.record(root);
        let is_superseded_too_soon = || {
            let offer = record.filter(|it| !it.whispered).and_then(|it| it.offer).or_else(|| open.last_offer_of(root));
            let name = open.last_offer_of(root).and_then(|id| open.peer().log().offer(id)).map(|it| it.name.clone());
            let copy = DownloadRecord { offer, name: name.unwrap_or_default(), ..DownloadRecord::default() };
            must_wait_to_drop(open.peer(), root, &copy)
        };
        let is_needed = |mirror: &Mirror| {
            mirror.limit.is_some()
                && !mirror.evicted.contains(&root)
                && (open.peer().open_offers_of(root).any(|id| open.peer().log().whisper_info(id).is_none())
                    || is_superseded_too_soon())
        };
        let is_mirrored = |mirror: &Mirror| record.is_some_and(|it| mirror.contains(it)) || is_needed(mirror);
        open.mirror.as_ref().is_none_or(is_mirrored) || !self.manager.is_idle(root)
    }
}
