//! Encodes messages to PostgreSQL clients into one output buffer. Rows are written directly, and other messages through
//! pgwire.

use bytes::{BufMut, BytesMut};
use pgwire::messages::Message;
use pgwire::messages::copy::CopyDone;
use pgwire::messages::data::{FieldDescription, NoData, ParameterDescription, RowDescription};
use pgwire::messages::extendedquery::{BindComplete, CloseComplete, ParseComplete, PortalSuspended};
use pgwire::messages::response::{
    CommandComplete, EmptyQueryResponse, ErrorResponse, NoticeResponse, ReadyForQuery, TransactionStatus as WireStatus,
};
use pgwire::messages::startup::{Authentication, BackendKeyData, ParameterStatus, SecretKey};
use rockpool_session::{Format, Notice, Reply, ReportedSetting, TransactionStatus, transcode_server_frame};
use rockpool_sql::{Column, Notification, SqlError, Type, Value};
use rockpool_types::{Encoding, TextContext, encode_for_client};

/// Maximum length of a text field in an error, which may echo client input.
const FIELD_BYTES_MAX: usize = 4_096;

/// The severity of an error sent to a PostgreSQL client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Severity {
    /// The statement failed.
    Error,
    /// The connection is closed after the error.
    Fatal,
}

/// Buffer of encoded messages waiting to be sent to the client.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    pub(crate) buffer: BytesMut,
    /// The client's encoding, for the text in everything but result rows.
    pub(crate) encoding: Encoding,
}

/// Takes back a message that an error or the statement's budget has interrupted.
struct PartialMessage<'a> {
    buffer: &'a mut BytesMut,
    complete_bytes: usize,
}

impl Drop for PartialMessage<'_> {
    fn drop(&mut self) {
        self.buffer.truncate(self.complete_bytes);
    }
}

impl Outbox {
    fn put_message(&mut self, message: &impl Message) {
        let start = self.buffer.len();
        message.encode(&mut self.buffer).expect("our own messages are below pgwire's limits: their texts are cut");
        transcode_server_frame(&mut self.buffer, start, self.encoding);
    }

    /// Encodes one of the session's replies.
    pub(crate) fn put_reply(&mut self, reply: Reply) {
        match reply {
            Reply::Parsed => self.put_message(&ParseComplete::new()),
            Reply::Bound => self.put_message(&BindComplete::new()),
            Reply::Closed => self.put_message(&CloseComplete::new()),
            Reply::Params(statement) => {
                self.put_message(&ParameterDescription::new(statement.params().iter().map(wire_oid).collect()));
            }
            Reply::Columns(columns, formats) => self.put_row_description(&columns.list(), &formats),
            Reply::NoData => self.put_message(&NoData::new()),
            Reply::Texts(texts) => self.put_text_row(&texts),
            Reply::Rows(rows) => self.buffer.extend_from_slice(&rows),
            Reply::Suspended => self.put_message(&PortalSuspended::new()),
            Reply::Empty => self.put_message(&EmptyQueryResponse::new()),
            Reply::Complete(tag) => self.put_message(&CommandComplete::new(tag.to_string())),
            Reply::Notice(notice) => self.put_notice(&notice),
            Reply::Error(error) => self.put_error(Severity::Error, &error),
            Reply::Setting(reported) => self.put_parameter_status(&reported),
            Reply::Ready(phase) => self.put_ready_for_query(phase),
        }
    }

    /// Encodes a row of session setting values, which are short enough to need no length check.
    fn put_text_row(&mut self, texts: &[String]) {
        let start = self.buffer.len();
        self.buffer.put_u8(b'D');
        self.buffer.put_i32(0);
        self.buffer.put_i16(texts.len() as i16);
        for text in texts {
            let bytes = self.encoding.encode_lossy(text);
            self.buffer.put_i32(bytes.len() as i32);
            self.buffer.put_slice(&bytes);
        }
        let length = (self.buffer.len() - start - 1) as i32;
        self.buffer[start + 1..start + 5].copy_from_slice(&length.to_be_bytes());
    }

    pub(crate) fn put_notification(&mut self, notification: &Notification) {
        let texts = self.encoding.encode_lossy(&format!("{}\0{}\0", notification.channel, notification.payload));
        self.buffer.put_u8(b'A');
        self.buffer.put_i32(4 + 4 + texts.len() as i32);
        self.buffer.put_i32(notification.pid);
        self.buffer.put_slice(&texts);
    }

    fn put_ready_for_query(&mut self, phase: TransactionStatus) {
        let status = match phase {
            TransactionStatus::Idle | TransactionStatus::Implicit => WireStatus::Idle,
            TransactionStatus::Open => WireStatus::Transaction,
            TransactionStatus::Failed => WireStatus::Error,
        };
        self.put_message(&ReadyForQuery::new(status));
    }

    /// Encodes a CopyInResponse (`G`) or CopyOutResponse (`H`) for this many columns.
    pub(crate) fn put_copy_response(&mut self, kind: u8, format: Format, columns: usize) {
        let columns = i16::try_from(columns).expect("a result has far fewer columns");
        self.buffer.put_u8(kind);
        self.buffer.put_i32(4 + 1 + 2 + 2 * i32::from(columns));
        self.buffer.put_u8(format as u8);
        self.buffer.put_i16(columns);
        (0..columns).for_each(|_| self.buffer.put_i16(format as i16));
    }

    pub(crate) fn put_copy_done(&mut self) {
        self.put_message(&CopyDone::new());
    }

    pub(crate) fn put_row_description(&mut self, columns: &[Column], formats: &[Format]) {
        let fields = columns.iter().enumerate().map(|(index, column)| {
            let format = formats.get(index).copied().unwrap_or(Format::Text);
            FieldDescription::new(
                truncate_field(&column.name).to_owned(),
                column.table_oid as i32,
                column.column_number,
                wire_oid(&column.ty),
                column.ty.length(),
                column.ty.typmod(),
                format as i16,
            )
        });
        self.put_message(&RowDescription::new(fields.collect()));
    }

    /// Encodes one DataRow. On an error the buffer is left unchanged.
    pub(crate) fn put_data_row(
        &mut self,
        row: &[Value],
        columns: &[Column],
        formats: &[Format],
        context: &TextContext<'_>,
    ) -> Result<(), SqlError> {
        let start = self.buffer.len();
        let mut partial = PartialMessage { buffer: &mut self.buffer, complete_bytes: start };
        let buffer = &mut *partial.buffer;
        buffer.put_u8(b'D');
        buffer.put_i32(0);
        buffer.put_i16(row.len() as i16);
        for (index, (value, column)) in row.iter().zip(columns).enumerate() {
            let format = formats.get(index).copied().unwrap_or(Format::Text);
            if value.is_null() {
                buffer.put_i32(-1);
                continue;
            }
            let bytes = encode_for_client(value, &column.ty, format == Format::Binary, context)?;
            // A value that is too long for its length field makes the whole row too long, which is rejected below.
            buffer.put_i32(i32::try_from(bytes.len()).unwrap_or(i32::MAX));
            buffer.put_slice(&bytes);
        }
        let length = i32::try_from(buffer.len() - start - 1)
            .map_err(|_| SqlError::new(rockpool_sql::SqlState::PROGRAM_LIMIT_EXCEEDED, "a row is larger than 2 GiB"))?;
        buffer[start + 1..start + 5].copy_from_slice(&length.to_be_bytes());
        partial.complete_bytes = buffer.len();
        Ok(())
    }

    fn put_parameter_status(&mut self, reported: &ReportedSetting) {
        self.put_message(&ParameterStatus::new(reported.name.to_owned(), truncate_field(&reported.value).to_owned()));
    }

    pub(crate) fn put_backend_key_data(&mut self, process: i32, secret: i32) {
        self.put_message(&BackendKeyData::new(process, SecretKey::I32(secret)));
    }

    pub(crate) fn put_authentication(&mut self, step: Authentication) {
        self.put_message(&step);
    }

    fn put_notice(&mut self, notice: &Notice) {
        let fields = vec![
            (b'S', notice.level.name().to_owned()),
            (b'V', notice.level.name().to_owned()),
            (b'C', notice.state.to_string()),
            (b'M', notice.message.clone()),
        ];
        self.put_message(&NoticeResponse::new(fields));
    }

    pub(crate) fn put_error(&mut self, severity: Severity, error: &SqlError) {
        let severity = match severity {
            Severity::Error => "ERROR",
            Severity::Fatal => "FATAL",
        };
        self.put_message(&ErrorResponse::new(Self::report_fields(severity, error)));
    }

    pub(crate) fn put_raised_notice(&mut self, notice: &rockpool_sql::RaisedNotice) {
        self.put_message(&NoticeResponse::new(Self::report_fields(notice.severity, &notice.report)));
    }

    fn report_fields(severity: &str, error: &SqlError) -> Vec<(u8, String)> {
        let mut fields = vec![
            (b'S', severity.to_owned()),
            (b'V', severity.to_owned()),
            (b'C', error.state.to_string()),
            (b'M', truncate_field(&error.message).to_owned()),
        ];
        let optional = [
            (b'D', &error.detail),
            (b'H', &error.hint),
            (b's', &error.schema),
            (b't', &error.table),
            (b'c', &error.column),
            (b'n', &error.constraint),
        ];
        for (code, text) in optional {
            fields.extend(text.as_ref().map(|text| (code, truncate_field(text).to_owned())));
        }
        fields.extend(error.context().map(|context| (b'W', truncate_field(context).to_owned())));
        fields.extend(error.routine.map(|routine| (b'R', routine.to_owned())));
        fields.extend(error.position.map(|position| (b'P', position.to_string())));
        fields
    }
}

/// Returns the type OID sent to clients. A literal of unknown type is reported as text.
fn wire_oid(ty: &Type) -> u32 {
    match ty {
        Type::Unknown => Type::Text.oid(),
        other => other.oid(),
    }
}

/// Truncates text to the field limit, and at the first NUL byte, which would end the field early.
fn truncate_field(text: &str) -> &str {
    let mut end = text.len().min(FIELD_BYTES_MAX);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    let text = &text[..end];
    text.split('\0').next().unwrap_or_default()
}
