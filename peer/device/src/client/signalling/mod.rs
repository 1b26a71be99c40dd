//! The signalling stream of an open pool: presence, roster, and signals to other devices.
//!
//! One task maintains a stream to any node that responds, sends pings, and reconnects with backoff. It has no pool
//! logic and forwards what arrives as [`ClusterEvent`]s. Only a permanent end (fenced, revoked, left) stops it.
//!
//! ```text
//!   Lost ----> Up(Welcome) ----> (Message | Up)* ----> Lost ----> Up ...          or  ... ----> Ended
//! ```
//!
//! `machine` is the sans-IO state machine that makes every decision, and `driver` is the task that does its I/O.

mod driver;
#[cfg(test)]
mod driver_tests;
mod machine;
#[cfg(test)]
mod machine_tests;
mod pacing;

use crate::client::Cluster;
use driver::{Driver, QUEUE_MESSAGES_MAX};
use machine::{CLOSE_TIMEOUT, Machine};
use n0_future::task::JoinHandle;
use rockpool_proto::meta::v1::{self as meta, ended::Reason, from_cluster};
use rockpool_proto::{DeviceId, PoolId};
use tokio::sync::{mpsc, watch};

/// An event from the signalling stream.
#[derive(Debug, PartialEq)]
pub enum ClusterEvent {
    /// The stream is connected, or its pool has a new coordinator. The welcome replaces all earlier roster state.
    Up(meta::Welcome),
    /// Any other message from the cluster.
    Message(from_cluster::Kind),
    /// The stream broke or could not connect. It reconnects automatically.
    Lost {
        /// A sentence to show to the user.
        text: String,
    },
    /// The device's presence in the pool has ended, and the stream must not reconnect automatically. This is the last
    /// event.
    Ended {
        /// Why the cluster ended the device's presence in the pool.
        reason: Reason,
        /// A sentence to show to the user.
        text: String,
    },
}

/// The task that maintains the signalling stream.
#[derive(Debug)]
pub struct Signalling;

/// A handle to the signalling task. Dropping it ends the device's presence in the pool.
#[derive(Debug)]
pub struct SignallingHandle {
    signals: mpsc::Sender<meta::Signal>,
    probes: watch::Sender<()>,
    task: JoinHandle<()>,
}

impl Signalling {
    /// Starts the signalling task for device `me` in `pool`. A `weak` device should not relay for others; with `None`
    /// the device type decides.
    pub fn start(
        cluster: Cluster,
        pool: PoolId,
        me: DeviceId,
        weak: Option<bool>,
    ) -> (SignallingHandle, mpsc::Receiver<ClusterEvent>) {
        let (signals, queued_signals) = mpsc::channel(QUEUE_MESSAGES_MAX);
        let (events, receiver) = mpsc::channel(QUEUE_MESSAGES_MAX);
        let (probes, probed) = watch::channel(());
        let mut machine = Machine::new(pool, me, weak, getrandom::u64().unwrap_or_default());
        if cluster.can_choose_node() {
            machine.accept_redirects();
        }
        let task = n0_future::task::spawn(Driver::new(machine, cluster, pool, queued_signals, probed, events).run());
        (SignallingHandle { signals, probes, task }, receiver)
    }
}

impl SignallingHandle {
    /// Queues a signal for another device, and returns `false` if the queue is full. Signals are lost while the stream
    /// is down; link negotiation retries them.
    pub fn signal(&self, to_device_id: &[u8], payload: Vec<u8>) -> bool {
        let signal = meta::Signal {
            from_device_id: Default::default(),
            to_device_id: to_device_id.to_vec().into(),
            payload: payload.into(),
        };
        self.signals.try_send(signal).is_ok()
    }

    /// Checks that the stream still works, and reconnects at once if not.
    pub fn probe(&self) {
        self.probes.send_replace(());
    }

    /// Ends the signalling stream, and with it the device's presence in the pool.
    pub async fn close(self) {
        drop(self.signals);
        let _ = n0_future::time::timeout(CLOSE_TIMEOUT, self.task).await;
    }
}
