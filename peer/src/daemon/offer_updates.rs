//! Keeps this device's offers in step with their files: pauses one whose files are missing or changed, and resumes it
//! when they are back. Only a followed offer gets a new version instead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use rockpool_device::pool::{Caller, view};
use rockpool_peer_core::names::sanitize_file_name;
use rockpool_peer_core::{Command, EntryId, Input, ReadFailure, Root, Ticket, TransferCommand};
use tokio::time::Instant;

use super::pool_daemon::{PendingOffer, PoolDaemon};
use super::source_check::{CheckedOffer, Checker, Finding, OfferToCheck};
use super::storage::{OwnOffer, may_serve_in_part};
use super::{LoopEvent, offers};
use crate::files::{HashProgress, Source};

/// The number of newest offers whose files are watched. Older ones are checked at the start, by the sweep, and when a read fails.
const WATCHED_OFFERS: usize = 32;
/// The files of one offer, and the older paused offers, that a tick looks at on average.
const FILES_PER_TICK: usize = 5_000;
const PAUSED_OFFERS_PER_TICK: usize = 8;
/// The number of versions of an offer that may follow each other without a wait.
const PROMPT_VERSIONS: u32 = 3;
/// The first wait between versions. It doubles, so that a file that keeps changing does not flood the pool's log.
const VERSION_WAIT_MIN: Duration = Duration::from_secs(30);
const VERSION_WAIT_MAX: Duration = Duration::from_secs(3_600);
const AWAITS_OTHERS: &str = "its next version waits until another device is reached";

/// How many versions of an offer have followed each other closely, and when the last was made.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct VersionPace {
    count: u32,
    last: Option<Instant>,
}

impl VersionPace {
    fn allows(self, now: Instant) -> bool {
        let Some((last, doublings)) = self.last.zip(self.count.checked_sub(PROMPT_VERSIONS)) else { return true };
        now.duration_since(last) >= (VERSION_WAIT_MIN * (1 << doublings.min(16))).min(VERSION_WAIT_MAX)
    }

    fn after_version(self, now: Instant) -> VersionPace {
        let was_quiet = self.last.is_none_or(|last| now.duration_since(last) > 2 * VERSION_WAIT_MAX);
        VersionPace { count: if was_quiet { 1 } else { self.count.saturating_add(1) }, last: Some(now) }
    }
}

/// A thread that checks offered or mirrored files. It is separate from the workers, since hashing may take minutes.
pub(super) struct RunningCheck {
    pub(super) thread: Option<JoinHandle<()>>,
    pub(super) progress: Arc<HashProgress>,
}

impl RunningCheck {
    /// Cancels the check and waits for its thread, which has the store open.
    pub(super) fn stop(self) {
        self.progress.cancelled.store(true, Ordering::Relaxed);
        let _ = self.thread.map(JoinHandle::join);
    }
}

impl PoolDaemon {
    /// Chooses the offers to check at this tick.
    pub(super) fn schedule_checks(&mut self) {
        self.storage.ticks += 1;
        let (ticks, paused) = (self.storage.ticks, self.open.paused_roots());
        let turns = 1 + paused.len() / PAUSED_OFFERS_PER_TICK;
        let is_due = |root: Root, turn: usize| {
            self.own_offers_of(root).any(|own| turn.is_multiple_of(1 + own.source.files.len() / FILES_PER_TICK))
        };
        let paused = paused.skip(ticks % turns).step_by(turns).filter(|root| is_due(*root, ticks / turns));
        let due = Vec::from_iter(self.watched_roots().into_iter().filter(|root| is_due(*root, ticks)).chain(paused));
        self.storage.unchecked.extend(due);
    }

    fn own_offers_of(&self, root: Root) -> impl Iterator<Item = &OwnOffer> {
        self.open.peer().open_offers_of(root).filter_map(|id| self.storage.own_offers.get(&id))
    }

    pub(super) fn is_served_from_own_files(&self, root: Root) -> bool {
        self.own_offers_of(root).any(|own| self.storage.sources.is_served_from(root, &own.source))
    }

    /// Pauses an own offer whose files are not as they were, so that the user can fetch it back before the next check.
    pub(super) fn check_before_get(&mut self, offer: &str) {
        let Ok((id, _)) = view::find_offer(self.open.peer(), offer) else { return };
        let Some(root) = self.storage.own_offers.get(&id).map(|own| own.root) else { return };
        if self.open.paused_roots().all(|it| it != root) && self.own_offers_of(root).all(|it| !it.source.is_unchanged())
        {
            self.open.set_offer_paused(root, Some("its files are being checked".into()));
            self.storage.unchecked.insert(root);
        }
    }

    /// Starts a check if one is due and may run.
    pub(super) fn check_sources(&mut self) {
        let may_make_versions = self.open.may_make_versions() && !self.open.only_delivers();
        if may_make_versions {
            self.storage.unchecked.append(&mut self.storage.deferred);
        }
        let may_run = self.storage.check.is_none() && self.open.peer().has_checked_own_chain();
        if !may_run || self.storage.unchecked.is_empty() {
            return;
        }
        let (now, roots) = (Instant::now(), std::mem::take(&mut self.storage.unchecked));
        let ids = BTreeSet::from_iter(roots.iter().flat_map(|root| self.open.peer().open_offers_of(*root)));
        let open = ids.iter().filter_map(|id| self.storage.own_offers.get_key_value(id));
        let open = open.filter(|(id, _)| self.replaceable_offer_name(**id).is_some());
        let (open, deferred): (Vec<_>, Vec<_>) =
            open.partition(|(id, _)| may_make_versions || self.open.following(**id).is_none());
        self.storage.deferred.extend(deferred.iter().map(|(_, own)| own.root));
        let deferred = Vec::from_iter(deferred.into_iter().map(|(id, own)| (*id, own.source.clone())));
        let (due, waiting): (Vec<_>, Vec<_>) = open.into_iter().partition(|(_, own)| own.pace.allows(now));
        let due = due
            .into_iter()
            .map(|(id, own)| OfferToCheck {
                id: *id,
                manifest: own.manifest.clone(),
                source: own.source.clone(),
                known: own.changed.clone(),
                is_awaited: self.storage.unreadable.contains(&own.root),
                following: self.open.following(*id).cloned(),
            })
            .collect();
        let waiting: Vec<_> = waiting.into_iter().map(|(id, own)| (*id, own.source.clone())).collect();
        let (progress, loop_events) = (Arc::<HashProgress>::default(), self.loop_events.clone());
        let (store, folder) = (self.storage.store.clone(), self.storage.sources.folder().clone());
        let checker = Checker {
            home: self.home.root().to_owned(),
            store,
            folder,
            progress: progress.clone(),
            settle_time: self.storage.settle_time,
        };
        let check = move || {
            let mut checked = checker.check_all(due);
            for (id, source) in waiting.into_iter().filter(|(_, source)| !source.is_unchanged()) {
                let finding = Finding::Unavailable("its files keep changing, so its next version waits".into());
                checked.push(CheckedOffer { id, checked: source, finding });
            }
            for (id, source) in deferred {
                let finding = if source.is_unchanged() { Finding::Unchanged } else { Finding::Deferred };
                checked.push(CheckedOffer { id, checked: source, finding });
            }
            let _ = loop_events.blocking_send(LoopEvent::SourcesChecked(checked));
        };
        match self.storage.workers.apart("rockpool-check", check) {
            Ok(thread) => self.storage.check = Some(RunningCheck { thread, progress }),
            Err(error) => tracing::warn!(%error, "cannot start checking the offered files"),
        }
    }

    /// Returns the content of the newest offers, the followed ones, and those that somebody has failed to read.
    fn watched_roots(&self) -> BTreeSet<Root> {
        let own = &self.storage.own_offers;
        let followed = self.open.followed_offers().filter_map(|id| own.get(&id));
        let watched = own.values().rev().take(WATCHED_OFFERS).chain(followed);
        watched.map(|own| own.root).chain(self.storage.unreadable.iter().copied()).collect()
    }

    /// Reports a failed read to the state machine. For an own offer it is reported as temporary, since only the check
    /// can tell what became of the file.
    pub(super) fn on_read_failed(&mut self, root: Root, ticket: Ticket, mut failure: ReadFailure) {
        let was_whole = self.open.peer().serves_download(root);
        if self.storage.unreadable.insert(root) {
            tracing::warn!(error = %failure, "cannot read an offered file");
            if self.has_changed_on_disk(root) && !self.storage.absent_copies.contains(&root) {
                self.storage.absent_copies.push_back(root);
            }
            self.storage.unchecked.insert(root);
        }
        if self.storage.own_offers.values().any(|own| own.root == root) {
            failure = ReadFailure::Failed(failure.to_string());
            if !self.is_served_from_own_files(root) {
                self.storage.forget_source(root);
            }
        } else if failure == ReadFailure::SourceChanged
            && self.storage.sources.get(root).is_some_and(|it| may_serve_in_part(&self.home, self.pool, &it))
        {
            failure = ReadFailure::Failed(failure.to_string());
            self.open.submit(Command::Transfer(TransferCommand::MarkIncomplete(root)), Caller::nobody());
        }
        self.open.input(Input::RangeRead(ticket, Err(failure)));
        if was_whole && !self.open.peer().serves_download(root) {
            self.downloads.repair_mirror(&mut self.open);
        }
    }

    pub(super) fn on_sources_checked(&mut self, mut results: Vec<CheckedOffer>) {
        self.storage.check.take().into_iter().for_each(RunningCheck::stop);
        self.storage.follow_replaced_offers(self.open.peer());
        let own_offers = &self.storage.own_offers;
        results.retain(|it| own_offers.get(&it.id).is_some_and(|own| Arc::ptr_eq(&own.source, &it.checked)));
        let is_intact = |it: &&CheckedOffer| matches!(it.finding, Finding::Unchanged | Finding::Restamped(_));
        // Offers of equal content are served together, from files that still have it.
        let intact = BTreeMap::from_iter(results.iter().filter(is_intact).map(|it| (own_offers[&it.id].root, it.id)));
        let outdated = Vec::from_iter(results.iter().filter(|it| !is_intact(it)).map(|it| it.id));
        // People tidy up their disks, so an old offer pauses without a warning.
        let watched = self.watched_roots();
        for CheckedOffer { id, checked, finding } in results {
            let Some(own) = self.storage.own_offers.get(&id) else { continue };
            let (root, pace) = (own.root, own.pace);
            let Some(name) = self.replaceable_offer_name(id) else { continue };
            let offer = format!("your offer {name} ({:.12})", root.to_string());
            let stall = if let Finding::Stalled { why, .. } = &finding { Some(why.clone()) } else { None };
            if let Some(why) = stall.as_ref().filter(|_| stall != own.stall) {
                self.open.warn(format!("{offer} is paused, and no new files go out: {why}"));
            }
            self.storage.own_offers.entry(id).and_modify(|own| own.stall = stall);
            let finding = match finding {
                Finding::Changed { changed, suspects, .. } if self.open.following(id).is_none() => {
                    self.storage.own_offers.entry(id).and_modify(|own| own.changed = suspects);
                    let why = format!("{changed} changed");
                    let is_news = intact.contains_key(&root)
                        || self.pause_offer(root, why.clone()).is_none_or(|before| !before.ends_with(" changed"));
                    let mut later = self.storage.own_offers.range(id..).skip(1);
                    let is_sent_again = self.open.outlasts_versions(id)
                        && later.any(|(it, _)| self.have_same_paths_and_readers(id, *it));
                    if is_news && watched.contains(&root) && !is_sent_again {
                        let how = self.open.peer().log().whisper_info(id).map_or("", |_| " as a whisper");
                        self.open.warn(format!(
                            "{why}, and the new content is not shared. To update {offer}, send it again{how}"
                        ));
                    }
                    continue;
                }
                Finding::Changed { .. } if !self.open.may_make_versions() => Finding::Deferred,
                other => other,
            };
            match finding {
                Finding::Unchanged if intact[&root] == id && !self.storage.sources.is_served_from(root, &checked) => {
                    self.storage.sources.share(root, checked);
                    self.resume_offer(root, true);
                }
                Finding::Unchanged => self.resume_offer(root, false),
                Finding::StillChanged | Finding::Deferred | Finding::Unavailable(_) | Finding::Stalled { .. }
                    if intact.contains_key(&root) => {}
                // Another offer of the same content may have ended the pause.
                Finding::StillChanged => {
                    if let Some(why) = self.pause_offer(root, "its files changed".into()) {
                        self.open.set_offer_paused(root, Some(why));
                    }
                }
                Finding::Deferred => _ = self.pause_offer(root, AWAITS_OTHERS.into()),
                Finding::Restamped(source) => self.update_source(id, source),
                Finding::Unavailable(why) => {
                    self.storage.own_offers.entry(id).and_modify(|own| own.changed.clear());
                    if self.pause_offer(root, why.clone()).is_none_or(|it| it == AWAITS_OTHERS)
                        && watched.contains(&root)
                    {
                        self.open
                            .warn(format!("{offer} is paused: {why}. It resumes by itself; to end it, withdraw it"));
                    }
                }
                Finding::Stalled { why, is_whole: true } => _ = self.open.set_offer_paused(root, Some(why)),
                Finding::Stalled { why, is_whole: false } => _ = self.pause_offer(root, why),
                Finding::Changed { manifest, source, changed, .. } => {
                    let new = manifest.root().to_string();
                    self.open.warn(format!("{changed} changed, so {offer} has a new version: {new:.12}"));
                    let to = self.open.peer().log().whisper_info(id).map(|whisper| whisper.to);
                    let command = self.open.offer_command(&Caller::nobody(), manifest.clone(), to);
                    let own =
                        OwnOffer { pace: pace.after_version(Instant::now()), ..OwnOffer::new(manifest.into(), source) };
                    let earlier = outdated.iter().copied().filter(|old| {
                        *old < id
                            && self.have_same_paths_and_readers(*old, id)
                            && !self.open.peer().may_wait_in_mailbox(*old)
                    });
                    let (replaces, following) =
                        ([id].into_iter().chain(earlier).collect(), self.open.following(id).cloned());
                    self.publish_offer(command, PendingOffer { caller: Caller::nobody(), own, replaces, following });
                }
            }
        }
    }

    /// Returns the display name of an own offer, unless it has ended or is about to be replaced.
    pub(super) fn replaceable_offer_name(&self, id: EntryId) -> Option<String> {
        let (peer, root) = (self.open.peer(), self.storage.own_offers.get(&id)?.root);
        let is_ending = peer.log().is_withdrawn(peer.directory(), id)
            || self.pending_offers.values().any(|pending| pending.replaces.contains(&id));
        let offer = peer.log().offer(id).filter(|offer| offer.manifest_root == root && !is_ending)?;
        Some(sanitize_file_name(offer.name.as_bytes()))
    }

    fn have_same_paths_and_readers(&self, one: EntryId, other: EntryId) -> bool {
        let paths = |id| self.storage.own_offers.get(&id).map(|own| offers::top_paths(&own.manifest, &own.source));
        let readers = |id| self.open.peer().log().whisper_info(id).map(|whisper| whisper.to);
        readers(one) == readers(other) && paths(one) == paths(other)
    }

    /// Offers files. The withdrawals of the offers that they replace follow directly, which marks them as a new version.
    pub(super) fn publish_offer(&mut self, command: Command, mut pending: PendingOffer) {
        pending.replaces.retain(|id| self.replaceable_offer_name(*id).is_some() && !self.open.outlasts_versions(*id));
        let withdrawals = self
            .open
            .withdrawals_for(&pending.caller, &pending.replaces, |id| self.storage.own_offers.contains_key(id));
        // Register the source before announcing the offer, since a request may arrive immediately.
        self.storage.unreadable.remove(&pending.own.root);
        self.storage.sources.share(pending.own.root, pending.own.source.clone());
        let command = self.open.ask(command);
        withdrawals.into_iter().for_each(|it| self.open.submit(it, Caller::nobody()));
        self.pending_offers.insert(command, pending);
    }

    /// Serves an offer from files with the same content, but other paths or metadata.
    pub(super) fn update_source(&mut self, id: EntryId, source: Source) {
        let Some(own) = self.storage.own_offers.get_mut(&id) else { return };
        (own.source, own.changed) = (Arc::new(source), Vec::new());
        let (root, manifest, source) = (own.root, own.manifest.clone(), own.source.clone());
        self.storage.sources.share(root, source.clone());
        self.share_file_times(root, &source);
        self.resume_offer(root, true);
        let (store, pool) = (self.storage.store.clone(), self.pool);
        self.storage.workers.in_order(move || {
            let sources = source.files.iter().map(offers::source_record);
            if let Err(error) = store.put_open_offer(pool, id.counter, &manifest, sources) {
                tracing::warn!(%error, "cannot store an offer's file metadata; the files will be read again next time");
            }
        });
    }

    /// Returns the earlier reason, if the offer was paused already.
    fn pause_offer(&mut self, root: Root, why: String) -> Option<String> {
        if self.is_served_from_own_files(root) {
            self.open.submit(Command::Transfer(TransferCommand::MarkIncomplete(root)), Caller::nobody());
        }
        self.open.set_offer_paused(root, Some(why))
    }

    fn resume_offer(&mut self, root: Root, may_have_failed_reads: bool) {
        self.storage.unreadable.remove(&root);
        if self.open.set_offer_paused(root, None).is_some() || may_have_failed_reads {
            self.open.submit(Command::Transfer(TransferCommand::Announce(root)), Caller::nobody());
        }
    }

    pub(super) fn share_file_times(&mut self, root: Root, source: &Source) {
        let times = source.files.iter().map(|file| file.as_ref().and_then(|it| i64::try_from(it.stamp.mtime_ns).ok()));
        let command = TransferCommand::SetFileTimes(root, times.map(Option::unwrap_or_default).collect());
        self.open.submit(Command::Transfer(command), Caller::nobody());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_that_changes_all_day_makes_few_versions_and_is_prompt_again_after_a_rest() {
        let (start, mut pace, mut versions) = (Instant::now(), VersionPace::default(), Vec::new());
        for second in (0..86_400).step_by(10).chain([100_000, 100_010]) {
            let now = start + Duration::from_secs(second);
            if pace.allows(now) {
                pace = pace.after_version(now);
                versions.push(second);
            }
        }
        assert!(versions.starts_with(&[0, 10, 20, 50, 110]) && versions.ends_with(&[100_000, 100_010]), "{versions:?}");
        assert!(versions.len() < 40, "{versions:?}");
    }
}
