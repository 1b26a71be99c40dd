//! A tunnel's key agreement: each end wraps a fresh half of the key to the other's exchange key.
//!
//! Only the two ends can know both halves, and a replayed handshake leads to a different key. A tag from the two exchange keys
//! keeps other members from replacing a tunnel with one that they cannot use.

use bytes::Bytes;
use rockpool_proto::DeviceId;
use rockpool_seal::Key;

use crate::common::local_device::LocalDevice;
use crate::common::rng::Rng;
use crate::peer::membership::Membership;

/// One end's view of a tunnel that is being opened.
pub(super) struct Handshake<'a> {
    pub(super) local: &'a LocalDevice,
    pub(super) membership: &'a Membership,
    pub(super) remote: DeviceId,
    pub(super) carrier: DeviceId,
    pub(super) id: u64,
}

impl Handshake<'_> {
    /// Returns a new half, and the message that carries it.
    pub(super) fn write(&self, rng: &mut Rng) -> Option<(Key, Bytes)> {
        let (half, context) = (Key::new(rng.random_bytes()), self.context(self.local.id, self.remote));
        let wrapped = half.wrap(&self.remote_key()?, &context, &rng.random_bytes())?;
        Some((half, [&wrapped[..], &self.tag(&context, &wrapped)?].concat().into()))
    }

    /// Returns the other end's half.
    pub(super) fn read(&self, message: &[u8]) -> Option<Key> {
        let ((wrapped, tag), context) = (message.split_first_chunk()?, self.context(self.remote, self.local.id));
        let half = self.membership.authority().exchange_secret()?.unwrap_key(&context, wrapped)?;
        (self.tag(&context, wrapped)? == *tag).then_some(half)
    }

    fn remote_key(&self) -> Option<[u8; 32]> {
        Some(self.membership.directory().device(self.remote)?.exchange_key?.key)
    }

    fn tag(&self, context: &[u8], wrapped: &[u8]) -> Option<[u8; 8]> {
        Some(
            self.membership
                .authority()
                .exchange_secret()?
                .shared_tag(&self.remote_key()?, &[context, wrapped].concat()),
        )
    }

    fn context(&self, from: DeviceId, to: DeviceId) -> Vec<u8> {
        let label = b"rockpool 2026 tunnel v1".as_slice();
        [label, &self.local.pool.0, &from.0, &self.carrier.0, &to.0, &self.id.to_be_bytes()].concat()
    }
}

pub(super) fn join_halves(opener: &Key, acceptor: &Key) -> Key {
    Key::new(blake3::keyed_hash(opener.as_bytes(), acceptor.as_bytes()).into())
}
