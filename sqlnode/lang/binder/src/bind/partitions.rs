//! Binds what is particular to tables with partitions or children: ONLY, `tableoid` and `pg_partition_tree()`.

use std::sync::Arc;

use rockpool_catalog::Table;
use rockpool_plan::{CompareOp, Expr, Intrinsic, Plan, Position};
use rockpool_types::{CastContext, Result, SqlError, Type};
use sqlparser::ast;

use super::{Binder, Scope, ScopeTable};

impl Binder<'_> {
    /// Returns the table that a name stands for, which includes its children unless ONLY precedes it.
    pub(super) fn with_children(&self, table: Arc<Table>, name: &ast::ObjectName) -> Arc<Table> {
        match self.catalog.has_children(table.id) && !self.source.extracted_clauses().follows_only(name) {
            true => Arc::new(table.to_union()),
            false => table,
        }
    }

    /// Returns the `tableoid` of a row of a union table, which is part of its key.
    fn bind_origin_oid(&self, entry: &ScopeTable) -> Option<Expr> {
        let table = self.catalog.table_by_id(entry.oid?)?;
        let at = table.columns.len();
        let origin = entry.marker.as_ref().filter(|key| key.source == Some((table.id, at as i16 + 1)))?;
        let function = Intrinsic::LeafOid(Arc::new(table.to_union()), vec![at]);
        Some(Expr::intrinsic(function, vec![origin.to_expr(Position::default())], Type::Oid))
    }

    /// Returns true for `ONLY name` of a partitioned table, which has no rows of its own.
    pub(super) fn excludes_partitions(&self, name: &ast::ObjectName, entry: &ScopeTable) -> bool {
        entry.oid.is_some_and(|id| self.catalog.partitions.is_partitioned(id))
            && self.source.extracted_clauses().follows_only(name)
            && !self.is_copied(name)
    }

    /// Returns true for the table in the query that a `COPY … TO` generates.
    fn is_copied(&self, name: &ast::ObjectName) -> bool {
        let start = name.0.first().and_then(|part| part.as_ident()).map(|it| self.source.byte_offset(it.span.start));
        let before = start.and_then(|start| self.source.text().get(..start));
        before.is_some_and(|before| before.trim_end().ends_with(rockpool_parser::copy::COPIED_TABLE))
    }

    /// Returns the `tableoid` of a row that a descendant may store. A partition follows from the row's values.
    pub(super) fn bind_leaf_oid(&self, entry: &ScopeTable) -> Result<Option<Expr>> {
        let table = entry.oid.filter(|id| self.catalog.partitions.is_partitioned(*id));
        let Some(table) = table.and_then(|id| self.catalog.table_by_id(id)) else {
            return Ok(self.bind_origin_oid(entry));
        };
        let columns = self.catalog.routing_columns(table);
        let value = |at: &usize| {
            let column = entry.columns.iter().find(|column| column.source == Some((table.id, *at as i16 + 1)));
            let missing =
                || SqlError::unsupported("tableoid in a view that is older than a column of the partition key");
            self.column_reference(column.ok_or_else(missing)?, None)
        };
        let args = columns.iter().map(value).collect::<Result<_>>()?;
        Ok(Some(Expr::intrinsic(Intrinsic::LeafOid(table.clone(), columns), args, Type::Oid)))
    }

    pub(super) fn bind_partition_tree(
        &mut self,
        root: &ast::Expr,
        alias: Option<&ast::TableAlias>,
    ) -> Result<(Plan, Scope)> {
        let root = self.bind_expr(root)?;
        let right = Box::new(self.coerce(root, &Type::Regclass, CastContext::Implicit, Position::default())?);
        let (plan, mut entry) = self.bind_system_table(rockpool_plan::system::partition_trees());
        let left = entry.columns.pop().map(|root| Box::new(root.to_expr(Position::default())));
        let condition = left.map(|left| Expr::Compare { op: CompareOp::Eq, left, right });
        Ok((plan.with_filter(Vec::from_iter(condition)), Scope { tables: vec![self.apply_alias(entry, alias)?] }))
    }
}
