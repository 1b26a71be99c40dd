//! A cluster for one pool: the production ledger and mailbox, with members and presence in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rockpool_device::client::ClusterEvent;
use rockpool_device::pool::{ClusterConnection, ClusterPort, ClusterReply};
use rockpool_overlay::Tree;
use rockpool_peer_core::{
    Call, CallError, CallHashes, CallId, ParcelCall, ParcelReply, Quota, StoredMessageCall, StoredMessageReply,
};
use rockpool_proto::DeviceId;
use rockpool_proto::meta::v1::{self as meta, ended::Reason, from_cluster::Kind};
use rockpool_trust::mailbox::parcels::{ParcelRules, erase};
use rockpool_trust::mailbox::{PoolMailbox, retract_entry};
use rockpool_trust::{Action, Author, Commit, InviteId, InviteKey, Ledger, LedgerReply, Sequencer};
use tokio::sync::mpsc;

use super::keys::{Clock, Keys};
use super::mailbox::MailboxRows;
use super::parcels::ParcelStore;
use crate::world::{Change, DAY_MS, Device, KEEP_DAYS, NAMES, Person};

struct Registered {
    id: DeviceId,
    person: Person,
    record: meta::Device,
    stream: Option<mpsc::Sender<ClusterEvent>>,
    /// The devices that were present while this one was not.
    missed: BTreeSet<Device>,
}

pub(super) struct Cluster {
    keys: Keys,
    clock: Clock,
    is_up: bool,
    sequencer: Sequencer,
    ledger: Ledger,
    pub(super) commits: Vec<Commit>,
    group_info: Bytes,
    mailbox: MailboxRows,
    pub(super) parcels: ParcelStore,
    retention: Option<meta::Retention>,
    devices: BTreeMap<Device, Registered>,
    deleted_ms: BTreeMap<Person, u64>,
    suspended: BTreeSet<Person>,
    /// The present devices, with the epochs of their presence.
    roster: BTreeMap<Device, u64>,
    tree: Tree,
    lease_epoch: u64,
    sequence: u64,
}

impl Cluster {
    pub(super) fn new(keys: Keys, clock: Clock) -> Cluster {
        let (commits, group_info, mailbox, devices, deleted_ms, suspended, roster) = Default::default();
        let (sequencer, ledger) = (Sequencer::new(&keys.secret("sequencer", 0)), Ledger::new(keys.pool()));
        Cluster {
            keys,
            clock,
            is_up: true,
            sequencer,
            ledger,
            commits,
            group_info,
            mailbox,
            parcels: ParcelStore::default(),
            retention: None,
            devices,
            deleted_ms,
            suspended,
            roster,
            tree: Tree::default(),
            lease_epoch: 1,
            sequence: 0,
        }
    }

    pub(super) fn device_with(&self, id: DeviceId) -> Option<Device> {
        self.devices.iter().find(|(_, it)| it.id == id).map(|(device, _)| *device)
    }

    pub(super) fn id_of(&self, device: Device) -> DeviceId {
        self.devices[&device].id
    }

    pub(super) fn change(&mut self, change: Change) -> bool {
        let is_made = self.is_up && self.apply(change).is_some();
        if is_made {
            self.publish_members();
        }
        is_made
    }

    fn apply(&mut self, change: Change) -> Option<()> {
        let (keys, now_ms) = (self.keys, self.clock.now_ms());
        let removal = |person| Action::Remove { account: keys.account_id(person), since_ms: None };
        match change {
            Change::SignUp(0, device) => {
                self.register(0, device)?;
                let (sequencer_key, key) = (self.sequencer.key(), keys.account(0).public());
                self.commit(
                    device,
                    Action::Found { pool_name: "reef".into(), sequencer_key, key, login_name: NAMES[0].into() },
                )?;
            }
            Change::SignUp(person, new) | Change::AddDevice { person, new, .. } => self.register(person, new)?,
            Change::Join { inviter, device } => {
                let (person, id) = (self.devices[&device].person, (self.commits.len() as u128).to_be_bytes());
                let invite = InviteKey::new(InviteId(id), &id);
                self.commit(inviter, invite.offer(1, now_ms + DAY_MS))?;
                self.commit(device, invite.accept(keys.pool(), &keys.account(person), Some(NAMES[person].into())))?;
            }
            Change::Revoke { by, device } => {
                self.devices.get_mut(&device)?.record.revoked_at_us = micros(now_ms);
                // A former member can sign nothing.
                self.commit(by, Action::Revoke(self.id_of(device)));
            }
            Change::Leave(device) => self.commit(device, removal(self.devices[&device].person))?,
            Change::Remove { by, person } => self.commit(by, removal(person))?,
            Change::Mailbox { by, on } => self.commit(by, Action::set_mailbox(on))?,
            Change::MailboxFiles { by, on } => {
                if on && self.ledger.mailbox_since().is_none() {
                    self.commit(by, Action::set_mailbox(true))?;
                }
                self.commit(by, Action::set_mailbox_files(on))?;
            }
            Change::Relay { by, on } => self.commit(by, Action::set_relay(on))?,
            Change::Retention { on, .. } => {
                let rule = meta::Retention { keep_seconds: KEEP_DAYS * DAY_MS / 1_000, since_us: micros(now_ms) };
                self.retention = on.then(|| self.retention.unwrap_or(rule));
            }
            Change::Delete(person) => {
                self.deleted_ms.entry(person).or_insert(now_ms);
                let live = self.devices.values_mut().filter(|it| it.person == person && it.record.revoked_at_us == 0);
                live.for_each(|it| it.record.revoked_at_us = micros(now_ms));
            }
            Change::Suspend(person, true) => _ = self.suspended.insert(person),
            Change::Suspend(person, false) => _ = self.suspended.remove(&person),
        }
        Some(())
    }

    fn may_log_in(&self, person: Person) -> bool {
        !self.deleted_ms.contains_key(&person) && !self.suspended.contains(&person)
    }

    fn register(&mut self, person: Person, device: Device) -> Option<()> {
        let (id, record) = (self.keys.device(device).device_id(), self.keys.device_record(person, device));
        let missed = self.devices.keys().copied().collect();
        self.may_log_in(person)
            .then(|| drop(self.devices.insert(device, Registered { id, person, record, stream: None, missed })))
    }

    fn commit(&mut self, by: Device, action: Action) -> Option<()> {
        let person = Some(self.devices[&by].person).filter(|person| self.may_log_in(*person))?;
        let author = Author { device: &self.keys.device(by), account: &self.keys.account(person) };
        self.order(&self.ledger.draft(author, self.clock.now_ms(), action).ok()?, &Bytes::new())
    }

    fn order(&mut self, commit: &Commit, group_info: &Bytes) -> Option<()> {
        self.commits.push(self.sequencer.order(&mut self.ledger, commit, group_info, self.clock.now_ms()).ok()?.0);
        if !group_info.is_empty() {
            self.group_info = group_info.clone();
        }
        Some(())
    }

    fn member(&self, person: Person) -> Option<meta::Member> {
        let (id, name) = (self.keys.account_id(person), NAMES[person]);
        let left_ms = self.ledger.people().get(&id)?.left.map(|left| left.ms).or(self.deleted_ms.get(&person).copied());
        let suspended_until_us = if self.suspended.contains(&person) { i64::MAX } else { 0 };
        let devices = self.devices.values().filter(|it| it.person == person);
        Some(meta::Member {
            account: Some(meta::Account {
                account_id: id.0.to_vec().into(),
                login_name: name.into(),
                display_name: name.into(),
                ..Default::default()
            }),
            role: left_ms.map_or(meta::Role::Member, |_| meta::Role::Unspecified).into(),
            left_at_us: left_ms.map_or(0, micros),
            devices: devices.map(|it| meta::Device { suspended_until_us, ..it.record.clone() }).collect(),
            retention: self.retention,
            ..Default::default()
        })
    }

    fn members(&self) -> Vec<meta::Member> {
        (0..NAMES.len()).filter_map(|person| self.member(person)).collect()
    }

    /// Shuts out the devices that have lost their right, and tells the others what has changed.
    fn publish_members(&mut self) {
        Vec::from_iter(self.roster.keys().copied()).into_iter().for_each(|device| self.admit(device));
        self.members().into_iter().for_each(|member| self.broadcast(&Kind::Member(member)));
    }

    fn tell(&self, device: Device, event: ClusterEvent) {
        if let Some(stream) = &self.devices[&device].stream {
            let _ = stream.try_send(event);
        }
    }

    fn broadcast(&self, news: &Kind) {
        self.roster.keys().for_each(|device| self.tell(*device, ClusterEvent::Message(news.clone())));
    }

    /// Makes a device present, or ends its stream.
    fn admit(&mut self, device: Device) {
        let Registered { person, ref record, .. } = self.devices[&device];
        if record.revoked_at_us > 0
            || !self.may_log_in(person)
            || self.ledger.member(self.keys.account_id(person)).is_none()
        {
            self.tell(device, ClusterEvent::Ended { reason: Reason::Left, text: "shut out".into() });
            return self.disconnect(device);
        }
        if self.roster.contains_key(&device) {
            return;
        }
        self.tree.join(self.id_of(device));
        self.roster.insert(device, self.sequence + 1);
        let roster = self.publish_roster(device);
        let missed = self.devices.get_mut(&device).map(|it| std::mem::take(&mut it.missed)).unwrap_or_default();
        let missed = missed.iter().map(|other| self.devices[other].record.device_id.clone());
        let others = missed.map(|device_id| meta::Meanwhile { device_id, ..Default::default() }).collect();
        let welcome = meta::Welcome {
            presence_epoch: self.sequence,
            roster: Some(roster),
            members: self.members(),
            absence: Some(meta::Absence { others, ..Default::default() }),
            ..Default::default()
        };
        self.tell(device, ClusterEvent::Up(welcome));
    }

    /// Tells the others that a device has come or gone.
    fn publish_roster(&mut self, changed: Device) -> meta::Roster {
        self.sequence += 1;
        let node = |(device, epoch): (&Device, &u64)| {
            let (id, seat) = (self.id_of(*device), &self.tree.nodes()[&self.id_of(*device)]);
            let place = meta::Place {
                path: seat.address.path().slots().to_vec().into(),
                seat: seat.address.seat().into(),
                ..Default::default()
            };
            meta::RosterNode {
                device_id: id.0.to_vec().into(),
                presence_epoch: *epoch,
                placement_number: seat.placement_number,
                place: Some(place),
            }
        };
        let (pool_id, nodes) = (self.keys.pool().0.to_vec().into(), self.roster.iter().map(node).collect());
        let roster = meta::Roster { pool_id, lease_epoch: self.lease_epoch, sequence: self.sequence, nodes };
        let news = Kind::Roster(meta::RosterEvent { whole: Some(roster.clone()), ..Default::default() });
        self.roster
            .keys()
            .filter(|it| **it != changed)
            .for_each(|it| self.tell(*it, ClusterEvent::Message(news.clone())));
        let absent = self.devices.iter_mut().filter(|(device, _)| !self.roster.contains_key(device));
        absent.for_each(|(_, it)| it.missed.extend(self.roster.keys()));
        roster
    }

    pub(super) fn connect(cluster: &Arc<Mutex<Cluster>>, device: Device) -> ClusterConnection {
        let ((stream, events), mut locked) = (mpsc::channel(1 << 20), cluster.lock());
        locked.devices.entry(device).and_modify(|it| it.stream = Some(stream));
        if locked.is_up {
            locked.admit(device)
        } else {
            locked.tell(device, lost())
        }
        (Box::new(Port { cluster: cluster.clone(), device }), events)
    }

    pub(super) fn disconnect(&mut self, device: Device) {
        self.devices.entry(device).and_modify(|it| it.stream = None);
        if self.roster.remove(&device).is_some() {
            self.tree.remove(self.id_of(device), false);
            self.publish_roster(device);
        }
    }

    pub(super) fn set_up(&mut self, is_up: bool) {
        self.is_up = is_up;
        if !is_up {
            (self.roster, self.tree) = Default::default();
            self.lease_epoch += 1;
        }
        for device in
            Vec::from_iter(self.devices.iter().filter(|(_, it)| it.stream.is_some()).map(|(device, _)| *device))
        {
            if is_up { self.admit(device) } else { self.tell(device, lost()) }
        }
    }

    fn answer(&mut self, device: Device, call: Call, hashes: &CallHashes) -> Result<ClusterReply, CallError> {
        match call {
            _ if !self.roster.contains_key(&device) => Err(CallError::Unavailable),
            Call::Ledger(request) => {
                match request.commit.filter(|commit| self.order(commit, &request.group_info).is_some()) {
                    Some(commit) if matches!(commit.act(), Action::Rekey(_)) => self
                        .member(self.devices[&device].person)
                        .into_iter()
                        .for_each(|it| self.broadcast(&Kind::Member(it))),
                    Some(_) => self.publish_members(),
                    None => {}
                }
                Ok(ClusterReply::Ledger(LedgerReply {
                    commits: self.commits[request.after.0 as usize..].to_vec(),
                    epoch: self.ledger.epoch(),
                    group_info: self.group_info.clone(),
                    now_ms: self.clock.now_ms(),
                    sequencer_key: self.sequencer.key(),
                }))
            }
            Call::Members => Ok(ClusterReply::Members(self.members())),
            Call::Report(_) => Ok(ClusterReply::Reported),
            Call::Kept(call) => Ok(ClusterReply::Kept(self.store(self.id_of(device), call, hashes))),
            Call::Hold(_) | Call::Release(_) | Call::Remove { .. } => {
                Err(CallError::Refused("this cluster has no such service".into()))
            }
        }
    }

    fn serve_parcels(&mut self, device: Device, call: ParcelCall) -> Result<ParcelReply, CallError> {
        let caller = self.roster.get(&device).map(|_| self.id_of(device)).ok_or(CallError::Unavailable)?;
        let (now_ms, keep_ms) = (self.clock.now_ms(), self.retention.map(|rule| rule.keep_seconds * 1_000));
        let rules = ParcelRules {
            ledger: &self.ledger,
            now_ms,
            arrival_ms: now_ms,
            keep_ms,
            account_room: self.parcels.room(),
            cluster_room: u64::MAX,
        };
        self.parcels.answer(&rules, caller, call)
    }

    /// Serves the mailbox. Saved messages and notices are acknowledged and dropped; the pool simulation checks those.
    fn store(&mut self, caller: DeviceId, call: StoredMessageCall, hashes: &CallHashes) -> StoredMessageReply {
        match call {
            StoredMessageCall::Mailbox(request) => {
                let keep_ms = self.retention.map(|rule| rule.keep_seconds * 1_000);
                let mailbox = PoolMailbox::open(&mut self.mailbox, &self.ledger, self.clock.now_ms(), keep_ms);
                let exchange = mailbox
                    .and_then(|it| it.with_head_tags(&hashes.head_tags).exchange(caller, &request))
                    .expect("the mailbox takes an honest request");
                StoredMessageReply::Mailbox(Box::new(exchange.reply))
            }
            StoredMessageCall::Retract(id) => {
                let hash = hashes.subject.as_ref().map(|entry| entry.hash().0);
                erase(&mut self.parcels.records, id.device, &(id.counter..=id.counter));
                self.mailbox.retracted.insert((id.device, id.counter, hash));
                retract_entry(&mut self.mailbox, id.device, id.counter, hash).expect("the mailbox reads its own rows");
                StoredMessageReply::Done
            }
            StoredMessageCall::Save(..) => StoredMessageReply::Saved(Quota::default()),
            StoredMessageCall::Collect(_) => StoredMessageReply::Collected { deposits: Vec::new(), muted: false },
            _ => StoredMessageReply::Done,
        }
    }
}

fn micros(ms: u64) -> i64 {
    ms.cast_signed() * 1_000
}

fn lost() -> ClusterEvent {
    ClusterEvent::Lost { text: "the cluster is down".into() }
}

fn delayed<T: Send + 'static>(reply: T) -> BoxFuture<'static, T> {
    Box::pin(async move {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        reply
    })
}

struct Port {
    cluster: Arc<Mutex<Cluster>>,
    device: Device,
}

#[async_trait::async_trait]
impl ClusterPort for Port {
    fn signal(&self, to: DeviceId, payload: Bytes) -> bool {
        let cluster = self.cluster.lock();
        if cluster.roster.contains_key(&self.device)
            && let Some(other) = cluster.device_with(to)
        {
            let signal = meta::Signal {
                from_device_id: cluster.id_of(self.device).0.to_vec().into(),
                to_device_id: to.0.to_vec().into(),
                payload,
            };
            cluster.tell(other, ClusterEvent::Message(Kind::Signal(signal)));
        }
        true
    }

    fn call(&self, id: CallId, call: Call) -> BoxFuture<'static, Result<ClusterReply, CallError>> {
        self.call_with_hashes(id, call, CallHashes::default())
    }

    fn call_with_hashes(
        &self,
        _: CallId,
        call: Call,
        hashes: CallHashes,
    ) -> BoxFuture<'static, Result<ClusterReply, CallError>> {
        delayed(self.cluster.lock().answer(self.device, call, &hashes))
    }

    fn call_parcels(&self, call: ParcelCall) -> BoxFuture<'static, Result<ParcelReply, CallError>> {
        delayed(self.cluster.lock().serve_parcels(self.device, call))
    }

    async fn close(self: Box<Self>) {}
}
