//! Copies a table between two stores in bounded transactions, and reads the copy back to compare it.

use rockpool_database::database::{Database, DbError, Row, Tx};
use rockpool_sql::Value;

use super::tables::Table;

/// The rows that one query reads.
const PAGE_ROWS: usize = 200;
/// The rows that one statement inserts.
const INSERT_ROWS: usize = 20;
/// The size of values after which a new transaction is started.
const TRANSACTION_BYTES: usize = 2 * 1024 * 1024;

/// A summary of rows that does not depend on their order, since the stores may sort texts differently.
#[derive(Debug, Default, PartialEq, Eq)]
struct Digest {
    rows: u64,
    sum: u128,
}

impl Digest {
    fn add(&mut self, row: &[Value]) {
        let mut hasher = blake3::Hasher::new();
        row.iter().for_each(|value| hash_value(&mut hasher, value));
        let hash = hasher.finalize();
        self.sum = self.sum.wrapping_add(u128::from_le_bytes(std::array::from_fn(|at| hash.as_bytes()[at])));
        self.rows += 1;
    }
}

fn hash_value(hasher: &mut blake3::Hasher, value: &Value) {
    match value {
        Value::Bytea(bytes) => {
            hasher.update(b"b").update(&bytes.len().to_le_bytes()).update(bytes);
        }
        Value::Array(array) => {
            hasher.update(b"a").update(&array.values.len().to_le_bytes());
            array.values.iter().for_each(|element| hash_value(hasher, element));
        }
        other => {
            hasher.update(format!("{other:?};").as_bytes());
        }
    }
}

/// Reads a table page by page.
struct Pages<'a> {
    database: &'a Database,
    table: &'a Table,
    queries: [&'static str; 2],
    /// The key of the last row that was read, or nothing before the first page.
    after: Vec<Value>,
    digest: Digest,
}

impl<'a> Pages<'a> {
    fn new(database: &'a Database, table: &'a Table, queries: [&'static str; 2]) -> Self {
        Pages { database, table, queries, after: Vec::new(), digest: Digest::default() }
    }

    /// Returns `None` after the last page.
    async fn next_page(&mut self) -> Result<Option<Vec<Vec<Value>>>, DbError> {
        let (sql, after) = (self.queries[usize::from(!self.after.is_empty())], &self.after);
        let page = self.database.transaction(|tx| tx.query(sql, after)).await?;
        let page: Vec<_> = page.iter().map(|row| values_of(row, self.table)).collect::<Result<_, _>>()?;
        let Some(last) = page.last() else { return Ok(None) };
        self.after = last[..self.table.key_columns].to_vec();
        page.iter().for_each(|row| self.digest.add(row));
        Ok(Some(page))
    }
}

/// Returns a row's values with all integers as `int8`, because databases differ in the width of `integer`.
fn values_of(row: &Row, table: &Table) -> Result<Vec<Value>, DbError> {
    let widen = |value: &Value| match value {
        Value::Int2(number) => Value::Int8((*number).into()),
        Value::Int4(number) => Value::Int8((*number).into()),
        other => other.clone(),
    };
    (0..table.column_count()).map(|column| row.value(column).map(widen)).collect()
}

/// Returns how many of the rows fit into one transaction: at least one.
fn rows_in_transaction(rows: &[Vec<Value>]) -> usize {
    let size = |value: &Value| match value {
        Value::Bytea(bytes) => bytes.len(),
        other => other.as_str().map_or(16, str::len),
    };
    let mut bytes = 0;
    let is_full = |row: &Vec<Value>| {
        bytes += row.iter().map(size).sum::<usize>();
        bytes >= TRANSACTION_BYTES
    };
    rows.iter().position(is_full).map_or(rows.len(), |last| last + 1)
}

fn insert_rows(tx: &mut Tx<'_>, [one, many]: [&'static str; 2], rows: &[Vec<Value>]) -> Result<(), DbError> {
    let (full, rest) = rows.split_at(rows.len() - rows.len() % INSERT_ROWS);
    full.chunks(INSERT_ROWS).try_for_each(|chunk| tx.execute(many, &chunk.concat()).map(drop))?;
    rest.iter().try_for_each(|row| tx.execute(one, row).map(drop))
}

/// Transactions take only static texts. A migration makes four for each table, and then its process ends.
fn leak(sql: String) -> &'static str {
    sql.leak()
}

/// Copies a table that nobody changes into an empty one, and returns the number of its rows.
pub(super) async fn copy_table(source: &Database, target: &Database, table: &Table) -> Result<u64, DbError> {
    let queries = [leak(table.select(true, PAGE_ROWS)), leak(table.select(false, PAGE_ROWS))];
    let inserts = [leak(table.insert(1)), leak(table.insert(INSERT_ROWS))];
    let mut original = Pages::new(source, table, queries);
    while let Some(page) = original.next_page().await? {
        let mut left = &page[..];
        while !left.is_empty() {
            let (batch, rest) = left.split_at(rows_in_transaction(left));
            target.transaction(|tx| insert_rows(tx, inserts, batch)).await?;
            left = rest;
        }
    }
    let mut copy = Pages::new(target, table, queries);
    while copy.next_page().await?.is_some() {}
    if copy.digest != original.digest {
        return Err(DbError::Fatal(format!("the copy of {} differs from the original", table.name)));
    }
    Ok(copy.digest.rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(rows: &[&[Value]]) -> Digest {
        let mut digest = Digest::default();
        rows.iter().for_each(|row| digest.add(row));
        digest
    }

    #[test]
    fn digest_ignores_the_order_of_rows_and_nothing_else() {
        let (one, other) = ([Value::bytes(b"ab"), Value::bytes(b"c")], [Value::text("a"), Value::Null]);
        assert_eq!(digest(&[&one, &other]), digest(&[&other, &one]));
        assert_ne!(digest(&[&one]), digest(&[&[Value::bytes(b"a"), Value::bytes(b"bc")]]));
        assert_ne!(digest(&[&other]), digest(&[&[Value::text("a"), Value::text("Null")]]));
    }

    #[test]
    fn large_rows_get_transactions_of_their_own() {
        let rows = |bytes: usize| vec![vec![Value::bytes(vec![0; bytes])]; 5];
        let sizes = [1, TRANSACTION_BYTES / 2, TRANSACTION_BYTES + 1];
        assert_eq!(sizes.map(|bytes| rows_in_transaction(&rows(bytes))), [5, 2, 1]);
    }
}
