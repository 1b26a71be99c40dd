//! The conditions that a scan looks up in inverted (GIN) indexes.

use rockpool_types::codec::InvertedClass;

use super::Expr;

/// Tests joined by AND and OR. No list is empty.
#[derive(Clone, Debug)]
pub enum InvertedCondition {
    Test(Box<InvertedTest>),
    All(Vec<InvertedCondition>),
    Any(Vec<InvertedCondition>),
}

/// `column operator value`
#[derive(Clone, Debug)]
pub struct InvertedTest {
    /// The index's position in its table.
    pub index: usize,
    /// The column's position in the index.
    pub column: usize,
    pub class: InvertedClass,
    pub operator: &'static str,
    pub value: Expr,
}

impl InvertedCondition {
    pub fn tests(&self) -> Vec<&InvertedTest> {
        match self {
            Self::Test(test) => vec![test],
            Self::All(parts) | Self::Any(parts) => parts.iter().flat_map(Self::tests).collect(),
        }
    }

    pub fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        match self {
            Self::Test(test) => vec![&mut test.value],
            Self::All(parts) | Self::Any(parts) => parts.iter_mut().flat_map(Self::exprs_mut).collect(),
        }
    }
}
