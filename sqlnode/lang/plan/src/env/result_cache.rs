//! Per-statement caches of subquery results and materialized rows, filled and read by the executor.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use rockpool_catalog::session::Row;
use rockpool_types::Value;

use super::RowTable;

/// The cached result of an uncorrelated subquery.
pub enum SubqueryResult {
    Value(Value),
    List { values: Vec<Value>, set: BTreeSet<Value>, has_null: bool },
}

/// The memoized results of a correlated subquery, with hit statistics.
#[derive(Default)]
pub struct MemoCache {
    pub results: BTreeMap<Row, Value>,
    pub lookups: usize,
    pub hits: usize,
}

/// Number of lookups after which a memo cache's hit rate is evaluated.
const MEMO_TRIAL_LOOKUPS: usize = 512;
/// Memoization continues only if at least one lookup in this many is a hit.
const MEMO_LOOKUPS_PER_HIT_MAX: usize = 8;
impl MemoCache {
    /// Returns true if the hit rate justifies the cache's memory, or there are too few lookups to judge.
    pub fn is_worthwhile(&self) -> bool {
        self.lookups < MEMO_TRIAL_LOOKUPS || self.hits * MEMO_LOOKUPS_PER_HIT_MAX >= self.lookups
    }
}

/// The state of a materialization within one statement.
#[derive(Clone)]
pub enum MaterializeState {
    /// The input has been streamed once, without storing its rows.
    StreamedOnce,
    Stored(Rc<MaterializedRows>),
    /// The input is too large to materialize.
    TooLarge,
}

/// Materialized rows, with an index from key to row positions.
pub struct MaterializedRows {
    pub rows: Vec<Row>,
    pub by_key: RowTable<Rc<Vec<usize>>>,
}

/// The first iterations of an uncorrelated recursive CTE, which its readers share.
#[derive(Default)]
pub struct SharedIterations {
    pub rows: Vec<std::rc::Rc<Vec<Row>>>,
    pub bytes: usize,
}
