//! The hash of a partition key: Bob Jenkins's lookup3, with the constants and encodings that give PostgreSQL's values.
//!
//! A dump loads each row straight into its partition, so both systems must choose the same one. Stored rows depend on
//! these values too, which therefore never change.

use rockpool_types::{Numeric, Type, Value, encode_binary};

const SEED: u64 = 0x7a5b_2236_7996_dcfd;
const INITIAL_STATE: u32 = 0x9e37_79b9 + 3_923_095;
const COMBINING_OFFSET: u64 = 0x49a0_f4dd_15e5_a8e3;

/// Returns true for the types that [`hash_key`] knows.
pub fn is_hashable(ty: &Type) -> bool {
    use Type::*;
    matches!(ty, Bool | Int2 | Int4 | Int8 | Oid | Float4 | Float8 | Numeric(_) | Uuid | Bytea)
        || matches!(ty, Text | Varchar(_) | Char(_) | Name | Date | Time(_) | Timestamp(_) | Timestamptz(_))
}

pub(super) fn hash_key(key: &[Value]) -> u64 {
    key.iter()
        .filter_map(hash_value)
        .fold(0, |all, one| all ^ one.wrapping_add(COMBINING_OFFSET).wrapping_add(all << 54).wrapping_add(all >> 7))
}

/// Returns `None` for NULL, which adds nothing to a key's hash.
fn hash_value(value: &Value) -> Option<u64> {
    Some(match value {
        Value::Bool(truth) => hash_integer(i64::from(*truth)),
        Value::Date(days) => hash_integer(i64::from(*days)),
        Value::Time(micros) | Value::Timestamp(micros) | Value::Timestamptz(micros) => hash_integer(*micros),
        Value::Float4(number) => hash_float(f64::from(*number)),
        Value::Float8(number) => hash_float(*number),
        Value::Numeric(Numeric::Finite { .. }) => hash_finite_numeric(value),
        Value::Numeric(_) => SEED,
        Value::Text(text) => hash_bytes(text.as_bytes()),
        Value::Bytea(bytes) => hash_bytes(bytes),
        Value::Uuid(id) => hash_bytes(id.as_bytes()),
        other => hash_integer(other.as_i64()?),
    })
}

/// Folds an integer to 32 bits in a way that keeps those that already fit.
fn hash_integer(number: i64) -> u64 {
    let high = (number >> 32) as u32;
    hash_bytes(&(number as u32 ^ if number < 0 { !high } else { high }).to_le_bytes())
}

fn hash_float(number: f64) -> u64 {
    const QUIET_NAN: u64 = 0x7ff8 << 48;
    let bits = if number.is_nan() { QUIET_NAN } else { number.to_bits() };
    if number == 0.0 { SEED } else { hash_bytes(&bits.to_le_bytes()) }
}

/// Hashes the significant base-10,000 digits and the weight, which the wire format holds after its count.
fn hash_finite_numeric(value: &Value) -> u64 {
    let mut wire = Vec::new();
    encode_binary(value, &Type::Numeric(None), &mut wire);
    let words: Vec<i16> = wire.chunks_exact(2).map(|pair| i16::from_be_bytes([pair[0], pair[1]])).collect();
    match words.as_slice() {
        [_, weight, _, _, digits @ ..] if !digits.is_empty() => {
            let bytes: Vec<u8> = digits.iter().flat_map(|digit| digit.to_le_bytes()).collect();
            hash_bytes(&bytes) ^ i64::from(*weight) as u64
        }
        _ => SEED - 1,
    }
}

fn hash_bytes(bytes: &[u8]) -> u64 {
    let mut state = [INITIAL_STATE.wrapping_add(bytes.len() as u32); 3];
    add_block(&mut state, &SEED.rotate_left(32).to_le_bytes());
    mix(&mut state);
    let mut blocks = bytes.chunks_exact(12);
    for block in &mut blocks {
        add_block(&mut state, block);
        mix(&mut state);
    }
    // The last block leaves the lowest byte of its third word empty.
    let (head, tail) = blocks.remainder().split_at(blocks.remainder().len().min(8));
    add_block(&mut state, head.iter().chain(&[0]).chain(tail));
    for (round, bits) in [14, 11, 25, 16, 4, 14, 24].into_iter().enumerate() {
        let (changed, from) = ((round + 2) % 3, state[(round + 1) % 3]);
        state[changed] = (state[changed] ^ from).wrapping_sub(from.rotate_left(bits));
    }
    (u64::from(state[1]) << 32) | u64::from(state[2])
}

/// Adds up to twelve bytes to the state, as little-endian words.
fn add_block<'a>(state: &mut [u32; 3], block: impl IntoIterator<Item = &'a u8>) {
    for (at, byte) in block.into_iter().enumerate() {
        state[at / 4] = state[at / 4].wrapping_add(u32::from(*byte) << (at % 4 * 8));
    }
}

fn mix(state: &mut [u32; 3]) {
    for (round, bits) in [4, 6, 8, 16, 19, 4].into_iter().enumerate() {
        let [a, b, c] = [round % 3, (round + 1) % 3, (round + 2) % 3];
        state[a] = state[a].wrapping_sub(state[c]) ^ state[c].rotate_left(bits);
        state[c] = state[c].wrapping_add(state[b]);
    }
}
