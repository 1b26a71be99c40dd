//! COPY between a table and the client, in text or binary format.
//!
//! Incoming rows are inserted as they arrive, a few hundred at a time, all in the session's transaction. An invalid row
//! is reported immediately, and the rest of the client's data is discarded, as the protocol requires.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use rockpool_proto::limits::SQL_STATEMENT_BYTES_MAX;
use rockpool_session::Format;
use rockpool_sql::{
    Column, CommandTag, CopyDecoder, CopyEncoder, CopyStatement, CopyStep, Prepared, Row, RowSink, SequenceValues,
    SqlError, SqlState, Statement, Store, Type, Value,
};
use rockpool_types::TextContext;
use tokio::runtime::Handle;

use super::connection::Connection;
use super::past_query::{check_only_reads, statement_info};
use super::run::{RunError, RunOutcome, begun, execute_with_sequence_values, send_buffer};
use super::{ConnectionEnd, Stream};

/// Buffered output bytes at which COPY data is flushed to the socket.
const FLUSH_THRESHOLD_BYTES: usize = 128 * 1024;

fn parse_single_statement(sql: &str) -> Result<Statement, SqlError> {
    if sql.len() > SQL_STATEMENT_BYTES_MAX {
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "the statement behind COPY is too long"));
    }
    let mut statements = rockpool_sql::parse(sql)?;
    statements.pop().ok_or_else(|| SqlError::internal("COPY made no statement"))
}

fn wire_format(copy: &CopyStatement) -> Format {
    if copy.format().is_binary() { Format::Binary } else { Format::Text }
}

fn names_and_types(prepared: &Prepared) -> Vec<(String, Type)> {
    prepared.columns().unwrap_or_default().iter().map(|column| (column.name.clone(), column.ty.clone())).collect()
}

/// Removes an error's position, which would point into a generated statement that the client never wrote.
fn without_position(mut error: SqlError) -> SqlError {
    error.position = None;
    error
}

/// The state of a `COPY FROM STDIN` in progress.
pub(super) struct CopyIn {
    decoder: CopyDecoder,
    /// The prepared INSERT for a full batch.
    insert: Arc<Prepared>,
    /// Number of rows inserted so far.
    count: u64,
    /// The batch to insert before any other: the one that starts the COPY, or one that ran out of sequence values.
    interrupted: Option<Batch>,
    /// The empty batch that ends the COPY, if the table may have triggers.
    end: Option<Batch>,
}

/// An INSERT with the parameters for a batch of rows.
struct Batch {
    insert: Arc<Prepared>,
    values: Vec<Value>,
    step: CopyStep,
}

impl Connection {
    /// Prepares a statement generated for a COPY, and checks the role's privileges for it.
    fn prepare_generated_statement(&mut self, sql: &str) -> Result<Arc<Prepared>, SqlError> {
        let statement = parse_single_statement(sql).map_err(without_position)?;
        let prepared = self.prepare(&statement, &[]).map_err(without_position)?;
        let Connection { transaction, session, database, .. } = self;
        let store = begun(transaction)?;
        let present = store.past_time().is_some().then_some(&*store as &dyn Store);
        rockpool_sql::use_privileges_of(present, session.info(), database.caches())?;
        prepared.check_privileges(store.statement_store(), session.info())?;
        if store.past_time().is_some() {
            check_only_reads(&prepared, store.statement_store())?;
        }
        Ok(prepared)
    }

    /// Executes `COPY TO STDOUT`.
    pub(super) async fn copy_out(&mut self, copy: &CopyStatement) -> Result<RunOutcome<CommandTag>, RunError> {
        self.select_snapshot(None).await?;
        let prepared = self.prepare_generated_statement(&copy.select_sql())?;
        if prepared.has_locking_clause() {
            return Err(SqlError::unsupported("FOR UPDATE or FOR SHARE in COPY").into());
        }
        let encoder = CopyEncoder::new(copy, names_and_types(&prepared), self.session.settings().client_encoding())?;
        self.output.put_copy_response(b'H', wire_format(copy), prepared.columns().map_or(0, <[Column]>::len));
        let ran = self
            .execute_once(|connection, numbers| connection.send_copy_rows(copy, &encoder, &prepared, numbers))
            .await?;
        Ok(ran.map(|tag| {
            self.output.put_copy_done();
            CommandTag::Copy(tag.rows())
        }))
    }

    fn send_copy_rows(
        &mut self,
        copy: &CopyStatement,
        encoder: &CopyEncoder,
        prepared: &Prepared,
        numbers: &mut Option<SequenceValues>,
    ) -> Result<RunOutcome<CommandTag>, RunError> {
        let Connection { transaction, session, database, output, stream, .. } = self;
        let (store, present) = begun(transaction)?.statement_stores();
        let statement_info = statement_info(session.info(), present.is_some());
        let info = &*statement_info;
        let names = prepared.names(info);
        let mut sink = CopySink {
            encoder,
            context: session.text_context(&*names),
            buffer: &mut output.buffer,
            stream,
            handle: Handle::current(),
            // Client drivers expect the binary header in the same message as the first row.
            line: encoder.head()?,
            broken: None,
        };
        if copy.format().has_header() {
            sink.send_line();
        }
        let run = || execute_with_sequence_values(prepared, &[], store, info, database, numbers, &mut sink);
        let ran = tokio::task::block_in_place(run);
        // After an error, the line may hold part of a row.
        if ran.is_ok() {
            sink.line.extend(copy.format().tail());
            sink.send_line();
        }
        let broken = sink.broken;
        drop(names);
        if let Some(error) = broken {
            return Err(RunError::Connection(ConnectionEnd::Io(error)));
        }
        ran.map_err(|error| self.with_cancel_cause(without_position(error)).into())
    }

    /// Starts `COPY FROM STDIN`, and tells the client to send its rows.
    pub(super) async fn start_copy_in(&mut self, copy: CopyStatement) -> Result<(), RunError> {
        self.select_snapshot(None).await?;
        // This query only describes the columns, so it needs no privilege.
        let target = parse_single_statement(&copy.select_sql()).and_then(|query| self.prepare(&query, &[]));
        let target = target.map_err(without_position)?;
        let decoder = CopyDecoder::new(&copy, names_and_types(&target), self.session.settings().client_encoding())?;
        let insert = self.prepare_generated_statement(&decoder.insert_sql(decoder.batch_rows()))?;
        let empty = insert.calls_volatile_routine().then(|| decoder.empty_insert_sql());
        let empty = empty.map(|sql| self.prepare_generated_statement(&sql)).transpose()?;
        let [start, end] = [CopyStep::Start, CopyStep::End]
            .map(|step| empty.clone().map(|insert| Batch { insert, values: Vec::new(), step }));
        self.output.put_copy_response(b'G', wire_format(&copy), target.columns().map_or(0, <[Column]>::len));
        self.copying = Some(CopyIn { decoder, insert, count: 0, interrupted: start, end });
        self.flush().await.map_err(RunError::Connection)
    }

    /// Consumes a chunk of COPY data, which may be the `last`, and inserts complete batches. Returns the rows inserted
    /// so far.
    pub(super) async fn consume_copy_data(&mut self, data: &[u8], last: bool) -> Result<RunOutcome<u64>, RunError> {
        let Some(mut copying) = self.copying.take() else {
            return Err(SqlError::internal("there is no COPY from the client").into());
        };
        copying.decoder.push(data)?;
        while let Some(batch) = self.next_batch(&mut copying, last)? {
            let inserted = match self.insert_batch(&batch).await {
                Err(RunError::Statement(error)) => return Err(copying.decoder.locate_error(error).into()),
                other => other?,
            };
            match inserted {
                RunOutcome::Done(tag) => copying.count += tag.rows(),
                RunOutcome::NeedsValues(missing) => {
                    self.copying = Some(CopyIn { interrupted: Some(batch), ..copying });
                    return Ok(RunOutcome::NeedsValues(missing));
                }
            }
        }
        if last {
            let (store, info, caches) = (begun(&mut self.transaction)?, self.session.info(), self.database.caches());
            tokio::task::block_in_place(|| rockpool_sql::check_copied_references(store, info, caches))?;
        }
        let count = copying.count;
        self.copying = (!last).then_some(copying);
        Ok(RunOutcome::Done(count))
    }

    /// Reads COPY rows until a batch is complete. At the end of the `last` chunk of data, any remaining rows form a
    /// smaller batch.
    fn next_batch(&mut self, copying: &mut CopyIn, last: bool) -> Result<Option<Batch>, SqlError> {
        let CopyIn { decoder, insert, interrupted, end, .. } = copying;
        if interrupted.is_some() {
            return Ok(interrupted.take());
        }
        let Some(rows) = decoder.fill_batch(last)? else {
            self.session.refresh_time_and_seed();
            return Ok(end.take_if(|_| last));
        };
        let insert = match rows == decoder.batch_rows() {
            true => Arc::clone(insert),
            false => self.prepare_generated_statement(&decoder.insert_sql(rows))?,
        };
        self.session.refresh_time_and_seed();
        let values = tokio::task::block_in_place(|| {
            let names = insert.names(self.session.info());
            self.session.info().limits.enforce(0, || decoder.take_batch(&self.session.text_context(&*names)))
        })?;
        Ok(Some(Batch { insert, values, step: CopyStep::Rows }))
    }

    async fn insert_batch(&mut self, batch: &Batch) -> Result<RunOutcome<CommandTag>, RunError> {
        let run = |connection: &mut Connection, numbers: &mut Option<SequenceValues>| {
            let Connection { transaction, session, database, .. } = connection;
            let (store, info, mut none) = (begun(transaction)?, session.info(), Vec::<Row>::new());
            let run = || {
                execute_with_sequence_values(&batch.insert, &batch.values, store, info, database, numbers, &mut none)
            };
            let ran = tokio::task::block_in_place(|| batch.step.run(info, run));
            ran.map_err(|error| connection.with_cancel_cause(without_position(error)).into())
        };
        self.execute_once(run).await
    }
}

/// Row sink that encodes rows as COPY data, and flushes when enough is buffered.
struct CopySink<'a> {
    encoder: &'a CopyEncoder,
    context: TextContext<'a>,
    buffer: &'a mut BytesMut,
    stream: &'a mut Box<dyn Stream>,
    handle: Handle,
    line: Vec<u8>,
    broken: Option<std::io::Error>,
}

impl CopySink<'_> {
    /// Wraps the pending `line`, if it is not empty, in a CopyData message.
    fn send_line(&mut self) {
        if self.line.is_empty() {
            return;
        }
        let length = i32::try_from(self.line.len() + 4).unwrap_or(i32::MAX);
        self.buffer.put_u8(b'd');
        self.buffer.put_i32(length);
        self.buffer.extend_from_slice(&self.line);
        self.line.clear();
    }
}

impl RowSink for CopySink<'_> {
    fn rows(&mut self, batch: Vec<Row>) -> Result<ControlFlow<()>, SqlError> {
        for row in batch {
            self.encoder.write_row(&row, &self.context, &mut self.line)?;
            self.send_line();
            if self.buffer.len() >= FLUSH_THRESHOLD_BYTES
                && let Err(error) = self.handle.block_on(send_buffer(&mut **self.stream, self.buffer))
            {
                self.broken = Some(error);
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}
