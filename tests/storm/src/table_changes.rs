//! A second workload: deletes, whole-table writes and schema changes on a table whose totals never change.
//!
//! Every transaction keeps the number of rows and the sum of their amounts. A deleted row that returns after garbage
//! collection, a partly applied statement or an index that misses a write therefore shows in any later read.

use rockpool_base::Rng;

/// More than one batch of a background schema change.
const ROWS: u64 = 3_000;
const AMOUNT: u64 = 10;

/// Statements to run in order. Each is one query string.
pub(crate) struct TableChange {
    pub what: &'static str,
    pub statements: Vec<String>,
}

pub(crate) fn create_table_sql() -> String {
    let table =
        "CREATE TABLE IF NOT EXISTS stock (id bigint PRIMARY KEY, slot bigint NOT NULL, amount bigint NOT NULL)";
    format!("{table}; {} ON CONFLICT DO NOTHING", fill_sql())
}

fn fill_sql() -> String {
    format!("INSERT INTO stock (id, slot, amount) SELECT n, n, {AMOUNT} FROM generate_series(1, {ROWS}) n")
}

/// Reads the totals twice: by a table scan, and by `slot`, which uses the index whenever one exists.
pub(crate) const TOTALS_SQL: &str = "SELECT count(*) || ' ' || coalesce(sum(amount), 0) FROM stock
    UNION ALL SELECT count(*) || ' ' || coalesce(sum(amount), 0) FROM stock WHERE slot >= 1 AND slot < 1000000";

/// Checks a row of [`TOTALS_SQL`].
pub(crate) fn check_totals(found: &str) -> Result<(), String> {
    let expected = format!("{ROWS} {}", ROWS * AMOUNT);
    if found == expected { Ok(()) } else { Err(format!("rows and sum of `stock` are {found}, not {expected}")) }
}

/// Picks the next change. Only `is_owner` changes the schema, so that such changes rarely wait for each other.
pub(crate) fn random_change(rng: &mut Rng, is_owner: bool) -> TableChange {
    let (one, other) = (rng.between(1, ROWS), rng.between(1, ROWS));
    // Ids stay congruent modulo `ROWS`, so they never collide. Moving a row deletes its old key for good.
    let moved = format!("id = id + {ROWS}");
    let change = |what, statements: &[&str]| TableChange {
        what,
        statements: statements.iter().map(|sql| (*sql).to_owned()).collect(),
    };
    match rng.below(if is_owner { 40 } else { 30 }) {
        0..14 => change(
            "delete and insert",
            &[&format!(
                "UPDATE stock SET {moved}, amount = amount - 1 WHERE slot = {one};
                 UPDATE stock SET {moved}, amount = amount + 1 WHERE slot = {other}"
            )],
        ),
        14..22 => change(
            "swap index keys",
            &[&format!("UPDATE stock SET slot = {one} + {other} - slot WHERE slot IN ({one}, {other})")],
        ),
        22..29 => change("read totals", &[TOTALS_SQL]),
        29 => change("update all rows", &[&format!("UPDATE stock SET {moved}")]),
        30..33 => change(
            "build index",
            &["DROP INDEX IF EXISTS stock_by_slot", "CREATE UNIQUE INDEX stock_by_slot ON stock (slot)", TOTALS_SQL],
        ),
        33 => change("truncate and fill", &[&format!("TRUNCATE stock; {}", fill_sql())]),
        34 => change("drop and create table", &[&format!("DROP TABLE stock; {}", create_table_sql())]),
        35 => change("delete all and fill", &[&format!("DELETE FROM stock; {}", fill_sql())]),
        36 => change(
            "validate constraint",
            &[
                "ALTER TABLE stock DROP CONSTRAINT IF EXISTS slot_is_positive",
                "ALTER TABLE stock ADD CONSTRAINT slot_is_positive CHECK (slot > 0)",
            ],
        ),
        37 => change("rewrite table", &["ALTER TABLE stock ALTER COLUMN amount TYPE bigint USING amount + 0"]),
        _ => change(
            "add column",
            &[
                "ALTER TABLE stock DROP COLUMN IF EXISTS note",
                "ALTER TABLE stock ADD COLUMN note text NOT NULL DEFAULT 'none'",
            ],
        ),
    }
}
