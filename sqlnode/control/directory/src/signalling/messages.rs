//! Inputs and outputs of a [`SignallingStream`](super::SignallingStream).
//!
//! `U` is a message from the device and `D` one for it, in the driver's encoding. The state machine passes them on
//! without looking inside.

use bytes::Bytes;
use rockpool_proto::{PoolId, PresenceEpoch};

use crate::coordinator::{EndReason, Identity, SeatClaim};

/// An input to a signalling stream. One that does not apply in the current phase is ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input<U, D> {
    Timeout,
    FromDevice(DeviceMessage<U>),
    /// The device has closed its half of the stream cleanly.
    DeviceClosed,
    /// The device can no longer be sent messages, because it is gone or reads too slowly.
    Disconnected,
    /// The reply to [`Output::OpenPresence`].
    PresenceOpened(Presence),
    /// The reply to [`Output::OpenRoute`].
    RouteOpened,
    /// The reply to [`Output::ReadAbsence`], whether or not the read succeeded.
    AbsenceRead,
    FromCoordinator(CoordinatorMessage<D>),
    /// The route to the coordinator has broken.
    RouteBroken,
    /// The reply to [`Output::CheckAccount`]. `is_permanent` is true only if the account is known not to expire.
    AccountChecked {
        is_permanent: bool,
    },
    /// Reading from the device, opening the presence or opening the route has failed. The driver has sent the device
    /// the error.
    Failed,
    /// This node is shutting down.
    Stopping,
}

/// A message from the device, by kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeviceMessage<U> {
    Open(OpenRequest),
    Ping(U),
    Signal {
        payload_bytes: usize,
        message: U,
    },
    /// A kind of message that this release does not know.
    Unknown,
}

/// A device's first message, which names the pool to connect to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenRequest {
    /// The pool's id, not yet validated.
    pub pool_id: Bytes,
    pub claim: Option<SeatClaim>,
    /// True if the device should not relay traffic for others. With `None`, the device's kind decides.
    pub weak: Option<bool>,
}

/// A message from the coordinator, by kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CoordinatorMessage<D> {
    Welcome(D),
    Pong(D),
    /// The coordinator's last message.
    Ended(D),
    Other(D),
}

/// A presence that has been recorded in the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Presence {
    pub epoch: PresenceEpoch,
    /// The device's presence in another pool, which this one has ended.
    pub replaced: Option<(PoolId, PresenceEpoch)>,
    /// When the device's account expires, in microseconds since 1970.
    pub expires_us: Option<i64>,
    /// Whether the device is of a kind that by default does not relay for others.
    pub weak_by_kind: bool,
}

/// An action that a signalling stream requests from its driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output<U, D> {
    /// Record the device's presence in a pool. The driver must not cancel this, since it may commit anyway.
    OpenPresence { pool: PoolId },
    /// Tell another pool's coordinator that the device's presence there was replaced.
    FencePresence { pool: PoolId, presence_epoch: PresenceEpoch },
    /// End a presence for which no coordinator has become responsible.
    WithdrawPresence { presence_epoch: PresenceEpoch },
    /// Find or become the owner of the pool's coordinator, and attach the device to it. An earlier route is dropped.
    OpenRoute(AttachRequest),
    /// Read which devices were in the pool while this one was away, for its Welcome.
    ReadAbsence { pool: PoolId },
    /// Send the coordinator a message.
    Forward(U),
    /// Tell the coordinator that the device has left for good, so that its seat is not held for it.
    Leave,
    /// Send the device a message.
    Deliver(D),
    /// Send the device its Welcome, after adding the absence report and the STUN and TURN servers.
    DeliverWelcome(D),
    /// Tell the device that its message at this position, counted from 1, is of an unknown kind.
    ReportUnsupported { position: u64 },
    /// Send the device fresh TURN credentials.
    RenewIceServers,
    /// Read whether the device's account still has an expiry time.
    CheckAccount,
    /// Close the stream and its route, and cancel what is in progress. This is the last output.
    Close(CloseReason),
}

/// A device's request to attach to a pool's coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AttachRequest {
    pub pool: PoolId,
    pub identity: Identity,
    pub presence_epoch: PresenceEpoch,
    pub claim: Option<SeatClaim>,
    /// Whether the device should not relay for others.
    pub weak: bool,
}

/// Why a stream closes, which determines the last thing that the device is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// Nothing more is sent, because the device knows the reason or is gone.
    Finished,
    /// The device is sent an `Ended` message.
    Ended(EndReason),
    /// The device is sent an error.
    Rejected(Rejection),
}

/// An error with which a stream is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The device's first message did not arrive in time.
    OpenTimedOut,
    /// The stream did not begin with `Open`.
    OpenMissing,
    OpenRepeated,
    MalformedPoolId {
        bytes: usize,
    },
    SignalTooLarge {
        bytes: usize,
    },
    /// The node that runs the pool's coordinator could be neither reached nor replaced in time.
    CoordinatorUnreachable,
}
