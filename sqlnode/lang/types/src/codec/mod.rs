//! Storage encodings of SQL values.
//!
//! ```text
//!   key   order-preserving; equal values have equal bytes, so values that differ only in how they print
//!         (1.0 and 1.00) may decode in another form
//!   row   lossless, indexed by column id; columns may be added later
//! ```
//!
//! Index entries use the key encoding, and the row itself is read with the row encoding. Both decoders accept arbitrary
//! bytes and return [`SqlState::DATA_CORRUPTED`](crate::SqlState::DATA_CORRUPTED) rather than panic.

mod inverted;
mod key;
mod record;
mod row;
#[cfg(test)]
mod testing;

pub use inverted::{InvertedClass, TermSearch};
pub use key::{KeyOrder, decode_key, encode_key, key_is_exact, key_is_ordered, prefix_end};
pub use row::{ColumnId, RowReader, decode_value, encode_row, encode_value};
