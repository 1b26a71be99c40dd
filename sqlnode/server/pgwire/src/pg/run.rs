//! Executes a session's requests against the store: begin, run and commit.
//!
//! Only begin, locking and commit wait for the network. The statement itself runs synchronously on this thread and
//! writes its rows to the socket from there, so a slow client slows only its own statement. The session decides
//! when a statement is executed again, and `isolation` carries out the steps in between.

mod isolation;
mod listening;
mod schema_change;
mod system_time;
mod two_phase;

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use rockpool_database::cancel::locks_lost_error;
use rockpool_database::database::{Database, Transaction, sql_error};
use rockpool_proto::limits::PG_PORTAL_BYTES_MAX;
use rockpool_session::{BufferedRows, Event, FetchedRows, Format, IsolationInput, RowDestination, StatementResult};
use rockpool_sql::{
    Column, CommandTag, MemoryReservation, Outcome, Prepared, Row, RowSink, SequenceRequest, SequenceValues,
    SessionInfo, SqlError, SqlState, Statement, StatementKind, Store, Type, Value, row_bytes,
};
use rockpool_sqlstore::EngineStore;
use rockpool_types::{DatabaseId, DatabaseStore, TextContext};
use tokio::io::AsyncWriteExt;
use tokio::runtime::Handle;

use super::connection::Connection;
use super::past_query::{PAST_LOCKING_MODE, check_only_reads, check_wrote_nothing, statement_info};
use super::respond::Outbox;
use super::streamed::BUFFERED_BYTES_MAX;
use super::{ConnectionEnd, Stream};
pub(super) use isolation::Execution;

/// Buffered row bytes at which the output is flushed to the socket.
const FLUSH_THRESHOLD_BYTES: usize = 128 * 1024;
/// The size above which an output buffer, grown by a large row, is freed after sending.
const OUTPUT_BUFFER_RETAINED_BYTES: usize = 1 << 20;
/// Timeout for sending buffered output to a client.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

/// The outcome of one execution of a statement.
pub(super) enum RunOutcome<T> {
    Done(T),
    /// The statement needs more sequence values, and has had no effect.
    NeedsValues(MissingValues),
}

pub(super) struct MissingValues {
    requests: Vec<SequenceRequest>,
    /// True if the need for sequence values was estimated before executing the statement.
    estimated: bool,
}

impl<T> RunOutcome<T> {
    pub(super) fn map<U>(self, with: impl FnOnce(T) -> U) -> RunOutcome<U> {
        match self {
            RunOutcome::Done(done) => RunOutcome::Done(with(done)),
            RunOutcome::NeedsValues(missing) => RunOutcome::NeedsValues(missing),
        }
    }
}

/// The reason that a statement did not complete: a SQL error, or the end of the connection.
pub(super) enum RunError {
    Statement(SqlError),
    Connection(ConnectionEnd),
}

impl From<SqlError> for RunError {
    fn from(error: SqlError) -> Self {
        RunError::Statement(error)
    }
}

pub(super) fn begun(transaction: &mut Option<Transaction>) -> Result<&mut Transaction, SqlError> {
    transaction.as_mut().ok_or_else(|| SqlError::internal("no transaction was begun"))
}

impl Connection {
    /// Executes the current statement once in the store's transaction.
    pub(super) async fn run_current_statement(&mut self) -> Result<Event, ConnectionEnd> {
        self.set_schema_change_mode();
        let mut left = false;
        let ran = match self.select_snapshot(None).await {
            Ok(()) => self.execute_once(|connection, values| connection.execute_attempt(values, &mut left)).await,
            Err(error) => Err(error.into()),
        };
        self.report(ran, |ran| {
            let result = match ran {
                Ok((tag, kept, memory)) => StatementResult { kept, memory, ..StatementResult::done(Ok(tag)) },
                Err(error) => StatementResult::done(Err(error)),
            };
            IsolationInput::Executed(StatementResult { left, ..result }, self.transaction_state())
        })
    }

    /// Converts the outcome of executing a statement into the next input of the session's state machine. `finished`
    /// converts the result or error of a statement that has ended.
    pub(super) fn report<T, E: Into<Event>>(
        &self,
        ran: Result<RunOutcome<T>, RunError>,
        finished: impl FnOnce(Result<T, SqlError>) -> E,
    ) -> Result<Event, ConnectionEnd> {
        match ran {
            Ok(RunOutcome::Done(done)) => Ok(finished(Ok(done)).into()),
            Ok(RunOutcome::NeedsValues(MissingValues { requests, estimated })) => {
                Ok(IsolationInput::NeedsValues { requests, estimated, transaction: self.transaction_state() }.into())
            }
            Err(RunError::Statement(error)) => Ok(finished(Err(error)).into()),
            Err(RunError::Connection(ended)) => Err(ended),
        }
    }

    /// Begins a store transaction, replacing any existing one.
    pub(super) async fn begin_transaction(&mut self, local: bool) -> Result<(), RunError> {
        self.transaction = None;
        // A session with advisory locks does not use a local snapshot, which may be too stale to contain them.
        let mut begun = self.new_transaction(local && !self.locks.holds_any_lock()).await?;
        if !self.fence_on_advisory_locks(&mut begun)? {
            self.locks.mark_locks_lost();
            return Err(locks_lost_error().into());
        }
        // Check the session's role without `block_in_place`: moving this thread's tasks would cost more than the
        // check's two point reads of hot keys.
        if let Err(error) = self.open.session_role.check_still_valid(&begun, self.database.caches()) {
            return Err(match error.state {
                SqlState::ADMIN_SHUTDOWN => RunError::Connection(ConnectionEnd::Refused(error)),
                _ => error.into(),
            });
        }
        begun.store_mut().mark_baseline();
        self.transaction = Some(begun);
        Ok(())
    }

    async fn new_transaction(&mut self, local: bool) -> Result<Transaction, SqlError> {
        let (database, slot, at_least) = (&self.database, &self.registered.slot, self.last_commit);
        let beginning = async { if local { database.begin_local(at_least).await } else { database.begin().await } };
        tokio::select! {
            biased;
            begun = beginning => begun.map_err(sql_error),
            () = slot.cancelled() => Err(slot.cancellation_error()),
        }
    }

    /// Returns whether the store transaction's snapshot is still the latest.
    pub(super) async fn is_snapshot_latest(&mut self) -> Result<bool, SqlError> {
        let latest = self.new_transaction(false).await?.read_timestamp();
        Ok(self.transaction.as_ref().is_some_and(|transaction| transaction.read_timestamp() == latest))
    }

    /// Commits the store's transaction, if there is one.
    pub(super) async fn commit(&mut self) -> Result<(), SqlError> {
        let Some(mut transaction) = self.transaction.take() else { return Ok(()) };
        self.check_before_commit(&mut transaction)?;
        self.prepare_temporary_tables_for_commit(&mut transaction)?;
        let (channels, read_timestamp) = (self.prepare_channels(&mut transaction)?, transaction.read_timestamp());
        let committed = self.commit_on_recent_snapshot(transaction).await.map_err(sql_error);
        if let Ok(Some(timestamp)) = committed {
            self.last_commit = timestamp;
        }
        if let Some(channels) = channels {
            self.settle_channels(if committed.is_ok() { channels } else { self.session.info().channels() });
        }
        committed?;
        self.await_notifications(read_timestamp).await;
        Ok(())
    }

    fn check_before_commit(&self, transaction: &mut Transaction) -> Result<(), SqlError> {
        if !transaction.store().is_read_only() && !self.fence_on_advisory_locks(transaction)? {
            // The transaction's snapshot predates this node's registration as a lock holder, so it cannot verify the
            // advisory locks taken since.
            let message = "the transaction must be run again: it began before its session's advisory locks";
            return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message));
        }
        self.check_deferred_constraints(transaction)
    }

    /// Makes a transaction's commit depend on the session still holding its advisory locks. Returns false if the
    /// transaction's snapshot does not show them as held.
    fn fence_on_advisory_locks(&self, transaction: &mut Transaction) -> Result<bool, SqlError> {
        if !self.locks.holds_any_lock() {
            return Ok(true);
        }
        let main = &mut DatabaseStore::new(transaction, DatabaseId::MAIN);
        tokio::task::block_in_place(|| self.locks.fence_transaction(main, self.shared.database.caches()))
    }

    /// Fires the deferred triggers and checks the deferred constraints before commit.
    fn check_deferred_constraints(&self, transaction: &mut Transaction) -> Result<(), SqlError> {
        let (info, caches) = (self.session.info(), self.database.caches());
        match rockpool_sql::has_deferred(info) {
            true => tokio::task::block_in_place(|| {
                rockpool_sql::run_deferred_triggers(transaction, info, caches)?;
                rockpool_sql::check_deferred(transaction, info, caches)
            }),
            false => Ok(()),
        }
    }

    fn execute_attempt(
        &mut self,
        numbers: &mut Option<SequenceValues>,
        left: &mut bool,
    ) -> Result<RunOutcome<(CommandTag, BufferedRows, MemoryReservation)>, RunError> {
        let Connection { transaction, session, database, output, stream, streams, .. } = self;
        let (store, present) = begun(transaction)?.statement_stores();
        let mode = if present.is_some() { PAST_LOCKING_MODE } else { session.locking_mode() };
        let run = session.current_statement().ok_or_else(|| SqlError::internal("there is no current statement"))?;
        let statement_info = statement_info(session.info(), present.is_some());
        let (info, caches) = (&*statement_info, database.caches());
        let handle = Handle::current();
        let (mut broken, mut streamed) = (None, None);
        let is_short = run.prepared.is_some_and(|it| it.is_short() && it.is_current(store, info).unwrap_or(false));
        let mut work = |store: &mut EngineStore| {
            let prepared = match run.prepared {
                Some(prepared) if is_short => Arc::clone(prepared),
                Some(prepared) => rockpool_sql::replan_if_stale(prepared, store, info, caches)?,
                None => rockpool_sql::prepare(run.statement, store, info, caches, &[])?,
            };
            rockpool_sql::use_privileges_of(present.as_deref().map(|it| it as &dyn Store), info, caches)?;
            if present.is_some() {
                check_only_reads(&prepared, store)?;
            }
            let columns = prepared.columns().unwrap_or_default();
            if run.describe && prepared.columns().is_some() {
                output.put_row_description(columns, run.formats);
            }
            let (mut waiting, mut rows) = (Outbox::default(), Vec::new());
            let ends_with_transaction = match run.statement.kind() {
                StatementKind::Declare(cursor) => !cursor.hold,
                _ => run.rows != RowDestination::Client,
            };
            let may_stream = ends_with_transaction && !is_short && streams.has_room() && prepared.is_repeatable();
            let names = prepared.names(info);
            let mut sink = WireSink {
                columns,
                formats: run.formats,
                context: session.text_context(&*names),
                output: if run.rows == RowDestination::Client { &mut *output } else { &mut waiting },
                to: match run.rows {
                    RowDestination::Client if run.tentative => RowOutput::Nowhere,
                    RowDestination::Client if mode.may_lock(&prepared) => RowOutput::Portal { bytes_max: usize::MAX },
                    RowDestination::Client => RowOutput::Stream(stream),
                    RowDestination::Portal { bytes_max } => RowOutput::Portal { bytes_max },
                    RowDestination::Cursor { bytes_max } => {
                        RowOutput::Cursor { rows: &mut rows, bytes_left: bytes_max }
                    }
                },
                kept: info.limits.memory.hold(0)?,
                kept_bytes_max: if may_stream { BUFFERED_BYTES_MAX } else { usize::MAX },
                handle: &handle,
                left,
                broken: &mut broken,
            };
            let ran = execute_with_sequence_values(&prepared, run.params, store, info, database, numbers, &mut sink)?;
            if present.is_some() {
                check_wrote_nothing(store)?;
            }
            let (too_large, mut memory) = (sink.is_too_large_to_keep(), sink.kept);
            drop(names);
            if too_large {
                // The result is too large to buffer, so its query starts again as a stream.
                memory.resize(0)?;
                streamed = Some(streams.open(&prepared, run.params, store, mode, info)?);
                return Ok(ran.map(|tag| (tag, BufferedRows::Rows(prepared, Vec::new()), memory)));
            }
            Ok(ran.map(|tag| {
                let kept = match run.rows {
                    RowDestination::Client => BufferedRows::Nothing,
                    RowDestination::Portal { .. } => BufferedRows::Encoded(waiting.buffer),
                    RowDestination::Cursor { .. } => BufferedRows::Rows(prepared, rows),
                };
                (tag, kept, memory)
            }))
        };
        // For a short statement, `block_in_place` would cost more than the statement itself.
        let ran = store.with_locking(mode, |store| match is_short {
            true => work(store),
            false => tokio::task::block_in_place(|| work(store)),
        });
        drop(statement_info);
        if let Some(handle) = streamed {
            self.session.stream_current_statement(handle);
        }
        match broken {
            Some(error) => Err(RunError::Connection(ConnectionEnd::Io(error))),
            None => ran.map_err(|error: SqlError| RunError::Statement(self.with_cancel_cause(error))),
        }
    }

    /// Sends rows of a cursor or portal. A streamed one computes them meanwhile.
    pub(super) async fn send_fetched_rows(
        &mut self,
        rows: &FetchedRows,
        formats: &[Format],
        describe: bool,
    ) -> Result<StatementResult, ConnectionEnd> {
        let slot = match rows.stream() {
            Some(_) => self.open.role_limits.acquire_slot(&self.registered.slot).await,
            None => Ok(None),
        };
        let _slot = match slot {
            Ok(slot) => slot,
            Err(error) => return Ok(StatementResult::done(Err(error))),
        };
        let Connection { transaction, session, output, stream, streams, .. } = self;
        let (query, limits) = (rows.query(), &session.info().limits);
        let (columns, names) = (query.columns().unwrap_or_default(), query.names(session.info()));
        if describe {
            output.put_row_description(columns, formats);
        }
        let (mut left, mut broken) = (false, None);
        let mut sink = WireSink {
            columns,
            formats,
            context: session.text_context(&*names),
            output,
            to: RowOutput::Stream(stream),
            kept: MemoryReservation::default(),
            kept_bytes_max: usize::MAX,
            handle: &Handle::current(),
            left: &mut left,
            broken: &mut broken,
        };
        // Each row has its own budget, so that an interruption never unwinds through the cursor.
        let mut send = |row: &Row| match limits.check_cancel().and_then(|()| limits.enforce(0, || sink.put_row(row)))? {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(()) => Err(SqlError::internal("the connection has ended")),
        };
        let store = transaction.as_mut().map(Transaction::store_mut);
        let fetched = tokio::task::block_in_place(|| match rows.stream() {
            Some(fetch) => streams.fetch(fetch, store, &mut send),
            None => rows.rows().try_for_each(send).map(|()| rows.count() as u64),
        });
        drop(names);
        let done = fetched.map(CommandTag::Fetch).map_err(|error| self.with_cancel_cause(error));
        broken.map_or(Ok(StatementResult { left, ..StatementResult::done(done) }), |error| Err(error.into()))
    }

    /// Prepares a statement in the store's transaction.
    pub(super) fn prepare(&self, statement: &Statement, hints: &[Option<Type>]) -> Result<Arc<Prepared>, SqlError> {
        let transaction = self.transaction.as_ref().ok_or_else(|| SqlError::internal("no transaction was begun"))?;
        let store = transaction.statement_store();
        let (info, caches) = (self.session.info(), self.database.caches());
        tokio::task::block_in_place(|| rockpool_sql::prepare(statement, store, info, caches, hints))
    }

    /// Replaces the executor's generic cancellation error with the actual cause.
    pub(super) fn with_cancel_cause(&self, error: SqlError) -> SqlError {
        if error.state == SqlState::QUERY_CANCELED { self.registered.slot.cancellation_error() } else { error }
    }

    /// Waits before retrying the current statement, and releases the advisory locks that it acquired.
    pub(super) async fn wait_before_retry(&mut self, pause: Duration) -> Result<(), SqlError> {
        self.shared.metrics.statement_retried();
        let slot = &self.registered.slot;
        if !pause.is_zero() && tokio::time::timeout(pause, slot.cancelled()).await.is_ok() {
            return Err(slot.cancellation_error());
        }
        self.locks.begin_attempt(self.session.settings().lock_timeout(), true).await;
        Ok(())
    }

    /// Sends the buffered output to the client.
    pub(super) async fn flush(&mut self) -> Result<(), ConnectionEnd> {
        send_buffer(&mut *self.stream, &mut self.output.buffer).await.map_err(ConnectionEnd::Io)
    }

    /// Keeps the replies to many statements or messages from piling up.
    pub(super) async fn flush_if_full(&mut self) -> Result<(), ConnectionEnd> {
        if self.output.buffer.len() < FLUSH_THRESHOLD_BYTES { Ok(()) } else { self.flush().await }
    }
}

/// Runs a prepared statement with the sequence values that it will need. If this node has too few cached, returns a
/// request for them instead.
pub(super) fn execute_with_sequence_values(
    prepared: &Prepared,
    params: &[Value],
    store: &mut dyn Store,
    info: &SessionInfo,
    database: &Database,
    numbers: &mut Option<SequenceValues>,
    sink: &mut dyn RowSink,
) -> Result<RunOutcome<CommandTag>, SqlError> {
    let numbers = match numbers {
        Some(numbers) => numbers,
        None => {
            let numbers = numbers.insert(SequenceValues::default());
            let wanted = prepared.sequences(store)?.into_iter();
            let wanted: Vec<SequenceRequest> =
                wanted.filter_map(|wanted| database.reserve_cached_values(wanted, numbers)).collect();
            if !wanted.is_empty() {
                return Ok(RunOutcome::NeedsValues(MissingValues { requests: wanted, estimated: true }));
            }
            numbers
        }
    };
    Ok(match rockpool_sql::execute_with(prepared, params, store, info, numbers, sink)? {
        Outcome::Done(tag) => RunOutcome::Done(tag),
        Outcome::NeedNumbers(wanted) => {
            RunOutcome::NeedsValues(MissingValues { requests: vec![wanted], estimated: false })
        }
    })
}

pub(super) async fn send_buffer(stream: &mut dyn Stream, buffer: &mut BytesMut) -> std::io::Result<()> {
    if buffer.is_empty() {
        return Ok(());
    }
    let sent = tokio::time::timeout(SEND_TIMEOUT, async {
        stream.write_all(buffer).await?;
        stream.flush().await
    });
    sent.await.unwrap_or_else(|_| Err(std::io::ErrorKind::TimedOut.into()))?;
    match buffer.capacity() > OUTPUT_BUFFER_RETAINED_BYTES {
        true => *buffer = BytesMut::new(),
        false => buffer.clear(),
    }
    Ok(())
}

/// The destination of a statement's result rows.
enum RowOutput<'a> {
    Stream(&'a mut Box<dyn Stream>),
    /// The rows must stay buffered instead of being sent, because they may be stale.
    Nowhere,
    Portal {
        bytes_max: usize,
    },
    Cursor {
        rows: &'a mut Vec<Row>,
        bytes_left: usize,
    },
}

fn portal_limit_error() -> SqlError {
    let message =
        format!("the rows that a session's cursors and portals keep are more than {PG_PORTAL_BYTES_MAX} bytes");
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
        .with_hint("Fetch all rows at once, or narrow the statement with LIMIT and a condition on its key.")
}

/// Row sink that encodes rows for the wire, and flushes when enough is buffered.
struct WireSink<'a> {
    columns: &'a [Column],
    formats: &'a [Format],
    context: TextContext<'a>,
    output: &'a mut Outbox,
    to: RowOutput<'a>,
    /// Memory charged for rows that are not sent to the client immediately.
    kept: MemoryReservation,
    /// The size of those rows above which the statement stops early, to be streamed instead.
    kept_bytes_max: usize,
    handle: &'a Handle,
    /// Set once any row has been sent to the client.
    left: &'a mut bool,
    broken: &'a mut Option<std::io::Error>,
}

impl RowSink for WireSink<'_> {
    fn rows(&mut self, batch: Vec<Row>) -> Result<ControlFlow<()>, SqlError> {
        if let RowOutput::Cursor { rows, bytes_left } = &mut self.to {
            let bytes = batch.iter().map(row_bytes).sum();
            self.kept.resize(self.kept.bytes() + bytes)?;
            if self.kept.bytes() > self.kept_bytes_max {
                return Ok(ControlFlow::Break(()));
            }
            *bytes_left = bytes_left.checked_sub(bytes).ok_or_else(portal_limit_error)?;
            rows.extend(batch);
            return Ok(ControlFlow::Continue(()));
        }
        for row in &batch {
            if self.put_row(row)?.is_break() || self.is_too_large_to_keep() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

impl WireSink<'_> {
    fn put_row(&mut self, row: &Row) -> Result<ControlFlow<()>, SqlError> {
        self.output.put_data_row(row, self.columns, self.formats, &self.context)?;
        self.flush_if_full()
    }

    fn is_too_large_to_keep(&self) -> bool {
        self.kept.bytes() > self.kept_bytes_max
    }

    /// Flushes the buffer or checks its limit. Called after each row, whose text may be far larger than its value.
    fn flush_if_full(&mut self) -> Result<ControlFlow<()>, SqlError> {
        match &mut self.to {
            RowOutput::Stream(stream) if self.output.buffer.len() >= FLUSH_THRESHOLD_BYTES => {
                *self.left = true;
                let sending = send_buffer(&mut ***stream, &mut self.output.buffer);
                if let Err(error) = tokio::task::block_in_place(|| self.handle.block_on(sending)) {
                    *self.broken = Some(error);
                    return Ok(ControlFlow::Break(()));
                }
            }
            RowOutput::Nowhere if self.output.buffer.len() >= FLUSH_THRESHOLD_BYTES => {
                return Err(SqlError::new(
                    SqlState::SERIALIZATION_FAILURE,
                    "rows from a possibly stale snapshot can't be sent; the statement must be run again",
                ));
            }
            RowOutput::Portal { bytes_max } if self.output.buffer.len() > *bytes_max => {
                return Err(portal_limit_error());
            }
            RowOutput::Portal { .. } => self.kept.resize(self.output.buffer.len())?,
            _ => {}
        }
        Ok(ControlFlow::Continue(()))
    }
}
