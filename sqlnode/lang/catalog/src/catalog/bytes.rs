//! Binary encoding of catalog entries: a format byte, then the fields in order. Lengths and counts are `u32`, and all
//! integers are big-endian.

use rockpool_types::codec::{decode_value, encode_value};
use rockpool_types::{Result, SqlError, Type, Value};

/// The catalog format version, incremented when a field is added. `compat` converts earlier formats.
pub const CATALOG_FORMAT_VERSION: u8 = 3;
/// The format of a table that has a job, or a column with a value for older rows: the fields of the current format,
/// followed by those. It is written only from cluster version 4, and only for such tables.
pub const EXTENDED_TABLE_FORMAT: u8 = 4;
/// The format of a table that needs cluster version 6: the extended format, followed by the newer fields.
pub const VERSION_6_TABLE_FORMAT: u8 = 5;
/// The format of a table that needs cluster version 7: that of version 6, followed by the newer fields.
pub const VERSION_7_TABLE_FORMAT: u8 = 6;

pub struct Writer(Vec<u8>);

impl Default for Writer {
    fn default() -> Self {
        Writer::new()
    }
}

impl Writer {
    pub fn new() -> Self {
        Writer::with_format(CATALOG_FORMAT_VERSION)
    }

    pub fn with_format(format: u8) -> Self {
        Writer(vec![format])
    }

    pub fn finish(self) -> Vec<u8> {
        self.0
    }

    pub fn write_byte(&mut self, byte: u8) {
        self.0.push(byte);
    }

    pub fn write_bool(&mut self, flag: bool) {
        self.write_byte(u8::from(flag));
    }

    pub fn write_u32(&mut self, number: u32) {
        self.0.extend(number.to_be_bytes());
    }

    pub fn write_i64(&mut self, number: i64) {
        self.0.extend(number.to_be_bytes());
    }

    pub fn write_count(&mut self, count: usize) {
        self.write_u32(u32::try_from(count).expect("statement size limits keep counts within u32"));
    }

    pub fn write_bytes(&mut self, bytes: &[u8]) {
        self.write_count(bytes.len());
        self.0.extend(bytes);
    }

    pub fn write_text(&mut self, text: &str) {
        self.write_bytes(text.as_bytes());
    }

    pub fn write_optional<T>(&mut self, item: Option<&T>, write: impl FnOnce(&mut Self, &T)) {
        self.write_bool(item.is_some());
        if let Some(item) = item {
            write(self, item);
        }
    }

    pub fn write_column_positions(&mut self, positions: &[usize]) {
        self.write_count(positions.len());
        positions.iter().for_each(|&position| self.write_count(position));
    }

    pub fn write_type(&mut self, ty: &Type) {
        self.write_u32(ty.oid());
        self.write_u32(ty.typmod() as u32);
    }

    /// Writes a value without its type, which the reader must know.
    pub fn write_value(&mut self, value: &Value) -> Result<()> {
        self.write_bool(!value.is_null());
        if !value.is_null() {
            let mut bytes = Vec::new();
            encode_value(value, &mut bytes)?;
            self.write_bytes(&bytes);
        }
        Ok(())
    }
}

pub struct Reader<'a> {
    rest: &'a [u8],
    /// Looks up user-defined types. Without it they are left unresolved.
    pub types: Option<&'a dyn Fn(u32) -> Option<Type>>,
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Result<Self> {
        match bytes.split_first() {
            Some((&CATALOG_FORMAT_VERSION, rest)) => Ok(Reader { rest, types: None }),
            Some((format, _)) => Err(SqlError::corrupted(format!(
                "a catalog entry has format {format}, and this program reads formats up to {VERSION_7_TABLE_FORMAT}: use a later release"
            ))),
            None => Err(SqlError::corrupted("empty catalog entry")),
        }
    }

    /// Creates a reader for the bytes after the format byte, which the caller has checked.
    pub fn after_format_byte(rest: &'a [u8]) -> Self {
        Reader { rest, types: None }
    }

    pub fn is_at_end(&self) -> bool {
        self.rest.is_empty()
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        let (taken, rest) =
            self.rest.split_at_checked(count).ok_or_else(|| SqlError::corrupted("catalog entry ends too early"))?;
        self.rest = rest;
        Ok(taken)
    }

    pub fn read_byte(&mut self) -> Result<u8> {
        Ok(self.take(1)?[0])
    }

    pub fn read_bool(&mut self) -> Result<bool> {
        Ok(self.read_byte()? != 0)
    }

    pub fn read_u32(&mut self) -> Result<u32> {
        Ok(u32::from_be_bytes(self.take(4)?.try_into().expect("four bytes were taken")))
    }

    pub fn read_i64(&mut self) -> Result<i64> {
        Ok(i64::from_be_bytes(self.take(8)?.try_into().expect("eight bytes were taken")))
    }

    pub fn read_count(&mut self) -> Result<usize> {
        Ok(self.read_u32()? as usize)
    }

    pub fn read_bytes(&mut self) -> Result<&'a [u8]> {
        let length = self.read_count()?;
        self.take(length)
    }

    pub fn read_text(&mut self) -> Result<String> {
        String::from_utf8(self.read_bytes()?.to_vec()).map_err(|_| SqlError::corrupted("catalog entry is not UTF-8"))
    }

    pub fn read_optional<T>(&mut self, item: impl FnOnce(&mut Self) -> Result<T>) -> Result<Option<T>> {
        Ok(if self.read_bool()? { Some(item(self)?) } else { None })
    }

    pub fn read_list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let count = self.read_count()?;
        let mut items = Vec::new();
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    pub fn read_column_positions(&mut self) -> Result<Vec<usize>> {
        self.read_list(Self::read_count)
    }

    pub fn read_type(&mut self) -> Result<Type> {
        let (oid, modifier) = (self.read_u32()?, self.read_u32()? as i32);
        let user_defined = || match self.types {
            Some(find) => find(oid),
            None => (oid >= super::FIRST_USER_OID).then(|| Type::unresolved_oid(oid)),
        };
        Type::from_oid(oid, modifier)
            .or_else(user_defined)
            .ok_or_else(|| SqlError::corrupted(format!("unknown type {oid} in the catalog")))
    }

    /// Reads a value of the given type.
    pub fn read_value(&mut self, ty: &Type) -> Result<Value> {
        Ok(self.read_optional(|r| decode_value(r.read_bytes()?, ty))?.unwrap_or(Value::Null))
    }
}
