//! Handlers for the page's file requests. Offers are made here; all other requests go to the download manager.

use std::path::PathBuf;
use std::rc::Rc;

use rockpool_device::api::{ApiError, ErrorCode, Reply};
use rockpool_device::pool::{Caller, FileRequest, OpenPool, transfers};
use rockpool_peer_core::downloads::{ManagerInput, Options, Outcome, Replace};
use rockpool_peer_core::{Command, CommandId, EntryId, Manifest, Recipient, Reply as CoreReply, TransferCommand};

use super::source::Source;
use super::{Files, JobResult};

impl Files {
    pub(crate) fn on_call(&mut self, open: &OpenPool, request: FileRequest, caller: Caller) {
        match request {
            FileRequest::Send { paths, to, .. } => self.hash(&paths, to, caller),
            FileRequest::Contents { offer } => {
                self.downloads.contents(open, &offer, caller, |id| self.offers.manifest(id))
            }
            FileRequest::Get { offer, to, allow } => self.downloads.get(open, &offer, to, allow, caller),
            FileRequest::Downloads { after } => caller.answer(self.downloads.list(open, after.as_deref())),
            FileRequest::Cancel { offer, discard } => self.downloads.cancel(open, offer, discard, caller),
            FileRequest::DeleteDownload { offer } => self.downloads.delete(open, &offer, caller),
            FileRequest::ListFiles { offer, only, from } => {
                self.downloads.list_files(open, &offer, only, from, caller, |id| self.offers.manifest(id))
            }
            FileRequest::GetSelected { offer, to, allow, only, replace } => {
                let options = Options::new(only, if replace { Replace::SameName } else { Replace::default() });
                self.downloads.get_selected(open, &offer, to, allow, options, caller)
            }
            FileRequest::SendFiltered { .. } => caller
                .answer(Err(ApiError::new(ErrorCode::Invalid, "in a browser tab, the page leaves files out itself"))),
            FileRequest::Held { .. } => {
                caller.answer(Err(ApiError::new(ErrorCode::Invalid, "files in a browser tab have no local paths")))
            }
        }
    }

    /// Starts hashing the dropped files that the page registered under `names`.
    fn hash(&mut self, names: &[PathBuf], to: Option<Recipient>, caller: Caller) {
        let (browser, copies) = (self.browser.clone(), self.copies.clone());
        let picked = names.iter().flat_map(|name| browser.picked(&name.to_string_lossy())).collect();
        self.last_hash_job += 1;
        self.file_times.record(self.last_hash_job, Vec::as_slice(&picked));
        let number = self.last_hash_job;
        self.hashing.insert(number, caller.clone());
        self.has_unused_copies = true;
        self.jobs.push(Box::pin(async move {
            let source = match Source::from_dropped_files(&browser, picked, &caller).await {
                Ok(dropped) => Ok(copies.copy_if_small(dropped).await),
                Err(error) => Err(error),
            };
            let stopped = ApiError::new(ErrorCode::Cancelled, "stopped");
            JobResult::Hashed(number, if caller.is_gone() { Err(stopped) } else { source }, to)
        }));
    }

    pub(crate) fn on_job_done(&mut self, open: &mut OpenPool, done: JobResult) {
        let (caller, source, to) = match done {
            JobResult::Read(root, ticket, result) => return self.on_range_read(open, root, ticket, result),
            JobResult::Audited(token, result) => return self.on_audited(open, token, result),
            JobResult::Stored(token, result) => {
                self.is_automatic_due = true;
                return self.downloads.input(open, ManagerInput::Done(token, result.map(|()| Outcome::Done)));
            }
            JobResult::Hashed(number, source, to) => {
                self.file_times.finish(number, source.as_ref().ok().map(|source| &*source.manifest));
                (self.hashing.remove(&number).expect("a job ends once"), source, to)
            }
        };
        if let Ok(root) = source.as_ref().map(|it| it.manifest.root())
            && open.set_offer_paused(root, None).is_some()
        {
            open.submit(Command::Transfer(TransferCommand::Announce(root)), Caller::nobody());
        }
        match source.map(|source| (open.offered_already(&caller, source.manifest.root(), to), source)) {
            Err(error) => caller.answer(Err(error)),
            Ok((Some(id), source)) => self.on_offered(open, id, source, &caller),
            Ok((None, source)) => {
                let id = open.ask(open.offer_command(&caller, Manifest::clone(&source.manifest), to));
                self.pending_offers.insert(id, (source, caller));
            }
        }
    }

    fn on_offered(&mut self, open: &OpenPool, id: EntryId, source: Rc<Source>, caller: &Caller) {
        let root = source.manifest.root();
        self.offers.0.borrow_mut().insert(id, source);
        self.copies.record_offers(root, &self.offers);
        caller.answer(transfers::offer_at(open.peer(), id, open.now_ms()).map(Reply::Offered));
    }

    pub(crate) fn on_reply(&mut self, open: &OpenPool, id: CommandId, reply: Result<CoreReply, ApiError>) {
        match (self.pending_offers.remove(&id), reply) {
            (None, reply) => self.downloads.handle_reply(open, id, reply),
            (Some((source, caller)), Ok(CoreReply::Appended(id))) => self.on_offered(open, id, source, &caller),
            (Some((_, caller)), Ok(_)) => caller.answer(Err(ApiError::new(ErrorCode::Internal, "unexpected reply"))),
            (Some((_, caller)), Err(error)) => caller.answer(Err(error)),
        }
    }
}
