//! Looking into an offer before anything of it comes.
//!
//! What an offer holds stands in its manifest. One that isn't known here is fetched as for a download, from whoever has it;
//! then that download is given up, before it has touched any disk.

use bytes::Bytes;
use rockpool_peer_core::{Command, DownloadId, EntryId, Item, Manifest, Root};

use super::caller::{Caller, Said};
use super::downloads::{Looking, allowed};
use super::machine::Pending;
use super::pool_daemon::PoolDaemon;
use super::view;
use crate::api::{ApiError, BegunView, ContentsView, ErrorCode, Event, ListView, ProgressView, Reply};
use crate::store::DownloadState;

/// Names of each kind that an answer has.
const NAMED_MAX: usize = 10;

impl PoolDaemon {
    /// Answers what is in an offer.
    pub(super) fn look(&mut self, offer: &str, caller: Caller) {
        let (id, root) = match view::find_offer(&self.machine.peer, offer) {
            Ok((id, offer)) => (id, offer.manifest_root),
            Err(error) => return caller.answer(Err(error)),
        };
        if let Some((manifest, begun)) = self.known_manifest(id, root) {
            return self.say_contents(id, &manifest, begun, &[caller]);
        }
        match self.downloads.looking.values_mut().find(|looking| looking.root == root) {
            Some(looking) => looking.waiters.push(caller),
            None => {
                let looking = Looking { root, offer: id, waiters: vec![caller] };
                self.command(Command::Get { offer: id, journal: None }, Pending::Look(looking));
            }
        }
    }

    /// Of a download that was begun here, or of an own offer.
    fn known_manifest(&self, id: EntryId, root: Root) -> Option<(Manifest, Option<BegunView>)> {
        let decode = |encoded: &[u8]| Manifest::decode(root, Bytes::copy_from_slice(encoded)).ok();
        if let Some(record) = self.storage.store.download(self.pool, root).ok().flatten()
            && let Some(manifest) = decode(&record.manifest)
        {
            let is_open = matches!(record.state(), DownloadState::Open | DownloadState::Stopped);
            let begun = is_open.then(|| BegunView { to: record.to_path(), allow: allowed(&record) });
            return Some((manifest, begun));
        }
        if id.device != self.machine.peer.device_id() {
            return None;
        }
        let own = self.storage.store.offers(self.pool).ok()?;
        let record = own.into_iter().find_map(|(counter, record)| (counter == id.counter).then_some(record))?;
        Some((decode(&record.manifest)?, None))
    }

    fn say_contents(&self, id: EntryId, manifest: &Manifest, begun: Option<BegunView>, to: &[Caller]) {
        let Some(offer) = self.machine.peer.log().offer(id) else {
            let gone = ApiError::new(ErrorCode::NotFound, "it is not on offer any more");
            return to.iter().for_each(|caller| caller.answer(Err(gone.clone())));
        };
        let contents = ContentsView {
            offer: view::offer(&self.machine.peer, id, offer, self.machine.now_ms()),
            top: list(manifest.tops().map(top)),
            hidden: list(manifest.tops().filter(|inside| inside[0].path[0].is_hidden()).map(top)),
            executable: list(manifest.items().iter().filter(|item| item.is_executable()).map(Item::display_path)),
            begun,
        };
        to.iter().for_each(|caller| caller.answer(Ok(Reply::Contents(contents.clone()))));
    }

    /// A manifest has come. `false` when it is that of a download.
    pub(super) fn looked(&mut self, id: DownloadId, manifest: &Manifest) -> bool {
        let Some(looking) = self.downloads.looking.remove(&id) else { return false };
        self.say_contents(looking.offer, manifest, None, &looking.waiters);
        self.command(Command::Cancel(id), Pending::Plain(Caller::nobody()));
        true
    }

    /// Tells whoever waits for a manifest why it takes long. `false` when it is a download that waits.
    pub(super) fn look_waits(&mut self, id: DownloadId, why: &str) -> bool {
        let Some(looking) = self.downloads.looking.get_mut(&id) else { return false };
        let progress = ProgressView::waiting(looking.root.to_string(), why);
        looking.waiters.retain(|waiter| waiter.event(Event::Progress(progress.clone())) != Said::Gone);
        true
    }

    /// Gives up what nobody waits for any more.
    pub(super) fn forget_looks(&mut self) {
        let is_idle = |looking: &Looking| looking.waiters.iter().all(Caller::is_gone);
        let idle: Vec<DownloadId> =
            self.downloads.looking.iter().filter(|(_, looking)| is_idle(looking)).map(|(id, _)| *id).collect();
        for id in idle {
            self.downloads.looking.remove(&id);
            self.command(Command::Cancel(id), Pending::Plain(Caller::nobody()));
        }
    }
}

fn list(names: impl Iterator<Item = String>) -> ListView {
    let (mut count, mut first) = (0, Vec::new());
    for name in names {
        count += 1;
        if first.len() < NAMED_MAX {
            first.push(name);
        }
    }
    ListView { count, first }
}

/// What lies at the top, a folder with a slash behind it.
fn top(inside: &[Item]) -> String {
    let name = inside[0].path[0].shown();
    let is_file = inside[0].path.len() == 1 && inside[0].is_file();
    if is_file { name } else { format!("{name}/") }
}
