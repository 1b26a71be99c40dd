//! The labels of an enum type.
//!
//! A value is its label's sort key, which never changes. There is always room for a key between two others (fractional
//! indexing), so adding or renaming a label rewrites no row and no index.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Value;

/// A key starts with a number of this many bytes. Any further bytes are a fraction, which does not end in zero.
const WHOLE_BYTES: usize = 2;

#[derive(Clone, Debug)]
pub struct EnumLabels {
    by_key: BTreeMap<Arc<[u8]>, Arc<str>>,
    by_label: BTreeMap<Arc<str>, Arc<[u8]>>,
}

impl EnumLabels {
    /// Takes each label with its sort key.
    pub fn new<'a>(labels: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> Self {
        let by_label: BTreeMap<Arc<str>, Arc<[u8]>> =
            labels.into_iter().map(|(label, key)| (label.into(), key.into())).collect();
        EnumLabels { by_key: by_label.iter().map(|(label, key)| (key.clone(), label.clone())).collect(), by_label }
    }

    pub fn value(&self, label: &str) -> Option<Value> {
        self.by_label.get(label).cloned().map(Value::Bytea)
    }

    pub fn label(&self, value: &Value) -> Option<&str> {
        let Value::Bytea(key) = value else { return None };
        self.by_key.get(key).map(|label| &**label)
    }

    /// Returns all values in order.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = Value> {
        self.by_key.keys().cloned().map(Value::Bytea)
    }

    /// Returns the sort key for a new label between two neighbours. At most 65,535 labels can be added at the end.
    pub fn key_between(before: Option<&[u8]>, after: Option<&[u8]>) -> Vec<u8> {
        let before = before.unwrap_or(&[0; WHOLE_BYTES]);
        let Some(after) = after else {
            let whole = before.first_chunk().map_or(0, |whole| u16::from_be_bytes(*whole));
            return whole.saturating_add(1).to_be_bytes().to_vec();
        };
        let mut key = before.to_vec();
        if let Some(fraction) = after.strip_prefix(before) {
            key.extend(fraction.iter().take_while(|byte| **byte == 0));
            match after.get(key.len()) {
                Some(byte @ 2..) => key.push(byte - 1),
                _ => key.extend([0, 0x80]),
            }
            return key;
        }
        if let Some([.., last]) = key.get_mut(WHOLE_BYTES..) {
            *last = last.saturating_add(1);
        }
        if before < &key[..] && &key[..] < after { key } else { [before, &[0x80]].concat() }
    }
}
