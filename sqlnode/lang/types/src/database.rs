//! The key spaces of a cluster's databases.
//!
//! SQL uses the same keys in every database. The main one stores them as they are, and any other behind a prefix:
//!
//! ```text
//!   key in SQL       stored key
//!   00 <key>         <key>                      an escape, for roles and the list of databases
//!   01.., 02..       01 2b <database> <key>     catalog and sequences, which stay writable on a full disk
//!   03..             05 <database> <key>        rows and index entries
//!   04.. and above   <key>                      belongs to the whole cluster
//! ```

use std::borrow::Cow;

use crate::store::{DatabaseId, Direction, Savepoint, Scan, Store, StoreError};

const ESCAPE_TAG: u8 = 0;
const CATALOG_AREA: &[u8] = &[1, 0x2b];
const ROWS_AREA: &[u8] = &[5];

impl DatabaseId {
    /// The prefixes under which the other databases store their keys.
    pub const AREAS: [&'static [u8]; 2] = [CATALOG_AREA, ROWS_AREA];

    #[inline]
    pub fn is_main(self) -> bool {
        self == DatabaseId::MAIN
    }

    /// Returns the prefix of this database's stored keys in one of the [areas](Self::AREAS).
    pub fn prefix_in(self, area: &[u8]) -> Vec<u8> {
        [area, &self.0.to_be_bytes()].concat()
    }

    /// Splits a stored key into its database and its key in SQL.
    pub fn split_key(stored: &[u8]) -> (DatabaseId, &[u8]) {
        let parts = Self::AREAS.iter().find_map(|area| stored.strip_prefix(*area)?.split_first_chunk());
        parts.map_or((DatabaseId::MAIN, stored), |(id, key)| (DatabaseId(u32::from_be_bytes(*id)), key))
    }

    /// Returns true for a key that reaches from another database into the main one.
    #[inline]
    pub fn is_escaped(key: &[u8]) -> bool {
        key.first() == Some(&ESCAPE_TAG)
    }

    #[inline]
    pub fn stored_key<'k>(self, key: impl Into<Cow<'k, [u8]>>) -> Cow<'k, [u8]> {
        let key = key.into();
        if self.is_main() { key } else { Cow::Owned(self.translate(key.first(), &key)) }
    }

    /// Returns the stored bounds of a range, all of whose keys must be in one area.
    #[inline]
    pub fn stored_range<'k>(self, start: &'k [u8], end: &'k [u8]) -> [Cow<'k, [u8]>; 2] {
        [start, end].map(|key| if self.is_main() { key.into() } else { self.translate(start.first(), key).into() })
    }

    /// Scans a range by calling `scan` with its stored bounds, and translates the keys back.
    pub fn scan<'a>(
        self,
        start: &[u8],
        end: &[u8],
        scan: impl FnOnce(&[u8], &[u8]) -> Result<Scan<'a>, StoreError>,
    ) -> Result<Scan<'a>, StoreError> {
        let [from, to] = self.stored_range(start, end);
        Ok(restore_keys(scan(&from, &to)?, start, &from))
    }

    fn translate(self, tag: Option<&u8>, key: &[u8]) -> Vec<u8> {
        match tag {
            Some(&ESCAPE_TAG) => key.get(1..).unwrap_or_default().to_vec(),
            Some(1 | 2) => [CATALOG_AREA, &self.0.to_be_bytes(), key].concat(),
            Some(3) => [ROWS_AREA, &self.0.to_be_bytes(), key].concat(),
            _ => key.to_vec(),
        }
    }
}

/// Undoes for every key of a scan the translation that turned its `start` into `translated`.
fn restore_keys<'a>(pairs: Scan<'a>, start: &[u8], translated: &[u8]) -> Scan<'a> {
    let added_bytes = translated.len().checked_sub(start.len());
    if added_bytes == Some(0) {
        return pairs;
    }
    Box::new(pairs.map(move |pair| {
        let (mut key, value) = pair?;
        match added_bytes {
            Some(count) => drop(key.drain(..count)),
            None => key.insert(0, ESCAPE_TAG),
        }
        Ok((key, value))
    }))
}

/// Any database, reached through a transaction in the same or another one. It takes no row locks.
pub struct DatabaseStore<'a> {
    base: Base<'a>,
    database: DatabaseId,
}

enum Base<'a> {
    ReadOnly(&'a dyn Store),
    Writable(&'a mut dyn Store),
}

impl<'a> DatabaseStore<'a> {
    pub fn new(base: &'a mut dyn Store, database: DatabaseId) -> Self {
        DatabaseStore { base: Base::Writable(base), database }
    }

    pub fn read_only(base: &'a dyn Store, database: DatabaseId) -> Self {
        DatabaseStore { base: Base::ReadOnly(base), database }
    }

    fn base(&self) -> &dyn Store {
        match &self.base {
            Base::ReadOnly(base) => *base,
            Base::Writable(base) => &**base,
        }
    }

    fn base_mut(&mut self) -> Result<&mut dyn Store, StoreError> {
        match &mut self.base {
            Base::ReadOnly(_) => Err(StoreError::Fatal("a read-only view of a database was written to".to_owned())),
            Base::Writable(base) => Ok(&mut **base),
        }
    }

    fn escape<'k>(&self, stored: Cow<'k, [u8]>) -> Cow<'k, [u8]> {
        if self.base().database().is_main() { stored } else { Cow::Owned([&[ESCAPE_TAG], &*stored].concat()) }
    }

    fn base_key<'k>(&self, key: impl Into<Cow<'k, [u8]>>) -> Cow<'k, [u8]> {
        self.escape(self.database.stored_key(key))
    }
}

impl Store for DatabaseStore<'_> {
    fn database(&self) -> DatabaseId {
        self.database
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.base().get(&self.base_key(key))
    }

    fn scan<'a>(&'a self, start: &[u8], end: &[u8], direction: Direction) -> Result<Scan<'a>, StoreError> {
        let [from, to] = self.database.stored_range(start, end).map(|key| self.escape(key));
        Ok(restore_keys(self.base().scan(&from, &to, direction)?, start, &from))
    }

    fn peek(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.base().peek(&self.base_key(key))
    }

    fn peek_scan<'a>(&'a self, start: &[u8], end: &[u8]) -> Result<Scan<'a>, StoreError> {
        let [from, to] = self.database.stored_range(start, end).map(|key| self.escape(key));
        Ok(restore_keys(self.base().peek_scan(&from, &to)?, start, &from))
    }

    fn note(&self, key: &[u8]) -> Result<(), StoreError> {
        self.base().note(&self.base_key(key))
    }

    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), StoreError> {
        let key = self.base_key(key).into_owned();
        self.base_mut()?.put(key, value)
    }

    fn delete(&mut self, key: Vec<u8>) -> Result<(), StoreError> {
        let key = self.base_key(key).into_owned();
        self.base_mut()?.delete(key)
    }

    fn savepoint(&mut self) -> Savepoint {
        self.base_mut().map_or(Savepoint(0), Store::savepoint)
    }

    fn rollback_to(&mut self, savepoint: Savepoint) {
        if let Base::Writable(base) = &mut self.base {
            base.rollback_to(savepoint);
        }
    }
}
