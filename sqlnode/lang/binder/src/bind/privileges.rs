//! Collects the privileges that a statement needs.
//!
//! Each mention of a table or view is a [`RelationUse`]. Its scope entry marks a column when an expression refers to
//! it, so what the optimizer later drops or adds makes no difference.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;

use rockpool_catalog::access::meta::is_internal_schema;
use rockpool_catalog::access::{Authority, Columns, Requirement, Securable};
use rockpool_catalog::{DEFAULT_OWNER, Table};
use rockpool_plan::{Assignment, Change, ColumnId, ConflictAction, Expr, MergeAction, Plan};
use rockpool_types::{Privileges, Result};

use super::{Binder, ScopeTable};

#[derive(Default)]
pub(super) struct AccessContext {
    /// The owner of the view being bound, if that lends its privileges.
    pub(super) view_owner: Option<String>,
    /// The tables whose policies' subqueries are being bound.
    pub(super) policy_tables: Vec<u32>,
    /// The columns that the change being bound inserts values into, by position in the stored table.
    pub(super) inserted: Vec<usize>,
    sources: Vec<RelationUse>,
    /// The table that the change being bound modifies, then the views above it, then the same again for `excluded`.
    targets: Vec<RelationUse>,
    requirements: BTreeSet<Requirement>,
}

#[derive(Clone)]
pub(super) struct RelationUse {
    pub(super) table: Arc<Table>,
    /// The role whose privileges and policies apply.
    pub(super) role: String,
    /// The ids that were given out for the relation, including those inside a view.
    ids: RangeInclusive<u32>,
    /// The position and id of each column, and whether it is read.
    columns: Vec<(usize, ColumnId, Rc<Cell<bool>>)>,
}

impl RelationUse {
    /// Returns the ids of all columns of a stored table.
    pub(super) fn row(&self) -> Vec<ColumnId> {
        self.ids.clone().take(self.table.columns.len()).map(ColumnId).collect()
    }

    fn read_columns(&self) -> Vec<usize> {
        self.columns.iter().filter(|(.., is_read)| is_read.get()).map(|(at, ..)| *at).collect()
    }

    /// Returns the positions of the columns that pass on these columns of the stored table, whose ids are `row`.
    fn columns_over(&self, row: &[ColumnId], stored: &[usize]) -> Vec<usize> {
        let ids: BTreeSet<&ColumnId> = stored.iter().filter_map(|at| row.get(*at)).collect();
        self.columns.iter().filter(|(_, id, _)| ids.contains(id)).map(|(at, ..)| *at).collect()
    }

    fn requirement(&self, privileges: Privileges, columns: Vec<usize>) -> Requirement {
        let columns = if columns.is_empty() { Columns::Any } else { Columns::Each(columns) };
        Requirement { role: self.role.clone(), object: self.table.id, privileges, columns }
    }
}

/// Returns what a change does to its stored table: each privilege with the positions of its columns.
fn operations(change: &Change, inserted: &[usize]) -> Vec<(Privileges, Vec<usize>)> {
    let update = |assignments: &[Assignment]| (Privileges::UPDATE, assignments.iter().map(|it| it.column).collect());
    let (insert, delete) = ((Privileges::INSERT, inserted.to_vec()), (Privileges::DELETE, vec![]));
    match change {
        Change::Insert(change) => {
            let mut found = vec![insert];
            if let Some(conflict) = &change.conflict {
                found.extend(
                    conflict.indexes.iter().map(|at| (Privileges::SELECT, change.table.indexes[*at].columns.clone())),
                );
                if let ConflictAction::Update { assignments, .. } = &conflict.action {
                    found.push(update(assignments));
                }
            }
            found
        }
        Change::Update(change) => vec![update(&change.assignments)],
        Change::Delete(_) => vec![delete],
        Change::Merge(merge) => {
            let operation = |action: &MergeAction| match action {
                MergeAction::Insert(_) => insert.clone(),
                MergeAction::Update(assignments) => update(assignments),
                MergeAction::Delete => delete.clone(),
                MergeAction::Nothing => (Privileges::SELECT, vec![]),
            };
            merge.clauses.iter().map(|clause| operation(&clause.action)).collect()
        }
    }
}

impl Binder<'_> {
    /// Returns the role whose privileges apply to the relations of a schema. No view lends the cluster's own tables.
    fn acting_role(&self, schema: &str) -> &str {
        self.access.view_owner.as_deref().filter(|_| !is_internal_schema(schema)).unwrap_or(&self.session.user)
    }

    /// Requires one of `privileges` on a whole object, of the current user.
    pub fn require_privilege(&mut self, object: u32, privileges: Privileges) {
        self.require_of(self.session.user.clone(), object, privileges);
    }

    fn require_of(&mut self, role: String, object: u32, privileges: Privileges) {
        if role != DEFAULT_OWNER {
            self.access.requirements.insert(Requirement { role, object, privileges, columns: Columns::None });
        }
    }

    /// Requires USAGE on the schema of a name in the statement. The names in a view were resolved by its creator.
    pub(super) fn require_schema_usage(&mut self, schema: &str) {
        if let Some(schema) = self.catalog.schema(schema).filter(|_| !self.views.is_expanding()) {
            self.require_privilege(schema.id, Privileges::USAGE);
        }
    }

    pub(super) fn require_on_relation(&mut self, object: &Securable<'_>, privileges: Privileges) {
        self.require_schema_usage(object.schema);
        self.require_of(self.acting_role(object.schema).to_owned(), object.id, privileges);
    }

    /// Calls `run` with the privileges under which a view's query runs, for a user who does `operations` on the view.
    pub(super) fn as_view_owner<T>(
        &mut self,
        view: &Table,
        operations: Privileges,
        run: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let (object, reader) =
            (Securable::table(view), Authority::of(self.catalog, self.session, self.acting_role(&view.schema)));
        let owner = match self.catalog.access.objects.get(&view.id).and_then(|entry| entry.security_invoker) {
            Some(true) => None,
            // Only a grant lends the owner's privileges, or any view would reopen a closed table.
            _ if reader.is_open(&object) && !reader.granted(&object).contains(operations) => {
                self.access.view_owner.clone()
            }
            _ => Some(view.owner.clone()),
        };
        let outer = std::mem::replace(&mut self.access.view_owner, owner);
        let result = run(self);
        self.access.view_owner = outer;
        result
    }

    pub(super) fn is_barrier_view(&self, view: &Table) -> bool {
        self.catalog.access.objects.get(&view.id).is_some_and(|entry| entry.security_barrier == Some(true))
    }

    /// Starts to track a relation whose column ids come after `ids_before`.
    fn track(&mut self, table: &Arc<Table>, entry: &mut ScopeTable, ids_before: u32) -> RelationUse {
        self.require_schema_usage(&table.schema);
        let columns = entry.columns.iter_mut().chain(&mut entry.row).filter_map(|column| {
            Some((column.source?.1 as usize - 1, column.id, Rc::clone(column.is_read.get_or_insert_default())))
        });
        let (role, ids) = (self.acting_role(&table.schema).to_owned(), ids_before + 1..=self.next_column);
        RelationUse { table: Arc::clone(table), role, ids, columns: columns.collect() }
    }

    /// Tracks a relation in FROM, and limits its plan to the rows that may be seen.
    pub(super) fn secure_source(
        &mut self,
        table: &Arc<Table>,
        mut plan: Plan,
        entry: &mut ScopeTable,
        ids_before: u32,
    ) -> Result<Plan> {
        if self.views.is_defining() && !is_internal_schema(&table.schema) {
            // Defining a view reads nothing.
            self.require_schema_usage(&table.schema);
        } else if self.acting_role(&table.schema) != DEFAULT_OWNER || !self.catalog.access.is_unused() {
            let used = self.track(table, entry, ids_before);
            self.filter_by_policies(&mut plan, &used, &[Privileges::SELECT])?;
            self.access.sources.push(used);
        } else {
            self.require_schema_usage(&table.schema);
        }
        Ok(if self.is_barrier_view(table) { plan.with_barrier() } else { plan })
    }

    pub(super) fn track_target(&mut self, table: &Arc<Table>, entry: &mut ScopeTable, ids_before: u32) {
        let used = self.track(table, entry, ids_before);
        self.access.targets.push(used);
    }

    /// Requires the privileges for a change that has just been bound, and applies its table's policies.
    pub(super) fn secure_change(&mut self, change: &mut Change) -> Result<()> {
        let (targets, inserted) = (std::mem::take(&mut self.access.targets), std::mem::take(&mut self.access.inserted));
        if let (Some(stored), Some(_)) = (targets.first(), self.views.body()) {
            let written: Vec<usize> =
                operations(change, &inserted).into_iter().flat_map(|(_, columns)| columns).collect();
            targets
                .iter()
                .for_each(|it| self.record_written_columns(it.table.id, &it.columns_over(&stored.row(), &written)));
        }
        let Some(stored) = targets.first().filter(|_| targets.iter().any(|it| it.role != DEFAULT_OWNER)) else {
            return Ok(());
        };
        let levels = &targets[..1 + targets[1..].iter().take_while(|it| it.table.id != stored.table.id).count()];
        let (operations, row) = (operations(change, &inserted), stored.row());
        for (privilege, columns) in &operations {
            self.access
                .requirements
                .extend(levels.iter().map(|it| it.requirement(*privilege, it.columns_over(&row, columns))));
        }
        // A view's own query counts as reading only if the statement reads the view.
        let mut named = targets.iter().skip(levels.len() - 1).step_by(levels.len());
        let reads =
            named.any(|it| !it.read_columns().is_empty()) || operations.iter().any(|(it, _)| *it == Privileges::SELECT);
        if reads {
            self.access
                .requirements
                .extend(targets.iter().map(|it| it.requirement(Privileges::SELECT, it.read_columns())));
        }
        self.apply_policies_to_change(change, stored, reads)
    }

    /// Requires UPDATE on the relations whose rows the `Lock` nodes at the top of a plan lock.
    pub(super) fn secure_locks(&mut self, plan: &mut Plan) -> Result<()> {
        let Plan::Lock { input, tables, .. } = plan else { return Ok(()) };
        let keys: Vec<ColumnId> =
            tables.iter().flat_map(|table| &table.key).flat_map(Expr::referenced_columns).collect();
        let is_locked = |used: &&RelationUse| keys.iter().any(|id| used.ids.contains(&id.0));
        for used in self.access.sources.iter().filter(is_locked).cloned().collect::<Vec<_>>() {
            self.access.requirements.insert(used.requirement(Privileges::UPDATE, vec![]));
            self.filter_by_policies(input, &used, &[Privileges::UPDATE])?;
        }
        self.secure_locks(input)
    }

    /// Returns the privileges that everything bound so far needs, ordered by role.
    pub fn take_requirements(&mut self) -> Vec<Requirement> {
        let AccessContext { sources, mut requirements, .. } = std::mem::take(&mut self.access);
        requirements.extend(sources.iter().map(|used| used.requirement(Privileges::SELECT, used.read_columns())));
        requirements.into_iter().collect()
    }
}
