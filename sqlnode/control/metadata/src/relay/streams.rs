//! TURN over a byte stream (RFC 8656, 12.5).

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::BytesMut;
use rockpool_relay::wire::{PACKET_BYTES_MAX, stream_packet_length};
use rockpool_relay::{Client, RECHECK_INTERVAL};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::{QUEUE_PACKETS_MAX, Relay};

/// The packets that may wait for one stream. The first few need no part of what all streams share.
const STREAM_PACKETS_MAX: usize = 1_024;
const OWN_PACKETS: usize = 8;
/// About one TLS record.
const PACKETS_PER_WRITE: usize = 13;
const READ_BYTES: usize = 16 * 1024;

type Queued = (Vec<u8>, Option<OwnedSemaphorePermit>);

/// The packets that wait for each stream.
pub(super) struct Queues {
    by_id: HashMap<u64, mpsc::Sender<Queued>>,
    next_id: u64,
    shared_room: Arc<Semaphore>,
}

impl Default for Queues {
    fn default() -> Self {
        Self { by_id: HashMap::new(), next_id: 0, shared_room: Arc::new(Semaphore::new(2 * QUEUE_PACKETS_MAX)) }
    }
}

impl Queues {
    pub(super) fn push(&self, id: u64, packet: Vec<u8>) {
        let Some(queue) = self.by_id.get(&id) else { return };
        let room = Arc::clone(&self.shared_room).try_acquire_owned().ok();
        if room.is_some() || STREAM_PACKETS_MAX - queue.capacity() < OWN_PACKETS {
            let _ = queue.try_send((packet, room));
        }
    }

    fn open(&mut self) -> (u64, mpsc::Receiver<Queued>) {
        let (queue, packets) = mpsc::channel(STREAM_PACKETS_MAX);
        self.next_id += 1;
        self.by_id.insert(self.next_id, queue);
        (self.next_id, packets)
    }
}

/// Releases a stream's queue and allocation when its task ends or is cancelled.
struct Registration<'a>(&'a Relay, u64, Client);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let Registration(relay, id, client) = self;
        let mut state = relay.state.lock();
        state.streams.by_id.remove(id);
        state.server.release(*client);
    }
}

impl Relay {
    /// Serves a client until it closes the stream or has no allocation. `admit` is called once it has one; what that
    /// returns is kept until the end, and `None` refuses the client.
    pub async fn serve_stream<Guard>(
        &self,
        stream: impl AsyncRead + AsyncWrite,
        remote: SocketAddr,
        admit: impl Fn() -> Option<Guard>,
    ) -> io::Result<()> {
        let (id, mut packets) = self.state.lock().streams.open();
        let client = Client::Stream { remote, id };
        let _registration = Registration(self, id, client);
        let has_allocation = || self.state.lock().server.has_allocation(client);
        let (reader, mut writer) = tokio::io::split(stream);
        let writing = async {
            let (mut batch, mut guard) = (Vec::new(), None);
            while packets.recv_many(&mut batch, PACKETS_PER_WRITE).await > 0 {
                if guard.is_none() && has_allocation() {
                    guard = Some(admit().ok_or(io::ErrorKind::QuotaExceeded)?);
                }
                let bytes = Vec::from_iter(batch.drain(..).map(|(packet, _)| packet)).concat();
                writer.write_all(&bytes).await?;
                writer.flush().await?;
            }
            Ok(())
        };
        let unused = async {
            loop {
                tokio::time::sleep(RECHECK_INTERVAL).await;
                if !has_allocation() {
                    return Ok(());
                }
            }
        };
        tokio::select! {
            ended = self.read_packets(reader, client) => ended,
            ended = writing => ended,
            ended = unused => ended,
        }
    }

    async fn read_packets(&self, mut reader: impl AsyncRead + Unpin, client: Client) -> io::Result<()> {
        let mut buffer = BytesMut::with_capacity(PACKET_BYTES_MAX);
        while reader.read_buf(&mut buffer).await? > 0 {
            // Most streams are idle, and keep the small buffer.
            let room = if buffer.len() >= PACKET_BYTES_MAX { READ_BYTES } else { PACKET_BYTES_MAX };
            self.drive(|server, now| {
                while let Some(header) = buffer.first_chunk() {
                    match stream_packet_length(*header).ok_or(io::ErrorKind::InvalidData)? {
                        length if length > buffer.len() => break,
                        length => server.handle_packet(now, client, &buffer.split_to(length)),
                    }
                }
                io::Result::Ok(())
            })?;
            buffer.reserve(room);
            // Lets the receiver's task empty its queue.
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}
