//! Runs of rows in the store's temporary storage. Intermediate rows have no declared types, so each value has a tag.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use rockpool_catalog::session::Row;
use rockpool_types::codec::{decode_value, encode_value};
use rockpool_types::{Array, Record, Result, Scratch, SqlError, Type, Value};

/// A run is a stream of bytes, stored in chunks of this size.
const CHUNK_BYTES: usize = 16 << 10;

/// What is needed to decode a value, besides its bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Shape {
    Null,
    Scalar(Type),
    Array(Type),
    Record(Vec<Type>, Option<Arc<[String]>>),
}

/// Clones share the storage, which is freed with the last of them.
#[derive(Clone)]
pub(super) struct SpillFile(Rc<RefCell<Contents>>);

struct Contents {
    scratch: Box<dyn Scratch>,
    chunk_count: u64,
    /// The shapes by tag. A statement has few.
    shapes: Vec<Shape>,
    tags: BTreeMap<Shape, usize>,
}

/// The rows of a run, which can be read once.
pub(super) struct Run {
    file: SpillFile,
    chunks: Range<u64>,
    buffer: Vec<u8>,
    read_bytes: usize,
}

impl SpillFile {
    pub(super) fn new(scratch: Box<dyn Scratch>) -> Self {
        SpillFile(Rc::new(RefCell::new(Contents { scratch, chunk_count: 0, shapes: vec![], tags: BTreeMap::new() })))
    }

    /// Stores rows as a run. They may come from other runs of this file.
    pub(super) fn write_run(&self, rows: impl Iterator<Item = Result<Row>>) -> Result<Run> {
        let (first, mut buffer) = (self.0.borrow().chunk_count, Vec::new());
        for row in rows {
            let row = row?;
            let mut contents = self.0.borrow_mut();
            write_with_length(&mut buffer, |out| contents.encode_values(row.iter(), out))?;
            let full_bytes = buffer.len() - buffer.len() % CHUNK_BYTES;
            contents.append(buffer.drain(..full_bytes).as_slice())?;
        }
        let mut contents = self.0.borrow_mut();
        contents.append(&buffer)?;
        Ok(Run { file: self.clone(), chunks: first..contents.chunk_count, buffer: vec![], read_bytes: 0 })
    }
}

impl Run {
    pub(super) fn next_row(&mut self) -> Result<Option<Row>> {
        let contents = self.file.0.borrow();
        loop {
            let mut rest = &self.buffer[self.read_bytes..];
            if let Some(mut row) = read_with_length(&mut rest) {
                self.read_bytes = self.buffer.len() - rest.len();
                return contents.decode_values(&mut row).map(Some).ok_or_else(damaged_error);
            }
            self.buffer.drain(..std::mem::take(&mut self.read_bytes));
            match self.chunks.next() {
                Some(chunk) => {
                    self.buffer.extend(contents.scratch.get(&chunk.to_be_bytes())?.ok_or_else(damaged_error)?)
                }
                None if self.buffer.is_empty() => return Ok(None),
                None => return Err(damaged_error()),
            }
        }
    }
}

impl Contents {
    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        for chunk in bytes.chunks(CHUNK_BYTES) {
            self.scratch.put(self.chunk_count.to_be_bytes().to_vec(), chunk.to_vec())?;
            self.chunk_count += 1;
        }
        Ok(())
    }

    fn encode_values<'v>(
        &mut self,
        mut values: impl ExactSizeIterator<Item = &'v Value>,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        write_number(values.len(), out);
        values.try_for_each(|value| self.encode(value, out))
    }

    fn encode(&mut self, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        let tag = self.tags.entry(shape_of(value)).or_insert_with_key(|shape| {
            self.shapes.push(shape.clone());
            self.shapes.len() - 1
        });
        write_number(*tag, out);
        match value {
            Value::Null => Ok(()),
            Value::Array(array) => {
                write_number(array.dimensions.len(), out);
                for (length, lower) in &array.dimensions {
                    write_number(*length, out);
                    write_number(*lower as usize, out);
                }
                self.encode_values(array.values.iter(), out)
            }
            Value::Record(record) => self.encode_values(record.iter().map(|(_, field)| field), out),
            scalar => write_with_length(out, |out| encode_value(scalar, out)),
        }
    }

    fn decode_values(&self, rest: &mut &[u8]) -> Option<Row> {
        let count = read_number(rest)?;
        let mut values = Row::with_capacity(count.min(rest.len()));
        for _ in 0..count {
            values.push(self.decode(rest)?);
        }
        Some(values)
    }

    fn decode(&self, rest: &mut &[u8]) -> Option<Value> {
        Some(match self.shapes.get(read_number(rest)?)? {
            Shape::Null => Value::Null,
            Shape::Scalar(ty) => decode_value(read_with_length(rest)?, ty).ok()?,
            Shape::Array(element) => {
                let dimensions = (0..read_number(rest)?).map(|_| Some((read_number(rest)?, read_number(rest)? as i32)));
                let dimensions = dimensions.collect::<Option<_>>()?;
                Value::Array(Arc::new(Array {
                    element: element.clone(),
                    dimensions,
                    values: self.decode_values(rest)?,
                }))
            }
            Shape::Record(types, names) => {
                let fields = types.iter().cloned().zip(self.decode_values(rest)?).collect();
                Value::Record(Arc::new(Record { fields, names: names.clone() }))
            }
        })
    }
}

fn shape_of(value: &Value) -> Shape {
    Shape::Scalar(match value {
        Value::Null => return Shape::Null,
        Value::Array(array) => return Shape::Array(array.element.clone()),
        Value::Record(record) => {
            return Shape::Record(record.iter().map(|(ty, _)| ty.clone()).collect(), record.names.clone());
        }
        Value::Bool(_) => Type::Bool,
        Value::CharByte(_) => Type::CharByte,
        Value::Int2(_) => Type::Int2,
        Value::Int4(_) => Type::Int4,
        Value::Int8(_) => Type::Int8,
        Value::Float4(_) => Type::Float4,
        Value::Float8(_) => Type::Float8,
        Value::Text(_) => Type::Text,
        Value::Bytea(_) => Type::Bytea,
        Value::Uuid(_) => Type::Uuid,
        Value::Date(_) => Type::Date,
        Value::Jsonb(_) => Type::Jsonb,
        Value::Oid(_) => Type::Oid,
        Value::Numeric(_) => Type::Numeric(None),
        Value::Timestamptz(_) => Type::Timestamptz(None),
        Value::Timestamp(_) => Type::Timestamp(None),
        Value::Time(_) => Type::Time(None),
        Value::Interval(_) => Type::Interval(None),
    })
}

fn write_number(number: usize, out: &mut Vec<u8>) {
    out.extend((number as u32).to_le_bytes());
}

fn read_number(rest: &mut &[u8]) -> Option<usize> {
    let (number, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(u32::from_le_bytes(*number) as usize)
}

fn write_with_length(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Result<()> {
    write_number(0, out);
    let start = out.len();
    write(out)?;
    let length = ((out.len() - start) as u32).to_le_bytes();
    out[start - length.len()..start].copy_from_slice(&length);
    Ok(())
}

fn read_with_length<'b>(rest: &mut &'b [u8]) -> Option<&'b [u8]> {
    let length = read_number(rest)?;
    rest.split_off(..length)
}

pub(super) fn damaged_error() -> SqlError {
    SqlError::internal("the statement's temporary rows are damaged")
}
