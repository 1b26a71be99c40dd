//! Statement metadata: result columns and accessed tables.

use rockpool_types::Type;

use super::ColumnId;

/// The description of a result column, as sent to the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// The name that the client sees.
    pub name: String,
    /// The column's type, including its modifier. A domain is reported as its base type.
    pub ty: Type,
    /// The OID of the source table if this is a stored column passed through unchanged, otherwise 0.
    pub table_oid: u32,
    /// The 1-based column number in the source table, or 0.
    pub column_number: i16,
}

/// An output column of a bound query.
#[derive(Clone, Debug)]
pub struct OutputColumn {
    pub name: String,
    pub id: ColumnId,
    pub ty: Type,
    pub source: Option<(u32, i16)>,
}

impl OutputColumn {
    pub fn to_public_column(&self) -> Column {
        let (table_oid, column_number) = self.source.unwrap_or((0, 0));
        Column { name: self.name.clone(), ty: self.ty.without_domain().clone(), table_oid, column_number }
    }
}

/// A stored table that a statement reads or changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableAccess {
    pub schema: String,
    /// The table's name, or empty if the statement affects the schema itself.
    pub name: String,
    /// True if the statement may modify the table or its rows, or adds a foreign key that references it.
    pub change: bool,
}
