//! Converts between COPY data and rows of values, given the columns that are copied.

use rockpool_types::{
    Encoding, Result, SqlError, SqlState, TextContext, Type, Value, decode_from_client, decode_text, encode_for_client,
    encode_text, quote_identifier,
};

use super::format::{CopyFormat, Header};
use super::reader::format_error;
use super::{CopyReader, CopyRow, CopyStatement};

/// Maximum rows per INSERT batch.
const BATCH_ROWS_MAX: usize = 256;
/// Buffered row bytes at which a batch is inserted early.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// Maximum parameters of one INSERT, matching the protocol's limit.
const PARAMS_MAX: usize = 65_535;
/// Maximum length of the data that an error's context quotes.
const QUOTED_BYTES_MAX: usize = 100;

/// Reads the data of a `COPY FROM STDIN` as batches of parameters for an INSERT.
#[derive(Debug)]
pub struct CopyDecoder {
    copy: CopyStatement,
    columns: Vec<(String, Type)>,
    reader: CopyReader,
    /// The rows of the next batch, with their line numbers.
    rows: Vec<(u64, CopyRow)>,
    rows_bytes: usize,
    /// The first and last line of the batch that was taken last.
    batch_lines: (u64, u64),
}

impl CopyDecoder {
    /// Starts reading. `columns` are the names and types of the result of [`CopyStatement::select_sql`].
    pub fn new(copy: &CopyStatement, columns: Vec<(String, Type)>, client_encoding: Encoding) -> Result<Self> {
        let mut reader = CopyReader::new(&copy.format);
        reader.encoding = copy.format.encoding.unwrap_or(client_encoding);
        reader.force_null = copy.format.force_null.resolve("FORCE_NULL", &columns, copy)?;
        reader.force_not_null = copy.format.force_not_null.resolve("FORCE_NOT_NULL", &columns, copy)?;
        if copy.format.header == Header::Match {
            reader.expected_header = Some(columns.iter().map(|(name, _)| name.clone()).collect());
        }
        Ok(CopyDecoder { copy: copy.clone(), columns, reader, rows: Vec::new(), rows_bytes: 0, batch_lines: (0, 0) })
    }

    /// Returns the number of rows in a full batch.
    pub fn batch_rows(&self) -> usize {
        (PARAMS_MAX / self.columns.len().max(1)).clamp(1, BATCH_ROWS_MAX)
    }

    /// Returns the INSERT for a batch of this many rows. It skips those that fail the statement's WHERE condition.
    pub fn insert_sql(&self, rows: usize) -> String {
        let width = self.columns.len();
        let Some(condition) = &self.copy.condition else { return self.copy.insert_sql(rows, width) };
        let values = super::values_sql(rows, width, |at| format!("::{}", self.columns[at].1.qualified_name()));
        let names: Vec<String> = self.columns.iter().map(|(name, _)| quote_identifier(name)).collect();
        let (table, names) = (quote_identifier(&self.copy.table), names.join(", "));
        format!("{} SELECT * FROM ({values}) AS {table} ({names}) WHERE {condition}", self.copy.insert_head())
    }

    /// Returns an INSERT of no rows, which only fires statement triggers.
    pub fn empty_insert_sql(&self) -> String {
        format!("{} SELECT {} WHERE false", self.copy.insert_head(), vec!["NULL"; self.columns.len()].join(", "))
    }

    /// Appends a chunk of data.
    pub fn push(&mut self, data: &[u8]) -> Result<()> {
        self.reader.push(data)
    }

    /// Reads rows until a batch is complete, and then returns their number. After the `last` chunk of data, the
    /// remaining rows form a smaller batch.
    pub fn fill_batch(&mut self, last: bool) -> Result<Option<usize>> {
        while self.rows.len() < self.batch_rows() && self.rows_bytes <= BATCH_BYTES_MAX {
            let row = self.reader.next_row(last).and_then(|row| row.map(|row| self.check_width(row)).transpose());
            match row.map_err(|error| self.in_current_line(error))? {
                Some(row) => {
                    self.rows_bytes += row.iter().flatten().map(Vec::len).sum::<usize>();
                    self.rows.push((self.reader.line(), row));
                }
                None if last && !self.rows.is_empty() => break,
                None => return Ok(None),
            }
        }
        Ok(Some(self.rows.len()))
    }

    fn check_width(&self, row: CopyRow) -> Result<CopyRow> {
        let (found, expected) = (row.len(), self.columns.len());
        Err(format_error(match self.columns.get(found) {
            _ if found == expected => return Ok(row),
            _ if self.copy.format.is_binary() => format!("row field count is {found}, expected {expected}"),
            Some((missing, _)) => format!("missing data for column \"{missing}\""),
            None => "extra data after last expected column".to_owned(),
        }))
    }

    fn in_current_line(&self, error: SqlError) -> SqlError {
        let (line, text) = self.reader.error_place();
        error.with_context(format!("COPY {}, line {line}{}", self.copy.table, text.map(quote_data).unwrap_or_default()))
    }

    /// Decodes the completed batch into the parameters of its INSERT.
    pub fn take_batch(&mut self, context: &TextContext<'_>) -> Result<Vec<Value>> {
        let line_of = |row: Option<&(u64, CopyRow)>| row.map_or(0, |row| row.0);
        (self.batch_lines, self.rows_bytes) = ((line_of(self.rows.first()), line_of(self.rows.last())), 0);
        let mut values = Vec::with_capacity(self.rows.len() * self.columns.len());
        for (line, row) in self.rows.drain(..) {
            for (field, (name, ty)) in row.iter().zip(&self.columns) {
                let Some(bytes) = field else {
                    values.push(Value::Null);
                    continue;
                };
                let place = || format!("COPY {}, line {line}", self.copy.table);
                values.push(if self.copy.format.is_binary() {
                    decode_from_client(bytes, ty, true, context)
                        .map_err(|error| error.with_context(format!("{}, column {name}", place())))?
                } else {
                    let text = Encoding::default().decode(bytes).map_err(|error| error.with_context(place()))?;
                    decode_text(&text, ty, context).map_err(|error| {
                        error.with_context(format!("{}, column {name}{}", place(), quote_data(bytes)))
                    })?
                });
            }
        }
        Ok(values)
    }

    /// Adds the lines of the last batch to an error of its INSERT, if a row may have caused it.
    pub fn locate_error(&self, error: SqlError) -> SqlError {
        match self.batch_lines {
            _ if !matches!(&error.state.as_str()[..2], "22" | "23" | "44") => error,
            (first, last) if first == last => error.with_context(format!("COPY {}, line {first}", self.copy.table)),
            (first, last) => error.with_context(format!("COPY {}, lines {first} to {last}", self.copy.table)),
        }
    }
}

fn quote_data(bytes: &[u8]) -> String {
    let shown = String::from_utf8_lossy(&bytes[..bytes.len().min(QUOTED_BYTES_MAX)]);
    match bytes.len() > QUOTED_BYTES_MAX {
        true => format!(": \"{}...\"", shown.trim_end_matches(char::REPLACEMENT_CHARACTER)),
        false => format!(": \"{shown}\""),
    }
}

/// Writes rows as the data of a `COPY TO STDOUT`.
#[derive(Debug)]
pub struct CopyEncoder {
    format: CopyFormat,
    columns: Vec<(String, Type)>,
    force_quote: Vec<bool>,
    encoding: Encoding,
}

impl CopyEncoder {
    /// Starts writing. `columns` are the names and types of the result of [`CopyStatement::select_sql`].
    pub fn new(copy: &CopyStatement, columns: Vec<(String, Type)>, client_encoding: Encoding) -> Result<Self> {
        let force_quote = copy.format.force_quote.resolve("FORCE_QUOTE", &columns, copy)?;
        let encoding = copy.format.encoding.unwrap_or(client_encoding);
        Ok(CopyEncoder { format: copy.format.clone(), columns, force_quote, encoding })
    }

    /// Returns what precedes the rows: the line of column names, the binary file header, or nothing.
    pub fn head(&self) -> Result<Vec<u8>> {
        let mut out = self.format.head();
        if self.format.has_header() {
            let names: Vec<_> = self.columns.iter().map(|(name, _)| Some(name.as_bytes())).collect();
            self.write_line(&names, &[], &mut out)?;
        }
        Ok(out)
    }

    /// Appends one row.
    pub fn write_row(&self, row: &[Value], context: &TextContext<'_>, out: &mut Vec<u8>) -> Result<()> {
        let encode = |(value, (_, ty)): (&Value, &(String, Type))| match value {
            Value::Null => Ok(None),
            value if self.format.is_binary() => encode_for_client(value, ty, true, context).map(Some),
            value => Ok(Some(encode_text(value, ty, context).into_bytes())),
        };
        let fields = row.iter().zip(&self.columns).map(encode).collect::<Result<Vec<_>>>()?;
        self.write_line(&fields.iter().map(Option::as_deref).collect::<Vec<_>>(), &self.force_quote, out)
    }

    fn write_line(&self, fields: &[Option<&[u8]>], force_quote: &[bool], out: &mut Vec<u8>) -> Result<()> {
        let start = out.len();
        self.format.write_fields(fields, force_quote, out);
        if !self.format.is_binary() && !self.encoding.is_utf8() {
            let line = Encoding::default().decode(&out.split_off(start))?.into_owned();
            out.extend(self.encoding.encode(line)?);
        }
        Ok(())
    }
}

impl super::format::ColumnSet {
    /// Returns for each copied column whether it is in the set.
    fn resolve(&self, option: &str, columns: &[(String, Type)], copy: &CopyStatement) -> Result<Vec<bool>> {
        let Self::Named(names) = self else { return Ok(vec![true; columns.len()]) };
        let mut named = vec![false; columns.len()];
        for name in names {
            match columns.iter().position(|(column, _)| column == name) {
                Some(at) if !named[at] => named[at] = true,
                Some(_) => {
                    let message = format!("column \"{name}\" specified more than once");
                    return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
                }
                None if copy.columns.is_empty() => {
                    return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist")));
                }
                None => {
                    let message = format!("{option} column \"{name}\" not referenced by COPY");
                    return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
                }
            }
        }
        Ok(named)
    }
}
