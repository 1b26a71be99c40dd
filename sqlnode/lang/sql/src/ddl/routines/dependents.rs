//! Dependencies on and of routines and triggers. CASCADE works as for types: see `drop_type`.

use std::collections::BTreeSet;

use rockpool_catalog::{Catalog, Table, View};
use rockpool_types::{Result, SqlError, SqlState};

use crate::ddl::Ddl;
use crate::ddl::drop::dependent_objects_error;

/// Finds a routine or trigger that needs one of these objects, or a relation that needs one of them that is a routine.
/// Returns its description, and the OID that it needs.
pub(in crate::ddl) fn find_routine_dependent(catalog: &Catalog, going: &BTreeSet<u32>) -> Option<(String, u32)> {
    let (routines, is_going) = (Some(&catalog.routines).filter(|it| !it.is_empty())?, |id: &u32| going.contains(id));
    let of_routines = routines.all().filter(|it| !is_going(&it.id)).filter_map(|it| {
        it.dependencies().into_iter().find(is_going).map(|id| (format!("{} {}", it.kind.name(), it.name), id))
    });
    let of_triggers = routines
        .triggers()
        .filter(|it| !is_going(&it.table))
        .filter_map(|it| it.dependencies().find(is_going).map(|id| (format!("trigger {}", it.name), id)));
    let of_tables = catalog.tables_and_views().filter(|it| !is_going(&it.id)).filter_map(|table| {
        let stored = table.stored_expressions().into_iter().flat_map(|it| it.referenced_relations()).copied();
        let mut used = stored.chain(table.view.iter().flat_map(|view| view.dependencies()));
        used.find(|id| is_going(id) && routines.by_id(*id).is_some())
            .map(|id| (format!("{} {}", table.kind_name(), table.name), id))
    });
    of_routines.chain(of_triggers).chain(of_tables).next()
}

impl Ddl<'_> {
    pub(in crate::ddl) fn drop_routines(&mut self, ids: &[u32], cascade: bool) -> Result<()> {
        self.drop_policies_using(|id| ids.contains(&id), cascade)?;
        self.release_types(&ids.iter().copied().collect(), cascade)?;
        ids.iter().try_for_each(|id| self.writer.drop_routine(*id))
    }

    /// Drops the routines and triggers that refer to a dropped object. Returns true if there were any.
    pub(in crate::ddl) fn drop_broken_routines(&mut self) -> Result<bool> {
        let (catalog, mut going) = (self.catalog, Vec::new());
        for routine in
            catalog.routines.all().filter(|it| it.dependencies().into_iter().any(|id| catalog.is_dropped(id)))
        {
            self.notice_cascade_to(format!("{} {}", routine.kind.name(), routine.name));
            going.push(routine.id);
        }
        self.drop_routines(&going, true)?;
        for trigger in catalog.routines.triggers().filter(|it| it.dependencies().any(|id| catalog.is_dropped(id))) {
            self.notice_cascade_to(format!("trigger {}", trigger.name));
            self.writer.drop_trigger(trigger)?;
            going.push(trigger.id);
        }
        Ok(!going.is_empty())
    }

    /// Drops the routines whose bodies use an object that is being dropped. Without `cascade`, fails if there are any.
    pub(in crate::ddl) fn drop_routines_using(
        &mut self,
        (noun, name): (&str, &str),
        uses: impl Fn(&View) -> bool,
        cascade: bool,
    ) -> Result<()> {
        for (routine, _) in self.catalog.pinned_bodies().filter(|(_, body)| uses(body)) {
            let shown = format!("{} {}", routine.kind.name(), routine.name);
            if !cascade {
                return Err(dependent_objects_error(noun, name, format!("{shown} depends on {noun} {name}")));
            }
            self.forbid_job();
            self.notice_cascade_to(shown);
            self.drop_routines(&[routine.id], true)?;
        }
        Ok(())
    }

    pub(in crate::ddl) fn reject_type_change_under_routine(&self, table: &Table, at: usize) -> Result<()> {
        let Some((routine, _)) = self.catalog.pinned_bodies().find(|(_, body)| body.reads_column(table.id, at)) else {
            return Ok(());
        };
        let detail =
            format!("{} {} depends on column \"{}\"", routine.kind.name(), routine.name, table.columns[at].name);
        let message = "cannot alter type of a column used by a function or procedure";
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail))
    }

    pub(in crate::ddl) fn drop_triggers_of_column(&mut self, table: &Table, at: usize, cascade: bool) -> Result<()> {
        for trigger in self.catalog.routines.triggers_of(table.id).iter().filter(|trigger| trigger.uses_column(at)) {
            if !cascade {
                let column = format!("{} of table {}", table.columns[at].name, table.name);
                return Err(dependent_objects_error(
                    "column",
                    &column,
                    format!("trigger {} depends on column {column}", trigger.name),
                ));
            }
            self.forbid_job();
            self.notice_cascade_to(format!("trigger {}", trigger.name));
            self.writer.drop_trigger(trigger)?;
        }
        Ok(())
    }

    pub(in crate::ddl) fn reject_type_change_under_trigger(&self, table: &Table, at: usize) -> Result<()> {
        match self.catalog.routines.triggers_of(table.id).iter().any(|trigger| trigger.uses_column(at)) {
            true => Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot alter type of a column used in a trigger definition",
            )),
            false => Ok(()),
        }
    }
}
