//! `ts_rewrite`, which replaces part of a query. The order and grouping of the operands of AND and OR do not matter.

use std::cmp::Ordering;
use std::rc::Rc;

use crate::datum::Value;
use crate::datum::text_search::query::{Item, NOT_CODE, Operator, Query, QueryBuilder, Term};
use crate::error::Result;
use crate::func::arguments::bytes_arg;
use crate::func::entry::Call;

/// A query whose operators take any number of operands, listed from right to left.
enum Tree<'a> {
    Term(&'a Term),
    /// The operator is `None` for a negation.
    Node(Option<Operator>, Vec<Rc<Tree<'a>>>),
}

fn is_commutative(operator: Option<Operator>) -> bool {
    matches!(operator, Some(Operator::And | Operator::Or))
}

/// The canonical order of operands, which ignores weights.
fn compare(left: &Tree<'_>, right: &Tree<'_>) -> Ordering {
    match (left, right) {
        (Tree::Term(left), Tree::Term(right)) => (left.sort_rank(), &left.text).cmp(&(right.sort_rank(), &right.text)),
        (Tree::Term(_), _) => Ordering::Greater,
        (_, Tree::Term(_)) => Ordering::Less,
        (Tree::Node(left, lefts), Tree::Node(right, rights)) => {
            let [left, right] = [left, right].map(|operator| operator.map_or((NOT_CODE, 0), Operator::code));
            let mut order = (right.0, rights.len()).cmp(&(left.0, lefts.len()));
            for (left, right) in lefts.iter().zip(rights) {
                order = order.then_with(|| compare(left, right));
            }
            order.then(right.1.cmp(&left.1))
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Form {
    Written,
    Sorted,
    /// Sorted, with nested operators of one kind merged.
    Canonical,
}

fn to_tree(query: &Query, form: Form) -> Rc<Tree<'_>> {
    let (operator, mut pending) = match query {
        Query::Term(term) => return Rc::new(Tree::Term(term)),
        Query::Not(inner) => (None, vec![inner]),
        Query::Binary(operator, left, right) => (Some(*operator), vec![left, right]),
    };
    let (is_flat, mut operands) = (form == Form::Canonical && is_commutative(operator), Vec::new());
    while let Some(operand) = pending.pop() {
        match &**operand {
            Query::Binary(inner, left, right) if is_flat && Some(*inner) == operator => pending.extend([left, right]),
            other => operands.push(to_tree(other, form)),
        }
    }
    if form != Form::Written && is_commutative(operator) {
        operands.sort_by(|a, b| compare(a, b));
    }
    Rc::new(Tree::Node(operator, operands))
}

struct Rule<'a> {
    target: Rc<Tree<'a>>,
    substitute: Option<Rc<Tree<'a>>>,
    /// The substitute as it joins the other operands of a node.
    sorted_substitute: Option<Rc<Tree<'a>>>,
}

impl<'a> Rule<'a> {
    /// Replaces the target's operands if they are among those of a node with the same operator.
    fn replace_subset(&self, operator: Option<Operator>, operands: &[Rc<Tree<'a>>]) -> Option<Vec<Rc<Tree<'a>>>> {
        let mut wanted = match &*self.target {
            Tree::Node(own, wanted) if *own == operator && is_commutative(operator) => wanted.iter().peekable(),
            _ => return None,
        };
        let others = operands.iter().filter(|operand| wanted.next_if(|it| compare(it, operand).is_eq()).is_none());
        let mut replaced: Vec<_> = others.chain(&self.sorted_substitute).cloned().collect();
        replaced.sort_by(|a, b| compare(a, b));
        wanted.next().is_none().then_some(replaced)
    }

    fn apply(&self, tree: &Rc<Tree<'a>>, call: &Call<'_>) -> Result<Option<Rc<Tree<'a>>>> {
        call.context.check_cancel()?;
        if self.sorted_substitute.as_ref().is_some_and(|it| Rc::ptr_eq(it, tree)) {
            return Ok(Some(tree.clone()));
        }
        if compare(tree, &self.target).is_eq() {
            return Ok(self.substitute.clone());
        }
        let Tree::Node(operator, operands) = &**tree else { return Ok(Some(tree.clone())) };
        let mut kept = Vec::new();
        for operand in self.replace_subset(*operator, operands).as_ref().unwrap_or(operands) {
            kept.extend(self.apply(operand, call)?);
        }
        Ok((!kept.is_empty()).then(|| Rc::new(Tree::Node(*operator, kept))))
    }
}

fn push(tree: &Tree<'_>, out: &mut QueryBuilder) -> Result<()> {
    let (operator, operands) = match tree {
        Tree::Term(term) => return out.push(Item::Term(Term::clone(term))),
        Tree::Node(operator, operands) => (operator, operands),
    };
    // The first two operands end up rightmost, as in PostgreSQL.
    let (first_two, others) = operands.split_at(operands.len().min(2));
    for operand in others.iter().chain(first_two.iter().rev()) {
        push(operand, out)?;
    }
    match operator {
        Some(operator) => (1..operands.len()).try_for_each(|_| out.push(Item::Binary(*operator))),
        None => out.push(Item::Not),
    }
}

pub(super) fn rewrite(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let [Some(query), Some(target), substitute] = [0, 1, 2].map(|at| Query::decode(bytes_arg(&a[at]))) else {
        return Ok(a[0].clone());
    };
    let [substitute, sorted_substitute] =
        [Form::Written, Form::Sorted].map(|form| substitute.as_ref().map(|it| to_tree(it, form)));
    let rule = Rule { target: to_tree(&target, Form::Canonical), substitute, sorted_substitute };
    let mut out = QueryBuilder::default();
    rule.apply(&to_tree(&query, Form::Canonical), call)?.map_or(Ok(()), |tree| push(&tree, &mut out))?;
    out.finish().map(Value::bytes)
}
