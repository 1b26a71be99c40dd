//! Extracts sargable (index-usable) constraints on single columns from a scan's conditions.

use rockpool_plan::{ColumnId, CompareOp, ComparisonCast, Conversion, Expr, KeyShape, KeyTest, Scan, like_prefix};
use rockpool_types::codec::key_is_ordered;
use rockpool_types::{Type, Value};

/// An index-usable constraint on one column.
#[derive(Clone)]
pub(super) struct ColumnConstraint {
    /// The column's position in the table.
    pub(super) place: usize,
    pub(super) test: KeyTest,
    pub(super) shape: KeyShape,
    /// True if the constraint is equivalent to its condition, which then needs no recheck.
    pub(super) exact: bool,
}

/// Extracts column constraints from a scan's conditions. Compared values must be known before the scan starts, so they
/// may not read the `unknown` columns.
pub(super) struct ConstraintExtractor<'a> {
    pub(super) scan: &'a Scan,
    pub(super) unknown: &'a [ColumnId],
}

/// The column operand of a comparison, with the cast applied to it.
struct ColumnOperand {
    place: usize,
    column: Type,
    compared: ComparisonCast,
}

impl ColumnOperand {
    fn is_exact_for(&self, op: CompareOp) -> bool {
        self.compared.conversion.is_exact() && (op == CompareOp::Eq || key_is_ordered(&self.column))
    }

    /// Returns the kind of value set (single values or a range) that `op` selects in the column. `points` is the result
    /// for an exact equality.
    fn key_shape_for(&self, op: CompareOp, points: KeyShape) -> KeyShape {
        match op {
            CompareOp::Eq if self.compared.conversion.is_one_to_one(&self.column, &self.compared.ty) => points,
            CompareOp::Eq => KeyShape::Range(true, true),
            CompareOp::Lt | CompareOp::LtEq => KeyShape::Range(false, true),
            CompareOp::Gt | CompareOp::GtEq => KeyShape::Range(true, false),
            CompareOp::NotEq => KeyShape::Range(false, false),
        }
    }

    fn into_constraint(self, test: KeyTest, shape: KeyShape, exact: bool) -> ColumnConstraint {
        ColumnConstraint { place: self.place, test, shape, exact }
    }
}

impl ConstraintExtractor<'_> {
    fn is_known_before_scan(&self, expr: &Expr) -> bool {
        !expr.is_volatile() && !expr.referenced_columns().iter().any(|id| self.unknown.contains(id))
    }

    fn column_position_and_type(&self, expr: &Expr) -> Option<(usize, Type)> {
        let Expr::Column { id, .. } = expr else { return None };
        let (_, place) = self.scan.columns.iter().find(|(column, _)| column == id)?;
        Some((*place, self.scan.table.columns[*place].ty.without_domain().clone()))
    }

    /// Matches an expression that is a column of the scan or a cast of one.
    fn match_column_operand(&self, expr: &Expr) -> Option<ColumnOperand> {
        if let Some((place, column)) = self.column_position_and_type(expr) {
            let compared = ComparisonCast { conversion: Conversion::Same, ty: column.base() };
            return Some(ColumnOperand { place, column, compared });
        }
        let Expr::Cast { expr, to, .. } = expr else { return None };
        let (place, column) = self.column_position_and_type(expr)?;
        let conversion = Conversion::classify_cast(&column, to)?;
        Some(ColumnOperand { place, column, compared: ComparisonCast { conversion, ty: to.clone() } })
    }

    /// Returns the single-column constraints that a condition implies. An OR may constrain several columns.
    pub(super) fn extract_constraints(&self, condition: &Expr) -> Vec<ColumnConstraint> {
        match condition {
            Expr::Or(arms) => self.extract_or(arms),
            other => self.extract_simple(other).into_iter().collect(),
        }
    }

    fn extract_simple(&self, condition: &Expr) -> Option<ColumnConstraint> {
        match condition {
            Expr::Compare { op, left, right } => {
                let (op, side, value) =
                    match self.match_column_operand(left).filter(|_| self.is_known_before_scan(right)) {
                        Some(side) => (*op, side, right),
                        None => (
                            op.flipped(),
                            self.match_column_operand(right).filter(|_| self.is_known_before_scan(left))?,
                            left,
                        ),
                    };
                if op == CompareOp::NotEq {
                    return None;
                }
                let (shape, exact) = (side.key_shape_for(op, KeyShape::One), side.is_exact_for(op));
                let test = KeyTest::Compare { compared: side.compared.clone(), op, value: (**value).clone() };
                Some(side.into_constraint(test, shape, exact))
            }
            Expr::InList { expr, list } => {
                let side = self
                    .match_column_operand(expr)
                    .filter(|_| list.iter().all(|item| self.is_known_before_scan(item)))?;
                let (shape, exact) =
                    (side.key_shape_for(CompareOp::Eq, KeyShape::List(list.len())), side.is_exact_for(CompareOp::Eq));
                let test = KeyTest::In { compared: side.compared.clone(), list: list.clone() };
                Some(side.into_constraint(test, shape, exact))
            }
            Expr::Quantified { left, array, comparison, all: false } if self.is_known_before_scan(array) => {
                self.extract_any_array(left, array, comparison)
            }
            Expr::Same(left, right) => {
                let (side, value) = match self.match_column_operand(left).filter(|_| self.is_known_before_scan(right)) {
                    Some(side) => (side, right),
                    None => (self.match_column_operand(right).filter(|_| self.is_known_before_scan(left))?, left),
                };
                let (shape, exact) =
                    (side.key_shape_for(CompareOp::Eq, KeyShape::One), side.is_exact_for(CompareOp::Eq));
                let test = KeyTest::Same { compared: side.compared.clone(), value: (**value).clone() };
                Some(side.into_constraint(test, shape, exact))
            }
            // A row of NULLs IS NULL too, but has another key.
            Expr::IsNull(expr) if expr.ty().fields().is_none() => {
                let (place, _) = self.column_position_and_type(expr)?;
                Some(ColumnConstraint { place, test: KeyTest::Null(true), shape: KeyShape::One, exact: true })
            }
            Expr::Column { ty: Type::Bool, .. } => self.extract_boolean_test(condition, true),
            Expr::IsTruth(expr, wanted) => self.extract_boolean_test(expr, *wanted),
            Expr::Not(inner) => match inner.as_ref() {
                Expr::IsNull(expr) if expr.ty().fields().is_none() => {
                    let (place, _) = self.column_position_and_type(expr)?;
                    let shape = KeyShape::Range(false, false);
                    Some(ColumnConstraint { place, test: KeyTest::Null(false), shape, exact: true })
                }
                Expr::Column { ty: Type::Bool, .. } => self.extract_boolean_test(inner, false),
                // `IS NOT TRUE` and `IS NOT FALSE` match the opposite value or NULL.
                Expr::IsTruth(expr, wanted) => {
                    let other = self.extract_boolean_test(expr, !wanted)?;
                    let test = KeyTest::Or(vec![vec![other.test], vec![KeyTest::Null(true)]]);
                    Some(ColumnConstraint { test, shape: KeyShape::List(2), ..other })
                }
                _ => None,
            },
            Expr::Call { function, args, .. } if function.name == "~~" => self.extract_like_prefix(args),
            _ => None,
        }
    }

    fn extract_boolean_test(&self, expr: &Expr, wanted: bool) -> Option<ColumnConstraint> {
        let side = self.match_column_operand(expr).filter(|side| side.column == Type::Bool)?;
        let (compared, value) = (side.compared.clone(), Expr::boolean(wanted));
        Some(side.into_constraint(KeyTest::Compare { compared, op: CompareOp::Eq, value }, KeyShape::One, true))
    }

    /// Extracts a constraint from `column op ANY (array)`.
    fn extract_any_array(&self, left: &Expr, array: &Expr, comparison: &Expr) -> Option<ColumnConstraint> {
        let Expr::Compare { op, left: operand, right: value } = comparison else { return None };
        if *op == CompareOp::NotEq || value.any_subexpr(&|part| matches!(part, Expr::Element(0, _))) {
            return None;
        }
        // Any cast of the left operand is inside the comparison expression.
        let side = match operand.as_ref() {
            Expr::Element(0, _) => self.match_column_operand(left)?,
            Expr::Cast { expr, to, .. } if matches!(expr.as_ref(), Expr::Element(0, _)) => {
                let (place, column) = self.column_position_and_type(left)?;
                let conversion = Conversion::classify_cast(&column, to)?;
                ColumnOperand { place, column, compared: ComparisonCast { conversion, ty: to.clone() } }
            }
            _ => return None,
        };
        let (shape, exact) = (side.key_shape_for(*op, KeyShape::Array), side.is_exact_for(*op));
        let (compared, array, value) = (side.compared.clone(), array.clone(), (**value).clone());
        Some(side.into_constraint(KeyTest::Any { compared, op: *op, array, value }, shape, exact))
    }

    fn extract_like_prefix(&self, args: &[Expr]) -> Option<ColumnConstraint> {
        let [text, pattern] = args else { return None };
        let side = self
            .match_column_operand(text)
            .filter(|side| side.column.is_text() && self.is_known_before_scan(pattern))?;
        // LIKE sees the padding of `char(n)`, which keys lack.
        if side.compared.conversion != Conversion::Same || matches!(side.column, Type::Char(_)) {
            return None;
        }
        let known = match pattern {
            Expr::Constant(Value::Text(pattern), _) => !like_prefix(pattern).0.is_empty(),
            Expr::Constant(..) => false,
            _ => false,
        };
        if matches!(pattern, Expr::Constant(..)) && !known {
            return None;
        }
        let test = KeyTest::Like { pattern: pattern.clone(), known };
        Some(side.into_constraint(test, KeyShape::Range(known, known), false))
    }

    /// Returns constraints for the columns that every branch of an OR constrains.
    fn extract_or(&self, arms: &[Expr]) -> Vec<ColumnConstraint> {
        let arms: Vec<(Vec<ColumnConstraint>, usize)> = arms
            .iter()
            .map(|arm| {
                let conjuncts = arm.clone().into_conjuncts();
                (conjuncts.iter().flat_map(|conjunct| self.extract_constraints(conjunct)).collect(), conjuncts.len())
            })
            .collect();
        let Some((first, _)) = arms.first() else { return vec![] };
        let mut places: Vec<usize> = first.iter().map(|constraint| constraint.place).collect();
        places.sort_unstable();
        places.dedup();
        places.into_iter().filter_map(|place| merge_or_branches(&arms, place)).collect()
    }
}

fn merge_or_branches(arms: &[(Vec<ColumnConstraint>, usize)], place: usize) -> Option<ColumnConstraint> {
    let (mut tests, mut shape, mut exact) = (Vec::new(), KeyShape::List(0), true);
    for (constraints, conjuncts) in arms {
        let own: Vec<&ColumnConstraint> = constraints.iter().filter(|constraint| constraint.place == place).collect();
        if own.is_empty() {
            return None;
        }
        exact &= own.len() == *conjuncts && own.iter().all(|constraint| constraint.exact);
        shape = union_shape(shape, intersect_shapes(own.iter().map(|constraint| constraint.shape)));
        tests.push(own.into_iter().map(|constraint| constraint.test.clone()).collect());
    }
    Some(ColumnConstraint { place, test: KeyTest::Or(tests), shape, exact })
}

/// Returns the kind of value set (one value, a list or a range) that the union of two constraints selects.
fn union_shape(a: KeyShape, b: KeyShape) -> KeyShape {
    let count = |shape| match shape {
        KeyShape::One => Some(1),
        KeyShape::List(count) => Some(count),
        _ => None,
    };
    match (a, b) {
        (KeyShape::Range(low, high), KeyShape::Range(also_low, also_high)) => {
            KeyShape::Range(low && also_low, high && also_high)
        }
        (range @ KeyShape::Range(..), _) | (_, range @ KeyShape::Range(..)) => range,
        (a, b) => match (count(a), count(b)) {
            (Some(a), Some(b)) => KeyShape::List(a + b),
            _ => KeyShape::Array,
        },
    }
}

/// Returns the kind of value set (one value, a list or a range) that the intersection of several constraints selects.
pub(super) fn intersect_shapes(shapes: impl Iterator<Item = KeyShape>) -> KeyShape {
    let rank = |shape: &KeyShape| match shape {
        KeyShape::One => (0, 0),
        KeyShape::List(count) => (1, *count),
        KeyShape::Array => (2, 0),
        KeyShape::Range(..) => (3, 0),
    };
    let both = |a: KeyShape, b: KeyShape| match (a, b) {
        (KeyShape::Range(low, high), KeyShape::Range(also_low, also_high)) => {
            KeyShape::Range(low || also_low, high || also_high)
        }
        (a, b) if rank(&b) < rank(&a) => b,
        (a, _) => a,
    };
    shapes.fold(KeyShape::Range(false, false), both)
}
