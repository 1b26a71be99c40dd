//! The association's state and its public interface. `input`, `output` and `lifecycle` hold the rest of its methods.

mod input;
mod lifecycle;
mod output;

use std::collections::VecDeque;
use std::time::Duration;

use crate::config::MAX_BUFFER_BYTES;
use crate::receive::Receiver;
use crate::reset::Resets;
use crate::send::{Fragment, Limit, Sender};
use crate::time::{Micros, SECOND, micros};
use crate::wire::{Control, HEADER_BYTES, Init, TLV_BYTES, flag};
use crate::{CloseReason, Config, Event, Message, Received, Reliability, SendError, SendOptions, Stats};

/// The association ends when the peer owes an answer and is silent for this long. It outlasts an ICE restart.
const GIVE_UP_AFTER: Micros = 120 * SECOND;
/// Replies beyond this many are dropped, as the network might drop them.
const MAX_QUEUED_CONTROL: usize = 64;

/// The states of RFC 9260, section 4.
#[derive(Clone, Copy, PartialEq)]
enum State {
    Listening,
    CookieWait,
    CookieEchoed,
    Established,
    ShutdownPending,
    ShutdownSent,
    ShutdownReceived,
    ShutdownAckSent,
    Closed,
}

/// The timer of a chunk that is repeated until the peer answers.
#[derive(Clone, Copy)]
struct Retry {
    since: Micros,
    send_at: Micros,
    attempts: u32,
}

impl Retry {
    fn starting(now: Micros) -> Option<Self> {
        Some(Self { since: now, send_at: now, attempts: 0 })
    }
}

/// One SCTP association. `now` is the time since any fixed origin, from a monotonic clock.
pub struct Association {
    config: Config,
    state: State,
    now: Micros,
    local: Init,
    /// The peer's announcement, from its INIT ACK or from our cookie.
    peer: Option<Init>,
    /// The secret in our state cookies.
    nonce: [u8; 16],
    peer_cookie: Vec<u8>,
    /// The timer of the handshake or shutdown chunk that `state` calls for.
    retry: Option<Retry>,
    greeting: Option<Retry>,
    /// The time since which the peer has owed an answer without sending anything.
    silent_since: Option<Micros>,
    /// An INIT ACK to send, with the tag of the INIT that it answers.
    init_ack: Option<(u32, Control)>,
    control: VecDeque<Control>,
    events: VecDeque<Event>,
    sender: Sender,
    receiver: Receiver,
    resets: Resets,
    packets_sent: u64,
    packets_received: u64,
    packets_rejected: u64,
}

impl Association {
    /// Creates an association that answers the peer's INIT. `entropy` must be fresh random bytes.
    pub fn new(config: Config, entropy: [u8; 32]) -> Self {
        let config = config.clamped();
        let word = |at: usize| u32::from_be_bytes(std::array::from_fn(|index| entropy[at + index]));
        let local = Init {
            tag: word(0).max(1),
            window: config.unpaced_receive_window_bytes as u32,
            outbound_streams: config.streams,
            inbound_streams: config.streams,
            initial_tsn: word(4),
            forward_tsn: true,
            reconfig: true,
            zero_checksum: config.zero_checksum,
        };
        Self {
            state: State::Listening,
            now: 0,
            local,
            peer: None,
            nonce: std::array::from_fn(|index| entropy[16 + index]),
            peer_cookie: Vec::new(),
            retry: None,
            greeting: None,
            silent_since: None,
            init_ack: None,
            control: VecDeque::new(),
            events: VecDeque::new(),
            sender: Sender::new(&config, local.initial_tsn),
            receiver: Receiver::new(&config, 0),
            resets: Resets::new(local.initial_tsn),
            packets_sent: 0,
            packets_received: 0,
            packets_rejected: 0,
            config,
        }
    }

    /// Runs the timers that are due. Calling it early or late is harmless.
    pub fn handle_timeout(&mut self, now: Duration) {
        let now = self.observe(now);
        let waiting_since = self.retry.map(|retry| retry.since).or(self.silent_since);
        if waiting_since.is_some_and(|since| now >= since + GIVE_UP_AFTER) || self.sender.is_stuck(now) {
            self.close(CloseReason::Timeout);
        } else if self.is_established() {
            self.sender.handle_timeout(now);
        }
    }

    /// Returns when to call `handle_timeout` and then `poll_transmit`. Includes the pacing timer.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let mut next = self.retry.map(|retry| retry.send_at);
        if self.is_established() {
            let greeting = self.greeting.map(|retry| retry.send_at);
            let timers =
                [next, greeting, self.sender.poll_timeout(), self.receiver.poll_timeout(), self.resets.poll_timeout()];
            next = timers.into_iter().flatten().min();
        }
        next.map(Duration::from_micros)
    }

    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Takes the next item of the receive queue. Items that are not taken close the receive window.
    pub fn poll_receive(&mut self) -> Option<Received> {
        self.receiver.reassembly.pop()
    }

    /// Queues a message. This is allowed before the handshake completes, though a message is dropped then if the peer
    /// does not grant its stream.
    pub fn send(&mut self, now: Duration, message: Message, options: SendOptions) -> Result<(), SendError> {
        let now = self.observe(now);
        let Message { stream, ppid, payload } = message;
        let unsent = self.unsent_bytes();
        if !self.accepts_messages() {
            return Err(SendError::Closed);
        } else if payload.is_empty() {
            return Err(SendError::Empty);
        } else if payload.len() > self.config.max_send_message_bytes {
            return Err(SendError::TooLarge { max_bytes: self.config.max_send_message_bytes });
        } else if stream >= self.outbound_streams() {
            return Err(SendError::InvalidStream);
        } else if self.resets.is_pending(stream) {
            return Err(SendError::Resetting);
        } else if unsent > 0 && unsent + payload.len() > self.config.send_buffer_bytes {
            return Err(SendError::BufferFull);
        }
        let limit = match options.reliability {
            Reliability::Reliable => Limit::None,
            Reliability::MaxRetransmits(count) => Limit::Retransmits(count),
            Reliability::Lifetime(lifetime) => Limit::Deadline(now + micros(lifetime)),
        };
        let flags = flag::BEGIN | flag::END | if options.unordered { flag::UNORDERED } else { 0 };
        self.sender.queue.push(Fragment { payload, limit, ppid, stream, ssn: 0, flags });
        Ok(())
    }

    /// Sets a stream's weight in fair queueing (RFC 8831: 128 low, 256 the default, 512 high, 1024 extra high).
    /// A reset restores the default.
    pub fn set_priority(&mut self, stream: u16, priority: u16) {
        self.sender.queue.set_priority(stream, priority);
    }

    /// Resets an outgoing stream after its queued messages are acknowledged.
    pub fn reset_stream(&mut self, stream: u16) {
        self.resets.start(stream);
    }

    /// Tells the association that ICE chose another path, so that it measures the path again.
    pub fn handle_path_change(&mut self, now: Duration) {
        let now = self.observe(now);
        self.silent_since = None;
        self.sender.handle_path_change(now);
    }

    /// Limits path MTU discovery on the current path to less than [`Config::max_packet_bytes`], or lifts that limit.
    pub fn set_max_packet_bytes(&mut self, bytes: usize) {
        let bytes = bytes.clamp(self.config.base_packet_bytes, self.config.max_packet_bytes) & !3;
        self.sender.mtu.set_max(bytes);
    }

    /// Changes [`Config::receive_window_bytes`], for example to share a memory budget between associations.
    pub fn set_receive_window(&mut self, bytes: usize) {
        self.config.receive_window_bytes = bytes.clamp(self.config.unpaced_receive_window_bytes, MAX_BUFFER_BYTES);
        if self.sender.peer_is_own {
            self.receiver.set_peer_is_own(&self.config);
        }
    }

    /// Returns whether the handshake is complete and the association has not closed yet.
    pub fn is_established(&self) -> bool {
        !matches!(self.state, State::Listening | State::CookieWait | State::CookieEchoed | State::Closed)
    }

    /// Returns whether neither side has begun to close the association.
    #[doc(hidden)]
    pub fn accepts_messages(&self) -> bool {
        matches!(self.state, State::Listening | State::CookieWait | State::CookieEchoed | State::Established)
    }

    pub fn is_closed(&self) -> bool {
        self.state == State::Closed
    }

    /// Returns the number of streams usable in both directions, once the handshake is complete.
    pub fn streams(&self) -> Option<u16> {
        let peer = self.peer.filter(|_| self.is_established())?;
        Some(self.outbound_streams().min(peer.outbound_streams))
    }

    /// Returns the bytes queued and not yet transmitted, over all streams.
    pub fn unsent_bytes(&self) -> usize {
        self.sender.queue.unsent_bytes()
    }

    pub fn stream_unsent_bytes(&self, stream: u16) -> usize {
        self.sender.queue.stream_unsent_bytes(stream)
    }

    pub fn stats(&self) -> Stats {
        Stats {
            receive_buffer_bytes: self.receiver.reassembly.buffered_bytes(),
            bytes_received: self.receiver.reassembly.delivered_bytes(),
            packets_sent: self.packets_sent,
            packets_received: self.packets_received,
            packets_rejected: self.packets_rejected,
            ..self.sender.stats()
        }
    }

    /// Converts the caller's time, which never goes backwards inside the association.
    fn observe(&mut self, now: Duration) -> Micros {
        self.now = self.now.max(micros(now));
        self.now
    }

    fn queue_control(&mut self, kind: u8, value: Vec<u8>) {
        if self.control.len() < MAX_QUEUED_CONTROL && self.fits_a_packet(&value) {
            self.control.push_back(Control { kind, value });
        }
    }

    fn fits_a_packet(&self, chunk_value: &[u8]) -> bool {
        HEADER_BYTES + TLV_BYTES + chunk_value.len() <= self.config.max_packet_bytes
    }

    fn outbound_streams(&self) -> u16 {
        self.peer.map_or(u16::MAX, |peer| peer.inbound_streams).min(self.config.streams)
    }
}
