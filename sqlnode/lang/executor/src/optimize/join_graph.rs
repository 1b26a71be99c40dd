//! Cost-based join planning: flattens a tree of joins into relations and conditions, describes them to the
//! [search](super::join_search), and builds the plan that it finds.
//!
//! Inner joins are reordered freely. The right side of a left, semi or anti join is planned separately, and joined at any point
//! after the relations that its conditions read. Full, lateral and volatile joins stay in place.

use std::collections::BTreeMap;
use std::rc::Rc;

use rockpool_plan::{Access, ColumnId, CompareOp, Expr, Join, JoinKind, Plan, Strategy};
use rockpool_types::Type;
use rockpool_types::codec::KeyOrder;

use super::access::SINGLE_ROW_SCORE;
use super::cost::rows_needed;
use super::equivalence::EquivalenceClasses;
use super::join_search::{
    Dependent, EDGES_MAX, Edge, Estimate, HASH_PROBE_COST, JoinSearch, JoinTree, Method, Relation, RelationSet,
    is_subset, rows_per_left_row,
};
use super::joins::{hash_if_possible, needs_rerun_per_row};
use super::order::{order_before_projection, plain_column_sort_key, try_use_index_order};
use super::pull_up::split_equality;
use super::restrictions::implied_restriction;
use super::selectivity::Estimator;

/// A LIMIT above the joins: only this many rows are read, if they come in this order.
pub(super) struct RowGoal {
    rows: f64,
    order: Vec<(ColumnId, KeyOrder)>,
}

pub(super) fn plan_joins(mut plan: Plan, goal: Option<RowGoal>, estimator: &Estimator<'_>) -> Plan {
    if matches!(&plan, Plan::Join(join) if is_reorderable(join)) {
        let mut graph = JoinGraph { estimator, inputs: vec![], conditions: vec![], owners: BTreeMap::new() };
        graph.flatten(plan);
        return graph.into_plan(goal);
    }
    if super::has_independent_inputs(&plan) {
        return plan;
    }
    let mut goal = goal_of_input(&plan, goal);
    for input in plan.inputs_mut() {
        *input = plan_joins(take(input), goal.take(), estimator);
    }
    match plan {
        Plan::Join(join) if !needs_rerun_per_row(&join) => {
            hash_if_possible(Join { strategy: Strategy::Nested, ..*join })
        }
        other => other,
    }
}

fn goal_of_input(plan: &Plan, goal: Option<RowGoal>) -> Option<RowGoal> {
    let order = match plan {
        Plan::Limit { bounds, .. } => return Some(RowGoal { rows: rows_needed(bounds)?, order: vec![] }),
        Plan::Lock { .. } => return goal,
        Plan::Sort { keys, .. } => keys.iter().map(plain_column_sort_key).collect::<Option<_>>()?,
        Plan::Project { columns, .. } => order_before_projection(&goal.as_ref()?.order, columns)?,
        _ => return None,
    };
    Some(RowGoal { rows: goal?.rows, order })
}

fn is_reorderable(join: &Join) -> bool {
    join.kind != JoinKind::Full && !needs_rerun_per_row(join) && !join.on.iter().any(Expr::is_volatile)
}

fn take(plan: &mut Plan) -> Plan {
    std::mem::replace(plan, Plan::no_rows(vec![]))
}

struct JoinGraph<'a> {
    estimator: &'a Estimator<'a>,
    inputs: Vec<Input>,
    /// The conditions of inner joins, with the relations that they read.
    conditions: Vec<(RelationSet, Expr)>,
    /// The relation of each column that the joins output.
    owners: BTreeMap<ColumnId, RelationSet>,
}

struct Input {
    plan: Plan,
    kind: JoinKind,
    /// The conditions of a left, semi or anti join, and the other relations that they read.
    on: Vec<Expr>,
    requires: RelationSet,
}

impl JoinGraph<'_> {
    fn flatten(&mut self, plan: Plan) {
        let Join { kind, left, right, on, .. } = match plan {
            Plan::Join(join) if is_reorderable(&join) => *join,
            other => return self.add_input(other, JoinKind::Inner, vec![]),
        };
        let (kind, left, right) =
            if kind == JoinKind::Right { (JoinKind::Left, right, left) } else { (kind, left, right) };
        self.flatten(left);
        if kind != JoinKind::Inner {
            return self.add_input(right, kind, on);
        }
        self.flatten(right);
        for condition in on {
            self.conditions.push((self.relations_of(&condition), condition));
        }
    }

    fn add_input(&mut self, plan: Plan, kind: JoinKind, on: Vec<Expr>) {
        let plan = plan_joins(plan, None, self.estimator);
        let requires = on.iter().fold(0, |set, condition| set | self.relations_of(condition));
        if !kind.is_semi_or_anti() {
            self.owners.extend(plan.output_columns().into_iter().map(|id| (id, 1 << self.inputs.len())));
        }
        self.inputs.push(Input { plan, kind, on, requires });
    }

    fn relations_of(&self, expr: &Expr) -> RelationSet {
        expr.referenced_columns().iter().filter_map(|id| self.owners.get(id)).fold(0, |set, owner| set | owner)
    }

    fn into_plan(mut self, goal: Option<RowGoal>) -> Plan {
        let subquery_conditions: Vec<Vec<Expr>> = self.inputs.iter_mut().map(Input::take_subquery_conditions).collect();
        let classes = self.add_implied_equalities();
        let edges = self.edges(&classes);
        let relations: Vec<Relation> = self.inputs.iter().map(|input| self.describe(input)).collect();
        let tree = self.search(&relations, &edges, goal);
        // A condition that runs a subquery for each row goes where there are fewer rows.
        let mut last = Vec::new();
        for ((input, relation), conditions) in self.inputs.iter_mut().zip(&relations).zip(subquery_conditions) {
            match &mut input.plan {
                Plan::Scan(scan) if relation.estimate.rows <= tree.estimate.rows => scan.conditions.extend(conditions),
                _ => last.extend(conditions),
            }
        }
        self.build(&tree).with_filter(last)
    }

    /// Connects the inner relations that have equal columns but no condition of their own.
    fn add_implied_equalities(&mut self) -> EquivalenceClasses {
        let inner = self.inputs.iter().enumerate().filter(|(_, input)| input.kind == JoinKind::Inner);
        let inner: RelationSet = inner.fold(0, |set, (at, _)| set | 1 << at);
        let mut classes = EquivalenceClasses::default();
        for (relations, condition) in &self.conditions {
            // The columns of a composite key are estimated together, so they can't be in classes of their own.
            if relations.count_ones() == 2 && is_subset(*relations, inner) && self.condition_count(*relations) == 1 {
                classes.add(condition);
            }
        }
        for equality in classes.equalities() {
            let relations = self.relations_of(&equality);
            if relations.count_ones() == 2 && self.condition_count(relations) == 0 && self.conditions.len() < EDGES_MAX
            {
                self.conditions.push((relations, equality));
            }
        }
        classes
    }

    fn condition_count(&self, relations: RelationSet) -> usize {
        self.conditions.iter().filter(|(read, _)| *read == relations).count()
    }

    /// Describes the conditions, with one edge for all equalities between the same relations. Also adds what an OR implies for
    /// single tables to their scans.
    fn edges(&mut self, classes: &EquivalenceClasses) -> Vec<Edge> {
        let (mut edges, mut equalities) = (Vec::new(), BTreeMap::<_, Vec<(&Expr, &Expr)>>::new());
        for (relations, condition) in &self.conditions {
            if let Expr::Compare { op: CompareOp::Eq, left, right } = condition
                && !condition.has_subquery()
            {
                let (a, b) = (self.relations_of(left), self.relations_of(right));
                equalities.entry((a.min(b), a.max(b))).or_default().push((left, right));
                continue;
            }
            let mut selectivity = self.estimator.selectivity(std::slice::from_ref(condition), None);
            for Input { plan, .. } in self.inputs.iter_mut().filter(|input| input.kind == JoinKind::Inner) {
                if let (Some(implied), Plan::Scan(scan)) =
                    (implied_restriction(condition, &plan.output_columns()), plan)
                {
                    // The scan's estimate now includes this part.
                    selectivity /= self.estimator.selectivity(std::slice::from_ref(&implied), None).max(f64::EPSILON);
                    scan.conditions.push(implied);
                }
            }
            edges.push(Edge { relations: *relations, selectivity: selectivity.min(1.0), sides: None, class: None });
        }
        for ((a, b), pairs) in equalities {
            edges.push(Edge {
                relations: a | b,
                selectivity: self.estimator.equality_selectivity(&pairs),
                sides: Some((a, b)),
                class: if let [(left, right)] = pairs[..] { classes.class_of(left, right) } else { None },
            });
        }
        edges
    }

    fn describe(&self, input: &Input) -> Relation {
        let estimate = self.estimator.estimate(&input.plan);
        let dependent = (input.kind != JoinKind::Inner).then(|| {
            let (keys, others) = self.split_keys(input);
            let pairs: Vec<_> = keys.iter().map(|(left, right)| (left, right)).collect();
            let fraction = self.estimator.equality_selectivity(&pairs) * self.estimator.selectivity(&others, None);
            Dependent {
                requires: input.requires,
                rows_per_left_row: rows_per_left_row(input.kind, estimate.rows * fraction),
                has_hash_key: !keys.is_empty(),
                is_reversible: input.kind == JoinKind::Semi && others.is_empty(),
            }
        });
        Relation { estimate, dependent }
    }

    /// Splits an input's conditions into pairs of a left and a right key, and the others.
    fn split_keys(&self, input: &Input) -> (Vec<(Expr, Expr)>, Vec<Expr>) {
        let (own, mut keys, mut others) = (input.plan.output_columns(), Vec::new(), Vec::new());
        let is_left = |id| self.owners.contains_key(&id) && !own.contains(&id);
        for condition in &input.on {
            match split_equality(condition.clone(), &is_left, &|id| own.contains(&id)) {
                Ok(pair) => keys.push(pair),
                Err(other) => others.push(other),
            }
        }
        (keys, others)
    }

    fn search(&self, relations: &[Relation], edges: &[Edge], goal: Option<RowGoal>) -> Rc<JoinTree> {
        let mut costs = BTreeMap::new();
        let lookup_cost = &mut |at, known| *costs.entry((at, known)).or_insert_with(|| self.lookup_cost(at, known));
        let mut search = JoinSearch { relations: relations.to_vec(), edges, leading: 0, lookup_cost };
        let whole = search.cheapest_tree();
        // Under a LIMIT, try starting at the table that gives the order, of which only a part is then read.
        let Some((first, part)) = goal.and_then(|goal| self.first_rows(&goal, &whole)) else { return whole };
        (search.leading, search.relations[first].estimate) = (1 << first, part);
        let partial = search.cheapest_tree();
        if partial.estimate.cost < whole.estimate.cost + whole.estimate.rows * HASH_PROBE_COST {
            partial
        } else {
            whole
        }
    }

    /// Returns the relation that can be read in the goal's order, and an estimate for the part of it that the goal needs.
    fn first_rows(&self, goal: &RowGoal, whole: &JoinTree) -> Option<(usize, Estimate)> {
        let first = match goal.order.first() {
            Some((column, _)) => self.owners.get(column)?.trailing_zeros() as usize,
            None => whole.leftmost(),
        };
        let Input { plan: Plan::Scan(scan), kind: JoinKind::Inner, .. } = &self.inputs[first] else { return None };
        let mut scan = scan.clone();
        self.estimator.reconsider_access(&mut scan);
        let (mut plan, fraction) = (Plan::Scan(scan), goal.rows / whole.estimate.rows);
        (fraction < 1.0 && try_use_index_order(&mut plan, &goal.order, true)).then(|| {
            let all = self.estimator.estimate(&plan);
            (first, Estimate::new(all.rows * fraction, all.cost * fraction))
        })
    }

    fn lookup_cost(&self, at: usize, known: RelationSet) -> Option<f64> {
        let (input, left) = (&self.inputs[at], self.inputs.get(known.trailing_zeros() as usize)?);
        let Plan::Scan(scan) = &input.plan else { return None };
        let mut scan = Some(scan).filter(|scan| matches!(scan.access, Access::Full))?.clone();
        match (left.kind, input.kind) {
            (JoinKind::Semi, _) => scan.conditions.extend_from_slice(&left.on),
            (_, JoinKind::Inner) => {
                let usable = self.conditions.iter().filter(|(relations, _)| relations & !known == 1 << at);
                scan.conditions.extend(usable.map(|(_, condition)| condition.clone()));
            }
            _ => scan.conditions.extend_from_slice(&input.on),
        }
        let cost = self.estimator.apply_cheapest_access(&mut scan);
        scan.access.exprs().iter().any(|key| !key.referenced_columns().is_empty()).then_some(cost)
    }

    fn build(&mut self, tree: &JoinTree) -> Plan {
        let Some((left, right, method)) = &tree.step else { return take(&mut self.inputs[tree.leftmost()].plan) };
        let dependent = |tree: &JoinTree| tree.single().filter(|at| self.inputs[*at].kind != JoinKind::Inner);
        let plan = match (dependent(left), dependent(right)) {
            (Some(semi), _) => {
                let keys = self.split_keys(&self.inputs[semi]).0.into_iter().map(|(_, key)| key).collect();
                let (distinct, table) = (Plan::Distinct { input: Box::new(self.build(left)), keys }, self.build(right));
                let columns =
                    table.output_columns().into_iter().map(|id| (id, Expr::column(id, Type::Unknown))).collect();
                let on = std::mem::take(&mut self.inputs[semi].on);
                Plan::Project { input: Box::new(self.join(JoinKind::Inner, distinct, table, on, *method)), columns }
            }
            (None, Some(at)) => {
                let (left, right, on) = (self.build(left), self.build(right), std::mem::take(&mut self.inputs[at].on));
                self.join(self.inputs[at].kind, left, right, on, *method)
            }
            (None, None) => {
                let (left, right, on) = (self.build(left), self.build(right), self.take_conditions(tree.relations));
                self.join(JoinKind::Inner, left, right, on, *method)
            }
        };
        plan.with_filter(self.take_conditions(tree.relations))
    }

    fn take_conditions(&mut self, available: RelationSet) -> Vec<Expr> {
        let ready = self.conditions.extract_if(.., |(relations, _)| is_subset(*relations, available));
        ready.map(|(_, condition)| condition).collect()
    }

    fn join(&self, kind: JoinKind, left: Plan, right: Plan, on: Vec<Expr>, method: Method) -> Plan {
        let mut join = Join { kind, left, right, on, strategy: Strategy::Lateral };
        match &mut join.right {
            Plan::Scan(scan) if method == Method::Lookup => {
                scan.conditions.append(&mut join.on);
                self.estimator.apply_cheapest_access(scan);
            }
            // For a single left row, the right side is read only until the first match.
            _ if kind.is_semi_or_anti() && self.is_single_row(&join.left) => {}
            _ => return hash_if_possible(Join { strategy: Strategy::Nested, ..join }),
        }
        Plan::Join(Box::new(join))
    }

    fn is_single_row(&self, plan: &Plan) -> bool {
        let Plan::Scan(scan) = plan else { return false };
        self.estimator.cheapest_path(scan).is_some_and(|(path, _)| path.score >= SINGLE_ROW_SCORE)
    }
}

impl Input {
    /// Removes the conditions of an inner scan that run a subquery for each of its rows.
    fn take_subquery_conditions(&mut self) -> Vec<Expr> {
        let own = self.plan.output_columns();
        let (JoinKind::Inner, Plan::Scan(scan)) = (self.kind, &mut self.plan) else { return vec![] };
        let reads_row = |condition: &mut Expr| {
            let mut found = false;
            condition.walk_subqueries(&mut |subquery| {
                found |= subquery.plan.outer_columns().keys().any(|id| own.contains(id))
            });
            found
        };
        scan.conditions.extract_if(.., reads_row).collect()
    }
}
