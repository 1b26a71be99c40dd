//! The COPY statement and its text, CSV and binary row formats.
//!
//! This module does no I/O. The protocol layer runs [`CopyStatement::select_sql`] and writes its rows with
//! a [`CopyEncoder`], or reads rows with a [`CopyDecoder`] and inserts them in batches.
//!
//! ```text
//!   text    1<TAB>ann<TAB>\N        backslash escapes special characters; \N is NULL; \. ends the data
//!   csv     1,"a ""b""",            quoted where needed; an unquoted empty field is NULL
//!   binary  header, rows, -1        a row is the field count, then each field's length and bytes; length -1 is NULL
//! ```

mod format;
mod reader;
mod rows;
mod syntax;

pub use format::CopyFormat;
pub use reader::{CopyReader, CopyRow};
pub use rows::{CopyDecoder, CopyEncoder};
pub use syntax::parse_copy;

/// A COPY between a table or query and the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyStatement {
    /// The table name or the parenthesized query, as SQL text.
    source: String,
    /// The table's name without its schema. Empty for a query.
    table: String,
    /// The column list as SQL text. Empty if the statement has none.
    columns: Vec<String>,
    from_client: bool,
    format: CopyFormat,
    /// The WHERE condition as SQL text.
    condition: Option<String>,
}

/// Precedes the table in the query of a COPY, which leaves out children. The comment tells the binder to keep partitions.
pub const COPIED_TABLE: &str = "ONLY /* and its partitions, for COPY */";

impl CopyStatement {
    /// True for `COPY ... FROM STDIN`.
    pub fn is_from_client(&self) -> bool {
        self.from_client
    }

    pub fn format(&self) -> &CopyFormat {
        &self.format
    }

    /// Returns a SELECT that yields the rows for COPY TO, or describes the columns for COPY FROM.
    pub fn select_sql(&self) -> String {
        match (self.source.starts_with('('), self.columns.is_empty()) {
            (true, _) => format!("SELECT * FROM {} AS copied", self.source),
            (false, true) => format!("SELECT * FROM {COPIED_TABLE} {}", self.source),
            (false, false) => format!("SELECT {} FROM {COPIED_TABLE} {}", self.columns.join(", "), self.source),
        }
    }

    /// Returns an INSERT for `rows` rows of `width` values each, passed as parameters in row order.
    pub fn insert_sql(&self, rows: usize, width: usize) -> String {
        format!("{} {}", self.insert_head(), values_sql(rows, width, |_| String::new()))
    }

    /// Returns an INSERT up to its source of rows. COPY stores the given values even in an identity column.
    fn insert_head(&self) -> String {
        let columns = if self.columns.is_empty() { String::new() } else { format!(" ({})", self.columns.join(", ")) };
        format!("INSERT INTO {}{columns} OVERRIDING SYSTEM VALUE", self.source)
    }
}

/// Returns a VALUES list of parameters, each followed by the `suffix` of its column.
fn values_sql(rows: usize, width: usize, suffix: impl Fn(usize) -> String) -> String {
    let row = |row: usize| {
        let values: Vec<String> = (0..width).map(|at| format!("${}{}", row * width + at + 1, suffix(at))).collect();
        format!("({})", values.join(", "))
    };
    format!("VALUES {}", (0..rows).map(row).collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests;
