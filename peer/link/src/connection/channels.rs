//! A link's two data channels on an SCTP association (RFC 8831), opened in band (DCEP, RFC 8832).

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use rockpool_peer_core::ChannelId;
use rockpool_sctp::{Association, Message, Received, Reliability, SendOptions};

/// All channels, in the order of [`channel_index`].
pub(crate) const CHANNELS: [ChannelId; 2] = [ChannelId::Reliable, ChannelId::Unreliable];

const PPID_CONTROL: u32 = 50;
const PPID_BINARY: u32 = 53;
const PPID_EMPTY_STRING: u32 = 56;
const PPID_EMPTY_BINARY: u32 = 57;

const DCEP_ACK: u8 = 2;
const DCEP_OPEN: u8 = 3;
const DCEP_OPEN_HEADER_BYTES: usize = 12;

pub(crate) fn channel_index(channel: ChannelId) -> usize {
    usize::from(channel == ChannelId::Unreliable)
}

/// How a channel is announced and sent.
struct Kind {
    label: &'static str,
    channel_type: u8,
    /// The weight in the association's fair queueing.
    priority: u16,
    options: SendOptions,
}

fn kind(channel: ChannelId) -> Kind {
    match channel {
        ChannelId::Reliable => {
            Kind { label: "rockpool", channel_type: 0x00, priority: 256, options: SendOptions::default() }
        }
        // Live media is useless when late, so it gets the larger share while history is copied. Chat is never starved.
        ChannelId::Unreliable => Kind {
            label: "rockpool-live",
            channel_type: 0x81,
            priority: 1024,
            options: SendOptions { unordered: true, reliability: Reliability::MaxRetransmits(0) },
        },
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum ChannelEvent {
    Open(ChannelId),
    Frame(ChannelId, Bytes),
    /// The reliable channel is closed, which ends the link.
    Closed,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Unannounced,
    /// We announced the channel on this stream, and wait for the peer's first message.
    Opening(u16),
    Open(u16),
    Closed,
}

pub(super) struct Channels {
    pub(super) sctp: Association,
    states: [State; 2],
    events: VecDeque<ChannelEvent>,
}

impl Channels {
    pub(super) fn new(sctp: Association) -> Channels {
        Channels { sctp, states: [State::Unannounced; 2], events: VecDeque::new() }
    }

    /// Announces both channels. The DTLS client uses even streams, and the server odd ones.
    pub(super) fn open(&mut self, now: Duration, is_dtls_client: bool) {
        for (channel, stream) in CHANNELS.into_iter().zip([0, 2].map(|even| even + u16::from(!is_dtls_client))) {
            self.send_control(now, stream, encode_open(&kind(channel)));
            self.sctp.set_priority(stream, kind(channel).priority);
            self.states[channel_index(channel)] = State::Opening(stream);
        }
    }

    pub(super) fn is_closed(&self, channel: ChannelId) -> bool {
        self.states[channel_index(channel)] == State::Closed || !self.sctp.accepts_messages()
    }

    pub(super) fn unsent_bytes(&self, channel: ChannelId) -> usize {
        self.stream_of(channel).map_or(0, |stream| self.sctp.stream_unsent_bytes(stream))
    }

    /// Queues a frame. A reliable frame that cannot be queued closes its channel, so that none is ever skipped.
    pub(super) fn send(&mut self, now: Duration, channel: ChannelId, frame: Bytes) {
        // Closing the channel during a shutdown would discard the frames before this one.
        let Some(stream) = self.stream_of(channel).filter(|_| self.sctp.accepts_messages()) else { return };
        let (ppid, payload) =
            if frame.is_empty() { (PPID_EMPTY_BINARY, Bytes::from_static(&[0])) } else { (PPID_BINARY, frame) };
        if let Err(error) = self.sctp.send(now, Message { stream, ppid, payload }, kind(channel).options) {
            tracing::debug!(%error, ?channel, "cannot send a frame");
            if channel == ChannelId::Reliable {
                self.close(channel);
            }
        }
    }

    /// Returns the next event. Frames that are not taken stay in the association and close its receive window.
    pub(super) fn poll_event(&mut self, now: Duration) -> Option<ChannelEvent> {
        while self.events.is_empty() {
            match self.sctp.poll_receive()? {
                Received::Message(message) => self.handle_message(now, message),
                Received::Reset { stream } => self.channel_on(stream).into_iter().for_each(|it| self.close(it)),
                Received::ResetAll => self.close(ChannelId::Reliable),
            }
        }
        self.events.pop_front()
    }

    fn handle_message(&mut self, now: Duration, Message { stream, ppid, payload }: Message) {
        let Some(channel) = self.channel_on(stream) else {
            if ppid == PPID_CONTROL && payload.first() == Some(&DCEP_OPEN) {
                self.accept(now, stream, &payload);
            }
            return;
        };
        // An unordered frame can overtake the acknowledgement, and confirms the channel as well.
        if self.states[channel_index(channel)] == State::Opening(stream) {
            self.set_open(channel, stream);
        }
        match ppid {
            PPID_CONTROL => {}
            PPID_EMPTY_STRING | PPID_EMPTY_BINARY => self.events.push_back(ChannelEvent::Frame(channel, Bytes::new())),
            _ => self.events.push_back(ChannelEvent::Frame(channel, payload)),
        }
    }

    fn accept(&mut self, now: Duration, stream: u16, open: &[u8]) {
        let wanted = CHANNELS.into_iter().find(|channel| {
            decode_label(open) == Some(kind(*channel).label.as_bytes())
                && self.states[channel_index(*channel)] == State::Unannounced
        });
        let Some(channel) = wanted else {
            tracing::debug!(stream, "closing an unknown or duplicate channel");
            return self.sctp.reset_stream(stream);
        };
        self.sctp.set_priority(stream, kind(channel).priority);
        self.send_control(now, stream, Bytes::from_static(&[DCEP_ACK]));
        self.set_open(channel, stream);
    }

    fn set_open(&mut self, channel: ChannelId, stream: u16) {
        self.states[channel_index(channel)] = State::Open(stream);
        self.events.push_back(ChannelEvent::Open(channel));
    }

    fn close(&mut self, channel: ChannelId) {
        if let Some(stream) = self.stream_of(channel) {
            self.sctp.reset_stream(stream);
        }
        self.states[channel_index(channel)] = State::Closed;
        self.events.extend((channel == ChannelId::Reliable).then_some(ChannelEvent::Closed));
    }

    fn send_control(&mut self, now: Duration, stream: u16, payload: Bytes) {
        if let Err(error) = self.sctp.send(now, Message { stream, ppid: PPID_CONTROL, payload }, SendOptions::default())
        {
            tracing::debug!(%error, stream, "cannot open a channel");
        }
    }

    fn stream_of(&self, channel: ChannelId) -> Option<u16> {
        match self.states[channel_index(channel)] {
            State::Opening(stream) | State::Open(stream) => Some(stream),
            State::Unannounced | State::Closed => None,
        }
    }

    fn channel_on(&self, stream: u16) -> Option<ChannelId> {
        CHANNELS.into_iter().find(|channel| self.stream_of(*channel) == Some(stream))
    }
}

/// Encodes `DATA_CHANNEL_OPEN`, with no retransmissions as the reliability parameter and no subprotocol.
fn encode_open(kind: &Kind) -> Bytes {
    let label_bytes = u16::try_from(kind.label.len()).expect("our labels are short").to_be_bytes();
    let (start, priority) = ([DCEP_OPEN, kind.channel_type], kind.priority.to_be_bytes());
    [&start[..], &priority, &[0; 4], &label_bytes, &[0; 2], kind.label.as_bytes()].concat().into()
}

fn decode_label(open: &[u8]) -> Option<&[u8]> {
    let (header, rest) = open.split_first_chunk::<DCEP_OPEN_HEADER_BYTES>()?;
    rest.get(..usize::from(u16::from_be_bytes([header[8], header[9]])))
}

#[cfg(test)]
mod tests {
    use rockpool_sctp::Config;

    use super::*;

    struct Pair {
        ends: [Channels; 2],
        now: Duration,
    }

    impl Pair {
        fn open() -> Pair {
            let ends = [1, 2].map(|seed| Channels::new(Association::new(Config::default(), [seed; 32])));
            let mut pair = Pair { ends, now: Duration::ZERO };
            pair.ends.iter_mut().for_each(|end| end.sctp.connect(Duration::ZERO));
            pair.ends[0].open(Duration::ZERO, false);
            for events in pair.run() {
                assert!(CHANNELS.iter().all(|channel| events.contains(&ChannelEvent::Open(*channel))), "{events:?}");
            }
            pair
        }

        /// Exchanges packets for a second, and returns each end's events.
        fn run(&mut self) -> [Vec<ChannelEvent>; 2] {
            let (mut events, mut packet) = ([Vec::new(), Vec::new()], [0; 2048]);
            for side in [0, 1].repeat(100) {
                self.now += Duration::from_millis(5);
                self.ends[side].sctp.handle_timeout(self.now);
                events[side].extend(std::iter::from_fn(|| self.ends[side].poll_event(self.now)));
                while let Some(bytes) = self.ends[side].sctp.poll_transmit(self.now, &mut packet) {
                    self.ends[1 - side].sctp.handle_packet(self.now, &packet[..bytes]);
                }
            }
            events
        }
    }

    /// An unknown channel, as a later version might open, is closed without affecting the link.
    #[test]
    fn unknown_duplicate_and_malformed_channels_do_not_close_the_link() {
        let mut pair = Pair::open();
        let known = kind(ChannelId::Reliable);
        let strays = [encode_open(&Kind { label: "later", ..kind(ChannelId::Reliable) }), encode_open(&known)];
        for (open, stream) in strays.into_iter().chain([encode_open(&known).slice(..14)]).zip([5, 7, 9]) {
            pair.ends[0].send_control(pair.now, stream, open);
        }
        assert_eq!(pair.run(), [vec![], vec![]]);
        let frames = [Bytes::from("still here"), Bytes::new()];
        frames.iter().for_each(|frame| pair.ends[0].send(pair.now, ChannelId::Reliable, frame.clone()));
        assert_eq!(pair.run()[1], frames.map(|frame| ChannelEvent::Frame(ChannelId::Reliable, frame)));
    }

    #[test]
    fn only_the_reliable_channel_ends_the_link() {
        let mut pair = Pair::open();
        pair.ends[0].close(ChannelId::Unreliable);
        assert_eq!(pair.run(), [vec![], vec![]]);
        assert!(pair.ends[1].is_closed(ChannelId::Unreliable));
        pair.ends[0].close(ChannelId::Reliable);
        assert_eq!(pair.run()[1], [ChannelEvent::Closed]);
    }
}
