//! Executes `ADD CONSTRAINT ... USING INDEX`, which turns a unique index into a constraint.

use rockpool_catalog::{Deferral, Index, Table};
use rockpool_parser::name::case_fold_ident;
use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast;

use super::Ddl;
use super::constraint::deferral_from_ast;

impl Ddl<'_> {
    pub(super) fn add_constraint_using_index(
        &mut self,
        table: &mut Table,
        given: &ast::ConstraintUsingIndex,
        primary: bool,
    ) -> Result<()> {
        let at = self.find_convertible_index(table, &case_fold_ident(&given.index_name))?;
        let name = match given.name.as_ref().map(case_fold_ident).filter(|name| *name != table.indexes[at].name) {
            Some(name) => self.choose_constraint_name(table, Some(name), &[], "key")?,
            None => table.indexes[at].name.clone(),
        };
        let deferral = deferral_from_ast(&given.characteristics)?;
        if primary || deferral != Deferral::Never {
            // The keys of these are stored differently, so the index cannot be reused.
            let index = table.indexes.remove(at);
            if deferral != Deferral::Never {
                self.release_foreign_keys(
                    table,
                    ("index", &index.name),
                    |key| index.can_be_referenced_by(&key.parent_columns),
                    false,
                )?;
            }
            self.discard_index(table.id, index.id)?;
            let at = self.add_index(table, Some(name), Index { primary, deferral, constraint: true, ..index })?;
            return if at == 0 { Ok(()) } else { self.build_index(table, at) };
        }
        (table.indexes[at].name, table.indexes[at].constraint) = (name, true);
        Ok(())
    }

    fn find_convertible_index(&self, table: &Table, name: &str) -> Result<usize> {
        let found =
            table.indexes.iter().enumerate().find(|(at, index)| index.name == name && (*at > 0 || index.constraint));
        let partitions = &self.catalog.partitions;
        let (state, reason) = match found {
            None if self.catalog.relation(&table.schema, name).is_none() => {
                (SqlState::UNDEFINED_OBJECT, "does not exist")
            }
            None => (SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "does not belong to this table"),
            Some((_, index)) if index.constraint => {
                (SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "already belongs to a constraint")
            }
            Some((_, index)) if partitions.is_partitioned(table.id) || partitions.parent(index.id).is_some() => {
                return Err(SqlError::unsupported("USING INDEX with a partitioned index"));
            }
            Some((at, index)) => {
                let has_expression = index.columns.iter().any(|column| table.columns[*column].hidden);
                if index.unique && index.predicate.is_none() && index.forms.is_empty() && !has_expression {
                    return Ok(at);
                }
                (SqlState::WRONG_OBJECT_TYPE, "must be unique, and have no condition, expression or sort options")
            }
        };
        Err(SqlError::new(state, format!("index \"{name}\" {reason}")))
    }
}
