//! The `Signalling` service, and the driver task of each device's stream.
//!
//! [`SignallingStream`] decides what happens. The driver feeds it the messages of the device and the coordinator, the
//! clock, and the results of transactions, and executes its outputs.

use std::ops::ControlFlow;
use std::pin::pin;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt as _, StreamExt as _};
use rockpool_directory::coordinator::{EndReason, Identity};
use rockpool_directory::signalling::{self, CloseReason, SignallingStream};
use rockpool_proto::limits::CLIENT_RPC_BYTES_MAX;
use rockpool_proto::meta::v1::signalling_server::{Signalling, SignallingServer};
use rockpool_proto::meta::v1::{Feature, FromCluster, ToCluster, to_cluster};
use rockpool_proto::{DeviceId, PoolId, PresenceEpoch};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tonic::{Request, Response, Status, Streaming};

use super::peers::RouteTarget;
use super::pool_state::{JoinHints, read_join_hints};
use super::route::Route;
use super::streams::{Command, Registration};
use super::{Coordinators, convert, outbox};
use crate::database::DbError;
use crate::log_targets;
use crate::meta::accounts;
use crate::meta::model::Caller;
use crate::meta::presence::{self, Absence, EndedPresence, OpenedPresence};
use crate::rate_limits::CallKind;

type Input = signalling::Input<ToCluster, FromCluster>;
type Output = signalling::Output<ToCluster, FromCluster>;
type DownstreamSender = mpsc::Sender<Box<Result<FromCluster, Status>>>;

impl Coordinators {
    /// Returns the gRPC signalling service for devices.
    pub fn signalling_server(&self) -> SignallingServer<Coordinators> {
        SignallingServer::new(self.clone()).max_decoding_message_size(CLIENT_RPC_BYTES_MAX)
    }
}

#[tonic::async_trait]
impl Signalling for Coordinators {
    type AttachStream = BoxStream<'static, Result<FromCluster, Status>>;

    async fn attach(&self, request: Request<Streaming<ToCluster>>) -> Result<Response<Self::AttachStream>, Status> {
        let caller = crate::meta::caller(self.database(), request.metadata()).await?;
        let now = self.database().environment().wall_time();
        self.rate_limits().charge_call(now, CallKind::Attach, caller.account, caller.device)?;
        let (down, stream) = outbox::channel();
        // The future of an `async fn` has space for two copies of each argument, so the driver is boxed.
        tokio::spawn(Box::new(StreamDriver::new(self.clone(), caller, request.into_inner(), down)).run());
        Ok(Response::new(outbox::Unboxed(stream).boxed()))
    }
}

/// Owns all resources of one stream, so that they are released as soon as the state machine closes it.
struct StreamDriver {
    coordinators: Coordinators,
    caller: Caller,
    machine: SignallingStream<ToCluster, FromCluster>,
    up: Streaming<ToCluster>,
    down: DownstreamSender,
    registration: Registration,
    route: Option<Route>,
    target: Option<RouteTarget>,
    /// The operations that the state machine requested and that are in progress: at most two at a time.
    pending: FuturesUnordered<BoxFuture<'static, Completion>>,
    presence: Option<OpenedPresence>,
    pool: Option<PoolId>,
    hints: JoinHints,
    absence: Option<Absence>,
}

/// Something that the driver has waited for.
// One value exists at a time, and boxing a message would cost an allocation each.
#[allow(clippy::large_enum_variant)]
enum Event {
    Input(Input),
    FromDevice(ToCluster),
    FromCoordinator(FromCluster),
    Command(Command),
}

/// The result of an operation that the state machine requested.
enum Completion {
    Presence(Result<(OpenedPresence, JoinHints), DbError>),
    Route(Result<Route, DbError>),
    Absence(Result<Absence, DbError>),
    AccountExpiry(Result<Option<i64>, DbError>),
}

impl StreamDriver {
    fn new(coordinators: Coordinators, caller: Caller, up: Streaming<ToCluster>, down: DownstreamSender) -> Self {
        let identity = Identity { account: caller.account, device: caller.device };
        let machine = SignallingStream::new(coordinators.now(), identity, coordinators.shared.ice.renew_after());
        Self {
            registration: coordinators.shared.streams.register(),
            coordinators,
            caller,
            machine,
            up,
            down,
            route: None,
            target: None,
            pending: FuturesUnordered::new(),
            presence: None,
            pool: None,
            hints: JoinHints::default(),
            absence: None,
        }
    }

    async fn run(mut self: Box<Self>) {
        // The shutdown and disconnect futures are fused, so that each event is reported once.
        let mut stopping = pin!(self.coordinators.stopping().clone().cancelled_owned().fuse());
        let down = self.down.clone();
        let mut disconnected = pin!(down.closed().fuse());
        loop {
            let event = tokio::select! {
                // A shutdown must be reported before the failed coordinator lookup that it causes, and a clean close
                // before the disconnect that follows it.
                biased;
                () = &mut stopping => Event::Input(Input::Stopping),
                event = self.next_event() => event,
                () = &mut disconnected => Event::Input(Input::Disconnected),
            };
            self.handle_event(event);
            while let Some(output) = self.machine.poll_output() {
                if self.execute(output).await.is_break() {
                    return;
                }
            }
        }
    }

    /// Waits for a message, a command, a completed operation or a timer. Cancel-safe.
    async fn next_event(&mut self) -> Event {
        let due = self.machine.poll_timeout().map(|due| self.coordinators.to_instant(due));
        let route = &mut self.route;
        tokio::select! {
            message = self.up.message(), if self.machine.reads_device() => match message {
                Ok(Some(message)) => Event::FromDevice(message),
                Ok(None) => Event::Input(Input::DeviceClosed),
                // The message was malformed or oversized, or the connection broke.
                Err(status) => Event::Input(self.report_failure(status)),
            },
            message = async { route.as_mut()?.next().await }, if self.machine.reads_coordinator() => match message {
                Some(message) if !convert::is_moved(&message) => Event::FromCoordinator(message),
                _ => Event::Input(Input::RouteBroken),
            },
            command = self.registration.next_command() => Event::Command(command),
            Some(completion) = self.pending.next(), if !self.pending.is_empty() => Event::Input(self.complete(completion)),
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => Event::Input(Input::Timeout),
        }
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Input(input) => self.feed(input),
            Event::FromDevice(message) => self.handle_device_message(message),
            Event::FromCoordinator(message) => {
                if let Some(seat) = convert::seat_in(&message, self.caller.device) {
                    self.machine.record_seat(seat);
                }
                self.feed(Input::FromCoordinator(convert::coordinator_message(message)));
            }
            Event::Command(Command::Redirect(address)) => self.machine.redirect(convert::redirect(&address)),
            Event::Command(Command::Isolated(node)) => {
                if self.target.as_ref().is_none_or(|target| target.node == node) {
                    self.machine.send_elsewhere();
                }
            }
            Event::Command(Command::OwnerFailed(node)) => {
                if self.target.as_ref().is_some_and(|target| target.node == node) {
                    self.feed(Input::RouteBroken);
                }
            }
        }
    }

    fn handle_device_message(&mut self, message: ToCluster) {
        let now = self.coordinators.now();
        match message.kind {
            Some(to_cluster::Kind::Ping(ping)) => {
                let is_batching = self.target.as_ref().is_some_and(RouteTarget::is_batching);
                self.machine.handle_ping(now, message, convert::pong(ping.nonce), is_batching);
                if let Some((target, presence)) = self.target.as_ref().zip(self.machine.poll_keepalive()) {
                    target.add_keepalive(self.caller.device, presence);
                }
            }
            Some(to_cluster::Kind::Accept(accept)) => {
                let has = |feature: Feature| accept.features & (feature as u64) != 0;
                self.machine.handle_accept(now, has(Feature::Resumes));
                self.registration.set_movable(has(Feature::Redirects));
            }
            _ => self.machine.handle_input(now, Input::FromDevice(convert::device_message(message))),
        }
        self.machine.update_pacing(self.coordinators.shared.streams.count(), convert::pacing);
    }

    /// Stores an operation's result, and returns the input that reports it.
    fn complete(&mut self, completion: Completion) -> Input {
        match completion {
            Completion::Presence(Ok((opened, hints))) => {
                (self.presence, self.hints) = (Some(opened), hints);
                Input::PresenceOpened(convert::presence(opened))
            }
            Completion::Route(Ok(route)) => {
                let shared = &self.coordinators.shared;
                self.target = Some(RouteTarget::new(&shared.peers, route.other_node().unwrap_or(shared.me.node)));
                self.route = Some(route);
                Input::RouteOpened
            }
            Completion::Presence(Err(error)) | Completion::Route(Err(error)) => self.report_failure(error.into()),
            Completion::Absence(absence) => {
                self.absence = absence.ok();
                Input::AbsenceRead
            }
            Completion::AccountExpiry(expiry) => Input::AccountChecked { is_permanent: matches!(expiry, Ok(None)) },
        }
    }

    /// Executes an output. Breaks once the stream is closed.
    async fn execute(&mut self, output: Output) -> ControlFlow<()> {
        let caller = self.caller;
        match output {
            Output::OpenPresence { pool } => self.start(move |coordinators| async move {
                Completion::Presence(open_presence(&coordinators, caller, pool).await)
            }),
            Output::FencePresence { pool, presence_epoch } => {
                let ended = EndedPresence { device: caller.device, pool, presence_epoch };
                self.coordinators.evict_withdrawn(Some(ended), EndReason::Fenced);
            }
            Output::WithdrawPresence { presence_epoch } => {
                tokio::spawn(withdraw_presence(self.coordinators.clone(), caller.device, presence_epoch));
            }
            Output::OpenRoute(request) => {
                if self.route.take().is_some() {
                    // The device stays in the pool throughout, so its next Welcome reports no absence.
                    let since_us = Some(self.coordinators.database().environment().now_us());
                    self.absence = Some(Absence { since_us, others: Vec::new(), and_more: false });
                }
                (self.target, self.pool) = (None, Some(request.pool));
                let hints = std::mem::take(&mut self.hints);
                self.start(move |coordinators| async move {
                    Completion::Route(coordinators.open_route(&request, hints).await)
                });
            }
            Output::ReadAbsence { pool } => {
                let opened = self.presence.expect("the absence is read only after the presence was opened");
                self.start(move |coordinators| async move {
                    let read =
                        coordinators.database().local_read(|tx| presence::absence(tx, caller.device, pool, &opened));
                    Completion::Absence(read.await)
                });
            }
            Output::CheckAccount => self.start(move |coordinators| async move {
                let read =
                    coordinators.database().transaction(|tx| accounts::must_not_have_expired(tx, caller.account));
                Completion::AccountExpiry(read.await)
            }),
            Output::Forward(message) => self.forward(message).await,
            Output::Leave => {
                if let Some(route) = self.route.take() {
                    // Use a separate task, so that the device's disconnect cannot cancel the leave.
                    unless_disconnected(&self.down, tokio::spawn(route.leave())).await;
                }
            }
            Output::Deliver(message) => self.deliver(message),
            Output::DeliverWelcome(message) => {
                let ice_servers = self.coordinators.ice_servers(&caller, self.pool);
                let welcome = convert::complete_welcome(message, self.absence.take(), ice_servers);
                self.deliver(welcome);
            }
            Output::ReportUnsupported { position } => self.deliver(convert::unsupported_message_reply(position)),
            Output::RenewIceServers => {
                self.deliver(convert::new_ice_servers(self.coordinators.ice_servers(&caller, self.pool)))
            }
            Output::Close(reason) => {
                match reason {
                    CloseReason::Finished => {}
                    CloseReason::Ended(reason) => self.send_last(Ok(convert::stream_ended_message(reason))),
                    CloseReason::Rejected(rejection) => self.send_last(Err(convert::rejection(rejection))),
                }
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }

    fn feed(&mut self, input: Input) {
        self.machine.handle_input(self.coordinators.now(), input);
    }

    /// Starts an operation, which runs within this task and is cancelled when the stream closes.
    fn start<F>(&mut self, operation: impl FnOnce(Coordinators) -> F)
    where
        F: Future<Output = Completion> + Send + 'static,
    {
        self.pending.push(Box::pin(operation(self.coordinators.clone())));
    }

    /// Sends the coordinator a message. Waiting for space in its queue applies backpressure to the device.
    async fn forward(&mut self, message: ToCluster) {
        let route = self.route.as_ref().expect("messages are forwarded only after the route was opened");
        match unless_disconnected(&self.down, route.send(message)).await {
            Some(true) => {}
            Some(false) => self.feed(Input::RouteBroken),
            None => self.feed(Input::Disconnected),
        }
    }

    fn deliver(&mut self, message: FromCluster) {
        if !outbox::try_enqueue(&self.down, message, |message| Box::new(Ok(message))) {
            self.feed(Input::Disconnected);
        }
    }

    fn report_failure(&self, status: Status) -> Input {
        self.send_last(Err(status));
        Input::Failed
    }

    /// Sends the device the stream's last item, if it is still reading.
    fn send_last(&self, item: Result<FromCluster, Status>) {
        self.down.try_send(Box::new(item)).ok();
    }
}

async fn open_presence(
    coordinators: &Coordinators,
    caller: Caller,
    pool: PoolId,
) -> Result<(OpenedPresence, JoinHints), DbError> {
    let me = coordinators.nodes().me();
    let opened = coordinators.database().write(|tx| {
        let presence = presence::open(tx, &caller, pool, me)?;
        Ok((presence, read_join_hints(tx, pool)?))
    });
    coordinators.shared.joins.run(coordinators.now().time, opened).await
}

/// Waits for `work`, or returns `None` if the device disconnects first.
async fn unless_disconnected<T>(down: &DownstreamSender, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        () = down.closed() => None,
    }
}

/// Ends a presence in the database, and at its coordinator in case it had already arrived there.
async fn withdraw_presence(coordinators: Coordinators, device: DeviceId, presence_epoch: PresenceEpoch) {
    let ended = coordinators
        .retry_until_committed(|tx| presence::withdraw(tx, device, |present| present.presence_epoch == presence_epoch));
    match ended.await {
        Ok(withdrawn) => coordinators.evict_withdrawn(withdrawn, EndReason::Moved),
        // If the end of the presence cannot be recorded, the device's next connection will close its presence interval.
        Err(error) => {
            tracing::debug!(
                target: log_targets::SIGNALLING, %device, %error,
                "the end of a presence could not be recorded"
            )
        }
    }
}
