//! Makes indexes over expressions usable: in a scan's conditions, such an expression becomes the hidden column that
//! stores its value.

use rockpool_plan::env::Runtime;
use rockpool_plan::{ColumnId, Expr, Plan, Scan, decode_stored_expr};

pub(super) fn read_indexed_expressions(mut plan: Plan, _runtime: &Runtime<'_>) -> Plan {
    super::for_each_operator(&mut plan, &mut |plan| {
        let Plan::Scan(scan) = plan else { return };
        let indexed: Vec<_> =
            scan.columns.iter().filter_map(|&(id, at)| Some((id, expression_of(scan, at)?))).collect();
        for (column, expr) in &indexed {
            scan.conditions.iter_mut().for_each(|condition| replace(condition, expr, *column));
        }
    });
    plan
}

/// Returns the indexed expression that is stored at a position, over the scan's columns.
fn expression_of(scan: &Scan, at: usize) -> Option<Expr> {
    let stored = scan.table.columns[at].indexed_expression().filter(|it| !it.referenced_columns().is_empty())?;
    let mut expr = decode_stored_expr(stored, Some(&scan.table)).ok()?;
    super::walk_expr_mut(&mut expr, &mut Expr::remove_collate);
    use_scan_columns(&mut expr, scan).map(|()| expr)
}

pub(super) fn use_scan_columns(expr: &mut Expr, scan: &Scan) -> Option<()> {
    if let Expr::Column { id, .. } = expr {
        *id = scan.columns.iter().find(|(_, at)| *at == id.table_position())?.0;
    }
    expr.children_mut().into_iter().try_for_each(|child| use_scan_columns(child, scan))
}

fn replace(within: &mut Expr, wanted: &Expr, column: ColumnId) {
    match within.is_structurally_equal(wanted) {
        true => *within = Expr::column(column, wanted.ty()),
        false => within.children_mut().into_iter().for_each(|child| replace(child, wanted, column)),
    }
}
