//! The checks that precede every execution of a statement.

use std::collections::BTreeSet;
use std::sync::Arc;

use rockpool_catalog::access::meta::{META_SCHEMA, is_internal_schema};
use rockpool_catalog::access::{Authority, Requirement, check_requirements, denied_error};
use rockpool_catalog::session::{Present, SessionInfo};
use rockpool_catalog::{Catalog, DEFAULT_OWNER, REVOCATION_KEY, Relation, Table, main_database};
use rockpool_parser::SyntaxTree;
use rockpool_parser::name::name_parts;
use rockpool_plan::TableAccess;
use rockpool_plan::env::check_switched_roles;
use rockpool_plan::system::is_stored_superuser;
use rockpool_types::{Privileges, Result, Store};

/// Captures what decides on privileges while the session reads the past. `store` is that of the present.
pub(crate) fn capture_present(catalog: Arc<Catalog>, store: &dyn Store, session: &SessionInfo) -> Result<Present> {
    check_switched_roles(&catalog, store, session)?;
    Ok(Present { is_superuser: is_stored_superuser(&session.user, store, &catalog)?, catalog })
}

fn refreshed_view<'a>(tree: &SyntaxTree, catalog: &'a Catalog, session: &SessionInfo) -> Option<&'a Table> {
    let SyntaxTree::Refresh(refresh) = tree else { return None };
    let Relation::Table(view) =
        catalog.resolve_relation(&name_parts(&refresh.name).ok()?, &catalog.usable_search_path(session)).ok()??
    else {
        return None;
    };
    Some(view)
}

/// Fails if a role that refreshes a view by open access would fill it with what its owner may not read.
pub(crate) fn check_refresh(
    tree: &SyntaxTree,
    requirements: &[Requirement],
    catalog: &Catalog,
    session: &SessionInfo,
) -> Result<()> {
    refreshed_view(tree, catalog, session)
        .filter(|view| !Authority::current(catalog, session).inherits(&view.owner))
        .map_or(Ok(()), |view| check_limiting_role(&view.owner, requirements, false, catalog, session))
}

/// Returns the session for refreshing another role's materialized view, whose functions must run as that role.
pub(crate) fn refreshing_session(tree: &SyntaxTree, catalog: &Catalog, session: &SessionInfo) -> Option<SessionInfo> {
    let view = refreshed_view(tree, catalog, session)?;
    // Without functions and grants nothing is at stake, and a superuser can refresh any role's view of `meta`.
    let matters = !catalog.routines.is_empty() || !catalog.access.is_unused();
    (matters && Authority::current(catalog, session).inherits(&view.owner))
        .then(|| SessionInfo { user: view.owner.clone(), ..session.clone() })
}

pub(crate) fn authorize(
    requirements: &[Requirement],
    touched: &[TableAccess],
    catalog: &Catalog,
    store: &dyn Store,
    session: &SessionInfo,
) -> Result<()> {
    let (roles, present) = (session.roles(), session.present());
    let deciding = present.as_ref().map_or(catalog, |present| &present.catalog);
    let is_switched = roles.as_ref().is_some_and(|roles| roles.is_switched());
    if is_switched && present.is_none() {
        check_switched_roles(catalog, store, session)?;
    }
    let internal = || touched.iter().filter(|touched| is_internal_schema(&touched.schema));
    if let Some(roles) = roles.filter(|_| internal().next().is_some()) {
        // The session's role must qualify too, so that no SECURITY DEFINER function opens these tables.
        for role in BTreeSet::from([&roles.role, &session.user]) {
            let authority = Authority::of(deciding, session, role);
            let is_superuser = match &present {
                Some(present) if *role == roles.role => present.is_superuser,
                Some(_) => authority.is_superuser,
                None => is_stored_superuser(role, store, catalog)?,
            };
            if !is_superuser {
                internal().try_for_each(|touched| check_internal_table(touched, requirements, catalog, &authority))?;
            }
        }
    }
    if is_switched || session.user != DEFAULT_OWNER {
        store.note(REVOCATION_KEY)?;
        if !catalog.database.id.is_main() {
            main_database(store).note(REVOCATION_KEY)?;
        }
    }
    if is_switched || !deciding.access.is_unused() || !catalog.access.is_unused() {
        check_requirements(requirements, session, catalog, present.as_ref().map(|present| &*present.catalog))?;
    }
    Ok(())
}

/// Fails unless `role` could do what the current user is about to do.
pub(crate) fn check_limiting_role(
    role: &str,
    requirements: &[Requirement],
    is_ddl: bool,
    catalog: &Catalog,
    session: &SessionInfo,
) -> Result<()> {
    let authority = Authority::of(catalog, session, role);
    let refuse = |what: &str| {
        Err(denied_error(format!("code in a relation of \"{role}\" cannot {what} as \"{}\"", session.user)))
    };
    if is_ddl && !authority.is_superuser && !authority.has_open_access {
        return refuse("change the schema");
    }
    let own = requirements.iter().filter(|it| it.role == session.user);
    let needed = Vec::from_iter(own.map(|it| Requirement { role: role.to_owned(), ..it.clone() }));
    check_requirements(&needed, session, catalog, None)?;
    // The plan has the policies of the current user.
    let mut tables = needed.iter().filter_map(|it| catalog.table_by_id(it.object));
    if tables.any(|table| authority.is_subject_to_policies(table)) {
        refuse("use a table with policies")
    } else {
        Ok(())
    }
}

/// Fails unless an ordinary role only reads columns that were granted to it.
fn check_internal_table(
    touched: &TableAccess,
    requirements: &[Requirement],
    catalog: &Catalog,
    authority: &Authority<'_>,
) -> Result<()> {
    let TableAccess { schema, name, change } = touched;
    if let (Some(Relation::Table(table)), false) = (catalog.relation(schema, name), change) {
        let mut needed = requirements.iter().filter(|it| it.object == table.id).peekable();
        if needed.peek().is_some()
            && needed.all(|it| it.privileges == Privileges::SELECT && it.is_met_by_columns(authority, table))
        {
            return Ok(());
        }
    }
    let what = if name.is_empty() { format!("schema {schema}") } else { format!("table {schema}.{name}") };
    Err(denied_error(format!("permission denied for {what}")).with_hint(match (schema == META_SCHEMA, change) {
        (true, true) => {
            "Accounts, devices and pools are changed through the services; only superusers change the rows."
        }
        (true, false) => "A superuser can grant SELECT on the columns that hold no secrets. Name only those.",
        (false, _) => "Only superusers may use it.",
    }))
}
