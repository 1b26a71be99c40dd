//! Just enough of a STUN and TURN client (RFC 8489, 8656) to learn whether a server works.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper_rustls::ConfigBuilderExt;
use rockpool_database::address::host_of;
use rtc_stun::attributes::{
    ATTR_LIFETIME, ATTR_NONCE, ATTR_REALM, ATTR_REQUESTED_TRANSPORT, ATTR_USERNAME, ATTR_XOR_RELAYED_ADDRESS,
    ATTR_XORMAPPED_ADDRESS, AttrType,
};
use rtc_stun::error_code::ErrorCodeAttribute;
use rtc_stun::integrity::MessageIntegrity;
use rtc_stun::message::{
    CLASS_REQUEST, Getter, METHOD_ALLOCATE, METHOD_BINDING, METHOD_REFRESH, Message, MessageType, Method, Setter,
    TransactionId,
};
use rtc_stun::xoraddr::XorMappedAddress;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UdpSocket;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(500);
const HEADER_BYTES: usize = 20;
/// The value of REQUESTED-TRANSPORT for a UDP relay.
const RELAY_UDP: [u8; 4] = [17, 0, 0, 0];

pub(super) type Failure = Box<dyn Error + Send + Sync>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transport {
    Udp,
    Tcp,
    Tls,
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

enum Socket {
    Datagrams(UdpSocket),
    Stream(Box<dyn Stream>),
}

/// A connection to one server. Requests wait for ever, so the caller sets a timeout.
pub(super) struct StunClient {
    socket: Socket,
    server: SocketAddr,
}

impl StunClient {
    pub(super) async fn connect(address: &str, transport: Transport) -> Result<StunClient, Failure> {
        if transport == Transport::Udp {
            let addresses = rockpool_os::resolve(address).await?;
            let server = addresses.into_iter().min_by_key(SocketAddr::is_ipv6).ok_or("the name has no address")?;
            let socket = UdpSocket::bind(if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await?;
            socket.connect(server).await?;
            return Ok(StunClient { socket: Socket::Datagrams(socket), server });
        }
        let tcp = rockpool_os::connect(address, CONNECT_TIMEOUT).await?;
        let server = tcp.peer_addr()?;
        if transport == Transport::Tcp {
            return Ok(StunClient { socket: Socket::Stream(Box::new(tcp)), server });
        }
        let config = rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()?
            .try_with_platform_verifier()?
            .with_no_client_auth();
        let tls = tokio_rustls::TlsConnector::from(Arc::new(config)).connect(host_of(address).try_into()?, tcp).await?;
        Ok(StunClient { socket: Socket::Stream(Box::new(tls)), server })
    }

    pub(super) fn server(&self) -> SocketAddr {
        self.server
    }

    /// Returns this host's address as the server sees it.
    pub(super) async fn bind(&mut self) -> Result<SocketAddr, Failure> {
        address_in(&self.exchange(request(METHOD_BINDING, &[])).await?, ATTR_XORMAPPED_ADDRESS)
    }

    /// Allocates a relay, releases it, and returns its address.
    pub(super) async fn allocate(&mut self, user: &str, password: &str) -> Result<SocketAddr, Failure> {
        let relay_udp = (ATTR_REQUESTED_TRANSPORT, &RELAY_UDP[..]);
        let challenge = self.exchange(request(METHOD_ALLOCATE, &[relay_udp])).await?;
        if challenge.contains(ATTR_XOR_RELAYED_ADDRESS) {
            return Err("it relays for anybody, without credentials".into());
        }
        let (Ok(realm), Ok(nonce)) = (challenge.get(ATTR_REALM), challenge.get(ATTR_NONCE)) else {
            return Err(refusal(&challenge));
        };
        let provider = rtc_stun::crypto::default_provider()?;
        let signed = |method, attribute| {
            let login =
                [attribute, (ATTR_USERNAME, user.as_bytes()), (ATTR_REALM, &realm[..]), (ATTR_NONCE, &nonce[..])];
            let mut message = request(method, &login);
            let (user, realm, password) = (user.into(), String::from_utf8_lossy(&realm).into(), password.into());
            MessageIntegrity::new_long_term_integrity_with_provider(user, realm, password, provider.crypto())?
                .add_to(&mut message)?;
            Ok::<_, Failure>(message)
        };
        let relay = address_in(&self.exchange(signed(METHOD_ALLOCATE, relay_udp)?).await?, ATTR_XOR_RELAYED_ADDRESS)?;
        self.exchange(signed(METHOD_REFRESH, (ATTR_LIFETIME, &[0; 4]))?).await?;
        Ok(relay)
    }

    async fn exchange(&mut self, request: Message) -> Result<Message, Failure> {
        loop {
            let mut bytes = vec![0; HEADER_BYTES];
            match &mut self.socket {
                Socket::Datagrams(socket) => {
                    socket.send(&request.raw).await?;
                    bytes.resize(1_500, 0);
                    let Ok(length) = tokio::time::timeout(RETRANSMIT_INTERVAL, socket.recv(&mut bytes)).await else {
                        continue;
                    };
                    bytes.truncate(length?);
                }
                Socket::Stream(stream) => {
                    stream.write_all(&request.raw).await?;
                    stream.flush().await?;
                    stream.read_exact(&mut bytes).await?;
                    if !rtc_stun::message::is_stun_message(&bytes) {
                        return Err("another program listens there".into());
                    }
                    bytes.resize(HEADER_BYTES + usize::from(u16::from_be_bytes([bytes[2], bytes[3]])), 0);
                    stream.read_exact(&mut bytes[HEADER_BYTES..]).await?;
                }
            }
            let mut response = Message::new();
            response.unmarshal_binary(&bytes)?;
            if response.transaction_id == request.transaction_id {
                return Ok(response);
            }
        }
    }
}

fn request(method: Method, attributes: &[(AttrType, &[u8])]) -> Message {
    let mut message = Message::new();
    (message.typ, message.transaction_id) = (MessageType::new(method, CLASS_REQUEST), TransactionId::new());
    message.write_header();
    attributes.iter().for_each(|(name, value)| message.add(*name, value));
    message
}

fn address_in(response: &Message, attribute: AttrType) -> Result<SocketAddr, Failure> {
    let mut address = XorMappedAddress::default();
    address.get_from_as(response, attribute).map_err(|_| refusal(response))?;
    Ok(SocketAddr::new(address.ip, address.port))
}

fn refusal(response: &Message) -> Failure {
    let mut error = ErrorCodeAttribute::default();
    match error.get_from(response).map(|()| error.code.0) {
        Ok(401) => "it refuses the credentials".into(),
        Ok(code) => format!("it answers with error {code} {:?}", String::from_utf8_lossy(&error.reason)).into(),
        Err(_) => "its answer has no address".into(),
    }
}
