//! Runs the queries of streamed cursors and portals.
//!
//! The executor's iterators borrow their plan and their store, so a query that pauses between fetches needs a stack of
//! its own. Each gets a thread, which works only while its session waits for it. The session's cancel flag, timeout and
//! quota therefore cover that work.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use rockpool_session::{LockingMode, RowBatches, StreamCursor, StreamFetch, StreamHandle, StreamKey};
use rockpool_sql::{MemoryReservation, Prepared, Row, RowSink, SessionInfo, SqlError, SqlState, Value, row_bytes};
use rockpool_sqlstore::{EngineStore, SnapshotReads, StoreSnapshot};

/// A result of up to this size is buffered whole, which is cheaper than a thread.
pub(super) const BUFFERED_BYTES_MAX: usize = 1 << 20;
/// Maximum streamed queries of a session. Further results are buffered.
const STREAMS_MAX: usize = 32;
/// Memory charged for a streamed query's thread.
const THREAD_BYTES: usize = 2 << 20;

/// The streamed queries of one session.
#[derive(Default)]
pub(super) struct Streams(Vec<Stream>);

struct Stream {
    key: StreamKey,
    cursor: StreamCursor,
    query: QueryThread,
}

/// The session's end of the channels to a query's thread, which ends when this is dropped.
struct QueryThread {
    requests: SyncSender<Request>,
    batches: Receiver<Batch>,
    next_request: Request,
    /// Memory for the thread and its snapshot.
    _memory: MemoryReservation,
    batch_memory: MemoryReservation,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Request {
    FirstBatch,
    NextBatch,
}

struct Batch {
    rows: Result<Vec<Row>, SqlError>,
    reads: SnapshotReads,
}

impl Streams {
    /// Ends the queries whose cursor or portal has been closed.
    pub(super) fn drop_closed(&mut self) {
        self.0.retain(|stream| !stream.key.is_closed());
    }

    pub(super) fn has_room(&mut self) -> bool {
        self.drop_closed();
        self.0.len() < STREAMS_MAX
    }

    /// Starts a repeatable query on a copy of `store`, and blocks until its first rows are ready.
    pub(super) fn open(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[Value],
        store: &mut EngineStore,
        mode: LockingMode,
        info: &SessionInfo,
    ) -> Result<StreamHandle, SqlError> {
        let snapshot = StoreSnapshot::of(store, mode);
        let memory = info.limits.memory.hold(THREAD_BYTES + snapshot.memory_bytes() + row_bytes(params))?;
        let batch_memory = info.limits.memory.hold(0)?;
        let ((requests, requested), (produced, batches)) = (sync_channel(1), sync_channel(1));
        // Without the session's locks, the thread cannot delay their release.
        let info = SessionInfo { locks: None, state: info.detached_state(), ..info.clone() };
        let (prepared, params) = (Arc::clone(prepared), params.to_vec());
        let run = move || {
            let sink = BatchSink { snapshot: &snapshot, requested, produced, request: None };
            sink.serve(|sink| rockpool_sql::execute(&prepared, &params, &mut &snapshot, &info, sink).map(drop));
        };
        std::thread::Builder::new().name("sql-cursor".to_owned()).spawn(run).map_err(|error| {
            SqlError::new(SqlState::INSUFFICIENT_RESOURCES, format!("no thread can be started for a cursor: {error}"))
        })?;
        let next_request = Request::FirstBatch;
        let mut query = QueryThread { requests, batches, next_request, _memory: memory, batch_memory };
        let cursor = StreamCursor::open(&mut TrackedQuery { query: &mut query, store: Some(store) })?;
        let (handle, key) = StreamHandle::with_key();
        self.0.push(Stream { key, cursor, query });
        Ok(handle)
    }

    /// Passes the requested rows to `send` and counts them. Blocks while they are computed.
    pub(super) fn fetch(
        &mut self,
        fetch: &StreamFetch,
        store: Option<&mut EngineStore>,
        send: &mut dyn FnMut(&Row) -> Result<(), SqlError>,
    ) -> Result<u64, SqlError> {
        let stream = self.0.iter_mut().find(|stream| stream.key.belongs_to(fetch.handle()));
        let Stream { cursor, query, .. } = stream.ok_or_else(query_lost_error)?;
        cursor.fetch(fetch, &mut TrackedQuery { query, store }, send)
    }
}

fn query_lost_error() -> SqlError {
    SqlError::internal("the query of a cursor has ended unexpectedly")
}

/// A query whose reads join the read set of the session's transaction.
struct TrackedQuery<'a> {
    query: &'a mut QueryThread,
    store: Option<&'a mut EngineStore>,
}

impl RowBatches for TrackedQuery<'_> {
    fn next_batch(&mut self) -> Result<Vec<Row>, SqlError> {
        let request = std::mem::replace(&mut self.query.next_request, Request::NextBatch);
        self.query.requests.send(request).map_err(|_| query_lost_error())?;
        let Batch { rows, reads } = self.query.batches.recv().map_err(|_| query_lost_error())?;
        if let Some(store) = &mut self.store {
            reads.add_to(store)?;
        }
        let rows = rows?;
        self.query.batch_memory.resize(rows.iter().map(row_bytes).sum())?;
        Ok(rows)
    }

    fn rewind(&mut self) {
        self.query.next_request = Request::FirstBatch;
    }
}

/// The thread's end of the channels. It answers each request with one batch.
struct BatchSink<'a> {
    snapshot: &'a StoreSnapshot,
    requested: Receiver<Request>,
    produced: SyncSender<Batch>,
    /// The unanswered request, or `None` once the session has closed the stream.
    request: Option<Request>,
}

impl BatchSink<'_> {
    fn serve(mut self, execute: impl Fn(&mut dyn RowSink) -> Result<(), SqlError>) {
        self.request = self.requested.recv().ok();
        while self.request == Some(Request::FirstBatch) {
            self.request = Some(Request::NextBatch);
            let ended = execute(&mut self);
            while self.request == Some(Request::NextBatch) {
                self.answer(ended.clone().map(|()| Vec::new()));
            }
        }
    }

    /// Answers the current request, and waits for the next.
    fn answer(&mut self, rows: Result<Vec<Row>, SqlError>) {
        let sent = self.produced.send(Batch { rows, reads: self.snapshot.take_reads() });
        self.request = sent.ok().and_then(|()| self.requested.recv().ok());
    }
}

impl RowSink for BatchSink<'_> {
    fn rows(&mut self, batch: Vec<Row>) -> Result<ControlFlow<()>, SqlError> {
        // The factor covers the spare capacity inside values, which their estimates leave out.
        let bytes_max = |row: &Row| 4 * row_bytes(row) + row.capacity() * size_of::<Value>();
        rockpool_budget::hand_over(batch.iter().map(bytes_max).sum());
        self.answer(Ok(batch));
        Ok(if self.request == Some(Request::NextBatch) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    }
}
