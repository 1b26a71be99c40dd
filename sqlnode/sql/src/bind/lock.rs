//! Row-locking clauses (`FOR UPDATE`, `FOR SHARE`, ...). Primary keys are carried alongside the select list and locked
//! after sorting and before LIMIT. So only returned rows are locked, and skipped rows do not count towards the limit.

use rockpool_types::{LockReason, Result, RowLockStrength, SqlError, SqlState};
use sqlparser::ast::{LockClause, LockType, NonBlock};

use crate::name::case_fold_ident;
use crate::parse::KEY_LOCK_MARKER;
use crate::plan::{Expr, LockedTable, Plan};

/// Adds a `Lock` node for one locking clause on top of a plan.
pub(super) fn add_lock_node(mut plan: Plan, clause: &LockClause) -> Result<Plan> {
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
    let tables = project_primary_keys(&mut plan, &names)?;
    if let Some(name) = names.iter().find(|name| !tables.iter().any(|table| table.alias == **name)) {
        let message = format!("relation \"{name}\" in FOR {} clause not found in FROM clause", clause.lock_type);
        return Err(SqlError::new(SqlState::UNDEFINED_TABLE, message).with_hint("OF names tables, not subqueries."));
    }
    Ok(if tables.is_empty() { plan } else { Plan::Lock { input: Box::new(plan), tables, strength, reason } })
}

/// Makes a plan output the primary keys of the named tables, or of all tables if `names` is empty.
fn project_primary_keys(plan: &mut Plan, names: &[String]) -> Result<Vec<LockedTable>> {
    let mut tables = Vec::new();
    for input in plan.inputs_mut() {
        tables.extend(project_primary_keys(input, names)?);
    }
    match plan {
        Plan::Scan(scan) if names.is_empty() || names.contains(&scan.alias) => {
            let column = |&at: &usize| Expr::column(scan.columns[at].0, scan.table.columns[at].ty.clone());
            let key = scan.table.primary_index().columns.iter().map(column).collect();
            tables.push(LockedTable { table: scan.table.clone(), alias: scan.alias.clone(), key });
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
