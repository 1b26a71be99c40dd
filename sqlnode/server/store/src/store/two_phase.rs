//! Two-phase commit, built from ordinary commits. The first stores a transaction's writes and reserves what it has used.
//! The second applies or discards the writes.

use rockpool_engine::{LockNeed, LockStatus, LockStrength};
use rockpool_sql::two_phase::{
    LIST_KEY, PreparedRecord, PreparedTransaction, Reservation, Writes, check_may_finish, decode_writes,
};
use rockpool_sql::{Caches, SessionInfo, table_key_range, table_lock_mode, table_of_key};
use rockpool_types::{DatabaseId, Result, RowLockStrength, Savepoint, SqlError, Store, StoreError};

use super::EngineStore;
use crate::convert::store_error;
use crate::reservations::{add_to_read_set, into_sets, read_list, read_part, reserved_error};

/// The modes of `LOCK TABLE` that keep writers out.
const WRITE_BLOCKING_MODES: [&str; 4] = ["ShareLock", "ShareRowExclusiveLock", "ExclusiveLock", "AccessExclusiveLock"];

/// A transaction between [`EngineStore::start_prepare`] and the commit of its record.
pub struct Preparation {
    record: PreparedRecord,
    /// Everything that the commit validates, including keys that are not reserved.
    used: Reservation,
}

impl EngineStore {
    /// Returns a conflict with a prepared transaction, which forbids the commit. Call this last before [`Self::into_transaction`].
    pub fn check_reservations(&mut self) -> Result<Option<StoreError>> {
        Ok(self.reservations.check_commit(&mut self.inner)?.map(reserved_error))
    }

    /// Returns true if the cluster has ever prepared a transaction.
    pub fn sees_two_phase_commit(&self) -> bool {
        matches!(self.reservations.entries(&self.inner), Ok(Some(_)))
    }

    /// Moves the writes into a record. The transaction keeps its locks, and has everything that it used in its read set.
    /// The driver must first advance it to the latest snapshot, and then confirm its locks.
    pub fn start_prepare(&mut self, gid: &str, session: &SessionInfo, caches: &Caches) -> Result<Preparation> {
        if self.inner.is_spilled() {
            return Err(PreparedRecord::too_large_error());
        }
        let (_, writes) = into_sets(self.inner.fork());
        self.rollback_to(Savepoint(0));
        if !self.is_read_only() {
            return Err(SqlError::internal("a transaction has written outside its statements"));
        }
        let snapshot = self.inner.fork();
        let (mut used, _) = into_sets(std::mem::replace(&mut self.inner, snapshot));
        used.exclusive.extend(writes.keys().cloned());
        self.add_locks(&mut used);
        add_to_read_set(&used, &self.inner);
        Ok(Preparation { record: PreparedRecord::new(gid, &used, writes, self, session, caches)?, used })
    }

    /// Returns a transaction whose commit prepares this one. After a conflict, advance this one and ask again.
    pub fn prepare_attempt(&self, Preparation { record, used }: &Preparation) -> Result<EngineStore> {
        let mut list = read_list(&self.inner)?;
        list.add(record.transaction.clone())?;
        let shares_table = |other: &PreparedTransaction| {
            other.database == self.database && !other.tables.is_disjoint(&record.transaction.tables)
        };
        let conflicts =
            |other: &Reservation| other.is_written_by(&record.reservation) || record.reservation.is_written_by(other);
        if let Some(holder) = self.reservations.find(&self.inner, shares_table, conflicts)? {
            return Err(reserved_error(holder).into());
        }
        let mut attempt = EngineStore::in_database(self.inner.fork(), self.database);
        add_to_read_set(used, &attempt.inner);
        add_to_read_set(&record.reservation, &attempt.inner);
        attempt.write_unchecked(record.writes.clone().into_iter().chain([(LIST_KEY.to_vec(), Some(list.encode()))]))?;
        Ok(attempt)
    }

    /// Makes this new transaction remove a prepared one, and take over its writes if `commits` is set.
    pub fn finish_prepared(&mut self, gid: &str, commits: bool, session: &SessionInfo, caches: &Caches) -> Result<()> {
        let mut list = read_list(&self.inner)?;
        let prepared = list.remove(gid)?;
        check_may_finish(&prepared, self, session, caches)?;
        let writes =
            if commits { decode_writes(&read_part(&prepared.writes_key(), &self.inner)?)? } else { Writes::new() };
        writes.keys().for_each(|key| self.write_counts.count(DatabaseId::split_key(key).1));
        let removal = [
            (prepared.reservation_key(), None),
            (prepared.writes_key(), None),
            (LIST_KEY.to_vec(), Some(list.encode())),
        ];
        self.write_unchecked(writes.into_iter().chain(removal))
    }

    /// Writes stored keys that no other transaction can have reserved.
    fn write_unchecked(&mut self, mut writes: impl Iterator<Item = (Vec<u8>, Option<Vec<u8>>)>) -> Result<()> {
        let transaction = self.transaction_mut();
        let written = writes.try_for_each(|(key, value)| match value {
            Some(value) => transaction.put(key, value),
            None => transaction.delete(key),
        });
        Ok(written.map_err(store_error)?)
    }

    /// Removes the locks that were skipped, refused or rolled back from `read_locks`.
    pub(super) fn prune_read_locks(&mut self) {
        let locks = self.locks.get_mut();
        // Asking for an upgrade to the weakest strength only tells whether the lock is held.
        self.read_locks
            .get_mut()
            .retain(|key, _| locks.want(key, LockStrength::Claim, LockNeed::Upgrade) == Ok(LockStatus::Yes));
    }

    fn add_locks(&mut self, used: &mut Reservation) {
        self.prune_read_locks();
        for (stored_key, strength) in self.read_locks.take() {
            match table_lock_mode(&stored_key).zip(table_of_key(DatabaseId::split_key(&stored_key).1)) {
                Some((mode, table)) if WRITE_BLOCKING_MODES.contains(&mode) => {
                    let rows = table_key_range(table);
                    let [start, end] = self.database.stored_range(&rows.start, &rows.end);
                    used.spans.push(start.into_owned()..end.into_owned());
                }
                Some(_) => {}
                None if matches!(strength, RowLockStrength::NoKeyUpdate | RowLockStrength::Update) => {
                    used.exclusive.extend([stored_key])
                }
                None => used.shared.extend([stored_key]),
            }
        }
    }
}
