//! `Clone` with checkpoints. Copies of copies are how a short statement grows exponentially.

use rockpool_budget::checkpoint;

use super::{Expr, Join};

impl Clone for Expr {
    fn clone(&self) -> Self {
        checkpoint();
        match self {
            Expr::Constant(value, ty) => Expr::Constant(value.clone(), ty.clone()),
            Expr::Param(number, ty) => Expr::Param(*number, ty.clone()),
            Expr::Column { id, ty, slot, position } => {
                Expr::Column { id: *id, ty: ty.clone(), slot: *slot, position: *position }
            }
            Expr::Call { function, args, position } => {
                Expr::Call { function: function.clone(), args: args.clone(), position: *position }
            }
            Expr::Compare { op, left, right } => Expr::Compare { op: *op, left: left.clone(), right: right.clone() },
            Expr::Cast { expr, to, context, position } => {
                Expr::Cast { expr: expr.clone(), to: to.clone(), context: *context, position: *position }
            }
            Expr::And(list) => Expr::And(list.clone()),
            Expr::Or(list) => Expr::Or(list.clone()),
            Expr::Not(expr) => Expr::Not(expr.clone()),
            Expr::IsNull(expr) => Expr::IsNull(expr.clone()),
            Expr::IsTruth(expr, truth) => Expr::IsTruth(expr.clone(), *truth),
            Expr::Same(left, right) => Expr::Same(left.clone(), right.clone()),
            Expr::Case { branches, otherwise, ty } => {
                Expr::Case { branches: branches.clone(), otherwise: otherwise.clone(), ty: ty.clone() }
            }
            Expr::Coalesce(list, ty) => Expr::Coalesce(list.clone(), ty.clone()),
            Expr::Extreme(greatest, list, ty) => Expr::Extreme(*greatest, list.clone(), ty.clone()),
            Expr::InList { expr, list } => Expr::InList { expr: expr.clone(), list: list.clone() },
            Expr::Quantified { left, array, comparison, all } => {
                Expr::Quantified { left: left.clone(), array: array.clone(), comparison: comparison.clone(), all: *all }
            }
            Expr::Element(which, ty) => Expr::Element(*which, ty.clone()),
            Expr::Array(list, ty) => Expr::Array(list.clone(), ty.clone()),
            Expr::Record(list, names) => Expr::Record(list.clone(), names.clone()),
            Expr::Subscript { array, indexes, ty } => {
                Expr::Subscript { array: array.clone(), indexes: indexes.clone(), ty: ty.clone() }
            }
            Expr::Sequence { call, args, position } => {
                Expr::Sequence { call: *call, args: args.clone(), position: *position }
            }
            Expr::Subquery(subquery) => Expr::Subquery(subquery.clone()),
            Expr::Intrinsic { op, args, ty } => Expr::Intrinsic { op: op.clone(), args: args.clone(), ty: ty.clone() },
            Expr::RowId => Expr::RowId,
        }
    }
}

impl Clone for Join {
    fn clone(&self) -> Self {
        checkpoint();
        let Join { kind, left, right, on, strategy } = self;
        Join { kind: *kind, left: left.clone(), right: right.clone(), on: on.clone(), strategy: strategy.clone() }
    }
}
