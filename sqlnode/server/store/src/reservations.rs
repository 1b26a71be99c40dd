//! Keeps a transaction away from the keys that prepared transactions have reserved.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use rockpool_engine::{Transaction, TxnId};
use rockpool_sql::two_phase::{LIST_KEY, PreparedList, PreparedTransaction, Reservation, Writes, guard_key};
use rockpool_sql::{CATALOG_VERSION_KEY, is_row_key, table_of_key};
use rockpool_types::{DatabaseId, Result, SqlError, StoreError};

use crate::convert::store_error;

/// A prepared transaction with its reservation, which is read on first use.
type Entry = (PreparedTransaction, OnceCell<Result<Reservation>>);

/// One transaction's view of the prepared ones.
#[derive(Default)]
pub(crate) struct Reservations {
    /// The prepared transactions in the current snapshot, read on first use. `None` if there has never been one.
    entries: OnceCell<Result<Option<Vec<Entry>>>>,
    written_tables: BTreeSet<(DatabaseId, u32)>,
    changes_schema: bool,
}

pub(crate) fn reserved_error(holder: &PreparedTransaction) -> StoreError {
    StoreError::Retry(format!("it conflicts with prepared transaction \"{}\"", holder.gid))
}

/// Reads a part of a listed transaction.
pub(crate) fn read_part(key: &[u8], snapshot: &Transaction) -> Result<Vec<u8>> {
    snapshot.peek(key).map_err(store_error)?.ok_or_else(|| SqlError::corrupted("a prepared transaction is incomplete"))
}

pub(crate) fn read_list(snapshot: &Transaction) -> Result<PreparedList> {
    PreparedList::decode(snapshot.peek(LIST_KEY).map_err(store_error)?.as_deref())
}

/// Takes apart a transaction that has not spilled.
pub(crate) fn into_sets(transaction: Transaction) -> (Reservation, Writes) {
    let (request, mut used) = (transaction.into_commit(TxnId([0; 16])), Reservation::default());
    used.exclusive = request.writes.keys().cloned().collect();
    used.shared = request.reads.keys;
    used.spans = request.reads.spans.into_iter().map(|span| span.start..span.end).collect();
    (used, request.writes)
}

pub(crate) fn add_to_read_set(used: &Reservation, transaction: &Transaction) {
    used.spans.iter().for_each(|span| transaction.note_span(&span.start, &span.end));
    used.shared.iter().chain(&used.exclusive).for_each(|key| transaction.note_read(key));
}

fn table_of_stored_key(stored: &[u8]) -> Option<(DatabaseId, u32)> {
    let (database, key) = DatabaseId::split_key(stored);
    table_of_key(key).filter(|_| is_row_key(key)).map(|table| (database, table))
}

fn uses_table(prepared: &PreparedTransaction, (database, table): &(DatabaseId, u32)) -> bool {
    prepared.database == *database && prepared.tables.contains(table)
}

impl Reservations {
    pub(crate) fn record_write(&mut self, stored_key: &[u8]) {
        match table_of_stored_key(stored_key) {
            Some(table) => self.written_tables.extend([table]),
            None => self.changes_schema |= DatabaseId::split_key(stored_key).1 == CATALOG_VERSION_KEY,
        }
    }

    pub(crate) fn forget_snapshot(&mut self) {
        self.entries.take();
    }

    pub(crate) fn entries(&self, snapshot: &Transaction) -> Result<Option<&[Entry]>> {
        let read = || {
            let list = Some(read_list(snapshot)?).filter(|list| *list != PreparedList::default());
            Ok(list.map(|list| list.transactions.into_iter().map(|it| (it, OnceCell::new())).collect()))
        };
        self.entries.get_or_init(read).as_ref().map(Option::as_deref).map_err(Clone::clone)
    }

    /// Returns the first prepared transaction that `is_candidate`, and whose reservation `conflicts`.
    pub(crate) fn find(
        &self,
        snapshot: &Transaction,
        is_candidate: impl Fn(&PreparedTransaction) -> bool,
        conflicts: impl Fn(&Reservation) -> bool,
    ) -> Result<Option<&PreparedTransaction>> {
        for (prepared, reservation) in
            self.entries(snapshot)?.into_iter().flatten().filter(|(prepared, _)| is_candidate(prepared))
        {
            let read = || Reservation::decode(&read_part(&prepared.reservation_key(), snapshot)?);
            if conflicts(reservation.get_or_init(read).as_ref().map_err(Clone::clone)?) {
                return Ok(Some(prepared));
            }
        }
        Ok(None)
    }

    /// Returns the prepared transaction that has written a row, or locked it for an update.
    pub(crate) fn holder_of(&self, stored_key: &[u8], snapshot: &Transaction) -> Result<Option<&PreparedTransaction>> {
        let Some(table) = table_of_stored_key(stored_key) else { return Ok(None) };
        self.find(snapshot, |it| uses_table(it, &table), |it| it.exclusive.contains(stored_key))
    }

    /// Returns the holder of a reserved key that a transaction writes. Its commit fails on newer reservations in its
    /// tables. A schema change must not even have read a prepared write, since the new row might violate it.
    pub(crate) fn check_commit(&self, transaction: &mut Transaction) -> Result<Option<&PreparedTransaction>> {
        self.written_tables.iter().for_each(|(database, table)| transaction.note_read(&guard_key(*database, *table)));
        if self.changes_schema {
            transaction.note_read(LIST_KEY);
        }
        let is_candidate = |it: &PreparedTransaction| {
            self.changes_schema || self.written_tables.iter().any(|table| uses_table(it, table))
        };
        let Some((first, _)) = self.entries(transaction)?.into_iter().flatten().find(|(it, _)| is_candidate(it)) else {
            return Ok(None);
        };
        if transaction.is_spilled() {
            return Ok(Some(first));
        }
        let copy = transaction.fork();
        let (used, _) = into_sets(std::mem::replace(transaction, copy));
        add_to_read_set(&used, transaction);
        let conflicts = |it: &Reservation| it.is_written_by(&used) || (self.changes_schema && used.is_written_by(it));
        self.find(transaction, is_candidate, conflicts)
    }
}
