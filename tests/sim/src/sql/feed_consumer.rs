//! A consumer of the change feed that keeps a copy of all tables, under schema jobs and the cluster's faults.
//!
//! An event that is lost, doubled or out of order shows as a row that is not what the next event says it was, or as a
//! difference from a query. The consumer only reads, so it does not affect the run.

use crate::host::Host;
use crate::trace::{Trace, mark};
use crate::world::{Failure, World};
use rockpool_base::Rng;
use rockpool_engine::kv::StateStore;
use rockpool_engine::{GroupId, History, NodeId, Time, Transaction, TransactionError};
use rockpool_sql::{
    Caches, Row, SessionInfo, SqlError, SqlState, StoredColumn, execute, parse, prepare, stored_tables,
};
use rockpool_sqlstore::{
    ChangeFeed, EngineStore, FeedChange, FeedCursor, FeedEvent, FeedLimits, FeedStatus, TableFilter,
};
use rockpool_types::{TextContext, encode_text};
use std::collections::BTreeMap;

const PAUSE_US_MAX: u64 = 100_000;
/// The probability of a long pause, in which garbage collection may pass the cursor.
const LONG_PAUSE_PERMILLE: u64 = 10;
const LONG_PAUSE_US: u64 = 2_000_000;
/// The most batches between two pauses.
const BATCHES_MAX: u64 = 8;
/// The probability that the consumer stops after some event of a batch, and resumes from that event's cursor.
const INTERRUPT_PERMILLE: u64 = 100;
/// The probability that it compares its copy with the tables after a batch.
const COMPARE_PERMILLE: u64 = 50;
/// The batches within which it must catch up at the end.
const FINAL_BATCHES_MAX: usize = 100_000;

type Texts = Vec<Option<String>>;

#[derive(Default)]
struct TableCopy {
    columns: Vec<StoredColumn>,
    /// The rows by key.
    rows: BTreeMap<Texts, Texts>,
}

impl TableCopy {
    fn set_columns(&mut self, columns: &[StoredColumn]) {
        for row in self.rows.values_mut() {
            let value = |column: &StoredColumn| {
                let known = self.columns.iter().position(|known| known.number == column.number);
                known.map_or_else(|| column.fill.clone(), |at| row[at].clone())
            };
            *row = columns.iter().map(value).collect();
        }
        self.columns = columns.to_vec();
    }
}

pub(super) struct FeedConsumer {
    rng: Rng,
    due: Time,
    /// The text of the last cursor, or `None` if a snapshot is needed.
    cursor: Option<String>,
    /// The open feed, with its node and incarnation.
    feed: Option<((NodeId, u64), ChangeFeed)>,
    tables: BTreeMap<String, TableCopy>,
    caches: Caches,
}

impl FeedConsumer {
    pub(super) fn new(seed: u64) -> FeedConsumer {
        let (rng, tables) = (Rng::new(seed, "feed consumer"), BTreeMap::new());
        FeedConsumer { rng, due: Time::default(), cursor: None, feed: None, tables, caches: Caches::new() }
    }

    /// Reads a few batches if its pause has ended.
    pub(super) fn poll(&mut self, cluster: &mut World) -> Result<(), Failure> {
        if cluster.now < self.due {
            return Ok(());
        }
        let pause = if self.rng.permille(LONG_PAUSE_PERMILLE) { LONG_PAUSE_US } else { self.rng.below(PAUSE_US_MAX) };
        self.due = cluster.now.plus_us(pause);
        let running: Vec<NodeId> = cluster.running_hosts().map(|host| host.id).collect();
        let current = self.feed.as_ref().map(|((node, _), _)| *node).filter(|node| running.contains(node));
        let Some(node) = current.or_else(|| self.rng.pick(&running).copied()) else { return Ok(()) };
        for _ in 0..=self.rng.below(BATCHES_MAX) {
            if self.read(&cluster.hosts[&node], cluster.plan.first_group(), &mut cluster.trace, false)? {
                break;
            }
        }
        // A node that is cut off stays quiet, so the consumer must move on at times.
        if self.rng.permille(INTERRUPT_PERMILLE) {
            self.feed = None;
        }
        Ok(())
    }

    /// Checks that the copy becomes equal to the tables of a node of the healed cluster.
    pub(super) fn finish(&mut self, cluster: &mut World, node: NodeId) -> Result<(), Failure> {
        for _ in 0..FINAL_BATCHES_MAX {
            if self.read(&cluster.hosts[&node], cluster.plan.first_group(), &mut cluster.trace, true)? {
                return Ok(());
            }
        }
        Err(format!("complete feed: it is stuck at {:?}", self.cursor))
    }

    /// Reads one batch. Returns true if the node has no more.
    fn read(&mut self, host: &Host, group: GroupId, trace: &mut Trace, is_final: bool) -> Result<bool, Failure> {
        let history = match History::read(host.state.view().map_err(|error| error.to_string())?, group) {
            Err(TransactionError::NoState(_)) => return Ok(true),
            read => read.map_err(|error| error.to_string())?,
        };
        let cursor = match &self.cursor {
            Some(text) => text.parse::<FeedCursor>().map_err(|error| error.to_string())?,
            None => FeedCursor::snapshot_at(history.last_commit()),
        };
        if history.last_commit() < cursor.timestamp() {
            return Ok(true);
        }
        let is_overtaken = cursor.oldest_needed() < history.safe_point();
        match self.apply_batch(host, &history, cursor, trace, is_final) {
            Err(error) if is_overtaken && error.state == SqlState::SNAPSHOT_TOO_OLD => {
                trace.count_coverage(mark::FEED_OVERTAKEN);
                (self.cursor, self.feed, self.tables) = (None, None, BTreeMap::new());
                Ok(false)
            }
            Ok(_) if is_overtaken => Err(format!("complete feed: {} reads behind its safe point", host.id)),
            applied => applied.map_err(|error| format!("complete feed: on {}, {}", host.id, error.message)),
        }
    }

    fn apply_batch(
        &mut self,
        host: &Host,
        history: &History,
        cursor: FeedCursor,
        trace: &mut Trace,
        is_final: bool,
    ) -> Result<bool, SqlError> {
        let node = (host.id, host.incarnation);
        let mut feed = match self.feed.take() {
            Some((opened_on, feed)) if opened_on == node => feed,
            _ => {
                if self.cursor.is_some() && !cursor.is_between_commits() {
                    trace.count_coverage(mark::FEED_RESUMED_IN_COMMIT);
                }
                let mut limits = FeedLimits::default();
                limits.batch_bytes = 500 << self.rng.below(10);
                limits.scan_keys_bytes = 500 << self.rng.below(8);
                limits.scan_step_bytes = 8_000 << self.rng.below(8);
                ChangeFeed::open(history, TableFilter::default(), cursor, limits)?
            }
        };
        let batch = feed.read(history, |query| host.disk.write_index().find(history, query))?;
        let is_interrupted = !is_final && !batch.events.is_empty() && self.rng.permille(INTERRUPT_PERMILLE);
        let last = is_interrupted.then(|| self.rng.below(batch.events.len() as u64) as usize);
        for (at, event) in batch.events.iter().enumerate() {
            self.apply(event).map_err(|wrong| SqlError::internal(format!("{wrong} at {}", event.cursor)))?;
            if last == Some(at) {
                self.cursor = Some(event.cursor.to_string());
                return Ok(false);
            }
        }
        (self.cursor, self.feed) = (Some(batch.cursor.to_string()), Some((node, feed)));
        let is_caught_up = batch.status == FeedStatus::CaughtUp;
        if batch.cursor.is_between_commits() && ((is_final && is_caught_up) || self.rng.permille(COMPARE_PERMILLE)) {
            trace.count_coverage(mark::FEED_COMPARED);
            self.compare(history, &batch.cursor)?;
        }
        Ok(is_caught_up)
    }

    fn apply(&mut self, event: &FeedEvent) -> Result<(), String> {
        let name = event.table.full_name();
        if event.change == (FeedChange::Defined { reset: true }) {
            self.tables.insert(name.to_owned(), TableCopy::default());
        }
        let table = self.tables.get_mut(name).ok_or_else(|| format!("the unknown table {name} has an event"))?;
        match &event.change {
            FeedChange::Defined { .. } => table.set_columns(event.table.columns()),
            FeedChange::Dropped => drop(self.tables.remove(name)),
            FeedChange::Row { before, after } => {
                let key = &after.as_ref().or(before.as_ref()).ok_or("an event has no row")?.key;
                let held = match after {
                    Some(after) => table.rows.insert(key.clone(), after.values.clone()),
                    None => table.rows.remove(key),
                };
                if held.as_ref() != before.as_ref().map(|before| &before.values) {
                    return Err(format!("a row of {name} was {held:?}, but its event says {before:?}"));
                }
            }
        }
        Ok(())
    }

    /// Compares the copy with queries at the cursor's timestamp.
    fn compare(&self, history: &History, cursor: &FeedCursor) -> Result<(), SqlError> {
        let snapshot = Transaction::in_history(history, cursor.timestamp());
        let mut store = EngineStore::new(snapshot.map_err(|error| SqlError::internal(error.to_string()))?);
        let mut tables = BTreeMap::new();
        for table in stored_tables(&store, |_, _| true)? {
            tables.insert(table.full_name().to_owned(), self.select_sorted(&mut store, table.full_name())?);
        }
        let sorted = |table: &TableCopy| {
            let mut rows: Vec<Texts> = table.rows.values().cloned().collect();
            rows.sort();
            rows
        };
        let copy: BTreeMap<_, _> = self.tables.iter().map(|(name, table)| (name.clone(), sorted(table))).collect();
        match tables.keys().chain(copy.keys()).find(|name| tables.get(*name) != copy.get(*name)) {
            Some(name) => Err(SqlError::internal(format!("the copy of {name} is not the table at {cursor}"))),
            None => Ok(()),
        }
    }

    fn select_sorted(&self, store: &mut EngineStore, table: &str) -> Result<Vec<Texts>, SqlError> {
        let (session, mut texts) = (SessionInfo::new("root", "rockpool"), Vec::new());
        for statement in parse(&format!("SELECT * FROM {table}"))? {
            let (prepared, mut rows) = (prepare(&statement, &*store, &session, &self.caches, &[])?, Vec::<Row>::new());
            execute(&prepared, &[], &mut *store, &session, &mut rows)?;
            for row in rows {
                let values = row.iter().zip(prepared.columns().unwrap_or_default()).map(|(value, column)| {
                    (!value.is_null()).then(|| encode_text(value, &column.ty, &TextContext::utc()))
                });
                texts.push(values.collect::<Texts>());
            }
        }
        texts.sort();
        Ok(texts)
    }
}
