//! Decides which offers of accepted devices to download, and when.
//!
//! A rule records each offer that it has handled with its hash, since offers become ready in any order, and a sender's
//! restore gives their counters to other entries. An offer is handled only once its files have arrived or the user has given
//! them up, since an unfinished download may be lost in a crash or give way to another version.

use std::collections::BTreeSet;
use std::time::Duration;

use rockpool_peer_core::downloads::{
    Destination, DownloadManager, DownloadRecord, Offer, Options, RecordState, Replace, Request,
};
use rockpool_peer_core::names::sanitize_file_name;
use rockpool_peer_core::{EntryId, Kind, Peer, Root};
use rockpool_proto::DeviceId;
use rockpool_proto::limits::OFFERS_PER_DEVICE_MAX;
use rockpool_trust::EntryPin;

use super::open::OpenPool;
use super::{offer_versions, view};
use crate::api::{ApiError, DeviceView};
use crate::home::transfers::AcceptRule;

/// The number of downloads with a source at which accepted offers wait.
const BUSY_DOWNLOADS_MAX: usize = 16;
/// The same, counting those without a source. It leaves room for the user's own.
const DOWNLOADS_MAX: usize = 48;
/// How often failed downloads are tried again, as after a full disk. Each failure is a warning.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(3_600);

/// What to do about an offer.
pub(super) enum Decision {
    Fetch(Request),
    /// Never fetch it, and perhaps say why.
    Skip(Option<String>),
    /// Ask again later. Other offers may go first.
    Wait,
    /// No offer can start until a download ends.
    Busy,
    /// Likewise, but no download makes progress.
    Stuck,
}

/// Returns a device's open offers that its rule has not handled, oldest first.
pub(super) fn pending_offers(peer: &Peer, device: DeviceId, rule: &AcceptRule) -> Vec<(EntryId, Root)> {
    let handled = BTreeSet::from_iter(rule.handled.iter().filter_map(|(counter, hash)| {
        peer.log().find_pinned(EntryPin { device, counter: *counter, hash: hex::decode(hash).ok()?.try_into().ok()? })
    }));
    let mut offers = Vec::from_iter(peer.offers().into_iter().map(|(id, offer)| (id, offer.manifest_root)));
    offers.retain(|&(id, _)| {
        (id.device == device && id.counter > rule.handled_counter && !handled.contains(&id))
            && !view::is_blocked(peer, id)
            && !peer.log().is_late(id)
    });
    offers
}

/// Returns the accepted offers that have no download yet, as many as may wait for a source.
pub(super) fn unlisted_offers(open: &OpenPool, manager: &DownloadManager<ApiError>) -> BTreeSet<Root> {
    let pending = open.accept_rules().into_iter().flat_map(|(device, rule)| pending_offers(open.peer(), device, &rule));
    let room = BUSY_DOWNLOADS_MAX.saturating_sub(manager.running().count());
    pending.map(|(_, root)| root).filter(|root| manager.record(*root).is_none()).take(room).collect()
}

/// Records these offers, and folds the oldest records into the rule's counter.
pub(super) fn mark_handled(peer: &Peer, device: DeviceId, rule: &mut AcceptRule, offers: &[EntryId]) {
    let pins = offers.iter().filter_map(|id| peer.log().pin_of(*id));
    rule.handled.extend(pins.map(|pin| (pin.counter, hex::encode(pin.hash))));
    let first_pending = pending_offers(peer, device, rule).iter().map(|(id, _)| id.counter).min().unwrap_or(u64::MAX);
    let surplus = rule.handled.iter().rev().skip(OFFERS_PER_DEVICE_MAX);
    if let Some(last) = surplus.map(|(counter, _)| *counter).find(|counter| *counter < first_pending) {
        rule.handled_counter = last;
        rule.handled.retain(|(counter, _)| *counter > last);
    }
}

/// Makes a new rule pass over the offers that are older than it.
pub(super) fn skip_known_offers(peer: &Peer, device: DeviceId, mut rule: AcceptRule) -> AcceptRule {
    let ids = peer.log().before(None).filter(|id| id.device == device);
    // A handover may yet open a whisper, and show it to be an offer.
    let is_closed = |id| peer.log().kind(id) == Some(Kind::Whisper) && peer.log().whisper_info(id).is_none();
    let known = Vec::from_iter(ids.filter(|id| peer.log().offer(*id).is_some() || is_closed(*id)));
    mark_handled(peer, device, &mut rule, &known);
    rule
}

/// Warns once of a device that offers files, and that the owner of an accepted one has added since.
pub(super) fn warn_of_later_device(open: &mut OpenPool, device: DeviceId) {
    let rules = open.accept_rules();
    if device == open.peer().device_id() || rules.iter().any(|(it, _)| *it == device) {
        return;
    }
    let mut is_news = false;
    for (accepted, mut rule) in rules {
        if open.peer().directory().same_account(accepted, device)
            && rule.known_devices.as_mut().is_some_and(|known| known.insert(device.to_string()))
        {
            is_news = true;
            open.update_accept_rule(rule);
        }
    }
    if is_news {
        let DeviceView { device, author, .. } = view::device_view(open.peer(), device);
        open.warn(format!(
            "{device} ({author}) is a new device, so its files are not accepted. To change that, accept it too"
        ));
    }
}

/// Returns whether the user has a finished download of this content.
pub(super) fn has_arrived(open: &OpenPool, manager: &DownloadManager<ApiError>, root: Root) -> bool {
    manager.is_idle(root)
        && manager.record(root).is_some_and(|it| it.state == RecordState::Finished && !open.is_mirrored(it))
}

pub(super) fn decide(open: &OpenPool, manager: &DownloadManager<ApiError>, rule: &AcceptRule, id: EntryId) -> Decision {
    let peer = open.peer();
    let Some(offer) = peer.log().offer(id).map(|it| Offer::new(peer, id, it)).filter(|it| !it.is_own) else {
        return Decision::Skip(None);
    };
    if offer.size_bytes > rule.max_bytes {
        let (name, id) = (sanitize_file_name(offer.name.as_bytes()), offer.root.to_string());
        let text = format!(
            "{name} ({id:.12}) is larger than the limit for automatic downloads, and was not fetched. To fetch it: rockpool get {id:.12}"
        );
        return Decision::Skip(Some(text));
    }

    // The user may have deleted the files since.
    let is_sent_again = |it: &DownloadRecord| {
        it.state == RecordState::Finished
            && it.destination.folder == rule.to
            && it.options.only.is_empty()
            && it.offer != Some(id)
    };
    let has_failed =
        |it: &DownloadRecord| it.failure.is_some() && it.destination.folder == rule.to && it.options.only.is_empty();
    let record = manager.record(offer.root).filter(|it| it.state != RecordState::Gone);
    if let Some(users) = record.filter(|it| !open.is_mirrored(it) && !is_sent_again(it) && !has_failed(it)) {
        return if users.is_unfinished() { Decision::Wait } else { Decision::Skip(None) };
    }
    if open.mirror.as_ref().is_some_and(|mirror| mirror.queued.contains(&offer.root)) {
        return Decision::Wait;
    }
    let has_source = |root, id: Option<EntryId>| {
        id.is_some_and(|id| peer.present().contains(&id.device)) || peer.seeders_in_reach(root) > 0
    };
    let running = BTreeSet::from_iter(manager.running());
    // An offer that nobody can supply is listed as a waiting download only while there is plenty of room.
    if !has_source(offer.root, Some(id)) && (record.is_some() || running.len() >= BUSY_DOWNLOADS_MAX) {
        return Decision::Wait;
    }
    let is_busy = |root: &&Root| {
        !peer.is_download_waiting(**root) && has_source(**root, manager.record(**root).and_then(|it| it.offer))
    };
    match (running.iter().filter(is_busy).count(), running.len()) {
        (0, DOWNLOADS_MAX..) => return Decision::Stuck,
        (BUSY_DOWNLOADS_MAX.., _) | (_, DOWNLOADS_MAX..) => return Decision::Busy,
        _ => {}
    }
    // The mirror's download, or that of an earlier version, must end first, so that this one can build on it.
    let mut active = manager.records().filter(|(root, _)| !manager.is_idle(*root));
    // After its sender's restore, an earlier version may be open again with nobody to supply it.
    let is_stalled = |root| peer.is_download_waiting(root) && open.peer().open_offers_of(root).next().is_some();
    if active.any(|(root, old)| {
        root == offer.root || (offer_versions::is_earlier_version(peer, root, old, id) && !is_stalled(root))
    }) {
        return Decision::Wait;
    }
    let destination = Destination { folder: rule.to.clone(), ..Destination::default() };
    Decision::Fetch(Request::GetWith { offer, destination, options: Options::new(Vec::new(), Replace::Versions) })
}
