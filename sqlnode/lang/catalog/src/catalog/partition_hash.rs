//! The hash of a partition key, which is the same as in PostgreSQL.
//!
//! A dump loads each row straight into its partition, so both systems must choose the same one. Stored rows depend on
//! these values too, which therefore never change.

use rockpool_types::func::hash_value;
use rockpool_types::{Type, Value};

const SEED: u64 = 0x7a5b_2236_7996_dcfd;
const COMBINING_OFFSET: u64 = 0x49a0_f4dd_15e5_a8e3;

/// Returns true for the types that `hash_key` knows.
pub fn is_hashable(ty: &Type) -> bool {
    use Type::*;
    matches!(ty, Bool | Int2 | Int4 | Int8 | Oid | Float4 | Float8 | Numeric(_) | Uuid | Bytea)
        || matches!(ty, Text | Varchar(_) | Char(_) | Name | Date | Time(_) | Timestamp(_) | Timestamptz(_))
}

pub(super) fn hash_key(key: &[Value]) -> u64 {
    key.iter()
        .filter_map(|value| hash_value(value, SEED))
        .fold(0, |all, one| all ^ one.wrapping_add(COMBINING_OFFSET).wrapping_add(all << 54).wrapping_add(all >> 7))
}
