//! Postpones volatile calls, so that they run only for the rows that need them.

use rockpool_plan::{ColumnId, Expr, Plan, SortKey};

/// Adds a WHERE clause. Conditions that call volatile routines get a later filter, so the others can use indexes.
pub(in crate::bind) fn add_where_filters(plan: Plan, condition: Expr) -> Plan {
    let mut early = condition.into_conjuncts();
    let conditions: Vec<_> = early
        .extract_if(.., |condition| {
            condition.calls_volatile_routine() || condition.has_subquery_that_changes_settings()
        })
        .collect();
    let plan = plan.with_filter(early);
    if conditions.is_empty() { plan } else { Plan::Filter { input: Box::new(plan), conditions } }
}

/// Removes the calls from a projection, unless they are sort keys. Returns the projection to add after the sort.
pub(in crate::bind) fn postpone_volatile_calls(plan: &mut Plan, order: &[SortKey]) -> Option<Vec<(ColumnId, Expr)>> {
    let (Plan::Project { input, columns }, [_, ..]) = (plan, order) else { return None };
    let is_late = |(id, expr): &(ColumnId, Expr)| {
        expr.is_volatile() && !order.iter().any(|key| key.expr.referenced_columns().contains(id))
    };
    let mut late: Vec<_> = columns.extract_if(.., |column| is_late(column)).collect();
    if late.is_empty() {
        return None;
    }
    late.extend(columns.iter().map(|(id, expr)| (*id, Expr::column(*id, expr.ty()))));
    let available = input.output_columns();
    for (_, expr) in &late {
        expr.walk(&mut |part| {
            if let Expr::Column { id, .. } = part
                && available.contains(id)
                && !columns.iter().any(|(kept, _)| kept == id)
            {
                columns.push((*id, part.clone()));
            }
        });
    }
    Some(late)
}
