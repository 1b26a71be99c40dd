//! The task that moves datagrams, frames and events between a connection, its sockets and the application.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use rockpool_peer_core::ChannelId;
use rockpool_proto::limits::PEER_FRAME_BYTES_MAX;
use rtc_shared::error::Error;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::Sleep;
use tokio_util::sync::PollSender;

use super::mdns;
use super::socket::{Socket, bind_all, find_route};
use super::turn_stream::TurnStream;
use super::window::{BASE_WINDOW_BYTES, PROCESS_BUDGET, WindowShare};
use crate::connection::{
    Connection, Event, KEY_BYTES_MAX, Limits, LinkCandidate, Request, ServerId, TRANSMIT_BUFFER_BYTES, Transmit, Via,
};
use crate::error::LinkError;
use crate::sender::{FrameSender, SendQueue};
use crate::settings::LinkConfig;

/// Capacity of a link's event queue, which holds received messages.
const EVENTS_QUEUED_MAX: usize = 64;
/// The rounds of reading and writing before the task yields to others.
const ROUNDS_MAX: usize = 4;
/// The bytes written in one round, so that acknowledgements are read in between.
const ROUND_WRITE_BYTES_MAX: usize = 256 * 1024;
/// The messages read from one TURN stream in one round.
const ROUND_STREAM_MESSAGES_MAX: usize = 64;
/// The pause before a socket with a full send buffer is tried again.
const FULL_SOCKET_PAUSE: Duration = Duration::from_millis(1);
/// How long a closed link waits for TURN servers to confirm the release of its allocations.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

/// An event on a link.
#[derive(Debug)]
pub enum LinkEvent {
    /// A local ICE candidate to send to the peer; `None` when gathering is complete.
    Candidate(Option<LinkCandidate>),
    /// The peer is authenticated, and a channel is about to open. Holds the SHA-256 of the peer's certificate.
    Connected([u8; 32]),
    /// A channel has opened and accepts frames.
    Open(ChannelId, FrameSender),
    /// A message was received on a channel.
    Frame(ChannelId, Bytes),
    /// Connectivity is lost, possibly temporarily.
    Disconnected,
    /// The link has closed for this reason. Always the last event.
    Closed(String),
}

/// What a link's handle and its task share.
pub(crate) struct Driver {
    /// `None` once the link is closed.
    state: Mutex<Option<State>>,
    queue: Arc<SendQueue>,
    pub(crate) path_found: Notify,
}

enum Lookup {
    Server(ServerId, Vec<SocketAddr>),
    LocalName(String, Option<IpAddr>),
}

/// A connection and the resources that it uses.
pub(crate) struct State {
    pub(crate) connection: Connection,
    pub(crate) config: LinkConfig,
    sockets: Vec<Socket>,
    has_gathered: bool,
    streams: Vec<(ServerId, TurnStream)>,
    lookups: FuturesUnordered<BoxFuture<'static, Lookup>>,
    /// `None` if the receive window is fixed.
    window: Option<WindowShare<'static>>,
    buffer: Vec<u8>,
    /// A transmission in `buffer` that a full socket took only up to this offset.
    unfinished: Option<(Transmit, usize)>,
}

impl Driver {
    /// Binds the sockets and starts the task, which ends after it has delivered `Closed`.
    pub(crate) fn spawn(config: &LinkConfig) -> Result<(Arc<Driver>, mpsc::Receiver<LinkEvent>), LinkError> {
        let state = Mutex::new(Some(State::new(config)?));
        let driver = Arc::new(Driver { state, queue: Arc::default(), path_found: Notify::new() });
        let (events, receiver) = mpsc::channel(EVENTS_QUEUED_MAX);
        tokio::spawn(driver.clone().run(events));
        Ok((driver, receiver))
    }

    /// Acts on the state of an open link, and lets the task handle the consequences.
    pub(crate) fn update<T>(
        &self,
        action: impl FnOnce(&mut State, Instant) -> Result<T, LinkError>,
    ) -> Result<T, LinkError> {
        let outcome = match &mut *self.state.lock() {
            Some(state) if !state.connection.is_closed() => action(state, Instant::now()),
            _ => Err(LinkError::NotOpen),
        };
        self.queue.driver.wake();
        outcome
    }

    /// Tells the peer and the TURN servers, and releases the sockets. Returns the task that waits for those servers.
    pub(crate) fn close(&self) -> Option<JoinHandle<()>> {
        let state = self.state.lock().take();
        self.queue.close();
        self.queue.driver.wake();
        let (mut state, now) = (state?, Instant::now());
        tracing::debug!(stats = ?state.connection.stats(), "closing a link");
        state.connection.close(now, "closed");
        state.unfinished = None;
        state.write(now);
        let runtime = Handle::try_current().ok().filter(|_| state.connection.has_allocations())?;
        Some(runtime.spawn(state.finish_releases()))
    }

    async fn run(self: Arc<Self>, events: mpsc::Sender<LinkEvent>) {
        // Also closes the link if the task panics or the runtime stops, so that no sender waits for ever.
        struct CloseOnDrop<'a>(&'a Driver);
        impl Drop for CloseOnDrop<'_> {
            fn drop(&mut self) {
                self.0.close();
            }
        }
        let reason = {
            let _guard = CloseOnDrop(&self);
            let (mut slots, mut timer) = (PollSender::new(events.clone()), pin!(tokio::time::sleep(Duration::ZERO)));
            std::future::poll_fn(|context| self.poll(context, &mut slots, timer.as_mut())).await
        };
        let _ = events.send(LinkEvent::Closed(reason)).await;
    }

    /// Works until there is nothing to do. Is ready, with the reason, when the link has closed.
    fn poll(
        &self,
        context: &mut Context<'_>,
        events: &mut PollSender<LinkEvent>,
        mut timer: Pin<&mut Sleep>,
    ) -> Poll<String> {
        self.queue.driver.register(context.waker());
        let mut state = self.state.lock();
        let Some(state) = state.as_mut() else { return Poll::Ready("closed".into()) };
        for _ in 0..ROUNDS_MAX {
            let may_read_more = state.read(context);
            let now = Instant::now();
            state.connection.handle_timeout(now);
            let has_started = state.start_requests(now);
            if let Some(reason) = self.deliver_events(context, now, &mut state.connection, events) {
                return Poll::Ready(reason);
            }
            state.update_window(now);
            self.queue.drain_into(now, &mut state.connection);
            let may_write_more = state.write(now);
            state.close_unneeded();
            self.queue.report(&state.connection);
            if state.connection.take_new_path() {
                self.path_found.notify_one();
            }
            if may_read_more || may_write_more || has_started {
                continue;
            }
            let pause = state.unfinished.map(|_| now + FULL_SOCKET_PAUSE);
            let Some(due) = pause.or_else(|| state.connection.poll_timeout()) else { return Poll::Pending };
            if due <= now {
                continue;
            }
            // A timer that fires early is harmless, and moving it for every packet is not free.
            if timer.is_elapsed() || due < timer.deadline().into_std() {
                timer.as_mut().reset(due.into());
            }
            if timer.as_mut().poll(context).is_pending() {
                return Poll::Pending;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Passes on events while the application has room for them. Returns the reason if the connection has closed.
    fn deliver_events(
        &self,
        context: &mut Context<'_>,
        now: Instant,
        connection: &mut Connection,
        events: &mut PollSender<LinkEvent>,
    ) -> Option<String> {
        // If the application has dropped its receiver, the events are discarded.
        while events.poll_reserve(context).is_ready() {
            let event = match connection.poll_event(now)? {
                Event::Candidate(candidate) => LinkEvent::Candidate(candidate),
                Event::Connected(certificate) => LinkEvent::Connected(certificate),
                Event::Open { channel, frame_bytes_max } => {
                    LinkEvent::Open(channel, FrameSender { queue: self.queue.clone(), channel, frame_bytes_max })
                }
                Event::Frame(channel, frame) => LinkEvent::Frame(channel, frame),
                Event::Disconnected => LinkEvent::Disconnected,
                Event::Closed(reason) => return Some(reason),
            };
            let _ = events.send_item(event);
        }
        None
    }
}

impl State {
    fn new(config: &LinkConfig) -> Result<State, LinkError> {
        let (now, mut sockets) = (Instant::now(), Vec::new());
        bind_all(&config.listen, &mut sockets).map_err(Error::from)?;
        let fixed_window = config.receive_window_bytes.map(|bytes| bytes as usize);
        let socket_bytes = sockets.iter().map(|socket| socket.receive_buffer_bytes).min().unwrap_or_default();
        let limits = Limits {
            packet_bytes: config.mtu_bytes,
            receive_window_bytes: fixed_window.unwrap_or(BASE_WINDOW_BYTES),
            unpaced_receive_window_bytes: fixed_window
                .unwrap_or(socket_bytes.clamp(2 * PEER_FRAME_BYTES_MAX, BASE_WINDOW_BYTES)),
            key_bytes_max: KEY_BYTES_MAX,
        };
        Ok(State {
            connection: Connection::new(now, limits)?,
            config: config.clone(),
            sockets,
            has_gathered: false,
            streams: Vec::new(),
            lookups: FuturesUnordered::new(),
            window: fixed_window.is_none().then(|| WindowShare::new(&PROCESS_BUDGET, now)),
            buffer: vec![0; TRANSMIT_BUFFER_BYTES],
            unfinished: None,
        })
    }

    /// Starts ICE. A restart binds new sockets, since the device's addresses or its NAT's mappings may have changed.
    pub(crate) fn start_gathering(&mut self, now: Instant) {
        let addresses = if std::mem::replace(&mut self.has_gathered, true) {
            self.unfinished = None;
            self.lookups.clear();
            // Without new sockets the restart finds nothing, but the path in use may still work.
            bind_all(&self.config.listen, &mut self.sockets).unwrap_or_default()
        } else {
            self.sockets.iter().map(|socket| socket.address).collect()
        };
        self.connection.start_ice(now, &addresses, &self.config.ice_servers);
    }

    /// Closes the sockets and streams that the connection has given up. A closed one has its last words to send.
    fn close_unneeded(&mut self) {
        if self.has_gathered && !self.connection.is_closed() {
            self.sockets.retain(|socket| self.connection.needs_socket(socket.address));
            self.streams.retain(|(id, _)| self.connection.needs_stream(*id));
        }
    }

    /// Starts the background work that the connection asks for, and returns whether there was any.
    fn start_requests(&mut self, now: Instant) -> bool {
        let mut has_started = false;
        while let Some(request) = self.connection.poll_request() {
            has_started = true;
            match request {
                Request::Resolve(id, endpoint) => self.lookups.push(Box::pin(async move {
                    let addresses = rockpool_os::resolve(&endpoint.to_string()).await.unwrap_or_else(|error| {
                        tracing::info!(%error, "cannot find a STUN or TURN server");
                        Vec::new()
                    });
                    Lookup::Server(id, addresses)
                })),
                Request::ResolveLocal(name) => {
                    let ipv4 = |socket: &Socket| match socket.address {
                        SocketAddr::V4(address) => Some(*address.ip()),
                        SocketAddr::V6(_) => None,
                    };
                    let interfaces: Vec<_> = self.sockets.iter().filter_map(ipv4).collect();
                    self.lookups.push(Box::pin(async move {
                        let address = mdns::resolve(&name, &interfaces).await;
                        tracing::debug!(name, ?address, "multicast DNS");
                        Lookup::LocalName(name, address)
                    }));
                }
                Request::FindRoute(address) => self.connection.handle_route(now, find_route(address)),
                Request::OpenStream(id, endpoint, at) => self.streams.push((id, TurnStream::open(endpoint, at))),
            }
        }
        has_started
    }

    /// Feeds the connection what has arrived. If it returns false, `context` is woken when more does.
    fn read(&mut self, context: &mut Context<'_>) -> bool {
        let (connection, mut may_read_more) = (&mut self.connection, false);
        for socket in &self.sockets {
            let mut read_at = None;
            may_read_more |= socket.receive(context, |remote, datagram| {
                let via = Via::Socket { local: socket.address, remote };
                connection.handle_datagram(*read_at.get_or_insert_with(Instant::now), via, datagram);
            });
        }
        self.streams.retain_mut(|(id, stream)| {
            let mut messages = Vec::new();
            let Poll::Ready(count) = stream.incoming.poll_recv_many(context, &mut messages, ROUND_STREAM_MESSAGES_MAX)
            else {
                return true;
            };
            may_read_more = true;
            let (now, via) = (Instant::now(), Via::Stream(*id));
            messages.iter_mut().for_each(|message| connection.handle_datagram(now, via, message));
            if count == 0 {
                connection.handle_unreachable(via);
            }
            count > 0
        });
        while let Poll::Ready(Some(lookup)) = self.lookups.poll_next_unpin(context) {
            match lookup {
                Lookup::Server(id, addresses) => {
                    connection.handle_resolved(
                        Instant::now(),
                        id,
                        &Vec::from_iter(addresses.into_iter().map(find_route)),
                    );
                }
                Lookup::LocalName(name, address) => connection.handle_local_name(&name, address),
            }
        }
        may_read_more
    }

    fn update_window(&mut self, now: Instant) {
        if let Some(window) = &mut self.window
            && let Some(stats) = self.connection.stats().filter(|stats| stats.peer_paces)
        {
            self.connection.set_receive_window(window.update(now, stats.bytes_received, stats.receive_buffer_bytes));
        }
    }

    /// Sends what the connection has ready, and returns whether to come back at once.
    fn write(&mut self, now: Instant) -> bool {
        let (mut written, mut has_failed) = (0, false);
        while written < ROUND_WRITE_BYTES_MAX {
            let next = self.unfinished.take();
            let Some((transmit, offset)) =
                next.or_else(|| Some((self.connection.poll_transmit(now, &mut self.buffer)?, 0)))
            else {
                return has_failed;
            };
            let bytes = &self.buffer[offset..transmit.bytes];
            let sent = match transmit.via {
                Via::Socket { local, remote } => match self.sockets.iter().find(|socket| socket.address == local) {
                    Some(socket) => socket.send(remote, bytes, transmit.segment_bytes),
                    None => Ok(bytes.len()),
                },
                Via::Stream(id) => {
                    self.streams.iter().filter(|(open, _)| *open == id).for_each(|(_, stream)| stream.send(bytes));
                    Ok(bytes.len())
                }
            };
            written += bytes.len();
            match sent {
                Ok(taken) => self.unfinished = (taken < bytes.len()).then_some((transmit, offset + taken)),
                Err(error) if error.kind() == ErrorKind::WouldBlock && transmit.may_wait => {
                    self.unfinished = Some((transmit, offset));
                    return false;
                }
                // The datagrams are lost, as they might be on the way. So are those that exceed the MTU.
                Err(error) => {
                    tracing::trace!(%error, via = ?transmit.via, "cannot send");
                    if matches!(error.kind(), ErrorKind::NetworkUnreachable | ErrorKind::InvalidInput) {
                        self.connection.handle_unreachable(transmit.via);
                        has_failed = true;
                    }
                }
            }
        }
        true
    }

    async fn finish_releases(mut self) {
        let released = std::future::poll_fn(|context| {
            if self.read(context) {
                context.waker().wake_by_ref();
            }
            self.write(Instant::now());
            if self.connection.has_allocations() { Poll::Pending } else { Poll::Ready(()) }
        });
        let _ = tokio::time::timeout(RELEASE_TIMEOUT, released).await;
    }
}
