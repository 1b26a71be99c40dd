//! Index conditions: the keys that an index scan reads.
//!
//! ```text
//!   a = 1 AND b > $1            one path:   [a = 1] [b > $1]
//!   a IN (1, 2) AND b IS NULL   one path:   [a IN (1, 2)] [b IS NULL]
//!   a = 1 OR a = 2 AND b < 5    two paths:  [a = 1]  and  [a = 2] [b < 5]
//!   (a, b) > (1, 2)             two paths:  [a > 1]  and  [a = 1] [b > 2]
//! ```
//!
//! A key path constrains a prefix of the index's columns. All parts but the last select discrete values, and the last
//! may select ranges. Values are known only when the scan starts, so that is when `exec::spans` converts paths to
//! sorted, disjoint byte ranges.

use rockpool_types::Type;

use super::conversion::Conversion;
use super::{CompareOp, Expr};

/// Conditions on a prefix of an index's columns.
#[derive(Clone, Debug, Default)]
pub struct KeyPath {
    pub parts: Vec<KeyPart>,
}

/// The conditions on one index column, all of which must hold.
#[derive(Clone, Debug)]
pub struct KeyPart {
    pub tests: Vec<KeyTest>,
    pub shape: KeyShape,
}

/// The kind of value set that a condition selects in an index column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyShape {
    /// At most one value.
    One,
    /// At most this many values.
    List(usize),
    /// One value per element of an array whose length is unknown.
    Array,
    /// Ranges of values. The flags tell whether they have a lower and an upper bound.
    Range(bool, bool),
}

/// The cast that a comparison applies to an index column.
#[derive(Clone, Debug)]
pub struct ComparisonCast {
    pub conversion: Conversion,
    /// The type in which the comparison is made.
    pub ty: Type,
}

/// One condition on an index column. NULL satisfies only `Null(true)` and `Same`.
#[derive(Clone, Debug)]
pub enum KeyTest {
    Compare {
        compared: ComparisonCast,
        op: CompareOp,
        value: Expr,
    },
    In {
        compared: ComparisonCast,
        list: Vec<Expr>,
    },
    /// `column op ANY (array)`, where `value` computes the operand from each element.
    Any {
        compared: ComparisonCast,
        op: CompareOp,
        array: Expr,
        value: Expr,
    },
    /// `IS NULL` (true) or `IS NOT NULL`.
    Null(bool),
    /// `IS NOT DISTINCT FROM`
    Same {
        compared: ComparisonCast,
        value: Expr,
    },
    /// `LIKE`, searched by the prefix before the first wildcard. `known` is true if that prefix is known to be
    /// non-empty.
    Like {
        pattern: Expr,
        known: bool,
    },
    /// A disjunction of conjunctions of tests.
    Or(Vec<Vec<KeyTest>>),
}

impl KeyPath {
    /// Returns the number of leading columns that are fixed to a single value.
    pub fn fixed_prefix_len(&self) -> usize {
        self.parts.iter().take_while(|part| part.shape == KeyShape::One).count()
    }

    /// Returns true if the conditions on every index column select discrete values rather than ranges.
    pub fn is_point_lookup(&self) -> bool {
        self.parts.iter().all(|part| !matches!(part.shape, KeyShape::Range(..)))
    }

    /// Returns true if the only index conditions are LIKE patterns that are unknown at planning time. A leading
    /// wildcard would then cause a full scan.
    pub fn may_be_full_scan(&self) -> bool {
        let vague = |test: &KeyTest| matches!(test, KeyTest::Like { known: false, .. });
        matches!(self.parts.as_slice(), [part] if part.tests.iter().all(vague))
    }

    pub fn exprs(&self) -> Vec<&Expr> {
        self.parts.iter().flat_map(KeyPart::exprs).collect()
    }

    pub fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        self.parts.iter_mut().flat_map(|part| &mut part.tests).flat_map(KeyTest::exprs_mut).collect()
    }
}

impl KeyPart {
    pub fn exprs(&self) -> impl Iterator<Item = &Expr> {
        self.tests.iter().flat_map(KeyTest::exprs)
    }
}

impl KeyTest {
    fn exprs(&self) -> Vec<&Expr> {
        match self {
            KeyTest::Compare { value, .. } | KeyTest::Same { value, .. } => vec![value],
            KeyTest::In { list, .. } => list.iter().collect(),
            KeyTest::Any { array, value, .. } => vec![array, value],
            KeyTest::Null(_) => vec![],
            KeyTest::Like { pattern, .. } => vec![pattern],
            KeyTest::Or(arms) => arms.iter().flatten().flat_map(KeyTest::exprs).collect(),
        }
    }

    fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        match self {
            KeyTest::Compare { value, .. } | KeyTest::Same { value, .. } => vec![value],
            KeyTest::In { list, .. } => list.iter_mut().collect(),
            KeyTest::Any { array, value, .. } => vec![array, value],
            KeyTest::Null(_) => vec![],
            KeyTest::Like { pattern, .. } => vec![pattern],
            KeyTest::Or(arms) => arms.iter_mut().flatten().flat_map(KeyTest::exprs_mut).collect(),
        }
    }
}

/// Returns a LIKE pattern's literal prefix, and whether the pattern has no wildcard at all.
pub fn like_prefix(pattern: &str) -> (String, bool) {
    let mut prefix = String::new();
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        match c {
            '%' | '_' => return (prefix, false),
            '\\' => match chars.next() {
                Some(escaped) => prefix.push(escaped),
                // A trailing backslash is invalid, which the LIKE operator itself will report.
                None => return (prefix, false),
            },
            c => prefix.push(c),
        }
    }
    (prefix, true)
}
