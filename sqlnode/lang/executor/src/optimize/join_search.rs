//! The search for the cheapest join tree: dynamic programming over sets of relations, from small sets to large ones.
//!
//! Trees may be bushy. Only the cheapest sets of each size are extended (beam search), which bounds the time. Cross products
//! are tried only for a set that no condition connects with another relation.

use std::collections::BTreeMap;
use std::rc::Rc;

use rockpool_plan::JoinKind;

/// A set of relations, with one bit for each.
pub(super) type RelationSet = u64;

pub(super) const RELATIONS_MAX: usize = RelationSet::BITS as usize;
pub(super) const EDGES_MAX: usize = 256;
/// The number of sets kept, over all sizes. Up to eight relations, that is all of them.
const SETS_MAX: usize = 560;
/// Storing a row in a hash table, in the unit of [`cost`](super::cost).
pub(super) const HASH_BUILD_COST: f64 = 1.0;
/// Looking up a row in a hash table, testing it or passing it on.
pub(super) const HASH_PROBE_COST: f64 = 0.2;
/// A hash join with a small left side stops storing right rows after about this many for each left row.
const STORED_ROWS_PER_LEFT_ROW: f64 = 6.0;

#[derive(Clone, Copy)]
pub(super) struct Estimate {
    pub(super) rows: f64,
    pub(super) cost: f64,
}

impl Estimate {
    pub(super) fn new(rows: f64, cost: f64) -> Self {
        Estimate { rows: rows.clamp(1.0, 1e100), cost }
    }
}

/// Returns how many rows a join gives for each left row, which has `matches` matching rows on average.
pub(super) fn rows_per_left_row(kind: JoinKind, matches: f64) -> f64 {
    match kind {
        JoinKind::Inner | JoinKind::Right => matches,
        JoinKind::Left | JoinKind::Full => matches.max(1.0),
        JoinKind::Semi => matches.min(1.0),
        JoinKind::Anti => (1.0 - matches).max(0.25),
    }
}

#[derive(Clone)]
pub(super) struct Relation {
    pub(super) estimate: Estimate,
    /// Set for the right side of a left, semi or anti join.
    pub(super) dependent: Option<Dependent>,
}

/// A relation that is joined by itself, and only after those that its conditions read.
#[derive(Clone)]
pub(super) struct Dependent {
    /// These all have lower numbers than the relation itself.
    pub(super) requires: RelationSet,
    pub(super) rows_per_left_row: f64,
    pub(super) has_hash_key: bool,
    /// True for a semi join whose distinct keys may instead be looked up in the one relation that it requires.
    pub(super) is_reversible: bool,
}

/// A condition of an inner join.
pub(super) struct Edge {
    pub(super) relations: RelationSet,
    pub(super) selectivity: f64,
    /// For an equality, the relations that each side reads.
    pub(super) sides: Option<(RelationSet, RelationSet)>,
    /// Of the equalities in one equivalence class, only the first at a join removes rows.
    pub(super) class: Option<usize>,
}

pub(super) struct JoinTree {
    pub(super) relations: RelationSet,
    pub(super) estimate: Estimate,
    /// The left and right input and the method, or `None` for a single relation.
    pub(super) step: Option<(Rc<JoinTree>, Rc<JoinTree>, Method)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    /// A hash join, or a nested loop join if there is no equality.
    Hash,
    Lookup,
}

impl JoinTree {
    /// Returns the number of the relation, if the tree is a single one.
    pub(super) fn single(&self) -> Option<usize> {
        self.step.is_none().then_some(self.relations.trailing_zeros() as usize)
    }

    pub(super) fn leftmost(&self) -> usize {
        self.step.as_ref().map_or(self.relations.trailing_zeros() as usize, |(left, ..)| left.leftmost())
    }
}

pub(super) fn is_subset(part: RelationSet, whole: RelationSet) -> bool {
    part & !whole == 0
}

pub(super) struct JoinSearch<'a> {
    pub(super) relations: Vec<Relation>,
    pub(super) edges: &'a [Edge],
    /// The relation that must be read first, or the empty set.
    pub(super) leading: RelationSet,
    /// Returns the cost of one index lookup in a relation by values from a set, if there is such an index.
    pub(super) lookup_cost: &'a mut dyn FnMut(usize, RelationSet) -> Option<f64>,
}

impl JoinSearch<'_> {
    pub(super) fn cheapest_tree(&mut self) -> Rc<JoinTree> {
        let single = |(at, relation): (usize, &Relation)| {
            Rc::new(JoinTree { relations: 1 << at, estimate: relation.estimate, step: None })
        };
        let mut by_size: Vec<Vec<Rc<JoinTree>>> = vec![self.relations.iter().enumerate().map(single).collect()];
        while by_size.len() < self.relations.len() {
            by_size.push(self.next_size(&by_size));
        }
        // Some inner relation is connected to a set, or any may be crossed with it. After those, the first dependent one fits.
        by_size.pop().and_then(|mut trees| trees.pop()).expect("every set can be extended by one relation")
    }

    fn next_size(&mut self, by_size: &[Vec<Rc<JoinTree>>]) -> Vec<Rc<JoinTree>> {
        let mut cheapest = BTreeMap::<RelationSet, JoinTree>::new();
        for (lefts, rights) in by_size.iter().zip(by_size.iter().rev()) {
            for (left, right) in lefts.iter().flat_map(|left| rights.iter().map(move |right| (left, right))) {
                let relations = left.relations | right.relations;
                if right.relations & (left.relations | self.leading) == 0
                    && let Some((estimate, method)) = self.join(left, right)
                    && cheapest.get(&relations).is_none_or(|known| estimate.cost < known.estimate.cost)
                {
                    cheapest.insert(
                        relations,
                        JoinTree { relations, estimate, step: Some((left.clone(), right.clone(), method)) },
                    );
                }
            }
        }
        let mut trees: Vec<Rc<JoinTree>> = cheapest.into_values().map(Rc::new).collect();
        trees.sort_by(|a, b| a.estimate.cost.total_cmp(&b.estimate.cost));
        trees.truncate(SETS_MAX / self.relations.len());
        trees
    }

    fn dependent(&self, tree: &JoinTree) -> Option<&Dependent> {
        self.relations[tree.single()?].dependent.as_ref()
    }

    /// Estimates the cheapest way to join two trees in this order, if that is allowed.
    fn join(&mut self, left: &JoinTree, right: &JoinTree) -> Option<(Estimate, Method)> {
        rockpool_budget::checkpoint();
        let (outer, inner) = (left.estimate, right.estimate);
        let read_once = |has_hash_key: bool, stored: f64| {
            let tests = if has_hash_key { outer.rows + inner.rows } else { outer.rows * inner.rows };
            inner.cost + stored * HASH_BUILD_COST + tests * HASH_PROBE_COST
        };
        let (rows, hash_cost, known) = match (self.dependent(left), self.dependent(right)) {
            (None, None) => {
                let (selectivity, has_hash_key, read) = self.connection(left.relations, right.relations)?;
                (
                    outer.rows * inner.rows * selectivity,
                    Some(read_once(has_hash_key, inner.rows)),
                    read & left.relations,
                )
            }
            (None, Some(dependent)) if is_subset(dependent.requires, left.relations) => {
                let cost = read_once(dependent.has_hash_key, inner.rows.min(outer.rows * STORED_ROWS_PER_LEFT_ROW));
                (outer.rows * dependent.rows_per_left_row, Some(cost), dependent.requires)
            }
            (Some(semi), None) if semi.is_reversible && semi.requires == right.relations => {
                (inner.rows * semi.rows_per_left_row, None, left.relations)
            }
            _ => return None,
        };
        let lookup_cost = right.single().and_then(|at| (self.lookup_cost)(at, known)).map(|each| outer.rows * each);
        let (cost, method) = match lookup_cost.filter(|lookup| hash_cost.is_none_or(|hash| *lookup <= hash)) {
            Some(cost) => (cost, Method::Lookup),
            None => (hash_cost?, Method::Hash),
        };
        Some((Estimate::new(rows, outer.cost + cost + rows * HASH_PROBE_COST), method))
    }

    /// Describes the conditions between two sets: their selectivity, whether one is a hash key, and the relations that they
    /// read. Returns `None` for a cross product that can be avoided.
    fn connection(&self, left: RelationSet, right: RelationSet) -> Option<(f64, bool, RelationSet)> {
        let (mut selectivity, mut has_hash_key, mut read) = (1.0, false, 0);
        let mut counted_classes = Vec::new();
        let separates = |a, b| is_subset(a, left) && is_subset(b, right);
        for edge in self.edges {
            if is_subset(edge.relations, left | right) && edge.relations & left != 0 && edge.relations & right != 0 {
                if edge.class.is_none_or(|class| !counted_classes.contains(&class)) {
                    selectivity *= edge.selectivity;
                    counted_classes.extend(edge.class);
                }
                has_hash_key |= edge.sides.is_some_and(|(a, b)| separates(a, b) || separates(b, a));
                read |= edge.relations;
            }
        }
        (read != 0 || !self.has_neighbour(left) || !self.has_neighbour(right)).then_some((
            selectivity,
            has_hash_key,
            read,
        ))
    }

    /// Returns true if a condition connects a set with one further inner relation.
    fn has_neighbour(&self, set: RelationSet) -> bool {
        self.edges
            .iter()
            .filter(|edge| edge.relations & set != 0)
            .map(|edge| edge.relations & !set)
            .any(|other| other.is_power_of_two() && self.relations[other.trailing_zeros() as usize].dependent.is_none())
    }
}
