//! Query plans: operator trees that the binder builds and the optimizer rewrites.
//!
//! ```text
//!   bind      SQL -> a naive plan, with full scans and nested loop joins
//!   optimize  an equivalent plan with index lookups, hash joins and top-N sorts
//!   resolve   column ids are mapped to positions in rows
//!   execute   rows are pulled from the root
//! ```

mod bounded_cost;
mod clone;
mod collation;
mod conversion;
mod deparse;
mod dml;
mod explain;
mod explain_json;
mod expr;
mod inverted;
mod keys;
mod output;
mod policy;
mod repeatable;
mod resolve;
mod setting_changes;
mod stored;
mod window;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use collation::{COLLATE_FUNCTION, COLLATED_PREFIX};
pub use conversion::Conversion;
pub use deparse::{Deparser, deparse};
pub use dml::{
    Assignment, Change, ConflictAction, Delete, ForeignKeyActions, Insert, JobPlan, MainPlan, Merge, MergeAction,
    MergeClause, OnConflict, Returning, RowChecks, StatementPlan, Update, ViewCheck,
};
pub use explain::{RowCounts, explain_statement};
pub use explain_json::explain_as_json;
pub use expr::{ColumnId, CompareOp, Expr, Intrinsic, Memo, Position, SequenceCall, Slot, Subquery, SubqueryKind};
pub use inverted::{InvertedCondition, InvertedTest};
pub use keys::{ComparisonCast, KeyPart, KeyPath, KeyShape, KeyTest, like_prefix};
pub use output::OutputColumn;
pub use output::{Column, TableAccess};
pub use policy::{CheckedRow, PolicyCheck, PolicyChecks};
pub use resolve::{CacheIdAllocator, resolve_column_slots, resolve_exprs};
pub use stored::{decode_expr_tree, decode_stored_expr, encode_stored_expr, encode_unbound_sql, unbound_sql_text};
pub use window::{
    FrameBound, FrameExclusion, FrameUnits, Ranking, Window, WindowBuiltin, WindowCall, WindowFrame, WindowFunction,
};

use rockpool_types::codec::KeyOrder;
use rockpool_types::func::ResolvedFunction;
use rockpool_types::{Direction, LockReason, RowLockStrength, Type};

use crate::system::SystemTable;
use rockpool_catalog::Table;

#[derive(Clone, Debug)]
pub enum Plan {
    /// Rows computed from expressions, as in VALUES. A SELECT without FROM reads one row with no columns.
    Rows {
        columns: Vec<ColumnId>,
        rows: Vec<Vec<Expr>>,
    },
    Scan(Scan),
    /// A scan of a virtual `pg_catalog` or `information_schema` table.
    System {
        table: &'static SystemTable,
        columns: Vec<ColumnId>,
    },
    /// Set-returning functions evaluated in lockstep, with the shorter ones padded with NULLs.
    Functions {
        functions: Vec<FunctionCall>,
        ordinality: Option<ColumnId>,
    },
    Filter {
        input: Box<Plan>,
        conditions: Vec<Expr>,
    },
    Project {
        input: Box<Plan>,
        columns: Vec<(ColumnId, Expr)>,
    },
    Join(Box<Join>),
    Materialize(Box<Materialize>),
    Aggregate {
        input: Box<Plan>,
        groups: Vec<(ColumnId, Expr)>,
        aggregates: Vec<(ColumnId, AggregateCall)>,
        sets: Option<GroupingSets>,
    },
    /// Sorts its input by partition and order, and appends the results of window functions.
    Window {
        input: Box<Plan>,
        window: Box<Window>,
    },
    /// Returns the first row for each distinct value of the keys.
    Distinct {
        input: Box<Plan>,
        keys: Vec<Expr>,
    },
    Sort {
        input: Box<Plan>,
        keys: Vec<SortKey>,
        top: Option<LimitBounds>,
    },
    /// Locks the stored rows that each input row came from.
    Lock {
        input: Box<Plan>,
        tables: Vec<LockedTable>,
        strength: RowLockStrength,
        reason: LockReason,
    },
    Limit {
        input: Box<Plan>,
        bounds: LimitBounds,
    },
    SetOperation {
        op: SetOperation,
        all: bool,
        left: Box<Plan>,
        right: Box<Plan>,
        columns: Vec<ColumnId>,
    },
    /// A reference to the uncorrelated CTE with id `number`, materialized on first use. Its plan is optimized and
    /// resolved separately and shared by all references, so plan traversals don't enter it.
    With {
        number: usize,
        name: String,
        plan: Arc<Plan>,
        /// The estimated row count, set once the CTE is optimized.
        rows: f64,
        columns: Vec<ColumnId>,
    },
    /// A reference to a recursive CTE. As with [`Plan::With`], traversals don't enter it, unless it is correlated.
    Recursive {
        name: String,
        recursion: Arc<Recursion>,
        columns: Vec<ColumnId>,
    },
    /// A scan of the working table (the previous iteration's rows) of the recursive CTE with id `number`.
    Work {
        number: usize,
        columns: Vec<ColumnId>,
    },
}

/// The two terms of a recursive CTE, shared by all references unless it is correlated.
#[derive(Clone, Debug)]
pub struct Recursion {
    /// The id of the working table that [`Plan::Work`] reads.
    pub number: usize,
    /// The non-recursive term.
    pub base: Plan,
    /// The recursive term, which reads the previous iteration's rows.
    pub step: Plan,
    /// True for `UNION ALL`, which keeps duplicate rows.
    pub all: bool,
    /// True if the CTE may read outer rows. It then belongs to one reference, and is optimized and resolved with the
    /// enclosing query.
    pub correlated: bool,
}

/// An uncorrelated CTE with its id. It is computed once for all references.
#[derive(Clone, Debug)]
pub enum SharedCtePlan {
    Plan(usize, Arc<Plan>),
    Recursion(Arc<Recursion>),
}

/// A materialized input of a subplan that runs repeatedly, such as a correlated subquery or the right side of a lateral
/// join. The input is read once per statement. Each run returns the rows whose `keys` equal `probes` (values from the
/// outer row) and that satisfy `conditions`.
#[derive(Clone, Debug)]
pub struct Materialize {
    /// The cache id of the materialized rows, set when columns are resolved.
    pub number: usize,
    /// The uncorrelated plan to materialize.
    pub input: Plan,
    /// The key expressions by which the materialized input rows are indexed.
    pub keys: Vec<Expr>,
    /// Expressions on the outer rows, whose values are looked up among the keys of the materialized rows.
    pub probes: Vec<Expr>,
    /// Remaining conditions, on both input and outer rows.
    pub conditions: Vec<Expr>,
}

/// A table whose rows are locked.
#[derive(Clone, Debug)]
pub struct LockedTable {
    pub table: Arc<Table>,
    /// The table's primary key columns, or all columns of a partitioned table.
    pub key: Vec<Expr>,
}

/// A scan of a stored table.
#[derive(Clone, Debug)]
pub struct Scan {
    pub table: Arc<Table>,
    /// The table's name or alias in the statement.
    pub alias: String,
    /// The columns to output, each with its id and its position in the table.
    pub columns: Vec<(ColumnId, usize)>,
    pub conditions: Vec<Expr>,
    pub access: Access,
    /// The positions of the partial indexes that hold every row that the query needs.
    pub partial_indexes: Vec<usize>,
    pub direction: Direction,
    /// The order of each leading column of the index, if no single direction gives the wanted order. Otherwise empty.
    pub mixed_order: Vec<KeyOrder>,
    /// True if the rows are those of the table's partitions.
    pub is_partitioned: bool,
    pub pruning: Pruning,
}

/// Conditions by which a scan can skip partitions. The scan checks them for each row too.
#[derive(Clone, Debug, Default)]
pub struct Pruning {
    /// The position of the column that each part of `path` constrains.
    pub columns: Vec<usize>,
    pub path: KeyPath,
}

/// The access method of a scan.
#[derive(Clone, Debug)]
pub enum Access {
    /// A full scan of the primary index.
    Full,
    /// An index scan of the union of `paths`, returning each row once in index order. `satisfied` saves the conditions
    /// that the paths guarantee, so that a later optimizer rule can choose another index. Column pruning clears
    /// `satisfied`.
    Index { index: usize, paths: Vec<KeyPath>, satisfied: Option<Vec<Expr>> },
    /// A search of inverted indexes. It yields rows in ascending order of their primary key, and guarantees no condition.
    Inverted(InvertedCondition),
}

#[derive(Clone, Debug)]
pub struct FunctionCall {
    pub function: Arc<ResolvedFunction>,
    pub args: Vec<Expr>,
    pub column: ColumnId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
    /// Returns each left row that has a match, once and without right columns.
    Semi,
    /// Returns the left rows that have no match.
    Anti,
}

impl JoinKind {
    /// Returns true for semi and anti joins, which output only left columns.
    pub fn is_semi_or_anti(self) -> bool {
        matches!(self, JoinKind::Semi | JoinKind::Anti)
    }

    pub fn keeps_unmatched_right(self) -> bool {
        matches!(self, JoinKind::Right | JoinKind::Full)
    }
}

#[derive(Debug)]
pub struct Join {
    pub kind: JoinKind,
    pub left: Plan,
    pub right: Plan,
    pub on: Vec<Expr>,
    pub strategy: Strategy,
}

#[derive(Clone, Debug)]
pub enum Strategy {
    /// The right side is read once and compared with each left row.
    Nested,
    /// The right side is rerun for each left row, whose columns it may reference.
    Lateral,
    /// The right side is hashed by its keys.
    Hash { left_keys: Vec<Expr>, right_keys: Vec<Expr> },
}

#[derive(Clone, Debug)]
pub struct AggregateCall {
    pub function: Arc<ResolvedFunction>,
    pub args: Vec<Expr>,
    pub distinct: bool,
    pub filter: Option<Expr>,
    pub order: Vec<SortKey>,
}

/// The grouping sets of an aggregation. Each input row belongs to one group of every set.
#[derive(Clone, Debug)]
pub struct GroupingSets {
    /// For each set, the positions of the grouping expressions that it leaves out. They are NULL in its rows.
    pub omitted: Vec<Vec<usize>>,
    /// The 1-based number of a row's set, which is output after the grouping expressions.
    pub column: ColumnId,
}

#[derive(Clone, Debug)]
pub struct SortKey {
    pub expr: Expr,
    pub descending: bool,
    pub nulls_first: bool,
}

/// The LIMIT and OFFSET expressions of a query.
#[derive(Clone, Debug)]
pub struct LimitBounds {
    pub limit: Option<Expr>,
    pub offset: Option<Expr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetOperation {
    Union,
    Intersect,
    Except,
}

impl Plan {
    /// Returns a plan that yields one row with no columns.
    pub fn single_empty_row() -> Plan {
        Plan::Rows { columns: vec![], rows: vec![vec![]] }
    }

    /// Returns a plan with these columns that yields no rows.
    pub fn no_rows(columns: Vec<ColumnId>) -> Plan {
        Plan::Rows { columns, rows: vec![] }
    }

    /// Returns the plan's output columns, in order.
    pub fn output_columns(&self) -> Vec<ColumnId> {
        rockpool_budget::checkpoint();
        match self {
            Plan::Rows { columns, .. }
            | Plan::System { columns, .. }
            | Plan::SetOperation { columns, .. }
            | Plan::With { columns, .. }
            | Plan::Recursive { columns, .. }
            | Plan::Work { columns, .. } => columns.clone(),
            Plan::Scan(scan) => scan.columns.iter().map(|(id, _)| *id).collect(),
            Plan::Functions { functions, ordinality } => {
                functions.iter().map(|call| call.column).chain(*ordinality).collect()
            }
            Plan::Filter { input, .. }
            | Plan::Distinct { input, .. }
            | Plan::Lock { input, .. }
            | Plan::Sort { input, .. }
            | Plan::Limit { input, .. } => input.output_columns(),
            Plan::Project { columns, .. } => columns.iter().map(|(id, _)| *id).collect(),
            Plan::Join(join) => {
                let mut columns = join.left.output_columns();
                if !join.kind.is_semi_or_anti() {
                    columns.extend(join.right.output_columns());
                }
                columns
            }
            Plan::Materialize(kept) => kept.input.output_columns(),
            Plan::Aggregate { groups, aggregates, sets, .. } => {
                let keys = groups.iter().map(|(id, _)| *id).chain(sets.as_ref().map(|sets| sets.column));
                keys.chain(aggregates.iter().map(|(id, _)| *id)).collect()
            }
            Plan::Window { input, window } => {
                input.output_columns().into_iter().chain(window.calls.iter().map(|(id, _)| *id)).collect()
            }
        }
    }

    /// Returns the operator's direct inputs.
    pub fn inputs(&self) -> Vec<&Plan> {
        rockpool_budget::checkpoint();
        match self {
            Plan::Rows { .. } | Plan::Scan(_) | Plan::System { .. } | Plan::Functions { .. } => vec![],
            Plan::Recursive { recursion, .. } if recursion.correlated => vec![&recursion.base, &recursion.step],
            Plan::With { .. } | Plan::Recursive { .. } | Plan::Work { .. } => vec![],
            Plan::Filter { input, .. }
            | Plan::Project { input, .. }
            | Plan::Aggregate { input, .. }
            | Plan::Window { input, .. }
            | Plan::Distinct { input, .. }
            | Plan::Lock { input, .. }
            | Plan::Sort { input, .. }
            | Plan::Limit { input, .. } => vec![input],
            Plan::Join(join) => vec![&join.left, &join.right],
            Plan::Materialize(kept) => vec![&kept.input],
            Plan::SetOperation { left, right, .. } => vec![left, right],
        }
    }

    /// Mutable version of [`inputs`](Self::inputs).
    pub fn inputs_mut(&mut self) -> Vec<&mut Plan> {
        rockpool_budget::checkpoint();
        match self {
            Plan::Rows { .. } | Plan::Scan(_) | Plan::System { .. } | Plan::Functions { .. } => vec![],
            Plan::Recursive { recursion, .. } if recursion.correlated => {
                let Recursion { base, step, .. } = Arc::make_mut(recursion);
                vec![base, step]
            }
            Plan::With { .. } | Plan::Recursive { .. } | Plan::Work { .. } => vec![],
            Plan::Filter { input, .. }
            | Plan::Project { input, .. }
            | Plan::Aggregate { input, .. }
            | Plan::Window { input, .. }
            | Plan::Distinct { input, .. }
            | Plan::Lock { input, .. }
            | Plan::Sort { input, .. }
            | Plan::Limit { input, .. } => vec![input],
            Plan::Join(join) => {
                let Join { left, right, .. } = join.as_mut();
                vec![left, right]
            }
            Plan::Materialize(kept) => vec![&mut kept.input],
            Plan::SetOperation { left, right, .. } => vec![left, right],
        }
    }

    /// Returns the operator's own expressions, excluding those of its inputs.
    pub fn exprs(&self) -> Vec<&Expr> {
        match self {
            Plan::Rows { rows, .. } => rows.iter().flatten().collect(),
            Plan::Scan(scan) => {
                scan.access.exprs().into_iter().chain(&scan.conditions).chain(scan.pruning.path.exprs()).collect()
            }
            Plan::System { .. } | Plan::SetOperation { .. } | Plan::With { .. } => vec![],
            Plan::Recursive { .. } | Plan::Work { .. } => vec![],
            Plan::Functions { functions, .. } => functions.iter().flat_map(|call| &call.args).collect(),
            Plan::Filter { conditions, .. } => conditions.iter().collect(),
            Plan::Project { columns, .. } => columns.iter().map(|(_, expr)| expr).collect(),
            Plan::Join(join) => {
                let mut exprs: Vec<&Expr> = join.on.iter().collect();
                if let Strategy::Hash { left_keys, right_keys } = &join.strategy {
                    exprs.extend(left_keys.iter().chain(right_keys));
                }
                exprs
            }
            Plan::Materialize(kept) => kept.keys.iter().chain(&kept.probes).chain(&kept.conditions).collect(),
            Plan::Aggregate { groups, aggregates, .. } => {
                let calls = aggregates.iter().flat_map(|(_, call)| {
                    call.args.iter().chain(&call.filter).chain(call.order.iter().map(|key| &key.expr))
                });
                groups.iter().map(|(_, expr)| expr).chain(calls).collect()
            }
            Plan::Window { window, .. } => window.exprs(),
            Plan::Distinct { keys, .. } => keys.iter().collect(),
            Plan::Lock { tables, .. } => tables.iter().flat_map(|table| &table.key).collect(),
            Plan::Sort { keys, top, .. } => {
                keys.iter().map(|key| &key.expr).chain(top.iter().flat_map(LimitBounds::exprs)).collect()
            }
            Plan::Limit { bounds, .. } => bounds.exprs().collect(),
        }
    }

    /// Mutable version of [`exprs`](Self::exprs).
    pub fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        match self {
            Plan::Rows { rows, .. } => rows.iter_mut().flatten().collect(),
            Plan::Scan(scan) => scan
                .access
                .exprs_mut()
                .into_iter()
                .chain(&mut scan.conditions)
                .chain(scan.pruning.path.exprs_mut())
                .collect(),
            Plan::System { .. } | Plan::SetOperation { .. } | Plan::With { .. } => vec![],
            Plan::Recursive { .. } | Plan::Work { .. } => vec![],
            Plan::Functions { functions, .. } => functions.iter_mut().flat_map(|call| &mut call.args).collect(),
            Plan::Filter { conditions, .. } => conditions.iter_mut().collect(),
            Plan::Project { columns, .. } => columns.iter_mut().map(|(_, expr)| expr).collect(),
            Plan::Join(join) => {
                let Join { on, strategy, .. } = join.as_mut();
                let mut exprs: Vec<&mut Expr> = on.iter_mut().collect();
                if let Strategy::Hash { left_keys, right_keys } = strategy {
                    exprs.extend(left_keys.iter_mut().chain(right_keys));
                }
                exprs
            }
            Plan::Materialize(kept) => {
                let Materialize { keys, probes, conditions, .. } = kept.as_mut();
                keys.iter_mut().chain(probes).chain(conditions).collect()
            }
            Plan::Aggregate { groups, aggregates, .. } => {
                let calls = aggregates.iter_mut().flat_map(|(_, call)| {
                    let order = call.order.iter_mut().map(|key| &mut key.expr);
                    call.args.iter_mut().chain(&mut call.filter).chain(order)
                });
                groups.iter_mut().map(|(_, expr)| expr).chain(calls).collect()
            }
            Plan::Window { window, .. } => window.exprs_mut(),
            Plan::Distinct { keys, .. } => keys.iter_mut().collect(),
            Plan::Lock { tables, .. } => tables.iter_mut().flat_map(|table| &mut table.key).collect(),
            Plan::Sort { keys, top, .. } => {
                let bounds = top.iter_mut().flat_map(|bounds| bounds.limit.iter_mut().chain(&mut bounds.offset));
                keys.iter_mut().map(|key| &mut key.expr).chain(bounds).collect()
            }
            Plan::Limit { bounds, .. } => bounds.limit.iter_mut().chain(&mut bounds.offset).collect(),
        }
    }

    /// Calls `visit` on every expression and subexpression in the plan tree.
    pub fn walk_exprs(&self, visit: &mut dyn FnMut(&Expr)) {
        for expr in self.exprs() {
            expr.walk(visit);
        }
        for input in self.inputs() {
            input.walk_exprs(visit);
        }
    }

    /// Calls `visit` on every operator in the tree and in the plans of its expressions' subqueries.
    pub fn walk(&self, visit: &mut dyn FnMut(&Plan)) {
        visit(self);
        for expr in self.exprs() {
            expr.walk_subqueries(&mut |subquery| subquery.plan.walk(visit));
        }
        for input in self.inputs() {
            input.walk(visit);
        }
    }

    /// Returns the outer columns that the plan references, with their types.
    pub fn outer_columns(&self) -> BTreeMap<ColumnId, Type> {
        let mut read = BTreeMap::new();
        self.walk_exprs(&mut |expr| {
            if let Expr::Column { id, ty, .. } = expr {
                read.insert(*id, ty.clone());
            }
        });
        if !read.is_empty() {
            self.walk(&mut |plan| {
                let passes_on = matches!(plan, Plan::Filter { .. } | Plan::Sort { .. } | Plan::Limit { .. });
                if !passes_on {
                    for id in plan.output_columns() {
                        read.remove(&id);
                    }
                }
            });
        }
        read
    }

    /// Returns true if the plan has side effects or can differ between runs, as when it reads a recursive CTE's working
    /// table.
    pub fn is_volatile(&self) -> bool {
        self.has_volatile_part(true)
    }

    /// Like [`is_volatile`](Self::is_volatile), but user-defined routines count only if `counts_routines`.
    pub fn has_volatile_part(&self, counts_routines: bool) -> bool {
        let mut volatile = false;
        self.walk(&mut |plan| {
            let function = |call: &FunctionCall| {
                call.function.volatility == rockpool_types::func::Volatility::Volatile
                    && (counts_routines || call.function.routine().is_none())
            };
            volatile |= match plan {
                Plan::Work { .. } => true,
                Plan::Functions { functions, .. } => functions.iter().any(function),
                _ => false,
            };
        });
        self.walk_exprs(&mut |expr| {
            volatile |= expr.is_volatile_itself() && (counts_routines || !expr.is_routine_call())
        });
        volatile
    }

    /// Returns true if it matters how many of the plan's rows are read, and how often.
    pub fn has_side_effects(&self) -> bool {
        let mut locks = false;
        self.walk(&mut |plan| locks |= matches!(plan, Plan::Lock { .. }));
        locks || self.is_volatile()
    }

    /// Adds a projection that passes on the plan's columns and appends computed ones.
    pub fn with_columns(self, computed: Vec<(ColumnId, Expr)>) -> Plan {
        let passed = self.output_columns().into_iter().map(|id| (id, Expr::column(id, Type::Unknown)));
        Plan::Project { columns: passed.chain(computed).collect(), input: Box::new(self) }
    }

    /// Adds a filter on top of the plan, unless `conditions` is empty.
    pub fn with_filter(self, conditions: Vec<Expr>) -> Plan {
        match conditions.is_empty() {
            true => self,
            false => Plan::Filter { input: Box::new(self), conditions },
        }
    }
}

impl Access {
    /// Returns the expressions that index keys are computed from.
    pub fn exprs(&self) -> Vec<&Expr> {
        match self {
            Access::Full => vec![],
            Access::Index { paths, .. } => paths.iter().flat_map(KeyPath::exprs).collect(),
            Access::Inverted(condition) => condition.tests().into_iter().map(|test| &test.value).collect(),
        }
    }

    pub fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        match self {
            Access::Full => vec![],
            Access::Index { paths, .. } => paths.iter_mut().flat_map(KeyPath::exprs_mut).collect(),
            Access::Inverted(condition) => condition.exprs_mut(),
        }
    }
}

impl LimitBounds {
    pub fn exprs(&self) -> impl Iterator<Item = &Expr> {
        self.limit.iter().chain(&self.offset)
    }
}
