//! Works out what a statement needs in order to call routines and fire triggers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_catalog::{Catalog, Routine, Table, TriggerEvent, TriggerTiming};
use rockpool_parser::name::name_parts;
use rockpool_parser::{Statement, StatementKind, SyntaxTree};
use rockpool_types::func::Volatility;
use sqlparser::ast;

use super::variables::Variables;
use crate::bind::{Binder, ScopeTable};

#[derive(Debug, Default)]
pub struct RoutineUsage {
    pub calls_routine: bool,
    /// True if the statement calls a volatile routine or may fire a trigger, which could do anything.
    pub may_write: bool,
    pub takes_advisory_lock: bool,
    /// The tables that the statement reads or changes, also as partitions and through foreign keys.
    pub tables: BTreeSet<u32>,
    pub truncated: Vec<u32>,
    /// The command tag of CALL or DO.
    pub tag: Option<&'static str>,
    pub procedure: Option<Arc<Routine>>,
    /// For a schema change, which binds its query when it runs: the variables of the routine that it is part of.
    pub variables: Option<Variables>,
}

#[derive(Default)]
pub struct RoutineContext {
    pub(in crate::bind) usage: RoutineUsage,
    pub(super) variables: Option<Variables>,
    /// The fields of each row variable.
    pub(super) rows: BTreeMap<Vec<String>, ScopeTable>,
    /// The routine that the name at each position of the text calls, or the relation that it reads.
    pub name_sites: BTreeMap<usize, u32>,
    pub uses_operator_or_cast: bool,
    /// Set while a body is pinned.
    pub(super) notes: Option<std::cell::RefCell<super::body::BodyNotes>>,
    /// What the statement whose target is being bound does.
    pub(in crate::bind) event: Option<TriggerEvent>,
}

fn with_descendants(catalog: &Catalog, table: u32) -> impl Iterator<Item = u32> {
    catalog.table_and_descendants(table).into_iter().map(|member| member.id)
}

/// Returns these tables, and then the partitions and referencing tables that a change to them can reach.
fn reached_tables(catalog: &Catalog, mut tables: Vec<u32>) -> Vec<u32> {
    let (mut seen, mut next) = (BTreeSet::new(), 0);
    tables.retain(|id| seen.insert(*id));
    while let Some(&id) = tables.get(next) {
        let referencing = catalog
            .partitions
            .lineage(id)
            .flat_map(|id| catalog.referencing_foreign_keys(id))
            .map(|(child, _)| child.id);
        tables.extend(
            referencing
                .chain(catalog.partition_tree(id).into_iter().map(|table| table.id))
                .filter(|id| seen.insert(*id)),
        );
        next += 1;
    }
    tables
}

impl Binder<'_> {
    /// Records that the statement uses the object with this OID, if that is a routine.
    pub(in crate::bind) fn note_routine(&mut self, id: u32) {
        let Some(routine) = self.catalog.routines.by_id(id) else { return };
        self.routines.usage.calls_routine = true;
        self.routines.usage.may_write |= routine.options.volatility == Volatility::Volatile;
    }

    pub(in crate::bind) fn has_instead_trigger(&self, view: &Table) -> bool {
        let mut triggers =
            self.catalog.routines.triggers_of(view.id).iter().filter(|it| it.timing == TriggerTiming::InsteadOf);
        self.routines.event.is_some_and(|event| triggers.any(|trigger| trigger.events.contains(&event)))
    }

    pub fn take_routine_usage(&mut self, statement: &Statement) -> RoutineUsage {
        let (mut usage, catalog) = (std::mem::take(&mut self.routines.usage), self.catalog);
        if catalog.routines.is_empty() && self.routines.variables.is_none() {
            return usage;
        }
        let touched = &self.touched;
        let named = |change| {
            touched
                .iter()
                .filter(move |it| it.change == change)
                .filter_map(|it| Some(catalog.relation(&it.schema, &it.name)?.id()))
        };
        let read = named(false).flat_map(|id| with_descendants(catalog, id));
        match (statement.kind(), statement.tree()) {
            (_, SyntaxTree::Sql(ast::Statement::Truncate(truncate))) => {
                let named = truncate
                    .table_names
                    .iter()
                    .filter_map(|it| {
                        let id = self.find_relation(&name_parts(&it.name).ok()?).ok()??.id();
                        let only = self.source.extracted_clauses().follows_only(&it.name);
                        Some(with_descendants(catalog, id).filter(move |member| !only || *member == id))
                    })
                    .flatten();
                usage.truncated = reached_tables(catalog, named.collect());
            }
            (StatementKind::Ddl, tree) => {
                // A refresh as the view's owner must not queue deferred triggers, which would run as the session's role.
                let as_owner = matches!(tree, SyntaxTree::Refresh(_))
                    && self.session.roles().is_some_and(|roles| roles.role != self.session.user);
                usage.may_write &= !as_owner;
                usage.variables = self.routines.variables.take();
                usage.tables.extend(read.filter(|_| usage.may_write));
            }
            (StatementKind::SetConstraints { deferred, .. }, _) => usage.may_write = !deferred,
            (StatementKind::Lock | StatementKind::Upkeep(_), _) => {}
            _ => {
                let changed =
                    reached_tables(catalog, named(true).flat_map(|id| with_descendants(catalog, id)).collect());
                usage.may_write |= changed
                    .iter()
                    .flat_map(|id| catalog.partitions.lineage(*id))
                    .any(|id| !catalog.routines.triggers_of(id).is_empty());
                let stored = changed
                    .iter()
                    .filter_map(|id| catalog.table_by_id(*id))
                    .flat_map(|table| table.stored_expressions());
                usage.calls_routine |=
                    stored.flat_map(|it| it.referenced_relations()).any(|id| catalog.routines.by_id(*id).is_some());
                usage.tables = read.chain(changed).collect();
            }
        }
        usage
    }
}
