//! Mailboxes for device linking: a handshake of four alternating messages between a new device and the first logged-in
//! device that answers.

use rockpool_proto::DeviceId;
use rockpool_proto::limits::{DEVICE_LINK_SECONDS, DEVICE_LINKS_MAX, DEVICE_LINKS_PER_ADDRESS_MAX};
use rockpool_types::Value;

use super::secrets::{Token, constant_time_eq, token_hash};
use crate::database::{DbError, Refusal, RefusalKind, Tx, count, time, uuid};
use crate::network::Network;

/// One of the two devices in a linking handshake.
#[derive(Clone, Copy)]
pub(crate) enum LinkParty {
    /// The new device, identified by the token with which it opened the mailbox.
    Newcomer(Token),
    /// The logged-in device that authorizes the new one.
    Sponsor(DeviceId),
}

/// The steps of the linking handshake, numbered in order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum HandshakeStep {
    Begin = 1,
    Answer,
    Reveal,
    Grant,
}

/// The state of an unexpired device-linking mailbox.
pub(crate) struct Link {
    pub(crate) steps: u64,
    pub(crate) commitment: Vec<u8>,
    /// The message of the linking handshake's latest step.
    pub(crate) message: Vec<u8>,
    pub(crate) sponsor: Option<DeviceId>,
    /// The new device that the logged-in device has authorized.
    pub(crate) granted: Option<DeviceId>,
}

/// Returns the single error used whether a link is missing, finished or another device's.
pub(crate) fn unknown_link_error() -> DbError {
    let text = "This code is not known, has expired, or was used or called off. Begin again on the new device.";
    Refusal::new(RefusalKind::NotFound, text).into()
}

/// Opens a linking mailbox, and deletes some expired ones.
pub(crate) fn open_mailbox(
    tx: &mut Tx<'_>,
    slot: &[u8; 32],
    token: &Token,
    commitment: &[u8],
    network: Option<Network>,
) -> Result<Link, DbError> {
    let now = [time(tx.now_us())];
    for row in tx.query("SELECT slot FROM meta.links WHERE expires_at <= $1 LIMIT 16", &[time(tx.expiry_us())])? {
        delete_mailbox(tx, &row.array(0)?)?;
    }
    let network = Value::text(network.map(|network| network.to_string()).unwrap_or_default());
    let own = "SELECT count(*) FROM meta.links WHERE network = $1 AND expires_at > $2";
    if tx.query_one(own, &[network.clone(), now[0].clone()])?.count(0)? >= DEVICE_LINKS_PER_ADDRESS_MAX
        || tx.query_one("SELECT count(*) FROM meta.links WHERE expires_at > $1", &now)?.count(0)? >= DEVICE_LINKS_MAX
    {
        let text = "Too many devices are waiting to be linked. Try again in ten minutes.";
        return Err(Refusal::new(RefusalKind::Exhausted, text).into());
    }
    let expires = time(tx.now_us().saturating_add(i64::from(DEVICE_LINK_SECONDS) * 1_000_000));
    let made = tx.execute(
        "INSERT INTO meta.links (slot, token_hash, network, expires_at, steps, commitment, message) \
         VALUES ($1, $2, $3, $4, $5, $6, $6) ON CONFLICT (slot) DO NOTHING",
        &[
            Value::bytes(slot),
            Value::bytes(token_hash(token)),
            network,
            expires,
            count(HandshakeStep::Begin as u64),
            Value::bytes(commitment),
        ],
    )?;
    if made == 0 {
        return Err(Refusal::new(RefusalKind::AlreadyExists, "This code happens to be in use. Try again.").into());
    }
    find_mailbox(tx, slot, LinkParty::Newcomer(*token))
}

/// Loads a linking mailbox, if `party` is one of its two devices.
pub(crate) fn find_mailbox(tx: &mut Tx<'_>, slot: &[u8; 32], party: LinkParty) -> Result<Link, DbError> {
    let row = tx.query_opt(
        "SELECT token_hash, steps, commitment, message, sponsor, granted FROM meta.links \
         WHERE slot = $1 AND expires_at > $2",
        &[Value::bytes(slot), time(tx.now_us())],
    )?;
    let row = row.ok_or_else(unknown_link_error)?;
    let link = Link {
        steps: row.count(1)?,
        commitment: row.bytes(2)?.to_vec(),
        message: row.bytes(3)?.to_vec(),
        sponsor: row.uuid_opt(4)?.map(DeviceId),
        granted: row.uuid_opt(5)?.map(DeviceId),
    };
    let is_party = match party {
        LinkParty::Newcomer(token) => constant_time_eq(row.bytes(0)?, &token_hash(&token)),
        LinkParty::Sponsor(device) => link.sponsor == Some(device),
    };
    is_party.then_some(link).ok_or_else(unknown_link_error)
}

/// Records a handshake step, if it is the next one in order.
pub(crate) fn record_handshake_step(
    tx: &mut Tx<'_>,
    slot: &[u8; 32],
    party: LinkParty,
    step: HandshakeStep,
    message: &[u8],
    granted: Option<DeviceId>,
) -> Result<Link, DbError> {
    if let (HandshakeStep::Answer, LinkParty::Sponsor(device)) = (step, party) {
        let sql = "UPDATE meta.links SET sponsor = $2 WHERE slot = $1 AND sponsor IS NULL";
        tx.execute(sql, &[Value::bytes(slot), uuid(&device.0)])?;
    }
    let (link, steps) = (find_mailbox(tx, slot, party)?, step as u64);
    if link.steps + 1 != steps {
        return Err(unknown_link_error());
    }
    tx.execute(
        "UPDATE meta.links SET steps = $2, message = $3, granted = $4 WHERE slot = $1",
        &[Value::bytes(slot), count(steps), Value::bytes(message), granted.map_or(Value::Null, |id| uuid(&id.0))],
    )?;
    Ok(Link { steps, message: message.to_vec(), granted, ..link })
}

/// Deletes a linking mailbox.
pub(crate) fn delete_mailbox(tx: &mut Tx<'_>, slot: &[u8; 32]) -> Result<(), DbError> {
    tx.execute("DELETE FROM meta.links WHERE slot = $1", &[Value::bytes(slot)]).map(drop)
}
