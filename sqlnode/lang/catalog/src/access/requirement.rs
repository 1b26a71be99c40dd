//! The privileges that a plan needs. The binder collects them, and each execution checks them.

use rockpool_types::{Privileges, Result, SqlError};

use super::authority::{Authority, denied_error};
use super::object::Securable;
use crate::catalog::{Catalog, Table};
use crate::session::SessionInfo;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Requirement {
    /// The current user, or the owner of the view through which the object is reached.
    pub role: String,
    pub object: u32,
    /// Any one of these is enough.
    pub privileges: Privileges,
    pub columns: Columns,
}

/// The grants on columns that can stand in for one on their table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Columns {
    None,
    Any,
    Each(Vec<usize>),
}

impl Requirement {
    pub fn is_met_by_columns(&self, authority: &Authority<'_>, table: &Table) -> bool {
        match &self.columns {
            Columns::None => false,
            Columns::Any => authority.granted_on_any_column(table).intersects(self.privileges),
            Columns::Each(columns) => {
                columns.iter().all(|at| authority.granted_on_column(table, *at).intersects(self.privileges))
            }
        }
    }

    fn check(&self, authority: &Authority<'_>, catalog: &Catalog) -> Result<()> {
        match Securable::by_id(catalog, self.object) {
            _ if catalog.table_by_id(self.object).is_some_and(|table| self.is_met_by_columns(authority, table)) => {
                Ok(())
            }
            Some(object) => authority.require(&object, self.privileges),
            // Only a query of the past names a dropped object, and its last grants are no longer known.
            None if authority.is_superuser
                || (authority.has_open_access && !catalog.access.cluster.has_dropped_closed) =>
            {
                Ok(())
            }
            None => Err(denied_error("permission denied for the past of a dropped object")),
        }
    }

    /// Refuses a query of the past that an earlier policy or view could give more than the present one.
    fn check_past(&self, session: &SessionInfo, past: &Catalog, present: &Catalog) -> Result<()> {
        let has_policies = |catalog: &Catalog| {
            let authority = Authority::of(catalog, session, &self.role);
            catalog.table_by_id(self.object).is_some_and(|table| authority.is_subject_to_policies(table))
        };
        if has_policies(past) || has_policies(present) {
            return Err(SqlError::unsupported("AS OF SYSTEM TIME under row-level security"));
        }
        let authority = Authority::current(present, session);
        let Some(object) = Securable::by_id(present, self.object) else { return Ok(()) };
        if authority.is_superuser || authority.is_open(&object) || has_same_definition(&object, past, present) {
            return Ok(());
        }
        Err(denied_error(format!("permission denied for an earlier definition of {} {}", object.noun, object.name)))
    }
}

fn has_same_definition(object: &Securable<'_>, past: &Catalog, present: &Catalog) -> bool {
    let view = |catalog: &Catalog| {
        let table = catalog.table_by_id(object.id).filter(|table| table.is_plain_view())?;
        let options = catalog.access.objects.get(&object.id).map(|it| (it.security_invoker, it.security_barrier));
        Some((table.view.clone(), table.owner.clone(), options.unwrap_or_default()))
    };
    view(past) == view(present)
}

/// Checks the requirements of a plan that was made for the catalog `planned`. `present` is set if that is of the past.
pub fn check_requirements(
    requirements: &[Requirement],
    session: &SessionInfo,
    planned: &Catalog,
    present: Option<&Catalog>,
) -> Result<()> {
    let catalog = present.unwrap_or(planned);
    for of_role in requirements.chunk_by(|a, b| a.role == b.role) {
        let authority = Authority::of(catalog, session, &of_role[0].role);
        for requirement in of_role {
            requirement.check(&authority, catalog)?;
            present.map_or(Ok(()), |present| requirement.check_past(session, planned, present))?;
        }
    }
    Ok(())
}
