//! Reads and writes the entries of routines and triggers.

use rockpool_types::{Result, Store, Type};

use super::codec::{encode_routine, encode_trigger, read_routine, read_trigger};
use super::lookup::Routines;
use super::routine::Routine;
use super::trigger::Trigger;
use crate::catalog::storage::{TABLE_KEY_TAG, object_key};
use crate::catalog::{Catalog, CatalogWriter, Reader};

const ROUTINE_KEY_TAG: u8 = 0x18;
const TRIGGER_KEY_TAG: u8 = 0x19;
const ROUTINES_VERSION_KEY: &[u8] = &[1, 0x1a];
const DEFERRED_TRIGGER_KEY_TAG: u8 = 0x1b;

/// Makes the transaction conflict with any change to a routine.
pub fn depend_on_routines(store: &dyn Store) -> Result<()> {
    Ok(store.note(ROUTINES_VERSION_KEY)?)
}

/// Returns the key prefix of one transaction's deferred trigger events.
pub fn deferred_trigger_prefix(queue: u64) -> Vec<u8> {
    [&[1, DEFERRED_TRIGGER_KEY_TAG][..], &queue.to_be_bytes()].concat()
}

impl Routines {
    pub(in crate::catalog) fn read(store: &dyn Store, catalog: &Catalog) -> Result<Routines> {
        // A type is missing while DROP ... CASCADE is under way.
        let (mut routines, types) =
            (Routines::default(), |oid| Some(catalog.type_by_oid(oid).unwrap_or_else(|| Type::unresolved_oid(oid))));
        for pair in store.peek_scan(&[1, ROUTINE_KEY_TAG], &[1, TRIGGER_KEY_TAG + 1])? {
            let (key, bytes) = pair?;
            let mut reader = Reader::new(&bytes)?;
            reader.types = Some(&types);
            match key[1] {
                ROUTINE_KEY_TAG => routines.add(read_routine(&mut reader)?),
                _ => routines.add_trigger(read_trigger(&mut reader)?),
            }
        }
        Ok(routines)
    }
}

impl CatalogWriter<'_> {
    pub fn put_routine(&mut self, routine: &Routine) -> Result<()> {
        self.store().put(ROUTINES_VERSION_KEY.to_vec(), Vec::new())?;
        Ok(self.store().put(object_key(ROUTINE_KEY_TAG, routine.id), encode_routine(routine))?)
    }

    pub fn drop_routine(&mut self, id: u32) -> Result<()> {
        self.drop_comments(id)?;
        self.store().put(ROUTINES_VERSION_KEY.to_vec(), Vec::new())?;
        Ok(self.store().delete(object_key(ROUTINE_KEY_TAG, id))?)
    }

    pub fn put_trigger(&mut self, trigger: &Trigger) -> Result<()> {
        self.invalidate_writers_of(trigger.table)?;
        Ok(self.store().put(object_key(TRIGGER_KEY_TAG, trigger.id), encode_trigger(trigger))?)
    }

    pub fn drop_trigger(&mut self, trigger: &Trigger) -> Result<()> {
        self.drop_comments(trigger.id)?;
        self.invalidate_writers_of(trigger.table)?;
        Ok(self.store().delete(object_key(TRIGGER_KEY_TAG, trigger.id))?)
    }

    pub(in crate::catalog) fn drop_triggers_of(&mut self, table: u32) -> Result<()> {
        let mut going = self.catalog.routines.triggers().filter(|it| it.table == table || it.referenced_table == table);
        going.try_for_each(|trigger| self.drop_trigger(trigger))
    }

    /// Rewrites the entries of a table and its partitions, so that a transaction that missed a trigger can't commit.
    fn invalidate_writers_of(&mut self, table: u32) -> Result<()> {
        for id in self.catalog.partition_tree(table).into_iter().map(|table| table.id) {
            if let Some(bytes) = self.store().get(&object_key(TABLE_KEY_TAG, id))? {
                self.store().put(object_key(TABLE_KEY_TAG, id), bytes)?;
            }
        }
        Ok(())
    }
}
