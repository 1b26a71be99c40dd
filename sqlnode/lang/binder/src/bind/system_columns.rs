//! Binds the system columns.
//!
//! Rows have no physical position, so `ctid` stands for the primary key or the hidden row id. That identifies a row
//! within a statement, but is no `tid`: it cannot be returned, cast or compared with a literal.

use rockpool_parser::name::case_fold_ident;
use rockpool_plan::{Expr, OutputColumn};
use rockpool_types::{CastContext, Result, SqlError, Type, Value};
use sqlparser::ast;

use super::user_type::cast_to;
use super::{Binder, ScopeTable};

fn ctid_value_error() -> SqlError {
    SqlError::unsupported("the value of the system column ctid")
        .with_hint("A ctid can only be compared with others of its table. Use the primary key across statements.")
}

impl Binder<'_> {
    pub(super) fn system_column(&self, table: &ScopeTable, name: &str) -> Result<Expr> {
        match (name, table.oid, table.xmax) {
            ("xmax", _, Some(id)) => Ok(Expr::column(id, Type::Int8)),
            ("tableoid", Some(oid), _) => {
                Ok(table
                    .null_if_missing(self.bind_leaf_oid(table)?.unwrap_or(Expr::Constant(Value::Oid(oid), Type::Oid))))
            }
            ("ctid", Some(oid), _) => self.bind_ctid(table, oid),
            _ => Err(SqlError::unsupported(format!("the system column {name}"))),
        }
    }

    fn bind_ctid(&self, entry: &ScopeTable, oid: u32) -> Result<Expr> {
        // The key of a union table holds whole rows, including columns that the role may not read.
        let has_descendants = self.catalog.partitions.is_partitioned(oid) || self.catalog.has_children(oid);
        if entry.relation.is_none() || self.views.is_defining() || has_descendants {
            return Err(SqlError::unsupported("the system column ctid in a definition or of this kind of table"));
        }
        self.reads_ctid.set(true);
        let declared = entry.columns.iter().filter(|column| entry.key.contains(&column.id));
        let key = declared.chain(entry.marker.iter().filter(|_| entry.key.is_empty()));
        let key: Vec<Expr> = key.map(|column| self.column_reference(column, None)).collect::<Result<_>>()?;
        Ok(match key.as_slice() {
            [only] if matches!(only.ty(), Type::Int2 | Type::Int4 | Type::Int8 | Type::Text) => only.clone(),
            // Unlike rows and some other types, text has `min` and `max`.
            _ => entry.null_if_missing(cast_to(Expr::Record(key, None), &Type::Text, CastContext::Explicit)),
        })
    }

    /// Refuses an operand that is `ctid`. It must have been bound.
    pub(super) fn reject_ctid_operand(&self, operand: &ast::Expr) -> Result<()> {
        let name = match operand {
            _ if !self.reads_ctid.get() => None,
            ast::Expr::Identifier(name) => Some(name),
            ast::Expr::CompoundIdentifier(parts) => parts.last(),
            _ => None,
        };
        if name.is_some_and(|name| case_fold_ident(name) == "ctid") { Err(ctid_value_error()) } else { Ok(()) }
    }

    /// Notes an output column whose value is a `ctid`, or the least or greatest one.
    pub(super) fn note_ctid_output(&mut self, name: &str, value: &ast::Expr) {
        let is_ctid = |value: &ast::Expr| self.reject_ctid_operand(value).is_err();
        let shows_ctid = match value {
            ast::Expr::Function(call) if self.reads_ctid.get() => self
                .call_parts(call, Default::default())
                .is_ok_and(|call| call.name != "count" && call.args.into_iter().any(is_ctid)),
            other => is_ctid(other),
        };
        self.ctid_outputs.extend(shows_ctid.then(|| name.to_owned()));
    }

    pub(super) fn reject_ctid_outputs(&self, columns: &[OutputColumn]) -> Result<()> {
        if columns.iter().any(|it| self.ctid_outputs.contains(&it.name)) { Err(ctid_value_error()) } else { Ok(()) }
    }
}
