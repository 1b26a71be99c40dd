//! Finds routines and triggers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_types::Type;

use super::routine::{Routine, RoutineKind};
use super::trigger::Trigger;
use crate::catalog::{Catalog, FIRST_USER_OID, StoredExpr, Table, is_temporary_schema, resolve_schema_name};

/// Stands for the function that runs the code of a DO statement.
pub const INLINE_BLOCK_OID: u32 = 0;

#[derive(Clone, Debug, Default)]
pub struct Routines {
    by_id: BTreeMap<u32, Arc<Routine>>,
    by_name: BTreeMap<String, Vec<Arc<Routine>>>,
    operators: BTreeMap<String, Vec<Arc<Routine>>>,
    /// The casts by the OID of their source type.
    casts: BTreeMap<u32, Vec<Arc<Routine>>>,
    triggers: BTreeMap<u32, Arc<Trigger>>,
    /// Each table's triggers in the order of their names, in which they fire.
    by_table: BTreeMap<u32, Vec<Arc<Trigger>>>,
}

impl Routines {
    pub fn add(&mut self, routine: Routine) {
        let overloads = match routine.kind {
            RoutineKind::Operator => self.operators.entry(routine.name.clone()).or_default(),
            RoutineKind::Cast => self.casts.entry(routine.input_types().next().map_or(0, |ty| ty.oid())).or_default(),
            _ => self.by_name.entry(routine.name.clone()).or_default(),
        };
        let routine = Arc::new(routine);
        if self.by_id.insert(routine.id, Arc::clone(&routine)).is_some() {
            overloads.retain(|other| other.id != routine.id);
        }
        overloads.push(routine);
    }

    pub(super) fn add_trigger(&mut self, trigger: Trigger) {
        let (list, trigger) = (self.by_table.entry(trigger.table).or_default(), Arc::new(trigger));
        list.insert(list.partition_point(|other| other.name < trigger.name), Arc::clone(&trigger));
        self.triggers.insert(trigger.id, trigger);
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty() && self.triggers.is_empty()
    }

    pub fn all(&self) -> impl Iterator<Item = &Arc<Routine>> {
        self.by_id.values()
    }

    pub fn by_id(&self, id: u32) -> Option<&Arc<Routine>> {
        self.by_id.get(&id)
    }

    /// Returns the callable routines of this name, in all schemas.
    pub fn named(&self, name: &str) -> &[Arc<Routine>] {
        self.by_name.get(name).map_or(&[], Vec::as_slice)
    }

    pub fn callable(&self) -> impl Iterator<Item = &Arc<Routine>> {
        self.all().filter(|routine| routine.kind.is_callable())
    }

    pub fn has_operators_or_casts(&self) -> bool {
        !(self.operators.is_empty() && self.casts.is_empty())
    }

    pub fn casts_from(&self, source: u32) -> &[Arc<Routine>] {
        self.casts.get(&source).map_or(&[], Vec::as_slice)
    }

    pub fn cast(&self, source: u32, target: u32) -> Option<&Arc<Routine>> {
        self.casts_from(source).iter().find(|cast| cast.result.oid() == target)
    }

    /// Returns the overloads of a name. Operators have names of their own, and the callable kinds share theirs.
    pub fn in_schema(&self, kind: RoutineKind, schema: &str, name: &str) -> Vec<&Arc<Routine>> {
        let names = if kind == RoutineKind::Operator { &self.operators } else { &self.by_name };
        names.get(name).into_iter().flatten().filter(|routine| routine.schema == schema).collect()
    }

    pub fn resolve(&self, parts: &[String], search_path: &[String]) -> Vec<&Arc<Routine>> {
        self.resolve_as(RoutineKind::Function, parts, search_path)
    }

    /// Returns the routines that a name can mean, without those hidden by one earlier on the path.
    pub fn resolve_as(&self, kind: RoutineKind, parts: &[String], search_path: &[String]) -> Vec<&Arc<Routine>> {
        let mut found = match parts {
            // Otherwise a caller could put a function of its own in front of those that a SECURITY DEFINER uses.
            [name] => search_path
                .iter()
                .filter(|it| !is_temporary_schema(it))
                .flat_map(|it| self.in_schema(kind, it, name))
                .collect(),
            [schema, name] | [_, schema, name] => {
                resolve_schema_name(schema, search_path).map_or(vec![], |it| self.in_schema(kind, it, name))
            }
            _ => vec![],
        };
        let mut seen = BTreeSet::new();
        found.retain(|routine| seen.insert(routine.input_types().map(|ty| ty.oid()).collect::<Vec<_>>()));
        found
    }

    pub fn triggers(&self) -> impl Iterator<Item = &Arc<Trigger>> {
        self.by_table.values().flatten()
    }

    pub fn trigger_by_id(&self, id: u32) -> Option<&Arc<Trigger>> {
        self.triggers.get(&id)
    }

    pub fn triggers_of(&self, table: u32) -> &[Arc<Trigger>] {
        self.by_table.get(&table).map_or(&[], Vec::as_slice)
    }
}

impl Catalog {
    /// Returns true if an OID that a definition refers to is that of no relation, type or routine.
    pub fn is_dropped(&self, id: u32) -> bool {
        id >= FIRST_USER_OID
            && self.routines.by_id(id).is_none()
            && self.type_by_oid(id).is_none()
            && self.name_by_id(id).is_none()
    }

    pub fn trigger_row_type(&self, table: &Table) -> Type {
        self.type_by_oid(table.id).unwrap_or(Type::Record)
    }
}

impl Table {
    /// Returns the defaults, generation and index expressions, checks and index predicates, also of a running job.
    pub fn stored_expressions(&self) -> Vec<&StoredExpr> {
        let columns =
            self.columns.iter().filter(|column| !column.dropped).flat_map(|it| it.default.iter().chain(&it.generated));
        let own = columns
            .chain(self.checks.iter().map(|it| &it.condition))
            .chain(self.indexes.iter().flat_map(|it| &it.predicate));
        own.chain(
            self.job
                .iter()
                .flat_map(|job| job.conversions.iter().map(|it| &it.value).chain(job.target.stored_expressions())),
        )
        .collect()
    }
}
