//! Session tickets: a snapshot of a login session and its account, which the cluster encrypts for itself and the device
//! stores. Only a restored cluster reads one.
//!
//! ```text
//!   format (1 byte) || salt (16 bytes) || ChaCha20-Poly1305 ciphertext of a SessionTicket and a RecoveryRecord
//! ```
//!
//! Each ticket has its own key, derived from the salt and the sequencer's secret, which every backup holds.

use bytes::Bytes;
use prost::Message as _;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use rockpool_proto::meta::v1::{self as wire, SessionTicket, TicketDevice, TicketPassword};
use rockpool_proto::{AccountId, DeviceId};
use zeroize::Zeroizing;

use super::model::{Caller, Device};
use super::recovery_keys::{self, RecoveryRecord};
use super::{accounts, restore, unlinked_devices};
use crate::database::{DbError, Tx, uuid};

const FORMAT: u8 = 1;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Ticket {
    session: SessionTicket,
    pub(super) recovery: RecoveryRecord,
}

impl std::ops::Deref for Ticket {
    type Target = SessionTicket;

    fn deref(&self) -> &SessionTicket {
        &self.session
    }
}

/// Encrypts and decrypts session tickets.
pub(crate) struct TicketCipher(Zeroizing<[u8; 32]>);

impl TicketCipher {
    pub(crate) fn new(sequencer_secret: &[u8; 32]) -> Self {
        Self(Zeroizing::new(blake3::derive_key("rockpool 2026 session ticket v1", sequencer_secret)))
    }

    fn key(&self, salt: &[u8; 16]) -> (LessSafeKey, Nonce) {
        let key = UnboundKey::new(&CHACHA20_POLY1305, blake3::keyed_hash(&self.0, salt).as_bytes());
        (LessSafeKey::new(key.expect("the key has 32 bytes")), Nonce::assume_unique_for_key([0; 12]))
    }

    /// Encrypts a ticket. `salt` must be random.
    pub(crate) fn seal(&self, salt: [u8; 16], ticket: &Ticket) -> Bytes {
        let ((key, nonce), mut sealed) = (self.key(&salt), ticket.session.encode_to_vec());
        sealed.extend(ticket.recovery.encode_to_vec());
        key.seal_in_place_append_tag(nonce, Aad::empty(), &mut sealed).expect("a ticket is below the cipher's limit");
        [&[FORMAT][..], &salt, &sealed].concat().into()
    }

    /// Decrypts a ticket, or returns `None` if this cluster did not issue it.
    pub(crate) fn open(&self, sealed: &[u8]) -> Option<Ticket> {
        let (salt, sealed) = sealed.strip_prefix(&[FORMAT])?.split_first_chunk()?;
        let ((key, nonce), mut sealed) = (self.key(salt), sealed.to_vec());
        let plain = &*key.open_in_place(nonce, Aad::empty(), &mut sealed).ok()?;
        Some(Ticket { session: SessionTicket::decode(plain).ok()?, recovery: RecoveryRecord::decode(plain).ok()? })
    }
}

/// A device's most recent login session.
pub(super) struct LatestSession {
    pub(super) id: [u8; 16],
    pub(super) created_at_us: i64,
    pub(super) ended_at_us: Option<i64>,
    pub(super) access_expires_at_us: i64,
}

/// Returns a device's live session, or else the one that began last.
pub(super) fn latest_session(tx: &mut Tx<'_>, device: DeviceId) -> Result<Option<LatestSession>, DbError> {
    let sql = "SELECT session_id, created_at, ended_at, access_expires_at FROM meta.sessions WHERE device_id = $1";
    let mut sessions = Vec::new();
    for row in tx.query(sql, &[uuid(&device.0)])? {
        sessions.push(LatestSession {
            id: row.uuid(0)?,
            created_at_us: row.time_us(1)?,
            ended_at_us: row.time_us_opt(2)?,
            access_expires_at_us: row.time_us(3)?,
        });
    }
    Ok(sessions.into_iter().max_by_key(|session| (session.ended_at_us.is_none(), session.created_at_us)))
}

/// Returns when an account's password was set, or `None` if it has none.
pub(super) fn password_changed_at_us(tx: &mut Tx<'_>, account: AccountId) -> Result<Option<i64>, DbError> {
    let row = tx.query_opt("SELECT changed_at FROM meta.credentials WHERE account_id = $1", &[uuid(&account.0)])?;
    row.map(|row| row.time_us(0)).transpose()
}

/// Reads the content of a new ticket for the caller.
pub(crate) fn issue(tx: &mut Tx<'_>, caller: &Caller) -> Result<Ticket, DbError> {
    let password = accounts::read_password_hash(tx, caller.account)?.zip(password_changed_at_us(tx, caller.account)?);
    let mut ticket = SessionTicket {
        restore_id: restore::latest(tx)?.map(|restore| Bytes::copy_from_slice(&restore.id)).unwrap_or_default(),
        issued_at_us: tx.now_us(),
        account: Some(accounts::account(tx, caller.account)?.into()),
        password: password.map(|(hash, changed_at_us)| TicketPassword {
            memory_kib: hash.memory_kib,
            passes: hash.passes,
            salt: hash.salt.into(),
            hash: hash.hash.into(),
            changed_at_us,
        }),
        device: None,
        ended: Vec::new(),
    };
    for device in accounts::devices(tx, caller.account)? {
        let described = describe_device(tx, &device)?;
        if device.id == caller.device {
            ticket.device = Some(described);
        } else if described.revoked_at_us != 0 || described.logged_out_at_us != 0 {
            ticket.ended.push(described);
        }
    }
    Ok(Ticket { session: ticket, recovery: recovery_keys::read(tx, caller.account)? })
}

fn describe_device(tx: &mut Tx<'_>, device: &Device) -> Result<TicketDevice, DbError> {
    let mut described = TicketDevice {
        signing_key: Bytes::copy_from_slice(&device.signing_key),
        r#type: wire::DeviceType::from(device.kind).into(),
        created_at_us: device.created_at_us,
        revoked_at_us: device.revoked_at_us.unwrap_or_default(),
        is_unlinked: unlinked_devices::is_unlinked(tx, device.id)?,
        ..TicketDevice::default()
    };
    if device.revoked_at_us.is_none()
        && let Some(session) = latest_session(tx, device.id)?
    {
        described.session_id = Bytes::copy_from_slice(&session.id);
        described.logged_in_at_us = session.created_at_us;
        described.logged_out_at_us = session.ended_at_us.unwrap_or_default();
    }
    Ok(described)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticket_opens_only_unchanged_and_at_its_own_cluster() {
        let (cipher, session) = (TicketCipher::new(&[1; 32]), SessionTicket { issued_at_us: 7, ..Default::default() });
        let ticket = Ticket { session, ..Ticket::default() };
        let sealed = cipher.seal([2; 16], &ticket);
        assert_eq!(cipher.open(&sealed), Some(ticket));
        assert_eq!(TicketCipher::new(&[3; 32]).open(&sealed), None);
        for at in 0..sealed.len() {
            let mut changed = sealed.to_vec();
            changed[at] ^= 1;
            assert_eq!((cipher.open(&changed), cipher.open(&sealed[..at])), (None, None), "{at}");
        }
    }
}
