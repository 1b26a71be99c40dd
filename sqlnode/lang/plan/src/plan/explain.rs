//! Renders plans for EXPLAIN, with one operator per line and its inputs indented below it.

use rockpool_catalog::Table;
use rockpool_types::{Direction, Value, encode_text};

use super::{
    Access, AggregateCall, Change, Expr, FrameBound, FrameExclusion, FrameUnits, Intrinsic, JoinKind, KeyPath, KeyTest,
    MainPlan, Plan, Scan, SetOperation, SortKey, StatementPlan, Strategy, SubqueryKind, Window, WindowCall,
    WindowFunction,
};

/// Display names of the columns that expressions reference.
type Names = std::collections::BTreeMap<super::ColumnId, String>;

/// For EXPLAIN ANALYZE: the rows that each operator returned in all its runs, and the number of runs.
pub type RowCounts = std::collections::BTreeMap<*const Plan, (u64, u64)>;

pub fn explain_statement(statement: &StatementPlan, counts: Option<&RowCounts>) -> Vec<String> {
    let mut lines = Vec::new();
    for (verb, table, source) in statement.changes().map(Change::parts) {
        lines.push(format!("{verb} on {}", table.name));
        lines.extend(explain(source, counts).into_iter().map(|line| format!("  {line}")));
    }
    if let MainPlan::Query(plan) = &statement.main {
        lines.extend(explain(plan, counts));
    }
    lines
}

fn explain(plan: &Plan, counts: Option<&RowCounts>) -> Vec<String> {
    let mut names = Names::new();
    collect_column_names(plan, &mut names);
    let mut shown = ExplainOutput { counts, ..ExplainOutput::default() };
    write_plan_node(plan, 0, &names, &mut shown);
    shown.lines
}

/// The EXPLAIN output built so far.
#[derive(Default)]
struct ExplainOutput<'a> {
    counts: Option<&'a RowCounts>,
    lines: Vec<String>,
    /// CTEs already printed. A CTE's plan is shown only at its first reference.
    withs: std::collections::BTreeSet<usize>,
}

fn collect_column_names(plan: &Plan, names: &mut Names) {
    match plan {
        Plan::Scan(scan) => {
            for (id, place) in &scan.columns {
                names.insert(*id, format!("{}.{}", scan.alias, scan.table.columns[*place].name));
            }
        }
        Plan::System { table, columns } => {
            for (id, (name, _)) in columns.iter().zip(&table.columns) {
                names.insert(*id, format!("{}.{name}", table.name));
            }
        }
        Plan::Functions { functions, .. } => {
            for call in functions {
                names.insert(call.column, call.function.display_name().to_string());
            }
        }
        _ => {}
    }
    for input in plan.inputs() {
        collect_column_names(input, names);
    }
    for expr in plan.exprs() {
        expr.walk(&mut |part| {
            if let Expr::Subquery(subquery) = part {
                collect_column_names(&subquery.plan, names);
            }
        });
    }
    match plan {
        Plan::Project { columns, .. } | Plan::Aggregate { groups: columns, .. } => {
            for (id, expr) in columns {
                if !names.contains_key(id) {
                    let text = format_expr(expr, names);
                    names.insert(*id, text);
                }
            }
        }
        _ => {}
    }
    if let Plan::Window { window, .. } = plan {
        for (id, call) in &window.calls {
            let text = format_window_function(call, names);
            names.insert(*id, text);
        }
    }
    if let Plan::Aggregate { aggregates, sets, .. } = plan {
        names.extend(sets.iter().map(|sets| (sets.column, "grouping set".to_string())));
        for (id, call) in aggregates {
            let text = format_aggregate_call(call, names);
            names.insert(*id, text);
        }
    }
}

fn format_expr_list(exprs: &[Expr], names: &Names, separator: &str) -> String {
    exprs.iter().map(|expr| format_expr(expr, names)).collect::<Vec<_>>().join(separator)
}

fn format_aggregate_call(call: &AggregateCall, names: &Names) -> String {
    let distinct = if call.distinct { "DISTINCT " } else { "" };
    let args = if call.args.is_empty() { "*".to_string() } else { format_expr_list(&call.args, names, ", ") };
    format!("{}({distinct}{args})", call.function.display_name())
}

fn format_window_function(call: &WindowCall, names: &Names) -> String {
    match &call.function {
        WindowFunction::Builtin(builtin, args) => {
            format!("{}({})", builtin.name(), format_expr_list(args, names, ", "))
        }
        WindowFunction::Aggregate(call) => format_aggregate_call(call, names),
    }
}

fn format_window_call(call: &WindowCall, names: &Names) -> String {
    let (function, frame) = (format_window_function(call, names), &call.frame);
    let bound = |bound: &FrameBound, side: &str| match bound {
        FrameBound::Unbounded => format!("UNBOUNDED {side}"),
        FrameBound::CurrentRow => "CURRENT ROW".to_string(),
        FrameBound::Offset { offset, preceding: true } => format!("{} PRECEDING", format_expr(offset, names)),
        FrameBound::Offset { offset, preceding: false } => format!("{} FOLLOWING", format_expr(offset, names)),
    };
    let exclusion = match frame.exclusion {
        FrameExclusion::NoOthers => "",
        FrameExclusion::CurrentRow => " EXCLUDE CURRENT ROW",
        FrameExclusion::Group => " EXCLUDE GROUP",
        FrameExclusion::Ties => " EXCLUDE TIES",
    };
    let units = match (frame.units, &frame.start, &frame.end) {
        (FrameUnits::Range, FrameBound::Unbounded, FrameBound::CurrentRow) if exclusion.is_empty() => return function,
        (FrameUnits::Range, ..) => "RANGE",
        (FrameUnits::Rows, ..) => "ROWS",
        (FrameUnits::Groups, ..) => "GROUPS",
    };
    format!("{function} {units} {} TO {}{exclusion}", bound(&frame.start, "PRECEDING"), bound(&frame.end, "FOLLOWING"))
}

fn format_window(window: &Window, names: &Names) -> String {
    let calls: Vec<String> = window.calls.iter().map(|(_, call)| format_window_call(call, names)).collect();
    let mut line = format!("Window: {}", calls.join(", "));
    if !window.partition.is_empty() {
        line.push_str(&format!(" partition by {}", format_expr_list(&window.partition, names, ", ")));
    }
    if !window.order.is_empty() {
        let keys: Vec<String> = window.order.iter().map(|key| format_sort_key(key, names)).collect();
        line.push_str(&format!(" order by {}", keys.join(", ")));
    }
    line
}

fn write_plan_node(plan: &Plan, depth: usize, names: &Names, shown: &mut ExplainOutput<'_>) {
    rockpool_budget::checkpoint();
    let indent = "  ".repeat(depth);
    let line = match plan {
        Plan::Rows { rows, columns } if rows.len() == 1 && columns.is_empty() => "Result".to_string(),
        Plan::Rows { rows, .. } if rows.is_empty() => "Nothing".to_string(),
        Plan::Rows { rows, .. } => format!("Values: {} rows", rows.len()),
        Plan::Scan(scan) => format_scan(scan, names),
        Plan::System { table, .. } => format!("System Scan on {}.{}", table.schema, table.name),
        Plan::Functions { functions, .. } => {
            let calls = functions
                .iter()
                .map(|call| format!("{}({})", call.function.display_name(), format_expr_list(&call.args, names, ", ")));
            format!("Function Scan: {}", calls.collect::<Vec<_>>().join(", "))
        }
        Plan::Filter { conditions, .. } => format!("Filter: {}", format_expr_list(conditions, names, " AND ")),
        Plan::Project { columns, .. } => {
            let exprs: Vec<String> = columns.iter().map(|(_, expr)| format_expr(expr, names)).collect();
            format!("Project: {}", exprs.join(", "))
        }
        Plan::Join(join) => {
            let kind = match join.kind {
                JoinKind::Inner => "Inner",
                JoinKind::Left => "Left",
                JoinKind::Right => "Right",
                JoinKind::Full => "Full",
                JoinKind::Semi => "Semi",
                JoinKind::Anti => "Anti",
            };
            let on = match join.on.is_empty() {
                true => String::new(),
                false => format!(" on {}", format_expr_list(&join.on, names, " AND ")),
            };
            match &join.strategy {
                Strategy::Nested => format!("{kind} Nested Loop Join{on}"),
                Strategy::Lateral => format!("{kind} Lookup Join{on}"),
                Strategy::Hash { left_keys, right_keys } => {
                    let keys = left_keys.iter().zip(right_keys);
                    let keys = keys.map(|(a, b)| format!("{} = {}", format_expr(a, names), format_expr(b, names)));
                    let and = if join.on.is_empty() {
                        String::new()
                    } else {
                        format!(" and {}", format_expr_list(&join.on, names, " AND "))
                    };
                    format!("{kind} Hash Join on {}{and}", keys.collect::<Vec<_>>().join(", "))
                }
            }
        }
        Plan::Materialize(kept) => {
            let keys = kept.keys.iter().zip(&kept.probes);
            let keys = keys.map(|(a, b)| format!("{} = {}", format_expr(a, names), format_expr(b, names)));
            let by = match kept.keys.is_empty() {
                true => String::new(),
                false => format!(" by {}", keys.collect::<Vec<_>>().join(", ")),
            };
            let conditions = match kept.conditions.is_empty() {
                true => String::new(),
                false => format!(" [{}]", format_expr_list(&kept.conditions, names, " AND ")),
            };
            format!("Kept{by}{conditions}")
        }
        Plan::Window { window, .. } => format_window(window, names),
        Plan::Aggregate { groups, aggregates, sets, .. } => {
            let calls: Vec<String> = aggregates.iter().map(|(_, call)| format_aggregate_call(call, names)).collect();
            let mut by: Vec<String> = groups.iter().map(|(_, expr)| format_expr(expr, names)).collect();
            if let Some(sets) = sets {
                let set = |omitted: &Vec<usize>| {
                    let keys = by.iter().enumerate().filter(|(at, _)| !omitted.contains(at));
                    format!("({})", keys.map(|(_, key)| key.as_str()).collect::<Vec<_>>().join(", "))
                };
                by = sets.omitted.iter().map(set).collect();
            }
            match by.is_empty() {
                true => format!("Aggregate: {}", calls.join(", ")),
                false => format!("Aggregate: {} by {}", calls.join(", "), by.join(", ")),
            }
        }
        Plan::Lock { .. } => "LockRows".to_string(),
        Plan::Distinct { keys, .. } => format!("Distinct: {}", format_expr_list(keys, names, ", ")),
        Plan::Sort { keys, top, .. } => {
            let keys: Vec<String> = keys.iter().map(|key| format_sort_key(key, names)).collect();
            let top = if top.is_some() { "Top-N " } else { "" };
            format!("{top}Sort: {}", keys.join(", "))
        }
        Plan::Limit { bounds, .. } if bounds.is_barrier() => "Security barrier".to_owned(),
        Plan::Limit { bounds, .. } => {
            let mut parts = Vec::new();
            if let Some(limit) = &bounds.limit {
                parts.push(format!("Limit: {}", format_expr(limit, names)));
            }
            if let Some(offset) = &bounds.offset {
                parts.push(format!("Offset: {}", format_expr(offset, names)));
            }
            parts.join(" ")
        }
        Plan::SetOperation { op, all, .. } => {
            let name = match op {
                SetOperation::Union => "Union",
                SetOperation::Intersect => "Intersect",
                SetOperation::Except => "Except",
            };
            format!("{name}{}", if *all { " All" } else { "" })
        }
        Plan::With { name, .. } => format!("With {name}"),
        Plan::Recursive { name, recursion, .. } => {
            format!("Recursive Union{} {name}", if recursion.all { " All" } else { "" })
        }
        Plan::Work { .. } => "Rows Found Last".to_string(),
    };
    let actual = match shown.counts.map(|counts| counts.get(&std::ptr::from_ref(plan))) {
        None => String::new(),
        Some(None) => " (never executed)".to_string(),
        Some(Some((rows, loops))) => format!(" (actual rows={} loops={loops})", (rows + loops / 2) / loops),
    };
    shown.lines.push(format!("{indent}{line}{actual}"));
    for expr in plan.exprs() {
        write_subqueries(expr, depth + 1, names, shown);
    }
    for input in plan.inputs() {
        write_plan_node(input, depth + 1, names, shown);
    }
    let shared: Vec<&Plan> = match plan {
        Plan::With { number, plan, .. } if !plan.output_columns().is_empty() && shown.withs.insert(*number) => {
            vec![plan]
        }
        Plan::Recursive { recursion, .. } if !recursion.correlated && shown.withs.insert(recursion.number) => {
            vec![&recursion.base, &recursion.step]
        }
        _ => vec![],
    };
    for plan in shared {
        let mut inner = names.clone();
        collect_column_names(plan, &mut inner);
        write_plan_node(plan, depth + 1, &inner, shown);
    }
}

fn write_subqueries(expr: &Expr, depth: usize, names: &Names, shown: &mut ExplainOutput<'_>) {
    if let Expr::Subquery(subquery) = expr {
        let once = match (subquery.once, &subquery.memo) {
            (Some(_), _) => " (once)".to_string(),
            (None, Some(memo)) => format!(" (once for each {})", format_expr_list(&memo.columns, names, ", ")),
            (None, None) => String::new(),
        };
        shown.lines.push(format!("{}Subquery{once}", "  ".repeat(depth)));
        write_plan_node(&subquery.plan, depth + 1, names, shown);
    }
    for child in expr.children() {
        write_subqueries(child, depth, names, shown);
    }
}

fn format_sort_key(key: &SortKey, names: &Names) -> String {
    let direction = if key.descending { " DESC" } else { "" };
    let nulls = match (key.descending, key.nulls_first) {
        (false, true) => " NULLS FIRST",
        (true, false) => " NULLS LAST",
        _ => "",
    };
    format!("{}{direction}{nulls}", format_expr(&key.expr, names))
}

fn format_scan(scan: &Scan, names: &Names) -> String {
    let table = &scan.table;
    let on = match scan.alias == table.name {
        true => table.name.clone(),
        false => format!("{} {}", table.name, scan.alias),
    };
    let back = match scan.direction {
        _ if !scan.mixed_order.is_empty() => " in mixed order",
        Direction::Backward => " backward",
        Direction::Forward => "",
    };
    let mut line = match &scan.access {
        Access::Full => format!("Full Scan{back} on {on}"),
        Access::Inverted(condition) => {
            let mut used: Vec<&str> =
                condition.tests().iter().map(|test| table.indexes[test.index].name.as_str()).collect();
            used.sort_unstable();
            used.dedup();
            format!("Inverted Scan on {on} by {}", used.join(", "))
        }
        Access::Index { index, paths, .. } => {
            let chosen = &table.indexes[*index];
            let full =
                |path: &KeyPath| chosen.is_immediately_unique() && path.fixed_prefix_len() == chosen.columns.len();
            let verb = match paths.as_slice() {
                [path] if full(path) => "Get",
                [path] if path.parts.len() == path.fixed_prefix_len() => "Range Scan",
                paths if paths.iter().all(KeyPath::is_point_lookup) => "Keys",
                _ => "Range Scan",
            };
            let shown: Vec<String> = paths.iter().map(|path| format_key_path(path, table, *index, names)).collect();
            let by = match shown.as_slice() {
                [path] if path.is_empty() => String::new(),
                [path] => format!(": {path}"),
                paths => format!(": ({})", paths.join(") or (")),
            };
            format!("{verb}{back} on {on} by {}{by}", chosen.name)
        }
    };
    if !scan.conditions.is_empty() {
        line.push_str(&format!(" [{}]", format_expr_list(&scan.conditions, names, " AND ")));
    }
    line
}

fn format_key_path(path: &KeyPath, table: &Table, index: usize, names: &Names) -> String {
    let columns = table.indexes[index].columns.iter().map(|&column| table.columns[column].name.as_str());
    let parts = path.parts.iter().zip(columns);
    parts
        .flat_map(|(part, column)| part.tests.iter().map(|test| format_key_test(test, column, names)))
        .collect::<Vec<_>>()
        .join(", ")
}

fn format_key_test(test: &KeyTest, column: &str, names: &Names) -> String {
    match test {
        KeyTest::Compare { op, value, .. } => format!("{column} {} {}", op.symbol(), format_expr(value, names)),
        KeyTest::In { list: values, .. } => format!("{column} IN ({})", format_expr_list(values, names, ", ")),
        KeyTest::Any { op, array, .. } => format!("{column} {} ANY ({})", op.symbol(), format_expr(array, names)),
        KeyTest::Null(null) => format!("{column} IS {}NULL", if *null { "" } else { "NOT " }),
        KeyTest::Same { value, .. } => format!("{column} IS NOT DISTINCT FROM {}", format_expr(value, names)),
        KeyTest::Like { pattern, .. } => format!("{column} LIKE {}", format_expr(pattern, names)),
        KeyTest::Or(arms) => {
            let all = |arm: &Vec<KeyTest>| {
                arm.iter().map(|test| format_key_test(test, column, names)).collect::<Vec<_>>().join(" AND ")
            };
            format!("({})", arms.iter().map(all).collect::<Vec<_>>().join(" OR "))
        }
    }
}

fn format_expr(expr: &Expr, names: &Names) -> String {
    rockpool_budget::checkpoint();
    let one = |expr: &Expr| format_expr(expr, names);
    match expr {
        Expr::Constant(Value::Null, _) => "NULL".to_string(),
        Expr::Constant(Value::Bool(truth), _) => truth.to_string(),
        Expr::Constant(value, ty) => {
            let text = encode_text(value, ty, &rockpool_types::TextContext::utc());
            match value {
                Value::Int2(_) | Value::Int4(_) | Value::Int8(_) | Value::Numeric(_) => text,
                _ => format!("'{text}'"),
            }
        }
        Expr::Param(number, _) => format!("${}", number + 1),
        Expr::Column { id, .. } => names.get(id).cloned().unwrap_or_else(|| format!("#{}", id.0)),
        Expr::Call { function, args, .. } => {
            let word = function.name.chars().next().is_some_and(|c| c.is_alphanumeric() || c == '_');
            match (word, args.as_slice()) {
                (false, [left, right]) => format!("({} {} {})", one(left), function.name, one(right)),
                (false, [operand]) => format!("({}{})", function.name, one(operand)),
                _ => format!("{}({})", function.display_name(), format_expr_list(args, names, ", ")),
            }
        }
        Expr::Compare { op, left, right } => format!("({} {} {})", one(left), op.symbol(), one(right)),
        Expr::Cast { expr, to, .. } => format!("{}::{to}", one(expr)),
        Expr::And(exprs) => format!("({})", format_expr_list(exprs, names, " AND ")),
        Expr::Or(exprs) => format!("({})", format_expr_list(exprs, names, " OR ")),
        Expr::Not(expr) => format!("NOT {}", one(expr)),
        Expr::IsNull(expr) => format!("({} IS NULL)", one(expr)),
        Expr::IsTruth(expr, truth) => format!("({} IS {})", one(expr), if *truth { "TRUE" } else { "FALSE" }),
        Expr::Same(left, right) => format!("({} IS NOT DISTINCT FROM {})", one(left), one(right)),
        Expr::Case { branches, otherwise, .. } => {
            let whens = branches.iter().map(|(when, then)| format!("WHEN {} THEN {} ", one(when), one(then)));
            format!("CASE {}ELSE {} END", whens.collect::<String>(), one(otherwise))
        }
        Expr::Coalesce(exprs, _) => format!("COALESCE({})", format_expr_list(exprs, names, ", ")),
        Expr::Extreme(greatest, exprs, _) => {
            format!("{}({})", if *greatest { "GREATEST" } else { "LEAST" }, format_expr_list(exprs, names, ", "))
        }
        Expr::InList { expr, list: items } => format!("({} IN ({}))", one(expr), format_expr_list(items, names, ", ")),
        Expr::Quantified { left, array, comparison, all } => {
            let op = match comparison.as_ref() {
                Expr::Compare { op, .. } => op.symbol(),
                Expr::Call { function, .. } => function.name,
                _ => "?",
            };
            format!("({} {op} {} ({}))", one(left), if *all { "ALL" } else { "ANY" }, one(array))
        }
        Expr::Element(which, _) => format!("element{which}"),
        Expr::Array(exprs, _) => format!("ARRAY[{}]", format_expr_list(exprs, names, ", ")),
        Expr::Record(exprs, _) => format!("ROW({})", format_expr_list(exprs, names, ", ")),
        Expr::Subscript { array, indexes, .. } => {
            format!("{}[{}]", one(array), format_expr_list(indexes, names, "]["),)
        }
        Expr::Sequence { call, args, .. } => {
            format!("{}({})", format!("{call:?}val").to_lowercase(), format_expr_list(args, names, ", "))
        }
        Expr::Subquery(subquery) => match &subquery.kind {
            SubqueryKind::Scalar => "(subquery)".to_string(),
            SubqueryKind::Exists => "EXISTS (subquery)".to_string(),
            SubqueryKind::Quantified { left, all, .. } => {
                format!("({} {} (subquery))", one(left), if *all { "ALL" } else { "ANY" })
            }
            SubqueryKind::Array(_) => "ARRAY(subquery)".to_string(),
        },
        Expr::Intrinsic { op, args, .. } => match (op.as_ref(), format_expr_list(args, names, ", ")) {
            (Intrinsic::Cached(_), inner) => inner,
            (Intrinsic::Field(at), record) => format!("({record}).f{}", at + 1),
            (op, args) => format!("{}({args})", op.name()),
        },
        Expr::RowId => "rowid()".to_string(),
    }
}
