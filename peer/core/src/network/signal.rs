//! Signed WebRTC signalling messages: SDP descriptions and ICE candidates.
//!
//! The signature covers the pool, both devices, both presence epochs, a sequence number, the purpose, the generation
//! and the SDP, which includes the DTLS fingerprint. So a relay, in particular the cluster, can drop a signal but
//! cannot alter, replay or redirect it. A certificate other than the signed one closes the connection.

use std::fmt;

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::peer::v1 as wire;
use rockpool_proto::{DeviceId, PoolId, limits};

use rockpool_trust::identity::{DeviceKeys, DevicePublicKey, SigningContext};

/// The role of a connection. A link has one of each, so that a file transfer never delays a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Purpose {
    /// Carries messages and requests.
    Control,
    /// Carries file data.
    Bulk,
}

/// SHA-256 of a DTLS certificate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fingerprint(pub [u8; 32]);

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0[..4].iter().try_for_each(|byte| write!(f, "{byte:02X}:")).and_then(|()| write!(f, ".."))
    }
}

/// An ICE candidate, as WebRTC libraries pass them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Candidate {
    /// The SDP attribute, starting with `candidate:`.
    pub candidate: String,
    /// The media section's name.
    pub sdp_mid: String,
    /// The media section's index.
    pub sdp_mline_index: u16,
}

/// The payload of a signal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SignalKind {
    /// An offer's SDP.
    Offer(String),
    /// An answer's SDP.
    Answer(String),
    /// An ICE candidate; `None` after the last.
    Candidate(Option<Candidate>),
    /// The answering side has no working connection and requests an offer. The signal's `generation` refers to the last
    /// connection that this side knows.
    OfferRequest,
}

/// A signal with all its signed fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signal {
    /// The pool that both devices are in.
    pub pool: PoolId,
    /// The sender.
    pub from: DeviceId,
    /// The receiver.
    pub to: DeviceId,
    /// The sender's presence epoch.
    pub from_epoch: u64,
    /// The receiver's presence epoch, as the sender knows it.
    pub to_epoch: u64,
    /// The signal's sequence number. It increases with each signal from this sender within one presence epoch.
    pub sequence: u64,
    /// Which of the two devices' connections the signal is for.
    pub purpose: Purpose,
    /// Distinguishes this connection from earlier ones with the same purpose.
    pub generation: u64,
    /// The number of ICE restarts so far.
    pub round: u32,
    pub kind: SignalKind,
}

/// Why a signal is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignalError {
    /// The signal is too long or cannot be decoded.
    #[error("malformed signal: {0}")]
    Malformed(&'static str),
    /// The signal was altered, or signed by another device.
    #[error("the signal's signature doesn't fit")]
    BadSignature,
    /// The signal is for another device, pool or presence epoch, or is not from the claimed sender.
    #[error("the signal was made for somebody else or another presence")]
    Misdirected,
    /// The signal's sequence number was seen before.
    #[error("the signal was seen before")]
    Replayed,
    /// The purpose or kind is from a later version. The signal is skipped, and the sender is not at fault.
    #[error("a signal of an unknown kind")]
    Unknown,
}

impl Signal {
    /// Returns whether this signal, between linked devices, asks for an ICE restart or is part of one.
    pub(crate) fn is_for_restart(&self) -> bool {
        self.round > 0 || self.kind == SignalKind::OfferRequest
    }

    /// Signs and encodes the signal.
    pub fn seal(&self, keys: &DeviceKeys) -> Bytes {
        Bytes::from(self.seal_to_wire(keys).encode_to_vec())
    }

    /// Signs the signal and leaves the result unencoded.
    pub fn seal_to_wire(&self, keys: &DeviceKeys) -> wire::SignedSignal {
        let kind = match &self.kind {
            SignalKind::Offer(sdp) => wire::signal_content::Kind::Offer(wire::SdpOffer { sdp: sdp.clone() }),
            SignalKind::Answer(sdp) => wire::signal_content::Kind::Answer(wire::SdpAnswer { sdp: sdp.clone() }),
            SignalKind::Candidate(candidate) => wire::signal_content::Kind::Candidate(match candidate {
                Some(candidate) => wire::IceCandidate {
                    candidate: candidate.candidate.clone(),
                    sdp_mid: candidate.sdp_mid.clone(),
                    sdp_mline_index: u32::from(candidate.sdp_mline_index),
                },
                None => wire::IceCandidate::default(),
            }),
            SignalKind::OfferRequest => wire::signal_content::Kind::OfferRequest(wire::OfferRequest {}),
        };
        let mut content = wire::SignalContent {
            pool_id: Bytes::copy_from_slice(self.pool.as_bytes()),
            from_device_id: Bytes::copy_from_slice(self.from.as_bytes()),
            to_device_id: Bytes::copy_from_slice(self.to.as_bytes()),
            from_presence_epoch: self.from_epoch,
            to_presence_epoch: self.to_epoch,
            sequence: self.sequence,
            generation: self.generation,
            round: self.round,
            kind: Some(kind),
            ..Default::default()
        };
        content.set_purpose(match self.purpose {
            Purpose::Control => wire::Purpose::Control,
            Purpose::Bulk => wire::Purpose::Bulk,
        });
        let content = Bytes::from(content.encode_to_vec());
        let signature = keys.sign(SigningContext::Signal, &[&content]);
        wire::SignedSignal { content, signature: Bytes::copy_from_slice(&signature) }
    }

    /// Decodes a signal and verifies that `sender` signed it.
    pub fn open(payload: Bytes, sender: &DevicePublicKey) -> Result<Signal, SignalError> {
        if payload.len() > limits::SIGNAL_BYTES_MAX {
            return Err(SignalError::Malformed("too long"));
        }
        let signed = wire::SignedSignal::decode(payload).map_err(|_| SignalError::Malformed("envelope"))?;
        Signal::open_wire(signed, sender)
    }

    /// Verifies that `sender` signed the signal, and decodes its content.
    pub fn open_wire(signed: wire::SignedSignal, sender: &DevicePublicKey) -> Result<Signal, SignalError> {
        sender
            .verify(SigningContext::Signal, &[&signed.content], &signed.signature)
            .map_err(|_| SignalError::BadSignature)?;
        let content = wire::SignalContent::decode(signed.content).map_err(|_| SignalError::Malformed("content"))?;
        let purpose = match content.purpose() {
            wire::Purpose::Control => Purpose::Control,
            wire::Purpose::Bulk => Purpose::Bulk,
            wire::Purpose::Unspecified => return Err(SignalError::Unknown),
        };
        let device = |bytes: &Bytes| DeviceId::try_from(bytes.as_ref()).map_err(|_| SignalError::Malformed("device"));
        let signal = Signal {
            pool: PoolId::try_from(content.pool_id.as_ref()).map_err(|_| SignalError::Malformed("pool"))?,
            from: device(&content.from_device_id)?,
            to: device(&content.to_device_id)?,
            from_epoch: content.from_presence_epoch,
            to_epoch: content.to_presence_epoch,
            sequence: content.sequence,
            purpose,
            generation: content.generation,
            round: content.round,
            kind: kind_from_wire(content.kind.ok_or(SignalError::Unknown)?)?,
        };
        if signal.from != sender.device_id() {
            return Err(SignalError::Misdirected);
        }
        Ok(signal)
    }
}

fn kind_from_wire(kind: wire::signal_content::Kind) -> Result<SignalKind, SignalError> {
    Ok(match kind {
        wire::signal_content::Kind::Offer(offer) => SignalKind::Offer(offer.sdp),
        wire::signal_content::Kind::Answer(answer) => SignalKind::Answer(answer.sdp),
        wire::signal_content::Kind::Candidate(candidate) if candidate.candidate.is_empty() => {
            SignalKind::Candidate(None)
        }
        wire::signal_content::Kind::Candidate(candidate) => SignalKind::Candidate(Some(Candidate {
            candidate: candidate.candidate,
            sdp_mid: candidate.sdp_mid,
            sdp_mline_index: u16::try_from(candidate.sdp_mline_index)
                .map_err(|_| SignalError::Malformed("media section"))?,
        })),
        wire::signal_content::Kind::OfferRequest(_) => SignalKind::OfferRequest,
    })
}

/// Extracts the SHA-256 fingerprint from an SDP description. Returns `None` if there is none, or two that differ, which
/// would be ambiguous. Fingerprints of other algorithms (RFC 8122, section 5) are ignored, since only this one is
/// compared with the handshake's certificate.
pub fn fingerprint_of_sdp(sdp: &str) -> Option<Fingerprint> {
    let mut found = None;
    for line in sdp.lines() {
        let Some(value) = line.trim_end().strip_prefix("a=fingerprint:") else { continue };
        let (algorithm, digits) = value.split_once(' ')?;
        if !algorithm.eq_ignore_ascii_case("sha-256") {
            continue;
        }
        let mut bytes = [0; 32];
        let mut octets = digits.trim().split(':');
        for byte in &mut bytes {
            let octet = octets.next()?;
            if octet.len() != 2 || !octet.bytes().all(|digit| digit.is_ascii_hexdigit()) {
                return None;
            }
            *byte = u8::from_str_radix(octet, 16).ok()?;
        }
        if octets.next().is_some() || found.is_some_and(|known| known != Fingerprint(bytes)) {
            return None;
        }
        found = Some(Fingerprint(bytes));
    }
    found
}

/// A sliding anti-replay window for one sender's presence. It admits each sequence number once, and none that is 128 or
/// more behind the newest.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReplayWindow {
    epoch: u64,
    newest: u64,
    /// Bit `n` is set if `newest - n` was seen.
    seen: u128,
}

impl ReplayWindow {
    /// Marks a sequence number as seen, and returns whether it was new. A later presence epoch resets the window; an
    /// earlier one is rejected.
    pub fn admit(&mut self, epoch: u64, sequence: u64) -> bool {
        if epoch < self.epoch || sequence == 0 {
            return false;
        }
        if epoch > self.epoch {
            *self = ReplayWindow { epoch, newest: 0, seen: 0 };
        }
        if sequence > self.newest {
            let by = sequence - self.newest;
            self.seen = if by < 128 { self.seen << by } else { 0 } | 1;
            self.newest = sequence;
            return true;
        }
        let back = self.newest - sequence;
        if back >= 128 || self.seen & (1 << back) != 0 {
            return false;
        }
        self.seen |= 1 << back;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signal(keys: &DeviceKeys) -> Signal {
        Signal {
            pool: PoolId([1; 16]),
            from: keys.device_id(),
            to: DeviceId([9; 16]),
            from_epoch: 4,
            to_epoch: 7,
            sequence: 1,
            purpose: Purpose::Bulk,
            generation: 3,
            round: 1,
            kind: SignalKind::Offer("v=0".into()),
        }
    }

    #[test]
    fn signal_round_trips_and_altered_one_is_refused() {
        let keys = DeviceKeys::from_secret(&[1; 32]);
        let sealed = signal(&keys).seal(&keys);
        assert_eq!(Signal::open(sealed.clone(), keys.public()), Ok(signal(&keys)));
        for at in 0..sealed.len() {
            let mut altered = sealed.to_vec();
            altered[at] ^= 1;
            assert!(Signal::open(altered.into(), keys.public()).is_err(), "byte {at}");
        }
        let other = DeviceKeys::from_secret(&[2; 32]);
        assert_eq!(Signal::open(sealed, other.public()), Err(SignalError::BadSignature));
        // A signal signed by one device in the name of another.
        let in_another_name = signal(&keys).seal(&other);
        assert_eq!(Signal::open(in_another_name, other.public()), Err(SignalError::Misdirected));
    }

    #[test]
    fn a_fingerprint_is_read_only_when_there_is_exactly_one() {
        let hex = |byte: &str| vec![byte; 32].join(":");
        let line = |byte: &str| format!("a=fingerprint:sha-256 {}\r\n", hex(byte));
        assert_eq!(fingerprint_of_sdp(&format!("v=0\r\n{}", line("0A"))), Some(Fingerprint([10; 32])));
        assert_eq!(fingerprint_of_sdp(&format!("{}m=x\r\n{}", line("0A"), line("0a"))), Some(Fingerprint([10; 32])));
        assert_eq!(fingerprint_of_sdp(&format!("{}{}", line("0A"), line("0B"))), None);
        let several = format!("{}a=fingerprint:sha-512 {1}:{1}\r\n", line("0A"), hex("0B"));
        assert_eq!(fingerprint_of_sdp(&several), Some(Fingerprint([10; 32])), "as aiortc writes it");
        assert_eq!(fingerprint_of_sdp("v=0"), None);
        assert_eq!(fingerprint_of_sdp(&format!("a=fingerprint:sha-1 {}", hex("0A"))), None);
        assert_eq!(fingerprint_of_sdp("a=fingerprint:sha-256 0A:0B"), None);
        assert_eq!(fingerprint_of_sdp(&line("+A")), None);
        assert_eq!(fingerprint_of_sdp(&format!("a=fingerprint:sha-256 {}:00", hex("0A"))), None);
    }

    #[test]
    fn replay_window_admits_each_sequence_number_once() {
        let mut window = ReplayWindow::default();
        assert!(window.admit(1, 1) && window.admit(1, 3) && window.admit(1, 2));
        assert!(!window.admit(1, 1) && !window.admit(1, 2) && !window.admit(1, 3) && !window.admit(1, 0));
        assert!(window.admit(1, 1000) && !window.admit(1, 3) && window.admit(1, 999));
        assert!(window.admit(2, 1), "a new presence");
        assert!(!window.admit(1, 1001), "the old presence has ended");
        assert!(window.admit(2, 200) && window.admit(2, 73) && !window.admit(2, 72));
    }
}
