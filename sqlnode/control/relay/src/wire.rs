//! TURN's two kinds of packet: STUN messages, which `rtc-stun` encodes, and ChannelData.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

use rtc_stun::attributes::{ATTR_MESSAGE_INTEGRITY, AttrType};
use rtc_stun::crypto::RTCCryptoProvider;
use rtc_stun::integrity::MessageIntegrity;
use rtc_stun::message::{MESSAGE_HEADER_SIZE, Message, MessageClass, MessageType, Method, Setter as _, TransactionId};
use rtc_stun::xoraddr::XorMappedAddress;

pub const REALM: &str = "rockpool";
/// The longest packet that is read. WebRTC's datagrams fit into an Ethernet frame.
pub const PACKET_BYTES_MAX: usize = 2_048;
/// The range of RFC 5766, which deployed clients still use.
pub(crate) const CHANNELS: RangeInclusive<u16> = 0x4000..=0x7fff;
const CHANNEL_HEADER_BYTES: usize = 4;
const INTEGRITY_BYTES: usize = 20;

static PROVIDER: LazyLock<Arc<dyn RTCCryptoProvider>> =
    LazyLock::new(|| rtc_stun::crypto::default_provider().expect("rtc-stun is built with ring"));

/// Returns the length of the packet that starts with `header` in a stream, or `None` if it is no acceptable one.
pub fn stream_packet_length(header: [u8; 4]) -> Option<usize> {
    let body = usize::from(u16::from_be_bytes([header[2], header[3]]));
    let length = match header[0] >> 6 {
        0 => MESSAGE_HEADER_SIZE + body,
        1 => CHANNEL_HEADER_BYTES + body.next_multiple_of(4),
        _ => return None,
    };
    (length <= PACKET_BYTES_MAX).then_some(length)
}

/// Returns whether a packet starts like a STUN request of TURN, the only kind that gets a response.
pub fn is_request(packet: &[u8]) -> bool {
    matches!(packet, [0, ..0x10, ..])
}

/// Returns the channel number and the data of a ChannelData packet.
pub fn decode_channel_data(packet: &[u8]) -> Option<(u16, &[u8])> {
    let (&[high, low, length @ ..], rest) = packet.split_first_chunk::<CHANNEL_HEADER_BYTES>()?;
    let channel = Some(u16::from_be_bytes([high, low])).filter(|channel| CHANNELS.contains(channel))?;
    Some((channel, rest.get(..u16::from_be_bytes(length).into())?))
}

/// Encodes a ChannelData packet, with the padding that streams require and UDP allows.
pub fn encode_channel_data(channel: u16, data: &[u8]) -> Vec<u8> {
    let padding = &[0; 3][..data.len().next_multiple_of(4) - data.len()];
    [&channel.to_be_bytes(), &(data.len() as u16).to_be_bytes(), data, padding].concat()
}

/// A STUN message.
pub struct Stun(Message);

impl Stun {
    pub fn new(method: Method, class: MessageClass, id: TransactionId) -> Self {
        let mut message = Message { typ: MessageType::new(method, class), transaction_id: id, ..Message::new() };
        message.write_header();
        Self(message)
    }

    pub fn decode(packet: &[u8]) -> Option<Self> {
        let mut message = Message::new();
        message.write(packet).ok().map(|_| Self(message))
    }

    pub fn kind(&self) -> MessageType {
        self.0.typ
    }

    pub fn id(&self) -> TransactionId {
        self.0.transaction_id
    }

    pub fn get(&self, name: AttrType) -> Option<&[u8]> {
        self.0.attributes.0.iter().find(|attribute| attribute.typ == name).map(|attribute| &attribute.value[..])
    }

    pub fn address(&self, name: AttrType) -> Option<SocketAddr> {
        let mut address = XorMappedAddress::default();
        address.get_from_as(&self.0, name).ok().map(|()| (address.ip, address.port).into())
    }

    pub fn with(mut self, name: AttrType, value: &[u8]) -> Self {
        self.0.add(name, value);
        self
    }

    pub fn with_address(mut self, name: AttrType, address: SocketAddr) -> Self {
        let address = XorMappedAddress { ip: address.ip().to_canonical(), port: address.port() };
        address.add_to_as(&mut self.0, name).expect("every address can be encoded");
        self
    }

    /// Verifies MESSAGE-INTEGRITY, and drops the attributes that it does not cover.
    pub fn verify(&mut self, key: &IntegrityKey) -> bool {
        // The library takes the attribute's length for granted.
        let is_valid = self.get(ATTR_MESSAGE_INTEGRITY).is_some_and(|value| value.len() == INTEGRITY_BYTES)
            && MessageIntegrity::check(&mut self.0, &key.0, PROVIDER.crypto()).is_ok();
        let attributes = &mut self.0.attributes.0;
        attributes.truncate(attributes.iter().take_while(|it| it.typ != ATTR_MESSAGE_INTEGRITY).count());
        is_valid
    }

    pub fn encode(self) -> Vec<u8> {
        self.0.raw
    }

    pub fn encode_signed(mut self, key: &IntegrityKey) -> Vec<u8> {
        let integrity = MessageIntegrity::new_raw_integrity_with_provider(&key.0[..], PROVIDER.crypto());
        integrity.add_to(&mut self.0).expect("the message has no fingerprint");
        self.0.raw
    }
}

/// The key of a long-term credential (RFC 8489, 9.2.2).
#[derive(Clone)]
pub struct IntegrityKey(Vec<u8>);

impl IntegrityKey {
    pub fn new(user: &str, password: &str) -> Self {
        let key =
            MessageIntegrity::long_term_integrity_key(user.into(), REALM.into(), password.into(), PROVIDER.crypto());
        Self(key.expect("the provider has MD5"))
    }
}
