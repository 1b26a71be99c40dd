//! What a running statement may use: parameters, time, randomness, memory, the catalog's names.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use rockpool_types::{
    EvalContext, IntervalStyle, Random, Result, Settings, SqlError, SqlState, Store, UNIX_OFFSET_MICROS, Value,
};

use super::names::{Names, interval_style};
use crate::catalog::Catalog;
use crate::numbers::{Numbers, Wanted};
use crate::session::{HeldMemory, Row, SessionInfo, lock};

/// Rows between two looks at the cancel flag.
const ROWS_PER_CHECK: u32 = 256;
/// Settings that one statement may change, and the bytes of a value.
const SETTINGS_MAX: usize = 256;
const SETTING_BYTES_MAX: usize = 8 << 10;
/// The steps in which a statement takes memory from its session's account.
const DRAWN_AT_ONCE_BYTES: usize = 256 << 10;

/// One statement's world, except for the store, which changes hands between reading and writing.
pub(crate) struct Runtime<'a> {
    pub(crate) session: &'a SessionInfo,
    pub(crate) params: &'a [Value],
    pub(crate) catalog: &'a Catalog,
    interval_style: IntervalStyle,
    names: Names<'a>,
    settings: Given<'a>,
    random: Seeded,
    used_bytes: Cell<usize>,
    /// What the session's account has lent it: never less than it uses, and back with its end.
    drawn: RefCell<HeldMemory>,
    /// Large values that a function or a row is being made of.
    passing_bytes: Cell<usize>,
    /// Of these, what is held until the statement's end.
    lasting_bytes: Cell<usize>,
    rows: Cell<u32>,
    /// The numbers of sequences that it may draw.
    pub(crate) numbers: RefCell<Numbers>,
    /// It has drawn them all and wants these.
    pub(crate) lacking: RefCell<Option<Wanted>>,
    /// Sequences that this statement has set, written when it has read everything: it counts them on by itself.
    pub(crate) sequences_set: RefCell<BTreeMap<u32, i64>>,
    /// Results of subqueries that need no outer row.
    pub(crate) once: RefCell<BTreeMap<usize, std::rc::Rc<super::Once>>>,
    /// Rows that are read once for plans that run again and again.
    pub(crate) kept: RefCell<BTreeMap<usize, super::KeptRows>>,
    /// Results of correlated subqueries.
    pub(crate) memos: RefCell<BTreeMap<usize, super::Remembered>>,
    /// Rows of WITH queries.
    pub(crate) ctes: RefCell<BTreeMap<usize, std::rc::Rc<Vec<Row>>>>,
    /// Rows that recursive WITH queries found last, while they look for the next ones.
    pub(crate) work: RefCell<BTreeMap<usize, std::rc::Rc<Vec<Row>>>>,
    /// Entries of deferrable unique indexes that were there already when another was written, with the ids of the table
    /// and of the index.
    pub(crate) doubles: RefCell<BTreeMap<Vec<u8>, (u32, u32)>>,
    row_ids: Cell<i64>,
}

struct Given<'a> {
    session: &'a SessionInfo,
}

struct Seeded(RefCell<ChaCha12Rng>);

impl Random for Seeded {
    fn fill(&self, bytes: &mut [u8]) {
        self.0.borrow_mut().fill_bytes(bytes);
    }
}

impl Settings for Given<'_> {
    fn get(&self, name: &str) -> Option<String> {
        self.session.settings.get(name).cloned()
    }

    fn all(&self) -> Vec<(String, String)> {
        self.session.settings.iter().map(|(name, value)| (name.clone(), value.clone())).collect()
    }

    fn set(&self, name: &str, value: &str, local: bool) -> Result<String> {
        let mut state = lock(&self.session.state);
        // Of one setting the last value counts.
        state.changed_settings.retain(|(known, _, until_end)| known != name || *until_end != local);
        if value.len() > SETTING_BYTES_MAX || state.changed_settings.len() >= SETTINGS_MAX {
            let message = format!("a statement may set {SETTINGS_MAX} settings, each to {SETTING_BYTES_MAX} bytes");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        state.changed_settings.push((name.to_string(), value.to_string(), local));
        Ok(value.to_string())
    }
}

impl<'a> Runtime<'a> {
    pub(crate) fn new(catalog: &'a Catalog, session: &'a SessionInfo, params: &'a [Value]) -> Self {
        Runtime {
            session,
            params,
            catalog,
            interval_style: interval_style(session),
            names: Names { catalog, session, asked: Cell::new(false) },
            settings: Given { session },
            random: Seeded(RefCell::new(ChaCha12Rng::from_seed(session.random_seed))),
            used_bytes: Cell::new(0),
            drawn: RefCell::default(),
            passing_bytes: Cell::new(0),
            lasting_bytes: Cell::new(0),
            rows: Cell::new(0),
            numbers: RefCell::default(),
            lacking: RefCell::default(),
            sequences_set: RefCell::default(),
            once: RefCell::default(),
            kept: RefCell::default(),
            memos: RefCell::default(),
            ctes: RefCell::default(),
            work: RefCell::default(),
            doubles: RefCell::default(),
            // Sessions that insert in the same microsecond shall not meet at their commits.
            row_ids: Cell::new(
                session.statement_time_us.saturating_mul(4096).max(1) | i64::from(session.backend_pid & 4095),
            ),
        }
    }

    /// The statement asks about the catalog as a whole.
    pub(crate) fn ask_about_catalog(&self) {
        self.names.asked.set(true);
    }

    /// Whether the statement has asked about the catalog.
    pub(crate) fn asked_about_catalog(&self) -> bool {
        self.names.asked.get()
    }

    pub(crate) fn eval<T>(&self, run: impl FnOnce(&EvalContext<'_>) -> T) -> T {
        run(&self.context())
    }

    /// The context that functions see.
    pub(crate) fn context(&self) -> EvalContext<'_> {
        let session = self.session;
        EvalContext {
            transaction_time: session.transaction_time_us - UNIX_OFFSET_MICROS,
            statement_time: session.statement_time_us - UNIX_OFFSET_MICROS,
            clock_time: session.statement_time_us - UNIX_OFFSET_MICROS,
            user: &session.user,
            session_user: &session.user,
            database: &session.database,
            search_path: &session.search_path,
            backend_pid: session.backend_pid,
            time_zone: session.settings.get("timezone").map_or("UTC", String::as_str),
            interval_style: self.interval_style,
            settings: &self.settings,
            catalog: &self.names,
            cancel: session.limits.cancel.as_deref(),
            random: &self.random,
            locks: session.locks.as_deref(),
            store: None,
        }
    }

    /// A fresh random number, for the catalog's version.
    pub(crate) fn nonce(&self) -> u64 {
        let mut bytes = [0; 8];
        self.random.fill(&mut bytes);
        u64::from_be_bytes(bytes)
    }

    /// An id for a row without primary key: rises with time, so that rows are read in the order they came.
    pub(crate) fn row_id(&self) -> i64 {
        let id = self.row_ids.get();
        self.row_ids.set(id.wrapping_add(1));
        id
    }

    /// Accounts for rows that are held; refuses beyond the statement's limit.
    pub(crate) fn hold(&self, row: &Row) -> Result<()> {
        self.hold_bytes(row_bytes(row))
    }

    pub(crate) fn hold_bytes(&self, bytes: usize) -> Result<()> {
        let used = self.used_bytes.get() + bytes;
        self.used_bytes.set(used);
        self.check(used + self.passing_bytes.get())
    }

    /// Refuses if the statement may not hold so much.
    fn check(&self, bytes: usize) -> Result<()> {
        let max = self.session.limits.memory_bytes_max;
        if bytes > max {
            let message = format!("the statement needs more than its {max} bytes of memory");
            return Err(SqlError::new(SqlState::OUT_OF_MEMORY, message)
                .with_hint("Sort, group, join or make fewer or smaller rows at once."));
        }
        let mut drawn = self.drawn.borrow_mut();
        if bytes <= drawn.bytes() {
            return Ok(());
        }
        if drawn.bytes() == 0 {
            *drawn = self.session.limits.memory.hold(0)?;
        }
        drawn.resize(bytes.next_multiple_of(DRAWN_AT_ONCE_BYTES))
    }

    /// Runs something that makes large values one after the other, to be used together: each is passed to
    /// [`made`](Self::made).
    pub(crate) fn making<T>(&self, run: impl FnOnce() -> T) -> T {
        let before = self.passing_bytes.get();
        let done = run();
        self.passing_bytes.set(before);
        done
    }

    /// Accounts for a value that is there until all of its kind are.
    pub(crate) fn made(&self, value: &Value) -> Result<()> {
        let bytes = large_bytes(value);
        if bytes == 0 {
            return Ok(());
        }
        self.passing_bytes.set(self.passing_bytes.get() + bytes);
        self.check(self.used_bytes.get() + self.passing_bytes.get())
    }

    /// Gives back what rows held that are gone.
    pub(crate) fn release(&self, bytes: usize) {
        self.used_bytes.set(self.used_bytes.get().saturating_sub(bytes));
    }

    /// Bytes that are held.
    pub(crate) fn used_bytes(&self) -> usize {
        self.used_bytes.get()
    }

    /// Bytes that may still be held.
    pub(crate) fn room(&self) -> usize {
        let limits = &self.session.limits;
        let most = limits.memory_bytes_max.min(limits.memory.room().saturating_add(self.drawn.borrow().bytes()));
        most.saturating_sub(self.used_bytes.get())
    }

    /// Runs something that holds rows only while it runs: afterwards they are gone, but for what is to last.
    pub(crate) fn passing<T>(&self, run: impl FnOnce() -> T) -> T {
        let (used, lasting) = (self.used_bytes.get(), self.lasting_bytes.get());
        let done = run();
        self.used_bytes.set(used + (self.lasting_bytes.get() - lasting));
        done
    }

    /// Accounts for rows that are held until the statement's end.
    pub(crate) fn keep_bytes(&self, bytes: usize) -> Result<()> {
        self.lasting_bytes.set(self.lasting_bytes.get() + bytes);
        self.hold_bytes(bytes)
    }

    /// Called for every row that is read: notices that the statement was cancelled.
    pub(crate) fn tick(&self) -> Result<()> {
        let rows = self.rows.get().wrapping_add(1);
        self.rows.set(rows);
        if rows.is_multiple_of(ROWS_PER_CHECK) { self.context().check_cancel() } else { Ok(()) }
    }
}

/// What a value takes, if that is much; found out at once.
pub(crate) fn large_bytes(value: &Value) -> usize {
    let bytes = match value {
        Value::Text(text) => text.len(),
        Value::Bytea(bytes) => bytes.len(),
        Value::Numeric(number) => number.memory_bytes(),
        // What nobody else holds was just made, which took longer than weighing it.
        Value::Jsonb(json) if Arc::strong_count(json) == 1 => value_bytes(value),
        Value::Record(row) if Arc::strong_count(row) == 1 => value_bytes(value),
        Value::Array(array) if Arc::strong_count(array) == 1 => value_bytes(value),
        Value::Array(array) => array.values.len() * std::mem::size_of::<Value>(),
        _ => 0,
    };
    if bytes > 4_096 { bytes } else { 0 }
}

/// What a row takes in memory, in bytes.
pub fn row_bytes(row: &(impl AsRef<[Value]> + ?Sized)) -> usize {
    row.as_ref().iter().map(value_bytes).sum::<usize>() + 24
}

pub(crate) fn value_bytes(value: &Value) -> usize {
    let beside = match value {
        Value::Text(text) => text.len(),
        Value::Bytea(bytes) => bytes.len(),
        Value::Array(array) => array.values.iter().map(value_bytes).sum(),
        Value::Record(fields) => fields.iter().map(|(_, value)| value_bytes(value)).sum(),
        Value::Jsonb(json) => json.memory_bytes(),
        Value::Numeric(number) => number.memory_bytes(),
        _ => 0,
    };
    std::mem::size_of::<Value>() + beside
}

/// A statement's world with a store to read from.
pub(crate) struct Context<'a> {
    pub(crate) store: &'a dyn Store,
    pub(crate) runtime: &'a Runtime<'a>,
    pub(crate) eval: EvalContext<'a>,
}

impl<'a> Context<'a> {
    pub(crate) fn new(store: &'a dyn Store, runtime: &'a Runtime<'a>) -> Self {
        Context { store, runtime, eval: EvalContext { store: Some(store), ..runtime.context() } }
    }
}
