//! Storage for the rotations of an account's secret. The cluster sees only hashes, and seeds that are encrypted to
//! devices and to the recovery key.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_proto::AccountId;
use rockpool_proto::limits::SECRET_GENERATIONS_MAX;
use rockpool_proto::meta::v1 as wire;
use rockpool_types::Value;

use super::model::Caller;
use super::{accounts, unlinked_devices, validate};
use crate::database::{DbError, Refusal, RefusalKind, Tx, count, uuid};

pub(super) const TABLES: &[&str] = &[
    // `revoked_devices` is the number of devices that the account had revoked when the generation was made.
    "CREATE TABLE IF NOT EXISTS meta.secret_generations (
        account_id uuid NOT NULL,
        number bigint NOT NULL,
        format bigint NOT NULL,
        secret_check bytea NOT NULL,
        revoked_devices bigint NOT NULL,
        PRIMARY KEY (account_id, number)
    )",
    "CREATE TABLE IF NOT EXISTS meta.secret_shares (
        account_id uuid NOT NULL,
        recipient_key bytea NOT NULL,
        generation bigint NOT NULL,
        wrapped_seed bytea NOT NULL,
        PRIMARY KEY (account_id, recipient_key, generation)
    )",
];

const WRAPPED_SEED_BYTES: usize = 80;

type PublicKey = [u8; 32];

/// The keys that may be given an account's seeds.
struct Recipients {
    all: BTreeSet<PublicKey>,
    caller: Option<PublicKey>,
    recovery: Option<PublicKey>,
}

/// Stores the request's generation and shares, and returns the account's generations.
pub(crate) fn sync(
    tx: &mut Tx<'_>,
    caller: &Caller,
    request: &wire::SyncSecretsRequest,
) -> Result<wire::SyncSecretsReply, DbError> {
    let account = caller.account;
    accounts::must_not_be_revoked(tx, account, caller.device)?;
    unlinked_devices::must_be_trusted(tx, account, caller.device)?;
    let revoked = unlinked_devices::revoked_device_count(tx, account)?;
    let (mut generations, mut rotated_after) = read_generations(tx, account)?;
    let mut new_shares = &request.shares[..];
    match &request.new_generation {
        Some(new) if new.number as usize == generations.len() + 1 => {
            insert_generation(tx, account, new, revoked, revoked > rotated_after)?;
            generations.push(new.clone());
            rotated_after = revoked;
        }
        // Another device has rotated first, so these shares are of another seed.
        Some(_) => new_shares = &[],
        None => {}
    }
    let recipients = read_recipients(tx, caller)?;
    let mut shares = read_and_prune_shares(tx, account, &recipients)?;
    let numbers = || generations.iter().map(|generation| generation.number);
    for share in new_shares {
        let recipient: PublicKey = validate::bytes("recipient's key", &share.recipient_key)?;
        let wrapped: [u8; WRAPPED_SEED_BYTES] = validate::bytes("wrapped seed", &share.wrapped_seed)?;
        let is_wanted = recipients.all.contains(&recipient) && numbers().any(|number| number == share.generation);
        if is_wanted && !shares.contains_key(&(recipient, share.generation)) {
            tx.execute(
                "INSERT INTO meta.secret_shares (account_id, recipient_key, generation, wrapped_seed) \
                 VALUES ($1, $2, $3, $4)",
                &[uuid(&account.0), Value::bytes(recipient), count(share.generation.into()), Value::bytes(wrapped)],
            )?;
            shares.insert((recipient, share.generation), share.clone());
        }
    }
    let listed = recipients.all.iter().map(|key| wire::SecretRecipient {
        key: key.to_vec().into(),
        is_recovery_key: Some(*key) == recipients.recovery,
        missing_generations: numbers().filter(|number| !shares.contains_key(&(*key, *number))).collect(),
    });
    let listed = listed.collect();
    shares.retain(|(key, _), _| [recipients.caller, recipients.recovery].contains(&Some(*key)));
    Ok(wire::SyncSecretsReply {
        generations,
        shares: shares.into_values().collect(),
        recipients: listed,
        rotation_due: revoked > rotated_after,
    })
}

/// Deletes all generations, when the secret that they derive from is replaced.
pub(crate) fn delete_all(tx: &mut Tx<'_>, account: AccountId) -> Result<(), DbError> {
    tx.execute("DELETE FROM meta.secret_shares WHERE account_id = $1", &[uuid(&account.0)])?;
    tx.execute("DELETE FROM meta.secret_generations WHERE account_id = $1", &[uuid(&account.0)]).map(drop)
}

/// Returns the generations, and how many devices had been revoked when the newest was made.
fn read_generations(tx: &mut Tx<'_>, account: AccountId) -> Result<(Vec<wire::SecretGeneration>, u64), DbError> {
    let sql = "SELECT number, format, secret_check, revoked_devices FROM meta.secret_generations \
               WHERE account_id = $1 ORDER BY number";
    let (mut generations, mut revoked) = (Vec::new(), 0);
    for row in tx.query(sql, &[uuid(&account.0)])? {
        let (number, format) = (row.count(0)? as u32, row.count(1)? as u32);
        generations.push(wire::SecretGeneration { number, format, check: row.bytes(2)?.to_vec().into() });
        revoked = row.count(3)?;
    }
    Ok((generations, revoked))
}

fn insert_generation(
    tx: &mut Tx<'_>,
    account: AccountId,
    new: &wire::SecretGeneration,
    revoked: u64,
    is_due: bool,
) -> Result<(), DbError> {
    // A rotation after a revocation is exempt, so that a stolen device cannot prevent it by using up the limit.
    if !is_due && new.number > SECRET_GENERATIONS_MAX {
        let text = "This account's secret was rotated too often. Link this device again from one that has the secret.";
        return Err(Refusal::new(RefusalKind::Exhausted, text).into());
    }
    let check: [u8; 32] = validate::bytes("secret's check", &new.check)?;
    tx.execute(
        "INSERT INTO meta.secret_generations (account_id, number, format, secret_check, revoked_devices) \
         VALUES ($1, $2, $3, $4, $5)",
        &[uuid(&account.0), count(new.number.into()), count(new.format.into()), Value::bytes(check), count(revoked)],
    )
    .map(drop)
}

fn read_recipients(tx: &mut Tx<'_>, caller: &Caller) -> Result<Recipients, DbError> {
    let sql = "SELECT recovery_key FROM meta.account_keys WHERE account_id = $1";
    let recovery = tx.query_opt(sql, &[uuid(&caller.account.0)])?.map(|row| row.array(0)).transpose()?;
    let mut recipients = Recipients { all: recovery.into_iter().collect(), caller: None, recovery };
    for device in accounts::devices(tx, caller.account)? {
        if let (Some(record), None) = (&device.key_record, device.revoked_at_us)
            && !unlinked_devices::is_unlinked(tx, device.id)?
        {
            recipients.all.insert(record.exchange_key);
            if device.id == caller.device {
                recipients.caller = Some(record.exchange_key);
            }
        }
    }
    Ok(recipients)
}

/// Returns the recipients' shares, and deletes those of revoked devices and replaced recovery keys.
fn read_and_prune_shares(
    tx: &mut Tx<'_>,
    account: AccountId,
    recipients: &Recipients,
) -> Result<BTreeMap<(PublicKey, u32), wire::SecretShare>, DbError> {
    let sql = "SELECT recipient_key, generation, wrapped_seed FROM meta.secret_shares WHERE account_id = $1";
    let (mut shares, mut former) = (BTreeMap::new(), BTreeSet::new());
    for row in tx.query(sql, &[uuid(&account.0)])? {
        let (key, generation): (PublicKey, _) = (row.array(0)?, row.count(1)? as u32);
        if recipients.all.contains(&key) {
            let (recipient_key, wrapped_seed) = (key.to_vec().into(), row.bytes(2)?.to_vec().into());
            shares.insert((key, generation), wire::SecretShare { generation, recipient_key, wrapped_seed });
        } else {
            former.insert(key);
        }
    }
    for key in former {
        let sql = "DELETE FROM meta.secret_shares WHERE account_id = $1 AND recipient_key = $2";
        tx.execute(sql, &[uuid(&account.0), Value::bytes(key)])?;
    }
    Ok(shares)
}
