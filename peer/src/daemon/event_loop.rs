//! The task that connects a [`PoolDaemon`] to the network, the local socket and the store's writer.

use std::time::Duration;

use rockpool_device::pool::{Call, Environment};
use tokio::sync::mpsc;

use super::lan::Lan;
use super::links::Links;
use super::pool_daemon::{Output, PoolDaemon, TICK_INTERVAL};
use super::socket::{LocalSocket, Queues, SocketServer};
use super::start::{self, Surroundings};
use super::{DaemonParts, LOOP_EVENTS_QUEUED_MAX, LoopEvent, ice_servers};
use crate::api::{ApiError, ErrorCode, Request};
use crate::files::Workers;
use crate::link::IceServer;
use crate::store::Writer;

/// How long a changed file must stay the same before it is hashed, so that a half-written one is not offered.
const SETTLE_TIME: Duration = Duration::from_secs(1);

pub(super) struct EventLoop {
    daemon: PoolDaemon,
    events: mpsc::Receiver<LoopEvent>,
    links: Links,
    /// The user's STUN and TURN servers, which replace the cluster's.
    own_servers: Vec<IceServer>,
    lan: Lan,
    socket: SocketServer,
    writer: Writer,
}

impl EventLoop {
    pub(super) async fn start(
        parts: DaemonParts,
        lan: Lan,
        purpose: super::Purpose,
        calls: mpsc::Sender<Call>,
    ) -> Result<EventLoop, ApiError> {
        let internal = |error: std::io::Error| ApiError::new(ErrorCode::Internal, format!("starting threads: {error}"));
        let DaemonParts { home, pool, pool_name, mut links, connect } = parts;
        let own_servers = std::mem::take(&mut links.ice_servers);
        let (loop_events, mut events) = mpsc::channel(LOOP_EVENTS_QUEUED_MAX);
        let (path, sender) = (home.socket_path(), loop_events.clone());
        let loaded = tokio::task::spawn_blocking(move || start::load(home, pool, pool_name, sender))
            .await
            .map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))??;
        let sender = loop_events.clone();
        let written = move |outcome| drop(sender.blocking_send(LoopEvent::WriteOutcome(outcome)));
        let writer = Writer::start(loaded.store.clone(), pool, written).map_err(internal)?;
        let workers = Workers::start().map_err(internal)?;
        let socket = LocalSocket::bind(path.clone())
            .map_err(|error| ApiError::new(ErrorCode::Disk, format!("cannot listen at {}: {error}", path.display())))?;

        let surroundings = Surroundings { environment: Environment::of_system()?, workers, settle_time: SETTLE_TIME };
        let mut daemon = start::open(loaded, purpose, surroundings, &mut events, connect)?;
        lan.apply_setting(&mut daemon.open);
        let links = Links::new(links, loop_events.clone());
        let socket = SocketServer::start(socket, Queues { calls, loop_events });
        Ok(EventLoop { daemon, events, links, own_servers, lan, socket, writer })
    }

    pub(super) async fn run(self, mut calls: mpsc::Receiver<Call>) -> Result<(), ApiError> {
        let EventLoop { mut daemon, mut events, mut links, own_servers, mut lan, socket, writer } = self;
        let watching = tokio::spawn(watch_network(daemon.loop_events.clone()));
        let mut ticks = tokio::time::interval(TICK_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let ending = loop {
            let ending = daemon.open.poll_ending();
            while let Some(output) = daemon.poll_output() {
                match output {
                    Output::Link(command) => links.dispatch_command(command),
                    Output::Send(connection, channel, frames) => links.send(connection, channel, frames),
                    Output::IceServers(servers) => {
                        links.set_ice_servers(ice_servers::choose(&own_servers, servers, daemon.open.allows_relay()))
                    }
                    Output::Persist(sequence, records) => writer.persist(sequence, records),
                }
            }
            lan.flush(&mut daemon.open);
            if let Some(ending) = ending {
                break ending;
            }
            daemon.check_sources();
            tokio::select! {
                Some(event) = events.recv() => {
                    if matches!(event, LoopEvent::NetworkChanged) {
                        lan.close();
                    }
                    daemon.on_event(event);
                }
                Some(call) = calls.recv() => {
                    if matches!(call.request, Request::Reload) {
                        lan.apply_setting(&mut daemon.open);
                    }
                    daemon.on_call(call);
                }
                datagram = lan.receive() => daemon.open.handle_lan_datagram(&datagram),
                () = daemon.open.wait() => {}
                _ = ticks.tick() => daemon.on_tick(),
            }
        };
        daemon.record_ending(&ending);
        // Drop the receiver, so that no sender blocks on a full queue during shutdown.
        drop(events);
        watching.abort();
        links.close().await;
        let (outcome, storage) = daemon.close(ending).await;
        socket.close().await;
        let closed = tokio::task::spawn_blocking(move || {
            drop(writer);
            storage.close();
        });
        let _ = closed.await;
        outcome
    }
}

/// Reports network address changes until the event loop stops.
async fn watch_network(loop_events: mpsc::Sender<LoopEvent>) {
    let mut network = crate::link::NetworkWatcher::new();
    loop {
        network.changed().await;
        if loop_events.send(LoopEvent::NetworkChanged).await.is_err() {
            return;
        }
    }
}
