//! The key of a partitioned table, and the bounds that divide its rows among its partitions.

use std::collections::BTreeMap;

use rockpool_types::{Type, Value};

use super::StoredExpr;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionStrategy {
    Range,
    List,
    Hash,
}

impl PartitionStrategy {
    pub const ALL: [Self; 3] = [Self::Range, Self::List, Self::Hash];

    pub fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::List => "list",
            Self::Hash => "hash",
        }
    }

    /// Returns the letter that stands for the strategy in storage and in `pg_partitioned_table`.
    pub fn code(self) -> u8 {
        self.name().as_bytes()[0]
    }
}

/// One column or expression of a partition key.
#[derive(Clone, Debug)]
pub struct PartitionKeyPart {
    pub expr: StoredExpr,
    /// The column's position, if the expression is only a column.
    pub column: Option<usize>,
    pub ty: Type,
}

/// One column of a range's bound. The derived order is that of the bounds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RangeEnd {
    Min,
    At(Value),
    Max,
}

#[derive(Clone, Debug)]
pub enum PartitionBound {
    /// The keys from the first bound up to, but excluding, the second.
    Range(Vec<RangeEnd>, Vec<RangeEnd>),
    List(Vec<Value>),
    Hash {
        modulus: u32,
        remainder: u32,
    },
    /// The keys that no other partition takes.
    Default,
}

/// A partitioned table's key, with the OIDs of its partitions indexed by their bounds.
#[derive(Clone, Debug)]
pub struct Partitioning {
    pub strategy: PartitionStrategy,
    pub key: Vec<PartitionKeyPart>,
    /// For each lower bound, the upper bound and the partition.
    pub ranges: BTreeMap<Vec<RangeEnd>, (Vec<RangeEnd>, u32)>,
    pub values: BTreeMap<Value, u32>,
    /// The partitions by modulus, and then by remainder.
    pub hashes: BTreeMap<u32, BTreeMap<u32, u32>>,
    pub default: Option<u32>,
}

impl Partitioning {
    pub fn new(strategy: PartitionStrategy, key: Vec<PartitionKeyPart>) -> Self {
        let (ranges, values, hashes) = Default::default();
        Partitioning { strategy, key, ranges, values, hashes, default: None }
    }

    pub fn add(&mut self, partition: u32, bound: &PartitionBound) {
        match bound {
            PartitionBound::Range(from, to) => self.ranges.extend([(from.clone(), (to.clone(), partition))]),
            PartitionBound::List(values) => self.values.extend(values.iter().map(|value| (value.clone(), partition))),
            PartitionBound::Hash { modulus, remainder } => {
                self.hashes.entry(*modulus).or_default().insert(*remainder, partition);
            }
            PartitionBound::Default => self.default = Some(partition),
        }
    }

    /// Returns the partitions in the order of their bounds.
    pub fn partitions(&self) -> Vec<u32> {
        let mut seen = std::collections::BTreeSet::new();
        let lists = self.values.values().filter(|id| seen.insert(**id));
        let hashes = self.hashes.values().flat_map(BTreeMap::values);
        self.ranges.values().map(|(_, id)| id).chain(lists).chain(hashes).chain(&self.default).copied().collect()
    }

    /// Returns the partition that takes a key.
    pub fn find(&self, key: &[Value]) -> Option<u32> {
        let found = match self.strategy {
            PartitionStrategy::Range if key.iter().any(Value::is_null) => None,
            PartitionStrategy::Range => {
                let key: Vec<RangeEnd> = key.iter().cloned().map(RangeEnd::At).collect();
                let below = self.ranges.range::<Vec<RangeEnd>, _>(..=&key).next_back();
                below.and_then(|(_, (to, id))| (key < *to).then_some(id))
            }
            PartitionStrategy::List => self.values.get(key.first()?),
            PartitionStrategy::Hash => {
                let hash = super::partition_hash::hash_key(key);
                self.hashes.iter().find_map(|(modulus, ids)| ids.get(&(hash.checked_rem(u64::from(*modulus))? as u32)))
            }
        };
        found.copied().or(self.default)
    }

    /// Returns a partition that takes some of the keys within a new bound.
    pub fn find_overlap(&self, bound: &PartitionBound) -> Option<u32> {
        match bound {
            PartitionBound::Range(from, to) => {
                self.ranges.iter().find_map(|(start, (end, id))| (start < to && from < end).then_some(*id))
            }
            PartitionBound::List(values) => values.iter().find_map(|value| self.values.get(value).copied()),
            PartitionBound::Hash { modulus, remainder } => self.hashes.iter().find_map(|(other, ids)| {
                let smaller = *modulus.min(other);
                ids.iter().find_map(|(taken, id)| {
                    (taken.checked_rem(smaller) == remainder.checked_rem(smaller)).then_some(*id)
                })
            }),
            PartitionBound::Default => self.default,
        }
    }

    /// Returns the positions of the columns that the key reads.
    pub fn columns(&self) -> impl Iterator<Item = usize> {
        self.key.iter().flat_map(|part| part.expr.referenced_columns()).copied()
    }
}
