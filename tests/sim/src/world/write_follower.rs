//! Follows the store's writes as the change feed does, and compares them with the model of the log.
//!
//! The follower moves between nodes, and its limits are so small that every kind of position occurs. It only reads, so
//! it does not affect the run.

use super::{Failure, World};
use crate::host::Host;
use crate::invariants::LogModel;
use crate::trace::{Trace, mark};
use crate::wire;
use rockpool_base::Rng;
use rockpool_engine::kv::StateStore;
use rockpool_engine::{
    FoundWrites, GroupId, History, NodeId, Span, Timestamp, TransactionError, WritePosition, WriteQuery, WriteScan,
};
use std::sync::Arc;

/// The probability that the follower moves to a node that has just applied entries.
const MOVE_PERMILLE: u64 = 5;
/// The probability that it reads after its own node has applied entries.
const READ_PERMILLE: u64 = 100;
/// The most searches in one read.
const SEARCHES_MAX: u64 = 4;
/// The searches within which it must catch up at the end.
const FINAL_SEARCHES_MAX: usize = 100_000;

pub(crate) struct WriteFollower {
    rng: Rng,
    /// The node and its incarnation.
    node: (NodeId, u64),
    position: WritePosition,
    spans: Arc<[Span]>,
    scan: Option<WriteScan>,
}

/// Returns spans that cover the workload's keys except for one.
fn spans_without(key: &[u8]) -> Arc<[Span]> {
    [Span { start: Vec::new(), end: key.to_vec() }, Span { start: [key, &[0]].concat(), end: vec![u8::MAX; 8] }].into()
}

fn is_after(position: &WritePosition, timestamp: Timestamp, key: &[u8]) -> bool {
    position.timestamp < timestamp
        || (position.timestamp == timestamp && position.key.as_deref().is_some_and(|passed| passed < key))
}

impl WriteFollower {
    pub(crate) fn new(seed: u64) -> WriteFollower {
        WriteFollower {
            rng: Rng::new(seed, "write follower"),
            node: (NodeId(0), 0),
            position: WritePosition::new(Timestamp::ZERO, None),
            spans: spans_without(&[0]),
            scan: None,
        }
    }

    /// Takes one step on a node. Returns true once there is nothing more to find there.
    fn search(&mut self, host: &Host, group: GroupId, model: &LogModel, trace: &mut Trace) -> Result<bool, Failure> {
        let failed = |error: TransactionError| format!("complete feed: {} can't be read: {error}", host.id);
        if self.node != (host.id, host.incarnation) {
            (self.node, self.scan) = ((host.id, host.incarnation), None);
        }
        let history = match History::read(host.state.view().map_err(|error| error.to_string())?, group) {
            Err(TransactionError::NoState(_)) => return Ok(true),
            read => read.map_err(failed)?,
        };
        if self.position.floor() < history.safe_point() {
            (self.position, self.scan) = (WritePosition::new(history.safe_point(), None), None);
        }
        if history.last_commit() <= self.position.floor() || history.last_commit() < self.position.timestamp {
            return Ok(true);
        }
        let query = WriteQuery::new(self.position.clone(), Arc::clone(&self.spans));
        let found = match self.scan.is_none().then(|| host.disk.write_index().find(&history, &query)).flatten() {
            Some(found) => found,
            None => {
                let (keys_bytes, step_bytes) = (200 << self.rng.below(10), 1_000 << self.rng.below(10));
                let scan = self.scan.get_or_insert_with(|| WriteScan::new(query, history.last_commit(), keys_bytes));
                let Some(found) = scan.step(&history, step_bytes).map_err(failed)? else { return Ok(false) };
                trace.count_coverage(mark::FEED_SCANNED);
                self.scan = None;
                found
            }
        };
        self.check(&history, &found, model).map_err(|wrong| format!("complete feed: on {}, {wrong}", host.id))?;
        if found.covered == self.position {
            trace.count_coverage(mark::FEED_AWAITED_MERGE);
        }
        if let Some(write) = self.rng.pick(&found.writes) {
            self.spans = spans_without(&write.key);
        }
        self.position = found.covered;
        Ok(false)
    }

    /// Checks that exactly the log's writes were found, and that they have its values.
    fn check(&self, history: &History, found: &FoundWrites, model: &LogModel) -> Result<(), String> {
        let (from, to) = (&self.position, &found.covered);
        let is_watched = |key: &[u8]| self.spans.iter().any(|span| span.start[..] <= *key && *key < span.end[..]);
        let logged = model.changes_from(from.timestamp).take_while(|(at, key, _)| !is_after(to, *at, key));
        let logged: Vec<_> = logged.filter(|(at, key, _)| is_after(from, *at, key) && is_watched(key)).collect();
        let given = found.writes.iter().map(|write| (write.timestamp, &write.key[..]));
        if to.floor() < from.floor() || !given.eq(logged.iter().map(|(at, key, _)| (*at, *key))) {
            let (given, due) = (found.writes.len(), logged.len());
            return Err(format!("the {given} writes from {from:?} to {to:?} are not the log's {due}"));
        }
        for (at, key, value) in logged {
            if history.value_at(key, at).map_err(|error| error.to_string())?.as_deref() != value {
                return Err(format!("{} at {at} does not have the log's value", key.escape_ascii()));
            }
        }
        Ok(())
    }
}

impl World {
    /// Gives the follower its turn after a node has applied entries.
    pub(super) fn follow_writes(&mut self, node: NodeId) -> Result<(), Failure> {
        let group = self.plan.first_group();
        let is_gone = self.follower.as_ref().is_some_and(|it| !self.is_running(it.node.0, it.node.1));
        let (Some(follower), Some(host)) = (&mut self.follower, self.hosts.get(&node)) else { return Ok(()) };
        let is_due = match follower.node.0 == node {
            // A merge is short, and the likeliest time to lose a write.
            true => {
                follower.rng.permille(READ_PERMILLE)
                    || wire::current_meta(&host.state, group).staged.iter().any(|staged| staged.published.is_some())
            }
            false => follower.rng.permille(MOVE_PERMILLE),
        };
        if is_due || is_gone {
            for _ in 0..=follower.rng.below(SEARCHES_MAX) {
                follower.search(host, group, self.invariants.log_model(group), &mut self.trace)?;
            }
        }
        Ok(())
    }

    /// Checks that the follower reaches the last commit of the healed cluster.
    pub(crate) fn check_follower_catches_up(&mut self) -> Result<(), Failure> {
        let (group, leader) = (self.plan.first_group(), self.leader().and_then(|leader| self.hosts.get(&leader)));
        let (Some(follower), Some(host)) = (&mut self.follower, leader) else { return Ok(()) };
        for _ in 0..FINAL_SEARCHES_MAX {
            if follower.search(host, group, self.invariants.log_model(group), &mut self.trace)? {
                return Ok(());
            }
        }
        Err(format!("complete feed: it is stuck at {:?}", follower.position))
    }
}
