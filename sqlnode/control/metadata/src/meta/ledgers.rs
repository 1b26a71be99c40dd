//! Storage of pools' commits, and an LRU cache of the ledgers built from them.
//!
//! Each transaction validates a cached ledger against the table, so the cache is only an optimization.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use rockpool_os::memory::budgeted;
use rockpool_proto::{Epoch, PoolId};
use rockpool_trust::{Action, Commit, Ledger, RuleViolation};
use rockpool_types::Value;

use crate::database::{DbError, Tx, count, uuid};

#[doc(hidden)]
pub use crate::aliases::ledgers::*;

/// Cache limits per node: the number of ledgers, and the total commits in them.
const CACHED_LEDGERS_MAX: usize = 8_192;
const CACHED_COMMITS_MAX: u64 = 1_000_000;
/// Size in bytes after which a page of commits is cut off.
const COMMIT_PAGE_BYTES: usize = 512 * 1024;

/// LRU cache of pool ledgers.
#[derive(Default)]
pub struct LedgerCache(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    /// Each ledger, with the number of its last use.
    ledgers: HashMap<PoolId, (u64, Arc<Ledger>)>,
    by_use: BTreeMap<u64, PoolId>,
    uses: u64,
    commits: u64,
}

impl Cached {
    /// Stores a ledger as the most recently used, after evicting what is over the limits.
    fn put(&mut self, pool: PoolId, ledger: Arc<Ledger>) {
        self.remove(pool);
        while (self.ledgers.len() >= budgeted(CACHED_LEDGERS_MAX)
            || self.commits > budgeted(CACHED_COMMITS_MAX as usize) as u64)
            && let Some(oldest) = self.by_use.values().next().copied()
        {
            self.remove(oldest);
        }
        self.uses += 1;
        self.commits += ledger.epoch().0;
        self.by_use.insert(self.uses, pool);
        self.ledgers.insert(pool, (self.uses, ledger));
    }

    fn remove(&mut self, pool: PoolId) {
        if let Some((used, ledger)) = self.ledgers.remove(&pool) {
            self.by_use.remove(&used);
            self.commits -= ledger.epoch().0;
        }
    }
}

impl LedgerCache {
    /// Returns a pool's ledger as this transaction sees it. The transaction conflicts with any other that appends to
    /// the ledger.
    pub fn of(&self, tx: &mut Tx<'_>, pool: PoolId) -> Result<Arc<Ledger>, DbError> {
        let cached = self.0.lock().ledgers.get(&pool).map(|(_, ledger)| Arc::clone(ledger));
        let mut ledger = match cached {
            Some(cached) if commit_at(tx, pool, cached.epoch())?.is_some_and(|last| cached.contains(&last)) => cached,
            _ => Arc::new(Ledger::new(pool)),
        };
        while let Some(next) = commit_at(tx, pool, ledger.epoch().next())? {
            Arc::make_mut(&mut ledger).restore(&next).map_err(corrupt_commit_error)?;
        }
        self.0.lock().put(pool, Arc::clone(&ledger));
        Ok(ledger)
    }
}

fn corrupt_commit_error(breach: RuleViolation) -> DbError {
    DbError::Fatal(format!("a row of meta.commits is corrupt: {breach}"))
}

fn commit_at(tx: &mut Tx<'_>, pool: PoolId, epoch: Epoch) -> Result<Option<Commit>, DbError> {
    let sql = "SELECT signed FROM meta.commits WHERE pool_id = $1 AND epoch = $2";
    let row = tx.query_opt(sql, &[uuid(pool.as_bytes()), count(epoch.0)])?;
    row.map(|row| Commit::decode(row.bytes(0)?).map_err(corrupt_commit_error)).transpose()
}

/// Returns the epoch of a pool's last commit.
pub fn last_epoch(tx: &mut Tx<'_>, pool: PoolId) -> Result<Epoch, DbError> {
    let sql = "SELECT epoch FROM meta.commits WHERE pool_id = $1 ORDER BY epoch DESC LIMIT 1";
    tx.query_opt(sql, &[uuid(pool.as_bytes())])?.map_or(Ok(0), |row| row.count(0)).map(Epoch)
}

/// Returns one page of the commits after an epoch, up to `last`.
pub fn page(tx: &mut Tx<'_>, pool: PoolId, mut after: Epoch, last: Epoch) -> Result<Vec<Commit>, DbError> {
    let (mut page, mut bytes) = (Vec::new(), 0);
    while after < last
        && bytes < COMMIT_PAGE_BYTES
        && let Some(commit) = commit_at(tx, pool, after.next())?
    {
        (after, bytes) = (after.next(), bytes + commit.wire_bytes());
        page.push(commit);
    }
    Ok(page)
}

/// Stores an accepted commit, and the MLS GroupInfo if the commit is a rekey.
pub fn append(tx: &mut Tx<'_>, pool: PoolId, commit: &Commit, group_info: &[u8]) -> Result<(), DbError> {
    let pool = uuid(pool.as_bytes());
    tx.execute(
        "INSERT INTO meta.commits (pool_id, epoch, signed) VALUES ($1, $2, $3)",
        &[pool.clone(), count(commit.epoch().0), Value::bytes(commit.encode())],
    )?;
    if matches!(commit.act(), Action::Rekey(_)) {
        tx.execute(
            "INSERT INTO meta.group_infos (pool_id, group_info) VALUES ($1, $2) \
             ON CONFLICT (pool_id) DO UPDATE SET group_info = excluded.group_info",
            &[pool, Value::bytes(group_info)],
        )?;
    }
    Ok(())
}

/// Returns the GroupInfo that a device needs to join a pool's MLS group. It is empty before the group exists.
pub fn group_info(tx: &mut Tx<'_>, pool: PoolId) -> Result<Bytes, DbError> {
    let row = tx.query_opt("SELECT group_info FROM meta.group_infos WHERE pool_id = $1", &[uuid(pool.as_bytes())])?;
    row.map_or(Ok(Bytes::new()), |row| row.bytes(0).map(Bytes::copy_from_slice))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn least_recently_used_ledger_is_evicted() {
        let pool = |number: usize| PoolId((number as u128).to_be_bytes());
        let mut cached = Cached::default();
        for number in (0..CACHED_LEDGERS_MAX).chain([0, CACHED_LEDGERS_MAX]) {
            cached.put(pool(number), Arc::new(Ledger::new(pool(number))));
        }
        assert_eq!([0, 1, 2].map(|number| cached.ledgers.contains_key(&pool(number))), [true, false, true]);
        assert_eq!((cached.ledgers.len(), cached.by_use.len()), (CACHED_LEDGERS_MAX, CACHED_LEDGERS_MAX));
    }
}
