//! Incremental parser for COPY data that arrives in arbitrary chunks.

use std::borrow::Cow;
use std::ops::Range;

use rockpool_types::{Encoding, Result, SqlError, SqlState};

use super::format::{BINARY_SIGNATURE, CopyFormat, Layout};

/// Maximum size of one unparsed COPY row.
const ROW_BYTES_MAX: usize = 16 << 20;

/// The fields of one COPY row, encoded as text or binary. `None` is NULL.
pub type CopyRow = Vec<Option<Vec<u8>>>;

/// The end of a line. The first line decides which one the data uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LineEnd {
    Lf,
    Cr,
    CrLf,
}

/// Parses COPY data into rows, regardless of chunk boundaries.
#[derive(Debug)]
pub struct CopyReader {
    format: CopyFormat,
    pending: Vec<u8>,
    /// Length of the prefix of `pending` that has been consumed.
    consumed: usize,
    /// Offset up to which the buffered input has been scanned for the end of a row.
    scanned: usize,
    /// True if the scan offset is inside a quoted CSV field.
    quoted: bool,
    /// True until the header line, or the binary file header, has been read.
    header: bool,
    ended: bool,
    line: u64,
    line_end: Option<LineEnd>,
    /// The line feeds and carriage returns inside quotes in the row being scanned.
    quoted_breaks: (u64, u64),
    /// The part of `pending` with the last row, or `None` while the next one is being read.
    last_row: Option<Range<usize>>,
    pub(super) encoding: Encoding,
    /// For each column, whether the NULL string means NULL even in quotes.
    pub(super) force_null: Vec<bool>,
    /// For each column, whether the NULL string is data even without quotes.
    pub(super) force_not_null: Vec<bool>,
    pub(super) expected_header: Option<Vec<String>>,
}

impl CopyReader {
    pub fn new(format: &CopyFormat) -> Self {
        CopyReader {
            format: format.clone(),
            pending: vec![],
            consumed: 0,
            scanned: 0,
            quoted: false,
            header: format.has_header() || format.is_binary(),
            ended: false,
            line: 0,
            line_end: None,
            quoted_breaks: (0, 0),
            last_row: None,
            encoding: format.encoding.unwrap_or_default(),
            force_null: Vec::new(),
            force_not_null: Vec::new(),
            expected_header: None,
        }
    }

    /// Returns the line number of the last row read, counting a header line.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// Returns the line that an error belongs to, and its text if that was read to the end.
    pub(super) fn error_place(&self) -> (u64, Option<&[u8]>) {
        match &self.last_row {
            Some(_) if self.format.is_binary() => (self.line, None),
            Some(range) => (self.line, self.pending.get(range.clone())),
            None => (self.line + 1, None),
        }
    }

    /// Appends a chunk of input.
    pub fn push(&mut self, data: &[u8]) -> Result<()> {
        if self.ended && self.format.is_binary() && !data.is_empty() {
            return Err(format_error("received copy data after EOF marker"));
        }
        if !self.ended {
            self.pending.drain(..self.consumed);
            self.scanned -= self.consumed;
            self.consumed = 0;
            self.pending.extend(data);
        }
        Ok(())
    }

    /// Returns the next complete row. With `last` (end of input), an unterminated final line counts as a row.
    pub fn next_row(&mut self, last: bool) -> Result<Option<CopyRow>> {
        self.last_row = None;
        if self.format.is_binary() {
            return self.next_binary_row(last);
        }
        while let Some(range) = self.next_line(last)? {
            let line = &self.pending[range.clone()];
            let line = match self.encoding.is_utf8() {
                true => Cow::Borrowed(line),
                false => Cow::Owned(self.encoding.decode(line)?.into_owned().into_bytes()),
            };
            let row =
                if self.format.layout == Layout::Csv { self.parse_csv_row(&line) } else { self.parse_text_row(&line) };
            let (line_feeds, returns) = std::mem::take(&mut self.quoted_breaks);
            self.line += 1 + if self.line_end == Some(LineEnd::Lf) { line_feeds } else { returns };
            self.last_row = Some(range);
            if self.quoted {
                return Err(format_error("unterminated CSV quoted field"));
            }
            if !std::mem::take(&mut self.header) {
                return Ok(Some(row));
            }
            self.check_header(&row)?;
            self.last_row = None;
        }
        if last && std::mem::take(&mut self.header) {
            self.check_header(&self.parse_csv_row(b""))?;
        }
        Ok(None)
    }

    fn check_header(&self, row: &CopyRow) -> Result<()> {
        let Some(names) = &self.expected_header else { return Ok(()) };
        if row.len() != names.len() {
            let (found, expected) = (row.len(), names.len());
            return Err(format_error(format!(
                "wrong number of fields in header line: got {found}, expected {expected}"
            )));
        }
        let Some(at) = row.iter().zip(names).position(|(field, name)| field.as_deref() != Some(name.as_bytes())) else {
            return Ok(());
        };
        let found = match &row[at] {
            Some(field) => format!("\"{}\"", String::from_utf8_lossy(field)),
            None => format!("null value (\"{}\")", self.format.null),
        };
        let (number, expected) = (at + 1, &names[at]);
        Err(format_error(format!(
            "column name mismatch in header line field {number}: got {found}, expected \"{expected}\""
        )))
    }

    fn mark_end_of_data(&mut self) {
        (self.ended, self.pending, self.consumed, self.scanned) = (true, vec![], 0, 0);
    }

    fn next_binary_row(&mut self, last: bool) -> Result<Option<CopyRow>> {
        let pending = &self.pending[self.consumed..];
        if self.ended || (last && pending.is_empty() && !self.header) {
            return Ok(None);
        }
        let mut rest = pending;
        let read = if self.header { read_binary_header(&mut rest) } else { Ok(Some(())) };
        let row = match read? {
            Some(()) => read_binary_row(&mut rest)?,
            None => None,
        };
        let used = pending.len() - rest.len();
        match row {
            Some(row) => {
                (self.header, self.consumed, self.scanned) = (false, self.consumed + used, self.consumed + used);
                match row {
                    Some(row) => {
                        (self.line, self.last_row) = (self.line + 1, Some(0..0));
                        Ok(Some(row))
                    }
                    None if rest.is_empty() => {
                        self.mark_end_of_data();
                        Ok(None)
                    }
                    None => Err(format_error("received copy data after EOF marker")),
                }
            }
            None if last && self.header => Err(format_error("COPY file signature not recognized")),
            None if last => Err(format_error("unexpected EOF in COPY data")),
            None if pending.len() > ROW_BYTES_MAX => Err(row_too_long_error()),
            None => Ok(None),
        }
    }

    /// Consumes the next complete line, and returns where it is in `pending`, without its end.
    fn next_line(&mut self, last: bool) -> Result<Option<Range<usize>>> {
        let CopyFormat { layout, quote, escape, .. } = self.format;
        let (csv, start, mut at) = (layout == Layout::Csv, self.consumed, self.scanned);
        while !self.ended && at < self.pending.len() {
            let rest = &self.pending[at..];
            let plain = rest
                .iter()
                .take_while(|&&byte| !matches!(byte, b'\\' | b'\n' | b'\r') && byte != quote && byte != escape)
                .count();
            if plain > 0 {
                at += plain;
                continue;
            }
            let may_end_data = rest[0] == b'\\' && (!csv || at == start);
            let escapes = if csv { self.quoted && rest[0] == escape && escape != quote } else { rest[0] == b'\\' };
            // The meaning of these bytes depends on the next ones.
            let is_open = match rest {
                [b'\r'] => self.line_end != Some(LineEnd::Cr),
                [_] => escapes || may_end_data,
                [_, b'.'] => may_end_data,
                _ => false,
            };
            match rest {
                _ if is_open && !last => break,
                [_, b'.'] | [_, b'.', b'\n' | b'\r', ..] if may_end_data => {
                    self.ended = true;
                    return Ok((at > start).then_some(start..at));
                }
                [_, b'.', ..] if may_end_data && !csv => return Err(format_error("end-of-copy marker corrupt")),
                // A doubled quote needs no handling, because it toggles the quoted state twice.
                [_, next, ..] if escapes && (!csv || [quote, escape].contains(next)) => at += 1,
                [b'\n', ..] if self.quoted => self.quoted_breaks.0 += 1,
                [b'\r', ..] if self.quoted => self.quoted_breaks.1 += 1,
                [b'\n' | b'\r', ..] => {
                    let end = self.check_line_end(rest)?;
                    self.consumed = at + if end == LineEnd::CrLf { 2 } else { 1 };
                    (self.scanned, self.line_end) = (self.consumed, Some(end));
                    return Ok(Some(start..at));
                }
                [byte, ..] if csv && *byte == quote => self.quoted = !self.quoted,
                _ => {}
            }
            at += 1;
        }
        self.scanned = at;
        if !self.ended && self.pending.len() - start > ROW_BYTES_MAX {
            return Err(row_too_long_error());
        }
        if !last || self.ended || at == start {
            return Ok(None);
        }
        self.consumed = at;
        Ok(Some(start..at))
    }

    /// Returns the line end that `rest` starts with, if the data uses it. LF and CRLF may be mixed.
    fn check_line_end(&self, rest: &[u8]) -> Result<LineEnd> {
        let (name, escaped) = match (rest, self.line_end) {
            ([b'\n', ..], None | Some(LineEnd::Lf | LineEnd::CrLf)) => return Ok(LineEnd::Lf),
            ([b'\r', b'\n', ..], None | Some(LineEnd::Lf | LineEnd::CrLf)) => return Ok(LineEnd::CrLf),
            ([b'\r', ..], None | Some(LineEnd::Cr)) => return Ok(LineEnd::Cr),
            ([b'\n', ..], _) => ("newline", "\\n"),
            _ => ("carriage return", "\\r"),
        };
        Err(match self.format.layout {
            Layout::Csv => format_error(format!("unquoted {name} found in data"))
                .with_hint(format!("Use quoted CSV field to represent {name}.")),
            _ => format_error(format!("literal {name} found in data"))
                .with_hint(format!("Use \"{escaped}\" to represent {name}.")),
        })
    }

    fn parse_text_row(&self, text: &[u8]) -> CopyRow {
        let delimiter = self.format.delimiter;
        if !text.contains(&b'\\') {
            let fields = text.split(|byte| *byte == delimiter);
            return fields.map(|field| (field != self.format.null.as_bytes()).then(|| field.to_vec())).collect();
        }
        let mut row = Vec::new();
        let (mut raw, mut field) = (Vec::new(), Vec::new());
        let mut finish = |raw: &mut Vec<u8>, field: &mut Vec<u8>| {
            let value = std::mem::take(field);
            let is_null = std::mem::take(raw) == self.format.null.as_bytes();
            row.push((!is_null).then_some(value));
        };
        let mut bytes = text.iter().copied().peekable();
        while let Some(byte) = bytes.next() {
            if byte == delimiter {
                finish(&mut raw, &mut field);
                continue;
            }
            raw.push(byte);
            if byte != b'\\' {
                field.push(byte);
                continue;
            }
            let Some(letter) = bytes.next() else {
                raw.pop();
                break;
            };
            raw.push(letter);
            let mut number = |first: u32, radix: u32, digits_max: usize, mut digits: usize| {
                let mut value = first;
                while digits < digits_max
                    && let Some(digit) = bytes.peek().and_then(|byte| char::from(*byte).to_digit(radix))
                {
                    raw.extend(bytes.next());
                    (value, digits) = (value * radix + digit, digits + 1);
                }
                (value as u8, digits)
            };
            match letter {
                b'b' => field.push(0x08),
                b'f' => field.push(0x0c),
                b'n' => field.push(b'\n'),
                b'r' => field.push(b'\r'),
                b't' => field.push(b'\t'),
                b'v' => field.push(0x0b),
                b'0'..=b'7' => field.push(number(u32::from(letter - b'0'), 8, 3, 1).0),
                b'x' => match number(0, 16, 2, 0) {
                    (_, 0) => field.push(b'x'),
                    (byte, _) => field.push(byte),
                },
                other => field.push(other),
            }
        }
        finish(&mut raw, &mut field);
        row
    }

    fn parse_csv_row(&self, text: &[u8]) -> CopyRow {
        let CopyFormat { delimiter, quote, escape, .. } = self.format;
        let mut row = Vec::new();
        let (mut field, mut quoted, mut was_quoted) = (Vec::new(), false, false);
        let mut finish = |field: &mut Vec<u8>, was_quoted: &mut bool| {
            let value = std::mem::take(field);
            let is_forced = |columns: &[bool]| !self.header && columns.get(row.len()) == Some(&true);
            let may_be_null =
                if std::mem::take(was_quoted) { is_forced(&self.force_null) } else { !is_forced(&self.force_not_null) };
            let is_null = may_be_null && value == self.format.null.as_bytes();
            row.push((!is_null).then_some(value));
        };
        if !text.contains(&quote) {
            text.split(|byte| *byte == delimiter).for_each(|field| finish(&mut field.to_vec(), &mut false));
            return row;
        }
        let mut bytes = text.iter().copied().peekable();
        while let Some(byte) = bytes.next() {
            match byte {
                byte if quoted && byte == escape && bytes.peek().is_some_and(|next| [quote, escape].contains(next)) => {
                    field.extend(bytes.next());
                }
                byte if byte == quote => (quoted, was_quoted) = (!quoted, true),
                byte if !quoted && byte == delimiter => finish(&mut field, &mut was_quoted),
                byte => field.push(byte),
            }
        }
        finish(&mut field, &mut was_quoted);
        row
    }
}

pub(super) fn format_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message)
}

fn row_too_long_error() -> SqlError {
    format_error(format!("a row of COPY data is longer than {ROW_BYTES_MAX} bytes"))
}

/// Consumes `bytes` bytes from the front of `rest`, or returns `None` if it is too short.
fn take_bytes<'a>(rest: &mut &'a [u8], bytes: usize) -> Option<&'a [u8]> {
    let (cut, behind) = rest.split_at_checked(bytes)?;
    *rest = behind;
    Some(cut)
}

fn take_array<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    take_bytes(rest, N)?.try_into().ok()
}

/// Consumes the binary file header. Returns `None` if it is incomplete.
fn read_binary_header(rest: &mut &[u8]) -> Result<Option<()>> {
    let Some(signature) = take_bytes(rest, BINARY_SIGNATURE.len()) else { return Ok(None) };
    if signature != BINARY_SIGNATURE {
        return Err(format_error("COPY file signature not recognized"));
    }
    let (Some(flags), Some(length)) = (take_array(rest), take_array(rest)) else { return Ok(None) };
    // The upper 16 flag bits are critical flags that a reader must understand. None are supported.
    if u32::from_be_bytes(flags) >> 16 != 0 {
        return Err(format_error("unrecognized critical flags in COPY file header"));
    }
    match usize::try_from(i32::from_be_bytes(length)) {
        Ok(length) => Ok(take_bytes(rest, length).map(|_| ())),
        Err(_) => Err(format_error("invalid COPY file header (missing length)")),
    }
}

/// Consumes one binary row. Returns `None` if it is incomplete, and `Some(None)` at the end-of-data marker.
fn read_binary_row(rest: &mut &[u8]) -> Result<Option<Option<CopyRow>>> {
    let Some(count) = take_array(rest).map(i16::from_be_bytes) else { return Ok(None) };
    if count == -1 {
        return Ok(Some(None));
    }
    let mut row = CopyRow::new();
    for _ in 0..count {
        let Some(length) = take_array(rest).map(i32::from_be_bytes) else { return Ok(None) };
        let field = match usize::try_from(length) {
            Ok(length) => match take_bytes(rest, length) {
                Some(bytes) => Some(bytes.to_vec()),
                None => return Ok(None),
            },
            Err(_) if length == -1 => None,
            Err(_) => return Err(format_error("invalid field size")),
        };
        row.push(field);
    }
    Ok(Some(Some(row)))
}
