//! The definitions of online schema changes.

use std::collections::BTreeMap;

use super::{Index, StoredExpr, Table};

/// The definition of an online schema change. It is part of the table's entry, so every write to the table either knows
/// of the job or fails to commit.
#[derive(Clone, Debug, PartialEq)]
pub struct TableJob {
    /// An OID, which also names the job's `JobProgress`.
    pub id: u32,
    /// The definition that replaces the table when the job succeeds. The job fills the indexes that only it has.
    pub target: Table,
    /// The steps that turn a row of the table into one of the target, in order.
    pub conversions: Vec<ColumnConversion>,
    /// The OIDs of the foreign keys being validated. The table already enforces them, as NO ACTION.
    pub new_foreign_keys: Vec<u32>,
    /// The old and new OID of each index that is rebuilt.
    pub renumbered: Vec<(u32, u32)>,
    /// The sequences of new serial and identity columns, with the positions of the columns that will own them.
    pub new_sequences: Vec<(u32, usize)>,
    pub session: JobSession,
}

/// An expression that computes a column's new value from the row.
#[derive(Clone, Debug, PartialEq)]
pub struct ColumnConversion {
    pub column: usize,
    pub value: StoredExpr,
    /// The definition of the row that `value` reads, which includes the statement's earlier changes.
    pub input: Table,
}

/// The session context of the statement that started a job. Conversions use it, whichever session or node runs them.
#[derive(Clone, Debug, PartialEq)]
pub struct JobSession {
    pub user: String,
    /// The start of the transaction, in microseconds since the Unix epoch.
    pub time_us: i64,
    pub search_path: Vec<String>,
    pub settings: BTreeMap<String, String>,
}

impl TableJob {
    /// Returns true if the job copies the rows of `table` to a new primary index.
    pub fn rewrites(&self, table: &Table) -> bool {
        self.target.primary_index().id != table.primary_index().id
    }

    pub fn converts(&self, column: usize) -> bool {
        self.conversions.iter().any(|conversion| conversion.column == column)
    }

    /// Returns true if a row's copy has the same primary key as the row.
    pub fn keeps_keys(&self, table: &Table) -> bool {
        let columns = &self.target.primary_index().columns;
        *columns == table.primary_index().columns && !columns.iter().any(|&column| self.converts(column))
    }

    /// Returns the secondary indexes that the job fills, with their positions in the target.
    pub fn new_indexes<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = (usize, &'a Index)> {
        self.target.indexes.iter().enumerate().skip(1).filter(|(_, index)| !table.has_index(index.id))
    }
}
