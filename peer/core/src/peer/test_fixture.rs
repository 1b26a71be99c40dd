//! The fixture for unit tests of the peer's parts: a device connected to the cluster, in a pool of three members
//! without a ledger.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rockpool_proto::{AccountId, DeviceId, PoolId};
use rockpool_seal::ExchangeSecret;
use rockpool_trust::{AccountKeys, DeviceKeys};

use super::links::{Incoming, Links, ReceiveContext};
use super::membership::Membership;
use super::misbehaviour::MisbehaviourReports;
use super::sender::Sender;
use super::transfers::TransferContext;
use super::write_queue::WriteQueue;
use crate::api::event::Event;
use crate::api::outbox::Outbox;
use crate::api::output::Output;
use crate::common::local_device::LocalDevice;
use crate::common::record::EmptyView;
use crate::common::rng::Seed;
use crate::common::time::{Now, Time};
use crate::entry::{Body, FileOffer, StoredEntry};
use crate::ledger::Secrets;
use crate::log::MessageLog;
use crate::network::capabilities::Capabilities;
use crate::network::frame::Frame;
use crate::network::negotiation::ConnectionId;
use crate::network::signal::Purpose;
use crate::roster::{DeviceType, Member, MemberDevice, MembershipStatus, Role, Roster, RosterNode};
use crate::transfer::bulk;
use crate::transfer::manifest::{Item, ItemKind, Manifest};

/// The numbers of the members, each of whom has one device. `ME` is the owner.
pub(super) const ME: u8 = 1;
pub(super) const BOB: u8 = 2;
pub(super) const CID: u8 = 3;

pub(super) struct Fixture {
    pub(super) now: Now,
    pub(super) local: LocalDevice,
    pub(super) membership: Membership,
    pub(super) log: MessageLog,
    pub(super) links: Links,
    pub(super) reports: MisbehaviourReports,
    pub(super) outbox: Outbox,
}

impl Fixture {
    pub(super) fn new() -> Fixture {
        Fixture::of(ME)
    }

    /// Like [`Fixture::new`], in a pool with a ledger, of which this device has no commit yet.
    pub(super) fn with_ledger() -> Fixture {
        let mut fixture = Fixture::new();
        let secrets =
            Secrets { account: AccountKeys::new(account(ME), &[1; 32]), exchange: ExchangeSecret::new([1; 32]) };
        fixture.membership = Membership::open(&fixture.local, Some(secrets), Arc::new(EmptyView), Vec::new());
        fixture
    }

    fn of(number: u8) -> Fixture {
        let (now, local) = (Now { time: Time(1_000_000), wall_ms: 1_700_000_000_000 }, local_device(number));
        let mut membership = Membership::open(&local, None, Arc::new(EmptyView), [ME, BOB, CID].map(member).into());
        membership.attach(now.time);
        let mut log = MessageLog::open(local.pool, local.id, Arc::new(EmptyView), membership.directory(), now.wall_ms);
        log.set_time(now.wall_ms);
        let (links, reports) = (Links::new(&local), MisbehaviourReports::new(local.seed.derive_rng("reports")));
        let mut fixture = Fixture { now, local, membership, log, links, reports, outbox: Outbox::default() };
        fixture.set_roster(&[ME, BOB, CID]);
        fixture
    }

    pub(super) fn advance(&mut self, by: Duration) {
        self.now = Now { time: self.now.time.after(by), wall_ms: self.now.wall_ms + by.as_millis() as u64 };
    }

    pub(super) fn set_roster(&mut self, present: &[u8]) {
        let node =
            |&n: &u8| RosterNode { device: device(n), presence_epoch: 1, placement_number: n.into(), place: None };
        self.membership.set_roster(Roster::new(1, 1, present.iter().map(node)));
    }

    /// Appends an entry of this device to the log.
    pub(super) fn append(&mut self, body: Body) -> Arc<StoredEntry> {
        self.log.append(&self.local.keys, self.membership.directory(), self.now.wall_ms, body)
    }

    /// Completes the handshakes of both channels to a member's device, and discards their outputs.
    pub(super) fn link(&mut self, number: u8) {
        let (device, speaks, pool, wall_ms) =
            (device(number), Capabilities::SUPPORTED, self.local.pool, self.now.wall_ms);
        let control =
            [Frame::Hello { speaks, device, pool, frame_bytes_max: 65_536, wall_ms }, Frame::HelloAck(speaks)];
        let handshakes = [
            (Purpose::Control, control.map(|frame| frame.encode(device))),
            (Purpose::Bulk, [bulk::encode_hello(), bulk::encode_hello_ack()]),
        ];
        for (purpose, messages) in handshakes {
            let connection = connection(number, purpose);
            self.links.connection_up(self.now.time, connection);
            self.links.handle_channel_open(self.now.time, connection);
            for message in messages {
                self.receive(connection, message).unwrap();
            }
        }
        self.outputs();
    }

    pub(super) fn receive(&mut self, connection: ConnectionId, message: Bytes) -> Result<Incoming, String> {
        let Fixture { now, local, links, reports, outbox, .. } = self;
        links.receive(ReceiveContext { now: *now, local, reports, outbox }, connection, message)
    }

    pub(super) fn write_queue(&self) -> WriteQueue {
        WriteQueue::new(self.now.time, &self.log)
    }

    pub(super) fn sender(&mut self) -> Sender<'_> {
        self.log_and_sender().1
    }

    pub(super) fn log_and_sender(&mut self) -> (&mut MessageLog, Sender<'_>) {
        let Fixture { now, membership, log, links, reports, outbox, .. } = self;
        (log, Sender { now: *now, membership, links, reports, outbox })
    }

    pub(super) fn transfer_context<'a>(&'a mut self, write_queue: &'a mut WriteQueue) -> TransferContext<'a> {
        let (log, sender) = self.log_and_sender();
        TransferContext { now: sender.now.time, directory: sender.membership.directory(), log, write_queue, sender }
    }

    /// Drains the outbox.
    pub(super) fn outputs(&mut self) -> Vec<Output> {
        std::iter::from_fn(|| self.outbox.pop()).collect()
    }

    /// Drains the outbox, and returns the events in it.
    pub(super) fn events(&mut self) -> Vec<Event> {
        let event = |output| if let Output::Event(event) = output { Some(event) } else { None };
        self.outputs().into_iter().filter_map(event).collect()
    }

    /// Drains the outbox, and returns the control frames in it.
    pub(super) fn frames(&mut self) -> Vec<Frame> {
        let sent = |output| if let Output::Send(_, _, messages) = output { messages } else { Vec::new() };
        let messages = self.outputs().into_iter().flat_map(sent);
        messages.map(|message| Frame::decode(message, self.local.id).unwrap()).collect()
    }
}

pub(super) fn local_device(number: u8) -> LocalDevice {
    LocalDevice::new(PoolId([0x11; 16]), DeviceKeys::from_secret(&[number; 32]), Seed::new([number; 32]))
}

pub(super) fn device(number: u8) -> DeviceId {
    local_device(number).id
}

pub(super) fn account(number: u8) -> AccountId {
    AccountId([number; 16])
}

pub(super) fn connection(number: u8, purpose: Purpose) -> ConnectionId {
    ConnectionId { device: device(number), purpose, generation: 1 }
}

pub(super) fn member(number: u8) -> Member {
    let device = MemberDevice {
        key: local_device(number).keys.public().clone(),
        name: "laptop".into(),
        device_type: DeviceType::default(),
        exchange_key: None,
        revoked_at_ms: None,
        suspended: false,
    };
    Member {
        account: account(number),
        display_name: format!("user{number}"),
        login_name: format!("user{number}"),
        standing: MembershipStatus::Member(if number == ME { Role::Owner } else { Role::Member }),
        since_change: 1,
        reads_from_ms: 0,
        retention: None,
        devices: vec![device],
    }
}

pub(super) fn text(text: &str) -> Body {
    Body::Text(text.to_owned().into())
}

/// Returns the chain that a member's device gets by writing `bodies` into an empty log.
pub(super) fn written_by(number: u8, bodies: impl IntoIterator<Item = Body>) -> Vec<Arc<StoredEntry>> {
    let mut author = Fixture::of(number);
    bodies.into_iter().map(|body| author.append(body)).collect()
}

/// Returns the offer and the manifest of an empty folder.
pub(super) fn offered_folder(name: &str) -> (FileOffer, Arc<Manifest>) {
    let manifest =
        Manifest::new(vec![Item { path: vec![name.into()], kind: ItemKind::Folder { mode: 0o755 } }]).unwrap();
    let (manifest_root, manifest_bytes) = (manifest.root(), manifest.encoded().len() as u64);
    (
        FileOffer { manifest_root, manifest_bytes, name: name.into(), size_bytes: 0, file_count: 0, preview: None },
        Arc::new(manifest),
    )
}
