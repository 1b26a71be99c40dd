//! Table inheritance.
//!
//! A statement that names a parent is planned against its *union table*: a copy of the definition that stands for the
//! rows of the parent and all its descendants. It has no constraints or indexes, since those hold for single tables. Its
//! key is one more hidden column, the *origin*, with the OID of the table that stores a row and the row's stored bytes.
//! From that the executor restores the columns that only a child has.

use std::collections::BTreeSet;
use std::sync::Arc;

use rockpool_types::Type;

use super::{Catalog, Check, Index, Table, TableColumn};

/// No statement can spell this name.
const ORIGIN_COLUMN: &str = "\0origin";

impl Table {
    pub fn is_union(&self) -> bool {
        self.columns.last().is_some_and(|column| column.hidden && column.name == ORIGIN_COLUMN)
    }

    /// Returns true if a row of this table is one of `other` without conversion.
    pub fn has_same_rows(&self, other: &Table) -> bool {
        self.id == other.id && self.is_union() == other.is_union()
    }

    /// Returns the check of this name, if children inherit it.
    pub fn inheritable_check(&self, name: &str) -> Option<&Check> {
        self.checks.iter().find(|check| check.name == name && !check.no_inherit)
    }

    /// Returns the union table, in which this table's columns keep their positions.
    pub fn to_union(&self) -> Table {
        let mut columns = self.columns.clone();
        for column in &mut columns {
            // A child may drop an inherited NOT NULL.
            column.not_null = false;
            if column.indexed_expression().is_some() {
                (column.generated, column.dropped) = (None, true);
            }
        }
        let key = Index {
            id: self.primary_index().id,
            columns: vec![columns.len()],
            unique: true,
            primary: true,
            ..Index::default()
        };
        columns.push(TableColumn {
            hidden: true,
            not_null: true,
            ..TableColumn::new(ORIGIN_COLUMN.to_owned(), Type::Bytea)
        });
        Table { columns, indexes: vec![key], checks: vec![], foreign_keys: vec![], job: None, ..self.clone() }
    }
}

impl Catalog {
    /// Returns true if another table inherits from this one. Partitions don't count.
    pub fn has_children(&self, table: u32) -> bool {
        self.children.contains_key(&table)
    }

    /// Returns true for a partitioned table or a union table, whose rows other tables store.
    pub fn routes_rows(&self, table: &Table) -> bool {
        self.partitions.is_partitioned(table.id) || table.is_union()
    }

    pub fn parents_of<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = &'a Arc<Table>> {
        table.parents.iter().filter_map(|id| self.table_by_id(*id))
    }

    /// Returns a table, and then its partitions or children at all levels, each once and in breadth-first order.
    pub fn table_and_descendants(&self, table: u32) -> Vec<&Arc<Table>> {
        let (mut tree, mut seen, mut next) = (self.partition_tree(table), BTreeSet::from([table]), 0);
        while let Some(member) = tree.get(next) {
            let children = self.children.get(&member.id).into_iter().flatten();
            tree.extend(children.filter(|id| seen.insert(**id)).filter_map(|id| self.table_by_id(*id)));
            next += 1;
        }
        tree
    }

    /// Returns the positions of a parent's columns with which an index of it or of a descendant starts.
    pub fn leading_index_columns(&self, parent: &Table) -> Vec<usize> {
        let mut columns = BTreeSet::new();
        for member in self.table_and_descendants(parent.id) {
            let leading = member.declared_indexes().iter().filter_map(|index| index.columns.first());
            columns.extend(leading.filter_map(|at| parent.column_position(&member.columns[*at].name)));
        }
        columns.into_iter().collect()
    }
}
