//! Plans foreign key actions (CASCADE, SET NULL, SET DEFAULT) together with the statement that triggers them.
//!
//! Deleting a row or changing its key may modify the rows that reference it, and so on transitively. The catalog
//! determines which tables can be reached and which constraints their modified rows must satisfy.

use std::collections::BTreeSet;

use rockpool_catalog::{Catalog, ForeignKey, ReferentialAction, Table};
use rockpool_plan::{ForeignKeyActions, RowChecks};
use rockpool_types::Result;

use super::Binder;

/// A row change that can trigger foreign key actions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RowEvent {
    Removed,
    /// An update that may change the columns at these positions.
    Changed(Vec<usize>),
}

/// Returns what a change to one member of a partition tree can mean for the members that are referenced.
fn events_in_tree(catalog: &Catalog, table: u32) -> Vec<(u32, RowEvent)> {
    if !catalog.partitions.is_member(table) {
        return vec![];
    }
    let root = |id: u32| catalog.partitions.lineage(id).last();
    let keys = catalog.tables().flat_map(|child| &child.foreign_keys).filter(|key| root(key.parent) == root(table));
    keys.flat_map(events_for).collect()
}

/// Returns the changes to its referenced table that a foreign key reacts to.
fn events_for(key: &ForeignKey) -> [(u32, RowEvent); 2] {
    [(key.parent, RowEvent::Removed), (key.parent, RowEvent::Changed(key.parent_columns.clone()))]
}

impl Binder<'_> {
    /// Collects the tables whose rows a change can update through any chain of foreign key actions.
    pub(super) fn plan_foreign_key_actions(
        &mut self,
        table: &Table,
        events: impl IntoIterator<Item = RowEvent>,
    ) -> Result<ForeignKeyActions> {
        let (catalog, mut found) = (self.catalog, ForeignKeyActions::default());
        let mut open: Vec<_> = events.into_iter().map(|event| (table.id, event)).collect();
        if table.is_union() {
            let members = catalog.table_and_descendants(table.id).into_iter();
            open.extend(
                members.flat_map(|it| catalog.referencing_foreign_keys(it.id)).flat_map(|(_, key)| events_for(key)),
            );
        }
        let mut seen: BTreeSet<_> = open.iter().cloned().collect();
        while let Some((parent, event)) = open.pop() {
            open.extend(events_in_tree(catalog, parent).into_iter().filter(|event| seen.insert(event.clone())));
            for (child, key) in catalog.referencing_foreign_keys(parent) {
                let action = match &event {
                    RowEvent::Removed => key.on_delete,
                    RowEvent::Changed(columns) if columns.iter().any(|at| key.parent_columns.contains(at)) => {
                        key.on_update
                    }
                    RowEvent::Changed(_) => continue,
                };
                let next = match (action, &event) {
                    (ReferentialAction::NoAction | ReferentialAction::Restrict, _) => continue,
                    (ReferentialAction::Cascade, RowEvent::Removed) => RowEvent::Removed,
                    _ => {
                        if !found.contains_table(child.id) {
                            found.add_table(child.id, RowChecks::for_table(child)?);
                        }
                        if action == ReferentialAction::SetDefault {
                            for &column in &key.columns {
                                found.set_default(child.id, column, self.default_value(child, column)?);
                            }
                        }
                        RowEvent::Changed(key.columns.clone())
                    }
                };
                if seen.insert((child.id, next.clone())) {
                    open.push((child.id, next));
                }
            }
        }
        Ok(found)
    }
}
