//! The history of client operations. Every key holds a list, and every write appends a unique number.

use std::collections::BTreeMap;
use std::fmt;

pub(crate) type Key = i64;
pub(crate) type Element = u64;
/// The list of each key. A missing key has the empty list.
pub(crate) type Lists = BTreeMap<Key, Vec<Element>>;

#[derive(Clone, Debug)]
pub(crate) enum Step {
    Read(Key, Vec<Element>),
    Append(Key, Element),
}

/// A transaction's outcome, as known to its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Done,
    /// The transaction was aborted and will never take effect.
    Refused,
    /// The transaction may have taken effect, or may do so at any later time.
    Unknown,
}

#[derive(Clone, Debug)]
pub(crate) struct Transaction {
    pub node: usize,
    pub what: &'static str,
    /// Time before the first byte was sent, in microseconds on the harness's monotonic clock.
    pub began: u64,
    /// Time after the last reply arrived, in microseconds on the harness's monotonic clock.
    pub ended: u64,
    pub steps: Vec<Step>,
    pub outcome: Outcome,
    /// The error message, or empty on success.
    pub error_text: String,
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
    /// Formats the transaction. A precision limits the number of steps shown.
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
        write!(f, " {:?} {}", self.outcome, self.error_text)
    }
}
