//! Equivalence classes of join columns. From `a = b AND b = c` follows `a = c`, which allows more join orders.

use std::collections::BTreeMap;

use rockpool_plan::{ColumnId, CompareOp, Expr};

/// A class implies an equality for each pair of its columns, so larger ones are left alone.
const CLASS_COLUMNS_MAX: usize = 5;

#[derive(Default)]
pub(super) struct EquivalenceClasses(Vec<BTreeMap<ColumnId, Expr>>);

impl EquivalenceClasses {
    /// Records a condition, if it equates two columns of one type.
    pub(super) fn add(&mut self, condition: &Expr) {
        let Expr::Compare { op: CompareOp::Eq, left, right } = condition else { return };
        let (Expr::Column { id: a, .. }, Expr::Column { id: b, .. }) = (&**left, &**right) else { return };
        if left.ty() == right.ty() {
            let joined = self.0.extract_if(.., |class| class.contains_key(a) || class.contains_key(b)).flatten();
            let merged = joined.chain([(*a, Expr::clone(left)), (*b, Expr::clone(right))]).collect();
            self.0.push(merged);
        }
    }

    /// Returns the number of the class that has both expressions.
    pub(super) fn class_of(&self, left: &Expr, right: &Expr) -> Option<usize> {
        let (Expr::Column { id: a, .. }, Expr::Column { id: b, .. }) = (left, right) else { return None };
        self.0.iter().position(|class| class.contains_key(a) && class.contains_key(b))
    }

    /// Returns the equalities that hold, including the recorded ones.
    pub(super) fn equalities(&self) -> impl Iterator<Item = Expr> {
        self.0.iter().filter(|class| class.len() <= CLASS_COLUMNS_MAX).flat_map(|class| {
            class.iter().flat_map(move |(id, right)| {
                class.range(..*id).map(move |(_, left)| Expr::Compare {
                    op: CompareOp::Eq,
                    left: Box::new(left.clone()),
                    right: Box::new(right.clone()),
                })
            })
        })
    }
}
