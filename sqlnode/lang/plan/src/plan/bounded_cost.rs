//! Detects plans with a small, bounded cost: one row, accessed by primary key, with only cheap expressions.

use rockpool_catalog::{Index, Table};
use rockpool_types::Type;

use super::{Access, Delete, Expr, Insert, KeyShape, OutputColumn, Plan, RowChecks, Update};

/// Maximum number of expression nodes per operator for a plan to count as cheap.
const EXPR_NODES_MAX: usize = 64;
/// Functions that run in constant time on fixed-size types.
const CHEAP_FUNCTIONS: [&str; 7] = ["+", "-", "*", "/", "now", "current_timestamp", "gen_random_uuid"];

fn has_fixed_size(ty: &Type) -> bool {
    use Type::*;
    matches!(ty, Bool | Int2 | Int4 | Int8 | Float4 | Float8 | Uuid | Date | Timestamp(_) | Timestamptz(_))
}

fn are_exprs_cheap<'a>(exprs: impl IntoIterator<Item = &'a Expr>) -> bool {
    let (mut count, mut are_cheap) = (0, true);
    for expr in exprs {
        expr.walk(&mut |expr| {
            count += 1;
            are_cheap &= match expr {
                Expr::Constant(..) | Expr::Param(..) | Expr::Column { .. } | Expr::RowId | Expr::Sequence { .. } => {
                    true
                }
                Expr::Compare { .. } | Expr::And(_) | Expr::Or(_) | Expr::Not(_) | Expr::IsNull(_) => true,
                Expr::Cast { to, .. } => has_fixed_size(to) || matches!(to, Type::Varchar(_) | Type::Regclass),
                Expr::Call { function, .. } => {
                    CHEAP_FUNCTIONS.contains(&function.name) && has_fixed_size(&function.result)
                }
                _ => false,
            };
        });
    }
    are_cheap && count <= EXPR_NODES_MAX
}

fn returning_exprs(returning: &Option<Vec<(OutputColumn, Expr)>>) -> impl Iterator<Item = &Expr> {
    returning.iter().flatten().map(|(_, expr)| expr)
}

fn constraint_exprs(checks: &RowChecks) -> impl Iterator<Item = &Expr> {
    let conditions = checks.checks.iter().map(|(_, condition)| condition).chain(checks.predicates.iter().flatten());
    let conditions = conditions.chain(checks.policies.list.iter().map(|check| &check.condition));
    conditions.chain(checks.generated.iter().map(|assignment| &assignment.value))
}

/// An inverted index can have any number of entries for one row.
fn has_few_entries(table: &Table) -> bool {
    !table.indexes.iter().chain(table.job.iter().flat_map(|job| &job.target.indexes)).any(Index::is_inverted)
}

impl Plan {
    pub fn has_bounded_cost(&self) -> bool {
        match self {
            _ if !are_exprs_cheap(self.exprs()) => false,
            Plan::Rows { rows, .. } => rows.len() == 1,
            Plan::Project { input, .. } => input.has_bounded_cost(),
            Plan::Scan(scan) => {
                let Access::Index { index, paths, .. } = &scan.access else { return false };
                let (index, [path]) = (&scan.table.indexes[*index], &paths[..]) else { return false };
                index.primary
                    && index.is_immediately_unique()
                    && path.parts.len() == index.columns.len()
                    && path.parts.iter().all(|part| part.shape == KeyShape::One)
            }
            _ => false,
        }
    }
}

impl Insert {
    pub fn has_bounded_cost(&self) -> bool {
        self.conflict.is_none()
            && self.view_checks.is_empty()
            && self.source.has_bounded_cost()
            && has_few_entries(&self.table)
            && are_exprs_cheap(constraint_exprs(&self.checks).chain(returning_exprs(&self.returning)))
    }
}

impl Update {
    /// Returns true if the UPDATE is cheap. The caller must also check that no foreign key references its table.
    pub fn has_bounded_cost(&self) -> bool {
        let values = self.assignments.iter().map(|assignment| &assignment.value);
        self.source.has_bounded_cost()
            && has_few_entries(&self.table)
            && self.view_checks.is_empty()
            && are_exprs_cheap(values.chain(constraint_exprs(&self.checks)).chain(returning_exprs(&self.returning)))
    }
}

impl Delete {
    /// Returns true if the DELETE is cheap. The caller must also check that no foreign key references its table.
    pub fn has_bounded_cost(&self) -> bool {
        self.source.has_bounded_cost()
            && has_few_entries(&self.table)
            && are_exprs_cheap(returning_exprs(&self.returning))
    }
}
