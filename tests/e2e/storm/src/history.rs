//! What clients did and were told. Every key holds a list, and every write appends a number that no other write has.

use std::collections::BTreeMap;
use std::fmt;

pub(crate) type Key = i64;
pub(crate) type Element = u64;
/// A key that is missing holds the empty list.
pub(crate) type Lists = BTreeMap<Key, Vec<Element>>;

#[derive(Clone, Debug)]
pub(crate) enum Step {
    Read(Key, Vec<Element>),
    Append(Key, Element),
}

/// What a client knows of its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Done,
    /// It has no effect, and never will.
    Refused,
    /// It may have taken effect, or take it at any later time.
    Unknown,
}

#[derive(Clone, Debug)]
pub(crate) struct Transaction {
    pub node: usize,
    pub what: &'static str,
    /// Microseconds of the harness's monotonic clock, before the first byte was sent.
    pub began: u64,
    /// The same, after the last answer.
    pub ended: u64,
    pub steps: Vec<Step>,
    pub outcome: Outcome,
    /// The error, if there was one.
    pub remark: String,
}

impl Transaction {
    pub(crate) fn appends(&self) -> impl Iterator<Item = (Key, Element)> {
        self.steps.iter().filter_map(|step| match step {
            Step::Append(key, element) => Some((*key, *element)),
            Step::Read(..) => None,
        })
    }
}

impl fmt::Display for Transaction {
    /// A precision bounds the steps that are shown.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (began, ended) = (self.began as f64 / 1e6, self.ended as f64 / 1e6);
        write!(f, "{began:.6}-{ended:.6} node{} {}:", self.node + 1, self.what)?;
        for (number, step) in self.steps.iter().enumerate() {
            match step {
                _ if Some(number) == f.precision() => return write!(f, " ... {:?}", self.outcome),
                Step::Read(key, list) => write!(f, " k{key}={list:?}")?,
                Step::Append(key, element) => write!(f, " k{key}+{element}")?,
            }
        }
        write!(f, " {:?} {}", self.outcome, self.remark)
    }
}
