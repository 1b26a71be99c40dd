//! Conversions between the state machines' types and the generated protobuf types.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rockpool_directory::coordinator::{self, EndReason, Message, Roster, RosterEvent, RosterNode, SeatClaim};
use rockpool_directory::signalling::{CoordinatorMessage, DeviceMessage, OpenRequest, Presence, Rejection};
use rockpool_overlay::Address;
use rockpool_proto::limits::SIGNAL_BYTES_MAX;
use rockpool_proto::meta::v1::{self as wire, from_cluster::Kind, to_cluster};
use rockpool_proto::{AccountId, DeviceId, LeaseEpoch, PoolId, PresenceEpoch};
use tonic::Status;

use crate::database::{Refusal, RefusalKind};
use crate::ice::IceServer;
use crate::meta::convert::id;
use crate::meta::model::Member;
use crate::meta::presence::{Absence, OpenedPresence};
use crate::meta::validate;

/// The protocol features added since the first release. A device is told only those that both its node and the
/// coordinator's node support.
const SUPPORTED_FEATURES: u64 = wire::Feature::AnswersUnknown as u64;

/// The protocol features that depend only on the device's own node.
const NODE_FEATURES: u64 = wire::Feature::Resumes as u64 | wire::Feature::Redirects as u64;

/// A member's protobuf description, built once and shared by all recipients.
pub(super) type MemberInfo = Arc<wire::Member>;
/// The coordinator state machine, instantiated with protobuf member descriptions.
pub(super) type Coordinator = coordinator::Coordinator<MemberInfo>;
/// An input to the coordinator state machine.
pub(super) type Input = coordinator::Input<MemberInfo>;
/// A pool's members and presences, as passed to its coordinator.
pub(super) type Facts = coordinator::PoolSnapshot<MemberInfo>;

/// Converts a member to the coordinator's representation.
pub(super) fn to_coordinator_member(member: Member) -> (AccountId, coordinator::Member<MemberInfo>) {
    let usable = member.devices.iter().filter(|device| device.revoked_at_us.is_none());
    let devices = usable.map(|device| device.id).collect();
    (member.account.id, coordinator::Member { devices, card: Arc::new(member.into()) })
}

/// Converts a coordinator's message for a device to protobuf.
pub(super) fn message_to_wire(pool: PoolId, message: Message<MemberInfo>) -> wire::FromCluster {
    let kind = match message {
        Message::Welcome { presence_epoch, roster: table, members } => Kind::Welcome(wire::Welcome {
            presence_epoch: presence_epoch.0,
            roster: Some(roster_to_wire(pool, table)),
            members: members.into_iter().map(Arc::unwrap_or_clone).collect(),
            features: SUPPORTED_FEATURES,
            ..Default::default()
        }),
        Message::Joined { event, node, moved } => Kind::Roster(wire::RosterEvent {
            moved: moved.iter().map(|node| roster_node_to_wire(event.lease_epoch, node)).collect(),
            joined: Some(roster_node_to_wire(event.lease_epoch, &node)),
            ..roster_event_to_wire(event)
        }),
        Message::Removed { event, device, moved } => Kind::Roster(wire::RosterEvent {
            removed_device_id: id(device.as_bytes()),
            moved: moved.iter().map(|node| roster_node_to_wire(event.lease_epoch, node)).collect(),
            ..roster_event_to_wire(event)
        }),
        Message::Roster(table) => {
            let event = roster_event_to_wire(table.event);
            Kind::Roster(wire::RosterEvent { whole: Some(roster_to_wire(pool, table)), ..event })
        }
        Message::Signal { from, to, payload } => {
            Kind::Signal(wire::Signal { from_device_id: id(from.as_bytes()), to_device_id: id(to.as_bytes()), payload })
        }
        Message::Pong { nonce } => Kind::Pong(wire::Pong { nonce }),
        Message::Member(card) => Kind::Member(Arc::unwrap_or_clone(card)),
        // An unspecified role marks a former member.
        Message::FormerMember(card) => {
            Kind::Member(wire::Member { role: wire::Role::Unspecified.into(), ..Arc::unwrap_or_clone(card) })
        }
        Message::Ended(reason) => Kind::Ended(wire::Ended {
            reason: end_reason_to_wire(reason).into(),
            text: end_reason_text(reason).to_owned(),
        }),
    };
    wire::FromCluster { kind: Some(kind) }
}

/// Adds devices without a seat to a message's whole roster, if it has one.
pub(super) fn list_awaited(message: &mut wire::FromCluster, awaited: impl Iterator<Item = (DeviceId, PresenceEpoch)>) {
    if let Some(
        Kind::Welcome(wire::Welcome { roster: Some(roster), .. })
        | Kind::Roster(wire::RosterEvent { whole: Some(roster), .. }),
    ) = &mut message.kind
    {
        roster.nodes.extend(awaited.map(|(device, epoch)| wire::RosterNode {
            device_id: id(device.as_bytes()),
            presence_epoch: epoch.0,
            ..Default::default()
        }));
    }
}

/// Builds the final message of a stream that this node ends itself.
pub(super) fn stream_ended_message(reason: EndReason) -> wire::FromCluster {
    // The pool id is a placeholder, since an `Ended` message contains none.
    message_to_wire(PoolId([0; 16]), Message::Ended(reason))
}

fn roster_to_wire(pool: PoolId, Roster { event, nodes }: Roster) -> wire::Roster {
    wire::Roster {
        pool_id: id(pool.as_bytes()),
        lease_epoch: event.lease_epoch.0,
        sequence: event.sequence,
        nodes: nodes.iter().map(|node| roster_node_to_wire(event.lease_epoch, node)).collect(),
    }
}

fn roster_event_to_wire(event: RosterEvent) -> wire::RosterEvent {
    wire::RosterEvent { lease_epoch: event.lease_epoch.0, sequence: event.sequence, ..Default::default() }
}

fn roster_node_to_wire(lease_epoch: LeaseEpoch, node: &RosterNode) -> wire::RosterNode {
    wire::RosterNode {
        device_id: id(node.device.as_bytes()),
        presence_epoch: node.presence_epoch.0,
        place: Some(place(SeatClaim {
            address: node.seated.address,
            join_number: node.seated.join_number,
            lease_epoch,
        })),
        placement_number: node.seated.placement_number,
    }
}

/// Adds what only the device's own node knows to the coordinator's Welcome.
pub(super) fn complete_welcome(
    mut message: wire::FromCluster,
    report: Option<Absence>,
    ice_servers: Vec<wire::IceServer>,
) -> wire::FromCluster {
    if let Some(Kind::Welcome(welcome)) = &mut message.kind {
        welcome.absence = report.map(absence_to_wire);
        welcome.features = (welcome.features & SUPPORTED_FEATURES) | NODE_FEATURES;
        welcome.ice_servers = ice_servers;
    }
    message
}

fn absence_to_wire(absence: Absence) -> wire::Absence {
    let others_were_here = absence.and_more || !absence.others.is_empty();
    let others = absence.others.into_iter().map(|other| wire::Meanwhile {
        device_id: id(other.device.as_bytes()),
        from_us: other.from_us,
        until_us: other.until_us.unwrap_or(0),
    });
    wire::Absence {
        since_us: absence.since_us.unwrap_or(0),
        others_were_here,
        others: others.collect(),
        and_more: absence.and_more,
    }
}

/// Converts the STUN and TURN servers to protobuf.
pub(super) fn ice_servers_to_wire(servers: Vec<IceServer>) -> Vec<wire::IceServer> {
    let server = |server: IceServer| wire::IceServer {
        urls: server.urls,
        user: server.user,
        credential: server.credential,
        expires_at_us: server.expires_us.unwrap_or(0),
    };
    servers.into_iter().map(server).collect()
}

/// Builds the message that renews a connected device's TURN credentials before they expire.
pub(super) fn new_ice_servers(servers: Vec<wire::IceServer>) -> wire::FromCluster {
    wire::FromCluster { kind: Some(Kind::IceServers(wire::IceServers { servers })) }
}

pub(super) fn pong(nonce: u64) -> wire::FromCluster {
    wire::FromCluster { kind: Some(Kind::Pong(wire::Pong { nonce })) }
}

pub(super) fn pacing(reconnect_spread: Duration) -> wire::FromCluster {
    let reconnect_spread_ms = u32::try_from(reconnect_spread.as_millis()).unwrap_or(u32::MAX);
    wire::FromCluster { kind: Some(Kind::Pacing(wire::Pacing { reconnect_spread_ms })) }
}

pub(super) fn redirect(address: &str) -> wire::FromCluster {
    wire::FromCluster { kind: Some(Kind::Redirect(wire::Redirect { address: address.to_owned() })) }
}

/// Returns the seat that a coordinator's message gives a device, if any.
pub(super) fn seat_in(message: &wire::FromCluster, device: DeviceId) -> Option<SeatClaim> {
    let (whole, joined, moved) = match &message.kind {
        Some(Kind::Welcome(welcome)) => (welcome.roster.as_ref(), None, &[][..]),
        Some(Kind::Roster(event)) => (event.whole.as_ref(), event.joined.as_ref(), &event.moved[..]),
        _ => return None,
    };
    let mut nodes = whole.into_iter().flat_map(|roster| &roster.nodes).chain(joined).chain(moved);
    seat_claim_from_wire(nodes.find(|node| node.device_id == device.0[..])?.place.as_ref())
}

/// Returns whether a coordinator's message only says that the device must attach again.
pub(super) fn is_moved(message: &wire::FromCluster) -> bool {
    matches!(&message.kind, Some(Kind::Ended(ended)) if ended.reason() == wire::ended::Reason::Moved)
}

/// Builds the reply to a message of a kind that this release does not know.
pub(super) fn unsupported_message_reply(position: u64) -> wire::FromCluster {
    wire::FromCluster { kind: Some(Kind::Unsupported(wire::Unsupported { position })) }
}

/// Parses a device's claim to its previous seat. A malformed claim is ignored.
pub(super) fn seat_claim_from_wire(place: Option<&wire::Place>) -> Option<SeatClaim> {
    let place = place?;
    let address = Address::from_slots(&place.path, place.seat)?;
    Some(SeatClaim { address, join_number: place.join_number, lease_epoch: LeaseEpoch(place.lease_epoch) })
}

/// Converts a seat claim to protobuf.
pub(super) fn place(SeatClaim { address, join_number, lease_epoch }: SeatClaim) -> wire::Place {
    wire::Place {
        path: Bytes::copy_from_slice(address.path().slots()),
        seat: address.seat().into(),
        join_number,
        lease_epoch: lease_epoch.0,
    }
}

/// Classifies a device's message for its stream's state machine.
pub(super) fn device_message(message: wire::ToCluster) -> DeviceMessage<wire::ToCluster> {
    match &message.kind {
        Some(to_cluster::Kind::Open(open)) => DeviceMessage::Open(OpenRequest {
            pool_id: open.pool_id.clone(),
            claim: seat_claim_from_wire(open.last_place.as_ref()),
            weak: open.weak,
        }),
        Some(to_cluster::Kind::Ping(_)) => DeviceMessage::Ping(message),
        Some(to_cluster::Kind::Signal(signal)) => {
            DeviceMessage::Signal { payload_bytes: signal.payload.len(), message }
        }
        // The driver passes an `Accept` to the state machine by a method of its own.
        Some(to_cluster::Kind::Accept(_)) | None => DeviceMessage::Unknown,
    }
}

/// Classifies a coordinator's message for the state machine of the recipient's stream.
pub(super) fn coordinator_message(message: wire::FromCluster) -> CoordinatorMessage<wire::FromCluster> {
    match message.kind {
        Some(Kind::Welcome(_)) => CoordinatorMessage::Welcome(message),
        Some(Kind::Pong(_)) => CoordinatorMessage::Pong(message),
        Some(Kind::Ended(_)) => CoordinatorMessage::Ended(message),
        _ => CoordinatorMessage::Other(message),
    }
}

/// Converts a recorded presence for its stream's state machine.
pub(super) fn presence(opened: OpenedPresence) -> Presence {
    Presence {
        epoch: opened.presence_epoch,
        replaced: opened.elsewhere.map(|ended| (ended.pool, ended.presence_epoch)),
        expires_us: opened.expires_us,
        weak_by_kind: opened.weak_by_kind,
    }
}

/// Returns the gRPC status with which a rejected stream ends.
pub(super) fn rejection(rejection: Rejection) -> Status {
    match rejection {
        Rejection::OpenTimedOut => Status::deadline_exceeded("No Open came. Send it as the first message."),
        Rejection::OpenMissing => {
            Status::invalid_argument("The first message of this stream has to be Open. Send it, then wait for Welcome.")
        }
        Rejection::OpenRepeated => Status::invalid_argument(
            "Open was sent twice. Use another stream for another pool; it takes this one's place.",
        ),
        Rejection::MalformedPoolId { bytes } => validate::wrong_length("pool's id", bytes, PoolId::LENGTH).into(),
        Rejection::SignalTooLarge { bytes } => {
            Status::invalid_argument(format!("A signal has {bytes} bytes. Send at most {SIGNAL_BYTES_MAX}."))
        }
        Rejection::CoordinatorUnreachable => {
            let text =
                "The node that keeps this pool's roster can't be reached and could not be replaced in time. Try again.";
            Refusal::temporary(RefusalKind::Unavailable, text, Duration::from_millis(500)).into()
        }
    }
}

/// Converts an end reason to protobuf.
pub(super) fn end_reason_to_wire(reason: EndReason) -> wire::ended::Reason {
    match reason {
        EndReason::Unspecified => wire::ended::Reason::Unspecified,
        EndReason::Fenced => wire::ended::Reason::Fenced,
        EndReason::Revoked => wire::ended::Reason::Revoked,
        EndReason::Left => wire::ended::Reason::Left,
        EndReason::Moved => wire::ended::Reason::Moved,
        EndReason::Expired => wire::ended::Reason::Expired,
    }
}

/// Converts an end reason from protobuf.
pub(super) fn end_reason_from(reason: wire::ended::Reason) -> EndReason {
    match reason {
        wire::ended::Reason::Unspecified => EndReason::Unspecified,
        wire::ended::Reason::Fenced => EndReason::Fenced,
        wire::ended::Reason::Revoked => EndReason::Revoked,
        wire::ended::Reason::Left => EndReason::Left,
        wire::ended::Reason::Moved => EndReason::Moved,
        wire::ended::Reason::Expired => EndReason::Expired,
    }
}

/// Returns the user-facing text for why the cluster ended a connection.
fn end_reason_text(reason: EndReason) -> &'static str {
    match reason {
        EndReason::Unspecified => {
            "This pool has as many devices present as it can take. Try again when somebody has left."
        }
        EndReason::Fenced => "This device connected again elsewhere, so this connection was ended.",
        EndReason::Revoked => "This device was revoked, so it can't be in any pool. Log in with a new device key.",
        EndReason::Left => "The pool was deleted, or you left it or were removed. If it exists, ask for a new invite.",
        EndReason::Moved => "This connection has to be made again, to any node.",
        EndReason::Expired => "The login session of this device ended. Refresh it or log in, then connect again.",
    }
}
