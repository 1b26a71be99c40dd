//! The row triggers that partitions inherit. Only the partitioned table's trigger is stored.

use super::trigger::{Trigger, TriggerMode};
use crate::catalog::{Catalog, Table};

/// Inherited triggers are numbered from here, in the order in which they are listed.
const FIRST_INHERITED_OID: u32 = 0xe000_0000;

/// A trigger as one table has it.
pub struct TableTrigger<'a> {
    pub id: u32,
    /// The OID under which the table's parent has the trigger, or 0.
    pub parent: u32,
    pub table: &'a Table,
    pub definition: &'a Trigger,
}

impl Catalog {
    /// Lists each trigger for its own table, and for the partitions that inherit it.
    pub fn table_triggers(&self) -> Vec<TableTrigger<'_>> {
        let mut listed: Vec<TableTrigger<'_>> = Vec::new();
        for definition in self.routines.triggers() {
            let mut next = listed.len();
            listed.extend(self.table_by_id(definition.table).map(|table| TableTrigger {
                id: definition.id,
                parent: 0,
                table,
                definition,
            }));
            while definition.per_row
                && let Some(&TableTrigger { id: parent, table: above, .. }) = listed.get(next)
            {
                let below = self.partition_tree(above.id).into_iter();
                for table in below.filter(|table| self.partitions.parent(table.id) == Some(above.id)) {
                    listed.push(TableTrigger {
                        id: FIRST_INHERITED_OID + listed.len() as u32,
                        parent,
                        table,
                        definition,
                    });
                }
                next += 1;
            }
        }
        listed
    }

    pub fn table_trigger_by_id(&self, id: u32) -> Option<TableTrigger<'_>> {
        match self.routines.trigger_by_id(id) {
            Some(definition) => {
                Some(TableTrigger { id, parent: 0, table: self.table_by_id(definition.table)?, definition })
            }
            None => self.table_triggers().into_iter().find(|trigger| trigger.id == id),
        }
    }

    /// Returns a table's own triggers, and then those that it inherits.
    pub fn triggers_on(&self, table: u32) -> impl Iterator<Item = &Trigger> {
        let all = self.partitions.lineage(table).flat_map(|id| self.routines.triggers_of(id));
        all.filter(move |trigger| trigger.per_row || trigger.table == table).map(AsRef::as_ref)
    }

    pub fn trigger_mode(&self, trigger: &Trigger, table: u32) -> TriggerMode {
        let nearest =
            self.partitions.lineage(table).find_map(|id| trigger.partition_modes.iter().find(|(own, _)| *own == id));
        nearest.map_or(trigger.mode, |(_, mode)| *mode)
    }
}
