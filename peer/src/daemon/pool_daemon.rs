//! The loop: one task that owns the machine.

use std::time::Duration;

use rockpool_peer_core::{
    Absence, CallError, CallId, CallReply, Command, CommandId, EntryId, Input, Member, NotKept, Output, Refusal,
    Reply as CoreReply, Roster, RosterChange,
};
use rockpool_proto::meta::v1::{self as meta, ended::Reason, from_cluster};
use rockpool_proto::{DeviceId, PoolId};
use rockpool_trust::Breach;
use tokio::sync::mpsc;

use super::audience::Audience;
use super::caller::{Caller, Subscriber};
use super::downloads::Downloads;
use super::links::Links;
use super::machine::{Machine, Pending};
use super::port::Uplink;
use super::storage::{OwnOffer, Storage, store_error};
use super::{Answer, Call, Happening, view, votes};
use crate::api::{ApiError, ErrorCode, Event, Reply};
use crate::client::ClusterEvent;
use crate::home::Home;
use crate::link::IceServer;
use crate::store::{OfferRecord, Written};

/// How often own offers are compared with their files.
const SOURCES_INTERVAL: Duration = Duration::from_secs(10);

/// Why the loop ends.
pub(super) struct Ending {
    reason: &'static str,
    text: String,
    outcome: Result<(), ApiError>,
}

/// A pool that is open: the machine between its four ports.
pub(super) struct PoolDaemon {
    pub(super) home: Home,
    pub(super) pool: PoolId,
    pub(super) pool_name: String,
    pub(super) machine: Machine,
    pub(super) links: Links,
    pub(super) uplink: Uplink,
    pub(super) storage: Storage,
    pub(super) audience: Audience,
    pub(super) downloads: Downloads,
    /// How the ports and their jobs get back to the loop.
    pub(super) happenings: mpsc::Sender<Happening>,
    pub(super) ending: Option<Ending>,
}

impl PoolDaemon {
    pub(super) async fn run(
        mut self,
        mut calls: mpsc::Receiver<Call>,
        mut happenings: mpsc::Receiver<Happening>,
    ) -> Result<(), ApiError> {
        let mut sources_due = tokio::time::interval(SOURCES_INTERVAL);
        sources_due.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        // What the machine wanted done at once, of what an earlier run left.
        self.drain();
        while self.ending.is_none() {
            let timeout = self.machine.poll_timeout();
            let timer = async {
                match timeout {
                    Some(at) => tokio::time::sleep_until(at.into()).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                Some(happening) = happenings.recv() => self.happened(happening),
                event = self.uplink.events.recv() => match event {
                    Some(event) => self.cluster_said(event),
                    None => self.end("asked", "the way to the cluster was closed", Ok(())),
                },
                Some(call) = calls.recv() => self.called(call),
                () = timer => self.input(Input::Timeout),
                _ = sources_due.tick() => {
                    self.storage.look_at_sources(self.happenings.clone());
                    self.forget_looks();
                    self.audience.subscribers.retain_mut(Subscriber::catch_up);
                }
            }
        }
        let ending = self.ending.take().expect("the loop ends with a reason");
        // Nobody reads it any more, so nobody may wait for room in it.
        drop(happenings);
        self.close(ending).await
    }

    async fn close(mut self, ending: Ending) -> Result<(), ApiError> {
        self.command(Command::Leave, Pending::Plain(Caller::nobody()));
        self.links.close().await;
        // What cannot be carried out any more: because the disk refused, if that is why it ends.
        let gone = match &ending.outcome {
            Err(error) => error.clone(),
            Ok(()) => ApiError::new(ErrorCode::Unavailable, format!("the pool was closed: {}", ending.text)),
        };
        self.audience.dismiss(ending.reason, &ending.text);
        self.machine.close(&gone);
        self.downloads.close(&gone);
        self.uplink.close().await;
        self.audience.close().await;
        self.storage.close().await;
        ending.outcome
    }

    pub(super) fn end(&mut self, reason: &'static str, text: &str, outcome: Result<(), ApiError>) {
        if self.ending.is_none() {
            self.ending = Some(Ending { reason, text: text.to_owned(), outcome });
        }
    }

    /// Gives the machine an input and carries out all that it says.
    pub(super) fn input(&mut self, input: Input) {
        self.machine.handle_input(input);
        self.drain();
    }

    fn drain(&mut self) {
        while let Some(output) = self.machine.peer.poll_output() {
            self.carry_out(output);
        }
    }

    pub(super) fn command(&mut self, command: Command, pending: Pending) {
        let id = self.machine.register(pending);
        self.input(Input::Command(id, command));
    }

    fn carry_out(&mut self, output: Output) {
        match output {
            Output::SendSignal { to, payload } => {
                if !self.uplink.port.signal(to, payload) {
                    tracing::debug!(%to, "a signal that found no room");
                }
            }
            Output::Call(id, call) => self.call(id, call),
            Output::Link(command) => self.links.command(command),
            Output::Send(connection, channel, frames) => self.links.send(connection, channel, frames),
            Output::Persist { sequence, records } => self.storage.writer.persist(sequence, records),
            Output::Files(command) => self.file_command(command),
            Output::Reply(id, reply) => self.replied(id, reply),
            Output::Event(event) => self.tell(event),
        }
    }

    fn call(&mut self, id: CallId, call: rockpool_peer_core::Call) {
        let (answer, happenings) = (self.uplink.port.call(id, call), self.happenings.clone());
        tokio::spawn(async move {
            // Nobody wants to know any more once the pool is closed.
            let _ = happenings.send(Happening::Called(id, answer.await)).await;
        });
    }

    /// Keeps members for the next start, and gives those that can be read.
    fn take_members(&mut self, members: &[meta::Member]) -> Vec<Member> {
        self.storage.remember_members(members);
        let members: Vec<Member> = members.iter().filter_map(|member| Member::from_wire(member).ok()).collect();
        self.notice_own_devices(&members);
        members
    }

    fn happened(&mut self, happening: Happening) {
        match happening {
            Happening::Input(input) => {
                match &input {
                    Input::RangeStored(_, Err(error)) => tracing::warn!(%error, "storing"),
                    Input::RangeRead(_, Err(error)) => tracing::warn!(%error, "reading"),
                    _ => {}
                }
                self.input(input);
            }
            Happening::Called(id, answer) => {
                let reply = answer.map(|answer| match answer {
                    Answer::Kept(reply) => CallReply::Kept(reply),
                    Answer::Members(members) => CallReply::Members(self.take_members(&members)),
                    Answer::Ledger(reply) => CallReply::Ledger(reply),
                    Answer::Reported => CallReply::Reported,
                    Answer::Removed => CallReply::Removed,
                });
                self.input(Input::Called(id, reply));
            }
            Happening::Written(Written::UpTo(sequence)) => self.input(Input::Persisted(sequence)),
            Happening::Written(Written::Failed(error)) => {
                let text = format!("nothing can be kept any more: {error}");
                self.end("disk", &text, Err(ApiError::new(ErrorCode::Disk, text.clone())));
            }
            Happening::Path(id, path) => self.path_found(id, path),
            Happening::Hashed(prepared) => self.hashed(*prepared),
            Happening::SourcesChanged(ids) => ids.into_iter().for_each(|id| self.withdraw(id, Caller::nobody())),
            Happening::Audited(audited) => self.audited(*audited),
            Happening::Opened(id, opened) => self.opened(id, opened),
            Happening::Completed(id, completion) => self.completed(id, completion),
            Happening::NetworkChanged => {
                tracing::info!("the addresses of this device changed");
                self.uplink.handle_network_changed();
                self.input(Input::NetworkChanged);
            }
        }
    }

    fn cluster_said(&mut self, event: ClusterEvent) {
        let was_connected = self.machine.peer.is_attached();
        match event {
            ClusterEvent::Up(welcome) => {
                self.links.set_ice_servers(IceServer::from_wire(welcome.ice_servers));
                let members = self.take_members(&welcome.members);
                match welcome.roster.as_ref().map(Roster::from_wire) {
                    Some(Ok(roster)) => {
                        let presence_epoch = welcome.presence_epoch;
                        let absence = welcome.absence.as_ref().map(Absence::from_wire);
                        self.input(Input::Attached { presence_epoch, roster, members, absence });
                    }
                    _ => tracing::warn!("a welcome without a roster that can be read"),
                }
                if self.uplink.take_recent_change() {
                    self.input(Input::NetworkChanged);
                }
                self.tell_cluster(was_connected, "the cluster is in reach");
            }
            ClusterEvent::Message(from_cluster::Kind::Roster(event)) => match RosterChange::from_wire(&event) {
                Ok(change) => self.input(Input::RosterChanged(change)),
                Err(error) => tracing::warn!(%error, "a change of the roster"),
            },
            ClusterEvent::Message(from_cluster::Kind::Member(member)) => {
                self.storage.remember_members(std::slice::from_ref(&member));
                match Member::from_wire(&member) {
                    Ok(member) => {
                        self.notice_own_devices(std::slice::from_ref(&member));
                        self.input(Input::MemberChanged(member));
                    }
                    Err(error) => tracing::warn!(%error, "a change of a member"),
                }
            }
            ClusterEvent::Message(from_cluster::Kind::IceServers(told)) => {
                self.links.set_ice_servers(IceServer::from_wire(told.servers));
            }
            ClusterEvent::Message(from_cluster::Kind::Signal(signal)) => {
                match DeviceId::try_from(signal.from_device_id.as_ref()) {
                    Ok(from) => self.input(Input::Signal { from, payload: signal.payload }),
                    Err(error) => tracing::warn!(%error, "a signal"),
                }
            }
            ClusterEvent::Message(_) => {}
            ClusterEvent::Lost { text } => {
                self.input(Input::Detached);
                self.tell_cluster(was_connected, &text);
            }
            ClusterEvent::Ended { reason, text } => {
                let (name, code) = match reason {
                    Reason::Fenced => ("fenced", ErrorCode::Denied),
                    Reason::Revoked => ("revoked", ErrorCode::Denied),
                    Reason::Left => ("left", ErrorCode::Denied),
                    _ => ("expired", ErrorCode::Denied),
                };
                if reason == Reason::Revoked
                    && let Err(error) = self.home.forget_session()
                {
                    tracing::warn!(%error, "the login session of a revoked device");
                }
                self.end(name, &text, Err(ApiError::new(code, text.clone())));
            }
        }
    }

    /// Tells that the cluster is in reach again, or isn't any more.
    fn tell_cluster(&mut self, was_connected: bool, text: &str) {
        let connected = self.machine.peer.is_attached();
        if connected != was_connected {
            self.audience.publish(Event::Cluster { connected, text: text.to_owned() });
        }
    }

    fn replied(&mut self, id: CommandId, reply: Result<CoreReply, Refusal>) {
        let Some(pending) = self.machine.take_pending(id) else { return };
        match (pending, reply) {
            (Pending::Say(caller), Ok(CoreReply::Appended(id))) => {
                let peer = &self.machine.peer;
                let shown = peer.log().amends(peer.directory(), id).unwrap_or(id);
                let message = view::message_by_id(peer, shown, self.machine.now_ms());
                let missing = || ApiError::new(ErrorCode::Internal, "the message is not in the log");
                caller.answer(message.map(Reply::Message).ok_or_else(missing));
            }
            (Pending::Offer(caller, parts), Ok(CoreReply::Appended(id))) => self.offered(caller, id, *parts),
            (Pending::Get(download), Ok(CoreReply::Download(id))) => {
                let paused = download.paused;
                self.downloads.active.insert(id, *download);
                if paused {
                    // Stopped while its folder was looked at.
                    self.command(Command::Pause(id), Pending::Plain(Caller::nobody()));
                }
            }
            (Pending::Look(looking), Ok(CoreReply::Download(id))) => drop(self.downloads.looking.insert(id, looking)),
            (Pending::Proposal(caller, number), Ok(CoreReply::Committed(epoch))) => {
                let proposal = votes::proposal(&self.machine.peer, number.unwrap_or(epoch), self.machine.now_ms());
                caller.answer(Ok(proposal.map_or(Reply::Done, Reply::Proposal)));
            }
            (Pending::Proposal(caller, _), Err(Refusal::Breach(Breach::NothingToDo))) => {
                let text = "you have proposed that already, or it would change nothing (see: rockpool proposals)";
                caller.answer(Err(ApiError::new(ErrorCode::Invalid, text)));
            }
            (Pending::Plain(caller), Ok(_)) => caller.answer(Ok(Reply::Done)),
            (Pending::Kept(caller), Ok(reply)) => self.kept_replied(&caller, reply),
            (Pending::Stop(caller, id), Ok(_)) => {
                self.stopped(id);
                caller.answer(Ok(Reply::Done));
            }
            (pending, Err(refusal)) => {
                if let Pending::Offer(_, parts) = &pending {
                    self.storage.forget_source(parts.1.root);
                }
                pending.refuse(&refused(&refusal));
            }
            (pending, Ok(other)) => {
                let text = format!("an answer to something else: {other:?}");
                pending.refuse(&ApiError::new(ErrorCode::Internal, text));
            }
        }
    }

    fn offered(&mut self, caller: Caller, id: EntryId, (record, own): (OfferRecord, OwnOffer)) {
        self.storage.own_offers.insert(id, own);
        let (store, pool) = (self.storage.store.clone(), self.pool);
        let view = match self.machine.peer.log().offer(id) {
            Some(offer) => Ok(Reply::Offered(view::offer(&self.machine.peer, id, offer, self.machine.now_ms()))),
            None => Err(ApiError::new(ErrorCode::Internal, "the offer is not in the log")),
        };
        self.storage.workers.in_order(move || {
            let kept = store.put_offer(pool, id.counter, Some(&record));
            caller.answer(match kept {
                Ok(()) => view,
                Err(error) => Err(store_error(error)),
            });
        });
    }

    /// Takes an own offer back.
    pub(super) fn withdraw(&mut self, id: EntryId, caller: Caller) {
        self.command(Command::Withdraw(id), Pending::Plain(caller));
    }
}

fn refused(refusal: &Refusal) -> ApiError {
    let code = match refusal {
        Refusal::TextLength { .. } | Refusal::Manifest(_) => ErrorCode::Invalid,
        Refusal::NoSign(_) => ErrorCode::Invalid,
        Refusal::NoReader => ErrorCode::NotFound,
        Refusal::TooMany { .. } | Refusal::NotKept(NotKept::Full(_)) => ErrorCode::Limit,
        Refusal::NotKept(_) => ErrorCode::Denied,
        Refusal::NotFound(_) | Refusal::Withdrawn => ErrorCode::NotFound,
        Refusal::NotYours | Refusal::NotAbove | Refusal::Forked(_) => ErrorCode::Denied,
        Refusal::Breach(breach) => return (*breach).into(),
        Refusal::Cluster(CallError::Refused(_)) | Refusal::NoLedger | Refusal::LedgerForked => ErrorCode::Denied,
        Refusal::Cluster(CallError::Unavailable) => {
            let text = "that takes the cluster, which did not answer. Try again once \"rockpool status\" says that it is in reach";
            return ApiError::new(ErrorCode::Unavailable, text);
        }
        Refusal::Left | Refusal::NoKey => ErrorCode::Unavailable,
    };
    ApiError::new(code, refusal.to_string())
}
