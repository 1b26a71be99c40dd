//! Scopes for name resolution: the tables and columns that are visible at each query level.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use rockpool_plan::{ColumnId, Expr, Position, Slot};
use rockpool_types::{Result, SqlError, SqlState, Type};

/// A column that expressions can refer to.
#[derive(Clone, Debug)]
pub(super) struct ScopeColumn {
    pub(super) name: String,
    pub(super) id: ColumnId,
    pub(super) ty: Type,
    /// The table OID and column number, if this is a stored column passed through unchanged.
    pub(super) source: Option<(u32, i16)>,
    /// True if an unqualified name can refer to the column. False once JOIN ... USING has merged it.
    pub(super) bare: bool,
    /// The expression that stands for a computed column of a view that the statement modifies.
    pub(super) value: Option<Arc<Expr>>,
    /// Set when an expression refers to a column of a table or view, which then needs the SELECT privilege.
    pub(super) is_read: Option<Rc<Cell<bool>>>,
}

/// A scope entry: a table, a subquery, or the merged columns of a join.
#[derive(Clone, Debug, Default)]
pub(super) struct ScopeTable {
    /// The table's alias or name. `None` for the merged columns of a join.
    pub(super) name: Option<String>,
    /// The table's schema, if a schema-qualified name can refer to it.
    pub(super) schema: Option<String>,
    pub(super) columns: Vec<ScopeColumn>,
    /// Columns of the declared primary key, on which all other columns functionally depend.
    pub(super) key: Vec<ColumnId>,
    /// The value of the system column `tableoid`, for a stored or system table.
    pub(super) oid: Option<u32>,
    /// The OID of the row type, for a table, view or function that a statement names.
    pub(super) relation: Option<u32>,
    /// The system column `xmax`, in the RETURNING list of an INSERT.
    pub(super) xmax: Option<ColumnId>,
    /// A column that is NULL only if an outer join found no row of this table.
    pub(super) marker: Option<ScopeColumn>,
    /// True if the table is on the nullable side of an outer join.
    pub(super) nullable: bool,
    /// True for a function with one output, whose whole row is that value.
    pub(super) scalar: bool,
    /// True for the relation that the statement changes.
    pub(super) is_target: bool,
    /// In stored text: the present columns, whichever ones the text knows by name.
    pub(super) row: Vec<ScopeColumn>,
}

/// The tables that are visible at one query level.
#[derive(Clone, Debug, Default)]
pub(super) struct Scope {
    pub(super) tables: Vec<ScopeTable>,
}

impl Scope {
    /// Returns the columns that `*` expands to, in order.
    pub(super) fn star_columns(&self) -> impl Iterator<Item = &ScopeColumn> {
        self.tables.iter().flat_map(|table| &table.columns).filter(|column| column.bare)
    }

    /// Looks up a table by its optionally qualified name. Fails if the name is ambiguous.
    pub(super) fn find_table(&self, schema: Option<&str>, name: &str) -> Result<Option<&ScopeTable>> {
        let mut found = self.tables.iter().filter(|table| {
            table.name.as_deref() == Some(name) && (schema.is_none() || table.schema.as_deref() == schema)
        });
        let first = found.next();
        if first.is_some() && found.next().is_some() {
            let message = format!("table reference \"{name}\" is ambiguous");
            return Err(SqlError::new(SqlState::AMBIGUOUS_ALIAS, message));
        }
        Ok(first)
    }

    /// Looks up a column by its unqualified name. Fails if the name is ambiguous.
    pub(super) fn find_column(&self, name: &str) -> Result<Option<&ScopeColumn>> {
        let mut found = self.star_columns().filter(|column| column.name == name);
        let first = found.next();
        if first.is_some() && found.next().is_some() {
            let message = format!("column reference \"{name}\" is ambiguous");
            return Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, message));
        }
        Ok(first)
    }

    /// Adds the tables of another FROM item. Fails on a duplicate table name.
    pub(super) fn merge(&mut self, other: Scope) -> Result<()> {
        for table in &other.tables {
            if let Some(name) = &table.name
                && self.tables.iter().any(|mine| mine.name.as_ref() == Some(name) && mine.schema == table.schema)
            {
                let message = format!("table name \"{name}\" specified more than once");
                return Err(SqlError::new(SqlState::DUPLICATE_ALIAS, message));
            }
        }
        self.tables.extend(other.tables);
        Ok(())
    }

    /// Returns true if the column belongs to a table in this scope.
    pub(super) fn contains_column(&self, id: ColumnId) -> bool {
        self.table_of_column(id).is_some()
    }

    /// Returns the table that the column belongs to.
    pub(super) fn table_of_column(&self, id: ColumnId) -> Option<&ScopeTable> {
        self.tables
            .iter()
            .find(|table| table.columns.iter().chain(&table.marker).chain(&table.row).any(|column| column.id == id))
    }
}

impl ScopeTable {
    /// Returns the value of the table's name as an expression, with the `present` columns or with those that the text knows.
    pub(super) fn whole_row(&self, row_type: Option<Type>, present: bool, position: Position) -> Expr {
        if let ([column], true) = (self.columns.as_slice(), self.scalar) {
            return column.to_expr(position);
        }
        let columns = if self.row.is_empty() || !present { &self.columns } else { &self.row };
        let fields = columns.iter().map(|field| field.to_expr(position)).collect();
        let names: Arc<[String]> = columns.iter().map(|field| field.name.clone()).collect();
        // An alias or an older view may know other columns than the row type has.
        let row_type = row_type.filter(|ty| ty.fields().is_some_and(|fields| fields.names().iter().eq(names.iter())));
        let row = Expr::Record(fields, Some(names));
        self.null_if_missing(match row_type {
            // Unlike a cast, this neither copies the fields nor checks their domains.
            Some(ty) => Expr::Coalesce(vec![row], ty),
            None => row,
        })
    }

    /// Makes a value NULL where an outer join found no row of this table.
    pub(super) fn null_if_missing(&self, value: Expr) -> Expr {
        let Some(marker) = self.marker.as_ref().filter(|_| self.nullable) else { return value };
        let (is_missing, ty) = (Expr::IsNull(Box::new(marker.to_expr(Position::default()))), value.ty());
        Expr::Case { branches: vec![(is_missing, Expr::null(ty.clone()))], otherwise: Box::new(value), ty }
    }
}

impl ScopeColumn {
    pub(super) fn new(name: &str, id: ColumnId, ty: Type) -> Self {
        ScopeColumn { name: name.to_string(), id, ty, source: None, bare: true, value: None, is_read: None }
    }

    pub(super) fn to_expr(&self, position: Position) -> Expr {
        self.is_read.iter().for_each(|is_read| is_read.set(true));
        match &self.value {
            Some(value) => Expr::clone(value),
            None => Expr::Column { id: self.id, ty: self.ty.clone(), slot: Slot::default(), position },
        }
    }
}
