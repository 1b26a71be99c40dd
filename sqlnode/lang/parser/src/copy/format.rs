//! COPY format options, and encoding of rows as text, CSV or binary.

use rockpool_types::{Encoding, Result, SqlError, SqlState};

/// The signature that starts binary COPY data. It is followed by 32 bits of flags and the header extension's length.
pub(super) const BINARY_SIGNATURE: &[u8; 11] = b"PGCOPY\n\xff\r\n\0";

/// The value of COPY's FORMAT option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    Text,
    Csv,
    Binary,
}

/// The value of COPY's HEADER option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Header {
    Absent,
    Present,
    /// The line must name the copied columns.
    Match,
}

/// The columns that a FORCE option applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ColumnSet {
    All,
    Named(Vec<String>),
}

/// What follows the name of a COPY option.
pub(super) enum OptionValue {
    Absent,
    Text(String),
    Columns(ColumnSet),
}

/// The format options of a COPY statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyFormat {
    pub(super) layout: Layout,
    pub(super) header: Header,
    pub(super) delimiter: u8,
    pub(super) null: String,
    pub(super) quote: u8,
    pub(super) escape: u8,
    /// The encoding of the data, if it is not the client's.
    pub(super) encoding: Option<Encoding>,
    pub(super) force_quote: ColumnSet,
    pub(super) force_null: ColumnSet,
    pub(super) force_not_null: ColumnSet,
}

const OPTION_NAMES: [&str; 11] = [
    "format",
    "freeze",
    "delimiter",
    "null",
    "header",
    "quote",
    "escape",
    "encoding",
    "force_quote",
    "force_null",
    "force_not_null",
];

fn invalid_parameter_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn syntax_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

fn unavailable_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

/// The options of one statement, each known and given once.
struct Options(Vec<(String, OptionValue)>);

impl Options {
    fn new(options: Vec<(String, OptionValue)>) -> Result<Options> {
        for (at, (name, _)) in options.iter().enumerate() {
            if !OPTION_NAMES.contains(&name.as_str()) {
                return Err(syntax_error(format!("option \"{name}\" not recognized")));
            }
            if options[..at].iter().any(|(earlier, _)| earlier == name) {
                return Err(syntax_error("conflicting or redundant options"));
            }
        }
        Ok(Options(options))
    }

    fn get(&self, name: &str) -> Option<&OptionValue> {
        self.0.iter().find(|option| option.0 == name).map(|option| &option.1)
    }

    fn text(&self, name: &str) -> Result<Option<&str>> {
        match self.get(name) {
            None => Ok(None),
            Some(OptionValue::Text(text)) => Ok(Some(text)),
            Some(_) => Err(syntax_error(format!("{name} requires a parameter"))),
        }
    }

    fn byte(&self, name: &str) -> Result<Option<u8>> {
        match self.text(name)?.map(str::as_bytes) {
            None => Ok(None),
            Some([b'\n' | b'\r']) => {
                Err(invalid_parameter_error(format!("COPY {name} cannot be newline or carriage return")))
            }
            Some([byte]) => Ok(Some(*byte)),
            Some(_) => Err(unavailable_error(format!("COPY {name} must be a single one-byte character"))),
        }
    }

    fn boolean(&self, name: &str) -> Result<bool> {
        let is = |text: &str, words: [&str; 3]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
        match self.get(name) {
            None => Ok(false),
            Some(OptionValue::Absent) => Ok(true),
            Some(OptionValue::Text(text)) if is(text, ["true", "on", "1"]) => Ok(true),
            Some(OptionValue::Text(text)) if is(text, ["false", "off", "0"]) => Ok(false),
            Some(_) => Err(syntax_error(format!("{name} requires a Boolean value"))),
        }
    }

    fn header(&self, from_client: bool) -> Result<Header> {
        match self.get("header") {
            Some(OptionValue::Text(text)) if text.eq_ignore_ascii_case("match") => match from_client {
                true => Ok(Header::Match),
                false => Err(unavailable_error("cannot use \"match\" with HEADER in COPY TO")),
            },
            _ => Ok(if self.boolean("header")? { Header::Present } else { Header::Absent }),
        }
    }

    fn columns(&self, name: &str, is_available: bool, direction: &str) -> Result<ColumnSet> {
        match self.get(name) {
            None => Ok(ColumnSet::Named(Vec::new())),
            Some(OptionValue::Columns(columns)) if *columns != ColumnSet::All || name == "force_quote" => {
                let message = format!("COPY {} only available using COPY {direction}", name.replace('_', " "));
                if is_available { Ok(columns.clone()) } else { Err(unavailable_error(message)) }
            }
            Some(_) => {
                Err(invalid_parameter_error(format!("argument to option \"{name}\" must be a list of column names")))
            }
        }
    }

    fn encoding(&self) -> Result<Option<Encoding>> {
        let invalid = || invalid_parameter_error("argument to option \"encoding\" must be a valid encoding name");
        self.text("encoding")?.map(|name| Encoding::by_name(name)?.ok_or_else(invalid)).transpose()
    }
}

impl CopyFormat {
    pub(super) fn from_options(options: Vec<(String, OptionValue)>, from_client: bool) -> Result<Self> {
        let options = Options::new(options)?;
        let layout = match options.text("format")? {
            None | Some("text") => Layout::Text,
            Some("csv") => Layout::Csv,
            Some("binary") => Layout::Binary,
            Some(other) => return Err(invalid_parameter_error(format!("COPY format \"{other}\" not recognized"))),
        };
        // FREEZE is accepted and ignored, since the storage engine has no tuple freezing.
        options.boolean("freeze")?;
        let given = |names: &[&'static str]| names.iter().copied().find(|name| options.get(name).is_some());
        if let Some(name) = given(&["delimiter", "null"]).filter(|_| layout == Layout::Binary) {
            return Err(syntax_error(format!("cannot specify {} in BINARY mode", name.to_uppercase())));
        }
        let csv = layout == Layout::Csv;
        if let Some(name) = given(&["quote", "escape", "force_quote", "force_null", "force_not_null"]).filter(|_| !csv)
        {
            return Err(unavailable_error(format!("COPY {} available only in CSV mode", name.replace('_', " "))));
        }
        let quote = options.byte("quote")?.unwrap_or(b'"');
        let format = CopyFormat {
            layout,
            header: options.header(from_client)?,
            delimiter: options.byte("delimiter")?.unwrap_or(if csv { b',' } else { b'\t' }),
            null: options.text("null")?.unwrap_or(if csv { "" } else { "\\N" }).to_owned(),
            quote,
            escape: options.byte("escape")?.unwrap_or(quote),
            encoding: options.encoding()?,
            force_quote: options.columns("force_quote", !from_client, "TO")?,
            force_null: options.columns("force_null", from_client, "FROM")?,
            force_not_null: options.columns("force_not_null", from_client, "FROM")?,
        };
        format.check_unambiguous().map(|()| format)
    }

    fn check_unambiguous(&self) -> Result<()> {
        let (csv, delimiter) = (self.layout == Layout::Csv, char::from(self.delimiter));
        Err(if self.is_binary() && self.has_header() {
            unavailable_error("cannot specify HEADER in BINARY mode")
        } else if self.null.contains(['\n', '\r']) {
            invalid_parameter_error("COPY null representation cannot use newline or carriage return")
        } else if !csv && matches!(delimiter, 'a'..='z' | '0'..='9' | '\\' | '.') {
            invalid_parameter_error(format!("COPY delimiter cannot be \"{delimiter}\""))
        } else if csv && self.delimiter == self.quote {
            invalid_parameter_error("COPY delimiter and quote must be different")
        } else if self.null.contains(delimiter) {
            unavailable_error("COPY delimiter must not appear in the NULL specification")
        } else if csv && self.null.contains(char::from(self.quote)) {
            unavailable_error("CSV quote character must not appear in the NULL specification")
        } else {
            return Ok(());
        })
    }

    /// Returns true if a line of column names precedes the rows.
    pub fn has_header(&self) -> bool {
        self.header != Header::Absent
    }

    /// Returns true if fields use the binary encoding of their types.
    pub fn is_binary(&self) -> bool {
        self.layout == Layout::Binary
    }

    /// Returns the file header that precedes the rows. It is empty except in the binary format.
    pub fn head(&self) -> Vec<u8> {
        if self.is_binary() { [&BINARY_SIGNATURE[..], &[0; 8]].concat() } else { Vec::new() }
    }

    /// Returns the file trailer that follows the rows. It is empty except in the binary format.
    pub fn tail(&self) -> &'static [u8] {
        if self.is_binary() { &[0xff, 0xff] } else { &[] }
    }

    /// Writes one row, with a newline in the text and CSV formats. Fields must already be encoded as text or binary.
    pub fn write_row(&self, fields: &[Option<&[u8]>], out: &mut Vec<u8>) {
        self.write_fields(fields, &[], out);
    }

    pub(super) fn write_fields(&self, fields: &[Option<&[u8]>], force_quote: &[bool], out: &mut Vec<u8>) {
        if self.is_binary() {
            // The casts can't overflow: column counts are limited, and a field fits in the statement's memory budget.
            out.extend((fields.len() as i16).to_be_bytes());
            for field in fields {
                out.extend(field.map_or(-1, |bytes| bytes.len() as i32).to_be_bytes());
                out.extend(field.unwrap_or_default());
            }
            return;
        }
        for (at, field) in fields.iter().enumerate() {
            if at > 0 {
                out.push(self.delimiter);
            }
            match field {
                None => out.extend(self.null.as_bytes()),
                Some(text) if self.layout == Layout::Csv => {
                    let looks_like_the_end = fields.len() == 1 && *text == b"\\.";
                    self.write_quoted(text, looks_like_the_end || force_quote.get(at) == Some(&true), out);
                }
                Some(text) => self.write_escaped(text, out),
            }
        }
        out.push(b'\n');
    }

    fn write_quoted(&self, text: &[u8], force: bool, out: &mut Vec<u8>) {
        let special = |byte: &u8| [self.delimiter, self.quote, b'\n', b'\r'].contains(byte);
        if !force && text != self.null.as_bytes() && !text.iter().any(special) {
            return out.extend(text);
        }
        out.push(self.quote);
        for &byte in text {
            if byte == self.quote || byte == self.escape {
                out.push(self.escape);
            }
            out.push(byte);
        }
        out.push(self.quote);
    }

    fn write_escaped(&self, text: &[u8], out: &mut Vec<u8>) {
        for &byte in text {
            let letter = match byte {
                0x08 => b'b',
                0x0c => b'f',
                b'\n' => b'n',
                b'\r' => b'r',
                b'\t' => b't',
                0x0b => b'v',
                b'\\' => b'\\',
                byte if byte == self.delimiter => byte,
                byte => {
                    out.push(byte);
                    continue;
                }
            };
            out.extend([b'\\', letter]);
        }
    }
}
