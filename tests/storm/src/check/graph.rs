//! Dependency graph of transactions, with topological sort and cycle detection.
//!
//! Real-time order would need an edge for nearly every pair. Instead, end times are vertices too, linked in a chain:
//! each transaction has an edge to its end time, and one from the last end time before its start.

use std::collections::{HashMap, HashSet, VecDeque};
use std::fmt;

use crate::history::Key;

/// The kind of dependency that orders one transaction before another.
#[derive(Clone, Copy)]
pub(super) enum Dependency {
    Overwritten(Key),
    Seen(Key),
    Missed(Key),
    Ended,
}

impl fmt::Display for Dependency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Dependency::Overwritten(key) => write!(f, "wrote k{key} before"),
            Dependency::Seen(key) => write!(f, "wrote what was read in k{key} by"),
            Dependency::Missed(key) => write!(f, "did not see what was written to k{key} by"),
            Dependency::Ended => write!(f, "ended before the start of"),
        }
    }
}

pub(super) struct Graph {
    /// Number of transactions. Vertices from this index on represent end times.
    transactions: usize,
    /// Each vertex's predecessors, with the kind of dependency.
    before: Vec<Vec<(usize, Dependency)>>,
}

impl Graph {
    /// Builds the real-time edges from each transaction's start time and, if known, its end time.
    pub(super) fn of_real_time(spans: &[(u64, Option<u64>)]) -> Graph {
        let mut ends: Vec<_> = spans.iter().enumerate().filter_map(|(txn, (_, end))| Some(((*end)?, txn))).collect();
        ends.sort_unstable();
        let first = spans.len();
        let mut graph = Graph { transactions: first, before: vec![Vec::new(); first + ends.len()] };
        for (moment, (_, txn)) in ends.iter().enumerate() {
            graph.add_edge(*txn, first + moment, Dependency::Ended);
            graph.add_edge(first + moment.saturating_sub(1), first + moment, Dependency::Ended);
        }
        for (txn, (start, _)) in spans.iter().enumerate() {
            if let Some(moment) = ends.partition_point(|(end, _)| end < start).checked_sub(1) {
                graph.add_edge(first + moment, txn, Dependency::Ended);
            }
        }
        graph
    }

    pub(super) fn add_edge(&mut self, earlier: usize, later: usize, dependency: Dependency) {
        if earlier != later {
            self.before[later].push((earlier, dependency));
        }
    }

    /// Returns the transactions in topological order, or a dependency cycle.
    pub(super) fn topological_order(&self) -> Result<Vec<usize>, Vec<(usize, Dependency)>> {
        let mut followers = vec![0; self.before.len()];
        self.before.iter().flatten().for_each(|(earlier, _)| followers[*earlier] += 1);
        let mut free: Vec<_> = (0..followers.len()).filter(|vertex| followers[*vertex] == 0).collect();
        let mut backwards = Vec::new();
        while let Some(vertex) = free.pop() {
            backwards.push(vertex);
            for &(earlier, _) in &self.before[vertex] {
                followers[earlier] -= 1;
                free.extend((followers[earlier] == 0).then_some(earlier));
            }
        }
        let left = || (0..followers.len()).filter(|vertex| followers[*vertex] > 0);
        let Some(mut vertex) = left().next() else {
            return Ok(backwards.into_iter().rev().filter(|vertex| *vertex < self.transactions).collect());
        };
        // Every remaining vertex has a remaining successor, so following successors leads into a cycle.
        let next: HashMap<_, _> =
            left().flat_map(|later| self.before[later].iter().map(move |edge| (edge.0, later))).collect();
        let mut passed = HashSet::new();
        while passed.insert(vertex) {
            vertex = next[&vertex];
        }
        Err(self.cycle_through(vertex))
    }

    /// Finds a cycle through `start` with few transactions, to keep the report readable.
    fn cycle_through(&self, start: usize) -> Vec<(usize, Dependency)> {
        let (mut next, mut queue) = (vec![None; self.before.len()], VecDeque::from([start]));
        while let Some(later) = queue.pop_front() {
            for &(earlier, dependency) in &self.before[later] {
                if next[earlier].is_none() {
                    next[earlier] = Some((later, dependency));
                    if earlier < self.transactions { queue.push_back(earlier) } else { queue.push_front(earlier) }
                }
            }
        }
        let (mut cycle, mut vertex) = (Vec::new(), start);
        while let Some((later, dependency)) = next[vertex].take() {
            cycle.extend((vertex < self.transactions).then_some((vertex, dependency)));
            vertex = later;
        }
        cycle
    }
}
