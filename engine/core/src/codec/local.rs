//! What a replica's state notes about its own log. Each note is a number beside the meta, outside every generation: no
//! snapshot carries it, and replicas differ in it.

use super::key::beside_meta;
use super::{damaged, open, seal};
use crate::kv::{StoreError, View, WriteBatch};
use rockpool_proto::GroupId;

/// One such note.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(crate) enum LogNote {
    /// The identity that the log got at the last start.
    Identity = b'L',
    /// The index of the last snapshot installed: the one place that the state has reached without the log.
    Installed = b'I',
}

impl LogNote {
    pub(crate) fn read(self, view: &dyn View, group: GroupId) -> Result<Option<u64>, StoreError> {
        let key = beside_meta(group, self as u8);
        let Some(value) = view.get(&key)? else { return Ok(None) };
        let bytes = open(&key, &value)?.try_into().map_err(|_| damaged(&key, "not a number"))?;
        Ok(Some(u64::from_be_bytes(bytes)))
    }

    pub(crate) fn put(self, batch: &mut WriteBatch, group: GroupId, number: u64) {
        let key = beside_meta(group, self as u8);
        let value = seal(&key, &number.to_be_bytes());
        batch.put(key, value);
    }
}
