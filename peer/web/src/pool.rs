//! The event loop of a pool that is open in a tab.

use prost::Message as _;
use rockpool_device::api::ApiError;
use rockpool_device::api::queries::{Answer, Query};
use rockpool_device::client::Cluster;
use rockpool_device::pool::{Call, OpenOptions, OpenPool, Work, connect_to_cluster};
use rockpool_peer_core::downloads::ManagerInput;
use rockpool_peer_core::{FileCommand, Input, Member, RestoredState};
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1 as meta;
use tokio::sync::{mpsc, oneshot};
use wasm_bindgen_futures::spawn_local;

use crate::browser::{Blob, Browser};
use crate::files::{Files, Offers};
use crate::links::{LinkEvent, Links};
use crate::records::{Records, key};

const MEMBERS_TABLE: &str = "members";

/// An event for the pool's event loop.
pub(crate) enum LoopEvent {
    Call(Call),
    Query(Query, oneshot::Sender<Result<Answer, ApiError>>),
    Link(u32, LinkEvent),
    Persisted(Result<u64, ApiError>),
    /// A request from the page for an offer's locally available files.
    Held(String, oneshot::Sender<Vec<(Vec<String>, Blob)>>),
    NetworkChanged,
}

/// The sender of the event loop's queue, closed when the pool closes. The queue is unbounded because the API server
/// limits requests and the page's thread limits link events.
pub(crate) type LoopSender = mpsc::UnboundedSender<LoopEvent>;

struct TabPool {
    open: OpenPool,
    links: Links,
    records: Records,
    files: Files,
    loop_events: LoopSender,
}

pub(crate) async fn start(
    browser: &Browser,
    cluster: Cluster,
    pool: PoolId,
    name: &str,
    offers: Offers,
) -> Result<LoopSender, ApiError> {
    let records = Records::open(browser, pool).await?;
    let mut files = Files::open(browser.clone(), pool, records.clone(), offers.clone()).await?;
    let members = records
        .decode_all_in_table::<meta::Member>(MEMBERS_TABLE)
        .iter()
        .filter_map(|it| Member::from_wire(it).ok())
        .collect();
    let restored = RestoredState {
        view: records.durable.clone(),
        members,
        offers: offers.manifests(),
        seeds: files.seedable_manifests(),
    };
    let opening = OpenOptions { home: cluster.home().clone(), pool, pool_name: name.into(), restored, pid: 0 };
    let mut open =
        OpenPool::new(opening, |me| records.durable.check().map(|()| connect_to_cluster(cluster, pool, me, None)))?;
    open.enable_extra_connections();
    files.forget_ended_offers(&open);
    files.serve_whispered(&mut open);
    files.downloads.resume(&open);
    let (loop_events, inbox) = mpsc::unbounded_channel();
    let pool = TabPool { open, links: Links::new(browser.clone()), records, files, loop_events: loop_events.clone() };
    spawn_local(pool.run(inbox));
    Ok(loop_events)
}

impl TabPool {
    async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<LoopEvent>) {
        let ending = loop {
            if let Err(error) = self.records.durable.check() {
                self.open.store_failed(error);
            }
            let ending = self.open.poll_ending();
            self.dispatch_outputs().await;
            if let Some(ending) = ending {
                break ending;
            }
            self.files.delete_unused_copies().await;
            tokio::select! {
                Some(event) = inbox.recv() => self.on_event(event),
                done = self.files.next_job_result() => self.files.on_job_done(&mut self.open, done),
                () = self.open.wait() => {}
            }
        };
        let gone = ending.refusal();
        drop(self.links);
        self.files.fail_waiting_callers(&gone);
        // Ignore the result of closing the pool: subscribers are notified of the reason, and there is no one else to
        // tell.
        let _ = self.open.close(ending).await;
        let _ = self.records.flush().await;
        while let Ok(event) = inbox.try_recv() {
            if let LoopEvent::Call(call) = event {
                call.caller.answer(Err(gone.clone()));
            }
        }
    }

    /// Executes the outputs of the download manager and the pool, until neither has any left.
    async fn dispatch_outputs(&mut self) {
        loop {
            while let Some(action) = self.files.downloads.poll_disk(&mut self.open) {
                self.files.disk_action(&mut self.open, action).await;
            }
            self.files.share_file_times(&mut self.open);
            match self.open.poll_work() {
                Some(work) => self.execute_work(work),
                None if self.files.start_automatic_downloads(&mut self.open) => {}
                None => return,
            }
        }
    }

    fn on_event(&mut self, event: LoopEvent) {
        match event {
            LoopEvent::Query(query, answer) => drop(answer.send(self.open.query(&query))),
            LoopEvent::Call(call) => {
                if let Some((request, caller)) = self.open.handle_call(call, self.files.downloads.manager().running()) {
                    self.files.on_call(&self.open, request, caller);
                }
            }
            LoopEvent::Link(number, event) => self.links.on_event(&mut self.open, number, event),
            LoopEvent::Persisted(Ok(sequence)) => self.open.input(Input::Persisted(sequence)),
            LoopEvent::Persisted(Err(error)) => self.open.store_failed(error),
            LoopEvent::Held(offer, answer) => {
                let files = self.files.local_files(&offer);
                spawn_local(async move { drop(answer.send(files.await)) });
            }
            LoopEvent::NetworkChanged => self.open.network_changed(),
        }
    }

    fn execute_work(&mut self, work: Work) {
        let open = &mut self.open;
        match work {
            Work::Link(command) => self.links.execute_command(command),
            Work::Send(connection, channel, frames) => self.links.send(connection, channel, &frames),
            Work::IceServers(servers) => self.links.servers = servers,
            Work::Persist(sequence, records) => {
                let rows = records.into_iter().map(|it| (key(it.table.name(), &it.key), it.value)).collect();
                let loop_events = self.loop_events.clone();
                self.records
                    .put(rows, move |done| drop(loop_events.send(LoopEvent::Persisted(done.map(|()| sequence)))));
            }
            Work::Members(members) => {
                let row = |it: &meta::Member| {
                    Some((key(MEMBERS_TABLE, &it.account.as_ref()?.account_id), Some(it.encode_to_vec().into())))
                };
                self.records.put(members.iter().filter_map(row).collect(), drop);
            }
            Work::Files(FileCommand::Read(ticket, range)) => self.files.read_range(ticket, range),
            Work::Files(command) => self.files.downloads.input(open, ManagerInput::Files(command)),
            Work::Reply(id, reply) => self.files.on_reply(open, id, reply),
            Work::Download(id, update) => self.files.downloads.handle_update(open, id, update),
            Work::Withdrawn(id) => self.files.on_offer_withdrawn(open, id),
        }
    }
}
