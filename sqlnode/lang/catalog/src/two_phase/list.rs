//! The list of prepared transactions, and the format of their writes.

use std::collections::{BTreeMap, BTreeSet};

use rockpool_types::{DatabaseId, Result, SqlError, SqlState, Store};

use crate::catalog::{Reader, Writer, main_database};

pub const LIST_KEY: &[u8] = &[1, 0x38];
const RESERVATION_PREFIX: &[u8] = &[1, 0x39];
const WRITES_PREFIX: &[u8] = &[1, 0x3a];
const GUARD_PREFIX: &[u8] = &[1, 0x3b];
/// The setting `max_prepared_transactions`.
const TRANSACTIONS_MAX: usize = 100;
/// PostgreSQL's limit.
const GID_BYTES_MAX: usize = 199;

/// Stored keys with their new values. `None` deletes a key.
pub type Writes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct PreparedTransaction {
    /// The name that the client chose.
    pub gid: String,
    /// Tells it from earlier transactions of the same name.
    pub id: u32,
    pub prepared_us: i64,
    pub owner: String,
    pub database: DatabaseId,
    /// The tables in which it reserves rows.
    pub tables: BTreeSet<u32>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct PreparedList {
    last_id: u32,
    pub transactions: Vec<PreparedTransaction>,
}

/// Returns the key that every commit with writes to a table reads, so that it cannot overlook a newer reservation.
pub fn guard_key(database: DatabaseId, table: u32) -> Vec<u8> {
    [GUARD_PREFIX, &database.0.to_be_bytes(), &table.to_be_bytes()].concat()
}

/// Returns true for the stored keys through which a commit learns of new reservations.
pub fn is_two_phase_key(key: &[u8]) -> bool {
    key == LIST_KEY || key.starts_with(GUARD_PREFIX)
}

impl PreparedTransaction {
    pub fn new(gid: &str, owner: &str, database: DatabaseId, prepared_us: i64) -> Result<Self> {
        if gid.len() > GID_BYTES_MAX {
            let message = format!("a transaction identifier has at most {GID_BYTES_MAX} bytes");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        Ok(Self { gid: gid.to_owned(), owner: owner.to_owned(), database, prepared_us, ..Self::default() })
    }

    pub fn reservation_key(&self) -> Vec<u8> {
        [RESERVATION_PREFIX, self.gid.as_bytes()].concat()
    }

    pub fn writes_key(&self) -> Vec<u8> {
        [WRITES_PREFIX, self.gid.as_bytes()].concat()
    }
}

impl PreparedList {
    /// Reads the list without adding it to the read set.
    pub fn read(store: &dyn Store) -> Result<Self> {
        Self::decode(main_database(store).peek(LIST_KEY)?.as_deref())
    }

    pub fn decode(stored: Option<&[u8]>) -> Result<Self> {
        let Some(mut r) = stored.map(Reader::new).transpose()? else { return Ok(Self::default()) };
        let last_id = r.read_u32()?;
        let transactions = r.read_list(|r| {
            Ok(PreparedTransaction {
                gid: r.read_text()?,
                id: r.read_u32()?,
                prepared_us: r.read_i64()?,
                owner: r.read_text()?,
                database: DatabaseId(r.read_u32()?),
                tables: r.read_list(Reader::read_u32)?.into_iter().collect(),
            })
        })?;
        Ok(Self { last_id, transactions })
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut w = Writer::new();
        w.write_u32(self.last_id);
        w.write_count(self.transactions.len());
        for transaction in &self.transactions {
            w.write_text(&transaction.gid);
            w.write_u32(transaction.id);
            w.write_i64(transaction.prepared_us);
            w.write_text(&transaction.owner);
            w.write_u32(transaction.database.0);
            w.write_count(transaction.tables.len());
            transaction.tables.iter().for_each(|table| w.write_u32(*table));
        }
        w.finish()
    }

    /// Adds a transaction under a new id.
    pub fn add(&mut self, transaction: PreparedTransaction) -> Result<()> {
        if self.transactions.iter().any(|other| other.gid == transaction.gid) {
            let message = format!("transaction identifier \"{}\" is already in use", transaction.gid);
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        if self.transactions.len() >= TRANSACTIONS_MAX {
            let message = format!("a cluster has at most {TRANSACTIONS_MAX} prepared transactions");
            return Err(
                SqlError::new(SqlState::OUT_OF_MEMORY, message).with_hint("Finish some of those in pg_prepared_xacts.")
            );
        }
        self.last_id = self.last_id.wrapping_add(1);
        self.transactions.push(PreparedTransaction { id: self.last_id, ..transaction });
        Ok(())
    }

    pub fn remove(&mut self, gid: &str) -> Result<PreparedTransaction> {
        let at = self.transactions.iter().position(|it| it.gid == gid).ok_or_else(|| {
            let message = format!("prepared transaction with identifier \"{gid}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })?;
        Ok(self.transactions.remove(at))
    }
}

pub fn encode_writes(writes: &Writes) -> Vec<u8> {
    let mut w = Writer::new();
    w.write_count(writes.len());
    for (key, value) in writes {
        w.write_bytes(key);
        w.write_optional(value.as_ref(), |w, value| w.write_bytes(value));
    }
    w.finish()
}

pub fn decode_writes(stored: &[u8]) -> Result<Writes> {
    let writes = Reader::new(stored)?
        .read_list(|r| Ok((r.read_bytes()?.to_vec(), r.read_optional(Reader::read_bytes)?.map(<[u8]>::to_vec))))?;
    Ok(writes.into_iter().collect())
}
