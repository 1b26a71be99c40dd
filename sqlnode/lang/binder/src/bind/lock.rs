//! Row-locking clauses (`FOR UPDATE`, `FOR SHARE`, ...). Primary keys are carried alongside the select list and locked
//! after sorting and before LIMIT. So only returned rows are locked, and skipped rows do not count towards the limit.

use rockpool_parser::KEY_LOCK_MARKER;
use rockpool_parser::name::case_fold_ident;
use rockpool_plan::{ColumnId, Expr, LockedTable, Plan, Scan};
use rockpool_types::{LockReason, Result, RowLockStrength, SqlError, SqlState};
use sqlparser::ast::{LockClause, LockType, NonBlock};

use super::{Binder, Scope};

impl Binder<'_> {
    /// Notes the table scans inside a view or subquery, which a locking clause can name through it.
    pub(super) fn note_nested_scans(&mut self, plan: &Plan, scope: &Scope) {
        if let (Plan::Scan(scan), Some(name)) = (plan, scope.tables.first().and_then(|table| table.name.as_ref())) {
            self.lock_names.extend(scan.columns.first().map(|(id, _)| (name.clone(), *id)));
        }
        plan.inputs().into_iter().for_each(|input| self.note_nested_scans(input, scope));
    }
}

/// Adds a `Lock` node for one locking clause on top of a plan. `nested` tells which scans the name of a view or
/// subquery stands for.
pub(super) fn add_lock_node(mut plan: Plan, clause: &LockClause, nested: &[(String, ColumnId)]) -> Result<Plan> {
    let parts = clause.of.iter().flat_map(|name| &name.0).filter_map(|part| part.as_ident());
    let (weaker, names): (Vec<String>, Vec<String>) =
        parts.map(case_fold_ident).partition(|name| name == KEY_LOCK_MARKER);
    let strength = match (&clause.lock_type, weaker.is_empty()) {
        (LockType::Update, true) => RowLockStrength::Update,
        (LockType::Update, false) => RowLockStrength::NoKeyUpdate,
        (LockType::Share, true) => RowLockStrength::Share,
        (LockType::Share, false) => RowLockStrength::KeyShare,
    };
    let reason = match clause.nonblock {
        None => LockReason::Wait,
        Some(NonBlock::Nowait) => LockReason::NoWait,
        Some(NonBlock::SkipLocked) => LockReason::SkipLocked,
    };
    let mut found = Vec::new();
    let mut is_named = |scan: &Scan| {
        let is_inside = |name: &String| nested.iter().any(|(outer, id)| outer == name && scan.columns[0].0 == *id);
        let before = found.len();
        found.extend(names.iter().filter(|name| **name == scan.alias || is_inside(name)));
        names.is_empty() || found.len() > before
    };
    let tables = project_primary_keys(&mut plan, &mut is_named)?;
    if let Some(name) = names.iter().find(|name| !found.contains(name)) {
        let message = format!("relation \"{name}\" in FOR {} clause not found in FROM clause", clause.lock_type);
        return Err(SqlError::new(SqlState::UNDEFINED_TABLE, message));
    }
    Ok(if tables.is_empty() { plan } else { Plan::Lock { input: Box::new(plan), tables, strength, reason } })
}

/// Makes a plan output the primary keys of the tables to lock.
fn project_primary_keys(plan: &mut Plan, is_named: &mut dyn FnMut(&Scan) -> bool) -> Result<Vec<LockedTable>> {
    let mut tables = Vec::new();
    for input in plan.inputs_mut() {
        tables.extend(project_primary_keys(input, is_named)?);
    }
    match plan {
        Plan::Scan(scan) if is_named(scan) => {
            let column = |&at: &usize| Expr::column(scan.columns[at].0, scan.table.columns[at].ty.clone());
            let key = match scan.is_partitioned {
                true => scan.columns.iter().map(|(_, at)| column(at)).collect(),
                false => scan.table.primary_index().columns.iter().map(column).collect(),
            };
            tables.push(LockedTable { table: scan.table.clone(), key });
        }
        Plan::Project { columns, .. } => {
            for part in tables.iter().flat_map(|table| &table.key) {
                if let Expr::Column { id, .. } = part
                    && !columns.iter().any(|(column, _)| column == id)
                {
                    columns.push((*id, part.clone()));
                }
            }
        }
        Plan::Aggregate { .. }
        | Plan::Window { .. }
        | Plan::Distinct { .. }
        | Plan::SetOperation { .. }
        | Plan::Recursive { .. }
            if !tables.is_empty() =>
        {
            let message =
                "rows cannot be locked through DISTINCT, GROUP BY, aggregate or window functions or set operations";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        _ => {}
    }
    Ok(tables)
}
