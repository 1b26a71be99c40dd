//! A daemon without threads or sockets, which a simulation steps. It uses real files, and Tokio's clock.
//!
//! Call its methods inside a runtime's context, but only the async ones from a task.

use std::time::Duration;

use bytes::Bytes;
use rockpool_device::pool::{Call, CloseReason, ClusterConnection, Environment, OpenPool};
use rockpool_peer_core::{ChannelId, ConnectionId, LinkCommand, StoreFailure};
use rockpool_proto::PoolId;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::LoopEvent;
use super::pool_daemon::{Output, PoolDaemon, TICK_INTERVAL};
use super::start::{self, Surroundings};
use crate::api::ApiError;
use crate::api::queries::{Answer, Query};
use crate::files::Workers;
use crate::home::HomeFolder;
use crate::store::WriteOutcome;

/// Jobs run on the thread that empties the queue, so it must never fill.
const EVENTS_QUEUED_MAX: usize = 1 << 20;

/// What the daemon wants from the network.
pub enum Traffic {
    Link(LinkCommand),
    Frames(ConnectionId, ChannelId, Vec<Bytes>),
    Datagram(Bytes),
}

pub struct SteppedDaemon {
    daemon: PoolDaemon,
    events: mpsc::Receiver<LoopEvent>,
    tick_at: Instant,
    ending: Option<CloseReason>,
    /// Makes writes of downloaded data fail.
    pub is_download_disk_full: bool,
    /// Makes writes to the message log fail.
    pub is_home_disk_full: bool,
}

impl SteppedDaemon {
    pub fn open(
        home: HomeFolder,
        pool: PoolId,
        environment: Environment,
        cluster: ClusterConnection,
    ) -> Result<SteppedDaemon, ApiError> {
        let (sender, mut events) = mpsc::channel(EVENTS_QUEUED_MAX);
        let loaded = start::load(home, pool, pool.to_string(), sender)?;
        let surroundings = Surroundings { environment, workers: Workers::inline(), settle_time: Duration::ZERO };
        let mut daemon = start::open(loaded, super::Purpose::Use, surroundings, &mut events, |_| cluster)?;
        daemon.open.apply_lan_setting();
        Ok(SteppedDaemon {
            daemon,
            events,
            tick_at: Instant::now(),
            ending: None,
            is_download_disk_full: false,
            is_home_disk_full: false,
        })
    }

    pub fn pool(&mut self) -> &mut OpenPool {
        &mut self.daemon.open
    }

    pub fn call(&mut self, call: Call) {
        self.daemon.on_call(call);
    }

    pub fn query(&mut self, query: &Query) -> Result<Answer, ApiError> {
        self.daemon.open.query(query)
    }

    /// Does all the work that is due.
    pub fn step(&mut self) -> Vec<Traffic> {
        let mut traffic = Vec::new();
        if self.tick_at <= Instant::now() {
            self.tick_at = Instant::now() + TICK_INTERVAL;
            self.daemon.on_tick();
        }
        while self.ending.is_none() {
            self.ending = self.daemon.open.poll_ending();
            while let Some(output) = self.daemon.poll_output() {
                traffic.extend(self.execute(output));
            }
            traffic.extend(std::iter::from_fn(|| self.daemon.open.poll_lan_datagram()).map(Traffic::Datagram));
            self.daemon.check_sources();
            match self.events.try_recv().ok().filter(|_| self.ending.is_none()) {
                Some(LoopEvent::Written(root, ticket, _)) if self.is_download_disk_full => {
                    let failure = StoreFailure::Disk("the disk is full".into());
                    self.daemon.on_event(LoopEvent::Written(root, ticket, Err(failure)));
                }
                Some(event) => self.daemon.on_event(event),
                None => break,
            }
        }
        traffic
    }

    fn execute(&self, output: Output) -> Option<Traffic> {
        match output {
            Output::Link(command) => Some(Traffic::Link(command)),
            Output::Send(connection, channel, frames) => Some(Traffic::Frames(connection, channel, frames)),
            Output::IceServers(_) => None,
            Output::Persist(sequence, records) => {
                let written = match self.is_home_disk_full {
                    true => Err(std::io::Error::from(std::io::ErrorKind::StorageFull).into()),
                    false => self.daemon.storage.store.put_records(self.daemon.pool, &records),
                };
                let outcome = written.map_or_else(WriteOutcome::Failed, |()| WriteOutcome::UpTo(sequence));
                let _ = self.daemon.loop_events.try_send(LoopEvent::WriteOutcome(outcome));
                None
            }
        }
    }

    /// Waits until another step is due. Cancel-safe.
    pub async fn wait(&mut self) {
        let _ = tokio::time::timeout_at(self.tick_at, self.daemon.open.wait()).await;
    }

    pub fn has_ended(&self) -> bool {
        self.ending.is_some()
    }

    /// Shuts down a daemon that has ended. For any other, this is a crash.
    pub async fn close(self) {
        if let Some(ending) = self.ending {
            self.daemon.record_ending(&ending);
            self.daemon.close(ending).await.1.close();
        }
    }
}
