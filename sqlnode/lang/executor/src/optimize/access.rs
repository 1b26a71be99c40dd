//! Access path selection: replaces full scans with index lookups or range scans where the conditions allow it.

use rockpool_catalog::Index;
use rockpool_plan::env::Runtime;
use rockpool_plan::{Access, ColumnId, Expr, KeyPart, KeyPath, KeyShape, Plan, Scan};

use super::sargable::{ColumnConstraint, ConstraintExtractor, intersect_shapes};
use super::selectivity::Estimator;

/// Maximum number of keys produced by combining value lists across index columns, summed over all branches of an OR.
const COMBINED_KEYS_MAX: usize = 10_000;
/// The score of a lookup of at most one row, and of a list of such lookups.
pub(super) const SINGLE_ROW_SCORE: u32 = 1_000;
pub(super) const ROW_LIST_SCORE: u32 = 500;
/// A search of inverted indexes scores like an equality on one column.
const INVERTED_SCORE: u32 = 100;

pub(super) fn choose_access_paths(mut plan: Plan, runtime: &Runtime<'_>) -> Plan {
    super::for_each_operator(&mut plan, &mut |plan| {
        if let Plan::Scan(scan) = plan
            && matches!(scan.access, Access::Full)
        {
            let own: Vec<ColumnId> = scan.columns.iter().map(|(id, _)| *id).collect();
            if choose_access_path(scan, &own) < SINGLE_ROW_SCORE
                && let Some(estimator) = Estimator::for_scan(scan, runtime)
            {
                estimator.reconsider_access(scan);
            }
        }
    });
    plan
}

/// A candidate access path through one index.
#[derive(Debug)]
pub(super) struct AccessPath {
    pub(super) index: usize,
    pub(super) paths: Vec<KeyPath>,
    /// Positions of the scan conditions that this path guarantees.
    used: Vec<usize>,
    /// The access path's score. Higher is better: 0 for a full index scan, 1,000 or more for a lookup of at most one
    /// row.
    pub(super) score: u32,
}

/// Applies the best access path to a scan and drops the conditions that it guarantees. Key values must not read the
/// `unknown` columns. Returns the path's score, or 0 for a full scan.
pub(super) fn choose_access_path(scan: &mut Scan, unknown: &[ColumnId]) -> u32 {
    split_conjuncts(scan);
    let mut best: Option<AccessPath> = None;
    for index in 0..scan.table.indexes.len() {
        if let Some(candidate) = best_path_for_index(scan, index, unknown)
            && candidate.score > 0
            && best.as_ref().is_none_or(|best| candidate.rank() > best.rank())
        {
            best = Some(candidate);
        }
    }
    if best.as_ref().is_none_or(|best| best.score < INVERTED_SCORE)
        && let Some(condition) = super::inverted::find_condition(scan, unknown)
    {
        scan.access = Access::Inverted(condition);
        return INVERTED_SCORE;
    }
    best.map_or(0, |candidate| {
        let score = candidate.score;
        apply_access_path(scan, candidate);
        score
    })
}

/// Applies an access path to a scan.
pub(super) fn apply_access_path(scan: &mut Scan, candidate: AccessPath) {
    let (mut kept, mut satisfied) = (vec![], vec![]);
    for (at, condition) in std::mem::take(&mut scan.conditions).into_iter().enumerate() {
        if candidate.used.contains(&at) { satisfied.push(condition) } else { kept.push(condition) }
    }
    scan.conditions = kept;
    scan.access = Access::Index { index: candidate.index, paths: candidate.paths, satisfied: Some(satisfied) };
}

/// Reverts a scan to a full scan with all its conditions. Returns false if the dropped conditions are no longer known.
pub(super) fn revert_to_full_scan(scan: &mut Scan) -> bool {
    match std::mem::replace(&mut scan.access, Access::Full) {
        Access::Full => true,
        Access::Index { satisfied: Some(satisfied), .. } => {
            scan.conditions.extend(satisfied);
            true
        }
        bound => {
            scan.access = bound;
            false
        }
    }
}

/// Splits a scan's conditions into conjuncts.
fn split_conjuncts(scan: &mut Scan) {
    let conditions = std::mem::take(&mut scan.conditions);
    scan.conditions = conditions.into_iter().flat_map(Expr::into_conjuncts).collect();
}

impl AccessPath {
    fn rank(&self) -> (u32, usize) {
        (self.score, self.used.len())
    }

    /// Returns true if the path guarantees all of the scan's conditions.
    pub(super) fn satisfies_all_conditions(&self, scan: &Scan) -> bool {
        self.used.len() == scan.conditions.len()
    }
}

/// Returns the best access path through one index. It is a full index scan if no condition constrains the first column.
pub(super) fn best_path_for_index(scan: &Scan, index: usize, unknown: &[ColumnId]) -> Option<AccessPath> {
    let chosen = &scan.table.indexes[index];
    if chosen.is_inverted() || (chosen.predicate.is_some() && !scan.partial_indexes.contains(&index)) {
        return None;
    }
    let reader = ConstraintExtractor { scan, unknown };
    let constraints: Vec<Vec<ColumnConstraint>> =
        scan.conditions.iter().map(|condition| reader.extract_constraints(condition)).collect();
    let all: Vec<(usize, &ColumnConstraint)> = constraints
        .iter()
        .enumerate()
        .flat_map(|(at, constraints)| constraints.iter().map(move |constraints| (at, constraints)))
        .collect();
    let mut best = single_path_access(chosen, index, &all);
    for (at, condition) in scan.conditions.iter().enumerate() {
        let Expr::Or(arms) = condition else { continue };
        let others: Vec<(usize, &ColumnConstraint)> = all.iter().filter(|(other, _)| *other != at).copied().collect();
        if let Some(candidate) = or_branches_access(&reader, chosen, index, at, arms, &others)
            && candidate.rank() > best.rank()
        {
            best = candidate;
        }
    }
    // A partial index has fewer entries, so it wins a tie, and is better than a full scan.
    if chosen.predicate.is_some() && best.score < ROW_LIST_SCORE {
        best.score += 2;
    }
    Some(best)
}

/// Builds an access path with one key path from single-column constraints.
fn single_path_access(chosen: &Index, index: usize, constraints: &[(usize, &ColumnConstraint)]) -> AccessPath {
    let (path, used) = build_key_path(chosen, constraints, COMBINED_KEYS_MAX);
    let score = score_path(chosen, index, &path);
    AccessPath { index, paths: vec![path], used, score }
}

/// Builds an access path with one key path per branch of an OR, each combined with the other conditions.
fn or_branches_access(
    reader: &ConstraintExtractor<'_>,
    chosen: &Index,
    index: usize,
    at: usize,
    arms: &[Expr],
    others: &[(usize, &ColumnConstraint)],
) -> Option<AccessPath> {
    let keys_max = COMBINED_KEYS_MAX / arms.len().max(1);
    let (mut paths, mut exact) = (Vec::new(), true);
    // An OR scores no higher than a lookup of a list of keys. It gets the same small bonus for using the primary index.
    let (mut score, mut used): (u32, Option<Vec<usize>>) = (ROW_LIST_SCORE + u32::from(index == 0), None);
    for arm in arms {
        let conjuncts = arm.clone().into_conjuncts();
        let own: Vec<Vec<ColumnConstraint>> =
            conjuncts.iter().map(|conjunct| reader.extract_constraints(conjunct)).collect();
        // Number this OR branch's conjuncts after the scan's own conditions.
        let first = reader.scan.conditions.len();
        let numbered = own
            .iter()
            .enumerate()
            .flat_map(|(n, constraints)| constraints.iter().map(move |constraints| (first + n, constraints)));
        let constraints: Vec<(usize, &ColumnConstraint)> = others.iter().copied().chain(numbered).collect();
        let (path, by_path) = build_key_path(chosen, &constraints, keys_max);
        let reached = score_path(chosen, index, &path);
        if reached == 0 {
            return None;
        }
        score = score.min(reached);
        exact &= (0..conjuncts.len()).all(|n| by_path.contains(&(first + n)));
        used = Some(match used {
            None => by_path.into_iter().filter(|other| *other < first).collect(),
            Some(before) => before.into_iter().filter(|other| by_path.contains(other)).collect(),
        });
        paths.push(path);
    }
    let mut used = used?;
    if exact {
        used.push(at);
    }
    Some(AccessPath { index, paths, used, score })
}

/// Builds a key path from the longest prefix of constrained index columns. Only the last of them may have a range.
fn build_key_path(
    chosen: &Index,
    constraints: &[(usize, &ColumnConstraint)],
    keys_max: usize,
) -> (KeyPath, Vec<usize>) {
    let (mut path, mut used, mut keys, mut array) = (KeyPath::default(), Vec::new(), 1usize, false);
    for column in &chosen.columns {
        let own: Vec<&(usize, &ColumnConstraint)> =
            constraints.iter().filter(|(_, constraints)| constraints.place == *column).collect();
        if own.is_empty() {
            break;
        }
        let shape = intersect_shapes(own.iter().map(|(_, constraints)| constraints.shape));
        match shape {
            KeyShape::List(count) => {
                let combined = keys.saturating_mul(count.max(1));
                if (combined > keys_max || array) && keys > 1 {
                    break;
                }
                keys = combined;
            }
            // The length of an `ANY` array is unknown at planning time, so don't combine it with value lists on other
            // index columns.
            KeyShape::Array if array || keys > 1 => break,
            KeyShape::Array => (array, keys) = (true, keys_max),
            KeyShape::One | KeyShape::Range(..) => {}
        }
        path.parts
            .push(KeyPart { tests: own.iter().map(|(_, constraints)| constraints.test.clone()).collect(), shape });
        used.extend(own.iter().filter(|(_, constraints)| constraints.exact).map(|(at, _)| *at));
        if matches!(shape, KeyShape::Range(..)) {
            break;
        }
    }
    (path, used)
}

fn score_path(chosen: &Index, index: usize, path: &KeyPath) -> u32 {
    let full = chosen.is_immediately_unique() && path.is_point_lookup() && path.parts.len() == chosen.columns.len();
    let each = |part: &KeyPart| match part.shape {
        KeyShape::One => 100,
        KeyShape::List(_) | KeyShape::Array => 90,
        KeyShape::Range(low, high) => u32::from(low) * 20 + u32::from(high) * 20,
    };
    let score = match (full, path.fixed_prefix_len() == path.parts.len()) {
        (true, true) => SINGLE_ROW_SCORE,
        (true, false) => ROW_LIST_SCORE,
        (false, _) => path.parts.iter().map(each).sum(),
    };
    // Score a LIKE pattern that is unknown at planning time just above a full scan, since it may turn out to have a
    // usable prefix.
    let vague = u32::from(score == 0 && path.may_be_full_scan() && !path.parts.is_empty());
    let primary = u32::from(index == 0 && score > 0);
    score + primary + vague
}
