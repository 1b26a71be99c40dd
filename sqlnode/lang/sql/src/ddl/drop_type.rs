//! Drops user-defined types, and what depends on them or on the row type of a dropped table.
//!
//! CASCADE works in rounds. Each reloads the catalog, and drops objects that refer to a type that is gone.

use std::collections::BTreeSet;

use rockpool_catalog::{Catalog, StoredExpr, Table, TableColumn, TypeDefinition, UserType, View, is_dangling};
use rockpool_parser::TypeStatement;
use rockpool_types::{Result, SqlState, Type};
use sqlparser::ast;

use super::Ddl;
use super::drop::dependent_objects_error;
use super::generated::drop_unused_expressions;

fn is_broken(catalog: &Catalog, expression: &StoredExpr) -> bool {
    expression.user_types().iter().any(is_dangling)
        || expression.referenced_relations().iter().any(|id| catalog.is_dropped(*id))
}

fn is_broken_column(catalog: &Catalog, column: &TableColumn) -> bool {
    !column.dropped && (is_dangling(&column.ty) || column.generated.as_ref().is_some_and(|it| is_broken(catalog, it)))
}

fn is_broken_view(catalog: &Catalog, table: &Table, view: &View) -> bool {
    let reads_broken_column = view.sources.iter().any(|source| {
        let columns = catalog.table_by_id(source.id).map_or(&[][..], |table| &table.columns);
        source.used.iter().filter_map(|at| columns.get(*at)).any(|it| is_broken_column(catalog, it))
    });
    reads_broken_column
        || table.visible_columns().any(|(_, column)| is_broken_column(catalog, column))
        || view.sources.iter().any(|source| catalog.is_dropped(source.id))
}

/// Returns one object that stays and depends on one of `going` as a type or in a domain, with the OID of that one.
fn find_dependent(catalog: &Catalog, going: &BTreeSet<u32>) -> Option<(String, u32)> {
    let oid = |ty: &Type| ty.user_defined().map(|ty| ty.oid);
    let in_table = catalog.tables_and_views().filter(|table| !going.contains(&table.id)).find_map(|table| {
        let named = table.view.iter().flat_map(|view| view.type_sources()).map(|source| source.id);
        let used = table
            .user_types()
            .into_iter()
            .filter_map(oid)
            .chain(named)
            .chain(table.of_type)
            .find(|id| going.contains(id))?;
        let column = table.visible_columns().find(|(_, column)| oid(&column.ty) == Some(used));
        let column = column.map(|(_, column)| format!("column {} of ", column.name)).unwrap_or_default();
        Some((format!("{column}{} {}", table.kind_name(), table.name), used))
    });
    in_table.or_else(|| {
        catalog.user_types().filter(|entry| !going.contains(&entry.id)).find_map(|entry| {
            let types = entry.parts().chain(entry.expressions().flat_map(StoredExpr::user_types)).filter_map(oid);
            let relations = entry.expressions().flat_map(StoredExpr::referenced_relations).copied();
            types.chain(relations).find(|id| going.contains(id)).map(|used| (format!("type {}", entry.name), used))
        })
    })
}

impl Ddl<'_> {
    pub(super) fn drop_named_types(&mut self, statement: &TypeStatement, if_exists: bool, cascade: bool) -> Result<()> {
        let mut entries = Vec::new();
        for name in &statement.names {
            match self.require_type(name, statement) {
                Ok(entry) => entries.push(entry),
                Err(error) => self.skip_if(if_exists && error.state == SqlState::UNDEFINED_OBJECT, error)?,
            }
        }
        self.drop_types(&entries, cascade)
    }

    pub(super) fn drop_types(&mut self, entries: &[&UserType], cascade: bool) -> Result<()> {
        self.release_types(&entries.iter().map(|entry| entry.id).collect(), cascade)?;
        self.drop_policies_using(|id| entries.iter().any(|entry| entry.id == id), cascade)?;
        entries.iter().try_for_each(|entry| self.writer.drop_type(entry))
    }

    /// Prepares to drop types and relations. What depends on them through types is dropped when the statement ends.
    pub(super) fn release_types(&mut self, going: &BTreeSet<u32>, cascade: bool) -> Result<()> {
        let going = &(going | &self.dropped_together);
        let Some((dependent, id)) = find_dependent(self.catalog, going)
            .or_else(|| super::routines::find_routine_dependent(self.catalog, going))
        else {
            return Ok(());
        };
        self.has_dangling_types = true;
        if cascade {
            return Ok(());
        }
        let (noun, name) = match (self.catalog.user_type(id), self.catalog.table_by_id(id)) {
            (Some(entry), _) => ("type", entry.name.as_str()),
            (None, Some(table)) => (table.kind_name(), table.name.as_str()),
            _ if let Some(routine) = self.catalog.routines.by_id(id) => (routine.kind.name(), routine.name.as_str()),
            (None, None) => ("sequence", self.catalog.name_by_id(id).unwrap_or_default().1),
        };
        Err(dependent_objects_error(noun, name, format!("{dependent} depends on {noun} {name}")))
    }

    pub(super) fn drop_dependents_of_types(&mut self) -> Result<()> {
        while self.has_dangling_types {
            self.runtime.count_row_and_check_cancel()?;
            let mut catalog = Catalog::read(self.writer.store())?;
            // A round that drops a primary key allocates OIDs, which only this statement's writer records.
            catalog.next_id = self.writer.next_id;
            let mut round = Ddl::new(&catalog, self.runtime, self.source, self.writer.store());
            round.mode = self.mode;
            // Attributes come last, because they can be dropped only from a type that nothing stores.
            self.has_dangling_types = round.drop_broken_routines()?
                || round.drop_broken_domains()?
                || round.drop_broken_views()?
                || round.drop_broken_typed_tables()?
                || round.repair_tables()?
                || round.drop_broken_attributes()?;
            round.store_access_changes()?;
            round.drop_cascaded_keys()?;
            round.drop_defaults_of_shared_sequences()?;
            let next_id = round.writer.next_id;
            drop(round);
            self.writer.next_id = next_id;
        }
        Ok(())
    }

    pub(super) fn notice_cascade_to(&self, object: String) {
        self.send_notice(SqlState::SUCCESSFUL_COMPLETION, format!("drop cascades to {object}"));
    }

    /// Like the other steps of a round, returns true if it changed anything.
    fn drop_broken_domains(&mut self) -> Result<bool> {
        let (catalog, mut changed) = (self.catalog, false);
        for (entry, domain) in catalog.user_types().filter_map(|entry| Some((entry, entry.as_domain()?))) {
            if is_dangling(&domain.base) || domain.default.as_ref().is_some_and(|it| is_broken(catalog, it)) {
                self.notice_cascade_to(format!("type {}", entry.name));
                self.drop_policies_using(|id| id == entry.id, true)?;
                self.writer.drop_type(entry)?;
            } else if entry.expressions().any(|it| is_broken(catalog, it)) {
                let mut domain = domain.clone();
                for check in domain.checks.extract_if(.., |check| is_broken(catalog, &check.condition)) {
                    self.notice_cascade_to(format!("constraint {}", check.name));
                    self.writer.drop_comments(check.id)?;
                }
                self.writer.put_type(&UserType { definition: TypeDefinition::Domain(domain), ..entry.clone() })?;
            } else {
                continue;
            }
            changed = true;
        }
        Ok(changed)
    }

    fn drop_broken_views(&mut self) -> Result<bool> {
        let broken = self.catalog.views().filter(|(table, view)| is_broken_view(self.catalog, table, view));
        let views: Vec<Table> = broken.map(|(table, _)| Table::clone(table)).collect();
        self.notice_cascade(&views);
        self.drop_relations(&views, &[], true).map(|()| !views.is_empty())
    }

    fn repair_tables(&mut self) -> Result<bool> {
        let catalog = self.catalog;
        let broken: Vec<_> = self
            .catalog
            .tables_and_views()
            .filter(|it| {
                it.user_types().into_iter().any(is_dangling)
                    || it.stored_expressions().into_iter().any(|it| is_broken(catalog, it))
            })
            .collect();

        broken.iter().try_for_each(|table| self.repair_table(Table::clone(table))).map(|()| !broken.is_empty())
    }

    fn repair_table(&mut self, mut table: Table) -> Result<()> {
        let catalog = self.catalog;
        while let Some(name) =
            table.columns.iter().find(|it| !it.hidden && is_broken_column(catalog, it)).map(|it| it.name.clone())
        {
            self.notice_cascade_to(format!("column {name} of table {}", table.name));
            self.drop_column(&mut table, &ast::Ident::with_quote('"', name), false, true)?;
        }
        table.checks.retain(|check| !is_broken(catalog, &check.condition));
        for column in &mut table.columns {
            column.default.take_if(|default| is_broken(catalog, default));
        }
        let columns = &table.columns;
        for index in table.indexes.extract_if(1.., |index| {
            index.predicate.as_ref().is_some_and(|it| is_broken(catalog, it))
                || index.columns.iter().any(|at| is_broken_column(catalog, &columns[*at]))
        }) {
            self.discard_index(table.id, index.id)?;
        }
        drop_unused_expressions(&mut table);
        self.writer.put_table(&table)
    }

    fn drop_broken_attributes(&mut self) -> Result<bool> {
        let catalog = self.catalog;
        let broken: Vec<&UserType> = self.catalog.user_types().filter(|entry| entry.parts().any(is_dangling)).collect();
        for &entry in &broken {
            let mut attributes = entry.attributes().unwrap_or_default().to_vec();
            for (number, attribute) in
                (1..).zip(&mut attributes).filter(|(_, attribute)| is_broken_column(catalog, attribute))
            {
                self.notice_cascade_to(format!("column {} of composite type {}", attribute.name, entry.name));
                self.writer.put_comment(entry.id, number, None)?;
                attribute.dropped = true;
            }
            self.writer.put_type(&UserType { definition: TypeDefinition::Composite(attributes), ..entry.clone() })?;
        }
        Ok(!broken.is_empty())
    }
}
