//! What a statement gives, and what it is about.

use rockpool_types::Type;

use super::ColumnId;

/// One column of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// The name that the client sees.
    pub name: String,
    /// Its type, with the modifier.
    pub ty: Type,
    /// The oid of the table that it comes from unchanged, or 0.
    pub table_oid: u32,
    /// The number of the column in that table (from 1), or 0.
    pub column_number: i16,
}

/// A column of a query's result.
#[derive(Clone, Debug)]
pub(crate) struct OutputColumn {
    pub(crate) name: String,
    pub(crate) id: ColumnId,
    pub(crate) ty: Type,
    pub(crate) source: Option<(u32, i16)>,
}

impl OutputColumn {
    pub(crate) fn public(&self) -> Column {
        let (table_oid, column_number) = self.source.unwrap_or((0, 0));
        Column { name: self.name.clone(), ty: self.ty.clone(), table_oid, column_number }
    }
}

/// A stored table that a statement reads or changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Touched {
    /// Its schema.
    pub schema: String,
    /// Its name; empty where a statement is about the schema itself.
    pub name: String,
    /// Rows or the table itself may be changed, or a foreign key is pointed at it.
    pub change: bool,
}
