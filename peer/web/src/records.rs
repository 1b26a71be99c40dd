//! A pool's records in IndexedDB: the core's tables, members and downloads.
//!
//! The core reads synchronously but IndexedDB is asynchronous, so reads go to [`PackedRows`]. A write reaches those once it is
//! durable. Queued writes share one transaction.

use std::cell::RefCell;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use js_sys::{Array, Uint8Array};
use rockpool_device::api::{ApiError, ErrorCode};
use rockpool_device::packed_rows::{BlockFile, Changes, PackedRows, has_blocks};
use rockpool_peer_core::{Record, Table, View};
use rockpool_proto::PoolId;
use send_wrapper::SendWrapper;
use tokio::sync::{mpsc, oneshot};
use wasm_bindgen::JsCast as _;
use wasm_bindgen_futures::spawn_local;

use crate::browser::{Browser, Handle, storage_error};

/// A [`key`] and its value; `None` deletes the row.
pub(crate) type Row = (Vec<u8>, Option<Bytes>);
type Batch = (Vec<Row>, Box<dyn FnOnce(Result<(), ApiError>)>);

pub(crate) fn key(table: &str, name: &[u8]) -> Vec<u8> {
    [table.as_bytes(), &[0], name].concat()
}

pub(crate) struct DurableRows {
    rows: SendWrapper<RefCell<PackedRows<LogFile>>>,
    /// After a failed read or write nothing more is written, since it may depend on what was lost.
    failure: OnceLock<ApiError>,
}

/// A tab whose storage is too full for a new file must still start, so that the user can free space.
struct LogFile(Result<Handle, ApiError>);

impl LogFile {
    fn handle(&self) -> Result<&Handle, ApiError> {
        self.0.as_ref().map_err(ApiError::clone)
    }
}

impl BlockFile for LogFile {
    fn size(&self) -> Result<u64, ApiError> {
        Ok(self.handle()?.size().map_err(storage_error)? as u64)
    }

    fn read(&self, Range { start, end }: Range<u64>) -> Result<Vec<u8>, ApiError> {
        let mut bytes = vec![0; (end - start) as usize];
        let length = self.handle()?.read_into(start as f64, &mut bytes).map_err(storage_error)?;
        bytes.truncate(length);
        Ok(bytes)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), ApiError> {
        self.handle()?.write(offset as f64, bytes).map_err(storage_error)
    }

    fn sync(&self) -> Result<(), ApiError> {
        self.handle()?.sync().map_err(storage_error)
    }
}

impl Drop for LogFile {
    fn drop(&mut self) {
        self.0.iter().for_each(Handle::close);
    }
}

#[derive(Clone)]
pub(crate) struct Records {
    pub(crate) durable: Arc<DurableRows>,
    /// The write queue, whose length the state machine bounds.
    batches: mpsc::UnboundedSender<Batch>,
}

impl Records {
    pub(crate) async fn open(browser: &Browser, pool: PoolId) -> Result<Records, ApiError> {
        let (pool, mut rows) = (pool.to_string(), Changes::new());
        // The file comes first: an earlier opening holds it until its last write has ended.
        let file = LogFile(browser.open(&format!("log-{pool}")).await.map_err(storage_error));
        loop {
            let last = rows.keys().next_back().map_or(&[0][..], Vec::as_slice);
            let page: Array = browser.load(&pool, last).await.map_err(storage_error)?.unchecked_into();
            if page.length() == 0 {
                break;
            }
            for row in page {
                let column = |at| Uint8Array::new(&row.unchecked_ref::<Array>().get(at)).to_vec();
                rows.insert(column(0), Some(column(1).into()));
            }
        }
        let rows = SendWrapper::new(RefCell::new(PackedRows::open(file, rows)?));
        let (durable, (batches, waiting)) =
            (Arc::new(DurableRows { rows, failure: OnceLock::new() }), mpsc::unbounded_channel());
        spawn_local(run_writer_task(browser.clone(), pool, durable.clone(), waiting));
        Ok(Records { durable, batches })
    }

    /// Queues rows to be persisted in order, and calls `done` with the result.
    pub(crate) fn put(&self, rows: Vec<Row>, done: impl FnOnce(Result<(), ApiError>) + 'static) {
        // Sending cannot fail, since the writer task outlives all senders.
        let _ = self.batches.send((rows, Box::new(done)));
    }

    /// Waits until all queued writes are durable.
    pub(crate) async fn flush(&self) -> Result<(), ApiError> {
        let (done, outcome) = oneshot::channel();
        self.put(Vec::new(), |written| drop(done.send(written)));
        outcome.await.expect("the writer answers every batch")
    }

    pub(crate) fn get(&self, table: &str, name: &[u8]) -> Option<Bytes> {
        let mut found = None;
        self.durable.scan_table(table, name, &mut |at, value| {
            found = (at == name).then(|| Bytes::copy_from_slice(value));
            false
        });
        found
    }

    /// Returns the values of one of this crate's own tables, skipping those that do not decode.
    pub(crate) fn decode_all_in_table<M: prost::Message + Default>(&self, table: &str) -> Vec<M> {
        let mut all = Vec::new();
        self.durable.scan_table(table, &[], &mut |_, value| {
            all.extend(M::decode(value).ok());
            true
        });
        all
    }
}

async fn run_writer_task(
    browser: Browser,
    pool: String,
    durable: Arc<DurableRows>,
    mut waiting: mpsc::UnboundedReceiver<Batch>,
) {
    let mut batches = Vec::new();
    while waiting.recv_many(&mut batches, usize::MAX).await > 0 {
        let mut changes = Changes::new();
        batches.iter_mut().for_each(|(rows, _)| changes.extend(rows.drain(..)));
        let outcome =
            durable.write(&browser, &pool, changes).await.inspect_err(|it| drop(durable.failure.set(it.clone())));
        batches.drain(..).for_each(|(_, done)| done(outcome.clone()));
    }
    if durable.check().is_err_and(|error| error.code == ErrorCode::Damaged) {
        // After a failure, the next opening meets the damage again.
        let _ = durable.repair(&browser, &pool).await;
    }
}

impl DurableRows {
    /// Returns the first failure to read or write.
    pub(crate) fn check(&self) -> Result<(), ApiError> {
        self.failure.get().cloned().map_or(Ok(()), Err)
    }

    async fn write(&self, browser: &Browser, pool: &str, changes: Changes) -> Result<(), ApiError> {
        self.check()?;
        let transaction = self.rows.borrow_mut().prepare(changes)?;
        self.commit(browser, pool, transaction).await
    }

    async fn repair(&self, browser: &Browser, pool: &str) -> Result<(), ApiError> {
        let mut transaction = self.rows.borrow_mut().prepare_repair()?;
        // This device's own entries may be among the lost ones.
        let mark = Record::restored_mark();
        transaction.insert(key(mark.table.name(), &mark.key), mark.value);
        self.commit(browser, pool, transaction).await
    }

    async fn commit(&self, browser: &Browser, pool: &str, transaction: Changes) -> Result<(), ApiError> {
        let rows = transaction.iter().map(|(key, value)| {
            [&key[..]].into_iter().chain(value.as_deref()).map(Uint8Array::from).collect::<Array>()
        });
        browser.store(pool, rows.collect(), has_blocks(&transaction)).await.map_err(storage_error)?;
        self.rows.borrow_mut().apply(transaction)
    }

    fn scan_table(&self, table: &str, from: &[u8], take: &mut dyn FnMut(&[u8], &[u8]) -> bool) {
        let prefix = key(table, &[]);
        if let Err(error) =
            self.rows.borrow().scan(&prefix, &key(table, from), &mut |key, value| take(&key[prefix.len()..], value))
        {
            let _ = self.failure.set(error);
        }
    }
}

impl View for DurableRows {
    fn scan(&self, table: Table, from: &[u8], take: &mut dyn FnMut(&[u8], &[u8]) -> bool) {
        self.scan_table(table.name(), from, take);
    }
}

impl fmt::Debug for DurableRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DurableRows")
    }
}
