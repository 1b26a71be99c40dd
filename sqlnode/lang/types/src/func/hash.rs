//! Hashes of values: Bob Jenkins's lookup3, with the constants and encodings that give PostgreSQL's results.
//!
//! Hash partitions depend on these results, which therefore never change.

use crate::datum::{Numeric, Type, Value, encode_binary};

const INITIAL_STATE: u32 = 0x9e37_79b9 + 3_923_095;

/// Hashes a scalar value. Returns `None` for NULL and for other values.
pub fn hash_value(value: &Value, seed: u64) -> Option<u64> {
    Some(match value {
        Value::Bool(truth) => hash_integer(i64::from(*truth), seed),
        Value::CharByte(byte) => hash_integer(i64::from(*byte as i8), seed),
        Value::Interval(span) => hash_integer(span.total_micros() as i64, seed),
        Value::Date(days) => hash_integer(i64::from(*days), seed),
        Value::Time(micros) | Value::Timestamp(micros) | Value::Timestamptz(micros) => hash_integer(*micros, seed),
        Value::Float4(number) => hash_float(f64::from(*number), seed),
        Value::Float8(number) => hash_float(*number, seed),
        Value::Numeric(Numeric::Finite { .. }) => hash_finite_numeric(value, seed),
        Value::Numeric(_) => seed,
        Value::Text(text) => hash_bytes(text.as_bytes(), seed),
        Value::Bytea(bytes) => hash_bytes(bytes, seed),
        Value::Uuid(id) => hash_bytes(id.as_bytes(), seed),
        other => hash_integer(other.as_i64()?, seed),
    })
}

/// Folds an integer to 32 bits in a way that keeps those that already fit.
fn hash_integer(number: i64, seed: u64) -> u64 {
    let high = (number >> 32) as u32;
    hash_bytes(&(number as u32 ^ if number < 0 { !high } else { high }).to_le_bytes(), seed)
}

fn hash_float(number: f64, seed: u64) -> u64 {
    const QUIET_NAN: u64 = 0x7ff8 << 48;
    let bits = if number.is_nan() { QUIET_NAN } else { number.to_bits() };
    if number == 0.0 { seed } else { hash_bytes(&bits.to_le_bytes(), seed) }
}

/// Hashes the significant base-10,000 digits and the weight, which the wire format holds after its count.
fn hash_finite_numeric(value: &Value, seed: u64) -> u64 {
    let mut wire = Vec::new();
    encode_binary(value, &Type::Numeric(None), &mut wire);
    let words: Vec<i16> = wire.chunks_exact(2).map(|pair| i16::from_be_bytes([pair[0], pair[1]])).collect();
    match words.as_slice() {
        [_, weight, _, _, digits @ ..] if !digits.is_empty() => {
            let bytes: Vec<u8> = digits.iter().flat_map(|digit| digit.to_le_bytes()).collect();
            hash_bytes(&bytes, seed) ^ i64::from(*weight) as u64
        }
        _ => seed.wrapping_sub(1),
    }
}

fn hash_bytes(bytes: &[u8], seed: u64) -> u64 {
    let mut state = [INITIAL_STATE.wrapping_add(bytes.len() as u32); 3];
    if seed != 0 {
        add_block(&mut state, &seed.rotate_left(32).to_le_bytes());
        mix(&mut state);
    }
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
