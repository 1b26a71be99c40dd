//! A hash table keyed by rows, with open addressing. It iterates in insertion order, so no result depends on the hash.
//!
//! Values that compare equal hash alike, such as `1.0` and `1.00`. The seed differs for each statement, so that stored
//! values can't be chosen to collide.

use rockpool_catalog::session::Row;
use rockpool_types::{Json, Numeric, Value};

/// Marks an unused slot.
const EMPTY: usize = usize::MAX;
const SLOTS_MIN: usize = 16;
/// The prime modulo which numbers are hashed, and the inverse of ten modulo it.
const PRIME: u64 = (1 << 61) - 1;
const TENTH: u64 = PRIME - (PRIME - 1) / 10;

pub struct RowTable<V> {
    seed: u64,
    entries: Vec<(u64, Row, V)>,
    /// Positions in `entries`. The length is zero or a power of two, and at most half of the slots are used.
    slots: Vec<usize>,
}

impl<V> RowTable<V> {
    pub fn new(seed: u64) -> Self {
        RowTable { seed, entries: Vec::new(), slots: Vec::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn get(&self, key: &[Value]) -> Option<&V> {
        self.find(key, hash_values(self.seed, key)).map(|at| &self.entries[at].2)
    }

    pub fn get_mut(&mut self, key: &[Value]) -> Option<&mut V> {
        self.find(key, hash_values(self.seed, key)).map(|at| &mut self.entries[at].2)
    }

    /// Returns a key's value. If the key is new, it is copied and gets the value that `create` returns.
    pub fn get_or_insert<E>(&mut self, key: &[Value], create: impl FnOnce() -> Result<V, E>) -> Result<&mut V, E> {
        let hash = hash_values(self.seed, key);
        if let Some(at) = self.find(key, hash) {
            return Ok(&mut self.entries[at].2);
        }
        let at = self.entries.len();
        self.entries.push((hash, key.to_vec(), create()?));
        if self.entries.len() * 2 > self.slots.len() {
            self.slots = vec![EMPTY; (self.slots.len() * 2).max(SLOTS_MIN)];
            (0..at).for_each(|earlier| self.occupy_slot(earlier));
        }
        self.occupy_slot(at);
        Ok(&mut self.entries[at].2)
    }

    pub fn into_entries(self) -> impl Iterator<Item = (Row, V)> {
        self.entries.into_iter().map(|(_, key, value)| (key, value))
    }

    fn find(&self, key: &[Value], hash: u64) -> Option<usize> {
        let mask = self.slots.len().checked_sub(1)?;
        let mut slot = hash as usize & mask;
        loop {
            let (known_hash, known, _) = self.entries.get(self.slots[slot])?;
            if *known_hash == hash && known == key {
                return Some(self.slots[slot]);
            }
            slot = (slot + 1) & mask;
        }
    }

    fn occupy_slot(&mut self, at: usize) {
        let mask = self.slots.len() - 1;
        let mut slot = self.entries[at].0 as usize & mask;
        while self.slots[slot] != EMPTY {
            slot = (slot + 1) & mask;
        }
        self.slots[slot] = at;
    }
}

/// Mixes a word into a hash, by multiplying and folding the product's halves.
fn mix(hash: u64, word: u64) -> u64 {
    let product = u128::from(hash ^ word) * 0x9e37_79b9_7f4a_7c15;
    (product as u64) ^ ((product >> 64) as u64)
}

fn hash_values(seed: u64, values: &[Value]) -> u64 {
    mix(values.iter().fold(seed, hash_value), values.len() as u64)
}

fn hash_value(hash: u64, value: &Value) -> u64 {
    let word = match value {
        Value::Null => u64::MAX / 3,
        Value::Bool(truth) => u64::from(*truth),
        Value::CharByte(byte) => u64::from(*byte),
        Value::Int2(number) => *number as u64,
        Value::Int4(number) | Value::Date(number) => *number as u64,
        Value::Int8(number) | Value::Timestamptz(number) | Value::Timestamp(number) | Value::Time(number) => {
            *number as u64
        }
        Value::Oid(oid) => u64::from(*oid),
        Value::Float4(number) => float_word(f64::from(*number)),
        Value::Float8(number) => float_word(*number),
        Value::Numeric(number) => numeric_word(number),
        Value::Interval(interval) => {
            let days = i64::from(interval.months) * 30 + i64::from(interval.days);
            days.wrapping_mul(86_400_000_000).wrapping_add(interval.micros) as u64
        }
        Value::Text(text) => return hash_bytes(hash, text.as_bytes()),
        Value::Bytea(bytes) => return hash_bytes(hash, bytes),
        Value::Uuid(uuid) => return hash_bytes(hash, uuid.as_bytes()),
        Value::Jsonb(json) => return hash_json(hash, json),
        Value::Array(array) => return hash_values(hash, &array.values),
        Value::Record(record) => return record.iter().map(|(_, field)| field).fold(hash, hash_value),
    };
    mix(hash, word)
}

fn hash_bytes(hash: u64, bytes: &[u8]) -> u64 {
    let word = |chunk: &[u8]| chunk.iter().fold(0, |word, byte| word << 8 | u64::from(*byte));
    bytes.chunks(8).map(word).fold(mix(hash, bytes.len() as u64), mix)
}

fn hash_json(hash: u64, json: &Json) -> u64 {
    match json {
        Json::Null => mix(hash, 2),
        Json::Bool(truth) => mix(hash, u64::from(*truth)),
        Json::Number(number) => mix(hash, numeric_word(number)),
        Json::String(text) => hash_bytes(hash, text.as_bytes()),
        Json::Array(items) => items.iter().fold(mix(hash, items.len() as u64), hash_json),
        Json::Object(pairs) => {
            pairs.iter().fold(hash, |hash, (key, value)| hash_json(hash_bytes(hash, key.as_bytes()), value))
        }
    }
}

/// All NaNs are equal, and so are both zeros.
fn float_word(number: f64) -> u64 {
    if number.is_nan() || number == 0.0 { 0 } else { number.to_bits() }
}

/// Returns a number's magnitude modulo a prime, which does not depend on its scale.
fn numeric_word(number: &Numeric) -> u64 {
    let Numeric::Finite { digits, scale } = number else { return PRIME };
    let reduce = |wide: u128| (wide % u128::from(PRIME)) as u64;
    let mut word = digits.iter_u64_digits().rev().fold(0, |high, low| reduce(u128::from(high) << 64 | u128::from(low)));
    let (mut factor, mut exponent) = (TENTH, *scale);
    while exponent > 0 {
        if exponent & 1 == 1 {
            word = reduce(u128::from(word) * u128::from(factor));
        }
        (factor, exponent) = (reduce(u128::from(factor) * u128::from(factor)), exponent >> 1);
    }
    word
}

#[cfg(test)]
mod tests {
    use rockpool_types::Interval;

    use super::*;

    #[test]
    fn equal_values_hash_alike() {
        let number = |text: &str| Value::Numeric(Numeric::parse(text).unwrap().unwrap());
        let interval = |months, days, micros| Value::Interval(Interval { months, days, micros });
        let json = |text: &str| Value::json(Json::parse(text).unwrap());
        for (a, b) in [
            (number("1.5"), number("1.500000000000000000000000000000000000000000000")),
            (number("-120"), number("-120.0")),
            (Value::Float8(0.0), Value::Float8(-0.0)),
            (Value::Float4(f32::NAN), Value::Float4(-f32::NAN)),
            (interval(1, 0, 0), interval(0, 29, 86_400_000_000)),
            (json(r#"{"a": [1.0]}"#), json(r#"{"a": [1]}"#)),
        ] {
            assert_eq!(a, b);
            assert_eq!(hash_value(7, &a), hash_value(7, &b), "{a:?}");
        }
        assert_ne!(hash_value(7, &number("1.5")), hash_value(7, &number("15")));
    }

    #[test]
    fn keys_survive_growth_and_keep_their_order_for_any_seed() {
        for seed in [0, 1, u64::MAX] {
            let mut table = RowTable::new(seed);
            for number in (0..1_000).rev().chain(0..1_000) {
                *table.get_or_insert(&[Value::Int4(number)], || Ok::<_, ()>(0)).unwrap() += 1;
            }
            assert_eq!(table.get(&[Value::Int4(1_000)]), None);
            assert!(table.into_entries().eq((0..1_000).rev().map(|number| (vec![Value::Int4(number)], 2))));
        }
    }
}
