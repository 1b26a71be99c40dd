//! Transaction outcome records, which make commits idempotent.

use super::garbage::GarbageRule;
use super::shared_outcomes::SharedOutcomes;
use crate::codec::{StateKeys, StateMeta, add_checksum, decode_outcome, encode_outcome, verify_checksum};
use crate::kv::{StoreError, View, WriteBatch};
use crate::request::{Timestamp, TxnId};

/// How a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The transaction committed at this timestamp.
    Committed(Timestamp),
    /// The transaction will never commit.
    Aborted,
}

/// Reads a transaction's outcome, ignoring a record that is already garbage.
pub(crate) fn read_outcome(view: &dyn View, keys: StateKeys, txn: &TxnId) -> Result<Option<Outcome>, StoreError> {
    let Some(meta) = StateMeta::read(view, keys.group)? else { return Ok(None) };
    let record = read_outcome_record(view, keys, &mut SharedOutcomes::new(&meta), txn)?;
    let kept_from = GarbageRule::of(keys.group, &meta).safe_point;
    Ok(record.filter(|(_, marked)| kept_from <= *marked).map(|(outcome, _)| outcome))
}

/// Reads a transaction's outcome record even if it is garbage. Also returns the timestamp that the safe point must pass
/// before the record is collected.
pub(super) fn read_outcome_record(
    view: &dyn View,
    keys: StateKeys,
    shared: &mut SharedOutcomes,
    txn: &TxnId,
) -> Result<Option<(Outcome, Timestamp)>, StoreError> {
    let in_shared = shared.find(view, keys, txn)?.map(|timestamp| (Outcome::Committed(timestamp), timestamp));
    let key = keys.outcome(txn);
    let Some(value) = view.get(&key)? else { return Ok(in_shared) };
    let (committed, marked) = decode_outcome(&key, verify_checksum(&key, &value)?)?;
    let own = (committed.map_or(Outcome::Aborted, Outcome::Committed), marked);
    // If there are two records, the earlier was garbage when the later was written, and some replicas have dropped it.
    Ok(in_shared.into_iter().chain([own]).max_by_key(|(_, marked)| *marked))
}

/// Records an outcome, to be collected once the safe point has passed `marked`.
pub(crate) fn write_outcome(batch: &mut WriteBatch, keys: StateKeys, txn: &TxnId, outcome: Outcome, marked: Timestamp) {
    let key = keys.outcome(txn);
    let committed = match outcome {
        Outcome::Committed(timestamp) => Some(timestamp),
        Outcome::Aborted => None,
    };
    let value = add_checksum(&key, &encode_outcome(committed, marked));
    batch.put(key, value);
}
