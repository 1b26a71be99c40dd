//! The keys that must not change while a transaction is prepared.

use std::collections::BTreeSet;
use std::ops::Range;

use rockpool_types::{DatabaseId, Result, SqlError};

use crate::access::meta::is_internal_schema;
use crate::catalog::{
    Catalog, Reader, TYPES_VERSION_KEY, VERSION_KEY, Writer, dropped_database_key, is_row_key, is_temporary_schema,
    require_no_job, table_entry_key, table_key_range, table_of_key,
};
use crate::session::Notification;

/// What a transaction has used, as stored keys.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Reservation {
    /// The keys that it has written, or locked for an update.
    pub exclusive: BTreeSet<Vec<u8>>,
    /// The keys that it has read, or locked for sharing.
    pub shared: BTreeSet<Vec<u8>>,
    /// The ranges that it has scanned or locked.
    pub spans: Vec<Range<Vec<u8>>>,
}

/// Returns true if a write waits for `COMMIT PREPARED`, and false if it takes effect at once, like those to sequences and
/// statistics. Fails if the transaction cannot be prepared because of it.
pub fn is_postponed_write(stored_key: &[u8], catalog: &Catalog) -> Result<bool> {
    let refuse = |what: &str| Err(SqlError::unsupported(format!("preparing a transaction that has {what}")));
    let (database, key) = DatabaseId::split_key(stored_key);
    if key == VERSION_KEY {
        return refuse("changed a schema or a role");
    }
    if key >= Notification::key_range().start.as_slice() {
        return refuse("run LISTEN, UNLISTEN or NOTIFY");
    }
    if !is_row_key(key) {
        return Ok(false);
    }
    match table_of_key(key).filter(|_| database == catalog.database.id).and_then(|id| catalog.table_by_id(id)) {
        Some(table) if is_temporary_schema(&table.schema) => refuse("written a temporary table"),
        Some(table) if !is_internal_schema(&table.schema) => Ok(true),
        _ => refuse("changed a role or the cluster's own tables"),
    }
}

impl Reservation {
    /// Returns true if `other` writes anything that this transaction has used.
    pub fn is_written_by(&self, other: &Reservation) -> bool {
        !self.exclusive.is_disjoint(&other.exclusive)
            || !self.shared.is_disjoint(&other.exclusive)
            || self.spans.iter().any(|span| {
                other.exclusive.range::<Vec<u8>, _>(&span.start..).next().is_some_and(|key| *key < span.end)
            })
    }

    /// Returns the part that concerns users' tables, with the definitions that it relies on, and the OIDs of those tables.
    /// The rest is not reserved, so that a prepared transaction never blocks the cluster's own work.
    pub fn in_user_tables(&self, catalog: &Catalog) -> Result<(Reservation, BTreeSet<u32>)> {
        let database = catalog.database.id;
        let stored = |key: Vec<u8>| database.stored_key(key).into_owned();
        let (mut kept, mut tables) = (Reservation::default(), BTreeSet::new());
        for table in catalog.tables().filter(|it| !is_internal_schema(&it.schema) && !is_temporary_schema(&it.schema)) {
            let rows = table_key_range(table.id);
            if !kept.add_part(self, &(stored(rows.start)..stored(rows.end))) {
                continue;
            }
            require_no_job(table)?;
            tables.insert(table.id);
            kept.shared.insert(stored(table_entry_key(table.id)));
            if !table.user_types().is_empty() {
                kept.shared.insert(stored(TYPES_VERSION_KEY.to_vec()));
            }
        }
        kept.shared.insert(dropped_database_key(database));
        Ok((kept, tables))
    }

    /// Adds what `source` has within a range, and returns true if that is anything.
    fn add_part(&mut self, source: &Reservation, range: &Range<Vec<u8>>) -> bool {
        let count = |it: &Self| it.exclusive.len() + it.shared.len() + it.spans.len();
        let before = count(self);
        self.exclusive.extend(source.exclusive.range(range.clone()).cloned());
        self.shared.extend(source.shared.range(range.clone()).filter(|key| !source.exclusive.contains(*key)).cloned());
        let clipped = source.spans.iter().map(|span| (&span.start).max(&range.start)..(&span.end).min(&range.end));
        self.spans
            .extend(clipped.filter(|span| span.start < span.end).map(|span| span.start.clone()..span.end.clone()));
        count(self) > before
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut w = Writer::new();
        for keys in [&self.exclusive, &self.shared] {
            w.write_count(keys.len());
            keys.iter().for_each(|key| w.write_bytes(key));
        }
        w.write_count(self.spans.len());
        self.spans.iter().flat_map(|span| [&span.start, &span.end]).for_each(|key| w.write_bytes(key));
        w.finish()
    }

    pub fn decode(stored: &[u8]) -> Result<Self> {
        let key = |r: &mut Reader<'_>| r.read_bytes().map(<[u8]>::to_vec);
        let mut r = Reader::new(stored)?;
        Ok(Self {
            exclusive: r.read_list(key)?.into_iter().collect(),
            shared: r.read_list(key)?.into_iter().collect(),
            spans: r.read_list(|r| Ok(key(r)?..key(r)?))?,
        })
    }
}
