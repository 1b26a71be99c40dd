//! Executes DROP COLUMN.

use std::collections::BTreeSet;

use rockpool_catalog::{Catalog, Table};
use rockpool_parser::name::case_fold_ident;
use rockpool_types::{Result, Value};
use sqlparser::ast;

use super::Ddl;
use super::alter::altered_column;
use super::generated::{drop_unused_expressions, generated_from};

impl Ddl<'_> {
    pub(super) fn drop_column(
        &mut self,
        table: &mut Table,
        name: &ast::Ident,
        if_exists: bool,
        cascade: bool,
    ) -> Result<()> {
        let at = match table.column_position(&case_fold_ident(name)) {
            Some(at) => at,
            None if if_exists => return Ok(()),
            None => {
                let place = self.source.char_position(name.span.start);
                return altered_column(table, name).map(|_| ()).map_err(|error| error.at(place));
            }
        };
        table.foreign_keys.retain(|key| !key.columns.contains(&at));
        let is_in = |index: &rockpool_catalog::Index| index.columns.contains(&at) || index.included.contains(&at);
        let (drops_key, shown) =
            (is_in(table.primary_index()), format!("{} of table {}", table.columns[at].name, table.name));
        let keeps_index =
            |columns: &[usize]| table.indexes.iter().any(|it| !is_in(it) && it.can_be_referenced_by(columns));
        self.release_foreign_keys(table, ("column", &shown), |key| !keeps_index(&key.parent_columns), cascade)?;
        self.drop_views_of_column(table, at, cascade)?;
        self.drop_policies_of_column(table, at, cascade)?;
        self.drop_triggers_of_column(table, at, cascade)?;
        self.drop_routines_using(("column", &shown), |body| body.reads_column(table.id, at), cascade)?;
        let (expressions, generated): (Vec<usize>, Vec<usize>) =
            generated_from(table, at).into_iter().partition(|&reader| table.columns[reader].hidden);
        for reader in generated.into_iter().map(|reader| table.columns[reader].name.clone()).collect::<Vec<_>>() {
            if !cascade {
                let column = format!("{} of table {}", table.columns[at].name, table.name);
                let detail = format!("column {reader} of table {} depends on column {column}", table.name);
                return Err(super::drop::dependent_objects_error("column", &column, detail));
            }
            self.drop_column(table, &ast::Ident::with_quote('"', reader), false, true)?;
        }
        // Also drop the checks, indexes and foreign keys that use the column.
        let mut gone = BTreeSet::new();
        for check in table.checks.clone() {
            if check.condition.referenced_columns().contains(&at) {
                gone.insert(check.id);
            }
        }
        for index in table.indexes.iter().skip(1) {
            let condition =
                index.predicate.as_ref().is_some_and(|condition| condition.referenced_columns().contains(&at));
            let in_key = index.columns.iter().any(|column| *column == at || expressions.contains(column));
            if condition || in_key || index.included.contains(&at) {
                gone.insert(index.id);
                self.discard_index(table.id, index.id)?;
            }
        }
        table.checks.retain(|check| !gone.contains(&check.id));
        table.indexes.retain(|index| !gone.contains(&index.id));
        table.tuning.statistics.retain(|object| !object.columns.contains(&at));
        for sequence in self.catalog.sequences() {
            if sequence.owned_by == Some((table.id, at))
                && let Err(error) = self.check_sequence_not_shared(table, at, sequence)
            {
                self.forbid_job();
                self.shared_sequences.insert(sequence.id, if cascade { Ok(()) } else { Err(error) });
            }
        }
        if self.row_work.is_none() {
            super::job::drop_column_objects(&mut self.writer, self.catalog, table.id, at)?;
        }
        let column = &mut table.columns[at];
        column.dropped = true;
        column.not_null = false;
        column.missing = Value::Null;
        column.default = None;
        column.identity = None;
        column.generated = None;
        drop_unused_expressions(table);
        // Dropping a generated column above may already have taken the key.
        if drops_key && table.has_primary_key() { self.drop_primary_key(table) } else { Ok(()) }
    }

    /// This waits for the end of the statement, which may also drop the columns that use a sequence, as in descendants.
    pub(super) fn drop_defaults_of_shared_sequences(&mut self) -> Result<()> {
        if self.shared_sequences.is_empty() {
            return Ok(());
        }
        for stored in Catalog::read(self.writer.store())?.tables() {
            let mut table = Table::clone(stored);
            for column in &mut table.columns {
                let outcome = column
                    .default
                    .iter()
                    .flat_map(|it| it.referenced_relations())
                    .find_map(|id| self.shared_sequences.get(id));
                if outcome.cloned().transpose()?.is_some() {
                    column.default = None;
                }
            }
            if table != **stored {
                self.writer.put_table(&table)?;
            }
        }
        Ok(())
    }
}
