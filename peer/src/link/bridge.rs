//! Relays for networks that let no UDP out. The library speaks TURN in datagrams only, so it is told of a server on the loopback:
//!
//! ```text
//!   the link's socket on 127.0.0.1 --UDP--> bridge --TCP or TLS--> TURN server --UDP--> the other device
//! ```
//!
//! Messages pass unchanged, so a bridge knows no credential and gives another local program nothing. It lets better carriers go
//! first and connects only if the link has no relay by then: where UDP works, a server hears of no stream.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;
use webrtc::peer_connection::{RTCConfiguration, RTCConfigurationBuilder, RTCIceServer};

use super::ice::{Carrier, Endpoint, IceServer};
use super::pump::Pump;
use super::socket;
use super::stream::{self, STUN_HEADER_BYTES};

/// How long each carrier is ahead of the next: UDP, TCP, TLS.
const HEAD_START: Duration = Duration::from_millis(400);
/// Streams of one bridge. A link needs one, and another after each ICE restart, which ends the former.
const STREAMS_MAX: usize = 4;
/// Datagrams that wait for a stream: a full window of SCTP. More are lost, as at any router.
const DATAGRAMS_QUEUED_MAX: usize = 1024;
/// Datagrams in one write.
const BATCH_DATAGRAMS_MAX: usize = 32;
const DATAGRAM_BYTES_MAX: usize = 16 * 1024;
/// How a request for a relay begins, and how its refusal without attributes does.
const ALLOCATE: [u8; 2] = [0x00, 0x03];
const REFUSAL: [u8; 4] = [0x01, 0x13, 0, 0];

/// The bridges of one link. They end with it.
#[derive(Default)]
pub(super) struct Bridges {
    open: BTreeMap<Endpoint, Bridge>,
    has_stun: bool,
}

struct Bridge {
    url: String,
    _task: AbortOnDropHandle<()>,
}

impl Bridges {
    /// The servers as the library can use them. A bridge keeps its address, so that new credentials keep their relay.
    pub(super) fn configure(&mut self, servers: &[IceServer], pump: &Pump) -> RTCConfiguration {
        let mut before = std::mem::take(&mut self.open);
        let (mut stun, mut all) = (Vec::new(), Vec::new());
        for server in servers {
            let mut urls = Vec::new();
            for endpoint in server.endpoints() {
                if endpoint.carrier == Carrier::Udp {
                    // Every TURN server is a STUN server, too.
                    stun.push(format!("stun:{endpoint}"));
                    urls.extend(endpoint.relays.then(|| endpoint.url()));
                } else if endpoint.relays && !self.open.contains_key(&endpoint) {
                    match before.remove(&endpoint).map_or_else(|| Bridge::open(&endpoint, pump), Ok) {
                        Ok(bridge) => urls.push(self.open.entry(endpoint).or_insert(bridge).url.clone()),
                        Err(error) => tracing::warn!(%error, %endpoint, "a relay that cannot be used"),
                    }
                }
            }
            all.push(RTCIceServer { urls, ..server.to_library() });
        }
        stun.sort();
        stun.dedup();
        self.has_stun = !stun.is_empty();
        all.push(RTCIceServer { urls: stun, ..RTCIceServer::default() });
        all.retain(|server| !server.urls.is_empty());
        RTCConfigurationBuilder::new().with_ice_servers(all).build()
    }

    /// Whether there is a server to ask for the address that others see.
    pub(super) fn has_stun(&self) -> bool {
        self.has_stun
    }

    /// What really carries to the server that the library knows by `url`.
    pub(super) fn carrier(&self, url: Option<&str>) -> Carrier {
        let bridged = self.open.iter().find(|(_, bridge)| Some(bridge.url.as_str()) == url);
        bridged.map_or(Carrier::Udp, |(endpoint, _)| endpoint.carrier)
    }
}

impl Bridge {
    fn open(server: &Endpoint, pump: &Pump) -> io::Result<Bridge> {
        let near = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        socket::enlarge(&near);
        near.set_nonblocking(true)?;
        let url = format!("turn:{}?transport=udp", near.local_addr()?);
        let ends = Ends { near: UdpSocket::from_std(near)?, server: server.clone(), pump: pump.clone() };
        Ok(Bridge { url, _task: AbortOnDropHandle::new(tokio::spawn(Arc::new(ends).serve())) })
    }
}

/// What a bridge joins.
struct Ends {
    near: UdpSocket,
    server: Endpoint,
    pump: Pump,
}

impl Ends {
    /// Gives each socket that asks for a relay a stream of its own.
    async fn serve(self: Arc<Self>) {
        let mut streams: HashMap<SocketAddr, (mpsc::Sender<Vec<u8>>, AbortOnDropHandle<()>)> = HashMap::new();
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
        while let Ok((length, from)) = self.near.recv_from(&mut buffer).await {
            let datagram = &buffer[..length];
            let asks = length >= STUN_HEADER_BYTES && datagram.starts_with(&ALLOCATE);
            // The library asks from each of its sockets. One relay is enough, and the system picks the stream's interface.
            if asks && from.ip().is_loopback() && !streams.contains_key(&from) {
                // An address that can be bound is one that its socket has left.
                streams.retain(|client, _| std::net::UdpSocket::bind(client).is_err());
                if streams.len() < STREAMS_MAX {
                    let (queue, queued) = mpsc::channel(DATAGRAMS_QUEUED_MAX);
                    let task = tokio::spawn(self.clone().stand_by(from, queued));
                    streams.insert(from, (queue, AbortOnDropHandle::new(task)));
                }
            }
            let taken = streams.get(&from).is_some_and(|(queue, _)| queue.try_send(datagram.to_vec()).is_ok());
            if asks && !taken {
                // Else gathering would go on until the request's deadline.
                let _ = self.near.send_to(&[&REFUSAL, &datagram[4..STUN_HEADER_BYTES]].concat(), from).await;
            }
        }
    }

    async fn stand_by(self: Arc<Self>, client: SocketAddr, queued: mpsc::Receiver<Vec<u8>>) {
        tokio::time::sleep(if self.server.carrier == Carrier::Tls { 2 * HEAD_START } else { HEAD_START }).await;
        if !self.pump.has_relay()
            && let Err(error) = self.carry(client, queued).await
        {
            tracing::info!(%error, server = self.server.url(), "the stream to a relay ended");
        }
    }

    async fn carry(&self, client: SocketAddr, mut queued: mpsc::Receiver<Vec<u8>>) -> io::Result<()> {
        let (reader, mut writer) = tokio::io::split(stream::connect(&self.server).await?);
        let up = async {
            let (mut batch, mut bytes) = (Vec::new(), Vec::new());
            while queued.recv_many(&mut batch, BATCH_DATAGRAMS_MAX).await > 0 {
                // The library repeats requests, as if a stream could lose them.
                batch.dedup();
                bytes.clear();
                for datagram in batch.drain(..) {
                    bytes.extend(datagram);
                    bytes.resize(bytes.len().next_multiple_of(4), 0);
                }
                writer.write_all(&bytes).await?;
                writer.flush().await?;
            }
            Ok(())
        };
        let down = async {
            let (mut reader, mut message) = (BufReader::new(reader), Vec::new());
            loop {
                stream::read_message(&mut reader, &mut message).await?;
                self.near.send_to(&message, client).await?;
            }
        };
        tokio::select! {
            ended = up => ended,
            ended = down => ended,
        }
    }
}
