//! What people are told: the machine's events as lines of the local API.

use std::time::Instant;

use rockpool_peer_core::names::shown_name;
use rockpool_peer_core::{DownloadFailure, DownloadId, Event as CoreEvent, Item, Kind, Warning};
use rockpool_proto::DeviceId;
use rockpool_trust::Change;

use super::caller::Said;
use super::pool_daemon::PoolDaemon;
use super::{view, votes};
use crate::api::{ApiError, DeviceView, ErrorCode, Event, ProgressView, StatusView};

impl PoolDaemon {
    /// Tells subscribers, and those who wait for a download, what the machine says.
    pub(super) fn tell(&mut self, event: CoreEvent) {
        self.notice_changed_keys();
        let event = match event {
            CoreEvent::Entry(entry) => super::conversation::news(&self.machine.peer, &entry, self.machine.now_ms()),
            CoreEvent::Retracted(id) => Some(Event::Retracted { message: view::message_id(id) }),
            CoreEvent::OfferWithdrawn(id) => {
                let log = self.machine.peer.log();
                let root = log.offer(id).map(|offer| offer.manifest_root).or_else(|| log.heard(id)?.files);
                let offer = root.map(|root| root.to_string()).unwrap_or_default();
                if id.device == self.machine.peer.device_id() {
                    self.storage.withdrawn(id);
                }
                self.discard_orphans();
                let by = view::device(&self.machine.peer, id.device);
                let reason = format!("{} on {} took it back, or its files changed", by.author, by.device);
                Some(Event::Withdrawn { offer, reason })
            }
            CoreEvent::Notice(..) => return self.show_unread(),
            CoreEvent::MemberIn(account) => Some(Event::MemberIn(view::person(&self.machine.peer, account))),
            CoreEvent::MemberOut(account) => Some(Event::MemberOut(view::person(&self.machine.peer, account))),
            // Said by `notice_own_devices`, with what to do.
            CoreEvent::NewDevice(device)
                if self.machine.peer.directory().same_account(device, self.machine.peer.device_id()) =>
            {
                None
            }
            CoreEvent::NewDevice(device) => Some(Event::NewDevice(view::device(&self.machine.peer, device))),
            CoreEvent::Ledger(Change::KeyChanged(account)) => {
                Some(Event::KeyChanged(view::person(&self.machine.peer, account)))
            }
            CoreEvent::Ledger(Change::Proposal(number)) => {
                votes::proposal(&self.machine.peer, number, self.machine.now_ms()).map(Event::Proposal)
            }
            CoreEvent::Ledger(_) => None,
            CoreEvent::Retention(keep) => Some(Event::Retention { keep_seconds: keep.map(|keep| keep.as_secs()) }),
            CoreEvent::DeviceJoined { device, .. } => Some(Event::Joined(view::device(&self.machine.peer, device))),
            CoreEvent::DeviceLeft(device) => Some(Event::Left(view::device(&self.machine.peer, device))),
            CoreEvent::LinkUp(device) => {
                tracing::debug!(%device, spoken = ?self.machine.peer.agreement(device), "linked");
                Some(Event::Linked(view::device(&self.machine.peer, device)))
            }
            CoreEvent::LinkDown(device) => Some(Event::Unlinked(view::device(&self.machine.peer, device))),
            CoreEvent::MayHaveMissed(devices) => Some(Event::MayHaveMissed { devices: self.devices(&devices) }),
            CoreEvent::Reported { device, cheat } => {
                let DeviceView { device, author, .. } = view::device(&self.machine.peer, device);
                let text = format!("{device} ({author}) {} and was reported (see: rockpool reports)", cheat.deed());
                Some(Event::Warning { text })
            }
            CoreEvent::ClusterReachable(_) => None,
            CoreEvent::DownloadStarted { .. } => None,
            CoreEvent::DownloadProgress { download, done_bytes, total_bytes, done_files, seeders } => {
                self.progressed(download, done_bytes, total_bytes, done_files, seeders);
                None
            }
            CoreEvent::DownloadWaiting(id) => {
                self.waits(id, "nobody in reach has it");
                None
            }
            CoreEvent::DownloadUnreachable { download, seeders } => {
                let whom = match seeders {
                    1 => "the device that has it".to_owned(),
                    _ => format!("any of the {seeders} devices that have it"),
                };
                self.waits(
                    download,
                    &format!("no link can be made to {whom}, and others don't pass files on; see rockpool doctor"),
                );
                None
            }
            // Answered once it is durable: see `completed`.
            CoreEvent::DownloadFinished(_) => None,
            CoreEvent::DownloadFailed { download, reason } => {
                self.failed(download, &reason);
                None
            }
            CoreEvent::Warning(warning) => Some(Event::Warning { text: self.warning(&warning) }),
        };
        if let Some(event) = event {
            self.audience.publish(event);
        }
    }

    /// A warning with the names that people know.
    fn warning(&self, warning: &Warning) -> String {
        let named = |id| {
            let view = view::device(&self.machine.peer, id);
            format!("{} ({})", view.device, view.author)
        };
        match warning {
            Warning::WrongBytes { device, download, file } => {
                let disk = self.downloads.active.get(download).and_then(|download| download.disk.as_ref());
                let item = disk.and_then(|disk| disk.manifest().items().get(*file as usize));
                let path = item.map_or_else(|| "a file".into(), Item::display_path);
                format!("{} sent wrong bytes for {path}; it is not asked again in this download", named(*device))
            }
            Warning::SourceChanged { device, .. } => format!("the source of the files changed at {}", named(*device)),
            Warning::OwnSourceChanged { offer } => {
                let known = self.machine.peer.log().offer(*offer).map(|offer| shown_name(offer.name.as_bytes()));
                let name = known.unwrap_or_else(|| offer.to_string());
                format!("the files of your offer {name} changed or are gone, so it is withdrawn")
            }
            Warning::Equivocation(id) => {
                format!("{} wrote entry {} twice, with different contents", named(id.device), id.counter)
            }
            Warning::Unfit { device, reason } => {
                format!("{} wrote something that this version of rockpool does not show: {reason}", named(*device))
            }
            Warning::Full(device) => {
                format!(
                    "{} has filled all the room that one device has in a pool: what it writes from here on is refused",
                    named(*device)
                )
            }
            Warning::Refused { device, reason } => format!("refused from {}: {reason}", named(*device)),
            Warning::FingerprintMismatch(device) => {
                format!("the connection to {} is not with the device that signed for it", named(*device))
            }
            Warning::ClockSkew { device, ahead_ms } => {
                let (much, way) = (about(ahead_ms.unsigned_abs()), if *ahead_ms > 0 { "ahead of" } else { "behind" });
                format!("the clock of {} is {much} {way} this device's: set the wrong one right", named(*device))
            }
            Warning::OwnChainForked(_)
            | Warning::Unadmitted(_)
            | Warning::Withheld(_)
            | Warning::LedgerForked(_)
            | Warning::LedgerStuck(_) => warning.to_string(),
        }
    }

    fn progressed(&mut self, id: DownloadId, done_bytes: u64, total_bytes: u64, done_files: u32, seeders: u32) {
        let Some(download) = self.downloads.active.get_mut(&id) else { return };
        let total_files = download.disk.as_ref().map_or(0, |disk| u64::from(disk.manifest().file_count()));
        // What was on its way to the disk is still told of when everybody has gone.
        let waiting = download.shown.as_ref().and_then(|shown| shown.waiting.clone()).filter(|_| seeders == 0);
        let progress = ProgressView {
            offer: download.root.to_string(),
            done_bytes,
            total_bytes,
            done_files: u64::from(done_files),
            total_files,
            bytes_per_second: download.speed.update(Instant::now(), done_bytes),
            seeders: seeders as usize,
            waiting: waiting.filter(|_| done_bytes < total_bytes),
        };
        self.show(id, progress);
    }

    fn waits(&mut self, id: DownloadId, why: &str) {
        if self.look_waits(id, why) {
            return;
        }
        let Some(download) = self.downloads.active.get(&id) else { return };
        let waiting = ProgressView::waiting(download.root.to_string(), why);
        let progress = match download.shown.clone() {
            None => waiting,
            Some(shown) => ProgressView { waiting: waiting.waiting, seeders: 0, bytes_per_second: 0.0, ..shown },
        };
        self.show(id, progress);
    }

    fn show(&mut self, id: DownloadId, progress: ProgressView) {
        let Some(download) = self.downloads.active.get_mut(&id) else { return };
        download.shown = Some(progress.clone());
        download.waiters.retain(|waiter| waiter.event(Event::Progress(progress.clone())) != Said::Gone);
        self.audience.publish(Event::Progress(progress));
    }

    fn failed(&mut self, id: DownloadId, reason: &DownloadFailure) {
        let waiters = match (self.downloads.active.remove(&id), self.downloads.looking.remove(&id)) {
            (Some(download), _) => {
                self.remember_failure(download.root, reason.clone());
                download.waiters
            }
            (None, Some(looking)) => looking.waiters,
            (None, None) => return,
        };
        let code = match reason {
            DownloadFailure::Cancelled => ErrorCode::Cancelled,
            DownloadFailure::Withdrawn => ErrorCode::NotFound,
            DownloadFailure::BadManifest(_) => ErrorCode::Damaged,
            DownloadFailure::Disk(_) => ErrorCode::Disk,
        };
        let error = ApiError::new(code, reason.to_string());
        waiters.iter().for_each(|waiter| waiter.answer(Err(error.clone())));
    }

    fn devices<'a>(&self, devices: impl IntoIterator<Item = &'a DeviceId>) -> Vec<DeviceView> {
        devices.into_iter().map(|device| view::device(&self.machine.peer, *device)).collect()
    }

    pub(super) fn status(&self) -> StatusView {
        let me = self.machine.peer.device_id();
        let present = self.machine.peer.present().iter().chain([&me]);
        StatusView {
            pool_id: self.pool.to_string(),
            pool: self.pool_name.clone(),
            me: view::device(&self.machine.peer, me),
            cluster_connected: self.machine.peer.is_attached(),
            present: present.map(|device| view::device(&self.machine.peer, *device)).collect(),
            paths: self.paths(),
            linked: self.machine.peer.linked().map(|device| device.to_string()).collect(),
            connecting: self.machine.peer.connecting().map(|device| device.to_string()).collect(),
            messages: self.machine.peer.log().count(Kind::Text) as u64,
            gaps: self.machine.peer.missing_entries() > 0,
            unheard: self.devices(self.machine.peer.unheard()),
            offers: view::open_offers(&self.machine.peer).len() as u64,
            downloads: {
                let under_way = self.downloads.active.values().filter(|download| !download.paused);
                under_way.map(|download| download.root.to_string()).collect()
            },
            pid: std::process::id(),
        }
    }
}

/// A span of time as people say it.
fn about(span_ms: u64) -> String {
    const MINUTE: u64 = 60_000;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;
    let (count, one) = match span_ms {
        ms if ms < 90_000 => (ms.div_ceil(1_000), "second"),
        ms if ms < 90 * MINUTE => ((ms + MINUTE / 2) / MINUTE, "minute"),
        ms if ms < 20 * HOUR => ((ms + HOUR / 2) / HOUR, "hour"),
        ms if ms < 400 * DAY => ((ms + DAY / 2) / DAY, "day"),
        ms => ((ms + 183 * DAY) / (365 * DAY), "year"),
    };
    match count {
        1 => format!("about {} {one}", if one == "hour" { "an" } else { "a" }),
        count => format!("about {count} {one}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::about;

    #[test]
    fn spans_are_said_as_people_say_them() {
        let hour = 3_600_000;
        let said =
            [4_200, 61_000, 10 * 60_000, hour, 5 * hour, 24 * hour - 9, 30 * hour, 74 * 365 * 24 * hour].map(about);
        let expected = [
            "about 5 seconds",
            "about 61 seconds",
            "about 10 minutes",
            "about 60 minutes",
            "about 5 hours",
            "about a day",
            "about a day",
            "about 74 years",
        ];
        assert_eq!(said, expected);
    }
}
