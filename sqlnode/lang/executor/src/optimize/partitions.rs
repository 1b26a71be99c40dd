//! Collects the conditions by which a scan can skip partitions, or use the indexes of inheriting tables.

use rockpool_plan::env::Runtime;
use rockpool_plan::{Access, ColumnId, KeyPart, KeyShape, Plan, Pruning, Scan};

use super::sargable::ConstraintExtractor;

pub(super) fn plan_pruning(mut plan: Plan, runtime: &Runtime<'_>) -> Plan {
    super::for_each_operator(&mut plan, &mut |plan| {
        if let Plan::Scan(scan) = plan
            && scan.is_partitioned
        {
            let columns = match scan.table.is_union() {
                true => runtime.catalog.leading_index_columns(&scan.table),
                false => runtime.catalog.routing_columns(&scan.table),
            };
            scan.pruning = pruning_for(scan, columns);
        }
    });
    plan
}

fn pruning_for(scan: &Scan, columns: Vec<usize>) -> Pruning {
    let satisfied = match &scan.access {
        Access::Index { satisfied: Some(satisfied), .. } => satisfied.as_slice(),
        _ => &[],
    };
    let own: Vec<ColumnId> = scan.columns.iter().map(|(id, _)| *id).collect();
    let extractor = ConstraintExtractor { scan, unknown: &own };
    let conditions = scan.conditions.iter().chain(satisfied).filter(|condition| !condition.has_subquery());
    let constraints: Vec<_> = conditions.flat_map(|condition| extractor.extract_constraints(condition)).collect();
    let mut pruning = Pruning::default();
    for column in columns {
        let tests: Vec<_> = constraints.iter().filter(|it| it.place == column).map(|it| it.test.clone()).collect();
        if !tests.is_empty() {
            pruning.columns.push(column);
            pruning.path.parts.push(KeyPart { tests, shape: KeyShape::Range(false, false) });
        }
    }
    pruning
}
