//! The pictures of accounts and pools. Their hashes have a table of their own, so that a listing reads no picture.

use rockpool_proto::{AccountId, PoolId};
use rockpool_types::Value;

use crate::database::{DbError, Tx, uuid};

pub(super) const TABLES: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS meta.picture_hashes (
        kind text NOT NULL,
        subject uuid NOT NULL,
        hash bytea NOT NULL,
        PRIMARY KEY (kind, subject)
    )",
    "CREATE TABLE IF NOT EXISTS meta.pictures (
        kind text NOT NULL,
        subject uuid NOT NULL,
        jpeg bytea NOT NULL,
        PRIMARY KEY (kind, subject)
    )",
];

/// Whose picture it is. A creator chooses a pool's id, so it may equal an account's.
#[derive(Clone, Copy)]
pub(crate) enum PictureOf {
    Account(AccountId),
    Pool(PoolId),
}

impl PictureOf {
    fn key(self) -> [Value; 2] {
        match self {
            PictureOf::Account(account) => [Value::text("account"), uuid(&account.0)],
            PictureOf::Pool(pool) => [Value::text("pool"), uuid(&pool.0)],
        }
    }
}

pub(crate) fn set(tx: &mut Tx<'_>, of: PictureOf, jpeg: &[u8]) -> Result<(), DbError> {
    let [kind, subject] = of.key();
    tx.execute(
        "INSERT INTO meta.picture_hashes (kind, subject, hash) VALUES ($1, $2, $3) \
         ON CONFLICT (kind, subject) DO UPDATE SET hash = excluded.hash",
        &[kind.clone(), subject.clone(), Value::bytes(&blake3::hash(jpeg).as_bytes()[..16])],
    )?;
    tx.execute(
        "INSERT INTO meta.pictures (kind, subject, jpeg) VALUES ($1, $2, $3) \
         ON CONFLICT (kind, subject) DO UPDATE SET jpeg = excluded.jpeg",
        &[kind, subject, Value::bytes(jpeg)],
    )?;
    Ok(())
}

pub(crate) fn delete(tx: &mut Tx<'_>, of: PictureOf) -> Result<(), DbError> {
    tx.execute("DELETE FROM meta.picture_hashes WHERE kind = $1 AND subject = $2", &of.key())?;
    tx.execute("DELETE FROM meta.pictures WHERE kind = $1 AND subject = $2", &of.key()).map(drop)
}

pub(crate) fn hash(tx: &mut Tx<'_>, of: PictureOf) -> Result<Option<Vec<u8>>, DbError> {
    let row = tx.query_opt("SELECT hash FROM meta.picture_hashes WHERE kind = $1 AND subject = $2", &of.key())?;
    row.map(|row| row.bytes(0).map(<[u8]>::to_vec)).transpose()
}

pub(crate) fn jpeg(tx: &mut Tx<'_>, of: PictureOf) -> Result<Option<Vec<u8>>, DbError> {
    let row = tx.query_opt("SELECT jpeg FROM meta.pictures WHERE kind = $1 AND subject = $2", &of.key())?;
    row.map(|row| row.bytes(0).map(<[u8]>::to_vec)).transpose()
}
