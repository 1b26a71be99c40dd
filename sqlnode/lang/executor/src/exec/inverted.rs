//! Maintains and searches inverted (GIN) indexes.
//!
//! A term's entries are sorted by primary key. A search merges such lists lazily, and a conjunction skips ahead in each
//! to the greatest key of the others (a leapfrog join), so its cost follows its rarest term.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use rockpool_catalog::session::{MemoryReservation, Row};
use rockpool_catalog::{Index, Table, index_entry_keys, index_prefix, term_key};
use rockpool_plan::env::{Context, Runtime};
use rockpool_plan::{self as plan, Access, InvertedCondition};
use rockpool_types::codec::{TermSearch, prefix_end};
use rockpool_types::{Direction, Pair, Result, Scan, SqlError, Store};

use super::eval::{Env, eval};
use super::snapshot;

/// The entries that are stepped over before a new range scan is cheaper.
const STEPS_BEFORE_SEEK: usize = 16;
/// Maximum number of terms in a search, each of which keeps a range scan open.
const TERMS_MAX: usize = 1_024;
/// Maximum memory for sorting the rows that have a prefix.
const PREFIX_BYTES_MAX: usize = 16 << 20;
const KEY_OVERHEAD_BYTES: usize = 48;

/// Replaces the entries of a row's old version with those of its new one. Entries that both have are not written.
pub fn write_terms(
    store: &mut dyn Store,
    table: &Table,
    index: &Index,
    (old, new): (Option<&Row>, Option<&Row>),
    suffix: &[u8],
    runtime: &Runtime<'_>,
) -> Result<()> {
    let starts = |row: Option<&Row>| -> Result<BTreeSet<Vec<u8>>> {
        let keys = row.map(|row| index_entry_keys(table, index, row, &[])).transpose()?;
        Ok(keys.into_iter().flatten().map(|(start, _)| start).collect())
    };
    let (old, new) = (starts(old)?, starts(new)?);
    old.symmetric_difference(&new).try_for_each(|start| {
        runtime.count_row_and_check_cancel()?;
        snapshot::write(store, [start, suffix].concat(), new.contains(start).then(|| suffix.to_vec()), runtime)
    })
}

/// The rows that may satisfy a condition, in ascending order of their primary key.
pub(super) struct Candidates<'a> {
    root: Postings<'a>,
    rows_prefix: Vec<u8>,
    /// The least key that has not been returned.
    from: Vec<u8>,
    _memory: MemoryReservation,
}

impl<'a> Candidates<'a> {
    /// Searches the scan's table, or a partition of it. Returns `None` if no inverted index narrows the scan.
    pub(super) fn open(scan: &plan::Scan, table: &Table, env: Env<'_>, ctx: &'a Context<'a>) -> Result<Option<Self>> {
        let Access::Inverted(condition) = &scan.access else { return Ok(None) };
        let mut opener =
            Opener { planned: &scan.table, table, ctx, terms: 0, memory: ctx.runtime.session.limits.memory.hold(0)? };
        let rows_prefix = index_prefix(table.id, table.primary_index().id);
        let root = opener.condition(condition, env)?;
        Ok(root.map(|root| Candidates { root, rows_prefix, from: Vec::new(), _memory: opener.memory }))
    }

    pub(super) fn next_row(&mut self, ctx: &'a Context<'a>) -> Result<Option<Pair>> {
        ctx.runtime.count_row_and_check_cancel()?;
        let Some(suffix) = self.root.seek(&self.from, ctx)? else { return Ok(None) };
        let key = [self.rows_prefix.as_slice(), &suffix].concat();
        self.from = suffix;
        self.from.push(0);
        let row = snapshot::get(&key, ctx)?.ok_or_else(|| SqlError::corrupted("an entry of a GIN index has no row"))?;
        Ok(Some((key, row)))
    }
}

/// A sorted list of primary keys.
enum Postings<'a> {
    Term(TermCursor<'a>),
    Loaded(BTreeSet<Vec<u8>>),
    All(Vec<Postings<'a>>),
    /// A union, with the current key and the position of each list that has not ended.
    Any(Vec<Postings<'a>>, BinaryHeap<Reverse<(Option<Vec<u8>>, usize)>>),
}

struct TermCursor<'a> {
    start: Vec<u8>,
    entries: Option<Scan<'a>>,
    /// The key read last from `entries`, or `None` at their end.
    current: Option<Vec<u8>>,
}

impl<'a> TermCursor<'a> {
    fn seek(&mut self, from: &[u8], ctx: &'a Context<'a>) -> Result<Option<Vec<u8>>> {
        let mut steps = 0;
        while self.entries.is_none() || self.current.as_deref().is_some_and(|key| key < from) {
            ctx.runtime.count_row_and_check_cancel()?;
            if self.entries.is_none() || steps == STEPS_BEFORE_SEEK {
                let (start, end) = ([&self.start, from].concat(), prefix_end(&self.start));
                self.entries = Some(snapshot::scan(&start, &end, Direction::Forward, ctx)?);
            }
            self.current = self.entries.as_mut().and_then(Iterator::next).transpose()?.map(|(_, key)| key);
            steps += 1;
        }
        Ok(self.current.clone())
    }
}

impl<'a> Postings<'a> {
    /// Returns the first key that is not less than `from`, which never decreases between calls.
    fn seek(&mut self, from: &[u8], ctx: &'a Context<'a>) -> Result<Option<Vec<u8>>> {
        match self {
            Postings::Term(cursor) => cursor.seek(from, ctx),
            Postings::Loaded(keys) => Ok(keys.range(from.to_vec()..).next().cloned()),
            Postings::All(lists) => {
                let (mut key, mut agreeing, mut at) = (from.to_vec(), 0, 0);
                while agreeing < lists.len() {
                    let Some(found) = lists[at].seek(&key, ctx)? else { return Ok(None) };
                    agreeing = if found == key { agreeing + 1 } else { 1 };
                    (key, at) = (found, (at + 1) % lists.len());
                }
                Ok(Some(key))
            }
            Postings::Any(lists, heads) => {
                while let Some(Reverse((key, at))) = heads.peek().cloned() {
                    if key.as_deref() >= Some(from) {
                        return Ok(key);
                    }
                    heads.pop();
                    heads.extend(lists[at].seek(from, ctx)?.map(|key| Reverse((Some(key), at))));
                }
                Ok(None)
            }
        }
    }
}

/// A list, or `None` for all rows. A part of a search that exceeds a limit stands for all rows too.
type Opened<'a> = Result<Option<Postings<'a>>>;

fn intersection<'a>(parts: impl Iterator<Item = Opened<'a>>) -> Opened<'a> {
    let lists: Vec<Postings<'a>> = parts.filter_map(Result::transpose).collect::<Result<_>>()?;
    Ok((!lists.is_empty()).then_some(Postings::All(lists)))
}

fn union<'a>(parts: impl Iterator<Item = Opened<'a>>) -> Opened<'a> {
    let Some(lists) = parts.collect::<Result<Option<Vec<_>>>>()? else { return Ok(None) };
    let heads = (0..lists.len()).map(|at| Reverse((None, at))).collect();
    Ok(Some(Postings::Any(lists, heads)))
}

struct Opener<'a, 't> {
    planned: &'t Table,
    table: &'t Table,
    ctx: &'a Context<'a>,
    terms: usize,
    memory: MemoryReservation,
}

impl<'a> Opener<'a, '_> {
    fn condition(&mut self, condition: &InvertedCondition, env: Env<'_>) -> Opened<'a> {
        match condition {
            InvertedCondition::All(parts) => intersection(parts.iter().map(|part| self.condition(part, env))),
            InvertedCondition::Any(parts) => union(parts.iter().map(|part| self.condition(part, env))),
            InvertedCondition::Test(test) => {
                let inherited = || {
                    self.ctx.runtime.catalog.partitions.inherited_index(self.table, self.planned.indexes[test.index].id)
                };
                let Some(index) = (self.table.id == self.planned.id).then_some(test.index).or_else(inherited) else {
                    return Ok(None);
                };
                let search = test.class.search(test.operator, &eval(&test.value, env, self.ctx)?)?;
                self.search(&search, &term_key(self.table, &self.table.indexes[index], test.column, &[]))
            }
        }
    }

    fn search(&mut self, search: &TermSearch, column: &[u8]) -> Opened<'a> {
        self.terms += 1;
        match search {
            _ if self.terms > TERMS_MAX => Ok(None),
            TermSearch::All(parts) => intersection(parts.iter().map(|part| self.search(part, column))),
            TermSearch::Any(parts) => union(parts.iter().map(|part| self.search(part, column))),
            TermSearch::Term(term) => {
                Ok(Some(Postings::Term(TermCursor { start: [column, term].concat(), entries: None, current: None })))
            }
            TermSearch::Prefix(prefix) => self.load(&[column, prefix].concat()),
        }
    }

    fn load(&mut self, start: &[u8]) -> Opened<'a> {
        let (mut keys, before) = (BTreeSet::new(), self.memory.bytes());
        for entry in snapshot::scan(start, &prefix_end(start), Direction::Forward, self.ctx)? {
            self.ctx.runtime.count_row_and_check_cancel()?;
            let (_, key) = entry?;
            let bytes = self.memory.bytes() + key.len() + KEY_OVERHEAD_BYTES;
            if keys.insert(key) && (bytes > PREFIX_BYTES_MAX || self.memory.resize(bytes).is_err()) {
                return self.memory.resize(before).map(|()| None);
            }
        }
        Ok(Some(Postings::Loaded(keys)))
    }
}
