//! Converts the state machine's events into local API events.

use rockpool_peer_core::names::sanitize_file_name;
use rockpool_peer_core::{ConnectionId, DownloadId, Event as CoreEvent, Item, Kind, Root, Warning};
use rockpool_proto::DeviceId;
use rockpool_trust::LedgerChange;

use super::open::{OpenPool, Work};
use super::paths::LinkPath;
use super::transfers::{DownloadUpdate, ProgressCounts};
use super::{view, votes};
use crate::api::{DeviceView, Event, Remedy, StatusView, WarningView};

/// The number of a tab's newest offers that are reported when it comes or goes.
const TAB_OFFERS_REPORTED_MAX: usize = 256;

impl OpenPool {
    /// Dispatches a state machine event to subscribers and to callers waiting for a download.
    pub(super) fn dispatch_event(&mut self, event: CoreEvent) {
        self.warn_of_changed_keys();
        if let CoreEvent::Retracted(id) | CoreEvent::OfferWithdrawn(id) = event
            && self.peer().directory().same_account(id.device, self.peer().device_id())
        {
            self.followed.unheard.is_checked = false;
        }
        if let CoreEvent::DeviceJoined { device, .. } | CoreEvent::DeviceLeft(device) = event
            && self.machine.peer.is_tab(device)
        {
            self.publish_tab_offers(device);
        }
        let event = match event {
            CoreEvent::Entry(entry) => {
                if self.machine.peer.log().offer(entry.id).is_some() && !view::is_blocked(&self.machine.peer, entry.id)
                {
                    super::accepting::warn_of_later_device(self, entry.id.device);
                    self.followed.unheard.is_checked &= entry.id.device != self.peer().device_id();
                }
                self.offer_roots.extend(self.machine.peer.log().offer(entry.id).map(|it| (entry.id, it.manifest_root)));
                super::conversation::entry_event(&self.machine.peer, &entry, self.machine.now_ms()).filter(|news| {
                    !matches!(news, Event::Offer(_)) || !view::is_unavailable(&self.machine.peer, entry.id)
                })
            }
            CoreEvent::Retracted(id) => Some(Event::Retracted { message: view::message_id(id) }),
            CoreEvent::OfferWithdrawn(id) => {
                let log = self.machine.peer.log();
                let root = log.offer(id).map(|offer| offer.manifest_root).or_else(|| log.whisper_info(id)?.files);
                let root = self.offer_roots.remove(&id).or(root);
                let offer = root.map(|root| root.to_string()).unwrap_or_default();
                self.work.push_back(Work::Withdrawn(id));
                if view::is_blocked(&self.machine.peer, id) {
                    return;
                }
                let by = view::device_view(&self.machine.peer, id.device);
                let next = self.machine.peer.next_version(id).and_then(|next| log.offer(next));
                let reason = match next.map(|next| next.manifest_root.to_string()) {
                    Some(next) => format!("its files changed; the new version is {next:.12}"),
                    None if log.is_deleted_by_moderator(self.machine.peer.directory(), id) => {
                        "an admin deleted it".into()
                    }
                    None => format!("{} on {} withdrew it", by.author, by.device),
                };
                Some(Event::Withdrawn { offer, reason })
            }
            CoreEvent::Board(changed) => {
                return self.clients.board_watchers.publish_changes(&self.machine.peer, changed);
            }
            CoreEvent::Delivery(changed) => return self.publish_delivery(&changed),
            CoreEvent::Typing => return self.publish_typing(),
            CoreEvent::Notice(..) => return self.deliver_unread_notices(),
            CoreEvent::MemberIn(account) => Some(Event::MemberIn(view::person_view(&self.machine.peer, account))),
            CoreEvent::MemberOut(account) => Some(Event::MemberOut(view::person_view(&self.machine.peer, account))),
            // A new device of this device's own account gets no event here: `warn_of_new_own_devices` reports it, with
            // advice.
            CoreEvent::NewDevice(device)
                if self.machine.peer.directory().same_account(device, self.machine.peer.device_id()) =>
            {
                None
            }
            CoreEvent::NewDevice(device) => Some(Event::NewDevice(view::device_view(&self.machine.peer, device))),
            CoreEvent::Ledger(LedgerChange::KeyChanged(account)) => {
                Some(Event::KeyChanged(view::person_view(&self.machine.peer, account)))
            }
            CoreEvent::Ledger(LedgerChange::Proposal(number)) => {
                votes::proposal_view(&self.machine.peer, number, self.machine.now_ms()).map(Event::Proposal)
            }
            CoreEvent::Ledger(_) => None,
            CoreEvent::Retention(keep) => Some(Event::Retention { keep_seconds: keep.map(|keep| keep.as_secs()) }),
            CoreEvent::DeviceJoined { device, .. } => {
                Some(Event::Joined(view::device_view(&self.machine.peer, device)))
            }
            CoreEvent::DeviceLeft(device) => Some(Event::Left(view::device_view(&self.machine.peer, device))),
            CoreEvent::LinkUp(device) => {
                tracing::debug!(%device, spoken = ?self.machine.peer.agreement(device), "linked");
                Some(Event::Linked(view::device_view(&self.machine.peer, device)))
            }
            CoreEvent::LinkDown(device) => Some(Event::Unlinked(view::device_view(&self.machine.peer, device))),
            CoreEvent::MayHaveMissed(devices) => Some(Event::MayHaveMissed { devices: self.device_views(&devices) }),
            CoreEvent::Reported { device, cheat } => {
                let DeviceView { device, author, .. } = view::device_view(&self.machine.peer, device);
                let cause = format!("{device} ({author}) {} and was reported", cheat.description());
                return self.clients.warn_or_buffer(WarningView::new(
                    cause,
                    Remedy::CheckReports,
                    " (see: rockpool reports)",
                ));
            }
            CoreEvent::Live(event) => self.dispatch_live_event(event),
            CoreEvent::ClusterReachable(_) => None,
            CoreEvent::DownloadStarted { .. } => None,
            CoreEvent::DownloadProgress { download, done_bytes, total_bytes, done_files, seeders } => self
                .queue_download_update(
                    download,
                    DownloadUpdate::Progress(ProgressCounts { done_bytes, total_bytes, done_files, seeders }),
                ),
            CoreEvent::DownloadWaiting(id) => match self.describe_unreadable_files(id) {
                Some(why) => self.queue_download_update(id, DownloadUpdate::Waiting(why)),
                None => self.queue_stall(id, "no reachable device has it".into()),
            },
            CoreEvent::DownloadUnreachable { download, seeders } => {
                let whom = match seeders {
                    1 => "the device that has it".to_owned(),
                    _ => format!("any of the {seeders} devices that have it"),
                };
                let why =
                    format!("no link can be made to {whom}, and no other device passes it on; see rockpool doctor");
                self.queue_stall(download, why)
            }
            // A finished download emits no event here: the driver replies to the callers once the files are durable.
            CoreEvent::DownloadFinished(_) => None,
            CoreEvent::DownloadFailed { download, reason } => {
                self.queue_download_update(download, DownloadUpdate::Failed(reason))
            }
            CoreEvent::Warning(warning @ Warning::LedgerStuck(_)) if self.machine.peer.ledger().is_none() => {
                let warning = self.format_warning(&warning);
                self.upgrade.record_announced_upgrade(warning);
                return self.upgrade.start_check(&*self.uplink.port);
            }
            CoreEvent::Warning(Warning::LedgerForked(_)) => return self.handle_fork_warning(),
            // The ids of messages may have changed, so front ends read the history again.
            CoreEvent::Warning(warning @ (Warning::OwnChainForked(_) | Warning::Equivocation(_))) => {
                self.clients.warn_or_buffer(self.format_warning(&warning).into());
                Some(Event::Skipped { count: 0 })
            }
            // These concern one link or download while it lasts, and would mislead later.
            CoreEvent::Warning(
                warning @ (Warning::Refused { .. }
                | Warning::ClockSkew { .. }
                | Warning::WrongBytes { .. }
                | Warning::SourceChanged { .. }),
            ) => Some(Event::Warning { text: self.format_warning(&warning) }),
            CoreEvent::Warning(warning) => return self.clients.warn_or_buffer(self.format_warning(&warning).into()),
        };
        if let Some(event) = event {
            self.has_new_offers |= matches!(event, Event::Offer(_));
            self.clients.publish(event);
        }
    }

    pub(super) fn remember_offer_roots(&mut self) {
        self.offer_roots = self.machine.peer.offers().into_iter().map(|(id, it)| (id, it.manifest_root)).collect();
    }

    /// Publishes or withdraws the file offers of a browser tab, which are available only while the tab is present in
    /// the pool or another device serves them.
    fn publish_tab_offers(&mut self, tab: DeviceId) {
        let peer = &self.machine.peer;
        let mut of_tab = peer.offers();
        of_tab.retain(|(id, _)| id.device == tab && !view::is_blocked(peer, *id));
        for (id, offer) in of_tab.split_off(of_tab.len().saturating_sub(TAB_OFFERS_REPORTED_MAX)) {
            let is_gone = |id| view::is_unavailable(peer, id) || view::is_blocked(peer, id);
            let is_unlisted = peer.open_offers_of(offer.manifest_root).all(is_gone);
            let offer = view::offer_view(peer, id, offer, self.machine.now_ms());
            if !peer.has_lapsed(id) {
                self.clients.publish(Event::Offer(offer));
            } else if is_unlisted {
                let reason = format!("{} offered it from a browser tab that is now closed", offer.from.author);
                self.clients.publish(Event::Withdrawn { offer: offer.id, reason });
            }
        }
    }

    /// Says why a download waits. A relay drops what exceeds its allowance, which to the core looks like a silent seeder.
    fn queue_stall(&mut self, download: DownloadId, why: String) -> Option<Event> {
        let holders = self.machine.peer.download_holders(download);
        let relayed = self.paths.selected().find(|(id, path)| path.way == "relayed" && holders.contains(&id.device));
        let why = relayed.map_or(why, |(id, _)| {
            let DeviceView { device, author, .. } = view::device_view(&self.machine.peer, id.device);
            format!(
                "nothing arrives from {device} ({author}) through the relay. If that device is online, \
                 the relay's daily allowance may be used up"
            )
        });
        self.queue_download_update(download, DownloadUpdate::Waiting(why))
    }

    fn describe_unreadable_files(&self, download: DownloadId) -> Option<String> {
        let files = self.machine.peer.unreadable_files(download);
        let first =
            self.machine.peer.download_manifest(download)?.items().get(*files.first()? as usize)?.display_path();
        let more = if files.len() > 1 { format!(" and {} more", files.len() - 1) } else { String::new() };
        Some(format!("no reachable device has it whole; missing or changed: {first}{more}"))
    }

    fn queue_download_update(&mut self, download: DownloadId, news: DownloadUpdate) -> Option<Event> {
        self.work.push_back(Work::Download(download, news));
        None
    }

    /// Handles the selection of a connection's first route, or a change of route.
    pub fn path_found(&mut self, id: ConnectionId, path: LinkPath) {
        if !self.pipes.machine.carries(id) {
            self.handle_path(id, path);
            self.relay_policy.release(id).into_iter().for_each(|input| self.input(input));
        }
    }

    pub(super) fn handle_path(&mut self, id: ConnectionId, path: LinkPath) {
        if self.relay_policy.forbids(id, &path) {
            self.machine.handle_input(rockpool_peer_core::Input::Closed(id));
            self.handle_outputs();
        } else if let Some(Event::Path { path, changed }) = self.paths.record_path(&self.machine.peer, id, path) {
            let was_unreachable = self.reachability.handle_path(id.device);
            self.clients.publish(Event::Path { path, changed: changed || was_unreachable });
        }
    }

    /// Formats a warning with display names instead of ids.
    fn format_warning(&self, warning: &Warning) -> String {
        let named = |id| {
            let view = view::device_view(&self.machine.peer, id);
            format!("{} ({})", view.device, view.author)
        };
        match warning {
            Warning::WrongBytes { device, download, file } => {
                let item = self.machine.peer.download_manifest(*download).and_then(|it| it.items().get(*file as usize));
                let path = item.map_or_else(|| "a file".into(), Item::display_path);
                format!("{} sent wrong bytes for {path}; it is no longer used for this download", named(*device))
            }
            Warning::SourceChanged { device, .. } => format!("the source of the files changed at {}", named(*device)),
            Warning::OwnSourceChanged { offer } => {
                let known =
                    self.machine.peer.log().offer(*offer).map(|offer| sanitize_file_name(offer.name.as_bytes()));
                let name = known.unwrap_or_else(|| offer.to_string());
                format!("the files of your offer {name} changed or are gone, so it is withdrawn")
            }
            Warning::Equivocation(id) => {
                let (device, counter) = (named(id.device), id.counter);
                let outlook = match self.machine.peer.directory().invalid_since_ms(id.device) {
                    Some(_) => {
                        ". It is no longer in the pool to merge the two, so members may see different messages from it"
                    }
                    None => "",
                };
                format!(
                    "{device} wrote entry {counter} twice, with different contents. It may have been restored from a backup{outlook}"
                )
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
                format!("the certificate of the connection to {} does not match the signed fingerprint", named(*device))
            }
            Warning::ClockSkew { device, ahead_ms } => {
                let (much, way) =
                    (approximate_duration(ahead_ms.unsigned_abs()), if *ahead_ms > 0 { "ahead of" } else { "behind" });
                format!("the clock of {} is {much} {way} this device's: correct the one that is wrong", named(*device))
            }
            Warning::OwnChainForked(_)
            | Warning::Mailbox(_)
            | Warning::Unadmitted(_)
            | Warning::Withheld(_)
            | Warning::LedgerForked(_)
            | Warning::LedgerStuck(_) => warning.to_string(),
        }
    }

    fn device_views<'a>(&self, devices: impl IntoIterator<Item = &'a DeviceId>) -> Vec<DeviceView> {
        devices.into_iter().map(|device| view::device_view(&self.machine.peer, *device)).collect()
    }

    pub(super) fn status(&self, downloads: impl Iterator<Item = Root>) -> StatusView {
        let me = self.machine.peer.device_id();
        let present = self.machine.peer.present().iter().chain([&me]);
        let renamed = self.machine.peer.ledger().and_then(|ledger| ledger.renames().last());
        let unreachable = self.machine.peer.unreachable();
        let connecting = self.machine.peer.connecting().filter(|device| unreachable.iter().all(|(it, _)| it != device));
        StatusView {
            pool_id: self.pool.to_string(),
            pool: renamed.map_or(&self.pool_name, |rename| &rename.name).clone(),
            me: view::device_view(&self.machine.peer, me),
            cluster_connected: self.machine.peer.is_attached(),
            present: present.map(|device| view::device_view(&self.machine.peer, *device)).collect(),
            paths: self.paths.path_views(&self.machine.peer),
            linked: self.machine.peer.linked().map(|device| device.to_string()).collect(),
            connecting: connecting.map(|device| device.to_string()).collect(),
            messages: self.machine.peer.log().count(Kind::Text) as u64,
            gaps: self.machine.peer.missing_entries() > 0,
            unheard: self.device_views(self.machine.peer.maybe_missed_from()),
            live: self.machine.peer.broadcast().map(|it| Box::new(self.broadcast_view(it))),
            may_broadcast: self.machine.peer.may_broadcast(me),
            problem: self.problem().map(Box::new),
            offers: view::open_offers(&self.machine.peer).len() as u64,
            downloads: downloads.map(|root| root.to_string()).collect(),
            pid: self.pid,
        }
    }
}

/// Formats a duration approximately, such as "about 5 hours".
pub fn approximate_duration(span_ms: u64) -> String {
    const MINUTE_MS: u64 = 60_000;
    const HOUR_MS: u64 = 60 * MINUTE_MS;
    const DAY_MS: u64 = 24 * HOUR_MS;
    let (count, one) = match span_ms {
        ms if ms < 90_000 => (ms.div_ceil(1_000), "second"),
        ms if ms < 90 * MINUTE_MS => ((ms + MINUTE_MS / 2) / MINUTE_MS, "minute"),
        ms if ms < 20 * HOUR_MS => ((ms + HOUR_MS / 2) / HOUR_MS, "hour"),
        ms if ms < 400 * DAY_MS => ((ms + DAY_MS / 2) / DAY_MS, "day"),
        ms => ((ms + 183 * DAY_MS) / (365 * DAY_MS), "year"),
    };
    match count {
        1 => format!("about {} {one}", if one == "hour" { "an" } else { "a" }),
        count => format!("about {count} {one}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::approximate_duration;

    #[test]
    fn formats_approximate_durations() {
        let hour = 3_600_000;
        let said = [4_200, 61_000, 10 * 60_000, hour, 5 * hour, 24 * hour - 9, 30 * hour, 74 * 365 * 24 * hour]
            .map(approximate_duration);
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
