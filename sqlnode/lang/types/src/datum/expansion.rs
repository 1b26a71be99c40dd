//! Limits the memory that numbers expand to in one array or JSON document. `1e131071` is 8 bytes of text but 54 kB in
//! memory.

use super::size_limits::SizeCounter;
use super::{Numeric, Value};
use crate::error::{Result, SqlError, SqlState};

/// The in-memory size up to which a number is proportionate to its text, and does not count against the expansion
/// limit.
const EXEMPT_NUMBER_BYTES: usize = 64;
/// Maximum total bytes by which the numbers in one array or JSON document may exceed an ordinary number's size in
/// memory.
const EXPANSION_BYTES_MAX: usize = 16 << 20;

/// Tracks the memory expansion of numbers while one value is decoded.
#[derive(Default)]
pub(super) struct ExpansionLimit(usize, SizeCounter);

impl ExpansionLimit {
    pub(super) fn count_number(&mut self, number: Numeric) -> Result<Numeric> {
        self.charge_bytes(number.memory_bytes()).map(|()| number)
    }

    /// Counts an element or field that was decoded from `read_bytes` bytes of input.
    pub(super) fn count_element(&mut self, value: Value, read_bytes: usize) -> Result<Value> {
        rockpool_budget::checkpoint();
        // A field can be one byte of input.
        let value = if matches!(value, Value::Record(_)) { self.1.count_element(value)? } else { value };
        self.charge_bytes(numeric_memory_bytes(&value).saturating_sub(read_bytes * EXEMPT_NUMBER_BYTES)).map(|()| value)
    }

    fn charge_bytes(&mut self, bytes: usize) -> Result<()> {
        self.0 += bytes.saturating_sub(EXEMPT_NUMBER_BYTES);
        if self.0 > EXPANSION_BYTES_MAX {
            let message = format!("the numbers in one value take more than {EXPANSION_BYTES_MAX} bytes");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(())
    }
}

fn numeric_memory_bytes(value: &Value) -> usize {
    match value {
        Value::Numeric(number) => number.memory_bytes(),
        Value::Jsonb(json) => json.memory_bytes(),
        Value::Array(array) => array.values.iter().map(numeric_memory_bytes).sum(),
        Value::Record(record) => record.iter().map(|(_, field)| numeric_memory_bytes(field)).sum(),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use crate::{SqlState, TextContext, Type, decode_binary, decode_text};

    #[test]
    fn limits_memory_expansion_of_numbers() {
        let (many, numbers) = (["1e30000"; 2_000].join(","), Type::array_of(Type::Numeric(None)));
        let text = |text: String, ty| decode_text(&text, ty, &TextContext::utc());
        let head = [1, 0, 1_700, 2_000, 1].map(i32::to_be_bytes).concat();
        let binary = [head, [0, 10, 1, 7_500, 0, 0, 1].map(i16::to_be_bytes).concat().repeat(2_000)].concat();
        let read = [
            text(format!("{{{many}}}"), &numbers),
            text(format!("[{many}]"), &Type::Jsonb),
            decode_binary(&binary, &numbers),
        ];
        assert_eq!(read.map(|read| read.err().map(|error| error.state)), [Some(SqlState::PROGRAM_LIMIT_EXCEEDED); 3]);
    }
}
