//! Handlers for local API requests about files. Offers are made here; downloads go to the download manager.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rockpool_device::pool::{Call, Caller, FileRequest, transfers};
use rockpool_peer_core::downloads::{Options, Replace};
use rockpool_peer_core::names::sanitize_path;
use rockpool_peer_core::{EntryId, Manifest};

use super::offers::{self, OfferRequest};
use super::pool_daemon::{PendingOffer, PoolDaemon};
use super::storage::{OwnOffer, Storage};
use crate::api::{ApiError, ErrorCode, Event, Reply, Request};
use crate::files::Filter;

impl PoolDaemon {
    pub(super) fn on_call(&mut self, call: Call) {
        if let Request::AcceptOffers { to, .. } = &call.request
            && to.is_absolute()
            && let Err(error) = std::fs::create_dir_all(to)
        {
            let text = format!("cannot make {}: {error}", to.display());
            return call.caller.answer(Err(ApiError::new(ErrorCode::Disk, text)));
        }
        if matches!(call.request, Request::Mirror { disk_bytes: None }) {
            self.update_mirror();
        }
        let ends_mirror = matches!(call.request, Request::Mirror { disk_bytes: Some(0) });
        let file_request = self.open.handle_call(call, self.downloads.manager().running());
        if ends_mirror {
            // Copies without a record of their own leave through the trash.
            self.update_mirror();
            self.delete_from_trash(self.home.mirror_path(&self.pool.to_string()));
        }
        let Some((request, caller)) = file_request else { return };
        if let FileRequest::Get { offer, .. } | FileRequest::GetSelected { offer, .. } = &request {
            self.check_before_get(offer);
        }
        let (open, downloads) = (&self.open, &mut self.downloads);
        match request {
            FileRequest::Send { paths, portable, to } => {
                // The page has filtered what it uploads, by rules that may override a `.rockpoolignore` file.
                let spools = self.home.spools_path(&self.pool.to_string());
                let is_upload = paths.iter().all(|path| path.starts_with(&spools));
                let filter = if is_upload { Filter::keeping_everything() } else { Filter::default() };
                self.start_offer(OfferRequest { paths, portable, filter, to }, caller)
            }
            FileRequest::SendFiltered { paths, portable, exclude, gitignore } => match Filter::new(&exclude, gitignore)
            {
                Ok(filter) => self.start_offer(OfferRequest { paths, portable, filter, to: None }, caller),
                Err(error) => caller.answer(Err(ApiError::new(ErrorCode::Invalid, error.to_string()))),
            },
            FileRequest::ListFiles { offer, only, from } => {
                downloads.list_files(open, &offer, only, from, caller, |id| own_manifest(&self.storage, id))
            }
            FileRequest::GetSelected { offer, to, allow, only, replace } => {
                let options = Options::new(only, if replace { Replace::SameName } else { Replace::default() });
                downloads.get_selected(open, &offer, to, allow, options, caller)
            }
            FileRequest::Contents { offer } => {
                downloads.contents(open, &offer, caller, |id| own_manifest(&self.storage, id))
            }
            FileRequest::Get { offer, to, allow } => downloads.get(open, &offer, to, allow, caller),
            FileRequest::Downloads { after } => caller.answer(downloads.list(open, after.as_deref())),
            FileRequest::DeleteDownload { offer } => downloads.delete(open, &offer, caller),
            FileRequest::Held { offer } => self.list_local_files(&offer, caller),
            FileRequest::Cancel { offer, discard } => downloads.cancel(open, offer, discard, caller),
        }
    }

    fn start_offer(&mut self, wanted: OfferRequest, caller: Caller) {
        let paths = &wanted.paths;
        let relative = paths.iter().find(|path| !path.is_absolute());
        if paths.is_empty() || relative.is_some() {
            let why = relative.map_or("no path is given".into(), |path| format!("{} is not absolute", path.display()));
            return caller.answer(Err(ApiError::new(ErrorCode::Invalid, why)));
        }
        if let Err(error) = self.stop_following(paths, &caller) {
            return caller.answer(Err(error));
        }
        let home = self.home.root().to_owned();
        let recipient = |id: &EntryId| self.open.peer().log().whisper_info(*id).map(|whisper| whisper.to);
        let earlier = self.storage.own_offers.iter().filter(|(id, _)| recipient(id) == wanted.to);
        let earlier = earlier.map(|(id, own)| (*id, own.manifest.clone(), own.source.clone())).collect();
        offers::spawn_offer_hashing(wanted, earlier, home, &self.storage, caller, self.loop_events.clone());
    }

    fn stop_following(&mut self, paths: &[PathBuf], caller: &Caller) -> Result<(), ApiError> {
        // A mistyped `send --follow` fails, and means nothing new by its other paths.
        if self.open.wanted_following(caller).is_some() && paths.iter().any(|path| !path.exists()) {
            return Ok(());
        }
        let resolved = paths.iter().filter_map(|path| rockpool_os::name::canonicalize(path).ok());
        if self.open.wanted_following(caller).is_some()
            && resolved.clone().any(|path| self.is_receiving_whisper_in(&path))
        {
            let text = "a whisper is being downloaded there, which following would share: finish or delete that first";
            return Err(ApiError::new(ErrorCode::Invalid, text));
        }
        for text in self.end_followings(resolved, caller)? {
            caller.event(Event::Warning { text });
        }
        Ok(())
    }

    fn is_receiving_whisper_in(&self, path: &Path) -> bool {
        let whispers =
            self.downloads.manager().records().map(|(_, it)| it).filter(|it| it.whispered && it.is_unfinished());
        let written = whispers.filter_map(|it| Some(super::file_jobs::written_paths(it.manifest.as_ref()?, it, &[])));
        written.flatten().any(|it| it.starts_with(path) || path.starts_with(it))
    }

    /// Ends all following of these resolved paths, and returns the warnings for the user.
    fn end_followings(
        &mut self,
        paths: impl Iterator<Item = PathBuf>,
        caller: &Caller,
    ) -> Result<Vec<String>, ApiError> {
        let paths = Vec::from_iter(paths.map(|path| path.to_string_lossy().into_owned()));
        for following in self.pending_offers.values_mut().filter_map(|it| it.following.as_mut()) {
            following.end_if_among(&paths);
        }
        self.open.begin_sending(&paths, caller).map(unfollowed_warnings)
    }

    /// Following a file is no consent to pass on what a whisper or another pool puts in its place.
    pub(super) fn begin_receiving<P: Iterator<Item = PathBuf>>(
        &mut self,
        is_whisper: bool,
        written: impl FnOnce() -> P,
    ) -> Result<Vec<String>, ApiError> {
        if is_whisper {
            return self.end_followings(written(), &Caller::nobody());
        }
        let texts = || written().map(|path| path.to_string_lossy().into_owned()).collect();
        self.open.end_followings_elsewhere(texts).map(unfollowed_warnings)
    }

    pub(super) fn on_offer_hashed(&mut self, prepared: offers::HashedOffer) {
        let offers::HashedOffer { caller, to, result } = prepared;
        let mut content = match result {
            // The caller disconnected just as hashing finished.
            Ok(_) if caller.is_gone() => return,
            Ok(content) => content,
            Err(error) => return self.refuse_offer(caller, error),
        };
        if to.is_some() {
            let links = content.source.hard_links_in(self.storage.own_offers.values().map(|own| &*own.source));
            match self.end_followings(links.into_iter(), &Caller::nobody()) {
                Ok(warnings) => content.warnings.extend(warnings),
                Err(error) => return caller.answer(Err(error)),
            }
        }
        for text in content.warnings {
            caller.event(Event::Warning { text });
        }
        let root = content.manifest.root();
        let mut following = self.open.wanted_following(&caller);
        following.iter_mut().for_each(|it| it.ignore_hash.clone_from(&content.ignore_hash));
        let mut existing = self.open.offered_already(&caller, root, to);
        let has_record = |id| self.storage.own_offers.contains_key(&id);
        if existing.is_some_and(|id| !has_record(id) || (following.is_some() && !content.is_relocated)) {
            // An offer of the same content from other paths stays as it is.
            let paths = offers::top_paths(&content.manifest, &content.source);
            let public =
                self.storage.own_offers.iter().filter(|(id, _)| self.open.peer().log().whisper_info(**id).is_none());
            let mut equal = public.filter(|(id, own)| own.root == root && self.open.peer().serves_offer(**id));
            existing =
                equal.rfind(|(_, own)| offers::top_paths(&own.manifest, &own.source) == paths).map(|(id, _)| *id);
        }
        if self.open.asks_to_replace(&caller) {
            let open =
                self.storage.own_offers.iter().rev().filter(|(id, _)| self.replaceable_offer_name(**id).is_some());
            let earlier = open.map(|(id, own)| (*id, offers::top_paths(&own.manifest, &own.source)));
            let sent = offers::top_paths(&content.manifest, &content.source);
            content.replaces = self.open.replaced_on_request(&caller, to, root, &sent, &content.named_paths, earlier);
            existing.take_if(|id| content.replaces.iter().any(|old| old != id));
        }
        self.open.warn_of_namesakes(&caller, to, &content.manifest, has_record);
        if let Some(id) = existing {
            // The consent to follow was for the old place.
            if let Some(old) = self.open.following(id).filter(|_| content.is_relocated && following.is_none()).cloned()
            {
                match self.end_followings(old.paths.into_iter().map(PathBuf::from), &Caller::nobody()) {
                    Ok(warnings) => warnings.into_iter().for_each(|text| _ = caller.event(Event::Warning { text })),
                    Err(error) => return caller.answer(Err(error)),
                }
            }
            if content.is_relocated || following.is_some() {
                self.update_source(id, content.source);
            } else {
                let text = "this is on offer already, so nothing new was sent. To send it again, withdraw it first";
                caller.event(Event::Warning { text: text.into() });
            }
            if let Some(Err(error)) = following.map(|it| self.open.follow(id, it)) {
                return caller.answer(Err(error));
            }
            return caller.answer(transfers::offer_at(self.open.peer(), id, self.open.now_ms()).map(Reply::Offered));
        }
        let open = content.replaces.iter().filter(|id| self.replaceable_offer_name(**id).is_some());
        let mut replaced = open.map(|id| (*id, &self.storage.own_offers[id].manifest));
        if let Err(error) =
            replaced.try_for_each(|(id, old)| self.open.check_replacement(&caller, id, old, &content.manifest))
        {
            return self.refuse_offer(caller, error);
        }
        let command = self.open.offer_command(&caller, content.manifest.clone(), to);
        let own = OwnOffer::new(content.manifest.into(), content.source);
        self.publish_offer(command, PendingOffer { caller, own, replaces: content.replaces, following });
    }

    fn refuse_offer(&self, caller: Caller, error: ApiError) {
        // The user may have meant to exclude more, so the earlier terms do not return.
        if self.open.wanted_following(&caller).is_some_and(|it| !it.paths.is_empty()) {
            caller.event(Event::Warning { text: "these paths are not followed now, even if they were before".into() });
        }
        caller.answer(Err(error));
    }
}

fn unfollowed_warnings(paths: Vec<String>) -> Vec<String> {
    paths
        .iter()
        .map(|path| format!("your earlier offer of {} is no longer followed", sanitize_path(path.as_bytes())))
        .collect()
}

fn own_manifest(storage: &Storage, id: EntryId) -> Option<Arc<Manifest>> {
    storage.own_offers.get(&id).map(|own| own.manifest.clone())
}
