//! The task that drives the signalling state machine. It owns the stream, the caller's queues and the clock.
//!
//! The task takes no input while it waits to send a signal or to deliver an event. A slow node therefore fills the
//! caller's bounded queue, and a slow caller stops the reading of the stream.

use super::ClusterEvent;
use super::machine::{Input, Machine, Output};
use crate::api::ApiError;
use crate::client::{Cluster, Incoming};
use futures::TryStreamExt as _;
use n0_future::boxed::BoxFuture;
use n0_future::time::{Duration, Instant};
use rockpool_base::Time;
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::{self as meta, to_cluster};
use std::future::pending;
use tokio::sync::{mpsc, watch};

/// The capacity of the stream's queues. Excess signals are dropped, and link negotiation retries them.
pub(super) const QUEUE_MESSAGES_MAX: usize = 256;

/// The signalling state machine and the I/O resources that drive it.
pub(super) struct Driver {
    machine: Machine,
    cluster: Cluster,
    pool: PoolId,
    /// The origin of the machine's clock.
    started: Instant,
    signals: mpsc::Receiver<meta::Signal>,
    probes: watch::Receiver<()>,
    events: mpsc::Sender<ClusterEvent>,
    sending: Option<mpsc::Sender<meta::ToCluster>>,
    receiving: ReceivingHalf,
}

impl Driver {
    pub(super) fn new(
        machine: Machine,
        cluster: Cluster,
        pool: PoolId,
        signals: mpsc::Receiver<meta::Signal>,
        probes: watch::Receiver<()>,
        events: mpsc::Sender<ClusterEvent>,
    ) -> Driver {
        let (sending, receiving) = (None, ReceivingHalf::Closed);
        Driver { machine, cluster, pool, started: Instant::now(), signals, probes, events, sending, receiving }
    }

    /// Runs until the machine stops.
    pub(super) async fn run(mut self) {
        loop {
            while let Some(output) = self.machine.poll_output() {
                match output {
                    Output::Connect(open) => self.connect(None, open),
                    Output::ConnectAt(address, open) => self.connect(Some(address), open),
                    Output::Signal(signal) => self.send_signal(signal).await,
                    Output::Ping(ping) => self.try_send(to_cluster::Kind::Ping(ping)),
                    Output::Accept(accept) => self.try_send(to_cluster::Kind::Accept(accept)),
                    Output::HalfClose => self.sending = None,
                    Output::Disconnect => (self.receiving, self.sending) = (ReceivingHalf::Closed, None),
                    Output::SwitchNode => self.cluster.switch_node(),
                    Output::RefreshNodes => drop(n0_future::task::spawn(refresh_nodes(self.cluster.clone()))),
                    Output::RefreshTokens => drop(n0_future::task::spawn(refresh_tokens(self.cluster.clone()))),
                    Output::Deliver(event) => self.deliver(event).await,
                    Output::Stop => return,
                }
            }
            let input = self.next_input().await;
            self.handle(input);
        }
    }

    /// Waits for the next input. Every branch is cancellation safe, so those that lose the race lose no data.
    async fn next_input(&mut self) -> Input {
        let deadline = self.machine.poll_timeout().map(|Time(us)| self.started + Duration::from_micros(us));
        tokio::select! {
            input = self.receiving.next_input() => input,
            signal = self.signals.recv(), if self.machine.accepts_signals() => signal.map_or(Input::Close, Input::Signal),
            Ok(()) = self.probes.changed() => Input::Probe,
            () = sleep_until(deadline) => Input::Timeout,
        }
    }

    fn handle(&mut self, input: Input) {
        self.machine.handle_input(Time::default().after(self.started.elapsed()), input);
    }

    fn connect(&mut self, address: Option<String>, open: meta::Open) {
        let (sending, outgoing) = mpsc::channel(QUEUE_MESSAGES_MAX);
        self.sending = Some(sending);
        self.try_send(to_cluster::Kind::Open(open));
        let (cluster, pool) = (self.cluster.clone(), self.pool);
        self.receiving = ReceivingHalf::Opening(Box::pin(async move {
            if let Some(address) = address {
                cluster.move_to_node(address).await?;
            }
            cluster.open_signalling_stream(pool, outgoing).await
        }));
    }

    /// Queues a message for the node, or drops it if the stream's queue is full or closed.
    fn try_send(&self, kind: to_cluster::Kind) {
        if let Some(sending) = &self.sending {
            let _ = sending.try_send(meta::ToCluster { kind: Some(kind) });
        }
    }

    async fn send_signal(&mut self, signal: meta::Signal) {
        let message = meta::ToCluster { kind: Some(to_cluster::Kind::Signal(signal)) };
        if let Some(sending) = &self.sending
            && sending.send(message).await.is_err()
        {
            self.handle(Input::SendFailed);
        }
    }

    async fn deliver(&mut self, event: ClusterEvent) {
        let delivered = self.events.send(event).await.is_ok();
        self.handle(if delivered { Input::Delivered } else { Input::ReceiverDropped });
    }
}

/// The receiving half of the signalling stream, which carries the cluster's messages.
enum ReceivingHalf {
    Closed,
    /// An attempt to open the stream. It is stored here so that other inputs do not cancel it.
    Opening(BoxFuture<Result<Incoming, ApiError>>),
    Open(Incoming),
}

impl ReceivingHalf {
    /// Waits for the outcome of the attempt to open the stream, or for the stream's next item. Cancellation safe.
    async fn next_input(&mut self) -> Input {
        match self {
            ReceivingHalf::Closed => pending().await,
            ReceivingHalf::Opening(attempt) => {
                let input;
                (*self, input) = match attempt.await {
                    Ok(stream) => (ReceivingHalf::Open(stream), Input::Connected),
                    Err(error) => (ReceivingHalf::Closed, Input::ConnectFailed(error)),
                };
                input
            }
            ReceivingHalf::Open(stream) => match stream.try_next().await {
                Ok(Some(message)) => Input::Received(message),
                Ok(None) => Input::StreamClosed,
                Err(status) => Input::StreamFailed(status),
            },
        }
    }
}

async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => n0_future::time::sleep_until(deadline).await,
        None => pending().await,
    }
}

async fn refresh_nodes(cluster: Cluster) {
    if let Err(error) = cluster.describe().await {
        tracing::debug!(%error, "could not refresh the cluster's node list");
    }
}

async fn refresh_tokens(cluster: Cluster) {
    if let Err(error) = cluster.refresh_session().await {
        tracing::warn!(%error, "could not refresh the session's tokens");
    }
}
