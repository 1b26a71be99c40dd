//! Requests of the local socket.

use std::path::PathBuf;
use std::time::Instant;

use rockpool_peer_core::{Command, DownloadId, Input, Root, Whispered};
use rockpool_proto::{Epoch, limits};
use rockpool_trust::Act;

use super::caller::{Caller, Subscriber};
use super::disk::update_record;
use super::downloads::{self, Audited};
use super::machine::Pending;
use super::naming::{find_message, find_recipient};
use super::offers::Wanted;
use super::pool_daemon::PoolDaemon;
use super::storage::OwnOffer;
use super::{Call, Happening, conversation, offers, view, votes};
use crate::api::{Allowed, ApiError, ErrorCode, Event, LINE_BYTES_MAX, Reply, Request};
use crate::store::{DownloadRecord, DownloadState};

/// Messages in one answer.
const HISTORY_MESSAGES_MAX: usize = 1_000;
/// Offers in one answer.
const OFFERS_MAX: usize = 1_000;
/// Bytes of messages or offers in one answer, so that it fits a line.
const LIST_BYTES_MAX: usize = LINE_BYTES_MAX / 2;

impl PoolDaemon {
    pub(super) fn called(&mut self, Call { request, caller }: Call) {
        let refused = |error| caller.answer(Err(error));
        let peer = &self.machine.peer;
        match request {
            Request::Status => caller.answer(Ok(Reply::Status(self.status()))),
            Request::Say { text } => self.say(conversation::text(peer, &text).map(Command::Say), caller),
            Request::Whisper { to, text } => self.say(conversation::whisper(peer, &to, &text), caller),
            Request::WhisperFiles { to, paths } => match find_recipient(peer, &to) {
                Ok(to) => self.send(Wanted { paths, portable: false, to: Some(to) }, caller),
                Err(error) => refused(error),
            },
            Request::Reply { message, text } => self.say(conversation::reply(peer, &message, &text), caller),
            Request::Edit { message, text } => self.say(conversation::edit(peer, &message, &text), caller),
            Request::React { message, sign, remove } => {
                self.say(conversation::react(peer, &message, sign, remove), caller)
            }
            Request::Search(search) => caller.answer(conversation::search(peer, &search, self.machine.now_ms())),
            Request::Retract { message } => match find_message(peer, &message) {
                Ok(id) => self.command(Command::Retract(id), Pending::Plain(caller)),
                Err(error) => refused(error),
            },
            Request::History { limit, before } => match before.map(|id| find_message(peer, &id)).transpose() {
                Err(error) => refused(error),
                Ok(before) => {
                    let messages = view::messages_before(&self.machine.peer, before, self.machine.now_ms())
                        .take(limit.min(HISTORY_MESSAGES_MAX));
                    caller.answer(Ok(Reply::History(newest_that_fit(messages))));
                }
            },
            Request::Offers => {
                let offers = view::open_offers(&self.machine.peer).into_iter().rev().take(OFFERS_MAX);
                let offers =
                    offers.map(|(id, offer)| view::offer(&self.machine.peer, id, offer, self.machine.now_ms()));
                caller.answer(Ok(Reply::Offers(newest_that_fit(offers))));
            }
            Request::Send { paths, portable } => self.send(Wanted { paths, portable, to: None }, caller),
            Request::Withdraw { offer } => self.take_back(&offer, caller),
            Request::Contents { offer } => self.look(&offer, caller),
            Request::Get { offer, to, allow } => self.get(&offer, to, allow, caller),
            Request::Downloads { after } => self.list_downloads(after.as_deref(), caller),
            Request::DeleteDownload { offer } => self.delete_download(&offer, caller),
            Request::Cancel { offer, discard } => self.cancel(&offer, discard, caller),
            Request::Remove { person } => match view::find_member(&self.machine.peer, &person) {
                Ok(account) => self.command(Command::Remove(account), Pending::Plain(caller)),
                Err(error) => refused(error),
            },
            Request::Propose { motion } => match votes::motion(&self.machine.peer, &motion) {
                Ok(motion) => self.command(Command::Act(Act::Propose(motion)), Pending::Proposal(caller, None)),
                Err(error) => refused(error),
            },
            Request::Vote { proposal, yes: true } if votes::is_blind(&self.machine.peer, Epoch(proposal)) => {
                refused(ApiError::new(
                    ErrorCode::NotFound,
                    "the message that it is about is not on this device. Vote once it has come",
                ));
            }
            Request::Vote { proposal, yes } => {
                let proposal = Epoch(proposal);
                self.command(Command::Act(Act::Vote(proposal, yes)), Pending::Proposal(caller, Some(proposal)));
            }
            Request::Proposals => {
                caller.answer(Ok(Reply::Proposals(votes::proposals(&self.machine.peer, self.machine.now_ms()))))
            }
            Request::Reload => {
                match self.home.retention(self.pool).and_then(|keep| Ok((keep, self.home.commits(self.pool)?))) {
                    Ok((keep, commits)) => {
                        self.input(Input::Commits(commits));
                        self.command(Command::Keep(keep), Pending::Plain(caller));
                    }
                    Err(error) => refused(error),
                }
            }
            Request::Kept(request) => self.kept_called(request, caller),
            Request::Subscribe => {
                let mut subscriber = Subscriber::new(caller);
                if subscriber.tell(&Event::Opened(self.status())) && self.key_warnings().all(|it| subscriber.tell(&it))
                {
                    self.audience.subscribers.push(subscriber);
                    self.show_unread();
                }
            }
            Request::Close => {
                self.audience.closers.push(caller);
                self.end("asked", "the pool was closed on this device", Ok(()));
            }
        }
    }

    fn say(&mut self, command: Result<Command, ApiError>, caller: Caller) {
        match command {
            Ok(command) => self.command(command, Pending::Say(caller)),
            Err(error) => caller.answer(Err(error)),
        }
    }

    fn send(&mut self, wanted: Wanted, caller: Caller) {
        let paths = &wanted.paths;
        let relative = paths.iter().find(|path| !path.is_absolute());
        if paths.is_empty() || relative.is_some() {
            let why = relative.map_or("no path is given".into(), |path| format!("{} is not absolute", path.display()));
            return caller.answer(Err(ApiError::new(ErrorCode::Invalid, why)));
        }
        if self.storage.own_offers.len() >= limits::OFFERS_PER_DEVICE_MAX {
            let why = format!("{} offers are open: withdraw one first", limits::OFFERS_PER_DEVICE_MAX);
            return caller.answer(Err(ApiError::new(ErrorCode::Limit, why)));
        }
        let folder = self.storage.sources.folder().clone();
        let home = self.home.root().to_owned();
        offers::prepare(wanted, home, self.storage.store.clone(), folder, caller, self.happenings.clone());
    }

    pub(super) fn hashed(&mut self, prepared: offers::Prepared) {
        let offers::Prepared { caller, to, result } = prepared;
        let content = match result {
            Ok(content) => content,
            Err(error) => return caller.answer(Err(error)),
        };
        for warning in &content.warnings {
            caller.event(Event::Warning { text: format!("left out: {warning}") });
        }
        let root = content.manifest.root();
        // A whisper is made anew each time: its recipient may have new devices.
        let is_same = |id: &&_| to.is_none() && self.machine.peer.log().heard(**id).is_none();
        if let Some(id) = view::own_offers_of(&self.machine.peer, root).iter().find(is_same)
            && let Some(offer) = self.machine.peer.log().offer(*id)
        {
            // The same content is on offer already: a second entry would say nothing new.
            let view = view::offer(&self.machine.peer, *id, offer, self.machine.now_ms());
            return caller.answer(Ok(Reply::Offered(view)));
        }
        let source = std::sync::Arc::new(content.source);
        // Before the others hear of it: the first request may come at once.
        self.storage.sources.share(root, source.clone());
        let own = OwnOffer { root, source };
        let (manifest, name) = (content.manifest, content.name);
        let command = match to {
            Some(to) => Command::Whisper { to, what: Whispered::Files { manifest, name } },
            None => Command::Offer { manifest, name },
        };
        self.command(command, Pending::Offer(caller, Box::new((content.record, own))));
    }

    fn take_back(&mut self, offer: &str, caller: Caller) {
        let root = match view::find_offer(&self.machine.peer, offer) {
            Ok((_, offer)) => offer.manifest_root,
            Err(error) => return caller.answer(Err(error)),
        };
        let own = view::own_offers_of(&self.machine.peer, root);
        let Some((last, others)) = own.split_last() else {
            let why = "it is somebody else's offer: only who made it can take it back";
            return caller.answer(Err(ApiError::new(ErrorCode::Denied, why)));
        };
        for id in others {
            self.withdraw(*id, Caller::nobody());
        }
        self.withdraw(*last, caller);
    }

    fn get(&mut self, offer: &str, to: PathBuf, allow: Allowed, caller: Caller) {
        if !to.is_absolute() {
            return caller.answer(Err(ApiError::new(ErrorCode::Invalid, format!("{} is not absolute", to.display()))));
        }
        let (id, root, name, size_bytes) = match view::find_offer(&self.machine.peer, offer) {
            Ok((id, offer)) => (id, offer.manifest_root, offer.name.clone(), offer.size_bytes),
            Err(error) => return caller.answer(Err(error)),
        };
        if !view::own_offers_of(&self.machine.peer, root).is_empty() {
            let why = "this device offers it itself: its files are here already";
            return caller.answer(Err(ApiError::new(ErrorCode::Invalid, why)));
        }
        let known = self.downloads.active.iter_mut().find(|(_, download)| download.root == root);
        match known {
            Some((_, download)) if download.to != to && !download.paused => {
                let why = format!("it is being downloaded into {}: wait for that, or cancel it", download.to.display());
                return caller.answer(Err(ApiError::new(ErrorCode::Invalid, why)));
            }
            // Somebody thought better of the place. What has arrived there stays there.
            Some((download_id, download)) if download.to != to => {
                let download_id = *download_id;
                self.forget_download(download_id);
            }
            Some((_, download)) if !download.allow.covers(allow) => {
                return caller.answer(Err(downloads::begun_without(root)));
            }
            Some((download_id, download)) => {
                download.waiters.push(caller);
                if std::mem::take(&mut download.paused) {
                    let command = Command::Resume(*download_id);
                    self.command(command, Pending::Plain(Caller::nobody()));
                    self.remember_state(root, DownloadState::Open);
                }
                return;
            }
            None => {}
        }
        self.downloads.auditing.insert(root, false);
        let whispered = self.machine.peer.log().heard(id).is_some();
        let began_ms = self.machine.now_ms();
        let fresh =
            DownloadRecord { name: name.clone(), size_bytes, began_ms, whispered, ..downloads::record(id, &to, allow) };
        let (store, pool, happenings) = (self.storage.store.clone(), self.pool, self.happenings.clone());
        self.storage.workers.in_order(move || {
            let mut allow = allow;
            let found = (|| {
                let known = store.download(pool, root).map_err(super::storage::store_error)?;
                match known.filter(|known| known.to_path() == to && !known.manifest.is_empty()) {
                    Some(mut known) => {
                        if matches!(known.state(), DownloadState::Open | DownloadState::Stopped) {
                            let begun = downloads::allowed(&known);
                            if !begun.covers(allow) {
                                return Err(downloads::begun_without(root));
                            }
                            allow = begun;
                        }
                        if known.state != DownloadState::Open as i32 || known.whispered != whispered {
                            known.whispered = whispered;
                            known.state = DownloadState::Open as i32;
                            known.failure.clear();
                            (known.hidden, known.executable) = (allow.hidden, allow.executable);
                            store.put_download(pool, root, Some(&known)).map_err(super::storage::store_error)?;
                        }
                        downloads::audit(&known)
                    }
                    None => {
                        store.put_download(pool, root, Some(&fresh)).map_err(super::storage::store_error)?;
                        Ok(None)
                    }
                }
            })();
            let audited = Audited { offer: id, root, name, to, allow, caller, found };
            let _ = happenings.blocking_send(Happening::Audited(Box::new(audited)));
        });
    }

    pub(super) fn audited(&mut self, audited: Audited) {
        let Audited { offer, root, name, to, allow, caller, found } = audited;
        if self.downloads.auditing.remove(&root) == Some(true) {
            return caller.answer(Err(stopped()));
        }
        let found = match found {
            Ok(found) => found,
            Err(error) => return caller.answer(Err(error)),
        };
        if self.downloads.active.values().any(|download| download.root == root) {
            // Asked for twice at once: the other one was first.
            return self.get(&root.to_string(), to, allow, caller);
        }
        let (disk, journal) = found.map_or((None, None), |(disk, journal)| (Some(disk), Some(journal)));
        let download = downloads::ActiveDownload {
            offer,
            root,
            to,
            allow,
            name,
            disk,
            waiters: vec![caller],
            started: Instant::now(),
            received_bytes: 0,
            paused: false,
            speed: downloads::Speed::default(),
            shown: None,
        };
        self.command(Command::Get { offer, journal }, Pending::Get(Box::new(download)));
    }

    /// Goes on with what an earlier run had begun, where it is still on offer.
    pub(super) fn go_on(&mut self, interrupted: Vec<(Root, PathBuf, Allowed)>) {
        for (root, to, allow) in interrupted {
            if view::open_offers(&self.machine.peer).iter().any(|(_, offer)| offer.manifest_root == root) {
                self.get(&root.to_string(), to, allow, Caller::nobody());
            }
        }
    }

    /// Remembers whether a download goes on by itself when the pool is opened again.
    fn remember_state(&self, root: Root, state: DownloadState) {
        let (store, pool) = (self.storage.store.clone(), self.pool);
        self.storage.workers.in_order(move || {
            let kept = update_record(&store, pool, root, |record| {
                if record.state != DownloadState::Finished as i32 {
                    record.state = state as i32;
                }
            });
            if let Err(error) = kept {
                tracing::warn!(error, "whether a download was stopped cannot be remembered");
            }
        });
    }

    fn cancel(&mut self, offer: &str, discard: bool, caller: Caller) {
        let wanted = offer.to_ascii_lowercase();
        let matching =
            self.downloads.active.iter_mut().filter(|(_, download)| download.root.to_string().starts_with(&wanted));
        let mut matching: Vec<_> = matching.collect();
        let [(id, download)] = matching.as_mut_slice() else {
            let (code, text) = match matching.len() {
                0 => match self.downloads.auditing.iter_mut().find(|(root, _)| root.to_string().starts_with(&wanted)) {
                    // It has not begun yet, and never will.
                    Some((root, cancelled)) => {
                        *cancelled = true;
                        let root = *root;
                        // After the look at its folder that is under way.
                        if discard {
                            return self.discard_unfinished(wanted, caller);
                        }
                        self.remember_state(root, DownloadState::Stopped);
                        return caller.answer(Ok(Reply::Done));
                    }
                    None if discard => return self.discard_unfinished(wanted, caller),
                    None => (ErrorCode::NotFound, "no such download is under way"),
                },
                _ => (ErrorCode::Ambiguous, "several downloads have an id that begins like this"),
            };
            return caller.answer(Err(ApiError::new(code, text)));
        };
        if discard {
            let text = "stopped, and what had come of files that were not complete is gone";
            let gone = ApiError::new(ErrorCode::Cancelled, text);
            download.waiters.drain(..).for_each(|waiter| waiter.answer(Err(gone.clone())));
            let (id, root, asked_once) = (**id, download.root, download.disk.is_none());
            self.command(Command::Cancel(id), Pending::Plain(Caller::nobody()));
            // Answered once the disk is free of it.
            let (store, pool) = (self.storage.store.clone(), self.pool);
            return self.storage.workers.in_order(move || {
                let forgotten = if asked_once { store.put_download(pool, root, None) } else { Ok(()) };
                caller.answer(forgotten.map(|()| Reply::Done).map_err(super::storage::store_error));
            });
        }
        let id = **id;
        self.command(Command::Pause(id), Pending::Stop(caller, id));
    }

    /// A download rests until somebody asks for it again.
    pub(super) fn stopped(&mut self, id: DownloadId) {
        let Some(download) = self.downloads.active.get_mut(&id) else { return };
        download.waiters.drain(..).for_each(|waiter| waiter.answer(Err(stopped())));
        download.paused = true;
        let root = download.root;
        self.remember_state(root, DownloadState::Stopped);
    }
}

impl PoolDaemon {
    /// Of downloads that an earlier run left, removes the one whose id begins like this.
    fn discard_unfinished(&self, wanted: String, caller: Caller) {
        let (store, pool) = (self.storage.store.clone(), self.pool);
        self.storage.workers.in_order(move || {
            let answer = store.unfinished(pool).map_err(super::storage::store_error).and_then(|mut records| {
                records.retain(|(root, _)| root.to_string().starts_with(&wanted));
                match records.as_slice() {
                    [(root, record)] if downloads::discard(record) => {
                        store.put_download(pool, *root, None).map_err(super::storage::store_error)?;
                        Ok(Reply::Done)
                    }
                    [(_, record)] => {
                        let text = format!("{} cannot be looked at", record.to_path().display());
                        Err(ApiError::new(ErrorCode::Disk, text))
                    }
                    [] => Err(ApiError::new(ErrorCode::NotFound, "no such download was begun")),
                    _ => {
                        let text = "several downloads have an id that begins like this";
                        Err(ApiError::new(ErrorCode::Ambiguous, text))
                    }
                }
            });
            caller.answer(answer);
        });
    }
}

fn stopped() -> ApiError {
    ApiError::new(ErrorCode::Cancelled, "stopped; what has arrived is kept, and getting it again resumes")
}

/// As many as fit a line, at least one, in the order in which people read: the oldest first.
fn newest_that_fit<T: serde::Serialize>(newest_first: impl Iterator<Item = T>) -> Vec<T> {
    let mut bytes = 0;
    let mut listed: Vec<T> = Vec::new();
    for one in newest_first {
        bytes += serde_json::to_vec(&one).map_or(0, |text| text.len());
        if bytes > LIST_BYTES_MAX && !listed.is_empty() {
            break;
        }
        listed.push(one);
    }
    listed.reverse();
    listed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::conversation::words;

    #[test]
    fn text_of_every_system_has_the_same_lines() {
        assert_eq!(words("a\r\nb\rc\td\r\n\r\n"), Ok("a\nb\nc\td".into()));
        assert_eq!(words("\u{feff}a\n b"), Ok("a\n b".into()));
        assert_eq!(words("a\0b").unwrap_err().code, ErrorCode::Invalid);
    }

    #[test]
    fn a_list_fits_a_line_and_is_never_cut_to_nothing() {
        let escaped = "\u{1}".repeat(5_000);
        let listed = newest_that_fit((0..1_000).map(|number| format!("{number} {escaped}")));
        assert!(listed.len() > 1 && listed.len() < 20);
        assert!(serde_json::to_vec(&listed).unwrap().len() < LINE_BYTES_MAX);
        assert!(listed.last().unwrap().starts_with("0 "), "the newest is last");
        assert_eq!(newest_that_fit(std::iter::once("x".repeat(LINE_BYTES_MAX))).len(), 1);
    }
}
