//! The driver of [`Pipes`], which stands between the peer and WebRTC. Each pipe has a task for its stream.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use futures::StreamExt as _;
use n0_future::time::{Duration, sleep};
use rockpool_peer_core::pipes::{PipeEvent, PipeId, PipeOutput, Pipes};
use rockpool_peer_core::{ConnectionId, Seed};
use rockpool_proto::internal::meta::v1::{PipeMessage, PipeOpen};
use tokio::sync::{mpsc, oneshot};

use super::LinkPath;
use super::open::{OpenPool, Work};
use crate::client::Cluster;

/// The most records that wait for a stream: a window of the smallest ones, and as many acknowledgements.
const QUEUED_RECORDS_MAX: usize = 128 * 1024;
/// Only a device that acknowledges what it has not read gets near this.
const QUEUED_BYTES_MAX: usize = 8 << 20;
const QUEUED_EVENTS_MAX: usize = 64;
/// How long a closed pipe may take to deliver its last records.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

type Events = mpsc::Sender<(PipeId, PipeEvent)>;

pub(super) struct PipeDriver {
    pub(super) machine: Pipes,
    /// Dropping an entry ends its task.
    streams: BTreeMap<PipeId, (RecordQueue, oneshot::Sender<()>)>,
    pub(super) events: mpsc::Receiver<(PipeId, PipeEvent)>,
    report: Events,
}

impl PipeDriver {
    pub(super) fn new(seed: &Seed) -> PipeDriver {
        let (report, events) = mpsc::channel(QUEUED_EVENTS_MAX);
        PipeDriver { machine: Pipes::new(seed), streams: BTreeMap::new(), events, report }
    }
}

/// The records that a stream has yet to take.
struct RecordQueue {
    sender: mpsc::Sender<PipeMessage>,
    sizes: VecDeque<usize>,
    bytes: usize,
}

impl RecordQueue {
    fn new(sender: mpsc::Sender<PipeMessage>) -> RecordQueue {
        RecordQueue { sender, sizes: VecDeque::new(), bytes: 0 }
    }

    /// Queues a record, unless there is no room. A stream that has ended reports that itself.
    fn overflows_with(&mut self, data: Bytes) -> bool {
        let waiting = self.sender.max_capacity() - self.sender.capacity();
        self.bytes -= self.sizes.drain(..self.sizes.len().saturating_sub(waiting)).sum::<usize>();
        self.sizes.push_back(data.len());
        self.bytes += data.len();
        self.bytes > QUEUED_BYTES_MAX
            || matches!(self.sender.try_send(PipeMessage { open: None, data }), Err(mpsc::error::TrySendError::Full(_)))
    }
}

impl OpenPool {
    pub(super) fn handle_pipe_event(&mut self, pipe: PipeId, event: PipeEvent) {
        self.pipes.machine.handle_event(self.machine.time(), pipe, event);
        self.handle_outputs();
    }

    /// Executes the outputs of the pipes. Returns true once it has given the peer an input, whose outputs come first.
    pub(super) fn handle_pipe_outputs(&mut self) -> bool {
        self.permit_pipes();
        while let Some(output) = self.pipes.machine.poll_output() {
            match output {
                PipeOutput::Peer(input) => {
                    self.feed_peer(*input);
                    return true;
                }
                PipeOutput::Link(command) => self.work.push_back(Work::Link(command)),
                PipeOutput::Send(connection, channel, frames) => {
                    self.work.push_back(Work::Send(connection, channel, frames))
                }
                PipeOutput::Open(pipe) => self.open_pipe(pipe),
                PipeOutput::Write(pipe, data) => {
                    if self.pipes.streams.get_mut(&pipe).is_some_and(|(up, _)| up.overflows_with(data)) {
                        self.pipes.machine.handle_event(self.machine.time(), pipe, PipeEvent::Ended);
                    }
                }
                PipeOutput::Close(pipe) => drop(self.pipes.streams.remove(&pipe)),
                PipeOutput::Carrying(connection) => self.report_piped_path(connection),
            }
        }
        false
    }

    /// Tells the pipes whether they may be used, which they must know before they see an offer.
    pub(super) fn permit_pipes(&mut self) {
        let is_allowed = self.allows_relay() && self.uplink.port.cluster().is_some();
        self.pipes.machine.set_allowed(is_allowed);
    }

    fn open_pipe(&mut self, pipe: PipeId) {
        let Some(cluster) = self.uplink.port.cluster().cloned() else { return };
        let ((up, outgoing), (keep, dropped)) = (mpsc::channel(QUEUED_RECORDS_MAX), oneshot::channel());
        let open = PipeOpen { pool_id: self.pool.0.to_vec().into(), pipe_id: pipe.to_vec().into() };
        up.try_send(PipeMessage { open: Some(open), ..Default::default() }).expect("a new queue has room");
        self.pipes.streams.insert(pipe, (RecordQueue::new(up), keep));
        n0_future::task::spawn(run_stream(cluster, pipe, outgoing, dropped, self.pipes.report.clone()));
    }

    fn report_piped_path(&mut self, connection: ConnectionId) {
        let why = Some("no path was found but the one to the server".to_owned());
        self.handle_path(
            connection,
            LinkPath { way: "relayed".into(), over: "HTTPS".into(), address: String::new(), why },
        );
    }
}

async fn run_stream(
    cluster: Cluster,
    pipe: PipeId,
    outgoing: mpsc::Receiver<PipeMessage>,
    dropped: oneshot::Receiver<()>,
    events: Events,
) {
    // Opening is never cancelled, because it may be using a single-use refresh token.
    let end = match cluster.open_pipe(outgoing).await {
        Ok(Some(mut incoming)) => {
            let reading = async {
                while let Some(Ok(message)) = incoming.next().await {
                    let _ = events.send((pipe, PipeEvent::Data(message.data))).await;
                }
            };
            tokio::select! {
                () = reading => PipeEvent::Ended,
                () = async { dropped.await.ok(); sleep(DRAIN_TIMEOUT).await } => return,
            }
        }
        Ok(None) => PipeEvent::Refused,
        Err(error) => {
            tracing::debug!(%error, "a pipe could not be opened");
            PipeEvent::Ended
        }
    };
    let _ = events.send((pipe, end)).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unread_records_count_towards_the_limit() {
        let (sender, mut stream) = mpsc::channel(QUEUED_RECORDS_MAX);
        let (mut queue, record) = (RecordQueue::new(sender), Bytes::from(vec![0; 1 << 20]));
        assert!((0..20).all(|_| !queue.overflows_with(record.clone()) && stream.try_recv().is_ok()));
        assert_eq!((0..20).position(|_| queue.overflows_with(record.clone())), Some(8));
    }
}
