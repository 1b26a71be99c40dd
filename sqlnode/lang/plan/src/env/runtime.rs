//! Per-statement execution state: parameters, time, randomness, memory accounting and name lookup.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use rockpool_catalog::Catalog;
use rockpool_catalog::sequences::{SequenceRequest, SequenceValues};
use rockpool_catalog::session::{MemoryReservation, Row, SessionInfo};
use rockpool_types::{EvalContext, IntervalStyle, Random, Result, Store, UNIX_OFFSET_MICROS, Value};

use super::names::{NameResolver, interval_style};
use super::settings::SessionSettings;

/// Granularity with which a statement reserves memory from its session's budget.
const RESERVATION_STEP_BYTES: usize = 256 << 10;

/// Storage keys with their earlier values, or `None` for keys that did not exist.
type OriginalValues = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// All execution state of one statement except the store, which is borrowed separately for reading and writing.
pub struct Runtime<'a> {
    pub session: &'a SessionInfo,
    pub params: &'a [Value],
    pub catalog: &'a Catalog,
    interval_style: IntervalStyle,
    time_zone: &'a str,
    roles: Option<Arc<rockpool_catalog::session::SessionRoles>>,
    /// The sequence calls whose privileges have been checked, with their sequences' OIDs.
    pub permitted_calls: RefCell<Vec<(u32, crate::plan::SequenceCall)>>,
    /// The OIDs of the tables that the statement changes, if it calls `nextval`.
    pub changed_tables: RefCell<Vec<u32>>,
    pub(super) names: NameResolver<'a>,
    pub(super) settings: SessionSettings<'a>,
    random: SeededRng,
    used_bytes: Cell<usize>,
    /// Memory reserved from the session's budget. It covers the peak usage and is released when the statement ends.
    reserved: RefCell<MemoryReservation>,
    /// Bytes of large temporary values: the function arguments or row fields being evaluated.
    temporary_bytes: Cell<usize>,
    /// The part of `used_bytes` that stays allocated until the statement ends.
    retained_bytes: Cell<usize>,
    /// The reserved sequence values that `nextval` may return.
    pub numbers: RefCell<SequenceValues>,
    /// The request for more sequence values, set when the statement has run out.
    pub sequence_request: RefCell<Option<SequenceRequest>>,
    /// Last values of the sequences that `setval` changed, and whether they count as returned. The statement advances
    /// those sequences itself, and stores their values after all its reads.
    pub sequences_set: RefCell<BTreeMap<u32, (i64, bool)>>,
    /// Cached results of uncorrelated subqueries.
    pub once: RefCell<BTreeMap<usize, std::rc::Rc<super::SubqueryResult>>>,
    /// Materialized inputs of subplans that run repeatedly.
    pub materialized: RefCell<BTreeMap<usize, super::MaterializeState>>,
    /// Memoized results of correlated subqueries.
    pub memos: RefCell<BTreeMap<usize, super::MemoCache>>,
    /// The decoded constraints of domains by OID, each with its depth.
    pub domain_checks: RefCell<BTreeMap<u32, std::rc::Rc<(crate::plan::Expr, usize)>>>,
    /// The total depth of the constraints of domains that are being evaluated.
    pub domain_depth: Cell<usize>,
    /// Materialized rows of CTEs.
    pub ctes: RefCell<BTreeMap<usize, std::rc::Rc<Vec<Row>>>>,
    /// The key expressions of partitioned tables, and the checks of leaves, as far as rows have needed them.
    pub partition_keys: RefCell<BTreeMap<u32, std::rc::Rc<Vec<crate::plan::Expr>>>>,
    pub partition_checks: RefCell<BTreeMap<u32, std::rc::Rc<crate::plan::RowChecks>>>,
    pub iterations: RefCell<BTreeMap<usize, super::SharedIterations>>,
    /// Working tables of recursive CTEs: the rows from the previous iteration.
    pub work: RefCell<BTreeMap<usize, std::rc::Rc<Vec<Row>>>>,
    /// Keys that were temporarily duplicated in deferrable unique indexes, with their table and index OIDs.
    pub duplicate_keys: RefCell<BTreeMap<Vec<u8>, (u32, u32)>>,
    /// The original values of the keys that the statement has written. Kept only if it has several data-modifying
    /// parts, which must not see each other's writes.
    pub overwritten: RefCell<Option<OriginalValues>>,
    /// Set under EXPLAIN ANALYZE.
    pub row_counts: RefCell<Option<crate::plan::RowCounts>>,
    row_ids: Cell<i64>,
    /// The runtime that the statements of routines share with the client's statement.
    root: Option<&'a Runtime<'a>>,
}

struct SeededRng(RefCell<ChaCha12Rng>);

impl Random for SeededRng {
    fn fill(&self, bytes: &mut [u8]) {
        self.0.borrow_mut().fill_bytes(bytes);
    }
}

impl<'a> Runtime<'a> {
    pub fn new(catalog: &'a Catalog, session: &'a SessionInfo, params: &'a [Value]) -> Self {
        Runtime {
            session,
            partition_keys: RefCell::default(),
            partition_checks: RefCell::default(),
            params,
            catalog,
            interval_style: interval_style(session),
            time_zone: session.settings.get("timezone").map_or("UTC", String::as_str),
            roles: session.roles(),
            permitted_calls: RefCell::default(),
            changed_tables: RefCell::default(),
            names: NameResolver {
                catalog,
                session,
                host: None,
                acting: Cell::default(),
                catalog_dependency: Cell::new(false),
            },
            root: None,
            settings: SessionSettings::new(session),
            random: SeededRng(RefCell::new(ChaCha12Rng::from_seed(session.random_seed))),
            used_bytes: Cell::new(0),
            reserved: RefCell::default(),
            temporary_bytes: Cell::new(0),
            retained_bytes: Cell::new(0),
            numbers: RefCell::default(),
            sequence_request: RefCell::default(),
            sequences_set: RefCell::default(),
            once: RefCell::default(),
            materialized: RefCell::default(),
            memos: RefCell::default(),
            domain_checks: RefCell::default(),
            domain_depth: Cell::new(0),
            ctes: RefCell::default(),
            iterations: RefCell::default(),
            work: RefCell::default(),
            duplicate_keys: RefCell::default(),
            overwritten: RefCell::default(),
            row_counts: RefCell::default(),
            // Mix in the backend PID, so that sessions inserting in the same microsecond don't conflict at commit.
            row_ids: Cell::new(
                session.statement_time_us.saturating_mul(4096).max(1) | i64::from(session.backend_pid & 4095),
            ),
        }
    }

    /// Lets the statement call routines. Each `number` selects another sequence of random numbers.
    pub fn with_routines(mut self, host: &'a dyn super::RoutineHost, root: &'a Runtime<'a>, number: u64) -> Self {
        self.random.0.get_mut().set_stream(number);
        self.settings.expect_changes();
        (self.names.host, self.root) = (Some(host), Some(root));
        self
    }

    pub fn host(&self) -> Option<&'a dyn super::RoutineHost> {
        self.names.host
    }

    pub fn root(&self) -> &Runtime<'a> {
        self.root.unwrap_or(self)
    }

    pub fn routines_may_write(&self) -> bool {
        self.host().is_some_and(|host| host.may_write())
    }

    pub fn latest_store(&self) -> Option<Box<dyn Store + 'a>> {
        self.host()?.latest_store()
    }

    /// Records that the statement depends on the whole catalog.
    pub fn mark_catalog_dependency(&self) {
        self.names.catalog_dependency.set(true);
    }

    /// Returns true if the statement depends on the whole catalog.
    pub fn depends_on_catalog(&self) -> bool {
        self.names.catalog_dependency.get()
    }

    pub fn with_eval_context<T>(&self, run: impl FnOnce(&EvalContext<'_>) -> T) -> T {
        run(&self.eval_context())
    }

    /// Returns the context in which functions are evaluated.
    pub fn eval_context(&self) -> EvalContext<'_> {
        let session = self.session;
        EvalContext {
            transaction_time: session.transaction_time_us - UNIX_OFFSET_MICROS,
            statement_time: session.statement_time_us - UNIX_OFFSET_MICROS,
            clock_time: session.statement_time_us - UNIX_OFFSET_MICROS,
            user: self.current_user(),
            session_user: self.roles.as_ref().map_or(&session.user, |roles| &roles.session),
            // The sessions of background work all name the main database.
            database: if self.catalog.database.id.is_main() { &session.database } else { &self.catalog.database.name },
            search_path: &session.search_path,
            backend_pid: session.backend_pid,
            time_zone: self.time_zone,
            interval_style: self.interval_style,
            settings: &self.settings,
            catalog: &self.names,
            cancel: session.limits.cancel.as_deref(),
            random: &self.random,
            locks: session.locks.as_deref(),
            store: None,
        }
    }

    /// Returns a fresh random number, for catalog versions and sequence epochs.
    pub fn random_nonce(&self) -> u64 {
        let mut bytes = [0; 8];
        self.random.fill(&mut bytes);
        u64::from_be_bytes(bytes)
    }

    /// Returns an empty hash table, seeded for this statement.
    pub fn new_row_table<V>(&self) -> super::RowTable<V> {
        super::RowTable::new(self.session.random_seed.last_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes)))
    }

    /// Returns a hidden row id for a table without a primary key. Ids increase with time, so scans follow insertion
    /// order.
    pub fn next_hidden_row_id(&self) -> i64 {
        let id = self.root().row_ids.get();
        self.root().row_ids.set(id.wrapping_add(1));
        id
    }

    /// Charges a buffered row to the statement's memory budget. Fails if the limit is exceeded.
    pub fn charge_row_memory(&self, row: &Row) -> Result<()> {
        self.charge_memory_bytes(row_bytes(row))
    }

    #[inline]
    pub fn charge_memory_bytes(&self, bytes: usize) -> Result<()> {
        let used = self.used_bytes.get() + bytes;
        self.used_bytes.set(used);
        self.reserve_memory(used + self.temporary_bytes.get())
    }

    /// Reserves enough memory for a total usage of `bytes`, or fails if that exceeds a limit.
    fn reserve_memory(&self, bytes: usize) -> Result<()> {
        self.session.limits.check_memory(bytes)?;
        let mut reserved = self.reserved.borrow_mut();
        if bytes <= reserved.bytes() {
            return Ok(());
        }
        if reserved.bytes() == 0 {
            *reserved = self.session.limits.memory.hold(0)?;
        }
        reserved.resize(bytes.next_multiple_of(RESERVATION_STEP_BYTES))
    }

    /// Runs code that builds several large temporary values, and releases their charge afterwards. Each value must be
    /// passed to [`charge_temporary`](Self::charge_temporary).
    pub fn with_temporaries<T>(&self, run: impl FnOnce() -> T) -> T {
        let before = self.temporary_bytes.get();
        let done = run();
        self.temporary_bytes.set(before);
        done
    }

    /// Charges a large temporary value to the memory budget until the enclosing `with_temporaries` call returns.
    #[inline]
    pub fn charge_temporary(&self, value: &Value) -> Result<()> {
        let bytes = large_value_bytes(value);
        if bytes == 0 {
            return Ok(());
        }
        self.temporary_bytes.set(self.temporary_bytes.get() + bytes);
        self.reserve_memory(self.used_bytes.get() + self.temporary_bytes.get())
    }

    /// Releases the memory charge for rows that are no longer buffered.
    #[inline]
    pub fn release_memory(&self, bytes: usize) {
        self.used_bytes.set(self.used_bytes.get().saturating_sub(bytes));
    }

    pub fn used_bytes(&self) -> usize {
        self.used_bytes.get()
    }

    /// Returns how many more bytes the statement may use.
    pub fn available_bytes(&self) -> usize {
        let limits = &self.session.limits;
        let most =
            limits.memory_bytes_max.min(limits.memory.available_bytes().saturating_add(self.reserved.borrow().bytes()));
        most.saturating_sub(self.used_bytes.get())
    }

    /// Calls `run` and then releases the memory that it charged, except for what must last until the statement ends.
    pub fn with_memory_scope<T>(&self, run: impl FnOnce() -> T) -> T {
        let (used, lasting) = (self.used_bytes.get(), self.retained_bytes.get());
        let done = run();
        self.used_bytes.set(used + (self.retained_bytes.get() - lasting));
        done
    }

    /// Charges memory that stays allocated until the statement ends.
    pub fn charge_until_end(&self, bytes: usize) -> Result<()> {
        self.retained_bytes.set(self.retained_bytes.get() + bytes);
        self.charge_memory_bytes(bytes)
    }

    /// Fails if the statement was cancelled or has exceeded its budget. Call this for every row, since one row can take long.
    #[inline]
    pub fn count_row_and_check_cancel(&self) -> Result<()> {
        let cancelled = self.session.limits.cancel.as_ref().is_some_and(|flag| flag.load(Ordering::Relaxed));
        if cancelled { self.eval_context().check_cancel() } else { Ok(rockpool_budget::check()?) }
    }
}

/// Cheaply estimates a value's memory size, but returns 0 for values of up to 4 KiB.
#[inline]
pub fn large_value_bytes(value: &Value) -> usize {
    let bytes = match value {
        Value::Text(text) => text.len(),
        Value::Bytea(bytes) => bytes.len(),
        Value::Numeric(number) => number.memory_bytes(),
        // Measure unshared values exactly: they were just built, and building them cost more than measuring does.
        Value::Jsonb(json) if Arc::strong_count(json) == 1 => value_memory_bytes(value),
        Value::Record(row) if Arc::strong_count(row) == 1 => value_memory_bytes(value),
        Value::Array(array) if Arc::strong_count(array) == 1 => value_memory_bytes(value),
        Value::Array(array) => array.values.len() * std::mem::size_of::<Value>(),
        _ => 0,
    };
    if bytes > 4_096 { bytes } else { 0 }
}

/// Estimates a row's memory size in bytes.
pub fn row_bytes(row: &(impl AsRef<[Value]> + ?Sized)) -> usize {
    row.as_ref().iter().map(value_memory_bytes).sum::<usize>() + 24
}

pub fn value_memory_bytes(value: &Value) -> usize {
    let beside = match value {
        Value::Text(text) => text.len(),
        Value::Bytea(bytes) => bytes.len(),
        Value::Array(array) => array.values.iter().map(value_memory_bytes).sum(),
        Value::Record(fields) => fields.iter().map(|(_, value)| value_memory_bytes(value)).sum(),
        Value::Jsonb(json) => json.memory_bytes(),
        Value::Numeric(number) => number.memory_bytes(),
        _ => 0,
    };
    std::mem::size_of::<Value>() + beside
}

/// A statement's `Runtime` combined with read access to the store.
pub struct Context<'a> {
    pub store: &'a dyn Store,
    pub runtime: &'a Runtime<'a>,
    pub eval: EvalContext<'a>,
}

impl<'a> Context<'a> {
    pub fn new(store: &'a dyn Store, runtime: &'a Runtime<'a>) -> Self {
        Context { store, runtime, eval: EvalContext { store: Some(store), ..runtime.eval_context() } }
    }
}
