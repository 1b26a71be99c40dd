//! Executes COMMENT.

use rockpool_catalog::{CONSTRAINT_COMMENT_COLUMN, Relation};
use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast;

use super::Ddl;

impl Ddl<'_> {
    pub(super) fn set_comment(
        &mut self,
        kind: ast::CommentObject,
        name: &ast::ObjectName,
        text: Option<&str>,
    ) -> Result<&'static str> {
        use ast::CommentObject as Kind;
        let parts = name_parts(name)?;
        let shown = parts.join(".");
        let wrong = |error: SqlError| error.at(self.name_position(name));
        if kind == Kind::Column
            && let Some((oid, column)) = self.find_attribute(&parts).transpose()?
        {
            return self.writer.put_comment(oid, column, text.filter(|text| !text.is_empty())).map(|()| "COMMENT");
        }
        let (oid, column) = match (kind, self.find_comment_target(kind, &parts).map_err(wrong)?) {
            (Kind::Table, Some(Relation::Table(table))) if table.view.is_none() => (table.id, 0),
            (Kind::MaterializedView, Some(Relation::Table(table))) if table.view.is_some() => (table.id, 0),
            (Kind::View, Some(Relation::View(view))) => (view.id, 0),
            // Dumps comment on each extension that they create. Those that are accepted have no entry to keep it in.
            (Kind::Extension, _) if matches!(shown.as_str(), "plpgsql" | "uuid-ossp" | "pgcrypto" | "btree_gist") => {
                return Ok("COMMENT");
            }
            (Kind::Index, Some(Relation::Index(table, at))) => (table.indexes[*at].id, 0),
            (Kind::Sequence, Some(Relation::Sequence(sequence))) => (sequence.id, 0),
            (Kind::Column, Some(Relation::Table(table) | Relation::View(table))) => {
                let column = table.column_or_error(parts.last().map_or("", String::as_str)).map_err(wrong)?;
                (table.id, column as u32 + 1)
            }
            (Kind::Schema, _) => match self.catalog.schema(&shown) {
                Some(schema) => (schema.id, 0),
                None => {
                    let message = format!("schema \"{shown}\" does not exist");
                    return Err(wrong(SqlError::new(SqlState::INVALID_SCHEMA_NAME, message)));
                }
            },
            (Kind::Table | Kind::View | Kind::MaterializedView | Kind::Index | Kind::Sequence | Kind::Column, None) => {
                let message = format!("relation \"{shown}\" does not exist");
                return Err(wrong(SqlError::new(SqlState::UNDEFINED_TABLE, message)));
            }
            (
                Kind::Table | Kind::View | Kind::MaterializedView | Kind::Index | Kind::Sequence | Kind::Column,
                Some(_),
            ) => {
                let message = format!("\"{shown}\" is not that kind of object");
                return Err(wrong(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)));
            }
            _ => return Err(SqlError::unsupported(format!("COMMENT ON {kind}"))),
        };
        // An empty string removes the comment.
        self.writer.put_comment(oid, column, text.filter(|text| !text.is_empty()))?;
        Ok("COMMENT")
    }

    pub(super) fn comment_on_constraint(
        &mut self,
        name: &ast::Ident,
        table: &ast::ObjectName,
        text: Option<&str>,
    ) -> Result<&'static str> {
        let table = self.table_for_update(table)?;
        let wanted = case_fold_ident(name);
        let keys = table.foreign_keys.iter().map(|key| (&key.name, key.id));
        let checks = table.checks.iter().map(|check| (&check.name, check.id));
        let indexes = table.indexes.iter().filter(|index| index.constraint).map(|index| (&index.name, index.id));
        let Some((_, oid)) = keys.chain(checks).chain(indexes).find(|(name, _)| **name == wanted) else {
            let message = format!("constraint \"{wanted}\" for table \"{}\" does not exist", table.name);
            return Err(
                SqlError::new(SqlState::UNDEFINED_OBJECT, message).at(self.source.char_position(name.span.start))
            );
        };
        self.writer.put_comment(oid, CONSTRAINT_COMMENT_COLUMN, text.filter(|text| !text.is_empty()))?;
        Ok("COMMENT")
    }

    /// Finds the relation that COMMENT ON refers to. For a column, the last part of the name is dropped first.
    fn find_comment_target(&self, kind: ast::CommentObject, parts: &[String]) -> Result<Option<&Relation>> {
        match (kind, parts) {
            (ast::CommentObject::Schema, _) | (_, []) => Ok(None),
            (ast::CommentObject::Column, [_]) => {
                Err(SqlError::new(SqlState::SYNTAX_ERROR, "column name must be qualified"))
            }
            (ast::CommentObject::Column, [table @ .., _]) => self.catalog.resolve_relation(table, &self.path),
            (_, parts) => self.catalog.resolve_relation(parts, &self.path),
        }
    }
}
