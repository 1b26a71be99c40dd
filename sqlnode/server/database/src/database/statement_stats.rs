//! Statement statistics, like `pg_stat_statements`: totals since this node started, by role and normalized statement
//! (shape).
//!
//! A session looks up a shape once, caches its [`StatementStats`], and then updates them without a lock. When the table
//! is full, the cheapest tenth is evicted.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use parking_lot::Mutex;
use rockpool_sql::Statement;
use serde::Serialize;

/// Maximum number of statement shapes tracked.
const TRACKED_STATEMENTS_MAX: usize = 2_000;

/// The totals for one role's statements of one shape.
#[derive(Default)]
pub struct StatementStats {
    pub text: String,
    calls: AtomicU64,
    failures: AtomicU64,
    rows: AtomicU64,
    total_us: AtomicU64,
    longest_us: AtomicU64,
    evicted: AtomicBool,
}

impl StatementStats {
    /// Records one execution, with its row count, or `None` if it failed.
    pub fn record_execution(&self, took: Duration, rows: Option<u64>) {
        let took_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.calls.fetch_add(1, Relaxed);
        self.total_us.fetch_add(took_us, Relaxed);
        match rows {
            Some(rows) => self.rows.fetch_add(rows, Relaxed),
            None => self.failures.fetch_add(1, Relaxed),
        };
        if took_us > self.longest_us.load(Relaxed) {
            self.longest_us.fetch_max(took_us, Relaxed);
        }
    }

    /// Returns whether this entry is still in the table, and has not been evicted.
    pub fn is_tracked(&self) -> bool {
        !self.evicted.load(Relaxed)
    }
}

/// A snapshot of one statement shape's statistics.
#[derive(Clone, Debug, Serialize)]
pub struct StatementRow {
    pub id: String,
    /// Empty for the node's own statements.
    pub role: String,
    pub text: String,
    pub calls: u64,
    pub failures: u64,
    pub rows: u64,
    pub total_us: u64,
    pub longest_us: u64,
}

/// A role name and the hash of a statement shape.
type Key = (Arc<str>, u64);

/// The table of all statement statistics at a node.
#[derive(Default)]
pub struct StatsTable(Mutex<HashMap<Key, Arc<StatementStats>>>);

/// Returns an entry's total time, for choosing evictions. An entry still in its first execution counts as the most
/// expensive, since the slowest statements report last.
fn eviction_weight(stats: &Arc<StatementStats>) -> u64 {
    let first_runs = stats.calls.load(Relaxed) == 0 && Arc::strong_count(stats) > 1;
    if first_runs { u64::MAX } else { stats.total_us.load(Relaxed) }
}

impl StatsTable {
    pub fn get_or_insert(&self, role: &Arc<str>, statement: &Statement) -> Arc<StatementStats> {
        let key = (Arc::clone(role), statement.fingerprint());
        if let Some(known) = self.0.lock().get(&key) {
            return Arc::clone(known);
        }
        // Normalize the text outside the lock, since the statement may be long.
        let fresh = Arc::new(StatementStats { text: statement.normalized_text(), ..StatementStats::default() });
        let mut table = self.0.lock();
        if table.len() >= TRACKED_STATEMENTS_MAX {
            let mut costs: Vec<_> = table.values().map(|stats| (eviction_weight(stats), stats)).collect();
            let (cheapest, ..) = costs.select_nth_unstable_by_key(TRACKED_STATEMENTS_MAX / 10, |(cost, _)| *cost);
            cheapest.iter().for_each(|(_, stats)| stats.evicted.store(true, Relaxed));
            table.retain(|_, stats| stats.is_tracked());
        }
        Arc::clone(table.entry(key).or_insert(fresh))
    }

    /// Returns the number of executions of all tracked statements, and their total time.
    pub fn totals(&self) -> (u64, Duration) {
        let table = self.0.lock();
        let calls = table.values().map(|stats| stats.calls.load(Relaxed)).sum();
        (calls, Duration::from_micros(table.values().map(|stats| stats.total_us.load(Relaxed)).sum()))
    }

    /// Lists the statistics of one role or of all, most expensive first.
    pub fn list_statements(&self, only: Option<&str>) -> Vec<StatementRow> {
        let table = self.0.lock().clone();
        let shown = table.iter().filter(|((role, _), _)| only.is_none_or(|only| only == &**role));
        let mut rows: Vec<_> = shown
            .map(|((role, shape), stats)| StatementRow {
                id: format!("{shape:016x} {role}"),
                role: role.to_string(),
                text: stats.text.clone(),
                calls: stats.calls.load(Relaxed),
                failures: stats.failures.load(Relaxed),
                rows: stats.rows.load(Relaxed),
                total_us: stats.total_us.load(Relaxed),
                longest_us: stats.longest_us.load(Relaxed),
            })
            .filter(|row| row.calls > 0)
            .collect();
        rows.sort_unstable_by(|one, other| (other.total_us, &one.id).cmp(&(one.total_us, &other.id)));
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(sql: &str) -> Statement {
        rockpool_sql::parse(sql).unwrap().pop().unwrap()
    }

    #[test]
    fn normalized_statement_contains_no_literals() {
        for (sql, shape) in [
            ("SELECT 1; SELECT t.a1 /* x /* y */ z */ FROM t -- x\n WHERE b = .5e3", "SELECT t.a1 FROM t WHERE b = ?"),
            (r"SELECT E'x\'y' || 'x''y\' || $q$x'$$y$q$ || U&'x' || x'1f'", "SELECT ? || ? || ? || ? || ?"),
            ("INSERT INTO \"it's\" VALUES (1, 'é', true), (-2, NULL, $1)", "INSERT INTO \"it's\" VALUES (?, ...)"),
            ("SELECT f(1, a), (2) WHERE b IN (1,2)", "SELECT f(?, a), (?) WHERE b IN (?, ...)"),
            ("CREATE USER ann PASSWORD 'x'", "CREATE USER ..."),
            ("ALTER ROLE ann IN DATABASE rockpool SET app.key TO bare", "ALTER ROLE ..."),
            ("SET app.key TO bare", "SET app.key ..."),
            ("SET app.key=\"quoted\"", "SET app.key ..."),
        ] {
            assert_eq!(parsed(sql).normalized_text(), shape);
        }
        assert_eq!(
            parsed("select a where b in(1,2)").fingerprint(),
            parsed("SELECT a  WHERE b IN ($1, 7, 8)").fingerprint()
        );
        assert_ne!(parsed("SELECT a b").fingerprint(), parsed("SELECT ab").fingerprint());
        assert_ne!(parsed("SELECT \"a\"").fingerprint(), parsed("SELECT \"A\"").fingerprint());
        assert!(parsed(&format!("SELECT {}é", "é, ".repeat(500))).normalized_text().len() < 1_010);
    }

    #[test]
    fn stats_table_is_bounded_and_retains_expensive_statements() {
        let (stats_table, role) = (StatsTable::default(), Arc::from("ann"));
        stats_table.get_or_insert(&role, &parsed("SELECT dear")).record_execution(Duration::from_secs(1), Some(3));
        let [cheap, running] =
            ["SELECT cheap", "SELECT running"].map(|sql| stats_table.get_or_insert(&role, &parsed(sql)));
        cheap.record_execution(Duration::from_micros(1), Some(1));
        for number in 0..TRACKED_STATEMENTS_MAX + 10 {
            stats_table
                .get_or_insert(&role, &parsed(&format!("SELECT c{number}")))
                .record_execution(Duration::from_millis(1), None);
        }
        let rows = stats_table.list_statements(None);
        assert!(rows.len() <= TRACKED_STATEMENTS_MAX && !cheap.is_tracked() && running.is_tracked());
        assert_eq!((&*rows[0].text, rows[0].rows, rows[1].failures), ("SELECT dear", 3, 1));
        assert!(stats_table.list_statements(Some("bob")).is_empty());
    }
}
