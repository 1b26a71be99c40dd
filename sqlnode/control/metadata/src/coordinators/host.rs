//! The driver task for one pool's coordinator: feeds the state machine from a mailbox and the clock, and executes its
//! outputs.
//!
//! The mailbox is bounded and applies backpressure to senders. Each device has an [`outbox`], which never does.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rockpool_base::Now;
use rockpool_directory::coordinator::{
    ConnectionId, DisconnectKind, Identity, OVERLOAD_SILENCE_TIMEOUT, Output, SeatClaim,
};
use rockpool_proto::meta::v1::FromCluster;
use rockpool_proto::{DeviceId, LeaseEpoch, PoolId, PresenceEpoch};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::convert::{Coordinator, Input};
use super::pool_state::PoolUpdate;
use super::{Coordinators, convert, outbox};
use crate::log_targets;
use crate::meta::presence;

/// Capacity of a coordinator's mailbox. Senders wait when it is full.
const MAILBOX_CAPACITY: usize = 1_024;

/// When each device last pinged the node that accepted its stream. Keepalives have no outputs, so they wait here until
/// the coordinator's task runs for another reason. An idle pool then wakes only for its timers.
pub(super) type PendingKeepalives = Arc<Mutex<BTreeMap<(DeviceId, PresenceEpoch), Now>>>;

/// A message to a coordinator's task.
pub(super) enum HostMessage {
    /// A device's stream has arrived.
    Attach(Box<DeviceArrival>),
    /// Any other input for the state machine.
    Input(Box<Input>),
    /// Disconnect all devices and stop the coordinator.
    Close,
}

impl From<Input> for HostMessage {
    fn from(input: Input) -> Self {
        HostMessage::Input(Box::new(input))
    }
}

/// A request to attach a device's stream to a coordinator.
pub(super) struct DeviceArrival {
    pub(super) identity: Identity,
    pub(super) presence_epoch: PresenceEpoch,
    pub(super) claim: Option<SeatClaim>,
    pub(super) weak: bool,
    /// Pool state read after the presence was opened, so that it includes the device.
    pub(super) update: PoolUpdate,
    pub(super) reply: oneshot::Sender<Attachment>,
}

/// A device's connection to a coordinator on this node. Dropping it counts as a broken connection.
pub(super) struct Attachment {
    connection: ConnectionId,
    mailbox: mpsc::Sender<HostMessage>,
    inbox: mpsc::Receiver<Box<FromCluster>>,
    left: bool,
}

impl Attachment {
    /// Sends the coordinator an input from this device. Returns false if the coordinator has stopped.
    pub(super) async fn send(&self, input: impl FnOnce(ConnectionId) -> Input) -> bool {
        self.mailbox.send(HostMessage::from(input(self.connection))).await.is_ok()
    }

    /// Tells the coordinator that the device closed its stream deliberately.
    pub(super) async fn leave(&mut self) {
        self.left = true;
        self.send(|connection| Input::Detach { connection, ending: DisconnectKind::Closed }).await;
    }

    /// Receives the next message for the device, or `None` once the coordinator has dropped it.
    pub(super) async fn next(&mut self) -> Option<FromCluster> {
        self.inbox.recv().await.map(|message| *message)
    }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        if self.left {
            return;
        }
        let mail = HostMessage::from(Input::Detach { connection: self.connection, ending: DisconnectKind::Broken });
        if let Err(mpsc::error::TrySendError::Full(mail)) = self.mailbox.try_send(mail) {
            let mailbox = self.mailbox.clone();
            // The mailbox is full, so send the `Detach` input from a task. Without a runtime, the coordinator's task is
            // gone anyway.
            if let Ok(runtime) = tokio::runtime::Handle::try_current() {
                runtime.spawn(async move { mailbox.send(mail).await.ok() });
            }
        }
    }
}

/// Spawns a coordinator's task, and returns its mailbox.
pub(super) fn spawn_coordinator(
    coordinators: Coordinators,
    pool: PoolId,
    lease_epoch: LeaseEpoch,
    succeeds: bool,
    keepalives: PendingKeepalives,
) -> mpsc::Sender<HostMessage> {
    let (mailbox, mail) = mpsc::channel(MAILBOX_CAPACITY);
    let coordinator = Coordinator::new(coordinators.now(), lease_epoch, succeeds);
    let host =
        Host { coordinators, pool, lease_epoch, coordinator, keepalives, outboxes: HashMap::new(), last_connection: 0 };
    tokio::spawn(host.run(mailbox.downgrade(), mail));
    mailbox
}

struct Host {
    coordinators: Coordinators,
    pool: PoolId,
    lease_epoch: LeaseEpoch,
    coordinator: Coordinator,
    keepalives: PendingKeepalives,
    outboxes: HashMap<ConnectionId, mpsc::Sender<Box<FromCluster>>>,
    last_connection: u64,
}

impl Host {
    async fn run(mut self, mailbox: mpsc::WeakSender<HostMessage>, mut mail: mpsc::Receiver<HostMessage>) {
        let vacated = loop {
            let due = self.coordinator.poll_timeout().map(|due| self.coordinators.to_instant(due));
            let over = tokio::select! {
                received = mail.recv() => match received {
                    Some(HostMessage::Attach(arrival)) => self.attach_device(&mailbox, *arrival),
                    Some(HostMessage::Input(input)) => {
                        self.drive_coordinator(|coordinator, now| coordinator.handle_input(now, *input))
                    }
                    Some(HostMessage::Close) | None => {
                        self.drive_coordinator(|coordinator, now| coordinator.handle_input(now, Input::Close));
                        break false;
                    }
                },
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    if let Some(at) = self.coordinators.last_overload() {
                        self.coordinator.handle_overload(at);
                    }
                    self.drive_coordinator(|coordinator, now| coordinator.handle_input(now, Input::Timeout))
                }
            };
            if over {
                break true;
            }
        };
        // Senders still queued in the mailbox find it closed, and look up the owner again.
        drop(mail);
        self.coordinators.unregister_coordinator(self.pool, self.lease_epoch, vacated);
    }

    fn attach_device(&mut self, mailbox: &mpsc::WeakSender<HostMessage>, arrival: DeviceArrival) -> bool {
        let Some(mailbox) = mailbox.upgrade() else { return true };
        let DeviceArrival { identity, presence_epoch, claim, weak, update, reply } = arrival;
        self.last_connection += 1;
        let connection = ConnectionId(self.last_connection);
        let (outbox, inbox) = outbox::channel();
        self.outboxes.insert(connection, outbox);
        let update = match update {
            PoolUpdate::All(facts) => Input::Facts(facts),
            PoolUpdate::Presence(fact) => Input::Presence { device: identity.device, fact },
        };
        let mut over = false;
        for input in [update, Input::Attach { connection, identity, presence_epoch, claim, weak }] {
            over |= self.drive_coordinator(|coordinator, now| coordinator.handle_input(now, input));
        }
        // If the requester has gone, dropping the attachment detaches the device again.
        drop(reply.send(Attachment { connection, mailbox, inbox, left: false }));
        over
    }

    /// Runs the state machine and executes its outputs. Returns true if the coordinator has finished.
    fn drive_coordinator(&mut self, act: impl FnOnce(&mut Coordinator, Now)) -> bool {
        for ((device, presence_epoch), at) in std::mem::take(&mut *self.keepalives.lock()) {
            self.coordinator.handle_keepalive(at, device, presence_epoch);
        }
        let now = self.coordinators.now();
        act(&mut self.coordinator, now);
        let mut over = false;
        let mut departed = Vec::new();
        while let Some(output) = self.coordinator.poll_output() {
            match output {
                Output::Send { connections, message } => {
                    let mut message = convert::message_to_wire(self.pool, message);
                    convert::list_awaited(&mut message, self.coordinator.awaited());
                    for connection in connections {
                        let taken = self
                            .outboxes
                            .get(&connection)
                            .is_none_or(|outbox| outbox::try_enqueue(outbox, message.clone(), Box::new));
                        if !taken {
                            self.outboxes.remove(&connection);
                            self.coordinator
                                .handle_input(now, Input::Detach { connection, ending: DisconnectKind::Broken });
                        }
                    }
                }
                Output::Drop { connection } => {
                    self.outboxes.remove(&connection);
                }
                Output::Departed { device, presence_epoch, silent_for } => {
                    departed.push(Departure { device, presence_epoch, silent_for });
                }
                Output::Vacated => over = true,
            }
        }
        if !departed.is_empty() {
            let (coordinators, now_us) =
                (self.coordinators.clone(), self.coordinators.database().environment().now_us());
            tokio::spawn(async move {
                for departure in departed {
                    record_departure(&coordinators, now_us, departure).await;
                }
            });
        }
        over
    }
}

/// The end of a presence, waiting to be recorded in the database.
struct Departure {
    device: DeviceId,
    presence_epoch: PresenceEpoch,
    silent_for: Option<Duration>,
}

async fn record_departure(coordinators: &Coordinators, now_us: i64, departure: Departure) {
    let Departure { device, presence_epoch, silent_for } = departure;
    let heard_at_us =
        silent_for.map(|silent_for| now_us.saturating_sub(i64::try_from(silent_for.as_micros()).unwrap_or(i64::MAX)));
    let noted =
        coordinators.retry_until_committed(|tx| presence::depart(tx, device, presence_epoch, heard_at_us)).await;
    if let Err(error) = noted {
        // If the departure cannot be recorded, the device's next connection will close its presence interval.
        tracing::warn!(target: log_targets::HOST, %device, %error, "the end of a presence could not be recorded");
    }
    // A later heartbeat shows that the other devices outstayed this one, and so can't have missed its messages.
    let proven_at = coordinators.now().time.after(OVERLOAD_SILENCE_TIMEOUT);
    coordinators.shared.lease_manager.lock().request_write(proven_at);
}
