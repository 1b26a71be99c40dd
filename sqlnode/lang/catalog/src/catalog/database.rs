//! The list of databases, which the main database stores for all of them.
//!
//! ```text
//!   01 28 <database>   a database
//!   01 29              the next OID; until it exists, the list is the initial one
//!   01 2a <database>   written when the database is dropped
//!   01 2b <database>   the catalog of that database: see `DatabaseId`
//! ```

use std::collections::BTreeMap;
use std::ops::Range;

use rockpool_types::{DatabaseId, DatabaseStore, Result, SqlError, SqlState, Store};

use super::bytes::{Reader, Writer};

const ENTRY_TAG: u8 = 0x28;
const NEXT_OID_KEY: &[u8] = &[1, 0x29];
const DROPPED_TAG: u8 = 0x2a;
/// The OIDs of created databases. No other object gets one, because grants on both are kept by OID.
pub(super) const DATABASE_OIDS: Range<u32> = 1_000_000_000..1_070_000_000;
const DATABASES_MAX: usize = 256;
pub const DEFAULT_TEMPLATE: &str = "template1";
const INITIAL_DATABASES: [(&str, DatabaseId); 4] = [
    (DEFAULT_TEMPLATE, DatabaseId(1)),
    ("template0", DatabaseId(4)),
    ("rockpool", DatabaseId::MAIN),
    ("postgres", DatabaseId(6)),
];

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Database {
    pub id: DatabaseId,
    pub name: String,
    pub owner: String,
    pub is_template: bool,
    pub refuses_connections: bool,
    pub connection_limit: Option<u32>,
    /// The default settings of its sessions.
    pub settings: Vec<(String, String)>,
    pub comment: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Databases {
    pub by_id: BTreeMap<DatabaseId, Database>,
    next_oid: Option<u32>,
}

/// Returns the main database of a transaction, for reading.
pub fn main_database(store: &dyn Store) -> DatabaseStore<'_> {
    DatabaseStore::read_only(store, DatabaseId::MAIN)
}

pub fn is_database_oid(oid: u32) -> bool {
    DATABASE_OIDS.contains(&oid) || INITIAL_DATABASES.iter().any(|(_, id)| id.0 == oid)
}

/// Returns the stored key that `DROP DATABASE` writes.
pub fn dropped_database_key(database: DatabaseId) -> Vec<u8> {
    database.prefix_in(&[1, DROPPED_TAG])
}

/// Returns true if a database has been dropped. Otherwise the transaction cannot commit a write after a later drop.
pub fn is_database_dropped(database: DatabaseId, store: &dyn Store) -> Result<bool> {
    if database.is_main() {
        return Ok(false);
    }
    let main = main_database(store);
    main.note(&dropped_database_key(database))?;
    Ok(main.peek(&database.prefix_in(&[1, ENTRY_TAG]))?.is_none() && main.peek(NEXT_OID_KEY)?.is_some())
}

impl Databases {
    pub(super) fn read(store: &dyn Store, initial_owner: &str) -> Result<Databases> {
        let main = main_database(store);
        let next_oid = main.peek(NEXT_OID_KEY)?.map(|bytes| Reader::new(&bytes)?.read_u32()).transpose()?;
        let initial = |(name, id): (&str, DatabaseId)| Database {
            id,
            name: name.to_owned(),
            owner: initial_owner.to_owned(),
            is_template: name.starts_with("template"),
            refuses_connections: name == "template0",
            ..Database::default()
        };
        let all: Vec<Database> = match next_oid {
            Some(_) => {
                main.peek_scan(&[1, ENTRY_TAG], NEXT_OID_KEY)?.map(|it| decode(&it?.1)).collect::<Result<_>>()?
            }
            None => INITIAL_DATABASES.map(initial).into(),
        };
        Ok(Databases { by_id: all.into_iter().map(|database| (database.id, database)).collect(), next_oid })
    }

    pub fn named(&self, name: &str) -> Result<&Database> {
        let missing = || SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"));
        self.by_id.values().find(|database| database.name == name).ok_or_else(missing)
    }

    pub fn allocate_id(&mut self) -> Result<DatabaseId> {
        let oid = self.next_oid.unwrap_or(DATABASE_OIDS.start);
        if self.by_id.len() >= DATABASES_MAX || !DATABASE_OIDS.contains(&oid) {
            let message = format!(
                "a cluster has at most {DATABASES_MAX} databases at a time, and {} in its lifetime",
                DATABASE_OIDS.len()
            );
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        self.next_oid = Some(oid + 1);
        Ok(DatabaseId(oid))
    }

    /// Writes the entries that differ from `before`, or all of them the first time.
    pub fn write_changes(&self, before: &Databases, store: &mut dyn Store) -> Result<()> {
        let mut main = DatabaseStore::new(store, DatabaseId::MAIN);
        for id in before.by_id.keys().filter(|id| !self.by_id.contains_key(id)) {
            main.delete(id.prefix_in(&[1, ENTRY_TAG]))?;
            main.delete(dropped_database_key(*id))?;
        }
        for (id, database) in &self.by_id {
            if before.next_oid.is_none() || before.by_id.get(id) != Some(database) {
                main.put(id.prefix_in(&[1, ENTRY_TAG]), encode(database))?;
            }
        }
        let mut w = Writer::new();
        w.write_u32(self.next_oid.unwrap_or(DATABASE_OIDS.start));
        Ok(main.put(NEXT_OID_KEY.to_vec(), w.finish())?)
    }
}

fn encode(database: &Database) -> Vec<u8> {
    let mut w = Writer::new();
    w.write_u32(database.id.0);
    w.write_text(&database.name);
    w.write_text(&database.owner);
    w.write_bool(database.is_template);
    w.write_bool(database.refuses_connections);
    w.write_optional(database.connection_limit.as_ref(), |w, limit| w.write_u32(*limit));
    w.write_count(database.settings.len());
    for (name, value) in &database.settings {
        w.write_text(name);
        w.write_text(value);
    }
    w.write_optional(database.comment.as_ref(), |w, comment| w.write_text(comment));
    w.finish()
}

fn decode(bytes: &[u8]) -> Result<Database> {
    let mut r = Reader::new(bytes)?;
    Ok(Database {
        id: DatabaseId(r.read_u32()?),
        name: r.read_text()?,
        owner: r.read_text()?,
        is_template: r.read_bool()?,
        refuses_connections: r.read_bool()?,
        connection_limit: r.read_optional(Reader::read_u32)?,
        settings: r.read_list(|r| Ok((r.read_text()?, r.read_text()?)))?,
        comment: r.read_optional(Reader::read_text)?,
    })
}
