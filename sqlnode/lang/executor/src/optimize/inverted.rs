//! Finds the conditions of a scan that inverted (GIN) indexes can search for.

use rockpool_catalog::Index;
use rockpool_plan::{ColumnId, CompareOp, Expr, InvertedCondition, InvertedTest, Scan};

/// The searched values must not read the `unknown` columns.
pub(super) fn find_condition(scan: &Scan, unknown: &[ColumnId]) -> Option<InvertedCondition> {
    let is_usable = |(at, index): &(usize, &Index)| {
        index.is_inverted() && (index.predicate.is_none() || scan.partial_indexes.contains(at))
    };
    let indexes: Vec<_> = scan.table.indexes.iter().enumerate().filter(is_usable).collect();
    if indexes.is_empty() { None } else { Finder { scan, unknown, indexes }.conjunction(&scan.conditions) }
}

struct Finder<'a> {
    scan: &'a Scan,
    unknown: &'a [ColumnId],
    indexes: Vec<(usize, &'a Index)>,
}

fn commuted(operator: &'static str) -> Option<&'static str> {
    match operator {
        "@>" => Some("<@"),
        "<@" => Some("@>"),
        "&&" | "=" | "@@" => Some(operator),
        _ => None,
    }
}

impl Finder<'_> {
    fn conjunction(&self, conditions: &[Expr]) -> Option<InvertedCondition> {
        let parts: Vec<_> = conditions.iter().filter_map(|condition| self.condition(condition)).collect();
        (!parts.is_empty()).then_some(InvertedCondition::All(parts))
    }

    fn condition(&self, condition: &Expr) -> Option<InvertedCondition> {
        let (operator, left, right) = match condition {
            Expr::And(parts) => return self.conjunction(parts),
            Expr::Or(arms) if !arms.is_empty() => {
                return arms.iter().map(|arm| self.condition(arm)).collect::<Option<_>>().map(InvertedCondition::Any);
            }
            Expr::Compare { op: CompareOp::Eq, left, right } => ("=", &**left, &**right),
            Expr::Call { function, args, .. } if args.len() == 2 => (function.name, &args[0], &args[1]),
            _ => return None,
        };
        let test = self.test(left, operator, right).or_else(|| self.test(right, commuted(operator)?, left))?;
        Some(InvertedCondition::Test(Box::new(test)))
    }

    fn test(&self, column: &Expr, operator: &'static str, value: &Expr) -> Option<InvertedTest> {
        let column = match column {
            Expr::Cast { expr, to, .. } if expr.ty().without_domain() == to => expr.as_ref(),
            other => other,
        };
        let Expr::Column { id, .. } = column else { return None };
        let (_, place) = self.scan.columns.iter().find(|(own, _)| own == id)?;
        if value.is_volatile()
            || value.has_subquery()
            || value.referenced_columns().iter().any(|id| self.unknown.contains(id))
        {
            return None;
        }
        self.indexes.iter().find_map(|&(at, index)| {
            let column = index.columns.iter().position(|key| key == place)?;
            let class = index.forms.get(column)?.inverted.filter(|class| class.supports(operator))?;
            Some(InvertedTest { index: at, column, class, operator, value: value.clone() })
        })
    }
}
