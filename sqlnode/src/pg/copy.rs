//! COPY between a table and the client, in text or binary format.
//!
//! Incoming rows are inserted as they arrive, a few hundred at a time, all in the session's transaction. An invalid row
//! is reported immediately, and the rest of the client's data is discarded, as the protocol requires.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use rockpool_proto::limits::SQL_STATEMENT_BYTES_MAX;
use rockpool_session::{Format, decode};
use rockpool_sql::{
    Column, CommandTag, CopyReader, CopyRow, CopyStatement, Prepared, Row, RowSink, SequenceValues, SqlError, SqlState,
    Statement, Value,
};
use rockpool_types::{TextContext, encode_binary, encode_text};
use tokio::runtime::Handle;

use super::connection::Connection;
use super::past_query::{check_only_reads, statement_info};
use super::run::{RunError, RunOutcome, begun, execute_with_sequence_values, send_buffer};
use super::{ConnectionEnd, Stream, privileges};

/// Maximum rows per INSERT batch.
const BATCH_ROWS_MAX: usize = 256;
/// Buffered row bytes at which a batch is inserted early.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// Maximum parameters of one INSERT, matching the protocol's limit.
const PARAMS_MAX: usize = 65_535;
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

/// Removes an error's position, which would point into a generated statement that the client never wrote.
fn without_position(mut error: SqlError) -> SqlError {
    error.position = None;
    error
}

/// The state of a `COPY FROM STDIN` in progress.
pub(super) struct CopyIn {
    copy: CopyStatement,
    /// A prepared SELECT of the target columns, which supplies their names and types.
    target: Arc<Prepared>,
    /// The prepared INSERT for a full batch.
    insert: Arc<Prepared>,
    batch_rows: usize,
    reader: CopyReader,
    /// Rows buffered for the next batch.
    rows: Vec<CopyRow>,
    /// Total size of the buffered rows.
    rows_bytes: usize,
    /// Number of rows inserted so far.
    count: u64,
    /// The batch that ran out of sequence values, to be inserted before any other.
    interrupted: Option<Batch>,
}

/// An INSERT with the parameters for a batch of rows.
struct Batch {
    insert: Arc<Prepared>,
    values: Vec<Value>,
}

impl Connection {
    /// Prepares a statement generated for a COPY, and checks the role's privileges for it.
    fn prepare_generated_statement(&mut self, sql: &str) -> Result<Arc<Prepared>, SqlError> {
        let statement = parse_single_statement(sql).map_err(without_position)?;
        let prepared = self.prepare(&statement, &[]).map_err(without_position)?;
        let Connection { transaction, session, shared, .. } = self;
        let store = begun(transaction)?;
        privileges::check_schema_access(&prepared, store, session.info(), shared.database.caches())?;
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
        self.output.put_copy_response(b'H', wire_format(copy), prepared.columns().map_or(0, <[Column]>::len));
        let ran = self.execute_once(|connection, numbers| connection.send_copy_rows(copy, &prepared, numbers)).await?;
        Ok(ran.map(|tag| {
            self.output.put_copy_done();
            CommandTag::Copy(tag.rows())
        }))
    }

    fn send_copy_rows(
        &mut self,
        copy: &CopyStatement,
        prepared: &Prepared,
        numbers: &mut Option<SequenceValues>,
    ) -> Result<RunOutcome<CommandTag>, RunError> {
        let columns = prepared.columns().unwrap_or(&[]);
        let Connection { transaction, session, shared, output, stream, .. } = self;
        let (store, present) = begun(transaction)?.statement_stores();
        let statement_info = statement_info(session.info(), present.is_some());
        let info = &*statement_info;
        let names = prepared.names(info);
        let mut sink = CopySink {
            copy,
            columns,
            context: session.text_context(&*names),
            buffer: &mut output.buffer,
            stream,
            handle: Handle::current(),
            // Client drivers expect the binary header in the same message as the first row.
            line: copy.format().head(),
            broken: None,
        };
        if copy.format().has_header() {
            let names: Vec<_> = columns.iter().map(|column| Some(column.name.as_bytes())).collect();
            copy.format().write_row(&names, &mut sink.line);
            sink.send_line();
        }
        let run = || execute_with_sequence_values(prepared, &[], store, info, &shared.database, numbers, &mut sink);
        let ran = tokio::task::block_in_place(run);
        sink.line.extend(copy.format().tail());
        sink.send_line();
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
        let target = self.prepare_generated_statement(&copy.select_sql())?;
        let columns = target.columns().map_or(0, <[Column]>::len);
        let batch_rows = (PARAMS_MAX / columns.max(1)).clamp(1, BATCH_ROWS_MAX);
        let insert = self.prepare_generated_statement(&copy.insert_sql(batch_rows, columns))?;
        self.output.put_copy_response(b'G', wire_format(&copy), columns);
        let reader = CopyReader::new(copy.format());
        self.copying = Some(CopyIn {
            copy,
            target,
            insert,
            batch_rows,
            reader,
            rows: Vec::new(),
            rows_bytes: 0,
            count: 0,
            interrupted: None,
        });
        self.flush().await.map_err(RunError::Connection)
    }

    /// Consumes a chunk of COPY data, which may be the `last`, and inserts complete batches. Returns the rows inserted
    /// so far.
    pub(super) async fn consume_copy_data(&mut self, data: &[u8], last: bool) -> Result<RunOutcome<u64>, RunError> {
        let Some(mut copying) = self.copying.take() else {
            return Err(SqlError::internal("there is no COPY from the client").into());
        };
        copying.reader.push(data)?;
        while let Some(batch) = self.next_batch(&mut copying, last)? {
            match self.insert_batch(&batch).await? {
                RunOutcome::Done(tag) => copying.count += tag.rows(),
                RunOutcome::NeedsValues(missing) => {
                    self.copying = Some(CopyIn { interrupted: Some(batch), ..copying });
                    return Ok(RunOutcome::NeedsValues(missing));
                }
            }
        }
        let count = copying.count;
        self.copying = (!last).then_some(copying);
        Ok(RunOutcome::Done(count))
    }

    /// Reads COPY rows until a batch is complete. At the end of the `last` chunk of data, any remaining rows form a
    /// smaller batch.
    fn next_batch(&mut self, copying: &mut CopyIn, last: bool) -> Result<Option<Batch>, SqlError> {
        let CopyIn { copy, target, insert, batch_rows, reader, rows, rows_bytes, interrupted, .. } = copying;
        if interrupted.is_some() {
            return Ok(interrupted.take());
        }
        let columns = target.columns().unwrap_or_default();
        while rows.len() < *batch_rows && *rows_bytes <= BATCH_BYTES_MAX {
            match reader.next_row(last).map_err(|error| with_line_number(error, reader.line() + 1))? {
                Some(row) => {
                    check_column_count(&row, columns).map_err(|error| with_line_number(error, reader.line()))?;
                    *rows_bytes += row.iter().flatten().map(|field| field.len()).sum::<usize>();
                    rows.push(row);
                }
                None if last && !rows.is_empty() => break,
                None => return Ok(None),
            }
        }
        *rows_bytes = 0;
        let insert = match rows.len() == *batch_rows {
            true => Arc::clone(insert),
            false => self.prepare_generated_statement(&copy.insert_sql(rows.len(), columns.len()))?,
        };
        self.session.refresh_time_and_seed();
        let first = reader.line() + 1 - rows.len() as u64;
        let values = tokio::task::block_in_place(|| self.decode_rows(&insert, wire_format(copy), rows, first))?;
        Ok(Some(Batch { insert, values }))
    }

    async fn insert_batch(&mut self, batch: &Batch) -> Result<RunOutcome<CommandTag>, RunError> {
        let run = |connection: &mut Connection, numbers: &mut Option<SequenceValues>| {
            let Connection { transaction, session, shared, .. } = connection;
            let (store, info, mut none) = (begun(transaction)?, session.info(), Vec::<Row>::new());
            let run = || {
                execute_with_sequence_values(
                    &batch.insert,
                    &batch.values,
                    store,
                    info,
                    &shared.database,
                    numbers,
                    &mut none,
                )
            };
            let ran = tokio::task::block_in_place(run);
            ran.map_err(|error| connection.with_cancel_cause(without_position(error)).into())
        };
        self.execute_once(run).await
    }

    /// Decodes a batch of rows into parameter values. `first` is the input line of its first row.
    fn decode_rows(
        &self,
        insert: &Prepared,
        format: Format,
        rows: &mut Vec<CopyRow>,
        first: u64,
    ) -> Result<Vec<Value>, SqlError> {
        let names = insert.names(self.session.info());
        let context = self.session.text_context(&*names);
        let mut values = Vec::with_capacity(insert.params().len());
        for (number, row) in rows.drain(..).enumerate() {
            for field in row {
                let value = match (field, insert.params().get(values.len())) {
                    (Some(bytes), Some(ty)) => decode(&bytes, ty, format, &context)
                        .map_err(|error| with_line_number(error, first + number as u64))?,
                    _ => Value::Null,
                };
                values.push(value);
            }
        }
        Ok(values)
    }
}

/// Adds the line number of the COPY data to an error.
fn with_line_number(error: SqlError, line: u64) -> SqlError {
    let place = format!("In line {line} of the data.");
    let detail = error.detail.as_ref().map_or_else(|| place.clone(), |detail| format!("{detail} {place}"));
    without_position(error).with_detail(detail)
}

fn check_column_count(row: &CopyRow, columns: &[Column]) -> Result<(), SqlError> {
    let message = match columns.get(row.len()) {
        Some(missing) => format!("missing data for column \"{}\"", missing.name),
        None if row.len() > columns.len() => "extra data after last expected column".to_owned(),
        None => return Ok(()),
    };
    Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message))
}

/// Row sink that encodes rows as COPY data, and flushes when enough is buffered.
struct CopySink<'a> {
    copy: &'a CopyStatement,
    columns: &'a [Column],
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

    fn encode(&self, value: &Value, column: &Column) -> Vec<u8> {
        if !self.copy.format().is_binary() {
            return encode_text(value, &column.ty, &self.context).into_bytes();
        }
        let mut bytes = Vec::new();
        encode_binary(value, &column.ty, &mut bytes);
        bytes
    }
}

impl RowSink for CopySink<'_> {
    fn rows(&mut self, batch: Vec<Row>) -> Result<ControlFlow<()>, SqlError> {
        for row in batch {
            let fields = row.iter().zip(self.columns);
            let fields = fields.map(|(value, column)| (!value.is_null()).then(|| self.encode(value, column)));
            let fields: Vec<Option<Vec<u8>>> = fields.collect();
            let fields: Vec<Option<&[u8]>> = fields.iter().map(Option::as_deref).collect();
            self.copy.format().write_row(&fields, &mut self.line);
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
