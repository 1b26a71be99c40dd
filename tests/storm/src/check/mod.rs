//! Strict serializability checker for list-append histories, using only what clients observed.
//!
//! A key's final list gives the order of its writes, and each read shows which writes it follows and precedes. Together
//! with real time, these form a dependency graph, in which a cycle is an anomaly. An acyclic graph gives a serial
//! order, which the simulator's checker replays.
//!
//! A transaction with an unknown outcome counts as committed, at any time after its start, if any of its writes is in
//! the final state, and otherwise as aborted. The reads of an aborted transaction must still be consistent.

mod graph;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::fmt;

use rockpool_engine::{Time, Timestamp, TxnId};
use rockpool_sim::history::{Event, Read, TxnOutcome};

use crate::history::{Element, Key, Lists, Outcome, Step, Transaction};
use graph::{Dependency, Graph};

/// A consistency violation found in a history, with its evidence.
#[derive(Debug)]
pub(crate) struct Anomaly {
    pub kind: &'static str,
    pub proof: String,
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind, self.proof)
    }
}

impl std::error::Error for Anomaly {}

fn fail_with_anomaly<T>(kind: &'static str, proof: String) -> Result<T, Anomaly> {
    Err(Anomaly { kind, proof })
}

fn list_for_key(lists: &Lists, key: Key) -> &[Element] {
    lists.get(&key).map_or(&[], Vec::as_slice)
}

/// History checker that carries the final state from round to round. Earlier keys are never written again, so their
/// histories can be dropped.
#[derive(Default)]
pub(crate) struct Checker {
    settled: Lists,
    /// Writes with an unknown outcome that may still take effect.
    open: HashSet<(Key, Element)>,
}

impl Checker {
    /// Checks the history of one fault-injection round, whose keys start at `first`. `end` is the whole state, read
    /// after all transactions in `history` had ended.
    pub(crate) fn check_round(&mut self, history: &[Transaction], first: Key, mut end: Lists) -> Result<(), Anomaly> {
        let mut new = end.split_off(&first);
        for key in self.settled.keys().chain(end.keys()).copied().collect::<HashSet<_>>() {
            let (was, is) = (list_for_key(&self.settled, key), list_for_key(&end, key));
            if !is.strip_prefix(was).is_some_and(|late| late.iter().all(|element| self.open.remove(&(key, *element)))) {
                return fail_with_anomaly(
                    "changed past",
                    format!("an earlier round left k{key}={was:?}, now it is {is:?}"),
                );
            }
        }
        let writers = index_writers(history, &new)?;
        let committed = infer_committed(history, &new)?;
        replay_serial_order(history, &committed, &find_serial_order(history, &new, &writers, &committed)?)?;
        let open =
            history.iter().zip(committed).filter(|(txn, committed)| txn.outcome == Outcome::Unknown && !committed);
        self.open.extend(open.flat_map(|(txn, _)| txn.appends()));
        end.append(&mut new);
        self.settled = end;
        Ok(())
    }
}

/// Returns whether the nodes' states, read in sequence, are equal. Any difference other than later appends is an
/// anomaly.
pub(crate) fn states_agree(states: &[(usize, Lists)]) -> Result<bool, Anomaly> {
    for ((one, earlier), (other, later)) in states.iter().zip(&states[1..]) {
        if let Some((key, was)) = earlier.iter().find(|(key, was)| !list_for_key(later, **key).starts_with(was)) {
            let (one, other, is) = (one + 1, other + 1, list_for_key(later, *key));
            return fail_with_anomaly(
                "nodes differ",
                format!("node{one} has k{key}={was:?}, and after that node{other} has {is:?}"),
            );
        }
    }
    Ok(states.iter().all(|(_, state)| *state == states[0].1))
}

type Writers = HashMap<(Key, Element), usize>;

/// Maps each write to its transaction. Checks that each element of the final lists was written once, by a transaction
/// that may have committed.
fn index_writers(history: &[Transaction], end: &Lists) -> Result<Writers, Anomaly> {
    let writers: Writers =
        history.iter().enumerate().flat_map(|(number, txn)| txn.appends().map(move |write| (write, number))).collect();
    end.iter().try_for_each(|(key, list)| check_elements(history, &writers, *key, list))?;
    Ok(writers)
}

fn check_elements(history: &[Transaction], writers: &Writers, key: Key, list: &[Element]) -> Result<(), Anomaly> {
    for (place, element) in list.iter().enumerate() {
        let Some(txn) = writers.get(&(key, *element)).map(|writer| &history[*writer]) else {
            return fail_with_anomaly("write from nowhere", format!("{element} in k{key}={list:?}"));
        };
        if txn.outcome == Outcome::Refused {
            return fail_with_anomaly("aborted write", format!("k{key}={list:?} was seen in spite of\n  {txn}"));
        }
        if list[..place].contains(element) {
            return fail_with_anomaly("doubled write", format!("k{key}={list:?} was seen after\n  {txn}"));
        }
    }
    Ok(())
}

/// Determines which transactions committed writes, and checks that all their writes are present and in order.
fn infer_committed(history: &[Transaction], end: &Lists) -> Result<Vec<bool>, Anomaly> {
    let place = |(key, element)| list_for_key(end, key).iter().position(|there| *there == element);
    let acknowledged = || history.iter().filter(|txn| txn.outcome == Outcome::Done && txn.appends().next().is_some());
    let mut lost = acknowledged().filter_map(|txn| Some((txn, txn.appends().find(|write| place(*write).is_none())?.0)));
    if let Some((txn, key)) = lost.next() {
        let (count, all, is) = (lost.count() + 1, acknowledged().count(), list_for_key(end, key));
        return fail_with_anomaly(
            "lost write",
            format!("{count} of {all} acknowledged. In the end k{key}={is:?}, in spite of\n  {txn}"),
        );
    }
    let settle = |txn: &Transaction| {
        let committed = txn.appends().any(|write| place(write).is_some());
        let mut last = HashMap::new();
        match txn.appends().find(|write| committed && last.insert(write.0, place(*write)).flatten() >= place(*write)) {
            Some((key, _)) => fail_with_anomaly(
                "torn transaction",
                format!("in the end k{key}={:?}, after\n  {txn}", list_for_key(end, key)),
            ),
            None => Ok(committed),
        }
    };
    history.iter().map(settle).collect()
}

/// Returns a transaction's reads, with its own writes removed from them.
fn external_reads(txn: &Transaction) -> Result<Vec<(Key, &[Element])>, Anomaly> {
    let (mut own, mut reads) = (Lists::new(), Vec::new());
    for step in &txn.steps {
        match step {
            Step::Append(key, element) => own.entry(*key).or_default().push(*element),
            Step::Read(key, seen) => match seen.strip_suffix(list_for_key(&own, *key)) {
                Some(foreign) => reads.push((*key, foreign)),
                None => return fail_with_anomaly("own write unseen", txn.to_string()),
            },
        }
    }
    Ok(reads)
}

/// Returns the time by which a transaction had taken effect, if known.
fn latest_effect_time(txn: &Transaction, committed: bool) -> Option<u64> {
    (!committed || txn.outcome == Outcome::Done).then_some(txn.ended)
}

fn find_serial_order(
    history: &[Transaction],
    end: &Lists,
    writers: &Writers,
    committed: &[bool],
) -> Result<Vec<usize>, Anomaly> {
    let spans: Vec<_> = history
        .iter()
        .zip(committed)
        .map(|(txn, committed)| (txn.began, latest_effect_time(txn, *committed)))
        .collect();
    let mut graph = Graph::of_real_time(&spans);
    for (&key, list) in end {
        for pair in list.windows(2) {
            graph.add_edge(writers[&(key, pair[0])], writers[&(key, pair[1])], Dependency::Overwritten(key));
        }
    }
    for (reader, txn) in history.iter().enumerate() {
        for (key, seen) in external_reads(txn)? {
            let Some(missed) = list_for_key(end, key).strip_prefix(seen) else {
                check_elements(history, writers, key, seen)?;
                return fail_with_anomaly(
                    "read of what never lasted",
                    format!("in the end k{key}={:?}, after\n  {txn}", list_for_key(end, key)),
                );
            };
            if let Some(last) = seen.last() {
                graph.add_edge(writers[&(key, *last)], reader, Dependency::Seen(key));
            }
            if let Some(next) = missed.first() {
                graph.add_edge(reader, writers[&(key, *next)], Dependency::Missed(key));
            }
        }
    }
    graph.topological_order().or_else(|cycle| {
        let timely = cycle.iter().any(|(_, dependency)| matches!(dependency, Dependency::Ended));
        let lines: Vec<_> =
            cycle.iter().map(|(txn, dependency)| format!("\n  {:.16}\n    {dependency}", history[*txn])).collect();
        fail_with_anomaly(if timely { "against real time" } else { "not serializable" }, lines.concat() + " the first")
    })
}

/// Replays the serial order in the simulator's checker, with positions as timestamps and each list's last element as
/// its value.
fn replay_serial_order(history: &[Transaction], committed: &[bool], order: &[usize]) -> Result<(), Anomaly> {
    let name = |key: Key| format!("k{key}").into_bytes();
    let value = |element: &Element| element.to_string().into_bytes();
    let mut events = Vec::new();
    for (place, &number) in order.iter().enumerate() {
        let (txn, at) = (&history[number], Timestamp(place as u64 + 1));
        events.push(Event {
            client: txn.node as u64 + 1,
            what: txn.what,
            txn: TxnId((number as u128).to_be_bytes()),
            read_timestamp: at,
            invoked: Time(txn.began),
            returned: latest_effect_time(txn, committed[number]).map(Time),
            reads: external_reads(txn)?
                .iter()
                .map(|(key, seen)| Read::Key(name(*key), seen.last().map(value)))
                .collect(),
            writes: txn.appends().map(|(key, element)| (name(key), Some(value(&element)))).collect(),
            fate: if committed[number] { TxnOutcome::Committed(at) } else { TxnOutcome::Read(at) },
        });
    }
    rockpool_sim::checker::check(&events)
        .map(drop)
        .or_else(|violation| fail_with_anomaly("replay differs", violation.0))
}
