//! Handlers for the page's file requests. Offers are made here; all other requests go to the download manager.

use std::path::PathBuf;
use std::rc::Rc;

use rockpool_device::api::{ApiError, ErrorCode, Reply};
use rockpool_device::pool::{Caller, FileRequest, OpenPool, transfers};
use rockpool_peer_core::downloads::{ManagerInput, Outcome};
use rockpool_peer_core::{CommandId, EntryId, Manifest, Recipient, Reply as CoreReply};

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
            FileRequest::SendFiltered { .. } | FileRequest::GetSelected { .. } => {
                caller.answer(Err(ApiError::new(ErrorCode::Invalid, "a browser tab sends and gets only whole offers")))
            }
            FileRequest::Held { .. } => {
                caller.answer(Err(ApiError::new(ErrorCode::Invalid, "files in a browser tab have no local paths")))
            }
        }
    }

    /// Starts hashing the dropped files that the page registered under `names`.
    fn hash(&mut self, names: &[PathBuf], to: Option<Recipient>, caller: Caller) {
        let browser = self.browser.clone();
        let picked = names.iter().flat_map(|name| browser.picked(&name.to_string_lossy())).collect();
        self.last_hash_job += 1;
        let number = self.last_hash_job;
        self.hashing.insert(number, caller.clone());
        self.jobs.push(Box::pin(async move {
            JobResult::Hashed(number, Source::from_dropped_files(&browser, picked, &caller).await.map(Rc::new), to)
        }));
    }

    pub(crate) fn on_job_done(&mut self, open: &mut OpenPool, done: JobResult) {
        let (caller, source, to) = match done {
            JobResult::Read(input) => return open.input(*input),
            JobResult::Stored(token, result) => {
                return self.downloads.input(open, ManagerInput::Done(token, result.map(|()| Outcome::Done)));
            }
            JobResult::Hashed(number, source, to) => {
                (self.hashing.remove(&number).expect("a job ends once"), source, to)
            }
        };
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
        self.offers.0.borrow_mut().insert(id, source);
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
