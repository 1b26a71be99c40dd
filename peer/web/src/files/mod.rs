//! File offers and downloads in a browser tab. The download manager decides; this module reads, writes and syncs.
//!
//! ```text
//!   audit    what a pack holds, and reuse            contents the files in a pack, if not all
//!   times    modification times of offered files
//!   calls    the page's requests                     source   servable files: dropped or downloaded
//!   disk     the download manager's disk actions     pack     a download's single file on disk
//!   record   the stored form of a download           copies   stored copies of offers
//! ```
//!
//! Hashing, reading and database commits run as jobs alongside the pool's event loop. Opening and removing a pack are
//! quick and awaited in the loop, which keeps each download's operations in order.

mod audit;
mod calls;
mod contents;
mod copies;
mod disk;
mod pack;
mod record;
mod source;
mod times;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use rockpool_device::api::ApiError;
use rockpool_device::pool::{Caller, Downloads, OpenPool, transfers};
use rockpool_peer_core::downloads::{Outcome, RecordState, Token};
use rockpool_peer_core::{CommandId, EntryId, Manifest, ReadFailure, Recipient, Root, Ticket};
use rockpool_proto::PoolId;

use crate::browser::{Blob, Browser, storage_error};
use crate::records::Records;
use contents::PackContents;
use copies::Copies;
use pack::{Pack, PackLayout};
use record::RecordRows;
use source::Source;
use times::FileTimes;

pub(crate) struct Files {
    browser: Browser,
    pool: PoolId,
    records: Records,
    record_rows: RecordRows,
    offers: Offers,
    copies: Copies,
    /// Whether a copy may have lost its last offer since the last check.
    has_unused_copies: bool,
    pub(crate) downloads: Downloads,
    /// The pack files that are open for writing, one per download.
    packs: BTreeMap<Root, Pack>,
    /// The pack files that hold finished downloads, one each, for seeding and saving.
    finished: BTreeMap<Root, Rc<Source>>,
    /// The offers that await the state machine's reply.
    pending_offers: BTreeMap<CommandId, (Rc<Source>, Caller)>,
    /// The callers that wait for hashing, by job number.
    hashing: BTreeMap<u64, Caller>,
    last_hash_job: u64,
    file_times: FileTimes,
    /// Whether a download or an offer has ended, which an automatic download may have waited for.
    is_automatic_due: bool,
    jobs: FuturesUnordered<LocalBoxFuture<'static, JobResult>>,
}

/// This tab's offers in one pool, retained while the pool is closed.
#[derive(Clone, Default)]
pub(crate) struct Offers(Rc<RefCell<BTreeMap<EntryId, Rc<Source>>>>);

impl Offers {
    pub(crate) fn manifests(&self) -> Vec<(EntryId, Arc<Manifest>)> {
        self.0.borrow().iter().map(|(id, source)| (*id, source.manifest.clone())).collect()
    }

    fn source_of(&self, root: Root) -> Option<Rc<Source>> {
        self.0.borrow().values().rfind(|source| source.manifest.root() == root).cloned()
    }

    fn manifest(&self, id: EntryId) -> Option<Arc<Manifest>> {
        self.0.borrow().get(&id).map(|source| source.manifest.clone())
    }
}

/// The result of a background job.
pub(crate) enum JobResult {
    Read(Root, Ticket, Result<Vec<Bytes>, ReadFailure>),
    /// A download's record was stored or deleted.
    Stored(Token, Result<(), ApiError>),
    Audited(Token, Result<(Outcome, PackContents), ApiError>),
    Hashed(u64, Result<Rc<Source>, ApiError>, Option<Recipient>),
}

impl Files {
    /// Loads the stored downloads and checks them against the packs that the browser still has.
    pub(crate) async fn open(
        browser: Browser,
        pool: PoolId,
        records: Records,
        offers: Offers,
    ) -> Result<Files, ApiError> {
        let names = js_sys::Array::from(&browser.names().await.map_err(storage_error)?);
        let names = BTreeSet::from_iter(names.iter().filter_map(|name| name.as_string()));
        let (record_rows, mut stored) = RecordRows::load(&records);
        let mut finished = BTreeMap::new();
        for (root, record) in &mut stored {
            let name = pack::pack_name(pool, *root);
            match record.manifest.clone().filter(|_| names.contains(&name)) {
                Some(manifest) if record.state == RecordState::Finished => {
                    let layout = PackLayout::new(manifest, &record_rows.contents(*root));
                    finished.insert(*root, Rc::new(Source::from_pack(layout, name)));
                }
                // The audit checks the pack of an unfinished download.
                Some(_) => {}
                None => record.mark_files_lost("the browser no longer has it".into()),
            }
        }
        let (packs, pending_offers, hashing, jobs) = Default::default();
        let downloads = Downloads::new(stored).following_versions();
        let copies = Copies::open(browser.clone(), pool, records.clone(), &offers, &names);
        Ok(Files {
            browser,
            pool,
            records,
            record_rows,
            offers,
            copies,
            has_unused_copies: true,
            downloads,
            packs,
            finished,
            pending_offers,
            hashing,
            last_hash_job: 0,
            file_times: FileTimes::default(),
            is_automatic_due: true,
            jobs,
        })
    }

    /// Returns the manifests of the finished downloads that this tab can seed.
    pub(crate) fn seedable_manifests(&self) -> Vec<Arc<Manifest>> {
        self.finished.keys().filter_map(|root| self.downloads.manager().record(*root)?.seedable().cloned()).collect()
    }

    pub(crate) fn serve_whispered(&self, open: &mut OpenPool) {
        self.downloads.serve_whispered(open, |root| self.finished.contains_key(&root));
    }

    pub(crate) fn share_file_times(&mut self, open: &mut OpenPool) {
        if self.pending_offers.is_empty() {
            self.file_times.submit(open);
        }
    }

    /// Starts the downloads of accepted devices' offers and of new versions. Returns whether any could be due.
    pub(crate) fn start_automatic_downloads(&mut self, open: &mut OpenPool) -> bool {
        let is_due = open.take_has_new_offers() | std::mem::take(&mut self.is_automatic_due);
        if is_due {
            self.downloads.start_automatic(open, |_| true);
        }
        is_due
    }

    /// Waits for the next finished job. Cancel-safe.
    pub(crate) async fn next_job_result(&mut self) -> JobResult {
        match self.jobs.next().await {
            Some(done) => done,
            None => std::future::pending().await,
        }
    }

    pub(crate) fn on_offer_withdrawn(&mut self, open: &OpenPool, id: EntryId) {
        // After a rollback, the id of one of this tab's offers may belong to an older offer of other content.
        let withdrawn = open.peer().log().offer(id).map(|offer| offer.manifest_root);
        let is_kept = |source: &Source| withdrawn.is_some_and(|root| root != source.manifest.root());
        self.offers.0.borrow_mut().retain(|own, source| *own != id || is_kept(source));
        self.has_unused_copies = true;
        self.downloads.offers_changed(open);
        self.is_automatic_due = true;
    }

    /// Returns an offer's locally available files, with names that are safe to save.
    pub(crate) fn local_files(&self, offer: &str) -> impl Future<Output = Vec<(Vec<String>, Blob)>> + use<> {
        let source = transfers::parse_root(offer).ok().and_then(|root| self.find_source(root));
        let record = source.as_ref().and_then(|it| self.downloads.manager().record(it.manifest.root()));
        let (may_hide, browser) = (record.is_none_or(|record| record.destination.hidden), self.browser.clone());
        async move {
            let (Some(source), mut files) = (source, Vec::new()) else { return Vec::new() };
            for (at, item) in (0..).zip(source.manifest.items()) {
                let mut path: Vec<String> = item.path.iter().map(|name| name.shown()).collect();
                if let Some(rest) = path[0].strip_prefix('.').filter(|_| !may_hide) {
                    path[0] = format!("%2E{rest}");
                }
                files.extend(source.file(&browser, at).await.map(|file| (path, file)));
            }
            files
        }
    }

    /// Fails all waiting callers with `why`.
    pub(crate) fn fail_waiting_callers(self, why: &ApiError) {
        let offering = self.pending_offers.into_values().map(|(_, caller)| caller);
        offering.chain(self.hashing.into_values()).for_each(|caller| caller.answer(Err(why.clone())));
        self.downloads.close(why);
    }

    fn find_source(&self, root: Root) -> Option<Rc<Source>> {
        // A download goes first, because the user may have changed a dropped file.
        let is_whole = self.downloads.manager().record(root).is_some_and(|it| it.options.only.is_empty());
        let downloaded = self.finished.get(&root).cloned();
        downloaded.clone().filter(|_| is_whole).or_else(|| self.offers.source_of(root)).or(downloaded)
    }
}
