//! The ends of a handshake and of a session without ICE, for `tests/fuzz`.

use std::sync::LazyLock;
use std::time::Instant;

use rockpool_sctp::{Association, Config};

use super::channels::{ChannelEvent, Channels};
use super::dtls::{Handshake, Identity};
use super::keys::TrafficKey;
use super::record::{OVERHEAD_BYTES, PAYLOAD_OFFSET, Records};
use super::session::{Session, TRANSMIT_BUFFER_BYTES};

pub struct HandshakeEnd(Handshake);

impl HandshakeEnd {
    /// Starts a handshake. All ends in a process have one certificate, and trust it.
    pub fn new(now: Instant, is_client: bool) -> HandshakeEnd {
        static IDENTITY: LazyLock<Identity> = LazyLock::new(|| {
            let crypto = rtc_ice::crypto::default_provider().expect("a provider is compiled in");
            Identity::generate(&*crypto).expect("a key can be generated")
        });
        let crypto = rtc_ice::crypto::default_provider().expect("a provider is compiled in");
        let mut handshake =
            Handshake::new(crypto, &IDENTITY, is_client, IDENTITY.fingerprint).expect("the settings are valid");
        handshake.start(now).expect("a first flight needs no input");
        HandshakeEnd(handshake)
    }

    /// Returns whether the handshake can still succeed.
    pub fn receive(&mut self, now: Instant, datagram: &[u8]) -> bool {
        self.0.handle_datagram(now, datagram).is_ok() && self.0.handle_timeout(now).is_ok()
    }

    pub fn transmit(&mut self) -> Vec<Vec<u8>> {
        std::iter::from_fn(|| self.0.poll_datagram()).map(Vec::from).collect()
    }
}

/// A session with fixed keys, which sends each frame back if it is the server.
pub struct SessionEnd {
    session: Session,
    is_client: bool,
    /// The number of frames received.
    pub frames: usize,
}

fn records(is_client: bool) -> Records {
    let [write, read] =
        [is_client, !is_client].map(|side| TrafficKey { key: [u8::from(side); 16].into(), salt: [7; 4] });
    Records::new(&write, &read)
}

impl SessionEnd {
    pub fn new(now: Instant, is_client: bool, opens_channels: bool) -> SessionEnd {
        let channels = Channels::new(Association::new(Config::default(), [1 + u8::from(is_client); 32]));
        let mut session = Session::new(now, records(is_client), channels);
        let clock = session.clock(now);
        session.channels.sctp.connect(clock);
        if opens_channels {
            session.channels.open(clock, is_client);
        }
        SessionEnd { session, is_client, frames: 0 }
    }

    /// Returns a function that makes a client's records from a content type and a plaintext.
    pub fn client_sealer() -> impl FnMut(u8, &[u8]) -> Option<Vec<u8>> {
        let mut records = records(true);
        move |content_type, plaintext| {
            let mut record = vec![0; OVERHEAD_BYTES + plaintext.len()];
            record[PAYLOAD_OFFSET..][..plaintext.len()].copy_from_slice(plaintext);
            records.seal(content_type, &mut record, plaintext.len()).map(|_| record)
        }
    }

    pub fn association(&mut self) -> &mut Association {
        &mut self.session.channels.sctp
    }

    /// Returns whether the datagram had an authentic record.
    pub fn receive(&mut self, now: Instant, datagram: &[u8]) -> bool {
        let contents = self.session.handle_datagram(now, &mut datagram.to_vec());
        let clock = self.session.clock(now);
        while let Some(event) = self.session.channels.poll_event(clock) {
            let ChannelEvent::Frame(channel, frame) = event else { continue };
            self.frames += 1;
            if !self.is_client {
                self.session.channels.send(clock, channel, frame);
            }
        }
        contents.is_authentic
    }

    pub fn transmit(&mut self, now: Instant) -> Vec<Vec<u8>> {
        if self.session.poll_closed().is_some() {
            return self.session.close(now);
        }
        let (clock, mut buffer) = (self.session.clock(now), vec![0; TRANSMIT_BUFFER_BYTES]);
        self.association().handle_timeout(clock);
        std::iter::from_fn(|| self.session.poll_batch(now, &mut buffer).map(|(bytes, _)| buffer[..bytes].to_vec()))
            .collect()
    }
}
