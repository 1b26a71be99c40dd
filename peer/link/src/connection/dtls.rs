//! The DTLS handshake, authenticated by the certificate fingerprints in the descriptions (RFC 8842).

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Instant;

use bytes::BytesMut;
use rtc_dtls::cipher_suite::CipherSuiteId;
use rtc_dtls::config::{ClientAuthType, ConfigBuilder, ExtendedMasterSecretType, HandshakeConfig};
use rtc_dtls::crypto::Certificate;
use rtc_dtls::endpoint::{Endpoint, EndpointEvent};
use rtc_dtls::extension::extension_use_srtp::SrtpProtectionProfile;
use rtc_ice::crypto::RTCCryptoProvider;
use rtc_shared::TransportProtocol;
use rtc_shared::error::Error;
use sha2::{Digest, Sha256};

use super::flight::Flight;
use super::keys::KeyRecorder;
use super::record::Records;

/// The library keys its connections by address. Ours outlives ICE's paths, so it has a constant one.
const PEER: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 1));
/// The handshake cannot probe the path, so its datagrams fit an MTU of 576 bytes with all headers.
const FRAGMENT_BYTES: usize = 512;
const WRONG_CERTIFICATE: &str = "the other device's certificate is not the one in its description";

/// A self-signed certificate for one connection.
pub(super) struct Identity {
    certificate: Certificate,
    pub(super) fingerprint: [u8; 32],
}

impl Identity {
    pub(super) fn generate(crypto: &dyn RTCCryptoProvider) -> Result<Identity, Error> {
        let certificate = Certificate::generate_self_signed(vec!["webrtc".to_owned()], crypto.crypto())?;
        let fingerprint = Sha256::digest(certificate.certificate.first().ok_or(Error::ErrNonCertificate)?).into();
        Ok(Identity { certificate, fingerprint })
    }
}

/// What a handshake datagram brought about.
#[derive(Default)]
pub(super) struct Progress {
    /// The record protection, when the handshake has just completed.
    pub(super) records: Option<Records>,
    /// Application data that overtook the end of the handshake.
    pub(super) early_data: Vec<BytesMut>,
}

pub(super) struct Handshake {
    endpoint: Endpoint,
    flight: Flight,
    /// A client's settings, until it has a path to start on.
    unstarted: Option<Arc<HandshakeConfig>>,
    keys: Arc<KeyRecorder>,
    pub(super) is_client: bool,
    remote_fingerprint: [u8; 32],
}

impl Handshake {
    pub(super) fn new(
        crypto: Arc<dyn RTCCryptoProvider>,
        identity: &Identity,
        is_client: bool,
        remote_fingerprint: [u8; 32],
    ) -> Result<Handshake, Error> {
        let keys = Arc::new(KeyRecorder::new(crypto));
        let config = ConfigBuilder::default()
            .with_crypto_provider(keys.clone())
            .with_certificates(vec![identity.certificate.clone()])
            // RFC 8827 requires the first of every WebRTC stack. The second is for servers with RSA certificates.
            .with_cipher_suites(vec![
                CipherSuiteId::Tls_Ecdhe_Ecdsa_With_Aes_128_Gcm_Sha256,
                CipherSuiteId::Tls_Ecdhe_Rsa_With_Aes_128_Gcm_Sha256,
            ])
            // No media is sent, but other stacks fail a handshake that agrees on no SRTP profile.
            .with_srtp_protection_profiles(vec![
                SrtpProtectionProfile::Srtp_Aead_Aes_128_Gcm,
                SrtpProtectionProfile::Srtp_Aead_Aes_256_Gcm,
                SrtpProtectionProfile::Srtp_Aes128_Cm_Hmac_Sha1_80,
                SrtpProtectionProfile::Srtp_Aes128_Cm_Hmac_Sha1_32,
            ])
            .with_extended_master_secret(ExtendedMasterSecretType::Require)
            .with_client_auth(ClientAuthType::RequireAnyClientCert)
            // The fingerprint takes the place of a certificate authority.
            .with_insecure_skip_verify(true)
            .with_verify_peer_certificate(Some(Arc::new(move |chain, _| check_certificate(chain, remote_fingerprint))))
            .with_mtu(FRAGMENT_BYTES)
            .with_server_name("localhost".to_owned())
            .build(is_client, None)?;
        let config = Arc::new(config);
        let endpoint = Endpoint::new(PEER, TransportProtocol::UDP, (!is_client).then(|| config.clone()));
        let (flight, unstarted) = (Flight::default(), is_client.then_some(config));
        Ok(Handshake { endpoint, flight, unstarted, keys, is_client, remote_fingerprint })
    }

    /// Sends a client's first flight. Does nothing for a server, or the second time.
    pub(super) fn start(&mut self, now: Instant) -> Result<(), String> {
        let Some(config) = self.unstarted.take() else { return Ok(()) };
        self.drive(now, |endpoint| endpoint.connect(now, PEER, config, None)).map_err(describe)
    }

    /// Gives the library an input, and takes over what it sends.
    fn drive<T>(&mut self, now: Instant, input: impl FnOnce(&mut Endpoint) -> T) -> T {
        let outcome = input(&mut self.endpoint);
        self.flight.replace(now, std::iter::from_fn(|| Some(self.endpoint.poll_transmit()?.message)).collect());
        outcome
    }

    /// Handles a datagram of the handshake. An error means that the handshake cannot succeed.
    pub(super) fn handle_datagram(&mut self, now: Instant, datagram: &[u8]) -> Result<Progress, String> {
        let events = match self.drive(now, |endpoint| endpoint.read(now, PEER, None, datagram.into())) {
            Ok(events) => events,
            Err(error @ (Error::ErrNoMatchingCertificateFingerprint | Error::ErrAlertFatalOrClose)) => {
                return Err(describe(error));
            }
            Err(error) => {
                tracing::debug!(%error, "ignoring a DTLS datagram");
                Vec::new()
            }
        };
        let mut progress = Progress::default();
        for event in events {
            match event {
                EndpointEvent::HandshakeComplete => {
                    let chain = self.endpoint.get_connection_state(PEER).map(|state| &state.peer_certificates[..]);
                    check_certificate(chain.unwrap_or_default(), self.remote_fingerprint).map_err(describe)?;
                    let (write, read) = self.keys.take_keys().ok_or("the DTLS handshake agreed on no keys")?;
                    progress.records = Some(Records::new(&write, &read));
                }
                EndpointEvent::ApplicationData(data) => progress.early_data.push(data),
                EndpointEvent::PeerClosed => return Err("the other device ended the DTLS handshake".into()),
                _ => {}
            }
        }
        Ok(progress)
    }

    pub(super) fn poll_datagram(&mut self) -> Option<BytesMut> {
        self.flight.poll_datagram()
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) -> Result<(), String> {
        if self.poll_timeout().is_none_or(|due| now < due) {
            return Ok(());
        }
        // The library goes first, because only it can give `Finished` a new record number.
        let is_running = self.drive(now, |endpoint| endpoint.handle_timeout(PEER, now)).is_ok();
        if is_running && self.flight.handle_timeout(now) { Ok(()) } else { Err("the DTLS handshake timed out".into()) }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.flight.repeat_at
    }
}

fn check_certificate(chain: &[Vec<u8>], fingerprint: [u8; 32]) -> Result<(), Error> {
    let matches = chain.first().is_some_and(|certificate| Sha256::digest(certificate)[..] == fingerprint);
    if matches { Ok(()) } else { Err(Error::ErrNoMatchingCertificateFingerprint) }
}

fn describe(error: Error) -> String {
    match error {
        Error::ErrNoMatchingCertificateFingerprint => WRONG_CERTIFICATE.into(),
        other => format!("the DTLS handshake failed: {other}"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::{APPLICATION_DATA, OVERHEAD_BYTES, PAYLOAD_OFFSET};
    use super::*;

    /// The library's own record layer is the reference for ours, in both directions and both roles.
    #[test]
    fn our_records_and_the_librarys_are_interchangeable() {
        let (now, crypto) = (Instant::now(), rtc_ice::crypto::default_provider().unwrap());
        let identities = [(); 2].map(|()| Identity::generate(&*crypto).unwrap());
        let mut ends = [0, 1].map(|side| {
            Handshake::new(crypto.clone(), &identities[side], side == 0, identities[1 - side].fingerprint).unwrap()
        });
        ends[0].start(now).unwrap();
        let mut records = [None, None];
        for side in [0, 1].repeat(4) {
            while let Some(datagram) = ends[side].poll_datagram() {
                if let Some(agreed) = ends[1 - side].handle_datagram(now, &datagram).unwrap().records {
                    records[1 - side] = Some(agreed);
                }
            }
        }
        for side in [0, 1] {
            let ours = records[side].as_mut().expect("the handshake is complete");
            let mut record = [0; OVERHEAD_BYTES + 4];
            record[PAYLOAD_OFFSET..][..4].copy_from_slice(b"ours");
            ours.seal(APPLICATION_DATA, &mut record, 4).unwrap();
            let library = &mut ends[1 - side];
            assert_eq!(library.handle_datagram(now, &record).unwrap().early_data, [&b"ours"[..]]);
            library.drive(now, |endpoint| endpoint.write(now, PEER, b"theirs")).unwrap();
            assert_eq!(ours.open(&mut library.poll_datagram().unwrap()), Some(&b"theirs"[..]));
        }
    }
}
