//! Links: one WebRTC connection to another device, with a reliable and an unreliable channel in it.
//!
//! Two devices keep two links, so that a transfer never delays a word: SCTP has no interleaving, and a full send buffer
//! holds up every channel of its association. A [`Link`] is one of the two:
//!
//! ```text
//!   offerer                        answerer
//!   create_offer ----- sdp ----->  accept_offer
//!   apply_answer <---- sdp ------
//!         <-------- candidates, both ways, as they are found -------->
//!   LinkEvent::Connected           LinkEvent::Connected  with the certificate that the other side showed
//!   LinkEvent::Open                LinkEvent::Open       a channel takes frames: one event for each channel
//!   LinkEvent::Frame ...                                 one event for each message
//!   LinkEvent::Closed                                    last event, once
//! ```
//!
//! **Who is there.** The library compares the certificate of the handshake with the description's fingerprint (its default,
//! and nothing here turns it off). The description is signed by the device; `Connected` carries the SHA-256 of the
//! certificate that was really used, so that the machine compares it once more with what was signed.
//!
//! Nothing outside this folder names a type of `webrtc`. The library's traits are sealed, so they cannot be mocked:
//! a link without a network has to provide [`LinkEvent`] and [`FrameSender`] instead.
//!
//! **Channels.** The offerer opens both. Chat and files use the reliable one; the link ends with it. The unreliable
//! one never sends anything twice; it is there from the start, because opening it later would take another offer. Channels
//! with any other label, or a second one with a label of ours, are closed and change nothing.
//!
//! **Back-pressure.** Sending waits while [`SEND_BUFFER_BYTES_MAX`] are unsent in the channel. Receiving: events wait in a
//! bounded queue; when its reader falls behind, the library stops reading, the SCTP window closes and the sender waits.
//!
//! **Cycles.** The library keeps the handler, the handler keeps only a queue's sending end, and the task that reads the
//! channel ends when the link closes. A link that is dropped closes itself; [`Link::close`] waits for it.

mod bridge;
mod ice;
mod machine;
mod network;
mod path;
mod pump;
mod socket;
mod stream;
mod trial;

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rtc::ice::mdns::MulticastDnsMode;
use tokio::sync::{mpsc, watch};
use webrtc::data_channel::{DataChannel, RTCDataChannelInit};
use webrtc::peer_connection::{
    PeerConnection, PeerConnectionBuilder, RTCIceCandidateInit, RTCSessionDescription, SettingEngineBuilder,
};

use rockpool_peer_core::ChannelId;
use rockpool_proto::limits;

pub use ice::{Carrier, Endpoint, IceServer, IceServerError};
pub use machine::is_from_this_machine;
pub use network::Network;
pub use path::{Obstacle, Path, Side, Way};
pub use trial::try_relay;

/// Unsent bytes in a channel above which sending waits.
pub const SEND_BUFFER_BYTES_MAX: usize = 1024 * 1024;
/// Received messages that wait for their reader.
const EVENTS_QUEUED_MAX: usize = 64;
/// Candidates that wait for the description they belong to.
const CANDIDATES_WAITING_MAX: usize = 64;
/// Characters in a session description. Ours have about 600; a browser's with data only about 1,500.
const DESCRIPTION_BYTES_MAX: usize = 32 * 1024;
/// Window that a device grants its peers, in bytes, where the socket's buffer can hold it.
const RECEIVE_WINDOW_BYTES: usize = 1024 * 1024;
/// SCTP packets on a link that stays on the machine. Larger ones gain little more, and eight fit one offloaded write.
const ONE_MACHINE_MTU_BYTES: u32 = 8_000;
/// Least window: it must hold two of the largest messages.
const RECEIVE_WINDOW_BYTES_MIN: usize = 2 * limits::PEER_FRAME_BYTES_MAX;
/// Without a sign of life for this long a link is disconnected, and after the second time it has failed.
const ICE_DISCONNECTED: Duration = Duration::from_secs(5);
const ICE_FAILED: Duration = Duration::from_secs(10);
const ICE_KEEPALIVE: Duration = Duration::from_secs(1);
/// Checks of one pair of candidates, 200 ms apart. Two NATs open only while both sides try, and the library's seven can be
/// over before the other side has heard of ours.
const ICE_CHECKS_MAX: u16 = 25;
/// How often a relay is renewed. The library does not repeat a renewal that met a stale nonce, and its next would be too late.
const RELAY_RENEWAL: Duration = Duration::from_secs(70);

const FLUSH_POLL: Duration = Duration::from_millis(2);
/// The channels of a connection, with their labels.
const CHANNELS: [(ChannelId, &str); 2] = [(ChannelId::Reliable, "rockpool"), (ChannelId::Unreliable, "rockpool-live")];

/// Settings of links, the same for all of a process.
#[derive(Clone, Debug)]
pub struct LinkConfig {
    /// Where to listen, as `address:port`. A wildcard stands for every interface except loopback.
    pub listen: Vec<String>,
    /// STUN and TURN servers.
    pub ice_servers: Vec<IceServer>,
    /// Bytes of SCTP packet in one datagram. The default passes every path; only what never leaves the machine may have more.
    pub mtu_bytes: Option<u32>,
    /// Window that this device grants, in bytes; by default 1 MiB or what the socket buffers can hold.
    pub receive_window_bytes: Option<u32>,
}

impl Default for LinkConfig {
    fn default() -> Self {
        let listen = ["127.0.0.1:0", "0.0.0.0:0", "[::]:0"].map(str::to_owned).to_vec();
        Self { listen, ice_servers: Vec::new(), mtu_bytes: None, receive_window_bytes: None }
    }
}

impl LinkConfig {
    /// Settings for a link whose other end is on this machine too.
    #[must_use]
    pub fn on_one_machine(&self) -> LinkConfig {
        LinkConfig { mtu_bytes: Some(ONE_MACHINE_MTU_BYTES), ..self.clone() }
    }
}

/// Why a link could not be made or used.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// The other side sent something that is no session description or candidate of ours.
    #[error("not acceptable from the other device: {0}")]
    Refused(String),
    /// A message larger than a frame may be.
    #[error("a frame of {found} bytes, where at most {limit} are allowed")]
    Oversized {
        /// The frame's size in bytes.
        found: usize,
        /// The largest size allowed, in bytes.
        limit: usize,
    },
    /// The link is closed or not open yet.
    #[error("the link is not open")]
    NotOpen,
    /// The network or the library failed.
    #[error("WebRTC: {0}")]
    Transport(#[from] webrtc::error::Error),
}

/// A candidate as it travels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkCandidate {
    /// RFC 8839's candidate attribute.
    pub candidate: String,
    /// Which media section, by name.
    pub sdp_mid: String,
    /// Which media section, by place.
    pub sdp_mline_index: u16,
}

/// What happens on a link.
#[derive(Debug)]
pub enum LinkEvent {
    /// A candidate of this side, to be sent to the other; `None` when there are no more.
    Candidate(Option<LinkCandidate>),
    /// DTLS is up; SHA-256 of the certificate that the other side used.
    Connected([u8; 32]),
    /// A channel takes frames.
    Open(ChannelId, FrameSender),
    /// A message.
    Frame(ChannelId, Bytes),
    /// The path is lost for now.
    Disconnected,
    /// The link is of no use any more, and why. The last event.
    Closed(String),
}

/// Sends frames over an open link. Cheap to clone.
#[derive(Clone)]
pub struct FrameSender {
    channel: Arc<dyn DataChannel>,
}

impl std::fmt::Debug for FrameSender {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "FrameSender({})", self.channel.id())
    }
}

impl FrameSender {
    /// Sends one message, after waiting until the buffer has room.
    pub async fn send(&self, frame: BytesMut) -> Result<(), LinkError> {
        if frame.len() > limits::PEER_FRAME_BYTES_MAX {
            return Err(LinkError::Oversized { found: frame.len(), limit: limits::PEER_FRAME_BYTES_MAX });
        }
        self.channel.send(frame).await.map_err(|error| match error {
            webrtc::error::Error::ErrDataChannelClosed | webrtc::error::Error::ErrDataChannelNotOpen => {
                LinkError::NotOpen
            }
            other => other.into(),
        })
    }
}

impl FrameSender {
    /// Whether the other side has nearly all that was sent: what must not come late is better dropped than queued.
    pub async fn is_idle(&self) -> bool {
        self.channel.outstanding_bytes().await.is_ok_and(|bytes| bytes <= limits::PEER_FRAME_BYTES_MAX)
    }

    /// Waits until the other side has all that was sent. Whoever calls it sets a deadline.
    pub async fn flush(&self) {
        // The library tells of a falling buffer, not of an empty one.
        while self.channel.outstanding_bytes().await.is_ok_and(|bytes| bytes > 0) {
            tokio::time::sleep(FLUSH_POLL).await;
        }
    }
}

/// What has to wait until the other side's description is known.
enum Remote {
    /// Not known yet; its candidates, in order of arrival.
    Awaited(Vec<LinkCandidate>),
    /// Known and applied.
    Applied,
}

/// One WebRTC connection. See the module's text for the order of calls.
pub struct Link {
    connection: Arc<dyn PeerConnection>,
    remote: tokio::sync::Mutex<Remote>,
    pump: pump::Pump,
    bridges: parking_lot::Mutex<bridge::Bridges>,
    closed: watch::Sender<bool>,
}

impl Link {
    /// Binds sockets and makes a connection that does nothing yet.
    pub async fn new(config: &LinkConfig) -> Result<(Self, mpsc::Receiver<LinkEvent>), LinkError> {
        let (events_tx, events) = mpsc::channel(EVENTS_QUEUED_MAX);
        let (closed, closed_rx) = watch::channel(false);
        let window = config.receive_window_bytes.unwrap_or_else(|| {
            let fits = socket::granted_receive_bytes().clamp(RECEIVE_WINDOW_BYTES_MIN, RECEIVE_WINDOW_BYTES);
            u32::try_from(fits).expect("at most RECEIVE_WINDOW_BYTES, which fits")
        });
        let mut settings = SettingEngineBuilder::new()
            .with_ice_timeouts(Some(ICE_DISCONNECTED), Some(ICE_FAILED), Some(ICE_KEEPALIVE))
            .with_ice_connection_attempts(None, Some(ICE_CHECKS_MAX))
            .with_turn_allocation_refresh_interval_cap(RELAY_RENEWAL)
            .with_include_loopback_candidate(true)
            // Resolving browsers' `.local` names needs a multicast socket, and a host without one could not connect at all.
            .with_multicast_dns_mode(MulticastDnsMode::Disabled)
            .with_discard_local_candidates_during_ice_restart(true)
            .with_sctp_max_receive_buffer_size(window);
        if let Some(mtu_bytes) = config.mtu_bytes {
            settings = settings.with_sctp_mtu(mtu_bytes);
        }
        let pump = pump::Pump::new(events_tx, closed_rx);
        let mut bridges = bridge::Bridges::default();
        let connection: Arc<dyn PeerConnection> = Arc::new(
            PeerConnectionBuilder::new()
                .with_configuration(bridges.configure(&config.ice_servers, &pump))
                .with_setting_engine(settings.build())
                .with_handler(Arc::new(pump.handler()))
                .with_runtime(Arc::new(socket::TunedRuntime))
                .with_udp_addrs(config.listen.clone())
                .with_data_channel_send_buffer_limit(SEND_BUFFER_BYTES_MAX)
                .build()
                .await?,
        );
        pump.set_connection(Arc::downgrade(&connection));
        let remote = tokio::sync::Mutex::new(Remote::Awaited(Vec::new()));
        Ok((Self { connection, remote, pump, bridges: bridges.into(), closed }, events))
    }

    /// Opens the channels and returns the offer to sign and send.
    pub async fn create_offer(&self) -> Result<String, LinkError> {
        for (id, label) in CHANNELS {
            let init = match id {
                ChannelId::Reliable => RTCDataChannelInit { ordered: true, ..Default::default() },
                ChannelId::Unreliable => {
                    RTCDataChannelInit { ordered: false, max_retransmits: Some(0), ..Default::default() }
                }
            };
            self.pump.read(self.connection.create_data_channel(label, Some(init)).await?);
        }
        let offer = self.connection.create_offer(None).await?;
        let sdp = offer.sdp.clone();
        self.connection.set_local_description(offer).await?;
        Ok(machine::marked(sdp))
    }

    /// Other servers, or other credentials for the same. They count from the next description on.
    pub async fn set_ice_servers(&self, servers: &[IceServer]) -> Result<(), LinkError> {
        let wanted = self.bridges.lock().configure(servers, &self.pump);
        if wanted.ice_servers() != self.connection.get_configuration().await.ice_servers() {
            self.connection.set_configuration(wanted).await?;
        }
        Ok(())
    }

    /// A new offer for a connection that lost its path: other candidates, the same channels and their unsent data.
    pub async fn restart(&self) -> Result<String, LinkError> {
        self.pump.gathers_anew();
        self.connection.restart_ice().await?;
        let offer = self.connection.create_offer(None).await?;
        let sdp = offer.sdp.clone();
        *self.remote.lock().await = Remote::Awaited(Vec::new());
        self.connection.set_local_description(offer).await?;
        Ok(machine::marked(sdp))
    }

    /// Takes the other side's offer, a first or a restart's, and returns the answer to sign and send.
    pub async fn accept_offer(&self, sdp: &str) -> Result<String, LinkError> {
        let offer = RTCSessionDescription::offer(checked(sdp)?).map_err(refused)?;
        self.pump.gathers_anew();
        self.apply_remote(offer).await?;
        let answer = self.connection.create_answer(None).await?;
        let answer_sdp = answer.sdp.clone();
        self.connection.set_local_description(answer).await?;
        Ok(machine::marked(answer_sdp))
    }

    /// Takes the answer to our offer.
    pub async fn apply_answer(&self, sdp: &str) -> Result<(), LinkError> {
        let answer = RTCSessionDescription::answer(checked(sdp)?).map_err(refused)?;
        self.apply_remote(answer).await
    }

    /// Takes a candidate of the other side, at any time: before its description it waits.
    pub async fn add_candidate(&self, candidate: LinkCandidate) -> Result<(), LinkError> {
        let mut remote = self.remote.lock().await;
        match &mut *remote {
            Remote::Awaited(waiting) if waiting.len() == CANDIDATES_WAITING_MAX => {
                Err(LinkError::Refused("more candidates than any device has".into()))
            }
            Remote::Awaited(waiting) => {
                waiting.push(candidate);
                Ok(())
            }
            Remote::Applied => self.add(candidate).await,
        }
    }

    /// Waits until a path is chosen: the first, or one after a loss or a restart.
    pub async fn path_found(&self) {
        self.pump.path_found().await;
    }

    /// The path in use, if there is one.
    pub async fn path(&self) -> Option<Path> {
        let ice = self.connection.sctp().await?.transport().ice_transport();
        let pair = ice.get_selected_candidate_pair().await.ok()??;
        let (ours, theirs) = (ice.get_local_candidates().await.ok()?, ice.get_remote_candidates().await.ok()?);
        let here = path::End { chosen: pair.local(), found: &ours };
        let there = path::End { chosen: pair.remote(), found: &theirs };
        let bridges = self.bridges.lock();
        Some(Path {
            way: path::way(&here, &there, bridges.has_stun()),
            carrier: bridges.carrier(self.pump.server_of(pair.local()).as_deref()),
            remote: path::address(pair.remote())?,
        })
    }

    /// Closes the link and waits until its sockets are free. `Closed` follows on the events.
    pub async fn close(&self) {
        self.closed.send_replace(true);
        if let Err(error) = self.connection.close().await {
            tracing::debug!(%error, "closing a link");
        }
    }

    async fn apply_remote(&self, description: RTCSessionDescription) -> Result<(), LinkError> {
        let mut remote = self.remote.lock().await;
        self.connection.set_remote_description(description).await.map_err(refused)?;
        if let Remote::Awaited(waiting) = std::mem::replace(&mut *remote, Remote::Applied) {
            for candidate in waiting {
                // One unusable candidate costs one path, not the link.
                if let Err(error) = self.add(candidate).await {
                    tracing::debug!(%error, "a candidate that cannot be used");
                }
            }
        }
        Ok(())
    }

    async fn add(&self, candidate: LinkCandidate) -> Result<(), LinkError> {
        let init = RTCIceCandidateInit {
            candidate: candidate.candidate,
            sdp_mid: Some(candidate.sdp_mid),
            sdp_mline_index: Some(candidate.sdp_mline_index),
            ..Default::default()
        };
        self.connection.add_ice_candidate(init).await.map_err(refused)
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        if self.closed.send_replace(true) {
            return;
        }
        // The library's driver runs on after its handle is gone: only `close` ends it. Without a runtime all is ending.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let connection = self.connection.clone();
            runtime.spawn(async move { connection.close().await });
        }
    }
}

fn checked(sdp: &str) -> Result<String, LinkError> {
    if sdp.len() > DESCRIPTION_BYTES_MAX {
        return Err(LinkError::Oversized { found: sdp.len(), limit: DESCRIPTION_BYTES_MAX });
    }
    Ok(sdp.to_owned())
}

fn refused(error: webrtc::error::Error) -> LinkError {
    LinkError::Refused(error.to_string())
}

#[cfg(test)]
mod tests {
    use webrtc::data_channel::DataChannelEvent;

    use super::*;

    /// What a later version opens beside our channels is closed, and the link goes on.
    #[tokio::test(flavor = "multi_thread")]
    async fn channels_that_nobody_reads_end_nothing() {
        let config = LinkConfig { listen: vec!["127.0.0.1:0".into()], ..LinkConfig::default() };
        let (one, mut ones) = Link::new(&config).await.unwrap();
        let (other, mut others) = Link::new(&config).await.unwrap();
        let offer = one.create_offer().await.unwrap();
        one.apply_answer(&other.accept_offer(&offer).await.unwrap()).await.unwrap();
        let mut sender = None;
        while sender.is_none() {
            tokio::select! {
                event = ones.recv() => match event.unwrap() {
                    LinkEvent::Candidate(Some(found)) => other.add_candidate(found).await.unwrap(),
                    LinkEvent::Open(ChannelId::Reliable, opened) => sender = Some(opened),
                    _ => {}
                },
                event = others.recv() => if let LinkEvent::Candidate(Some(found)) = event.unwrap() {
                    one.add_candidate(found).await.unwrap();
                },
            }
        }
        for label in ["rockpool-later", "rockpool"] {
            let stray = one.connection.create_data_channel(label, None).await.unwrap();
            while !matches!(stray.poll().await, Some(DataChannelEvent::OnClose) | None) {}
        }
        sender.unwrap().send(BytesMut::from(&b"still here"[..])).await.unwrap();
        loop {
            match others.recv().await.unwrap() {
                LinkEvent::Frame(ChannelId::Reliable, frame) => break assert_eq!(&frame[..], b"still here"),
                LinkEvent::Closed(reason) => panic!("{reason}"),
                _ => {}
            }
        }
    }
}
