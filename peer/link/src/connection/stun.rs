//! Builds and reads the signed STUN messages (RFC 8489) of ICE and TURN.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock};

use rtc_stun::attributes::{ATTR_ALTERNATE_SERVER, ATTR_ERROR_CODE, ATTR_MESSAGE_INTEGRITY, AttrType};
use rtc_stun::crypto::{HashAlgorithm, RTCCryptoProvider, default_provider};
use rtc_stun::fingerprint::FINGERPRINT;
use rtc_stun::integrity::MessageIntegrity;
use rtc_stun::message::{Message, MessageClass, MessageType, Method, Setter, TransactionId};
use rtc_stun::xoraddr::XorMappedAddress;

const INTEGRITY_BYTES: usize = 20;

static CRYPTO: LazyLock<Arc<dyn RTCCryptoProvider>> =
    LazyLock::new(|| default_provider().expect("a provider is compiled in"));

/// Returns the key of a TURN account (RFC 8489, section 9.2.2).
pub(super) fn long_term_key(user: &str, realm: &[u8], password: &str) -> Vec<u8> {
    let text = [user.as_bytes(), realm, password.as_bytes()].join(&b':');
    CRYPTO.crypto().hash(HashAlgorithm::Md5, &text).expect("the provider has MD5")
}

pub(super) struct Stun(Message);

impl Stun {
    pub(super) fn new(method: Method, class: MessageClass, transaction_id: TransactionId) -> Stun {
        let mut message = Message { typ: MessageType { method, class }, transaction_id, ..Message::new() };
        message.write_header();
        Stun(message)
    }

    pub(super) fn with(mut self, name: AttrType, value: impl AsRef<[u8]>) -> Stun {
        self.0.add(name, value.as_ref());
        self
    }

    pub(super) fn with_address(mut self, name: AttrType, address: SocketAddr) -> Stun {
        let value = XorMappedAddress { ip: address.ip(), port: address.port() };
        value.add_to_as(&mut self.0, name).expect("every address can be encoded");
        self
    }

    pub(super) fn with_error(self, code: u16) -> Stun {
        self.with(ATTR_ERROR_CODE, [0, 0, (code / 100) as u8, (code % 100) as u8])
    }

    pub(super) fn signed(mut self, key: impl AsRef<[u8]>) -> Stun {
        let integrity = MessageIntegrity::new_raw_integrity_with_provider(key.as_ref(), CRYPTO.crypto());
        integrity.add_to(&mut self.0).expect("HMAC takes any key, and the fingerprint comes later");
        self
    }

    pub(super) fn encode(mut self) -> Vec<u8> {
        FINGERPRINT.add_to(&mut self.0).expect("a checksum cannot fail");
        self.0.raw
    }

    pub(super) fn parse(datagram: &[u8]) -> Option<Stun> {
        let mut message = Message::default();
        message.unmarshal_binary(datagram).ok().map(|()| Stun(message))
    }

    /// Returns the signed part of the message, if it is signed with `key`.
    pub(super) fn verified(mut self, key: impl AsRef<[u8]>) -> Option<Stun> {
        self.get(ATTR_MESSAGE_INTEGRITY).filter(|value| value.len() == INTEGRITY_BYTES)?;
        MessageIntegrity::check(&mut self.0, key.as_ref(), CRYPTO.crypto()).ok()?;
        let attributes = &mut self.0.attributes.0;
        attributes.truncate(attributes.iter().position(|it| it.typ == ATTR_MESSAGE_INTEGRITY)?);
        Some(self)
    }

    pub(super) fn kind(&self) -> (Method, MessageClass) {
        (self.0.typ.method, self.0.typ.class)
    }

    pub(super) fn id(&self) -> TransactionId {
        self.0.transaction_id
    }

    pub(super) fn get(&self, name: AttrType) -> Option<&[u8]> {
        self.0.attributes.0.iter().find(|it| it.typ == name).map(|it| &it.value[..])
    }

    pub(super) fn array<const N: usize>(&self, name: AttrType) -> Option<[u8; N]> {
        self.get(name)?.try_into().ok()
    }

    pub(super) fn address(&self, name: AttrType) -> Option<SocketAddr> {
        let mut value = XorMappedAddress::default();
        value.get_from_as(&self.0, name).ok().map(|()| SocketAddr::new(value.ip, value.port))
    }

    pub(super) fn alternate_server(&self) -> Option<SocketAddr> {
        let (&[_, _, high, low], ip) = self.get(ATTR_ALTERNATE_SERVER)?.split_first_chunk()?;
        let ip = <[u8; 4]>::try_from(ip).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(ip).map(IpAddr::from));
        Some(SocketAddr::new(ip.ok()?.to_canonical(), u16::from_be_bytes([high, low])))
    }

    pub(super) fn error(&self) -> Option<u16> {
        let &[_, _, class, number] = self.get(ATTR_ERROR_CODE)?.first_chunk()?;
        Some(u16::from(class & 7) * 100 + u16::from(number))
    }
}
