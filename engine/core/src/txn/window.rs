//! The commits that the leader remembers, to check transactions against.
//!
//! Every replica keeps the window as it applies, so that a new leader can validate at once. What the leader has proposed but
//! not applied lies on top; when it is deposed that part is dropped, because the new leader decides what becomes of it.

use crate::request::{Span, Timestamp, TxnId};
use std::collections::{BTreeMap, VecDeque};

/// What remembering a key costs beside its bytes.
const KEY_OVERHEAD_BYTES: usize = 64;

/// Keys that are handed out as written between two timestamps.
const KEYS_TOLD_MAX: usize = 16_384;

/// Commits with the keys they wrote.
#[derive(Debug, Default)]
struct Layer {
    /// The last commit of each key.
    by_key: BTreeMap<Vec<u8>, Timestamp>,
    /// The keys that each commit wrote, oldest commit first.
    commits: VecDeque<(Timestamp, Vec<Vec<u8>>)>,
    bytes: usize,
}

impl Layer {
    fn push(&mut self, timestamp: Timestamp, keys: Vec<Vec<u8>>) {
        for key in &keys {
            self.bytes += key.len() + KEY_OVERHEAD_BYTES;
            self.by_key.insert(key.clone(), timestamp);
        }
        self.commits.push_back((timestamp, keys));
    }

    fn pop(&mut self) -> Option<(Timestamp, Vec<Vec<u8>>)> {
        let (timestamp, keys) = self.commits.pop_front()?;
        for key in &keys {
            self.bytes -= key.len() + KEY_OVERHEAD_BYTES;
            if self.by_key.get(key) == Some(&timestamp) {
                self.by_key.remove(key);
            }
        }
        Some((timestamp, keys))
    }

    fn written_since(&self, key: &[u8], since: Timestamp) -> bool {
        self.by_key.get(key).is_some_and(|&at| at > since)
    }

    fn span_written_since(&self, span: &Span, since: Timestamp) -> Option<&[u8]> {
        if span.start >= span.end {
            return None;
        }
        let mut range = self.by_key.range::<[u8], _>((
            std::ops::Bound::Included(span.start.as_slice()),
            std::ops::Bound::Excluded(span.end.as_slice()),
        ));
        range.find(|(_, at)| **at > since).map(|(key, _)| key.as_slice())
    }
}

/// Recent commits of a group.
#[derive(Debug)]
pub(crate) struct Window {
    applied: Layer,
    proposed: Layer,
    /// Whose the applied commits are, oldest first.
    txns: VecDeque<(Timestamp, TxnId)>,
    /// Every commit after this is remembered.
    complete_since: Timestamp,
    commits_max: usize,
    bytes_max: usize,
}

impl Window {
    /// An empty window: nothing is known of commits up to `complete_since`.
    pub(crate) fn new(complete_since: Timestamp, commits_max: usize, bytes_max: usize) -> Self {
        Window {
            applied: Layer::default(),
            proposed: Layer::default(),
            txns: VecDeque::new(),
            complete_since,
            commits_max,
            bytes_max,
        }
    }

    /// A state up to this timestamp was put in place of the one that the window went with.
    pub(crate) fn restart(&mut self, complete_since: Timestamp) {
        *self = Window::new(complete_since, self.commits_max, self.bytes_max);
    }

    /// The leader proposed a commit.
    pub(crate) fn propose(&mut self, timestamp: Timestamp, keys: Vec<Vec<u8>>) {
        self.proposed.push(timestamp, keys);
    }

    /// A commit was applied. Proposals up to its timestamp are decided.
    pub(crate) fn apply(&mut self, timestamp: Timestamp, keys: Vec<Vec<u8>>) {
        while self.proposed.commits.front().is_some_and(|(at, _)| *at <= timestamp) {
            self.proposed.pop();
        }
        self.applied.push(timestamp, keys);
        while self.applied.commits.len() > self.commits_max || self.applied.bytes > self.bytes_max {
            let Some((dropped, _)) = self.applied.pop() else { break };
            self.complete_since = dropped;
        }
    }

    /// The commit that was just applied is this transaction's.
    pub(crate) fn name(&mut self, timestamp: Timestamp, txn: TxnId) {
        self.txns.push_back((timestamp, txn));
        while self.txns.pop_front_if(|(at, _)| *at <= self.complete_since).is_some() {}
    }

    /// When a transaction that read at `since` committed. If the window reaches so far, none means that it has not.
    pub(crate) fn committed(&self, txn: &TxnId, since: Timestamp) -> Option<Timestamp> {
        self.txns.iter().rev().take_while(|(at, _)| *at > since).find(|(_, known)| known == txn).map(|(at, _)| *at)
    }

    /// The leader was deposed, or its proposals are known to have ended without effect.
    pub(crate) fn drop_proposals(&mut self) {
        self.proposed = Layer::default();
    }

    /// The keys of the commits after `since` and up to `until`, if all of them are here and they are not too many.
    pub(crate) fn written_between(&self, since: Timestamp, until: Timestamp) -> Option<Vec<Vec<u8>>> {
        let commits = &self.applied.commits;
        let between =
            commits.range(commits.partition_point(|(at, _)| *at <= since)..).take_while(|(at, _)| *at <= until);
        let keys = between.flat_map(|(_, keys)| keys);
        let known = self.reaches(since) && commits.back().is_some_and(|(last, _)| until <= *last);
        (known && keys.clone().nth(KEYS_TOLD_MAX).is_none()).then(|| keys.cloned().collect())
    }

    /// Whether all commits after `since` are remembered.
    pub(crate) fn reaches(&self, since: Timestamp) -> bool {
        since >= self.complete_since
    }

    /// Whether an applied commit after `since` wrote the key.
    pub(crate) fn key_applied_since(&self, key: &[u8], since: Timestamp) -> bool {
        self.applied.written_since(key, since)
    }

    /// Whether a proposed commit after `since` writes the key.
    pub(crate) fn key_proposed_since(&self, key: &[u8], since: Timestamp) -> bool {
        self.proposed.written_since(key, since)
    }

    /// A key of the span that an applied commit after `since` wrote.
    pub(super) fn span_applied_since(&self, span: &Span, since: Timestamp) -> Option<&[u8]> {
        self.applied.span_written_since(span, since)
    }

    /// Whether a proposed commit after `since` writes a key of the span.
    pub(super) fn span_proposed_since(&self, span: &Span, since: Timestamp) -> bool {
        self.proposed.span_written_since(span, since).is_some()
    }
}
