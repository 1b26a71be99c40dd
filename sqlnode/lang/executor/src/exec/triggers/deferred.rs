//! The events of deferred constraint triggers.
//!
//! They are kept among the transaction's own writes, and deleted when they fire. So they overflow to disk with those, and
//! are undone by a rollback to a savepoint or a rerun of their statement.

use rockpool_catalog::session::lock_session_state;
use rockpool_catalog::{
    Reader, Table, TriggerEvent, Writer, decode_stored_row, deferred_trigger_prefix, encode_stored_row,
};
use rockpool_plan::env::{Runtime, TriggerCall};
use rockpool_types::codec::prefix_end;
use rockpool_types::{Result, SqlError, SqlState, Store};

use crate::exec::deferred::is_deferred;

fn queue_prefix(runtime: &Runtime<'_>) -> Option<Vec<u8>> {
    lock_session_state(&runtime.session.state).deferred.trigger_queue.map(|(id, _)| deferred_trigger_prefix(id))
}

pub(super) fn defer(call: &TriggerCall<'_>, runtime: &Runtime<'_>) -> Result<()> {
    let mut event = Writer::new();
    event.write_u32(call.table.id);
    event.write_u32(call.trigger.id);
    for row in [call.old, call.new] {
        let row = row.map(|row| encode_stored_row(call.table, row)).transpose()?;
        event.write_optional(row.as_ref(), |event, row| event.write_bytes(row));
    }
    let key = {
        let queue = &mut lock_session_state(&runtime.session.state).deferred.trigger_queue;
        let (id, count) = queue.get_or_insert_with(|| (runtime.random_nonce(), 0));
        *count += 1;
        [deferred_trigger_prefix(*id), count.to_be_bytes().to_vec()].concat()
    };
    let mut store =
        runtime.latest_store().ok_or_else(|| SqlError::internal("a trigger was deferred without a store"))?;
    Ok(store.put(key, event.finish())?)
}

/// Fires `all` pending events, or those of the triggers that are no longer deferred. They may add further events.
pub fn fire_deferred_triggers(all: bool, runtime: &Runtime<'_>) -> Result<()> {
    let (Some(mut start), Some(mut store), Some(host)) =
        (queue_prefix(runtime), runtime.latest_store(), runtime.host())
    else {
        return Ok(());
    };
    let end = prefix_end(&start);
    loop {
        runtime.count_row_and_check_cancel()?;
        let Some((key, bytes)) = store.peek_scan(&start, &end)?.next().transpose()? else { return Ok(()) };
        start = [&key[..], &[0]].concat();
        let mut event = Reader::new(&bytes)?;
        let (table, trigger) =
            (runtime.catalog.table_by_id(event.read_u32()?), runtime.catalog.routines.trigger_by_id(event.read_u32()?));
        if !all && trigger.is_some_and(|it| is_deferred(it.id, it.constraint.unwrap_or_default(), runtime)) {
            continue;
        }
        store.delete(key)?;
        let (Some(table), Some(trigger)) = (table, trigger) else { continue };
        let mut row = || event.read_optional(|event| decode_stored_row(table, event.read_bytes()?));
        let (old, new) = (row()?, row()?);
        let event = TriggerEvent::of_rows(old.is_some(), new.is_some());
        host.fire(
            &TriggerCall { trigger, table, event, old: old.as_deref(), new: new.as_deref(), transition: None },
            None,
        )?;
    }
}

/// Rejects altering a table with pending events, whose rows might not match it afterwards.
pub fn reject_pending_triggers(table: &Table, store: &dyn Store, runtime: &Runtime<'_>) -> Result<()> {
    let Some(prefix) = queue_prefix(runtime) else { return Ok(()) };
    for pair in store.peek_scan(&prefix, &prefix_end(&prefix))? {
        if runtime.catalog.partitions.lineage(Reader::new(&pair?.1)?.read_u32()?).any(|id| id == table.id) {
            let message = format!("cannot ALTER TABLE \"{}\" because it has pending trigger events", table.name);
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
        }
    }
    Ok(())
}
